"""The ports that nodes use to reach each other, and whether firewalls allow them."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from meshlab.model.components import Firewall, Machine
from meshlab.model.reachability import meet
from meshlab.model.topology import Topology
from meshlab.review.ingress import is_everybody, opens, walls_around
from meshlab.review.interface import stated


@dataclass(frozen=True)
class Service:
    """A Talos or Kubernetes service that listens on nodes."""

    name: str
    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    by: tuple[str, ...]
    on: tuple[str, ...]

    @property
    def words(self) -> str:
        first, last = self.ports
        return f"{self.name} ({self.protocol.upper()} {first if first == last else f'{first}-{last}'})"


_MASTERS = ("control-plane",)
_ALL = ("control-plane", "worker")
VXLAN = {"flannel": 4789, "calico": 4789, "cilium": 8472}
SERVICES = (
    Service("etcd", "tcp", (2379, 2380), _MASTERS, _MASTERS),
    Service("the Kubernetes API", "tcp", (6443, 6443), _ALL, _MASTERS),
    Service("kubelet", "tcp", (10250, 10250), _MASTERS, _ALL),
    Service("trustd", "tcp", (50001, 50001), _ALL, _MASTERS),
)
"""From "Ingress Firewall" in the Talos documentation."""


def services(topology: Topology) -> Iterator[Service]:
    """Yield the standard node services and, if the CNI is known, its VXLAN port."""
    yield from SERVICES
    port = VXLAN.get(topology.versions.cni)
    if port:
        yield Service("pod VXLAN", "udp", (port, port), _ALL, _ALL)


def closed(topology: Topology, service: Service) -> Iterator[tuple[Machine, Machine]]:
    """Yield the (client, server) pairs of machines for which a firewall blocks a service.

    Servers without a firewall are skipped because their rules are unknown. So are pairs without a network path.
    """
    for target in (machine for machine in topology.machines if machine.role in service.on):
        firewalls = walls_around(topology, target)
        for source in topology.machines if firewalls else ():
            if source == target or source.role not in service.by or not meet(topology, source, target):
                continue
            if not all(
                _admits(topology, firewalls, service.protocol, port, source) for port in service.ports
            ):
                yield source, target


def _admits(topology: Topology, walls: list[Firewall], protocol: str, port: int, source: Machine) -> bool:
    return any(
        opens(rule, protocol, port) and any(_is(topology, text, source) for text in rule.sources)
        for firewall in walls
        for rule in firewall.rules
    )


def _within(address: str, network: str) -> bool:
    return ipaddress.ip_address(address) in ipaddress.ip_network(network)


def _is(topology: Topology, text: str, machine: Machine) -> bool:
    """Return whether a firewall source (a CIDR or a component name) includes a machine."""
    if "/" in text:
        has_address = bool(machine.address) and stated(machine, "address")
        return is_everybody(text) or not has_address or _within(machine.address, text)
    if text not in topology:
        return False
    component = topology[text]
    return (
        machine.name in component.machines
        if isinstance(component, Firewall)
        else machine in topology.machines_in(text)
    )
