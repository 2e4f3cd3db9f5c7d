"""Add the differences from an earlier snapshot, the baseline, to the history of a capture."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from meshlab.base.parsing.coercion import as_mapping
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.changes.comparison import HIDDEN, OBJECT, STATE, SnapshotComparison
from meshlab.importers.snapshot.changes.fields import Difference, describe_differences
from meshlab.importers.snapshot.changes.history import build_scaling
from meshlab.importers.snapshot.changes.interface import ObjectChange, build_kubectl
from meshlab.importers.snapshot.changes.outcomes import get_creation
from meshlab.importers.snapshot.changes.rollouts import ROLLOUT_KINDS
from meshlab.importers.snapshot.files import read_snapshot
from meshlab.importers.snapshot.records import Detail, Key, Record

BASELINE_FILE = "baseline.meshlab.zip"
"""The copy in an incident folder, which a reanalysis uses."""
_VERSION_FIELDS = ("version", "Version", "osImage")
_ACTIONS_BY_FIELD = {
    "spec.replicas": "scaling",
    "spec.unschedulable": "cordon",
    "status.nodeInfo.bootID": "reboot",
}


def load_baseline(folder: Path) -> Snapshot | None:
    """Return the baseline of an incident folder, if it has one."""
    return read_snapshot(folder / BASELINE_FILE) if (folder / BASELINE_FILE).is_file() else None


def merge_baseline(history: Sequence[ObjectChange], comparison: SnapshotComparison) -> list[ObjectChange]:
    """Return the changes since the baseline. The history supplies their times, and the baseline earlier values."""
    since = comparison.before.at or 0.0
    changes = [change for change in history if change.at is not None and change.at >= int(since)]
    rollouts = {change.key: change for change in history if change.action == "rollout"}
    for key, differences in comparison.differences.items():
        by_action: dict[str, list[Difference]] = {}
        for difference in differences:
            if difference.field != STATE:
                by_action.setdefault(_classify(key, difference), []).append(difference)
        for action, group in by_action.items():
            known = [change for change in changes if (change.key, change.action) == (key, action)]
            fields = {HIDDEN, *(difference.field for change in known for difference in change.differences)}
            if action == "rollout" and known and all(difference.field in fields for difference in group):
                continue
            latest = max(known, key=lambda change: change.at or 0.0, default=None)
            if latest:
                changes.remove(latest)
            merged = _build_change(comparison, key, action, group, latest.at if latest else None)
            changes.append(_copy_undo(merged, rollouts.get(key), since) if action == "rollout" else merged)
    return changes


def _copy_undo(change: ObjectChange, rollout: ObjectChange | None, since: float) -> ObjectChange:
    """Only the revisions show what `rollout undo` restores. It need not be the template of the baseline."""
    if rollout is None or (rollout.at is not None and rollout.at < int(since)):
        return replace(change, undo_note="No undo is offered: the evidence lacks the earlier revision.")
    return replace(change, undo=rollout.undo, undo_note=rollout.undo_note, is_repair=rollout.is_repair)


def _classify(key: Key, difference: Difference) -> str:
    field = difference.field
    if field == OBJECT:
        return "creation" if difference.after else "deletion"
    if key[0] in ROLLOUT_KINDS and not field.startswith(("spec.", "labels[")):
        return "rollout"
    if field == "spec.unschedulable" and difference.after != "true":
        return "edit"
    return "upgrade" if field.endswith(_VERSION_FIELDS) else _ACTIONS_BY_FIELD.get(field, "edit")


def _build_change(
    comparison: SnapshotComparison, key: Key, action: str, differences: list[Difference], at: float | None
) -> ObjectChange:
    old, new = comparison.before.find(*key), comparison.after.find(*key)
    if new is None:
        return ObjectChange(key, action, None, "was deleted", "")
    if old is None:
        return ObjectChange(key, action, get_creation(new) or None, "was created", new.source)
    if action == "scaling":
        return build_scaling(new, differences[0].before, differences[0].after, at, new.source)
    undo = note = ""
    if action == "cordon":
        undo = build_kubectl("uncordon", key)
    elif new.kind == "Service" and _has_pods(new, comparison.after) and not _has_pods(old, comparison.after):
        note = "No undo is offered: the earlier selector matches no Ready pod."
    elif new.kind == "Service" and (patch := list(_iter_service_patch(old, new))):
        undo = build_kubectl("patch", key, "--type=json", "-p", json.dumps(patch, separators=(",", ":")))
    texts = {"reboot": "rebooted", "cordon": "was cordoned"}
    text = texts.get(action, f"differs from the baseline: {describe_differences(differences)}")
    return ObjectChange(key, action, at, text, new.source, undo, tuple(differences), undo_note=note)


def _has_pods(service: Record, snapshot: Snapshot) -> bool:
    selector = as_mapping(service.get("spec", "selector"))
    pods = snapshot.get_records("Pod", service.namespace)
    return any(pod.health.state == "up" and selector.items() <= pod.labels.items() for pod in pods)


def _iter_service_patch(old: Record, new: Record) -> Iterator[dict[str, object]]:
    for field in ("selector", "ports"):
        if old.detail == Detail.FULL and old.get("spec", field) not in (None, new.get("spec", field)):
            yield {"op": "add", "path": f"/spec/{field}", "value": old.get("spec", field)}
