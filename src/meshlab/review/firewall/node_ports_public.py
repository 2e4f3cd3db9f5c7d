"""What machines tell each other is no business of the internet."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import Firewall
from meshlab.model.topology import Topology
from meshlab.review.firewall.ingress import open_to_world, port_range
from meshlab.review.firewall.node_ports import VXLAN
from meshlab.review.interface import Finding, names

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",
    "https://kubernetes.io/docs/reference/access-authn-authz/kubelet-authn-authz/",
    "https://www.rfc-editor.org/rfc/rfc7348#section-7",
)
SERVICES = (
    ("the kubelet", "tcp", 10250),
    ("trustd", "tcp", 50001),
    *(("pod VXLAN", "udp", port) for port in sorted(set(VXLAN.values()))),
)


def look(topology: Topology) -> Iterator[Finding]:
    found: dict[str, dict[str, str]] = {}
    for name, protocol, port in SERVICES:
        for wall, rule in open_to_world(topology, port, protocol):
            found.setdefault(wall.name, {})[name] = (
                f"{protocol} {port_range(rule)} from {names(rule.sources)}"
            )
    for wall in (wall for wall in topology.of(Firewall) if wall.name in found):
        services = found[wall.name]
        yield Finding(
            "node-ports-public",
            "error" if "pod VXLAN" in services else "warning",
            (wall.name, *wall.machines),
            f"{wall.name} exposes {names(list(services))} to the internet",
            "The kubelet can run commands in any pod on its node, trustd signs certificates for anyone with the "
            "machine token, and VXLAN is unauthenticated, so outsiders can forge pod traffic.",
            f"firewalls {wall.name}: " + "; ".join(dict.fromkeys(services.values())),
            "Allow these ports only from cluster nodes; with KubeSpan, close them entirely.",
        )
