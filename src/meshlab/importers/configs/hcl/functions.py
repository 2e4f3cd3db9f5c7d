"""The built-in Terraform functions used to compute names, counts, zones and CIDR ranges.

They follow developer.hashicorp.com/terraform/language/functions. An unsupported function yields `Unknown`.
"""

import ipaddress
import itertools
import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.importers.configs.hcl.values import (
    MAX_VALUE_LENGTH,
    ErrorValue,
    Lazy,
    PartialText,
    PlaceholderId,
    Set,
    Unknown,
    equal,
    first_error,
    first_unknown,
    get_item,
    limit_size,
    to_bool,
    to_number,
    to_string,
    too_large,
    unify_types,
    walk_values,
)

_FORMAT_SPECIFIER_PATTERN = re.compile(r"%(?:%|[sv]|(?:0?[1-9][0-9]?)?d|)")


class _UnknownArgument(Exception):
    """Aborts a function call at its first unknown value."""


def call(name: str, arguments: list[Any]) -> Any:
    """Call a built-in function. An unsupported function or invalid argument yields `Unknown`."""
    if name in _TYPE_CONSTRUCTORS:
        return TypeConstraint(name, tuple(arguments))
    if name == "try":
        chosen = next(
            (element for element in arguments if not isinstance(element, ErrorValue)), ErrorValue("try()")
        )
        # An unknown value may turn out to be an error.
        return unknown if (unknown := first_unknown(walk_values(chosen))) else chosen
    if name == "can" and len(arguments) == 1:
        return False if first_error(arguments) else first_unknown(walk_values(arguments)) or True
    if unknown := first_unknown(arguments):
        return unknown
    try:
        signature, function = _FUNCTIONS[name]
        kinds = signature.ljust(len(arguments), signature[-1])
        converted = [_ARGUMENT_CONVERTERS[kind](value) for kind, value in zip(kinds, arguments, strict=False)]
        return limit_size(function(*converted))
    except _UnknownArgument as error:
        return error.args[0]
    except KeyError, TypeError, ValueError, IndexError, ZeroDivisionError, OverflowError:
        return Unknown(f"{name}()")


def _require_known(value: Any) -> Any:
    if isinstance(value, Unknown):
        raise _UnknownArgument(value)
    return value


def _require_type(kind: Any, value: Any, excluded: Any = ()) -> Any:
    if not isinstance(_require_known(value), kind) or isinstance(value, excluded):
        raise _UnknownArgument(ErrorValue("null")) if value is None else TypeError
    return value


def _require_ascii(value: Any) -> str:
    """Require ASCII, because Terraform applies Go's Unicode rules to other characters."""
    result: str = _require_known(to_string(value))
    if not (result.isascii() and result.replace("\n", "").replace("\t", "").isprintable()):
        raise ValueError
    return result


def _to_string(value: Any) -> Any:
    return value if value is None or isinstance(value, PlaceholderId) else _require_known(to_string(value))


_ARGUMENT_CONVERTERS: dict[str, Callable[[Any], Any]] = {
    "*": lambda value: value,
    "t": _require_ascii,
    "n": lambda value: _require_known(to_number(value)),
    "i": lambda value: _require_type(int, to_number(value)),
    "L": lambda value: _require_type(list, value, excluded=Set),
    "C": lambda value: _require_type(list, value),
    "M": lambda value: _require_type(dict, value),
}
"""Converters by signature letter: any, string, number, integer, list, list or set, map."""


def _flatten(values: list[Any]) -> list[Any]:
    def iter_leaves(items: list[Any]) -> Iterator[Any]:
        for element in items:
            if element is None:  # the result depends on whether the null has a list type
                raise ValueError
            yield from iter_leaves(element) if isinstance(element, list) else (_require_known(element),)

    _require_known(too_large(values))
    return list(iter_leaves(values))


def _distinct(values: list[Any]) -> list[Any]:
    elements = [_require_known(element) for element in _require_known(unify_types(values))]
    if any(element is None or isinstance(element, (list, dict, Lazy)) for element in elements):
        raise TypeError
    return list(dict.fromkeys(elements))


def _sorted(values: list[Any]) -> list[Any]:
    if len(values) > 1:
        _require_known(
            first_unknown(to_string(element) for element in values if isinstance(element, PlaceholderId))
        )
    return sorted(values)


def _set(values: list[Any]) -> Set:
    return Set(_sorted(_distinct(values)))


def _find_index(values: list[Any], target: Any) -> int | None:
    if target is None:
        raise ValueError
    return next((i for i, element in enumerate(values) if _require_known(equal(element, target))), None)


def _format(pattern: str, *arguments: Any) -> str:
    """Implement Terraform's ``format`` for the specifiers ``%s``, ``%v``, ``%d`` and ``%02d``."""
    verbs = [verb for verb in _FORMAT_SPECIFIER_PATTERN.findall(pattern) if verb != "%%"]
    if "%" in verbs:
        raise ValueError
    converted_arguments = []
    for verb, element in zip(verbs, arguments, strict=True):
        # `%v` prints numbers of a million or more with an exponent, which is not supported here.
        if element is None or (
            verb == "%v" and not isinstance(element, str) and not 0 <= _require_type(int, element) < 1e6
        ):
            raise ValueError
        converted_arguments.append(_ARGUMENT_CONVERTERS["i" if verb[-1] == "d" else "t"](element))
    return _FORMAT_SPECIFIER_PATTERN.sub(lambda verb: verb[0].replace("v", "s"), pattern) % tuple(
        converted_arguments
    )


def _merge(*maps: Any) -> dict[str, Any]:
    return {
        key: value
        for element in maps
        if element is not None
        for key, value in _require_type(dict, element).items()
    }


def _element(values: list[Any], index: int) -> Any:
    if index < 0:
        raise ValueError
    return values[index % len(values)] if values else ErrorValue("element()")


def _coalesce(*arguments: Any) -> Any:
    return next(
        (element for element in _require_known(unify_types(list(arguments))) if element not in (None, "")),
        ErrorValue("coalesce()"),
    )


def _regexall(pattern: str, value: str) -> list[str]:
    """Match bounded patterns such as ``^[a-z]{2}-`` only, to avoid catastrophic backtracking."""
    if not re.fullmatch(r"\^?(?:(?:[\w-]|\[(?:a-z|A-Z|0-9)+\])(?:\{[1-9]\})?){1,30}", pattern):
        raise ValueError
    return re.findall(pattern, value)


def _join(separator: str, values: list[Any]) -> Any:
    words = [_require_type(str, _to_string(element)) for element in values]
    return words[0] if len(words) == 1 else separator.join(map(_require_ascii, words))


def _chunks(values: list[Any], size: int) -> list[Any]:
    if size < 1:
        raise ValueError
    values = _require_known(unify_types(values))
    return [values[i : i + size] for i in range(0, len(values), size)]


def _product(*lists: list[Any]) -> Any:
    if len(lists) < 2 or any(isinstance(element, Set) for element in lists):
        raise ValueError
    rows = itertools.product(*(_require_known(unify_types(element)) for element in lists))
    return [list(row) for row in itertools.islice(rows, MAX_VALUE_LENGTH + 1)]


def _map(values: dict[str, Any]) -> dict[str, Any]:
    return dict(zip(values, _require_known(unify_types(list(values.values()))), strict=True))


def _subnet(cidr: str, bits: int, index: int) -> str:
    network = _network(cidr)
    length = network.prefixlen + bits
    if not (0 <= bits <= 32 and 0 <= index < 2**bits):
        raise ValueError
    first = int(network.network_address) + (index << (network.max_prefixlen - length))
    return str(type(network)((first, length)))


def _subnets(cidr: str, *bits: int) -> list[str]:
    """Allocate consecutive subnets, each aligned to its own size."""
    network = _network(cidr)
    offset = 0
    result = []
    for new_bits in bits:
        if not 1 <= new_bits <= 32:
            raise ValueError
        size = 1 << (network.max_prefixlen - network.prefixlen - new_bits)
        index = -(-offset // size)  # Round up.
        result.append(_subnet(cidr, new_bits, index))
        offset = (index + 1) * size
    return result


def _network(cidr: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    if not re.search(r"/[0-9]+$", cidr):
        raise ValueError
    return ipaddress.ip_network(cidr, strict=False)


def _range(*arguments: int) -> list[int]:
    """Return up to 1024 numbers. The step defaults to -1 if the end is below the start."""
    begin, end = (0, *arguments) if len(arguments) == 1 else arguments[:2]
    (step,) = arguments[2:] or (1 if begin <= end else -1,)
    result = range(begin, end, step)
    if len(result) > 1024 or (end - begin) * step < 0:
        raise ValueError
    return list(result)


def _slice(values: list[Any], begin: int, end: int) -> Any:
    return values[begin:end] if 0 <= begin <= end <= len(values) else ErrorValue("slice()")


def _lookup(values: Any, key: str, *default: Any) -> Any:
    if len(default) > 1:
        raise TypeError
    result = get_item(_require_type((dict, Lazy), values), key)
    return default[0] if isinstance(result, ErrorValue) and default else result


def _single_element(values: list[Any]) -> Any:
    return ErrorValue("one()") if len(values) > 1 else values[0] if values else None


def _sum(values: list[Any]) -> Any:
    first, *more = (_ARGUMENT_CONVERTERS["i"](element) for element in values)
    return to_number(sum(more, first))


def _unless_null(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda value: None if value is None else function(value)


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
            filter(None, [_ARGUMENT_CONVERTERS["L"](element) for element in lists if element is not None]),
            ErrorValue("coalescelist()"),
        ),
    ),
    "compact": (
        "C",
        lambda values: [
            word
            for element in values
            if (word := element if isinstance(element, PartialText) and element.text else _to_string(element))
        ],
    ),
    "concat": ("L", lambda first, *rest: [element for values in (first, *rest) for element in values]),
    "contains": ("C*", lambda values, target: _find_index(values, target) is not None),
    "distinct": ("C", _distinct),
    "element": ("Li", _element),
    "endswith": ("t", lambda value, end: value.endswith(end)),
    "flatten": ("C", _flatten),
    "floor": ("n", math.floor),
    "format": ("t*", _format),
    "index": (
        "L*",
        lambda values, element: ErrorValue("index()") if (at := _find_index(values, element)) is None else at,
    ),
    "join": ("tC", _join),
    "keys": ("M", lambda values: sorted(values)),
    "length": (
        "*",
        lambda value: len(
            _require_ascii(value) if isinstance(value, str) else _require_type((list, dict), value)
        ),
    ),
    "lookup": ("*t*", _lookup),
    "lower": ("t", str.lower),
    "max": ("n", lambda *arguments: max(arguments)),
    "merge": ("*", _merge),
    "min": ("n", lambda *arguments: min(arguments)),
    "nonsensitive": ("*", lambda value: value),
    "one": ("C", _single_element),
    "range": ("i", _range),
    "regexall": ("t", _regexall),
    "replace": (
        "t",
        lambda value, old, new: value.replace(old, new) if old[:1] != "/" else Unknown("replace()"),
    ),
    "reverse": ("C", lambda values: values[::-1]),
    "setproduct": ("C", _product),
    "slice": ("Li", _slice),
    "sort": ("C", lambda values: _sorted([_require_type(str, _to_string(element)) for element in values])),
    "split": ("t", lambda separator, value: value.split(separator)),
    "startswith": ("t", lambda value, begin: value.startswith(begin)),
    "sum": ("C", _sum),
    "title": ("t", lambda value: re.sub(r"\b[a-z]", lambda first: first[0].upper(), value)),
    "tobool": ("*", _unless_null(to_bool)),
    "tolist": ("*", _unless_null(lambda values: unify_types(list(_require_type(list, values))))),
    "tomap": ("*", _unless_null(lambda values: _map(_require_type(dict, values)))),
    "tonumber": ("*", _unless_null(to_number)),
    "toset": ("*", _unless_null(lambda values: _set(_require_type(list, values)))),
    "tostring": ("*", _to_string),
    "trimprefix": ("t", str.removeprefix),
    "trimspace": ("t", lambda value: value.strip()),
    "trimsuffix": ("t", str.removesuffix),
    "upper": ("t", str.upper),
    "values": ("M", lambda values: [values[key] for key in sorted(values)]),
    "zipmap": ("CL", lambda keys, values: dict(zip(map(_require_ascii, keys), values, strict=True))),
}
"""Each function's signature and implementation. The last letter of a signature may repeat."""


@dataclass(frozen=True)
class TypeConstraint:
    """A variable's type. ``list(string)`` has the name `list` and the argument `string`."""

    name: str
    arguments: tuple[Any, ...] = ()


_TYPE_CONSTRUCTORS = ("list", "set", "map", "object", "tuple", "optional")
PLAIN_TYPES = {name: TypeConstraint(name) for name in ("string", "number", "bool")}
"""The scope for evaluating type constraints."""


def convert_to_type(value: Any, target_type: Any) -> Any:
    """Convert a value to a variable's type, applying defaults such as ``optional(number, 3)``."""
    return too_large(value) or _convert(value, target_type)


def _convert(value: Any, target_type: Any) -> Any:
    if not isinstance(target_type, TypeConstraint) or isinstance(value, Unknown):
        return value
    type_argument = target_type.arguments[0] if target_type.arguments else None
    if target_type.name == "optional":
        return _convert(
            target_type.arguments[1] if value is None and len(target_type.arguments) > 1 else value,
            type_argument,
        )
    if target_type.name in PLAIN_TYPES:
        return call(f"to{target_type.name}", [value])
    if isinstance(value, dict) and target_type.name == "object" and isinstance(type_argument, dict):
        return {key: _convert(value.get(key), element) for key, element in type_argument.items()}
    if isinstance(value, list) and target_type.name == "tuple" and isinstance(type_argument, list):
        return [
            _convert(element, element_type)
            for element, element_type in zip(value, type_argument, strict=False)
        ]
    if isinstance(value, dict) and target_type.name == "map":
        return call("tomap", [{key: _convert(element, type_argument) for key, element in value.items()}])
    if isinstance(value, list) and target_type.name in ("list", "set"):
        return call(f"to{target_type.name}", [[_convert(element, type_argument) for element in value]])
    return value
