"""Review rules for firewalls: exposed ports, and blocked ports that the cluster needs."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import Firewall
from meshlab.model.topology import Topology
from meshlab.review.ingress import (
    GUIDE,
    is_everybody,
    open_to_world,
    opens,
    port_range,
    unwalled,
    walls_around,
)
from meshlab.review.interface import Finding, names, review_rule
from meshlab.review.node_ports import VXLAN, closed, services

SERVICES = (
    ("the kubelet", "tcp", 10250),
    ("trustd", "tcp", 50001),
    *(("pod VXLAN", "udp", port) for port in sorted(set(VXLAN.values()))),
)


@review_rule("api-public", sources=["https://kubernetes.io/docs/concepts/security/security-checklist/"])
def check_api_public(topology: Topology) -> Iterator[Finding]:
    """The Kubernetes API on the open internet is what scanners look for first."""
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


@review_rule(
    "etcd-ports-public", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_etcd_ports_public(topology: Topology) -> Iterator[Finding]:
    """etcd holds every secret of the cluster."""
    found = {wall.name: (wall, rule) for port in (2379, 2380) for wall, rule in open_to_world(topology, port)}
    for wall, rule in found.values():
        yield Finding(
            "etcd-ports-public",
            "error",
            (wall.name, *wall.machines),
            f"{wall.name} opens the etcd ports to the internet",
            "etcd stores all cluster secrets; only API servers and other etcd members need access.",
            f"firewalls {wall.name}: tcp {port_range(rule)} from {names(rule.sources)}",
            "Allow the etcd ports (TCP 2379-2380) only from members of the same security group.",
        )


@review_rule(
    "no-worker-firewall", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_worker_firewall(topology: Topology) -> Iterator[Finding]:
    """A worker without rules shows its kubelet and node ports to its whole network."""
    open_ = tuple(m.name for m in topology.workers if not walls_around(topology, m))
    if open_:
        yield Finding(
            "no-worker-firewall",
            "warning",
            open_,
            f"no firewall is specified for {names(open_)}",
            "The Talos API (50000), the kubelet (10250), unauthenticated VXLAN (4789) and all NodePorts are open to "
            "the whole data centre network.",
            "no `firewalls` entry lists these machines",
            "Enable the Talos ingress firewall: NetworkDefaultActionConfig ingress: block, plus NetworkRuleConfig for "
            "UDP 51820 and blockchain peer ports. The kubespan and siderolink interfaces stay open.",
        )


@review_rule(
    "node-ports-closed",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",
        "https://github.com/siderolabs/talos/issues/5234",
    ],
)
def check_node_ports_closed(topology: Topology) -> Iterator[Finding]:
    """Without an overlay the machines meet at their own ports, and a firewall must let them."""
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


@review_rule(
    "node-ports-public",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",
        "https://kubernetes.io/docs/reference/access-authn-authz/kubelet-authn-authz/",
        "https://www.rfc-editor.org/rfc/rfc7348#section-7",
    ],
)
def check_node_ports_public(topology: Topology) -> Iterator[Finding]:
    """What machines tell each other is no business of the internet."""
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


@review_rule(
    "talos-api-public", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_talos_api_public(topology: Topology) -> Iterator[Finding]:
    """The Talos API can wipe a machine; mTLS is its only door."""
    for wall, rule in open_to_world(topology, 50000):
        yield Finding(
            "talos-api-public",
            "warning",
            (wall.name, *wall.machines),
            f"{wall.name} opens the Talos API (TCP 50000) to the internet",
            "The Talos API can reboot, reset and wipe nodes, and is unauthenticated in maintenance mode.",
            f"firewalls {wall.name}: tcp {port_range(rule)} from {names(rule.sources)}",
            "Allow TCP 50000 only from your administrators' CIDR, or close the port if all access goes through Omni.",
        )


@review_rule("wireguard-port-closed", sources=["https://docs.siderolabs.com/talos/v1.13/networking/kubespan"])
def check_wireguard_port_closed(topology: Topology) -> Iterator[Finding]:
    """Without UDP 51820 let in on one side of each pair, there is no mesh."""
    overlay = topology.overlay
    if overlay is None:
        return
    port = overlay.port
    why = (
        f"Unless the control plane allows UDP {port} (WireGuard), workers behind NAT cannot join or run pods."
    )
    unguarded = unwalled(topology)
    if unguarded:
        yield Finding(
            "wireguard-port-closed",
            "warning",
            (overlay.name, *unguarded),
            f"no inbound rules are specified for {names(unguarded)}, so UDP {port} may be closed",
            why,
            "no `firewalls` entry lists these machines; a new AWS security group denies all inbound traffic",
            f"Allow UDP {port} from all peer addresses. {GUIDE} incorrectly lists TCP.",
        )
    walls = {w.name: w for m in topology.control_plane for w in walls_around(topology, m)}
    for wall in walls.values():
        yield from _wireguard_at(topology, wall, port, why)


def _wireguard_at(topology: Topology, wall: Firewall, port: int, why: str) -> Iterator[Finding]:
    rules = [rule for rule in wall.rules if opens(rule, "udp", port)]
    mistaken = [rule for rule in wall.rules if opens(rule, "tcp", port) and rule.ports[0] == rule.ports[1]]
    sources = {source for rule in rules for source in rule.sources}
    inside = {topology.machine(name).site for name in wall.machines}
    hidden = [m.name for m in topology.machines if m.site not in inside and m.nat]
    name = (wall.name, *wall.machines)
    if not rules:
        yield Finding(
            "wireguard-port-closed",
            "error",
            name,
            f"{wall.name} blocks inbound UDP {port}"
            + (" (it allows TCP, but WireGuard uses UDP)" if mistaken else ""),
            why,
            f"firewalls {wall.name}: no udp rule for {port}"
            + (f"; tcp {port} is allowed" if mistaken else ""),
            f"Add the firewall rule {{protocol: udp, ports: {port}, sources: [0.0.0.0/0]}}.",
        )
    elif hidden and not any(is_everybody(source) for source in sources):
        yield Finding(
            "wireguard-port-closed",
            "warning",
            (*name, *hidden),
            f"{wall.name} allows UDP {port} only from {names(sorted(sources))}, but {names(hidden)} are behind NAT",
            f"{why} Their traffic arrives from the NAT's public address.",
            f"firewalls {wall.name}: udp {port}; machines {names(hidden)}: nat true",
            "Allow the NAT's public address if it is static, otherwise 0.0.0.0/0; WireGuard ignores unknown peers.",
        )
    else:
        yield Finding(
            "wireguard-port-closed",
            "info",
            name,
            f"checked: UDP {port} is open on {names(wall.machines)}",
            why,
            f"firewalls {wall.name}: udp {port} from {names(sorted(sources))}",
            f"No action needed. {GUIDE} opens {port} as TCP; copying that rule would block KubeSpan (UDP).",
        )
