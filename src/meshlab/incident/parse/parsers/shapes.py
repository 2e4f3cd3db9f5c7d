"""What was understood of a line's shape: lines that differ only in numbers and ids are parsed once.

Nearly all lines of a log are like one before, but for numbers. So a reader is asked of the first what all of them say,
and where in the line the rest stands: the time, how long it took, whom it is about.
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
"""Words in which readers look for a certain digit: with another one they are other words."""
_LIKE = bytes(ord("0") if byte in b"0123456789" else byte for byte in range(256))
_TIME = re.compile(r"\d\d:\d\d:\d\d(?:\.\d{1,9})?(?![\d.,])", re.ASCII)
CRI = re.compile(r"([\d-]{10}T[\d:.]{8,18}(?:Z|[+-]\d\d:\d\d)) (stdout|stderr) F ", re.ASCII)
"""The prefix of a complete line in a container runtime's log."""
_ID = 0xFF
"""Replaces the bytes of a hexadecimal identifier. It does not occur in UTF-8."""
_KEPT = tuple((word, bytes(byte | 0x80 for byte in word)) for word in NUMBERS_THAT_TELL)
"""How they are written in a shape: in bytes that no text has."""


@dataclass(eq=False, slots=True)  # frozen ones take four times as long to make
class Shape:
    """What all lines of a shape say, but for their words, of which a glance is enough.

    Parameters
    ----------
    reader, program, of, level, kind
        Those of what they say: see `LogRecord`. Nothing in them is in `NAMES`.
    stamp, clock
        The position of the timestamp, and its parser.
    resolution, lacks
        Those of the timestamp; `Shapes` fills them in.
    took, unit
        Where the number stands that says how long it took, and how many seconds one of it is.
    name
        Where the name of what they are about stands; it goes on from `of`.
    whole
        Where whole numbers begin that JSON would not have with a 0.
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
    """Length of the `CRI` prefix. All positions count from its end."""
    outer: Shape | None = None
    """The shape of that prefix."""

    def about(self, text: str) -> str:
        """Gives what a line of this shape is about."""
        return self.of if self.name is None else self.of + text[self.name]


class Glances(NamedTuple):
    """What a glance at each of many lines tells: its shape, the seconds of its stamp, how long it took, and of whom.

    `codes` are places in `shapes`, -1 where a line must be read; `about` are places in `names`.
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

    for word, kept in _KEPT:
        data = data.replace(word, kept)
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
    """Remembers the shapes of a file's lines, for readers that can tell them."""

    MOST = 20_000
    LONGEST = 4_000
    """Bytes of a line; longer ones are read."""

    def __init__(self, glances: Sequence[Callable[[str], Shape | None]]) -> None:
        self._glances = glances
        self._known: dict[bytes, Shape | None] = {}
        self._alike: dict[tuple[object, ...], Shape] = {}

    def glance(self, block: Lines) -> Glances:
        """Gives what a glance at each line tells."""
        import numpy as np

        likes = block.array(0, block.count, alike(block.data)).dictionary_encode()
        which = likes.indices.to_numpy()
        one_of = np.empty(len(likes.dictionary), np.int64)
        one_of[which[::-1]] = np.arange(block.count)[::-1]
        known = self._known
        table = dict[Shape, int]()
        counts = np.bincount(which).tolist()
        each = (
            known[like] if like in known else self._ask(block.line(place), like, count)
            for like, place, count in zip(likes.dictionary.to_pylist(), one_of.tolist(), counts, strict=True)
        )
        codes = np.array([table.setdefault(shape, len(table)) if shape else -1 for shape in each], np.int32)[
            which
        ]
        seconds, took, outer = np.zeros((3, block.count))
        found = Glances(list(table), codes, seconds, took, [], np.zeros(block.count, np.int32), outer)
        for code, shape in enumerate(table):
            _fill(found, block, shape, np.flatnonzero(codes == code))
        possible = (np.minimum(seconds, outer) > EARLIEST) & (np.maximum(seconds, outer) < LATEST)
        codes[~(possible & (took < LONGEST_S))] = -1
        return found

    def _ask(self, line: Line, like: bytes, count: int) -> Shape | None:
        cri = CRI.match(line.text)
        if line.length > self.LONGEST or (cri and count < 3):  # rare shapes are cheaper to parse
            return None
        prefix = cri.end() if cri else 0
        text = clean(line.text, line.number)[prefix:]
        shape = next(filter(None, (glance(text) for glance in self._glances)), None)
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
        """Gives a shape whose places are those of the bytes too; lines of many shapes say the same, and share one."""
        spans = [
            (one.start or 0, one.stop) if one else (0, 0) for one in (shape.stamp, shape.took, shape.name)
        ]
        head = text[: max(*(stop for _, stop in spans), *(place + 1 for place in shape.whole))]
        stamp = shape.clock(text[shape.stamp])
        time = _TIME.search(text, *spans[0])
        if not (stamp and (time or shape.clock is unix) and head.isascii() and written.startswith(head)):
            return None
        if _ID in like[shape.stamp] or _ID in like[slice(*spans[1])]:
            return None
        spans.append(time.span() if time else spans[0])
        shape.time, shape.resolution, shape.lacks = slice(*spans[-1]), stamp.resolution, stamp.lacks
        said = shape.reader, shape.program, shape.level, shape.kind, shape.of, shape.clock, *stamp[1:]
        return self._alike.setdefault((*said, shape.unit, shape.whole, shape.outer, *spans), shape)


def _fill(found: Glances, block: Lines, shape: Shape, rows: np.ndarray) -> None:
    """Notes what differs among the lines of one shape; of a line that cannot be so, no time."""
    import numpy as np

    data = np.frombuffer(block.data, np.uint8)
    begins = block.edges[rows] + shape.prefix
    invalid = (data[begins[:, None] + np.array(shape.whole, int)] == ord("0")).any(axis=1)
    found.seconds[rows] = np.where(invalid, np.nan, _seconds(shape, _column(data, begins, shape.stamp)))
    if outer := shape.outer:
        found.outer_seconds[rows] = _seconds(outer, _column(data, block.edges[rows], outer.stamp))
    if shape.took:
        found.took[rows] = _column(data, begins, shape.took).astype(float) * shape.unit
    names, which = (
        np.unique(_column(data, begins, shape.name), return_inverse=True) if shape.name else ([b""], 0)
    )
    found.about[rows] = len(found.names) + which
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
    time = stamps.view(np.uint8).reshape(len(stamps), -1)[
        :, shape.time.start - start : shape.time.stop - start
    ]
    digits = time.astype(np.int64) - ord("0")
    hour, minute, second = (10 * digits[:, 0:8:3] + digits[:, 1:8:3]).T
    places = digits[:, 9:].shape[1]
    fraction = digits[:, 9:] @ 10 ** np.arange(places)[::-1] / 10**places
    time[(digits > 0) & (digits < 10)] = ord("0")  # turns `stamps` into midnights
    turns = np.flatnonzero(np.concatenate(([True], stamps[1:] != stamps[:-1])))
    days = [day.seconds if (day := shape.clock(text.decode())) else np.nan for text in stamps[turns]]
    seconds = np.repeat(days, np.diff(turns, append=len(stamps))) + (hour * 3600 + minute * 60 + second)
    return np.where((hour < 24) & (minute < 60) & (second < 60), seconds + fraction, np.nan)
