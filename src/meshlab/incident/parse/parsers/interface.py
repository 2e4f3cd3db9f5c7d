"""The base class of log parsers, and the record type that they produce."""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

import orjson

from meshlab.base.parsing.coercion import as_mapping
from meshlab.importers.snapshot import Record
from meshlab.incident.parse.parsers.shapes import LineShape
from meshlab.incident.parse.timestamps import ParsedTimestamp

Item = Mapping[str, Any]
NO_FIELDS: Mapping[str, Any] = {}


class LogRecord(NamedTuple):
    """One parsed log entry, before name resolution and clock correction.

    Parameters
    ----------
    text
        The message, without timestamp and level.
    timestamp
        The timestamp on the writer's clock, or None if the entry has none.
    level
        ``debug``, ``info``, ``notice``, ``warning``, ``error`` or ``critical``.
    program
        The writer, such as ``etcd``, ``kubelet``, ``vault``, ``kernel`` or ``cloudtrail``.
    subject
        The subject as the writer names it: a host name, an address, an etcd member ID, an instance ID or
        ``pod/vault-0``. If empty, the subject of the wrapper or file applies.
    kind
        A key of `kinds.KINDS`, or empty for a routine entry.
    fields
        Values for the detectors, in plain types: IDs, terms, sizes and states.
    duration_s
        The reported duration in seconds, ending at the timestamp.
    wrapped_line
        Another program's line that this entry wraps. It is parsed separately and takes precedence.
        Continuation lines are joined per source (`program`, `subject` and the ``stream`` field).
    is_fragment
        Whether `wrapped_line` is a fragment that the next line of the same source continues.
    continuation
        Matches the start of format-specific continuation lines, such as ping replies or a panic message.
        The lines are joined with newlines and parsed again. It is never matched against a wrapper's prefix.
    state
        The snapshot record of the object that the entry describes.
    """

    text: str
    timestamp: ParsedTimestamp | None = None
    level: str = ""
    program: str = ""
    subject: str = ""
    kind: str = ""
    fields: Mapping[str, Any] = NO_FIELDS
    duration_s: float = 0.0
    wrapped_line: str = ""
    is_fragment: bool = False
    continuation: re.Pattern[str] | None = None
    state: Record | None = None

    def continued_by(self, pattern: re.Pattern[str] | None) -> LogRecord:
        """Return the record with a `continuation`."""
        return self._replace(continuation=pattern)


IDENTITY_FIELDS = frozenset(
    (
        *("member", "peer", "node", "instance", "internal-ip", "server", "learner"),
        *("local-member-id", "self", "cluster_address"),
    )
)
"""Fields from which the name resolver learns machine aliases."""


def parse_json_object(text: str) -> dict[str, Any] | None:
    """Parse a JSON object, or return None for any other text."""
    try:
        return orjson.loads(text) if text[:1] == "{" else None
    except ValueError, RecursionError:
        return None


def omit_keys(fields: Mapping[str, Any], *keys: str) -> dict[str, Any]:
    """Return a copy of a mapping without some keys."""
    return {key: value for key, value in fields.items() if key not in keys}


def omit_empty(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a mapping without its false values, such as the groups that did not match."""
    return {key: value for key, value in fields.items() if value}


def normalize_keys(value: object) -> dict[str, Any]:
    """Return an object with lowercase keys without separators, so that JSON, YAML and tables agree."""
    return {
        str(key).lower().replace("_", "").replace(" ", ""): entry for key, entry in as_mapping(value).items()
    }


class LogParser:
    """Parses one family of formats. Each method returns None for input in another format.

    The first parser to accept a line wins, so a parser must accept only lines that are certainly its own.
    """

    name = ""
    """The display name, such as ``etcd``."""

    def for_new_file(self) -> LogParser:
        """Return the parser to use for the next file. Stateful parsers return a new instance."""
        return self

    def parse_line(self, text: str) -> LogRecord | None:
        """Parse a line of text."""
        return None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        """Parse a JSON object or YAML document."""
        return None

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        """Parse a table row, keyed by lowercase heading."""
        return None

    def detect_shape(self, text: str) -> LineShape | None:
        """Describe a text or JSON line, and all lines that differ from it only in numbers and hexadecimal IDs.

        This is the fast path: `text` and `fields` are parsed later, on demand. Return None if the line needs a
        full parse or has any of the `IDENTITY_FIELDS`.
        """
        return None


LineParser = Callable[[str], LogRecord | None]


def dispatch_by_first_character(*rows: tuple[str, LineParser]) -> LineParser:
    """Combine parsers, each given with the characters that its lines can start with. They are tried in order."""
    table: dict[str, list[LineParser]] = {}
    for characters, parser in rows:
        for character in dict.fromkeys(characters):
            table.setdefault(character, []).append(parser)

    def parse_line(text: str) -> LogRecord | None:
        for parse in table.get(text[:1], ()):
            if record := parse(text):
                return record
        return None

    return parse_line
