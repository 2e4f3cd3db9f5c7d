"""Queries on firewall ingress rules: which ports are open, and to which sources."""

from __future__ import annotations

from meshlab.model.components import Firewall, FirewallRule, Machine
from meshlab.model.dependencies.firewalls import is_internet, opens_port
from meshlab.model.topology import Topology

TALOS_AWS_GUIDE = "The Talos guide for AWS"


def find_firewalls(topology: Topology, machine: Machine) -> list[Firewall]:
    """Return the firewalls that apply to a machine."""
    return [firewall for firewall in topology.get_components(Firewall) if machine.name in firewall.machines]


def find_unprotected_control_plane(topology: Topology) -> tuple[str, ...]:
    """Return the names of the control-plane nodes that no firewall applies to."""
    return tuple(m.name for m in topology.control_plane if not find_firewalls(topology, m))


def find_public_rules(
    topology: Topology, port: int, protocol: str = "tcp"
) -> list[tuple[Firewall, FirewallRule]]:
    """Return the rules that open a port to the internet, each with its firewall."""
    return [
        (firewall, rule)
        for firewall in topology.get_components(Firewall)
        for rule in firewall.rules
        if opens_port(rule, protocol, port) and any(is_internet(source) for source in rule.sources)
    ]


def format_port_range(rule: FirewallRule) -> str:
    """Format a rule's ports, such as ``2379-2380``."""
    first, last = rule.ports
    return str(first) if first == last else f"{first}-{last}"
