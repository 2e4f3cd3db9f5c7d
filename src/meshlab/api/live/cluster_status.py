"""The result of `Cluster.status` and `meshlab status`.

A "reading" is a component's state, with the system that reported it. A "bring-up" is the run that creates the cluster.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from meshlab.api.live.assessment import Assessment
from meshlab.api.live.fork_status import ForkStatus
from meshlab.api.live.managed_state import ManagedState
from meshlab.api.live.readings import NOT_BUILT, SERVING_STATES, UNKNOWN, HealthReading
from meshlab.api.live.status import Status
from meshlab.api.live.unbuilt import mark_unbuilt
from meshlab.api.result import SHOWN, as_warnings, build_text_frame
from meshlab.base.messages.sanitize import format_count, join_names, join_truncated
from meshlab.base.messages.warning_note import WarningNote
from meshlab.base.parsing.coercion import as_mappings, as_string, dig
from meshlab.importers.snapshot import Outcome, Record, Snapshot
from meshlab.importers.snapshot.health import unix_time
from meshlab.live.chains import get_chain_role
from meshlab.live.clients import SYSTEMS
from meshlab.live.talos.system_volumes import RUNTIME_MOUNTS
from meshlab.model.chains.states import ReplicaState
from meshlab.model.hardware.missing_disks import describe_missing_disks
from meshlab.model.imported_chains import list_chains
from meshlab.model.profiles.deployment import CONSENSUS
from meshlab.model.topology import Topology
from meshlab.provision.notices import UNCHECKED_REVISION_MESSAGE
from meshlab.provision.request import PlanRequest
from meshlab.provision.systems.chains.addresses import describe_addresses
from meshlab.provision.systems.omni.calls import BYPASS_OMNI_HINT
from meshlab.views.shortlist import (
    SHARED_WORKLOAD,
    find_shared_workloads,
    list_service_rows,
    put_chains_first,
)

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport

CA_WARNING_PERIOD = timedelta(days=365)
RECENT_S = 86_400.0
_MAX_LINES = 5


class ClusterStatus(Status):
    """The state of every machine, Raft group, service, workload and running application.

    What a bring-up has yet to create has the state ``not-built``. The title starts with what is wrong. `notes` starts
    with the warnings about etcd alarms, disks, clocks, volumes, expiry dates and forks, which precede the table.
    So do the last backups, while etcd or Vault is down or cannot be read.

    Attributes
    ----------
    machines
        By machine, the state of its Talos API and of its Raft members. None if Talos was not contacted.
    alarms
        The active alarms, by etcd group.
    managed
        Runs, clocks, volumes, blockchain lag and expiry dates. None for a saved snapshot. After
        `meshlab.connect`, it has only the lag, and is None without a chain.
    forks
        The forks that the images of the chain replicas' pods lack.
    memory_kills
        The containers whose last termination was a kill for memory.
    coverage_notes
        The notes on what could not be read.
    unreadable_systems
        The systems, such as ``Omni``, of which every read failed.
    failing_services
        The spec's Raft groups, services and workloads that are down or could not be read. A degraded one still serves.
    """

    def __init__(self, topology: Topology, snapshot: Snapshot, managed: ManagedState | None = None) -> None:
        assessment = Assessment(topology, snapshot)
        stored = managed or ManagedState()
        missing_disks = {name: disks for name, disks in stored.missing_disks.items() if disks}
        observed = mark_unbuilt(assessment, managed)
        readings = _add_missing_disks(observed, missing_disks)
        self._topology = topology
        services = (reading for name, reading in observed.items() if name not in assessment.machines)
        self._awaits_bring_up = any(reading.state == NOT_BUILT for reading in services)
        self.unreadable_systems = _list_unreadable_systems(snapshot)
        self._omni_warnings = _list_omni_warnings(snapshot)
        self.machines = _summarize_machines(assessment)
        self.alarms = _find_etcd_alarms(assessment)
        self.managed = managed
        self.failing_services = tuple(
            name for name in _list_expected_services(topology) if readings[name].state not in SERVING_STATES
        )
        self.forks = ForkStatus(topology, snapshot)
        self.memory_kills = list_memory_kills(snapshot)
        self.coverage_notes = (*assessment.notes, *stored.notes)
        warnings = self.format_warnings(PlanRequest.format_call)
        self._leading_note_count = len(warnings)  # They appear above the table.
        if any(group.name in self.failing_services for group in topology.raft_groups):
            # A restore needs the names of the backups, and an outage leaves no space for them below the table.
            self._leading_note_count += len(self._describe_backups(PlanRequest.format_call))
        problems = []
        if self.unreadable_systems and not self._awaits_bring_up:
            problems.append(f"cannot read {join_names(self.unreadable_systems)}")
        if missing_disks:
            problems.append(f"missing disk: {join_truncated(missing_disks, 3)}")
        problems += _list_failures(topology, observed)
        if warnings:
            problems.append(format_count(len(warnings), "warning"))
        summary = _count_states(readings)
        if not (snapshot.covers("Pod") or self._awaits_bring_up):
            summary += "; not all pods were read"
        if problems:
            summary = f"{'; '.join(problems)}. {summary[0].upper()}{summary[1:]}"
        notes = self._list_notes(PlanRequest.format_call)
        # An operator at a terminal must see every reminder and address. Only what is in order is left out.
        self._max_command_notes = (
            len(notes) - self._leading_note_count - len(self._describe_chains_and_certificate())
        )
        super().__init__(f"{topology.name}: {summary}.", readings, notes)

    def _display_frame(self) -> pd.DataFrame:
        """Show what is wrong and then what is up, each with the chains first."""
        frame = super()._display_frame()
        names = put_chains_first(self._topology, frame.index)
        names.sort(key=lambda name: self[name].state == "up")
        return frame.loc[names]

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Fold what is up, apart from the chains, and what a bring-up of the whole cluster has yet to build."""
        chains = {chain.name for chain in list_chains(self._topology)}
        shared = find_shared_workloads(self._topology, frame.index)
        nouns = []
        for name, state in frame["state"].items():
            if name in shared:
                nouns.append(SHARED_WORKLOAD)
            elif state == NOT_BUILT and self._awaits_bring_up:
                nouns.append("unbuilt component")
            elif state == "up" and name not in chains:
                nouns.append("healthy component")
            else:
                nouns.append(SHOWN)
        return nouns

    def _list_notes(self, format_request: Callable[[PlanRequest], str]) -> list[str]:
        """Return `notes`. `format_request` returns the command or call that plans a fix."""
        return [
            *self.format_warnings(format_request),
            *self.format_reminders(format_request),
            # What is not built yet cannot be read either.
            *(self.coverage_notes if self._awaits_bring_up else as_warnings(self.coverage_notes)),
            *self.format_addresses(),
            *self._describe_chains_and_certificate(),
        ]

    def _describe_chains_and_certificate(self) -> list[str]:
        """List the chain nodes that are in sync, and the dates of Vault's certificate. Lagging nodes are warnings."""
        managed = self.managed or ManagedState()
        lines = [f"{pod}: {sync.describe()}" for pod, sync in managed.chain_sync.items() if sync.is_synced]
        if dates := managed.vault_certificate_dates:
            lines.append(
                f"Vault's certificate expires on {dates['ends']}; `apply` renews it from {dates['renewed_from']}"
            )
        return lines

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        if not self.machines:
            return {}
        _talos_api, *groups = next(iter(self.machines.values()))
        rows = [
            [name, *(state.replace("no part", "not participating") for state in states.values())]
            for name, states in self.machines.items()
        ]
        return {"each machine": build_text_frame(["machine", "Talos API", *groups], rows)}

    def format_warnings(self, format_request: Callable[[PlanRequest], str]) -> Sequence[str]:
        """Return each warning with its fix. `format_request` returns the command or call that plans a fix."""
        managed = self.managed or ManagedState()
        if self._awaits_bring_up:  # a replica that has not started yet is no problem
            started = {
                pod: sync for pod, sync in managed.chain_sync.items() if sync.state is not ReplicaState.DOWN
            }
            managed = replace(managed, chain_sync=started)
        warnings = format_warnings(self.alarms, managed, format_request)
        kills = describe_memory_kills(self.memory_kills, recent=True)
        return [*self._omni_warnings, *warnings, *kills, *self.forks.warnings]

    def format_reminders(self, format_request: Callable[[PlanRequest], str]) -> Sequence[str]:
        """Return the lines about backups, the state's revision, earlier kills and forks that are not warnings."""
        managed = self.managed or ManagedState()
        lines = self._describe_backups(format_request)
        if managed.outdated_backup:
            lines.append(WarningNote(managed.outdated_backup))
        if managed.is_revision_unchecked:
            lines.append(WarningNote(UNCHECKED_REVISION_MESSAGE))
        return [*lines, *describe_memory_kills(self.memory_kills, recent=False), *self.forks.reminders]

    def _describe_backups(self, format_request: Callable[[PlanRequest], str]) -> list[str]:
        """Name the last backups. An overdue one of etcd is a warning instead."""
        backups = (self.managed or ManagedState()).backups
        lines = []
        if backups and backups.has_etcd and not backups.is_failing:
            lines.append(backups.describe(format_request))
        if backups and backups.vault:
            lines.append(f"last Vault snapshot by meshlab: {backups.vault}")
        return lines

    def format_addresses(self) -> Sequence[str]:
        """Return a line for each chain's address inside the cluster, and for each one outside."""
        return describe_addresses((self.managed or ManagedState()).chain_addresses or ())

    def to_dict(self) -> dict[str, object]:
        """Return the document that `meshlab status --json` prints."""
        document: dict[str, object] = {
            "components": {name: self[name]._asdict() for name in self},
            "notes": list(self.coverage_notes),
        }
        if self.forks.pods or self.forks.problem:
            document["forks"] = self.forks.to_dict()
        if self.memory_kills:
            document["memory_kills"] = [kill.to_dict() for kill in self.memory_kills]
        managed = self.managed
        if managed is None:
            return document
        addresses = None if managed.chain_addresses is None else list(managed.chain_addresses)
        clock_offsets = {}
        volumes_used = {}
        for name, health in managed.node_health.items():
            volumes_used[name] = health.volume_usage
            if health.clock_offset_s is not None:
                clock_offsets[name] = health.clock_offset_s
        return {
            "run": managed.run.to_dict() if managed.run else None,
            "machines": self.machines,
            **document,
            "alarms": self.alarms,
            "at_work_elsewhere": managed.remote_run or None,
            "state_problem": managed.state_problem or None,
            "outdated_backup": managed.outdated_backup or None,
            "revision_unchecked": managed.is_revision_unchecked,
            "backups": managed.backups.to_dict() if managed.backups else None,
            "chains": _describe_replicas(managed),
            "chain_addresses": addresses,
            "clocks_ahead_s": clock_offsets,
            "missing_disks": managed.missing_disks,
            "volumes_used": volumes_used,
            "authorities_end": managed.ca_expiry_dates,
            "vault_certificate": managed.vault_certificate_dates,
            "access": managed.credential_dates,
        }


def _describe_replicas(managed: ManagedState) -> dict[str, dict[str, object]]:
    """Return the entry ``chains`` of `ClusterStatus.to_dict`."""
    replicas: dict[str, dict[str, object]] = {}
    for pod, sync in managed.chain_sync.items():
        replicas[pod] = {
            "behind_s": sync.lag_s,
            "left_s": sync.remaining_s,
            "height": sync.height,
            "peers": sync.peers,
            "inbound_peers": managed.inbound_peers.get(pod),
            "state": sync.state.value,
        }
        if sync.download:
            replicas[pod]["initial_data"] = asdict(sync.download)
    return replicas


def _list_expected_services(topology: Topology) -> list[str]:
    """Return what must always run. A job need not, and a workload without a machine is not deployed yet."""
    workloads = (workload for workload in topology.workloads if workload.machines)
    applications = (item for item in topology.applications if item.controller != "job" and not item.starts)
    return [item.name for item in (*topology.raft_groups, *topology.services, *workloads, *applications)]


def _add_missing_disks(
    readings: Mapping[str, HealthReading], missing_disks: Mapping[str, Sequence[str]]
) -> dict[str, HealthReading]:
    """Mark each machine without its data disk as degraded, even if Talos runs and its Node is Ready."""
    result = dict(readings)
    for name, disks in missing_disks.items():
        state, source, detail = readings[name]
        detail = f"missing disk {', '.join(disks)}; {detail}"
        result[name] = HealthReading(state if readings[name].failed else "degraded", source, detail)
    return result


def _list_unreadable_systems(snapshot: Snapshot) -> list[str]:
    """Return the systems of which every attempted read failed. Omni is first, because others are read through it."""
    failures = {Outcome.FAILED, Outcome.DENIED}
    names = []
    for system, name in SYSTEMS.items():
        outcomes = {read.outcome for read in snapshot.reads if read.system == system}
        if outcomes & failures and outcomes <= {*failures, Outcome.ABSENT}:
            names.append(name)
    return sorted(names, key=lambda name: name != SYSTEMS["omni"])


def _list_omni_warnings(snapshot: Snapshot) -> list[str]:
    if SYSTEMS["omni"] not in _list_unreadable_systems(snapshot):
        return []
    is_denied = any(read.system == "omni" and read.outcome == Outcome.DENIED for read in snapshot.reads)
    return [format_omni_warning(is_denied=is_denied)]


def _list_failures(topology: Topology, readings: Mapping[str, HealthReading]) -> list[str]:
    """Name the failing components by state, with the chains first. The degraded ones come last."""
    names_by_state: dict[str, list[str]] = {}
    for name in list_service_rows(topology, readings):
        if readings[name].state not in ("up", UNKNOWN, NOT_BUILT):
            names_by_state.setdefault(readings[name].state, []).append(name)
    states = sorted(names_by_state, key=lambda state: state == "degraded")
    return [f"{state}: {join_truncated(names_by_state[state], 3)}" for state in states]


def _count_states(readings: Mapping[str, HealthReading]) -> str:
    counts = Counter(reading.state for reading in readings.values())
    if counts["up"] == len(readings):
        return f"all {len(readings)} components are up"
    if counts[NOT_BUILT] == len(readings):
        return f"none of the {len(readings)} components is built yet"
    summary = f"{counts['up']} of {len(readings)} components {'is' if counts['up'] == 1 else 'are'} up"
    if counts[NOT_BUILT]:
        summary += f", and {counts[NOT_BUILT]} {'is' if counts[NOT_BUILT] == 1 else 'are'} not built yet"
    return summary + (f", and the state of {counts[UNKNOWN]} is unknown" if counts[UNKNOWN] else "")


def _summarize_machines(assessment: Assessment) -> dict[str, dict[str, str]] | None:
    """Return, by machine, the state of its Talos API and of its Raft members; None without Talos credentials."""
    inventory = assessment.inventory
    if "talos" not in inventory.contacted_systems:
        return None
    states = {}
    for name in assessment.machines:
        responds = inventory.snapshot.covers("TalosMachine", name)
        states[name] = {"talos": "up" if responds else "unreachable"}
        for group, state in assessment.groups.items():
            states[name][group] = _describe_participation(state.members.get(name), responds)
    return states


def _describe_participation(member: HealthReading | None, machine_responds: bool) -> str:
    """Return a Raft member's state: ``no part`` if it has failed, and empty if the machine is not a member."""
    if member is None:
        return ""
    if not machine_responds:
        return "unknown"
    return "no part" if member.failed else member.state


def _find_etcd_alarms(assessment: Assessment) -> dict[str, list[str]]:
    """Return the active alarms by etcd group."""
    inventory = assessment.inventory
    errors = " ".join(member.health.message for member in inventory.snapshot.get_records("EtcdMember"))
    alarms = sorted(set(re.findall(r"alarm:(\w+)", errors)))
    return {
        group.name: alarms for group in inventory.topology.raft_groups if alarms and group.engine == "etcd"
    }


def format_warnings(
    alarms: Mapping[str, Sequence[str]], managed: ManagedState, format_request: Callable[[PlanRequest], str]
) -> Iterator[str]:
    """Yield all warnings with their fixes, the most urgent kinds first."""
    if managed.state_problem:
        yield managed.state_problem
    for group, names in alarms.items():
        yield f"{group} alarms: {', '.join(names)}"
    if any("NOSPACE" in names for names in alarms.values()):
        command = format_request(PlanRequest(defragment=True))
        yield f"etcd is full, so Kubernetes rejects writes: run `{command}` to free space"
    for machine, disks in sorted(managed.missing_disks.items()):
        if disks:
            yield describe_missing_disks(machine, disks)
    if managed.backups and managed.backups.is_failing:
        yield managed.backups.describe(format_request)
    if managed.backups and (problem := managed.backups.describe_schedule_problem()):
        yield problem
    if managed.node_health:
        yield from format_node_warnings(managed.node_health, format_request)
    for pod, sync in managed.chain_sync.items():
        if not sync.is_synced:
            yield f"{pod}: {sync.describe()}"
    for pod, count in managed.inbound_peers.items():
        if count == 0:
            yield (
                f"{pod} has no inbound peers, so it depends on its own connections: check that the firewall and any NAT"
                " forward its peer ports (docs/reference/network.md)"
            )
    today = f"{datetime.now(UTC):%Y-%m-%d}"
    command = format_request(PlanRequest())
    if (dates := managed.credential_dates) and dates["renewed_from"] <= today:
        verb = "expired" if dates["ends"] < today else "expire"
        yield f"the Talos and Kubernetes credentials {verb} on {dates['ends']}: `{command}` renews them"
    if (dates := managed.vault_certificate_dates) and dates["renewed_from"] <= today:
        verb = "expired" if dates["ends"] < today else "expires"
        yield f"Vault's certificate {verb} on {dates['ends']}: `{command}` renews it"
    yield from format_ca_warnings(managed.ca_expiry_dates, format_request)


def format_omni_warning(*, is_denied: bool) -> str:
    """Say what to do if no read of Omni succeeded."""
    if is_denied:
        return (
            "Omni rejects the service account: renew its key or raise its role. `meshlab doctor` checks both"
        )
    return (
        "Omni does not respond, but running workloads do not need it: do not reset any machine. Check Omni and the"
        f" target's `omni_endpoint`. {BYPASS_OMNI_HINT}"
    )


def format_ca_warnings(
    expiry_dates: Mapping[str, str], format_request: Callable[[PlanRequest], str]
) -> Iterator[str]:
    """Suggest the rotation of each CA that expires within a year."""
    threshold = f"{datetime.now(UTC) + CA_WARNING_PERIOD:%Y-%m-%d}"
    for system, day in expiry_dates.items():
        if day <= threshold:
            command = format_request(PlanRequest(rotate_ca=system))  # type: ignore[arg-type]
            yield (
                f"the {system.capitalize()} CA expires on {day}, which locks out all clients: rotate it with"
                f" `{command}`"
            )


def format_node_warnings(
    nodes: Mapping[str, NodeHealthReport], format_request: Callable[[PlanRequest], str]
) -> Iterator[str]:
    """Yield the warnings about each machine's clock and volumes."""
    from meshlab.provision.maintenance.clocks import NTP_HINT
    from meshlab.provision.maintenance.disk_space import USER_VOLUME_FULL_HINT
    from meshlab.provision.systems.talos.maintenance.node_health import VOLUME_FULL_THRESHOLD

    for name, health in sorted(nodes.items()):
        if health.clock_offset_s is None:
            yield f"the clock of {name} is {health.clock_description}. {NTP_HINT}"
        elif health.has_clock_skew:
            reboot_command = format_request(PlanRequest(sync_clocks=True))
            yield (
                f"the clock of {name} is {health.clock_description}, which affects leases and certificates."
                f" Talos corrects it within 34 minutes; `{reboot_command}` does so now by rebooting. Do not"
                " reissue certificates that it rejects as expired or not yet valid"
            )
        for volume, used_fraction in sorted(health.volume_usage.items()):
            if used_fraction >= VOLUME_FULL_THRESHOLD:
                wipe_command = format_request(PlanRequest(wipe_ephemeral=name))
                wipe_hint = f"`{wipe_command}` wipes it (images, logs, any etcd data) and reboots"
                fix = wipe_hint if volume in RUNTIME_MOUNTS else USER_VOLUME_FULL_HINT
                yield f"{volume} of {name} is {used_fraction:.0%} full: {fix}"


@dataclass(frozen=True)
class MemoryKill:
    """A container whose last termination has the reason OOMKilled.

    Attributes
    ----------
    at
        The Unix time of the kill; None if it is unknown.
    limit
        The container's memory limit; empty if it has none.
    is_recent
        Whether it may have been within `RECENT_S` of the snapshot, or the container has not run since.
    """

    namespace: str
    pod: str
    container: str
    at: float | None
    limit: str
    is_recent: bool
    fix: str

    def describe(self) -> str:
        when = f" at {datetime.fromtimestamp(self.at, UTC):%Y-%m-%d %H:%M} UTC" if self.at else ""
        limit = f"with a limit of {self.limit}" if self.limit else "without a limit"
        return f"{self.pod}: container {self.container} was killed for memory{when}, {limit}: {self.fix}"

    def to_dict(self) -> dict[str, object]:
        """Return an entry of ``memory_kills`` in ``meshlab status --json``."""
        return {
            "namespace": self.namespace,
            "pod": self.pod,
            "container": self.container,
            "time": datetime.fromtimestamp(self.at, UTC).isoformat() if self.at else None,
            "limit": self.limit or None,
        }


def list_memory_kills(snapshot: Snapshot) -> list[MemoryKill]:
    """Return the kills in all pods, the latest first. A pod keeps only each container's last termination."""
    now = snapshot.at or time.time()
    kills = (kill for pod in snapshot.get_records("Pod") for kill in _list_pod_kills(pod, now))
    return sorted(kills, key=lambda kill: -(kill.at or now))


def _list_pod_kills(pod: Record, now: float) -> Iterator[MemoryKill]:
    for spec_key, status_key in (
        ("initContainers", "initContainerStatuses"),
        ("containers", "containerStatuses"),
    ):
        containers = {item.get("name"): item for item in as_mappings(dig(pod.data, "spec", spec_key))}
        for status in as_mappings(pod.status.get(status_key)):
            exits = (dig(status, state, "terminated") for state in ("state", "lastState"))
            if not (kill := next((item for item in exits if dig(item, "reason") == "OOMKilled"), None)):
                continue
            name, at = as_string(status.get("name")), unix_time(kill.get("finishedAt"))
            limit = str(dig(containers.get(name), "resources", "limits", "memory") or "")
            is_recent = at is None or now - at < RECENT_S or dig(status, "state", "waiting") is not None
            yield MemoryKill(
                pod.namespace,
                pod.name,
                name,
                at=at,
                limit=limit,
                is_recent=is_recent,
                fix=_advise(pod, name, limit),
            )


def _advise(pod: Record, container: str, limit: str) -> str:
    """The runtime gives the same reason when the whole node runs out of memory."""
    if not limit:
        return "check the memory of its node"
    if not get_chain_role(pod.data):
        return "raise that limit, unless its node ran out of memory"
    keys = "`memory` or `consensus-memory-share`" if container == CONSENSUS else "`memory`"
    return f"raise the workload's {keys}, unless its node ran out of memory"


def describe_memory_kills(kills: Sequence[MemoryKill], *, recent: bool) -> list[str]:
    """Return a line for each of the recent kills, or of the others. Many are cut short."""
    lines = [kill.describe() for kill in kills if kill.is_recent == recent]
    if len(lines) > _MAX_LINES:
        lines[_MAX_LINES - 1 :] = [f"{len(lines) - _MAX_LINES + 1} more containers were killed for memory"]
    return lines
