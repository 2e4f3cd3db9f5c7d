"""The built-in functions of expressions in Open-PSA (fault tree XML) documents, with their argument counts."""

from __future__ import annotations

import math
from collections.abc import Callable
from itertools import pairwise
from typing import NamedTuple

from meshlab.availability.trees.open_psa.periodic_test import (
    unavailability_with_renewal,
    unavailability_with_repair,
)

_UNLIMITED = 10**9


class BuiltinFunction(NamedTuple):
    """A built-in function with its minimum and maximum number of arguments."""

    arity: tuple[int, int]
    evaluate: Callable[..., float]


def _require(condition: bool, message: str) -> None:
    if not condition:
        raise ValueError(message)


def _exponential(rate: float, time: float) -> float:
    _require(rate >= 0 and time >= 0, "rate and time must not be negative")
    return -math.expm1(-rate * time)


def _glm(p_demand_failure: float, rate: float, repair_rate: float, time: float) -> float:
    """Evaluate ``<GLM>`` (gamma, lambda, mu): the unavailability of a repairable component that may also fail
    on demand.
    """
    _require(
        rate > 0 and repair_rate >= 0 and time >= 0, "rates and time must be >= 0, and the failure rate > 0"
    )
    _require(0 <= p_demand_failure <= 1, "the first argument must be a probability")
    steady_state = rate / (rate + repair_rate)
    return steady_state - (steady_state - p_demand_failure) * math.exp(-(rate + repair_rate) * time)


def _weibull(scale: float, shape: float, shift: float, time: float) -> float:
    _require(scale > 0 and shape > 0, "scale and shape must be positive")
    _require(shift >= 0 and time >= 0, "times must not be negative")
    return -math.expm1(-(((time - shift) / scale) ** shape)) if time > shift else 0.0


def _periodic_test(*args: float) -> float:
    """Evaluate ``<periodic-test>``.

    Four arguments are failure rate, test interval, first test and time. Five add the repair rate in second
    place. Eleven are those of `unavailability_with_repair`.
    """
    _require(len(args) in (4, 5, 11), f"expected 4, 5 or 11 arguments, got {len(args)}")
    _require(min(args) >= 0, "rates, times and probabilities must not be negative")
    if len(args) == 4:
        rate, interval, first_test, time = args
        _require(interval > 0, "the test interval must be positive")
        return unavailability_with_renewal(rate, interval, first_test, time)
    if len(args) == 5:
        rate, repair, interval, first_test, time = args
        args = (rate, rate, repair, interval, first_test, 0, 0, 1, 1, 0, time)
    # Arguments: 3 is the test interval, 6 the test duration, and 5, 8 and 9 are probabilities.
    _require(args[3] > 0 and args[6] <= args[3], "the test interval must be > 0 and >= the test duration")
    _require(max(args[5], *args[8:10]) <= 1, "a probability must not exceed 1")
    return unavailability_with_repair(*args)


def _lognormal_mean(mean: float, spread: float, level: float | None = None) -> float:
    """Return the mean, given either (mean, error factor, confidence level) or (mu, sigma) of the logarithm."""
    if level is None:
        _require(spread > 0, "sigma must be positive")
        return math.exp(mean + spread**2 / 2)
    _require(mean > 0 and spread > 1, "the mean must be positive and the error factor above 1")
    _require(0 < level < 1, "the confidence level must be between 0 and 1")
    return mean


def _uniform_mean(low: float, high: float) -> float:
    _require(low < high, "the lower bound must be below the upper bound")
    return (low + high) / 2


def _normal_mean(mean: float, sigma: float) -> float:
    _require(sigma > 0, "sigma must be positive")
    return mean


def _gamma_mean(shape: float, scale: float) -> float:
    _require(shape > 0 and scale > 0, "shape and scale must be positive")
    return shape * scale


def _beta_mean(alpha: float, beta: float) -> float:
    _require(alpha > 0 and beta > 0, "alpha and beta must be positive")
    return alpha / (alpha + beta)


def _histogram_mean(low: float, *bins: float) -> float:
    """Return the mean, given the lowest bound followed by each bin's upper bound and weight."""
    bounds = (low, *bins[::2])
    weights = bins[1::2]
    _require(all(a < b for a, b in pairwise(bounds)), "bin boundaries must increase")
    _require(min(weights) >= 0 and sum(weights) > 0, "weights must be non-negative and not all 0")
    midpoints = [(a + b) / 2 for a, b in pairwise(bounds)]
    return math.fsum(map(math.prod, zip(midpoints, weights, strict=True))) / math.fsum(weights)


def _switch(*args: float) -> float:
    """Return the value of the first true (condition, value) pair. The last argument is the default."""
    for condition, value in zip(args[:-1:2], args[1:-1:2], strict=True):
        if condition:
            return value
    return args[-1]


def _subtract(first: float, *rest: float) -> float:
    return first - math.fsum(rest)


def _divide(first: float, *rest: float) -> float:
    for divisor in rest:
        first /= divisor
    return first


def _modulo(a: float, b: float) -> float:
    """Return the remainder of the integer parts, with the sign of `a` as in C."""
    return math.fmod(int(a), int(b))


def _unary(function: Callable[[float], float]) -> BuiltinFunction:
    return BuiltinFunction((1, 1), function)


def _binary(function: Callable[[float, float], float]) -> BuiltinFunction:
    return BuiltinFunction((2, 2), function)


def _variadic(function: Callable[..., float]) -> BuiltinFunction:
    return BuiltinFunction((1, _UNLIMITED), function)


FUNCTIONS = {
    "exponential": _binary(_exponential),
    "GLM": BuiltinFunction((4, 4), _glm),
    "Weibull": BuiltinFunction((4, 4), _weibull),
    "periodic-test": _variadic(_periodic_test),
    "uniform-deviate": _binary(_uniform_mean),
    "normal-deviate": _binary(_normal_mean),
    "lognormal-deviate": BuiltinFunction((2, 3), _lognormal_mean),
    "gamma-deviate": _binary(_gamma_mean),
    "beta-deviate": _binary(_beta_mean),
    "histogram": BuiltinFunction((3, _UNLIMITED), _histogram_mean),
    "pi": BuiltinFunction((0, 0), lambda: math.pi),
    "neg": _unary(lambda a: -a),
    "add": _variadic(lambda *args: math.fsum(args)),
    "sub": _variadic(_subtract),
    "mul": _variadic(lambda *args: math.prod(args)),
    "div": _variadic(_divide),
    "mod": _binary(_modulo),
    "pow": _binary(math.pow),
    "min": _variadic(lambda *args: min(args)),
    "max": _variadic(lambda *args: max(args)),
    "mean": _variadic(lambda *args: math.fsum(args) / len(args)),
    "not": _unary(lambda a: not a),
    "and": _variadic(lambda *args: all(args)),
    "or": _variadic(lambda *args: any(args)),
    "eq": _binary(lambda a, b: a == b),
    "df": _binary(lambda a, b: a != b),
    "lt": _binary(lambda a, b: a < b),
    "gt": _binary(lambda a, b: a > b),
    "leq": _binary(lambda a, b: a <= b),
    "geq": _binary(lambda a, b: a >= b),
    "ite": BuiltinFunction((3, 3), lambda condition, then, other: then if condition else other),
    "switch": _variadic(_switch),
} | {
    name: _unary(getattr(math, name))
    for name in (
        *("acos", "asin", "atan", "cos", "sin", "tan", "cosh", "sinh", "tanh"),
        *("exp", "log", "log10", "sqrt", "ceil", "floor"),
    )
}
FUNCTIONS["abs"] = _unary(abs)
"""Functions by element name. Random deviates evaluate to their mean, and Booleans to 1 or 0."""
