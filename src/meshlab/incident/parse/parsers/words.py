"""What messages say, known by their words: a table of patterns per program, searched once per message."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

_FIRST_WORD = re.compile(r"\^([A-Za-z'-]+) [^?*{]")
_NOT_SURE = re.compile(r"\\[A-Za-z]|\[\^?\]?(?:\\.|[^\]])*\]|(?:\\.|[^\\])(?=[?*{])|\{[^}]*\}|[.^$?*+]")
_GROUP = re.compile(r"\((?:\\.|\[(?:\\.|[^\]])*\]|[^()\[\\])*\)")


class Meaning(NamedTuple):
    """What a message means: its kind, its severity where the level does not say it, and what it names."""

    kind: str = ""
    severity: str = ""
    fields: Mapping[str, Any] = {}


NO_MEANING = Meaning()
_REMEMBERED = 5_000
MOST_READ = 8_000
"""Characters of a message that are searched: its beginning and its end, where errors stand."""
_MOST_ALIKE = 10_000
_Row = tuple[re.Pattern[str], str, str]


class Words:
    """The messages of a program that say something of note.

    Parameters
    ----------
    table
        (pattern, kind, severity); the first that is found in a message counts. Named groups become fields;
        ``term`` and other whole numbers become numbers.

    Notes
    -----
    Nearly all messages say nothing of note, and must cost next to nothing. So a pattern is tried only where its
    longest plain text (outside of groups) stands in the message, and one that begins with ``^`` and a word only
    where that is the first word. Most messages of a log differ from others in numbers alone: which patterns are to be
    tried is kept for all that are alike. A pattern without plain text is tried on every message: have none of them.
    """

    def __init__(self, table: Iterable[tuple[str, str, str]]) -> None:
        self._known: dict[str, Meaning] = {}
        self._rows: list[_Row] = []
        self._first: dict[bytes, list[int]] = {}
        self._plain: dict[bytes, list[int]] = {}
        self._alike: dict[bytes, list[int]] = {}
        for place, (pattern, kind, severity) in enumerate(table):
            self._rows.append((re.compile(pattern, re.S), kind, severity))
            if (word := _FIRST_WORD.match(pattern)) and "|" not in _without_groups(pattern):
                self._first.setdefault(_without_numbers(word[1]), []).append(place)
                continue
            for text in plain_texts(pattern):
                self._plain.setdefault(_without_numbers(text), []).append(place)

    @property
    def patterns(self) -> Iterator[str]:
        """The patterns of the table, as they are written."""
        return (pattern.pattern for pattern, _, _ in self._rows)

    def of(self, message: str) -> Meaning:
        """Gives the meaning of a message; one without a kind where it says nothing of note."""
        known = self._known.get(message)
        if known is None:  # logs repeat themselves
            if len(self._known) >= _REMEMBERED:
                self._known.clear()
            known = self._known[message] = self._search(message)
        return known

    def _search(self, message: str) -> Meaning:
        if len(message) > MOST_READ:
            message = f"{message[: MOST_READ // 2]} … {message[-MOST_READ // 2 :]}"
        like = _without_numbers(message)
        places = self._alike.get(like)
        if places is None:
            places = self._to_be_tried(like)
        for place in places:
            pattern, kind, severity = self._rows[place]
            match = pattern.search(message)
            if match:
                named = {key: _number(value) for key, value in match.groupdict().items() if value}
                return Meaning(kind, severity, named)
        return NO_MEANING

    def _to_be_tried(self, like: bytes) -> list[int]:
        found = {place for text, places in self._plain.items() if text in like for place in places}
        places = sorted(found.union(self._first.get(like[: like.find(b" ")], ())))
        if len(self._alike) >= _MOST_ALIKE:
            self._alike.clear()
        if len(like) < 1_000:
            self._alike[like] = places
        return places


def _without_numbers(text: str) -> bytes:
    return text.encode("utf-8", "replace").translate(
        None, b"0123456789abcdef"
    )  # container ids are hexadecimal


def plain_texts(pattern: str) -> list[str]:
    """Gives, for each alternative of a pattern, the longest text that stands in whatever it matches.

    Examples
    --------
    >>> plain_texts(r"(?P<member>[0-9a-f]+) lost leader (?P<old>\\w+) at term \\d+|no leaders? here")
    [' lost leader ', 'no leader']
    """
    found = []
    for one in _without_groups(pattern).split("|"):
        sure = re.sub(r"\\(.)", r"\1", _NOT_SURE.sub("\0", one))
        found.append(max(sure.split("\0"), key=len))
    return found


def _without_groups(pattern: str) -> str:
    """Gives a pattern without what stands in brackets: that may be an alternative, or not be there at all."""
    before, pattern = "", re.sub(r"\\[\\|]", "\0", pattern)
    while before != pattern:
        before, pattern = pattern, _GROUP.sub("\0", pattern)
    return pattern


def _number(text: str) -> str | int:
    return int(text) if len(text) < 16 and text.isascii() and text.isdigit() else text
