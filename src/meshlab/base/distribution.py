"""Probability distributions for spec values, and estimates with confidence intervals."""

from __future__ import annotations

import math
from dataclasses import dataclass
from statistics import NormalDist
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

DistributionKind = Literal["constant", "uniform", "lognormal", "exponential", "triangular", "gamma"]
_STANDARD_NORMAL = NormalDist()


@dataclass(frozen=True)
class Distribution:
    """The probability distribution of a non-negative quantity, in that quantity's unit.

    ============= ===================== =========================================
    kind          a, b, c               meaning
    ============= ===================== =========================================
    constant      a                     always a
    uniform       a, b                  equally likely between a and b
    lognormal     a, b                  median a, sigma b of the logarithm
    exponential   a                     mean a
    triangular    a, b, c               least a, most likely b, greatest c
    gamma         a, b                  mean a, shape b (variance a^2 / b)
    ============= ===================== =========================================

    ``source`` cites the document, measurement or estimate behind the numbers.
    """

    kind: DistributionKind
    a: float
    b: float = 0.0
    c: float = 0.0
    source: str = ""

    def __post_init__(self) -> None:
        if (
            self.a < 0
            or (self.kind == "uniform" and self.b < self.a)
            or (self.kind == "lognormal" and self.b < 0)
            or (self.kind == "gamma" and self.b <= 0)
        ):
            raise ValueError(f"distribution parameters must be non-negative and in range, got {self}")
        if self.kind == "triangular" and not self.a <= self.b <= self.c:
            raise ValueError(f"a triangular distribution needs low <= mode <= high: {self}")

    @classmethod
    def constant(cls, value: float, source: str = "") -> Distribution:
        return cls("constant", value, source=source)

    @classmethod
    def lognormal(cls, median: float, sigma: float, source: str = "") -> Distribution:
        return cls("lognormal", median, sigma, source=source)

    @classmethod
    def uniform(cls, low: float, high: float, source: str = "") -> Distribution:
        return cls("uniform", low, high, source=source)

    @classmethod
    def exponential(cls, mean: float, source: str = "") -> Distribution:
        return cls("exponential", mean, source=source)

    @classmethod
    def triangular(cls, low: float, mode: float, high: float, source: str = "") -> Distribution:
        return cls("triangular", low, mode, high, source=source)

    @classmethod
    def gamma(cls, mean: float, shape: float, source: str = "") -> Distribution:
        return cls("gamma", mean, shape, source=source)

    @property
    def mean(self) -> float:
        match self.kind:
            case "uniform":
                return (self.a + self.b) / 2
            case "lognormal":
                return self.a * math.exp(self.b**2 / 2)
            case "triangular":
                return (self.a + self.b + self.c) / 3
            case _:
                return self.a

    @property
    def variation(self) -> float:
        """The variance divided by the square of the mean."""
        a, b, c = self.a, self.b, self.c
        match self.kind:
            case "lognormal":
                return math.expm1(b**2)
            case "exponential":
                return 1.0
            case "gamma":
                return 1 / b
            case "uniform" if self.mean:
                return (b - a) ** 2 / 12 / self.mean**2
            case "triangular" if self.mean:
                return (a**2 + b**2 + c**2 - a * b - a * c - b * c) / 18 / self.mean**2
            case _:
                return 0.0

    def quantile(self, p: float) -> float:
        """Return the p-quantile (0 <= p < 1)."""
        match self.kind:
            case "uniform":
                return self.a + p * (self.b - self.a)
            case "lognormal":
                if 0 < p < 1 and self.a > 0:
                    return self.a * math.exp(self.b * _STANDARD_NORMAL.inv_cdf(p))
                return 0.0 if p <= 0 else self.a
            case "exponential":
                return -self.a * math.log1p(-p)
            case "triangular":
                return self._triangular_quantile(p)
            case "gamma":
                from scipy.special import gammaincinv

                return self.a / self.b * float(gammaincinv(self.b, p))
            case _:
                return self.a

    def _triangular_quantile(self, p: float) -> float:
        width = self.c - self.a
        if width == 0:
            return self.a
        cdf_at_mode = (self.b - self.a) / width
        if p < cdf_at_mode:
            return self.a + math.sqrt(p * width * (self.b - self.a))
        return self.c - math.sqrt((1 - p) * width * (self.c - self.b))

    def sample(self, rng: np.random.Generator, size: int | None = None) -> float | NDArray[np.float64]:
        """Draw one float, or an array of `size` values, using `rng`."""
        match self.kind:
            case "uniform":
                # The same values as `rng.uniform`, which takes several times as long for a single one.
                return self.a + (self.b - self.a) * rng.random(size)
            case "lognormal":
                import numpy

                return self.a * numpy.exp(self.b * rng.standard_normal(size))
            case "exponential":
                return rng.exponential(self.a, size)
            case "gamma":
                return rng.gamma(self.b, self.a / self.b, size)
            case "triangular" if self.c > self.a:
                return rng.triangular(self.a, self.b, self.c, size)
            case _:
                return _sample_constant(self.a, size)

    def scaled(self, factor: float) -> Distribution:
        """Return the distribution multiplied by `factor`."""
        if self.kind in ("lognormal", "gamma"):
            return Distribution(self.kind, self.a * factor, self.b, source=self.source)
        return Distribution(self.kind, self.a * factor, self.b * factor, self.c * factor, source=self.source)


def _sample_constant(value: float, size: int | None) -> float | NDArray[np.float64]:
    if size is None:
        return value
    import numpy

    return numpy.full(size, value)


@dataclass(frozen=True)
class Estimate:
    """A value with its central `confidence` interval, `low` to `high`, and the `method` used to compute it."""

    low: float
    mid: float
    high: float
    confidence: float = 0.9
    method: str = ""

    @classmethod
    def from_samples(
        cls, samples: NDArray[np.float64] | list[float], confidence: float = 0.9, method: str = "sampled"
    ) -> Estimate:
        import numpy

        tail = (1 - confidence) / 2
        low, mid, high = numpy.quantile(numpy.asarray(samples, dtype=float), [tail, 0.5, 1 - tail])
        return cls(float(low), float(mid), float(high), confidence, method)

    def __str__(self) -> str:
        return f"{self.mid:.4g} ({self.low:.4g} to {self.high:.4g})"
