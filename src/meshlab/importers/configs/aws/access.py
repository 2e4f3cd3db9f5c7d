"""What lets connections in to machines in AWS: security groups, and load balancers with their targets."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from meshlab.importers.configs.aws.resources import INSTANCES, Resource, Resources
from meshlab.importers.configs.normalize import name_of, range_of
from meshlab.importers.partial_spec import Part
from meshlab.model.components import EgressRule, Firewall, FirewallRule, LoadBalancer
from meshlab.model.parsing.coercion import number, text, texts

Names = Callable[[Iterable[Resource]], tuple[str, ...]]
"""Gives what the machines of some resources are called."""
_ALL = (1, 65535)
_TARGET_GROUPS = ("aws_lb_target_group", "aws_alb_target_group")
_ATTACHMENTS = tuple(f"{kind}_attachment" for kind in _TARGET_GROUPS)


def firewalls(resources: Resources, names: Names, file: str, left_out: list[str]) -> list[Part]:
    """Gives the security groups of machines, and those that these let in; what has no range or group is left out."""
    groups = {one.address: one for one in resources.of("aws_security_group") if not one.data}
    called = {address: name_of(f"{one.text('name') or one.called}-sg") for address, one in groups.items()}
    inside = {
        address: names(
            one
            for one in resources.of(*INSTANCES, "aws_autoscaling_group")
            if group in _groups_of(resources, one)
        )
        for address, group in groups.items()
    }
    rules = {address: list(_rules(resources, one, called)) for address, one in groups.items()}
    out = {address: _egress(resources, one, called) for address, one in groups.items()}
    wanted = {address for address, machines in inside.items() if machines}
    sources = {source for address in wanted for rule in rules[address] for source in rule.sources}
    sources |= {peer for address in wanted for rule in out[address] for peer in rule.destinations}
    found = []
    for address in groups:
        if address not in wanted and called[address] not in sources:
            continue
        kept = tuple(rule for rule in rules[address] if rule.sources) if address in wanted else ()
        if address in wanted and len(kept) < len(rules[address]):
            left_out.append(f"{file}: {address}: rules whose sources are not CIDRs or groups in this file")
        said: dict[str, Any] = {"machines": inside[address], "rules": kept}
        if address in wanted and out[address]:
            said["egress"] = tuple(rule for rule in out[address] if rule.destinations)
            if len(said["egress"]) < len(out[address]):
                left_out.append(
                    f"{file}: {address}: rules whose destinations are not CIDRs or groups in this file"
                )
        found.append(Part(Firewall, called[address], said, f"{file}: {address}"))
    return found


def _groups_of(resources: Resources, one: Resource) -> list[Resource]:
    """The security groups of an instance, or of the template of a scaling group."""
    holders = [one]
    for block in one.blocks("launch_template"):
        template = resources.by_id(block.get("id"))
        holders += [template] if template else []
    holders += resources.linked(one, "launch_template", "aws_launch_template")
    return [group for holder in holders for group in resources.linked(holder, "vpc_security_group_ids")]


def _egress(resources: Resources, group: Resource, called: dict[str, str]) -> list[EgressRule]:
    """What a group lets out; nothing is said of one that lets out everything."""
    rules = list(_rules(resources, group, called, "egress"))
    everywhere = {rule.protocol for rule in rules if rule.ports == _ALL and "0.0.0.0/0" in rule.sources}
    if everywhere == {"tcp", "udp"}:
        return []
    return [EgressRule(rule.protocol, rule.ports, rule.sources, rule.reason) for rule in rules]


def _rules(
    resources: Resources, group: Resource, called: dict[str, str], way: str = "ingress"
) -> Iterator[FirewallRule]:
    """What a group lets in or out, by the rules in it and by those that name it."""
    for block in group.blocks(way):
        named = (resources.by_id(one) for one in texts(block.get("security_groups")))
        yield from _rule(block, [*named, group if block.get("self") else None], called)
    for one in resources.tied(group, "security_group_id", "aws_security_group_rule"):
        if one.text("type") == way:
            others = resources.linked(one, "source_security_group_id")
            yield from _rule(one.values, [*others, group if one.values.get("self") else None], called)
    for one in resources.tied(group, "security_group_id", f"aws_vpc_security_group_{way}_rule"):
        ranges = {"cidr_blocks": [one.text("cidr_ipv4")], "ipv6_cidr_blocks": [one.text("cidr_ipv6")]}
        values = {**one.values, "protocol": one.text("ip_protocol"), **ranges}
        yield from _rule(values, resources.linked(one, "referenced_security_group_id"), called)


def _rule(block: Any, groups: Iterable[Resource | None], called: dict[str, str]) -> Iterator[FirewallRule]:
    """One rule, for TCP and UDP where it is for all protocols; other protocols have no ports and are passed over."""
    ranges = [range_of(one) for key in ("cidr_blocks", "ipv6_cidr_blocks") for one in texts(block.get(key))]
    known = [called[one.address] for one in groups if one and one.address in called]
    sources = tuple(dict.fromkeys(filter(None, (*ranges, *known))))
    protocol = str(block.get("protocol")).lower()
    ports = max(1, int(number(block.get("from_port")))), int(number(block.get("to_port")))
    every = protocol in ("-1", "all")
    for one in ("tcp", "udp"):
        if every or (protocol == one and ports[0] <= ports[1]):
            reason = text(block.get("description"))
            yield FirewallRule(one, _ALL if every else ports, sources, reason)


def balancers(resources: Resources, names: Names, file: str) -> list[Part]:
    """Gives the load balancers that have machines behind them.

    An NLB keeps the client's address where its targets are instances, unless it is told not to (AWS, "Edit target group
    attributes for your Network Load Balancer").
    """
    found = []
    for one in resources.of("aws_lb", "aws_alb"):
        listeners = resources.tied(one, "load_balancer_arn", "aws_lb_listener", "aws_alb_listener")
        groups = list({g.address: g for listener in listeners for g in _behind(resources, listener)}.values())
        targets = names(target for group in groups for target in _targets(resources, group))
        network = one.text("load_balancer_type") == "network"
        said = {
            "technology": "aws-nlb" if network else "other",
            "keeps_client_address": network and any(_keeps(group) for group in groups),
        }
        found.append(_balancer(one, [listener.number("port") for listener in listeners], targets, said, file))
    for one in resources.of("aws_elb"):
        targets = names(behind_classic(resources, one))
        ports = [number(block.get("lb_port")) for block in one.blocks("listener")]
        found.append(_balancer(one, ports, targets, {"technology": "other"}, file))
    return [part for part in found if part.get("targets")]


def behind_classic(resources: Resources, balancer: Resource) -> Iterator[Resource]:
    """Gives the instances of a classic load balancer: those that it names, and those that are attached to it."""
    yield from resources.linked(balancer, "instances", *INSTANCES)
    for tie in resources.tied(balancer, "elb", "aws_elb_attachment"):
        yield from resources.linked(tie, "instance", *INSTANCES)


def _balancer(
    one: Resource, ports: list[float], targets: tuple[str, ...], said: dict[str, Any], file: str
) -> Part:
    name = name_of(f"{one.text('name') or one.called}-lb")
    known = tuple(sorted({int(port) for port in ports if port}))
    doubts = () if known else ("ports: the file specifies no listener ports; assuming 6443",)
    said |= {"targets": tuple(dict.fromkeys(targets)), **({"ports": known} if known else {})}
    return Part(LoadBalancer, name, said, f"{file}: {one.address}", doubts)


def _behind(resources: Resources, listener: Resource) -> Iterator[Resource]:
    """The target groups that a listener forwards to."""
    for block in listener.blocks("default_action"):
        group = resources.by_id(block.get("target_group_arn"))
        if group:
            yield group
    yield from resources.linked(listener, "default_action", *_TARGET_GROUPS)


def _targets(resources: Resources, group: Resource) -> Iterator[Resource]:
    """What a target group sends to: instances, by id or address, and scaling groups."""
    for tie in resources.tied(group, "target_group_arn", *_ATTACHMENTS):
        yield from resources.linked(tie, "target_id")
        address = tie.text("target_id")
        yield from (i for i in resources.of(*INSTANCES) if address and i.text("private_ip") == address)
    yield from resources.tied(group, "target_group_arns", "aws_autoscaling_group")


def _keeps(group: Resource) -> bool:
    told = str(group.values.get("preserve_client_ip")).lower()
    return told == "true" or (told != "false" and group.text("target_type") in ("", "instance"))
