"""The quorum status of a Raft group during an outage: live voters, margin and single points of failure."""

from dataclasses import dataclass
from itertools import combinations
from math import comb

from meshlab.model import RaftGroup, State, Topology
from meshlab.model.components import Reliability
from meshlab.simulate.run.steady_state import compute_raft_state

YEAR_S = 31_557_600.0
_MAX_COMBINATIONS = 1_000


@dataclass(frozen=True)
class CriticalComponent:
    """A working component whose failure would break the group's quorum."""

    component: str
    reliability: Reliability


@dataclass(frozen=True)
class GroupQuorumStatus:
    """The status of one Raft group while the components in ``down`` have failed.

    ``up`` lists the voters whose machine is running. ``lost`` maps each other voter to the failed component
    that contains it. ``margin`` is the number of further voters, chosen arbitrarily, that can fail without
    losing quorum; a negative margin counts the missing voters. ``critical_components`` are the remaining single
    points of failure.
    """

    group: RaftGroup
    down: frozenset[str]
    state: State
    up: tuple[str, ...]
    lost: dict[str, str]
    margin: int
    critical_components: tuple[CriticalComponent, ...]

    @property
    def serving(self) -> bool:
        return self.state.serving


def assess_quorum(
    topology: Topology, group: RaftGroup, failed_components: frozenset[str]
) -> GroupQuorumStatus:
    """Return the status of a group while the components in `failed_components` are down.

    Raises
    ------
    UnknownComponent
        A name in `failed_components` is not in the topology.
    """
    lost_voters = {
        voter: cause
        for voter in group.voters
        if (cause := _find_failed_domain(topology, voter, failed_components))
    }
    live_voters = tuple(voter for voter in group.voters if voter not in lost_voters)
    state = compute_raft_state(topology, group, failed_components)
    critical = _find_critical_components(topology, group, failed_components) if state.serving else ()
    return GroupQuorumStatus(
        group,
        failed_components,
        state,
        up=live_voters,
        lost=lost_voters,
        margin=_compute_margin(topology, group, failed_components, live_voters, state),
        critical_components=critical,
    )


def _find_failed_domain(topology: Topology, voter: str, failed_components: frozenset[str]) -> str:
    """Return the largest failed site, zone, group or machine that contains a voter; empty if the voter is up."""
    domains = [name for name in failed_components if topology.machine(voter) in topology.machines_in(name)]
    return max(domains, key=lambda name: (len(topology.machines_in(name)), name), default="")


def _compute_margin(
    topology: Topology,
    group: RaftGroup,
    failed_components: frozenset[str],
    live_voters: tuple[str, ...],
    state: State,
) -> int:
    if not state.serving:
        # At most -1, even if enough voters are running but cannot reach each other.
        return min(len(live_voters) - group.quorum, -1)
    for failure_count in range(1, len(live_voters) + 1):
        # Too many combinations: count voters instead. Reachability was checked for smaller sets.
        if comb(len(live_voters), failure_count) > _MAX_COMBINATIONS:
            return max(len(live_voters) - group.quorum, failure_count - 1)
        if any(
            not compute_raft_state(topology, group, failed_components | set(failing_voters)).serving
            for failing_voters in combinations(live_voters, failure_count)
        ):
            return failure_count - 1
    return len(live_voters)


def _find_critical_components(
    topology: Topology, group: RaftGroup, failed_components: frozenset[str]
) -> tuple[CriticalComponent, ...]:
    down_machines = {machine.name for name in failed_components for machine in topology.machines_in(name)}
    down = failed_components | down_machines
    working = (c for c in topology if c.name not in down and c.kind != "raft-group")
    return tuple(
        CriticalComponent(component.name, component.reliability)
        for component in working
        if component.reliability
        and not compute_raft_state(topology, group, failed_components | {component.name}).serving
    )
