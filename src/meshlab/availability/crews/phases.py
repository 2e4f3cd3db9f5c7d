"""Approximate repair times by phase-type distributions, which a Markov chain can represent."""

from __future__ import annotations

import math
from dataclasses import dataclass

from meshlab.model import Distribution

MAX_STAGES = 8
"""Most stages used to fit a nearly constant repair time. With eight, the standard deviation is at least 35 % of
the mean.
"""


@dataclass(frozen=True)
class PhaseType:
    """A repair time made of exponential stages.

    ``start[i]`` is the probability of starting in stage i, and ``rates[i]`` is the rate of that stage.
    ``successors[i]`` lists (next stage, probability) pairs. It is empty if stage i completes the repair.
    """

    start: tuple[float, ...]
    rates: tuple[float, ...]
    successors: tuple[tuple[tuple[int, float], ...], ...]

    @property
    def mean_remaining_s(self) -> tuple[float, ...]:
        """The mean time from the beginning of each stage to the end of the repair."""
        remaining = [0.0] * len(self.rates)
        for i in reversed(range(len(remaining))):
            remaining[i] = 1 / self.rates[i] + sum(
                probability * remaining[j] for j, probability in self.successors[i]
            )
        return tuple(remaining)

    @property
    def mean(self) -> float:
        return sum(
            probability * duration_s
            for probability, duration_s in zip(self.start, self.mean_remaining_s, strict=True)
        )

    @property
    def max_remaining_stages(self) -> tuple[int, ...]:
        """The largest number of stages from each stage, inclusive, to the end of the repair."""
        remaining = [0] * len(self.rates)
        for i in reversed(range(len(remaining))):
            remaining[i] = 1 + max((remaining[j] for j, _ in self.successors[i]), default=0)
        return tuple(remaining)

    def prepend_stage(self, mean_s: float) -> PhaseType:
        """Return a copy that starts with an additional exponential stage."""
        entry_stages = tuple((i + 1, probability) for i, probability in enumerate(self.start) if probability)
        shifted_successors = tuple(
            tuple((j + 1, probability) for j, probability in next_stages) for next_stages in self.successors
        )
        return PhaseType(
            (1.0, *[0.0] * len(self.start)), (1 / mean_s, *self.rates), (entry_stages, *shifted_successors)
        )


def fit_phase_type(repair: Distribution) -> PhaseType:
    """Match the first three moments of a repair time, or the first two if three need too many stages.

    Notes
    -----
    An exponential distribution is exactly one stage. Others become a mixture of two Erlang-k distributions with
    the smallest feasible k. If the variance or skewness is too low for that, the result is a mixture of
    Erlang-(k-1) and Erlang-k with a common rate.

    References
    ----------
    Johnson and Taaffe, Matching moments to phase distributions, Stochastic Models 5, 1989. Two moments: Tijms,
    A First Course in Stochastic Models, 2003, appendix B.
    """
    mean, (second_moment, third_moment) = repair.mean, compute_normalized_moments(repair)
    if repair.kind == "exponential":
        return PhaseType((1.0,), (1 / mean,), ((),))
    for k in range(1, MAX_STAGES // 2 + 1):
        m1 = 1 / k
        m2 = second_moment / (k * (k + 1))
        m3 = third_moment / (k * (k + 1) * (k + 2))
        if m2 > m1 * m1 and m3 * m1 > m2 * m2:
            root_sum = (m3 - m1 * m2) / (m2 - m1 * m1)
            root_gap = math.sqrt(root_sum * root_sum - 4 * (root_sum * m1 - m2))
            slow_stage_mean = (root_sum + root_gap) / 2
            fast_stage_mean = (root_sum - root_gap) / 2
            p = (m1 - fast_stage_mean) / root_gap
            rates = (1 / (slow_stage_mean * mean),) * k + (1 / (fast_stage_mean * mean),) * k
            return PhaseType(
                (p, *[0.0] * (k - 1), 1 - p, *[0.0] * (k - 1)),
                rates,
                _link_in_series(k) + _link_in_series(k, k),
            )
    squared_cv = max(second_moment - 1, 1 / MAX_STAGES)
    k = math.ceil(1 / squared_cv - 1e-9)
    p_skip_first = max(
        0.0,
        (k * squared_cv - math.sqrt(max(0.0, k * (1 + squared_cv) - k * k * squared_cv))) / (1 + squared_cv),
    )
    return PhaseType(
        (1 - p_skip_first, p_skip_first, *[0.0] * (k - 2)),
        ((k - p_skip_first) / mean,) * k,
        _link_in_series(k),
    )


def _link_in_series(stage_count: int, first_stage: int = 0) -> tuple[tuple[tuple[int, float], ...], ...]:
    return (*(((first_stage + i, 1.0),) for i in range(1, stage_count)), ())


def compute_normalized_moments(repair: Distribution) -> tuple[float, float]:
    """Return E[X^2] / E[X]^2 and E[X^3] / E[X]^3."""
    a = repair.a
    b = repair.b
    c = repair.c
    match repair.kind:
        case "exponential":
            return 2.0, 6.0
        case "lognormal":
            return math.exp(b * b), math.exp(3 * b * b)
        case "gamma":
            return 1 + 1 / b, (1 + 1 / b) * (1 + 2 / b)
        case "uniform":
            second_moment = (a * a + a * b + b * b) / 3
            third_moment = (a + b) * (a * a + b * b) / 4
        case "triangular":
            second_moment = (a * a + b * b + c * c + a * b + a * c + b * c) / 6
            third_moment = ((a + b + c) * (a * a + b * b + c * c) + a * b * c) / 10
        case _:
            return 1.0, 1.0
    return second_moment / repair.mean**2, third_moment / repair.mean**3
