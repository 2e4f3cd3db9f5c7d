"""Split a file into records.

Each line is accepted by a parser, joined to a multi-line record, or counted as unparsed. Wrappers such as CRI
or journal prefixes are removed layer by layer. Routine lines take the fast path in `parsers.shapes`, which
defers parsing their message and fields.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import BinaryIO, NamedTuple

import orjson

from meshlab.incident.parse.blocks import ANSI, LONGEST_LINE, Line, Lines, blocks, clean
from meshlab.incident.parse.multiline.documents import is_empty_list, items
from meshlab.incident.parse.multiline.interface import Block, Record
from meshlab.incident.parse.multiline.table import LAYOUTS
from meshlab.incident.parse.parsers.bare_errors import error
from meshlab.incident.parse.parsers.fallback import unparsed
from meshlab.incident.parse.parsers.interface import Family, LogRecord, Reader, json_object
from meshlab.incident.parse.parsers.shapes import CRI, Glances, Shapes
from meshlab.incident.parse.timestamps import Stamp
from meshlab.incident.parse.tolerant import TolerantReader

OBJECT, UNPARSED, SECTION = "object", "unparsed", "section"
"""Forms of a record other than a log line: a document or table row, unknown text, and a marker between two logs."""
MOST_LISTED = 1_000
"""Unparsed lines beyond this limit are counted but not listed."""
DEEPEST = 6
_MOST_TEXT = 8_000
"""How much of the start of a multi-line record is kept for parsing."""
_LAST_LINES = 12
"""The last lines are kept too, because they hold the result: a ping's packet loss or a trace's root cause."""
MANY = 32
"""Longer runs are faster to process as columns than line by line."""
_FENCE = re.compile(r"\s*(?:```|~~~)[\w-]*\s*$")
_QUOTED = re.compile(r"(?:[>*-] +)*`*(?<=[ `])([^\s`].*?)`*$", re.S)
"""A line quoted in Markdown: as a block quote, a list item or inline code."""
_GOES_ON = re.compile(
    r"\s|Caused by:|Trace\[\d+\]:|\.\.\. |\}|\)|\]|[\w$.]+(?:Exception|Error)\b(?::|$)"
    r"|goroutine \d|panic[:(]|\[signal SIG|created by |(?:[\w-]+\.)+[a-z]+/\S+$|[\w/@~%-]++\.[\w./@~%-]*+\(.*\)$"
)
_SECTION = re.compile(r"==== (START|END) logs for (?:container (\S+) of pod )?([^\s/]+)/(\S+) ====$")
"""``kubectl cluster-info dump`` writes these around the log of each container."""
_BEGUN = re.compile(r"(?:[^{\"]{1,80}[:|] )?\{\"")
_TOKEN = re.compile(r'"(?>[^"\\]++|\\.)*+(?:"|\\?\Z)|[-+.\w]++|:', re.S)


class Piece(NamedTuple):
    """A log record and its position in the file.

    Attributes
    ----------
    said
        The parsed record.
    outer
        The wrappers around it, outermost first.
    reader
        The name of its parser.
    line, lines, offset, length
        Its first line (1-based), its line count and its byte range.
    glanced
        For an incomplete fast-path record, the parser that can complete it.
    form
        `OBJECT`, `UNPARSED`, `SECTION`, or empty for a log line.
    """

    said: LogRecord
    outer: tuple[LogRecord, ...]
    reader: str
    line: int
    lines: int
    offset: int
    length: int
    glanced: Reader | None = None
    form: str = ""

    def words(self) -> LogRecord:
        """Return the complete record, including its message and fields."""
        return self.said if self.glanced is None else in_full(self.glanced, self.said.text)


def again(reader: Reader, line: bytes, number: int) -> LogRecord:
    """Fully parse a raw line that took the fast path."""
    text = clean(line.decode("utf-8", "surrogateescape"), number)
    prefix = CRI.match(text)
    return in_full(reader, text[prefix.end() :] if prefix else text)


def in_full(reader: Reader, text: str) -> LogRecord:
    """Fully parse a decoded, unwrapped line that took the fast path."""
    item = json_object(text)
    record = reader.line(text) if item is None else next(iter(reader.item(item) or ()), None)
    assert record is not None
    return _unpainted(record)


@dataclass
class LineCounts:
    """Line statistics of a file: ``lines == rows + blank + not_understood``."""

    lines: int = 0
    rows: int = 0
    blank: int = 0
    not_understood: int = 0
    formats: set[str] = field(default_factory=set)
    listed: list[tuple[int, str]] = field(default_factory=list)
    """The line number and opening text of the first unparsed lines."""
    cut: int = 0
    """The number of truncated lines."""


Found = tuple[LogRecord, tuple[LogRecord, ...], str]
"""A record, its wrappers and the name of its parser."""


class _Part(NamedTuple):
    """The text received so far of a line that a wrapper split into fragments."""

    text: str
    outer: tuple[LogRecord, ...]
    reader: str
    first: Line


class Run(NamedTuple):
    """Consecutive single-line records of a block that all took the fast path."""

    block: Lines
    glances: Glances
    begin: int
    end: int
    readers: Mapping[str, Reader]

    @property
    def some(self) -> slice:
        """The range of the run within its block."""
        return slice(self.begin, self.end)

    def piece(self, place: int) -> Piece:
        """Build the record for the line at an index of the block."""
        line = self.block.line(place)
        matches = self.glances
        shape = matches.shapes[matches.codes.item(place)]
        text = clean(line.text, line.number)
        wrappers: tuple[LogRecord, ...] = ()
        if shape.outer:
            fields = {"stream": text.split(" ", 2)[1]}
            text = text[shape.prefix :]
            stamp = Stamp(matches.outer_seconds.item(place), shape.outer.resolution)
            wrappers = (LogRecord(text, stamp, fields=fields, inner=text),)
        stamp = Stamp(matches.seconds.item(place), shape.resolution, shape.lacks)
        took = matches.took.item(place)
        record = LogRecord(text, stamp, shape.level, shape.program, shape.about(text), shape.kind, took=took)
        return Piece(
            record,
            wrappers,
            shape.reader,
            line.number,
            1,
            line.offset,
            line.length,
            self.readers[shape.reader],
        )


class Pieces:
    """Parses one file with a list of parsers. `counts` is complete after the last record is yielded."""

    def __init__(self, readers: Sequence[Reader], max_listed: int = MOST_LISTED) -> None:
        self.tally = LineCounts()
        self._max_listed = max_listed
        self._readers: tuple[Reader, ...] = tuple(TolerantReader(reader.afresh()) for reader in readers)
        fast_path_names = {reader.name for reader in readers if type(reader).glance is not Family.glance}
        self._glancing = {reader.name: reader for reader in self._readers if reader.name in fast_path_names}
        self._shapes = Shapes([reader.glance for reader in self._glancing.values()])
        self._before = [self._readers[0]] * (DEEPEST + 2)  # one per wrapper depth
        self._last: Piece | None = None
        self._text = ""
        self._indent = ""
        self._end: deque[str] = deque(maxlen=_LAST_LINES)
        self._around: tuple[LogRecord, ...] = ()
        self._parts: dict[object, _Part] = {}
        self._block: Block | None = None
        self._held: list[Line] = []

    def read(self, stream: BinaryIO) -> Iterator[Piece]:
        """Yield the parsed records of a stream in line order."""
        for result in self.runs(stream):
            if isinstance(result, Run):
                yield from map(result.piece, range(result.begin, result.end))
            elif result.form != UNPARSED:
                yield result

    def runs(self, stream: BinaryIO) -> Iterator[Piece | Run]:
        """Yield all records, including unparsed lines. Consecutive lines of known shapes form one `LineRun`."""
        for block in blocks(stream):
            self.tally.lines += block.count
            self.tally.cut += block.cut
            matches = self._shapes.glance(block)
            run_ends = chain((matches.codes < 0).nonzero()[0].tolist(), (block.count,))
            index = 0
            end = next(run_ends)
            while index < block.count:
                if index < end and self._begins_anew():
                    yield from self._run(Run(block, matches, index, end, self._glancing))
                    index = end
                    continue
                line = block.line(index)
                yield from self._take(line, clean(line.text, line.number))
                index += 1
                if index > end:
                    end = next(run_ends)
        yield from self._close()
        yield from self._let_go()
        for part in self._parts.values():
            record, wrappers, reader = self._within(part.text, part.outer, part.reader)
            yield Piece(record, wrappers, reader, part.first.number, 1, part.first.offset, part.first.length)

    def _begins_anew(self) -> bool:
        """Return whether a fast-path line here is certain not to continue the pending record."""
        last = self._last
        return (
            last is not None
            and last.lines == 1
            and not (last.said.more or self._parts)
            and (not self._around or "stream" in self._around[-1].fields)
            and self._before[len(self._around)].name in self._glancing
        )

    def _run(self, run: Run) -> Iterator[Piece | Run]:
        """Yield a run except for its last line, which stays pending because the next line may continue it."""
        yield from self._let_go()
        self.tally.rows += run.end - run.begin
        shapes = run.glances.shapes
        for code in set(run.glances.codes[run.some].tolist()):
            self.tally.formats.update(shape.reader for shape in (shapes[code], shapes[code].outer) if shape)
        if run.end - run.begin > MANY:
            yield run._replace(end=run.end - 1)
        else:
            yield from map(run.piece, range(run.begin, run.end - 1))
        last = run.piece(run.end - 1)
        self._last, self._text, self._around = last, last.said.text, last.outer
        self._before[len(last.outer)] = self._glancing[last.reader]

    def _take(self, line: Line, text: str) -> Iterator[Piece]:
        if text[-5:] == " ====" and (marker := _SECTION.search(text, max(0, len(text) - 500))):
            yield from self._section(line, text, marker)
            return
        if self._block is not None:
            if not _FENCE.match(text) and self._block.take(line.text if self._block.raw else text):
                self._held.append(line)
                if self._block.closed:
                    yield from self._close()
                return
            yield from self._close()
        yield from self._single(line, text)

    def _section(self, line: Line, text: str, marker: re.Match[str]) -> Iterator[Piece]:
        """End the open record at a marker, which shares its line with a log that lacks a final newline."""
        if marker.start():
            yield from self._take(line, text[: marker.start()])
        else:
            self.tally.rows += 1
        yield from self._close()
        yield from self._let_go()
        names = {"container": marker[2] or "", "namespace": marker[3], "pod": marker[4]}
        record = LogRecord(marker[0], fields=names if marker[1] == "START" else {})
        yield Piece(record, (), "kubernetes", line.number, 1, line.offset, line.length, form=SECTION)

    def _single(self, line: Line, text: str, *, alone: bool = False) -> Iterator[Piece]:
        if not text.strip() or _FENCE.match(text):
            self.tally.blank += 1
            return
        if self._indent:  # the whole log is indented, as in a Markdown code block
            self._indent = self._indent if text.startswith(self._indent) else ""
            text = text[len(self._indent) :]
        last = self._last
        if last is not None and last.said.more and not last.outer and last.said.more.match(text):
            self._goes_on(line, text)
            return
        results = self._said(text) or (self._item(_pairs(text)) if alone and text[:1] == "{" else [])
        if results:
            yield from self._understood(line, text, results)
            return
        if self._last is not None and (
            _GOES_ON.match(text) or _ends(self._text, text) or _closes(self._text, text)
        ):
            self._goes_on(line, text)
            return
        block = None if alone else next(filter(None, (begin(text) for begin in LAYOUTS)), None)
        if block is not None:
            yield from self._let_go()
            self._block = block
            self._held = [line]
            if block.closed:
                yield from self._close()
            return
        quoted = _QUOTED.match(text)
        results = self._said(quoted[1]) if quoted else []
        if not results and self._last is None and text[:1].isspace():
            results = self._said(text.lstrip())
            if results:
                self._indent = text[: -len(text.lstrip())]
        if not results and (record := error(quoted[1] if quoted else text)):
            results = [(record, (), "errors")]
        if results:
            yield from self._understood(line, text, results)
            return
        yield from self._let_go()  # later lines must not continue the record above this one
        self.tally.not_understood += 1
        if len(self.tally.listed) < self._max_listed:
            self.tally.listed.append((line.number, text[:200]))
        yield Piece(unparsed(text), (), "", line.number, 1, line.offset, line.length, form=UNPARSED)

    def _understood(self, line: Line, text: str, found: list[Found]) -> Iterator[Piece]:
        """Flush the pending record, and hold this line's record until the next line shows whether it continues."""
        first = line
        record, wrappers, reader = found[-1]
        if not record.text and not record.kind and len(found) == 1:
            self.tally.blank += 1
            return
        layers = (*wrappers, record) if record.inner else wrappers
        if layers:
            if self._parts or layers[0].cut or (len(layers) > 1 and any(layer.cut for layer in layers)):
                joined = self._put_together(layers, reader, line)
                if joined is None:
                    self.tally.rows += 1
                    return
                first = joined.first
                found = [self._within(joined.text, joined.outer, joined.reader)]
                layers = joined.outer
                text = joined.text
            elif record.inner and self._goes_on_from(layers) and self._belongs(record.inner):
                self._goes_on(line, record.inner)
                return
            else:
                text = layers[-1].inner
        yield from self._let_go()
        self.tally.rows += 1
        position = (first.number, line.number - first.number + 1)
        length = line.offset + line.length - first.offset
        for result in found[:-1]:
            yield Piece(*result, *position, first.offset, length)
        self._last = Piece(*found[-1], *position, first.offset, length)
        self._text = text
        self._around = layers

    def _belongs(self, text: str) -> bool:
        """Return whether an unwrapped line continues the pending record."""
        pattern = self._last.said.more if self._last else None
        return bool(_GOES_ON.match(text) or (pattern and pattern.match(text)))

    def _goes_on_from(self, layers: tuple[LogRecord, ...]) -> bool:
        """Return whether the wrappers identify the same source as those of the pending record."""
        return self._last is not None and _source(layers) == _source(self._around)

    def _put_together(self, layers: tuple[LogRecord, ...], reader: str, line: Line) -> _Part | None:
        """Add a fragment of a split line. Return the complete line, or None if more fragments follow."""
        for depth, layer in enumerate(layers, 1):
            source = _source(layers[:depth])
            part = self._parts.pop(source, None)
            if part is not None or layer.cut:
                part = part or _Part("", layers[:depth], reader, line)
                part = part._replace(text=part.text + layer.inner)
                if layer.cut and len(part.text) < LONGEST_LINE:
                    self._parts[source] = part
                    return None
                return part
        return _Part(layers[-1].inner, layers, reader, line)

    def _within(self, text: str, outer: tuple[LogRecord, ...], reader: str) -> Found:
        """Parse an unwrapped line. If no parser accepts it, the innermost wrapper becomes the record."""
        results = self._said(text, outer)
        return results[-1] if results else (outer[-1]._replace(text=text), outer[:-1], reader)

    def _goes_on(self, line: Line, text: str) -> None:
        last = self._last
        assert last is not None
        self.tally.rows += 1
        if len(self._text) < _MOST_TEXT:
            self._text += "\n" + text[:_MOST_TEXT]
        else:
            self._end.append(text[:_MOST_TEXT])
        length = line.offset + line.length - last.offset
        self._last = last._replace(lines=line.number - last.line + 1, length=length)

    def _let_go(self) -> Iterator[Piece]:
        """Yield the pending record, parsing it again if it gained continuation lines."""
        last, self._last = self._last, None
        if last is None:
            return
        if "\n" in self._text:
            last = last._replace(said=last.words(), glanced=None)
            full_text = "\n".join((self._text, *self._end))
            self._end.clear()
            if self._around:
                record, wrappers, _ = self._within(full_text, self._around, last.reader)
                last = last._replace(said=record, outer=wrappers)
            elif results := self._said(full_text):
                record, wrappers, _ = results[-1]
                last = last._replace(said=record, outer=wrappers)
        yield last

    def _close(self) -> Iterator[Piece]:
        """Yield the records of the open multi-line block. Its leftover lines are parsed individually."""
        block = self._block
        block_lines = self._held
        self._block = None
        self._held = []
        if block is None:
            return
        consumed: set[int] = set()
        for record in block.records():
            results = list(self._of_record(record, block_lines))
            if results or (record.item is None and record.cells is None) or is_empty_list(record.item):
                consumed.update(range(record.first, record.first + record.lines))
            yield from (located._replace(form=OBJECT) for located in results)
        for index, line in enumerate(block_lines):
            if index in consumed and (line.length > 1 or line.text.strip() or block.raw):
                self.tally.rows += 1
            else:
                yield from self._single(line, clean(line.text, line.number), alone=True)

    def _of_record(self, record: Record, held: list[Line]) -> Iterator[Piece]:
        """Parse a table row or document. If no parser accepts a document, parse the objects that it lists."""
        first = held[record.first]
        last = held[record.first + record.lines - 1]
        begin, end = record.span or (
            first.offset - held[0].offset,
            last.offset + last.length - held[0].offset,
        )
        position = (first.number, record.lines, held[0].offset + begin, end - begin)
        if record.cells is not None:
            for parser in self._readers:
                if row := parser.row(record.cells):
                    yield from (Piece(*result, *position) for result in self._inside(row, (), parser.name))
                    break
        elif record.item is not None:
            results = self._item(record.item)
            yield from (
                Piece(log_record, wrappers, reader, *position) for log_record, wrappers, reader in results
            )
            if not results and record.span is None:
                document_lines = held[record.first : record.first + record.lines]
                for result in items(record.item, "\n".join(line.text for line in document_lines)):
                    yield from self._of_record(_moved(result, record.first, begin), held)

    def _said(self, text: str, outer: tuple[LogRecord, ...] = ()) -> list[Found]:
        """Parse a line, trying the previous line's parser first. A JSON line can produce several records."""
        start = text[:1]
        if start == "{" or (start == " " and text.lstrip()[:1] == "{"):
            item = _object(text)
            return self._item(item, outer) if item is not None else []
        depth = len(outer)
        previous_reader = self._before[depth]
        record = previous_reader.line(text)
        if record is not None:
            return self._inside(record, outer, previous_reader.name)
        for reader in self._readers:
            if reader is not previous_reader and (record := reader.line(text)) is not None:
                self._before[depth] = reader
                return self._inside(record, outer, reader.name)
        return []

    def _item(self, item: dict[str, object], outer: tuple[LogRecord, ...] = ()) -> list[Found]:
        for reader in (self._before[len(outer)], *self._readers):
            results = reader.item(item)
            if results is not None:
                self._before[len(outer)] = reader
                return [result for record in results for result in self._inside(record, outer, reader.name)]
        return []

    def _inside(self, said: LogRecord, outer: tuple[LogRecord, ...], reader: str) -> list[Found]:
        """Parse the line that a record wraps. Fall back to the record itself."""
        self.tally.formats.add(reader)
        said = _unpainted(said)
        if said.inner and len(outer) < DEEPEST:
            results = self._said(said.inner, (*outer, said))
            if results:
                return results
        return [(said, outer, reader)]


def _unpainted(said: LogRecord) -> LogRecord:
    """Remove ANSI escapes that were hidden inside a quoted string."""
    if "\x1b" in said.text or "#033[" in said.text:
        return said._replace(text=ANSI.sub("", said.text), inner=ANSI.sub("", said.inner))
    return said


def _ends(begun: str, text: str) -> bool:
    """Return whether a line ends a JSON object that a terminal wrapped. The object may follow a source prefix."""
    return text[-1:] == "}" and begun[-1:] != "}" and _BEGUN.match(begun) is not None


def _closes(begun: str, text: str) -> bool:
    """Return whether a line ends a quoted string that a terminal wrapped."""
    return text[-1:] == '"' and text.count('"') % 2 == 1 == begun.count('"') % 2


def _source(layers: tuple[LogRecord, ...]) -> object:
    """Return a key that separates the interleaved lines of different writers."""
    return tuple((layer.program, layer.of, layer.fields.get("stream")) for layer in layers)


def _moved(record: Record, lines: int, offset: int) -> Record:
    """Convert a record's position from document-relative to block-relative."""
    begin, end = record.span or (0, 0)
    return record._replace(first=record.first + lines, span=(begin + offset, end + offset))


def _object(text: str) -> dict[str, object] | None:
    """Parse a JSON object, salvaging the complete pairs if it is truncated.

    Return None if the line only opens a multi-line document.
    """
    try:
        item = orjson.loads(text)
    except (ValueError, RecursionError):
        if "\n" in text:
            return _object(text.replace("\n", ""))
        return None if text.rstrip()[-1:] in "{[," else _pairs(text) or None
    return item if isinstance(item, dict) else None


def _pairs(text: str) -> dict[str, object]:
    """Extract the complete scalar key-value pairs, at any depth, from truncated JSON."""
    if text.count('"') < 6:
        return {}
    tokens = _TOKEN.findall(text)
    pairs = {}
    for index in range(len(tokens) - 2):
        if tokens[index + 1] == ":" and tokens[index][0] == '"':
            try:
                pairs[orjson.loads(tokens[index])] = orjson.loads(tokens[index + 2])
            except ValueError:  # a nested object or an invalid token
                continue
    return pairs
