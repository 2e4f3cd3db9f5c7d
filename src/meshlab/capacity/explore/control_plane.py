"""Design changes to the control plane: node count, spread over zones, and disk type."""

from dataclasses import replace
from ipaddress import ip_address, ip_network

from meshlab.model import Firewall, InputError, Machine, MachineGroup, RaftGroup, Service, Topology, Zone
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
    new_node = replace(
        template,
        name=find_unused_name(topology, template.name.rstrip("0123456789") or "master-"),
        address=find_free_address(topology, template),
        not_ready=False,
    )
    variant = insert_machine(topology, new_node, after=topology.control_plane[-1].name)
    for component in topology:
        match component:
            case RaftGroup(engine="etcd") if template.name in component.voters:
                variant = variant.with_component(
                    replace(component, voters=(*component.voters, new_node.name))
                )
            case Service() if template.name in component.members:
                variant = variant.with_component(
                    replace(component, members=(*component.members, new_node.name))
                )
            case MachineGroup() | Firewall() if template.name in component.machines:
                variant = variant.with_component(
                    replace(component, machines=(*component.machines, new_node.name))
                )
            case _:
                pass
    return variant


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
        replace(relocated, address=find_free_address(topology, relocated, zone.subnet))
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


def insert_machine(topology: Topology, machine: Machine, *, after: str) -> Topology:
    """Insert a machine after the named component, to keep related machines together in the spec."""
    components = list(topology.components)
    position = next(i for i, component in enumerate(components) if component.name == after)
    components.insert(position + 1, machine)
    return replace(topology, components=tuple(components))


def find_unused_name(topology: Topology, stem: str) -> str:
    """Return the first of stem1, stem2, ... that is not a component name."""
    number = 1
    while f"{stem}{number}" in topology:
        number += 1
    return f"{stem}{number}"


def find_free_address(topology: Topology, machine: Machine, subnet: str = "") -> str:
    """Return the first free address, starting at the machine's, or at host 11 if it is outside `subnet`."""
    used_addresses = {m.address for m in topology.machines}
    if not machine.address:
        return ""
    candidate = ip_address(machine.address)
    if subnet and candidate not in ip_network(subnet):
        candidate = ip_network(subnet)[11]
    while str(candidate) in used_addresses:
        candidate += 1
    return str(candidate)
