"""Detect clock steps before the first or after the last event shared with other clocks.

Only the clock's own logs show these. If a log jumps by exactly the clock's known offset, the clock is assumed
to be correct on the other side of the jump.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from meshlab.incident.clocks.corrected_time import Interval
from meshlab.incident.clocks.readings import Readings
from meshlab.incident.clocks.solver.agreements import Agreement
from meshlab.incident.clocks.solver.profiles import RIGHT, Profile
from meshlab.incident.clocks.solver.reference_clocks import NEARLY_S, Era, Key
from meshlab.incident.clocks.solver.steps import Cut, Cuts, ends
from meshlab.incident.clocks.streams import SILENCE_S


def with_its_ends(
    key: Key,
    own: Profile,
    readings: Readings,
    seen: Sequence[Agreement],
    cuts: Cuts,
    found: Mapping[Era, Interval],
) -> Profile:
    """Add steps from and to the correct time to a profile, where no constraint contradicts them."""
    skewed_spans = [span for constraint in seen for span in _if_not_right(constraint, key, cuts, found)]
    if not skewed_spans:
        return own
    first = min(start for start, _ in skewed_spans)
    last = max(end for _, end in skewed_spans)
    initial_offset = _middle(own.intervals[0])
    final_offset = _middle(own.intervals[-1])
    before = (
        [Cut(*jump) for jump in readings.turns_of(-initial_offset) if jump[1] <= first]
        if abs(initial_offset) > NEARLY_S
        else []
    )
    after = (
        [Cut(*jump) for jump in readings.turns_of(final_offset) if jump[0] >= last]
        if abs(final_offset) > NEARLY_S
        else []
    )
    before = [cut for cut in before if not own.cuts or cut.after <= own.cuts[0].before][-1:]
    after = [cut for cut in after if not own.cuts or cut.before >= own.cuts[-1].after][:1]
    head = _across(own.intervals[0], -initial_offset)
    tail = _across(own.intervals[-1], final_offset)
    intervals = (head,) * len(before) + own.intervals + (tail,) * len(after)
    return Profile(intervals, (*before, *own.cuts, *after))


def _across(offset: Interval, step: float) -> Interval:
    """Return the offset on the other side of a step. A short step forward may be just a pause in the log."""
    low, high = RIGHT.intervals[0]
    return (min(low, offset[0]), max(high, offset[1])) if 0 < step <= SILENCE_S else (low, high)


def _if_not_right(one: Agreement, key: Key, cuts: Cuts, found: Mapping[Era, Interval]) -> list[Interval]:
    """Return the constraint's span if a correct clock would violate it by more than an ordinary delay."""
    first, other = ends(one, cuts)
    if key == one.one and one.cost(_middle(found.get(other, (0.0, 0.0)))) >= 1:
        return [one.span]
    if key == one.other and one.cost(-_middle(found.get(first, (0.0, 0.0)))) >= 1:
        return [one.other_span]
    return []


def _middle(interval: Interval) -> float:
    return (interval[0] + interval[1]) / 2
