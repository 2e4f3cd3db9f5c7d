"""The ports that nodes use to reach each other (not Kubernetes NodePorts), and whether firewalls allow them."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from meshlab.model.components import Firewall, Machine
from meshlab.model.reachability import can_connect_directly
from meshlab.model.topology import Topology
from meshlab.review.ingress import find_firewalls, is_internet, opens_port
from meshlab.review.interface import is_specified


@dataclass(frozen=True)
class NodeService:
    """A Talos or Kubernetes service that listens on nodes."""

    name: str
    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    client_roles: tuple[str, ...]
    server_roles: tuple[str, ...]

    @property
    def description(self) -> str:
        first, last = self.ports
        return f"{self.name} ({self.protocol.upper()} {first if first == last else f'{first}-{last}'})"


_CONTROL_PLANE = ("control-plane",)
_ALL_ROLES = ("control-plane", "worker")
VXLAN_PORTS = {"flannel": 4789, "calico": 4789, "cilium": 8472}
NODE_SERVICES = (
    NodeService("etcd", "tcp", (2379, 2380), _CONTROL_PLANE, _CONTROL_PLANE),
    NodeService("the Kubernetes API", "tcp", (6443, 6443), _ALL_ROLES, _CONTROL_PLANE),
    NodeService("kubelet", "tcp", (10250, 10250), _CONTROL_PLANE, _ALL_ROLES),
    NodeService("trustd", "tcp", (50001, 50001), _ALL_ROLES, _CONTROL_PLANE),
)
"""From "Ingress Firewall" in the Talos documentation."""


def iter_node_services(topology: Topology) -> Iterator[NodeService]:
    """Yield the standard node services and, if the CNI is known, its VXLAN port."""
    yield from NODE_SERVICES
    port = VXLAN_PORTS.get(topology.versions.cni)
    if port:
        yield NodeService("pod VXLAN", "udp", (port, port), _ALL_ROLES, _ALL_ROLES)


def find_blocked_pairs(topology: Topology, service: NodeService) -> Iterator[tuple[Machine, Machine]]:
    """Yield the (client, server) pairs of machines for which a firewall blocks a service.

    Servers without a firewall are skipped because their rules are unknown. So are pairs without a network path.
    """
    for target in (machine for machine in topology.machines if machine.role in service.server_roles):
        firewalls = find_firewalls(topology, target)
        for source in topology.machines if firewalls else ():
            if (
                source == target
                or source.role not in service.client_roles
                or not can_connect_directly(topology, source, target)
            ):
                continue
            if not all(
                _is_allowed(topology, firewalls, service.protocol, port, source) for port in service.ports
            ):
                yield source, target


def _is_allowed(
    topology: Topology, firewalls: list[Firewall], protocol: str, port: int, source: Machine
) -> bool:
    return any(
        opens_port(rule, protocol, port)
        and any(_matches_source(topology, text, source) for text in rule.sources)
        for firewall in firewalls
        for rule in firewall.rules
    )


def _is_in_network(address: str, network: str) -> bool:
    return ipaddress.ip_address(address) in ipaddress.ip_network(network)


def _matches_source(topology: Topology, source: str, machine: Machine) -> bool:
    """Return whether a firewall source (a CIDR or a component name) includes a machine.

    An unknown address matches every CIDR, so that it is not reported as blocked.
    """
    if "/" in source:
        has_address = bool(machine.address) and is_specified(machine, "address")
        return is_internet(source) or not has_address or _is_in_network(machine.address, source)
    if source not in topology:
        return False
    component = topology[source]
    return (
        machine.name in component.machines
        if isinstance(component, Firewall)
        else machine in topology.machines_in(source)
    )
