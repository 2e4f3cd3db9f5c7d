"""List the changes that one snapshot records: rollouts, scalings, edits, cordons and reboots.

Scalings, cordons and reboots come from Events, which the API server keeps for an hour by default.
"""

import math
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import as_mappings, as_number, as_string, as_strings
from meshlab.importers.snapshot.changes.fields import Difference
from meshlab.importers.snapshot.changes.interface import ObjectChange, build_kubectl
from meshlab.importers.snapshot.changes.outcomes import Outcomes, get_creation, get_event_time
from meshlab.importers.snapshot.changes.rollouts import group_revisions, iter_rollouts
from meshlab.importers.snapshot.health import unix_time
from meshlab.importers.snapshot.records import Record
from meshlab.importers.snapshot.snapshot import Snapshot

ROLLOUT_STEP_S = 120.0
"""Two ReplicaSets that are scaled in opposite directions within this time belong to one rollout."""
_FIRST_SCALING_S = 5
"""A ReplicaSet that is scaled up this soon after its creation is only getting its first pods."""
_SCALING_PATTERN = re.compile(
    r"Scaled (?P<direction>up|down) replica set (?P<name>\S+)(?=.* to (?P<after>\d{1,9}))"
    r"(?:.* from (?P<before>\d{1,9}))?"
)
"""Kubernetes versions write "to 3", "to 3 from 1" or "from 1 to 3"."""
_DELETED_POD_PATTERN = re.compile(r"delete Pod \S+-(\d{1,9}) in StatefulSet", re.IGNORECASE)
_CORDON_TAINT = "node.kubernetes.io/unschedulable"
_EDITED_KINDS = (
    "Service",
    "ResourceQuota",
    "LimitRange",
    "HorizontalPodAutoscaler",
    "CronJob",
    "Node",
    "ConfigMap",
)
_CONTROLLERS = ("kube-apiserver", "kube-controller-manager", "kubelet", "machined")


class _ScalingStep(NamedTuple):
    at: float
    replica_set: str
    is_up: bool
    before: str
    after: str
    source: str


def list_history(snapshot: Snapshot, captured_at: float = math.nan) -> list[ObjectChange]:
    """Return the changes in no particular order. `captured_at` dates the Events that only have an age."""
    revisions = group_revisions(snapshot)
    outcomes = Outcomes(snapshot, captured_at)
    changes = [
        change for key, records in revisions.items() for change in iter_rollouts(outcomes, key, records)
    ]
    for record in snapshot:
        if record.kind in _EDITED_KINDS:
            changes += _iter_edits(record)
        if record.kind == "Service":
            changes += _iter_late_creation(record, snapshot)
        if record.kind not in ("Deployment", "StatefulSet", "Node"):
            continue
        events = sorted(
            snapshot.events(record), key=lambda event: (get_event_time(event, captured_at), event.name)
        )
        dated_events = [(get_event_time(event, captured_at), event) for event in events]
        if record.kind == "Deployment":
            changes += _iter_deployment_scalings(record, dated_events, revisions.get(record.key, ()))
        elif record.kind == "StatefulSet":
            changes += _iter_stateful_set_scalings(record, dated_events)
        else:
            changes += _iter_node_changes(record, dated_events)
    return changes


def _get_message(event: Record) -> str:
    return as_string(event.get("message") or event.get("note"))


def build_scaling(workload: Record, before: str, after: str, at: float | None, source: str) -> ObjectChange:
    """Return a change of replicas. `before` is empty if unknown. No command scales a workload back to zero."""
    can_undo = str(workload.get("spec", "replicas")) == after and before not in ("", "0")
    note = ""
    if can_undo and workload.kind == "StatefulSet" and as_number(before) < as_number(after):
        can_undo = False
        note = "No undo is offered: removing members of a StatefulSet can break its quorum."
    return ObjectChange(
        workload.key,
        action="scaling",
        at=at or None,
        text=f"was scaled from {before} to {after}" if before else f"was scaled to {after}",
        source=source,
        undo=build_kubectl("scale", workload.key, f"--replicas={before}") if can_undo else "",
        differences=(Difference("spec.replicas", before, after),),
        is_repair=before == "0",
        undo_note=note,
    )


def _iter_deployment_scalings(
    deployment: Record, events: Sequence[tuple[float, Record]], revisions: Sequence[Record]
) -> Iterator[ObjectChange]:
    """Yield the scalings that were not steps of a rollout, which logs the same Event."""
    steps = []
    for at, event in events:
        if match := _SCALING_PATTERN.search(_get_message(event)):
            step = _ScalingStep(
                at,
                replica_set=match["name"],
                is_up=match["direction"] == "up",
                before=match["before"] or "",
                after=match["after"],
                source=event.source,
            )
            steps.append(step)
    created = {revision.name: get_creation(revision) for revision in revisions}
    for step in steps:
        if revisions and step.replica_set != revisions[-1].name:
            continue
        is_rollout = any(
            other.replica_set != step.replica_set
            and other.is_up != step.is_up
            and abs(other.at - step.at) <= ROLLOUT_STEP_S
            for other in steps
        )
        age_s = step.at - created.get(step.replica_set, step.at)
        is_start = step.is_up and age_s <= _FIRST_SCALING_S
        is_final = (
            not step.is_up and step is steps[-1] and step.after == str(deployment.get("spec", "replicas"))
        )
        if is_final or not (is_rollout or is_start):
            yield build_scaling(deployment, step.before, step.after, step.at, step.source)


def _iter_stateful_set_scalings(
    workload: Record, events: Sequence[tuple[float, Record]]
) -> Iterator[ObjectChange]:
    """A StatefulSet logs no scaling, but it deletes the pods beyond its replicas, the highest ordinal first."""
    replicas = workload.get("spec", "replicas")
    first_ordinal = int(as_number(workload.get("spec", "ordinals", "start")))
    deletions = [
        (int(match[1]) - first_ordinal, at, event.source)
        for at, event in events
        if (match := _DELETED_POD_PATTERN.search(_get_message(event)))
    ]
    if deletions and isinstance(replicas, int):
        position, at, source = max(deletions)
        if position >= replicas:
            yield build_scaling(workload, str(position + 1), str(replicas), at, source)


def _iter_node_changes(node: Record, events: Sequence[tuple[float, Record]]) -> Iterator[ObjectChange]:
    for at, event in events:
        if event.get("reason") == "Rebooted":
            yield ObjectChange(node.key, "reboot", at or None, "rebooted", event.source)
        elif event.get("reason") == "NodeNotSchedulable":
            # The kubelet's Events are throttled, so this one may date an earlier cordon.
            taints = (
                one for one in as_mappings(node.get("spec", "taints")) if one.get("key") == _CORDON_TAINT
            )
            since = unix_time(next(taints, {}).get("timeAdded")) or at
            undo = build_kubectl("uncordon", node.key) if node.get("spec", "unschedulable") else ""
            yield ObjectChange(node.key, "cordon", since or None, "was cordoned", event.source, undo=undo)


def _iter_late_creation(service: Record, snapshot: Snapshot) -> Iterator[ObjectChange]:
    """A Service that is clearly younger than the workload of its name was added or recreated."""
    for kind in ("Deployment", "StatefulSet"):
        workload = snapshot.find(kind, service.namespace, service.name)
        if workload and 0 < get_creation(workload) < get_creation(service) - ROLLOUT_STEP_S:
            yield ObjectChange(service.key, "creation", get_creation(service), "was created", service.source)


def _iter_edits(record: Record) -> Iterator[ObjectChange]:
    """Managed fields show who wrote last and which fields that writer owns, but not the earlier values."""
    section = "data" if record.kind == "ConfigMap" else "spec"
    for write in as_mappings(record.get("metadata", "specWrites")):
        fields = [
            f"{section}.{field}" for field in as_strings(write.get("fields")) if field != "unschedulable"
        ]
        if fields and write.get("manager") not in _CONTROLLERS:
            text = f"was edited by {write.get('manager')}, which manages {join_truncated(fields, 5)}"
            yield ObjectChange(record.key, "edit", unix_time(write.get("time")), text, record.source)
