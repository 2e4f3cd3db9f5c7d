"""The IP address ranges that a design specifies, with their owners."""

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
    """An IP range and its purpose. `owner` is a component name, or "" for a cluster-wide range."""

    network: Network
    kind: Literal["site", "zone", "machine", "pods", "services", "operators"]
    owner: str
    site: str
    words: str

    def overlaps(self, other: Range) -> bool:
        return self.network.version == other.network.version and self.network.overlaps(other.network)


def ranges(topology: Topology) -> Iterator[Range]:
    """Yield the specified ranges. A machine's primary address is included only if its site and zone have no range."""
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
        primary = (machine.address,) if not {machine.site, machine.zone} & covered else ()
        for address in filter(None, (*primary, *machine.other_addresses)):
            if stated(machine, "address"):
                description = f"{address} of {machine.name}"
                yield Range(_network(address), "machine", machine.name, machine.site, description)
    for balancer in topology.of(LoadBalancer):
        if balancer.address:
            description = f"{balancer.address} of {balancer.name}"
            yield Range(_network(balancer.address), "machine", balancer.name, "", description)
    yield Range(_network(networks.pods), "pods", "", "", f"the pod CIDR {networks.pods}")
    yield Range(_network(networks.services), "services", "", "", f"the service CIDR {networks.services}")
    # A /0 or /1 stands for the whole internet, not for a specific network.
    for cidr in (cidr for cidr in networks.operators if _network(cidr).prefixlen > 1):
        yield Range(_network(cidr), "operators", "", "", f"the operators' range {cidr}")


def _network(text: str) -> Network:
    return ipaddress.ip_network(text)
