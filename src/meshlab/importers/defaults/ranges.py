"""Choose CIDR ranges and host addresses that a design does not specify."""

import ipaddress
from collections.abc import Iterable, Iterator

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_NARROWEST_PREFIX = {4: 24, 6: 64}
_WIDEST_PREFIX = {4: 16, 6: 48}
_FIRST_HOST_OFFSET = 11
"""Lower addresses are left for routers and AWS."""


def find_covering_network(addresses: Iterable[str]) -> Network | None:
    """Return the smallest range from /24 to /16 (IPv6: /64 to /48) that contains the addresses, or None."""
    ip_addresses: list[Address] = [ipaddress.ip_address(text) for text in addresses]
    if not ip_addresses or len({address.version for address in ip_addresses}) > 1:
        return None
    version = ip_addresses[0].version
    for prefix in range(_NARROWEST_PREFIX[version], _WIDEST_PREFIX[version] - 1, -1):
        network = ipaddress.ip_network(f"{ip_addresses[0]}/{prefix}", strict=False)
        if all(address in network for address in ip_addresses):
            return network
    return None


def is_disjoint(network: Network, others: Iterable[str]) -> bool:
    """Whether a range overlaps none of the others."""
    return not any(
        other.version == network.version and other.overlaps(network)
        for other in (ipaddress.ip_network(text) for text in others if text)
    )


def first_free_range(candidates: Iterable[str], others: Iterable[str]) -> str:
    """Return the first candidate that overlaps none of the others, or an empty string."""
    taken = tuple(others)
    return next((text for text in candidates if is_disjoint(ipaddress.ip_network(text), taken)), "")


def iter_free_addresses(network: str, taken: set[str]) -> Iterator[str]:
    """Yield the unused host addresses of a range."""
    subnet = ipaddress.ip_network(network)
    for number in range(_FIRST_HOST_OFFSET, subnet.num_addresses - 1):
        address = str(subnet[number])
        if address not in taken:
            yield address
