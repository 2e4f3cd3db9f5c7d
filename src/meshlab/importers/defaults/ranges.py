"""Address ranges that a design leaves open: wide enough for the addresses it names, apart from all others."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_OWN = {4: 24, 6: 64}
_WIDEST = {4: 16, 6: 48}
_FIRST = 11
"""Machines that have no address yet get one from here on: a router and AWS keep what is before."""


def around(addresses: Iterable[str]) -> Network | None:
    """Gives the smallest range (a /24 or wider) that holds these addresses; None where they are far apart."""
    known: list[Address] = [ipaddress.ip_address(text) for text in addresses]
    if not known or len({address.version for address in known}) > 1:
        return None
    version = known[0].version
    for prefix in range(_OWN[version], _WIDEST[version] - 1, -1):
        network = ipaddress.ip_network(f"{known[0]}/{prefix}", strict=False)
        if all(address in network for address in known):
            return network
    return None


def apart(network: Network, others: Iterable[str]) -> bool:
    """Whether a range overlaps none of the others."""
    return not any(
        other.version == network.version and other.overlaps(network)
        for other in (ipaddress.ip_network(text) for text in others if text)
    )


def free(candidates: Iterable[str], others: Iterable[str]) -> str:
    """Gives the first candidate that overlaps none of the others; nothing where all do."""
    taken = tuple(others)
    return next((text for text in candidates if apart(ipaddress.ip_network(text), taken)), "")


def hosts(network: str, taken: set[str]) -> Iterator[str]:
    """Gives the addresses of a range that a machine may have, one after another, without those taken."""
    whole = ipaddress.ip_network(network)
    for number in range(_FIRST, whole.num_addresses - 1):
        address = str(whole[number])
        if address not in taken:
            yield address
