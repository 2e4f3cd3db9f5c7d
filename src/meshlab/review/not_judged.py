"""What a design has beside the model is said, so that silence about it is not taken for praise."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import LoadBalancer
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names

SOURCES = ("https://aws.amazon.com/elasticloadbalancing/sla/",)

_FEW = 3


def look(topology: Topology) -> Iterator[Finding]:
    applications = [w.name for w in topology.applications if not (w.cores or w.memory)]
    balancers = [b.name for b in topology.of(LoadBalancer) if b.reliability is None]
    said = [
        ""
        if topology.control_plane
        else "the design has no control plane, so etcd and the API were not reviewed",
        f"{names(applications)}: no CPU or memory request, so resource use is not counted"
        if applications
        else "",
        f"{names(balancers)}: assumed to never fail, as `fails` (failure rate) is not set"
        if balancers
        else "",
        f"items left out of the import: {len(topology.left_out)}" if topology.left_out else "",
    ]
    if any(said):
        yield Finding(
            "not-judged",
            "info",
            (*applications, *balancers) or tuple(site.name for site in topology.sites),
            "; ".join(filter(None, said)),
            "Availability, simulations and advice exclude failures of components that are not modelled.",
            "; ".join(topology.left_out[:_FEW]) + _more(topology) or "applications, load-balancers",
            "Set `fails` and `repair` on load balancers, and check `left-out` for missing dependencies.",
        )


def _more(topology: Topology) -> str:
    more = len(topology.left_out) - _FEW
    return f"; and {more} more (see `left-out` in the spec)" if more > 0 else ""
