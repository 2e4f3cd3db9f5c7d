"""Draw the groups of users below the sites, each with a line to the site that serves it."""

from meshlab.base.units import humanize_duration
from meshlab.model import Topology
from meshlab.model.components.settings import UserGroup, list_shown_users
from meshlab.model.network.internet import list_chain_sites
from meshlab.views import style
from meshlab.views.topology.canvas import Canvas
from meshlab.views.topology.layout import UPLINK_LINE_INDENT
from meshlab.views.topology.shapes import Box, Line, Rectangle
from meshlab.views.topology.text import estimate_width, truncate

_FILL = "#eef4fd"
_COLOUR = "#2f5d9e"


def draw_users(canvas: Canvas) -> None:
    """Draw each group with its share of the requests, and its one-way delays from the nearest site on."""
    site_boxes = {site.name: site.box for site in canvas.layout.sites}
    for index, group in enumerate(list_shown_users(canvas.topology.users)):
        box = canvas.layout.users[group.name]
        delays_s = _list_delays(canvas.topology, group)
        _draw_group(canvas, box, group, delays_s)
        if delays_s:
            nearest_site = next(iter(delays_s))
            # Neighbouring groups bend at different heights, so that lines to different sites do not merge.
            _draw_route(canvas, box, site_boxes[nearest_site], bend_y=box.y - 0.06 - 0.05 * (index % 3))


def _list_delays(topology: Topology, group: UserGroup) -> dict[str, float]:
    """Return the median delay to each site that has a chain, or else to every site, nearest first."""
    sites = list_chain_sites(topology) or [site.name for site in topology.sites]
    delays_s = {site: delay.quantile(0.5) for site, delay in group.latency if site in sites}
    return dict(sorted(delays_s.items(), key=lambda item: item[1]))


def _draw_group(canvas: Canvas, box: Box, group: UserGroup, delays_s: dict[str, float]) -> None:
    canvas.add(Rectangle(box, _FILL, _COLOUR, 1.1, radius=0.12, z=3))
    left = box.x + 0.14
    width = box.width - 0.28
    share = f"{group.share:.0%} of users"
    name = truncate(group.name, width - estimate_width(share, 7.5), 9)
    canvas.add_text(left, box.y + 0.15, name, 8.5, colour=_COLOUR, bold=True)
    canvas.add_text(left + width, box.y + 0.15, share, 7, align="right")
    delays = [f"{humanize_duration(delay_s)} to {site}" for site, delay_s in delays_s.items()]
    caption = truncate(", ".join(delays) or "latency not stated", width, 7)
    canvas.add_text(left, box.y + 0.34, caption, 7, colour=style.MUTED_COLOUR)


def _draw_route(canvas: Canvas, group: Box, site: Box, bend_y: float) -> None:
    """Continue the line from which the site's uplinks branch."""
    site_x = site.x + UPLINK_LINE_INDENT
    points = ((group.middle, group.y), (group.middle, bend_y), (site_x, bend_y), (site_x, site.bottom))
    canvas.add(Line(points, _COLOUR, 1.2, z=0.7))
