"""A machine that reaches itself through a load balancer that keeps its address gets no answer."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import LoadBalancer
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names

SOURCES = (
    "https://docs.aws.amazon.com/elasticloadbalancing/latest/network/load-balancer-troubleshooting.html",
    "https://github.com/kubernetes/cloud-provider-aws/issues/1160",
    "https://github.com/NVIDIA/holodeck/issues/760",
)


def look(topology: Topology) -> Iterator[Finding]:
    for balancer in topology.of(LoadBalancer):
        # An NLB keeps the address unless it is told not to, or has its targets by address.
        unsaid = balancer.keeps_client_address is None and balancer.technology == "aws-nlb"
        keeps = balancer.keeps_client_address or unsaid
        if not keeps or not balancer.targets or balancer.technology in ("vip", "dns"):
            continue
        said = "is not set (AWS enables it for instance targets)" if unsaid else "true"
        yield Finding(
            "load-balancer-hairpin",
            "warning",
            (balancer.name, *balancer.targets),
            f"{names(balancer.targets)} {'may get' if unsaid else 'get'} no response when {balancer.name} routes "
            "their requests back to themselves (hairpinning)",
            "With client IP preservation, a node drops the packet because it comes from its own address. With three "
            "control-plane nodes, about one request in three fails, affecting joins, first boots and webhooks. "
            "KubeSpan workers also fail to join, because replies take a different route.",
            f"load-balancers {balancer.name}: keeps-client-address {said}, targets {names(balancer.targets)}",
            "Disable client IP preservation (AWS: preserve_client_ip.enabled=false on an IP target group) and set "
            "`keeps-client-address: false`. Use KubePrism on nodes to bypass the load balancer.",
        )
