"""The inbound rules that a spec states for a machine, and those that its operators, chain nodes and pods need."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from ipaddress import ip_network

from meshlab.base.errors import InputError
from meshlab.model.chains.replicas import iter_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.components import Firewall, FirewallRule, Machine, Site, Workload, Zone
from meshlab.model.components.settings import ETCD_METRICS_PORT
from meshlab.model.dependencies.firewalls import opens_port
from meshlab.model.network.ranges import ANYWHERE, select_internet, subtract_networks
from meshlab.model.network.reachability import API_PORT
from meshlab.model.platform import chain_service
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import ApiPort
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology

_KUBELET_PORT = 10250
LAST_PORT = 65535
TALOS_API_PORTS = (50000, 50000)


def find_firewalls(topology: Topology, machine: Machine) -> list[Firewall]:
    """Return the firewalls that apply to a machine."""
    return [firewall for firewall in topology.get_components(Firewall) if machine.name in firewall.machines]


def list_stated_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules of a machine's `firewalls`, with CIDRs in place of component names."""
    return resolve_rules(topology, find_firewalls(topology, machine))


def resolve_rules(topology: Topology, firewalls: Iterable[Firewall]) -> list[FirewallRule]:
    rules = []
    for firewall in firewalls:
        for rule in firewall.rules:
            cidrs = tuple(cidr for source in rule.sources for cidr in _resolve_source(topology, source))
            rules.append(replace(rule, sources=cidrs))
    return rules


def _resolve_source(topology: Topology, source: str) -> list[str]:
    if "/" in source:
        return [str(ip_network(source, strict=False))]
    if source not in topology or topology[source] in topology.candidates:
        return []
    component = topology[source]
    if isinstance(component, Site) and component.network:
        return [component.network]
    if isinstance(component, Zone) and component.subnet:
        return [component.subnet]
    if isinstance(component, Firewall):
        members = tuple(topology.machine(name) for name in component.machines)
    else:
        members = topology.machines_in(source)
    addresses = [address for member in members for address in (member.address, *member.other_addresses)]
    return [str(ip_network(address)) for address in addresses if address]


def list_operator_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules that let `networks.operators` reach a machine's APIs. They never admit the whole internet."""
    ignored = select_internet(topology.networks.operators)
    sources = tuple(cidr for cidr in topology.networks.operators if cidr not in ignored)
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
        for protocol, first, last in get_deployment(workload).peer_port_ranges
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
        apis = chain_service.select_exposed_apis(
            workload.role, exposure, _list_served_apis(topology, workload)
        )
        ports = []
        if exposure.type == "NodePort":
            ports += [
                chain_service.get_node_port(workload.role, exposure, api, workload.extra_ports)
                for api in apis
            ]
        if exposure.type == "LoadBalancer" or uses_host_network(workload):
            ports += [api.port for api in apis]
        sources = chain_service.list_sources(exposure)
        rules += [FirewallRule("tcp", (port, port), sources, f"{workload.name} APIs") for port in ports]
    return rules


def list_api_ports(topology: Topology, workload: Workload) -> list[int]:
    """Return the TCP ports at which a chain's APIs answer on the addresses of its machines."""
    if workload.machines and workload.expose and workload.expose.type == "NodePort":
        return [rule.ports[0] for rule in list_exposure_rules(topology, [workload])]
    return [api.port for api in _list_possible_apis(workload)] if uses_host_network(workload) else []


def _list_possible_apis(workload: Workload) -> list[ApiPort]:
    return chain_service.list_apis(workload.role, workload.extra_ports)


def _list_served_apis(topology: Topology, workload: Workload) -> Sequence[ApiPort]:
    """Every machine of a chain asks for these. They are cached unless they depend on files, which can change."""
    known = _get_served_apis(topology)
    if workload.files or workload not in known:
        try:
            known[workload] = next(iter_replicas(topology, workload)).endpoints
        except UnsupportedChainSettings, InputError:
            # A plan refuses these settings. A review assumes every API.
            known[workload] = _list_possible_apis(workload)
    return known[workload]


@cache_per_topology
def _get_served_apis(topology: Topology) -> dict[Workload, Sequence[ApiPort]]:
    return {}


def uses_host_network(workload: Workload) -> bool:
    return CHAINS[workload.role].deployment.host_network


def has_peers_behind_flannel(topology: Topology) -> bool:
    """Return whether flannel masquerades a chain's peer traffic. Peers expect it to come from the advertised port."""
    return topology.versions.cni == "flannel" and any(
        workload.role in CHAINS and workload.machines and not uses_host_network(workload)
        for workload in topology.workloads
    )


def list_host_api_ports(topology: Topology, machine: Machine) -> list[int]:
    """Return the API ports on which chain clients listen at a machine's own address."""
    workloads = filter(uses_host_network, list_chain_nodes(topology, machine))
    return [api.port for workload in workloads for api in _list_possible_apis(workload)]


def list_source_limits(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the exposure rules that only the machine's firewall can enforce. A load balancer enforces the others."""
    workloads = (
        workload
        for workload in list_chain_nodes(topology, machine)
        if workload.expose and (workload.expose.type == "NodePort" or uses_host_network(workload))
    )
    return list_exposure_rules(topology, workloads)


def list_intended_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules of a machine's `firewalls`, and those for its operators, chain nodes and pods."""
    return [
        *list_stated_rules(topology, machine),
        *list_operator_rules(topology, machine),
        *list_peer_rules(list_chain_nodes(topology, machine)),
        *_list_pod_rules(topology, machine),
        *([] if topology.overlay else list_cluster_rules(topology, machine)),
        *list_exposure_rules(topology, list_chain_nodes(topology, machine)),
    ]


def _list_pod_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules that give pods the same TCP ports on their own node as on the others."""
    if topology.overlay:
        ranges = [(1, LAST_PORT)]
    else:  # Other nodes see the address of the pod's node.
        ports = (_KUBELET_PORT, API_PORT) if machine.role == "control-plane" else (_KUBELET_PORT,)
        ranges = [(port, port) for port in ports]
        for rule in list_stated_rules(topology, machine):
            if rule.protocol != "tcp" or not machine.address:
                continue
            admits_own_node = not subtract_networks([machine.address], rule.sources)
            if admits_own_node:
                ranges.append(rule.ports)
    return [FirewallRule("tcp", span, (topology.networks.pods,), "pods on the same node") for span in ranges]


def list_cluster_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules that let the cluster query chain nodes and etcd's metrics. KubeSpan is not filtered."""
    node_addresses = [] if topology.overlay else [node.address for node in topology.machines if node.address]
    sources = (topology.networks.pods, *node_addresses)
    ports = dict.fromkeys(list_host_api_ports(topology, machine), "chain RPC")
    if topology.monitoring and machine.role == "control-plane":
        ports[ETCD_METRICS_PORT] = "etcd metrics"
    return [FirewallRule("tcp", (port, port), sources, reason) for port, reason in ports.items()]


def list_sources(rules: Iterable[FirewallRule], protocol: str, port: int) -> list[str]:
    """Return the sources from which a port is open."""
    return list(
        dict.fromkeys(cidr for rule in rules if opens_port(rule, protocol, port) for cidr in rule.sources)
    )


def format_port_range(rule: FirewallRule) -> str:
    """Format a rule's ports, such as ``2379-2380``."""
    first, last = rule.ports
    return str(first) if first == last else f"{first}-{last}"
