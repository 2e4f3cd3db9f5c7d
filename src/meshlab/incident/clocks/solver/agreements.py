"""Merge the bounds on the offset between two clocks, and score how well an offset fits them.

A clock's *offset* is the number of seconds to add to its readings to get the true time. Logs show only the difference
between two offsets. For example, if a request is sent at 10 by clock A and arrives at 7 by clock B, then B's offset
exceeds A's by at least 3 s. That is a *bound*. It is hard, because an effect cannot precede its cause. The real
difference is also unlikely to be far above it, because most requests arrive within a usual delay, the *lag*.

`build_agreements` sorts the bounds of each pair of clocks by time, and merges neighbours that are consistent. The
result is an *agreement*: a period in which one difference explains all observations. Two agreements of one pair
suggest that a clock was stepped between them. `steps` decides that with `ClockAgreement.compute_cost`.

Two hazards shape the code:

- One stall can delay hundreds of log lines alike. They must not outvote other evidence, so an agreement counts
  *occasions* and not lines. A new occasion begins after `OCCASION_S` without an observation.
- A clock that steps back repeats its readings, so they cannot be sorted. A *position* is a reading that is encoded to
  sort chronologically (see `clocks.readings`).
"""

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.incident.clocks.observations import ReadingLink
from meshlab.incident.clocks.records import ClockKey, Interval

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
LONG_DELAY_S = 2 * SLACK_S
LONG_DELAY_COST = 0.5
"""Of two offsets that both fit, this prefers the one without a long delay. It is less than any violation costs."""


class OffsetBound(NamedTuple):
    """Bounds on the offset of `other` minus that of `clock`, at one position of each.

    The bounds are the link's `min_s` and `max_s`.
    """

    clock: ClockKey
    position: float
    other: ClockKey
    other_position: float
    link: ReadingLink


class OneSidedBound(NamedTuple):
    """A lower or an upper limit on the difference between two offsets.

    Attributes
    ----------
    bound
        The limit, in seconds.
    lag
        How far inside the limit the difference usually is, at most. It is infinite if that is unknown.
    weight
        The strength of one observation: `HEURISTIC` or `PROOF`.
    occasions
        The number of independent observations. With 0, this side has no limit.
    slack
        The error, in seconds, that does not count as a contradiction.
    """

    bound: float
    lag: float
    weight: int
    occasions: int
    slack: float = SLACK_S

    def compute_cost(self, delay_s: float) -> float:
        """Return the cost of an offset that is `delay_s` inside the limit. Outside it, `delay_s` is negative."""
        if not self.occasions:
            return 0.0
        violation_cost = self.weight * self.occasions

        effect_precedes_cause = delay_s < -self.slack
        if effect_precedes_cause:
            return violation_cost

        is_unusual = delay_s > self.lag + self.slack
        is_implausible = is_unusual and delay_s > self.lag * MAX_LAG_FACTOR
        if is_implausible:
            return violation_cost
        if is_unusual:
            return self.occasions  # The usual delay is only a heuristic, which has the weight 1.
        if delay_s > LONG_DELAY_S:
            return LONG_DELAY_COST
        return 0.0


@dataclass(frozen=True)
class ClockAgreement:
    """Consecutive, consistent bounds on the offset of `other` minus that of `clock`.

    `span` and `other_span` are the first and last positions on each clock. `first_link` and `last_link` are the
    corresponding evidence.
    """

    clock: ClockKey
    span: Interval
    other: ClockKey
    other_span: Interval
    low: OneSidedBound
    high: OneSidedBound
    first_link: ReadingLink
    last_link: ReadingLink

    def compute_cost(self, offset: float) -> float:
        """Return the weight of the evidence against `offset`, the offset of `other` minus that of `clock`.

        The cost is 0 for a good fit. Rejecting a heuristic observation costs 1, and rejecting a measurement costs 3.
        """
        low_cost = self.low.compute_cost(offset - self.low.bound)
        high_cost = self.high.compute_cost(self.high.bound - offset)
        return float(low_cost + high_cost)

    def involves(self, key: ClockKey) -> bool:
        return key in (self.clock, self.other)

    def get_span(self, key: ClockKey) -> Interval:
        """Return the first and last position on one of the two clocks."""
        return self.span if key == self.clock else self.other_span

    @property
    def is_bounded(self) -> bool:
        """Whether the offset is limited on both sides, by hard bounds or by a short usual delay."""
        has_both_bounds = self.low.occasions > 0 and self.high.occasions > 0
        return has_both_bounds or min(self.low.lag, self.high.lag) < MAX_INFORMATIVE_LAG_S

    @property
    def weight(self) -> int:
        """The strength of the evidence on the better supported side."""
        return max(side.weight * side.occasions for side in (self.low, self.high))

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

    agreements = []
    for pair in sorted(pairs):
        current, *rest = sorted(pairs[pair], key=lambda item: (item.span, item.other_span, item.estimate))
        for following in rest:
            if _conflict(current, following):
                agreements.append(current)
                current = following
            else:
                current = _merge_agreements(current, following)
        agreements.append(current)
    return agreements


def _convert_bound(bound: OffsetBound) -> ClockAgreement:
    """Return the agreement of one observation. Its clocks are in ascending order, so that each pair has one key."""
    clock, position, other, other_position, link = bound
    is_cause_and_effect = link.lag
    if is_cause_and_effect:
        # The effect can be arbitrarily late, so `max_s` gives only the usual delay.
        lag = link.max_s - link.min_s
        slack = TIGHT_SLACK_S if lag <= TIGHT_LAG_S else SLACK_S
        low = OneSidedBound(link.min_s, lag, link.weight, occasions=1, slack=slack)
        high = _NO_UPPER_BOUND
    else:
        low = OneSidedBound(link.min_s, math.inf, link.weight, occasions=1)
        high = OneSidedBound(link.max_s, math.inf, link.weight, occasions=1)

    span, other_span = Interval(position, position), Interval(other_position, other_position)
    if clock <= other:
        return ClockAgreement(clock, span, other, other_span, low, high, link, link)
    # Swapping the clocks negates the difference, so the two limits change sides.
    low, high = high._replace(bound=-high.bound), low._replace(bound=-low.bound)
    return ClockAgreement(other, other_span, clock, span, low, high, link, link)


def _conflict(earlier: ClockAgreement, later: ClockAgreement) -> bool:
    """Return whether two agreements need different offsets."""
    estimates_differ = abs(earlier.estimate - later.estimate) > max(earlier.slack, later.slack)
    are_disjoint = max(earlier.low.bound, later.low.bound) > min(earlier.high.bound, later.high.bound)
    return estimates_differ or are_disjoint


def _merge_agreements(earlier: ClockAgreement, later: ClockAgreement) -> ClockAgreement:
    """Merge two consecutive agreements. Each side keeps the tighter limit."""
    low = max(earlier.low, later.low, key=lambda side: side.bound)
    high = min(earlier.high, later.high, key=lambda side: side.bound)
    is_new_occasion = later.span.low - earlier.span.high > OCCASION_S
    return replace(
        earlier,
        span=earlier.span.cover(later.span),
        other_span=earlier.other_span.cover(later.other_span),
        low=_count_occasions(low, earlier.low.occasions, later.low.occasions, is_new_occasion),
        high=_count_occasions(high, earlier.high.occasions, later.high.occasions, is_new_occasion),
        last_link=later.last_link,
    )


def _count_occasions(
    side: OneSidedBound, earlier_count: int, later_count: int, is_new_occasion: bool
) -> OneSidedBound:
    """Return one side of a merged agreement with its number of occasions, and the lag that they imply."""
    if not earlier_count:
        count = later_count
    elif is_new_occasion:
        count = earlier_count + later_count
    else:
        count = earlier_count

    if count > 1:
        # Separate occasions rarely have equal delays. As they agree, none of them was delayed.
        return side._replace(occasions=count, lag=min(side.lag, SLACK_S))
    return side._replace(occasions=count)
