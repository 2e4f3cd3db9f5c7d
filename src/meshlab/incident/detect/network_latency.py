"""Attribute high network latency to the component that the slow paths have in common."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.detect.interface import Evidence, IncidentFinding
from meshlab.incident.detect.shifts import build_shift_finding
from meshlab.incident.store.rows import EvidenceRow

Pair = tuple[str, str]
"""A caller and a callee."""


def detect_slow_network(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect components whose inbound or outbound paths are slow while other paths are normal.

    Total call duration does not identify the slow component, because all its callers are slow too. The input is
    therefore network time: the caller's wait minus the callee's processing time.
    """
    rows_by_pair: dict[Pair, list[EvidenceRow]] = {}
    for row in evidence.select("sample"):
        ends = row.keys.get("ends")
        if row.dated and isinstance(ends, list) and len(ends) == 2:
            rows_by_pair.setdefault(
                (evidence.resolve_name(ends[0]), evidence.resolve_name(ends[1])), []
            ).append(row)
    slow_rows = [(row, pair) for pair, rows in rows_by_pair.items() for row in rows if "shift" in row.keys]
    for period in group_overlapping(slow_rows, lambda entry: (entry[0].time, entry[0].time + entry[0].took)):
        unexplained_paths: dict[Pair, list[EvidenceRow]] = {}
        for row, pair in period:
            unexplained_paths.setdefault(pair, []).append(row)
        normal_paths = rows_by_pair.keys() - unexplained_paths.keys()
        while unexplained_paths:
            component, explained_pairs = _find_common_endpoint(unexplained_paths, normal_paths)
            rows = [row for pair in explained_pairs for row in unexplained_paths.pop(pair)]
            yield build_shift_finding("slow-way", component, rows)


def _find_common_endpoint(
    slow_paths: Collection[Pair], normal_paths: Collection[Pair]
) -> tuple[str, list[Pair]]:
    """Return the component with the most slow and fewest normal paths, and its slow paths.

    Return a single pair if no component stands out. Inbound and outbound paths are scored both together and
    separately, because only one direction may be slow.
    """
    candidates = []
    for component in sorted({end for pair in slow_paths for end in pair}):
        # Score the component as either end, as the callee only, and as the caller only.
        for order, ends in enumerate(((0, 1), (1,), (0,))):
            pairs = [pair for pair in slow_paths if any(pair[end] == component for end in ends)]
            normal_count = sum(any(pair[end] == component for end in ends) for pair in normal_paths)
            candidates.append((len(pairs) - normal_count, -order, component, pairs))
    score, _, component, pairs = max(candidates, key=lambda candidate: candidate[:2])
    if score > 0:
        return component, pairs
    pair = min(slow_paths)
    return "--".join(pair), [pair]
