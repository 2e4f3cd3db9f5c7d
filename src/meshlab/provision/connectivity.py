"""Compare the ingress firewalls and the pod MTU that a plan gives to its machines with what must connect.

A machine's `rules` are the inbound traffic that its planned Talos config accepts; None means that it accepts all.
`needs` are rules for the traffic that must get through. The ``require_`` functions refuse a plan, and the
``describe_`` functions only produce notices.
"""

import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.talos.patch import parse_documents
from meshlab.model import Firewall, FirewallRule, Machine, Topology
from meshlab.model.components.settings import FLANNEL_SOURCE_PORTS_FLAG
from meshlab.model.firewall.rules import (
    TALOS_API_PORTS,
    find_firewalls,
    has_peers_behind_flannel,
    list_chain_nodes,
    list_host_api_ports,
    list_intended_rules,
    list_operator_rules,
    list_peer_rules,
    list_source_limits,
    list_sources,
    list_stated_rules,
    uses_host_network,
)
from meshlab.model.firewall.talos import read_allowed_traffic
from meshlab.model.network.ranges import is_internet, subtract_networks
from meshlab.model.network.reachability import API_PORT, find_closed_port, find_pairs, lacks_route
from meshlab.model.platform.chain_service import list_apis
from meshlab.model.profiles import CHAINS
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems import ingress
from meshlab.provision.systems.talos.patches.references import has_patch_texts, iter_nodes, read_patch_texts
from meshlab.review.interface import Finding
from meshlab.review.network import check_pod_mtu
from meshlab.review.node_ports import find_blocked_pairs, iter_node_services

_TALOS_API_PORT = TALOS_API_PORTS[0]
_MIN_IPV4_MTU = 576
_MIN_IPV6_MTU = 1280


def require_connectivity(builder: PlanBuilder, *, compare_live: bool) -> None:
    """Refuse firewalls that lock meshlab out, separate nodes, block a chain's port, or ignore its `expose`."""
    topology = builder.topology
    firewalls = _read_firewalls(builder.steps)
    for machine in topology.machines:
        if machine.name in firewalls and machine not in builder.cloud_machines:
            ingress.require_source_limits(topology, machine, firewalls[machine.name])
    allowed = {name: rules for name, rules in firewalls.items() if rules is not None}
    for name, rules in allowed.items():
        machine = topology.machine(name)
        needs = list_peer_rules(list_chain_nodes(topology, machine))
        needs += list_source_limits(topology, machine)
        _require_open(machine, needs, rules, "which a chain node needs")
        if builder.mode == "direct":
            _require_access(builder, machine, rules, compare_live)
    if allowed:
        _require_node_traffic(topology, allowed)


def require_usable_pod_mtu(topology: Topology) -> None:
    """Refuse to apply a pod MTU below the packet size that every IP host must accept."""
    networks = topology.networks
    minimum = _MIN_IPV6_MTU if ":" in networks.pods else _MIN_IPV4_MTU
    if topology.versions.applies_pod_mtu and 0 < networks.pod_mtu < minimum:
        raise CannotPlan(
            f"`networks.pod-mtu` is {networks.pod_mtu} bytes: set at least {minimum}, or remove it for the default"
        )


def find_oversized_pod_mtu(topology: Topology) -> Finding | None:
    """Return the finding that stops a new cluster whose pods' packets exceed the tunnel, unless it is accepted."""
    accepted = {risk.rule for risk in topology.accepted_risks}
    for finding in check_pod_mtu(topology):
        if finding.severity != "info" and finding.rule not in accepted:
            return replace(
                finding, fix=f"{finding.fix} Or list `{finding.rule}` under `accepted-risks`, with a reason"
            )
    return None


def _read_firewalls(steps: Iterable[Step]) -> dict[str, list[FirewallRule] | None]:
    """Return what each machine accepts. A resumed plan lacks the text of patches, so their machines are left out."""
    allowed = {}
    for node in iter_nodes(steps):
        if has_patch_texts(node):
            patches = [document for text in read_patch_texts(node) for document in parse_documents(text)]
            allowed[node.hostname] = read_allowed_traffic([*node.firewall, *patches])
    return allowed


def _require_open(
    machine: Machine, needs: Sequence[FirewallRule], rules: Sequence[FirewallRule], consequence: str
) -> None:
    if blocked := ingress.find_blocked(needs, rules):
        raise CannotPlan(
            f"the firewall patches of {machine.name} block {_describe_rules(blocked)}, {consequence}. Allow it in a"
            " NetworkRuleConfig patch. Or remove the firewall patches and list the machine in `firewalls`, so that"
            " its rules are generated"
        )


def _require_access(
    builder: PlanBuilder, machine: Machine, rules: Sequence[FirewallRule], compare_live: bool
) -> None:
    """Refuse rules that would lock meshlab out. Talos cannot revert a machine's first config if it does."""
    topology, target = builder.topology, builder.target
    reach = target.get_reach_rule(machine.address)
    consequence = "which would lock meshlab out"
    if reach.by == "endpoint" and machine.role == "worker":  # The control plane proxies its Talos API.
        proxies = () if topology.overlay else tuple(builder.control_plane)
        needs = [FirewallRule("tcp", TALOS_API_PORTS, proxies, "Talos API")]
        return _require_open(machine, needs, rules, consequence)
    stated = [rule for rule in list_stated_rules(topology, machine) if rule.ports == TALOS_API_PORTS]
    _require_open(machine, list_operator_rules(topology, machine) or stated, rules, consequence)
    own_address = ""
    if compare_live and target.real and reach.by == "private":
        own_address = _find_own_address(topology, machine, target.dial(machine.address))
    cluster = [topology.networks.pods, *(node.address for node in topology.machines)]
    ports = (_TALOS_API_PORT, API_PORT) if machine.role == "control-plane" else (_TALOS_API_PORT,)
    for port in ports:
        sources = subtract_networks(list_sources(rules, "tcp", port), cluster)
        is_closed = not ingress.select_usable_sources(sources, machine)
        blocks_this_host = own_address and subtract_networks([own_address], sources)
        if is_closed or blocks_this_host:
            raise CannotPlan(
                f"the firewall of {machine.name} blocks TCP {port} from {own_address or 'outside the cluster'},"
                f" {consequence}: {ingress.format_operators_hint(topology, machine)}"
            )


def _find_own_address(topology: Topology, machine: Machine, destination: str) -> str:
    """Return this host's address if it is in the machine's site. From anywhere else, a NAT may replace it."""
    family = socket.AF_INET6 if ":" in destination else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as route:
            route.connect((destination, _TALOS_API_PORT))  # Selects a route, and sends nothing.
            address = str(route.getsockname()[0])
    except OSError:
        return ""
    networks = [site.network for site in topology.sites if site.name == machine.site and site.network]
    return "" if subtract_networks([address], networks) else address


def _require_node_traffic(topology: Topology, allowed: Mapping[str, Sequence[FirewallRule]]) -> None:
    """Put the Talos rules into the model in place of the spec's, and look for nodes that they separate."""
    machines: dict[tuple[FirewallRule, ...], list[str]] = {}
    for name, rules in allowed.items():
        machines.setdefault(tuple(rules), []).append(name)
    firewalls = [
        Firewall(name=f"ingress of {names[0]}", machines=tuple(names), rules=rules)
        for rules, names in machines.items()
    ]
    others = [component for component in topology.components if not isinstance(component, Firewall)]
    planned = replace(topology, components=(*others, *firewalls))
    for description, source, target in _iter_blocked_traffic(planned):
        raise CannotPlan(
            f"the Talos firewall would block {description} between {source.name} and {target.name}: allow it in"
            " `firewalls`, or in the patches if they set the default action"
        )


def _iter_blocked_traffic(topology: Topology) -> Iterator[tuple[str, Machine, Machine]]:
    """Yield each kind of traffic between nodes that a firewall blocks, with its source and target."""
    if topology.overlay:
        for source, target in find_pairs(topology, find_closed_port):
            if not lacks_route(topology, source, target):  # Without a route, the firewall is not the cause.
                yield f"KubeSpan (UDP {topology.overlay.port})", source, target
    else:
        for service in iter_node_services(topology):
            for source, target in find_blocked_pairs(topology, service):
                yield service.description, source, target


def describe_firewalls(plan: Plan, topology: Topology) -> list[str]:
    """Return notices about what the planned firewalls leave open, and what they block without stopping the cluster."""
    aws_sites = {site.name for site in topology.sites if site.place == "aws-region"}
    machines: dict[str, list[str]] = {}
    for name, rules in _read_firewalls(plan).items():
        machine = topology.machine(name)
        notices = [] if rules is None else list(_describe_blocked(plan, topology, machine, rules))
        if machine.site not in aws_sites:
            notices += _describe_unenforced(topology, machine, rules)
        for notice in notices:
            machines.setdefault(notice, []).append(name)
    return [f"{join_truncated(names, 3)}: {notice}" for notice, names in machines.items()]


def _describe_blocked(
    plan: Plan, topology: Topology, machine: Machine, rules: Sequence[FirewallRule]
) -> Iterator[str]:
    if blocked := ingress.find_blocked(list_intended_rules(topology, machine), rules):
        yield f"the firewall patches block all or part of {_describe_rules(blocked)}"
    sources = list_sources(rules, "tcp", _TALOS_API_PORT)
    outside = [source for source in sources if source != topology.networks.pods]
    if plan.mode == "direct" and outside and not is_internet(*outside):
        yield f"the Talos API will accept only {join_truncated(outside, 3)}; run meshlab from there"


def _describe_unenforced(
    topology: Topology, machine: Machine, rules: Sequence[FirewallRule] | None
) -> Iterator[str]:
    ports = list_host_api_ports(topology, machine)
    is_exposed = any(workload.expose for workload in list_chain_nodes(topology, machine))
    is_public = any(rules is None or is_internet(*list_sources(rules, "tcp", port)) for port in ports)
    if is_public and not is_exposed:
        yield f"the chain's APIs (TCP {', '.join(map(str, ports))}) are open to anyone who can reach the machine"
    for stated in find_firewalls(topology, machine):
        # What the spec's rules would block of the planned ones is traffic that only the patches allow.
        if rules is None or ingress.find_blocked(needs=rules, rules=list_intended_rules(topology, machine)):
            yield f"the patches allow traffic that {stated.name} does not list"
        if stated.egress:
            yield f"this plan does not apply the `egress` of {stated.name}: Talos filters only inbound traffic"


def _describe_rules(rules: Sequence[FirewallRule]) -> str:
    groups: dict[str, list[FirewallRule]] = {}
    for rule in rules:
        origin = join_truncated(rule.sources, 3) + (f" ({rule.reason})" if rule.reason else "")
        groups.setdefault(origin, []).append(rule)
    return "; ".join(f"{ingress.format_ports(group)} from {origin}" for origin, group in groups.items())


def describe_exposure(topology: Topology, *, sets_firewalls: bool) -> Iterator[str]:
    """Yield what limits the access to each chain's ports, where that is not under the plan's control."""
    cni = topology.versions.cni
    if has_peers_behind_flannel(topology) and not sets_firewalls:
        yield (
            f"chain nodes get few inbound peers unless flannel runs with {FLANNEL_SOURCE_PORTS_FLAG}, which this"
            " plan does not set"
        )
    for workload in (item for item in topology.workloads if item.is_blockchain and item.machines):
        if uses_host_network(workload) and not sets_firewalls:
            ports = ", ".join(str(api.port) for api in list_apis(workload.role, workload.extra_ports))
            yield (
                f"{workload.name} listens on its machines' own addresses, and this plan changes no firewall: TCP"
                f" {ports} are open to whoever their firewalls admit"
            )
        if workload.expose and workload.expose.type == "LoadBalancer":
            yield (
                f"{workload.name} needs a load balancer controller, which this plan does not install. It must work"
                " without node ports and keep the clients' addresses, as MetalLB does"
            )
        elif workload.expose and cni != "flannel":
            yield (
                f"`expose.sources` of {workload.name} needs kube-proxy: if {cni} serves node ports with eBPF instead,"
                " they bypass the Talos firewall. Use `type: LoadBalancer` then"
            )


def describe_port_forwarding(topology: Topology) -> Iterator[str]:
    """Yield the ports that a NAT must forward to each chain's nodes."""
    for role, chain in CHAINS.items():
        workloads = [workload for workload in topology.workloads if workload.role == role]
        machines = [
            machine
            for machine in topology.machines
            if machine.nat and any(machine.name in workload.machines for workload in workloads)
        ]
        if machines and (ports := ingress.format_ports(list_peer_rules(workloads))):
            effect = "exits at startup" if chain.deployment.inbound_ports else "gets no inbound peers"
            share_a_site = len({machine.site for machine in machines}) < len(machines)
            yield (
                f"forward {ports} through the NAT to {join_truncated([machine.name for machine in machines], 3)}"
                f"{', each from its own public address' if share_a_site else ''}, or {chain.title} {effect}"
            )
