"""Describe how much of the cluster the captured status covers.

A cluster can be called healthy only if nothing important went unread. This module lists the objects that were
checked, those outside the evidence, and gaps: objects that should be there but could not be read.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.importers.snapshot import Detail, Outcome, Record, Snapshot
from meshlab.importers.snapshot.files.export import BUNDLE_PODS
from meshlab.importers.snapshot.health import replica_counts
from meshlab.incident.collect.files import UnreadFile
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import join_names, summarize_names
from meshlab.incident.parse.parsers.state import CHECK_KINDS
from meshlab.incident.serialization import to_json

CONTROLLERS = ("Deployment", "StatefulSet", "DaemonSet")
LOG_KIND, METRICS_KIND = "Log", "Metrics"
"""The kinds under which the triage of a running cluster records what it could not read."""
_REQUIRED_KINDS = ("Node", "Pod", *CONTROLLERS)
_PLURALS = {
    "Node": "nodes",
    "Pod": "pods",
    "ApiServer": "API servers",
    "TalosMachine": "Talos machines",
    "OmniMachine": "Omni machines",
    "EC2Instance": "EC2 instances",
    "TalosService": "Talos services",
    "KubeSpanPeer": "tunnels",
    "EtcdMember": "etcd members",
    "VaultServer": "Vault servers",
    "VaultMember": "Vault Raft members",
    **{kind: f"{kind}s" for kind in CONTROLLERS},
}
_ARCHIVE_PATTERN = re.compile(r"\.(?:zip|tgz|tar(?:\.\w+)?)$")
_STATUS_REQUEST_PATTERN = re.compile(
    r"when asked for (?:all of (?!pods on)|nodes of|pods of|events of Kubernetes and)"
)
"""The requests of `meshlab incident collect` that would have returned the state of something."""


@dataclass(frozen=True)
class CaptureScope:
    """The extent of the state at capture, in phrases.

    Attributes
    ----------
    covered
        What was checked.
    not_covered
        What the evidence does not include, such as the application pods of a support bundle.
    gaps
        What it should include, but was denied, is damaged or is missing.
    summary
        One sentence for the headline; empty if the scope is complete.
    """

    covered: tuple[str, ...] = ()
    not_covered: tuple[str, ...] = ()
    gaps: tuple[str, ...] = ()
    summary: str = ""

    @property
    def complete(self) -> bool:
        """Whether all nodes, pods and controllers were checked, and no other read failed."""
        return bool(self.covered) and not self.not_covered and not self.gaps

    def to_dict(self) -> dict[str, Any]:
        return {"complete": self.complete, **to_json(vars(self))}


def determine_scope(
    snapshot: Snapshot, not_read: Sequence[UnreadFile], undecided: Sequence[Record]
) -> CaptureScope:
    """Return the scope of a snapshot. `undecided` are the objects that are neither healthy nor failing."""
    gaps = [
        *_describe_failed_reads(snapshot),
        *_describe_missing_objects(snapshot),
        *_describe_contradictions(snapshot),
    ]
    gaps += [f"{name} {reason}" for name, reason in not_read if _STATUS_REQUEST_PATTERN.search(reason)]
    not_covered = list(_describe_not_covered(snapshot))

    # A support bundle has just two Kubernetes lists. Any other archive may have lost whole namespaces.
    intact_lists = [read.source for read in snapshot.reads if read.complete and snapshot.covers("Node")]
    for name, reason in not_read:
        if not _ARCHIVE_PATTERN.search(name):
            continue
        if any(file.startswith(f"{name}/") and file.endswith(BUNDLE_PODS) for file in intact_lists):
            not_covered.append(f"the unreadable part of {name}")
        else:
            gaps.append(f"{name} {reason}")

    for kind, records in group_by(undecided, lambda record: record.kind).items():
        names = summarize_names([record.name for record in records])
        text = f"{_PLURALS[kind]} that are starting or in an unknown state ({names})"
        has_unknown_state = any(
            record.health.state == "unknown" and record.detail != Detail.REQUESTS for record in records
        )
        if has_unknown_state and kind in ("Node", "Pod"):
            gaps.append(text)
        else:
            not_covered.append(text)

    covered = tuple(_describe_covered(snapshot, undecided))
    if gaps:
        summary = "The state is partly unknown." if covered else "The state is unknown."
    else:
        summary = _describe_main_limit(snapshot) if covered and not_covered else ""
    return CaptureScope(covered, tuple(not_covered), tuple(gaps), summary)


def _list_complete_scopes(snapshot: Snapshot, kind: str) -> list[str]:
    """Return the namespaces or machines in which all objects of a kind were read."""
    scopes = {read.scope for read in snapshot.reads if read.kind == kind and read.scope}
    return sorted(scope for scope in scopes if snapshot.covers(kind, scope))


def _describe_main_limit(snapshot: Snapshot) -> str:
    if not snapshot.covers("Pod") and (namespaces := _list_complete_scopes(snapshot, "Pod")):
        return f"Pods were checked only in {summarize_names(namespaces)}."
    return (
        "The state covers part of the cluster." if snapshot.get_records("Pod") else "Pods were not checked."
    )


def _describe_covered(snapshot: Snapshot, undecided: Sequence[Record]) -> Iterator[str]:
    by_extent: dict[tuple[str, str], list[str]] = {}
    for kind in CHECK_KINDS:
        if set(snapshot.get_records(kind)) <= set(undecided) and not (
            kind in _REQUIRED_KINDS and snapshot.covers(kind)
        ):
            continue
        if snapshot.covers(kind):
            extent = "all ", ""
        elif scopes := _list_complete_scopes(snapshot, kind):
            extent = "", f" {'in' if kind in _REQUIRED_KINDS else 'on'} {summarize_names(scopes)}"
        else:
            extent = "the listed ", ""
        by_extent.setdefault(extent, []).append(_PLURALS[kind])
    for (prefix, suffix), plurals in by_extent.items():
        yield prefix + join_names(plurals) + suffix


def _describe_not_covered(snapshot: Snapshot) -> Iterator[str]:
    if unread_logs := [read for read in snapshot.reads if read.kind == LOG_KIND]:
        names = summarize_names(list(dict.fromkeys(read.scope for read in unread_logs)), 2)
        yield f"the logs of {names} ({' '.join(unread_logs[0].detail.split())})"
    yield from (
        f"metrics ({' '.join(read.detail.split())})" for read in snapshot.reads if read.kind == METRICS_KIND
    )
    for kind in _REQUIRED_KINDS:
        if not snapshot.covers(kind):
            yield f"other {_PLURALS[kind]}" if snapshot.get_records(kind) else _PLURALS[kind]
    services = snapshot.get_records("TalosService")
    if snapshot.get_records("TalosMachine") or services:
        machines = snapshot.get_records("Node") or snapshot.get_records("TalosMachine")
        checked = {service.node for service in services}
        if unread := {machine.name for machine in machines} - checked:
            yield f"Talos services on {summarize_names(sorted(unread))}"


def _describe_failed_reads(snapshot: Snapshot) -> Iterator[str]:
    failed_reads = (
        read
        for read in snapshot.reads
        if read.kind in CHECK_KINDS and read.outcome in (Outcome.DENIED, Outcome.FAILED)
    )
    for reason, reads in group_by(failed_reads, lambda read: read.detail or read.outcome.value).items():
        plurals = list(dict.fromkeys(_PLURALS[read.kind] for read in reads))
        scopes = sorted({read.scope for read in reads})
        scope_text = f" of {summarize_names(scopes)}" if all(scopes) else ""
        yield f"{join_names(plurals)}{scope_text}: {' '.join(reason.split())}"


def _describe_missing_objects(snapshot: Snapshot) -> Iterator[str]:
    """Describe the nodes and pods that other objects prove to exist, but that their lists lack."""
    pods = snapshot.get_records("Pod")
    nodes = {node.name for node in snapshot.get_records("Node")}
    if nodes and (
        unlisted_nodes := {pod.node for pod in pods if pod.node and pod.health.state == "up"} - nodes
    ):
        yield f"nodes that run pods but are not listed: {summarize_names(sorted(unlisted_nodes))}"
    if all(pod.get("metadata", "namespace") for pod in pods):
        active_namespaces = {
            controller.namespace
            for kind in CONTROLLERS
            for controller in snapshot.get_records(kind)
            if controller.get("metadata", "namespace") and replica_counts(kind, controller.data)[0]
        }
        if empty_namespaces := active_namespaces - {pod.namespace for pod in pods}:
            yield f"pods of {summarize_names(sorted(empty_namespaces))}: their controllers are listed, but they are not"


def _describe_contradictions(snapshot: Snapshot) -> Iterator[str]:
    """Describe failures that a more detailed record hides. Neither states when it was taken."""
    for record in snapshot.superseded:
        preferred = snapshot.find(*record.key)
        if preferred is None or record.kind not in _REQUIRED_KINDS or preferred.detail == record.detail:
            continue
        if record.health.state == "down" and preferred.health.state == "up":
            yield f"{record.kind} {record.name}: fails in {record.source} but not in {preferred.source}"
