"""The fast path: parse lines that differ only in numbers and IDs just once.

Nearly every log line repeats an earlier one with different numbers. A parser describes the first such line as a
`LineShape`, which locates the timestamp, duration and subject. NumPy then extracts those from all matching
lines.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.parse.blocks import LineBlock, SourceLine, clean_line
from meshlab.incident.parse.timestamps import (
    MAX_DURATION_S,
    MAX_PLAUSIBLE_TIME,
    MIN_PLAUSIBLE_TIME,
    ParsedTimestamp,
    parse_iso_timestamp,
    parse_unix_timestamp,
)

if TYPE_CHECKING:
    import numpy as np

SIGNIFICANT_DIGIT_TOKENS = (b"x509", b"v3store", b":53: i/o timeout", b"controllerv2")
"""Tokens whose digits affect classification and must not be masked."""
_DIGITS_TO_ZERO = bytes(ord("0") if byte in b"0123456789" else byte for byte in range(256))
_TIME_OF_DAY_PATTERN = re.compile(r"\d\d:\d\d:\d\d(?:\.\d{1,9})?(?![\d.,])", re.ASCII)
CRI_PREFIX = re.compile(r"([\d-]{10}T[\d:.]{8,18}(?:Z|[+-]\d\d:\d\d)) (stdout|stderr) F ", re.ASCII)
"""The prefix of a complete line in a container runtime's log."""
_ID_MASK = 0xFF
"""Replaces the bytes of a hexadecimal identifier. It does not occur in UTF-8."""
_PROTECTED_TOKENS = tuple((word, bytes(byte | 0x80 for byte in word)) for word in SIGNIFICANT_DIGIT_TOKENS)
"""Each significant token with its high bits set, which protects it from masking."""


@dataclass(eq=False, slots=True)  # frozen ones take four times as long to make
class LineShape:
    """The attributes shared by lines that differ only in numbers and IDs. Such lines have no `IDENTITY_FIELDS`.

    Parameters
    ----------
    reader
        The name of the parser.
    program, level, kind
        See `LogRecord`.
    timestamp, parse_timestamp
        The position of the timestamp, and its parser.
    resolution, lacks
        See `ParsedTimestamp`. `ShapeCache` fills them in.
    duration, unit_s
        The position of the duration's number, and its unit in seconds.
    subject_prefix, name
        The constant start of the subject, and the position of the rest.
    number_starts
        The positions of JSON numbers, where a leading zero would make the line invalid.
    """

    reader: str
    program: str
    level: str
    kind: str
    timestamp: slice
    parse_timestamp: Callable[[str], ParsedTimestamp | None]
    resolution: float = 0.0
    lacks: str = ""
    duration: slice | None = None
    unit_s: float = 1.0
    subject_prefix: str = ""
    name: slice | None = None
    number_starts: tuple[int, ...] = ()
    time: slice = field(init=False, repr=False)
    """The position of the time of day."""
    prefix: int = 0
    """Length of the CRI prefix. All positions count from its end."""
    outer: LineShape | None = None
    """The shape of that prefix."""

    def extract_subject(self, text: str) -> str:
        """Return the subject of a line of this shape."""
        return self.subject_prefix if self.name is None else self.subject_prefix + text[self.name]


class ShapeMatches(NamedTuple):
    """The shape, timestamp, duration and subject of each line of a block, as columns.

    `codes` indexes `shapes`, with -1 for lines that need a full parse. `subject_codes` indexes `names`.
    """

    shapes: list[LineShape]
    codes: np.ndarray
    seconds: np.ndarray
    durations_s: np.ndarray
    names: list[str]
    subject_codes: np.ndarray
    outer_seconds: np.ndarray
    """The timestamp of each line's container runtime (CRI) prefix, or 0 without one."""


def mask_variable_parts(data: bytes) -> bytes:
    """Mask digits, and hexadecimal words of at least eight characters. The length does not change."""
    import numpy as np

    for word, protected in _PROTECTED_TOKENS:
        data = data.replace(word, protected)
    masked = np.frombuffer(bytearray(b" %b " % data.translate(_DIGITS_TO_ZERO)), np.uint8)
    letters = masked - ord("a") < 6
    hex_runs = letters | (masked == ord("0"))
    # After these three doublings, an entry is true where eight hexadecimal characters start.
    for step in (1, 2, 4):
        hex_runs = hex_runs[step:] & hex_runs[:-step]
    # Convert to the (start, end) of each run. A run is an ID if it has a letter and is not part of a word.
    edges = np.flatnonzero(hex_runs[1:] != hex_runs[:-1]).reshape(-1, 2) + np.array([1, 8])
    inside_word = ((masked[edges - (1, 0)] | 0x20) - ord("a") < 26).any(axis=1)
    ids = edges[np.logical_or.reduceat(letters, edges.ravel())[::2] & ~inside_word].ravel()
    lengths = np.diff(ids, prepend=0, append=len(masked))
    masked |= np.repeat((np.arange(len(lengths)) % 2 * _ID_MASK).astype(np.uint8), lengths)
    return masked[1:-1].tobytes()


class ShapeCache:
    """Caches the line shapes of one file."""

    MAX_ENTRIES = 20_000
    MAX_LINE_BYTES = 4_000
    """Longer lines always get a full parse."""

    def __init__(self, detectors: Sequence[Callable[[str], LineShape | None]]) -> None:
        self._detectors = detectors
        self._by_masked_line: dict[bytes, LineShape | None] = {}
        self._interned: dict[tuple[object, ...], LineShape] = {}

    def match_block(self, block: LineBlock) -> ShapeMatches:
        """Match each line to a shape and extract its variable parts."""
        import numpy as np

        masked = block.to_arrow(0, block.count, mask_variable_parts(block.data)).dictionary_encode()
        inverse = masked.indices.to_numpy()
        first_lines = np.empty(len(masked.dictionary), np.int64)
        first_lines[inverse[::-1]] = np.arange(block.count)[::-1]
        shape_by_masked_line = self._by_masked_line
        code_by_shape = dict[LineShape, int]()
        counts = np.bincount(inverse).tolist()
        shapes = (
            shape_by_masked_line[masked_line]
            if masked_line in shape_by_masked_line
            else self._detect(block.decode_line(index), masked_line, count)
            for masked_line, index, count in zip(
                masked.dictionary.to_pylist(), first_lines.tolist(), counts, strict=True
            )
        )
        shape_codes = [
            code_by_shape.setdefault(shape, len(code_by_shape)) if shape else -1 for shape in shapes
        ]
        codes = np.array(shape_codes, np.int32)[inverse]
        seconds, durations_s, outer = np.zeros((3, block.count))
        matches = ShapeMatches(
            list(code_by_shape), codes, seconds, durations_s, [], np.zeros(block.count, np.int32), outer
        )
        for code, shape in enumerate(code_by_shape):
            _fill_columns(matches, block, shape, np.flatnonzero(codes == code))
        plausible = (np.minimum(seconds, outer) > MIN_PLAUSIBLE_TIME) & (
            np.maximum(seconds, outer) < MAX_PLAUSIBLE_TIME
        )
        codes[~(plausible & (durations_s < MAX_DURATION_S))] = -1
        return matches

    def _detect(self, line: SourceLine, masked_line: bytes, count: int) -> LineShape | None:
        cri_match = CRI_PREFIX.match(line.text)
        if line.length > self.MAX_LINE_BYTES or (cri_match and count < 3):  # rare shapes are cheaper to parse
            return None
        prefix = cri_match.end() if cri_match else 0
        text = clean_line(line.text, line.number)[prefix:]
        shape = next(filter(None, (detect(text) for detect in self._detectors)), None)
        if shape and cri_match:
            outer = LineShape("containers", "", "", "", slice(*cri_match.span(1)), parse_iso_timestamp)
            shape.prefix, shape.outer = (
                prefix,
                self._validate_and_intern(outer, line.text, line.text, masked_line),
            )
            shape = shape if shape.outer and not shape.kind else None
        if len(self._by_masked_line) >= self.MAX_ENTRIES:
            self._by_masked_line.clear()
            self._interned.clear()
        self._by_masked_line[masked_line] = shape and self._validate_and_intern(
            shape, text, line.text[prefix:], masked_line[prefix:]
        )
        return self._by_masked_line[masked_line]

    def _validate_and_intern(
        self, shape: LineShape, text: str, raw_text: str, masked_line: bytes
    ) -> LineShape | None:
        """Return a shared instance of the shape, or None if its positions cannot be used as byte offsets."""
        spans = [
            (position.start or 0, position.stop) if position else (0, 0)
            for position in (shape.timestamp, shape.duration, shape.name)
        ]
        head = text[: max(*(stop for _, stop in spans), *(position + 1 for position in shape.number_starts))]
        timestamp = shape.parse_timestamp(text[shape.timestamp])
        time = _TIME_OF_DAY_PATTERN.search(text, *spans[0])
        if not (
            timestamp
            and (time or shape.parse_timestamp is parse_unix_timestamp)
            and head.isascii()
            and raw_text.startswith(head)
        ):
            return None
        if _ID_MASK in masked_line[shape.timestamp] or _ID_MASK in masked_line[slice(*spans[1])]:
            return None
        spans.append(time.span() if time else spans[0])
        shape.time, shape.resolution, shape.lacks = slice(*spans[-1]), timestamp.resolution, timestamp.lacks
        attributes = (
            shape.reader,
            shape.program,
            shape.level,
            shape.kind,
            shape.subject_prefix,
            shape.parse_timestamp,
            *timestamp[1:],
        )
        return self._interned.setdefault(
            (*attributes, shape.unit_s, shape.number_starts, shape.outer, *spans), shape
        )


def _fill_columns(matches: ShapeMatches, block: LineBlock, shape: LineShape, rows: np.ndarray) -> None:
    """Extract the variable parts of the lines of one shape. Invalid lines get a NaN timestamp."""
    import numpy as np

    data = np.frombuffer(block.data, np.uint8)
    starts = block.line_starts[rows] + shape.prefix
    invalid = (data[starts[:, None] + np.array(shape.number_starts, int)] == ord("0")).any(axis=1)
    matches.seconds[rows] = np.where(
        invalid, np.nan, _convert_timestamps(shape, _extract_column(data, starts, shape.timestamp))
    )
    if outer := shape.outer:
        matches.outer_seconds[rows] = _convert_timestamps(
            outer, _extract_column(data, block.line_starts[rows], outer.timestamp)
        )
    if shape.duration:
        matches.durations_s[rows] = _extract_column(data, starts, shape.duration).astype(float) * shape.unit_s
    names, inverse = (
        np.unique(_extract_column(data, starts, shape.name), return_inverse=True)
        if shape.name
        else ([b""], 0)
    )
    matches.subject_codes[rows] = len(matches.names) + inverse
    matches.names.extend(shape.subject_prefix + name.decode() for name in names)


def _extract_column(data: np.ndarray, starts: np.ndarray, position: slice) -> np.ndarray:
    """Return the bytes at the same position in many lines."""
    import numpy as np

    width = position.stop - position.start
    windows = np.ndarray(len(data) - width + 1, f"S{width}", data, strides=(1,))
    return np.asarray(windows[starts + position.start])


def _convert_timestamps(shape: LineShape, timestamps: np.ndarray) -> np.ndarray:
    """Convert timestamps of one shape to seconds, or NaN. Its parser runs only when the date or zone changes."""
    import numpy as np

    if shape.parse_timestamp is parse_unix_timestamp:
        return timestamps.astype(float)
    start = shape.timestamp.start
    characters = timestamps.view(np.uint8).reshape(len(timestamps), -1)
    time = characters[:, shape.time.start - start : shape.time.stop - start]
    digits = time.astype(np.int64) - ord("0")
    # The columns are "HH:MM:SS.fraction": tens at 0, 3 and 6, units at 1, 4 and 7, and the fraction from 9.
    hour, minute, second = (10 * digits[:, 0:8:3] + digits[:, 1:8:3]).T
    decimal_places = digits[:, 9:].shape[1]
    fraction = digits[:, 9:] @ 10 ** np.arange(decimal_places)[::-1] / 10**decimal_places
    time[(digits > 0) & (digits < 10)] = ord("0")  # turns `timestamps` into midnights
    day_changes = np.flatnonzero(np.concatenate(([True], timestamps[1:] != timestamps[:-1])))
    days = [
        day.seconds if (day := shape.parse_timestamp(text.decode())) else np.nan
        for text in timestamps[day_changes]
    ]
    seconds = np.repeat(days, np.diff(day_changes, append=len(timestamps))) + (
        hour * 3600 + minute * 60 + second
    )
    return np.where((hour < 24) & (minute < 60) & (second < 60), seconds + fraction, np.nan)
