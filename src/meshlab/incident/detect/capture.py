"""The state of the cluster when the evidence was captured: one check for each object of its snapshot."""

import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from meshlab.base.parsing.coercion import as_mappings, as_number, dig
from meshlab.importers.snapshot import Health, Record, Snapshot
from meshlab.importers.snapshot.health import find_rollout_blocker, unix_time
from meshlab.importers.snapshot.kinds import SYSTEM_KINDS
from meshlab.importers.snapshot.records import Key
from meshlab.incident.collect.files import UnreadFile
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.coverage import CONTROLLERS, CaptureScope, determine_scope
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.parse.parsers.state import CHECK_KINDS
from meshlab.incident.store.events import format_rfc3339

STARTUP_GRACE_S = 300.0
"""A pod that has been starting for less than this is neither healthy nor failing."""
STUCK_GRACE_S = 30.0
"""The same for a pod that has no node, or that keeps getting one warning."""
_STUCK_RETRIES, _STUCK_EVENTS = 5, 3
_STARTING_REASONS = ("ContainerCreating", "PodInitializing", "Pending")
CONTROLLER_CHECKS = tuple(CHECK_KINDS[kind] for kind in CONTROLLERS)
_POD_NAME_PATTERNS = {
    "Deployment": re.compile(r"(.+)-\w{5,10}-\w{5}"),
    "StatefulSet": re.compile(r"(.+)-\d+"),
    "DaemonSet": re.compile(r"(.+)-\w{5}"),
}
"""How each controller names its pods. A table row has no owner references."""
DERIVED_LABELS = {
    "pressure": ("node", "under resource pressure"),
    "scheduler": ("scheduler", "idle"),
    "container": ("pod", "restarting"),
    "run": ("pod", "in phase Failed"),
    "job": ("Job", "marked Failed"),
    "eviction": ("workload", "losing pods to eviction"),
    "sealed": ("Vault pod", "sealed"),
    "errors": ("Ready pod", "logging errors"),
    "claim": ("claim", "not bound"),
    "endpoints": ("Service", "not serving"),
    "reference": ("reference", "broken"),
}
CHECK_LABELS = {
    "node": ("node", "not Ready"),
    "machine": ("machine", "not ready"),
    "etcd": ("etcd member", "unhealthy"),
    "service": ("service", "unhealthy"),
    "tunnel": ("tunnel", "down"),
    "seal": ("Vault server", "sealed"),
    "autopilot": ("Vault Raft member", "unhealthy"),
    "instance": ("instance", "not running"),
    "apiserver": ("API server", "not ready"),
    "pod": ("pod", "not ready"),
    **{CHECK_KINDS[kind]: (kind, "not ready") for kind in CONTROLLERS},
    **DERIVED_LABELS,
}
"""The noun for each kind of check, and the words for its failure."""
POD_CHECKS = ("pod", "container", "run", "sealed", "errors")
_WORKLOAD_CHECKS = (*POD_CHECKS, *CONTROLLER_CHECKS, "job", "eviction", "claim", "endpoints", "reference")
_PASSING_LABELS = {"node": "Ready", "machine": "ready", "tunnel": "up", "seal": "unsealed", "pod": "ready"}
_MAX_NAMES = 3
_MAX_PROOFS = 3


@dataclass(frozen=True)
class StatusCheck:
    """The status of one object at capture.

    `since` is its last transition in Unix seconds, if known. `record` leads to its owners and events in the snapshot.
    `other_proofs` are the other lines that show the object failing.
    """

    kind: str
    name: str
    node: str
    healthy: bool
    status: str
    since: float | None
    proof: str
    namespace: str = ""
    record: Record | None = field(default=None, compare=False)
    other_proofs: tuple[str, ...] = ()

    @property
    def proofs(self) -> tuple[str, ...]:
        return self.proof, *self.other_proofs

    @property
    def label(self) -> str:
        if self.kind == "tunnel" and self.node and self.node not in self.name:
            return f"{self.node} to {self.name}"
        on_node = self.kind == "service" and self.node and self.node not in self.name
        return f"{self.name} on {self.node}" if on_node else self.name

    def to_dict(self) -> dict[str, Any]:
        return {
            "kind": self.kind,
            "name": self.name,
            "node": self.node,
            "healthy": self.healthy,
            "status": self.status,
            "since": None if self.since is None else format_rfc3339(self.since),
            "proof": list(self.proofs),
            "namespace": self.namespace,
        }


@dataclass(frozen=True)
class Capture:
    """Status checks, and the time in Unix seconds at which the evidence ends (NaN if nothing has a timestamp).

    `checked_at` is the time of the snapshot, else the latest node heartbeat, else `at`. The checks say nothing about
    later log lines. `derived` are the failures that no object's own status shows, such as a Service without endpoints.
    """

    checks: tuple[StatusCheck, ...] = ()
    at: float = math.nan
    checked_at: float = math.nan
    snapshot: Snapshot = field(default_factory=Snapshot, compare=False, repr=False)
    scope: CaptureScope = field(default_factory=CaptureScope)
    derived: tuple[StatusCheck, ...] = ()

    @cached_property
    def failing(self) -> tuple[StatusCheck, ...]:
        return (*(check for check in self.checks if not check.healthy), *self.derived)

    @cached_property
    def nodes_healthy(self) -> bool:
        """Whether node or service status was captured, and everything except workloads passes."""
        has_status = any(check.kind in ("node", "machine", "service") for check in self.checks)
        return has_status and all(check.kind in _WORKLOAD_CHECKS for check in self.failing)

    @property
    def passing(self) -> bool:
        """Whether node or service status was captured, and every check passes."""
        return self.nodes_healthy and not self.failing

    @property
    def healthy(self) -> bool | None:
        """Whether the cluster is healthy; None if no check fails, but a part that was not read could."""
        if self.failing:
            return False
        return True if self.passing and self.scope.complete else None

    def summarize(self) -> str:
        """Describe the nodes and what fails, one sentence per kind of object."""
        # Controllers mostly repeat what their pods show.
        pods_fail = any(check.kind == "pod" for check in self.failing)
        shown_checks = [check for check in self.checks if not (pods_fail and check.kind in CONTROLLER_CHECKS)]
        list_names = sum(not check.healthy for check in shown_checks) <= _MAX_NAMES
        sentences: list[str] = []
        for kind, (noun, problem) in CHECK_LABELS.items():
            checks = [check for check in shown_checks if check.kind == kind]
            failing_names = [check.label for check in checks if not check.healthy]
            passing_label = _PASSING_LABELS.get(kind, "healthy")
            if not checks or (sentences and not failing_names):
                continue
            if len(checks) == 1:
                noun = noun if kind == "etcd" else noun[0].upper() + noun[1:]
                sentences.append(
                    f"{noun} {checks[0].label} is {problem if failing_names else passing_label}."
                )
            elif failing_names:
                count = f"{len(failing_names)} of {len(checks)} {noun}s {'is' if len(failing_names) == 1 else 'are'}"
                names = f": {', '.join(failing_names)}" if list_names else ""
                sentences.append(f"{count} {problem}{names}.")
            else:
                quantifier = "Both" if len(checks) == 2 else f"All {len(checks)}"
                sentences.append(f"{quantifier} {noun}s are {passing_label}.")
        if not pods_fail:
            sentences += _summarize_derived(self.derived)
        return " ".join(sentences)

    def to_dict(self) -> dict[str, Any]:
        scope = self.scope
        if any(check.kind in POD_CHECKS for check in self.derived):
            scope = replace(scope, summary=scope.summary.replace("Pods were not", "Other pods were not"))
        return {
            "at": format_rfc3339(self.at),
            "summary": self.summarize(),
            "healthy": self.healthy,
            "checks": [check.to_dict() for check in self.checks],
            "coverage": scope.to_dict(),
        }


def _summarize_derived(checks: Sequence[StatusCheck]) -> Iterator[str]:
    for kind, own_checks in group_by(checks, lambda check: check.kind).items():
        noun, problem = CHECK_LABELS[kind]
        yield f"{format_count(len(own_checks), noun)} {'is' if len(own_checks) == 1 else 'are'} {problem}."


def capture_state(
    snapshot: Snapshot, evidence: Evidence, at: float, not_read: Sequence[UnreadFile] = ()
) -> Capture:
    """Return the status of each object in a snapshot. `at` is the last timestamp of the evidence, or NaN."""
    # The negated comparison is also true if `at` is NaN.
    if snapshot.at is not None and not at > snapshot.at:
        at = snapshot.at
    starting_pods = {pod for pod in snapshot.get_records("Pod") if _is_starting(pod, snapshot, at)}
    controllers_in_rollout = {find_controller(snapshot, pod) for pod in starting_pods}
    failed_copies = group_by(
        (copy for copy in snapshot.superseded if copy.health.state == "down"), lambda copy: copy.key
    )
    checks = []
    undecided_records = []
    for record in _select_records(snapshot):
        health = snapshot.health(record)
        if health.state == "down" and is_shutting_down(record, at):
            continue
        in_rollout = (
            health.state == "degraded"
            and not find_rollout_blocker(record.data)
            and record.key in controllers_in_rollout
        )
        if health.state == "unknown" or record in starting_pods or in_rollout:
            undecided_records.append(record)
        else:
            checks.append(_build_check(record, health, failed_copies.get(record.key, ()), evidence))
    checks.sort(key=lambda one: (one.kind in CONTROLLER_CHECKS, one.kind, one.name, one.namespace, one.node))

    ready_nodes = (node for node in snapshot.get_records("Node") if node.health.state == "up")
    times = (unix_time(node.condition("Ready").get("lastHeartbeatTime")) for node in ready_nodes)
    heartbeats = filter(None, map(_drop_implausible_time, times))
    checked_at = snapshot.at or max(heartbeats, default=at)
    return Capture(
        tuple(checks), at, checked_at, snapshot, determine_scope(snapshot, not_read, undecided_records)
    )


def _select_records(snapshot: Snapshot) -> Iterator[Record]:
    """Yield one record for each object whose state bears on the cluster's current health."""
    disconnected = {
        machine.node for machine in snapshot.get_records("OmniMachine") if machine.health.state == "down"
    }
    for record in snapshot:
        stale = record.kind == "TalosMachine" and record.name in disconnected
        if record.kind in CHECK_KINDS and not stale and not _is_irrelevant(record):
            yield record


def _is_irrelevant(record: Record) -> bool:
    health = record.health
    if record.kind == "Pod":
        # Failed pods stay in the API until they are garbage collected, often for months. `graph.finished` finds
        # the recent ones. A Job's pod is not ready once its main container has finished.
        owned_by_job = record.owner is not None and record.owner[0] == "Job"
        return record.status.get("phase") == "Failed" or (owned_by_job and health.reason == "NotReady")
    if record.kind == "TalosService":
        # An extension service without its optional configuration waits indefinitely.
        unconfigured = record.name.startswith("ext-") and health.reason == "Waiting"
        return unconfigured or (health.state == "unknown" and health.reason == "Stopped")
    if record.kind == "EC2Instance":
        return record.status.get("phase") == "terminated"
    # Being connected to Omni does not make a machine ready.
    return record.kind == "OmniMachine" and health.state != "down"


def is_shutting_down(record: Record, at: float) -> bool:
    """Return whether a pod was deleted, and is not yet overdue. Its deletion timestamp includes the grace period."""
    deadline = unix_time(record.get("metadata", "deletionTimestamp")) if record.kind == "Pod" else None
    return deadline is not None and at < deadline + STUCK_GRACE_S


def _is_starting(pod: Record, snapshot: Snapshot, at: float) -> bool:
    restarted = any(
        container.get("restartCount") or dig(container, "state", "terminated", "exitCode")
        for container in iter_container_statuses(pod)
    )
    since = pod.health.since
    if pod.health.reason not in _STARTING_REASONS or restarted or since is None:
        return False
    # Each failed sandbox has its own ID, and so its own Event.
    warnings = group_by(
        (event for event in snapshot.events(pod) if event.get("type") == "Warning"),
        lambda event: str(event.get("reason")),
    )
    is_stuck = not pod.node or any(map(_keeps_recurring, warnings.values()))
    return at - since < (STUCK_GRACE_S if is_stuck else STARTUP_GRACE_S)


def _keeps_recurring(events: Sequence[Record]) -> bool:
    counts = (as_number(event.get("count") or event.get("series", "count")) or 1 for event in events)
    return len(events) >= _STUCK_EVENTS or sum(counts) >= _STUCK_RETRIES


def _drop_implausible_time(time: float | None) -> float | None:
    """Discard Go's zero time and other timestamps that cannot be real."""
    return time if time is not None and 0 < time < 1e11 else None


def _build_check(
    record: Record, health: Health, failed_copies: Sequence[Record], evidence: Evidence
) -> StatusCheck:
    kind = CHECK_KINDS[record.kind]
    name = record.name
    node = evidence.resolve_name(record.node) if record.node else ""
    if kind in ("node", "machine"):
        name = node = node or evidence.resolve_name(name)
    elif kind == "pod" and not node and evidence.names.static_pod_node(name):
        node = evidence.resolve_name(f"pod/{name}")
    namespace = "" if record.kind in SYSTEM_KINDS else str(record.get("metadata", "namespace") or "")
    healthy = health.state in ("up", "finished")
    since = _drop_implausible_time(health.since)
    status = health.reason + (",SchedulingDisabled" if record.get("spec", "unschedulable") else "")
    other_proofs = () if healthy else tuple(copy.source for copy in failed_copies[:_MAX_PROOFS])
    return StatusCheck(
        kind, name, node, healthy, status, since, record.source, namespace, record, other_proofs
    )


def find_controller(snapshot: Snapshot, pod: Record) -> Key | None:
    """Return the key of a pod's Deployment, StatefulSet or DaemonSet."""
    if pod.owner and (owner := snapshot.find(*pod.owner)):
        return owner.key if owner.kind in CONTROLLERS else owner.owner
    if pod.owner and pod.owner[0] not in ("ReplicaSet", *CONTROLLERS):
        return None
    for kind, pattern in _POD_NAME_PATTERNS.items():
        if match := pattern.fullmatch(pod.name):
            # A row without a NAMESPACE column is filed under "default".
            owner = snapshot.find(kind, pod.namespace, match[1]) or snapshot.find(kind, "default", match[1])
            if owner and owner.get("metadata", "namespace") in ("", pod.namespace):
                return owner.key
    return None


def iter_container_statuses(pod: Record) -> Iterator[dict[str, Any]]:
    for key in ("initContainerStatuses", "containerStatuses"):
        yield from as_mappings(pod.status.get(key))
