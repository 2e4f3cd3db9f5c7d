"""The state of the cluster when the evidence was captured: one check for each object of its snapshot."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from meshlab.incident.collect.files import UnreadFile
from meshlab.incident.detect.bursts import build_finding, group_by
from meshlab.incident.detect.coverage import CONTROLLERS, CaptureScope, determine_scope
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.subjects import identify
from meshlab.incident.parse.parsers.state import CHECK_KINDS
from meshlab.incident.store.events import format_rfc3339
from meshlab.model.parsing.coercion import as_mappings
from meshlab.model.snapshot import Health, Record, Snapshot
from meshlab.model.snapshot.health import unix_time
from meshlab.model.snapshot.kinds import SYSTEM_KINDS
from meshlab.model.snapshot.records import Key

STARTUP_GRACE_S = 300.0
"""A pod that has been starting for less than this is neither healthy nor failing."""
_STARTING_REASONS = ("ContainerCreating", "PodInitializing", "Pending")
_CONTROLLER_CHECKS = tuple(CHECK_KINDS[kind] for kind in CONTROLLERS)
_POD_NAME_PATTERNS = {
    "Deployment": re.compile(r"(.+)-\w{5,10}-\w{5}"),
    "StatefulSet": re.compile(r"(.+)-\d+"),
    "DaemonSet": re.compile(r"(.+)-\w{5}"),
}
"""How each controller names its pods. A table row has no owner references."""
_FAILING_LABELS = {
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
}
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
    later log lines.
    """

    checks: tuple[StatusCheck, ...] = ()
    at: float = math.nan
    checked_at: float = math.nan
    snapshot: Snapshot = field(default_factory=Snapshot, compare=False, repr=False)
    scope: CaptureScope = field(default_factory=CaptureScope)

    @cached_property
    def failing(self) -> tuple[StatusCheck, ...]:
        return tuple(check for check in self.checks if not check.healthy)

    @cached_property
    def nodes_healthy(self) -> bool:
        """Whether node or service status was captured, and everything except workloads passes."""
        has_status = any(check.kind in ("node", "machine", "service") for check in self.checks)
        return has_status and all(check.kind in ("pod", *_CONTROLLER_CHECKS) for check in self.failing)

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
        shown_checks = [
            check for check in self.checks if not (pods_fail and check.kind in _CONTROLLER_CHECKS)
        ]
        list_names = sum(not check.healthy for check in shown_checks) <= _MAX_NAMES
        sentences: list[str] = []
        for kind, (noun, problem) in _FAILING_LABELS.items():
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
        return " ".join(sentences)

    def to_dict(self) -> dict[str, Any]:
        return {
            "at": format_rfc3339(self.at),
            "summary": self.summarize(),
            "healthy": self.healthy,
            "checks": [check.to_dict() for check in self.checks],
            "coverage": self.scope.to_dict(),
        }


def capture_state(
    snapshot: Snapshot, evidence: Evidence, at: float, not_read: Sequence[UnreadFile] = ()
) -> Capture:
    """Return the status of each object in a snapshot. `at` is the last timestamp of the evidence, or NaN."""
    # The negated comparison is also true if `at` is NaN.
    if snapshot.at is not None and not at > snapshot.at:
        at = snapshot.at
    starting_pods = {pod for pod in snapshot.get_records("Pod") if _is_starting(pod, at)}
    controllers_in_rollout = {_find_controller(snapshot, pod) for pod in starting_pods}
    failed_copies = group_by(
        (copy for copy in snapshot.superseded if copy.health.state == "down"), lambda copy: copy.key
    )
    checks = []
    undecided_records = []
    for record in _select_records(snapshot):
        health = snapshot.health(record)
        in_rollout = health.state == "degraded" and record.key in controllers_in_rollout
        if health.state == "unknown" or record in starting_pods or in_rollout:
            undecided_records.append(record)
        else:
            checks.append(_build_check(record, health, failed_copies.get(record.key, ()), evidence))
    checks.sort(
        key=lambda check: (
            check.kind in _CONTROLLER_CHECKS,
            check.kind,
            check.name,
            check.namespace,
            check.node,
        )
    )

    ready_conditions = (
        node.condition("Ready") for node in snapshot.get_records("Node") if node.health.state == "up"
    )
    heartbeats = filter(
        None,
        (
            _drop_implausible_time(unix_time(condition.get("lastHeartbeatTime")))
            for condition in ready_conditions
        ),
    )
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
        # Failed pods stay in the API until they are garbage collected, often for months.
        owned_by_job = record.owner is not None and record.owner[0] == "Job"
        return record.status.get("phase") == "Failed" or (owned_by_job and health.state == "down")
    if record.kind == "TalosService":
        # An extension service without its optional configuration waits indefinitely.
        unconfigured = record.name.startswith("ext-") and health.reason == "Waiting"
        return unconfigured or (health.state == "unknown" and health.reason == "Stopped")
    if record.kind == "EC2Instance":
        return record.status.get("phase") == "terminated"
    # Being connected to Omni does not make a machine ready.
    return record.kind == "OmniMachine" and health.state != "down"


def _is_starting(pod: Record, at: float) -> bool:
    restarted = any(
        container.get("restartCount") for container in as_mappings(pod.status.get("containerStatuses"))
    )
    since = pod.health.since
    return (
        pod.health.reason in _STARTING_REASONS
        and not restarted
        and since is not None
        and at - since < STARTUP_GRACE_S
    )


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


def _find_controller(snapshot: Snapshot, pod: Record) -> Key | None:
    """Return the key of a pod's Deployment, StatefulSet or DaemonSet."""
    if pod.owner and (owner := snapshot.find(*pod.owner)):
        return owner.key if owner.kind in CONTROLLERS else owner.owner
    for kind, pattern in _POD_NAME_PATTERNS.items():
        if match := pattern.fullmatch(pod.name):
            # A row without a NAMESPACE column is filed under "default".
            owner = snapshot.find(kind, pod.namespace, match[1]) or snapshot.find(kind, "default", match[1])
            if owner and owner.get("metadata", "namespace") in ("", pod.namespace):
                return owner.key
    return None


def detect_unreported_failures(
    capture: Capture, findings: Sequence[IncidentFinding], evidence: Evidence
) -> Iterator[IncidentFinding]:
    """Yield a symptom for each failing check that no finding cites, unless its node or its pods account for it."""
    cited = {
        location for reported in findings if get_fault_definition(reported) for location in reported.proof
    }
    pods = (check.record for check in capture.failing if check.kind == "pod" and check.record)
    with_failing_pods = {_find_controller(capture.snapshot, pod) for pod in pods}
    for check in capture.failing:
        is_consequence = check.status == "NodeNotReady" or (
            check.record and check.record.key in with_failing_pods
        )
        if cited.isdisjoint(check.proofs) and not is_consequence:
            yield _build_symptom(check, capture.at, evidence)


def _build_symptom(check: StatusCheck, at: float, evidence: Evidence) -> IncidentFinding:
    noun, problem = _FAILING_LABELS[check.kind]
    since = at if check.since is None else check.since
    start = (since, since) if math.isfinite(since) else UNKNOWN_TIME
    text = f"{noun} {check.label} is {problem} at capture: {check.status}".removesuffix(": ")
    if check.kind in _CONTROLLER_CHECKS:
        fault = "replicas-unavailable"
        component = f"{check.kind}/{check.name}"
        details = {"namespace": check.namespace} if check.namespace else {}
    else:
        fault = "ends-again" if "CrashLoopBackOff" in check.status else "unhealthy"
        component = check.name if check.kind == "pod" else check.node or check.name
        details = identify(component, evidence)
        if check.namespace:
            details |= {"pod": check.name, "namespace": check.namespace}
        if check.kind in ("service", "etcd"):
            details["program"] = check.name if check.kind == "service" else "etcd"
    return build_finding(fault, component, text, (), start=start, proof=check.proofs, details=details)
