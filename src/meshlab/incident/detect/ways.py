"""Attribute high network latency to the component that the slow paths have in common."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from meshlab.incident.detect.bursts import overlapping
from meshlab.incident.detect.formatting import first
from meshlab.incident.detect.interface import Evidence, Finding, lasted, places
from meshlab.incident.detect.values import number
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

Pair = tuple[str, str]
"""A caller and a callee."""


def slow(evidence: Evidence) -> Iterator[Finding]:
    """Detect components whose inbound or outbound paths are slow while other paths are normal.

    Total call duration does not identify the slow component, because all its callers are slow too. The input is
    therefore network time: the caller's wait minus the callee's processing time.
    """
    rows_by_pair: dict[Pair, list[Row]] = {}
    for row in evidence.of("slow", "sample"):
        ends = row.keys.get("ends")
        if row.dated and isinstance(ends, list) and len(ends) == 2:
            rows_by_pair.setdefault((evidence.name(ends[0]), evidence.name(ends[1])), []).append(row)
    slow_rows = [
        (row, pair) for pair, rows in rows_by_pair.items() for row in rows if row.kind == "slow" and row.took
    ]
    for period in overlapping(slow_rows, lambda entry: (entry[0].time, entry[0].time + entry[0].took)):
        remaining: dict[Pair, list[Row]] = {}
        for row, pair in period:
            remaining.setdefault(pair, []).append(row)
        normal = rows_by_pair.keys() - remaining.keys()
        while remaining:
            component, explained = _meet(remaining, normal)
            yield _finding(component, {pair: remaining.pop(pair) for pair in explained}, rows_by_pair)


def _meet(slow: Collection[Pair], well: Collection[Pair]) -> tuple[str, list[Pair]]:
    """Return the component with the most slow and fewest normal paths, and its slow paths.

    Return a single pair if no component stands out. Inbound and outbound paths are scored both together and
    separately, because only one direction may be slow.
    """
    candidates = []
    for component in sorted({end for pair in slow for end in pair}):
        for order, ends in enumerate(((0, 1), (1,), (0,))):
            pairs = [pair for pair in slow if any(pair[end] == component for end in ends)]
            normal_count = sum(any(pair[end] == component for end in ends) for pair in well)
            candidates.append((len(pairs) - normal_count, -order, component, pairs))
    score, _, component, pairs = max(candidates, key=lambda candidate: candidate[:2])
    if score > 0:
        return component, pairs
    pair = min(slow)
    return "--".join(pair), [pair]


def _finding(
    component: str, slow: Mapping[Pair, Sequence[Row]], ways: Mapping[Pair, Sequence[Row]]
) -> Finding:
    rows = [row for pair_rows in slow.values() for row in pair_rows]
    peak_s = max(number(row, "high") for row in rows)
    usual_s = max(
        (number(row, "high") for pair in slow for row in ways[pair] if row.kind != "slow"), default=0.0
    )
    between = first([f"{caller} and {callee}" for caller, callee in sorted(slow)])
    text = f"network latency between {between} is up to {duration(round(peak_s, 3))}"
    text += f", and normally at most {duration(round(usual_s, 3))}" if usual_s > 0 else ""
    return Finding("slow", component, text, *lasted(rows), State.DEGRADED, places(rows), "slow-way")
