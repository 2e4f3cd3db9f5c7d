"""Detect files that show a cluster at different times, so that an earlier state does not hide the latest.

A capture is the state of the cluster at one time. An `Export` holds the records of one file, and its `reads` tell which
kinds and namespaces the file lists completely.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from meshlab.importers.snapshot.files.export import Export
from meshlab.importers.snapshot.health import unix_time
from meshlab.importers.snapshot.records import Detail, Record

MIXED_CAPTURES = "Captures of different times:"
"""The start of the note on such files."""
MIN_GAP_S = 60.0
"""Files that do not state their time are one capture if their latest timestamps are this close."""
_COMPARED_KINDS = ("Node", "Pod", "Deployment", "StatefulSet", "DaemonSet", "Service")


def keep_latest_capture(exports: Sequence[Export]) -> list[Export]:
    """Return the exports without the objects that a later capture lists again, and with a note for each conflict."""
    result = list(exports)
    for pair in _find_conflicts(exports):
        (earlier_at, earlier), (later_at, later) = sorted(
            (_estimate_time(exports[index]), index) for index in pair
        )
        old, new = result[earlier], exports[later]
        are_dated = _get_read_time(exports[earlier]) and _get_read_time(new)
        min_gap_s = 0 if are_dated else MIN_GAP_S
        if earlier_at and later_at - earlier_at > min_gap_s:
            old = _without_replaced(old, new)
            outcome = f"the state comes from {new.file}, not from {old.file}"
        else:
            outcome = f"{old.file} and {new.file} disagree, and their order is unknown"
        note = f"{MIXED_CAPTURES} {outcome}. Compare them with `meshlab diff` or --baseline."
        result[earlier] = replace(old, notes=[*old.notes, note])
    return result


def _find_conflicts(exports: Sequence[Export]) -> list[tuple[int, int]]:
    """Return the positions of each two exports that have the same object at different times."""
    read_times = list(map(_get_read_time, exports))
    seen: dict[object, dict[int, Record]] = {}
    pairs = set()
    for index, export in enumerate(exports):
        for record in export.records:
            if record.kind not in _COMPARED_KINDS or not record.live:
                continue
            copies = seen.setdefault((record.key, record.detail), {})
            for other, copy in copies.items():
                if other == index:
                    continue
                are_dated = read_times[index] and read_times[other]
                if (are_dated and read_times[index] != read_times[other]) or _disagree(record, copy):
                    pairs.add((other, index))
            copies[index] = record
    return sorted(pairs)


def _disagree(first: Record, second: Record) -> bool:
    states = (first.health.state, second.health.state)
    if "unknown" not in states and first.health.state != second.health.state:
        return True
    paths = (("metadata", "generation"), ("spec", "replicas"), ("spec", "selector"), ("spec", "ports"))
    return first.detail == Detail.FULL and any(first.get(*path) != second.get(*path) for path in paths)


def _get_read_time(export: Export) -> float:
    return max((read.at or 0.0 for read in export.reads), default=0.0)


def _estimate_time(export: Export) -> float:
    """Return the time of a saved snapshot, or else the latest timestamp in a file; 0 if it has none."""
    return _get_read_time(export) or max(_iter_times([record.data for record in export.records]), default=0.0)


def _iter_times(value: Any, key: str = "") -> Iterator[float]:
    if isinstance(value, dict):
        for name, child in value.items():
            yield from _iter_times(child, str(name))
    elif isinstance(value, list):
        for item in value:
            yield from _iter_times(item)
    elif key.startswith("last") or key in ("creationTimestamp", "startedAt", "finishedAt"):
        yield unix_time(value) or 0.0


def _without_replaced(old: Export, new: Export) -> Export:
    """Return `old` without the objects that `new` has, or that are in a scope that `new` lists completely."""
    keys = {record.key for record in new.records}
    scopes = {(read.kind, read.scope) for read in new.reads if read.complete}
    scopes |= {(record.kind, record.namespace) for listing in new.listings for record in listing.records}
    records = [
        record
        for record in old.records
        if record.key not in keys and scopes.isdisjoint({(record.kind, ""), (record.kind, record.namespace)})
    ]
    return replace(
        old, records=records, reads=[read for read in old.reads if (read.kind, read.scope) not in scopes]
    )
