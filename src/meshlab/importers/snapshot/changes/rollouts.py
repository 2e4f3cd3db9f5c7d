"""Read the rollouts of workloads from their ReplicaSets and ControllerRevisions.

Both are called revisions. A step is one use of a revision: a rollback uses an old one again under a new number. A `Key`
is an object's kind, namespace and name.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import as_mappings, as_number, as_string, as_strings
from meshlab.importers.snapshot.changes.fields import (
    RESTARTED_AT,
    Difference,
    compare_templates,
    describe_differences,
)
from meshlab.importers.snapshot.changes.interface import ObjectChange
from meshlab.importers.snapshot.changes.outcomes import Outcomes, get_creation
from meshlab.importers.snapshot.changes.undo import RolloutStep, Undo, plan_undo
from meshlab.importers.snapshot.health import unix_time
from meshlab.importers.snapshot.records import Detail, Key, Record
from meshlab.importers.snapshot.snapshot import Snapshot

ROLLOUT_KINDS = ("Deployment", "StatefulSet", "DaemonSet")


def group_revisions(snapshot: Snapshot) -> dict[Key, list[Record]]:
    """Return the revisions of each workload, the current one last."""
    groups: dict[Key, list[Record]] = {}
    for record in (*snapshot.get_records("ReplicaSet"), *snapshot.get_records("ControllerRevision")):
        if record.owner is None:
            continue
        owner_kind, _, _ = record.owner
        if owner_kind in ROLLOUT_KINDS:
            groups.setdefault(record.owner, []).append(record)
    for revisions in groups.values():
        # Older snapshots have no revision numbers. There, a ReplicaSet with replicas is later than one without.
        revisions.sort(
            key=lambda record: (
                _get_number(record),
                bool(record.get("spec", "replicas")),
                get_creation(record),
            )
        )
    return groups


def _get_number(revision: Record) -> int:
    annotation = revision.get("metadata", "annotations", "deployment.kubernetes.io/revision")
    return int(as_number(annotation or revision.get("revision")))


def _list_earlier_numbers(revision: Record) -> list[int]:
    """A rollback reuses the old ReplicaSet, and gives it the next number."""
    history = as_string(revision.get("metadata", "annotations", "deployment.kubernetes.io/revision-history"))
    return [int(as_number(number)) for number in history.split(",") if number]


def _list_steps(revisions: Sequence[Record]) -> list[RolloutStep]:
    uses = [
        (number, revision)
        for revision in revisions
        for number in (*_list_earlier_numbers(revision), _get_number(revision))
    ]
    steps: list[RolloutStep] = []
    for number, revision in sorted(uses, key=lambda use: use[0]):
        created = get_creation(revision)
        is_rollback = any(
            step.revision is revision or created < get_creation(step.revision) for step in steps
        )
        steps.append(RolloutStep(number, revision, is_rollback))
    return steps


def iter_rollouts(outcomes: Outcomes, workload: Key, revisions: Sequence[Record]) -> Iterator[ObjectChange]:
    """Yield each step from one of a workload's revisions to the next."""
    snapshot = outcomes.snapshot
    steps = _list_steps(revisions)
    undo = Undo()
    changes = []
    for index, (number, revision, is_rollback) in enumerate(steps[1:], 1):
        previous_number, previous, _ = steps[index - 1]
        if previous is revision:  # The revisions in between were deleted.
            continue
        is_current = index == len(steps) - 1
        at = get_creation(revision) or None
        if is_rollback:
            earliest = max(get_creation(step.revision) for step in steps[:index])
            at = _estimate_rollback_time(snapshot, workload, revision, earliest) if is_current else None
        differences: list[Difference] = []
        unknown: list[str] = []
        if previous.detail == revision.detail and revision.detail >= Detail.DESCRIBED:
            differences, unknown = compare_templates(previous, revision, same_snapshot=True)
        is_restart = [difference.field for difference in differences] == [RESTARTED_AT]

        text = f"rolled out revision {number or revision.name}"
        if is_rollback:
            text += ", an earlier template"
        if number - previous_number > 1:
            text += f", compared with {previous_number}"
        detail = "a restart" if is_restart else describe_differences(differences) or _describe_hidden(unknown)
        if is_current:
            undo = plan_undo(workload, steps, differences, outcomes)
        change = ObjectChange(
            workload,
            action="rollout",
            at=at,
            text=f"{text}: {detail}",
            source=revision.source,
            undo="",
            differences=tuple(differences),
            is_repair=is_rollback,
        )
        changes.append((change, is_current, number))
    for change, is_current, number in changes:
        # An undo that skips a failed revision reverts that rollout too.
        if is_current or 0 < undo.number < number:
            yield replace(change, undo=undo.command, undo_note=undo.note)
        else:
            yield replace(change, undo_note="A later rollout has replaced it.")


def _describe_hidden(fields: Sequence[str]) -> str:
    if not fields:
        return "the difference cannot be seen; it may be an annotation, and those are masked"
    return f"the difference cannot be seen, because values are masked: {join_truncated(fields, 3)}"


def _estimate_rollback_time(
    snapshot: Snapshot, workload: Key, revision: Record, earliest: float
) -> float | None:
    """Return the time of the last write to the template, or else of the revision's first pod after `earliest`."""
    record = snapshot.find(*workload)
    writes = as_mappings(record.get("metadata", "specWrites")) if record else []
    written = [
        unix_time(write.get("time")) or 0.0
        for write in writes
        if "template" in as_strings(write.get("fields"))
    ]
    if max(written, default=0.0) > earliest:
        return max(written)
    _, namespace, _ = workload
    pods = (pod for pod in snapshot.get_records("Pod", namespace) if pod.owner in (workload, revision.key))
    return min((time for time in map(get_creation, pods) if time > earliest), default=None)
