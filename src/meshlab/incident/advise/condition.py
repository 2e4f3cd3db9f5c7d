"""The condition of a cluster: which components are down or impaired, the effect on quorum, and advice."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import takewhile
from typing import Any, NamedTuple

from meshlab.incident.advise.actions import advice_for
from meshlab.incident.catalogue.interface import Advice as Remedy
from meshlab.incident.catalogue.interface import Fault
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.observed import away_at_the_end, sealed_at_the_end, so_at_the_end
from meshlab.incident.detect.interface import Finding, fault_of
from meshlab.incident.rank.simulation.window import BLIP_S
from meshlab.model import RaftGroup, State, Timeline, Topology
from meshlab.planning.advise import Action, Advice, Wake, advise, whom_to_wake
from meshlab.simulate.run.parts import Part, Sort


class Costs(NamedTuple):
    """An impaired state: its fault, and the Raft engines in which the component loses its vote.

    `implied_by_fault` is False if the fault can occur without this state. For example, a slow disk need not
    stall, and a process that exits need not be etcd.
    """

    fault: Fault
    engines: tuple[str, ...]
    alone: bool = True


ETCD = "etcd"
VAULT = "hashicorp"
_NO_PART = Remedy(
    "check the status and log of etcd on {component}",
    "its node responds, but the member is unresponsive or has no leader",
    "do not restart another member until it has rejoined",
)
_NO_POD = Remedy(
    "find out why the Vault pod on {component} does not respond, and unseal it once it is running",
    "its node responds",
    "do not restart another server until it votes again",
)
STATES = {
    "removed": Costs(FAULTS["removed-alive"], (ETCD,)),
    "sealed": Costs(FAULTS["sealed"], (VAULT,)),
    "learner": Costs(FAULTS["learner-stuck"], (ETCD,)),
    "nospace": Costs(FAULTS["nospace"], ()),
    "dead-voter": Costs(FAULTS["members-differ"], (ETCD,), alone=False),
    "zombie-voters": Costs(FAULTS["zombie-voters"], ()),
    "diskless": Costs(FAULTS["diskless"], (ETCD, VAULT)),
    "stalled": Costs(FAULTS["slow-disk"], (ETCD, VAULT), alone=False),
    "no-etcd": Costs(FAULTS["ended"], (ETCD,), alone=False),
    "idle-etcd": Costs(replace(FAULTS["peer-lost"], advice=_NO_PART), (ETCD,), alone=False),
    "no-vault": Costs(replace(FAULTS["vault-ended"], advice=_NO_POD), (VAULT,), alone=False),
    "no-kubelet": Costs(FAULTS["kubelet-away"], ()),
}
"""The states of a component that is running but unhealthy."""
DEAD = "dead-voter"
"""The state and placeholder name of a voter that has no machine."""
_NO_VOTERS = ("removed", "learner")
_OF_ETCD = (*_NO_VOTERS, "no-etcd", "idle-etcd")
"""An etcd member has at most one of these states."""
_NEED_A_QUORUM = (*_NO_VOTERS, DEAD, "diskless", "nospace")
"""States whose remedy is a change that etcd has to commit."""
LOOP_S = 10.0
"""An idle etcd that restarted this recently still counts as exited. Talos restarts it every 5 s."""
_AWAY = (State.DOWN, State.UNREACHABLE, State.BOOTING)


@dataclass(frozen=True)
class Condition:
    """The components that are down, and the state of each impaired one (a key of `IMPAIRMENTS`).

    `extra_states` holds further states of the same component, such as a learner whose Vault pod is also sealed.
    A Raft group has the state `DEAD_VOTER` once for each voter without a machine.
    """

    down: tuple[str, ...] = ()
    states: Mapping[str, str] = field(default_factory=dict, hash=False)
    more: tuple[tuple[str, str], ...] = ()
    unconfirmed: frozenset[str] = field(default=frozenset(), compare=False)
    """Components whose state rests on a single log. They get no destructive advice."""

    @classmethod
    def of(cls, down: Iterable[str], states: Iterable[tuple[str, str]]) -> Condition:
        """Build a condition from (component, state) pairs. A component may appear several times."""
        primary: dict[str, str] = {}
        extra: list[tuple[str, str]] = []
        for name, state in states:
            if name not in primary:
                primary[name] = state
            elif state == DEAD or (name, state) not in (*primary.items(), *extra):
                extra.append((name, state))
        return cls(tuple(dict.fromkeys(down)), primary, tuple(extra))

    @property
    def every(self) -> tuple[tuple[str, str], ...]:
        """All (component, state) pairs."""
        return (*self.states.items(), *self.more)

    def that_are(self, *states: str) -> set[str]:
        """Return the components that have any of these states."""
        return {name for name, state in self.every if state in states}

    def dead_voters(self, group: str) -> tuple[str, ...]:
        """Return placeholder names for a group's voters that have no machine."""
        count = self.every.count((group, DEAD))
        return (DEAD,) if count == 1 else tuple(f"{DEAD}-{number + 1}" for number in range(count))

    def joined(self, other: Condition) -> Condition:
        """Combine two conditions. This one takes precedence for dead voter counts and conflicting etcd states."""
        keys = {_about(*pair) for pair in self.every}
        additional = (pair for pair in other.every if _about(*pair) not in keys)
        merged = Condition.of((*self.down, *other.down), (*self.every, *additional))
        return replace(merged, unconfirmed=self.unconfirmed | other.unconfirmed.difference(self.states))


def _about(name: str, state: str) -> tuple[str, str]:
    """Return a key that is equal for mutually exclusive states of a component."""
    return name, ETCD if state in _OF_ETCD else state


def costs(told: Condition, group: RaftGroup) -> set[str]:
    """Return the components that are down, or whose state costs them their vote in a group."""
    non_voting = {name for name, state in told.every if group.engine in STATES[state].engines}
    return {*told.down, *non_voting - {group.name}}


def found(findings: Iterable[Finding], topology: Topology) -> Condition:
    """Return the condition that the unresolved findings imply for the components of a topology."""
    state_by_fault = {impairment.fault: state for state, impairment in STATES.items() if impairment.alone}
    state_by_fault |= {FAULTS["lost-log"]: "diskless", FAULTS["vault-ended"]: "no-vault"}
    down = []
    states = {}
    unresolved = [_placed(finding, topology) for finding in findings if finding.end is None]
    for finding in unresolved:
        if finding.component not in topology:
            continue
        fault = fault_of(finding)
        if fault in state_by_fault or finding.state is State.SEALED:  # sealed for any reason
            state = state_by_fault.get(fault, "sealed") if fault else "sealed"
            states[_about(finding.component, state)] = state
        elif finding.state in (State.DOWN, State.UNREACHABLE):
            down.append(finding.component)
    dead_ids = {member for finding in unresolved for member in finding.dead_voters}
    dead = [(group.name, DEAD) for group in topology.raft_groups if group.engine == ETCD for _ in dead_ids]
    condition = Condition.of(down, (*((name, state) for (name, _), state in states.items()), *dead))
    risky = (finding for finding in unresolved if (fault := fault_of(finding)) and fault.advice.destructive)
    return replace(
        condition, unconfirmed=frozenset(finding.component for finding in risky if not finding.corroborated)
    )


def doubts_of(findings: Iterable[Finding], topology: Topology) -> Iterator[str]:
    """Describe the findings that `infer_condition_from_findings` assigned by guessing or left out."""
    command = "`kubectl get pods -A -o wide`"
    for finding in (finding for finding in findings if finding.end is None):
        if (placed := _placed(finding, topology)) is not finding:
            guess = f"assuming {placed.component} from its ordinal"
            yield f"the node of {finding.component} is unknown, {guess}; check with {command}"
        elif finding.fault == "vaults-ended":
            yield (
                f"not counted: {finding.text}; find their nodes with "
                f"{command} and name each with --state NAME=no-vault"
            )


def _placed(one: Finding, topology: Topology) -> Finding:
    """Assign a sealed or exited Vault pod to a machine by its ordinal. Its vote is lost wherever it really runs."""
    if one.component in topology or not (one.state is State.SEALED or one.fault == "vault-ended"):
        return one
    voters = (name for group in topology.raft_groups if group.engine == VAULT for name in group.voters)
    machine = next(
        (name for ordinal, name in enumerate(voters) if one.component.endswith(f"-{ordinal}")), None
    )
    return replace(one, component=machine) if machine else one


def watched(observed: Timeline, topology: Topology) -> Condition:
    """Return the condition of a cluster at the end of a recording.

    A Raft group that is not serving is listed as down only if no unavailable voter explains it.
    """
    end = observed.horizon - 1e-6
    down_machines = tuple(
        machine.name for machine in topology.machines if observed.state_at(machine.name, end) in _AWAY
    )
    group_state = observed.state_at("etcd", end)
    etcd_serving = group_state is not None and group_state.serving
    idle_states = (State.DOWN, State.UNREACHABLE, State.DEGRADED, *[State.NO_LEADER] * etcd_serving)
    etcd_states = dict.fromkeys(_left(observed, topology, "etcd", idle_states), "idle-etcd")
    restarted = {
        event.component
        for event in observed.events
        if event.kind == "etcd-back" and event.time > end - LOOP_S
    }
    etcd_states |= dict.fromkeys(
        (*away_at_the_end(observed, "etcd"), *sorted(restarted & {*etcd_states})), "no-etcd"
    )
    without_pod = _left(observed, topology, "vault", (State.DOWN, State.UNREACHABLE))
    for state, end_event in (("learner", "voter"), ("removed", "member")):
        etcd_states |= dict.fromkeys(so_at_the_end(observed, state, end_event), state)
    kinds = [event.kind for event in observed.events]
    states = (
        *((name, "nospace") for name in so_at_the_end(observed, "alarm", "disarm")),
        *[("etcd", DEAD)] * (kinds.count("dead-voter") - kinds.count("live-voters")),
        *etcd_states.items(),
        *((name, "sealed") for name in sealed_at_the_end(observed) if name not in without_pod),
        *((name, "no-vault") for name in without_pod),
        *((name, "no-kubelet") for name in away_at_the_end(observed, "kubelet")),
    )
    # A learner or removed member stays a non-voter while its machine is down.
    applicable = ((name, state) for name, state in states if name not in down_machines or state in _NO_VOTERS)
    condition = Condition.of(down_machines, applicable)
    down_groups = tuple(
        group.name
        for group in topology.raft_groups
        if (group_state := observed.state_at(group.name, end)) is not None
        and not group_state.serving
        and costs(condition, group).isdisjoint(group.voters)
        and group.name not in condition.states
    )
    return replace(condition, down=(*down_machines, *down_groups))


def _left(observed: Timeline, topology: Topology, sort: Sort, states: Collection[State]) -> list[str]:
    """Return the machines whose service ended the recording in one of `states`, for longer than one lost probe."""
    names = []
    for machine in topology.machines:
        intervals = [
            interval for interval in observed.parts if interval.component == Part.of(sort, machine.name).name
        ]
        trailing = list(takewhile(lambda interval: interval.state in states, reversed(intervals)))
        if (
            trailing
            and trailing[0].end >= observed.horizon - BLIP_S
            and sum(interval.length for interval in trailing) > BLIP_S
        ):
            names.append(machine.name)
    return names


def advised(told: Condition, topology: Topology) -> tuple[tuple[dict[str, Any], ...], tuple[Advice, ...]]:
    """Return the advice for each impaired component, and the advice for each Raft group."""
    groups = tuple(_of_group(told, topology, group) for group in topology.raft_groups)
    etcd_down = any(
        not group_advice.now.serving for group_advice in groups if group_advice.now.group.engine == ETCD
    )
    component_advice = []
    for name, state in dict.fromkeys(told.every):
        advice = advice_for(STATES[state].fault, name, topology, confirmed=name not in told.unconfirmed)
        if etcd_down and state in _NEED_A_QUORUM:
            advice["do"] = f"only when etcd has a quorum again: {advice['do']}"
        component_advice.append(advice)
    return tuple(component_advice), groups


def to_wake(told: Condition, topology: Topology, groups: Iterable[Advice]) -> tuple[Wake, ...]:
    """Return the people to page. `groups` is the Raft group advice from `advise_on_condition`."""
    impaired = sorted({name for name, state in told.every if state != "sealed"})
    return whom_to_wake(topology, groups, down=told.down, sealed=told.that_are("sealed"), unwell=impaired)


def _of_group(told: Condition, topology: Topology, group: RaftGroup) -> Advice:
    # Non-voters do not count towards quorum: the last voter of three forms a group of one, which serves.
    non_voters = told.that_are(*_NO_VOTERS) if group.engine == ETCD else set()
    voters = tuple(name for name in group.voters if name not in non_voters) or group.voters
    dead = told.dead_voters(group.name)
    for name in dead:
        topology = topology.with_component(replace(topology.machine(voters[0]), name=name, address=""))
    topology = topology.with_component(replace(group, voters=(*voters, *dead)))
    advice = next(
        candidate
        for candidate in advise(topology, {*costs(told, group), *dead})
        if candidate.group == group.name
    )
    permanently_lost = {*told.that_are("diskless"), *dead}

    def is_applicable(action: Action) -> bool:
        """Exclude bringing back a running machine or lost data. Impaired states get their own advice."""
        if action.kind == "rebuild":
            unavailable = permanently_lost | {
                name for name, cause in advice.now.lost.items() if cause in told.down
            }
            return len(set(advice.now.group.voters) - unavailable) < advice.now.group.quorum
        if action.kind == "bring-back" and action.component in permanently_lost:
            return False
        return action.component in told.down or advice.now.lost.get(action.component) in told.down

    full = group.engine == ETCD and bool(told.that_are("nospace"))
    return replace(advice, actions=tuple(filter(is_applicable, advice.actions)), full=full)
