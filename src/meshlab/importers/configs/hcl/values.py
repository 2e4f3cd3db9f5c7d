"""Values that expressions come to, with one for what no file tells, and the operations on them."""

from __future__ import annotations

import itertools
import math
import operator
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

LARGEST = 5_000
"""Letters of a text and items of a list that an expression may come to: a design has fewer."""

_HIGHEST = 1e15


@dataclass(frozen=True)
class Unknown:
    """A value that the files do not tell; `why` names the first thing that is missing: ``var.region``."""

    why: str


_TOO_LARGE = Unknown("an oversized value")


HOLE = "${unknown}"


@dataclass(frozen=True)
class PartialText(Unknown):
    """A string whose exact value is unknown. `text` has the same meaning as YAML, with `HOLE` for unknown parts."""

    text: str = field(default="", repr=False)


class Fails(Unknown):
    """What is sure to be an error to Terraform: only this lets `try` go on to its next choice."""


class Id(str):
    """What stands for an id until its resource is made: it can be handed on, but its letters say nothing."""


class Set(list[Any]):
    """A set, in Terraform's order; each item is its own key."""


class Lazy:
    """Values by name, each worked out when it is first asked for; which names there are is not known."""

    def __init__(self, work_out: Callable[[str], Any]) -> None:
        self._work_out = work_out
        self._values: dict[str, Any] = {}

    def __getitem__(self, name: str) -> Any:
        if name not in self._values:
            self._values[name] = Unknown(f"{name} (circular reference)")
            self._values[name] = self._work_out(name)
        return self._values[name]


def unknown(values: Iterable[Any]) -> Unknown | None:
    """Gives the first value of some that is not known."""
    return next((value for value in values if isinstance(value, Unknown)), None)


def failure(values: Iterable[Any]) -> Fails | None:
    """Gives the first value of some that is an error: what holds it is one too."""
    return next((value for value in values if isinstance(value, Fails)), None)


def within(value: Any) -> list[Any]:
    """Gives a value and all that is in it; the last is not known where there is too much of it."""

    def each(one: Any) -> Iterator[Any]:
        yield one
        for inner in one.values() if isinstance(one, dict) else one if isinstance(one, list) else ():
            yield from each(inner)

    found = list(itertools.islice(each(value), LARGEST + 1))
    return found if len(found) <= LARGEST else [*found, _TOO_LARGE]


def too_large(value: Any) -> Unknown | None:
    """Says so where a value holds more than can be looked through."""
    return unknown(within(value)[LARGEST + 1 :])


def bounded(value: Any) -> Any:
    """Gives a value; one that has grown beyond all use as not known."""
    return _TOO_LARGE if isinstance(value, (str, list, dict)) and len(value) > LARGEST else value


def item(value: Any, key: Any) -> Any:
    """Gives an attribute or an item: of a map by its name, of a list by its place."""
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
    """Gives a value as a template writes it: ``true``, ``3``, ``2.5``."""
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
    """Gives a number, also one that is written as a text; a whole one is an `int`."""
    if isinstance(value, str) and re.fullmatch(r"-?[0-9]{1,7}\.[0-9]{1,7}|-?[0-9]{1,15}", value):
        value = float(value)
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return value if isinstance(value, Unknown) else Unknown("a number")
    if abs(value) >= _HIGHEST:
        return _TOO_LARGE
    return int(value) if value == int(value) else value


def truth(value: Any) -> Any:
    """Gives a yes or no, also one that is written as a text."""
    said = {"true": True, "false": False}.get(value, value) if isinstance(value, str) else value
    return said if isinstance(said, (bool, Unknown)) else Unknown("a boolean")


def alike(values: list[Any]) -> Any:
    """Gives values as of one type, as those of a list or of a choice are: beside a text a number becomes a text."""
    return too_large(values) or _alike(values)


def _alike(values: list[Any]) -> Any:
    there = [one for one in values if one is not None and not isinstance(one, (Unknown, Lazy))]
    kinds = {type(one) for one in there}
    if kinds <= {int, float} or kinds == {bool} or kinds <= {str, Id}:
        return values
    if kinds & {str, Id} and not kinds & {list, Set, dict}:
        return [text(one) if isinstance(one, (int, float)) else one for one in values]
    if (
        kinds != {dict}
        and kinds != {list}
        and (kinds - {list, Set} or any(type(one) is list and one for one in there))
    ):
        return Unknown("values of several types")
    # Those of one shape are made alike place by place; of the others all items together.
    places = [list(one) if isinstance(one, dict) else range(len(one)) for one in there]
    same = Set not in kinds and all(set(keys) == set(places[0]) for keys in places)
    copies = [type(one)(one) for one in there]
    spots = [(one, key) for one, keys in zip(copies, places, strict=True) for key in keys]
    for group in ([(one, key) for one in copies] for key in places[0]) if same else (spots,):
        if isinstance(found := _alike([one[key] for one, key in group]), Unknown):
            return found
        for (one, key), value in zip(group, found, strict=True):
            one[key] = value
    made = iter(copies)
    return [next(made) if isinstance(one, (list, dict)) else one for one in values]


def equal(one: Any, other: Any) -> Any:
    """Says whether two values are the same; of lists and maps Terraform compares the types too, which are not kept."""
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
    def done(one: Any, other: Any) -> Any:
        numbers = number(one), number(other)
        if missing := unknown(numbers):
            return missing
        # Terraform rounds a tenth at 512 bits: 30 of them may be a little more than 3 there and less here.
        if exactly and any(side * 1024 % 1 for side in numbers):
            return Unknown("a high-precision number")
        try:
            found = work(*numbers)
        except (ZeroDivisionError, ValueError):
            return Unknown("a number")
        return number(found) if exactly else found

    return done


def _joined(decides: bool) -> Callable[[Any, Any], Any]:
    """One side decides alone, unless the other is no yes or no at all."""

    def done(one: Any, other: Any) -> Any:
        sides = truth(one), truth(other)
        if any(side is decides for side in sides) and Unknown("a boolean") not in sides:
            return decides
        return Unknown(missing.why) if (missing := unknown(sides)) else not decides

    return done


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
"""Operations with two sides, the ones that bind least first (HCL specification, "Operations")."""
