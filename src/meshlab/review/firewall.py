"""Review rules for firewalls: exposed ports, and blocked ports that the cluster needs."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial

from meshlab.model.components import Firewall, FirewallRule, Machine, Workload
from meshlab.model.dependencies.firewalls import VXLAN_PORTS, opens_port
from meshlab.model.firewall.effective import EffectiveFirewalls
from meshlab.model.firewall.rules import find_firewalls, format_port_range, list_api_ports
from meshlab.model.network.ranges import is_internet, select_internet
from meshlab.model.network.reachability import find_closed_port, find_pairs, has_private_route, lacks_route
from meshlab.model.topology import Topology
from meshlab.review.edits import Edit, add_component
from meshlab.review.ingress import (
    TALOS_AWS_GUIDE,
    Opening,
    find_openings,
    find_patched_openings,
    find_stated_openings,
    find_unprotected_control_plane,
)
from meshlab.review.interface import (
    Finding,
    join_names,
    report_error,
    report_info,
    report_warning,
    review_rule,
)
from meshlab.review.node_ports import find_blocked_pairs, iter_node_services

INTERNAL_SERVICES = (
    ("the kubelet", "tcp", 10250),
    ("trustd", "tcp", 50001),
    *(("pod VXLAN", "udp", port) for port in sorted(set(VXLAN_PORTS.values()))),
)


def _knows_operators(topology: Topology) -> bool:
    """Return whether the spec says how administrators connect."""
    return bool(topology.networks.operators or topology.orchestrator)


def _list_node_sources(topology: Topology, opening: Opening) -> tuple[str, ...]:
    """Return the sources that nodes call from: the firewall's own machines, and without a mesh every site."""
    sites = () if topology.overlay else dict.fromkeys(machine.site for machine in topology.machines)
    return (opening.subject, *sites)


def _restrict_to_operators(topology: Topology, opening: Opening) -> Edit | None:
    if not _knows_operators(topology):
        return None
    return opening.restrict_to(*_list_node_sources(topology, opening), *topology.networks.operators)


@review_rule("api-public", sources=["https://kubernetes.io/docs/concepts/security/security-checklist/"])
def check_api_public(topology: Topology) -> Iterator[Finding]:
    """Flag a Kubernetes API that is, or may be, open to the internet."""
    reason = (
        "Scanners find a public API server within minutes, and one authentication bug or leaked kubeconfig "
        "compromises it. Workers can connect through KubeSpan, and operators through Omni or a VPN."
    )
    openings = find_openings(topology, [("tcp", 6443)], topology.control_plane)
    for opening in openings:
        yield opening.report(
            "error",
            "opens the Kubernetes API (TCP 6443)",
            reason,
            "Allow TCP 6443 only from the security group itself and your administrators' CIDR.",
            _restrict_to_operators(topology, opening),
        )
    unprotected = find_unprotected_control_plane(topology)
    if unprotected:
        yield report_warning(
            unprotected,
            f"no inbound rules are specified for {join_names(unprotected)}, so TCP 6443 may be public",
            reason,
            "no `firewalls` entry lists these machines",
            f"Add the rules to `firewalls`. {TALOS_AWS_GUIDE} opens 6443 to the internet; do not copy that rule.",
            lacks_input=True,
        )
    elif topology.control_plane and not openings and not _find_unknown(topology, topology.control_plane):
        rules = [
            f"{firewall.name}: tcp {format_port_range(rule)} from {join_names(rule.sources)}"
            for firewall in topology.get_components(Firewall)
            for rule in firewall.rules
            if opens_port(rule, "tcp", 6443)
        ]
        firewalls = [
            firewall.name for m in topology.control_plane for firewall in find_firewalls(topology, m)
        ]
        yield report_info(
            tuple(dict.fromkeys(firewalls)),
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
    for opening in find_openings(topology, [("tcp", 2379), ("tcp", 2380)], topology.control_plane):
        yield opening.report(
            "error",
            "opens the etcd ports",
            "etcd stores all cluster secrets; only API servers and other etcd members need access.",
            "Allow the etcd ports (TCP 2379-2380) only from members of the same security group.",
            opening.restrict_to(*_list_node_sources(topology, opening)),
        )


@review_rule(
    "no-worker-firewall", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_worker_firewall(topology: Topology) -> Iterator[Finding]:
    """Flag workers without a firewall, which expose the kubelet and NodePorts to their whole network."""
    unprotected_workers = tuple(m.name for m in topology.workers if not find_firewalls(topology, m))
    if unprotected_workers:
        ports = ["UDP 51820"] if topology.overlay else ["the ports that nodes use to reach each other"]
        ports.append("those of your exposed Services")
        yield report_warning(
            unprotected_workers,
            f"no firewall is specified for {join_names(unprotected_workers)}",
            "The Talos API (50000), the kubelet (10250), unauthenticated VXLAN (4789) and all NodePorts are open to "
            "the whole data centre network.",
            "no `firewalls` entry lists these machines",
            f"List them in `firewalls`, with rules for {join_names(ports)}. A bring-up generates the Talos ingress "
            "firewall from it, and adds the rules for `networks.operators` and the workloads' peers.",
            lacks_input=True,
            edit=_build_worker_firewall(topology, unprotected_workers),
        )


def _build_worker_firewall(topology: Topology, workers: tuple[str, ...]) -> Edit | None:
    """Return the edit that adds a firewall, unless it could shut out administrators or an application's users."""
    if topology.overlay is None or topology.applications or not _knows_operators(topology):
        return None
    rules = (_build_wireguard_rule(topology.overlay.port),)
    return add_component(Firewall(name="worker-firewall", machines=workers, rules=rules))


def _build_wireguard_rule(port: int) -> FirewallRule:
    return FirewallRule("udp", (port, port), ("0.0.0.0/0",), "KubeSpan")


@review_rule(
    "node-ports-closed",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",
        "https://github.com/siderolabs/talos/issues/5234",
    ],
)
def check_node_ports_closed(topology: Topology) -> Iterator[Finding]:
    """Flag firewalls that block node-to-node ports in a cluster without an overlay."""
    # With an overlay, all node-to-node traffic uses its single UDP port.
    if topology.overlay is not None or not topology.get_components(Firewall):
        return
    pairs_by_service = {
        service: list(find_blocked_pairs(topology, service)) for service in iter_node_services(topology)
    }
    blocked_pairs = {service: pairs for service, pairs in pairs_by_service.items() if pairs}
    if not blocked_pairs:
        return
    targets = {target.name: target for pairs in blocked_pairs.values() for _, target in pairs}
    sources = {source.name for pairs in blocked_pairs.values() for source, _ in pairs}
    firewalls = [
        firewall.name
        for firewall in topology.get_components(Firewall)
        if targets.keys() & firewall.machines or (firewall.egress and sources.intersection(firewall.machines))
    ]
    source, target = next(iter(blocked_pairs.values()))[0]
    counts = (f"{s.description}: {len(pairs)} node pairs blocked" for s, pairs in blocked_pairs.items())
    yield report_error(
        (*firewalls, *targets),
        f"{join_names(firewalls)} {'block' if len(firewalls) > 1 else 'blocks'} node-to-node traffic to "
        f"{join_names([s.description for s in blocked_pairs])}, so {source.name} cannot reach {target.name}",
        "Nodes need 2380 for etcd peers, 50001 for certificates, 10250 for kubelets, and VXLAN for pod traffic. A "
        "blocked port looks like a failed node; if etcd's ports are blocked, the first etcd member waits forever.",
        f"overlay: not set; {'; '.join(counts)}",
        "Allow each port from the firewall's own machines, a site or the node CIDR; or use KubeSpan, "
        "which needs only UDP 51820.",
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
    names = {(protocol, port): name for name, protocol, port in INTERNAL_SERVICES}
    for opening in find_openings(topology, list(names), topology.machines):
        exposed_services = list(dict.fromkeys(names[port] for port in opening.ports))
        yield opening.report(
            "error" if "pod VXLAN" in exposed_services else "warning",
            f"exposes {join_names(exposed_services)}",
            "The kubelet can run commands in any pod on its node, trustd signs certificates for anyone with the "
            "machine token, and VXLAN is unauthenticated, so outsiders can forge pod traffic.",
            "Allow these ports only from cluster nodes; with KubeSpan, close them entirely.",
            opening.restrict_to(*_list_node_sources(topology, opening)),
        )


@review_rule(
    "talos-api-public", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_talos_api_public(topology: Topology) -> Iterator[Finding]:
    """Flag a Talos API open to the internet. It can wipe a node and is protected only by mTLS."""
    for opening in find_openings(topology, [("tcp", 50000)], topology.machines):
        yield opening.report(
            "warning",
            "opens the Talos API (TCP 50000)",
            "The Talos API can reboot, reset and wipe nodes, and is unauthenticated in maintenance mode.",
            "Allow TCP 50000 only from your administrators' CIDR, or close the port if all access goes through Omni.",
            _restrict_to_operators(topology, opening),
        )


@review_rule("chain-api-public", sources=["https://geth.ethereum.org/docs/fundamentals/security"])
def check_chain_api_public(topology: Topology) -> Iterator[Finding]:
    """Flag a chain whose APIs are open to the internet through `expose`, `firewalls` or a patch."""
    reason = (
        "They have no authentication, TLS or rate limit. A few expensive queries can make a replica fall "
        "behind its chain, and then leave the Service."
    )
    firewalls = EffectiveFirewalls(topology)
    for workload in (item for item in topology.workloads if item.is_blockchain):
        if workload.expose and (ranges := select_internet(workload.expose.sources)):
            yield report_warning(
                (workload.name,),
                f"the APIs of {workload.name} are exposed to the internet",
                reason,
                f"workloads {workload.name}: `expose` from {join_names(sorted(ranges))}",
                "Set `expose.sources` to the ranges of your applications, or of a proxy that authenticates them.",
            )
            continue
        for opening in _find_chain_openings(topology, firewalls, workload):
            ports = "TCP " + join_names([str(port) for _, port in sorted(set(opening.ports))])
            yield replace(opening, components=(workload.name, *opening.components)).report(
                "warning",
                f"opens the APIs of {workload.name} ({ports})",
                reason,
                f"Allow {ports} only from the cluster and `expose.sources`. A plan generates those rules, "
                "and the rules for the chain's peers.",
            )


def _find_chain_openings(
    topology: Topology, firewalls: EffectiveFirewalls, workload: Workload
) -> list[Opening]:
    """Find the machines on which a chain's APIs are public, and then the settings that cause it."""
    ports = [("tcp", port) for port in list_api_ports(topology, workload)]
    public = {
        machine.name: machine
        for machine in map(topology.machine, workload.machines)
        if any(firewalls.is_public(machine, port) for port in ports)
    }
    machines = list(public.values())
    openings = list(find_patched_openings(firewalls, machines, ports))
    for opening in find_stated_openings([firewalls.list_entries(machine) for machine in machines], ports):
        names = [m.name for m in machines if topology[opening.subject] in firewalls.list_entries(m)]
        openings.append(replace(opening, components=(opening.subject, *names)))
    explained = {name for opening in openings for name in opening.components}
    if others := tuple(name for name in public if name not in explained):
        openings.append(
            Opening(
                f"the resulting firewall of {join_names(others)}",
                others,
                tuple(ports),
                "there is no security group, or the sources in `firewalls` and `expose` add up to the internet",
                "List the machines in `firewalls`. EC2 instances share one security group, so narrow `expose.sources` "
                "of their other workloads too.",
            )
        )
    return openings


@review_rule(
    "firewall-unknown", sources=["https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall"]
)
def check_firewall_unknown(topology: Topology) -> Iterator[Finding]:
    """Flag patches that cannot be read, and may therefore open any port."""
    for problem, names in _find_unknown(topology, topology.machines).items():
        yield report_warning(
            tuple(names),
            f"the firewall of {join_names(names)} is not fully checked, because a patch cannot be read",
            "A patch can add firewall rules, or replace all of them.",
            problem,
            "Provide, correct or remove the patch. `meshlab plan` shows the details.",
            lacks_input=True,
        )


def _find_unknown(topology: Topology, machines: Iterable[Machine]) -> dict[str, list[str]]:
    """Return why patches cannot be read, each with the machines that it affects."""
    firewalls = EffectiveFirewalls(topology)
    names: dict[str, list[str]] = {}
    for machine in machines:
        for problem in firewalls.get_patches(machine).problems:
            names.setdefault(problem, []).append(machine.name)
    return names


@review_rule("wireguard-port-closed", sources=["https://docs.siderolabs.com/talos/v1.13/networking/kubespan"])
def check_wireguard_port_closed(topology: Topology) -> Iterator[Finding]:
    """Check that the firewalls allow every tunnel. KubeSpan needs one open side per pair of peers."""
    overlay = topology.overlay
    if overlay is None:
        return
    port = overlay.port
    reason = (
        f"Unless the control plane allows UDP {port} (WireGuard), workers behind NAT cannot join or run pods."
    )
    unprotected = find_unprotected_control_plane(topology)
    if unprotected:
        yield report_warning(
            (overlay.name, *unprotected),
            f"no inbound rules are specified for {join_names(unprotected)}, so UDP {port} may be closed",
            reason,
            "no `firewalls` entry lists these machines; a new AWS security group denies all inbound traffic",
            f"Allow UDP {port} from all peer addresses. {TALOS_AWS_GUIDE} incorrectly lists TCP.",
            lacks_input=True,
        )
    if blocked_pairs := find_pairs(topology, _is_blocked):
        yield _describe_blocked_tunnels(topology, blocked_pairs, port)
    elif protected := [machine for machine in topology.control_plane if machine.name not in unprotected]:
        yield _describe_open_tunnels(topology, protected, port, reason)


def _is_blocked(topology: Topology, a: Machine, b: Machine) -> bool:
    return not lacks_route(topology, a, b) and bool(find_closed_port(topology, a, b))


def _list_port_sources(topology: Topology, machines: set[str], port: int) -> dict[Firewall, list[str]]:
    """Return the firewalls of some machines, each with the sources from which it allows a UDP port."""
    return {
        firewall: sorted(
            {s for rule in firewall.rules if opens_port(rule, "udp", port) for s in rule.sources}
        )
        for firewall in topology.get_components(Firewall)
        if machines.intersection(firewall.machines)
    }


def _format_port_sources(firewalls: dict[Firewall, list[str]], port: int) -> str:
    return "; ".join(
        f"firewalls {firewall.name}: "
        + (f"udp {port} from {join_names(sources)}" if sources else f"no udp rule for {port}")
        for firewall, sources in firewalls.items()
    )


def _describe_blocked_tunnels(topology: Topology, pairs: list[tuple[Machine, Machine]], port: int) -> Finding:
    machines = {machine.name for pair in pairs for machine in pair}
    firewalls = _list_port_sources(topology, machines, port)
    names = [firewall.name for firewall in firewalls]
    allows_tcp = any(
        rule.protocol == "tcp" and rule.ports == (port, port) for f in firewalls for rule in f.rules
    )
    a, b = pairs[0]
    has_egress_rules = any(firewall.egress for firewall in firewalls)
    others = f", and for {len(pairs)} node pairs in all" if len(pairs) > 1 else ""
    return report_error(
        (*names, *sorted(machines)),
        f"the rules of {join_names(names)} block UDP {port} between {a.name} and {b.name}{others}"
        + (" (a rule allows TCP, but WireGuard uses UDP)" if allows_tcp else ""),
        f"One peer of each pair must accept UDP {port} (WireGuard) from the other. Traffic from a peer behind NAT "
        "arrives from the NAT's public address.",
        _format_port_sources(firewalls, port),
        f"Add the firewall rule {{protocol: udp, ports: {port}, sources: [0.0.0.0/0]}}, or list the peers' addresses "
        "if they are static; WireGuard ignores unknown peers."
        + (" Allow the port in `egress` too." if has_egress_rules else ""),
        edit=partial(_open_wireguard_port, tuple(names), port),
    )


def _open_wireguard_port(names: tuple[str, ...], port: int, topology: Topology) -> Topology:
    rule = _build_wireguard_rule(port)
    for firewall in topology.get_components(Firewall):
        is_open = any(opens_port(old, "udp", port) and is_internet(*old.sources) for old in firewall.rules)
        if firewall.name in names and not is_open:
            topology = topology.with_component(replace(firewall, rules=(*firewall.rules, rule)))
    return topology


def _describe_open_tunnels(topology: Topology, machines: list[Machine], port: int, reason: str) -> Finding:
    names = [machine.name for machine in machines]
    firewalls = _list_port_sources(topology, set(names), port)
    assumes_address = not is_internet(
        *(source for sources in firewalls.values() for source in sources)
    ) and any(
        peer.nat and not has_private_route(topology, peer, machine)
        for peer in topology.machines
        for machine in machines
    )
    return report_info(
        (*(firewall.name for firewall in firewalls), *names),
        f"checked: UDP {port} is open for the tunnels of {join_names(names)}"
        + (", provided that the rules include the NAT's public address" if assumes_address else ""),
        reason,
        _format_port_sources(firewalls, port),
        f"No action needed. {TALOS_AWS_GUIDE} opens {port} as TCP; copying that rule would block KubeSpan (UDP).",
    )
