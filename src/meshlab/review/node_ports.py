"""The ports at which the machines of a cluster answer each other."""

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
    """Something of Talos or Kubernetes that listens on machines: who asks it (`by`), and where it runs (`on`)."""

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
"""Talos' documentation, "Ingress Firewall"; the pods' network is beside them in :func:`services`."""


def services(topology: Topology) -> Iterator[Service]:
    """Gives what listens on the machines of a cluster; the port of the pods' packets is the CNI's."""
    yield from SERVICES
    port = VXLAN.get(topology.versions.cni)
    if port:
        yield Service("pod VXLAN", "udp", (port, port), _ALL, _ALL)


def closed(topology: Topology, service: Service) -> Iterator[tuple[Machine, Machine]]:
    """Gives the pairs of machines of which the first must reach the second's service, and is not let in.

    Of a machine that no firewall names it is not known what it lets in, and machines that have no way to each other
    need no door: they are in no pair.
    """
    for target in (machine for machine in topology.machines if machine.role in service.on):
        walls = walls_around(topology, target)
        for source in topology.machines if walls else ():
            if source == target or source.role not in service.by or not meet(topology, source, target):
                continue
            if not all(_admits(topology, walls, service.protocol, port, source) for port in service.ports):
                yield source, target


def _admits(topology: Topology, walls: list[Firewall], protocol: str, port: int, source: Machine) -> bool:
    return any(
        opens(rule, protocol, port) and any(_is(topology, text, source) for text in rule.sources)
        for wall in walls
        for rule in wall.rules
    )


def _within(address: str, network: str) -> bool:
    return ipaddress.ip_address(address) in ipaddress.ip_network(network)


def _is(topology: Topology, text: str, machine: Machine) -> bool:
    """Whether a source of a firewall's rule is, or holds, a machine."""
    if "/" in text:
        known = bool(machine.address) and stated(machine, "address")
        return is_everybody(text) or not known or _within(machine.address, text)
    if text not in topology:
        return False
    named = topology[text]
    return (
        machine.name in named.machines
        if isinstance(named, Firewall)
        else machine in topology.machines_in(text)
    )
