"""What a reader of evidence offers, and what it gives back: what a line, an item or a row of a table says."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

import orjson

from meshlab.incident.parse.parsers.shapes import Shape
from meshlab.incident.parse.timestamps import Stamp
from meshlab.model.snapshot import Record

Item = Mapping[str, Any]
NOTHING: Mapping[str, Any] = {}


class LogRecord(NamedTuple):
    """What one line says, in the words and on the clock of its writer.

    Parameters
    ----------
    text
        What was said, without stamp and level.
    stamp
        When the writer says it was; None where nothing has a time of its own (none is made up).
    level
        ``debug``, ``info``, ``notice``, ``warning``, ``error`` or ``critical``.
    program
        Who wrote it: ``etcd``, ``kubelet``, ``vault``, ``kernel``, ``cloudtrail`` …
    of
        What it is about, as the writer calls it: a machine's name or address, an etcd member's id, an instance's
        id, ``pod/vault-0``. Empty: what the file or the layer around it is of.
    kind
        What kind of thing it is (`kinds.KINDS`); empty where it is nothing of note.
    fields
        What is decided by later: ids, terms, sizes, states, in plain types.
    took
        Seconds that it says something lasted: that began so long before the stamp.
    inner
        The line of another program that this one carries: it is read by itself, and what it says counts.
        Lines of one source (`program`, `of` and the field ``stream``) that go on are put together.
    cut
        Whether `inner` breaks off here: the next line of the same source holds more of it.
    more
        Which lines below belong to this one, where only its reader knows them (a ping's replies, a panic's words):
        those that this matches at their beginning. All of them together are read again, joined by newlines.
        It is not asked where a wrapper stands around the line, as it would stand around those below too.
    state
        The snapshot record of the object that it describes.
    """

    text: str
    stamp: Stamp | None = None
    level: str = ""
    program: str = ""
    of: str = ""
    kind: str = ""
    fields: Mapping[str, Any] = NOTHING
    took: float = 0.0
    inner: str = ""
    cut: bool = False
    more: re.Pattern[str] | None = None
    state: Record | None = None


NAMES = frozenset(
    (
        *("member", "peer", "node", "instance", "internal-ip", "server", "learner"),
        *("local-member-id", "self", "cluster_address"),
    )
)
"""Fields that name somebody: by them it is learnt who is who."""


def json_object(text: str) -> dict[str, Any] | None:
    """Parse a JSON object, or return None for any other text."""
    try:
        return orjson.loads(text) if text[:1] == "{" else None
    except (ValueError, RecursionError):
        return None


def within(value: object) -> Mapping[str, Any]:
    """Gives an object within an item; an empty one where it is none: files are spoiled in every way."""
    return value if isinstance(value, Mapping) else NOTHING


def folded_keys(value: object) -> dict[str, Any]:
    """Return an object with lowercase keys without separators, so that JSON, YAML and tables agree."""
    return {str(key).lower().replace("_", "").replace(" ", ""): one for key, one in within(value).items()}


def objects(value: object) -> list[dict[str, Any]]:
    """Gives the objects of a list within an item; none where it is no list."""
    return [one for one in value if isinstance(one, dict)] if isinstance(value, list) else []


class Family:
    """Reads one family of formats. Each way in gives None (or nothing) for what is not of the family.

    A line is offered to every reader until one takes it, so a reader must know its own lines for certain.
    """

    name = ""
    """The family, as a person would say it: ``etcd``."""

    def afresh(self) -> Reader:
        """Gives the reader for one more file: another one where it remembers something of a file."""
        return self

    def line(self, text: str) -> LogRecord | None:
        """Gives what a line of text says."""
        return None

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        """Gives what a JSON object or a YAML document says, whether it had a line of its own or a whole file."""
        return None

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        """Gives what a row of a table says; the keys are its headings in small letters."""
        return None

    def glance(self, text: str) -> Shape | None:
        """Gives what a line says, and all that differ only in numbers and hex ids, but for `text` and `fields`.

        Nobody needs most lines of a log in full: they are read again when somebody asks for their words. None where
        only reading tells, and where one of the fields is in `NAMES`. The line may be a JSON object too.
        """
        return None


Reader = Family
LineParser = Callable[[str], LogRecord | None]


def by_first_character(*rows: tuple[str, LineParser]) -> LineParser:
    """Combine parsers, each given with the characters that its lines can start with. They are tried in order."""
    table = {first: [parse for own, parse in rows if first in own] for firsts, _ in rows for first in firsts}

    def parse_line(text: str) -> LogRecord | None:
        for parse in table.get(text[:1], ()):
            if record := parse(text):
                return record
        return None

    return parse_line
