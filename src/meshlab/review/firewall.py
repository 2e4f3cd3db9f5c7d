"""Review rules for firewalls: exposed ports, and blocked ports that the cluster needs."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import Firewall
from meshlab.model.dependencies.firewalls import VXLAN_PORTS, is_internet, opens_port
from meshlab.model.topology import Topology
from meshlab.review.ingress import (
    TALOS_AWS_GUIDE,
    find_firewalls,
    find_public_rules,
    find_unprotected_control_plane,
    format_port_range,
)
from meshlab.review.interface import Finding, join_names, review_rule
from meshlab.review.node_ports import find_blocked_pairs, iter_node_services

INTERNAL_SERVICES = (
    ("the kubelet", "tcp", 10250),
    ("trustd", "tcp", 50001),
    *(("pod VXLAN", "udp", port) for port in sorted(set(VXLAN_PORTS.values()))),
)


@review_rule("api-public", sources=["https://kubernetes.io/docs/concepts/security/security-checklist/"])
def check_api_public(topology: Topology) -> Iterator[Finding]:
    """Flag a Kubernetes API that is, or may be, open to the internet."""
    reason = (
        "Scanners find a public API server within minutes, and one authentication bug or leaked kubeconfig "
        "compromises it. Workers can connect through KubeSpan, and operators through Omni or a VPN."
    )
    public_rules = find_public_rules(topology, 6443)
    for firewall, rule in public_rules:
        yield Finding(
            "api-public",
            "error",
            (firewall.name, *firewall.machines),
            f"{firewall.name} opens the Kubernetes API (TCP 6443) to the internet",
            reason,
            f"firewalls {firewall.name}: tcp {format_port_range(rule)} from {join_names(rule.sources)}",
            "Allow TCP 6443 only from the security group itself and your administrators' CIDR.",
        )
    unprotected = find_unprotected_control_plane(topology)
    if unprotected:
        yield Finding(
            "api-public",
            "warning",
            unprotected,
            f"no inbound rules are specified for {join_names(unprotected)}, so TCP 6443 may be public",
            reason,
            "no `firewalls` entry lists these machines",
            f"Add the rules to `firewalls`. {TALOS_AWS_GUIDE} opens 6443 to the internet; do not copy that rule.",
            lacks_input=True,
        )
    elif topology.control_plane and not public_rules:
        rules = [
            f"{firewall.name}: tcp {format_port_range(rule)} from {join_names(rule.sources)}"
            for firewall in topology.get_components(Firewall)
            for rule in firewall.rules
            if opens_port(rule, "tcp", 6443)
        ]
        yield Finding(
            "api-public",
            "info",
            tuple(
                dict.fromkeys(
                    firewall.name for m in topology.control_plane for firewall in find_firewalls(topology, m)
                )
            ),
            "checked: the Kubernetes API (TCP 6443) is open only to known ranges",
            reason,
            "firewalls " + ("; ".join(rules) or "allow no traffic on tcp 6443"),
            f"No action needed. {TALOS_AWS_GUIDE} opens 6443 to 0.0.0.0/0: do not copy that rule or add a "
            "public load balancer, as either would expose the Kubernetes API to the internet.",
        )


@review_rule(
    "etcd-ports-public", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_etcd_ports_public(topology: Topology) -> Iterator[Finding]:
    """Flag etcd ports open to the internet."""
    public_rules = {
        firewall.name: (firewall, rule)
        for port in (2379, 2380)
        for firewall, rule in find_public_rules(topology, port)
    }
    for firewall, rule in public_rules.values():
        yield Finding(
            "etcd-ports-public",
            "error",
            (firewall.name, *firewall.machines),
            f"{firewall.name} opens the etcd ports to the internet",
            "etcd stores all cluster secrets; only API servers and other etcd members need access.",
            f"firewalls {firewall.name}: tcp {format_port_range(rule)} from {join_names(rule.sources)}",
            "Allow the etcd ports (TCP 2379-2380) only from members of the same security group.",
        )


@review_rule(
    "no-worker-firewall", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_worker_firewall(topology: Topology) -> Iterator[Finding]:
    """Flag workers without a firewall, which expose the kubelet and NodePorts to their whole network."""
    unprotected_workers = tuple(m.name for m in topology.workers if not find_firewalls(topology, m))
    if unprotected_workers:
        has_chain_nodes = any(not workload.group for workload in topology.workloads)
        ports = ["UDP 51820"] if topology.overlay else ["the ports that nodes use to reach each other"]
        ports.append("blockchain peer ports" if has_chain_nodes else "those of your exposed Services")
        yield Finding(
            "no-worker-firewall",
            "warning",
            unprotected_workers,
            f"no firewall is specified for {join_names(unprotected_workers)}",
            "The Talos API (50000), the kubelet (10250), unauthenticated VXLAN (4789) and all NodePorts are open to "
            "the whole data centre network.",
            "no `firewalls` entry lists these machines",
            "Enable the Talos ingress firewall: NetworkDefaultActionConfig ingress: block, plus NetworkRuleConfig for "
            f"{join_names(ports)}. The kubespan and siderolink interfaces stay open.",
            lacks_input=True,
        )


@review_rule(
    "node-ports-closed",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",
        "https://github.com/siderolabs/talos/issues/5234",
    ],
)
def check_node_ports_closed(topology: Topology) -> Iterator[Finding]:
    """Flag firewalls that block node-to-node ports in a cluster without an overlay."""
    if topology.overlay is not None:
        return  # All node-to-node traffic uses the overlay's single UDP port.
    if not topology.get_components(Firewall):
        return
    pairs_by_service = {
        service: list(find_blocked_pairs(topology, service)) for service in iter_node_services(topology)
    }
    blocked_pairs = {service: pairs for service, pairs in pairs_by_service.items() if pairs}
    if not blocked_pairs:
        return
    targets = {target.name: target for pairs in blocked_pairs.values() for _, target in pairs}
    firewalls = dict.fromkeys(
        firewall.name for target in targets.values() for firewall in find_firewalls(topology, target)
    )
    source, target = next(iter(blocked_pairs.values()))[0]
    yield Finding(
        "node-ports-closed",
        "error",
        (*firewalls, *targets),
        f"{join_names(list(firewalls))} block node-to-node traffic to "
        f"{join_names([s.description for s in blocked_pairs])}, so {source.name} "
        f"cannot reach {target.name}"
        if len(firewalls) > 1
        else f"{join_names(list(firewalls))} blocks node-to-node traffic "
        f"to {join_names([s.description for s in blocked_pairs])}, so "
        f"{source.name} cannot reach {target.name}",
        "Nodes need 2380 for etcd peers, 50001 for certificates, 10250 for kubelets, and VXLAN for pod traffic. A "
        "blocked port looks like a failed node; if etcd's ports are blocked, the first etcd member waits forever.",
        "overlay: not set; "
        + "; ".join(
            f"{s.description}: {len(pairs)} node pairs blocked" for s, pairs in blocked_pairs.items()
        ),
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
    """Flag kubelet, trustd and VXLAN ports open to the internet."""
    exposed_by_firewall: dict[str, dict[str, str]] = {}
    for name, protocol, port in INTERNAL_SERVICES:
        for firewall, rule in find_public_rules(topology, port, protocol):
            exposed_by_firewall.setdefault(firewall.name, {})[name] = (
                f"{protocol} {format_port_range(rule)} from {join_names(rule.sources)}"
            )
    for firewall in (
        firewall for firewall in topology.get_components(Firewall) if firewall.name in exposed_by_firewall
    ):
        exposed_services = exposed_by_firewall[firewall.name]
        yield Finding(
            "node-ports-public",
            "error" if "pod VXLAN" in exposed_services else "warning",
            (firewall.name, *firewall.machines),
            f"{firewall.name} exposes {join_names(list(exposed_services))} to the internet",
            "The kubelet can run commands in any pod on its node, trustd signs certificates for anyone with the "
            "machine token, and VXLAN is unauthenticated, so outsiders can forge pod traffic.",
            f"firewalls {firewall.name}: " + "; ".join(dict.fromkeys(exposed_services.values())),
            "Allow these ports only from cluster nodes; with KubeSpan, close them entirely.",
        )


@review_rule(
    "talos-api-public", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_talos_api_public(topology: Topology) -> Iterator[Finding]:
    """Flag a Talos API open to the internet. It can wipe a node and is protected only by mTLS."""
    for firewall, rule in find_public_rules(topology, 50000):
        yield Finding(
            "talos-api-public",
            "warning",
            (firewall.name, *firewall.machines),
            f"{firewall.name} opens the Talos API (TCP 50000) to the internet",
            "The Talos API can reboot, reset and wipe nodes, and is unauthenticated in maintenance mode.",
            f"firewalls {firewall.name}: tcp {format_port_range(rule)} from {join_names(rule.sources)}",
            "Allow TCP 50000 only from your administrators' CIDR, or close the port if all access goes through Omni.",
        )


@review_rule("wireguard-port-closed", sources=["https://docs.siderolabs.com/talos/v1.13/networking/kubespan"])
def check_wireguard_port_closed(topology: Topology) -> Iterator[Finding]:
    """Check that the control plane accepts WireGuard traffic. KubeSpan needs one open side per pair of peers."""
    overlay = topology.overlay
    if overlay is None:
        return
    port = overlay.port
    reason = (
        f"Unless the control plane allows UDP {port} (WireGuard), workers behind NAT cannot join or run pods."
    )
    unprotected = find_unprotected_control_plane(topology)
    if unprotected:
        yield Finding(
            "wireguard-port-closed",
            "warning",
            (overlay.name, *unprotected),
            f"no inbound rules are specified for {join_names(unprotected)}, so UDP {port} may be closed",
            reason,
            "no `firewalls` entry lists these machines; a new AWS security group denies all inbound traffic",
            f"Allow UDP {port} from all peer addresses. {TALOS_AWS_GUIDE} incorrectly lists TCP.",
            lacks_input=True,
        )
    firewalls = {
        firewall.name: firewall
        for machine in topology.control_plane
        for firewall in find_firewalls(topology, machine)
    }
    for firewall in firewalls.values():
        yield from _check_wireguard_ingress(topology, firewall, port, reason)


def _check_wireguard_ingress(
    topology: Topology, firewall: Firewall, port: int, reason: str
) -> Iterator[Finding]:
    rules = [rule for rule in firewall.rules if opens_port(rule, "udp", port)]
    tcp_rules = [
        rule for rule in firewall.rules if opens_port(rule, "tcp", port) and rule.ports[0] == rule.ports[1]
    ]
    sources = {source for rule in rules for source in rule.sources}
    local_sites = {topology.machine(name).site for name in firewall.machines}
    behind_nat = [m.name for m in topology.machines if m.site not in local_sites and m.nat]
    name = (firewall.name, *firewall.machines)
    if not rules:
        yield Finding(
            "wireguard-port-closed",
            "error",
            name,
            f"{firewall.name} blocks inbound UDP {port}"
            + (" (it allows TCP, but WireGuard uses UDP)" if tcp_rules else ""),
            reason,
            f"firewalls {firewall.name}: no udp rule for {port}"
            + (f"; tcp {port} is allowed" if tcp_rules else ""),
            f"Add the firewall rule {{protocol: udp, ports: {port}, sources: [0.0.0.0/0]}}.",
        )
    elif behind_nat and not any(is_internet(source) for source in sources):
        yield Finding(
            "wireguard-port-closed",
            "warning",
            (*name, *behind_nat),
            f"{firewall.name} allows UDP {port} only from {join_names(sorted(sources))}, "
            f"but {join_names(behind_nat)} are behind NAT",
            f"{reason} Their traffic arrives from the NAT's public address.",
            f"firewalls {firewall.name}: udp {port}; machines {join_names(behind_nat)}: nat true",
            "Allow the NAT's public address if it is static, otherwise 0.0.0.0/0; WireGuard ignores unknown peers.",
        )
    else:
        yield Finding(
            "wireguard-port-closed",
            "info",
            name,
            f"checked: UDP {port} is open on {join_names(firewall.machines)}",
            reason,
            f"firewalls {firewall.name}: udp {port} from {join_names(sorted(sources))}",
            f"No action needed. {TALOS_AWS_GUIDE} opens {port} as TCP; copying that rule would block KubeSpan (UDP).",
        )
