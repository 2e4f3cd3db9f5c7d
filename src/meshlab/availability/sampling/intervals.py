"""Intervals of what was sampled, and when they are narrow enough."""

from __future__ import annotations

import math
from dataclasses import dataclass

from meshlab.model.errors import InputError

Z95 = 1.959963984540054


def wilson(count: int, worlds: int, z: float = Z95) -> tuple[float, float]:
    """Gives the 95 % score interval of a probability from `count` of `worlds`; of no failures: from 0 up.

    References
    ----------
    Wilson, Probable inference, JASA 22, 1927.
    """
    p = count / worlds
    zz = z * z / worlds
    middle = (p + zz / 2) / (1 + zz)
    half = z / (1 + zz) * math.sqrt(p * (1 - p) / worlds + zz / (4 * worlds))
    low = max(0.0, middle - half)
    high = min(1.0, middle + half)
    return (0.0 if count == 0 else low), (1.0 if count == worlds else high)


def normal(total: float, variance: float, worlds: int, z: float = Z95) -> tuple[float, float]:
    """Gives the 95 % interval of a mean of many independent values from their total and the total's variance."""
    mean = total / worlds
    half = z * math.sqrt(max(0.0, variance)) / worlds
    return max(0.0, mean - half), min(1.0, mean + half)


def skewed(total: float, squares: float, largest: float, worlds: int, z: float = Z95) -> tuple[float, float]:
    """Gives the 95 % interval of a mean of shares of which most may be 0, from their sum and that of their squares.

    Notes
    -----
    Who has met few long outages has a low mean and a low variance at once, so the normal interval is too low: with
    25 outages it holds the truth in 91 % of the seeds, with 5 in 81 %. Here the total is taken for gamma
    distributed, and for the upper end with one more share, the `largest` that was met or is expected. Without any,
    the mean is at most the chance of one.

    References
    ----------
    Fay and Feuer, Confidence intervals for directly standardized rates: a method based on the gamma distribution,
    Statistics in Medicine 16, 1997. Its quantiles: Wilson and Hilferty, The distribution of chi-square, PNAS 17, 1931.
    """
    if total <= 0:
        return wilson(0, worlds, z)

    def quantile(mean: float, variance: float, z: float) -> float:
        spread = math.sqrt(variance) / mean / 3
        return mean * max(0.0, 1 - spread**2 + z * spread) ** 3 / worlds

    variance = max(0.0, squares - total * total / worlds)
    return quantile(total, variance, -z), min(1.0, quantile(total + largest, variance + largest**2, z))


@dataclass(frozen=True)
class HalfWidth:
    """How narrow an interval has to be: `value` in unavailability, or relative to what is estimated."""

    value: float
    relative: bool = False

    @classmethod
    def parse(cls, text: str) -> HalfWidth:
        """Reads ``1e-6`` (an unavailability) or ``10%`` (of the answer)."""
        relative = text.strip().endswith("%")
        try:
            value = float(text.strip().removesuffix("%")) / (100 if relative else 1)
        except ValueError:
            value = math.nan
        if not 0 < value < 1:
            raise InputError.single(
                "--half-width",
                f"invalid confidence interval width {text!r}",
                "give the margin of error at which sampling stops, such as "
                "10% (of the estimated downtime) or 1e-6 (a fraction of total time)",
            )
        return cls(value, relative)

    def met(self, estimate: float, interval: tuple[float, float]) -> bool:
        """Whether the interval reaches no further than this to either side of its middle."""
        half = (interval[1] - interval[0]) / 2
        return half <= (self.value * estimate if self.relative else self.value)
