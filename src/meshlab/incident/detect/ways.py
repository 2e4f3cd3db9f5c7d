"""Which part has a slow network: the one at which the slow ways between pairs meet."""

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
"""Who calls, and who is called."""


def slow(evidence: Evidence) -> Iterator[Finding]:
    """Parts to which, or from which, everything is longer on its way than usual, while it is not between others.

    How long a call takes is no sign of who is slow: whoever waits for a slow one is slow too. What its caller waits
    beyond the time in which it is answered is spent between the two.
    """
    ways: dict[Pair, list[Row]] = {}
    for row in evidence.of("slow", "sample"):
        ends = row.keys.get("ends")
        if row.dated and isinstance(ends, list) and len(ends) == 2:
            ways.setdefault((evidence.name(ends[0]), evidence.name(ends[1])), []).append(row)
    late = [(row, pair) for pair, rows in ways.items() for row in rows if row.kind == "slow" and row.took]
    for spell in overlapping(late, lambda one: (one[0].time, one[0].time + one[0].took)):
        left: dict[Pair, list[Row]] = {}
        for row, pair in spell:
            left.setdefault(pair, []).append(row)
        well = ways.keys() - left.keys()
        while left:
            component, explained = _meet(left, well)
            yield _finding(component, {pair: left.pop(pair) for pair in explained}, ways)


def _meet(slow: Collection[Pair], well: Collection[Pair]) -> tuple[str, list[Pair]]:
    """Gives the part that has most slow ways and fewest others, and these ways; a pair where no part stands out.

    What is sent to a part and what it sends are judged together and each by itself: its answers may be late alone.
    """
    found = []
    for part in sorted({end for pair in slow for end in pair}):
        for order, ends in enumerate(((0, 1), (1,), (0,))):
            those = [pair for pair in slow if any(pair[end] == part for end in ends)]
            others = sum(any(pair[end] == part for end in ends) for pair in well)
            found.append((len(those) - others, -order, part, those))
    most, _, part, those = max(found, key=lambda one: one[:2])
    if most > 0:
        return part, those
    pair = min(slow)
    return "--".join(pair), [pair]


def _finding(
    component: str, slow: Mapping[Pair, Sequence[Row]], ways: Mapping[Pair, Sequence[Row]]
) -> Finding:
    rows = [row for those in slow.values() for row in those]
    most = max(number(row, "high") for row in rows)
    usual = max(
        (number(row, "high") for pair in slow for row in ways[pair] if row.kind != "slow"), default=0.0
    )
    between = first([f"{one} and {other}" for one, other in sorted(slow)])
    text = f"network latency between {between} is up to {duration(round(most, 3))}"
    text += f", and normally at most {duration(round(usual, 3))}" if usual > 0 else ""
    return Finding("slow", component, text, *lasted(rows), State.DEGRADED, places(rows), "slow-way")
