"""Merge consistent bounds on the offset between two clocks into weighted constraints, called agreements.

Each bound comes from an event that both clocks timestamped. An agreement weighs more if it was observed on
several independent occasions. A position is a clock reading encoded to sort chronologically (see
`clocks.readings`).
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.incident.clocks.observations import ReadingLink
from meshlab.incident.clocks.solver.reference_clocks import ClockKey

SLACK_S = 3.0
"""A smaller contradiction is not treated as a clock step."""
TIGHT_LAG_S, TIGHT_SLACK_S = 1.1, 0.75
"""Near-immediate effects, such as a vote after its request, get less slack."""
OCCASION_S = 60.0
"""Observations within this time count as one occasion, because one delay may affect them all."""
MAX_INFORMATIVE_LAG_S = 60.0
"""A longer possible delay reveals little about an offset."""
MAX_LAG_FACTOR = 30
"""A delay above this multiple of the 99th percentile counts as violating a hard bound."""


class OffsetBound(NamedTuple):
    """Bounds on the offset of `other` minus that of `clock`, at one position of each.

    The bounds are the link's `min_s` and `max_s`.
    """

    clock: ClockKey
    position: float
    other: ClockKey
    other_position: float
    link: ReadingLink


Span = tuple[float, float]


class OneSidedBound(NamedTuple):
    """A hard lower or upper `bound` on an offset. The offset is usually within `lag` seconds of it.

    `occasions` counts the independent observations that support it.
    """

    bound: float
    lag: float
    weight: int
    occasions: int
    slack: float = SLACK_S


@dataclass(frozen=True)
class ClockAgreement:
    """A run of consistent bounds on the offset of `other` minus that of `clock`.

    `span` and `other_span` are the first and last positions on each clock. `first_link` and `last_link` are the
    corresponding evidence.
    """

    clock: ClockKey
    span: Span
    other: ClockKey
    other_span: Span
    low: OneSidedBound
    high: OneSidedBound
    first_link: ReadingLink
    last_link: ReadingLink

    def compute_cost(self, offset: float) -> float:
        """Return the total weight of the observations that `offset` would violate."""
        cost = 0.0
        for side, margin_s in ((self.low, offset - self.low.bound), (self.high, self.high.bound - offset)):
            if side.occasions and margin_s < -side.slack:
                cost += side.weight * side.occasions
            elif side.occasions and margin_s > side.lag + side.slack:
                cost += side.occasions * (side.weight if margin_s > side.lag * MAX_LAG_FACTOR else 1)
            elif side.occasions and margin_s > SLACK_S * 2:
                cost += 0.5
        return cost

    @property
    def is_bounded(self) -> bool:
        """Whether the offset is limited on both sides, by hard bounds or by a short usual delay."""
        has_both_bounds = self.low.occasions > 0 and self.high.occasions > 0
        return has_both_bounds or min(self.low.lag, self.high.lag) < MAX_INFORMATIVE_LAG_S

    @property
    def slack(self) -> float:
        """The tolerance, in seconds, for merging with another agreement."""
        return min(self.low.slack, self.high.slack)

    @property
    def estimate(self) -> float:
        """The likeliest offset, assuming no delay."""
        if self.low.occasions and self.high.occasions:
            return (self.low.bound + self.high.bound) / 2
        return self.low.bound if self.low.occasions else self.high.bound


_NO_UPPER_BOUND = OneSidedBound(math.inf, math.inf, 0, 0)


def build_agreements(offset_bounds: Iterable[OffsetBound]) -> list[ClockAgreement]:
    """Group bounds by clock pair and merge consecutive consistent ones."""
    pairs: dict[tuple[ClockKey, ClockKey], list[ClockAgreement]] = defaultdict(list)
    for bound in offset_bounds:
        agreement = _convert_bound(bound)
        pairs[agreement.clock, agreement.other].append(agreement)
    result: list[ClockAgreement] = []
    for pair in sorted(pairs):
        pair_start = len(result)
        for agreement in sorted(pairs[pair], key=lambda item: (item.span, item.other_span, item.estimate)):
            merged = _merge_agreements(result[-1], agreement) if len(result) > pair_start else None
            if merged is not None:
                result[-1] = merged
            else:
                result.append(agreement)
    return result


def _convert_bound(bound: OffsetBound) -> ClockAgreement:
    clock, position, other, other_position, link = bound
    lag = link.max_s - link.min_s if link.lag else math.inf
    low = OneSidedBound(link.min_s, lag, link.weight, 1, TIGHT_SLACK_S if lag <= TIGHT_LAG_S else SLACK_S)
    high = _NO_UPPER_BOUND if link.lag else OneSidedBound(link.max_s, math.inf, link.weight, 1)
    if clock <= other:
        return ClockAgreement(
            clock, (position, position), other, (other_position, other_position), low, high, link, link
        )
    low, high = high._replace(bound=-high.bound), low._replace(bound=-low.bound)
    return ClockAgreement(
        other, (other_position, other_position), clock, (position, position), low, high, link, link
    )


def _merge_agreements(earlier: ClockAgreement, later: ClockAgreement) -> ClockAgreement | None:
    """Merge two consecutive agreements, or return None if they conflict."""
    low = max(earlier.low, later.low, key=lambda side: side.bound)
    high = min(earlier.high, later.high, key=lambda side: side.bound)
    if abs(earlier.estimate - later.estimate) > max(earlier.slack, later.slack) or low.bound > high.bound:
        return None
    new_occasion = int(later.span[0] - earlier.span[1] > OCCASION_S)
    return replace(
        earlier,
        span=(earlier.span[0], max(earlier.span[1], later.span[1])),
        other_span=(
            min(earlier.other_span[0], later.other_span[0]),
            max(earlier.other_span[1], later.other_span[1]),
        ),
        low=_merge_side(low, earlier.low.occasions, later.low.occasions, new_occasion),
        high=_merge_side(high, earlier.high.occasions, later.high.occasions, new_occasion),
        last_link=later.last_link,
    )


def _merge_side(side: OneSidedBound, count: int, other_count: int, new_occasion: int) -> OneSidedBound:
    """Update a bound's occasion count and lag after a merge.

    Observations from one occasion count once. Separate occasions rarely have equal delays, so agreement between
    them implies that neither was delayed.
    """
    count = count + other_count * new_occasion if count else other_count
    return side._replace(occasions=count, lag=min(side.lag, SLACK_S) if count > 1 else side.lag)
