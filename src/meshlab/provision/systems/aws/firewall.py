"""The rules of the EC2 machines' firewall, in AWS's terms."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Sequence
from typing import Any

from meshlab.model import EgressRule, Firewall, FirewallRule, Topology
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.review.interface import stated

_ANYWHERE = ("0.0.0.0/0", "::/0")
NEVER_PUBLIC = {6443: "the Kubernetes API", 50000: "the Talos API"}
EVERYTHING = {"protocol": "-1", "first": -1, "last": -1, "peers": ["0.0.0.0/0"], "why": ""}
"""The rule with which AWS makes each group: all may go out."""
_AWS_TIME = "169.254.169.123"
"""Like its resolver and its metadata service, it is reached past any security group."""


def security_rules(draft: Draft) -> list[dict[str, Any]]:
    """Gives what the EC2 machines' firewall lets in, in AWS's terms.

    Raises
    ------
    CannotPlan
        There is no firewall in the spec, or it opens 6443 or 50000 to the world.
    """
    firewall = _firewall(draft)
    rules = [_rule(draft.topology, firewall, rule, rule.sources) for rule in firewall.rules]
    for port, what in NEVER_PUBLIC.items():
        if any(_opens(rule, "tcp", port) and set(rule["peers"]) & set(_ANYWHERE) for rule in rules):
            raise CannotPlan(
                f"{firewall.name} opens {what} (tcp {port}) to the internet; allow only your operators' CIDRs"
            )
    return rules


def egress_rules(draft: Draft) -> list[dict[str, Any]]:
    """Gives what it lets out.

    Raises
    ------
    CannotPlan
        It keeps in what no master comes up without.
    """
    firewall = _firewall(draft)
    if not firewall.egress:
        return [dict(EVERYTHING)]
    rules = [_rule(draft.topology, firewall, rule, rule.destinations) for rule in firewall.egress]
    lacking = [
        f"{protocol} {port} ({what})"
        for protocol, port, what in _going_out(draft.topology)
        if not any(_opens(rule, protocol, port) for rule in rules)
    ]
    if lacking:
        raise CannotPlan(
            f"{firewall.name} blocks outbound {', '.join(lacking)}: add `egress` rules to it in the spec"
        )
    return rules


def _going_out(topology: Topology) -> Iterator[tuple[str, int, str]]:
    """Gives the ports that a master calls, wherever that is (facts: live-bringup 1.5)."""
    yield "tcp", 443, "images, discovery"
    if topology.overlay is not None:
        yield "udp", 51820, "KubeSpan"
    else:
        yield from (("tcp", 2380, "etcd"), ("tcp", 10250, "kubelets"), ("tcp", 50000, "the Talos API"))
    if set(topology.networks.time_servers) - {_AWS_TIME}:
        yield "udp", 123, "NTP"


def rules_are_assumed(draft: Draft) -> bool:
    """Whether default rules replace a firewall that an imported design does not specify; never on a real target."""
    unstated = any(not stated(draft.topology[machine.site], "firewall") for machine in draft.cloud)
    return unstated and not draft.target.real and _specified(draft) is None


def _specified(draft: Draft) -> Firewall | None:
    names = {m.name for m in draft.cloud}
    return next((f for f in draft.topology.of(Firewall) if names & set(f.machines)), None)


def _firewall(draft: Draft) -> Firewall:
    if (firewall := _specified(draft)) is not None:
        return firewall
    default = _default(draft)
    if rules_are_assumed(draft):
        return default
    rules = "".join(
        f"\n      - {{protocol: {rule.protocol}, ports: {'-'.join(map(str, dict.fromkeys(rule.ports)))},"
        f" sources: [{', '.join(rule.sources)}]}}"
        for rule in default.rules
    )
    raise CannotPlan(
        "no firewall in the spec covers the EC2 machines. Add one like this, with your own address range among the"
        f" sources of ports 6443 and 50000:\nfirewalls:\n  - name: {default.name}\n"
        f"    machines: [{', '.join(default.machines)}]\n    rules:{rules}"
    )


def _default(draft: Draft) -> Firewall:
    """The ports that Talos needs, open only to the cluster and its operators; KubeSpan's is open to all."""
    name = "ec2-firewall"
    cluster = (name, *(site.network for site in draft.topology.sites if site.network))
    operators = tuple(dict.fromkeys((*cluster, *draft.topology.networks.operators)))
    rules = (
        FirewallRule("udp", (51820, 51820), ("0.0.0.0/0",), "KubeSpan"),
        FirewallRule("tcp", (6443, 6443), operators, "Kubernetes API"),
        FirewallRule("tcp", (50000, 50000), operators, "Talos API"),
        FirewallRule("tcp", (50001, 50001), cluster, "trustd"),
        FirewallRule("tcp", (2379, 2380), (name,), "etcd"),
        FirewallRule("tcp", (10250, 10250), (name,), "kubelet"),
        FirewallRule("udp", (4789, 4789), (name,), "VXLAN"),
    )
    return Firewall(name=name, machines=tuple(machine.name for machine in draft.cloud), rules=rules)


def _rule(
    topology: Topology, firewall: Firewall, rule: FirewallRule | EgressRule, peers: Sequence[str]
) -> dict[str, Any]:
    return {
        "protocol": rule.protocol,
        "first": rule.ports[0],
        "last": rule.ports[1],
        "peers": sorted(_peer(topology, firewall, peer) for peer in peers),
        "why": rule.reason,
    }


def _opens(rule: dict[str, Any], protocol: str, port: int) -> bool:
    return bool(rule["protocol"] == protocol and rule["first"] <= port <= rule["last"])


def _peer(topology: Topology, firewall: Firewall, source: str) -> str:
    if source == firewall.name:
        return "self"
    site = next((s for s in topology.sites if s.name == source), None)
    if site is not None:
        return site.network
    try:
        return str(ipaddress.ip_network(source))
    except ValueError:
        raise CannotPlan(
            f"{firewall.name}: source {source!r} must be a CIDR, a site name or this firewall's name"
        ) from None
