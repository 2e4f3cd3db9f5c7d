"""Beyond what a clock saw with others it may have been set, and nobody can tell: its lines then get both times.

Three things raise the doubt. Its log runs back. It is silent, and goes on only when the logs of the others
have ended, although they still wrote as it fell silent: logs that were saved together end together. Or it is off by so
little that a step from the right time, or to it, leaves no trace in a log.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from meshlab.incident.clocks.corrected_time import Interval
from meshlab.incident.clocks.readings import FAR, NEAR_S, Readings
from meshlab.incident.clocks.solver.agreements import CLOSE_SLACK_S, Agreement
from meshlab.incident.clocks.solver.profiles import Profile
from meshlab.incident.clocks.solver.reference_clocks import RIGHT_S, Key
from meshlab.incident.clocks.solver.steps import Cut
from meshlab.incident.clocks.streams import LEAP_S, SILENCE_S

PARTNERS = 2
"""So many other logs must end in a silence; one alone may have been cut short."""
_JUST_S = 1e-3


def with_its_doubts(
    key: Key, profiles: Mapping[Key, Profile], readings: Mapping[str, Readings], seen: Sequence[Agreement]
) -> tuple[Profile, str]:
    """Gives a clock's profile with steps that may be of 0 s where it is in doubt; and why, if its log shows it."""
    own = profiles[key]
    shared = [one for one in seen if one.sure and one.one != one.other and key in (one.one, one.other)]
    if not shared:
        return own, ""
    spans = [one.span if one.one == key else one.other_span for one in shared]
    places = [place for span in (*spans, *own.cuts) for place in span]
    first = min(places)
    last = max(places)
    own = _with_what_was_left_out(key, own, profiles, shared)
    if not own.cuts and readings[key[0]].ran_back and (either := _or_right(own.intervals[0])):
        own = Profile((either,))
    if head := _or_right(own.intervals[0]):
        own = Profile((head, *own.intervals), (Cut(first - _JUST_S, first), *own.cuts))
    if tail := _or_right(own.intervals[-1]):
        own = Profile((*own.intervals, tail), (*own.cuts, Cut(last, last + _JUST_S)))
    others = (one for one in profiles if one[0] != key[0] and not one[1])
    ends = [readings[one[0]].end % FAR + profiles[one].intervals[-1][1] for one in others]
    low, high = own.intervals[-1]
    for before, after in readings[key[0]].turns_after(last):
        began = before % FAR + low
        went_on = after % FAR + low
        if went_on < began:
            both = (low, high + began - went_on + SILENCE_S)
            why = f"jumps back by {began - went_on:.0f} s"
        elif len(ends) >= PARTNERS and all(began - NEAR_S <= end < went_on for end in ends):
            both = (low + began - went_on, high)
            why = f"resumes {went_on - max(ends):.0f} s after the other logs end"
        else:
            continue
        said = f"the log of {key[0]} {why}: its clock may have been stepped, so later times are less certain"
        return Profile((*own.intervals, both), (*own.cuts, Cut(max(before, last + _JUST_S), after))), said
    return own, ""


def _with_what_was_left_out(
    key: Key, own: Profile, profiles: Mapping[Key, Profile], shared: Sequence[Agreement]
) -> Profile:
    """Gives a profile without steps wide enough for a small one that too few votes spoke of.

    A vote that seems late is taken for late, unless the clock is off anyway; one before its request never is right.
    """
    if own.cuts:
        return own
    (low, high), middle = own.intervals[0], sum(own.intervals[0]) / 2
    for one in shared:
        other = profiles.get(one.other if one.one == key else one.one)
        if other is None or other.cuts or one.slack > CLOSE_SLACK_S:
            continue
        way = 1 if one.other == key else -1
        apart = way * (middle - sum(other.intervals[0]) / 2)
        by = way * (one.guess - apart)
        early = not one.low.bound - one.slack <= apart <= one.high.bound + one.slack
        if one.cost(apart) and abs(by) <= LEAP_S + one.slack and (early or _or_right(own.intervals[0])):
            low = min(low, own.intervals[0][0] + by)
            high = max(high, own.intervals[0][1] + by)
    return Profile(((low, high),))


def _or_right(offset: Interval) -> Interval | None:
    """Gives an offset that no log would show a step of, together with none at all."""
    low, high = offset
    if RIGHT_S < min(abs(low), abs(high)) <= LEAP_S and low * high > 0:
        return min(low, -RIGHT_S), max(high, RIGHT_S)
    return None
