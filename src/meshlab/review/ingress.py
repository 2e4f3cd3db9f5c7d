"""What a firewall lets in, and from whom."""

from __future__ import annotations

from meshlab.model.components import Firewall, FirewallRule, Machine
from meshlab.model.topology import Topology

GUIDE = "The Talos guide for AWS"
_EVERYBODY = ("0.0.0.0/0", "::/0")


def walls_around(topology: Topology, machine: Machine) -> list[Firewall]:
    """Gives the firewalls that name a machine."""
    return [wall for wall in topology.of(Firewall) if machine.name in wall.machines]


def unwalled(topology: Topology) -> tuple[str, ...]:
    """Gives the control-plane machines of which it is not stated what is let in."""
    return tuple(m.name for m in topology.control_plane if not walls_around(topology, m))


def opens(rule: FirewallRule, protocol: str, port: int) -> bool:
    """Whether a rule is about this port."""
    return rule.protocol == protocol and rule.ports[0] <= port <= rule.ports[1]


def open_to_world(
    topology: Topology, port: int, protocol: str = "tcp"
) -> list[tuple[Firewall, FirewallRule]]:
    """Gives the rules that let everybody in on a port."""
    return [
        (wall, rule)
        for wall in topology.of(Firewall)
        for rule in wall.rules
        if opens(rule, protocol, port) and any(is_everybody(source) for source in rule.sources)
    ]


def is_everybody(source: str) -> bool:
    """Whether a source is the whole internet; half of all addresses count as that."""
    return source in _EVERYBODY or source.endswith("/1")


def port_range(rule: FirewallRule) -> str:
    """Gives the ports of a rule as people write them: ``2379-2380``."""
    first, last = rule.ports
    return str(first) if first == last else f"{first}-{last}"
