"""Decide whether machines can connect, directly or over KubeSpan, when nothing has failed."""

from __future__ import annotations

import ipaddress

from meshlab.model.components import Machine
from meshlab.model.dependencies.firewalls import VXLAN_PORTS, get_firewalls
from meshlab.model.topology import Topology

API_PORT = 6443
_ETCD_PEER_PORT = 2380


def can_connect_directly(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines share a site, are both public, or have a routed link between them."""
    if a.site == b.site or (is_publicly_reachable(a) and is_publicly_reachable(b)):
        return True
    link = topology.link_between(a.name, b.name)
    return link is not None and link.routed


def can_never_connect(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines have no network path even when nothing has failed."""
    return _lacks_route(topology, a, b) or bool(find_closed_port(topology, a, b))


def describe_obstacle(topology: Topology, a: Machine, b: Machine) -> str:
    """Return why two machines can never connect; empty if they can."""
    if _lacks_route(topology, a, b):
        reason = (
            "are both behind NAT at different sites"
            if topology.overlay
            else "have no network path to each other"
        )
        return f"{a.name} and {b.name} {reason}"
    port = find_closed_port(topology, a, b)
    return port and f"a firewall blocks {port} between {a.name} and {b.name}"


def find_closed_port(topology: Topology, a: Machine, b: Machine) -> str:
    """Return the port that two machines need and a firewall blocks, such as ``UDP 51820``; empty if there is none.

    With KubeSpan, all traffic uses one tunnel, which either side may open. Without it, the port depends on the roles.
    """
    if a.name == b.name:
        return ""
    if overlay := topology.overlay:
        is_open = (a.site == b.site and overlay.allow_down_peer_bypass) or any(
            (source.site == target.site or not target.nat)
            and _admits(topology, source, target, "udp", overlay.port)
            for source, target in ((a, b), (b, a))
        )
        return "" if is_open else f"UDP {overlay.port}"
    if a.role == b.role == "worker":
        return find_closed_pod_port(topology, a, b)
    port = _ETCD_PEER_PORT if a.role == b.role else API_PORT
    is_open = any(
        target.role == "control-plane" and _admits(topology, source, target, "tcp", port)
        for source, target in ((a, b), (b, a))
    )
    return "" if is_open else f"TCP {port}"


def find_closed_pod_port(topology: Topology, a: Machine, b: Machine) -> str:
    """Return the CNI's VXLAN port if a firewall blocks it in either direction. KubeSpan carries it in its tunnel."""
    port = None if topology.overlay else VXLAN_PORTS.get(topology.versions.cni)
    if port is None or (_admits(topology, a, b, "udp", port) and _admits(topology, b, a, "udp", port)):
        return ""
    return f"UDP {port}"


def _admits(topology: Topology, source: Machine, target: Machine, protocol: str, port: int) -> bool:
    firewalls = get_firewalls(topology)
    is_local = source.site == target.site
    link = None if is_local else topology.link_between(source.name, target.name)
    if (is_local or (link and link.routed)) and firewalls.admits(source, target, protocol, port):
        return True
    has_public_path = not is_local or (source.public_address and target.public_address)
    return has_public_path and firewalls.admits(source, target, protocol, port, translated=True)


def _lacks_route(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines could not connect even without firewalls.

    KubeSpan connects two peers unless both are behind NAT at different sites; it does not relay through a third
    node. Without an overlay, they need a direct connection.
    """
    if a.site == b.site:
        return False
    return a.nat and b.nat if topology.overlay is not None else not can_connect_directly(topology, a, b)


def is_publicly_reachable(machine: Machine) -> bool:
    """Return whether a machine has a public address and is not behind NAT."""
    has_global_address = bool(machine.address) and ipaddress.ip_address(machine.address).is_global
    return not machine.nat and (machine.public_address or has_global_address)


def cannot_join_cluster(topology: Topology, machine: Machine) -> bool:
    """Return whether a machine has no network path to any control-plane node, and therefore never runs pods."""
    control_plane = topology.control_plane
    return bool(control_plane) and all(can_never_connect(topology, machine, node) for node in control_plane)
