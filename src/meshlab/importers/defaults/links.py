"""Build the network links between sites and zones."""

from itertools import combinations

from meshlab.importers.defaults.components import FROM_REFERENCE, NO_RATES, FieldDefault, build_component
from meshlab.importers.defaults.places import SiteAssignments
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Link
from meshlab.model.topology import Topology


def build_links(partial_spec: PartialSpec, places: SiteAssignments, reference: Topology) -> list[Link]:
    """Link each pair of sites and of zones in a site. Data centres and single-zone sites get an internal link."""
    # The reference cluster lists a link between zones first, and the link between its sites last.
    inter_zone = reference.links[0]
    internal = next(link for link in reference.links if link.a == link.b)
    wan = reference.links[-1]
    sites = places.sites
    pairs: list[tuple[str, str, Link]] = []
    for site in sites:
        endpoints = places.link_endpoints(site.name)
        pairs += [(a, b, inter_zone) for a, b in combinations(endpoints, 2)]
        if site.place == "datacentre" or len(endpoints) == 1:
            pairs.append((endpoints[0], endpoints[0], internal))
    pairs += [(a.name, b.name, wan) for a, b in combinations(sites, 2)]
    specified_links = {
        frozenset((part.get("a"), part.get("b"))): part for part in partial_spec.find_all(Link)
    }
    return [_link(a, b, template, specified_links.get(frozenset((a, b)))) for a, b, template in pairs]


def _link(a: str, b: str, template: Link, specified_link: PartialComponent | None) -> Link:
    median_ms = template.latency.quantile(0.5) * 1000
    defaults = [
        FieldDefault("latency", None, f"not specified; {median_ms:.3g} ms one way, {FROM_REFERENCE}"),
        *(
            FieldDefault(key, None, f"not specified; {FROM_REFERENCE}")
            for key in ("bandwidth", "loss", "mtu")
        ),
    ]
    part = PartialComponent(Link, f"{a}--{b}", specified_link.fields if specified_link else {})
    return build_component(template, part, defaults, (NO_RATES,), a=a, b=b)
