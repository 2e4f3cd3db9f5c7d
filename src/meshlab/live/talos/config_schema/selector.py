"""Type-check a Talos disk selector, which is a boolean CEL expression.

The supported subset follows v1.13.9 pkg/machinery/cel/celenv/celenv.go (DiskLocator): disk fields,
`system_disk`, sizes such as `100u * GB`, comparisons, `in`, `glob` and string methods. Anything else is
rejected.
"""

from __future__ import annotations

import re

FIELDS = {
    **dict.fromkeys(("size", "io_size", "sector_size"), "uint"),
    **dict.fromkeys(("readonly", "cdrom", "rotational"), "bool"),
    **dict.fromkeys(
        (
            "dev_path",
            "pretty_size",
            "model",
            "serial",
            "modalias",
            "wwid",
            "uuid",
            "bus_path",
            "sub_system",
            "transport",
        ),
        "string",
    ),
    **dict.fromkeys(("secondary_disks", "symlinks"), "list"),
}
UNITS = frozenset(["KB", "MB", "GB", "TB", "PB", "EB", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"])
METHODS = frozenset({"startsWith", "endsWith", "contains", "matches"})
COMPARISONS = frozenset({"==", "!=", "<", "<=", ">", ">="})

_TOKEN = re.compile(
    r"""\s*(?:(?P<text>"[^"\\\n]*"|'[^'\\\n]*')|(?P<number>\d+u?)|(?P<name>[A-Za-z_]\w*)"""
    r"""|(?P<sign>&&|\|\||[=!<>]=|[-!<>()\[\],.*+/%]))"""
)


class _Wrong(Exception):
    """The expression is invalid or unsupported."""


def problem(expression: str) -> str:
    """Return an error message for an invalid selector, or an empty string.

    Examples
    --------
    >>> problem('disk.transport == "nvme" && !system_disk')
    ''
    >>> problem("disk.size")
    'is a uint, not true or false'
    """
    try:
        kind = _Reader(_tokens(expression)).whole()
    except (_Wrong, RecursionError) as error:
        return str(error) or "is too deep"
    return "" if kind == "bool" else f"is a {kind}, not true or false"


def _tokens(text: str) -> list[tuple[str, str]]:
    tokens = []
    position = 0
    text = text.rstrip()
    while position < len(text):
        match = _TOKEN.match(text, position)
        if match is None:
            raise _Wrong(f"cannot be read at {text[position : position + 20]!r}")
        tokens.append((str(match.lastgroup), match[str(match.lastgroup)]))
        position = match.end()
    return tokens


class _Reader:
    """A recursive-descent parser whose methods return the CEL type of the expression they consume."""

    def __init__(self, tokens: list[tuple[str, str]]) -> None:
        self._tokens = [*tokens, ("end", "its end")]
        self._at = 0

    def whole(self) -> str:
        kind = self._joined("||")
        if self._next[0] != "end":
            raise _Wrong(f"has {self._next[1]!r} where an operator should be")
        return kind

    @property
    def _next(self) -> tuple[str, str]:
        return self._tokens[self._at]

    def _take(self, *signs: str) -> str:
        """Consume and return the next token if it is among `operators`. Otherwise return an empty string."""
        if self._next[1] in signs and self._next[0] in ("sign", "name"):
            self._at += 1
            return self._tokens[self._at - 1][1]
        return ""

    def _need(self, sign: str) -> None:
        if not self._take(sign):
            raise _Wrong(f"has {self._next[1]!r} where {sign!r} should be")

    def _joined(self, sign: str) -> str:
        def parse_operand() -> str:
            return self._joined("&&") if sign == "||" else self._compared()

        kind = parse_operand()
        while self._take(sign):
            if (kind, parse_operand()) != ("bool", "bool"):
                raise _Wrong(f"applies {sign} to a non-boolean")
        return kind

    def _compared(self) -> str:
        left = self._calculated()
        if operator := self._take(*COMPARISONS):
            right = self._calculated()
            if left != right:
                raise _Wrong(f"compares a {left} with a {right} ({operator})")
            return "bool"
        if self._take("in"):
            if self._calculated() != "list":
                raise _Wrong("applies `in` to a non-list")
            return "bool"
        return left

    def _calculated(self) -> str:
        kind = self._single()
        while operator := self._take("*", "+", "-", "/", "%"):
            other = self._single()
            if kind != other or kind == "bool" or (kind in ("string", "list") and operator != "+"):
                raise _Wrong(f"has a {kind} {operator} a {other}")
        return kind

    def _single(self) -> str:
        if self._take("!"):
            if self._single() != "bool":
                raise _Wrong("negates a non-boolean")
            return "bool"
        if self._take("("):
            kind = self._joined("||")
            self._need(")")
            return self._of(kind)
        if self._take("["):
            while not self._take("]"):
                self._joined("||")
                self._take(",")
            return "list"
        token_type, text = self._next
        self._at += token_type != "end"
        if token_type == "text":
            return self._of("string")
        if token_type == "number":
            return "uint" if text.endswith("u") else "int"
        if token_type == "name":
            return self._named(text)
        raise _Wrong(f"has {text!r} where a value should be")

    def _named(self, name: str) -> str:
        if name in ("system_disk", "true", "false"):
            return "bool"
        if name in UNITS:
            return "uint"
        if name == "glob":
            self._arguments(2)
            return "bool"
        if name != "disk":
            raise _Wrong(f"uses unknown name {name!r}")
        self._need(".")
        field = self._next[1]
        if field not in FIELDS:
            raise _Wrong(f"uses unknown field disk.{field}")
        self._at += 1
        return self._of(FIELDS[field])

    def _of(self, kind: str) -> str:
        """Consume any method calls on a value of type `kind` and return the result type."""
        while self._take("."):
            if kind != "string" or not self._take(*METHODS):
                raise _Wrong(f"calls {self._next[1]!r} on a {kind}")
            self._arguments(1)
            kind = "bool"
        return kind

    def _arguments(self, count: int) -> None:
        self._need("(")
        for number in range(count):
            if number:
                self._need(",")
            if self._joined("||") != "string":
                raise _Wrong("passes a non-string argument to a function")
        self._need(")")
