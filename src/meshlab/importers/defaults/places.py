"""Build the sites and zones of an imported design, and assign each machine a location and an address.

Each value that has to be assumed is recorded as a gap, a "field: reason" note on its component.
"""

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from meshlab.importers.defaults import ranges
from meshlab.importers.defaults.components import NO_RATES, FieldDefault, build_component
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Component, Firewall, Machine, Networks, Site, Zone
from meshlab.model.topology import Topology

DATACENTRE = "dc-1"
_ZONE_LETTERS = "abc"
_ASSUMED_RANGE_GAP = "the design gives no address ranges; {} is assumed"


class MachineLocation(NamedTuple):
    """A machine's site, zone and address, with a gap for each assumed value."""

    site: str
    zone: str = ""
    address: str = ""
    gaps: tuple[str, ...] = ()


@dataclass
class SiteAssignments:
    """The sites, zones and machine locations of a design, and the rejected addresses."""

    components: list[Component] = field(default_factory=list)
    machines: dict[str, MachineLocation] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)

    @property
    def sites(self) -> list[Site]:
        """The sites, in the order of the design."""
        return [partial for partial in self.components if isinstance(partial, Site)]

    def link_endpoints(self, site: str) -> list[str]:
        """Return a site's zones that have machines, or the site itself."""
        used = {location.zone for location in self.machines.values() if location.site == site}
        return sorted(used - {""}) or [site]


def assign_sites(partial_spec: PartialSpec, cluster: Networks, reference: Topology) -> SiteAssignments:
    """Place all machines. Assumed CIDRs avoid the pod and service ranges."""
    return _SiteAssigner(partial_spec, cluster, reference).run()


class _SiteAssigner:
    def __init__(self, partial_spec: PartialSpec, cluster: Networks, reference: Topology) -> None:
        self.partial_spec = partial_spec
        self.reference = reference
        self.machines = partial_spec.find_all(Machine)
        self.layout = SiteAssignments()
        self.gaps: dict[str, list[str]] = {partial.name: [] for partial in self.machines}
        self.fallback_sites: set[str] = set()
        self.sites = self._sites()
        self.zones = {zone.name: zone for zone in partial_spec.find_all(Zone)}
        self.site_of = {partial.name: self._site_of(partial) for partial in self.machines}
        self.zone_of = {partial.name: partial.get("zone", "") for partial in self.machines}
        self.taken_ranges = [
            cluster.pods,
            cluster.services,
            *(site.get("network", "") for site in self.sites.values()),
        ]
        self.addresses = self._addresses()

    def run(self) -> SiteAssignments:
        # Cloud sites come first, as in the reference cluster.
        clouds = [site for site in self.sites.values() if site.get("place", "datacentre") != "datacentre"]
        datacentres = [site for site in self.sites.values() if site not in clouds]
        for index, site in (*enumerate(clouds), *enumerate(datacentres)):
            self._add_site(site, index)
        return self.layout

    def _sites(self) -> dict[str, PartialComponent]:
        sites = {partial.name: partial for partial in self.partial_spec.find_all(Site)}
        for partial in self.machines:
            name = partial.get("site", "")
            if name and name not in sites:
                sites[name] = PartialComponent(Site, name, location=partial.location)
        gap = "site: not specified; assuming all machines share a site"
        return sites or {DATACENTRE: PartialComponent(Site, DATACENTRE, gaps=(gap,))}

    def _site_of(self, partial: PartialComponent) -> str:
        """Choose a machine's site by its site field, zone or address, falling back to the first site."""
        if partial.get("site"):
            return str(partial.get("site"))
        if zone := self.zones.get(partial.get("zone")):
            return str(zone.get("site"))
        address = partial.get("address")
        for site in self.sites.values():
            if address and site.get("network") and _contains(site.get("network"), address):
                return site.name
        networks = [
            site.get("network") for name, site in self.sites.items() if name not in self.fallback_sites
        ]
        if address and all(networks):
            return self._fallback_site()
        name = next(iter(self.sites))
        if len(self.sites) > 1:
            self.gaps[partial.name].append(f"site: not specified; assuming {name}")
        return name

    def _fallback_site(self) -> str:
        """Return the data centre for machines whose address is outside every known site."""
        if not self.fallback_sites:
            name = next(name for n in count(1) if (name := f"dc-{n}") not in self.sites)
            gap = "site: not specified for machines outside the known subnets; assuming they share a site"
            self.sites[name] = PartialComponent(Site, name, gaps=(gap,))
            self.fallback_sites.add(name)
        return next(iter(self.fallback_sites))

    def _addresses(self) -> dict[str, str]:
        """Return the specified addresses by machine name, rejecting duplicates."""
        owners: dict[str, str] = {}
        for partial in self.machines:
            address = partial.get("address", "")
            if address in owners:
                text = f"{partial.location}: address {address} of {partial.name}: already used by {owners[address]}"
                self.layout.left_out.append(text)
            elif address:
                owners[address] = partial.name
        return {name: address for address, name in owners.items()}

    def _add_site(self, site: PartialComponent, site_index: int) -> None:
        machine_names = [partial.name for partial in self.machines if self.site_of[partial.name] == site.name]
        place = site.get("place", "datacentre")
        zones = self._assign_zones(site, machine_names)
        network, network_gap = self._choose_network(site, machine_names, site_index)
        reference = next(
            s for s in self.reference.sites if (s.place == "datacentre") == (place == "datacentre")
        )
        rates_gap = NO_RATES if place != "cloud" else f"{NO_RATES} (rates of an AWS region)"
        defaults = [
            FieldDefault("network", network, network_gap),
            FieldDefault("place", place, "not specified; assuming a data centre"),
        ]
        firewall_gap = (
            "firewall: the design gives no inbound rules (UDP 51820, TCP 6443, TCP 50000); none were added"
        )
        region = site.get("region", "")
        network = site.get("network", network)
        firewalled = {
            name for partial in self.partial_spec.find_all(Firewall) for name in partial.get("machines", ())
        }
        has_firewall = machine_names and firewalled.issuperset(machine_names)
        gaps = (rates_gap,) if has_firewall else (rates_gap, firewall_gap)
        self.layout.components.append(
            build_component(reference, site, defaults, gaps, region=region, network=network)
        )
        subnets = self._choose_subnets(zones, network)
        for zone, subnet in subnets.items():
            partial = self.zones.get(zone) or PartialComponent(Zone, zone)
            gap = _ASSUMED_RANGE_GAP.format(subnet) if subnet else "not specified for this zone"
            defaults = [FieldDefault("subnet", subnet, gap)]
            known = {"site": site.name, "zone_id": partial.get("zone_id", "")}
            self.layout.components.append(
                build_component(self.reference.zones[0], partial, defaults, (NO_RATES,), **known)
            )
        self._assign_addresses(site, machine_names, network, subnets)

    def _assign_zones(self, site: PartialComponent, machine_names: list[str]) -> list[str]:
        """Return a site's zones. Every machine gets one if the site is in AWS or has any zone."""
        known_zones = [name for name, zone in self.zones.items() if zone.get("site") == site.name]
        known_zones += [self.zone_of[name] for name in machine_names if self.zone_of[name]]
        region = site.get("region") or site.name
        if not known_zones and site.get("place") != "aws-region":
            for name in machine_names if site.get("provider") == "aws" else ():
                self.gaps[name].append("zone: not specified; the region is unknown too")
            return []
        candidates = sorted(set(known_zones))
        if site.get("place") == "aws-region":
            candidates = [f"{region}{letter}" for letter in _ZONE_LETTERS]
        for i, name in enumerate(machine_names):
            if not self.zone_of[name]:
                zone = self.zone_of[name] = candidates[i % len(candidates)]
                self.gaps[name].append(f"zone: not specified; assuming {zone}")
        return sorted({*known_zones, *(self.zone_of[name] for name in machine_names)})

    def _choose_network(
        self, site: PartialComponent, machine_names: list[str], site_index: int
    ) -> tuple[str, str]:
        """Return a site's CIDR and its gap. An unspecified CIDR covers the machines' addresses, or is a free one."""
        if site.get("network"):
            return str(site.get("network")), ""
        known_addresses = [self.addresses[name] for name in machine_names if name in self.addresses]
        subnets = [zone.get("subnet") for zone in self.zones.values() if zone.get("site") == site.name]
        subnet_bounds = [str(ipaddress.ip_network(text)[i]) for text in subnets if text for i in (0, -1)]
        interface_ranges = (
            cidr
            for cidr in self.partial_spec.ranges
            if known_addresses and all(_contains(cidr, address) for address in known_addresses)
        )
        interface_range = next(interface_ranges, "")
        if interface_range and ranges.is_disjoint(ipaddress.ip_network(interface_range), self.taken_ranges):
            self.taken_ranges.append(interface_range)
            return interface_range, ""
        if known_addresses or subnet_bounds:
            network = ranges.find_covering_network((*known_addresses, *subnet_bounds))
            if network is None or not ranges.is_disjoint(network, self.taken_ranges):
                return "", "the design gives no address range; no CIDR covers only this site's machines"
            text = str(network)
            reason = f"the design gives no address ranges; {network} covers the listed addresses"
        else:
            # Cloud sites start at 10.20.0.0/16 and data centres at 10.40.0.0/16. Both overflow to 10.100.0.0/16.
            base_octet = 40 if site.get("place", "datacentre") == "datacentre" else 20
            octets = (*range(base_octet + site_index, base_octet + 20), *range(100, 200))
            text = ranges.first_free_range((f"10.{n}.0.0/16" for n in octets), self.taken_ranges)
            reason = _ASSUMED_RANGE_GAP.format(text)
        self.taken_ranges.append(text)
        return text, reason

    def _choose_subnets(self, zones: list[str], network: str) -> dict[str, str]:
        """Return each zone's subnet: as specified, covering its addresses, or the next free subnet."""
        specified = {name: str(zone.get("subnet")) for name, zone in self.zones.items() if zone.get("subnet")}
        used_subnets = [specified[zone] for zone in zones if zone in specified]
        subnets = {}
        candidate_subnets = _split_network(network) if network else iter(())
        for zone in zones:
            if zone in specified:
                subnets[zone] = specified[zone]
                continue
            zone_addresses = [a for name, a in self.addresses.items() if self.zone_of[name] == zone]
            covering = ranges.find_covering_network(zone_addresses) if zone_addresses else None
            if covering:
                subnet = str(covering)
            else:
                subnet = "" if zone_addresses else ranges.first_free_range(candidate_subnets, used_subnets)
            is_in_network = not network or not subnet or _contains(network, subnet)
            if subnet and not (
                is_in_network and ranges.is_disjoint(ipaddress.ip_network(subnet), used_subnets)
            ):
                subnet = ""
            used_subnets.append(subnet)
            subnets[zone] = subnet
        return subnets

    def _assign_addresses(
        self, site: PartialComponent, machine_names: list[str], network: str, subnets: dict[str, str]
    ) -> None:
        used_addresses = set(self.addresses.values())
        free_addresses: dict[str, Iterator[str]] = {}
        for name in machine_names:
            zone = self.zone_of[name]
            cidr = subnets.get(zone) or network
            address = self.addresses.get(name, "")
            if address and cidr and not _is_usable_address(site, cidr, address):
                partial = next(partial for partial in self.machines if partial.name == name)
                self.layout.left_out.append(
                    f"{partial.location}: address {address} of {name}: not a usable host address in {cidr}"
                )
                address = ""
            if not address and cidr:
                address = next(
                    free_addresses.setdefault(cidr, ranges.iter_free_addresses(cidr, used_addresses)), ""
                )
                used_addresses.add(address)
                gap = f"address: not specified; assuming {address}"
                self.gaps[name].append(gap)
            elif not address:
                self.gaps[name].append("address: not specified")
            self.layout.machines[name] = MachineLocation(site.name, zone, address, tuple(self.gaps[name]))


def _contains(network: str, address_or_cidr: str) -> bool:
    outer = ipaddress.ip_network(network)
    inner = ipaddress.ip_network(address_or_cidr)
    return outer.version == inner.version and inner.subnet_of(outer)  # type: ignore[arg-type]


def _is_usable_address(site: PartialComponent, network: str, address: str) -> bool:
    """Return whether a host may use an address. The first and last are reserved, and in AWS the first four."""
    if not _contains(network, address):
        return False
    outer = ipaddress.ip_network(network)
    offset = int(ipaddress.ip_address(address)) - int(outer.network_address)
    reserved_count = 4 if site.get("place") == "aws-region" else 1
    return outer.num_addresses < 4 or reserved_count <= offset < outer.num_addresses - 1


def _split_network(network: str) -> Iterator[str]:
    """Split a range into /24 (/64) subnets, skipping the first. A small range is split into quarters."""
    outer = ipaddress.ip_network(network)
    usual_prefix = 24 if outer.version == 4 else 64
    prefix = (
        usual_prefix if outer.prefixlen <= usual_prefix - 2 else min(outer.prefixlen + 2, outer.max_prefixlen)
    )
    subnets = outer.subnets(new_prefix=prefix)
    if prefix == usual_prefix:
        next(subnets)
    return (str(subnet) for subnet in subnets)
