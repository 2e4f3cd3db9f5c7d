"""Decide whether machines can connect, directly or over KubeSpan, and over which links, when nothing has failed."""

import ipaddress
from collections.abc import Callable, Hashable, Iterable
from itertools import combinations, combinations_with_replacement, product

from meshlab.model.components import Component, Link, Machine, RaftGroup, Site, is_specified
from meshlab.model.dependencies.firewalls import VXLAN_PORTS, get_firewalls
from meshlab.model.network.heartbeats import describe_link, get_raft_heartbeat, is_broken
from meshlab.model.topology import Topology

WIREGUARD_OVERHEAD = 60
"""Bytes that WireGuard adds to an IPv4 packet: 20 for IP, 8 for UDP and 32 for WireGuard."""
API_PORT = 6443
_ETCD_PEER_PORT = 2380


def can_connect_directly(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines share a site, are both public, or have a routed link between them."""
    return has_private_route(topology, a, b) or (is_publicly_reachable(a) and is_publicly_reachable(b))


def has_private_route(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines share a site or have a routed link between them."""
    if a.site == b.site:
        return True
    link = topology.link_between(a.name, b.name)
    return link is not None and (link.routed or assumes_private_route(topology, a, b))


def assumes_private_route(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether only an import's assumptions would cut a private EC2 instance off from a KubeSpan peer.

    An import cannot see a VPN or peering. Taking it to be absent would report a running cluster as down.
    """
    if topology.overlay is None or a.site == b.site or (a.nat and b.nat):
        return False
    for machine in (a, b):
        has_stated_nat = machine.nat and is_specified(machine, "nat")
        if accepts_inbound(topology, machine) or has_stated_nat:
            return False
    link = topology.link_between(a.name, b.name)
    return link is not None and not link.routed and not is_specified(link, "latency")


def can_never_connect(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines have no network path even when nothing has failed."""
    return lacks_route(topology, a, b) or bool(find_closed_port(topology, a, b))


def describe_blocker(topology: Topology, a: Machine, b: Machine) -> str:
    """Return why two machines can never connect; empty if they can."""
    if lacks_route(topology, a, b):
        reason = (
            "are both behind NAT at different sites"
            if topology.overlay and a.nat and b.nat
            else "have no network path to each other"
        )
        return f"{a.name} and {b.name} {reason}"
    port = find_closed_port(topology, a, b)
    return f"a firewall blocks {port} between {a.name} and {b.name}" if port else ""


def find_closed_port(topology: Topology, a: Machine, b: Machine) -> str:
    """Return the port that two machines need and a firewall blocks, such as ``UDP 51820``; empty if there is none.

    With KubeSpan, all traffic uses one tunnel, which either side may open. Without it, the port depends on the roles.
    """
    if a.name == b.name:
        return ""
    if overlay := topology.overlay:
        if a.site == b.site and overlay.allow_down_peer_bypass:
            return ""
        is_open = admits(topology, a, b, "udp", overlay.port) or admits(topology, b, a, "udp", overlay.port)
        return "" if is_open else f"UDP {overlay.port}"
    if a.role == b.role == "worker":
        return find_closed_pod_port(topology, a, b)
    port = _ETCD_PEER_PORT if a.role == b.role else API_PORT
    is_open = any(
        target.role == "control-plane" and admits(topology, source, target, "tcp", port)
        for source, target in ((a, b), (b, a))
    )
    return "" if is_open else f"TCP {port}"


def find_closed_pod_port(topology: Topology, a: Machine, b: Machine) -> str:
    """Return the CNI's VXLAN port if a firewall blocks it in either direction. KubeSpan carries it in its tunnel."""
    port = None if topology.overlay else VXLAN_PORTS.get(topology.versions.cni)
    if port is None or (admits(topology, a, b, "udp", port) and admits(topology, b, a, "udp", port)):
        return ""
    return f"UDP {port}"


def admits(topology: Topology, source: Machine, target: Machine, protocol: str, port: int) -> bool:
    """Return whether the firewalls let `source` open a connection to a private or public address of `target`."""
    firewalls = get_firewalls(topology)
    if has_private_route(topology, source, target) and firewalls.admits(source, target, protocol, port):
        return True
    if source.site == target.site:
        has_public_path = source.public_address and target.public_address
    else:
        has_public_path = accepts_inbound(topology, target)
    return has_public_path and firewalls.admits(source, target, protocol, port, translated=True)


def lacks_route(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines could not connect even without firewalls.

    KubeSpan needs a private route, or one peer that accepts inbound connections; it does not relay through a third
    node. Without an overlay, they need a direct connection.
    """
    if topology.overlay is None:
        return not can_connect_directly(topology, a, b)
    return not (
        has_private_route(topology, a, b) or accepts_inbound(topology, a) or accepts_inbound(topology, b)
    )


def accepts_inbound(topology: Topology, machine: Machine) -> bool:
    """Return whether packets from the internet can arrive at a machine.

    An EC2 instance needs a public address. Elsewhere, ``nat: false`` may also mean that a port is forwarded.
    """
    if machine.nat:
        return False
    if machine.public_address:
        return True
    site = topology[machine.site]
    is_ec2 = isinstance(site, Site) and site.place == "aws-region"
    return not is_ec2 or is_publicly_reachable(machine)


def is_publicly_reachable(machine: Machine) -> bool:
    """Return whether a machine has a public address and is not behind NAT."""
    has_global_address = bool(machine.address) and ipaddress.ip_address(machine.address).is_global
    return not machine.nat and (machine.public_address or has_global_address)


def cannot_join_cluster(topology: Topology, machine: Machine) -> bool:
    """Return whether a machine has no network path to any control-plane node, and therefore never runs pods."""
    control_plane = topology.control_plane
    return bool(control_plane) and all(can_never_connect(topology, machine, node) for node in control_plane)


def exceeds_mtu(topology: Topology, link: Link) -> bool:
    """Return whether full-size tunnel packets are too large for a link."""
    return topology.overlay is not None and topology.overlay.mtu + WIREGUARD_OVERHEAD > link.mtu


def path_components(topology: Topology, a: str, b: str) -> tuple[Component, ...] | None:
    """Return the links and overlay that two machines need to communicate, or None if they never can.

    Only the direct path counts: KubeSpan does not relay through a third node. For the uplinks that a link also
    needs, see `InternetRoutes.list_transit_hops`.
    """
    source = topology.machine(a)
    target = topology.machine(b)
    same_site = source.site == target.site
    directions = (topology.link_between(a, b), topology.link_between(b, a))
    links = tuple({link.name: link for link in directions if link}.values())
    if can_never_connect(topology, source, target) or not (links or same_site):
        return None
    if any(exceeds_mtu(topology, link) or is_broken(link) for link in links):
        return None
    overlay = topology.overlay
    if overlay is None or (same_site and overlay.allow_down_peer_bypass):
        return links
    return (*links, overlay)


def breaks_heartbeats(topology: Topology, group: RaftGroup, a: str, b: str) -> bool:
    """Return whether the normal loss or delay between two voters is too much for their group."""
    return is_broken(topology.link_between(a, b), get_raft_heartbeat(group))


def describe_missing_path(topology: Topology, a: str, b: str) -> str:
    """Return why pods on two machines cannot communicate even when nothing has failed; empty if they can."""
    if a == b:
        return ""
    machines = topology.machine(a), topology.machine(b)
    if blocker := describe_blocker(topology, *machines):
        return blocker
    if port := find_closed_pod_port(topology, *machines):
        return f"a firewall blocks {port} between {a} and {b}"
    if path_components(topology, a, b) is not None:
        return ""
    link = topology.link_between(a, b)
    if link and is_broken(link):
        return describe_link(link)
    return f"the tunnel's packets exceed the MTU of {link.name}" if link else f"no link joins {a} and {b}"


def network_classes(
    topology: Topology, machines: Iterable[Machine], key: Callable[[str], Hashable] | None = None
) -> list[list[Machine]]:
    """Group machines that have the same paths to all others, so that one can represent the rest.

    `key` separates further machines by name, for example those on different sides of a partition.
    """
    link_ends = {end for link in topology.links for end in (link.a, link.b)}
    classes: dict[Hashable, list[Machine]] = {}
    firewalls = get_firewalls(topology)
    for machine in machines:
        place = machine.name if machine.name in link_ends else machine.place
        exposure: Hashable
        if topology.overlay:
            has_stated_nat = machine.nat and is_specified(machine, "nat")
            exposure = (accepts_inbound(topology, machine), machine.nat, has_stated_nat)
        else:
            exposure = is_publicly_reachable(machine)
        extra_key = key(machine.name) if key else None
        classes.setdefault((place, exposure, firewalls.classify(machine), extra_key), []).append(machine)
    return list(classes.values())


def find_pairs(
    topology: Topology, test: Callable[[Topology, Machine, Machine], object]
) -> list[tuple[Machine, Machine]]:
    """Return the pairs of machines that pass a test of their connection. It runs once per pair of `network_classes`."""
    pairs: list[tuple[Machine, Machine]] = []
    for ours, theirs in combinations_with_replacement(network_classes(topology, topology.machines), 2):
        a, b = ours[0], theirs[-1]  # Within one class, these differ unless it has a single machine.
        if a is not b and test(topology, a, b):
            pairs += combinations(ours, 2) if ours is theirs else product(ours, theirs)
    return pairs
