"""Parse and format values with units, such as ``250ms``, ``1Gbps`` and ``4TiB``.

The base units are seconds, bits per second and bytes.
"""

import math
import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Literal

Dimension = Literal["duration", "rate", "size", "share", "frequency"]

_DURATION_UNITS = {
    "ns": 1e-9,
    "us": 1e-6,
    "µs": 1e-6,
    "ms": 1e-3,
    "s": 1.0,
    "m": 60.0,
    "min": 60.0,
    "h": 3600.0,
    "d": 86400.0,
    "w": 604800.0,
    "mo": 2629800.0,
    "y": 31557600.0,
}
_RATE_UNITS = {"bps": 1.0, "kbps": 1e3, "Mbps": 1e6, "Gbps": 1e9, "Tbps": 1e12}
_SIZE_UNITS = {
    "B": 1.0,
    "kB": 1e3,
    "KB": 1e3,
    "MB": 1e6,
    "GB": 1e9,
    "TB": 1e12,
    "PB": 1e15,
    "KiB": 2.0**10,
    "MiB": 2.0**20,
    "GiB": 2.0**30,
    "TiB": 2.0**40,
    "PiB": 2.0**50,
}
_SHARE_UNITS = {"%": 0.01, "": 1.0}
_FREQUENCY_UNITS = {f"/{unit}": 1.0 / seconds for unit, seconds in _DURATION_UNITS.items()}

UNITS: dict[str, dict[str, float]] = {
    "duration": _DURATION_UNITS,
    "rate": _RATE_UNITS,
    "size": _SIZE_UNITS,
    "share": _SHARE_UNITS,
    "frequency": _FREQUENCY_UNITS,
}
EXAMPLES = {
    "duration": "250ms, 5m, 4h",
    "rate": "100Mbps, 1Gbps",
    "size": "512MiB, 4TiB",
    "share": "2%, 0.02",
    "frequency": "0.1/y, 2/d",
}
_NUMBER_WITH_UNIT_PATTERN = re.compile(
    r"\s*([+-]?(?:\d+(?:[_,]\d{3})*(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?)\s*([^\d\s].*)?\s*"
)
_COMPOUND_DURATION_PATTERN = re.compile(r"(?:\d+(?:\.\d+)?(?:h|min|m|ms|s|d)){2,}", re.ASCII)
GO_UNITS = {unit: _DURATION_UNITS[unit] for unit in ("ns", "us", "µs", "ms", "s", "m", "h")} | {"μs": 1e-6}
DURATION_TERM = re.compile(r"(\d+(?:\.\d*)?|\.\d+)([a-zµμ]+)", re.ASCII)
_QUANTITY_MULTIPLIERS = {
    suffix: Decimal(1000) ** power
    for power, suffix in enumerate(("n", "u", "m", "", "k", "M", "G", "T", "P", "E"), start=-3)
}
_QUANTITY_MULTIPLIERS |= {f"{letter}i": Decimal(1024) ** power for power, letter in enumerate("KMGTPE", 1)}
_QUANTITY_PATTERN = re.compile(
    r"([+-]?(?:\d{1,99}(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d{1,2}$)?)([a-zA-Z]*)", re.ASCII
)


class UnitError(ValueError):
    """A value whose unit is missing, unknown or of another dimension."""


def parse_with_unit(text: str | int | float, dimension: Dimension) -> float:
    """Parse a value to seconds, bits per second, bytes, a fraction, or events per second.

    Parameters
    ----------
    text
        ``"250ms"``, ``"1h30m"`` (durations may be compound), ``"1Gbps"``, ``"4TiB"``, ``"2%"``.
        A bare number is accepted only where it cannot be misread: a share, and zero.
    dimension
        What kind of quantity is expected.

    Raises
    ------
    UnitError
        The text is not a number with a unit of that dimension. The message lists valid units.

    Examples
    --------
    >>> parse_with_unit("250ms", "duration")
    0.25
    >>> parse_with_unit("1h30m", "duration")
    5400.0
    >>> parse_with_unit("4TiB", "size")
    4398046511104.0
    """
    if isinstance(text, bool):
        raise UnitError(f"{text!r} is not a {dimension}; write for example {EXAMPLES[dimension]}")
    if isinstance(text, (int, float)):
        if dimension == "share" or text == 0:
            return _require_finite(float(text), text)
        raise UnitError(_describe_missing_unit(text, dimension))
    if dimension == "duration" and _COMPOUND_DURATION_PATTERN.fullmatch(text.strip()):
        return sum_duration(text.strip(), _DURATION_UNITS) or 0.0
    match = _NUMBER_WITH_UNIT_PATTERN.fullmatch(text)
    if not match:
        raise UnitError(f"{text!r} is not a {dimension}; write for example {EXAMPLES[dimension]}")
    number = float(match[1].replace("_", "").replace(",", ""))
    unit = (match[2] or "").strip()
    table = UNITS[dimension]
    if unit in table:
        return _require_finite(number * table[unit], text)
    if not unit:
        if number == 0:
            return 0.0
        raise UnitError(_describe_missing_unit(text, dimension))
    actual_dimension = next((name for name, units in UNITS.items() if unit in units), None)
    if actual_dimension:
        raise UnitError(
            f"{text!r} is a {actual_dimension}; expected a {dimension}, for example {EXAMPLES[dimension]}"
        )
    case_variants = [name for name in table if name.lower() == unit.lower()]
    hint = f"did you mean {case_variants[0]!r}? " if case_variants else ""
    raise UnitError(
        f"unknown unit {unit!r} in {text!r}; {hint}units of a {dimension}: {', '.join(filter(None, table))}"
    )


def _describe_missing_unit(number: str | float, dimension: Dimension) -> str:
    example = f"{str(number).strip()}/y" if dimension == "frequency" else EXAMPLES[dimension]
    return f"{number!r} has no unit; write for example {example}"


def _require_finite(value: float, text: object) -> float:
    if not math.isfinite(value):
        raise UnitError(f"{text!r} is not a finite number")
    return value


def parse_kubernetes_quantity(value: object) -> float | None:
    """Parse a Kubernetes quantity (``500m``, ``16Gi``, ``1e3``); return None if it is invalid."""
    match = _QUANTITY_PATTERN.fullmatch(str(value))
    if match is None:
        return None
    number, suffix = match.groups()
    if suffix not in _QUANTITY_MULTIPLIERS:
        return None
    # Decimal arithmetic makes equal quantities (700m, 0.7) equal floats.
    return float(Decimal(number) * _QUANTITY_MULTIPLIERS[suffix])


def parse_go_duration(text: str) -> float | None:
    """Parse a duration to seconds as Go's ``time.ParseDuration`` does; return None if it is invalid."""
    unsigned = text[1:] if text.startswith(("+", "-")) else text
    seconds = 0.0 if unsigned == "0" else sum_duration(unsigned, GO_UNITS)
    if seconds is None or seconds > 2**63 / 1e9:  # Go stores a duration as int64 nanoseconds.
        return None
    return -seconds if text.startswith("-") else seconds


def sum_duration(text: str, units: Mapping[str, float]) -> float | None:
    """Add up the terms of an unsigned duration (``1m8.5s``); return None if it is invalid."""
    total = 0.0
    position = 0
    while position < len(text):
        term = DURATION_TERM.match(text, position)
        if term is None:
            return None
        number, unit = term.groups()
        if unit not in units:
            return None
        total += float(number) * units[unit]
        position = term.end()
    return total if position else None


def humanize_duration(seconds: float) -> str:
    """Format seconds for display: ``1.3 s``, ``4 min 10 s``, ``2.5 h``, ``3.1 d``."""
    magnitude = abs(seconds)
    if magnitude == 0:
        return "0 s"
    if magnitude < 1e-3:
        return f"{seconds * 1e6:.3g} µs"
    if magnitude < 1:
        return f"{seconds * 1e3:.3g} ms"
    if magnitude < 60:
        return f"{seconds:.3g} s"
    if magnitude < 3600:
        minutes, rest = divmod(round(magnitude), 60)
        sign = "-" if seconds < 0 else ""
        return f"{sign}{minutes} min" + (f" {rest} s" if rest else "")
    if magnitude < 2 * 86400:
        return f"{seconds / 3600:.3g} h"
    if magnitude < 999 * 86400:
        return f"{seconds / 86400:.3g} d"
    return f"{seconds / UNITS['duration']['y']:,.1f} y"


def humanize_bytes(size_bytes: float) -> str:
    """Format bytes in binary units: ``3.6 TiB``."""
    value = float(size_bytes)
    for unit in ("B", "KiB", "MiB", "GiB", "TiB"):
        if abs(value) < 1024:
            return f"{value:.4g} {unit}"
        value /= 1024
    return f"{value:.4g} PiB"


def is_decimal_size(size_bytes: float) -> bool:
    """Return whether a size was typed in GB, TB or PB, as the makers of disks state it."""
    return size_bytes >= 1e9 and round(size_bytes, 0) % 1e6 == 0


def humanize_size(size_bytes: float, like: float = 0.0) -> str:
    """Format a size as it was typed, ``7.68 TB`` or ``3 TiB``, or in the same kind of unit as the size `like`."""
    if not is_decimal_size(like or size_bytes):
        return humanize_bytes(size_bytes)
    unit = next((name for name in ("PB", "TB", "GB") if size_bytes >= _SIZE_UNITS[name]), "MB")
    return f"{size_bytes / _SIZE_UNITS[unit]:.4g} {unit}"


def humanize_bandwidth(bits_per_second: float) -> str:
    """Format a bandwidth in decimal units: ``1 Gbps``."""
    value = float(bits_per_second)
    for unit in ("bps", "kbps", "Mbps", "Gbps"):
        if abs(value) < 1000:
            return f"{value:.4g} {unit}"
        value /= 1000
    return f"{value:.4g} Tbps"
