"""The positions of sites, zones, cards and rows in the diagram, in inches from the top left."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from meshlab.model import Topology
from meshlab.model.components.settings import list_shown_users
from meshlab.model.network.internet import get_internet_routes
from meshlab.views.topology.pools import Card
from meshlab.views.topology.shapes import Box

GUTTER = 0.30
"""The space left of a card for the lines of Raft groups. The mesh has half as much on the right."""
CARD_GAP = 0.14
ROW_HEIGHT = 0.27
"""The height of a Raft group's rail, and of a row in the lists below the sites."""
SITE_HEADER = 0.52
ZONE_HEADER = 0.30
_MAX_COLUMNS = 4
UPLINK_LINE_INDENT = 0.58
"""The distance from a site's left edge to the line from which its uplinks branch."""
_UPLINK_INDENT = UPLINK_LINE_INDENT + 0.12
_USERS_WIDTH = 2.3
_USERS_HEIGHT = 0.48
_USERS_GAP = 0.20


@dataclass(frozen=True)
class Sizes:
    """The dimensions that differ between the full, compact and narrow diagrams."""

    card_width: float = 2.12
    card_header: float = 0.66
    padding: float = 0.22
    site_gap: float = 2.15
    min_site_width: float = 2.9
    top: float = 1.62
    """The height of the title and the row of Omni and the discovery service."""
    provider_width: float = 2.75
    provider_height: float = 0.56
    list_column_width: float = 2.10
    list_indent: float = 1.10


FULL = Sizes()
COMPACT = Sizes(
    card_width=1.75,
    card_header=0.50,
    padding=0.06,
    site_gap=1.0,
    min_site_width=2.2,
    top=1.22,
    provider_width=2.2,
    provider_height=0.34,
    list_column_width=1.78,
    list_indent=0.06,
)
NARROW = replace(
    COMPACT, card_width=1.5, card_header=0.32, site_gap=0.8, min_site_width=2.0, list_column_width=1.6
)
"""Cards without their hardware, for a diagram that must stay beside a panel's controls."""
_TITLE_HEIGHT = 0.52


@dataclass
class SiteLayout:
    """A site's frame and its contents. `rails` has the y of each Raft group whose voters are all in this site."""

    name: str
    box: Box
    mesh_y: float
    zones: dict[str, Box] = field(default_factory=dict)
    cards: dict[str, Box] = field(default_factory=dict)
    rails: dict[str, float] = field(default_factory=dict)
    uplinks: dict[str, Box] = field(default_factory=dict)


@dataclass
class Layout:
    """The size of the diagram and the position of its contents."""

    width: float
    height: float
    sites: list[SiteLayout]
    cards: dict[str, Box]
    rails: dict[str, float]
    """The y of each Raft group that spans sites."""
    distant_links: dict[tuple[str, str], float]
    """The y of each link between sites that are not drawn next to each other."""
    users: dict[str, Box]
    services_y: float
    components_y: float
    list_columns: int
    sizes: Sizes

    @property
    def compact(self) -> bool:
        return self.sizes is not FULL


def compute_layout(
    topology: Topology,
    cards: Sequence[Card],
    card_heights: Mapping[str, float],
    sizes: Sizes,
    *,
    service_count: int = 0,
    component_count: int = 0,
) -> Layout:
    """Position the sites side by side, above the lists of services and of other components."""
    home_sites = _find_raft_group_sites(topology)
    min_width = _compute_min_width(topology, sizes)

    def place_sites(x: float) -> list[SiteLayout]:
        placed = []
        for site in topology.sites:
            rail_count = sum(home == site.name for home in home_sites.values())
            placed.append(_place_site(topology, site.name, x, cards, card_heights, rail_count, sizes))
            x = placed[-1].box.right + sizes.site_gap
        return placed

    sites = place_sites(sizes.padding)
    width = max((site.box.right for site in sites), default=0.0) + sizes.padding
    if width < min_width:
        sites = place_sites(sizes.padding + (min_width - width) / 2)
        width = min_width
    site_height = max((site.box.height for site in sites), default=0.0)
    for site in sites:
        _extend_site(site, site_height)
        local_groups = [group for group, home in home_sites.items() if home == site.name]
        for index, group in enumerate(reversed(local_groups)):
            site.rails[group] = site.box.bottom - 0.22 - index * ROW_HEIGHT

    y = _get_top(topology, sizes) + site_height + 0.10
    for site in sites:
        for row, uplink in enumerate(get_internet_routes(topology).stated_uplinks[site.name]):
            left = site.box.x + _UPLINK_INDENT
            site.uplinks[uplink.name] = Box(left, y + row * ROW_HEIGHT, site.box.right - left, 0.23)
    y += ROW_HEIGHT * max((len(site.uplinks) for site in sites), default=0)
    rails = {}
    for group in (group for group, home in home_sites.items() if not home):
        y += ROW_HEIGHT
        rails[group] = y
    distant_links = {}
    for index, first in enumerate(topology.sites):
        for second in topology.sites[index + 2 :]:
            if topology.link_between(first.name, second.name):
                y += 0.42
                distant_links[first.name, second.name] = y
    y += 0.18 if rails or distant_links else 0.0
    users = _place_users(topology, y, width)
    services_y = max((box.bottom for box in users.values()), default=y) + 0.12
    columns = max(1, int((width - sizes.list_indent - 0.2) / sizes.list_column_width))
    components_y = services_y + math.ceil(service_count / columns) * ROW_HEIGHT
    height = components_y + math.ceil(component_count / columns) * ROW_HEIGHT + 0.10
    boxes = {name: box for site in sites for name, box in site.cards.items()}
    return Layout(
        width=width,
        height=height,
        sites=sites,
        cards=boxes,
        rails=rails,
        distant_links=distant_links,
        users=users,
        services_y=services_y,
        components_y=components_y,
        list_columns=columns,
        sizes=sizes,
    )


def _place_users(topology: Topology, top: float, width: float) -> dict[str, Box]:
    """Centre the groups of users in as many rows as they need."""
    pitch = _USERS_WIDTH + _USERS_GAP
    groups = list_shown_users(topology.users)
    column_count = min(len(groups), int(width / pitch))
    left = (width - column_count * pitch + _USERS_GAP) / 2
    boxes = {}
    for index, group in enumerate(groups):
        row, column = divmod(index, column_count)
        y = top + _USERS_GAP + row * (_USERS_HEIGHT + _USERS_GAP)
        boxes[group.name] = Box(left + column * pitch, y, _USERS_WIDTH, _USERS_HEIGHT)
    return boxes


def _get_top(topology: Topology, sizes: Sizes) -> float:
    return sizes.top if topology.orchestrator or topology.discovery else _TITLE_HEIGHT


def _compute_min_width(topology: Topology, sizes: Sizes) -> float:
    """Return the width that the title, Omni and the discovery service need."""
    provider_count = sum(provider is not None for provider in (topology.orchestrator, topology.discovery))
    return max(provider_count * (sizes.provider_width + 0.5) + 0.2, 4.4)


def _find_raft_group_sites(topology: Topology) -> dict[str, str]:
    """Return the site of each Raft group, or an empty string if its voters span sites."""
    home_sites = {}
    for group in topology.raft_groups:
        sites = {topology.machine(voter).site for voter in group.voters if voter in topology}
        home_sites[group.name] = next(iter(sites)) if len(sites) == 1 else ""
    return home_sites


def _place_site(
    topology: Topology,
    name: str,
    x: float,
    cards: Sequence[Card],
    card_heights: Mapping[str, float],
    rail_count: int,
    sizes: Sizes,
) -> SiteLayout:
    """Stack a site's zones vertically, each with a grid of cards. Machines without a zone come last."""
    top = _get_top(topology, sizes)
    zones = [zone.name for zone in topology.zones if zone.site == name]
    site_cards = [card for card in cards if card.machines[0].site == name]
    cards_by_place = {
        place: [card for card in site_cards if card.machines[0].place == place] for place in (*zones, name)
    }
    column_count = max(_count_columns(place_cards, bool(zones)) for place_cards in cards_by_place.values())
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    gutter = GUTTER if any(card.name in voters for card in site_cards) else GUTTER / 2
    pitch = gutter + sizes.card_width + GUTTER / 2
    width = max(2 * sizes.padding + column_count * pitch, sizes.min_site_width)
    left = x + (width - column_count * pitch) / 2 + gutter
    site = SiteLayout(name, Box(x, top, width, 0), top + SITE_HEADER + 0.10)
    y = site.mesh_y + 0.16
    for place, place_cards in cards_by_place.items():
        if not place_cards and place not in zones:
            continue
        place_top = y
        y += ZONE_HEADER if place in zones else 0.0
        for start in range(0, len(place_cards), column_count):
            row = place_cards[start : start + column_count]
            for column, card in enumerate(row):
                site.cards[card.name] = Box(
                    left + column * pitch, y, sizes.card_width, card_heights[card.name]
                )
            y += max(card_heights[card.name] for card in row) + CARD_GAP
        if place in zones:
            inset = max(0.05, sizes.padding - 0.10)
            site.zones[place] = Box(x + inset, place_top, width - 2 * inset, y - place_top)
        y += 0.10
    min_height = 2.5 if len(topology.sites) > 1 else 0.0  # for the label of a link between sites
    site.box = replace(site.box, height=max(min_height, y - top + 0.04 + rail_count * ROW_HEIGHT))
    return site


def _count_columns(cards: Sequence[Card], has_zones: bool) -> int:
    """Return the columns needed for about two rows in a zone or four in a site. A pool counts as two cards."""
    weight = sum(1 + card.is_pool for card in cards)
    return max(1, min(_MAX_COLUMNS, len(cards), math.ceil(weight / (2 if has_zones else 4))))


def _extend_site(site: SiteLayout, height: float) -> None:
    """Give a site the height of the tallest one. Without zones, spread its rows over the extra space."""
    slack = height - site.box.height
    site.box = replace(site.box, height=height)
    rows = sorted({box.y for box in site.cards.values()})
    if site.zones or not rows:
        return
    step = min(slack / len(rows), 0.45)
    new_y = {y: y + (index + 0.5) * step for index, y in enumerate(rows)}
    site.cards = {name: replace(box, y=new_y[box.y]) for name, box in site.cards.items()}
