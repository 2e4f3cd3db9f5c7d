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

from meshlab.incident.parse.blocks import Line, Lines, clean
from meshlab.incident.parse.timestamps import EARLIEST, LATEST, LONGEST_S, Stamp, full, unix

if TYPE_CHECKING:
    import numpy as np

NUMBERS_THAT_TELL = (b"x509", b"v3store", b":53: i/o timeout", b"controllerv2")
"""Tokens whose digits affect classification and must not be masked."""
_LIKE = bytes(ord("0") if byte in b"0123456789" else byte for byte in range(256))
_TIME = re.compile(r"\d\d:\d\d:\d\d(?:\.\d{1,9})?(?![\d.,])", re.ASCII)
CRI = re.compile(r"([\d-]{10}T[\d:.]{8,18}(?:Z|[+-]\d\d:\d\d)) (stdout|stderr) F ", re.ASCII)
"""The prefix of a complete line in a container runtime's log."""
_ID = 0xFF
"""Replaces the bytes of a hexadecimal identifier. It does not occur in UTF-8."""
_KEPT = tuple((word, bytes(byte | 0x80 for byte in word)) for word in NUMBERS_THAT_TELL)
"""Each significant token with its high bits set, which protects it from masking."""


@dataclass(eq=False, slots=True)  # frozen ones take four times as long to make
class Shape:
    """The attributes shared by lines that differ only in numbers and IDs. Such lines have no `IDENTITY_FIELDS`.

    Parameters
    ----------
    reader
        The name of the parser.
    program, level, kind
        See `LogRecord`.
    stamp, parse_timestamp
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
    stamp: slice
    clock: Callable[[str], Stamp | None]
    resolution: float = 0.0
    lacks: str = ""
    took: slice | None = None
    unit: float = 1.0
    of: str = ""
    name: slice | None = None
    whole: tuple[int, ...] = ()
    time: slice = field(init=False, repr=False)
    """The position of the time of day."""
    prefix: int = 0
    """Length of the CRI prefix. All positions count from its end."""
    outer: Shape | None = None
    """The shape of that prefix."""

    def about(self, text: str) -> str:
        """Return the subject of a line of this shape."""
        return self.of if self.name is None else self.of + text[self.name]


class Glances(NamedTuple):
    """The shape, timestamp, duration and subject of each line of a block, as columns.

    `codes` indexes `shapes`, with -1 for lines that need a full parse. `subject_codes` indexes `names`.
    """

    shapes: list[Shape]
    codes: np.ndarray
    seconds: np.ndarray
    took: np.ndarray
    names: list[str]
    about: np.ndarray
    outer_seconds: np.ndarray


def alike(data: bytes) -> bytes:
    """Mask digits, and hexadecimal words of at least eight characters. The length does not change."""
    import numpy as np

    for word, protected in _KEPT:
        data = data.replace(word, protected)
    masked = np.frombuffer(bytearray(b" %b " % data.translate(_LIKE)), np.uint8)
    letters = masked - ord("a") < 6
    runs = letters | (masked == ord("0"))
    for step in (1, 2, 4):
        runs = runs[step:] & runs[:-step]
    edges = np.flatnonzero(runs[1:] != runs[:-1]).reshape(-1, 2) + np.array([1, 8])
    inside_word = ((masked[edges - (1, 0)] | 0x20) - ord("a") < 26).any(axis=1)
    ids = edges[np.logical_or.reduceat(letters, edges.ravel())[::2] & ~inside_word].ravel()
    lengths = np.diff(ids, prepend=0, append=len(masked))
    masked |= np.repeat((np.arange(len(lengths)) % 2 * _ID).astype(np.uint8), lengths)
    return masked[1:-1].tobytes()


class Shapes:
    """Caches the line shapes of one file."""

    MOST = 20_000
    LONGEST = 4_000
    """Longer lines always get a full parse."""

    def __init__(self, glances: Sequence[Callable[[str], Shape | None]]) -> None:
        self._glances = glances
        self._known: dict[bytes, Shape | None] = {}
        self._alike: dict[tuple[object, ...], Shape] = {}

    def glance(self, block: Lines) -> Glances:
        """Match each line to a shape and extract its variable parts."""
        import numpy as np

        masked = block.array(0, block.count, alike(block.data)).dictionary_encode()
        inverse = masked.indices.to_numpy()
        first_lines = np.empty(len(masked.dictionary), np.int64)
        first_lines[inverse[::-1]] = np.arange(block.count)[::-1]
        known = self._known
        table = dict[Shape, int]()
        counts = np.bincount(inverse).tolist()
        shapes = (
            known[masked_line] if masked_line in known else self._ask(block.line(index), masked_line, count)
            for masked_line, index, count in zip(
                masked.dictionary.to_pylist(), first_lines.tolist(), counts, strict=True
            )
        )
        shape_codes = [table.setdefault(shape, len(table)) if shape else -1 for shape in shapes]
        codes = np.array(shape_codes, np.int32)[inverse]
        seconds, durations_s, outer = np.zeros((3, block.count))
        matches = Glances(
            list(table), codes, seconds, durations_s, [], np.zeros(block.count, np.int32), outer
        )
        for code, shape in enumerate(table):
            _fill(matches, block, shape, np.flatnonzero(codes == code))
        plausible = (np.minimum(seconds, outer) > EARLIEST) & (np.maximum(seconds, outer) < LATEST)
        codes[~(plausible & (durations_s < LONGEST_S))] = -1
        return matches

    def _ask(self, line: Line, like: bytes, count: int) -> Shape | None:
        cri = CRI.match(line.text)
        if line.length > self.LONGEST or (cri and count < 3):  # rare shapes are cheaper to parse
            return None
        prefix = cri.end() if cri else 0
        text = clean(line.text, line.number)[prefix:]
        shape = next(filter(None, (detect(text) for detect in self._glances)), None)
        if shape and cri:
            outer = Shape("containers", "", "", "", slice(*cri.span(1)), full)
            shape.prefix, shape.outer = prefix, self._in_bytes(outer, line.text, line.text, like)
            shape = shape if shape.outer and not shape.kind else None
        if len(self._known) >= self.MOST:
            self._known.clear()
            self._alike.clear()
        self._known[like] = shape and self._in_bytes(shape, text, line.text[prefix:], like[prefix:])
        return self._known[like]

    def _in_bytes(self, shape: Shape, text: str, written: str, like: bytes) -> Shape | None:
        """Return a shared instance of the shape, or None if its positions cannot be used as byte offsets."""
        spans = [
            (part.start or 0, part.stop) if part else (0, 0) for part in (shape.stamp, shape.took, shape.name)
        ]
        head = text[: max(*(stop for _, stop in spans), *(position + 1 for position in shape.whole))]
        stamp = shape.clock(text[shape.stamp])
        time = _TIME.search(text, *spans[0])
        if not (stamp and (time or shape.clock is unix) and head.isascii() and written.startswith(head)):
            return None
        if _ID in like[shape.stamp] or _ID in like[slice(*spans[1])]:
            return None
        spans.append(time.span() if time else spans[0])
        shape.time, shape.resolution, shape.lacks = slice(*spans[-1]), stamp.resolution, stamp.lacks
        attributes = shape.reader, shape.program, shape.level, shape.kind, shape.of, shape.clock, *stamp[1:]
        return self._alike.setdefault((*attributes, shape.unit, shape.whole, shape.outer, *spans), shape)


def _fill(found: Glances, block: Lines, shape: Shape, rows: np.ndarray) -> None:
    """Extract the variable parts of the lines of one shape. Invalid lines get a NaN timestamp."""
    import numpy as np

    data = np.frombuffer(block.data, np.uint8)
    starts = block.edges[rows] + shape.prefix
    invalid = (data[starts[:, None] + np.array(shape.whole, int)] == ord("0")).any(axis=1)
    found.seconds[rows] = np.where(invalid, np.nan, _seconds(shape, _column(data, starts, shape.stamp)))
    if outer := shape.outer:
        found.outer_seconds[rows] = _seconds(outer, _column(data, block.edges[rows], outer.stamp))
    if shape.took:
        found.took[rows] = _column(data, starts, shape.took).astype(float) * shape.unit
    names, inverse = (
        np.unique(_column(data, starts, shape.name), return_inverse=True) if shape.name else ([b""], 0)
    )
    found.about[rows] = len(found.names) + inverse
    found.names.extend(shape.of + name.decode() for name in names)


def _column(data: np.ndarray, begins: np.ndarray, place: slice) -> np.ndarray:
    """Return the bytes at the same position in many lines."""
    import numpy as np

    width = place.stop - place.start
    windows = np.ndarray(len(data) - width + 1, f"S{width}", data, strides=(1,))
    return np.asarray(windows[begins + place.start])


def _seconds(shape: Shape, stamps: np.ndarray) -> np.ndarray:
    """Convert timestamps of one shape to seconds, or NaN. Its parser runs only when the date or zone changes."""
    import numpy as np

    if shape.clock is unix:
        return stamps.astype(float)
    start = shape.stamp.start
    characters = stamps.view(np.uint8).reshape(len(stamps), -1)
    time = characters[:, shape.time.start - start : shape.time.stop - start]
    digits = time.astype(np.int64) - ord("0")
    hour, minute, second = (10 * digits[:, 0:8:3] + digits[:, 1:8:3]).T
    places = digits[:, 9:].shape[1]
    fraction = digits[:, 9:] @ 10 ** np.arange(places)[::-1] / 10**places
    time[(digits > 0) & (digits < 10)] = ord("0")  # turns `stamps` into midnights
    day_changes = np.flatnonzero(np.concatenate(([True], stamps[1:] != stamps[:-1])))
    days = [day.seconds if (day := shape.clock(text.decode())) else np.nan for text in stamps[day_changes]]
    seconds = np.repeat(days, np.diff(day_changes, append=len(stamps))) + (hour * 3600 + minute * 60 + second)
    return np.where((hour < 24) & (minute < 60) & (second < 60), seconds + fraction, np.nan)
