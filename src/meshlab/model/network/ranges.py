"""Set operations on address ranges, which are written as CIDRs of either IP version."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_network, summarize_address_range

ANYWHERE = "0.0.0.0/0"
EVERYONE = (ANYWHERE, "::/0")
_NOT_PUBLIC = (
    *(
        "0.0.0.0/8",
        "10.0.0.0/8",
        "100.64.0.0/10",
        "127.0.0.0/8",
        "172.16.0.0/12",
        "192.168.0.0/16",
        "224.0.0.0/3",
    ),
    *("::/3", "4000::/2", "8000::/1"),
)
_INTERNET_SIZES = {4: 2**28, 6: 2**121}
"""A sixteenth of IPv4, or of IPv6's global range 2000::/3. No list of known clients is that large."""
_ORGANIZATION_SIZES = {4: 2**16, 6: 2**96}


@lru_cache(maxsize=2**16)
def _parse(cidr: str) -> tuple[int, int, int]:
    """Return a range's IP version, its first address, and the address after its last."""
    network = ip_network(cidr, strict=False)
    first = int(network.network_address)
    return network.version, first, first + network.num_addresses


class AddressSet:
    """A union of ranges.

    Each IP version has a sorted list of the addresses at which the set alternately starts and ends. An address is in
    the set if an odd number of these bounds are at or below it.
    """

    def __init__(self, cidrs: Iterable[str]) -> None:
        self._bounds: dict[int, list[int]] = {4: [], 6: []}
        for cidr in sorted(cidrs, key=_parse):
            self.add(cidr)

    def add(self, cidr: str) -> None:
        version, start, end = _parse(cidr)
        bounds = self._bounds[version]
        left, right = bisect_left(bounds, start), bisect_right(bounds, end)
        bounds[left:right] = [bound for bound, index in ((start, left), (end, right)) if index % 2 == 0]

    def count(self, version: int) -> int:
        bounds = self._bounds[version]
        return sum(bounds[1::2]) - sum(bounds[::2])

    def list_missing(self, cidr: str) -> list[str]:
        """Return the parts of a range that are not in the set."""
        version, start, end = _parse(cidr)
        bounds = self._bounds[version]
        left, right = bisect_right(bounds, start), bisect_left(bounds, end)
        gaps = bounds[left:right]
        if left % 2 == 0:
            gaps.insert(0, start)
        if right % 2 == 0:
            gaps.append(end)
        address = IPv4Address if version == 4 else IPv6Address
        return [
            str(network)
            for first, after in zip(gaps[::2], gaps[1::2], strict=True)
            for network in summarize_address_range(address(first), address(after - 1))
        ]


def subtract_networks(networks: Iterable[str], removed: Iterable[str]) -> tuple[str, ...]:
    """Return the parts of some CIDRs that are in none of the `removed` ones."""
    return _subtract_networks(tuple(networks), tuple(removed))


@lru_cache(maxsize=1024)
def _subtract_networks(networks: tuple[str, ...], removed: tuple[str, ...]) -> tuple[str, ...]:
    holes = AddressSet(removed)
    return tuple(part for cidr in networks for part in holes.list_missing(cidr))


def intersect_networks(groups: Sequence[Sequence[str]]) -> tuple[str, ...]:
    """Return the ranges that are in every group of CIDRs; all addresses if there is no group."""
    common, *others = groups or [EVERYONE]
    for group in others:
        common = subtract_networks(common, subtract_networks(common, group))
    return tuple(common)


def select_internet(sources: Iterable[str]) -> set[str]:
    """Return the sources that together amount to the internet; none if they do not.

    Private ranges and names are never among them. A range that one organization may own, up to a /16 or an IPv6 /32,
    is among them only if such ranges alone amount to the internet.

    Examples
    --------
    >>> sorted(select_internet(["32.0.0.0/5", "64.0.0.0/5", "10.0.0.0/8", "198.51.100.0/24"]))
    ['32.0.0.0/5', '64.0.0.0/5']
    """
    not_public = AddressSet(_NOT_PUBLIC)
    public = {cidr: _parse(cidr) for cidr in sources if "/" in cidr and not_public.list_missing(cidr)}
    selected: set[str] = set()
    for version, size in _INTERNET_SIZES.items():
        sizes = {cidr: end - start for cidr, (own, start, end) in public.items() if own == version}
        narrow = {cidr for cidr in sizes if sizes[cidr] <= _ORGANIZATION_SIZES[version]}
        if _count_public(sizes, version) >= size:
            selected.update(sizes if _count_public(narrow, version) >= size else sizes.keys() - narrow)
    return selected


def _count_public(cidrs: Iterable[str], version: int) -> int:
    return AddressSet([*_NOT_PUBLIC, *cidrs]).count(version) - AddressSet(_NOT_PUBLIC).count(version)


@lru_cache(maxsize=1024)
def is_internet(*sources: str) -> bool:
    """Return whether the sources together admit a sixteenth or more of the addresses of the internet."""
    return bool(select_internet(sources))
