"""Estimate a failure rate as a Gamma posterior, from a failure count and the time under observation (the exposure)."""

from dataclasses import dataclass

from meshlab.base.distribution import Estimate
from meshlab.simulate.parameters.calibration.durations import CONFIDENCE

MIN_EXPOSURE_RATIO = 0.1
"""An observation shorter than this fraction of the prior's exposure time barely changes the estimate."""


@dataclass(frozen=True)
class RatePrior:
    """A Gamma prior for a rate per second, equivalent to observing `failures` in `exposure` seconds."""

    failures: float
    exposure: float

    @classmethod
    def from_bounds(cls, rate: float, low: float = 0.0, high: float = 0.0) -> RatePrior:
        """Return the Gamma prior with mean `rate` whose 5th and 95th percentiles have the ratio low : high.

        Without bounds, the prior has the weight of half a failure.
        """
        if rate <= 0:
            raise ValueError(f"the failure rate must be positive, got {rate:g} per second")
        if not 0 < low < high:
            return cls(0.5, 0.5 / rate)
        from scipy.optimize import brentq
        from scipy.special import gammaincinv

        target_ratio = high / low

        def ratio_error(shape: float) -> float:
            return float(gammaincinv(shape, 0.95) / gammaincinv(shape, 0.05)) - target_ratio

        min_shape = 0.2
        max_shape = 1e5
        if ratio_error(min_shape) <= 0:
            shape = min_shape
        elif ratio_error(max_shape) >= 0:
            shape = max_shape
        else:
            shape = float(brentq(ratio_error, min_shape, max_shape))
        return cls(shape, shape / rate)

    def estimate_posterior(self, failures: int, exposure: float) -> Estimate:
        """Return the posterior mean and interval of the rate after `failures` in `exposure` seconds.

        Notes
        -----
        The posterior is Gamma(a + n, b + T), assuming a Poisson process of constant rate. It is biased if the
        period was selected because it contains a failure.
        """
        if failures < 0 or exposure < 0:
            raise ValueError(
                f"failure count and duration must be non-negative, got {failures} in {exposure:g} s"
            )
        from scipy.special import gammaincinv

        shape = self.failures + failures
        scale = 1 / (self.exposure + exposure)
        tail = (1 - CONFIDENCE) / 2
        low, high = (float(gammaincinv(shape, q)) * scale for q in (tail, 1 - tail))
        return Estimate(low, shape * scale, high, CONFIDENCE, "Gamma posterior")

    def is_informative(self, exposure: float) -> bool:
        """Return whether an exposure is long enough to update this prior."""
        return exposure >= MIN_EXPOSURE_RATIO * self.exposure
