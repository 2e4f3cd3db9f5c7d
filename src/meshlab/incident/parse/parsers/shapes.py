"""What was understood of a line's shape: lines that differ in their digits alone are understood once.

Nearly all lines of a log are like one before, but for numbers. So a reader is asked of the first what all of them say,
and where in the line the rest stands: the time, how long it took, whom it is about.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.parse.blocks import Line, Lines, clean
from meshlab.incident.parse.timestamps import EARLIEST, LATEST, LONGEST_S

if TYPE_CHECKING:
    import numpy as np

NUMBERS_THAT_TELL = (b"x509", b"v3store", b":53: i/o timeout", b"controllerv2")
"""Words in which readers look for a certain digit: with another one they are other words."""
_LIKE = bytes(ord("0") if byte in b"0123456789" else byte for byte in range(256))
_SECOND = re.compile(r"\d\d:\d\d:(\d\d(?:\.\d+)?)", re.ASCII)
_UNIX = re.compile(r"([\d.]+)")
_CRI = re.compile(rb"\S+ std(?:out|err) [FP] ")
_ZEROS = str.maketrans("123456789", 9 * "0")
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
        Where the stamp stands, and what gives its seconds (`float` for Unix time); None if there is no such time.
    resolution, lacks
        Those of the stamp.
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
    clock: Callable[[str], float | None]
    resolution: float
    lacks: str = ""
    took: slice | None = None
    unit: float = 1.0
    of: str = ""
    name: slice | None = None
    whole: tuple[int, ...] = ()
    second: slice = field(init=False, repr=False)
    """Where the seconds of the minute stand."""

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


def alike(data: bytes) -> bytes:
    """Gives what is the same for all lines that differ in their digits alone; as many bytes."""
    for word, kept in _KEPT:
        data = data.replace(word, kept)
    return data.translate(_LIKE)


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

        if _CRI.match(block.data):  # no reader has a shape for lines inside a runtime's prefix
            nothing = np.full(block.count, -1, np.int32)
            return Glances([], nothing, nothing, nothing, [], nothing)
        likes = block.array(0, block.count, alike(block.data)).dictionary_encode()
        which = likes.indices.to_numpy()
        one_of = np.empty(len(likes.dictionary), np.int64)
        one_of[which[::-1]] = np.arange(block.count)[::-1]
        known, table = self._known, dict[Shape, int]()
        each = (
            known[like] if like in known else self._ask(block.line(place), like)
            for like, place in zip(likes.dictionary.to_pylist(), one_of.tolist(), strict=True)
        )
        codes = np.array([table.setdefault(shape, len(table)) if shape else -1 for shape in each], np.int32)[
            which
        ]
        seconds, took = np.zeros((2, block.count))
        found = Glances(list(table), codes, seconds, took, [], np.zeros(block.count, np.int32))
        for code, shape in enumerate(table):
            _fill(found, block, shape, np.flatnonzero(codes == code))
        codes[~((found.seconds > EARLIEST) & (found.seconds < LATEST) & (found.took < LONGEST_S))] = -1
        return found

    def _ask(self, line: Line, like: bytes) -> Shape | None:
        if line.length > self.LONGEST:
            return None
        shape, text = None, clean(line.text, line.number)
        for glance in self._glances:
            shape = glance(text)
            if shape is not None:
                if glance is not self._glances[0]:  # the next line is of the same program, as a rule
                    self._glances = [glance, *(one for one in self._glances if one is not glance)]
                break
        if len(self._known) >= self.MOST:
            self._known.clear()
            self._alike.clear()
        self._known[like] = shape and self._in_bytes(shape, text, line.text)
        return self._known[like]

    def _in_bytes(self, shape: Shape, text: str, written: str) -> Shape | None:
        """Gives a shape whose places are those of the bytes too; lines of many shapes say the same, and share one."""
        spans = [
            (one.start or 0, one.stop) if one else (0, 0) for one in (shape.stamp, shape.took, shape.name)
        ]
        head = text[: max(*(stop for _, stop in spans), *(place + 1 for place in shape.whole))]
        second = (_UNIX if shape.clock is float else _SECOND).search(text, *spans[0])
        if second is None or not head.isascii() or not written.startswith(head):
            return None
        shape.second = slice(*second.span(1))
        said = shape.reader, shape.program, shape.level, shape.kind, shape.of, shape.clock, shape.resolution
        return self._alike.setdefault(
            (*said, shape.lacks, shape.unit, shape.whole, second.span(1), *spans), shape
        )


def _fill(found: Glances, block: Lines, shape: Shape, rows: np.ndarray) -> None:
    """Notes what differs among the lines of one shape; of a line that cannot be so, no time."""
    import numpy as np

    data, begins = np.frombuffer(block.data, np.uint8), block.edges[rows, None]

    def written(place: slice) -> np.ndarray:
        places = np.arange(place.start or 0, place.stop)
        return np.asarray(data[begins + places]).view(f"S{len(places)}")[:, 0]

    seconds = second = written(shape.second).astype(float)
    if shape.clock is not float:
        minutes = written(slice(shape.stamp.start, shape.second.start))
        turns = np.flatnonzero(np.concatenate(([True], minutes[1:] != minutes[:-1])))
        begun = [_minute(shape, block.line(place).text) for place in rows[turns].tolist()]
        seconds = np.repeat(np.array(begun, float), np.diff(turns, append=len(rows))) + second
        seconds[(second >= 60) | (data[begins + np.array(shape.whole, int)] == ord("0")).any(axis=1)] = np.nan
    found.seconds[rows] = seconds
    if shape.took:
        found.took[rows] = written(shape.took).astype(float) * shape.unit
    names, which = np.unique(written(shape.name), return_inverse=True) if shape.name else ([b""], 0)
    found.about[rows] = len(found.names) + which
    found.names.extend(shape.of + name.decode() for name in names)


def _minute(shape: Shape, text: str) -> float | None:
    """Gives the seconds at which the minute of a line's stamp began."""
    zero = text[shape.second].translate(_ZEROS)
    return shape.clock(
        text[shape.stamp.start : shape.second.start] + zero + text[shape.second.stop : shape.stamp.stop]
    )
