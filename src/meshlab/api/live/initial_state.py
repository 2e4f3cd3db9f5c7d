"""The observed state of a cluster as the starting point of a simulation."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from meshlab.api.live.assessment import Assessment
from meshlab.api.live.groups import GroupState
from meshlab.api.live.readings import UNKNOWN
from meshlab.api.result import as_warnings, format_name_list
from meshlab.base.messages.warning_note import WarningNote
from meshlab.importers.snapshot import Snapshot
from meshlab.model import Topology, Workload
from meshlab.model.failover import with_ready_pods
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault, Scenario

_LEADERS_LABEL = "Observed leaders"
_NO_LEADER_LABEL = "Leader not identified, chosen at random"


@dataclass(frozen=True)
class InitialClusterState:
    """The components that have already failed, and the current Raft leaders.

    Attributes
    ----------
    down
        Components that are not serving: machines, and Raft groups or workloads that have failed as a whole.
    leaders
        The leader's machine, by Raft group.
    notes
        What was observed, and what had to be assumed.
    members_down
        (component, machine) for each process that is stopped or sealed on a machine that is not down.
    """

    down: tuple[str, ...] = ()
    leaders: Mapping[str, str] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    members_down: tuple[tuple[str, str], ...] = ()

    def apply_to(self, scenario: Scenario) -> Scenario:
        """Return a scenario that starts from this state. What is down now stays down until the horizon.

        Leaders that the scenario names take precedence. A fault that stops something already down is dropped.

        Examples
        --------
        >>> scenario = InitialClusterState(down=("master-1",)).apply_to(Scenario("idle", 600))
        >>> [(fault.targets, fault.at) for fault in scenario.faults]
        [(('master-1',), 0.0)]
        """
        initial_faults = [Fault.fail(name, 0.0) for name in self.down]
        initial_faults += [Fault.fail(name, 0.0, machine=machine) for name, machine in self.members_down]
        stopped_targets = {(fault.targets, fault.machine) for fault in initial_faults}
        scenario_faults = []
        for fault in scenario.faults:
            stops_target = fault.kind in KINDS and KINDS[fault.kind].stops
            if not (stops_target and (fault.targets, fault.machine) in stopped_targets):
                scenario_faults.append(fault)
        return replace(
            scenario, faults=(*initial_faults, *scenario_faults), initial={**self.leaders, **scenario.initial}
        )


def without_recovered_pods(topology: Topology, snapshot: Snapshot) -> Topology:
    """Forget the unready pods of the workloads that are fully Ready in a newer snapshot."""
    assessment = Assessment(topology, snapshot)
    recovered = []
    for workload in topology.all_workloads:
        pods = assessment.inventory.get_pods(workload) if workload.unready_replicas else ()
        if sum(snapshot.health(pod).state == "up" for pod in pods) >= len(workload.bound):
            recovered.append(workload.name)
    return with_ready_pods(topology, recovered)


def observe(topology: Topology, snapshot: Snapshot) -> InitialClusterState:
    """Return the observed state. Anything that could not be read is assumed healthy, and named in the notes."""
    observation = _Observation(Assessment(topology, snapshot))
    for name, group in observation.assessment.groups.items():
        observation.add_group(name, group)
    for workload in (*topology.workloads, *topology.applications):
        if workload.role != "vault":  # Vault is covered by its Raft group.
            observation.add_workload(workload)
    return InitialClusterState(
        down=tuple(observation.down),
        leaders=observation.leaders,
        notes=tuple(observation.list_notes()),
        members_down=tuple(observation.failed_members),
    )


class _Observation:
    """Collects the failures to simulate: those of machines, and then of the processes on the other machines."""

    def __init__(self, assessment: Assessment) -> None:
        self.assessment = assessment
        self.down = [name for name, reading in assessment.machines.items() if reading.failed]
        self.failed_members: dict[tuple[str, str], str] = {}  # the state, by (component, machine)
        self.leaders: dict[str, str] = {}
        self._unobserved = [name for name, reading in assessment.readings.items() if reading.state == UNKNOWN]
        self._already_in_spec: list[str] = []

    def add_group(self, name: str, group: GroupState) -> None:
        """Record the failed members of a Raft group, and its leader or its failure as a whole."""
        running = {machine: reading for machine, reading in group.members.items() if machine not in self.down}
        lost = []
        for machine, reading in running.items():
            # During an election no member has a leader, and none of them has failed.
            is_electing = not group.leader and reading.state == "no-leader"
            if reading.failed and not is_electing:
                lost.append(machine)
                self.failed_members[name, machine] = reading.state
            if reading.state == UNKNOWN and name not in self._unobserved:
                self._unobserved.append(f"{name} on {machine}")
        quorum = self.assessment.inventory.topology.raft_group(name).quorum
        has_lost_quorum = bool(lost) and len(running) - len(lost) < quorum
        is_sealed_as_a_whole = group.reading.state == "sealed" and not lost
        if group.reading.failed and (has_lost_quorum or is_sealed_as_a_whole):
            self.down.append(name)
        elif group.leader in running and group.leader not in lost:
            self.leaders[name] = group.leader

    def add_workload(self, workload: Workload) -> None:
        """Record a workload's failure, or that of single replicas, unless the spec or a failed machine implies it."""
        assessment, inventory = self.assessment, self.assessment.inventory
        # `bound` has the machine of each replica; it is empty for a replica without one.
        replicas = [machine for machine in workload.bound if machine not in self.down]
        hosts = list(filter(None, replicas))
        pods = inventory.get_pods(workload)
        failed_hosts: Counter[str] = Counter()
        serving_hosts = set()
        for pod in pods:
            if assessment.assess_pod(pod).state == "down":
                failed_hosts[inventory.find_pod_host(pod)] += 1
            else:
                serving_hosts.add(inventory.find_pod_host(pod))
        new_failures = failed_hosts - Counter((*workload.not_ready, *workload.not_started))
        state = assessment.readings[workload.name].state
        if workload.unready_replicas and len(pods) >= len(hosts) and new_failures.keys().isdisjoint(hosts):
            self._already_in_spec.append(workload.name)  # The spec has the same failures, pod by pod.
        elif state == "down" and (replicas or not pods):
            self.down.append(workload.name)
        elif state == "degraded":
            for host in hosts:
                if host not in serving_hosts:
                    self.failed_members[workload.name, host] = "not Ready"

    def list_notes(self) -> list[str]:
        """Return what was observed, and what had to be assumed."""
        readings = self.assessment.readings
        reported = {*self.down, *self._already_in_spec, *(name for name, _ in self.failed_members)}
        failed = [f"{name} ({readings[name].state})" for name in self.down]
        members = [f"{name} on {machine} ({state})" for (name, machine), state in self.failed_members.items()]
        leaderless = [name for name in self.assessment.groups if name not in (*self.leaders, *self.down)]
        impaired = [
            f"{name} ({reading.state})"
            for name, reading in readings.items()
            if reading.state not in ("up", UNKNOWN) and name not in reported
        ]
        names_by_label = {
            "Already failed, and assumed not to recover": failed,
            "Members already failed": members,
            "Not observed, assumed healthy": self._unobserved,
            _LEADERS_LABEL: [f"{name} on {machine}" for name, machine in self.leaders.items()],
            _NO_LEADER_LABEL: leaderless,
            "Impaired now, but modelled as healthy unless a failure above affects them": impaired,
        }
        notes = []
        for label, names in names_by_label.items():
            if names:
                note = f"{label}: {format_name_list(names, 12)}."
                notes.append(note if label in (_LEADERS_LABEL, _NO_LEADER_LABEL) else WarningNote(note))
        return [*notes, *as_warnings(self.assessment.notes)]
