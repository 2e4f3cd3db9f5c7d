"""Every range of addresses that a design names, and whose it is."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from meshlab.model.components import LoadBalancer
from meshlab.model.topology import Topology
from meshlab.review.interface import stated

Network = ipaddress.IPv4Network | ipaddress.IPv6Network


@dataclass(frozen=True)
class Range:
    """A range, what it is for, the component that has it ("" for the cluster's own), and how people call it."""

    network: Network
    kind: Literal["site", "zone", "machine", "pods", "services", "operators"]
    owner: str
    site: str
    words: str

    def overlaps(self, other: Range) -> bool:
        return self.network.version == other.network.version and self.network.overlaps(other.network)


def ranges(topology: Topology) -> Iterator[Range]:
    """Gives the ranges that are stated; a machine's address counts where its place has no range."""
    networks = topology.networks
    covered = {site.name for site in topology.sites if site.network}
    covered |= {zone.name for zone in topology.zones if zone.subnet}
    for site in topology.sites:
        if site.network and stated(site, "network"):
            yield Range(
                _network(site.network), "site", site.name, site.name, f"{site.network} of {site.name}"
            )
    for zone in topology.zones:
        if zone.subnet and stated(zone, "subnet"):
            yield Range(_network(zone.subnet), "zone", zone.name, zone.site, f"{zone.subnet} of {zone.name}")
    for machine in topology.machines:
        own = (machine.address,) if not {machine.site, machine.zone} & covered else ()
        for address in filter(None, (*own, *machine.other_addresses)):
            if stated(machine, "address"):
                words = f"{address} of {machine.name}"
                yield Range(_network(address), "machine", machine.name, machine.site, words)
    for balancer in topology.of(LoadBalancer):
        if balancer.address:
            words = f"{balancer.address} of {balancer.name}"
            yield Range(_network(balancer.address), "machine", balancer.name, "", words)
    yield Range(_network(networks.pods), "pods", "", "", f"the pod CIDR {networks.pods}")
    yield Range(_network(networks.services), "services", "", "", f"the service CIDR {networks.services}")
    # A range of half of all addresses or more is everybody, and no place.
    for text in (text for text in networks.operators if _network(text).prefixlen > 1):
        yield Range(_network(text), "operators", "", "", f"the operators' range {text}")


def _network(text: str) -> Network:
    return ipaddress.ip_network(text)
