"""Import AWS security groups, and load balancers with their targets."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from meshlab.base.parsing.coercion import as_number, as_string, as_strings
from meshlab.importers.configs.aws.resources import (
    INSTANCE_RESOURCE_TYPES,
    MACHINE_RESOURCE_TYPES,
    Resource,
    Resources,
)
from meshlab.importers.configs.normalize import normalize_cidr, normalize_name
from meshlab.importers.partial_spec import PartialComponent
from meshlab.model.components import EgressRule, Firewall, FirewallRule, LoadBalancer

MachineNameLookup = Callable[[Iterable[Resource]], tuple[str, ...]]
"""A function that returns the machine names of resources."""
_ALL_PORTS = (1, 65535)
_API_PORTS = {6443, 50000}
_TARGET_GROUPS = ("aws_lb_target_group", "aws_alb_target_group")
_ATTACHMENTS = tuple(f"{kind}_attachment" for kind in _TARGET_GROUPS)


def import_firewalls(
    resources: Resources, get_machine_names: MachineNameLookup, file: str, left_out: list[str]
) -> list[PartialComponent]:
    """Return the machines' security groups and the groups they refer to. Rules without a known peer are skipped."""
    groups = {
        resource.address: resource
        for resource in resources.find_by_type("aws_security_group")
        if not resource.data
    }
    group_names = {
        address: normalize_name(f"{resource.text('name') or resource.display_name}-sg")
        for address, resource in groups.items()
    }
    members = {
        address: get_machine_names(
            resource
            for resource in resources.find_by_type(*MACHINE_RESOURCE_TYPES)
            if group in _find_security_groups(resources, resource)
        )
        for address, group in groups.items()
    }
    rules = {
        address: list(_iter_rules(resources, resource, group_names)) for address, resource in groups.items()
    }
    egress = {
        address: _collect_egress_rules(resources, resource, group_names)
        for address, resource in groups.items()
    }
    in_use = {address for address, machines in members.items() if machines}
    sources = {source for address in in_use for rule in rules[address] for source in rule.sources}
    sources |= {peer for address in in_use for rule in egress[address] for peer in rule.destinations}
    components = []
    for address in groups:
        if address not in in_use and group_names[address] not in sources:
            continue
        ingress = tuple(rule for rule in rules[address] if rule.sources) if address in in_use else ()
        fields: dict[str, Any] = {"machines": members[address], "rules": ingress}
        unresolved = ["sources"] if address in in_use and len(ingress) < len(rules[address]) else []
        if address in in_use and egress[address]:
            fields["egress"] = tuple(rule for rule in egress[address] if rule.destinations)
            if len(fields["egress"]) < len(egress[address]):
                unresolved.append("destinations")
        for peers in unresolved:
            left_out.append(f"{file}: {address}: rules whose {peers} are not CIDRs or groups in this file")
        components.append(PartialComponent(Firewall, group_names[address], fields, f"{file}: {address}"))
    return components


def _find_security_groups(resources: Resources, resource: Resource) -> list[Resource]:
    """Return the security groups of a resource and its launch template."""
    holders = [resource]
    for block in resource.blocks("launch_template"):
        template = resources.by_id(block.get("id"))
        holders += [template] if template else []
    holders += resources.find_referenced(resource, "launch_template", "aws_launch_template")
    return [
        group for holder in holders for group in resources.find_referenced(holder, "vpc_security_group_ids")
    ]


def _collect_egress_rules(
    resources: Resources, group: Resource, group_names: dict[str, str]
) -> list[EgressRule]:
    """Return a group's egress rules, or an empty list if it allows all traffic."""
    rules = list(_iter_rules(resources, group, group_names, "egress"))
    unrestricted_protocols = {
        rule.protocol for rule in rules if rule.ports == _ALL_PORTS and "0.0.0.0/0" in rule.sources
    }
    if unrestricted_protocols == {"tcp", "udp"}:
        return []
    return [EgressRule(rule.protocol, rule.ports, rule.sources, rule.reason) for rule in rules]


def _iter_rules(
    resources: Resources, group: Resource, group_names: dict[str, str], direction: str = "ingress"
) -> Iterator[FirewallRule]:
    """Yield a group's inline and standalone rules for one direction."""
    for block in group.blocks(direction):
        peer_groups = (resources.by_id(resource) for resource in as_strings(block.get("security_groups")))
        yield from _parse_rule(block, [*peer_groups, group if block.get("self") else None], group_names)
    for resource in resources.find_referrers(group, "security_group_id", "aws_security_group_rule"):
        if resource.text("type") == direction:
            source_groups = resources.find_referenced(resource, "source_security_group_id")
            yield from _parse_rule(
                resource.values, [*source_groups, group if resource.values.get("self") else None], group_names
            )
    for resource in resources.find_referrers(
        group, "security_group_id", f"aws_vpc_security_group_{direction}_rule"
    ):
        ranges = {
            "cidr_blocks": [resource.text("cidr_ipv4")],
            "ipv6_cidr_blocks": [resource.text("cidr_ipv6")],
        }
        values = {**resource.values, "protocol": resource.text("ip_protocol"), **ranges}
        yield from _parse_rule(
            values, resources.find_referenced(resource, "referenced_security_group_id"), group_names
        )


def _parse_rule(
    block: Any, groups: Iterable[Resource | None], group_names: dict[str, str]
) -> Iterator[FirewallRule]:
    """Yield the TCP and UDP rules of a block. Other protocols are ignored."""
    ranges = [
        normalize_cidr(item)
        for key in ("cidr_blocks", "ipv6_cidr_blocks")
        for item in as_strings(block.get(key))
    ]
    peer_group_names = [group_names[item.address] for item in groups if item and item.address in group_names]
    sources = tuple(dict.fromkeys(filter(None, (*ranges, *peer_group_names))))
    protocol = str(block.get("protocol")).lower()
    ports = max(1, int(as_number(block.get("from_port")))), int(as_number(block.get("to_port")))
    all_protocols = protocol in ("-1", "all")
    for item in ("tcp", "udp"):
        if all_protocols or (protocol == item and ports[0] <= ports[1]):
            reason = as_string(block.get("description"))
            yield FirewallRule(item, _ALL_PORTS if all_protocols else ports, sources, reason)


def import_load_balancers(
    resources: Resources, get_machine_names: MachineNameLookup, file: str
) -> list[PartialComponent]:
    """Return the load balancers that have machines as targets.

    By default, an NLB preserves the client IP for instance targets (AWS, "Edit target group attributes for your
    Network Load Balancer").
    """
    components = []
    for resource in resources.find_by_type("aws_lb", "aws_alb"):
        listeners = resources.find_referrers(
            resource, "load_balancer_arn", "aws_lb_listener", "aws_alb_listener"
        )
        groups = [group for listener in listeners for group in _find_target_groups(resources, listener)]
        targets = get_machine_names(target for group in groups for target in _iter_targets(resources, group))
        is_nlb = resource.text("load_balancer_type") == "network"
        fields = {
            "technology": "aws-nlb" if is_nlb else "other",
            "keeps_client_address": is_nlb and any(_preserves_client_ip(group) for group in groups),
        }
        ports = [listener.number("port") for listener in listeners]
        components.append(_build_load_balancer(resource, ports, targets, fields, file))
    for resource in resources.find_by_type("aws_elb"):
        targets = get_machine_names(_find_classic_targets(resources, resource))
        ports = [as_number(block.get("lb_port")) for block in resource.blocks("listener")]
        components.append(_build_load_balancer(resource, ports, targets, {"technology": "other"}, file))
    return [part for part in components if part.get("targets")]


def find_api_targets(resources: Resources) -> set[str]:
    """Return the addresses of the load balancer targets for the Kubernetes and Talos API ports."""
    targets: list[Resource] = []
    for attachment in resources.find_by_type(*_ATTACHMENTS):
        groups = resources.find_referenced(attachment, "target_group_arn", *_TARGET_GROUPS)
        if any(resource.number("port") in _API_PORTS for resource in (attachment, *groups)):
            targets += resources.find_referenced(attachment, "target_id")
    for scaling_group in resources.find_by_type("aws_autoscaling_group"):
        groups = resources.find_referenced(scaling_group, "target_group_arns", *_TARGET_GROUPS)
        if any(group.number("port") in _API_PORTS for group in groups):
            targets.append(scaling_group)
    for balancer in resources.find_by_type("aws_elb"):
        if any(as_number(block.get("instance_port")) in _API_PORTS for block in balancer.blocks("listener")):
            targets += _find_classic_targets(resources, balancer)
    return {target.address for target in targets}


def _find_classic_targets(resources: Resources, balancer: Resource) -> Iterator[Resource]:
    """Yield the listed and attached instances of a Classic Load Balancer."""
    yield from resources.find_referenced(balancer, "instances", *INSTANCE_RESOURCE_TYPES)
    for attachment in resources.find_referrers(balancer, "elb", "aws_elb_attachment"):
        yield from resources.find_referenced(attachment, "instance", *INSTANCE_RESOURCE_TYPES)


def _build_load_balancer(
    resource: Resource, ports: list[float], targets: tuple[str, ...], fields: dict[str, Any], file: str
) -> PartialComponent:
    name = normalize_name(f"{resource.text('name') or resource.display_name}-lb")
    listener_ports = tuple(sorted({int(port) for port in ports if port}))
    gaps = () if listener_ports else ("ports: the file specifies no listener ports; assuming 6443",)
    fields |= {
        "targets": tuple(dict.fromkeys(targets)),
        **({"ports": listener_ports} if listener_ports else {}),
    }
    return PartialComponent(LoadBalancer, name, fields, f"{file}: {resource.address}", gaps)


def _find_target_groups(resources: Resources, listener: Resource) -> Iterator[Resource]:
    """The target groups that a listener forwards to."""
    for block in listener.blocks("default_action"):
        group = resources.by_id(block.get("target_group_arn"))
        if group:
            yield group
    yield from resources.find_referenced(listener, "default_action", *_TARGET_GROUPS)


def _iter_targets(resources: Resources, group: Resource) -> Iterator[Resource]:
    """Yield a target group's instances, matched by id or address, and its Auto Scaling groups."""
    for attachment in resources.find_referrers(group, "target_group_arn", *_ATTACHMENTS):
        yield from resources.find_referenced(attachment, "target_id")
        address = attachment.text("target_id")
        instances = resources.find_by_type(*INSTANCE_RESOURCE_TYPES)
        yield from (instance for instance in instances if address and instance.text("private_ip") == address)
    yield from resources.find_referrers(group, "target_group_arns", "aws_autoscaling_group")


def _preserves_client_ip(group: Resource) -> bool:
    setting = str(group.values.get("preserve_client_ip")).lower()
    return setting == "true" or (setting != "false" and group.text("target_type") in ("", "instance"))
