"""The ports that nodes use to reach each other (not Kubernetes NodePorts), and whether firewalls allow them."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from meshlab.model.components import Machine
from meshlab.model.dependencies.firewalls import VXLAN_PORTS
from meshlab.model.firewall.rules import find_firewalls
from meshlab.model.network.reachability import admits, can_connect_directly
from meshlab.model.topology import Topology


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

    Pairs without a network path are skipped.
    """
    restricted = [m for m in topology.machines if any(f.egress for f in find_firewalls(topology, m))]
    for target in (machine for machine in topology.machines if machine.role in service.server_roles):
        for source in topology.machines if find_firewalls(topology, target) else restricted:
            if (
                source == target
                or source.role not in service.client_roles
                or not can_connect_directly(topology, source, target)
            ):
                continue
            if not all(admits(topology, source, target, service.protocol, port) for port in service.ports):
                yield source, target
