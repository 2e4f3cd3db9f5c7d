"""The results of parsing a file: records with their positions, runs of routine lines, and line counts.

A routine line took the fast path in `parsers.shapes`. Its message and fields are parsed on demand.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from meshlab.incident.parse.blocks import ANSI_ESCAPE_PATTERN, LineBlock, clean_line
from meshlab.incident.parse.parsers.interface import LogParser, LogRecord, parse_json_object
from meshlab.incident.parse.parsers.shapes import CRI_PREFIX, ShapeMatches
from meshlab.incident.parse.timestamps import ParsedTimestamp

OBJECT, UNPARSED, SECTION = "object", "unparsed", "section"
"""Forms of a record other than a log line: a document or table row, unknown text, and a marker between two logs."""


class LocatedRecord(NamedTuple):
    """A log record and its position in the file.

    Attributes
    ----------
    record
        The parsed record.
    wrappers
        The wrappers around it, outermost first.
    reader
        The name of its parser.
    line, lines, offset, length
        Its first line (1-based), its line count and its byte range.
    deferred_parser
        For an incomplete fast-path record, the parser that can complete it.
    form
        `OBJECT`, `UNPARSED`, `SECTION`, or empty for a log line.
    """

    record: LogRecord
    wrappers: tuple[LogRecord, ...]
    reader: str
    line: int
    lines: int
    offset: int
    length: int
    deferred_parser: LogParser | None = None
    form: str = ""

    def parse_fully(self) -> LogRecord:
        """Return the complete record, including its message and fields."""
        if self.deferred_parser is None:
            return self.record
        return parse_deferred_text(self.deferred_parser, self.record.text)


def parse_deferred_bytes(reader: LogParser, line: bytes, number: int) -> LogRecord:
    """Fully parse a raw line that took the fast path."""
    text = clean_line(line.decode("utf-8", "surrogateescape"), number)
    prefix = CRI_PREFIX.match(text)
    return parse_deferred_text(reader, text[prefix.end() :] if prefix else text)


def parse_deferred_text(reader: LogParser, text: str) -> LogRecord:
    """Fully parse a decoded, unwrapped line that took the fast path."""
    item = parse_json_object(text)
    record = reader.parse_line(text) if item is None else next(iter(reader.parse_item(item) or ()), None)
    assert record is not None
    return strip_colors(record)


@dataclass
class LineCounts:
    """Line statistics of a file: ``lines == rows + blank + not_understood``."""

    lines: int = 0
    rows: int = 0
    """The number of lines that belong to parsed records."""
    blank: int = 0
    not_understood: int = 0
    formats: set[str] = field(default_factory=set)
    listed: list[tuple[int, str]] = field(default_factory=list)
    """The line number and opening text of the first unparsed lines."""
    cut: int = 0
    """The number of truncated lines."""
    parser_errors: Counter[str] = field(default_factory=Counter)
    """How often each parser raised each exception, by ``parser: Exception``."""


class LineRun(NamedTuple):
    """Consecutive single-line records of a block that all took the fast path."""

    block: LineBlock
    matches: ShapeMatches
    begin: int
    end: int
    readers: Mapping[str, LogParser]

    @property
    def indices(self) -> slice:
        """The range of the run within its block."""
        return slice(self.begin, self.end)

    def build_record(self, index: int) -> LocatedRecord:
        """Build the record for the line at an index of the block."""
        line = self.block.decode_line(index)
        matches = self.matches
        shape = matches.shapes[matches.codes.item(index)]
        text = clean_line(line.text, line.number)
        wrappers: tuple[LogRecord, ...] = ()
        if shape.outer:
            fields = {"stream": text.split(" ", 2)[1]}
            text = text[shape.prefix :]
            timestamp = ParsedTimestamp(matches.outer_seconds.item(index), shape.outer.resolution)
            wrappers = (LogRecord(text, timestamp, fields=fields, wrapped_line=text),)
        timestamp = ParsedTimestamp(matches.seconds.item(index), shape.resolution, shape.lacks)
        duration_s = matches.durations_s.item(index)
        record = LogRecord(
            text,
            timestamp,
            shape.level,
            shape.program,
            shape.extract_subject(text),
            shape.kind,
            duration_s=duration_s,
        )
        return LocatedRecord(
            record,
            wrappers,
            shape.reader,
            line.number,
            1,
            line.offset,
            line.length,
            self.readers[shape.reader],
        )


def strip_colors(record: LogRecord) -> LogRecord:
    """Remove ANSI escapes that were hidden inside a quoted string."""
    if "\x1b" in record.text or "#033[" in record.text:
        return record._replace(
            text=ANSI_ESCAPE_PATTERN.sub("", record.text),
            wrapped_line=ANSI_ESCAPE_PATTERN.sub("", record.wrapped_line),
        )
    return record
