"""Model the planned restarts of blockchain nodes as basic events of a fault tree.

"X planned restart (C)" means that the replica of chain C on machine X is restarting or catching up afterwards.
The replicas of a Service restart one at a time, so a formula never lets two of these events add up to an outage.
"""

from collections.abc import Iterator, Sequence

from meshlab.model import Reliability, Topology, Workload
from meshlab.simulate.availability.trees.chain_recovery import ReplicaOutage, build_restart, extend_stop
from meshlab.simulate.availability.trees.formula import Formula, Works, all_of, any_of, at_least

_LABEL = "planned restart"


def restart_event(machine: str, chain: Workload) -> str:
    """Return the name of the event. It contains spaces, so it is never the name of a component."""
    return f"{machine} {_LABEL} ({chain.name})"


def is_restart(event: str) -> bool:
    """Return whether an event is a planned restart."""
    return f" {_LABEL} (" in event


def list_restart_suffixes(topology: Topology) -> list[str]:
    """Return the suffixes that turn a machine's name into the names of its restart events."""
    return [restart_event("", chain).strip() for chain in topology.workloads if chain.planned_restarts]


def iter_restarts(topology: Topology) -> Iterator[tuple[str, Workload, ReplicaOutage]]:
    """Yield each event with its chain and the outage of its replica."""
    for chain in topology.workloads:
        for machine in chain.machines if chain.planned_restarts else ():
            yield restart_event(machine, chain), chain, build_restart(topology, chain, machine)


def collect_restarts(topology: Topology) -> dict[str, Reliability]:
    """Return the rate of each event, and how long it takes until the replica is in sync again."""
    return {
        event: Reliability(chain.planned_restarts, extend_stop(outage))
        for event, chain, outage in iter_restarts(topology)
    }


def count_consecutive_restarts(topology: Topology, chain: Workload) -> int:
    """Return how many restarts make one outage. Without a spare, a Service is down for all of them in a row."""
    service = topology.platform.get_service(chain)
    if service.needed < sum(member.replicas for member in service.workloads):
        return 1
    return sum(member.replicas for member in service.workloads if member.planned_restarts)


def ready_despite_restarts(count: int, replicas: Sequence[tuple[Workload, str, Formula]]) -> Formula:
    """Return the condition that `count` replicas are ready, given the workload, machine and condition of each.

    Either there is a spare replica, or none of those that are needed is restarting.
    """
    conditions = [condition for _, _, condition in replicas]
    if not any(chain.planned_restarts for chain, _, _ in replicas):
        return at_least(count, conditions)
    ready = (
        all_of([condition, Works(restart_event(machine, chain))]) if chain.planned_restarts else condition
        for chain, machine, condition in replicas
    )
    if count >= len(replicas):
        return at_least(count, ready)
    return any_of([at_least(count + 1, conditions), at_least(count, ready)])
