"""A step before the first that a clock saw with others, or after the last: only its own log tells of that.

Where a clock is known to be off, and its log leaps by just that much, it was right on the other side of the leap.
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
    """Gives a clock's profile with the steps from the right time, and to it, that nothing speaks against."""
    against = [span for one in seen for span in _if_not_right(one, key, cuts, found)]
    if not against:
        return own
    first = min(start for start, _ in against)
    last = max(end for _, end in against)
    began = _middle(own.intervals[0])
    ended = _middle(own.intervals[-1])
    before = [Cut(*at) for at in readings.turns_of(-began) if at[1] <= first] if abs(began) > NEARLY_S else []
    after = [Cut(*at) for at in readings.turns_of(ended) if at[0] >= last] if abs(ended) > NEARLY_S else []
    before = [cut for cut in before if not own.cuts or cut.after <= own.cuts[0].before][-1:]
    after = [cut for cut in after if not own.cuts or cut.before >= own.cuts[-1].after][:1]
    head = _across(own.intervals[0], -began)
    tail = _across(own.intervals[-1], ended)
    intervals = (head,) * len(before) + own.intervals + (tail,) * len(after)
    return Profile(intervals, (*before, *own.cuts, *after))


def _across(offset: Interval, step: float) -> Interval:
    """Return the offset on the other side of a step. A short step forward may be just a pause in the log."""
    low, high = RIGHT.intervals[0]
    return (min(low, offset[0]), max(high, offset[1])) if 0 < step <= SILENCE_S else (low, high)


def _if_not_right(one: Agreement, key: Key, cuts: Cuts, found: Mapping[Era, Interval]) -> list[Interval]:
    """Gives when a clock saw something that would not hold if it had been right; merely late is not that."""
    first, other = ends(one, cuts)
    if key == one.one and one.cost(_middle(found.get(other, (0.0, 0.0)))) >= 1:
        return [one.span]
    if key == one.other and one.cost(-_middle(found.get(first, (0.0, 0.0)))) >= 1:
        return [one.other_span]
    return []


def _middle(interval: Interval) -> float:
    return (interval[0] + interval[1]) / 2
