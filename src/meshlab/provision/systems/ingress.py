"""The inbound connections that operators and chain nodes need, and whether firewall rules allow them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from ipaddress import IPv4Network, IPv6Network, ip_network

from meshlab.model import Firewall, FirewallRule, Machine, Site, Topology, Workload, Zone
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.dependencies.firewalls import is_internet, opens_port
from meshlab.model.messages.sanitize import join_truncated
from meshlab.model.network.reachability import API_PORT
from meshlab.model.profiles import CHAINS
from meshlab.provision.manifests import endpoints
from meshlab.provision.plan.builder import CannotPlan
from meshlab.review.ingress import find_firewalls, format_port_range

ANYWHERE = "0.0.0.0/0"
TALOS_API_PORTS = (50000, 50000)


def list_stated_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules of a machine's `firewalls`, with CIDRs in place of component names."""
    return [
        replace(
            rule, sources=tuple(cidr for source in rule.sources for cidr in _resolve_source(topology, source))
        )
        for firewall in find_firewalls(topology, machine)
        for rule in firewall.rules
    ]


def _resolve_source(topology: Topology, source: str) -> list[str]:
    if "/" in source:
        return [str(ip_network(source, strict=False))]
    component = topology[source]
    if isinstance(component, Site) and component.network:
        return [component.network]
    if isinstance(component, Zone) and component.subnet:
        return [component.subnet]
    members = (
        map(topology.machine, component.machines)
        if isinstance(component, Firewall)
        else topology.machines_in(source)
    )
    return [
        str(ip_network(address))
        for member in members
        for address in (member.address, *member.other_addresses)
        if address
    ]


def list_operator_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules that let `networks.operators` reach a machine's APIs. They never admit the whole internet."""
    sources = tuple(cidr for cidr in topology.networks.operators if not is_internet(cidr))
    rules = [FirewallRule("tcp", TALOS_API_PORTS, sources, "Talos API")]
    if machine.role == "control-plane":
        rules.append(FirewallRule("tcp", (API_PORT, API_PORT), sources, "Kubernetes API"))
    return rules if sources else []


def list_chain_nodes(topology: Topology, machine: Machine) -> list[Workload]:
    """Return the chain workloads that run on a machine."""
    return [item for item in topology.workloads if item.role in CHAINS and machine.name in item.machines]


def list_peer_rules(workloads: Iterable[Workload]) -> list[FirewallRule]:
    """Return the rules that let the peers of chain nodes connect."""
    return [
        FirewallRule(
            "tcp" if protocol == "TCP" else "udp", (first, last), (ANYWHERE,), f"{workload.name} peers"
        )
        for workload in workloads
        for protocol, first, last in CHAINS[workload.role].deployment.peer_port_ranges
    ]


def list_exposure_rules(topology: Topology, workloads: Iterable[Workload]) -> list[FirewallRule]:
    """Return the rules that let the sources of exposed chains reach their APIs on a replica's machine.

    A load balancer's address keeps the API's own port. So does a client on the host network, which Talos filters
    again after the translation from the node port.
    """
    rules = []
    for workload in workloads:
        if not (exposure := workload.expose):
            continue
        try:
            apis = list_replicas(topology, workload)[0].endpoints
        except UnsupportedChainSettings as error:
            raise CannotPlan(str(error)) from None
        ports = []
        if exposure.type == "NodePort":
            ports += [endpoints.get_node_port(workload.role, exposure, api) for api in apis]
        if exposure.type == "LoadBalancer" or uses_host_network(workload):
            ports += [api.port for api in apis]
        sources = endpoints.list_sources(exposure)
        rules += [FirewallRule("tcp", (port, port), sources, f"{workload.name} APIs") for port in ports]
    return rules


def uses_host_network(workload: Workload) -> bool:
    return CHAINS[workload.role].deployment.host_network


def list_host_api_ports(topology: Topology, machine: Machine) -> list[int]:
    """Return the API ports on which chain clients listen at a machine's own address."""
    workloads = filter(uses_host_network, list_chain_nodes(topology, machine))
    return [api.port for workload in workloads for api in endpoints.list_apis(workload.role)]


def list_source_limits(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the exposure rules that only the machine's firewall can enforce. A load balancer enforces the others."""
    workloads = (
        workload
        for workload in list_chain_nodes(topology, machine)
        if workload.expose and (workload.expose.type == "NodePort" or uses_host_network(workload))
    )
    return list_exposure_rules(topology, workloads)


def require_source_limits(topology: Topology, machine: Machine, rules: Sequence[FirewallRule] | None) -> None:
    """Refuse a firewall that admits more than the cluster and an exposed chain's sources. None admits everyone."""
    nodes = (address for node in topology.machines for address in (node.address, *node.other_addresses))
    cluster = [topology.networks.pods, *filter(None, nodes)]
    for limit in list_source_limits(topology, machine):
        port = limit.ports[0]
        admitted = [ANYWHERE] if rules is None else list_sources(rules, "tcp", port)
        usable = select_usable_sources(admitted, machine) if machine.address else admitted
        if others := [cidr for cidr in usable if subtract_networks([cidr], [*limit.sources, *cluster])]:
            raise CannotPlan(
                f"the firewall of {machine.name} would admit {join_truncated(others, 3)} to TCP {port}"
                f" ({limit.reason}), which `expose.sources` does not list. Narrow the rule in `firewalls` or in the"
                " patches, or add the range to `expose.sources`"
            )


def subtract_networks(networks: Iterable[str], removed: Iterable[str]) -> tuple[str, ...]:
    """Return the parts of some CIDRs that are in none of the `removed` ones."""
    holes = [ip_network(cidr, strict=False) for cidr in removed]

    def split(network: IPv4Network | IPv6Network) -> list[str]:
        overlapping = [hole for hole in holes if hole.overlaps(network)]
        if not overlapping:
            return [str(network)]
        if any(hole.prefixlen <= network.prefixlen for hole in overlapping):
            return []
        return [part for half in network.subnets() for part in split(half)]

    return tuple(part for cidr in networks for part in split(ip_network(cidr, strict=False)))


def list_sources(rules: Iterable[FirewallRule], protocol: str, port: int) -> list[str]:
    """Return the sources from which a port is open."""
    return list(
        dict.fromkeys(cidr for rule in rules if opens_port(rule, protocol, port) for cidr in rule.sources)
    )


def select_usable_sources(sources: Iterable[str], machine: Machine) -> list[str]:
    """Return the CIDRs of an IP version in which the machine has an address."""
    versions = {
        ip_network(address).version for address in (machine.address, *machine.other_addresses) if address
    }
    return [cidr for cidr in sources if ip_network(cidr, strict=False).version in versions]


def format_operators_hint(topology: Topology, machine: Machine) -> str:
    """Say how to admit meshlab to a machine, and why entries of `networks.operators` do not."""
    hint = "add the address from which meshlab connects to `networks.operators`"
    for cidr in topology.networks.operators:
        if is_internet(cidr):
            hint += f"; {cidr} is ignored, because the APIs are not opened to the whole internet"
        elif not select_usable_sources([cidr], machine):
            hint += f"; {cidr} has another IP version than {machine.address}"
    return hint


def find_blocked(needs: Iterable[FirewallRule], rules: Sequence[FirewallRule]) -> list[FirewallRule]:
    """Return the `needs` of which the rules block any port or source. Private sources do not count as the internet."""

    def is_blocked(need: FirewallRule, port: int) -> bool:
        missing = subtract_networks(need.sources, list_sources(rules, need.protocol, port))
        return any(ANYWHERE not in need.sources or ip_network(cidr).is_global for cidr in missing)

    # Within a range, a source can lose access only where a rule ends.
    ends = {rule.ports[1] + 1 for rule in rules}
    return [
        need
        for need in dict.fromkeys(needs)
        if any(
            is_blocked(need, port) for port in {need.ports[0], *ends} if opens_port(need, need.protocol, port)
        )
    ]


def format_ports(rules: Iterable[FirewallRule]) -> str:
    """Format the ports of some rules, such as ``TCP 80, UDP 8000-8030``."""
    return ", ".join(dict.fromkeys(f"{rule.protocol.upper()} {format_port_range(rule)}" for rule in rules))
