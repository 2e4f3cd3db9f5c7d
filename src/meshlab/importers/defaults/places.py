"""Where things are: sites, their zones, and each machine's place and address."""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count

from meshlab.importers.defaults import ranges
from meshlab.importers.defaults.filling import NO_RATES, Missing, filled
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model.components import Component, Firewall, Machine, Networks, Site, Zone
from meshlab.model.topology import Topology

DATACENTRE = "dc-1"
_LETTERS = "abc"
_NO_RANGES = "the design gives no address ranges; {} is assumed"


@dataclass(frozen=True)
class Standing:
    """Where one machine is; `gaps` say what of it was assumed."""

    site: str
    zone: str = ""
    address: str = ""
    gaps: tuple[str, ...] = ()


@dataclass
class Places:
    """The sites and zones of a design, each machine's standing, and what was said and cannot be."""

    components: list[Component] = field(default_factory=list)
    machines: dict[str, Standing] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)

    @property
    def sites(self) -> list[Site]:
        """The sites, in the order of the design."""
        return [part for part in self.components if isinstance(part, Site)]

    def within(self, site: str) -> list[str]:
        """Gives what links are attached to in a site: its zones with machines, or itself."""
        used = {standing.zone for standing in self.machines.values() if standing.site == site}
        return sorted(used - {""}) or [site]


def places(stated: Stated, cluster: Networks, like: Topology) -> Places:
    """Gives where everything is, as said, and as assumed, apart from the cluster's ranges, where nothing is said."""
    return _Placing(stated, cluster, like).run()


class _Placing:
    def __init__(self, stated: Stated, cluster: Networks, like: Topology) -> None:
        self.stated = stated
        self.like = like
        self.machines = stated.of(Machine)
        self.found = Places()
        self.gaps: dict[str, list[str]] = {part.name: [] for part in self.machines}
        self.outside: set[str] = set()
        self.sites = self._sites()
        self.site_of_zone = {zone.name: str(zone.get("site")) for zone in stated.of(Zone)}
        self.site_of = {part.name: self._site_of(part) for part in self.machines}
        self.zone_of = {part.name: part.get("zone", "") for part in self.machines}
        self.taken_ranges = [
            cluster.pods,
            cluster.services,
            *(site.get("network", "") for site in self.sites.values()),
        ]
        self.addresses = self._addresses()

    def run(self) -> Places:
        counts: Counter[bool] = Counter()
        for site in self._in_order():
            cloud = site.get("place", "datacentre") != "datacentre"
            self._site(site, counts[cloud])
            counts[cloud] += 1
        return self.found

    def _sites(self) -> dict[str, Part]:
        sites = {part.name: part for part in self.stated.of(Site)}
        for part in self.machines:
            name = part.get("site", "")
            if name and name not in sites:
                sites[name] = Part(Site, name, where=part.where)
        return sites or {DATACENTRE: _nowhere(DATACENTRE)}

    def _in_order(self) -> list[Part]:
        """Clouds first, as the reference has them."""
        return sorted(self.sites.values(), key=lambda part: part.get("place", "datacentre") == "datacentre")

    def _site_of(self, part: Part) -> str:
        """The site that is said, else the one whose range has the address, else the only one or the first."""
        if part.get("site"):
            return str(part.get("site"))
        if part.get("zone") in self.site_of_zone:
            return self.site_of_zone[str(part.get("zone"))]
        address = part.get("address")
        for site in self.sites.values():
            if address and site.get("network") and _holds(site.get("network"), address):
                return site.name
        networks = [site.get("network") for name, site in self.sites.items() if name not in self.outside]
        if address and all(networks):
            return self._elsewhere()
        name = next(iter(self.sites))
        if len(self.sites) > 1:
            self.gaps[part.name].append(f"site: not specified; assuming {name}")
        return name

    def _elsewhere(self) -> str:
        """A data centre for machines whose address lies in no range of a site that is known."""
        if not self.outside:
            name = next(name for n in count(1) if (name := f"dc-{n}") not in self.sites)
            doubt = "site: not specified for machines outside the known subnets; assuming they share a site"
            self.sites[name] = Part(Site, name, doubts=(doubt,))
            self.outside.add(name)
        return next(iter(self.outside))

    def _addresses(self) -> dict[str, str]:
        """The addresses that are said and can be: each is one machine's."""
        owners: dict[str, str] = {}
        for part in self.machines:
            address = part.get("address", "")
            if address in owners:
                text = f"{part.where}: address {address} of {part.name}: already used by {owners[address]}"
                self.found.left_out.append(text)
            elif address:
                owners[address] = part.name
        return {name: address for address, name in owners.items()}

    def _site(self, site: Part, number: int) -> None:
        here = [part.name for part in self.machines if self.site_of[part.name] == site.name]
        place = site.get("place", "datacentre")
        zones = self._zones(site, here)
        network, network_gap = self._network(site, here, number)
        like = next(s for s in self.like.sites if (s.place == "datacentre") == (place == "datacentre"))
        rates = NO_RATES if place != "cloud" else f"{NO_RATES} (rates of an AWS region)"
        missing = [
            Missing("network", network, network_gap),
            Missing("place", place, "not specified; assuming a data centre"),
        ]
        firewall = (
            "firewall: the design gives no inbound rules (UDP 51820, TCP 6443, TCP 50000); none were added"
        )
        region = site.get("region", "")
        network = site.get("network", network)
        walled = {name for part in self.stated.of(Firewall) for name in part.get("machines", ())}
        gaps = (rates,) if here and walled.issuperset(here) else (rates, firewall)
        self.found.components.append(filled(like, site, missing, gaps, region=region, network=network))
        subnets = self._subnets(zones, network)
        for zone in zones:
            part = next((z for z in self.stated.of(Zone) if z.name == zone), Part(Zone, zone))
            subnet, gap = subnets[zone]
            known = {"site": site.name, "zone_id": part.get("zone_id", "")}
            self.found.components.append(
                filled(self.like.zones[0], part, [Missing("subnet", subnet, gap)], (NO_RATES,), **known)
            )
        self._stand(site, here, network, {zone: subnet for zone, (subnet, _) in subnets.items()})

    def _zones(self, site: Part, here: list[str]) -> list[str]:
        """The zones of a site; in AWS every machine is in one, and where any has one all have."""
        known = [part.name for part in self.stated.of(Zone) if part.get("site") == site.name]
        known += [self.zone_of[name] for name in here if self.zone_of[name]]
        region = site.get("region") or site.name
        if not known and site.get("place") != "aws-region":
            for name in here if site.get("provider") == "aws" else ():
                self.gaps[name].append("zone: not specified; the region is unknown too")
            return []
        choice = sorted(set(known)) if site.get("place") != "aws-region" else []
        for i, name in enumerate(here):
            if not self.zone_of[name]:
                zone = choice[i % len(choice)] if choice else f"{region}{_LETTERS[i % len(_LETTERS)]}"
                self.zone_of[name] = zone
                self.gaps[name].append(f"zone: not specified; assuming {zone}")
        return sorted({*known, *(self.zone_of[name] for name in here)})

    def _network(self, site: Part, here: list[str], number: int) -> tuple[str, str]:
        """A range for a site that the design gives none for: around its machines' addresses, else a free one."""
        if site.get("network"):
            return str(site.get("network")), ""
        known = [self.addresses[name] for name in here if name in self.addresses]
        subnets = [
            z.get("subnet") for z in self.stated.of(Zone) if z.get("site") == site.name and z.get("subnet")
        ]
        ends = [str(ipaddress.ip_network(text)[i]) for text in subnets for i in (0, -1)]
        own = (one for one in self.stated.ranges if known and all(_holds(one, address) for address in known))
        own_range = next(own, "")
        if own_range and ranges.apart(ipaddress.ip_network(own_range), self.taken_ranges):
            self.taken_ranges.append(own_range)
            return own_range, ""
        if known or ends:
            network = ranges.around((*known, *ends))
            if network is None or not ranges.apart(network, self.taken_ranges):
                return "", "the design gives no address range; no CIDR covers only this site's machines"
            text = str(network)
            why = f"the design gives no address ranges; {network} covers the listed addresses"
        else:
            first = 40 if site.get("place", "datacentre") == "datacentre" else 20
            numbers = (*range(first + number, first + 20), *range(100, 200))
            text = ranges.free((f"10.{n}.0.0/16" for n in numbers), self.taken_ranges)
            why = _NO_RANGES.format(text)
        self.taken_ranges.append(text)
        return text, why

    def _subnets(self, zones: list[str], network: str) -> dict[str, tuple[str, str]]:
        """A subnet for each zone: as said, else around its addresses, else one after another of the site's range."""
        said = {z.name: str(z.get("subnet")) for z in self.stated.of(Zone) if z.get("subnet")}
        used = [said[zone] for zone in zones if zone in said]
        found: dict[str, tuple[str, str]] = {}
        fresh = _parts_of(network) if network else iter(())
        for zone in zones:
            if zone in said:
                found[zone] = said[zone], ""
                continue
            known = [a for name, a in self.addresses.items() if self.zone_of[name] == zone]
            around = ranges.around(known) if known else None
            subnet = str(around) if around else "" if known else ranges.free(fresh, used)
            inside = not network or not subnet or _holds(network, subnet)
            if subnet and not (inside and ranges.apart(ipaddress.ip_network(subnet), used)):
                subnet = ""
            used.append(subnet)
            why = _NO_RANGES.format(subnet) if subnet else "not specified for this zone"
            found[zone] = subnet, why
        return found

    def _stand(self, site: Part, here: list[str], network: str, subnets: dict[str, str]) -> None:
        taken = set(self.addresses.values())
        fresh: dict[str, Iterator[str]] = {}
        for name in here:
            zone = self.zone_of[name]
            room = subnets.get(zone) or network
            address = self.addresses.get(name, "")
            if address and room and not _can_have(site, room, address):
                part = next(part for part in self.machines if part.name == name)
                self.found.left_out.append(
                    f"{part.where}: address {address} of {name}: not a usable host address in {room}"
                )
                address = ""
            if not address and room:
                address = next(fresh.setdefault(room, ranges.hosts(room, taken)), "")
                taken.add(address)
                gap = f"address: not specified; assuming {address}"
                self.gaps[name].append(gap)
            elif not address:
                self.gaps[name].append("address: not specified")
            self.found.machines[name] = Standing(site.name, zone, address, tuple(self.gaps[name]))


def _nowhere(name: str) -> Part:
    return Part(Site, name, doubts=("site: not specified; assuming all machines share a site",))


def _holds(network: str, part: str) -> bool:
    whole = ipaddress.ip_network(network)
    inner = ipaddress.ip_network(part)
    return whole.version == inner.version and inner.subnet_of(whole)  # type: ignore[arg-type]


def _can_have(site: Part, network: str, address: str) -> bool:
    """Whether a machine may have an address there: the ends of a range are nobody's, AWS keeps four."""
    if not _holds(network, address):
        return False
    whole = ipaddress.ip_network(network)
    number = int(ipaddress.ip_address(address)) - int(whole.network_address)
    first = 4 if site.get("place") == "aws-region" else 1
    return whole.num_addresses < 4 or first <= number < whole.num_addresses - 1


def _parts_of(network: str) -> Iterator[str]:
    """The subnets that a range is commonly cut into: /24 (/64), or quarters of a small one; the first is kept free."""
    whole = ipaddress.ip_network(network)
    own = 24 if whole.version == 4 else 64
    prefix = own if whole.prefixlen <= own - 2 else min(whole.prefixlen + 2, whole.max_prefixlen)
    parts = whole.subnets(new_prefix=prefix)
    if prefix == own:
        next(parts)
    return (str(part) for part in parts)
