"""Translate the spec's firewall into security group rules."""

import ipaddress
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple, cast

from meshlab.live.aws.objects import GroupRule
from meshlab.model import EgressRule, Firewall, FirewallRule, Topology
from meshlab.model.firewall.rules import (
    find_firewalls,
    list_chain_nodes,
    list_exposure_rules,
    list_operator_rules,
    list_peer_rules,
    list_sources,
    resolve_rules,
)
from meshlab.model.network.ranges import AddressSet, is_internet
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems import ingress
from meshlab.review.interface import is_specified

PRIVATE_API_PORTS = {6443: "the Kubernetes API", 50000: "the Talos API"}
_AWS_TIME_SYNC_ADDRESS = "169.254.169.123"
"""Security groups do not filter traffic to it, as with the VPC resolver and the metadata service."""


@dataclass(frozen=True, kw_only=True)
class SecurityRule:
    """A rule of the security group. `peers` are CIDRs, or ``self`` for the group itself."""

    protocol: str
    first_port: int = setting(key="first")
    last_port: int = setting(key="last")
    peers: tuple[str, ...]
    description: str = setting(key="why")

    def allows(self, protocol: str, port: int) -> bool:
        return self.protocol == protocol and self.first_port <= port <= self.last_port


class PeerRule(NamedTuple):
    """What a rule allows for one of its peers. EC2 adds, compares and counts rules in this form."""

    protocol: str
    first_port: int
    last_port: int
    peer: str

    @property
    def ports(self) -> str:
        """Such as ``443`` or ``2379-2380``."""
        if self.first_port == self.last_port:
            return str(self.first_port)
        return f"{self.first_port}-{self.last_port}"


ALLOW_ALL_EGRESS = SecurityRule(
    protocol="-1", first_port=-1, last_port=-1, peers=("0.0.0.0/0",), description=""
)
"""The default outbound rule of a new security group. In EC2, -1 means all protocols or ports."""


def flatten_rules(rules: Iterable[SecurityRule | GroupRule]) -> set[PeerRule]:
    """Return planned or existing rules as a set that can be compared."""
    return {
        PeerRule(rule.protocol, rule.first_port, rule.last_port, peer)
        for rule in rules
        for peer in rule.peers
    }


def list_allowed_peers(rules: Iterable[SecurityRule], tcp_port: int) -> list[str]:
    """Return the peers that may use a TCP port."""
    return [peer for rule in rules if rule.allows("tcp", tcp_port) for peer in rule.peers]


def build_ingress_rules(builder: PlanBuilder) -> tuple[SecurityRule, ...]:
    """Return the inbound security group rules of the EC2 machines, including those for operators and chain nodes.

    Raises
    ------
    CannotPlan
        There is no firewall in the spec, it opens 6443, 50000 or a port that another firewall closes to the world, or
        it opens an exposed chain to other sources.
    """
    firewall = _require_firewall(builder)
    rules = [_convert_rule(builder.topology, firewall, rule, rule.sources) for rule in firewall.rules]
    rules = [rule for rule in rules if rule.peers]
    for port, purpose in PRIVATE_API_PORTS.items():
        if is_internet(*list_allowed_peers(rules, port)):
            raise CannotPlan(
                f"{firewall.name} opens {purpose} (tcp {port}) to the internet; allow only your operators' CIDRs"
            )
    if not builder.report_only:
        _require_stated_public_ports(builder, firewall)
    for rule in _list_missing_rules(builder, rules):
        rules.append(_convert_rule(builder.topology, firewall, rule, rule.sources))
    return tuple(rules)


def _require_stated_public_ports(builder: PlanBuilder, shared: Firewall) -> None:
    """All instances get the `shared` firewall, which must not expose a port that a machine's own firewalls close."""
    topology = builder.topology
    public = [rule for rule in resolve_rules(topology, [shared]) if is_internet(*rule.sources)]
    for machine in builder.cloud_machines:
        own = find_firewalls(topology, machine)
        if own and (closed := ingress.find_blocked(public, resolve_rules(topology, own))):
            raise CannotPlan(
                f"{machine.name} would have {ingress.format_ports(closed)} open to the internet, because all EC2"
                f" instances share the rules of {shared.name}. Narrow those rules, or list it in {shared.name}"
            )


def _list_missing_rules(builder: PlanBuilder, stated: Sequence[SecurityRule]) -> list[FirewallRule]:
    """Return one rule for each source that an API or a chain node still lacks, since EC2 rejects duplicates."""
    topology = builder.topology
    rules = []
    for rule in stated:
        # Only an outbound rule can be for all protocols.
        protocol = cast(Literal["tcp", "udp"], rule.protocol)
        cidrs = tuple(set(rule.peers) - {"self"})
        rules.append(FirewallRule(protocol, (rule.first_port, rule.last_port), cidrs))
    for machine in builder.cloud_machines:
        chains = list_chain_nodes(topology, machine)
        chain_rules = (*list_peer_rules(chains), *list_exposure_rules(topology, chains))
        for need in (*list_operator_rules(topology, machine), *chain_rules):
            rules += _split_missing(need, rules)
    if not builder.report_only:
        for machine in builder.cloud_machines:
            ingress.require_source_limits(topology, machine, rules)
    return rules[len(stated) :]


def _split_missing(need: FirewallRule, rules: Sequence[FirewallRule]) -> list[FirewallRule]:
    """Return a rule for each source that `rules` block. A need with a range of ports has only one source."""
    if len(need.sources) == 1:
        return ingress.find_blocked([need], rules)
    admitted = AddressSet(list_sources(rules, need.protocol, need.ports[0]))
    return [
        replace(need, sources=(cidr,)) for cidr in dict.fromkeys(need.sources) if admitted.list_missing(cidr)
    ]


def build_egress_rules(builder: PlanBuilder) -> tuple[SecurityRule, ...]:
    """Return the outbound rules, or raise `CannotPlan` if they block a port that the EC2 machines need."""
    firewall = _require_firewall(builder)
    if not firewall.egress:
        return (ALLOW_ALL_EGRESS,)
    rules = [_convert_rule(builder.topology, firewall, rule, rule.destinations) for rule in firewall.egress]
    blocked = [
        f"{protocol} {port} ({purpose})"
        for protocol, port, purpose in _iter_required_egress(builder)
        if not any(rule.allows(protocol, port) for rule in rules)
    ]
    if blocked:
        raise CannotPlan(
            f"{firewall.name} blocks outbound {', '.join(blocked)}: add `egress` rules to it in the spec"
        )
    return tuple(rules)


def _iter_required_egress(builder: PlanBuilder) -> Iterator[tuple[str, int, str]]:
    """Yield the protocol, port and purpose of each outbound connection that the EC2 machines need."""
    topology = builder.topology
    yield "tcp", 443, "images, discovery"
    if topology.overlay is not None:
        yield "udp", 51820, "KubeSpan"
    else:
        yield from (("tcp", 2380, "etcd"), ("tcp", 10250, "kubelets"), ("tcp", 50000, "the Talos API"))
    if set(topology.networks.time_servers) - {_AWS_TIME_SYNC_ADDRESS}:
        yield "udp", 123, "NTP"
    chains = {
        chain.name: chain
        for machine in builder.cloud_machines
        for chain in list_chain_nodes(topology, machine)
    }
    for rule in list_peer_rules(chains.values()):
        yield from ((rule.protocol, port, rule.reason) for port in dict.fromkeys(rule.ports))


def uses_default_rules(builder: PlanBuilder) -> bool:
    """Whether default rules replace a firewall that an imported design does not specify; never on a real target."""
    is_unspecified = any(
        not is_specified(builder.topology[machine.site], "firewall") for machine in builder.cloud_machines
    )
    return is_unspecified and not builder.target.real and _find_specified_firewall(builder) is None


def _find_specified_firewall(builder: PlanBuilder) -> Firewall | None:
    names = {machine.name for machine in builder.cloud_machines}
    for firewall in builder.topology.get_components(Firewall):
        if names & set(firewall.machines):
            return firewall
    return None


def _require_firewall(builder: PlanBuilder) -> Firewall:
    if (firewall := _find_specified_firewall(builder)) is not None:
        return firewall
    default = _build_default_firewall(builder)
    if uses_default_rules(builder):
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


def _build_default_firewall(builder: PlanBuilder) -> Firewall:
    """The ports that Talos needs, open only to the cluster and its operators; KubeSpan's is open to all."""
    name = "ec2-firewall"
    cluster = (name, *(site.network for site in builder.topology.sites if site.network))
    operators = tuple(dict.fromkeys((*cluster, *builder.topology.networks.operators)))
    rules = (
        FirewallRule("udp", (51820, 51820), ("0.0.0.0/0",), "KubeSpan"),
        FirewallRule("tcp", (6443, 6443), operators, "Kubernetes API"),
        FirewallRule("tcp", (50000, 50000), operators, "Talos API"),
        FirewallRule("tcp", (50001, 50001), cluster, "trustd"),
        FirewallRule("tcp", (2379, 2380), (name,), "etcd"),
        FirewallRule("tcp", (10250, 10250), (name,), "kubelet"),
        FirewallRule("udp", (4789, 4789), (name,), "VXLAN"),
    )
    return Firewall(
        name=name, machines=tuple(machine.name for machine in builder.cloud_machines), rules=rules
    )


def _convert_rule(
    topology: Topology, firewall: Firewall, rule: FirewallRule | EgressRule, peers: Sequence[str]
) -> SecurityRule:
    unused_sites = {component.name for component in topology.candidates}
    resolved_peers = sorted(
        _resolve_peer(topology, firewall, peer) for peer in peers if peer not in unused_sites
    )
    first_port, last_port = rule.ports
    return SecurityRule(
        protocol=rule.protocol,
        first_port=first_port,
        last_port=last_port,
        peers=tuple(resolved_peers),
        description=rule.reason,
    )


def _resolve_peer(topology: Topology, firewall: Firewall, source: str) -> str:
    if source == firewall.name:
        return "self"
    site = next((candidate for candidate in topology.sites if candidate.name == source), None)
    if site is not None:
        return site.network
    try:
        return str(ipaddress.ip_network(source))
    except ValueError:
        raise CannotPlan(
            f"{firewall.name}: source {source!r} must be a CIDR, a site name or this firewall's name"
        ) from None
