"""Design changes to the control plane: node count, spread over zones or regions, and disk type."""

from dataclasses import dataclass, replace
from itertools import combinations

from meshlab.base.parsing.table import read_table
from meshlab.capacity.explore.measures import YEAR_S
from meshlab.capacity.explore.workers import NameAllocator
from meshlab.model import (
    Component,
    Distribution,
    Firewall,
    InputError,
    Link,
    Machine,
    MachineGroup,
    RaftGroup,
    Reliability,
    Service,
    Site,
    Topology,
    Zone,
)
from meshlab.model.spec import data_file
from meshlab.model.tables.loading import load_exploration_table
from meshlab.simulate.latency.timers import recommend_timers


def with_control_plane_count(topology: Topology, value: str) -> Topology:
    """Return the topology with this many control-plane nodes.

    New nodes copy the existing ones in turn, including their zones and their membership of etcd and services.
    Vault's pods do not move.
    """
    target_count = int(value)
    current_nodes = topology.control_plane
    if target_count < len(current_nodes):
        return topology.without(*(m.name for m in current_nodes[target_count:]))
    variant = topology
    for position in range(len(current_nodes), target_count):
        variant = _add_control_plane_node(variant, current_nodes[position % len(current_nodes)])
    return variant


def _add_control_plane_node(topology: Topology, template: Machine) -> Topology:
    allocator = NameAllocator(topology)
    name = allocator.take_name(template.name.rstrip("0123456789") or "master-")
    new_node = replace(template, name=name, address=allocator.take_address(template), not_ready=False)
    components: list[Component] = []
    for component in topology:
        match component:
            case RaftGroup(engine="etcd") if template.name in component.voters:
                component = replace(component, voters=(*component.voters, name))
            case Service() if template.name in component.members:
                component = replace(component, members=(*component.members, name))
            case MachineGroup() | Firewall() if template.name in component.machines:
                component = replace(component, machines=(*component.machines, name))
        components.append(component)
        if component is topology.control_plane[-1]:  # Related machines stay together in the spec.
            components.append(new_node)
    return replace(topology, components=tuple(components))


def spread_over_zones(topology: Topology, count: int) -> Topology:
    """Spread the control-plane nodes round-robin over the first `count` zones of their site."""
    site = topology.control_plane[0].site
    zones = [zone for zone in topology.zones if zone.site == site]
    if len(zones) < count:
        raise InputError.single(
            f"zones={count}",
            f"site {site} has only {len(zones)} zones",
            "omit this --vary value, or add zones to the site in the spec",
        )
    variant = topology
    for position, machine in enumerate(topology.control_plane):
        variant = _move_to_zone(variant, machine, zones[position % count])
    return variant


def _move_to_zone(topology: Topology, machine: Machine, zone: Zone) -> Topology:
    if machine.zone == zone.name:
        return topology
    relocated = replace(machine, zone=zone.name, site=zone.site)
    return topology.with_component(
        replace(relocated, address=NameAllocator(topology).take_address(relocated))
    )


def with_system_disk(topology: Topology, medium: str) -> Topology:
    """Switch the control plane's disks between gp3 and io2, scaling fsync latency by ``data/explore.csv``."""
    variant = topology
    io2_ratio = load_exploration_table()["io2-fsync"]
    for machine in topology.control_plane:
        disks = []
        for disk in machine.disks:
            if disk.medium in ("gp3", "io2") and disk.medium != medium:
                factor = io2_ratio.mid if medium == "io2" else 1 / io2_ratio.mid
                fsync = replace(disk.fsync.scaled(factor), source=f"{disk.fsync.source}; {io2_ratio.source}")
                disk = replace(disk, medium=medium, fsync=fsync)  # type: ignore[arg-type]
            disks.append(disk)
        variant = variant.with_component(replace(machine, disks=tuple(disks)))
    return variant


@dataclass(frozen=True)
class Backbone:
    """The backbone between regions `a` and `b`. Its `latency` is one way, taken as half the round trip."""

    a: str
    b: str
    latency: Distribution
    failures_per_year: float
    repair_s: float
    source: str


def load_backbones() -> tuple[Backbone, ...]:
    """Return the rows of ``data/regions.csv``, whose times are in milliseconds."""
    backbones = []
    for row in read_table(data_file("regions.csv")).rows:
        low, mid, high = (float(row[key]) / 1000 / 2 for key in ("low", "mid", "high"))
        latency = Distribution.triangular(low, mid, high, source=row["source"])
        failures, repair_s = float(row["fails-per-year"]), float(row["repair-minutes"]) * 60
        backbones.append(Backbone(row["a"], row["b"], latency, failures, repair_s, source=row["source"]))
    return tuple(backbones)


def spread_over_regions(topology: Topology) -> Topology:
    """Place the control-plane nodes in three regions, one zone in each, and adjust etcd's timers.

    New regions and zones copy the failure rates of the home region and zone, and fail independently. The data
    centre reaches a remote region through its existing uplink and then the backbone.
    """
    home_region = topology.control_plane[0].site
    backbones = load_backbones()
    pairs = [(backbone.a, backbone.b) for backbone in backbones]
    connected_regions = {end for pair in pairs if home_region in pair for end in pair}
    names = [home_region, *sorted(connected_regions - {home_region})][:3]
    if len(names) < 3:
        known_regions = ", ".join(sorted({end for pair in pairs for end in pair}))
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
