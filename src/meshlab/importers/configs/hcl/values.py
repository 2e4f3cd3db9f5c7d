"""HCL values, including unknown ones, with their conversions and operators."""

from __future__ import annotations

import itertools
import math
import operator
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

LARGEST = 5_000
"""The limit on characters in a string and items in a collection. Real designs stay below it."""

_HIGHEST = 1e15


@dataclass(frozen=True)
class Unknown:
    """A value that cannot be resolved from the files. `reason` names the first missing input: ``var.region``."""

    why: str


_TOO_LARGE = Unknown("an oversized value")


HOLE = "${unknown}"


@dataclass(frozen=True)
class PartialText(Unknown):
    """A string whose exact value is unknown. `text` has the same meaning as YAML, with `HOLE` for unknown parts."""

    text: str = field(default="", repr=False)


class Fails(Unknown):
    """A definite Terraform error. Only this makes `try` move on to its next argument."""


class Id(str):
    """The id of a resource before apply. It can be passed around, but its text is meaningless."""


class Set(list[Any]):
    """A set, in Terraform's order; each item is its own key."""


class Lazy:
    """An object whose attributes are computed on first access and cannot be listed."""

    def __init__(self, work_out: Callable[[str], Any]) -> None:
        self._work_out = work_out
        self._values: dict[str, Any] = {}

    def __getitem__(self, name: str) -> Any:
        if name not in self._values:
            self._values[name] = Unknown(f"{name} (circular reference)")
            self._values[name] = self._work_out(name)
        return self._values[name]


def unknown(values: Iterable[Any]) -> Unknown | None:
    """Return the first unknown value, or None."""
    return next((value for value in values if isinstance(value, Unknown)), None)


def failure(values: Iterable[Any]) -> Fails | None:
    """Return the first error, or None. Errors propagate to the containing value."""
    return next((value for value in values if isinstance(value, Fails)), None)


def within(value: Any) -> list[Any]:
    """Return a value and all nested values. An oversized result is truncated and ends with `Unknown`."""

    def each(one: Any) -> Iterator[Any]:
        yield one
        if isinstance(one, (dict, list)):
            for inner in one.values() if isinstance(one, dict) else one:
                yield from each(inner)

    result = list(itertools.islice(each(value), LARGEST + 1))
    return result if len(result) <= LARGEST else [*result, _TOO_LARGE]


def too_large(value: Any) -> Unknown | None:
    """Return `Unknown` if a value has too many nested values, otherwise None."""
    return unknown(within(value)[LARGEST + 1 :])


def bounded(value: Any) -> Any:
    """Return the value, or `Unknown` if it is too long."""
    return _TOO_LARGE if isinstance(value, (str, list, dict)) and len(value) > LARGEST else value


def item(value: Any, key: Any) -> Any:
    """Look up a map attribute by name or a list item by index."""
    if missing := unknown((value, name := text(key))):
        return missing
    if isinstance(value, Lazy) or (isinstance(value, dict) and name in value):
        return value[name]
    if isinstance(value, list) and not re.fullmatch(r"[^\W\d][\w-]*", name):
        if isinstance(value, Set) or not re.fullmatch(r"\d{1,9}", name):
            return Unknown(name)
        if int(name) < len(value):
            return value[int(name)]
    return Fails(name)


def text(value: Any) -> Any:
    """Convert a value to a string as interpolation does: ``true``, ``3``, ``2.5``."""
    if isinstance(value, Id):
        return Unknown(value[2:-1])
    if isinstance(value, (str, Unknown)):
        return value
    if isinstance(value, int) or (isinstance(value, float) and value.is_integer()):
        return str(value if isinstance(value, int) else int(value)).lower()
    if isinstance(value, float):
        # Terraform writes a third with 154 digits.
        return (
            repr(value) if re.fullmatch(r"-?[\d.]{1,12}", repr(value)) else Unknown("a high-precision number")
        )
    return Fails("a string")


def number(value: Any) -> Any:
    """Convert a number or numeric string. Whole numbers become `int`."""
    if isinstance(value, str) and re.fullmatch(r"-?[0-9]{1,7}\.[0-9]{1,7}|-?[0-9]{1,15}", value):
        value = float(value)
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return value if isinstance(value, Unknown) else Unknown("a number")
    if abs(value) >= _HIGHEST:
        return _TOO_LARGE
    return int(value) if value == int(value) else value


def truth(value: Any) -> Any:
    """Convert a boolean or the strings ``true`` and ``false``."""
    parsed = {"true": True, "false": False}.get(value, value) if isinstance(value, str) else value
    return parsed if isinstance(parsed, (bool, Unknown)) else Unknown("a boolean")


def alike(values: list[Any]) -> Any:
    """Convert values to a common type, as lists and conditionals do. Numbers mixed with strings become strings."""
    return too_large(values) or _alike(values)


def _alike(values: list[Any]) -> Any:
    known = [
        element for element in values if element is not None and not isinstance(element, (Unknown, Lazy))
    ]
    kinds = {type(element) for element in known}
    if kinds <= {int, float} or kinds == {bool} or kinds <= {str, Id}:
        return values
    if kinds & {str, Id} and not kinds & {list, Set, dict}:
        return [text(element) if isinstance(element, (int, float)) else element for element in values]
    if (
        kinds != {dict}
        and kinds != {list}
        and (kinds - {list, Set} or any(type(element) is list and element for element in known))
    ):
        return Unknown("values of several types")
    # Collections of the same shape are unified key by key; otherwise all items are unified together.
    key_lists = [list(element) if isinstance(element, dict) else range(len(element)) for element in known]
    same = Set not in kinds and all(set(keys) == set(key_lists[0]) for keys in key_lists)
    copies = [type(element)(element) for element in known]
    slots = [(element, key) for element, keys in zip(copies, key_lists, strict=True) for key in keys]
    for group in ([(element, key) for element in copies] for key in key_lists[0]) if same else (slots,):
        if isinstance(result := _alike([element[key] for element, key in group]), Unknown):
            return result
        for (element, key), value in zip(group, result, strict=True):
            element[key] = value
    remaining = iter(copies)
    return [next(remaining) if isinstance(element, (list, dict)) else element for element in values]


def equal(one: Any, other: Any) -> Any:
    """Compare two values. Collections may yield `Unknown`: Terraform compares their types, which are not tracked."""
    if missing := unknown((one, other)):
        return missing
    if one is None or other is None:
        return one is other
    if isinstance(one, (list, dict, Lazy)) and isinstance(other, (list, dict, Lazy)):
        return Unknown("a comparison") if bool(one) == bool(other) else False
    if isinstance(one, Id) != isinstance(other, Id) and "" not in (one, other):
        return Unknown("a comparison")
    return isinstance(one, bool) == isinstance(other, bool) and one == other


def _counted(work: Callable[[Any, Any], Any], *, exactly: bool = True) -> Callable[[Any, Any], Any]:
    def apply(one: Any, other: Any) -> Any:
        numbers = number(one), number(other)
        if missing := unknown(numbers):
            return missing
        # Terraform uses 512-bit floats, so 30 * 0.1 may round differently there.
        if exactly and any(side * 1024 % 1 for side in numbers):
            return Unknown("a high-precision number")
        try:
            result = work(*numbers)
        except (ZeroDivisionError, ValueError):
            return Unknown("a number")
        return number(result) if exactly else result

    return apply


def _joined(decides: bool) -> Callable[[Any, Any], Any]:
    """Build ``||`` or ``&&``. Either operand can decide the result, unless the other is not a boolean."""

    def apply(one: Any, other: Any) -> Any:
        sides = truth(one), truth(other)
        if any(side is decides for side in sides) and Unknown("a boolean") not in sides:
            return decides
        return Unknown(missing.why) if (missing := unknown(sides)) else not decides

    return apply


OPERATORS: tuple[Mapping[str, Callable[[Any, Any], Any]], ...] = (
    {"||": _joined(True)},
    {"&&": _joined(False)},
    {"==": equal, "!=": lambda a, b: unknown((same := equal(a, b),)) or not same},
    {
        "<=": _counted(operator.le, exactly=False),
        ">=": _counted(operator.ge, exactly=False),
        "<": _counted(operator.lt, exactly=False),
        ">": _counted(operator.gt, exactly=False),
    },
    {"+": _counted(operator.add), "-": _counted(operator.sub)},
    {"*": _counted(operator.mul), "/": _counted(operator.truediv), "%": _counted(math.fmod)},
)
"""Binary operators, lowest precedence first (HCL specification, "Operations")."""
