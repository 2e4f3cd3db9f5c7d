"""The replicas of a chain that serve while nothing has failed, and why the others do not."""

from __future__ import annotations

from dataclasses import replace

from meshlab.model.chains.load import build_chain_load, find_worst_loss
from meshlab.model.components.workload import Workload
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.messages.sanitize import join_truncated
from meshlab.model.network.reachability import cannot_join_cluster
from meshlab.model.topology import Topology


def _list_outages(topology: Topology, workload: Workload) -> list[tuple[str, str]]:
    """Return the machine of each replica that does not serve, and the reason."""
    unready = workload.unready_replicas
    outages = []
    for pod, name in enumerate(workload.bound):
        if not name:
            continue
        machine = topology.machine(name)
        if pod in unready or machine.not_ready:
            outages.append((name, "is not Ready"))
        elif cannot_join_cluster(topology, machine):
            outages.append((name, "cannot reach the control plane"))
        elif load := get_chain_shortages(topology).stale.get((workload.name, name)):
            outages.append((name, f"cannot keep up ({load.describe()})"))
    return outages


def count_serving(topology: Topology, workload: Workload) -> int:
    """Return how many replicas serve while nothing has failed."""
    return workload.replicas - len(_list_outages(topology, workload))


def count_survivors(topology: Topology, workload: Workload) -> int:
    """Return how many replicas serve after the worst single loss."""
    if count_serving(topology, workload) < 2:
        return 0
    down = tuple(machine for machine, _ in _list_outages(topology, workload))
    return find_worst_loss(topology, replace(workload, not_ready=down, not_started=()))[0]


def is_always_overloaded(topology: Topology, workload: Workload) -> bool:
    """Return whether today's peak overloads the serving replicas even without a failure."""
    load = build_chain_load(topology, workload)
    serving = count_serving(topology, workload) if load.is_known else 0
    return bool(serving) and load.is_overloaded(serving)


def describe_outages(topology: Topology, workload: Workload) -> str:
    """Return which replicas do not serve, and why; empty if all do."""
    if not (outages := _list_outages(topology, workload)):
        return ""
    reasons = join_truncated([f"the one on {machine} {reason}" for machine, reason in outages], 3)
    return f"Not counted as serving replicas of {workload.name}: {reasons}. See `meshlab review`"
