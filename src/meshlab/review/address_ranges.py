"""The IP address ranges that a design specifies, with their owners."""

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from meshlab.model.components import LoadBalancer
from meshlab.model.topology import Topology
from meshlab.review.interface import is_specified

IpNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network


@dataclass(frozen=True)
class AddressRange:
    """An IP range and its purpose. `owner` is a component name, or "" for a cluster-wide range."""

    network: IpNetwork
    kind: Literal["site", "zone", "machine", "pods", "services", "operators"]
    owner: str
    site: str
    description: str

    def overlaps(self, other: AddressRange) -> bool:
        return self.network.version == other.network.version and self.network.overlaps(other.network)


def iter_address_ranges(topology: Topology) -> Iterator[AddressRange]:
    """Yield the specified ranges. A machine's primary address is included only if its site and zone have no range."""
    networks = topology.networks
    locations_with_range = {site.name for site in topology.sites if site.network}
    locations_with_range |= {zone.name for zone in topology.zones if zone.subnet}
    for site in topology.sites:
        if site.network and is_specified(site, "network"):
            yield AddressRange(
                _parse_network(site.network), "site", site.name, site.name, f"{site.network} of {site.name}"
            )
    for zone in topology.zones:
        if zone.subnet and is_specified(zone, "subnet"):
            yield AddressRange(
                _parse_network(zone.subnet), "zone", zone.name, zone.site, f"{zone.subnet} of {zone.name}"
            )
    for machine in topology.machines:
        primary = (machine.address,) if not {machine.site, machine.zone} & locations_with_range else ()
        for address in filter(None, (*primary, *machine.other_addresses)):
            if is_specified(machine, "address"):
                description = f"{address} of {machine.name}"
                yield AddressRange(
                    _parse_network(address), "machine", machine.name, machine.site, description
                )
    for balancer in topology.get_components(LoadBalancer):
        if balancer.address:
            description = f"{balancer.address} of {balancer.name}"
            yield AddressRange(_parse_network(balancer.address), "machine", balancer.name, "", description)
    yield AddressRange(_parse_network(networks.pods), "pods", "", "", f"the pod CIDR {networks.pods}")
    yield AddressRange(
        _parse_network(networks.services), "services", "", "", f"the service CIDR {networks.services}"
    )
    # A /0 or /1 stands for the whole internet, not for a specific network.
    for cidr in (cidr for cidr in networks.operators if _parse_network(cidr).prefixlen > 1):
        yield AddressRange(_parse_network(cidr), "operators", "", "", f"the operators' range {cidr}")


def _parse_network(text: str) -> IpNetwork:
    return ipaddress.ip_network(text)
