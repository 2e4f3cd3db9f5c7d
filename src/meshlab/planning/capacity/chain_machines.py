"""Size the machine of a blockchain node that has none yet, so that it lasts until the horizon."""

from __future__ import annotations

import math
from dataclasses import replace
from datetime import date

import numpy as np

from meshlab.model import Disk, Machine, Topology, Workload
from meshlab.model.instances import find_smallest_aws_instance, instance_type
from meshlab.planning.capacity.checks import ClusterDemand
from meshlab.planning.capacity.demand import REQUESTS
from meshlab.planning.capacity.requirements import RequirementCalculator
from meshlab.planning.clients import build_row_selector
from meshlab.planning.cost.line import GIB, get_billing_category
from meshlab.planning.sampling import GrowthSampler
from meshlab.planning.tables import load_growth_table
from meshlab.planning.usage.summary import NEARLY_FULL_FRACTION

_SYSTEM_CORES = 1.0
_SYSTEM_MEMORY_BYTES = 2 * GIB
"""The room for Talos and DaemonSets."""
_TB = 1e12
_GP3_MAX_IOPS = 16_000


def list_unplaced_chains(topology: Topology) -> list[Workload]:
    """Return the blockchain nodes that wait for a machine."""
    return [w for w in topology.workloads if w.is_blockchain and w.starts and not w.machines]


def size_chain_machine(
    demand: ClusterDemand, workload: Workload, end: date, quantile: float
) -> tuple[Workload, Machine]:
    """Return the workload with its requests and its volume, and a tainted worker for one of its pods.

    The worker is in the site of the largest one. It holds the workload until `end`, with growth at `quantile`.
    """
    topology = demand.design
    requirements = RequirementCalculator(topology, end)
    cores, memory, iops, throughput, bandwidth, disk = (
        requirements.for_workload(workload, resource).effective
        for resource in ("cores", "memory", "iops", "throughput", "bandwidth", "disk")
    )
    sizes = demand.get_check().get_sizes(REQUESTS, quantile, (end - demand.day).days)
    index = demand.placement.cluster.workload_index[workload.name]
    growth = GrowthSampler(load_growth_table(topology), 2_000, 0, end)
    selector = build_row_selector(workload, topology)
    data_bytes = (
        float(np.quantile(growth(selector, "size"), quantile)) if growth.has_rows(selector, "size") else 0.0
    )
    storage = max(workload.storage, math.ceil(max(data_bytes, disk) / 1e11) * 1e11)
    data_disk = Disk("data", max(math.ceil(storage / NEARLY_FULL_FRACTION / _TB), 1) * _TB)
    template = max(topology.workers or topology.machines, key=lambda machine: machine.memory)
    needed_cores = max(sizes.cores[index], cores) + _SYSTEM_CORES
    needed_memory = max(sizes.memory[index], memory) + _SYSTEM_MEMORY_BYTES
    instance = None
    if get_billing_category(template, topology) == "rack":  # no smaller server has a bundled price
        needed_cores, needed_memory = max(needed_cores, 16), max(needed_memory, 64 * GIB)
    if get_billing_category(template, topology) == "aws":
        instance = instance_type(find_smallest_aws_instance(math.ceil(needed_cores), needed_memory))
        data_disk = replace(
            data_disk,
            medium="gp3" if iops <= _GP3_MAX_IOPS else "io2",
            iops=int(max(iops, 3_000)),
            throughput=throughput,
        )
    taint = f"dedicated={workload.role}:NoSchedule"
    machine = replace(
        template,
        instance_type=instance.name if instance else "",
        cores=instance.cores if instance else _round_up_to_stock_size(needed_cores),
        memory=instance.memory if instance else _round_up_to_stock_size(needed_memory / GIB) * GIB,
        network_rate=max(template.network_rate, 10e9 if bandwidth else 0.0),
        disks=(
            next((d for d in template.disks if d.system), Disk("system", 100 * GIB, system=True)),
            data_disk,
        ),
        taints=(taint,),
        labels=(),
        observed=(),
        extended_resources=(),
        host="",
        spot=False,
        monthly_cost=None,
        gaps=tuple(
            gap
            for gap in template.gaps
            if not gap.startswith(("cores:", "memory:", "disks:", "instance-type:"))
        ),
    )
    return replace(
        workload, cores=cores, memory=memory, storage=storage, tolerations=(*workload.tolerations, taint)
    ), machine


def _round_up_to_stock_size(amount: float) -> int:
    """Return the next of 4, 6, 8, 12, 16, 24, ..."""
    power: int = 2 ** max(math.ceil(math.log2(amount)), 2)
    return power * 3 // 4 if power > 4 and power * 3 // 4 >= amount else power
