"""The shapes of a diagram. Positions are in inches from the top left; font sizes and line widths are in points."""

from dataclasses import dataclass
from typing import Literal

LineStyle = Literal["-", "--", ":"]


@dataclass(frozen=True)
class Box:
    """A rectangular area."""

    x: float
    y: float
    width: float
    height: float

    @property
    def right(self) -> float:
        return self.x + self.width

    @property
    def bottom(self) -> float:
        return self.y + self.height

    @property
    def middle(self) -> float:
        return self.x + self.width / 2


@dataclass(frozen=True)
class Rectangle:
    """A rounded rectangle. `hatch` is a matplotlib hatch pattern."""

    box: Box
    fill: str
    edge: str
    line_width: float = 1.0
    radius: float = 0.06
    hatch: str = ""
    dashed: bool = False
    z: float = 1


@dataclass(frozen=True)
class Grid:
    """Small squares of one colour, one for each machine of a pool. `corners` are their top left corners."""

    corners: tuple[tuple[float, float], ...]
    size: float
    fill: str
    edge: str
    z: float = 4


@dataclass(frozen=True)
class Line:
    """A polyline."""

    points: tuple[tuple[float, float], ...]
    colour: str
    width: float
    dash: LineStyle = "-"
    alpha: float = 1.0
    z: float = 2


@dataclass(frozen=True)
class VoterMarker:
    """A ring on a Raft voter, or a cross if the voter is unavailable."""

    x: float
    y: float
    colour: str
    crossed: bool
    z: float = 5


@dataclass(frozen=True)
class Label:
    """One line of plain text, centred vertically on `y`."""

    x: float
    y: float
    text: str
    points: float
    colour: str
    bold: bool = False
    align: str = "left"
    background: str = ""
    z: float = 6


Shape = Rectangle | Grid | Line | VoterMarker | Label


@dataclass(frozen=True)
class Target:
    """The clickable area of a component or pool. Of several areas, only the `primary` one takes keyboard focus."""

    name: str
    box: Box
    primary: bool = True


@dataclass(frozen=True)
class Drawing:
    """A finished diagram. Its shapes and targets are ordered from back to front."""

    width: float
    height: float
    shapes: tuple[Shape, ...]
    targets: tuple[Target, ...]
