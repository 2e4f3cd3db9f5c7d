"""Confidence intervals for Monte Carlo estimates, and the half-width stopping rule."""

from __future__ import annotations

import math
from dataclasses import dataclass

from meshlab.model.errors import InputError

Z95 = 1.959963984540054  # standard normal quantile for a two-sided 95 % interval


def wilson_interval(count: int, samples: int, z: float = Z95) -> tuple[float, float]:
    """Return the Wilson score interval (95 % by default) for `count` failures in `samples` trials.

    References
    ----------
    Wilson, Probable inference, JASA 22, 1927.
    """
    p = count / samples
    z_squared_per_sample = z * z / samples
    middle = (p + z_squared_per_sample / 2) / (1 + z_squared_per_sample)
    half_width = (
        z
        / (1 + z_squared_per_sample)
        * math.sqrt(p * (1 - p) / samples + z_squared_per_sample / (4 * samples))
    )
    low = max(0.0, middle - half_width)
    high = min(1.0, middle + half_width)
    return (0.0 if count == 0 else low), (1.0 if count == samples else high)


def normal_interval(total: float, variance: float, samples: int, z: float = Z95) -> tuple[float, float]:
    """Return the normal-approximation interval of a mean, from the sample total and the variance of that total."""
    mean = total / samples
    half_width = z * math.sqrt(max(0.0, variance)) / samples
    return max(0.0, mean - half_width), min(1.0, mean + half_width)


def gamma_interval(
    total: float, sum_of_squares: float, largest: float, samples: int, z: float = Z95
) -> tuple[float, float]:
    """Return the 95 % interval for the mean of downtime fractions, most of which may be 0.

    Notes
    -----
    A run with few long outages underestimates both the mean and the variance. The normal interval therefore
    covers the true value for only 91 % of seeds with 25 outages, and 81 % with 5. This method treats the total
    as gamma distributed. The upper bound adds one more observation, the `largest` seen or expected. With no
    outages, the mean is bounded by the probability of one.

    References
    ----------
    Fay and Feuer, Confidence intervals for directly standardized rates: a method based on the gamma distribution,
    Statistics in Medicine 16, 1997. Quantiles: Wilson and Hilferty, The distribution of chi-square, PNAS 17, 1931.
    """
    if total <= 0:
        return wilson_interval(0, samples, z)

    def quantile(mean: float, variance: float, z: float) -> float:
        spread = math.sqrt(variance) / mean / 3
        return mean * max(0.0, 1 - spread**2 + z * spread) ** 3 / samples

    variance = max(0.0, sum_of_squares - total * total / samples)
    return quantile(total, variance, -z), min(1.0, quantile(total + largest, variance + largest**2, z))


@dataclass(frozen=True)
class HalfWidth:
    """The target half-width of a confidence interval, absolute or relative to the estimate."""

    value: float
    relative: bool = False

    @classmethod
    def parse(cls, text: str) -> HalfWidth:
        """Parse an absolute width such as ``1e-6`` or a relative one such as ``10%``."""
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

    def is_met(self, estimate: float, interval: tuple[float, float]) -> bool:
        half_width = (interval[1] - interval[0]) / 2
        return half_width <= (self.value * estimate if self.relative else self.value)
