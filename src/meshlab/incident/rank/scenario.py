"""Build the scenario of a logged cause: the catalogue's example, moved to the finding's components and time."""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from meshlab.base.units import humanize_duration
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.timeline_builder import find_initial_leaders
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding
from meshlab.incident.record import Incident, get_service_names
from meshlab.incident.record import has_spec as has_spec
from meshlab.incident.record import has_topology as has_topology
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.summary.causes import Cause
from meshlab.model import RaftGroup, State, Topology
from meshlab.model.spec import reference
from meshlab.simulate.scenario.checks import check_faults
from meshlab.simulate.scenario.file import parse_scenario
from meshlab.simulate.scenario.kinds.interface import KUBELET
from meshlab.simulate.scenario.scenario import Fault, Scenario

BEFORE_S = 10.0
"""A scenario starts this long before its fault."""
MIN_DURATION_S = 10.0
"""A fault without an end is not simulated if the logs end sooner: a Vault election takes longer."""
MAX_DURATION_S = 86400.0
ANY_PROGRAM_FAULTS = frozenset(
    {
        "ended",
        "oom-kill",
        "container-oom",
        "killed-by-oom-controller",
        "crash",
        "process-lost",
        "open-files",
        "evicted",
    }
    | {"ends-again", "full-disk", "throttled", "overload"}
)
"""Faults that any program can have, although their example names one."""
PEER_REPORTED_FAULTS = ("certificate", "not-yet-valid", "certificate-name", "certificate-authority")
"""Faults that the peers of the faulty component report."""
PROGRAMS = {"kube-apiserver": "kubernetes-api", "bao": "vault"} | {
    name: name for name in ("etcd", "vault", KUBELET)
}
"""The name in the catalogue's examples of each program that the logs can name."""
_PROGRAM_KEYS = ("process", "processes", "service", "unit", "container")
NO_DESIGN = (
    "the files do not list the cluster's nodes; add the output of `kubectl get nodes -o json`,"
    " or import them with a spec (--spec SPEC; in Python, cluster=)"
)


class NoScenarioError(Exception):
    """The evidence does not determine a scenario. The message states what is missing."""


SharedCauses = Mapping[str, Sequence[Fault]]
"""The faults that have each stated cause in common, the earliest first. All others are independent."""


@dataclass(frozen=True)
class FindingScenario:
    """A scenario and the finding that it simulates, unless it was stated. `zero` is its start in Unix seconds.

    `is_open_ended` means that no end of the fault was logged, so it lasts as long as the scenario.
    """

    scenario: Scenario
    finding: IncidentFinding | None
    zero: float
    is_open_ended: bool
    logged: frozenset[str] = frozenset()
    """The Raft groups whose leader is known. In the others, a voter that the fault hits is assumed to lead."""
    shared: SharedCauses = field(default_factory=dict)


def get_first_finding(incident: Incident, cause: Cause) -> IncidentFinding | None:
    """Return the first finding of a ranked cause."""
    return next((incident.findings[index] for index in cause.findings), None)


def build_finding_scenario(
    incident: Incident, finding: IncidentFinding, until: float = math.inf, captured: float = 0.0
) -> FindingScenario:
    """Return the scenario of a finding. It ends at `until`, when the evidence was `captured`, or after a day.

    Raises
    ------
    NoScenarioError
        The topology or the fault's component, time or size is unknown, or the simulator does not model the fault.
    """
    if not has_topology(incident):
        raise NoScenarioError(NO_DESIGN)
    fault_id = finding.fault or finding.kind
    topology = incident.topology
    entry = FAULTS.get(fault_id)  # a user's rule has no scenario
    on_pod = entry and finding.component not in topology and entry.pod_scenario
    examples = _parse_examples(fault_id, on_pod or (entry.scenario if entry else ()))
    rows = [row for row in incident.rows if row.evidence in finding.proof]
    faults = [_retarget(item, fault_id, finding, rows, topology) for item in examples]
    finding = _find_effective_finding(finding, incident.findings)
    if finding.start == UNKNOWN_TIME:
        raise NoScenarioError("the fault's start time is unknown")
    began = sum(finding.start) / 2
    lasts = round(sum(finding.end) / 2 - began, 1) if finding.end else math.inf
    remaining_s = (
        min(until, max(captured, (incident.timeline.epoch or 0.0) + incident.timeline.horizon)) - began
    )
    timed = any(map(_has_duration, faults))
    if timed and lasts <= 0:
        raise NoScenarioError("the fault's duration is unknown: all its lines have the same time")
    if timed and math.isinf(lasts) and remaining_s < MIN_DURATION_S:
        after = humanize_duration(round(max(remaining_s, 0.0), 1))
        raise NoScenarioError(f"the fault's duration is unknown: the logs end {after} after it began")
    scenario = Scenario(
        incident.name,
        BEFORE_S + min(max(round(remaining_s, 1), MIN_DURATION_S), MAX_DURATION_S),
        tuple(replace(item, lasts=lasts) if _has_duration(item) else item for item in faults),
    )
    if problem := next(check_faults(scenario, topology), None):
        raise NoScenarioError(f"the scenario does not fit the cluster: {problem.message}")
    return add_leaders(
        incident, FindingScenario(scenario, finding, began - BEFORE_S, timed and math.isinf(lasts))
    )


def add_leaders(incident: Incident, setup: FindingScenario) -> FindingScenario:
    """Return a scenario with the Raft leaders that were stated, else those logged, else the worst case."""
    topology, scenario, zero = incident.topology, setup.scenario, setup.zero
    names = get_service_names(topology)
    groups = topology.raft_groups
    vaults = (workload for workload in topology.workloads if workload.role == "vault")
    nodes = {f"vault-{ordinal}": node for vault in vaults for ordinal, node in enumerate(vault.machines)}
    history = incident.about.get("leaders", ())
    # A stated period can begin long before its first fault.
    first_at = min((fault.at for fault in scenario.faults), default=0.0)
    before = zero if setup.finding else zero + first_at - BEFORE_S
    leaders = {names.get(group): nodes.get(name, name) for since, group, name in history if since <= before}
    if recording := incident.recorded_timeline:
        leaders |= find_initial_leaders(recording).items()
    logged = {item.name: leaders[item.name] for item in groups if leaders.get(item.name) in item.voters}
    logged |= scenario.initial
    affected = ((item, find_affected_voters(scenario, item, topology)) for item in groups)
    assumed = {item.name: voters[0] for item, voters in affected if 0 < len(voters) < len(item.voters)}
    return replace(setup, scenario=replace(scenario, initial=assumed | logged), logged=frozenset(logged))


def find_affected_voters(scenario: Scenario, group: RaftGroup, topology: Topology) -> list[str]:
    """Return the voters of a Raft group that a scenario's faults hit or cut off."""
    names = {group.name, *(workload.name for workload in topology.workloads if workload.group == group.name)}
    faults = [fault for fault in scenario.faults if not fault.machine or names.intersection(fault.targets)]
    faults = [
        fault for fault in faults if all(name in topology for name in fault.names)
    ]  # not a chain's client
    affected = {
        name
        for fault in faults
        for name in (min(fault.groups, key=len) if fault.groups else _list_machines(fault, topology))
    }
    return [voter for voter in group.voters if voter in affected]


def _list_machines(fault: Fault, topology: Topology) -> set[str]:
    """Return the machines that a fault is on. A service fails on all of its machines."""
    if fault.machine:
        return {fault.machine}
    members = {service.name: service.members for service in topology.services if service.role == "api"}
    members |= {group.name: group.voters for group in topology.raft_groups}
    targets = members.get(fault.targets[0], fault.targets) if fault.kind == "fail" else fault.targets
    hosts = {workload.name: workload.machines for workload in topology.workloads}
    return {
        name
        for target in targets
        for name in hosts.get(target) or (one.name for one in topology.machines_in(target))
    }


def _parse_examples(fault_id: str, scenario: tuple[str, ...]) -> tuple[Fault, ...]:
    """Return a fault's example on the reference cluster, unless it has values that would be guesses elsewhere."""
    if not scenario:
        raise NoScenarioError(f"the simulator has no scenario for the fault {fault_id}")
    listed = ", ".join(f"{{at: {BEFORE_S}s, {fault}}}" for fault in scenario)
    faults = parse_scenario(f"horizon: 1h\nfaults: [{listed}]\n", reference()).faults
    if any(fault.latency or fault.loss or fault.rewind_s for fault in faults):
        raise NoScenarioError(
            "the scenario needs a latency, loss rate or block count that the logs do not give"
        )
    if any(fault.direction != "both" for fault in faults):
        raise NoScenarioError("the logs do not show in which direction packets were lost")
    if fault_id in PEER_REPORTED_FAULTS:
        raise NoScenarioError(
            "the logs show who rejected a certificate, but not which program failed as a result"
        )
    return faults


def _has_duration(fault: Fault) -> bool:
    """Return whether the scenario sets a fault's duration. The simulator times a restart or a disk replacement."""
    return fault.lasts > 0 and not (fault.kind == "lose-disk" and math.isinf(fault.lasts))


def _find_effective_finding(finding: IncidentFinding, findings: Iterable[IncidentFinding]) -> IncidentFinding:
    """Return the finding that dates a fault. An instance's termination is logged before it is powered off."""
    if finding.state is not None or "instance" not in FAULTS[finding.fault or finding.kind].leads_to:
        return finding
    power_offs = (
        other
        for other in findings
        if (other.kind, other.component, other.state) == ("instance", finding.component, State.DOWN)
        and other.start[1] >= finding.start[0]
    )
    return next(power_offs, replace(finding, end=None))


def _retarget(
    example: Fault, fault_id: str, finding: IncidentFinding, rows: list[EvidenceRow], topology: Topology
) -> Fault:
    """Return an example with the finding's components in place of those of the reference cluster."""
    component = finding.component
    if example.groups:
        return replace(example, groups=_get_partition_sides(example, component, topology))
    (target,) = example.targets
    chains = {workload.name: workload for workload in topology.workloads if workload.is_blockchain}
    if fault_id in ANY_PROGRAM_FAULTS and component not in chains:
        machine = _resolve_machine(component, topology)
        return replace(
            example, targets=(_resolve_service(_identify_program(rows), topology),), machine=machine
        )
    kind = "" if target == KUBELET else reference()[target].kind
    if fault_id in ANY_PROGRAM_FAULTS or kind == "workload":
        if component not in chains:
            raise NoScenarioError(f"the cluster has no chain node {component}")
        machines = chains[component].machines
        is_replicated = topology.platform.get_service(component).replica_count > 1
        if is_replicated and (node := finding.details.get("node")) in machines:
            # One replica that stalls is out of service, but its chain goes on.
            return replace(example, kind="fail", targets=(component,), machine=node)
        if chains[component].replicas > 1 and (example.machine or "replica" in finding.details):
            raise NoScenarioError(f"the machine of the failed replica of {component} is unknown")
        return replace(example, targets=(component,), machine=example.machine and machines[0])
    is_place = component in topology and topology[component].kind in ("site", "zone", "host")
    if kind == "orchestrator" or (is_place and example.kind == "fail" and not example.machine):
        return replace(example, targets=(_resolve_service(component, topology),))
    if is_place and kind not in ("machine", "zone"):
        raise NoScenarioError(f"the fault {fault_id} does not apply to {component}")
    if kind in ("machine", "zone"):
        return replace(
            example, targets=(_resolve_machine(component, topology) if kind == "machine" else component,)
        )
    machine = example.machine and _resolve_machine(component, topology)
    return replace(example, targets=(_resolve_service(target, topology),), machine=machine)


def _get_partition_sides(example: Fault, component: str, topology: Topology) -> tuple[tuple[str, ...], ...]:
    if len(example.groups[1]) > 1:  # one machine against all others
        alone = _resolve_machine(component, topology)
        return (alone,), tuple(machine.name for machine in topology.machines if machine.name != alone)
    if len(ends := component.split("--")) != 2:
        raise NoScenarioError(
            f"the scenario needs both ends of a network path, but the logs name only {component}"
        )
    return tuple((end,) for end in ends)


def _resolve_machine(component: str, topology: Topology) -> str:
    for machine in topology.machines:
        if component and component in (machine.name, machine.address, *machine.other_addresses):
            return machine.name
    hint = "" if component in topology else f" (if it is one, add --map {component}=MACHINE)"
    raise NoScenarioError(
        f"the scenario needs a machine, and {component} is not a machine of the cluster{hint}"
    )


def _identify_program(rows: list[EvidenceRow]) -> str:
    """Return the only program that the rows are about, or else the one that logged them."""
    about = [str(row.keys[key]) for row in rows for key in _PROGRAM_KEYS if row.keys.get(key)]
    words = {
        word.rpartition("/")[2].removesuffix(".service")
        for text in about or [row.actor for row in rows]
        for word in re.findall(r"[\w./-]+", text)
    }
    if len(programs := {PROGRAMS[word] for word in words if word in PROGRAMS}) != 1:
        raise NoScenarioError(
            "only failures of etcd, the API server, Vault, the kubelet and chain nodes are modelled"
        )
    return programs.pop()


def _resolve_service(name: str, topology: Topology) -> str:
    return get_service_names(topology).get(name, name)
