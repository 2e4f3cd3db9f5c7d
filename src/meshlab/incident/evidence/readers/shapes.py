"""What was understood of a line's shape: lines that differ in their digits alone are understood once.

Nearly all lines of a log are like one before, but for numbers. So a reader is asked of the first what all of them say,
and where in the line the rest stands: the time, how long it took, whom it is about.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from meshlab.incident.evidence.stamps import EARLIEST, LATEST, LONGEST_S

NUMBERS_THAT_TELL = (b"x509", b"v3store", b":53: i/o timeout", b"controllerv2")
"""Words in which readers look for a certain digit: with another one they are other words."""
_LIKE = bytes(ord("0") if byte in b"0123456789" else byte for byte in range(256))
_KEPT = tuple((word, bytes(byte | 0x80 for byte in word)) for word in NUMBERS_THAT_TELL)
"""How they are written in a shape: in bytes that no text has."""


@dataclass(eq=False, slots=True)  # frozen ones take four times as long to make
class Shape:
    """What all lines of a shape say, but for their words, of which a glance is enough.

    Parameters
    ----------
    reader, program, of, level, kind
        Those of what they say: see `Said`. Nothing in them is in `NAMES`.
    stamp, clock
        Where the stamp stands, and what gives its seconds; None where there is no such time.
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

    def about(self, text: str) -> str:
        """Gives what a line of this shape is about."""
        return self.of if self.name is None else self.of + text[self.name]


class Glances(NamedTuple):
    """What a glance at each of many lines tells: its shape, the seconds of its stamp, and how long it took.

    The shape is None where a line must be read.
    """

    shapes: list[Shape | None]
    seconds: list[float]
    took: list[float]


def shapes(texts: Iterable[str]) -> list[bytes]:
    """Gives the shape of each line: what is the same for all that differ from it in their digits alone."""
    data = "\n".join(texts).encode("utf-8", "replace")
    for word, kept in _KEPT:
        data = data.replace(word, kept)
    return data.translate(_LIKE).split(b"\n")


class Shapes:
    """Remembers the shapes of a file's lines, for readers that can tell them."""

    MOST = 20_000
    LONGEST = 4_000
    """Characters of a line; longer ones are read."""

    def __init__(self, glances: Sequence[Callable[[str], Shape | None]]) -> None:
        self._glances = glances
        self._known: dict[bytes, Shape | None] = {}

    def glance(self, texts: Sequence[str]) -> Glances:
        """Gives what a glance at each line tells."""
        if max(map(len, texts), default=0) > self.LONGEST:
            texts = [text if len(text) <= self.LONGEST else "" for text in texts]
        known, found = self._known, Glances([], [], [])
        add_shape, add_seconds, add_took = found.shapes.append, found.seconds.append, found.took.append
        for text, like in zip(texts, shapes(texts), strict=True):
            shape = known[like] if like in known else self._ask(text, like)
            seconds: float | None = None
            took = 0.0
            if shape is not None:
                seconds = shape.clock(text[shape.stamp])
                took = float(text[shape.took]) * shape.unit if shape.took else 0.0
                possible = seconds is not None and EARLIEST < seconds < LATEST and took < LONGEST_S
                if not possible or (shape.whole and any(text[place] == "0" for place in shape.whole)):
                    shape = None
            add_shape(shape)
            add_seconds(seconds or 0.0)
            add_took(took)
        return found

    def _ask(self, text: str, like: bytes) -> Shape | None:
        shape = None
        for glance in self._glances:
            shape = glance(text)
            if shape is not None:
                if glance is not self._glances[0]:  # the next line is of the same program, as a rule
                    self._glances = [glance, *(one for one in self._glances if one is not glance)]
                break
        if len(self._known) >= self.MOST:
            self._known.clear()
        self._known[like] = shape
        return shape
