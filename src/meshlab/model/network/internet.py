"""How each site reaches the internet.

Any one of a site's uplinks suffices. A data centre that states none has exactly one, which fails with one of its
links. A hosted site or a cloud that states none is connected while it is up. With `internet_via`, traffic first crosses
to another site. A `routed` link is a private route; any other link between sites is a tunnel over the internet.
Chain nodes also need an uplink that is fast enough; see `meshlab.model.health.shortages`.
"""

import math
from collections.abc import Collection, Iterator, Sequence

from meshlab.model.components import Link, Machine, Site, Uplink, Zone, is_specified
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology

Hop = tuple[Uplink | Link | Site, ...]
"""One stage of a route. It works while any of its components does."""


class InternetRoutes:
    """The uplinks and routes of one topology. Every attribute is keyed by site name.

    Attributes
    ----------
    stated_uplinks
        The site's `uplinks`.
    uplinks
        Those, or the one link that is assumed to be the uplink.
    assumed_links
        The links that cross an assumed uplink, starting with the one that stands for it.
    gateways
        The site's `internet_via`; empty if it reaches the internet directly.
    hops
        The stages from the site to the internet, all of which must work.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [uplink.name for uplink in get_internet_routes(reference()).uplinks["dc-1"]]
    ['us-east-1--dc-1']
    """

    def __init__(self, topology: Topology) -> None:
        sites = {site.name: site for site in topology.sites}
        self._link_sites = {link: find_link_sites(topology, link) for link in topology.links}
        clouds = {name for name, site in sites.items() if site.is_cloud}
        stated = topology.get_components(Uplink)
        self.stated_uplinks = {name: tuple(u for u in stated if u.site == name) for name in sites}
        self.assumed_links = {name: self._list_assumed_links(site, clouds) for name, site in sites.items()}
        self.uplinks: dict[str, tuple[Uplink | Link, ...]] = {
            name: self.stated_uplinks[name] or self.assumed_links[name][:1] for name in sites
        }
        self._transit_hops = self._find_transit_hops(clouds)
        self.gateways = {name: site.internet_via for name, site in sites.items()}
        self.hops: dict[str, tuple[Hop, ...]] = {}
        for name, site in sites.items():
            hops = self._iter_hops(name, gateway=sites.get(site.internet_via))
            self.hops[name] = tuple(dict.fromkeys(hop for hop in hops if hop))

    def _find_transit_hops(self, clouds: set[str]) -> dict[str, tuple[Hop, ...]]:
        """Return, by the name of each tunnel between sites, the uplinks that carry it."""
        transit_hops: dict[str, tuple[Hop, ...]] = {}
        for link, ends in self._link_sites.items():
            if len(ends) > 1 and not link.routed:
                uplinks_by_end = (self.stated_uplinks.get(site) for site in sorted(ends))
                transit_hops[link.name] = tuple(uplinks for uplinks in uplinks_by_end if uplinks)
        for uplink, *others in filter(None, self.assumed_links.values()):
            # The tunnels to further clouds leave through the same uplink.
            for link in others:
                far_sites = self._link_sites[link] - self._link_sites[uplink]
                if not link.routed and far_sites & clouds:
                    hop = (uplink,)
                    transit_hops[link.name] += (hop,)
        return transit_hops

    def _list_assumed_links(self, site: Site, clouds: set[str]) -> tuple[Link, ...]:
        """Return the links that cross a site's assumed uplink.

        Links to a cloud come first, in the spec's order, so that a further link never changes the uplink.
        """
        if site.is_cloud or site.place == "hosted" or self.stated_uplinks[site.name]:
            return ()
        links = [link for link, ends in self._link_sites.items() if site.name in ends and len(ends) > 1]
        links.sort(key=lambda link: clouds.isdisjoint(self._link_sites[link]))
        tunnels = [link for link in links if not link.routed]
        return tuple(tunnels or links)

    def _iter_hops(self, site: str, gateway: Site | None) -> Iterator[Hop]:
        if gateway is None:
            yield self.uplinks[site]
            return
        links = tuple(link for link, ends in self._link_sites.items() if ends == {site, gateway.name})
        private_links = tuple(link for link in links if link.routed)
        has_tunnel = private_links != links
        if (
            self.stated_uplinks[site] and has_tunnel
        ):  # A tunnel needs an uplink, but a private route does not.
            yield (*self.stated_uplinks[site], *private_links)
        yield links
        yield (gateway,)
        yield self.uplinks[gateway.name]

    def list_transit_hops(self, link: Link | None) -> tuple[Hop, ...]:
        """Return the uplinks, other than itself, through which a link crosses the internet."""
        return self._transit_hops.get(link.name, ()) if link else ()

    def compute_bandwidth(self, site: str) -> float:
        """Return the bits per second of a site's narrowest hop, or 0 if unknown. A hop uses its fastest component."""
        stated, _ = self.compute_bandwidth_range(site)
        return stated

    def compute_bandwidth_range(self, site: str, failures: int = 0) -> tuple[float, float]:
        """Return the stated and the highest possible bits per second of a site's route.

        Each hop loses its `failures` fastest components, but keeps at least one.
        """
        stated, possible = [], []
        for hop in self.hops[site]:
            rates = [getattr(part, "bandwidth", 0.0) for part in hop]
            rank = min(failures, len(hop) - 1)
            if any(rates):
                stated.append(sorted(rates, reverse=True)[rank])
                possible.append(sorted((rate or math.inf for rate in rates), reverse=True)[rank])
        return min(stated, default=0.0), min(possible, default=math.inf)

    def is_assumed(self, site: str) -> bool:
        """Return whether a site's uplink, or a bandwidth on its route, is an assumption."""
        exit_site = self.gateways[site] or site
        if self.uplinks[exit_site] != self.stated_uplinks[exit_site]:
            return True
        return not all(is_specified(part, "bandwidth") for hop in self.hops[site] for part in hop)


get_internet_routes = cache_per_topology(InternetRoutes)


def find_link_sites(topology: Topology, link: Link) -> set[str]:
    """Return the sites at the ends of a link: one for a link within a site."""
    ends = (topology[name] for name in (link.a, link.b) if name in topology)
    return {end.site if isinstance(end, Machine | Zone) else end.name for end in ends}


def cuts_off_gateway(topology: Topology, machine: str, sides: Sequence[Sequence[str]]) -> bool:
    """Return whether a partition separates a machine from the whole site that carries its internet traffic."""
    gateway = get_internet_routes(topology).gateways[topology.machine(machine).site]
    if not gateway:
        return False
    own_sides = 0
    separated: set[str] = set()
    for places in sides:
        members = {*places, *(m.name for place in places for m in topology.machines_in(place))}
        if machine in members:
            own_sides += 1
        else:
            separated |= members
    gateway_members = [m.name for m in topology.machines_in(gateway)] or [gateway]
    return own_sides > 0 and separated.issuperset(gateway_members)


def expand_uplink_name(topology: Topology, name: str) -> list[str]:
    """Return all uplinks of a site for ``SITE-uplink``, unless a component has that name. Other names are kept."""
    if name in topology or not name.endswith("-uplink"):
        return [name]
    routes, site = get_internet_routes(topology), name.removesuffix("-uplink")
    uplinks = routes.stated_uplinks.get(site) or routes.assumed_links.get(site, ())
    return [uplink.name for uplink in uplinks] or [name]


def list_chain_sites(topology: Topology) -> dict[str, list[str]]:
    """Return the blockchain workloads of each site that has any."""
    sites: dict[str, list[str]] = {}
    for workload in topology.workloads:
        machines = workload.machines[: workload.replicas] if workload.is_blockchain else ()
        for site in dict.fromkeys(topology.machine(name).site for name in machines):
            sites.setdefault(site, []).append(workload.name)
    return sites


def list_uplink_assumptions(topology: Topology, failed: Collection[str] | None = None) -> list[str]:
    """Return what is assumed about the internet connection of each site that has blockchain nodes.

    With `failed`, only the sites whose route includes one of these components are covered.
    """
    routes = get_internet_routes(topology)
    chain_sites = list_chain_sites(topology)
    notes = []
    for site in topology.sites:
        if site.name not in chain_sites:
            continue
        local_link = topology.link_between(site.name, site.name)
        if failed and local_link and local_link.name in failed:
            notes.append(
                f"{local_link.name} carries only traffic within {site.name}. For a switch that also carries its "
                "internet traffic, add a group with `technology: switch`."
            )
        route = {part.name for hop in routes.hops[site.name] for part in hop}
        if failed is not None and route.isdisjoint(failed):
            continue
        if site.internet_via:
            notes.append(
                f"{site.name} reaches the internet through {site.internet_via}; "
                "the gateway there is assumed to fail only with that site."
            )
        elif site.place == "hosted" and not routes.stated_uplinks[site.name]:
            notes.append(
                f"{site.name} states no `uplinks`, so its `fails` must include its provider's network."
            )
        elif not site.is_cloud and not routes.stated_uplinks[site.name]:
            uplinks = routes.uplinks[site.name]
            assumption = f"to be {uplinks[0].name}" if uplinks else "never to fail"
            notes.append(f"{site.name} states no `uplinks`, so its internet uplink is assumed {assumption}.")
    return notes
