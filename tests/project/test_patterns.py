"""Check that regular expressions behave the same on every supported Python.

Before 3.11.5 (Debian 12), a possessively repeated group consumes the text of its last, failed iteration:
``(?:ab?c)*+`` matches all of ``aca`` (https://github.com/python/cpython/issues/106052). Atomic groups are
unaffected.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

SOURCES = Path(__file__).parents[2] / "src" / "meshlab"
_POSSESSIVE = re.compile(r"(?:\)|\{[A-Za-z_]\w*\})(?:[*+?]|\{[\d,]+\})\+")
"""A closing parenthesis or f-string field, followed by a possessive quantifier."""
_PART = re.compile(rf"\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|{_POSSESSIVE.pattern}|[()]")


def not_atomic(line: str) -> Iterator[int]:
    """Yield the offsets of possessively repeated groups that are not atomic."""
    if not _POSSESSIVE.search(line):
        return
    opened = []
    for token in _PART.finditer(line):
        if token[0] == "(":
            opened.append(token.start())
        elif token[0][0] == "{":
            yield token.start()
        elif token[0][0] == ")":
            begin = opened.pop() if opened else 0
            if len(token[0]) > 1 and not line.startswith("(?>", begin):
                yield begin


def test_what_is_repeated_possessively_is_an_atomic_group() -> None:
    wrong = [
        f"{path.relative_to(SOURCES)}:{number}:{begin + 1}"
        for path in sorted(SOURCES.rglob("*.py"))
        if _POSSESSIVE.search(text := path.read_text(encoding="utf-8"))
        for number, line in enumerate(text.split("\n"), 1)
        for begin in not_atomic(line)
    ]
    assert wrong == [], "write (?>...)*+ for (?:...)*+"


@pytest.mark.parametrize(
    ("pattern", "wrong"),
    [(r"x(?:a[)]\))*+", [1]), (r"(?>(a)b){1,9}+", []), (r"(?>a(b)?+)++", [4]), (r"a{word}*+\)++", [1])],
)
def test_a_group_that_is_not_atomic_is_seen(pattern: str, wrong: list[int]) -> None:
    assert list(not_atomic(pattern)) == wrong


def test_an_atomic_group_gives_back_what_a_failed_turn_took() -> None:
    assert re.findall(r"(?>ab?c)++", "aca") == ["ac"]
    assert re.findall(r"(?>(?!C).)++", "ABC") == ["AB"]
