"""Check that firewall rules allow the inbound connections that a plan needs, and no others to an exposed chain."""

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import ip_network

from meshlab.base.messages.sanitize import join_names, join_truncated
from meshlab.model import Firewall, FirewallRule, Machine, Topology
from meshlab.model.chains.replicas import iter_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.dependencies.firewalls import opens_port
from meshlab.model.firewall.rules import TALOS_API_PORTS, format_port_range, list_source_limits, list_sources
from meshlab.model.firewall.rules import list_chain_nodes as list_chain_nodes
from meshlab.model.network.ranges import ANYWHERE as ANYWHERE
from meshlab.model.network.ranges import AddressSet, select_internet, subtract_networks
from meshlab.model.network.reachability import API_PORT
from meshlab.provision.plan.builder import CannotPlan


def require_known_apis(topology: Topology, machine: Machine) -> None:
    """Refuse to open ports for an exposed chain whose clients cannot be configured."""
    for workload in list_chain_nodes(topology, machine):
        if workload.expose:
            try:
                _ = next(iter_replicas(topology, workload)).endpoints
            except UnsupportedChainSettings as error:
                raise CannotPlan(str(error)) from None


def require_source_limits(topology: Topology, machine: Machine, rules: Sequence[FirewallRule] | None) -> None:
    """Refuse a firewall that admits more to an exposed chain than its `expose.sources` and the cluster itself.

    `rules` is None for a machine without a firewall, which admits everyone.
    """
    cluster = _list_cluster_sources(topology)
    for limit in list_source_limits(topology, machine):
        port = limit.ports[0]
        admitted = [ANYWHERE] if rules is None else list_sources(rules, "tcp", port)
        usable = select_usable_sources(admitted, machine) if machine.address else admitted
        intended = AddressSet([*limit.sources, *cluster])
        if others := [cidr for cidr in usable if intended.list_missing(cidr)]:
            raise CannotPlan(
                f"the firewall of {machine.name} would admit {join_truncated(others, 3)} to TCP {port}"
                f" ({limit.reason}), which `expose.sources` does not list. Narrow the rule in `firewalls` or in the"
                " patches, or add the range to `expose.sources`"
            )


def _list_cluster_sources(topology: Topology) -> list[str]:
    """Return the pod network and every address of the nodes."""
    addresses = (address for node in topology.machines for address in (node.address, *node.other_addresses))
    return [topology.networks.pods, *filter(None, addresses)]


def select_usable_sources(sources: Iterable[str], machine: Machine) -> list[str]:
    """Return the CIDRs of an IP version in which the machine has an address."""
    versions = {
        ip_network(address).version for address in (machine.address, *machine.other_addresses) if address
    }
    return [cidr for cidr in sources if ip_network(cidr, strict=False).version in versions]


def format_operators_hint(topology: Topology, machine: Machine) -> str:
    """Say how to admit meshlab to a machine, and why entries of `networks.operators` do not."""
    hint = "add the address from which meshlab connects to `networks.operators`"
    ignored = select_internet(topology.networks.operators)
    for cidr in topology.networks.operators:
        if cidr in ignored:
            hint += f"; {cidr} is ignored, because the APIs are not opened to the whole internet"
        elif not select_usable_sources([cidr], machine):
            hint += f"; {cidr} has another IP version than {machine.address}"
    return hint


def describe_access_beyond_operators(topology: Topology) -> Iterator[str]:
    """Name the stated rules that open the Talos or Kubernetes API to ranges which `networks.operators` lacks.

    Narrowing `operators` changes only the generated rules, so such a range keeps its access.
    """
    networks = topology.networks
    if not networks.operators:
        return
    intended = AddressSet([*networks.operators, *_list_cluster_sources(topology)])
    own_networks = {site.network for site in topology.sites} | {zone.subnet for zone in topology.zones}
    rules_by_source: dict[str, list[str]] = {}
    for firewall in topology.get_components(Firewall):
        has_api_server = any(topology.machine(name).role == "control-plane" for name in firewall.machines)
        ports = (TALOS_API_PORTS[0], API_PORT) if has_api_server else (TALOS_API_PORTS[0],)
        for rule in firewall.rules:
            if not any(opens_port(rule, "tcp", port) for port in ports):
                continue
            for source in rule.sources:
                is_outside_range = "/" in source and source not in own_networks
                if is_outside_range and intended.list_missing(source):
                    rules_by_source.setdefault(source, []).append(f"{firewall.name} ({format_ports([rule])})")
    for source, rules in rules_by_source.items():
        yield (
            f"{source} is not within `networks.operators`, but reaches the Talos or Kubernetes API through"
            f" {join_names(rules)}. To close it, remove the range from `firewalls`"
        )


def find_blocked(needs: Iterable[FirewallRule], rules: Sequence[FirewallRule]) -> list[FirewallRule]:
    """Return the `needs` of which the rules block any port or source. Private sources do not count as the internet."""

    def is_blocked(need: FirewallRule, port: int) -> bool:
        missing = subtract_networks(need.sources, list_sources(rules, need.protocol, port))
        if ANYWHERE in need.sources:
            return any(ip_network(cidr).is_global for cidr in missing)
        return bool(missing)

    # Within a port range, a source can lose access only where a rule ends. So only those ports are tested.
    ports_after_rules = {last_port + 1 for _, last_port in (rule.ports for rule in rules)}
    blocked = []
    for need in dict.fromkeys(needs):
        first_port, _ = need.ports
        ports = [port for port in {first_port, *ports_after_rules} if opens_port(need, need.protocol, port)]
        if any(is_blocked(need, port) for port in ports):
            blocked.append(need)
    return blocked


def format_ports(rules: Iterable[FirewallRule]) -> str:
    """Format the ports of some rules, such as ``TCP 80, UDP 8000-8030``."""
    return ", ".join(dict.fromkeys(f"{rule.protocol.upper()} {format_port_range(rule)}" for rule in rules))
