"""Type-check a Talos disk selector, which is a boolean expression in the Common Expression Language (CEL).

The supported subset follows v1.13.9 pkg/machinery/cel/celenv/celenv.go (DiskLocator): disk fields,
`system_disk`, sizes such as `100u * GB`, comparisons, `in`, `glob` and string methods. Anything else is
rejected.
"""

import re

DISK_FIELD_TYPES = {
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
STRING_METHODS = frozenset({"startsWith", "endsWith", "contains", "matches"})
COMPARISONS = frozenset({"==", "!=", "<", "<=", ">", ">="})

_TOKEN_PATTERN = re.compile(
    r"""\s*(?:(?P<text>"[^"\\\n]*"|'[^'\\\n]*')|(?P<number>\d+u?)|(?P<name>[A-Za-z_]\w*)"""
    r"""|(?P<sign>&&|\|\||[=!<>]=|[-!<>()\[\],.*+/%]))"""
)


class _SelectorError(Exception):
    """The expression is invalid or unsupported."""


def check_selector(expression: str) -> str:
    """Return an error message for an invalid selector, or an empty string.

    Examples
    --------
    >>> check_selector('disk.transport == "nvme" && !system_disk')
    ''
    >>> check_selector("disk.size")
    'is a uint, not true or false'
    """
    try:
        cel_type = _SelectorParser(_tokenize(expression)).parse()
    except (_SelectorError, RecursionError) as error:
        return str(error) or "is too deep"
    return "" if cel_type == "bool" else f"is a {cel_type}, not true or false"


def _tokenize(text: str) -> list[tuple[str, str]]:
    tokens = []
    position = 0
    text = text.rstrip()
    while position < len(text):
        match = _TOKEN_PATTERN.match(text, position)
        if match is None:
            raise _SelectorError(f"cannot be read at {text[position : position + 20]!r}")
        tokens.append((str(match.lastgroup), match[str(match.lastgroup)]))
        position = match.end()
    return tokens


class _SelectorParser:
    """A recursive-descent parser whose methods return the CEL type of the expression they consume."""

    def __init__(self, tokens: list[tuple[str, str]]) -> None:
        # (type, text) pairs. The text of the final sentinel appears in error messages.
        self._tokens = [*tokens, ("end", "its end")]
        self._position = 0

    def parse(self) -> str:
        cel_type = self._parse_logical("||")
        if self._next_token[0] != "end":
            raise _SelectorError(f"has {self._next_token[1]!r} where an operator should be")
        return cel_type

    @property
    def _next_token(self) -> tuple[str, str]:
        return self._tokens[self._position]

    def _accept(self, *operators: str) -> str:
        """Consume and return the next token if it is among `operators`. Otherwise return an empty string."""
        if self._next_token[1] in operators and self._next_token[0] in ("sign", "name"):
            self._position += 1
            return self._tokens[self._position - 1][1]
        return ""

    def _expect(self, operator: str) -> None:
        if not self._accept(operator):
            raise _SelectorError(f"has {self._next_token[1]!r} where {operator!r} should be")

    def _parse_logical(self, operator: str) -> str:
        def parse_operand() -> str:
            return self._parse_logical("&&") if operator == "||" else self._parse_comparison()

        cel_type = parse_operand()
        while self._accept(operator):
            if (cel_type, parse_operand()) != ("bool", "bool"):
                raise _SelectorError(f"applies {operator} to a non-boolean")
        return cel_type

    def _parse_comparison(self) -> str:
        left_type = self._parse_arithmetic()
        if operator := self._accept(*COMPARISONS):
            right_type = self._parse_arithmetic()
            if left_type != right_type:
                raise _SelectorError(f"compares a {left_type} with a {right_type} ({operator})")
            return "bool"
        if self._accept("in"):
            if self._parse_arithmetic() != "list":
                raise _SelectorError("applies `in` to a non-list")
            return "bool"
        return left_type

    def _parse_arithmetic(self) -> str:
        cel_type = self._parse_primary()
        while operator := self._accept("*", "+", "-", "/", "%"):
            right_type = self._parse_primary()
            if (
                cel_type != right_type
                or cel_type == "bool"
                or (cel_type in ("string", "list") and operator != "+")
            ):
                raise _SelectorError(f"has a {cel_type} {operator} a {right_type}")
        return cel_type

    def _parse_primary(self) -> str:
        if self._accept("!"):
            if self._parse_primary() != "bool":
                raise _SelectorError("negates a non-boolean")
            return "bool"
        if self._accept("("):
            cel_type = self._parse_logical("||")
            self._expect(")")
            return self._parse_method_calls(cel_type)
        if self._accept("["):
            while not self._accept("]"):
                self._parse_logical("||")
                self._accept(",")
            return "list"
        token_type, text = self._next_token
        # Never advance past the end sentinel.
        self._position += token_type != "end"
        if token_type == "text":
            return self._parse_method_calls("string")
        if token_type == "number":
            return "uint" if text.endswith("u") else "int"
        if token_type == "name":
            return self._parse_identifier(text)
        raise _SelectorError(f"has {text!r} where a value should be")

    def _parse_identifier(self, name: str) -> str:
        if name in ("system_disk", "true", "false"):
            return "bool"
        if name in UNITS:
            return "uint"
        if name == "glob":
            self._parse_arguments(2)
            return "bool"
        if name != "disk":
            raise _SelectorError(f"uses unknown name {name!r}")
        self._expect(".")
        field = self._next_token[1]
        if field not in DISK_FIELD_TYPES:
            raise _SelectorError(f"uses unknown field disk.{field}")
        self._position += 1
        return self._parse_method_calls(DISK_FIELD_TYPES[field])

    def _parse_method_calls(self, cel_type: str) -> str:
        """Consume any method calls on a value of type `cel_type` and return the result type."""
        while self._accept("."):
            if cel_type != "string" or not self._accept(*STRING_METHODS):
                raise _SelectorError(f"calls {self._next_token[1]!r} on a {cel_type}")
            self._parse_arguments(1)
            cel_type = "bool"
        return cel_type

    def _parse_arguments(self, count: int) -> None:
        self._expect("(")
        for number in range(count):
            if number:
                self._expect(",")
            if self._parse_logical("||") != "string":
                raise _SelectorError("passes a non-string argument to a function")
        self._expect(")")
