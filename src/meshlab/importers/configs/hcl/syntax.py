"""Parse HCL into blocks and attributes, compiling each expression to a function of a scope.

Follows the native syntax specification (github.com/hashicorp/hcl, hclsyntax/spec.md). A scope maps names such
as ``var``, ``local`` and ``aws_subnet`` to values.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from meshlab.base.errors import InputError
from meshlab.importers.configs.hcl.functions import call
from meshlab.importers.configs.hcl.values import (
    MAX_VALUE_LENGTH,
    OPERATORS,
    ErrorValue,
    PartialText,
    Set,
    Unknown,
    first_error,
    first_unknown,
    get_item,
    limit_size,
    to_bool,
    to_number,
    to_string,
    unify_types,
    walk_values,
)

Scope = Mapping[str, Any]
Expression = Callable[[Scope], Any]

FUNCTIONS = "()"
"""The key of a scope's file and template functions."""

_COMMENT = r"/\*(?>[^*]|\*(?!/))*+\*/|(?:#|//)[^\n]*+"
_INLINE_WHITESPACE = re.compile(rf"(?>[ \t\r]++|{_COMMENT})*+")
_MULTILINE_WHITESPACE = re.compile(rf"(?>\s++|{_COMMENT})*+")
_IDENTIFIER = re.compile(r"[^\W\d][\w-]*+")
_NUMBER = re.compile(r"[0-9]++(?:\.[0-9]++)?(?:[eE][+-]?[0-9]{1,2})?(?!\w)")
_CALL_START = re.compile(r"[ \t]*+\(")
_ATTRIBUTE_ACCESS = re.compile(r"\.\s*+([^\W\d][\w-]*+|[0-9]++)")
_SPLAT = re.compile(r"\[\s*+\*\s*+\]")
_HEREDOC = re.compile(r"<<(-?)([^\W\d][\w-]*+)[ \t\r]*\n")
_QUOTED_LITERAL_TEXT = re.compile(r"(?>[^\"\\$%\n]|\\[^\n]|\$\$\{|%%\{|[$%](?!\{))++")
_HEREDOC_LITERAL_TEXT = re.compile(r"(?>[^$%]|\$\$\{|%%\{|[$%](?!\{))++")
_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))|([$%])\4\{", re.DOTALL)
_ESCAPED_INTERPOLATION = re.compile(r"([$%])\1\{")
_MAX_DEPTH = 60


@dataclass
class _StepBudget:
    """The loop iterations remaining for a file. Visiting ten values costs one iteration."""

    left: int = 200_000

    def take(self) -> bool:
        self.left -= 1
        return self.left >= 0

    def charge_for(self, values: list[Any]) -> None:
        self.left -= len(walk_values(values)) // 10


@dataclass(frozen=True)
class Attribute:
    """A ``name = expression`` pair, as source text and as a compiled function."""

    line: int
    source: str
    value: Expression


@dataclass
class Body:
    """The contents of a block or file."""

    attributes: dict[str, Attribute] = field(default_factory=dict)
    blocks: list[Block] = field(default_factory=list)

    def find_blocks(self, kind: str) -> Iterator[Block]:
        """Return the blocks of one type."""
        return (block for block in self.blocks if block.kind == kind)


@dataclass(frozen=True)
class Block:
    """One block: ``resource "aws_instance" "master" { … }``."""

    kind: str
    labels: tuple[str, ...]
    line: int
    body: Body


def parse(text: str, file: str) -> Body:
    """Parse an HCL file. Raise `InputError` with the line number if it is invalid."""
    return _Parser(text.replace("\r\n", "\n"), file).parse_file()


class _Parser:
    def __init__(self, text: str, file: str) -> None:
        self.text = text.removeprefix("\ufeff")
        self.file = file
        self.position = self.open_brackets = self.depth = 0
        self.steps = _StepBudget()
        self._line_cache = 0, 1  # A position and its line number.

    # -- blocks

    def parse_file(self) -> Body:
        body = self.parse_body()
        if self.position < len(self.text):
            raise self.syntax_error("a name, a block or the end of the file")
        return body

    def parse_body(self) -> Body:
        result = Body()
        self.increase_depth()
        while True:
            self.position = _MULTILINE_WHITESPACE.match(self.text, self.position).end()  # type: ignore[union-attr]
            line = self.line()
            if not (name := self.take(_IDENTIFIER)):
                break
            if self.accept("="):
                begin = self.position
                value = self.parse_expression()
                result.attributes[name] = Attribute(line, self.text[begin : self.position].strip(), value)
            else:
                result.blocks.append(self.parse_block(name, line))
        self.depth -= 1
        return result

    def parse_block(self, kind: str, line: int) -> Block:
        labels = []
        while not self.accept("{"):
            if self.text.startswith('"', self.position):
                labels.append(str(self.parse_string()({})))
            elif name := self.take(_IDENTIFIER):
                labels.append(name)
            else:
                raise self.syntax_error("`=` or `{`")
        outer_brackets, self.open_brackets = self.open_brackets, 0
        body = self.parse_body()
        self.expect("}")
        self.open_brackets = outer_brackets
        return Block(kind, tuple(labels), line, body)

    # -- expressions

    def parse_expression(self) -> Expression:
        self.increase_depth()
        condition = self.parse_binary(0)
        if self.accept("?"):
            if_true = self.parse_expression()
            self.expect(":")
            if_false = self.parse_expression()
            condition = _conditional(condition, if_true, if_false, self.steps)
        self.depth -= 1
        return condition

    def parse_binary(self, level: int) -> Expression:
        if level == len(OPERATORS):
            return self.parse_unary()
        left = self.parse_binary(level + 1)
        while symbol := next((symbol for symbol in OPERATORS[level] if self.accept(symbol)), ""):
            left = _operation(OPERATORS[level][symbol], left, self.parse_binary(level + 1))
        return left

    def parse_unary(self) -> Expression:
        for symbol, operator in (("!", _not), ("-", _minus)):
            if self.accept(symbol):
                self.increase_depth()
                operand = self.parse_unary()
                self.depth -= 1
                return lambda scope: operator(operand(scope))
        return self.parse_traversal(self.parse_term())

    def parse_term(self) -> Expression:
        self.skip_whitespace()
        if self.text.startswith('"', self.position):
            return self.parse_string()
        if heredoc := _HEREDOC.match(self.text, self.position):
            return self.parse_heredoc(heredoc)
        if digits := self.take(_NUMBER):
            value = to_number(float(digits)) if len(digits) <= 15 else Unknown("a high-precision number")
            return lambda _: value
        for begin, end, read in (
            ("(", ")", self.parse_expression),
            ("[", "]", self.parse_tuple),
            ("{", "}", self.parse_object),
        ):
            if self.accept(begin):
                return self.parse_bracketed(read, end)
        if name := self.take(_IDENTIFIER):
            return self.parse_identifier(name)
        raise self.syntax_error("a value")

    def parse_bracketed(self, parse_content: Callable[[], Expression], end: str) -> Expression:
        """Parse up to a closing bracket. Until then, a line break does not end the expression."""
        self.open_brackets += 1
        content = parse_content()
        self.expect(end)
        self.open_brackets -= 1
        return content

    def parse_identifier(self, name: str) -> Expression:
        while self.text.startswith("::", self.position):  # provider::aws::arn_parse(…)
            self.position += 2
            name = f"{name}::{self.take(_IDENTIFIER)}"
        if call_start := _CALL_START.match(self.text, self.position):
            self.position = call_start.end()
            return self.parse_call(name)
        keywords = {"true": True, "false": False, "null": None}
        if name in keywords:
            return lambda _: keywords[name]
        return lambda scope: scope[name] if name in scope else Unknown(name)

    def parse_call(self, name: str) -> Expression:
        self.open_brackets += 1
        arguments = []
        spread = False
        while not self.accept(")"):
            arguments.append(self.parse_expression())
            spread = self.accept("...")
            if not self.accept(","):
                self.expect(")")
                break
        self.open_brackets -= 1

        def evaluate(scope: Scope) -> Any:
            values = [element(scope) for element in arguments]
            if spread and not isinstance(values[-1], list):
                return first_unknown(values) or Unknown(f"{name}()")
            if spread:
                values[-1:] = values[-1]
            self.steps.charge_for(values)
            if FUNCTIONS in scope and (result := scope[FUNCTIONS](name, values)) is not NotImplemented:
                return result
            return _discard_partial_text(call(name, values))

        return evaluate

    def parse_traversal(self, value: Expression) -> Expression:
        """Parse the accessors after a value: ``.id``, ``[0]``, ``[*].id``."""
        for _ in range(_MAX_DEPTH):
            if self.take(_SPLAT):
                self.increase_depth()
                rest = self.parse_traversal(lambda scope: scope[""])
                self.depth -= 1
                return _splat(value, rest)
            if self.accept(".*"):
                # A legacy splat covers only attributes; a following index applies to the whole list.
                value = _splat(value, self.parse_attribute_access(lambda scope: scope[""]))
            elif _ATTRIBUTE_ACCESS.match(self.text, self.position):
                value = self.parse_attribute_access(value)
            elif self.accept("["):
                value = _item(value, self.parse_bracketed(self.parse_expression, "]"))
            else:
                return value
        raise InputError.single(self.file, "expressions are nested too deeply", "", self.line())

    def parse_attribute_access(self, value: Expression) -> Expression:
        while step := self.take(_ATTRIBUTE_ACCESS):
            value = _item(value, lambda _, name=step[1:].strip(): name)  # type: ignore[misc]
        return value

    def parse_tuple(self) -> Expression:
        if self.take(re.compile(r"for\b(?!\s*[,\]])")):
            return self.parse_for("")
        result: list[Expression] = []
        while not self.peek("]"):
            result.append(self.parse_expression())
            if not self.accept(","):
                break
        return lambda scope: _list([element(scope) for element in result])

    def parse_object(self) -> Expression:
        if self.take(re.compile(r"for\b(?!\s*[=:])")):
            return self.parse_for("=>")
        result: list[tuple[Expression, Expression]] = []
        while not self.peek("}"):
            name = re.compile(r"[^\W\d][\w-]*+(?=\s*[=:])").match(self.text, self.position)
            if name:
                self.position = name.end()
                key: Expression = lambda _, key=name[0]: key  # type: ignore[misc]  # noqa: E731
            else:
                key = self.parse_expression()
            if not self.accept("=") and not self.accept(":"):
                raise self.syntax_error("`=`")
            result.append((key, self.parse_expression()))
            self.accept(",")
        return lambda scope: _map([(key(scope), value(scope)) for key, value in result])

    def parse_for(self, key_separator: str) -> Expression:
        names = [self.expect_name()]
        if self.accept(","):
            names.append(self.expect_name())
        if self.expect_name() != "in":
            raise self.syntax_error("`in`")
        collection = self.parse_expression()
        self.expect(":")
        item_expression = self.parse_expression()
        value_expression = None
        if key_separator:
            self.expect(key_separator)
            value_expression = self.parse_expression()
        grouped = self.accept("...")
        condition = self.parse_expression() if self.take(re.compile(r"if\b")) else None

        def evaluate(scope: Scope) -> Any:
            items = iteration_pairs(collection(scope))
            if isinstance(items, Unknown):
                return items
            result = []
            for pair in items:
                if not self.steps.take():
                    return Unknown("an oversized loop")
                loop_scope = {**scope, **dict(zip(names, pair[-len(names) :], strict=True))}
                is_included = to_bool(condition(loop_scope)) if condition else True
                if isinstance(is_included, Unknown):
                    return is_included
                if is_included:
                    item = item_expression(loop_scope)
                    result.append((item, value_expression(loop_scope) if value_expression else None))
            if not value_expression:
                return _list([element for element, _ in result])
            return _group_by_key(result) if grouped else _map(result, unique_keys=True)

        return evaluate

    # -- strings

    def parse_string(self) -> Expression:
        self.position += 1
        parts = self.parse_template(_QUOTED_LITERAL_TEXT, lambda: self.text.startswith('"', self.position))
        self.position += 1
        return _template([_unescape(part) if isinstance(part, str) else part for part in parts])

    def parse_heredoc(self, opener: re.Match[str]) -> Expression:
        """Parse a heredoc as a template, using a nested parser."""
        terminator = re.compile(rf"^[ \t]*{re.escape(opener[2])}[ \t\r]*$", re.MULTILINE).search(
            self.text, opener.end()
        )
        if not terminator:
            raise self.syntax_error(f"the heredoc terminator {opener[2]}")
        lines = self.text[opener.end() : terminator.start()]
        heredoc_parser = _Parser(_dedent(lines) if opener[1] else lines, self.file)
        heredoc_parser.depth, heredoc_parser.steps = self.depth, self.steps
        try:
            parts = heredoc_parser.parse_template(
                _HEREDOC_LITERAL_TEXT, lambda: heredoc_parser.position >= len(heredoc_parser.text)
            )
        except InputError:
            # Templates with directives add nothing that the design needs.
            parts = [lambda _: Unknown("a multi-line string")]
        self.position = terminator.end()
        return _template(
            [_ESCAPED_INTERPOLATION.sub(r"\1{", part) if isinstance(part, str) else part for part in parts]
        )

    def parse_template(
        self, literal_pattern: re.Pattern[str], is_at_end: Callable[[], bool]
    ) -> list[str | Expression]:
        parts: list[str | Expression] = []
        while not is_at_end():
            if result := literal_pattern.match(self.text, self.position):
                parts.append(result[0])
                self.position = result.end()
            elif self.text.startswith("${", self.position):
                self.position += 2
                self.open_brackets += 1
                has_strip_marker = self.accept("~")
                value = self.parse_expression()
                has_strip_marker |= self.accept("~")
                parts.append((lambda _: Unknown("a template directive")) if has_strip_marker else value)
                self.expect("}")
                self.open_brackets -= 1
            elif self.text.startswith("%{", self.position):
                self.position = self.text.find("}", self.position) + 1 or len(self.text)
                parts.append(lambda _: Unknown("a template directive"))
            else:
                raise self.syntax_error("a closing quote")
        return parts

    # -- tokens

    def skip_whitespace(self) -> None:
        pattern = _MULTILINE_WHITESPACE if self.open_brackets else _INLINE_WHITESPACE
        self.position = pattern.match(self.text, self.position).end()  # type: ignore[union-attr]

    def take(self, pattern: re.Pattern[str]) -> str:
        self.skip_whitespace()
        result = pattern.match(self.text, self.position)
        self.position = result.end() if result else self.position
        return result[0] if result else ""

    def expect_name(self) -> str:
        if name := self.take(_IDENTIFIER):
            return name
        raise self.syntax_error("a name")

    def peek(self, symbol: str) -> bool:
        self.skip_whitespace()
        return self.text.startswith(symbol, self.position)

    def accept(self, symbol: str) -> bool:
        """Consume a symbol if it is next, unless it only starts ``==``, ``=>`` or ``!=``."""
        longer = {"=": ("==", "=>"), "!": ("!=",)}.get(symbol, ())
        result = self.peek(symbol) and not (longer and self.text.startswith(longer, self.position))
        self.position += len(symbol) * result
        return result

    def expect(self, symbol: str) -> None:
        if not self.accept(symbol):
            raise self.syntax_error(f"`{symbol}`")

    def increase_depth(self) -> None:
        self.depth += 1
        if self.depth > _MAX_DEPTH:
            raise InputError.single(self.file, "expressions are nested too deeply", "", self.line())

    def line(self) -> int:
        cached_position, line = self._line_cache
        if self.position >= cached_position:
            self._line_cache = self.position, line + self.text.count("\n", cached_position, self.position)
        return self._line_cache[1]

    def syntax_error(self, expected: str) -> InputError:
        message = f"not valid HCL: expected {expected}"
        return InputError.single(self.file, message, "run `terraform fmt` for details", self.line())


def _conditional(
    condition: Expression, if_true: Expression, if_false: Expression, steps: _StepBudget
) -> Expression:
    def evaluate(scope: Scope) -> Any:
        condition_value = to_bool(condition(scope))
        if isinstance(condition_value, Unknown):
            return condition_value
        branch_values = [if_true(scope), if_false(scope)][:: 1 if condition_value else -1]
        steps.charge_for(branch_values)
        unified = first_unknown(branch_values[:1]) or unify_types(branch_values)
        return unified if isinstance(unified, Unknown) else unified[0]

    return evaluate


def _operation(operator: Callable[[Any, Any], Any], left: Expression, right: Expression) -> Expression:
    return lambda scope: operator(left(scope), right(scope))


def _not(value: Any) -> Any:
    operand = to_bool(value)
    return operand if isinstance(operand, Unknown) else not operand


def _minus(value: Any) -> Any:
    operand = to_number(value)
    return operand if isinstance(operand, Unknown) else -operand


def _item(value: Expression, key: Expression) -> Expression:
    return lambda scope: get_item(value(scope), key(scope))


def _splat(value: Expression, path: Expression) -> Expression:
    """Apply `path` to each element of a value. The current element is in the scope under the empty name."""

    def evaluate(scope: Scope) -> Any:
        collection = value(scope)
        if isinstance(collection, Unknown):
            return collection
        items = collection if isinstance(collection, list) else [] if collection is None else [collection]
        return _list([path({**scope, "": element}) for element in items])

    return evaluate


def iteration_pairs(value: Any) -> Any:
    """Return the key-value pairs that a loop iterates over."""
    if isinstance(value, list):
        return [(element, element) for element in value] if isinstance(value, Set) else list(enumerate(value))
    if isinstance(value, dict):
        return sorted(value.items())
    if isinstance(value, Unknown):
        return value
    return (ErrorValue if value is None else Unknown)("a loop over a non-collection")


def _list(values: list[Any]) -> Any:
    return first_error(values) or limit_size(values)


def _map(pairs: list[tuple[Any, Any]], *, unique_keys: bool = False) -> Any:
    keys = [to_string(key) for key, _ in pairs]
    values = [value for _, value in pairs]
    if unknown := first_error(values) or first_unknown(keys):
        return unknown
    result = dict(zip(keys, values, strict=True))
    return ErrorValue("a duplicate key") if unique_keys and len(result) < len(keys) else limit_size(result)


def _group_by_key(pairs: list[tuple[Any, Any]]) -> Any:
    groups: dict[Any, list[Any]] = {}
    for key, value in pairs:
        groups.setdefault(to_string(key), []).append(value)
    return _map([(key, _list(values)) for key, values in groups.items()])


def _template(parts: list[str | Expression]) -> Expression:
    if len(parts) == 1 and not isinstance(parts[0], str):
        return parts[0]

    def evaluate(scope: Scope) -> Any:
        values = [part if isinstance(part, str) else to_string(part(scope)) for part in parts]
        return _discard_partial_text(first_unknown(values)) or limit_size(
            "".join(values)[: MAX_VALUE_LENGTH + 1]
        )

    return evaluate


def _discard_partial_text(value: Any) -> Any:
    """Convert `PartialText` to a plain `Unknown`, because its text is no longer valid after an operation."""
    return Unknown(value.reason) if isinstance(value, PartialText) else value


def _dedent(lines: str) -> str:
    """Remove the common indentation of a ``<<-`` heredoc, leaving blank lines unchanged."""
    indent = min(map(len, re.findall(r"^[ \t]*+(?=[^\n])", lines, re.MULTILINE)), default=0)
    return re.sub(rf"^[ \t]{{{indent}}}(?=[ \t]*+[^\n])", "", lines, flags=re.MULTILINE)


def _unescape(part: str) -> str:

    def decode(match: re.Match[str]) -> str:
        if code := match[1] or match[2]:
            return chr(min(int(code, 16), 0x10FFFF))
        return f"{match[4]}{{" if match[4] else {"n": "\n", "t": "\t", "r": "\r"}.get(match[3], match[3])

    return _ESCAPE.sub(decode, part)
