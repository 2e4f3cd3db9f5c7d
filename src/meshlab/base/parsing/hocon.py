"""Parse HOCON, the format of java-tron's configuration, without its includes and substitutions."""

import json
import re
from collections import deque
from typing import Any, NamedTuple, NoReturn

from meshlab.base.errors import InputError
from meshlab.base.parsing.coercion import dig

_MAX_DEPTH = 50
_TOKEN_PATTERN = re.compile(
    r"""
      (?P<comment>(?:\#|//)[^\n]*)
    | (?P<space>(?:[^\S\n]|\ufeff)+)
    | (?P<verbatim>"{3}.*?"{3,})
    | (?P<quoted>"(?:[^"\\\x00-\x1f]|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*")
    | (?P<word>(?:[^\s\0\ufeff$"{}\[\]:=,+\#`^?!@*&\\/]|/(?!/))+)
    | (?P<sign>\$\{|\+=|.)
    """,
    re.VERBOSE | re.DOTALL,
)
_TEXT_KINDS = ("word", "quoted", "verbatim", "space")
_END = "the end of the file"


class _Token(NamedTuple):
    """`kind` is one of `_TEXT_KINDS`, or the text of a sign."""

    kind: str
    text: str
    line: int

    def is_word(self, word: str) -> bool:
        return self.kind == "word" and self.text == word


def parse_hocon(text: str, file: str) -> dict[str, Any]:
    """Return the nested settings in a file. A scalar is its text, and ``null`` is None.

    Raises
    ------
    InputError
        The text is invalid, or has an include or a substitution. The message quotes no value.

    Examples
    --------
    >>> parse_hocon("node { p2p.version = 7 }, node.active = [a, b] # peers", "node.conf")
    {'node': {'p2p': {'version': '7'}, 'active': ['a', 'b']}}
    """
    return _Parser(text, file).parse_document()


def merge_settings(earlier: Any, later: Any) -> Any:
    """Return the value of a key that is stated twice. Objects are merged; otherwise the later value holds.

    Both arguments are consumed. Copying `earlier` for each dotted key would take quadratic time.
    """
    if not (isinstance(earlier, dict) and isinstance(later, dict)):
        return later
    for key, value in later.items():
        earlier[key] = merge_settings(earlier.get(key), value)
    return earlier


def get_setting(settings: Any, path: str) -> Any:
    """Return the value at a dotted path; None if there is none."""
    return dig(settings, *path.split("."))


def _split_tokens(text: str) -> deque[_Token]:
    tokens = deque[_Token]()
    line = 1
    for match in _TOKEN_PATTERN.finditer(text):
        if match["verbatim"]:
            tokens.append(_Token("verbatim", match[0][3:-3], line))
        elif match["quoted"]:
            tokens.append(_Token("quoted", json.loads(match[0]), line))
        elif not match["comment"]:
            tokens.append(_Token(match["sign"] or str(match.lastgroup), match[0], line))
        if match["sign"] == '"':
            # The parser fails at an unclosed quote. Each later one would rescan the line.
            break
        line += match[0].count("\n")
    tokens.append(_Token(_END, "", line))
    return tokens


class _Parser:
    def __init__(self, text: str, file: str) -> None:
        self._tokens = _split_tokens(text)
        self._file = file

    def parse_document(self) -> dict[str, Any]:
        self._skip("space", "\n")
        if not self._take("{"):
            return self._parse_object(_END, 0)
        settings = self._parse_object("}", 0)
        self._skip("space", "\n")
        if not self._take(_END):
            self._reject(_END)
        return settings

    def _parse_object(self, closer: str, depth: int) -> dict[str, Any]:
        settings: dict[str, Any] = {}
        self._skip("space", "\n")
        while not self._take(closer):
            first, *nested = self._parse_key()
            self._skip("space", "\n")
            if self._tokens[0].kind != "{" and not (self._take("=") or self._take(":")):
                self._reject("`=`, `:` or `{` after the key")
            value = self._parse_value(depth + 1 + len(nested))
            for key in reversed(nested):
                value = {key: value}
            settings[first] = merge_settings(settings.get(first), value)
            self._skip_separator(closer)
        return settings

    def _parse_key(self) -> list[str]:
        if self._tokens[0].is_word("include"):
            self._fail("meshlab does not follow `include`", "list the included file under `files` instead")
        parts: list[list[str]] = [[]]
        for token in self._take_text("a key"):
            first, *others = token.text.split(".") if token.kind == "word" else [token.text]
            parts[-1].append(first)
            parts += ([other] for other in others)
        path = ["".join(pieces) for pieces in parts]
        if not all(path):
            self._fail("a key has an empty part", "remove the extra `.`")
        return path

    def _parse_value(self, depth: int) -> Any:
        if depth > _MAX_DEPTH:
            self._fail(f"the settings are nested more than {_MAX_DEPTH} deep", "check the brackets")
        self._skip("space", "\n")
        if self._take("{"):
            return self._parse_object("}", depth)
        if self._take("["):
            items = []
            self._skip("space", "\n")
            while not self._take("]"):
                items.append(self._parse_value(depth + 1))
                self._skip_separator("]")
            return items
        tokens = self._take_text("a value")
        is_null = len(tokens) == 1 and tokens[0].is_word("null")
        return None if is_null else "".join(token.text for token in tokens)

    def _take_text(self, expected: str) -> list[_Token]:
        tokens = []
        while self._tokens[0].kind in _TEXT_KINDS:
            tokens.append(self._tokens.popleft())
        while tokens and tokens[-1].kind == "space":
            tokens.pop()
        return tokens or self._reject(expected)

    def _skip_separator(self, closer: str) -> None:
        self._skip("space")
        if self._tokens[0].kind not in (",", "\n", closer):
            self._reject("a comma, a new line or a closing bracket")
        self._skip("space", "\n")
        self._take(",")
        self._skip("space", "\n")

    def _take(self, kind: str) -> bool:
        """Consume the next token if it is of this kind, and return whether it was."""
        if self._tokens[0].kind != kind:
            return False
        self._tokens.popleft()
        return True

    def _skip(self, *kinds: str) -> None:
        while self._tokens[0].kind in kinds:
            self._tokens.popleft()

    def _reject(self, expected: str) -> NoReturn:
        if self._tokens[0].kind in ("${", "+="):
            self._fail(
                f"`{self._tokens[0].kind}` is a substitution, which is not resolved", "write the value"
            )
        self._fail(
            f"expected {expected}", "check the brackets, and quote text that contains signs such as `:`"
        )

    def _fail(self, message: str, hint: str) -> NoReturn:
        raise InputError.single(self._file, message, hint, self._tokens[0].line)
