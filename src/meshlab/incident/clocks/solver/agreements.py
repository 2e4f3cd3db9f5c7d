"""Merge consistent bounds on a pair of clocks into weighted constraints, called agreements."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.incident.clocks.observations import Link
from meshlab.incident.clocks.solver.reference_clocks import Key

SLACK_S = 3.0
"""A smaller contradiction is not treated as a clock step."""
CLOSE_S, CLOSE_SLACK_S = 1.1, 0.75
"""Near-immediate effects, such as a vote after its request, get less slack."""
OCCASION_S = 60.0
"""Observations within this time count as one occasion, because one delay may affect them all."""
VAGUE_S = 60.0
"""A longer possible delay reveals little about an offset."""
HOPELESS = 30
"""A delay above this multiple of the 99th percentile counts as violating a hard bound."""


class Note(NamedTuple):
    """Bounds on the offset of `other` minus that of `clock`, at one position of each.

    The bounds are the link's `min_s` and `max_s`.
    """

    one: Key
    at: float
    other: Key
    other_at: float
    link: Link


Span = tuple[float, float]


class Side(NamedTuple):
    """A hard lower or upper `bound` on an offset. The offset is usually within `lag` seconds of it.

    `occasions` counts the independent observations that support it.
    """

    bound: float
    lag: float
    weight: int
    times: int
    slack: float = SLACK_S


@dataclass(frozen=True)
class Agreement:
    """A run of consistent bounds on the offset of `other` minus that of `clock`.

    `span` and `other_span` are the first and last positions on each clock. `first_link` and `last_link` are the
    corresponding evidence.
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
        """Return the total weight of the observations that `offset` would violate."""
        cost = 0.0
        for side, margin_s in ((self.low, offset - self.low.bound), (self.high, self.high.bound - offset)):
            if side.times and margin_s < -side.slack:
                cost += side.weight * side.times
            elif side.times and margin_s > side.lag + side.slack:
                cost += side.times * (side.weight if margin_s > side.lag * HOPELESS else 1)
            elif side.times and margin_s > SLACK_S * 2:
                cost += 0.5
        return cost

    @property
    def sure(self) -> bool:
        """Whether the offset is limited on both sides, by hard bounds or by a short usual delay."""
        has_both_bounds = self.low.times > 0 and self.high.times > 0
        return has_both_bounds or min(self.low.lag, self.high.lag) < VAGUE_S

    @property
    def slack(self) -> float:
        """The tolerance, in seconds, for merging with another agreement."""
        return min(self.low.slack, self.high.slack)

    @property
    def guess(self) -> float:
        """The likeliest offset, assuming no delay."""
        if self.low.times and self.high.times:
            return (self.low.bound + self.high.bound) / 2
        return self.low.bound if self.low.times else self.high.bound


_NO_LOW = Side(-math.inf, math.inf, 0, 0)
_NO_HIGH = Side(math.inf, math.inf, 0, 0)


def agreements(notes: Iterable[Note]) -> list[Agreement]:
    """Group bounds by clock pair and merge consecutive consistent ones."""
    pairs: dict[tuple[Key, Key], list[Agreement]] = defaultdict(list)
    for bound in notes:
        agreement = _agreement(bound)
        pairs[agreement.one, agreement.other].append(agreement)
    result: list[Agreement] = []
    for pair in sorted(pairs):
        pair_start = len(result)
        for agreement in sorted(pairs[pair], key=lambda item: (item.span, item.other_span, item.guess)):
            merged = _both(result[-1], agreement) if len(result) > pair_start else None
            if merged is not None:
                result[-1] = merged
            else:
                result.append(agreement)
    return result


def _agreement(note: Note) -> Agreement:
    clock, position, other, other_position, link = note
    lag = link.most - link.least if link.lag else math.inf
    low = Side(link.least, lag, link.weight, 1, CLOSE_SLACK_S if lag <= CLOSE_S else SLACK_S)
    high = _NO_HIGH if link.lag else Side(link.most, math.inf, link.weight, 1)
    if clock <= other:
        return Agreement(
            clock, (position, position), other, (other_position, other_position), low, high, link, link
        )
    low, high = high._replace(bound=-high.bound), low._replace(bound=-low.bound)
    return Agreement(
        other, (other_position, other_position), clock, (position, position), low, high, link, link
    )


def _both(one: Agreement, other: Agreement) -> Agreement | None:
    """Merge two consecutive agreements, or return None if they conflict."""
    low = max(one.low, other.low, key=lambda side: side.bound)
    high = min(one.high, other.high, key=lambda side: side.bound)
    if abs(one.guess - other.guess) > max(one.slack, other.slack) or low.bound > high.bound:
        return None
    new_occasion = int(other.span[0] - one.span[1] > OCCASION_S)
    return replace(
        one,
        span=(one.span[0], max(one.span[1], other.span[1])),
        other_span=(min(one.other_span[0], other.other_span[0]), max(one.other_span[1], other.other_span[1])),
        low=_side(low, one.low.times, other.low.times, new_occasion),
        high=_side(high, one.high.times, other.high.times, new_occasion),
        last=other.last,
    )


def _side(side: Side, times: int, others: int, again: int) -> Side:
    """Update a bound's occasion count and lag after a merge.

    Observations from one occasion count once. Separate occasions rarely have equal delays, so agreement between
    them implies that neither was delayed.
    """
    times = times + others * again if times else others
    return side._replace(times=times, lag=min(side.lag, SLACK_S) if times > 1 else side.lag)
