"""Import AWS security groups, and load balancers with their targets."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from meshlab.importers.configs.aws.resources import INSTANCES, Resource, Resources
from meshlab.importers.configs.normalize import name_of, range_of
from meshlab.importers.partial_spec import Part
from meshlab.model.components import EgressRule, Firewall, FirewallRule, LoadBalancer
from meshlab.model.parsing.coercion import number, text, texts

Names = Callable[[Iterable[Resource]], tuple[str, ...]]
"""A function that returns the machine names of resources."""
_ALL = (1, 65535)
_TARGET_GROUPS = ("aws_lb_target_group", "aws_alb_target_group")
_ATTACHMENTS = tuple(f"{kind}_attachment" for kind in _TARGET_GROUPS)


def firewalls(resources: Resources, names: Names, file: str, left_out: list[str]) -> list[Part]:
    """Return the machines' security groups and the groups they refer to. Rules without a known peer are skipped."""
    groups = {
        resource.address: resource for resource in resources.of("aws_security_group") if not resource.data
    }
    group_names = {
        address: name_of(f"{resource.text('name') or resource.called}-sg")
        for address, resource in groups.items()
    }
    members = {
        address: names(
            resource
            for resource in resources.of(*INSTANCES, "aws_autoscaling_group")
            if group in _groups_of(resources, resource)
        )
        for address, group in groups.items()
    }
    rules = {address: list(_rules(resources, resource, group_names)) for address, resource in groups.items()}
    egress = {address: _egress(resources, resource, group_names) for address, resource in groups.items()}
    in_use = {address for address, machines in members.items() if machines}
    sources = {source for address in in_use for rule in rules[address] for source in rule.sources}
    sources |= {peer for address in in_use for rule in egress[address] for peer in rule.destinations}
    components = []
    for address in groups:
        if address not in in_use and group_names[address] not in sources:
            continue
        ingress = tuple(rule for rule in rules[address] if rule.sources) if address in in_use else ()
        if address in in_use and len(ingress) < len(rules[address]):
            left_out.append(f"{file}: {address}: rules whose sources are not CIDRs or groups in this file")
        fields: dict[str, Any] = {"machines": members[address], "rules": ingress}
        if address in in_use and egress[address]:
            fields["egress"] = tuple(rule for rule in egress[address] if rule.destinations)
            if len(fields["egress"]) < len(egress[address]):
                left_out.append(
                    f"{file}: {address}: rules whose destinations are not CIDRs or groups in this file"
                )
        components.append(Part(Firewall, group_names[address], fields, f"{file}: {address}"))
    return components


def _groups_of(resources: Resources, one: Resource) -> list[Resource]:
    """Return the security groups of a resource and its launch template."""
    holders = [one]
    for block in one.blocks("launch_template"):
        template = resources.by_id(block.get("id"))
        holders += [template] if template else []
    holders += resources.linked(one, "launch_template", "aws_launch_template")
    return [group for holder in holders for group in resources.linked(holder, "vpc_security_group_ids")]


def _egress(resources: Resources, group: Resource, called: dict[str, str]) -> list[EgressRule]:
    """Return a group's egress rules, or an empty list if it allows all traffic."""
    rules = list(_rules(resources, group, called, "egress"))
    everywhere = {rule.protocol for rule in rules if rule.ports == _ALL and "0.0.0.0/0" in rule.sources}
    if everywhere == {"tcp", "udp"}:
        return []
    return [EgressRule(rule.protocol, rule.ports, rule.sources, rule.reason) for rule in rules]


def _rules(
    resources: Resources, group: Resource, called: dict[str, str], way: str = "ingress"
) -> Iterator[FirewallRule]:
    """Yield a group's inline and standalone rules for one direction."""
    for block in group.blocks(way):
        named = (resources.by_id(resource) for resource in texts(block.get("security_groups")))
        yield from _rule(block, [*named, group if block.get("self") else None], called)
    for resource in resources.tied(group, "security_group_id", "aws_security_group_rule"):
        if resource.text("type") == way:
            others = resources.linked(resource, "source_security_group_id")
            yield from _rule(
                resource.values, [*others, group if resource.values.get("self") else None], called
            )
    for resource in resources.tied(group, "security_group_id", f"aws_vpc_security_group_{way}_rule"):
        ranges = {
            "cidr_blocks": [resource.text("cidr_ipv4")],
            "ipv6_cidr_blocks": [resource.text("cidr_ipv6")],
        }
        values = {**resource.values, "protocol": resource.text("ip_protocol"), **ranges}
        yield from _rule(values, resources.linked(resource, "referenced_security_group_id"), called)


def _rule(block: Any, groups: Iterable[Resource | None], called: dict[str, str]) -> Iterator[FirewallRule]:
    """Yield the TCP and UDP rules of a block. Other protocols are ignored."""
    ranges = [range_of(item) for key in ("cidr_blocks", "ipv6_cidr_blocks") for item in texts(block.get(key))]
    known = [called[item.address] for item in groups if item and item.address in called]
    sources = tuple(dict.fromkeys(filter(None, (*ranges, *known))))
    protocol = str(block.get("protocol")).lower()
    ports = max(1, int(number(block.get("from_port")))), int(number(block.get("to_port")))
    all_protocols = protocol in ("-1", "all")
    for item in ("tcp", "udp"):
        if all_protocols or (protocol == item and ports[0] <= ports[1]):
            reason = text(block.get("description"))
            yield FirewallRule(item, _ALL if all_protocols else ports, sources, reason)


def balancers(resources: Resources, names: Names, file: str) -> list[Part]:
    """Return the load balancers that have machines as targets.

    By default, an NLB preserves the client IP for instance targets (AWS, "Edit target group attributes for your
    Network Load Balancer").
    """
    components = []
    for resource in resources.of("aws_lb", "aws_alb"):
        listeners = resources.tied(resource, "load_balancer_arn", "aws_lb_listener", "aws_alb_listener")
        groups = list({g.address: g for listener in listeners for g in _behind(resources, listener)}.values())
        targets = names(target for group in groups for target in _targets(resources, group))
        network = resource.text("load_balancer_type") == "network"
        fields = {
            "technology": "aws-nlb" if network else "other",
            "keeps_client_address": network and any(_keeps(group) for group in groups),
        }
        components.append(
            _balancer(resource, [listener.number("port") for listener in listeners], targets, fields, file)
        )
    for resource in resources.of("aws_elb"):
        targets = names(behind_classic(resources, resource))
        ports = [number(block.get("lb_port")) for block in resource.blocks("listener")]
        components.append(_balancer(resource, ports, targets, {"technology": "other"}, file))
    return [part for part in components if part.get("targets")]


def behind_classic(resources: Resources, balancer: Resource) -> Iterator[Resource]:
    """Yield the listed and attached instances of a Classic Load Balancer."""
    yield from resources.linked(balancer, "instances", *INSTANCES)
    for attachment in resources.tied(balancer, "elb", "aws_elb_attachment"):
        yield from resources.linked(attachment, "instance", *INSTANCES)


def _balancer(
    one: Resource, ports: list[float], targets: tuple[str, ...], said: dict[str, Any], file: str
) -> Part:
    name = name_of(f"{one.text('name') or one.called}-lb")
    known = tuple(sorted({int(port) for port in ports if port}))
    gaps = () if known else ("ports: the file specifies no listener ports; assuming 6443",)
    said |= {"targets": tuple(dict.fromkeys(targets)), **({"ports": known} if known else {})}
    return Part(LoadBalancer, name, said, f"{file}: {one.address}", gaps)


def _behind(resources: Resources, listener: Resource) -> Iterator[Resource]:
    """The target groups that a listener forwards to."""
    for block in listener.blocks("default_action"):
        group = resources.by_id(block.get("target_group_arn"))
        if group:
            yield group
    yield from resources.linked(listener, "default_action", *_TARGET_GROUPS)


def _targets(resources: Resources, group: Resource) -> Iterator[Resource]:
    """Yield a target group's instances, matched by id or address, and its Auto Scaling groups."""
    for attachment in resources.tied(group, "target_group_arn", *_ATTACHMENTS):
        yield from resources.linked(attachment, "target_id")
        address = attachment.text("target_id")
        yield from (i for i in resources.of(*INSTANCES) if address and i.text("private_ip") == address)
    yield from resources.tied(group, "target_group_arns", "aws_autoscaling_group")


def _keeps(group: Resource) -> bool:
    setting = str(group.values.get("preserve_client_ip")).lower()
    return setting == "true" or (setting != "false" and group.text("target_type") in ("", "instance"))
