"""A repair time as stages that take exponential times: the form in which a Markov chain can hold it."""

from __future__ import annotations

import math
from dataclasses import dataclass

from meshlab.model import Distribution

MOST_STAGES = 8
"""Of a repair time that hardly varies: with eight its standard deviation is 35 % of the mean, not less."""


@dataclass(frozen=True)
class Phases:
    """Stages of one repair: ``start[i]`` is the chance that it begins in stage i, ``rates[i]`` the stage's rate.

    ``onward[i]`` has the stages that may follow on stage i, each with its chance; none: the repair is done then.
    """

    start: tuple[float, ...]
    rates: tuple[float, ...]
    onward: tuple[tuple[tuple[int, float], ...], ...]

    @property
    def left(self) -> tuple[float, ...]:
        """The mean time from the beginning of each stage to the end of the repair."""
        left = [0.0] * len(self.rates)
        for i in reversed(range(len(left))):
            left[i] = 1 / self.rates[i] + sum(chance * left[j] for j, chance in self.onward[i])
        return tuple(left)

    @property
    def mean(self) -> float:
        return sum(chance * takes for chance, takes in zip(self.start, self.left, strict=True))

    @property
    def steps(self) -> tuple[int, ...]:
        """How many stages may lie between the beginning of each stage and the end of the repair, it included."""
        left = [0] * len(self.rates)
        for i in reversed(range(len(left))):
            left[i] = 1 + max((left[j] for j, _ in self.onward[i]), default=0)
        return tuple(left)

    def after(self, seconds: float) -> Phases:
        """Gives the repair with one more stage before it, of that mean."""
        begins = tuple((i + 1, chance) for i, chance in enumerate(self.start) if chance)
        later = tuple(tuple((j + 1, chance) for j, chance in following) for following in self.onward)
        return Phases((1.0, *[0.0] * len(self.start)), (1 / seconds, *self.rates), (begins, *later))


def phases(repair: Distribution) -> Phases:
    """Gives stages with the first three moments of a repair time, or the first two where that takes too many stages.

    Notes
    -----
    An exponential time is one stage, and exact. Others are one of two sums of k equal exponential stages, with the
    least k that has such moments. What hardly varies, or only to one side, is k - 1 or k equal stages.

    References
    ----------
    Johnson and Taaffe, Matching moments to phase distributions, Stochastic Models 5, 1989. Two moments: Tijms, A
    First Course in Stochastic Models, 2003, appendix B.
    """
    mean, (second, third) = repair.mean, moments(repair)
    if repair.kind == "exponential":
        return Phases((1.0,), (1 / mean,), ((),))
    for k in range(1, MOST_STAGES // 2 + 1):
        one = 1 / k
        two = second / (k * (k + 1))
        three = third / (k * (k + 1) * (k + 2))
        if two > one * one and three * one > two * two:
            total = (three - one * two) / (two - one * one)
            apart = math.sqrt(total * total - 4 * (total * one - two))
            slow = (total + apart) / 2
            fast = (total - apart) / 2
            p = (one - fast) / apart
            rates = (1 / (slow * mean),) * k + (1 / (fast * mean),) * k
            return Phases(
                (p, *[0.0] * (k - 1), 1 - p, *[0.0] * (k - 1)), rates, _in_a_row(k) + _in_a_row(k, k)
            )
    c = max(second - 1, 1 / MOST_STAGES)
    k = math.ceil(1 / c - 1e-9)
    shorter = max(0.0, (k * c - math.sqrt(max(0.0, k * (1 + c) - k * k * c))) / (1 + c))
    return Phases((1 - shorter, shorter, *[0.0] * (k - 2)), ((k - shorter) / mean,) * k, _in_a_row(k))


def _in_a_row(k: int, first: int = 0) -> tuple[tuple[tuple[int, float], ...], ...]:
    return (*(((first + i, 1.0),) for i in range(1, k)), ())


def moments(repair: Distribution) -> tuple[float, float]:
    """Gives the means of the square and of the cube, over the square and the cube of the mean."""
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
            second = (a * a + a * b + b * b) / 3
            third = (a + b) * (a * a + b * b) / 4
        case "triangular":
            second = (a * a + b * b + c * c + a * b + a * c + b * c) / 6
            third = ((a + b + c) * (a * a + b * b + c * c) + a * b * c) / 10
        case _:
            return 1.0, 1.0
    return second / repair.mean**2, third / repair.mean**3
