"""Messages known by how they begin, found by their first word: a table of hundreds costs what one row does."""

from __future__ import annotations

import re
from collections.abc import Iterable

from meshlab.incident.parse.parsers.chains.pairs import plain
from meshlab.incident.parse.parsers.words import NO_MEANING, Meaning

_WORD = re.compile(r"(?:[^\s\\\[\](){}|.*+?^$]|\\[^\w\s])+(?= |\\[bs]|$)")


class Openings:
    """The messages of a program that say something of note.

    Parameters
    ----------
    table
        (kind, severity, patterns); a pattern must match from the message's beginning, and the first that does
        counts. One that begins with a whole word as it is written is looked at only for messages that begin with
        it; all others are tried on every message, so there should be few. Named groups become fields, in plain
        types.
    """

    def __init__(self, table: Iterable[tuple[str, str, tuple[str, ...]]]) -> None:
        self._by_word: dict[str, list[tuple[re.Pattern[str], str, str]]] = {}
        self._others: list[tuple[re.Pattern[str], str, str]] = []
        for kind, severity, patterns in table:
            for pattern in patterns:
                word = _WORD.match(pattern)
                rows = (
                    self._by_word.setdefault(re.sub(r"\\(.)", r"\1", word[0]), []) if word else self._others
                )
                rows.append((re.compile(pattern, re.S), kind, severity))

    def of(self, message: str) -> Meaning:
        """Gives the meaning of a message; one without a kind where it says nothing of note."""
        word = message.split(None, 1)
        for pattern, kind, severity in self._by_word.get(word[0] if word else "", ()):
            if match := pattern.match(message):
                return _meaning(match, kind, severity)
        for pattern, kind, severity in self._others:
            if match := pattern.match(message):
                return _meaning(match, kind, severity)
        return NO_MEANING


def _meaning(match: re.Match[str], kind: str, severity: str) -> Meaning:
    return Meaning(kind, severity, {name: plain(value) for name, value in match.groupdict().items() if value})
