"""Draw the title, the frames of sites and zones, and Omni and the discovery service above them."""

from dataclasses import replace

from meshlab.base.messages.sanitize import format_count
from meshlab.model import MachineGroup, Site, State
from meshlab.views import style
from meshlab.views.topology.canvas import Canvas, tint
from meshlab.views.topology.layout import SITE_HEADER, UPLINK_LINE_INDENT, ZONE_HEADER, SiteLayout
from meshlab.views.topology.services import draw_component_box
from meshlab.views.topology.shapes import Box, Line, Rectangle
from meshlab.views.topology.text import estimate_width, truncate, truncate_name

_PROVIDER_GAP = 0.5


def draw_title(canvas: Canvas) -> None:
    """Draw the cluster's name and size."""
    machines = format_count(len(canvas.topology.machines), "machine")
    size = f": {machines} in {format_count(len(canvas.topology.sites), 'site')}"
    name = truncate_name(canvas.topology.name, canvas.layout.width - 0.3 - estimate_width(size, 13), 13)
    canvas.add_text(0.24, 0.24, name + size, 12, bold=True)


def describe_site_type(site: Site) -> str:
    """Return what kind of place a site is, such as ``AWS region``."""
    if site.place == "hosted":
        return f"hosted by {site.provider}" if site.provider else "hosted site"
    labels = {"aws-region": "AWS region", "cloud": f"{site.provider or 'cloud'} region"}
    return labels.get(site.place, "data centre")


def draw_site(canvas: Canvas, layout: SiteLayout) -> None:
    """Draw a site's frame, its header, its zones and its uplinks."""
    site = next(site for site in canvas.topology.sites if site.name == layout.name)
    box = layout.box
    fill, edge = style.SITE_COLOURS[site.place]
    if canvas.marks:
        fill, edge = canvas.get_fill(site.name, fill), style.MUTED_COLOUR
    state = canvas.states.get(site.name)
    canvas.add(Rectangle(box, fill, edge, 1.6, radius=0.12))
    if state is not None and not state.serving:
        canvas.add_state_strip(Box(box.x + 0.02, box.y + 0.12, 0.10, box.height - 0.24), state, 1.5)
    y = box.y + 0.21
    chip_left = canvas.add_chip(box.right - 0.18, y, site.name, state)
    name = truncate(site.name, chip_left - box.x - 0.32, 12)
    canvas.add_text(box.x + 0.22, y, name, 10.5, bold=True, colour=edge)
    site_type = describe_site_type(site)
    subtitle = f"{site_type} · {site.network}" if site.network else site_type
    if not canvas.layout.compact:
        width = chip_left - box.x - 0.45 - estimate_width(name, 12)
        label = subtitle if estimate_width(subtitle, 7.5) <= width else truncate(site_type, width, 7.5)
        canvas.add_text(chip_left - 0.08, y, label, 7.5, colour=style.MUTED_COLOUR, align="right")
        subtitle = _describe_site_contents(canvas, site.name)
    canvas.add_text(
        box.x + 0.22, y + 0.22, truncate(subtitle, box.width - 0.4, 7), 7, colour=style.MUTED_COLOUR
    )
    canvas.add_target(site.name, replace(box, height=SITE_HEADER))
    canvas.add_target(site.name, box, primary=False)
    for zone in layout.zones:
        _draw_zone(canvas, layout, zone, edge)
    for uplink, slot in layout.uplinks.items():
        x, y = box.x + UPLINK_LINE_INDENT, slot.y + slot.height / 2
        canvas.add(Line(((x, box.bottom), (x, y), (slot.x, y)), edge, 1.3))
        canvas.add_text(x - 0.06, y, "uplink", 7, colour=style.MUTED_COLOUR, align="right")
        draw_component_box(canvas, uplink, slot)


def _describe_site_contents(canvas: Canvas, name: str) -> str:
    """List a site's machine groups and its internal latency on one line."""
    topology = canvas.topology
    notes = [
        f"{'ASG' if group.technology == 'autoscaling-group' else 'pool'} {group.name}"
        for group in topology.get_components(MachineGroup)
        if group.machines and all(topology.machine(machine).site == name for machine in group.machines)
    ]
    places = {name, *(zone.name for zone in topology.zones if zone.site == name)}
    latencies_ms = [
        link.latency.quantile(0.5) * 1000 for link in topology.links if {link.a, link.b} <= places
    ]
    if latencies_ms:
        low = f"{min(latencies_ms):.3g}"
        high = f"{max(latencies_ms):.3g}"
        notes.append(f"{low if low == high else f'{low}-{high}'} ms one way")
    return " · ".join(notes)


def _draw_zone(canvas: Canvas, site: SiteLayout, name: str, edge: str) -> None:
    box = site.zones[name]
    state = canvas.states.get(name)
    fill = canvas.get_fill(name, "#fffaf0")
    if state is not None and not state.serving:
        fill = "#f1eeee"
        canvas.add_state_strip(Box(box.x + 0.03, box.y + 0.07, 0.09, box.height - 0.14), state, 1.5)
    canvas.add(Rectangle(box, fill, edge, 0.9, radius=0.07, dashed=True))
    chip_left = canvas.add_chip(box.right - 0.08, box.y + 0.15, name, state)
    left = min((card.x for card in site.cards.values()), default=box.x + 0.16)
    canvas.add_text(
        left, box.y + 0.15, truncate_name(name, chip_left - left - 0.06, 9), 8, colour=edge, bold=True
    )
    canvas.add_target(name, replace(box, height=ZONE_HEADER - 0.02))
    canvas.add_target(name, box, primary=False)


def draw_providers(canvas: Canvas) -> None:
    """Draw Omni and the discovery service, each with a dotted line to every site."""
    topology = canvas.topology
    providers = []
    if omni := topology.orchestrator:
        hosting = "SaaS" if omni.hosted == "saas" else "self-hosted"
        providers.append((omni.name, "Omni", f"{hosting} · manages {len(topology.machines)} machines"))
    if discovery := topology.discovery:
        subtitle = f"runs in {discovery.within}" if discovery.within else "KubeSpan peer discovery"
        providers.append((discovery.name, "Discovery service", subtitle))
    sizes = canvas.layout.sizes
    pitch = sizes.provider_width + _PROVIDER_GAP
    left = (canvas.layout.width - len(providers) * pitch + _PROVIDER_GAP) / 2
    for index, (name, title, subtitle) in enumerate(providers):
        box = Box(left + index * pitch, 0.50, sizes.provider_width, sizes.provider_height)
        shift = (index - (len(providers) - 1) / 2) * 0.5
        bend_y = box.bottom + 0.20 + 0.10 * index
        for site in canvas.layout.sites:
            end_x = min(max(box.middle, site.box.x + 0.5), site.box.right - 0.5) + shift
            start_x = min(max(end_x, box.x + 0.3), box.right - 0.3)
            points = ((start_x, box.bottom), (start_x, bend_y), (end_x, bend_y), (end_x, site.box.y))
            canvas.add(Line(points, style.GRID_COLOUR, 1.1, ":", z=0.5))
        _draw_provider(canvas, box, name, title, subtitle)


def _draw_provider(canvas: Canvas, box: Box, name: str, title: str, subtitle: str) -> None:
    state = canvas.states.get(name, State.UP)
    colour = style.get_state_style(state).colour
    fill = "#f4f2fa" if state is State.UP else tint(colour, 0.25)
    edge, line_width = (style.MUTED_COLOUR, 1.0) if state.serving else (colour, 1.8)
    canvas.add(Rectangle(box, canvas.get_fill(name, fill), edge, line_width, z=3))
    chip_left = canvas.add_chip(box.right - 0.08, box.y + 0.18, name, None if state is State.UP else state)
    canvas.add_text(box.x + 0.14, box.y + 0.18, truncate(title, chip_left - box.x - 0.2, 9), 9, bold=True)
    if not canvas.layout.compact:
        label = truncate(subtitle, box.width - 0.24, 7)
        canvas.add_text(box.x + 0.14, box.y + 0.40, label, 7, colour=style.MUTED_COLOUR)
    canvas.add_target(name, box)
