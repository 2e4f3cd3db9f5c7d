"""The canvas that collects the shapes and clickable areas of a diagram."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from meshlab.model import State, Topology
from meshlab.views import style
from meshlab.views.topology.layout import Layout
from meshlab.views.topology.shapes import Box, Drawing, Label, Rectangle, Shape, Target
from meshlab.views.topology.text import estimate_width, truncate

_CHIP_POINTS = 6.5
_MAX_MARK_WIDTH = 0.7


@dataclass(frozen=True)
class Mark:
    """The colour and the label that show a component's value."""

    colour: str
    label: str


@dataclass(frozen=True)
class Canvas:
    """The inputs of a diagram, and the shapes drawn so far."""

    topology: Topology
    states: Mapping[str, State]
    layout: Layout
    marks: Mapping[str, Mark] = field(default_factory=dict)
    shapes: list[Shape] = field(default_factory=list)
    targets: list[Target] = field(default_factory=list)

    def add(self, shape: Shape) -> None:
        self.shapes.append(shape)

    def add_target(self, name: str, box: Box, *, primary: bool = True) -> None:
        self.targets.append(Target(name, box, primary))

    def add_text(
        self,
        x: float,
        y: float,
        text: str,
        points: float,
        *,
        colour: str = style.TEXT_COLOUR,
        bold: bool = False,
        align: str = "left",
        background: str = "",
    ) -> None:
        if self.marks and colour == style.MUTED_COLOUR:  # too faint on a coloured fill
            colour = style.TEXT_COLOUR
        if text:
            self.add(Label(x, y, text, points, colour, bold, align, background))

    def add_state_chip(self, right: float, y: float, state: State | None) -> float:
        """Draw the name of a state on its colour, ending at `right`. Return the left edge."""
        if state is None:
            return right
        state_style = style.get_state_style(state)
        return self._add_chip(right, y, str(state), state_style.colour, state_style.text)

    def get_fill(self, name: str, default: str) -> str:
        """Return a component's fill. In a diagram that is coloured by values, one without a value is white."""
        if name in self.marks:
            return self.marks[name].colour
        return style.BACKGROUND_COLOUR if self.marks else default

    def add_chip(self, right: float, y: float, name: str, state: State | None) -> float:
        """Draw a component's value, or else its state, ending at `right`. Return the left edge."""
        if name not in self.marks:
            return self.add_state_chip(right, y, state)
        mark = self.marks[name]
        label = truncate(mark.label, _MAX_MARK_WIDTH, _CHIP_POINTS)
        return self._add_chip(right, y, label, mark.colour, style.TEXT_COLOUR)

    def _add_chip(self, right: float, y: float, text: str, fill: str, text_colour: str) -> float:
        width = measure_state_chip(text)
        box = Box(right - width, y - 0.085, width, 0.17)
        self.add(Rectangle(box, fill, style.TEXT_COLOUR, 0.6, radius=0.05, z=5))
        self.add_text(box.middle, y, text, _CHIP_POINTS, colour=text_colour, align="center")
        return box.x

    def add_state_strip(self, box: Box, state: State, z: float) -> None:
        """Draw a hatched strip, which shows a state without relying on colour."""
        state_style = style.get_state_style(state)
        self.add(
            Rectangle(box, state_style.colour, style.BACKGROUND_COLOUR, 0.3, 0.02, state_style.hatch, z=z)
        )

    def finish(self) -> Drawing:
        """Return the drawing. Smaller targets come last, so that a machine is in front of its zone."""
        return Drawing(
            self.layout.width,
            self.layout.height,
            tuple(sorted(self.shapes, key=lambda shape: shape.z)),
            tuple(sorted(self.targets, key=lambda target: -round(target.box.width * target.box.height, 4))),
        )


def measure_state_chip(state: State | str) -> float:
    """Return the width of a state's chip in inches."""
    return estimate_width(str(state), _CHIP_POINTS) + 0.13


def tint(colour: str, strength: float) -> str:
    """Mix a colour with white; a `strength` of 1 leaves it unchanged."""
    channels = [int(colour[i : i + 2], 16) for i in (1, 3, 5)]
    return "#" + "".join(f"{round(255 - (255 - channel) * strength):02x}" for channel in channels)
