"""Convert Python arguments, including the values that meshlab returns, to the plain data of a spec."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator, KeysView, Mapping, ValuesView
from dataclasses import is_dataclass, replace
from datetime import date, timedelta
from typing import Any

from meshlab.base.units import UNITS, UnitError, parse_with_unit
from meshlab.model import Component, Distribution
from meshlab.model.components import Reliability, Zone
from meshlab.model.platform.profiles import PlatformProfile
from meshlab.model.spec.writing.write import dump_fields, dump_profile, dump_reliability, dump_value

_FREE_FORM_MAPPINGS = (
    "labels",
    "node-selector",
    "selector",
    "extended-resources",
    "images",
    "inferred-from",
    "replica-names",
    "assumed",
    "renamed",
    "args",
    "consensus-args",
)
"""Mappings whose keys are the user's text, in which an underscore is not a dash."""
_OPTIONAL_NAMES = ("zone", "host", "group", "discovery", "within", "role")
"""Keys that a spec omits where a component has an empty string."""
_UNKNOWN_IF_ZERO = ("cores", "memory", "storage", "network-rate", "bandwidth", "endurance")
"""Keys that a spec omits where a component has 0."""
_BASE_UNITS = {"size": "B", "rate": "bps", "frequency": "/s", "duration": "s"}
_PLAUSIBLE_RANGES = {
    "size": (2.0**20, math.inf),
    "rate": (1e6, math.inf),
    "frequency": (0.0, 1e-4),
    "duration": (0.0, math.inf),
}
"""The numbers that are taken to be in base units. Others, such as ``memory=64`` or ``fails=0.1``, lack their unit."""
_MAX_BARE_LATENCY_S = 1.0
_MAX_BARE_NUMBER = 2.0**81


def to_yaml_value(value: Any, current: object = None) -> Any:
    """Convert a Python value to what YAML holds: dashed keys, lists, names, and quantities with units.

    If `value` holds new fields for `current`, a number that `current` already has is always accepted.
    """
    if isinstance(value, Component):
        return value.name
    if isinstance(value, timedelta):
        return f"{value.total_seconds()}s"
    if isinstance(value, date | os.PathLike):
        return str(value)
    if isinstance(value, Distribution):
        return dump_value("", value)
    if isinstance(value, PlatformProfile):
        return dump_profile(value)
    if is_dataclass(value) and type(value).__module__.startswith("meshlab.model."):
        return dump_fields(value)
    if isinstance(value, Mapping):
        return _convert_fields(value, current)
    if hasattr(type(value), "tolist"):
        return to_yaml_value(value.tolist())
    if isinstance(value, set | frozenset):
        return sorted(map(to_yaml_value, value), key=str)
    if isinstance(value, list | tuple | range | Iterator | KeysView | ValuesView):
        return [to_yaml_value(item) for item in value]
    return value


def keep_spreads(fields: Mapping[str, Any], current: Component | None) -> dict[str, Any]:
    """Return the fields with each new median replaced by the current distribution, scaled to that median.

    ``fails`` together with a plain ``repair`` replaces the reliability, so the old spread of ``repair`` is not kept.
    """
    distributions = {key: getattr(current, key, None) for key in ("latency", "boot", "service_time")}
    is_new_reliability = "fails" in fields and not isinstance(fields.get("repair"), Mapping)
    if current and current.reliability and not is_new_reliability:
        distributions["repair"] = current.reliability.repair
    return {key: _move_median(key, value, distributions.get(key)) for key, value in fields.items()}


def _move_median(key: str, value: Any, current: Distribution | None) -> Any:
    if current is None or isinstance(value, Distribution):
        return value
    median = value["median"] if isinstance(value, Mapping) and set(value) == {"median"} else value
    text = _convert_field(key, median, None)
    try:
        median_s = parse_with_unit(text, "duration") if isinstance(text, str) else 0.0
    except UnitError:  # the spec's checks report it
        return median
    if median_s <= 0 or current.kind == "constant" or not current.quantile(0.5):
        return median
    if current.kind == "lognormal":
        return {"median": text, "sigma": current.b}
    return replace(current.scaled(median_s / current.quantile(0.5)), source="")


def _convert_fields(fields: Mapping[Any, Any], current: object) -> dict[str, Any]:
    entry: dict[str, Any] = {}
    for name, value in fields.items():
        key = str(name).replace("_", "-")
        if key == "reliability" and isinstance(value, Reliability | None):
            entry = {"fails": None, **dump_reliability(value), **entry}
            if source := value.source if value else "":
                entry.setdefault("source", source)
        else:
            entry[key] = _convert_field(key, value, getattr(current, key.replace("-", "_"), None))
    return entry


def _convert_field(key: str, value: Any, current_value: object) -> Any:
    if key == "max-requests-per-second" and isinstance(value, float) and not (value or current_value):
        return None  # read from a workload without a limit; a spec refuses 0
    if key in _FREE_FORM_MAPPINGS and (isinstance(value, Mapping) or _is_pairs(value)):
        return dict(value) or None
    if key == "patches" and isinstance(value, list | tuple):  # their keys are those of Talos
        return dump_value(key, tuple(str(p) if isinstance(p, os.PathLike) else p for p in value))
    if key == "zones" and isinstance(value, list | tuple):
        return [_convert_zone(zone) for zone in value]
    plain_value = to_yaml_value(value)
    if key == "fails-between" and isinstance(plain_value, list):
        return [_add_unit("fails", rate, None) for rate in plain_value]
    if key in _OPTIONAL_NAMES and isinstance(value, str) and not value:
        return None
    is_zero = isinstance(value, int | float) and value == 0
    # A component holds 0.0 for an unknown size. A new integer 0 is the user's own value.
    if key in _UNKNOWN_IF_ZERO and is_zero and (isinstance(value, float) or current_value == 0):
        return None
    return _add_unit(key, plain_value, current_value)


def _is_pairs(value: Any) -> bool:
    return isinstance(value, list | tuple) and all(
        isinstance(pair, tuple) and len(pair) == 2 and isinstance(pair[0], str) for pair in value
    )


def _convert_zone(zone: Any) -> Any:
    if isinstance(zone, Zone):
        return {key: value for key, value in dump_fields(zone).items() if key != "site"}
    return {"name": zone} if isinstance(zone, str) else to_yaml_value(zone)


def _add_unit(key: str, value: Any, current_value: object) -> Any:
    """Return a number in base units as text with its unit. Anything else is left for the spec's checks."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 < value < _MAX_BARE_NUMBER:
        return value
    dimension = _find_dimension(key)
    if dimension is None:
        return value
    low, high = _PLAUSIBLE_RANGES[dimension]
    if key == "latency":
        high = _MAX_BARE_LATENCY_S
    is_plausible = low <= value < high
    if dimension == "duration" and isinstance(value, int):  # meshlab returns seconds as floats
        is_plausible = False
    if not is_plausible and value != current_value:
        return value
    return f"{value!r}{_BASE_UNITS[dimension]}"


def _find_dimension(key: str) -> str | None:
    """Return the dimension of a spec key, from the unit that the spec writer gives it."""
    if key == "fails":
        return "frequency"
    try:
        text = dump_value(key.replace("-", "_"), 1.0)
    except TypeError, AttributeError:  # the key does not take a number
        return None
    unit = str(text)[1:]  # what follows the 1
    return next((dimension for dimension in _BASE_UNITS if unit in UNITS[dimension]), None)
