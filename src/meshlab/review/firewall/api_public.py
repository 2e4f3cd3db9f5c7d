"""The Kubernetes API on the open internet is what scanners look for first."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import Firewall
from meshlab.model.topology import Topology
from meshlab.review.firewall.ingress import (
    GUIDE,
    open_to_world,
    opens,
    port_range,
    unwalled,
    walls_around,
)
from meshlab.review.interface import Finding, names

SOURCES = ("https://kubernetes.io/docs/concepts/security/security-checklist/",)


def look(topology: Topology) -> Iterator[Finding]:
    why = (
        "Scanners find a public API server within minutes, and one authentication bug or leaked kubeconfig "
        "compromises it. Workers can connect through KubeSpan, and operators through Omni or a VPN."
    )
    public = open_to_world(topology, 6443)
    for wall, rule in public:
        yield Finding(
            "api-public",
            "error",
            (wall.name, *wall.machines),
            f"{wall.name} opens the Kubernetes API (TCP 6443) to the internet",
            why,
            f"firewalls {wall.name}: tcp {port_range(rule)} from {names(rule.sources)}",
            "Allow TCP 6443 only from the security group itself and your administrators' CIDR.",
        )
    unguarded = unwalled(topology)
    if unguarded:
        yield Finding(
            "api-public",
            "warning",
            unguarded,
            f"no inbound rules are specified for {names(unguarded)}, so TCP 6443 may be public",
            why,
            "no `firewalls` entry lists these machines",
            f"Add the rules to `firewalls`. {GUIDE} opens 6443 to the internet; do not copy that rule.",
        )
    elif topology.control_plane and not public:
        rules = [
            f"{wall.name}: tcp {port_range(rule)} from {names(rule.sources)}"
            for wall in topology.of(Firewall)
            for rule in wall.rules
            if opens(rule, "tcp", 6443)
        ]
        yield Finding(
            "api-public",
            "info",
            tuple(dict.fromkeys(w.name for m in topology.control_plane for w in walls_around(topology, m))),
            "checked: the Kubernetes API (TCP 6443) is open only to known ranges",
            why,
            "firewalls " + ("; ".join(rules) or "allow no traffic on tcp 6443"),
            f"No action needed. {GUIDE} opens 6443 to 0.0.0.0/0: do not copy that rule or add a "
            "public load balancer, as either would expose the Kubernetes API to the internet.",
        )
