"""Without an overlay the machines meet at their own ports, and a firewall must let them."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.firewall.ingress import walls_around
from meshlab.review.firewall.node_ports import closed, services
from meshlab.review.interface import Finding, names

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",
    "https://github.com/siderolabs/talos/issues/5234",
)


def look(topology: Topology) -> Iterator[Finding]:
    if topology.overlay is not None:
        return  # everything between machines travels in its one UDP port
    shut = {service: list(closed(topology, service)) for service in services(topology)}
    missing = {service: pairs for service, pairs in shut.items() if pairs}
    if not missing:
        return
    targets = {target.name: target for pairs in missing.values() for _, target in pairs}
    walls = dict.fromkeys(wall.name for target in targets.values() for wall in walls_around(topology, target))
    source, target = next(iter(missing.values()))[0]
    yield Finding(
        "node-ports-closed",
        "error",
        (*walls, *targets),
        f"{names(list(walls))} block node-to-node traffic to {names([s.words for s in missing])}, so {source.name} "
        f"cannot reach {target.name}"
        if len(walls) > 1
        else f"{names(list(walls))} blocks node-to-node traffic to {names([s.words for s in missing])}, so "
        f"{source.name} cannot reach {target.name}",
        "Nodes need 2380 for etcd peers, 50001 for certificates, 10250 for kubelets, and VXLAN for pod traffic. A "
        "blocked port looks like a failed node; if etcd's ports are blocked, the first etcd member waits forever.",
        "overlay: not set; "
        + "; ".join(f"{s.words}: {len(pairs)} node pairs blocked" for s, pairs in missing.items()),
        "Allow each port from the firewall's own machines, a site or the node CIDR; or use KubeSpan, "
        "which needs only UDP "
        "51820.",
    )
