"""Terraform's file, template and encoding functions, which configurations use for node lists and Talos patches."""

import json
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import Limits, parse_yaml, read_text, strip_positions
from meshlab.importers.configs.hcl.syntax import FUNCTIONS, Scope, iteration_pairs, parse
from meshlab.importers.configs.hcl.values import (
    UNKNOWN_PLACEHOLDER,
    PartialText,
    Unknown,
    to_bool,
    to_string,
    too_large,
)

_SUFFIXES = {".yaml", ".yml", ".json", ".tftpl", ".tpl", ".tmpl"}
"""The file types that may be read. Other files, such as keys and tokens, are never opened."""
_LIMITS = Limits(size=2.0**18, values=20_000)
# Groups: `$` or `%`, the left strip marker, the content and the right strip marker.
_TAG = re.compile(r"(?<![$%])([$%])\{(~?)((?>[^{}~]|\{[^{}]*+\})*+)(~?)\}")
_LOOP = re.compile(r"for\s+(?:([\w-]+)\s*,\s*)?([\w-]+)\s+in\b(.*)", re.DOTALL)
_MAX_OUTPUT = 5_000_000

Token = tuple[str, str]
"""``$`` and an expression, ``%`` and a directive, or an empty string and literal text."""


class Functions:
    """The functions of one configuration. Files are read relative to `root`; without it none is read."""

    def __init__(self, root: Path | None) -> None:
        self._root = root
        self._budget = _MAX_OUTPUT
        self._read = cache(self._read_file)
        self._decode = cache(lambda content: strip_positions(parse_yaml(content, "", _LIMITS)))
        self._expression = cache(lambda source: parse(f"x = ({source})", "").attributes["x"].value)

    def __call__(self, name: str, arguments: list[Any]) -> Any:
        """Return a function's result, or NotImplemented if it is not one of these."""
        try:
            match name, arguments:
                case "file", [str(path)]:
                    return self._read(path)
                case "templatefile", [str(path), dict(variables)]:
                    pieces = self._render(_tokenize(self._read(path)), {**variables, FUNCTIONS: self})
                    return PartialText(f"{name}()", "".join(pieces))
                case "yamlencode" | "jsonencode", [dict() | list() as value] if not too_large(value):
                    # JSON is valid YAML, but not the text that Terraform writes, so the result stays partial.
                    return PartialText(f"{name}()", json.dumps(value, default=lambda _: UNKNOWN_PLACEHOLDER))
                case "yamldecode" | "jsondecode", [str(content)]:
                    return self._decode(content)
                case "indent", [int(width), str(content)] if 0 <= width * len(content) < _LIMITS.size:
                    return content.replace("\n", "\n" + " " * width)
        except InputError, OSError, ValueError:
            return Unknown(f"{name}()")
        return NotImplemented

    def _read_file(self, name: str) -> str:
        if self._root is None or Path(name).is_absolute() or Path(name).suffix not in _SUFFIXES:
            raise ValueError
        return read_text(self._root / name, _LIMITS).replace("\r\n", "\n")

    def _render(self, tokens: list[Token], scope: Scope) -> Iterator[str]:
        self._consume_budget(10 + sum(len(source) + 1 for _, source in tokens))
        remaining = iter(tokens)
        for kind, source in remaining:
            if kind == "$":
                value = to_string(self._expression(source)(scope))
                rendered_text = (
                    value if isinstance(value, str) else getattr(value, "text", UNKNOWN_PLACEHOLDER)
                )
                self._consume_budget(len(rendered_text))
                yield rendered_text
            elif not kind:
                yield source.replace("$${", "${").replace("%%{", "%{")
            elif loop := _LOOP.fullmatch(source):
                body, _ = _split_branches(remaining)
                for key, item in _require_known(iteration_pairs(self._expression(loop[3])(scope))):
                    yield from self._render(body, {**scope, loop[1] or "": key, loop[2]: item})
            else:
                then_tokens, else_tokens = _split_branches(remaining)
                condition_value = _require_known(to_bool(self._expression(source.removeprefix("if"))(scope)))
                yield from self._render(then_tokens if condition_value else else_tokens, scope)

    def _consume_budget(self, characters: int) -> None:
        self._budget -= characters
        if self._budget < 0:
            raise ValueError


def _require_known(value: Any) -> Any:
    if isinstance(value, Unknown):
        raise ValueError
    return value


def _tokenize(template: str) -> list[Token]:
    tokens = []
    position = 0
    for tag in _TAG.finditer(template):
        literal = template[position : tag.start()]
        if tag[2]:  # a strip marker reaches only into the adjacent line
            literal = literal.removesuffix("\n").rstrip(" \t")
        tokens += [("", literal), (tag[1], tag[3].strip())]
        blank = re.compile(r"[ \t]*\n?").match(template, tag.end())
        position = blank.end() if tag[4] and blank else tag.end()
    return [*tokens, ("", template[position:])]


def _split_branches(tokens: Iterator[Token]) -> tuple[list[Token], list[Token]]:
    """Consume a directive's body; return the tokens before and after its ``else``."""
    branches: tuple[list[Token], list[Token]] = [], []
    depth = branch_index = 0
    for kind, source in tokens:
        if kind == "%" and source != "else":
            depth += -1 if source.startswith("end") else 1
        if depth < 0:
            return branches
        if (kind, source, depth) == ("%", "else", 0):
            branch_index = 1
        else:
            branches[branch_index].append((kind, source))
    raise ValueError
