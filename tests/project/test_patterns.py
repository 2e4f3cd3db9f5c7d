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
_TOKEN_PATTERN = re.compile(rf"\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|{_POSSESSIVE.pattern}|[()]")


def find_unsafe_groups(line: str) -> Iterator[int]:
    """Yield the offsets of possessively repeated groups that are not atomic."""
    if not _POSSESSIVE.search(line):
        return
    opened = []
    for token in _TOKEN_PATTERN.finditer(line):
        if token[0] == "(":
            opened.append(token.start())
        elif token[0][0] == "{":
            yield token.start()
        elif token[0][0] == ")":
            begin = opened.pop() if opened else 0
            if len(token[0]) > 1 and not line.startswith("(?>", begin):
                yield begin


def test_possessive_groups_are_atomic() -> None:
    wrong = [
        f"{path.relative_to(SOURCES)}:{number}:{begin + 1}"
        for path in sorted(SOURCES.rglob("*.py"))
        if _POSSESSIVE.search(text := path.read_text(encoding="utf-8"))
        for number, line in enumerate(text.split("\n"), 1)
        for begin in find_unsafe_groups(line)
    ]
    assert wrong == [], "write (?>...)*+ for (?:...)*+"


@pytest.mark.parametrize(
    ("pattern", "wrong"),
    [(r"x(?:a[)]\))*+", [1]), (r"(?>(a)b){1,9}+", []), (r"(?>a(b)?+)++", [4]), (r"a{word}*+\)++", [1])],
)
def test_non_atomic_group_is_detected(pattern: str, wrong: list[int]) -> None:
    assert list(find_unsafe_groups(pattern)) == wrong


def test_atomic_group_discards_failed_iteration() -> None:
    assert re.findall(r"(?>ab?c)++", "aca") == ["ac"]
    assert re.findall(r"(?>(?!C).)++", "ABC") == ["AB"]
