"""The ways between places, with the latency that a design states of them."""

from __future__ import annotations

from itertools import combinations

from meshlab.importers.defaults.filling import AS_THERE, NO_RATES, Missing, filled
from meshlab.importers.defaults.places import Places
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model.components import Link
from meshlab.model.topology import Topology


def links(stated: Stated, places: Places, like: Topology) -> list[Link]:
    """Gives a link for each pair of places that a machine may have to cross, and one within a place that is alone."""
    zones = like.links[0]
    within = next(link for link in like.links if link.a == link.b)
    wan = like.links[-1]
    sites = places.sites
    pairs: list[tuple[str, str, Link]] = []
    for site in sites:
        inside = places.within(site.name)
        pairs += [(a, b, zones) for a, b in combinations(inside, 2)]
        if site.place == "datacentre" or len(inside) == 1:
            pairs.append((inside[0], inside[0], within))
    pairs += [(a.name, b.name, wan) for a, b in combinations(sites, 2)]
    said = {frozenset((part.get("a"), part.get("b"))): part for part in stated.of(Link)}
    return [_link(a, b, template, said.get(frozenset((a, b)))) for a, b, template in pairs]


def _link(a: str, b: str, like: Link, said: Part | None) -> Link:
    median = like.latency.quantile(0.5) * 1000
    missing = [
        Missing("latency", None, f"not specified; {median:.3g} ms one way, {AS_THERE}"),
        Missing("bandwidth", None, f"the design gives no bandwidth, loss or MTU; {AS_THERE}"),
    ]
    part = Part(Link, f"{a}--{b}", said.said if said else {}, said.where if said else "")
    return filled(like, part, missing, (NO_RATES,), a=a, b=b)
