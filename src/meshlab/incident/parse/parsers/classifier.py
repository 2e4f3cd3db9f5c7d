"""Classify log messages with the pattern tables in ``data/messages``, and normalize log levels."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import cache, cached_property, lru_cache
from typing import Any, NamedTuple

from meshlab.base.parsing import parse_yaml
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import ParsedTimestamp
from meshlab.model.data_files import data_file

_REGEX_SYNTAX_PATTERN = re.compile(
    r"\\[A-Za-z]|\[\^?\]?(?:\\.|[^\]])*\]|(?:\\.|[^\\])(?=[?*{])|\{[^}]*\}|[.^$?*+]"
)
_INNERMOST_GROUP_PATTERN = re.compile(r"\((?:\\.|\[(?:\\.|[^\]])*\]|[^()\[\\])*\)")


class MessageClassification(NamedTuple):
    """The event kind of a message, an optional override of its level, and the extracted fields."""

    kind: str = ""
    severity: str = ""
    fields: Mapping[str, Any] = {}

    def to_record(
        self, text: str, timestamp: ParsedTimestamp | None, level: str, program: str = "", subject: str = ""
    ) -> LogRecord:
        """Return the record of the message. `level` applies unless the classification overrides it."""
        return LogRecord(
            text, timestamp, self.severity or level, program, subject, kind=self.kind, fields=self.fields
        )

    def with_fields(self, fields: Mapping[str, Any]) -> MessageClassification:
        """Add the message's own fields. Those that the pattern extracted take precedence."""
        return MessageClassification(self.kind, self.severity, {**fields, **self.fields})

    def to_cause_fields(self) -> dict[str, Any]:
        """Return the fields that describe this error as the cause of another event."""
        fields = {"dialled" if key == "peer" else key: value for key, value in self.fields.items()}
        return {"failure": self.kind, **fields}


UNCLASSIFIED = MessageClassification()
MAX_SEARCHED_CHARACTERS = 8_000
"""Longer messages are searched only at their start and end, where errors appear."""


_LEVEL_NAMES = {
    "debug": "d dbg dbug debg debug trc trce trace",
    "info": "i inf info",
    "notice": "n not ntc notice",
    "warning": "w wrn warn warning",
    "error": "e err eror erro error",
    "critical": "c crit critical alert emerg f fat ftl fatal panic dpanic",
}
_LEVELS = {name: level for level, names in _LEVEL_NAMES.items() for name in names.split()}
_compile = cache(lambda pattern: re.compile(pattern, re.S))


def normalize_level(name: str, default: str = "") -> str:
    """Return the standard level for a logger's own name, such as ``WRN``; if unknown, `default` or else `name`."""
    return _LEVELS.get(name.lower()) or default or name


def parse_integer_or_text(text: str) -> str | int:
    """Convert a short run of digits to an integer. Longer ones are identifiers."""
    return int(text) if len(text) < 16 and text.isascii() and text.isdigit() else text


class MessageClassifier:
    """Classifies the messages of one program. Patterns are loaded and compiled on first use.

    Parameters
    ----------
    table
        ``FILE.SECTION`` in ``data/messages``, or rows of pattern, kind and level. The first match wins.
    convert
        Converts the named groups of a match to fields.

    Notes
    -----
    A pattern is tried only if its longest literal (outside groups) occurs in the message, so every pattern should have
    one. The candidates are cached for all messages that differ only in hexadecimal digits.
    """

    def __init__(
        self,
        table: str | Sequence[tuple[str, str, str]],
        convert: Callable[[str], Any] = parse_integer_or_text,
    ) -> None:
        self._table = table
        self._convert = convert
        self._cached_match = lru_cache(5_000)(self._match)
        self._candidates = lru_cache(2_000)(self._find_candidates)

    @cached_property
    def rows(self) -> Sequence[tuple[str, str, str]]:
        """The pattern, kind and level of each row."""
        if not isinstance(self._table, str):
            return self._table
        file, section = self._table.split(".")
        return [
            (
                re.sub(r"%\{(\w+)\}", lambda name: _load_message_table("fragments")[name[1]], "".join(parts)),
                kind,
                level,
            )
            for kind, level, *parts in _load_message_table(file)[section]
        ]

    @cached_property
    def _literals(self) -> list[tuple[str, int]]:
        return [
            (_strip_hex_digits(literal), index)
            for index, row in enumerate(self.rows)
            for literal in find_required_literals(row[0])
        ]

    def classify(self, message: str) -> MessageClassification:
        """Classify a message. The kind is empty if no pattern matches."""
        if len(message) > MAX_SEARCHED_CHARACTERS:
            message = (
                f"{message[: MAX_SEARCHED_CHARACTERS // 2]} … {message[-MAX_SEARCHED_CHARACTERS // 2 :]}"
            )
        return self._cached_match(message)

    def _match(self, message: str) -> MessageClassification:
        for pattern, kind, level in self._candidates(_strip_hex_digits(message)):
            if match := pattern.search(message):
                fields = {key: self._convert(value) for key, value in match.groupdict().items() if value}
                return MessageClassification(kind, level, fields)
        return UNCLASSIFIED

    def _find_candidates(self, message: str) -> list[tuple[re.Pattern[str], str, str]]:
        rows = dict.fromkeys([self.rows[n] for literal, n in self._literals if literal in message])
        return [(_compile(pattern), kind, level) for pattern, kind, level in rows]


@cache
def _load_message_table(name: str) -> Any:
    return parse_yaml(data_file(f"messages/{name}.yaml").read_text(encoding="utf-8"), name)


def _strip_hex_digits(text: str) -> str:
    return text.encode("utf-8", "replace").translate(None, b"0123456789abcdef").decode()


GENERIC_ERROR_CLASSIFIER = MessageClassifier("go.errors")
"""Network, TLS and system errors, whichever program reports them."""


def find_required_literals(pattern: str) -> list[str]:
    """For each alternative of a pattern, return the longest literal that every match must contain.

    Examples
    --------
    >>> find_required_literals(r"(?P<member>[0-9a-f]+) lost leader (?P<old>\\w+) at term \\d+|no leaders? here")
    [' lost leader ', 'no leader']
    """
    literals = []
    for alternative in _strip_groups(pattern).split("|"):
        fragments = re.sub(r"\\(.)", r"\1", _REGEX_SYNTAX_PATTERN.sub("\0", alternative))
        literals.append(max(fragments.split("\0"), key=len))
    return literals


def _strip_groups(pattern: str) -> str:
    """Remove parenthesized groups, which may be optional or contain alternatives."""
    previous_pattern = ""
    pattern = re.sub(r"\\[\\|]", "\0", pattern)
    while previous_pattern != pattern:
        previous_pattern, pattern = pattern, _INNERMOST_GROUP_PATTERN.sub("\0", pattern)
    return pattern
