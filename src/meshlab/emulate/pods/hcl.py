"""A strict parser for HCL, the configuration language of Vault.

`vault_limits` uses it to check a pod's configuration against an allowlist, so ambiguous syntax is rejected.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

_TOKEN_PATTERN = re.compile(
    r"""(?P<space>[ \t\n,]+|\#[^\n]*|//[^\n]*|/\*.*?\*/)
    |(?P<string>"(?:[^"\\\n]|\\["\\nt])*")
    |(?P<word>[A-Za-z_][A-Za-z0-9_.-]*)
    |(?P<number>-?[0-9][0-9A-Za-z.]*)
    |(?P<mark>[={}\[\]])""",
    re.VERBOSE | re.DOTALL,
)
_INVALID_CHARACTER_PATTERN = re.compile(r"[^\n\t -~\u00a0-\uffff]")


@dataclass(frozen=True)
class HclSetting:
    """An attribute with its enclosing blocks (type and labels), name, values and line number.

    Each block also produces a setting with an empty name, so that empty blocks are visible.
    """

    blocks: tuple[tuple[str, ...], ...]
    name: str
    values: tuple[str, ...]
    line: int


@dataclass(frozen=True)
class _HclToken:
    kind: str
    text: str
    line: int


def parse_settings(text: str) -> Iterator[HclSetting]:
    """Yield every setting of a configuration in order.

    Raise `ValueError` for invalid syntax, heredocs, string templates and control characters.
    """
    yield from _HclParser(_tokenize(text.replace("\r\n", "\n"))).parse_body((), None)


def _tokenize(text: str) -> list[_HclToken]:
    tokens = []
    offset = 0
    invalid_character = _INVALID_CHARACTER_PATTERN.search(text)
    if invalid_character is not None:
        raise ValueError(
            f"line {_get_line_number(text, invalid_character.start())}: invalid character {invalid_character[0]!r}"
        )
    while offset < len(text):
        match = _TOKEN_PATTERN.match(text, offset)
        if match is None or match.lastgroup is None:
            rest = text[offset:].split("\n", 1)[0][:20]
            raise ValueError(f"line {_get_line_number(text, offset)} cannot be read as HCL: {rest!r}")
        if match.lastgroup != "space":
            tokens.append(_HclToken(match.lastgroup, match[0], _get_line_number(text, offset)))
        offset = match.end()
    return tokens


def _get_line_number(text: str, offset: int) -> int:
    return text.count("\n", 0, offset) + 1


class _HclParser:
    def __init__(self, tokens: list[_HclToken]) -> None:
        self._tokens = tokens
        self._position = 0

    def _consume(self) -> _HclToken:
        if self._position == len(self._tokens):
            raise ValueError("unexpected end of the HCL configuration")
        self._position += 1
        return self._tokens[self._position - 1]

    def _next_is(self, *symbols: str) -> bool:
        return self._position < len(self._tokens) and self._tokens[self._position].text in symbols

    def parse_body(self, blocks: tuple[tuple[str, ...], ...], end: str | None) -> Iterator[HclSetting]:
        """Yield the settings up to the `end` token, or to the end of the input."""
        while self._position < len(self._tokens) and not (end is not None and self._next_is(end)):
            name_token = self._consume()
            name = _parse_name(name_token)
            labels = []
            while not self._next_is("=", "{"):
                labels.append(_parse_name(self._consume()))
            if self._next_is("="):
                self._consume()
                yield from self._parse_value(blocks, (name, *labels), name_token.line)
            else:
                yield from self._parse_block(blocks, (name, *labels), name_token.line)
        if end is not None:
            self._consume()

    def _parse_block(
        self, blocks: tuple[tuple[str, ...], ...], header: tuple[str, ...], line: int
    ) -> Iterator[HclSetting]:
        self._consume()
        yield HclSetting((*blocks, header), "", (), line)
        yield from self.parse_body((*blocks, header), "}")

    def _parse_value(
        self, blocks: tuple[tuple[str, ...], ...], header: tuple[str, ...], line: int
    ) -> Iterator[HclSetting]:
        if self._next_is("{"):
            yield from self._parse_block(blocks, header, line)
            return
        if len(header) > 1:
            raise ValueError(f"line {line}: {header[0]} has both block labels and a value")
        values: list[str] = []
        if self._next_is("["):
            self._consume()
            while not self._next_is("]"):
                if self._next_is("{"):
                    yield from self._parse_block(blocks, header, line)
                else:
                    values.append(_parse_scalar(self._consume()))
            self._consume()
        else:
            values.append(_parse_scalar(self._consume()))
        yield HclSetting(blocks, header[0], tuple(values), line)


def _parse_name(token: _HclToken) -> str:
    text = token.text.strip('"')
    if token.kind not in ("word", "string") or not re.fullmatch(r"[\w.-]+", text):
        raise ValueError(f"line {token.line}: {token.text} is not a valid name")
    return text


def _parse_scalar(token: _HclToken) -> str:
    if token.kind == "mark":
        raise ValueError(f"line {token.line}: a value was expected, not {token.text}")
    text = token.text
    if "${" in text:
        raise ValueError(f"line {token.line}: {text} contains an unresolved template")
    return re.sub(r"\\(.)", r"\1", text[1:-1]) if token.kind == "string" else text
