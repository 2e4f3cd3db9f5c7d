"""A machine that reaches itself through a load balancer that keeps its address gets no answer."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import LoadBalancer
from meshlab.model.review.interface import Finding, names
from meshlab.model.topology import Topology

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
        said = "is not said, and AWS keeps it where targets are instances" if unsaid else "true"
        yield Finding(
            "load-balancer-hairpin",
            "warning",
            (balancer.name, *balancer.targets),
            f"{names(balancer.targets)} {'may get' if unsaid else 'get'} no answer through {balancer.name} "
            "whenever it sends them to themselves",
            "The packet comes back with the machine's own address as its sender, and is dropped. Of three masters each "
            "fails at about every third try: joining, the first boot, a webhook by the endpoint. Workers in KubeSpan "
            "fail to join for the same reason: the answer takes another way than the question.",
            f"load-balancers {balancer.name}: keeps-client-address {said}, targets {names(balancer.targets)}",
            "Turn it off (AWS: preserve_client_ip.enabled=false on a target group by address) and say "
            "`keeps-client-address: false`; let machines use KubePrism, which asks no load balancer.",
        )
