"""The functions that configurations work out names, numbers, zones and ranges with.

As developer.hashicorp.com/terraform/language/functions has them; what is not here is not known, never guessed.
"""

from __future__ import annotations

import ipaddress
import itertools
import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.importers.configs.hcl.values import (
    LARGEST,
    Fails,
    Id,
    Lazy,
    PartialText,
    Set,
    Unknown,
    alike,
    bounded,
    equal,
    failure,
    item,
    number,
    text,
    too_large,
    truth,
    unknown,
    within,
)

_VERB = re.compile(r"%(?:%|[sv]|(?:0?[1-9][0-9]?)?d|)")


class _Untold(Exception):
    """Ends a function at the first value that is not known."""


def call(name: str, given: list[Any]) -> Any:
    """Gives what a function comes to; one that is not known here, or is given what it cannot take, is not known."""
    if name in _TYPES:
        return Type(name, tuple(given))
    if name == "try":
        chosen = next((one for one in given if not isinstance(one, Fails)), Fails("try()"))
        # What is not known may be an error too.
        return missing if (missing := unknown(within(chosen))) else chosen
    if name == "can" and len(given) == 1:
        return False if failure(given) else unknown(within(given)) or True
    if missing := unknown(given):
        return missing
    try:
        takes, work = _FUNCTIONS[name]
        kinds = takes.ljust(len(given), takes[-1])
        return bounded(work(*(_KINDS[kind](one) for kind, one in zip(kinds, given, strict=False))))
    except _Untold as untold:
        return untold.args[0]
    except (KeyError, TypeError, ValueError, IndexError, ZeroDivisionError, OverflowError):
        return Unknown(f"{name}()")


def _told(value: Any) -> Any:
    if isinstance(value, Unknown):
        raise _Untold(value)
    return value


def _a(kind: Any, value: Any, but: Any = ()) -> Any:
    if not isinstance(_told(value), kind) or isinstance(value, but):
        raise _Untold(Fails("null")) if value is None else TypeError
    return value


def _ascii(value: Any) -> str:
    """Terraform counts and changes other letters by Unicode's rules as Go has them."""
    found: str = _told(text(value))
    if not (found.isascii() and found.replace("\n", "").replace("\t", "").isprintable()):
        raise ValueError
    return found


def _word(value: Any) -> Any:
    return value if value is None or isinstance(value, Id) else _told(text(value))


_KINDS: dict[str, Callable[[Any], Any]] = {
    "*": lambda value: value,
    "t": _ascii,
    "n": lambda value: _told(number(value)),
    "i": lambda value: _a(int, number(value)),
    "L": lambda value: _a(list, value, but=Set),
    "C": lambda value: _a(list, value),
    "M": lambda value: _a(dict, value),
}
"""What a function takes: anything, a text, a number, a whole one, a list, a list or set, a map."""


def _flat(values: list[Any]) -> list[Any]:
    def each(items: list[Any]) -> Iterator[Any]:
        for one in items:
            if one is None:  # it stays, unless it stands for a list
                raise ValueError
            yield from each(one) if isinstance(one, list) else (_told(one),)

    _told(too_large(values))
    return list(each(values))


def _distinct(values: list[Any]) -> list[Any]:
    plain = [_told(one) for one in _told(alike(values))]
    if any(one is None or isinstance(one, (list, dict, Lazy)) for one in plain):
        raise TypeError
    return list(dict.fromkeys(plain))


def _sorted(values: list[Any]) -> list[Any]:
    if len(values) > 1:
        _told(unknown(text(one) for one in values if isinstance(one, Id)))
    return sorted(values)


def _set(values: list[Any]) -> Set:
    return Set(_sorted(_distinct(values)))


def _place(values: list[Any], wanted: Any) -> int | None:
    if wanted is None:
        raise ValueError
    return next((i for i, one in enumerate(values) if _told(equal(one, wanted))), None)


def _format(pattern: str, *given: Any) -> str:
    """``%s``, ``%v``, ``%d`` and ``%02d``."""
    verbs = [verb for verb in _VERB.findall(pattern) if verb != "%%"]
    if "%" in verbs:
        raise ValueError
    plain = []
    for verb, one in zip(verbs, given, strict=True):
        # To `%v` a number has an exponent from a million on.
        if one is None or (verb == "%v" and not isinstance(one, str) and not 0 <= _a(int, one) < 1e6):
            raise ValueError
        plain.append(_KINDS["i" if verb[-1] == "d" else "t"](one))
    return _VERB.sub(lambda verb: verb[0].replace("v", "s"), pattern) % tuple(plain)


def _merge(*maps: Any) -> dict[str, Any]:
    return {key: value for one in maps if one is not None for key, value in _a(dict, one).items()}


def _element(values: list[Any], place: int) -> Any:
    if place < 0:
        raise ValueError
    return values[place % len(values)] if values else Fails("element()")


def _coalesce(*given: Any) -> Any:
    return next((one for one in _told(alike(list(given))) if one not in (None, "")), Fails("coalesce()"))


def _matches(pattern: str, value: str) -> list[str]:
    """Only of patterns that repeat nothing without an end, as ``^[a-z]{2}-``: others could take for ever."""
    if not re.fullmatch(r"\^?(?:(?:[\w-]|\[(?:a-z|A-Z|0-9)+\])(?:\{[1-9]\})?){1,30}", pattern):
        raise ValueError
    return re.findall(pattern, value)


def _join(between: str, values: list[Any]) -> Any:
    words = [_a(str, _word(one)) for one in values]
    return words[0] if len(words) == 1 else between.join(map(_ascii, words))


def _chunks(values: list[Any], size: int) -> list[Any]:
    if size < 1:
        raise ValueError
    values = _told(alike(values))
    return [values[i : i + size] for i in range(0, len(values), size)]


def _product(*lists: list[Any]) -> Any:
    if len(lists) < 2 or any(isinstance(one, Set) for one in lists):
        raise ValueError
    rows = itertools.product(*(_told(alike(one)) for one in lists))
    return [list(row) for row in itertools.islice(rows, LARGEST + 1)]


def _map(values: dict[str, Any]) -> dict[str, Any]:
    return dict(zip(values, _told(alike(list(values.values()))), strict=True))


def _subnet(around: str, bits: int, which: int) -> str:
    whole = _network(around)
    length = whole.prefixlen + bits
    if not (0 <= bits <= 32 and 0 <= which < 2**bits):
        raise ValueError
    first = int(whole.network_address) + (which << (whole.max_prefixlen - length))
    return str(type(whole)((first, length)))


def _subnets(around: str, *bits: int) -> list[str]:
    """One range behind the other, each at the next place where one of its size can begin."""
    whole = _network(around)
    at = 0
    found = []
    for more in bits:
        if not 1 <= more <= 32:
            raise ValueError
        size = 1 << (whole.max_prefixlen - whole.prefixlen - more)
        which = -(-at // size)
        found.append(_subnet(around, more, which))
        at = (which + 1) * size
    return found


def _network(written: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    if not re.search(r"/[0-9]+$", written):
        raise ValueError
    return ipaddress.ip_network(written, strict=False)


def _range(*given: int) -> list[int]:
    """It counts down by itself where the end is below the beginning, and gives at most 1024 numbers."""
    begin, end = (0, *given) if len(given) == 1 else given[:2]
    (step,) = given[2:] or (1 if begin <= end else -1,)
    found = range(begin, end, step)
    if len(found) > 1024 or (end - begin) * step < 0:
        raise ValueError
    return list(found)


def _slice(values: list[Any], begin: int, end: int) -> Any:
    return values[begin:end] if 0 <= begin <= end <= len(values) else Fails("slice()")


def _lookup(values: Any, key: str, *otherwise: Any) -> Any:
    if len(otherwise) > 1:
        raise TypeError
    found = item(_a((dict, Lazy), values), key)
    return otherwise[0] if isinstance(found, Fails) and otherwise else found


def _one(values: list[Any]) -> Any:
    return Fails("one()") if len(values) > 1 else values[0] if values else None


def _sum(values: list[Any]) -> Any:
    first, *more = (_KINDS["i"](one) for one in values)
    return number(sum(more, first))


def _unless_null(work: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda value: None if value is None else work(value)


_FUNCTIONS: dict[str, tuple[str, Callable[..., Any]]] = {
    "ceil": ("n", math.ceil),
    "chunklist": ("Ci", _chunks),
    "cidrhost": ("ti", lambda around, which: str(_network(around)[which])),
    "cidrsubnet": ("ti", _subnet),
    "cidrsubnets": ("ti", _subnets),
    "coalesce": ("*", _coalesce),
    "coalescelist": (
        "*",
        lambda *lists: next(
            filter(None, [_KINDS["L"](one) for one in lists if one is not None]), Fails("coalescelist()")
        ),
    ),
    "compact": (
        "C",
        lambda values: [
            word
            for one in values
            if (word := one if isinstance(one, PartialText) and one.text else _word(one))
        ],
    ),
    "concat": ("L", lambda first, *more: [one for some in (first, *more) for one in some]),
    "contains": ("C*", lambda values, one: _place(values, one) is not None),
    "distinct": ("C", _distinct),
    "element": ("Li", _element),
    "endswith": ("t", lambda value, end: value.endswith(end)),
    "flatten": ("C", _flat),
    "floor": ("n", math.floor),
    "format": ("t*", _format),
    "index": ("L*", lambda values, one: Fails("index()") if (at := _place(values, one)) is None else at),
    "join": ("tC", _join),
    "keys": ("M", lambda values: sorted(values)),
    "length": ("*", lambda value: len(_ascii(value) if isinstance(value, str) else _a((list, dict), value))),
    "lookup": ("*t*", _lookup),
    "lower": ("t", str.lower),
    "max": ("n", lambda *given: max(given)),
    "merge": ("*", _merge),
    "min": ("n", lambda *given: min(given)),
    "nonsensitive": ("*", lambda value: value),
    "one": ("C", _one),
    "range": ("i", _range),
    "regexall": ("t", _matches),
    "replace": (
        "t",
        lambda value, old, new: value.replace(old, new) if old[:1] != "/" else Unknown("replace()"),
    ),
    "reverse": ("C", lambda values: values[::-1]),
    "setproduct": ("C", _product),
    "slice": ("Li", _slice),
    "sort": ("C", lambda values: _sorted([_a(str, _word(one)) for one in values])),
    "split": ("t", lambda between, value: value.split(between)),
    "startswith": ("t", lambda value, begin: value.startswith(begin)),
    "sum": ("C", _sum),
    "title": ("t", lambda value: re.sub(r"\b[a-z]", lambda first: first[0].upper(), value)),
    "tobool": ("*", _unless_null(truth)),
    "tolist": ("*", _unless_null(lambda values: alike(list(_a(list, values))))),
    "tomap": ("*", _unless_null(lambda values: _map(_a(dict, values)))),
    "tonumber": ("*", _unless_null(number)),
    "toset": ("*", _unless_null(lambda values: _set(_a(list, values)))),
    "tostring": ("*", _word),
    "trimprefix": ("t", str.removeprefix),
    "trimspace": ("t", lambda value: value.strip()),
    "trimsuffix": ("t", str.removesuffix),
    "upper": ("t", str.upper),
    "values": ("M", lambda values: [values[key] for key in sorted(values)]),
    "zipmap": ("CL", lambda keys, values: dict(zip(map(_ascii, keys), values, strict=True))),
}
"""By name: what it takes, the last of which may come again, and what it does."""


@dataclass(frozen=True)
class Type:
    """The type of a variable, as it is written: ``list(string)`` has the name `list`, and is of `string`."""

    name: str
    of: tuple[Any, ...] = ()


_TYPES = ("list", "set", "map", "object", "tuple", "optional")
PLAIN_TYPES = {name: Type(name) for name in ("string", "number", "bool")}
"""What the names in a type stand for."""


def converted(value: Any, wanted: Any) -> Any:
    """Gives a variable's value as its type makes it, with the attributes that it fills in: ``optional(number, 3)``."""
    return too_large(value) or _converted(value, wanted)


def _converted(value: Any, wanted: Any) -> Any:
    if not isinstance(wanted, Type) or isinstance(value, Unknown):
        return value
    inner = wanted.of[0] if wanted.of else None
    if wanted.name == "optional":
        return _converted(wanted.of[1] if value is None and len(wanted.of) > 1 else value, inner)
    if wanted.name in PLAIN_TYPES:
        return call(f"to{wanted.name}", [value])
    if isinstance(value, dict) and wanted.name == "object" and isinstance(inner, dict):
        return {key: _converted(value.get(key), one) for key, one in inner.items()}
    if isinstance(value, list) and wanted.name == "tuple" and isinstance(inner, list):
        return [_converted(one, of) for one, of in zip(value, inner, strict=False)]
    if isinstance(value, dict) and wanted.name == "map":
        return call("tomap", [{key: _converted(one, inner) for key, one in value.items()}])
    if isinstance(value, list) and wanted.name in ("list", "set"):
        return call(f"to{wanted.name}", [[_converted(one, inner) for one in value]])
    return value
