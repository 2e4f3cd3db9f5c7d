"""Decide whether machines can connect, directly or over KubeSpan, when nothing has failed."""

from __future__ import annotations

import ipaddress

from meshlab.model.components import Machine
from meshlab.model.topology import Topology


def can_connect_directly(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines share a site, are both public, or have a routed link between them."""
    if a.site == b.site or (is_publicly_reachable(a) and is_publicly_reachable(b)):
        return True
    link = topology.link_between(a.name, b.name)
    return link is not None and link.routed


def can_never_connect(topology: Topology, a: Machine, b: Machine) -> bool:
    """Return whether two machines have no network path even when nothing has failed.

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
