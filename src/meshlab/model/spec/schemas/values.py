"""Pydantic field types for quantities, distributions, addresses and ports, each with its JSON Schema."""

import ipaddress
import math
from collections.abc import Callable
from statistics import NormalDist
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, WithJsonSchema

from meshlab.base.distribution import Distribution
from meshlab.base.units import EXAMPLES, Dimension, UnitError, parse_with_unit

_MAX_VALUES: dict[Dimension, tuple[float, str]] = {
    "duration": (10_000 * 31_557_600.0, "10,000 years"),
    "rate": (1e18, "1 exabit per second"),
    "size": (2.0**80, "1 YiB"),
    "share": (1.0, "100%"),
    "frequency": (1e6, "one million per second"),
}


def _check_range(parsed: float, value: Any, dimension: Dimension) -> float:
    """Return `parsed`, or raise `UnitError` if it is negative or implausibly large."""
    if parsed < 0:
        raise UnitError(f"a {dimension} cannot be negative: {value!r}")
    maximum, maximum_text = _MAX_VALUES[dimension]
    if parsed > maximum:
        raise UnitError(f"a {dimension} cannot exceed {maximum_text}: {value!r}")
    return parsed


def make_annotations(
    convert: Callable[[Any], Any], description: str, *types: str
) -> tuple[BeforeValidator, WithJsonSchema]:
    """Return the metadata of an `Annotated` type: its parser, and its JSON schema with these JSON `types`."""
    return BeforeValidator(convert), WithJsonSchema({"type": list(types), "description": description})


def wrap_in_list(value: Any) -> Any:
    return [value] if isinstance(value, str) else value


def _make_quantity_annotations(dimension: Dimension) -> tuple[BeforeValidator, WithJsonSchema]:
    def convert(value: Any) -> float:
        if not isinstance(value, (str, int, float)):
            raise UnitError(f"expected a {dimension}, for example {EXAMPLES[dimension]}")
        # Kubernetes writes 512Mi for 512MiB.
        has_binary_suffix = dimension == "size" and str(value).endswith(("Ki", "Mi", "Gi", "Ti", "Pi"))
        return _check_range(
            parse_with_unit(f"{value}B" if has_binary_suffix else value, dimension), value, dimension
        )

    return make_annotations(convert, f"a {dimension}, for example {EXAMPLES[dimension]}", "string", "number")


Duration = Annotated[float, *_make_quantity_annotations("duration")]
Rate = Annotated[float, *_make_quantity_annotations("rate")]
Size = Annotated[float, *_make_quantity_annotations("size")]
Share = Annotated[float, *_make_quantity_annotations("share")]
Frequency = Annotated[float, *_make_quantity_annotations("frequency")]
Usd = Annotated[float, Field(ge=0, le=1e9)]

_DISTRIBUTIONS_BY_KEYS = {
    frozenset({"median", "sigma"}): "lognormal",
    frozenset({"median", "p99"}): "lognormal",
    frozenset({"mean"}): "exponential",
    frozenset({"low", "high"}): "uniform",
    frozenset({"low", "mode", "high"}): "triangular",
    frozenset({"mean", "shape"}): "gamma",
}


def parse_duration_distribution(value: Any) -> Distribution:
    """Parse a constant duration, such as ``0.8ms``, or a mapping of distribution parameters.

    ``{median, sigma}`` and ``{median, p99}`` are lognormal,
    ``{mean}`` exponential, ``{low, high}`` uniform, ``{low, mode, high}``
    triangular and ``{mean, shape}`` gamma. Each may also have a ``source``.
    """
    if isinstance(value, (str, int, float)):
        return Distribution.constant(_check_range(parse_with_unit(value, "duration"), value, "duration"))
    if not isinstance(value, dict):
        raise UnitError(
            "expected a duration or a distribution, for example 12ms or {median: 0.8ms, sigma: 0.35}"
        )
    parameters = {str(key): item for key, item in value.items()}
    source = str(parameters.pop("source", ""))
    kind = _DISTRIBUTIONS_BY_KEYS.get(frozenset(parameters))
    if kind is None:
        forms = "; ".join("{" + ", ".join(sorted(form)) + "}" for form in _DISTRIBUTIONS_BY_KEYS)
        raise UnitError(
            f"unknown distribution with {', '.join(sorted(parameters)) or 'nothing'}; use one of: {forms}"
        )
    numbers = {
        k: _parse_unitless_parameter(k, v) if k in _UNITLESS_LABELS else _parse_duration_parameter(k, v)
        for k, v in parameters.items()
    }
    if "p99" in numbers:
        if numbers["p99"] < numbers["median"]:
            raise UnitError("p99 must be at least the median")
        sigma = math.log(numbers["p99"] / numbers["median"]) / NormalDist().inv_cdf(0.99)
        numbers["sigma"] = _parse_unitless_parameter("sigma", round(sigma, 4))
    try:
        match kind:
            case "lognormal":
                return Distribution.lognormal(numbers["median"], numbers["sigma"], source)
            case "exponential":
                return Distribution.exponential(numbers["mean"], source)
            case "uniform":
                return Distribution.uniform(numbers["low"], numbers["high"], source)
            case "gamma":
                return Distribution.gamma(numbers["mean"], numbers["shape"], source)
            case _:
                return Distribution.triangular(numbers["low"], numbers["mode"], numbers["high"], source)
    except ValueError:
        order = {"uniform": "low <= high", "triangular": "low <= mode <= high"}.get(
            kind, "non-negative values"
        )
        raise UnitError(f"invalid {kind} distribution; expected {order}") from None


_UNITLESS_LABELS = {"sigma": "lognormal sigma", "shape": "gamma shape"}


_UNITLESS_RANGES = {"sigma": (0.0, 5.0), "shape": (1e-3, 1e6)}
"""The allowed ranges. With a sigma of 5, the 95th percentile is already 3,700 times the median."""


def _parse_duration_parameter(key: str, value: Any) -> float:
    if not isinstance(value, (str, int, float)):
        raise UnitError(f"{key} must be a duration, for example {EXAMPLES['duration']}")
    seconds = _check_range(parse_with_unit(value, "duration"), value, "duration")
    if seconds == 0 and key in ("median", "mean"):
        raise UnitError(f"{key} must be greater than zero; for a constant zero, write 0s")
    return seconds


def _parse_unitless_parameter(key: str, value: Any) -> float:
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        low, high = _UNITLESS_RANGES[key]
        if not low <= value <= high:
            raise UnitError(f"{_UNITLESS_LABELS[key]} must be between {low:g} and {high:g}, got {value!r}")
        return float(value)
    raise UnitError(f"{_UNITLESS_LABELS[key]} must be a number without a unit, such as 0.35, got {value!r}")


_DURATION_SCHEMA = {"type": ["string", "number"], "description": "a duration, for example 12ms"}
DurationDistribution = Annotated[
    Distribution,
    BeforeValidator(parse_duration_distribution),
    WithJsonSchema(
        {
            "description": "a duration: constant (12ms), lognormal {median, sigma} or {median, p99}, "
            "exponential {mean}, uniform {low, high}, triangular {low, mode, high} or gamma {mean, shape}",
            "oneOf": [
                {"type": ["string", "number"]},
                {
                    "type": "object",
                    "properties": {
                        **dict.fromkeys(("median", "p99", "mean", "low", "mode", "high"), _DURATION_SCHEMA),
                        "sigma": {"type": "number"},
                        "shape": {"type": "number"},
                        "source": {"type": "string"},
                    },
                    "additionalProperties": False,
                },
            ],
        }
    ),
]


def _parse_address(value: Any) -> str:
    try:
        return str(ipaddress.ip_address(str(value)))
    except ValueError:
        raise UnitError(f"{value!r} is not an IP address") from None


def _parse_cidr(value: Any) -> str:
    try:
        return str(ipaddress.ip_network(str(value)))
    except ValueError as error:
        raise UnitError(f"{value!r} is not an address range in CIDR notation: {error}") from None


Address = Annotated[
    str, BeforeValidator(_parse_address), WithJsonSchema({"type": "string", "description": "an IP address"})
]
Prefix = Annotated[
    str,
    BeforeValidator(_parse_cidr),
    WithJsonSchema({"type": "string", "description": "a range like 10.20.0.0/16"}),
]


def _parse_ports(value: Any) -> tuple[int, int]:
    parts = str(value).split("-")
    if not 1 <= len(parts) <= 2 or not all(part.strip().isdigit() for part in parts):
        raise UnitError(f"{value!r} is not a port or a range of ports like 2379-2380")
    first = int(parts[0])
    last = int(parts[-1])
    if not 0 < first <= last < 65536:
        raise UnitError(f"{value!r} is not a range of ports between 1 and 65535")
    return first, last


Ports = Annotated[
    tuple[int, int], *make_annotations(_parse_ports, "a port or a range like 2379-2380", "string", "integer")
]
