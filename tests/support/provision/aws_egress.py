"""Restrict the outbound traffic of a test cluster."""

from __future__ import annotations

from dataclasses import replace

from meshlab.model import EgressRule, Firewall, Topology

REQUIRED_EGRESS = (
    EgressRule("tcp", (443, 443), ("0.0.0.0/0",), "images"),
    EgressRule("udp", (51820, 51820), ("0.0.0.0/0",)),
    EgressRule("tcp", (2379, 2380), ("control-plane-firewall",)),
)


def with_egress_rules(cluster: Topology, rules: tuple[EgressRule, ...] = REQUIRED_EGRESS) -> Topology:
    (firewall,) = cluster.get_components(Firewall)
    return cluster.with_component(replace(firewall, egress=rules))
