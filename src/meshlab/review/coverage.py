"""Review rules for the parts of a cluster that the review cannot cover."""

from collections.abc import Iterator

from meshlab.model.components import LoadBalancer
from meshlab.model.resolved_design import resolve
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, join_names, report_info, report_warning, review_rule

_MAX_LISTED_ITEMS = 3


@review_rule("not-judged", sources=["https://aws.amazon.com/elasticloadbalancing/sla/"])
def check_unreviewed_components(topology: Topology) -> Iterator[Finding]:
    """List what is not modelled, so that the absence of findings is not mistaken for approval."""
    applications = [w.name for w in topology.applications if not (w.cores or w.memory)]
    balancers = [b.name for b in topology.get_components(LoadBalancer) if b.reliability is None]
    notes = []
    if not topology.control_plane:
        notes.append("the design has no control plane, so etcd and the API were not reviewed")
    if applications:
        notes.append(f"{join_names(applications)}: no CPU or memory request, so resource use is not counted")
    if balancers:
        notes.append(f"{join_names(balancers)}: assumed to never fail, as `fails` (failure rate) is not set")
    if topology.left_out:
        notes.append(f"items left out of the import: {len(topology.left_out)}")
    if notes:
        yield report_info(
            (*applications, *balancers) or tuple(site.name for site in topology.sites),
            "; ".join(notes),
            "Availability, simulations and advice exclude failures of components that are not modelled.",
            "; ".join(topology.left_out[:_MAX_LISTED_ITEMS]) + _describe_remainder(topology)
            or "applications, load-balancers",
            "Set `fails` and `repair` on load balancers, and check `left-out` for missing dependencies.",
            lacks_input=True,
        )


def _describe_remainder(topology: Topology) -> str:
    remaining = len(topology.left_out) - _MAX_LISTED_ITEMS
    return f"; and {remaining} more (see `left-out` in the spec)" if remaining > 0 else ""


@review_rule(
    "import-incomplete",
    sources=[
        "https://kubernetes.io/docs/reference/kubectl/generated/kubectl_cluster-info/kubectl_cluster-info_dump/"
    ],
)
def check_import_incomplete(topology: Topology) -> Iterator[Finding]:
    """Warn that the review does not cover the parts of a cluster that were not imported."""
    scope = resolve(topology).coverage
    if scope.missing:
        yield report_warning(
            tuple(site.name for site in topology.sites),
            f"the import is incomplete: it covers only {scope.summary}",
            "Results that the missing part could change are unknown.",
            "; ".join(scope.missing),
            "Read the whole cluster with `meshlab init --from-cluster`. If the spec is complete, delete the "
            "`workloads`, `nodes` and `node-states` entries from its `gaps`.",
        )
