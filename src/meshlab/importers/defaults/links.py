"""Build the network links between sites and zones."""

from __future__ import annotations

from itertools import combinations

from meshlab.importers.defaults.filling import AS_THERE, NO_RATES, Missing, filled
from meshlab.importers.defaults.places import Places
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model.components import Link
from meshlab.model.topology import Topology


def links(stated: Stated, places: Places, like: Topology) -> list[Link]:
    """Link each pair of sites and of zones in a site. Data centres and single-zone sites get an internal link."""
    inter_zone = like.links[0]
    internal = next(link for link in like.links if link.a == link.b)
    wan = like.links[-1]
    sites = places.sites
    pairs: list[tuple[str, str, Link]] = []
    for site in sites:
        inside = places.within(site.name)
        pairs += [(a, b, inter_zone) for a, b in combinations(inside, 2)]
        if site.place == "datacentre" or len(inside) == 1:
            pairs.append((inside[0], inside[0], internal))
    pairs += [(a.name, b.name, wan) for a, b in combinations(sites, 2)]
    specified = {frozenset((part.get("a"), part.get("b"))): part for part in stated.of(Link)}
    return [_link(a, b, template, specified.get(frozenset((a, b)))) for a, b, template in pairs]


def _link(a: str, b: str, like: Link, said: Part | None) -> Link:
    median_ms = like.latency.quantile(0.5) * 1000
    missing = [
        Missing("latency", None, f"not specified; {median_ms:.3g} ms one way, {AS_THERE}"),
        Missing("bandwidth", None, f"the design gives no bandwidth, loss or MTU; {AS_THERE}"),
    ]
    part = Part(Link, f"{a}--{b}", said.said if said else {}, said.where if said else "")
    return filled(like, part, missing, (NO_RATES,), a=a, b=b)
