"""The condition of a cluster: which components are down or impaired, the effect on quorum, and advice."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import takewhile
from typing import Any, NamedTuple

from meshlab.capacity.advise import Advice, Escalation, RecoveryAction, advise, list_escalations
from meshlab.incident.advise.actions import build_fault_advice
from meshlab.incident.catalogue.interface import FaultAdvice, FaultDefinition
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.timeline_builder import (
    find_still_down,
    find_still_sealed,
    find_unresolved,
)
from meshlab.incident.detect.interface import IncidentFinding, get_fault_definition
from meshlab.incident.detect.observations import BLIP_S
from meshlab.model import RaftGroup, State, Timeline, Topology
from meshlab.simulate.run.parts import ClusterPart, PartKind


class Impairment(NamedTuple):
    """An impaired state: its fault, and the Raft engines in which the component loses its vote.

    `implied_by_fault` is False if the fault can occur without this state. For example, a slow disk need not
    stall, and a process that exits need not be etcd.
    """

    fault: FaultDefinition
    engines: tuple[str, ...]
    implied_by_fault: bool = True


ETCD = "etcd"
VAULT = "hashicorp"
"""The name of Vault's Raft engine, the hashicorp/raft library."""
_IDLE_ETCD_ADVICE = FaultAdvice(
    "check the status and log of etcd on {component}",
    "its node responds, but the member is unresponsive or has no leader",
    "do not restart another member until it has rejoined",
)
_NO_VAULT_ADVICE = FaultAdvice(
    "find out why the Vault pod on {component} does not respond, and unseal it once it is running",
    "its node responds",
    "do not restart another server until it votes again",
)
IMPAIRMENTS = {
    "removed": Impairment(FAULTS["removed-alive"], (ETCD,)),
    "sealed": Impairment(FAULTS["sealed"], (VAULT,)),
    "learner": Impairment(FAULTS["learner-stuck"], (ETCD,)),
    "nospace": Impairment(FAULTS["nospace"], ()),
    "dead-voter": Impairment(FAULTS["members-differ"], (ETCD,), implied_by_fault=False),
    "zombie-voters": Impairment(FAULTS["zombie-voters"], ()),
    "diskless": Impairment(FAULTS["diskless"], (ETCD, VAULT)),
    "stalled": Impairment(FAULTS["slow-disk"], (ETCD, VAULT), implied_by_fault=False),
    "no-etcd": Impairment(FAULTS["ended"], (ETCD,), implied_by_fault=False),
    "idle-etcd": Impairment(
        replace(FAULTS["peer-lost"], advice=_IDLE_ETCD_ADVICE), (ETCD,), implied_by_fault=False
    ),
    "no-vault": Impairment(
        replace(FAULTS["vault-ended"], advice=_NO_VAULT_ADVICE), (VAULT,), implied_by_fault=False
    ),
    "no-kubelet": Impairment(FAULTS["kubelet-away"], ()),
}
"""The states of a component that is running but unhealthy."""
DEAD_VOTER = "dead-voter"
"""The state and placeholder name of a voter that has no machine."""
_NON_VOTER_STATES = ("removed", "learner")
_EXCLUSIVE_ETCD_STATES = (*_NON_VOTER_STATES, "no-etcd", "idle-etcd")
"""An etcd member has at most one of these states."""
_STATES_NEEDING_QUORUM = (*_NON_VOTER_STATES, DEAD_VOTER, "diskless", "nospace")
"""States whose remedy is a change that etcd has to commit."""
RESTART_LOOP_S = 10.0
"""An idle etcd that restarted this recently still counts as exited. Talos restarts it every 5 s."""
_DOWN_STATES = (State.DOWN, State.UNREACHABLE, State.BOOTING)


@dataclass(frozen=True)
class ClusterCondition:
    """The components that are down, and the state of each impaired one (a key of `IMPAIRMENTS`).

    `extra_states` holds further states of the same component, such as a learner whose Vault pod is also sealed.
    A Raft group has the state `DEAD_VOTER` once for each voter without a machine.
    """

    down: tuple[str, ...] = ()
    states: Mapping[str, str] = field(default_factory=dict, hash=False)
    extra_states: tuple[tuple[str, str], ...] = ()
    unconfirmed: frozenset[str] = field(default=frozenset(), compare=False)
    """Components whose state was inferred from saved logs, not probed or stated. They get no destructive advice."""

    @classmethod
    def from_states(cls, down: Iterable[str], states: Iterable[tuple[str, str]]) -> ClusterCondition:
        """Build a condition from (component, state) pairs. A component may appear several times."""
        primary: dict[str, str] = {}
        extra: list[tuple[str, str]] = []
        for name, state in states:
            if name not in primary:
                primary[name] = state
            elif state == DEAD_VOTER or (name, state) not in (*primary.items(), *extra):
                extra.append((name, state))
        return cls(tuple(dict.fromkeys(down)), primary, tuple(extra))

    @property
    def all_states(self) -> tuple[tuple[str, str], ...]:
        """All (component, state) pairs."""
        return (*self.states.items(), *self.extra_states)

    def get_components_in(self, *states: str) -> set[str]:
        """Return the components that have any of these states."""
        return {name for name, state in self.all_states if state in states}

    def name_dead_voters(self, group: str) -> tuple[str, ...]:
        """Return placeholder names for a group's voters that have no machine."""
        count = self.all_states.count((group, DEAD_VOTER))
        return (DEAD_VOTER,) if count == 1 else tuple(f"{DEAD_VOTER}-{number + 1}" for number in range(count))

    def merge(self, other: ClusterCondition) -> ClusterCondition:
        """Combine two conditions. This one takes precedence for dead voter counts and conflicting etcd states."""
        keys = {_get_conflict_key(*pair) for pair in self.all_states}
        additional = (pair for pair in other.all_states if _get_conflict_key(*pair) not in keys)
        merged = ClusterCondition.from_states((*self.down, *other.down), (*self.all_states, *additional))
        return replace(merged, unconfirmed=self.unconfirmed | other.unconfirmed.difference(self.states))


def _get_conflict_key(name: str, state: str) -> tuple[str, str]:
    """Return a key that is equal for mutually exclusive states of a component."""
    return name, ETCD if state in _EXCLUSIVE_ETCD_STATES else state


def find_unavailable_components(condition: ClusterCondition, group: RaftGroup) -> set[str]:
    """Return the components that are down, or whose state costs them their vote in a group."""
    non_voting = {name for name, state in condition.all_states if group.engine in IMPAIRMENTS[state].engines}
    return {*condition.down, *non_voting - {group.name}}


def infer_condition_from_findings(
    findings: Iterable[IncidentFinding], topology: Topology
) -> ClusterCondition:
    """Return the condition that the unresolved findings imply for the components of a topology."""
    state_by_fault = {
        impairment.fault: state for state, impairment in IMPAIRMENTS.items() if impairment.implied_by_fault
    }
    state_by_fault |= {FAULTS["lost-log"]: "diskless", FAULTS["vault-ended"]: "no-vault"}
    down_components = []
    states = {}
    unresolved_findings = [
        _assign_to_machine(finding, topology) for finding in findings if finding.end is None
    ]
    for finding in unresolved_findings:
        if finding.component not in topology:
            continue
        fault = get_fault_definition(finding)
        if fault in state_by_fault or finding.state is State.SEALED:  # sealed for any reason
            state = state_by_fault.get(fault, "sealed") if fault else "sealed"
            states[_get_conflict_key(finding.component, state)] = state
        elif finding.state in (State.DOWN, State.UNREACHABLE):
            down_components.append(finding.component)
    dead_ids = {member for finding in unresolved_findings for member in finding.dead_voters}
    dead_voter_states = [
        (group.name, DEAD_VOTER) for group in topology.raft_groups if group.engine == ETCD for _ in dead_ids
    ]
    condition = ClusterCondition.from_states(
        down_components, (*((name, state) for (name, _), state in states.items()), *dead_voter_states)
    )
    return replace(condition, unconfirmed=frozenset(name for name, _ in condition.all_states))


def list_finding_caveats(findings: Iterable[IncidentFinding], topology: Topology) -> Iterator[str]:
    """Describe the findings that `infer_condition_from_findings` assigned by guessing or left out."""
    command = "`kubectl get pods -A -o wide`"
    for finding in (finding for finding in findings if finding.end is None):
        if (assigned_finding := _assign_to_machine(finding, topology)) is not finding:
            guess = f"assuming {assigned_finding.component} from its ordinal"
            yield f"the node of {finding.component} is unknown, {guess}; check with {command}"
        elif finding.fault == "vaults-ended":
            hint = f"find their nodes with {command} and name each with --state NAME=no-vault"
            yield f"not counted: {finding.text}; {hint}"


def _assign_to_machine(finding: IncidentFinding, topology: Topology) -> IncidentFinding:
    """Assign a sealed or exited Vault pod to a machine by its ordinal. Its vote is lost wherever it really runs."""
    if finding.component in topology or not (finding.state is State.SEALED or finding.fault == "vault-ended"):
        return finding
    voters = (name for group in topology.raft_groups if group.engine == VAULT for name in group.voters)
    machine = next(
        (name for ordinal, name in enumerate(voters) if finding.component.endswith(f"-{ordinal}")), None
    )
    return replace(finding, component=machine) if machine else finding


def infer_condition_from_recording(observed: Timeline, topology: Topology) -> ClusterCondition:
    """Return the condition of a cluster at the end of a recording.

    A Raft group that is not serving is listed as down only if no unavailable voter explains it.
    """
    # Just inside the last interval.
    end = observed.horizon - 1e-6
    down_machines = tuple(
        machine.name for machine in topology.machines if observed.state_at(machine.name, end) in _DOWN_STATES
    )
    group_state = observed.state_at("etcd", end)
    etcd_serving = group_state is not None and group_state.serving
    # Having no leader is a member's own problem only while the group as a whole is serving.
    idle_states = (State.DOWN, State.UNREACHABLE, State.DEGRADED, *[State.NO_LEADER] * etcd_serving)
    etcd_states = dict.fromkeys(
        _find_machines_ending_in(observed, topology, "etcd", idle_states), "idle-etcd"
    )
    restarted = {
        event.component
        for event in observed.events
        if event.kind == "etcd-back" and event.time > end - RESTART_LOOP_S
    }
    etcd_states |= dict.fromkeys(
        (*find_still_down(observed, "etcd"), *sorted(restarted & {*etcd_states})), "no-etcd"
    )
    without_pod = _find_machines_ending_in(observed, topology, "vault", (State.DOWN, State.UNREACHABLE))
    for state, end_event in (("learner", "voter"), ("removed", "member")):
        etcd_states |= dict.fromkeys(find_unresolved(observed, state, end_event), state)
    kinds = [event.kind for event in observed.events]
    states = (
        *((name, "nospace") for name in find_unresolved(observed, "alarm", "disarm")),
        *[("etcd", DEAD_VOTER)] * (kinds.count("dead-voter") - kinds.count("live-voters")),
        *etcd_states.items(),
        *((name, "sealed") for name in find_still_sealed(observed) if name not in without_pod),
        *((name, "no-vault") for name in without_pod),
        *((name, "no-kubelet") for name in find_still_down(observed, "kubelet")),
    )
    # A learner or removed member stays a non-voter while its machine is down.
    applicable = (
        (name, state) for name, state in states if name not in down_machines or state in _NON_VOTER_STATES
    )
    condition = ClusterCondition.from_states(down_machines, applicable)
    down_groups = tuple(
        group.name
        for group in topology.raft_groups
        if (group_state := observed.state_at(group.name, end)) is not None
        and not group_state.serving
        and find_unavailable_components(condition, group).isdisjoint(group.voters)
        and group.name not in condition.states
    )
    return replace(condition, down=(*down_machines, *down_groups))


def _find_machines_ending_in(
    observed: Timeline, topology: Topology, service: PartKind, states: Collection[State]
) -> list[str]:
    """Return the machines whose service ended the recording in one of `states`, for longer than one lost probe."""
    names = []
    for machine in topology.machines:
        part = ClusterPart.create(service, machine.name).name
        intervals = [interval for interval in observed.parts if interval.component == part]
        trailing = list(takewhile(lambda interval: interval.state in states, reversed(intervals)))
        is_lasting = sum(interval.length for interval in trailing) > BLIP_S
        if is_lasting and trailing[0].end >= observed.horizon - BLIP_S:
            names.append(machine.name)
    return names


def advise_on_condition(
    condition: ClusterCondition, topology: Topology
) -> tuple[tuple[dict[str, Any], ...], tuple[Advice, ...]]:
    """Return the advice for each impaired component, and the advice for each Raft group."""
    groups = tuple(_advise_on_group(condition, topology, group) for group in topology.raft_groups)
    etcd_down = any(
        not group_advice.now.serving for group_advice in groups if group_advice.now.group.engine == ETCD
    )
    component_advice = []
    for name, state in dict.fromkeys(condition.all_states):
        advice = build_fault_advice(
            IMPAIRMENTS[state].fault, name, topology, confirmed=name not in condition.unconfirmed
        )
        if etcd_down and state in _STATES_NEEDING_QUORUM:
            advice["do"] = f"only when etcd has a quorum again: {advice['do']}"
        component_advice.append(advice)
    return tuple(component_advice), groups


def find_responders(
    condition: ClusterCondition, topology: Topology, groups: Iterable[Advice]
) -> tuple[Escalation, ...]:
    """Return the people to page. `groups` is the Raft group advice from `advise_on_condition`."""
    impaired = sorted({name for name, state in condition.all_states if state != "sealed"})
    sealed = condition.get_components_in("sealed")
    return list_escalations(topology, groups, down=condition.down, sealed=sealed, unhealthy=impaired)


def _advise_on_group(condition: ClusterCondition, topology: Topology, group: RaftGroup) -> Advice:
    # Non-voters do not count towards quorum: the last voter of three forms a group of one, which serves.
    non_voters = condition.get_components_in(*_NON_VOTER_STATES) if group.engine == ETCD else set()
    voters = tuple(name for name in group.voters if name not in non_voters) or group.voters
    dead_voters = condition.name_dead_voters(group.name)
    # Model each dead voter as an extra machine that is down, so that it counts towards the quorum size.
    for name in dead_voters:
        topology = topology.with_component(replace(topology.machine(voters[0]), name=name, address=""))
    topology = topology.with_component(replace(group, voters=(*voters, *dead_voters)))
    lost = {*find_unavailable_components(condition, group), *dead_voters}
    advice = next(candidate for candidate in advise(topology, lost) if candidate.group == group.name)
    permanently_lost = {*condition.get_components_in("diskless"), *dead_voters}

    def is_applicable(action: RecoveryAction) -> bool:
        """Exclude bringing back a running machine or lost data. Impaired states get their own advice."""
        if action.kind == "rebuild":
            unavailable = permanently_lost | {
                name for name, cause in advice.now.lost.items() if cause in condition.down
            }
            return len(set(advice.now.group.voters) - unavailable) < advice.now.group.quorum
        if action.kind == "bring-back" and action.component in permanently_lost:
            return False
        return action.component in condition.down or advice.now.lost.get(action.component) in condition.down

    is_out_of_space = group.engine == ETCD and bool(condition.get_components_in("nospace"))
    return replace(advice, actions=tuple(filter(is_applicable, advice.actions)), full=is_out_of_space)
