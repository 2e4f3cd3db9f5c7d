"""A file, line by line: a reader takes the line, or it belongs to a record of several, or it is not understood."""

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
"""Lines not understood that are listed; all of them are counted."""
DEEPEST = 6
"""Layers around a program's own line that are taken off."""
_MOST_TEXT = 8_000
"""Characters from the beginning of a record of many lines that are read again as a whole …"""
_LAST_LINES = 12
"""… and how many of its last lines, which hold the verdict: a ping's losses, a trace's first cause."""
MANY = 32
"""Lines from which it is quicker to take them in columns."""
_FENCE = re.compile(r"\s*(?:```|~~~)[\w-]*\s*$")
_QUOTED = re.compile(r"(?:[>*-] +)*`*(?<=[ `])([^\s`].*?)`*$", re.S)
"""A line as people quote it in what they write: behind ``>``, as an item of a list, between backticks."""
_GOES_ON = re.compile(
    r"\s|Caused by:|Trace\[\d+\]:|\.\.\. |\}|\)|\]|[\w$.]+(?:Exception|Error)\b(?::|$)"
    r"|goroutine \d|panic[:(]|\[signal SIG|created by |(?:[\w-]+\.)+[a-z]+/\S+$|[\w/@~%-]++\.[\w./@~%-]*+\(.*\)$"
)
_SECTION = re.compile(r"==== (START|END) logs for (?:container (\S+) of pod )?([^\s/]+)/(\S+) ====$")
"""``kubectl cluster-info dump`` writes these around the log of each container."""
_BEGUN = re.compile(r"(?:[^{\"]{1,80}[:|] )?\{\"")
_TOKEN = re.compile(r'"(?>[^"\\]++|\\.)*+(?:"|\\?\Z)|[-+.\w]++|:', re.S)


class Piece(NamedTuple):
    """What one record of a file says, and where it stands.

    `outer` are the layers around it, outermost first; `line` counts from 1, `offset` and `length` are bytes. `glanced`
    is who gives all that it says, where `said` is only what a glance tells.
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
        """Gives all that is said, with text and fields."""
        return self.said if self.glanced is None else in_full(self.glanced, self.said.text)


def again(reader: Reader, line: bytes, number: int) -> LogRecord:
    """Gives all that a line of a file says which its reader has only glanced at."""
    text = clean(line.decode("utf-8", "surrogateescape"), number)
    return in_full(reader, text[prefix.end() :] if (prefix := CRI.match(text)) else text)


def in_full(reader: Reader, text: str) -> LogRecord:
    """Gives what `again` does, for a line as it is read."""
    item = json_object(text)
    said = reader.line(text) if item is None else next(iter(reader.item(item) or ()), None)
    assert said is not None
    return _unpainted(said)


@dataclass
class LineCounts:
    """What became of the lines of a file: ``lines == rows + blank + not_understood``."""

    lines: int = 0
    rows: int = 0
    blank: int = 0
    not_understood: int = 0
    formats: set[str] = field(default_factory=set)
    listed: list[tuple[int, str]] = field(default_factory=list)
    """The first lines that were not understood: number and beginning."""
    cut: int = 0
    """Lines of which only the beginning was read."""


Found = tuple[LogRecord, tuple[LogRecord, ...], str]
"""What a line says, the layers around it, and who read it."""


class _Part(NamedTuple):
    """What there is so far of a line that a wrapper has cut: its text, the layers around it, and its first line."""

    text: str
    outer: tuple[LogRecord, ...]
    reader: str
    first: Line


class Run(NamedTuple):
    """Lines of a block that follow each other and have one record each, of which a glance was enough."""

    block: Lines
    glances: Glances
    begin: int
    end: int
    readers: Mapping[str, Reader]

    @property
    def some(self) -> slice:
        """Their places in the block."""
        return slice(self.begin, self.end)

    def piece(self, place: int) -> Piece:
        """Gives one of them by itself, by its place in the block."""
        line = self.block.line(place)
        glances = self.glances
        shape = glances.shapes[glances.codes.item(place)]
        text = clean(line.text, line.number)
        outer: tuple[LogRecord, ...] = ()
        if shape.outer:
            fields = {"stream": text.split(" ", 2)[1]}
            text = text[shape.prefix :]
            stamp = Stamp(glances.outer_seconds.item(place), shape.outer.resolution)
            outer = (LogRecord(text, stamp, fields=fields, inner=text),)
        stamp = Stamp(glances.seconds.item(place), shape.resolution, shape.lacks)
        took = glances.took.item(place)
        said = LogRecord(text, stamp, shape.level, shape.program, shape.about(text), shape.kind, took=took)
        return Piece(
            said, outer, shape.reader, line.number, 1, line.offset, line.length, self.readers[shape.reader]
        )


class Pieces:
    """Reads one file with a table of readers. `tally` is complete when the last piece was given."""

    def __init__(self, readers: Sequence[Reader], max_listed: int = MOST_LISTED) -> None:
        self.tally = LineCounts()
        self._max_listed = max_listed
        self._readers: tuple[Reader, ...] = tuple(TolerantReader(reader.afresh()) for reader in readers)
        glancing = {reader.name for reader in readers if type(reader).glance is not Family.glance}
        self._glancing = {reader.name: reader for reader in self._readers if reader.name in glancing}
        self._shapes = Shapes([reader.glance for reader in self._glancing.values()])
        self._before = [self._readers[0]] * (DEEPEST + 2)  # who read the line before, layer by layer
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
        for one in self.runs(stream):
            if isinstance(one, Run):
                yield from map(one.piece, range(one.begin, one.end))
            elif one.form != UNPARSED:
                yield one

    def runs(self, stream: BinaryIO) -> Iterator[Piece | Run]:
        """Yield all records, including unparsed lines. Consecutive lines of known shapes form one `Run`."""
        for block in blocks(stream):
            self.tally.lines += block.count
            self.tally.cut += block.cut
            glances = self._shapes.glance(block)
            ends = chain((glances.codes < 0).nonzero()[0].tolist(), (block.count,))
            place = 0
            end = next(ends)
            while place < block.count:
                if place < end and self._begins_anew():
                    yield from self._run(Run(block, glances, place, end, self._glancing))
                    place = end
                    continue
                line = block.line(place)
                yield from self._take(line, clean(line.text, line.number))
                place += 1
                if place > end:
                    end = next(ends)
        yield from self._close()
        yield from self._let_go()
        for part in self._parts.values():
            said, outer, reader = self._within(part.text, part.outer, part.reader)
            yield Piece(said, outer, reader, part.first.number, 1, part.first.offset, part.first.length)

    def _begins_anew(self) -> bool:
        """Tells whether a line that is known at a glance has nothing to do with those above it."""
        last = self._last
        return (
            last is not None
            and last.lines == 1
            and not (last.said.more or self._parts)
            and (not self._around or "stream" in self._around[-1].fields)
            and self._before[len(self._around)].name in self._glancing
        )

    def _run(self, run: Run) -> Iterator[Piece | Run]:
        """Gives lines that were glanced at, but for the last, to which the next may belong."""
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
        if self._indent:  # a text that is indented as a whole, as in Markdown
            self._indent = self._indent if text.startswith(self._indent) else ""
            text = text[len(self._indent) :]
        last = self._last
        if last is not None and last.said.more and not last.outer and last.said.more.match(text):
            self._goes_on(line, text)
            return
        found = self._said(text) or (self._item(_pairs(text)) if alone and text[:1] == "{" else [])
        if found:
            yield from self._understood(line, text, found)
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
        found = self._said(quoted[1]) if quoted else []
        if not found and self._last is None and text[:1].isspace() and (found := self._said(text.lstrip())):
            self._indent = text[: -len(text.lstrip())]
        if not found and (said := error(quoted[1] if quoted else text)):
            found = [(said, (), "errors")]
        if found:
            yield from self._understood(line, text, found)
            return
        yield from self._let_go()  # what goes on after this line is of this line
        self.tally.not_understood += 1
        if len(self.tally.listed) < self._max_listed:
            self.tally.listed.append((line.number, text[:200]))
        yield Piece(unparsed(text), (), "", line.number, 1, line.offset, line.length, form=UNPARSED)

    def _understood(self, line: Line, text: str, found: list[Found]) -> Iterator[Piece]:
        """Gives what was open, and keeps what a line says until the next shows whether it goes on."""
        first, (said, outer, reader) = line, found[-1]
        if not said.text and not said.kind and len(found) == 1:
            self.tally.blank += 1
            return
        layers = (*outer, said) if said.inner else outer
        if layers:
            if self._parts or layers[0].cut or (len(layers) > 1 and any(layer.cut for layer in layers)):
                whole = self._put_together(layers, reader, line)
                if whole is None:
                    self.tally.rows += 1
                    return
                first = whole.first
                found = [self._within(whole.text, whole.outer, whole.reader)]
                layers = whole.outer
                text = whole.text
            elif said.inner and self._goes_on_from(layers) and self._belongs(said.inner):
                self._goes_on(line, said.inner)
                return
            else:
                text = layers[-1].inner
        yield from self._let_go()
        self.tally.rows += 1
        place = (first.number, line.number - first.number + 1)
        length = line.offset + line.length - first.offset
        for one in found[:-1]:
            yield Piece(*one, *place, first.offset, length)
        self._last = Piece(*found[-1], *place, first.offset, length)
        self._text = text
        self._around = layers

    def _belongs(self, text: str) -> bool:
        """Tells whether a line within layers goes on from the one before."""
        more = self._last.said.more if self._last else None
        return bool(_GOES_ON.match(text) or (more and more.match(text)))

    def _goes_on_from(self, layers: tuple[LogRecord, ...]) -> bool:
        """Tells whether the record that is open is of the same source."""
        return self._last is not None and _source(layers) == _source(self._around)

    def _put_together(self, layers: tuple[LogRecord, ...], reader: str, line: Line) -> _Part | None:
        """Gives a line that a wrapper had cut, with its last part; None where more of it is to come."""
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
        """Gives what a line within its layers says; where nobody knows it, the innermost layer says it."""
        found = self._said(text, outer)
        return found[-1] if found else (outer[-1]._replace(text=text), outer[:-1], reader)

    def _goes_on(self, line: Line, text: str) -> None:
        """Adds a line to the record above it."""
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
        """Gives the record that was open for more lines; one that got some is read again, as a whole."""
        last, self._last = self._last, None
        if last is None:
            return
        if "\n" in self._text:
            last = last._replace(said=last.words(), glanced=None)
            whole = "\n".join((self._text, *self._end))
            self._end.clear()
            if self._around:
                said, outer, _ = self._within(whole, self._around, last.reader)
                last = last._replace(said=said, outer=outer)
            elif found := self._said(whole):
                said, outer, _ = found[-1]
                last = last._replace(said=said, outer=outer)
        yield last

    def _close(self) -> Iterator[Piece]:
        """Gives what the open block holds; lines of it that no record has are tried by themselves."""
        block = self._block
        held = self._held
        self._block = None
        self._held = []
        if block is None:
            return
        taken: set[int] = set()
        for record in block.records():
            found = list(self._of_record(record, held))
            if found or (record.item is None and record.cells is None) or is_empty_list(record.item):
                taken.update(range(record.first, record.first + record.lines))
            yield from (piece._replace(form=OBJECT) for piece in found)
        for place, line in enumerate(held):
            if place in taken and (line.length > 1 or line.text.strip() or block.raw):
                self.tally.rows += 1
            else:
                yield from self._single(line, clean(line.text, line.number), alone=True)

    def _of_record(self, record: Record, held: list[Line]) -> Iterator[Piece]:
        """Gives what a record of a block says; of a document that no reader knows, what the objects in it say."""
        first = held[record.first]
        last = held[record.first + record.lines - 1]
        begin, end = record.span or (
            first.offset - held[0].offset,
            last.offset + last.length - held[0].offset,
        )
        place = (first.number, record.lines, held[0].offset + begin, end - begin)
        if record.cells is not None:
            taken = next(((r, said) for r in self._readers if (said := r.row(record.cells))), None)
            if taken:
                yield from (Piece(*one, *place) for one in self._inside(taken[1], (), taken[0].name))
        elif record.item is not None:
            found = self._item(record.item)
            yield from (Piece(said, outer, reader, *place) for said, outer, reader in found)
            if not found and record.span is None:
                within = held[record.first : record.first + record.lines]
                for one in items(record.item, "\n".join(line.text for line in within)):
                    yield from self._of_record(_moved(one, record.first, begin), held)

    def _said(self, text: str, outer: tuple[LogRecord, ...] = ()) -> list[Found]:
        """Gives what a line says, with the layers around it: several things where it is a document."""
        start = text[:1]
        if start == "{" or (start == " " and text.lstrip()[:1] == "{"):
            item = _object(text)
            return self._item(item, outer) if item is not None else []
        depth = len(outer)
        before = self._before[depth]
        said = before.line(text)
        if said is not None:
            return self._inside(said, outer, before.name)
        for reader in self._readers:
            if reader is not before and (said := reader.line(text)) is not None:
                self._before[depth] = reader
                return self._inside(said, outer, reader.name)
        return []

    def _item(self, item: dict[str, object], outer: tuple[LogRecord, ...] = ()) -> list[Found]:
        for reader in (self._before[len(outer)], *self._readers):
            found = reader.item(item)
            if found is not None:
                self._before[len(outer)] = reader
                return [one for said in found for one in self._inside(said, outer, reader.name)]
        return []

    def _inside(self, said: LogRecord, outer: tuple[LogRecord, ...], reader: str) -> list[Found]:
        """Gives what the line within says, where a reader knows it; else what the layer itself says."""
        self.tally.formats.add(reader)
        said = _unpainted(said)
        if said.inner and len(outer) < DEEPEST:
            found = self._said(said.inner, (*outer, said))
            if found:
                return found
        return [(said, outer, reader)]


def _unpainted(said: LogRecord) -> LogRecord:
    """Gives what is said without colours, which may have been hidden in a quoted text."""
    if "\x1b" in said.text or "#033[" in said.text:
        return said._replace(text=ANSI.sub("", said.text), inner=ANSI.sub("", said.inner))
    return said


def _ends(begun: str, text: str) -> bool:
    """Tells whether a line is the rest of an object that a terminal broke, maybe behind the name of who wrote it."""
    return text[-1:] == "}" and begun[-1:] != "}" and _BEGUN.match(begun) is not None


def _closes(begun: str, text: str) -> bool:
    """Tells whether a line is the rest of a quoted text that a terminal broke."""
    return text[-1:] == '"' and text.count('"') % 2 == 1 == begun.count('"') % 2


def _source(layers: tuple[LogRecord, ...]) -> object:
    """Gives what tells the lines of one writer from those of others between them."""
    return tuple((layer.program, layer.of, layer.fields.get("stream")) for layer in layers)


def _moved(record: Record, lines: int, offset: int) -> Record:
    """Gives a record counted from the block's beginning in place of its document's."""
    begin, end = record.span or (0, 0)
    return record._replace(first=record.first + lines, span=(begin + offset, end + offset))


def _object(text: str) -> dict[str, object] | None:
    """Gives the object of a line; of one that was cut, the pairs that are whole. None where it only begins here."""
    try:
        item = orjson.loads(text)
    except (ValueError, RecursionError):
        if "\n" in text:
            return _object(text.replace("\n", ""))
        return None if text.rstrip()[-1:] in "{[," else _pairs(text) or None
    return item if isinstance(item, dict) else None


def _pairs(text: str) -> dict[str, object]:
    """Gives the pairs of a cut object, and of those within it, whose value is a plain one and is there to its end."""
    if text.count('"') < 6:
        return {}
    tokens = _TOKEN.findall(text)
    found = {}
    for place in range(len(tokens) - 2):
        if tokens[place + 1] == ":" and tokens[place][0] == '"':
            try:
                found[orjson.loads(tokens[place])] = orjson.loads(tokens[place + 2])
            except ValueError:  # an object, or no text that can be
                continue
    return found
