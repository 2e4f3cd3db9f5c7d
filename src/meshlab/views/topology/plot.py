"""Render the topology diagram with matplotlib, for reports and saved notebooks."""

from collections.abc import Mapping
from dataclasses import replace

from matplotlib.axes import Axes
from matplotlib.collections import PolyCollection
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import FancyBboxPatch

from meshlab.model import State, Topology
from meshlab.views import style
from meshlab.views.topology.colouring import Colouring
from meshlab.views.topology.drawing import TopologyDrawer
from meshlab.views.topology.shapes import Grid, Label, Line, Rectangle, Shape, VoterMarker

_MAX_WIDTH_INCHES = 20.0


def plot_topology(
    topology: Topology,
    *,
    timeline_state: Mapping[str, State] | None = None,
    ax: Axes | None = None,
    compact: bool = False,
    colouring: Colouring | None = None,
) -> Figure:
    """Draw a topology and its state at one moment. Identical workers are grouped into pools.

    Parameters
    ----------
    timeline_state
        The state of each component by name. States are shown by colour, hatch and name; components without one
        are drawn plain.
    ax
        Axes to draw on. By default a figure of the right size is created.
    compact
        Omit details so that the diagram fits beside a panel's controls at the same text size.
    colouring
        Values to show as colours, with a legend.
    """
    marks = colouring.marks if colouring else None
    drawing = TopologyDrawer(topology, compact=compact, marks=marks).draw(timeline_state or {})
    legend_top = drawing.height
    if colouring:
        drawing = replace(drawing, height=legend_top + colouring.measure_legend(drawing.width))
    if ax is None:
        scale = min(1.0, _MAX_WIDTH_INCHES / drawing.width)
        figure = Figure(
            figsize=(drawing.width * scale, drawing.height * scale),
            dpi=100,
            facecolor=style.BACKGROUND_COLOUR,
        )
        ax = figure.add_axes((0, 0, 1, 1))
    else:
        figure = ax.get_figure(root=True)  # type: ignore[assignment]
        box = ax.get_window_extent().transformed(figure.dpi_scale_trans.inverted())
        scale = min(box.width / drawing.width, box.height / drawing.height)
    ax.set_xlim(0, drawing.width)
    ax.set_ylim(drawing.height, 0)
    ax.set_aspect("equal")
    ax.set_axis_off()
    for shape in drawing.shapes:
        _add_shape(ax, shape, scale)
    if colouring:
        colouring.draw_legend(ax, legend_top, drawing.width, scale)
    return figure


def _add_shape(ax: Axes, shape: Shape, scale: float) -> None:
    """Add a shape to the axes. Sizes in points do not follow the axes, so they are multiplied by `scale`."""
    match shape:
        case Rectangle():
            _add_rectangle(ax, shape, scale)
        case Grid():
            _add_grid(ax, shape, scale)
        case Line():
            _add_line(ax, shape, scale)
        case VoterMarker():
            _add_marker(ax, shape, scale)
        case Label():
            _add_label(ax, shape, scale)


def _add_rectangle(ax: Axes, rectangle: Rectangle, scale: float) -> None:
    box = rectangle.box
    radius = rectangle.radius
    patch = FancyBboxPatch(
        (box.x + radius, box.y + radius),
        box.width - 2 * radius,
        box.height - 2 * radius,
        boxstyle=f"round,pad={radius},rounding_size={radius}",
        facecolor=rectangle.fill,
        edgecolor=rectangle.edge,
        linewidth=rectangle.line_width * scale,
        linestyle=(0, (4, 3)) if rectangle.dashed else "solid",
        hatch=rectangle.hatch or None,
        zorder=rectangle.z,
    )
    ax.add_artist(patch)  # add_patch would also compute data limits, which is slow


def _add_grid(ax: Axes, grid: Grid, scale: float) -> None:
    size = grid.size
    squares = [((x, y), (x + size, y), (x + size, y + size), (x, y + size)) for x, y in grid.corners]
    collection = PolyCollection(
        squares, facecolors=grid.fill, edgecolors=grid.edge, linewidths=0.4 * scale, zorder=grid.z
    )
    ax.add_collection(collection, autolim=False)


def _add_line(ax: Axes, line: Line, scale: float) -> None:
    xs, ys = zip(*line.points, strict=True)
    artist = Line2D(
        xs,
        ys,
        color=line.colour,
        linewidth=line.width * scale,
        linestyle=line.dash,
        alpha=line.alpha,
        zorder=line.z,
        solid_capstyle="round",
    )
    ax.add_artist(artist)


def _add_marker(ax: Axes, marker: VoterMarker, scale: float) -> None:
    artist = Line2D(
        [marker.x],
        [marker.y],
        marker="x" if marker.crossed else "o",
        markersize=6.5 * scale,
        markerfacecolor=style.BACKGROUND_COLOUR,
        markeredgecolor=marker.colour,
        markeredgewidth=1.8 * scale,
        zorder=marker.z,
    )
    ax.add_artist(artist)


def _add_label(ax: Axes, label: Label, scale: float) -> None:
    text = ax.text(
        label.x,
        label.y,
        label.text,
        fontsize=label.points * scale,
        color=label.colour,
        weight="bold" if label.bold else "normal",
        ha=label.align,
        va="center",
        zorder=label.z,
        clip_on=False,
        parse_math=False,
    )
    if label.background:
        text.set_bbox({"facecolor": label.background, "edgecolor": "none", "pad": 1.5 * scale})
