"""Draw the KubeSpan mesh, and the links between sites with their latency, loss and bandwidth."""

from collections.abc import Mapping
from itertools import combinations, pairwise

from meshlab.base.messages.sanitize import format_count
from meshlab.base.units import humanize_bandwidth
from meshlab.model import Link, State, Topology
from meshlab.model.network.internet import get_internet_routes, list_chain_sites
from meshlab.model.network.reachability import network_classes, path_components
from meshlab.views import style
from meshlab.views.topology.canvas import Canvas, measure_state_chip
from meshlab.views.topology.layout import GUTTER, SiteLayout
from meshlab.views.topology.shapes import Box, Line, LineStyle
from meshlab.views.topology.text import estimate_width

_LINK_OFFSET = 1.45
"""The distance in inches from the top of two adjacent sites to the link between them."""
_MESH_TEXT_COLOUR = "#2c7a72"


def list_drawn_links(topology: Topology) -> set[str]:
    """Return the names of the links that are drawn as lines, which are those between two sites."""
    links = (topology.link_between(a.name, b.name) for a, b in combinations(topology.sites, 2))
    return {link.name for link in links if link}


def has_path(topology: Topology, states: Mapping[str, State], a: str, b: str) -> bool:
    """Return whether two machines can connect, and nothing between them is known to have failed."""
    parts = () if a == b else path_components(topology, a, b)
    if parts is None:
        return False
    uplinks = get_internet_routes(topology).list_transit_hops(topology.link_between(a, b))
    hops = [*([part.name] for part in parts), *([part.name for part in hop] for hop in uplinks)]
    return all(any(states.get(name, State.UP).serving for name in hop) for hop in hops)


def describe_internet_role(topology: Topology, link: Link) -> list[str]:
    """Return a label if blockchain nodes reach the internet over a link."""
    routes = get_internet_routes(topology)
    for site in list_chain_sites(topology):
        if any(link in hop for hop in routes.hops[site]):
            return ["internet route" if routes.gateways[site] else "assumed uplink"]
    return []


def _count_broken_tunnels(canvas: Canvas, left: SiteLayout, right: SiteLayout) -> int:
    topology = canvas.topology
    left_classes, right_classes = (
        network_classes(topology, topology.machines_in(s.name)) for s in (left, right)
    )
    return sum(
        len(ours) * len(theirs)
        for ours in left_classes
        for theirs in right_classes
        if not has_path(topology, canvas.states, ours[0].name, theirs[0].name)
    )


def draw_site_mesh(canvas: Canvas, site: SiteLayout) -> None:
    """Draw the mesh within a site: a line above the cards, with a branch down the right of each column."""
    if canvas.topology.overlay is None or not site.cards:
        return
    colour = style.MESH_COLOUR
    ends = ((site.box.x + 0.16, site.mesh_y), (site.box.right - 0.16, site.mesh_y))
    canvas.add(Line(ends, colour, 1.3, alpha=0.75))
    branch_bottoms: dict[float, float] = {}
    for box in site.cards.values():
        x = box.right + GUTTER / 4
        y = box.y + 0.15
        branch_bottoms[x] = max(y, branch_bottoms.get(x, y))
        canvas.add(Line(((box.right, y), (x, y)), colour, 1.0, alpha=0.6))
    for x, y in branch_bottoms.items():
        canvas.add(Line(((x, site.mesh_y), (x, y)), colour, 1.0, alpha=0.6))


def draw_site_links(canvas: Canvas) -> None:
    """Draw links and tunnels directly between adjacent sites, and the other links below the sites."""
    for left, right in pairwise(canvas.layout.sites):
        _draw_tunnels(canvas, left, right)
        if link := canvas.topology.link_between(left.name, right.name):
            _draw_adjacent_link(canvas, link, left.box.right, right.box.x, left.box.y + _LINK_OFFSET)
    boxes = {site.name: site.box for site in canvas.layout.sites}
    for (a, b), y in canvas.layout.distant_links.items():
        if link := canvas.topology.link_between(a, b):
            _draw_distant_link(canvas, link, boxes[a], boxes[b], y)


def _draw_tunnels(canvas: Canvas, left: SiteLayout, right: SiteLayout) -> None:
    """Draw all WireGuard tunnels between two sites as one line."""
    overlay = canvas.topology.overlay
    left_count, right_count = (len(canvas.topology.machines_in(site.name)) for site in (left, right))
    if overlay is None or not left_count or not right_count:
        return
    state = canvas.states.get("mesh") or canvas.states.get(overlay.name) or State.UP
    broken_count = _count_broken_tunnels(canvas, left, right)
    if broken_count and state is not State.NOT_BUILT:
        state = State.DOWN if broken_count == left_count * right_count else State.DEGRADED
    y = left.mesh_y
    ends = ((left.box.right - 0.16, y), (right.box.x + 0.16, y))
    canvas.add(Line(ends, style.MESH_COLOUR, 6.5, alpha=0.30, z=1.6))
    canvas.add(Line(ends, style.MESH_COLOUR, 1.3, "-" if state.serving else "--", alpha=0.9, z=1.7))
    middle = (left.box.right + right.box.x) / 2
    title = "KubeSpan"
    tunnels = format_count(left_count * right_count, "tunnel")
    if not canvas.layout.compact:
        title = f"{title} (WireGuard)"
        tunnels = f"{left_count} × {right_count} = {tunnels}"
    canvas.add_text(middle, y - 0.33, title, 7.5, align="center", colour=_MESH_TEXT_COLOUR, bold=True)
    canvas.add_text(middle, y - 0.15, tunnels, 7, align="center", colour=_MESH_TEXT_COLOUR)
    if state is not State.UP:
        canvas.add_state_chip(middle + measure_state_chip(state) / 2, y + 0.18, state)


def _draw_adjacent_link(canvas: Canvas, link: Link, left: float, right: float, y: float) -> None:
    colour, dash = _choose_link_style(canvas, link)
    ends = ((left, y), (right, y))
    if colour != style.TEXT_COLOUR:
        canvas.add(Line(ends, style.TEXT_COLOUR, 4.0, dash, z=1.9))
    canvas.add(Line(ends, colour, 2.4, dash))
    for x in (left, right):
        canvas.add(Line(((x, y - 0.08), (x, y + 0.08)), style.TEXT_COLOUR, 2.2, z=2.1))
    middle = (left + right) / 2
    headline, *details = describe_link(link) + describe_internet_role(canvas.topology, link)
    if canvas.layout.compact:
        headline = headline.removesuffix(" one way")
        details.insert(0, "one way")
    canvas.add_text(middle, y - 0.15, headline, 8, align="center", bold=True)
    for index, text in enumerate(details):
        canvas.add_text(middle, y + 0.16 + 0.17 * index, text, 7, align="center", colour=style.MUTED_COLOUR)
    chip_y = y + 0.20 + 0.17 * len(details)
    if state := canvas.states.get(link.name):
        canvas.add_state_chip(middle + measure_state_chip(state) / 2, chip_y, state)
    else:
        canvas.add_chip(middle + 0.2, chip_y, link.name, None)
    canvas.add_target(link.name, Box(left + 0.03, y - 0.28, right - left - 0.06, chip_y - y + 0.40))


def _draw_distant_link(canvas: Canvas, link: Link, first: Box, second: Box, y: float) -> None:
    colour, dash = _choose_link_style(canvas, link)
    points = (
        (first.middle, first.bottom),
        (first.middle, y),
        (second.middle, y),
        (second.middle, second.bottom),
    )
    canvas.add(Line(points, colour, 1.6, dash, z=0.8))
    middle = (first.middle + second.middle) / 2
    text = f"{link.a} - {link.b}: {', '.join(describe_link(link) + describe_internet_role(canvas.topology, link))}"
    half_width = estimate_width(text, 7) / 2
    canvas.add_text(middle, y, text, 7, align="center", background=style.BACKGROUND_COLOUR)
    canvas.add_chip(middle + half_width + 0.9, y, link.name, canvas.states.get(link.name))
    canvas.add_target(link.name, Box(middle - half_width - 0.05, y - 0.14, 2 * half_width + 0.1, 0.28))


def _choose_link_style(canvas: Canvas, link: Link) -> tuple[str, LineStyle]:
    if link.name in canvas.marks:
        return canvas.marks[link.name].colour, "-"
    state = canvas.states.get(link.name, State.UP)
    if state is State.UP:
        return style.TEXT_COLOUR, "-"
    return style.get_state_style(state).colour, "-" if state.serving else ":"


def describe_link(link: Link) -> list[str]:
    """Return a link's median and p99 latency, then its loss and bandwidth if it has any."""
    median_ms = link.latency.quantile(0.5) * 1000
    p99_ms = link.latency.quantile(0.99) * 1000
    texts = [f"{median_ms:.3g} ms one way", f"p99 {p99_ms:.3g} ms"]
    if link.loss:
        texts.append(f"{100 * link.loss:.3g}% loss")
    if link.bandwidth:
        texts.append(humanize_bandwidth(link.bandwidth))
    return texts
