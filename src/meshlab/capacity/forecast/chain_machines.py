"""Size the machine of a blockchain node that has none yet, so that it lasts until the horizon."""

import math
from collections.abc import Mapping
from dataclasses import replace
from datetime import date

import numpy as np

from meshlab.capacity.cost.hardware import is_bare_metal
from meshlab.capacity.cost.line import GIB
from meshlab.capacity.cost.offers import fit_offer, is_rented
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.demand import REQUESTS
from meshlab.capacity.forecast.requirements import RequirementCalculator, get_claim_bytes, resize_claim
from meshlab.capacity.usage.summary import NEARLY_FULL_FRACTION
from meshlab.model import Disk, Machine, Topology, Workload
from meshlab.model.hardware.billing import get_billing_category
from meshlab.model.hardware.instances import find_smallest_aws_instance, instance_type
from meshlab.model.hardware.volume_layout import list_data_volumes
from meshlab.model.scheduling import place
from meshlab.model.scheduling.nodes import get_reserved_amount
from meshlab.model.tables.clients import build_row_selector
from meshlab.model.tables.loading import load_growth_table
from meshlab.simulate.input_samples import GrowthSampler

_SYSTEM_CORES = 1.0
_SYSTEM_MEMORY_BYTES = 2 * GIB
"""The reserve for Talos and DaemonSets."""
_MIN_SERVER_CORES, _MIN_SERVER_MEMORY_BYTES = 16, 64 * GIB
"""No smaller server has a bundled price."""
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
    cores, memory, iops, throughput, bandwidth = (
        requirements.for_workload(workload, resource).effective
        for resource in ("cores", "memory", "iops", "throughput", "bandwidth")
    )
    sizes = demand.get_check().get_sizes(REQUESTS, quantile, (end - demand.day).days)
    index = demand.placement.cluster.workload_index[workload.name]
    workload = _enlarge_volumes(topology, workload, requirements, quantile)
    disk_tb = math.ceil(sum(workload.volumes.values()) / NEARLY_FULL_FRACTION / _TB)
    data_disk = Disk("data", max(disk_tb, 1) * _TB)
    template = max(topology.workers or topology.machines, key=lambda machine: machine.memory)
    # The pod cannot exceed its requests, so they must last as long as the machine.
    cores = float(math.ceil(max(sizes.cores[index], cores)))
    memory = math.ceil(max(sizes.memory[index], memory) / GIB) * GIB
    needed_cores, needed_memory = cores + _SYSTEM_CORES, memory + _SYSTEM_MEMORY_BYTES
    system_disk = next((d for d in template.disks if d.system), Disk("system", 100 * GIB, system=True))
    disks: tuple[Disk, ...] = (system_disk, data_disk)
    instance = None
    if get_billing_category(template, topology) == "rack":
        needed_cores = max(needed_cores, _MIN_SERVER_CORES)
        needed_memory = max(needed_memory, _MIN_SERVER_MEMORY_BYTES)
    if get_billing_category(template, topology) == "aws":
        instance = instance_type(find_smallest_aws_instance(math.ceil(needed_cores), needed_memory))
        # A plan gives an EC2 instance only one EBS volume.
        root_disk = replace(
            system_disk,
            size=data_disk.size + system_disk.size,
            medium="gp3" if iops <= _GP3_MAX_IOPS else "io2",
            iops=int(max(iops, 3_000)),
            throughput=throughput,
        )
        disks = (root_disk,)
    taint = f"dedicated={workload.role}:NoSchedule"
    if instance:
        machine = replace(template, instance_type=instance.name, cores=instance.cores, memory=instance.memory)
    else:
        stock_cores = round_up_to_stock_size(needed_cores)
        stock_memory = round_up_to_stock_size(needed_memory / GIB) * GIB
        machine = replace(template, instance_type="", cores=stock_cores, memory=stock_memory)
    hardware_gaps = ("cores:", "memory:", "disks:", "instance-type:")
    machine = replace(
        machine,
        network_rate=max(template.network_rate, 10e9 if bandwidth else 0.0),
        disks=disks,
        taints=(taint,),
        labels=(),
        observed=(),
        extended_resources=(),
        host="",
        spot=False,
        monthly_cost=None,
        purchase_cost=None,
        offer="",
        gaps=tuple(gap for gap in template.gaps if not gap.startswith(hardware_gaps)),
    )
    if is_rented(template, topology):
        wanted = replace(machine, cores=math.ceil(needed_cores), memory=needed_memory)
        machine = fit_offer(topology, wanted) or machine
    return replace(workload, cores=cores, memory=memory, tolerations=(*workload.tolerations, taint)), machine


def _enlarge_volumes(
    topology: Topology, workload: Workload, requirements: RequirementCalculator, quantile: float
) -> Workload:
    """Return the workload with claims that hold its data on the day of `requirements`, in steps of 100 GB."""
    growth = GrowthSampler(load_growth_table(topology), 2_000, seed=0, day=requirements.day)
    selector = build_row_selector(workload, topology)
    for volume in list_data_volumes(workload):
        rows = selector.on_volume(workload, volume)
        data_bytes = 0.0
        if growth.has_rows(rows, "size"):
            data_bytes = float(np.quantile(growth(rows, "size"), quantile))
        claim = get_claim_bytes(workload, volume)
        needed = max(data_bytes, claim + requirements.get_unclaimed_bytes(workload, volume))
        if needed > claim:
            workload = resize_claim(workload, volume, math.ceil(needed / 1e11) * 1e11)
    return workload


def find_smallest_size(topology: Topology, template: Machine, pod: Mapping[str, float]) -> tuple[int, float]:
    """Return the cores and the memory, at most the template's, for one `pod` beside the template's DaemonSets."""
    pods = map(topology.workload, place(topology).pods_on(template.name))
    daemons = [workload for workload in pods if workload.controller == "daemonset"]
    cores, memory = (
        pod[resource]
        + system
        + get_reserved_amount(template, resource)
        + sum(getattr(w, resource) for w in daemons)
        for resource, system in (("cores", _SYSTEM_CORES), ("memory", _SYSTEM_MEMORY_BYTES))
    )
    if is_bare_metal(template, topology):
        cores, memory = max(cores, _MIN_SERVER_CORES), max(memory, _MIN_SERVER_MEMORY_BYTES)
    return (
        min(round_up_to_stock_size(cores), template.cores),
        min(round_up_to_stock_size(memory / GIB) * GIB, template.memory),
    )


def round_up_to_stock_size(amount: float) -> int:
    """Return the next of 4, 6, 8, 12, 16, 24, ..."""
    power: int = 2 ** max(math.ceil(math.log2(amount)), 2)
    return power * 3 // 4 if power > 4 and power * 3 // 4 >= amount else power
