"""Restrict the outbound traffic of a test cluster."""

from __future__ import annotations

from dataclasses import replace

from meshlab.model import EgressRule, Firewall, Topology

NEEDED = (
    EgressRule("tcp", (443, 443), ("0.0.0.0/0",), "images"),
    EgressRule("udp", (51820, 51820), ("0.0.0.0/0",)),
    EgressRule("tcp", (2379, 2380), ("control-plane-firewall",)),
)


def kept_in(cluster: Topology, rules: tuple[EgressRule, ...] = NEEDED) -> Topology:
    (firewall,) = cluster.of(Firewall)
    return cluster.with_component(replace(firewall, egress=rules))
