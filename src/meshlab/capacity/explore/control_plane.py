"""Design changes to the control plane: node count, spread over zones, and disk type."""

from dataclasses import replace

from meshlab.capacity.explore.workers import NameAllocator
from meshlab.model import (
    Component,
    Firewall,
    InputError,
    Machine,
    MachineGroup,
    RaftGroup,
    Service,
    Topology,
    Zone,
)
from meshlab.model.tables.loading import load_exploration_table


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
