"""Spread the control plane over three regions, adding sites and links and adjusting etcd's timers."""

from dataclasses import dataclass, replace
from itertools import combinations

from meshlab.base.parsing.table import read_table
from meshlab.capacity.explore.control_plane import spread_over_zones
from meshlab.capacity.explore.measures import YEAR_S
from meshlab.model import Distribution, InputError, Link, Reliability, Site, Topology, Zone
from meshlab.model.spec import data_file
from meshlab.simulate.latency.timers import recommend_timers


@dataclass(frozen=True)
class Backbone:
    """The backbone between regions `a` and `b`. `low`, `mid` and `high` are round-trip times in seconds."""

    a: str
    b: str
    low: float
    mid: float
    high: float
    failures_per_year: float
    repair_s: float
    source: str

    @property
    def latency(self) -> Distribution:
        """The one-way latency, taken as half the round trip."""
        return Distribution.triangular(self.low / 2, self.mid / 2, self.high / 2, source=self.source)


def load_backbones() -> tuple[Backbone, ...]:
    """Return the rows of ``data/regions.csv``, whose times are in milliseconds."""
    return tuple(
        Backbone(
            a=row["a"],
            b=row["b"],
            low=float(row["low"]) / 1000,
            mid=float(row["mid"]) / 1000,
            high=float(row["high"]) / 1000,
            failures_per_year=float(row["fails-per-year"]),
            repair_s=float(row["repair-minutes"]) * 60,
            source=row["source"],
        )
        for row in read_table(data_file("regions.csv")).rows
    )


def spread_over_regions(topology: Topology) -> Topology:
    """Place the control-plane nodes in three regions, one zone in each, and adjust etcd's timers.

    New regions and zones copy the failure rates of the home region and zone, and fail independently. The data
    centre reaches a remote region through its existing uplink and then the backbone.
    """
    home_region = topology.control_plane[0].site
    backbones = load_backbones()
    connected_regions = {
        end
        for backbone in backbones
        if home_region in (backbone.a, backbone.b)
        for end in (backbone.a, backbone.b)
    }
    names = [home_region, *sorted(connected_regions - {home_region})][:3]
    if len(names) < 3:
        known_regions = ", ".join(sorted({end for backbone in backbones for end in (backbone.a, backbone.b)}))
        raise InputError.single(
            "zones=regions",
            f"data/regions.csv lacks round-trip times from {home_region} to two other regions",
            f"add rows for {home_region}; the file covers {known_regions}",
        )
    variant = spread_over_zones(topology, 1)
    zone_names = [variant.control_plane[0].zone]
    for number, name in enumerate(names[1:], 1):
        variant = _with_region(variant, home_region, name, number)
        zone_names.append(f"{name}a")
    for position, machine in enumerate(variant.control_plane):
        zone = variant[zone_names[position % 3]]
        assert isinstance(zone, Zone)
        moved_machine = replace(machine, zone=zone.name, site=zone.site)
        # Nodes in the home region (index 0) keep their addresses.
        if position % 3:
            moved_machine = replace(moved_machine, address=_make_address(zone.subnet, position))
        variant = variant.with_component(moved_machine)
    for region_a, region_b in combinations(names, 2):
        variant = variant.with_component(_make_backbone_link(_find_backbone(backbones, region_a, region_b)))
    for name in names[1:]:
        for link in topology.links:
            if home_region in (link.a, link.b) and link.a != link.b:
                variant = variant.with_component(
                    _extend_link(link, home_region, name, _find_backbone(backbones, home_region, name))
                )
    for group in variant.raft_groups:
        if group.engine == "etcd":
            heartbeat, election = recommend_timers(variant, group)
            variant = variant.with_component(replace(group, heartbeat=heartbeat, election=election))
    return variant


def _with_region(topology: Topology, home_region: str, name: str, number: int) -> Topology:
    site = topology[home_region]
    zone = next(z for z in topology.zones if z.site == home_region)
    assert isinstance(site, Site)
    network = f"10.{120 + number}.0.0/16"
    remote_site = replace(site, name=name, region=name, network=network)
    remote_zone = replace(zone, name=f"{name}a", site=name, zone_id="", subnet=f"10.{120 + number}.1.0/24")
    return topology.with_component(remote_site).with_component(remote_zone)


def _make_address(subnet: str, position: int) -> str:
    return subnet.rsplit(".", 1)[0] + f".{11 + position}"


def _find_backbone(backbones: tuple[Backbone, ...], region_a: str, region_b: str) -> Backbone:
    return next(backbone for backbone in backbones if {backbone.a, backbone.b} == {region_a, region_b})


def _make_backbone_link(backbone: Backbone) -> Link:
    repair = Distribution.lognormal(backbone.repair_s, 1.0)
    return Link(
        name=f"{backbone.a}--{backbone.b}",
        a=backbone.a,
        b=backbone.b,
        latency=backbone.latency,
        bandwidth=5e9,
        reliability=Reliability(backbone.failures_per_year / YEAR_S, repair, source=backbone.source),
        source=backbone.source,
    )


def _extend_link(link: Link, home_region: str, name: str, backbone: Backbone) -> Link:
    """Return a copy of an access link that continues over the backbone to a remote region."""
    far_end = link.b if link.a == home_region else link.a
    median = link.latency.quantile(0.5) + backbone.latency.quantile(0.5)
    latency = Distribution.lognormal(median, 0.1, source=f"{link.latency.source}; {backbone.source}")
    return replace(link, name=f"{name}--{far_end}", a=name, b=far_end, latency=latency)
