"""The values of HCL, Terraform's language, with their conversions and operators.

A value that cannot be computed from the files is an `Unknown`, which propagates through operations.
"""

import itertools
import math
import operator
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

MAX_VALUE_LENGTH = 5_000
"""The limit on characters in a string and items in a collection. Real designs stay below it."""

_MAX_NUMBER = 1e15


@dataclass(frozen=True)
class Unknown:
    """A value that cannot be resolved from the files. `reason` names the first missing input: ``var.region``."""

    reason: str


_TOO_LARGE = Unknown("an oversized value")


UNKNOWN_PLACEHOLDER = "${unknown}"


@dataclass(frozen=True)
class PartialText(Unknown):
    """A string whose exact value is unknown. `text` is equivalent YAML, with `UNKNOWN_PLACEHOLDER` for unknown
    parts.
    """

    text: str = field(default="", repr=False)


class ErrorValue(Unknown):
    """A definite Terraform error. Only this makes `try` move on to its next argument."""


class PlaceholderId(str):
    """The id of a resource before apply. It can be passed around, but its text is meaningless."""


class Set(list[Any]):
    """A set, in Terraform's order; each item is its own key."""


class Lazy:
    """An object whose attributes are computed on first access and cannot be listed."""

    def __init__(self, compute: Callable[[str], Any]) -> None:
        self._compute = compute
        self._values: dict[str, Any] = {}

    def __getitem__(self, name: str) -> Any:
        if name not in self._values:
            self._values[name] = Unknown(f"{name} (circular reference)")
            self._values[name] = self._compute(name)
        return self._values[name]


def first_unknown(values: Iterable[Any]) -> Unknown | None:
    """Return the first unknown value, or None."""
    return next((value for value in values if isinstance(value, Unknown)), None)


def first_error(values: Iterable[Any]) -> ErrorValue | None:
    """Return the first error, or None. Errors propagate to the containing value."""
    return next((value for value in values if isinstance(value, ErrorValue)), None)


def walk_values(value: Any) -> list[Any]:
    """Return a value and all nested values. An oversized result is truncated and ends with `Unknown`."""

    def walk(element: Any) -> Iterator[Any]:
        yield element
        if isinstance(element, (dict, list)):
            for inner in element.values() if isinstance(element, dict) else element:
                yield from walk(inner)

    result = list(itertools.islice(walk(value), MAX_VALUE_LENGTH + 1))
    return result if len(result) <= MAX_VALUE_LENGTH else [*result, _TOO_LARGE]


def too_large(value: Any) -> Unknown | None:
    """Return `Unknown` if a value has too many nested values, otherwise None."""
    return first_unknown(walk_values(value)[MAX_VALUE_LENGTH + 1 :])


def limit_size(value: Any) -> Any:
    """Return the value, or `Unknown` if it is too long."""
    return _TOO_LARGE if isinstance(value, (str, list, dict)) and len(value) > MAX_VALUE_LENGTH else value


def get_item(value: Any, key: Any) -> Any:
    """Look up a map attribute by name or a list item by index."""
    if unknown := first_unknown((value, name := to_string(key))):
        return unknown
    if isinstance(value, Lazy) or (isinstance(value, dict) and name in value):
        return value[name]
    if isinstance(value, list) and not re.fullmatch(r"[^\W\d][\w-]*", name):
        if isinstance(value, Set) or not re.fullmatch(r"\d{1,9}", name):
            return Unknown(name)
        if int(name) < len(value):
            return value[int(name)]
    return ErrorValue(name)


def to_string(value: Any) -> Any:
    """Convert a value to a string as interpolation does: ``true``, ``3``, ``2.5``."""
    if isinstance(value, PlaceholderId):
        return Unknown(value[2:-1])  # The reference inside "${...}".
    if isinstance(value, (str, Unknown)):
        return value
    if isinstance(value, int) or (isinstance(value, float) and value.is_integer()):
        return str(value if isinstance(value, int) else int(value)).lower()
    if isinstance(value, float):
        # Terraform writes a third with 154 digits.
        return (
            repr(value) if re.fullmatch(r"-?[\d.]{1,12}", repr(value)) else Unknown("a high-precision number")
        )
    return ErrorValue("a string")


def to_number(value: Any) -> Any:
    """Convert a number or numeric string. Whole numbers become `int`."""
    if isinstance(value, str) and re.fullmatch(r"-?[0-9]{1,7}\.[0-9]{1,7}|-?[0-9]{1,15}", value):
        value = float(value)
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return value if isinstance(value, Unknown) else Unknown("a number")
    if abs(value) >= _MAX_NUMBER:
        return _TOO_LARGE
    return int(value) if value == int(value) else value


def to_bool(value: Any) -> Any:
    """Convert a boolean or the strings ``true`` and ``false``."""
    parsed = {"true": True, "false": False}.get(value, value) if isinstance(value, str) else value
    return parsed if isinstance(parsed, (bool, Unknown)) else Unknown("a boolean")


def unify_types(values: list[Any]) -> Any:
    """Convert values to a common type, as lists and conditionals do. Numbers mixed with strings become strings."""
    return too_large(values) or _unify(values)


def _unify(values: list[Any]) -> Any:
    known_values = [
        element for element in values if element is not None and not isinstance(element, (Unknown, Lazy))
    ]
    kinds = {type(element) for element in known_values}
    if kinds <= {int, float} or kinds == {bool} or kinds <= {str, PlaceholderId}:
        return values
    if kinds & {str, PlaceholderId} and not kinds & {list, Set, dict}:
        return [to_string(element) if isinstance(element, (int, float)) else element for element in values]
    if (
        kinds != {dict}
        and kinds != {list}
        and (kinds - {list, Set} or any(type(element) is list and element for element in known_values))
    ):
        return Unknown("values of several types")
    # Collections of the same shape are unified key by key; otherwise all items are unified together.
    key_lists = [
        list(element) if isinstance(element, dict) else range(len(element)) for element in known_values
    ]
    have_same_shape = Set not in kinds and all(set(keys) == set(key_lists[0]) for keys in key_lists)
    copies = [type(element)(element) for element in known_values]
    slots = [(element, key) for element, keys in zip(copies, key_lists, strict=True) for key in keys]
    for group in (
        ([(element, key) for element in copies] for key in key_lists[0]) if have_same_shape else (slots,)
    ):
        if isinstance(result := _unify([element[key] for element, key in group]), Unknown):
            return result
        for (element, key), value in zip(group, result, strict=True):
            element[key] = value
    remaining = iter(copies)
    return [next(remaining) if isinstance(element, (list, dict)) else element for element in values]


def equal(left: Any, right: Any) -> Any:
    """Compare two values. Collections may yield `Unknown`: Terraform compares their types, which are not tracked."""
    if unknown := first_unknown((left, right)):
        return unknown
    if left is None or right is None:
        return left is right
    if isinstance(left, (list, dict, Lazy)) and isinstance(right, (list, dict, Lazy)):
        return Unknown("a comparison") if bool(left) == bool(right) else False
    if isinstance(left, PlaceholderId) != isinstance(right, PlaceholderId) and "" not in (left, right):
        return Unknown("a comparison")
    return isinstance(left, bool) == isinstance(right, bool) and left == right


def _numeric_operator(
    operation: Callable[[Any, Any], Any], *, is_arithmetic: bool = True
) -> Callable[[Any, Any], Any]:
    def apply(left: Any, right: Any) -> Any:
        numbers = to_number(left), to_number(right)
        if unknown := first_unknown(numbers):
            return unknown
        # Terraform uses 512-bit floats, so 30 * 0.1 may round differently there. Accept only multiples of
        # 1/1024, which binary floats represent exactly.
        if is_arithmetic and any(side * 1024 % 1 for side in numbers):
            return Unknown("a high-precision number")
        try:
            result = operation(*numbers)
        except ZeroDivisionError, ValueError:
            return Unknown("a number")
        return to_number(result) if is_arithmetic else result

    return apply


def _logical_operator(short_circuit: bool) -> Callable[[Any, Any], Any]:
    """Build ``||`` or ``&&``. Either operand can decide the result, unless the other is not a boolean."""

    def apply(left: Any, right: Any) -> Any:
        sides = to_bool(left), to_bool(right)
        if any(side is short_circuit for side in sides) and Unknown("a boolean") not in sides:
            return short_circuit
        return Unknown(unknown.reason) if (unknown := first_unknown(sides)) else not short_circuit

    return apply


OPERATORS: tuple[Mapping[str, Callable[[Any, Any], Any]], ...] = (
    {"||": _logical_operator(True)},
    {"&&": _logical_operator(False)},
    {"==": equal, "!=": lambda a, b: first_unknown((is_equal := equal(a, b),)) or not is_equal},
    {
        "<=": _numeric_operator(operator.le, is_arithmetic=False),
        ">=": _numeric_operator(operator.ge, is_arithmetic=False),
        "<": _numeric_operator(operator.lt, is_arithmetic=False),
        ">": _numeric_operator(operator.gt, is_arithmetic=False),
    },
    {"+": _numeric_operator(operator.add), "-": _numeric_operator(operator.sub)},
    {
        "*": _numeric_operator(operator.mul),
        "/": _numeric_operator(operator.truediv),
        "%": _numeric_operator(math.fmod),
    },
)
"""Binary operators, lowest precedence first (HCL specification, "Operations")."""
