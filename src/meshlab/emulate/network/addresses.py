"""The mapping between cluster addresses and the loopback addresses at which the emulator serves them.

A machine or pod keeps and publishes its private address (``10.a.b.c``, ``192.168.b.c``); its servers are bound to the
same address with 127 as the first octet. Clients dial through this mapping, so only endpoints differ from a real
cluster, and no packet goes to a host that really has the private address.
"""

import ipaddress
from collections.abc import Iterable

PRIVATE_RANGES = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10")
"""The ranges that can be emulated: private (RFC 1918) and shared (RFC 6598) address space."""
_NETWORKS = tuple(ipaddress.IPv4Network(cidr) for cidr in PRIVATE_RANGES)


def find_private_range(address: str) -> str | None:
    """Return the entry of `PRIVATE_RANGES` that contains an address or CIDR block, or None."""
    try:
        block = ipaddress.IPv4Network(address, strict=False)
    except ValueError:
        return None
    return next((str(network) for network in _NETWORKS if block.subnet_of(network)), None)


def loopback(address: str) -> str:
    """The loopback address (or CIDR block) at which a cluster address (or block) is served.

    Raises
    ------
    ValueError
        The address is not in one of `PRIVATE_RANGES`.

    Examples
    --------
    >>> loopback("10.20.1.11"), loopback("192.168.1.10")
    ('127.20.1.11', '127.168.1.10')
    """
    if find_private_range(address) is None:
        raise ValueError(f"{address} is not a cluster address ({', '.join(PRIVATE_RANGES)})")
    return "127." + address.partition(".")[2]


def cluster_address(address: str, known: Iterable[str] = ()) -> str:
    """The inverse of :func:`loopback`: one of the `known` cluster addresses, or else the address in 10.0.0.0/8.

    Raises
    ------
    ValueError
        The address is not an IPv4 address of 127.0.0.0/8.

    Examples
    --------
    >>> cluster_address("127.20.1.11"), cluster_address("127.20.1.11", ["172.20.1.11"])
    ('10.20.1.11', '172.20.1.11')
    """
    if not ipaddress.IPv4Address(address).is_loopback:
        raise ValueError(f"{address} is not a loopback address (127.0.0.0/8)")
    return next(
        (candidate for candidate in known if loopback(candidate) == address),
        "10." + address.partition(".")[2],
    )
