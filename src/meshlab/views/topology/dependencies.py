"""Draw what a selected workload needs and what needs it, and mark the network paths that are broken."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import State, Topology, Workload
from meshlab.model.dependencies.edges import Dependency, list_dependencies
from meshlab.model.health.serving import list_group_nodes
from meshlab.simulate.latency.workloads import resolve_endpoint
from meshlab.simulate.run.steady_state import PermanentFailures
from meshlab.views import style
from meshlab.views.topology.canvas import Canvas
from meshlab.views.topology.pools import Card
from meshlab.views.topology.services import draw_component_box
from meshlab.views.topology.shapes import Box, Line, LineStyle, Rectangle, VoterMarker
from meshlab.views.topology.text import truncate

_KINDS_WITH_DEPENDENCIES = ("workload", "application", "service", "raft-group")
_MAX_ROWS = 5
_HEADER_HEIGHT = 0.30
_ROW_HEIGHT = 0.42
_SELECTED_COLOUR = "#0b57d0"
_BROKEN_COLOUR = "#b34700"


@dataclass(frozen=True)
class Neighbour:
    """The other end of a dependency. `cut_off` has the machines whose client pods have no path to the service."""

    name: str
    edge: Dependency
    cut_off: tuple[str, ...]

    @property
    def caption(self) -> str:
        if self.cut_off:
            return f"no path from {join_truncated(self.cut_off, 2)}"
        return f"{'optional, ' if self.edge.optional else ''}from {self.edge.source}"


@dataclass(frozen=True)
class DependencyFocus:
    """A selected workload or service, the machines that run it, and its direct dependencies in both directions."""

    name: str
    machines: frozenset[str]
    clients: Sequence[Neighbour]
    services: Sequence[Neighbour]

    @property
    def height(self) -> float:
        return _HEADER_HEIGHT + _ROW_HEIGHT * min(_MAX_ROWS, max(1, len(self.clients), len(self.services)))

    def describe(self) -> list[str]:
        """Return the text alternative of the drawing."""
        return [
            f"{title}: {join_truncated([f'{other.name} ({other.caption})' for other in neighbours], 12)}"
            for title, neighbours in (("Needs", self.services), ("Needed by", self.clients))
            if neighbours
        ]


def find_dependencies(
    topology: Topology, name: str, states: Mapping[str, State], failed: Collection[str]
) -> DependencyFocus | None:
    """Return the dependencies of a component after failover, worst first; None if its kind has none."""
    if name not in topology or topology[name].kind not in _KINDS_WITH_DEPENDENCIES:
        return None
    failed_links = (link.name for link in topology.links if not states.get(link.name, State.UP).serving)
    failures = PermanentFailures(topology, (*failed, *failed_links), [])

    def build_neighbour(other: str, edge: Dependency) -> Neighbour:
        endpoint = resolve_endpoint(topology, edge.service)
        has_pods = isinstance(topology[edge.client], Workload)
        cut_off = {
            path.machine
            for path in (failures.pod_paths.list_broken_paths(edge.client) if has_pods else ())
            if endpoint and (path.client, path.service) == (edge.client, endpoint.name)
        }
        return Neighbour(other, edge, tuple(sorted(cut_off)))

    def rank(neighbour: Neighbour) -> tuple[bool, int]:
        return not neighbour.cut_off, -states.get(neighbour.name, State.UP).severity

    edges = list_dependencies(topology)
    return DependencyFocus(
        name,
        frozenset(list_group_nodes(failures, topology[name])),
        sorted((build_neighbour(edge.client, edge) for edge in edges if edge.service == name), key=rank),
        sorted((build_neighbour(edge.service, edge) for edge in edges if edge.client == name), key=rank),
    )


def draw_dependencies(canvas: Canvas, focus: DependencyFocus, cards: Sequence[Card]) -> None:
    """Outline the machines concerned, and draw clients, the selection and its needs in three columns at the bottom."""
    _outline_cards(canvas, focus, cards)
    layout = canvas.layout
    top = layout.height - focus.height
    width = min(2.0, 0.28 * layout.width)
    pitch = min(width + 0.9, (layout.width - width) / 2 - 0.06)
    centre = Box((layout.width - width) / 2, top + _HEADER_HEIGHT, width, 0.23)
    canvas.add(Line(((0.06, top), (layout.width - 0.06, top)), style.GRID_COLOUR, 0.8))
    draw_component_box(canvas, focus.name, centre)
    _draw_outline(canvas, centre, _SELECTED_COLOUR)
    for title, neighbours, side in (("Needed by", focus.clients, -1), ("Needs", focus.services, 1)):
        column = replace(centre, x=centre.x + side * pitch)
        count = f" ({_MAX_ROWS} of {len(neighbours):,})" if len(neighbours) > _MAX_ROWS else ""
        canvas.add_text(column.x, top + 0.16, title + count, 8, bold=True)
        if not neighbours:
            canvas.add_text(column.x, column.y + 0.11, "none known", 7, colour=style.MUTED_COLOUR)
        for row, neighbour in enumerate(neighbours[:_MAX_ROWS]):
            box = replace(column, y=column.y + row * _ROW_HEIGHT)
            colour = _BROKEN_COLOUR if neighbour.cut_off else style.MUTED_COLOUR
            draw_component_box(canvas, neighbour.name, box)
            canvas.add_text(box.x, box.bottom + 0.09, truncate(neighbour.caption, width, 7), 7, colour=colour)
            client, service = (box, centre) if side < 0 else (centre, box)
            _draw_arrow(canvas, client, service, neighbour)


def _outline_cards(canvas: Canvas, focus: DependencyFocus, cards: Sequence[Card]) -> None:
    cut_off = {machine for neighbour in (*focus.clients, *focus.services) for machine in neighbour.cut_off}
    for card in cards:
        box = canvas.layout.cards[card.name]
        names = {machine.name for machine in card.machines}
        if names & cut_off:
            _draw_outline(canvas, box, _BROKEN_COLOUR)
            canvas.add(VoterMarker(box.right + 0.04, box.y + 0.15, _BROKEN_COLOUR, crossed=True))
        elif names & focus.machines:
            _draw_outline(canvas, box, _SELECTED_COLOUR)


def _draw_outline(canvas: Canvas, box: Box, colour: str) -> None:
    outline = Box(box.x - 0.03, box.y - 0.03, box.width + 0.06, box.height + 0.06)
    canvas.add(Rectangle(outline, "none", colour, 1.8, radius=0.08, z=4))


def _draw_arrow(canvas: Canvas, client: Box, service: Box, neighbour: Neighbour) -> None:
    is_broken = bool(neighbour.cut_off) or not canvas.states.get(neighbour.edge.service, State.UP).serving
    colour = _BROKEN_COLOUR if is_broken else style.TEXT_COLOUR
    dash: LineStyle = "--" if neighbour.edge.optional else "-"
    start_x, start_y = client.right + 0.03, client.y + client.height / 2
    x, y = service.x - 0.04, service.y + service.height / 2
    canvas.add(Line(((start_x, start_y), (x - 0.12, y), (x, y)), colour, 1.2, dash))
    canvas.add(Line(((x - 0.06, y - 0.04), (x, y), (x - 0.06, y + 0.04)), colour, 1.2))
    if is_broken:
        canvas.add(VoterMarker((start_x + x - 0.12) / 2, (start_y + y) / 2, colour, crossed=True))
