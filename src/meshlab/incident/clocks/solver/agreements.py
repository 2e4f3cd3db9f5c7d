"""What is seen of two clocks, with all that agrees taken together: laws, habits, and how often each was seen."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.incident.clocks.observations import Link
from meshlab.incident.clocks.solver.reference_clocks import Key

SLACK_S = 3.0
"""What contradicts the rest by less is not taken for a step …"""
CLOSE_S, CLOSE_SLACK_S = 1.1, 0.75
"""… unless it is a law of what follows at once, as a vote on its request."""
OCCASION_S = 60.0
"""What two clocks tell of within this time is one occasion: one delay may be behind all of it."""
VAGUE_S = 60.0
"""A delay that may be longer tells little of an offset."""
HOPELESS = 30
"""Nothing is late by so many times what it may be late once in a hundred: that is a law too."""


class Note(NamedTuple):
    """Two clocks, each at a place of its readings, and by how much the offset of the second is above the first's.

    The bounds are `least` and `most` of the link. Places are readings in the order of time.
    """

    one: Key
    at: float
    other: Key
    other_at: float
    link: Link


Span = tuple[float, float]


class Side(NamedTuple):
    """A bound of an offset: a law; and a habit, by which the offset is hardly further than `lag` from it.

    `times` counts the occasions that say so.
    """

    bound: float
    lag: float
    weight: int
    times: int
    slack: float = SLACK_S


@dataclass(frozen=True)
class Agreement:
    """What is seen of two clocks, all agreeing: by how much the second's offset is above the first's.

    `span` and `other_span` are the readings of either clock, first and last; `proof` and `last` the links that they are
    of.
    """

    one: Key
    span: Span
    other: Key
    other_span: Span
    low: Side
    high: Side
    proof: Link
    last: Link

    def cost(self, offset: float) -> float:
        """Gives the weight of what would not hold at an offset."""
        cost = 0.0
        for side, above in ((self.low, offset - self.low.bound), (self.high, self.high.bound - offset)):
            if side.times and above < -side.slack:
                cost += side.weight * side.times
            elif side.times and above > side.lag + side.slack:
                cost += side.times * (side.weight if above > side.lag * HOPELESS else 1)
            elif side.times and above > SLACK_S * 2:
                cost += 0.5
        return cost

    @property
    def sure(self) -> bool:
        """Whether the offset is known from both sides, be it by habit."""
        return self.low.times > 0 < self.high.times or min(self.low.lag, self.high.lag) < VAGUE_S

    @property
    def slack(self) -> float:
        """By how much another one may differ and be the same."""
        return min(self.low.slack, self.high.slack)

    @property
    def guess(self) -> float:
        """The likeliest offset: nothing was late."""
        if self.low.times and self.high.times:
            return (self.low.bound + self.high.bound) / 2
        return self.low.bound if self.low.times else self.high.bound


_NO_LOW = Side(-math.inf, math.inf, 0, 0)
_NO_HIGH = Side(math.inf, math.inf, 0, 0)


def agreements(notes: Iterable[Note]) -> list[Agreement]:
    """Gives what was noted, with all that agrees and follows on each other taken together."""
    pairs: dict[tuple[Key, Key], list[Agreement]] = defaultdict(list)
    for note in notes:
        found = _agreement(note)
        pairs[found.one, found.other].append(found)
    result: list[Agreement] = []
    for pair in sorted(pairs):
        alone = len(result)
        for found in sorted(pairs[pair], key=lambda one: (one.span, one.other_span, one.guess)):
            both = _both(result[-1], found) if len(result) > alone else None
            if both is not None:
                result[-1] = both
            else:
                result.append(found)
    return result


def _agreement(note: Note) -> Agreement:
    one, at, other, other_at, link = note
    lag = link.most - link.least if link.lag else math.inf
    low = Side(link.least, lag, link.weight, 1, CLOSE_SLACK_S if lag <= CLOSE_S else SLACK_S)
    high = _NO_HIGH if link.lag else Side(link.most, math.inf, link.weight, 1)
    if one <= other:
        return Agreement(one, (at, at), other, (other_at, other_at), low, high, link, link)
    low, high = high._replace(bound=-high.bound), low._replace(bound=-low.bound)
    return Agreement(other, (other_at, other_at), one, (at, at), low, high, link, link)


def _both(one: Agreement, other: Agreement) -> Agreement | None:
    """Gives two agreements as one, where the second goes on as the first was."""
    low = max(one.low, other.low, key=lambda side: side.bound)
    high = min(one.high, other.high, key=lambda side: side.bound)
    if abs(one.guess - other.guess) > max(one.slack, other.slack) or low.bound > high.bound:
        return None
    again = int(other.span[0] - one.span[1] > OCCASION_S)
    return replace(
        one,
        span=(one.span[0], max(one.span[1], other.span[1])),
        other_span=(min(one.other_span[0], other.other_span[0]), max(one.other_span[1], other.other_span[1])),
        low=_side(low, one.low.times, other.low.times, again),
        high=_side(high, one.high.times, other.high.times, again),
        last=other.last,
    )


def _side(side: Side, times: int, others: int, again: int) -> Side:
    """Gives a side of two agreements. What is of one occasion may all be late for one reason and counts once.

    What is late on two occasions is not late by the same: where both agree, neither was.
    """
    times = times + others * again if times else others
    return side._replace(times=times, lag=min(side.lag, SLACK_S) if times > 1 else side.lag)
