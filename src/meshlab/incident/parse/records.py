"""Split a log file into parsed records.

Each line is accepted by a `LogParser`, joined to a multi-line record, or counted as unparsed. Wrappers,
such as the prefixes that a container runtime or the journal adds, are removed layer by layer. Routine lines
whose layout ("shape") has been seen before take the fast path in `parsers.shapes`, which defers parsing their
message and fields.
"""

import re
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import BinaryIO, NamedTuple

import orjson

from meshlab.incident.parse.blocks import MAX_LINE_BYTES, SourceLine, clean_line, read_blocks
from meshlab.incident.parse.located import (
    OBJECT,
    SECTION,
    UNPARSED,
    LineCounts,
    LineRun,
    LocatedRecord,
    strip_colors,
)
from meshlab.incident.parse.multiline.documents import (
    is_empty_list,
    is_webhook_payload,
    iter_list_items,
    slice_bytes,
)
from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock
from meshlab.incident.parse.multiline.table import LAYOUTS
from meshlab.incident.parse.parsers.bare_errors import parse_bare_error
from meshlab.incident.parse.parsers.fallback import (
    EXCEPTION_PATTERN,
    PANIC_PATTERN,
    is_table_header,
    make_unparsed_record,
)
from meshlab.incident.parse.parsers.interface import LogParser, LogRecord
from meshlab.incident.parse.parsers.shapes import ShapeCache
from meshlab.incident.parse.tolerant import TolerantReader

MAX_LISTED_UNPARSED = 1_000
"""Unparsed lines beyond this limit are counted but not listed."""
MAX_WRAPPER_DEPTH = 6
_MAX_HEAD_CHARACTERS = 8_000
"""How much of the start of a multi-line record is kept for parsing."""
_MAX_TAIL_LINES = 12
"""The last lines are kept too, because they hold the result: a ping's packet loss or a trace's root cause."""
MIN_COLUMNAR_LINES = 32
"""Longer runs are faster to process as columns than line by line."""
_CODE_FENCE_PATTERN = re.compile(r"\s*(?:```|~~~)[\w-]*\s*$")
_MARKDOWN_QUOTE_PATTERN = re.compile(r"(?:[>*-] +)*`*(?<=[ `])([^\s`].*?)`*$", re.S)
"""A line quoted in Markdown: as a block quote, a list item or inline code."""
_CONTINUATION_LINE_PATTERN = re.compile(
    r"\s|Trace\[\d+\]:|\.\.\. |\}|\)|\]"
    r"|goroutine \d|panic\(|\[signal SIG|created by |(?:[\w-]+\.)+[a-z]+/\S+$|[\w/@~%-]++\.[\w./@~%-]*+\(.*\)$"
)
_SECTION_MARKER_PATTERN = re.compile(
    r"==== (START|END) logs for (?:container (\S+) of pod )?([^\s/]+)/(\S+) ====$"
)
"""``kubectl cluster-info dump`` writes these around the log of each container."""
_JSON_START_PATTERN = re.compile(r"(?:[^{\"]{1,80}[:|] )?\{\"")
_JSON_TOKEN_PATTERN = re.compile(r'"(?>[^"\\]++|\\.)*+(?:"|\\?\Z)|[-+.\w]++|:', re.S)


ParseResult = tuple[LogRecord, tuple[LogRecord, ...], str]
"""A record, its wrappers and the name of its parser."""


class _PartialLine(NamedTuple):
    """The text received so far of a line that a wrapper split into fragments."""

    text: str
    wrappers: tuple[LogRecord, ...]
    reader: str
    first_line: SourceLine


class FileParser:
    """Parses one file with a list of parsers. `counts` is complete after the last record is yielded."""

    def __init__(self, readers: Sequence[LogParser], max_listed: int = MAX_LISTED_UNPARSED) -> None:
        self.counts = LineCounts()
        self._max_listed = max_listed
        self._readers: tuple[LogParser, ...] = tuple(
            TolerantReader(reader.for_new_file(), self.counts.parser_errors) for reader in readers
        )
        fast_path_names = {
            reader.name for reader in readers if type(reader).detect_shape is not LogParser.detect_shape
        }
        self._fast_path_readers = {
            reader.name: reader for reader in self._readers if reader.name in fast_path_names
        }
        self._shapes = ShapeCache([reader.detect_shape for reader in self._fast_path_readers.values()])
        self._previous_readers = [self._readers[0]] * (MAX_WRAPPER_DEPTH + 2)  # one per wrapper depth
        # The latest record, held back because the next line may continue it.
        self._pending_record: LocatedRecord | None = None
        self._pending_text = ""
        self._indent = ""
        self._pending_tail: deque[str] = deque(maxlen=_MAX_TAIL_LINES)
        self._pending_wrappers: tuple[LogRecord, ...] = ()
        self._partial_lines: dict[object, _PartialLine] = {}
        self._block: MultilineBlock | None = None
        self._block_lines: list[SourceLine] = []

    def read(self, stream: BinaryIO) -> Iterator[LocatedRecord]:
        """Yield the parsed records of a stream in line order."""
        for result in self.read_runs(stream):
            if isinstance(result, LineRun):
                yield from map(result.build_record, range(result.begin, result.end))
            elif result.form != UNPARSED:
                yield result

    def read_runs(self, stream: BinaryIO) -> Iterator[LocatedRecord | LineRun]:
        """Yield all records, including unparsed lines. Consecutive lines of known shapes form one `LineRun`."""
        for block in read_blocks(stream):
            self.counts.lines += block.count
            self.counts.cut += block.truncated
            matches = self._shapes.match_block(block)
            # A negative code marks a line without a known shape, which ends a run.
            run_ends = chain((matches.codes < 0).nonzero()[0].tolist(), (block.count,))
            index = 0
            end = next(run_ends)
            while index < block.count:
                if index < end and self._can_start_run():
                    yield from self._emit_run(LineRun(block, matches, index, end, self._fast_path_readers))
                    index = end
                    continue
                line = block.decode_line(index)
                yield from self._feed_line(line, clean_line(line.text, line.number))
                index += 1
                if index > end:
                    end = next(run_ends)
        yield from self._close_block()
        yield from self._flush_pending()
        for partial_line in self._partial_lines.values():
            record, wrappers, reader = self._parse_wrapped(
                partial_line.text, partial_line.wrappers, partial_line.reader
            )
            first = partial_line.first_line
            yield LocatedRecord(
                record, wrappers, reader, first.number, 1, offset=first.offset, length=first.length
            )

    def _can_start_run(self) -> bool:
        """Return whether a fast-path line here is certain not to continue the pending record."""
        pending_record = self._pending_record
        return (
            pending_record is not None
            and pending_record.lines == 1
            and not (pending_record.record.continuation or self._partial_lines)
            and (not self._pending_wrappers or "stream" in self._pending_wrappers[-1].fields)
            and self._previous_readers[len(self._pending_wrappers)].name in self._fast_path_readers
        )

    def _emit_run(self, run: LineRun) -> Iterator[LocatedRecord | LineRun]:
        """Yield a run except for its last line, which stays pending because the next line may continue it."""
        yield from self._flush_pending()
        self.counts.rows += run.end - run.begin
        shapes = run.matches.shapes
        for code in set(run.matches.codes[run.indices].tolist()):
            self.counts.formats.update(shape.reader for shape in (shapes[code], shapes[code].outer) if shape)
        if run.end - run.begin > MIN_COLUMNAR_LINES:
            yield run._replace(end=run.end - 1)
        else:
            yield from map(run.build_record, range(run.begin, run.end - 1))
        last_record = run.build_record(run.end - 1)
        self._pending_record = last_record
        self._pending_text = last_record.record.text
        self._pending_wrappers = last_record.wrappers
        self._previous_readers[len(last_record.wrappers)] = self._fast_path_readers[last_record.reader]

    def _feed_line(self, line: SourceLine, text: str) -> Iterator[LocatedRecord]:
        if text[-5:] == " ====" and (marker := _SECTION_MARKER_PATTERN.search(text, max(0, len(text) - 500))):
            yield from self._handle_section_marker(line, text, marker)
            return
        if self._block is not None:
            if not _CODE_FENCE_PATTERN.match(text) and self._block.try_append(
                line.text if self._block.raw else text
            ):
                self._block_lines.append(line)
                if self._block.closed:
                    yield from self._close_block()
                return
            yield from self._close_block()
        yield from self._handle_line(line, text)

    def _handle_section_marker(
        self, line: SourceLine, text: str, marker: re.Match[str]
    ) -> Iterator[LocatedRecord]:
        """End the open record at a marker, which shares its line with a log that lacks a final newline."""
        if marker.start():
            yield from self._feed_line(line, text[: marker.start()])
        else:
            self.counts.rows += 1
        yield from self._close_block()
        yield from self._flush_pending()
        names = {"container": marker[2] or "", "namespace": marker[3], "pod": marker[4]}
        record = LogRecord(marker[0], fields=names if marker[1] == "START" else {})
        yield LocatedRecord(record, (), "kubernetes", line.number, 1, line.offset, line.length, form=SECTION)

    def _handle_line(
        self, line: SourceLine, text: str, *, standalone: bool = False
    ) -> Iterator[LocatedRecord]:
        """Parse a line, or add it to the pending record or a new multi-line block.

        `standalone` marks a line left over from a block, which must not start another one.
        """
        if not text.strip() or _CODE_FENCE_PATTERN.match(text):
            self.counts.blank += 1
            return
        if self._indent:  # the whole log is indented, as in a Markdown code block
            self._indent = self._indent if text.startswith(self._indent) else ""
            text = text[len(self._indent) :]
        pending_record = self._pending_record
        if (
            pending_record is not None
            and pending_record.record.continuation
            and not pending_record.wrappers
            and pending_record.record.continuation.match(text)
        ):
            self._extend_pending(line, text)
            return
        results = self._parse_text(text) or (
            self._parse_item(_salvage_pairs(text)) if standalone and text[:1] == "{" else []
        )
        if results:
            yield from self._accept_line(line, text, results)
            return
        if self._pending_record is not None and (
            self._continues_trace(text)
            or _completes_json(self._pending_text, text)
            or _completes_quote(self._pending_text, text)
        ):
            self._extend_pending(line, text)
            return
        block = (
            None if standalone else next(filter(None, (begin_block(text) for begin_block in LAYOUTS)), None)
        )
        if block is not None:
            yield from self._flush_pending()
            self._block = block
            self._block_lines = [line]
            if block.closed:
                yield from self._close_block()
            return
        quote_match = _MARKDOWN_QUOTE_PATTERN.match(text)
        results = self._parse_text(quote_match[1]) if quote_match else []
        if not results and self._pending_record is None and text[:1].isspace():
            results = self._parse_text(text.lstrip())
            if results:
                self._indent = text[: -len(text.lstrip())]
        if not results and (record := parse_bare_error(quote_match[1] if quote_match else text)):
            if self._pending_record is not None and PANIC_PATTERN.match(text):
                previous = self._pending_record.record
                record = record._replace(timestamp=previous.timestamp, program=previous.program)
            results = [(record, (), "errors")]
        if results:
            yield from self._accept_line(line, text, results)
            return
        yield from self._flush_pending()  # later lines must not continue the record above this one
        if is_table_header(text):
            self.counts.blank += 1
            return
        self.counts.not_understood += 1
        if len(self.counts.listed) < self._max_listed:
            self.counts.listed.append((line.number, text[:200]))
        yield LocatedRecord(
            make_unparsed_record(text), (), "", line.number, 1, line.offset, line.length, form=UNPARSED
        )

    def _accept_line(
        self, line: SourceLine, text: str, results: list[ParseResult]
    ) -> Iterator[LocatedRecord]:
        """Flush the pending record, and hold this line's record until the next line shows whether it continues."""
        first_line = line
        record, wrappers, reader = results[-1]
        if not record.text and not record.kind and len(results) == 1:
            self.counts.blank += 1
            return
        layers = (*wrappers, record) if record.wrapped_line else wrappers
        if layers:
            if self._partial_lines or any(layer.is_fragment for layer in layers):
                joined_line = self._join_fragments(layers, reader, line)
                if joined_line is None:
                    self.counts.rows += 1
                    return
                first_line = joined_line.first_line
                results = [self._parse_wrapped(joined_line.text, joined_line.wrappers, joined_line.reader)]
                layers = joined_line.wrappers
                text = joined_line.text
            elif (
                record.wrapped_line
                and self._has_pending_source(layers)
                and self._is_continuation(record.wrapped_line)
            ):
                self._extend_pending(line, record.wrapped_line)
                return
            else:
                text = layers[-1].wrapped_line
        yield from self._flush_pending()
        self.counts.rows += 1
        position = (first_line.number, line.number - first_line.number + 1)
        length = line.offset + line.length - first_line.offset
        for result in results[:-1]:
            yield LocatedRecord(*result, *position, first_line.offset, length)
        self._pending_record = LocatedRecord(*results[-1], *position, first_line.offset, length)
        self._pending_text = text
        self._pending_wrappers = layers

    def _is_continuation(self, text: str) -> bool:
        """Return whether an unwrapped line continues the pending record."""
        pattern = self._pending_record.record.continuation if self._pending_record else None
        return self._continues_trace(text) or bool(pattern and pattern.match(text))

    def _continues_trace(self, text: str) -> bool:
        """Return whether a line is part of a stack trace. A panic or exception after a routine line starts a record."""
        level = self._pending_record.record.level if self._pending_record else ""
        if PANIC_PATTERN.match(text):
            return level == "critical"
        if EXCEPTION_PATTERN.match(text):
            return level in ("warning", "error", "critical")
        return bool(_CONTINUATION_LINE_PATTERN.match(text))

    def _has_pending_source(self, layers: tuple[LogRecord, ...]) -> bool:
        """Return whether the wrappers identify the same source as those of the pending record."""
        return self._pending_record is not None and _make_source_key(layers) == _make_source_key(
            self._pending_wrappers
        )

    def _join_fragments(
        self, layers: tuple[LogRecord, ...], reader: str, line: SourceLine
    ) -> _PartialLine | None:
        """Add a fragment of a split line. Return the complete line, or None if more fragments follow."""
        for depth, layer in enumerate(layers, 1):
            source = _make_source_key(layers[:depth])
            partial_line = self._partial_lines.pop(source, None)
            if partial_line is not None or layer.is_fragment:
                partial_line = partial_line or _PartialLine("", layers[:depth], reader, line)
                partial_line = partial_line._replace(text=partial_line.text + layer.wrapped_line)
                if layer.is_fragment and len(partial_line.text) < MAX_LINE_BYTES:
                    self._partial_lines[source] = partial_line
                    return None
                return partial_line
        return _PartialLine(layers[-1].wrapped_line, layers, reader, line)

    def _parse_wrapped(self, text: str, wrappers: tuple[LogRecord, ...], reader: str) -> ParseResult:
        """Parse an unwrapped line. If no parser accepts it, the innermost wrapper becomes the record."""
        results = self._parse_text(text, wrappers)
        return results[-1] if results else (wrappers[-1]._replace(text=text), wrappers[:-1], reader)

    def _extend_pending(self, line: SourceLine, text: str) -> None:
        pending_record = self._pending_record
        assert pending_record is not None
        self.counts.rows += 1
        if len(self._pending_text) < _MAX_HEAD_CHARACTERS:
            self._pending_text += "\n" + text[:_MAX_HEAD_CHARACTERS]
        else:
            self._pending_tail.append(text[:_MAX_HEAD_CHARACTERS])
        length = line.offset + line.length - pending_record.offset
        self._pending_record = pending_record._replace(
            lines=line.number - pending_record.line + 1, length=length
        )

    def _flush_pending(self) -> Iterator[LocatedRecord]:
        """Yield the pending record, parsing it again if it gained continuation lines."""
        pending_record, self._pending_record = self._pending_record, None
        if pending_record is None:
            return
        if "\n" in self._pending_text:
            pending_record = pending_record._replace(
                record=pending_record.parse_fully(), deferred_parser=None
            )
            full_text = "\n".join((self._pending_text, *self._pending_tail))
            self._pending_tail.clear()
            if self._pending_wrappers:
                record, wrappers, _ = self._parse_wrapped(
                    full_text, self._pending_wrappers, pending_record.reader
                )
                pending_record = pending_record._replace(record=record, wrappers=wrappers)
            elif results := self._parse_text(full_text):
                record, wrappers, _ = results[-1]
                pending_record = pending_record._replace(record=record, wrappers=wrappers)
        yield pending_record

    def _close_block(self) -> Iterator[LocatedRecord]:
        """Yield the records of the open multi-line block. Its leftover lines are parsed individually."""
        block = self._block
        block_lines = self._block_lines
        self._block = None
        self._block_lines = []
        if block is None:
            return
        consumed: set[int] = set()
        for record in block.iter_records():
            results = list(self._parse_block_record(record, block_lines))
            if results or (record.item is None and record.cells is None) or is_empty_list(record.item):
                consumed.update(range(record.first, record.first + record.lines))
            yield from (located._replace(form=OBJECT) for located in results)
        for index, line in enumerate(block_lines):
            if index in consumed and (line.length > 1 or line.text.strip() or block.raw):
                self.counts.rows += 1
            else:
                yield from self._handle_line(line, clean_line(line.text, line.number), standalone=True)

    def _parse_block_record(
        self, record: BlockRecord, block_lines: list[SourceLine]
    ) -> Iterator[LocatedRecord]:
        """Parse a table row or document. If no parser accepts a document, parse the objects that it lists."""
        first_line = block_lines[record.first]
        last_line = block_lines[record.first + record.lines - 1]
        begin, end = record.span or (
            first_line.offset - block_lines[0].offset,
            last_line.offset + last_line.length - block_lines[0].offset,
        )
        position = (first_line.number, record.lines, block_lines[0].offset + begin, end - begin)
        if record.cells is not None:
            for parser in self._readers:
                if row := parser.parse_row(record.cells):
                    yield from (
                        LocatedRecord(*result, *position) for result in self._unwrap(row, (), parser.name)
                    )
                    break
        elif record.item is not None:
            results = self._parse_item(record.item)
            yield from (LocatedRecord(*result, *position) for result in results)
            if not results and (record.span is None or is_webhook_payload(record.item)):
                document_lines = block_lines[record.first : record.first + record.lines]
                text = "\n".join(line.text for line in document_lines)
                if record.span:
                    text = slice_bytes(text, begin - (first_line.offset - block_lines[0].offset), end - begin)
                for result in iter_list_items(record.item, text):
                    yield from self._parse_block_record(
                        _shift_record(result, record.first, begin), block_lines
                    )

    def _parse_text(self, text: str, wrappers: tuple[LogRecord, ...] = ()) -> list[ParseResult]:
        """Parse a line, trying the previous line's parser first. A JSON line can produce several records."""
        start = text[:1]
        if start == "{" or (start == " " and text.lstrip()[:1] == "{"):
            item = _parse_json_line(text)
            return self._parse_item(item, wrappers) if item is not None else []
        depth = len(wrappers)
        previous_reader = self._previous_readers[depth]
        record = previous_reader.parse_line(text)
        if record is not None:
            return self._unwrap(record, wrappers, previous_reader.name)
        for reader in self._readers:
            if reader is not previous_reader and (record := reader.parse_line(text)) is not None:
                self._previous_readers[depth] = reader
                return self._unwrap(record, wrappers, reader.name)
        return []

    def _parse_item(self, item: dict[str, object], wrappers: tuple[LogRecord, ...] = ()) -> list[ParseResult]:
        for reader in (self._previous_readers[len(wrappers)], *self._readers):
            results = reader.parse_item(item)
            if results is not None:
                self._previous_readers[len(wrappers)] = reader
                return [
                    result for record in results for result in self._unwrap(record, wrappers, reader.name)
                ]
        return []

    def _unwrap(self, record: LogRecord, wrappers: tuple[LogRecord, ...], reader: str) -> list[ParseResult]:
        """Parse the line that a record wraps. Fall back to the record itself."""
        self.counts.formats.add(reader)
        record = strip_colors(record)
        if record.wrapped_line and len(wrappers) < MAX_WRAPPER_DEPTH:
            results = self._parse_text(record.wrapped_line, (*wrappers, record))
            if results:
                return results
        return [(record, wrappers, reader)]


def _completes_json(previous: str, text: str) -> bool:
    """Return whether a line ends a JSON object that a terminal wrapped. The object may follow a source prefix."""
    return text[-1:] == "}" and previous[-1:] != "}" and _JSON_START_PATTERN.match(previous) is not None


def _completes_quote(previous: str, text: str) -> bool:
    """Return whether a line ends a quoted string that a terminal wrapped."""
    return text[-1:] == '"' and text.count('"') % 2 == 1 == previous.count('"') % 2


def _make_source_key(layers: tuple[LogRecord, ...]) -> object:
    """Return a key that separates the interleaved lines of different writers."""
    return tuple((layer.program, layer.subject, layer.fields.get("stream")) for layer in layers)


def _shift_record(record: BlockRecord, lines: int, offset: int) -> BlockRecord:
    """Convert a record's position from document-relative to block-relative."""
    begin, end = record.span or (0, 0)
    return record._replace(first=record.first + lines, span=(begin + offset, end + offset))


def _parse_json_line(text: str) -> dict[str, object] | None:
    """Parse a JSON object, salvaging the complete pairs if it is truncated.

    Return None if the line only opens a multi-line document.
    """
    try:
        item = orjson.loads(text)
    except ValueError, RecursionError:
        if "\n" in text:
            return _parse_json_line(text.replace("\n", ""))
        return None if text.rstrip()[-1:] in "{[," else _salvage_pairs(text) or None
    return item if isinstance(item, dict) else None


def _salvage_pairs(text: str) -> dict[str, object]:
    """Extract the complete scalar key-value pairs, at any depth, from truncated JSON."""
    # Fewer than three quoted strings.
    if text.count('"') < 6:
        return {}
    tokens = _JSON_TOKEN_PATTERN.findall(text)
    pairs = {}
    for index in range(len(tokens) - 2):
        if tokens[index + 1] == ":" and tokens[index][0] == '"':
            try:
                pairs[orjson.loads(tokens[index])] = orjson.loads(tokens[index + 2])
            except ValueError:  # a nested object or an invalid token
                continue
    return pairs
