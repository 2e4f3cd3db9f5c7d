"""Argument checks shared by the public methods and the commands. Errors name the argument."""

from __future__ import annotations

import inspect
import math
import os
from annotationlib import Format
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from datetime import date, timedelta
from functools import wraps
from numbers import Integral, Real
from pathlib import Path
from typing import Any

from meshlab.base.environment.extras import require_modules, to_missing_extra_error
from meshlab.base.errors import CallError
from meshlab.base.keywords import OMITTED
from meshlab.base.messages.guesses import suggest_by_meaning
from meshlab.base.parsing.files import reject_content
from meshlab.base.units import UnitError, parse_with_unit
from meshlab.model import Component, InputError, MeshlabError, Topology, UnknownComponent
from meshlab.model.network.internet import expand_uplink_name
from meshlab.model.reference_date import parse_date_option, reject_mistyped_months, today

Duration = str | timedelta
"""A duration with its unit (``"20m"``, ``"1h30m"``, ``"24mo"``) or a `datetime.timedelta`."""
Names = str | Component | Iterable[str | Component]
"""One component or several, by name or as objects."""

_CHECKED_TYPES = frozenset(
    {"None", "str", "bool", "int", "float", "date", "Path", "Axes"}
    | {"Component", "DesignSearch", "Prometheus", "Topology", "Workload"}
)
"""Class names that annotations use. They are compared as text, because most classes are imported lazily."""


def explain_call_errors[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Make a function raise `CallError` if it fails because the arguments do not match its signature.

    The signature is examined only after a failure, so any value that works is accepted and costs nothing.
    A failed import becomes an error that names the extra to install.
    """

    @wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return function(*args, **kwargs)
        except ModuleNotFoundError as error:
            raise to_missing_extra_error(error) from None
        except (TypeError, AttributeError, ValueError) as error:
            # A traceback with only this frame means that Python refused the call itself.
            was_entered = error.__traceback__ and error.__traceback__.tb_next
            if isinstance(error, TypeError) and not was_entered:
                raise _build_call_error(function, error, kwargs) from None
            if not isinstance(error, MeshlabError) and (problem := _find_wrong_type(function, args, kwargs)):
                raise CallError.single(f"{function.__name__}()", problem) from None
            raise

    return call


def explain_method_call_errors(cls: type, *bases: type) -> None:
    """Apply `explain_call_errors` to the public methods that a class defines, or inherits from `bases`."""
    members = {name: member for owner in (*bases, cls) for name, member in vars(owner).items()}
    for name, member in members.items():
        if inspect.isfunction(member) and not (name.startswith("_") or inspect.iscoroutinefunction(member)):
            setattr(cls, name, explain_call_errors(member))


def _find_wrong_type(function: Callable[..., Any], args: Iterable[Any], kwargs: Mapping[str, Any]) -> str:
    """Describe the first argument that contradicts its annotation, if that lists only `_CHECKED_TYPES`."""
    signature = inspect.signature(function, annotation_format=Format.STRING)
    values = signature.bind(*args, **kwargs).arguments
    for name, value in values.items():
        parameter = signature.parameters[name]
        expected = str(parameter.annotation).split(" | ")
        if parameter.kind is parameter.VAR_KEYWORD or not _CHECKED_TYPES.issuperset(expected):
            continue
        items = value if parameter.kind is parameter.VAR_POSITIONAL else [value]
        for item in items:
            actual = {"None"} if item is None else {cls.__name__ for cls in type(item).__mro__}
            if isinstance(item, Real):
                actual |= {"int", "float"}
            if actual.isdisjoint(expected):
                return f"{name} must be {' or '.join(expected)}, got {type(item).__name__}"
    return ""


def _build_call_error(function: Callable[..., Any], error: TypeError, keywords: Iterable[str]) -> InputError:
    parameters = inspect.signature(function).parameters
    names = [
        name for name, parameter in parameters.items() if name != "self" and parameter.default is not OMITTED
    ]
    call = f"{function.__name__}()"
    usage = f"the arguments are {', '.join(names)}" if names else "it takes no arguments"
    takes_any_keyword = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    for keyword in keywords:
        if keyword not in parameters and not takes_any_keyword:
            suggestions = suggest_by_meaning(keyword, names)
            hint = f"did you mean {suggestions[0]!r}?" if suggestions else usage
            return CallError.single(call, f"unknown argument {keyword!r}", hint)
    if "positional arguments but" in str(error) or "positional argument but" in str(error):
        return CallError.single(call, "too many positional arguments", f"pass them by name; {usage}")
    return CallError.single(call, str(error).partition("() ")[2] or str(error), usage)


def parse_duration(argument: str, value: Duration, *, allow_zero: bool = False, hint: str = "") -> float:
    """Convert a positive duration to seconds."""
    try:
        duration_s = (
            value.total_seconds() if isinstance(value, timedelta) else parse_with_unit(str(value), "duration")
        )
    except UnitError as error:
        raise InputError.single(argument, str(error), hint) from None
    if duration_s < 0 or (duration_s == 0 and not allow_zero):
        raise InputError.single(argument, f"must be a positive duration, got {value}", hint)
    return duration_s


def parse_horizon(value: Duration) -> float:
    """Convert a planning period to seconds. ``12m`` is taken for a mistyped ``12mo``."""
    reject_mistyped_months("horizon", value)
    return parse_duration("horizon", value)


def check_budget(value: float | None) -> float | None:
    """Check an optional monthly budget. An infinite one is no budget."""
    return None if value is None or value == math.inf else check_number("budget", value)


def check_integer(argument: str, value: Any, minimum: int, maximum: int = 2**63 - 1) -> int:
    """Check an integer against its limits."""
    if isinstance(value, bool) or not isinstance(value, Integral) or int(value) < minimum:
        raise InputError.single(argument, f"must be an integer of at least {minimum}, got {value!r}")
    if int(value) > maximum:
        raise InputError.single(argument, f"must be at most {maximum:,}, got {value!r}")
    return int(value)


def check_number(argument: str, value: Any) -> float:
    """Check that a number is finite and not negative."""
    if not isinstance(value, Real) or not 0 <= float(value) < math.inf:
        raise InputError.single(argument, f"must be a finite number of at least 0, got {value!r}")
    return float(value)


def parse_objective(value: float | str | None) -> float | None:
    """Convert an optional availability objective to a fraction: 0.999, ``"99.9%"`` and 99.9 are the same.

    A number from 1 to 10 is refused, because it could count nines.
    """
    if value is None:
        return None
    hint = "write the share of a month in which the service is up, such as 0.999 or 99.9%"
    try:
        share = parse_with_unit(str(value), "share")
    except UnitError:
        raise InputError.single(
            "objective", f"expected a fraction or a percentage, got {value!r}", hint
        ) from None
    if share >= 10 and "%" not in str(value):
        share /= 100
    share = round(share, 12)
    if not 0 < share < 1:
        raise InputError.single("objective", f"must be above 0 and below 1 (100 %), got {value!r}", hint)
    return share


def check_sampling(samples: int, seed: int) -> tuple[int, int]:
    """Check and return a Monte Carlo sample count and seed."""
    return check_integer("samples", samples, 100, 10_000_000), check_integer("seed", seed, 0)


def check_path(argument: str, value: Any) -> Path:
    """Check a file name, and expand a leading ``~/``."""
    if not isinstance(value, (str, os.PathLike)):
        raise InputError.single(argument, f"must be a file name or a Path, got {type(value).__name__}")
    if "\0" in str(value):
        raise InputError.single(argument, "a file name cannot contain a NUL character")
    reject_content(value, argument)
    return Path(value).expanduser() if str(value).startswith("~/") else Path(value)


def parse_date(value: date | str | None) -> date:
    """Convert the `on` argument to a date; the default is today."""
    if isinstance(value, date) and isinstance(value.year, int):  # pandas' NaT is a date without a year
        return date(value.year, value.month, value.day)
    return parse_date_option("on", str(value or "")) or today()


def resolve_names(topology: Topology, *components: Names, others: Collection[str] = ()) -> tuple[str, ...]:
    """Flatten components to their names, each once. A name that is neither in the topology nor in `others` raises."""
    flattened: list[object] = []
    for item in components:
        flattened += list(item) if isinstance(item, Iterable) and not isinstance(item, str) else [item]
    names = [name for item in flattened for name in expand_uplink_name(topology, get_name(item))]
    for name in names:
        if name not in topology and name not in others:
            raise UnknownComponent(name, [*(component.name for component in topology), *others])
    return tuple(dict.fromkeys(names))


def get_name(value: object) -> str:
    """Return a component's name. Any other value becomes text, which a lookup then reports as unknown."""
    if isinstance(value, (list, tuple)):
        return ", ".join(map(get_name, value))
    return str(getattr(value, "name", value))


def check_mapping(argument: str, value: Any, example: str) -> Mapping[str, Any]:
    """Check an optional dict argument."""
    if value is not None and not isinstance(value, Mapping):
        raise InputError.single(argument, f"must be a dict such as {example}, got {type(value).__name__}")
    return value or {}


@contextmanager
def explain_missing_extras() -> Iterator[None]:
    """Turn a failed import into an error that names the extra to install."""
    try:
        yield
    except ModuleNotFoundError as error:
        raise to_missing_extra_error(error) from None


def require_widgets() -> None:
    """Name the missing extra now, rather than when the widget is displayed."""
    require_modules("ipywidgets", "anywidget")


def as_list(value: Any) -> list[Any]:
    """Return the values of an argument that takes one value or several."""
    return list(value) if isinstance(value, Iterable) and not isinstance(value, (str, Mapping)) else [value]
