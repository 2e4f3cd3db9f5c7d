"""Review rules for the route from blockchain nodes to their peers on the internet."""

from collections.abc import Iterator

from meshlab.model.components import Component, Site, Workload
from meshlab.model.health.serving import BooleanConditions, workload_available
from meshlab.model.network.internet import get_internet_routes, list_chain_sites
from meshlab.model.resolved_design import resolve
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, join_names, report, report_info, review_rule


class _BrokenRoute(BooleanConditions):
    """A cluster in which every machine runs, and one component carries no traffic."""

    def __init__(self, topology: Topology, failed: str) -> None:
        self.topology = resolve(topology).upgraded.topology
        self._failed = failed

    def works(self, component: Component) -> bool:
        return component.name != self._failed

    def running(self, machine: str) -> bool:
        return True


def _depends_on(topology: Topology, chain: Workload, name: str) -> bool:
    if chain.name not in resolve(topology).topology:  # It starts later.
        return False
    before, after = (workload_available(_BrokenRoute(topology, failed), chain) for failed in ("", name))
    return before and not after


@review_rule("single-uplink", sources=["https://geth.ethereum.org/docs/fundamentals/peer-to-peer"])
def check_single_uplink(topology: Topology) -> Iterator[Finding]:
    """Flag blockchain nodes that one failure cuts off from the internet."""
    routes = get_internet_routes(topology)
    for site, chains in list_chain_sites(topology).items():
        fatal = [
            (part.name, chain)
            for hop in routes.hops[site]
            for part in hop
            for chain in chains
            if _depends_on(topology, topology.workload(chain), part.name)
        ]
        if not fatal:
            continue
        causes, affected = (list(dict.fromkeys(names)) for names in zip(*fatal, strict=True))
        gateway = routes.gateways[site]
        is_assumed = not (gateway or routes.stated_uplinks[site])
        if gateway:
            evidence = f"internet-via {gateway}"
        elif is_assumed:
            evidence = "no `uplinks`"
        elif len(routes.stated_uplinks[site]) == 1:
            evidence = "one entry in `uplinks`"
        else:
            evidence = "only one entry in `uplinks` is fast enough"
        assumption = f", assuming that it is the uplink of {site}" if is_assumed else ""
        yield report(
            "info" if is_assumed else "warning",
            (*causes, *affected),
            f"the loss of {' or '.join(causes)} cuts {join_names(affected)} off from the internet{assumption}",
            "A blockchain node without peers is stale for the whole outage, and then until it has caught up. "
            "A second replica behind the same uplink is stale too.",
            f"sites {site}: {evidence}",
            fix=f"Give {site} two `uplinks` from independent providers, each fast enough for all traffic"
            + (", and remove `internet-via`." if gateway else "."),
            lacks_input=is_assumed,
        )


@review_rule("peer-traffic-route", sources=["https://docs.siderolabs.com/talos/v1.13/networking/kubespan"])
def check_peer_traffic_route(topology: Topology) -> Iterator[Finding]:
    """Note that KubeSpan does not carry the traffic between blockchain nodes and their peers."""
    reason = (
        "KubeSpan routes only the addresses of cluster nodes, and optionally of pods. Traffic to the internet "
        "follows each machine's default route."
    )
    chain_sites = list_chain_sites(topology)
    for site in topology.get_components(Site):
        if not (chains := chain_sites.get(site.name)):
            continue
        if site.internet_via:
            yield report_info(
                (site.name, site.internet_via, *chains),
                f"KubeSpan alone does not send the peer traffic of {join_names(chains)} through {site.internet_via}",
                reason,
                f"sites {site.name}: internet-via {site.internet_via}",
                f"Set up a gateway with NAT in {site.internet_via}, and a default route to it; meshlab provisions "
                "neither. `cost` gives the egress bill, and `capacity` the bandwidth limit.",
            )
        elif topology.overlay and not site.is_cloud and len(topology.sites) > 1:
            yield report_info(
                (site.name, topology.overlay.name, *chains),
                f"the peer traffic of {join_names(chains)} leaves through the uplink of {site.name}, "
                "not through KubeSpan",
                reason,
                f"sites {site.name}: no `internet-via`",
                "No action needed unless it must leave through another site. That needs a gateway there; set "
                "`internet-via` to see the egress bill, the bandwidth limit and the added downtime.",
            )
