"""The built-in Terraform functions used to compute names, counts, zones and CIDR ranges.

They follow developer.hashicorp.com/terraform/language/functions. An unsupported function yields `Unknown`.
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
    """Aborts a function call at its first unknown value."""


def call(name: str, given: list[Any]) -> Any:
    """Call a built-in function. An unsupported function or invalid argument yields `Unknown`."""
    if name in _TYPES:
        return Type(name, tuple(given))
    if name == "try":
        chosen = next((element for element in given if not isinstance(element, Fails)), Fails("try()"))
        # An unknown value may turn out to be an error.
        return missing if (missing := unknown(within(chosen))) else chosen
    if name == "can" and len(given) == 1:
        return False if failure(given) else unknown(within(given)) or True
    if missing := unknown(given):
        return missing
    try:
        signature, function = _FUNCTIONS[name]
        kinds = signature.ljust(len(given), signature[-1])
        return bounded(
            function(*(_KINDS[kind](element) for kind, element in zip(kinds, given, strict=False)))
        )
    except _Untold as error:
        return error.args[0]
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
    """Require ASCII, because Terraform applies Go's Unicode rules to other characters."""
    result: str = _told(text(value))
    if not (result.isascii() and result.replace("\n", "").replace("\t", "").isprintable()):
        raise ValueError
    return result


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
"""Converters by signature letter: any, string, number, integer, list, list or set, map."""


def _flat(values: list[Any]) -> list[Any]:
    def each(items: list[Any]) -> Iterator[Any]:
        for element in items:
            if element is None:  # the result depends on whether the null has a list type
                raise ValueError
            yield from each(element) if isinstance(element, list) else (_told(element),)

    _told(too_large(values))
    return list(each(values))


def _distinct(values: list[Any]) -> list[Any]:
    plain = [_told(element) for element in _told(alike(values))]
    if any(element is None or isinstance(element, (list, dict, Lazy)) for element in plain):
        raise TypeError
    return list(dict.fromkeys(plain))


def _sorted(values: list[Any]) -> list[Any]:
    if len(values) > 1:
        _told(unknown(text(element) for element in values if isinstance(element, Id)))
    return sorted(values)


def _set(values: list[Any]) -> Set:
    return Set(_sorted(_distinct(values)))


def _place(values: list[Any], wanted: Any) -> int | None:
    if wanted is None:
        raise ValueError
    return next((i for i, element in enumerate(values) if _told(equal(element, wanted))), None)


def _format(pattern: str, *given: Any) -> str:
    """``%s``, ``%v``, ``%d`` and ``%02d``."""
    verbs = [verb for verb in _VERB.findall(pattern) if verb != "%%"]
    if "%" in verbs:
        raise ValueError
    plain = []
    for verb, element in zip(verbs, given, strict=True):
        # To `%v` a number has an exponent from a million on.
        if element is None or (
            verb == "%v" and not isinstance(element, str) and not 0 <= _a(int, element) < 1e6
        ):
            raise ValueError
        plain.append(_KINDS["i" if verb[-1] == "d" else "t"](element))
    return _VERB.sub(lambda verb: verb[0].replace("v", "s"), pattern) % tuple(plain)


def _merge(*maps: Any) -> dict[str, Any]:
    return {key: value for element in maps if element is not None for key, value in _a(dict, element).items()}


def _element(values: list[Any], place: int) -> Any:
    if place < 0:
        raise ValueError
    return values[place % len(values)] if values else Fails("element()")


def _coalesce(*given: Any) -> Any:
    return next(
        (element for element in _told(alike(list(given))) if element not in (None, "")), Fails("coalesce()")
    )


def _matches(pattern: str, value: str) -> list[str]:
    """Match bounded patterns such as ``^[a-z]{2}-`` only, to avoid catastrophic backtracking."""
    if not re.fullmatch(r"\^?(?:(?:[\w-]|\[(?:a-z|A-Z|0-9)+\])(?:\{[1-9]\})?){1,30}", pattern):
        raise ValueError
    return re.findall(pattern, value)


def _join(between: str, values: list[Any]) -> Any:
    words = [_a(str, _word(element)) for element in values]
    return words[0] if len(words) == 1 else between.join(map(_ascii, words))


def _chunks(values: list[Any], size: int) -> list[Any]:
    if size < 1:
        raise ValueError
    values = _told(alike(values))
    return [values[i : i + size] for i in range(0, len(values), size)]


def _product(*lists: list[Any]) -> Any:
    if len(lists) < 2 or any(isinstance(element, Set) for element in lists):
        raise ValueError
    rows = itertools.product(*(_told(alike(element)) for element in lists))
    return [list(row) for row in itertools.islice(rows, LARGEST + 1)]


def _map(values: dict[str, Any]) -> dict[str, Any]:
    return dict(zip(values, _told(alike(list(values.values()))), strict=True))


def _subnet(around: str, bits: int, which: int) -> str:
    network = _network(around)
    length = network.prefixlen + bits
    if not (0 <= bits <= 32 and 0 <= which < 2**bits):
        raise ValueError
    first = int(network.network_address) + (which << (network.max_prefixlen - length))
    return str(type(network)((first, length)))


def _subnets(around: str, *bits: int) -> list[str]:
    """Allocate consecutive subnets, each aligned to its own size."""
    network = _network(around)
    offset = 0
    result = []
    for new_bits in bits:
        if not 1 <= new_bits <= 32:
            raise ValueError
        size = 1 << (network.max_prefixlen - network.prefixlen - new_bits)
        index = -(-offset // size)
        result.append(_subnet(around, new_bits, index))
        offset = (index + 1) * size
    return result


def _network(written: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    if not re.search(r"/[0-9]+$", written):
        raise ValueError
    return ipaddress.ip_network(written, strict=False)


def _range(*given: int) -> list[int]:
    """Return up to 1024 numbers. The step defaults to -1 if the end is below the start."""
    begin, end = (0, *given) if len(given) == 1 else given[:2]
    (step,) = given[2:] or (1 if begin <= end else -1,)
    result = range(begin, end, step)
    if len(result) > 1024 or (end - begin) * step < 0:
        raise ValueError
    return list(result)


def _slice(values: list[Any], begin: int, end: int) -> Any:
    return values[begin:end] if 0 <= begin <= end <= len(values) else Fails("slice()")


def _lookup(values: Any, key: str, *otherwise: Any) -> Any:
    if len(otherwise) > 1:
        raise TypeError
    result = item(_a((dict, Lazy), values), key)
    return otherwise[0] if isinstance(result, Fails) and otherwise else result


def _one(values: list[Any]) -> Any:
    return Fails("one()") if len(values) > 1 else values[0] if values else None


def _sum(values: list[Any]) -> Any:
    first, *more = (_KINDS["i"](element) for element in values)
    return number(sum(more, first))


def _unless_null(work: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda value: None if value is None else work(value)


_FUNCTIONS: dict[str, tuple[str, Callable[..., Any]]] = {
    "ceil": ("n", math.ceil),
    "chunklist": ("Ci", _chunks),
    "cidrhost": ("ti", lambda cidr, index: str(_network(cidr)[index])),
    "cidrsubnet": ("ti", _subnet),
    "cidrsubnets": ("ti", _subnets),
    "coalesce": ("*", _coalesce),
    "coalescelist": (
        "*",
        lambda *lists: next(
            filter(None, [_KINDS["L"](element) for element in lists if element is not None]),
            Fails("coalescelist()"),
        ),
    ),
    "compact": (
        "C",
        lambda values: [
            word
            for element in values
            if (word := element if isinstance(element, PartialText) and element.text else _word(element))
        ],
    ),
    "concat": ("L", lambda first, *rest: [element for values in (first, *rest) for element in values]),
    "contains": ("C*", lambda values, target: _place(values, target) is not None),
    "distinct": ("C", _distinct),
    "element": ("Li", _element),
    "endswith": ("t", lambda value, end: value.endswith(end)),
    "flatten": ("C", _flat),
    "floor": ("n", math.floor),
    "format": ("t*", _format),
    "index": (
        "L*",
        lambda values, element: Fails("index()") if (at := _place(values, element)) is None else at,
    ),
    "join": ("tC", _join),
    "keys": ("M", lambda values: sorted(values)),
    "length": ("*", lambda value: len(_ascii(value) if isinstance(value, str) else _a((list, dict), value))),
    "lookup": ("*t*", _lookup),
    "lower": ("t", str.lower),
    "max": ("n", lambda *arguments: max(arguments)),
    "merge": ("*", _merge),
    "min": ("n", lambda *arguments: min(arguments)),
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
    "sort": ("C", lambda values: _sorted([_a(str, _word(element)) for element in values])),
    "split": ("t", lambda separator, value: value.split(separator)),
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
"""Each function's signature and implementation. The last letter of a signature may repeat."""


@dataclass(frozen=True)
class Type:
    """A variable's type. ``list(string)`` has the name `list` and the argument `string`."""

    name: str
    of: tuple[Any, ...] = ()


_TYPES = ("list", "set", "map", "object", "tuple", "optional")
PLAIN_TYPES = {name: Type(name) for name in ("string", "number", "bool")}
"""The scope for evaluating type constraints."""


def converted(value: Any, wanted: Any) -> Any:
    """Convert a value to a variable's type, applying defaults such as ``optional(number, 3)``."""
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
        return {key: _converted(value.get(key), element) for key, element in inner.items()}
    if isinstance(value, list) and wanted.name == "tuple" and isinstance(inner, list):
        return [
            _converted(element, element_type) for element, element_type in zip(value, inner, strict=False)
        ]
    if isinstance(value, dict) and wanted.name == "map":
        return call("tomap", [{key: _converted(element, inner) for key, element in value.items()}])
    if isinstance(value, list) and wanted.name in ("list", "set"):
        return call(f"to{wanted.name}", [[_converted(element, inner) for element in value]])
    return value
