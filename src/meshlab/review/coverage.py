"""Review rules for the parts of a cluster that the review cannot cover."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import LoadBalancer
from meshlab.model.scope import scope_of
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, review_rule

_FEW = 3


@review_rule("not-judged", sources=["https://aws.amazon.com/elasticloadbalancing/sla/"])
def check_unreviewed_components(topology: Topology) -> Iterator[Finding]:
    """What a design has beside the model is said, so that silence about it is not taken for praise."""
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


@review_rule(
    "import-incomplete",
    sources=[
        "https://kubernetes.io/docs/reference/kubectl/generated/kubectl_cluster-info/kubectl_cluster-info_dump/"
    ],
)
def check_import_incomplete(topology: Topology) -> Iterator[Finding]:
    """The absence of findings proves nothing about the parts of a cluster that were not read."""
    scope = scope_of(topology)
    if scope.missing:
        yield Finding(
            "import-incomplete",
            "warning",
            tuple(site.name for site in topology.sites),
            f"the import is incomplete: it covers only {scope.summary}",
            "Results that the missing part could change are unknown.",
            "; ".join(scope.missing),
            "Read the whole cluster with `meshlab init --from-cluster`. If the spec is complete, delete the "
            "`workloads`, `nodes` and `node-states` entries from its `gaps`.",
        )
