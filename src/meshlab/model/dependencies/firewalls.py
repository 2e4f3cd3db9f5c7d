"""Which connections between machines the firewalls allow. Where an address is unknown, a rule is taken to match."""

import ipaddress
from collections.abc import Hashable
from functools import lru_cache

from meshlab.model.components import EgressRule, Firewall, FirewallRule, Machine, is_specified
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology

VXLAN_PORTS = {"flannel": 4789, "calico": 4789, "cilium": 8472}
_PRIVATE_RANGES = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7")


def opens_port(rule: FirewallRule | EgressRule, protocol: str, port: int) -> bool:
    first, last = rule.ports
    return rule.protocol == protocol and first <= port <= last


class Firewalls:
    """The rules of one topology. A machine accepts what any of its firewalls allows, or everything if it has none."""

    def __init__(self, topology: Topology) -> None:
        self._by_machine: dict[str, list[Firewall]] = {}
        peers: set[str] = set()
        for firewall in topology.get_components(Firewall):
            for name in firewall.machines:
                self._by_machine.setdefault(name, []).append(firewall)
            peers.update(source for rule in firewall.rules for source in rule.sources)
            peers.update(destination for rule in firewall.egress for destination in rule.destinations)
        self._members = {peer: _find_members(topology, peer) for peer in sorted(peers)}

    def admits(
        self, source: Machine, target: Machine, protocol: str, port: int, *, translated: bool = False
    ) -> bool:
        """Return whether `source` may open a connection. With `translated`, each sees the other's public address."""
        senders = self._by_machine.get(source.name, ())
        receivers = self._by_machine.get(target.name, ())
        # A firewall without egress rules lets everything out.
        if senders and all(firewall.egress for firewall in senders):
            outbound = (
                rule for firewall in senders for rule in firewall.egress if opens_port(rule, protocol, port)
            )
            if not any(self._matches(rule.destinations, target, translated) for rule in outbound):
                return False
        inbound = (
            rule for firewall in receivers for rule in firewall.rules if opens_port(rule, protocol, port)
        )
        return not receivers or any(self._matches(rule.sources, source, translated) for rule in inbound)

    def _matches(self, peers: tuple[str, ...], machine: Machine, translated: bool) -> bool:
        """Return whether any of some CIDRs or component names includes a machine."""
        for peer in peers:
            if translated and "/" in peer:
                # The spec does not record public addresses, so any public range may contain them.
                if not _is_private(peer):
                    return True
            elif machine.name in self._members[peer]:
                return True
        return False

    def classify(self, machine: Machine) -> Hashable:
        """Return a key that is equal for machines that every rule treats alike."""
        if not self._by_machine:
            return None
        names = tuple(firewall.name for firewall in self._by_machine.get(machine.name, ()))
        return (
            machine.role,
            machine.public_address,
            names,
            tuple(machine.name in members for members in self._members.values()),
        )


@lru_cache(maxsize=1024)
def _is_private(cidr: str) -> bool:
    network = ipaddress.ip_network(cidr, strict=False)
    return any(
        network[0] in private and network[-1] in private
        for private in map(ipaddress.ip_network, _PRIVATE_RANGES)
    )


def _may_be_in(machine: Machine, network: ipaddress.IPv4Network | ipaddress.IPv6Network) -> bool:
    has_known_address = machine.address and is_specified(machine, "address")
    if network.prefixlen <= 1 or not has_known_address:
        return True
    addresses = (machine.address, *machine.other_addresses)
    return any(ipaddress.ip_address(address) in network for address in addresses)


def _find_members(topology: Topology, peer: str) -> set[str]:
    """Return the machines that a CIDR or a component name includes."""
    if "/" in peer:
        network = ipaddress.ip_network(peer, strict=False)
        return {machine.name for machine in topology.machines if _may_be_in(machine, network)}
    if peer not in topology:
        return set()
    component = topology[peer]
    if isinstance(component, Firewall):
        return set(component.machines)
    return {machine.name for machine in topology.machines_in(peer)}


get_firewalls = cache_per_topology(Firewalls)
