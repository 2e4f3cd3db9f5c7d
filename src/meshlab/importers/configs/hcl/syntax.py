"""Parse HCL into blocks and attributes, compiling each expression to a function of a scope.

Follows the native syntax specification (github.com/hashicorp/hcl, hclsyntax/spec.md). A scope maps names such
as ``var``, ``local`` and ``aws_subnet`` to values.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from meshlab.importers.configs.hcl.functions import call
from meshlab.importers.configs.hcl.values import (
    LARGEST,
    OPERATORS,
    Fails,
    PartialText,
    Set,
    Unknown,
    alike,
    bounded,
    failure,
    item,
    number,
    text,
    truth,
    unknown,
    within,
)
from meshlab.model.errors import InputError

Scope = Mapping[str, Any]
Expression = Callable[[Scope], Any]

FUNCTIONS = "()"
"""The key of a scope's file and template functions."""

_COMMENT = r"/\*(?>[^*]|\*(?!/))*+\*/|(?:#|//)[^\n]*+"
_SPACE = re.compile(rf"(?>[ \t\r]++|{_COMMENT})*+")
_SPACES = re.compile(rf"(?>\s++|{_COMMENT})*+")
_NAME = re.compile(r"[^\W\d][\w-]*+")
_NUMBER = re.compile(r"[0-9]++(?:\.[0-9]++)?(?:[eE][+-]?[0-9]{1,2})?(?!\w)")
_CALLED = re.compile(r"[ \t]*+\(")
_STEP = re.compile(r"\.\s*+([^\W\d][\w-]*+|[0-9]++)")
_SPLAT = re.compile(r"\[\s*+\*\s*+\]")
_HEREDOC = re.compile(r"<<(-?)([^\W\d][\w-]*+)[ \t\r]*\n")
_PLAIN = re.compile(r"(?>[^\"\\$%\n]|\\[^\n]|\$\$\{|%%\{|[$%](?!\{))++")
_PLAIN_LINES = re.compile(r"(?>[^$%]|\$\$\{|%%\{|[$%](?!\{))++")
_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))|([$%])\4\{", re.DOTALL)
_SIGN = re.compile(r"([$%])\1\{")
_DEEPEST = 60


@dataclass
class _Steps:
    """The loop iterations remaining for a file. Visiting ten values costs one iteration."""

    left: int = 200_000

    def take(self) -> bool:
        self.left -= 1
        return self.left >= 0

    def look_through(self, values: list[Any]) -> None:
        self.left -= len(within(values)) // 10


@dataclass(frozen=True)
class Attribute:
    """A ``name = expression`` pair, as source text and as a compiled function."""

    line: int
    written: str
    value: Expression


@dataclass
class Body:
    """The contents of a block or file."""

    attributes: dict[str, Attribute] = field(default_factory=dict)
    blocks: list[Block] = field(default_factory=list)

    def of(self, kind: str) -> Iterator[Block]:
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
    return _Parser(text.replace("\r\n", "\n"), file).whole()


class _Parser:
    def __init__(self, text: str, file: str) -> None:
        self.text = text.removeprefix("\ufeff")
        self.file = file
        self.at = self.open = self.depth = 0
        self.steps = _Steps()
        self._counted = 0, 1

    # -- blocks

    def whole(self) -> Body:
        body = self.body()
        if self.at < len(self.text):
            raise self.wrong("a name, a block or the end of the file")
        return body

    def body(self) -> Body:
        result = Body()
        self.go_deeper()
        while True:
            self.at = _SPACES.match(self.text, self.at).end()  # type: ignore[union-attr]
            line = self.line()
            if not (name := self.take(_NAME)):
                break
            if self.sign("="):
                begin = self.at
                value = self.expression()
                result.attributes[name] = Attribute(line, self.text[begin : self.at].strip(), value)
            else:
                result.blocks.append(self.block(name, line))
        self.depth -= 1
        return result

    def block(self, kind: str, line: int) -> Block:
        labels = []
        while not self.sign("{"):
            if self.text.startswith('"', self.at):
                labels.append(str(self.quoted()({})))
            elif name := self.take(_NAME):
                labels.append(name)
            else:
                raise self.wrong("`=` or `{`")
        open_, self.open = self.open, 0
        body = self.body()
        self.must("}")
        self.open = open_
        return Block(kind, tuple(labels), line, body)

    # -- expressions

    def expression(self) -> Expression:
        self.go_deeper()
        condition = self.operation(0)
        if self.sign("?"):
            if_true = self.expression()
            self.must(":")
            if_false = self.expression()
            condition = _choice(condition, if_true, if_false, self.steps)
        self.depth -= 1
        return condition

    def operation(self, level: int) -> Expression:
        if level == len(OPERATORS):
            return self.single()
        left = self.operation(level + 1)
        while symbol := next((symbol for symbol in OPERATORS[level] if self.sign(symbol)), ""):
            left = _operation(OPERATORS[level][symbol], left, self.operation(level + 1))
        return left

    def single(self) -> Expression:
        for symbol, operator in (("!", _not), ("-", _minus)):
            if self.sign(symbol):
                self.go_deeper()
                inner = self.single()
                self.depth -= 1
                return lambda scope: operator(inner(scope))
        return self.path(self.term())

    def term(self) -> Expression:
        self.skip()
        if self.text.startswith('"', self.at):
            return self.quoted()
        if heredoc := _HEREDOC.match(self.text, self.at):
            return self.heredoc(heredoc)
        if digits := self.take(_NUMBER):
            value = number(float(digits)) if len(digits) <= 15 else Unknown("a high-precision number")
            return lambda _: value
        for begin, end, read in (("(", ")", self.expression), ("[", "]", self.items), ("{", "}", self.pairs)):
            if self.sign(begin):
                self.open += 1
                result = read()
                self.must(end)
                self.open -= 1
                return result
        if name := self.take(_NAME):
            return self.named(name)
        raise self.wrong("a value")

    def named(self, name: str) -> Expression:
        while self.text.startswith("::", self.at):  # provider::aws::arn_parse(…)
            self.at += 2
            name = f"{name}::{self.take(_NAME)}"
        if opens := _CALLED.match(self.text, self.at):
            self.at = opens.end()
            return self.called(name)
        words = {"true": True, "false": False, "null": None}
        if name in words:
            return lambda _: words[name]
        return lambda scope: scope[name] if name in scope else Unknown(name)

    def called(self, name: str) -> Expression:
        self.open += 1
        arguments = []
        spread = False
        while not self.sign(")"):
            arguments.append(self.expression())
            spread = self.sign("...")
            if not self.sign(","):
                self.must(")")
                break
        self.open -= 1

        def value(scope: Scope) -> Any:
            values = [element(scope) for element in arguments]
            if spread and not isinstance(values[-1], list):
                return unknown(values) or Unknown(f"{name}()")
            if spread:
                values[-1:] = values[-1]
            self.steps.look_through(values)
            if FUNCTIONS in scope and (result := scope[FUNCTIONS](name, values)) is not NotImplemented:
                return result
            return _opaque(call(name, values))

        return value

    def path(self, value: Expression) -> Expression:
        """Parse the accessors after a value: ``.id``, ``[0]``, ``[*].id``."""
        for _ in range(_DEEPEST):
            if self.take(_SPLAT):
                self.go_deeper()
                rest = self.path(lambda scope: scope[""])
                self.depth -= 1
                return _of_each(value, rest)
            if self.sign(".*"):
                # A legacy splat covers only attributes; a following index applies to the whole list.
                value = _of_each(value, self.names(lambda scope: scope[""]))
            elif _STEP.match(self.text, self.at):
                value = self.names(value)
            elif self.sign("["):
                self.open += 1
                key = self.expression()
                self.must("]")
                self.open -= 1
                value = _item(value, key)
            else:
                return value
        raise InputError.single(self.file, "expressions are nested too deeply", "", self.line())

    def names(self, value: Expression) -> Expression:
        while step := self.take(_STEP):
            value = _item(value, lambda _, name=step[1:].strip(): name)  # type: ignore[misc]
        return value

    def items(self) -> Expression:
        if self.take(re.compile(r"for\b(?!\s*[,\]])")):
            return self.loop("")
        result: list[Expression] = []
        while not self.ahead("]"):
            result.append(self.expression())
            if not self.sign(","):
                break
        return lambda scope: _list([element(scope) for element in result])

    def pairs(self) -> Expression:
        if self.take(re.compile(r"for\b(?!\s*[=:])")):
            return self.loop("=>")
        result: list[tuple[Expression, Expression]] = []
        while not self.ahead("}"):
            name = re.compile(r"[^\W\d][\w-]*+(?=\s*[=:])").match(self.text, self.at)
            if name:
                self.at = name.end()
                key: Expression = lambda _, key=name[0]: key  # type: ignore[misc]  # noqa: E731
            else:
                key = self.expression()
            if not self.sign("=") and not self.sign(":"):
                raise self.wrong("`=`")
            result.append((key, self.expression()))
            self.sign(",")
        return lambda scope: _map([(key(scope), value(scope)) for key, value in result])

    def loop(self, between: str) -> Expression:
        names = [self.a_name()]
        if self.sign(","):
            names.append(self.a_name())
        if self.a_name() != "in":
            raise self.wrong("`in`")
        collection = self.expression()
        self.must(":")
        first = self.expression()
        second = None
        if between:
            self.must(between)
            second = self.expression()
        grouped = self.sign("...")
        condition = self.expression() if self.take(re.compile(r"if\b")) else None

        def value(scope: Scope) -> Any:
            items = keyed(collection(scope))
            if isinstance(items, Unknown):
                return items
            result = []
            for pair in items:
                if not self.steps.take():
                    return Unknown("an oversized loop")
                inner = {**scope, **dict(zip(names, pair[-len(names) :], strict=True))}
                wanted = truth(condition(inner)) if condition else True
                if isinstance(wanted, Unknown):
                    return wanted
                if wanted:
                    result.append((first(inner), second(inner) if second else None))
            if not second:
                return _list([element for element, _ in result])
            return _grouped(result) if grouped else _map(result, once=True)

        return value

    # -- strings

    def quoted(self) -> Expression:
        self.at += 1
        parts = self.template(_PLAIN, lambda: self.text.startswith('"', self.at))
        self.at += 1
        return _template([_escaped(part) if isinstance(part, str) else part for part in parts])

    def heredoc(self, begin: re.Match[str]) -> Expression:
        """Parse a heredoc as a template, using a nested parser."""
        end = re.compile(rf"^[ \t]*{re.escape(begin[2])}[ \t\r]*$", re.MULTILINE).search(
            self.text, begin.end()
        )
        if not end:
            raise self.wrong(f"the heredoc terminator {begin[2]}")
        lines = self.text[begin.end() : end.start()]
        inner = _Parser(_flush(lines) if begin[1] else lines, self.file)
        inner.depth, inner.steps = self.depth, self.steps
        try:
            parts = inner.template(_PLAIN_LINES, lambda: inner.at >= len(inner.text))
        except InputError:
            # Templates with directives add nothing that the design needs.
            parts = [lambda _: Unknown("a multi-line string")]
        self.at = end.end()
        return _template([_SIGN.sub(r"\1{", part) if isinstance(part, str) else part for part in parts])

    def template(self, plain: re.Pattern[str], ended: Callable[[], bool]) -> list[str | Expression]:
        parts: list[str | Expression] = []
        while not ended():
            if result := plain.match(self.text, self.at):
                parts.append(result[0])
                self.at = result.end()
            elif self.text.startswith("${", self.at):
                self.at += 2
                self.open += 1
                strips = self.sign("~")
                value = self.expression()
                strips |= self.sign("~")
                parts.append((lambda _: Unknown("a template directive")) if strips else value)
                self.must("}")
                self.open -= 1
            elif self.text.startswith("%{", self.at):
                self.at = self.text.find("}", self.at) + 1 or len(self.text)
                parts.append(lambda _: Unknown("a template directive"))
            else:
                raise self.wrong("a closing quote")
        return parts

    # -- tokens

    def skip(self) -> None:
        self.at = (_SPACES if self.open else _SPACE).match(self.text, self.at).end()  # type: ignore[union-attr]

    def take(self, pattern: re.Pattern[str]) -> str:
        self.skip()
        result = pattern.match(self.text, self.at)
        self.at = result.end() if result else self.at
        return result[0] if result else ""

    def a_name(self) -> str:
        if name := self.take(_NAME):
            return name
        raise self.wrong("a name")

    def ahead(self, sign: str) -> bool:
        self.skip()
        return self.text.startswith(sign, self.at)

    def sign(self, sign: str) -> bool:
        """Consume a symbol if it is next, unless it only starts ``==``, ``=>`` or ``!=``."""
        longer = {"=": ("==", "=>"), "!": ("!=",)}.get(sign, ())
        result = self.ahead(sign) and not (longer and self.text.startswith(longer, self.at))
        self.at += len(sign) * result
        return result

    def must(self, sign: str) -> None:
        if not self.sign(sign):
            raise self.wrong(f"`{sign}`")

    def go_deeper(self) -> None:
        self.depth += 1
        if self.depth > _DEEPEST:
            raise InputError.single(self.file, "expressions are nested too deeply", "", self.line())

    def line(self) -> int:
        at, line = self._counted
        if self.at >= at:
            self._counted = self.at, line + self.text.count("\n", at, self.at)
        return self._counted[1]

    def wrong(self, wanted: str) -> InputError:
        message = f"not valid HCL: expected {wanted}"
        return InputError.single(self.file, message, "run `terraform fmt` for details", self.line())


def _choice(condition: Expression, yes: Expression, no: Expression, steps: _Steps) -> Expression:
    def value(scope: Scope) -> Any:
        met = truth(condition(scope))
        if isinstance(met, Unknown):
            return met
        both = [yes(scope), no(scope)][:: 1 if met else -1]
        steps.look_through(both)
        unified = unknown(both[:1]) or alike(both)
        return unified if isinstance(unified, Unknown) else unified[0]

    return value


def _operation(work: Callable[[Any, Any], Any], left: Expression, right: Expression) -> Expression:
    return lambda scope: work(left(scope), right(scope))


def _not(value: Any) -> Any:
    operand = truth(value)
    return operand if isinstance(operand, Unknown) else not operand


def _minus(value: Any) -> Any:
    operand = number(value)
    return operand if isinstance(operand, Unknown) else -operand


def _item(value: Expression, key: Expression) -> Expression:
    return lambda scope: item(value(scope), key(scope))


def _of_each(value: Expression, path: Expression) -> Expression:
    def each(scope: Scope) -> Any:
        collection = value(scope)
        if isinstance(collection, Unknown):
            return collection
        items = collection if isinstance(collection, list) else [] if collection is None else [collection]
        return _list([path({**scope, "": element}) for element in items])

    return each


def keyed(value: Any) -> Any:
    """Return the key-value pairs that a loop iterates over."""
    if isinstance(value, list):
        return [(element, element) for element in value] if isinstance(value, Set) else list(enumerate(value))
    if isinstance(value, dict):
        return sorted(value.items())
    if isinstance(value, Unknown):
        return value
    return (Fails if value is None else Unknown)("a loop over a non-collection")


def _list(values: list[Any]) -> Any:
    return failure(values) or bounded(values)


def _map(pairs: list[tuple[Any, Any]], *, once: bool = False) -> Any:
    keys = [text(key) for key, _ in pairs]
    values = [value for _, value in pairs]
    if missing := failure(values) or unknown(keys):
        return missing
    result = dict(zip(keys, values, strict=True))
    return Fails("a duplicate key") if once and len(result) < len(keys) else bounded(result)


def _grouped(pairs: list[tuple[Any, Any]]) -> Any:
    groups: dict[Any, list[Any]] = {}
    for key, value in pairs:
        groups.setdefault(text(key), []).append(value)
    return _map([(key, _list(values)) for key, values in groups.items()])


def _template(parts: list[str | Expression]) -> Expression:
    if len(parts) == 1 and not isinstance(parts[0], str):
        return parts[0]

    def value(scope: Scope) -> Any:
        values = [part if isinstance(part, str) else text(part(scope)) for part in parts]
        return _opaque(unknown(values)) or bounded("".join(values)[: LARGEST + 1])

    return value


def _opaque(value: Any) -> Any:
    """An operation on partial text invalidates that text."""
    return Unknown(value.why) if isinstance(value, PartialText) else value


def _flush(lines: str) -> str:
    """Remove the common indentation of a ``<<-`` heredoc, leaving blank lines unchanged."""
    indent = min(map(len, re.findall(r"^[ \t]*+(?=[^\n])", lines, re.MULTILINE)), default=0)
    return re.sub(rf"^[ \t]{{{indent}}}(?=[ \t]*+[^\n])", "", lines, flags=re.MULTILINE)


def _escaped(part: str) -> str:

    def decode(found: re.Match[str]) -> str:
        if code := found[1] or found[2]:
            return chr(min(int(code, 16), 0x10FFFF))
        return f"{found[4]}{{" if found[4] else {"n": "\n", "t": "\t", "r": "\r"}.get(found[3], found[3])

    return _ESCAPE.sub(decode, part)
