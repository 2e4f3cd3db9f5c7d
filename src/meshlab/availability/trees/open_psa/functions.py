"""The built-in functions of Open-PSA expressions, with their arities."""

from __future__ import annotations

import math
from collections.abc import Callable
from itertools import pairwise
from typing import NamedTuple

from meshlab.availability.trees.open_psa.periodic_test import renewed_by_tests, repaired_after_tests

_MANY = 10**9


class Function(NamedTuple):
    """A built-in function with its minimum and maximum number of arguments."""

    takes: tuple[int, int]
    of: Callable[..., float]


def _needs(holds: bool, what: str) -> None:
    if not holds:
        raise ValueError(what)


def _exponential(rate: float, time: float) -> float:
    _needs(rate >= 0 and time >= 0, "rate and time must not be negative")
    return -math.expm1(-rate * time)


def _glm(on_demand: float, rate: float, repair: float, time: float) -> float:
    """Return the unavailability of a two-state Markov chain that may also fail on demand."""
    _needs(rate > 0 and repair >= 0 and time >= 0, "rates and time must be >= 0, and the failure rate > 0")
    _needs(0 <= on_demand <= 1, "the first argument must be a probability")
    limit = rate / (rate + repair)
    return limit - (limit - on_demand) * math.exp(-(rate + repair) * time)


def _weibull(scale: float, shape: float, begins: float, time: float) -> float:
    _needs(scale > 0 and shape > 0, "scale and shape must be positive")
    _needs(begins >= 0 and time >= 0, "times must not be negative")
    return -math.expm1(-(((time - begins) / scale) ** shape)) if time > begins else 0.0


def _periodic_test(*args: float) -> float:
    """Evaluate ``<periodic-test>``.

    Four arguments are failure rate, test interval, first test and time. Five add the repair rate in second
    place. Eleven are those of `unavailability_with_repair`.
    """
    _needs(len(args) in (4, 5, 11), f"expected 4, 5 or 11 arguments, got {len(args)}")
    _needs(min(args) >= 0, "rates, times and probabilities must not be negative")
    if len(args) == 4:
        rate, interval, first_test, time = args
        _needs(interval > 0, "the test interval must be positive")
        return renewed_by_tests(rate, interval, first_test, time)
    if len(args) == 5:
        rate, repair, interval, first_test, time = args
        args = (rate, rate, repair, interval, first_test, 0, 0, 1, 1, 0, time)
    _needs(args[3] > 0 and args[6] <= args[3], "the test interval must be > 0 and >= the test duration")
    _needs(max(args[5], *args[8:10]) <= 1, "a probability must not exceed 1")
    return repaired_after_tests(*args)


def _lognormal(mean: float, second: float, level: float | None = None) -> float:
    """Return the mean, given either (mean, error factor, confidence level) or (mu, sigma) of the logarithm."""
    if level is None:
        _needs(second > 0, "sigma must be positive")
        return math.exp(mean + second**2 / 2)
    _needs(mean > 0 and second > 1, "the mean must be positive and the error factor above 1")
    _needs(0 < level < 1, "the confidence level must be between 0 and 1")
    return mean


def _uniform(low: float, high: float) -> float:
    _needs(low < high, "the lower bound must be below the upper bound")
    return (low + high) / 2


def _normal(mean: float, sigma: float) -> float:
    _needs(sigma > 0, "sigma must be positive")
    return mean


def _gamma(shape: float, scale: float) -> float:
    _needs(shape > 0 and scale > 0, "shape and scale must be positive")
    return shape * scale


def _beta(alpha: float, beta: float) -> float:
    _needs(alpha > 0 and beta > 0, "alpha and beta must be positive")
    return alpha / (alpha + beta)


def _histogram(low: float, *bins: float) -> float:
    """Return the mean, given the lowest bound followed by each bin's upper bound and weight."""
    bounds = (low, *bins[::2])
    weights = bins[1::2]
    _needs(all(a < b for a, b in pairwise(bounds)), "bin boundaries must increase")
    _needs(min(weights) >= 0 and sum(weights) > 0, "weights must be non-negative and not all 0")
    midpoints = [(a + b) / 2 for a, b in pairwise(bounds)]
    return math.fsum(map(math.prod, zip(midpoints, weights, strict=True))) / math.fsum(weights)


def _switch(*args: float) -> float:
    """Return the value of the first true (condition, value) pair. The last argument is the default."""
    for condition, value in zip(args[:-1:2], args[1:-1:2], strict=True):
        if condition:
            return value
    return args[-1]


def _difference(first: float, *rest: float) -> float:
    return first - math.fsum(rest)


def _quotient(first: float, *rest: float) -> float:
    for divisor in rest:
        first /= divisor
    return first


def _modulo(a: float, b: float) -> float:
    """Return the remainder of the integer parts, with the sign of `a` as in C."""
    return math.fmod(int(a), int(b))


def _one(of: Callable[[float], float]) -> Function:
    return Function((1, 1), of)


def _two(of: Callable[[float, float], float]) -> Function:
    return Function((2, 2), of)


def _some(of: Callable[..., float]) -> Function:
    return Function((1, _MANY), of)


FUNCTIONS = {
    "exponential": _two(_exponential),
    "GLM": Function((4, 4), _glm),
    "Weibull": Function((4, 4), _weibull),
    "periodic-test": _some(_periodic_test),
    "uniform-deviate": _two(_uniform),
    "normal-deviate": _two(_normal),
    "lognormal-deviate": Function((2, 3), _lognormal),
    "gamma-deviate": _two(_gamma),
    "beta-deviate": _two(_beta),
    "histogram": Function((3, _MANY), _histogram),
    "pi": Function((0, 0), lambda: math.pi),
    "neg": _one(lambda a: -a),
    "add": _some(lambda *args: math.fsum(args)),
    "sub": _some(_difference),
    "mul": _some(lambda *args: math.prod(args)),
    "div": _some(_quotient),
    "mod": _two(_modulo),
    "pow": _two(math.pow),
    "min": _some(lambda *args: min(args)),
    "max": _some(lambda *args: max(args)),
    "mean": _some(lambda *args: math.fsum(args) / len(args)),
    "not": _one(lambda a: not a),
    "and": _some(lambda *args: all(args)),
    "or": _some(lambda *args: any(args)),
    "eq": _two(lambda a, b: a == b),
    "df": _two(lambda a, b: a != b),
    "lt": _two(lambda a, b: a < b),
    "gt": _two(lambda a, b: a > b),
    "leq": _two(lambda a, b: a <= b),
    "geq": _two(lambda a, b: a >= b),
    "ite": Function((3, 3), lambda condition, then, other: then if condition else other),
    "switch": _some(_switch),
} | {
    name: _one(getattr(math, name))
    for name in (
        *("acos", "asin", "atan", "cos", "sin", "tan", "cosh", "sinh", "tanh"),
        *("exp", "log", "log10", "sqrt", "ceil", "floor"),
    )
}
FUNCTIONS["abs"] = _one(abs)
"""Functions by element name. Random deviates evaluate to their mean, and Booleans to 1 or 0."""
