"""The steady state: how every service stands once things have settled with some components down.

`model.serving` decides whether a service is available; this module adds whether it is degraded. Fast enough for a
guard that checks before each step and for a notebook's toggles.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import combinations
from typing import TYPE_CHECKING

from meshlab.model.serving import BooleanConditions, network_classes, replica_hosts, services_available
from meshlab.model.states import State

if TYPE_CHECKING:
    from meshlab.model.components import Component, RaftGroup
    from meshlab.model.topology import Topology

Cut = str | tuple[str, str]


def standing(topology: Topology, down: Iterable[str], links_cut: Iterable[Cut] = ()) -> dict[str, State]:
    """Return the steady state of every service and Raft group after the given failures.

    Parameters
    ----------
    down
        Names of components that have failed permanently: machines, zones, sites, groups, links, the overlay,
        discovery, the orchestrator, services, workloads, raft groups.
    links_cut
        Links by name, or pairs of sites, zones or machines that are partitioned in both directions.

    Raises
    ------
    UnknownComponent
        A name is not in the topology.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> str(standing(reference(), {"master-1", "master-2"})["etcd"])
    'no-quorum'
    """
    given = _Failures(topology, down, list(links_cut))
    available = services_available(given, given.sides_of)
    found: dict[str, State] = {}
    for group in topology.raft_groups:
        found[group.name] = _raft_state(given, group) if available[group.name] else State.NO_QUORUM
    for service in topology.services:
        if service.name in available:
            degraded = service.role == "mesh" and not _fully_connected(given)
            found[service.name] = _state(available[service.name], degraded)
    for workload in topology.workloads:
        if workload.role != "vault":
            running = sum(map(given.running, replica_hosts(topology, workload)))
            degraded = running < len(workload.machines[: workload.replicas])
            found[workload.name] = _state(available[workload.name], degraded)
    return found


class _Failures(BooleanConditions):
    """A cluster with permanent failures and partitions."""

    def __init__(self, topology: Topology, down: Iterable[str], cuts: list[Cut]) -> None:
        self.topology = topology
        failed = set(down)
        self._stopped = {machine.name for name in failed for machine in topology.machines_in(name)}
        self._failed = failed | {topology[cut].name for cut in cuts if isinstance(cut, str)}
        self._partitions = [
            tuple({machine.name for machine in topology.machines_in(place)} for place in cut)
            for cut in cuts
            if not isinstance(cut, str)
        ]
        self._paths: dict[tuple[str, str], bool] = {}

    def works(self, component: Component) -> bool:
        return component.name not in self._failed

    def running(self, machine: str) -> bool:
        return machine not in self._stopped

    def path(self, a: str, b: str) -> bool:
        if (a, b) not in self._paths:
            split = any((a in x and b in y) or (b in x and a in y) for x, y in self._partitions)
            self._paths[a, b] = self._paths[b, a] = not split and super().path(a, b)
        return self._paths[a, b]

    def sides_of(self, machine: str) -> tuple[bool, ...]:
        return tuple(machine in side for partition in self._partitions for side in partition)


def _state(available: bool, degraded: bool) -> State:
    return State.DOWN if not available else State.DEGRADED if degraded else State.UP


def _raft_state(given: _Failures, group: RaftGroup) -> State:
    """Return the state of a group that has a quorum, under the possible leader that reaches the fewest voters."""
    alive = [voter for voter in group.voters if given.running(voter)]
    reached = (sum(voter == leader or given.path(leader, voter) for voter in alive) for leader in alive)
    return State.DEGRADED if any(group.quorum <= n < len(group.voters) for n in reached) else State.UP


def _fully_connected(given: _Failures) -> bool:
    running = (machine for machine in given.topology.machines if given.running(machine.name))
    classes = network_classes(given.topology, running, given.sides_of)
    sample = [machine.name for members in classes for machine in members[:2]]
    return all(given.path(a, b) for a, b in combinations(sample, 2))
