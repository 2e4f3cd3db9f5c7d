"""Spread the control plane over three regions, adding sites and links and adjusting etcd's timers."""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import combinations

from meshlab.model import Distribution, InputError, Link, Reliability, Site, Topology, Zone
from meshlab.model.parsing.table import TableRow, read_table
from meshlab.model.spec import data_file
from meshlab.planning.explore.control_plane import over_zones
from meshlab.planning.latency.timers import advised

YEAR = 31_557_600.0


@dataclass(frozen=True)
class Backbone:
    """The backbone between regions `a` and `b`. `low`, `mid` and `high` are round-trip times in seconds."""

    a: str
    b: str
    low: float
    mid: float
    high: float
    fails: float
    repair: float
    source: str

    @property
    def latency(self) -> Distribution:
        """The one-way latency, taken as half the round trip."""
        return Distribution.triangular(self.low / 2, self.mid / 2, self.high / 2, source=self.source)


def backbones() -> tuple[Backbone, ...]:
    """Return the rows of ``data/regions.csv``."""
    return tuple(map(_backbone_of, read_table(data_file("regions.csv")).rows))


def _backbone_of(row: TableRow) -> Backbone:
    low, mid, high = (float(row[key]) / 1000 for key in ("low", "mid", "high"))
    failures_per_year = float(row["fails-per-year"])
    repair_s = float(row["repair-minutes"]) * 60
    return Backbone(row["a"], row["b"], low, mid, high, failures_per_year, repair_s, row["source"])


def over_regions(topology: Topology) -> Topology:
    """Place the control-plane nodes in three regions, one zone in each, and adjust etcd's timers.

    New regions and zones copy the failure rates of the home region and zone, and fail independently. The data
    centre reaches a remote region through its existing uplink and then the backbone.
    """
    home = topology.control_plane[0].site
    routes = backbones()
    connected = {end for route in routes if home in (route.a, route.b) for end in (route.a, route.b)}
    names = [home, *sorted(connected - {home})][:3]
    if len(names) < 3:
        known = ", ".join(sorted({end for route in routes for end in (route.a, route.b)}))
        raise InputError.single(
            "zones=regions",
            f"data/regions.csv lacks round-trip times from {home} to two other regions",
            f"add rows for {home}; the file covers {known}",
        )
    changed = over_zones(topology, 1)
    zone_names = [changed.control_plane[0].zone]
    for number, name in enumerate(names[1:], 1):
        changed = _with_region(changed, home, name, number)
        zone_names.append(f"{name}a")
    for position, machine in enumerate(changed.control_plane):
        zone = changed[zone_names[position % 3]]
        assert isinstance(zone, Zone)
        moved = replace(machine, zone=zone.name, site=zone.site)
        if position % 3:
            moved = replace(moved, address=_address(zone.subnet, position))
        changed = changed.with_component(moved)
    for a, b in combinations(names, 2):
        changed = changed.with_component(_link(_backbone(routes, a, b)))
    for name in names[1:]:
        for link in topology.links:
            if home in (link.a, link.b) and link.a != link.b:
                changed = changed.with_component(_prolonged(link, home, name, _backbone(routes, home, name)))
    for group in changed.raft_groups:
        if group.engine == "etcd":
            heartbeat, election = advised(changed, group)
            changed = changed.with_component(replace(group, heartbeat=heartbeat, election=election))
    return changed


def _with_region(topology: Topology, home: str, name: str, number: int) -> Topology:
    site = topology[home]
    zone = next(z for z in topology.zones if z.site == home)
    assert isinstance(site, Site)
    network = f"10.{120 + number}.0.0/16"
    remote_site = replace(site, name=name, region=name, network=network)
    remote_zone = replace(zone, name=f"{name}a", site=name, zone_id="", subnet=f"10.{120 + number}.1.0/24")
    return topology.with_component(remote_site).with_component(remote_zone)


def _address(subnet: str, position: int) -> str:
    return subnet.rsplit(".", 1)[0] + f".{11 + position}"


def _backbone(ways: tuple[Backbone, ...], a: str, b: str) -> Backbone:
    return next(route for route in ways if {route.a, route.b} == {a, b})


def _link(way: Backbone) -> Link:
    repair = Distribution.lognormal(way.repair, 1.0)
    return Link(
        name=f"{way.a}--{way.b}",
        a=way.a,
        b=way.b,
        latency=way.latency,
        bandwidth=5e9,
        reliability=Reliability(way.fails / YEAR, repair, source=way.source),
        source=way.source,
    )


def _prolonged(link: Link, home: str, name: str, way: Backbone) -> Link:
    """Return a copy of an access link that continues over the backbone to a remote region."""
    other = link.b if link.a == home else link.a
    median = link.latency.quantile(0.5) + way.latency.quantile(0.5)
    latency = Distribution.lognormal(median, 0.1, source=f"{link.latency.source}; {way.source}")
    return replace(link, name=f"{name}--{other}", a=name, b=other, latency=latency)
