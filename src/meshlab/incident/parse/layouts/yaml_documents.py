"""YAML as talosctl and kubectl print it: documents that ``---`` parts, each an item."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.incident.parse.layouts.interface import Record
from meshlab.model import InputError
from meshlab.model.reading import Limits, parse_yaml

_BEGIN = re.compile(r"(?:node|apiVersion|kind|metadata|spec|items|machine|cluster|version): ?[^{]*$")
_WITHIN = re.compile(r"\s|#|-|[\w./\"'-]+:(?: |$)")
_MOST = 200_000


class Documents:
    """YAML documents, from the line that begins the first."""

    raw = False
    closed = False

    def __init__(self, text: str) -> None:
        self._lines = [text]

    def take(self, text: str) -> bool:
        if not _WITHIN.match(text) or len(self._lines) >= _MOST:
            return False
        self._lines.append(text)
        return True

    def records(self) -> Iterator[Record]:
        first = 0
        for number, line in enumerate([*self._lines, "---"]):
            if line.rstrip() == "---":
                if number > first:
                    yield from _document(self._lines[first:number], first)
                if number < len(self._lines):
                    yield Record(number, 1)
                first = number + 1


def begin_documents(text: str) -> Documents | None:
    """Gives the documents that a line begins; an indented line begins none."""
    return Documents(text) if _BEGIN.match(text) else None


def _document(lines: list[str], first: int) -> Iterator[Record]:
    try:
        item = parse_yaml(
            "\n".join(lines), "", _LIMITS
        )  # stamps stay as they were written, to the nanosecond
    except (InputError, RecursionError):
        return
    if isinstance(item, dict):
        yield Record(first, len(lines), item=item)


_LIMITS = Limits(values=5_000_000)
"""Bundles hold lists of everything that a cluster has."""
