"""Import EC2 instances and Auto Scaling groups as machines, with their disks and networks.

Attributes are those of the provider hashicorp/aws 5 and 6 (registry.terraform.io/providers/hashicorp/aws).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from meshlab.importers.configs.aws.access import balancers, behind_classic, firewalls
from meshlab.importers.configs.aws.resources import INSTANCES, Resource, Resources
from meshlab.importers.configs.normalize import address_of, name_of, range_of
from meshlab.importers.configs.places import place
from meshlab.importers.configs.roles import beside_the_cluster, role_by_names, role_by_tags
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model import components as c
from meshlab.model.parsing.coercion import mappings, number, text, texts

GIB = 2.0**30
_MOST = 10_000
_ANY = "any type that meets its instance requirements"
EBS_TYPES: dict[str, Any] = {kind: kind for kind in ("gp2", "gp3", "io1", "io2", "st1", "sc1", "standard")}
_API_PORTS = {6443, 50000}
_TAKEN = re.compile(
    r"aws_(?:(?:default_)?vpc|(?:default_)?subnet|instance|spot_instance_request|autoscaling_group|launch_\w+|ebs_volume|volume_attachment|eip\w*|security_group\w*"
    r"|vpc_security_group_\w+|lb|alb|elb|elb_attachment|lb_listener|lb_target_group\w*|alb_listener|alb_target_group\w*)"
)
_AROUND = re.compile(
    r"aws_(?:iam_\w+|key_pair|route_table\w*|route|internet_gateway|main_route_table_association|network_interface)|(?!aws_).*"
)
"""Boilerplate and non-AWS resource types, which are skipped without a note."""


@dataclass
class Machines:
    """The machines imported so far, by resource address, with their sites and zones."""

    parts: dict[str, list[Part]] = field(default_factory=dict)
    places: dict[str, Part] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)

    def names(self, resources: Iterable[Resource]) -> tuple[str, ...]:
        """Return the names of the machines that the resources create."""
        return tuple(part.name for resource in resources for part in self.parts.get(resource.address, ()))


def stated(resources: Resources, file: str) -> Stated:
    """Convert AWS resources to a partial spec."""
    machines = Machines()
    groups: list[Part] = []
    names = _names([resource for resource in resources.of(*INSTANCES) if not resource.data])
    api_targets = _behind_the_api(resources)
    for resource in resources.of(*INSTANCES):
        where = f"{file}: {resource.address}"
        if resource.data:
            continue
        if beside_the_cluster(resource.called, resource.base) and not role_by_tags(resource.values):
            machines.left_out.append(f"{where}: the name suggests it is not a cluster node")
            continue
        name = names[resource.address]
        machines.parts[resource.address] = [
            _instance(resources, resource, name, where, machines, resource.address in api_targets)
        ]
    for resource in resources.of("aws_autoscaling_group"):
        groups += _group(
            resources, resource, f"{file}: {resource.address}", machines, resource.address in api_targets
        )
    machine_parts = [part for parts in machines.parts.values() for part in parts]
    lists = (
        balancers(resources, machines.names, file),
        firewalls(resources, machines.names, file, machines.left_out),
    )
    others = Counter(
        resource.type
        for resource in resources.all
        if not resource.data and not _TAKEN.fullmatch(resource.type)
    )
    machines.left_out += [
        f"{file}: {count} of {kind}" for kind, count in sorted(others.items()) if not _AROUND.fullmatch(kind)
    ]
    parts = (
        *_networks(resources, machines, machine_parts, file),
        *machine_parts,
        *groups,
        *lists[0],
        *lists[1],
    )
    machines.left_out += [
        f"{file}: {address}: {attribute} is {local}, which a Terraform plan does not resolve, so related resources "
        "may be missing; import the state or the .tf files"
        for (address, attribute), local in resources.unfollowed.items()
    ]
    return Stated(parts, left_out=tuple(machines.left_out))


def _names(instances: list[Resource]) -> dict[str, str]:
    """Map each instance address to the first of its candidate names that is unique."""
    choices = [
        (
            resource,
            (
                resource.called,
                "-".join(filter(None, (resource.base.split(".")[-1], resource.key))),
                resource.path,
            ),
        )
        for resource in instances
    ]
    counts = [Counter(names) for names in zip(*(names for _, names in choices), strict=True)]
    return {
        resource.address: next(
            (n for n, count in zip(names, counts, strict=True) if count[n] == 1), resource.address
        )
        for resource, names in choices
    }


def _instance(
    resources: Resources, one: Resource, name: str, where: str, machines: Machines, first: bool
) -> Part:
    subnets = resources.linked(one, "subnet_id", "aws_subnet", "aws_default_subnet")
    explicit_zone = one.text("availability_zone")
    zones = [explicit_zone] if explicit_zone else [subnet.text("availability_zone") for subnet in subnets]
    zone = next(iter(zones), "")
    fields, gaps = _role(one, first)
    region = one.text("region") or resources.where
    if subnets and region and not zone:
        zone = f"{region}{_letter(resources, subnets[0])}"
        gaps += (f"zone: the subnet has no zone; assuming {zone} for all of {subnets[0].called}",)
    if len(set(zones)) > 1:
        gaps += (f"zone: the subnets of {where} span {', '.join(sorted(set(zones)))}; assuming {zone}",)
    fields |= _place(region, zone, where, machines)
    if address := address_of(one.text("private_ip")):
        fields["address"] = address
    template = _template(resources, one)
    if kind := one.text("instance_type") or (template.text("instance_type") if template else ""):
        fields["instance_type"] = kind
    disks = tuple(_disks(resources, one)) or _disks_of(template)
    if disks:
        fields["disks"] = disks
    elastic_ips = [*resources.tied(one, "instance", "aws_eip")]
    for attachment in resources.tied(one, "instance_id", "aws_eip_association"):
        elastic_ips += resources.linked(attachment, "allocation_id", "aws_eip")
    public = one.text("public_ip") or next((ip.text("public_ip") for ip in elastic_ips), "")
    if elastic_ips:
        fields["elastic_ip"] = True
    if public or elastic_ips or one.values.get("associate_public_ip_address") is True:
        fields["public_address"] = True
    elif one.values.get("associate_public_ip_address") is False:
        fields["public_address"] = False
    elif "public_ip" not in one.values and subnets:  # not created yet, so the subnet decides
        fields["public_address"] = subnets[0].values.get("map_public_ip_on_launch") is True
    ids = {"instance": one.text("id"), "address": public, "hostname": one.text("private_dns")}
    return Part(
        c.Machine, name_of(name), fields, where, gaps, {key: value for key, value in ids.items() if value}
    )


def _group(
    resources: Resources, one: Resource, where: str, machines: Machines, first: bool
) -> Iterator[Part]:
    """Yield an Auto Scaling group, and spread its desired number of machines over its zones."""
    count = int(one.number("desired_capacity") or one.number("min_size"))
    shared_gaps: tuple[str, ...] = ()
    if count and (unit := one.text("desired_capacity_type")) not in ("", "units"):
        shared_gaps = (f"machines: {where} requests {count} {unit}, not an instance count; assuming one",)
        count = 1
    name = name_of(one.text("name") or one.called)
    subnets = resources.linked(one, "vpc_zone_identifier", "aws_subnet", "aws_default_subnet")
    zones = sorted({subnet.text("availability_zone") for subnet in subnets} - {""})
    zones = zones or texts(one.values.get("availability_zones"))
    template = _template(resources, one)
    types = _types(one)
    kind = next(iter(types), template.text("instance_type") if template else "")
    if types:
        shared_gaps += (f"instance-type: {where} allows {' or '.join(types)}",)
    if not count:
        machines.left_out.append(f"{where}: the instance count is zero or unspecified")
        return
    if count > _MOST:
        machines.left_out.append(f"{where}: {count} machines, of which only {_MOST} were imported")
    members = []
    for i in range(min(count, _MOST)):
        fields, gaps = _role(one, first)
        gaps += (f"name: {where} creates {count} unnamed machines", *shared_gaps)
        fields |= _place(
            one.text("region") or resources.where, zones[i % len(zones)] if zones else "", where, machines
        )
        if len(zones) > 1:
            gaps += ("zone: the group spans several zones; this machine's zone is assumed",)
        if kind and kind != _ANY:
            fields["instance_type"] = kind
        if disks := template and (_disks_of(template) or tuple(_disks(resources, template))):
            fields["disks"] = disks
        members.append(Part(c.Machine, f"{name}-{i + 1}", fields, where, gaps, named=False))
    machines.parts[one.address] = members
    group = {"technology": "autoscaling-group", "machines": tuple(part.name for part in members)}
    yield Part(c.MachineGroup, name, group, where)


def _template(resources: Resources, one: Resource) -> Resource | None:
    """Return the launch template, referenced directly or through a mixed instances policy."""
    policy = [b for p in one.blocks("mixed_instances_policy") for b in mappings(p.get("launch_template"))]
    ids = [b.get("id") for b in one.blocks("launch_template")]
    ids += [
        s.get("launch_template_id") for b in policy for s in mappings(b.get("launch_template_specification"))
    ]
    by_id = next((template for i in ids if (template := resources.by_id(i))), None)
    keys = ("launch_template", "mixed_instances_policy")
    named = (template for key in keys for template in resources.linked(one, key, "aws_launch_template"))
    names = {
        one.text("launch_configuration"),
        *(text(b.get("name")) for b in one.blocks("launch_template")),
    } - {""}
    by_name = (
        t for t in resources.of("aws_launch_template", "aws_launch_configuration") if t.text("name") in names
    )
    legacy = resources.linked(one, "launch_configuration", "aws_launch_configuration")
    return by_id or next(named, None) or next(by_name, None) or next(iter(legacy), None)


def _disks_of(template: Resource | None) -> tuple[c.Disk, ...]:
    """Return the volumes of a launch template. The first is the system disk."""
    mapped = template.blocks("block_device_mappings") if template else []
    devices = [(b, e) for b in mapped for e in mappings(b.get("ebs"))]
    disks: list[c.Disk] = []
    for index, (device, ebs) in enumerate(devices):
        disks += _disk(ebs, str(device.get("device_name")), index == 0)
    return tuple(disks)


def _types(one: Resource) -> tuple[str, ...]:
    """Return the instance types in a group's mixed instances policy."""
    policy = [b for p in one.blocks("mixed_instances_policy") for b in mappings(p.get("launch_template"))]
    overrides = [other for b in policy for other in mappings(b.get("override"))]
    return tuple(dict.fromkeys(text(other.get("instance_type")) or _ANY for other in overrides))


def _role(one: Resource, first: bool) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the role and its gaps. API targets are control-plane nodes; otherwise tags and names decide."""
    if first:
        return {"role": "control-plane"}, ()
    if role := role_by_tags(one.values):
        return {"role": role}, ()
    return role_by_names(
        one.called, one.text("name"), one.text("name_prefix"), one.base.split(".")[-1], one.path
    )


def _behind_the_api(resources: Resources) -> set[str]:
    """Return the addresses of the load balancer targets for the Kubernetes and Talos API ports."""
    addresses: set[str] = set()
    for attachment in resources.of("aws_lb_target_group_attachment", "aws_alb_target_group_attachment"):
        groups = resources.linked(
            attachment, "target_group_arn", "aws_lb_target_group", "aws_alb_target_group"
        )
        if {attachment.number("port"), *(group.number("port") for group in groups)} & _API_PORTS:
            addresses |= {resource.address for resource in resources.linked(attachment, "target_id")}
    for resource in resources.of("aws_autoscaling_group"):
        groups = resources.linked(
            resource, "target_group_arns", "aws_lb_target_group", "aws_alb_target_group"
        )
        if {group.number("port") for group in groups} & _API_PORTS:
            addresses.add(resource.address)
    for resource in resources.of("aws_elb"):
        if {number(listener.get("instance_port")) for listener in resource.blocks("listener")} & _API_PORTS:
            addresses |= {instance.address for instance in behind_classic(resources, resource)}
    return addresses


def _letter(resources: Resources, subnet: Resource) -> str:
    """Assign zones a, b and c in turn to subnets without a zone."""
    zoneless = [
        resource.address for resource in resources.of("aws_subnet") if not resource.text("availability_zone")
    ]
    return "abc"[zoneless.index(subnet.address) % 3] if subnet.address in zoneless else "a"


def _place(region: str, zone: str, where: str, machines: Machines) -> dict[str, str]:
    region = zone.rstrip("abcdefgh") if re.match(r"[a-z]{2}-", zone) else region
    fields, parts = place(region, zone, where, "aws")
    machines.places |= {part.name: part for part in parts}
    return fields


def _networks(resources: Resources, machines: Machines, found: list[Part], file: str) -> Iterator[Part]:
    """Yield sites with their VPC's CIDR, and zones with their subnet's CIDR if only one subnet is used."""
    used = [
        subnet
        for resource in resources.of(*INSTANCES, "aws_autoscaling_group")
        if resource.address in machines.parts
        for key in ("subnet_id", "vpc_zone_identifier")
        for subnet in resources.linked(resource, key, "aws_subnet", "aws_default_subnet")
    ]
    vpcs = [
        vpc for subnet in used for vpc in resources.linked(subnet, "vpc_id", "aws_vpc", "aws_default_vpc")
    ]
    vpcs = list({vpc.address: vpc for vpc in vpcs or resources.of("aws_vpc", "aws_default_vpc")}.values())
    for vpc in vpcs[1:]:
        machines.left_out.append(
            f"{file}: {vpc.address}: a second VPC in one region (only the first is imported)"
        )
    for part in machines.places.values():
        fields = dict(part.said)
        if part.kind is c.Site and vpcs and (network := range_of(vpcs[0].text("cidr_block"))):
            fields["network"] = network
        zone_cidrs = {
            range_of(s.text("cidr_block")) for s in used if name_of(s.text("availability_zone")) == part.name
        } - {""}
        if part.kind is c.Zone and len(zone_cidrs) == 1:
            fields["subnet"] = zone_cidrs.pop()
        yield Part(part.kind, part.name, fields, part.where, part.doubts)


def _disks(resources: Resources, one: Resource) -> Iterator[c.Disk]:
    """Yield the inline and attached volumes of an instance."""
    for block in one.blocks("root_block_device"):
        yield from _disk(block, str(block.get("device_name") or "root"), True)
    known = {str(block.get("device_name")) for block in one.blocks("ebs_block_device")}
    for block in one.blocks("ebs_block_device"):
        yield from _disk(block, str(block.get("device_name")), False)
    for attachment in resources.tied(one, "instance_id", "aws_volume_attachment"):
        name = attachment.text("device_name")
        for volume in (
            resources.linked(attachment, "volume_id", "aws_ebs_volume") if name not in known else ()
        ):
            yield from _disk({**volume.values, "volume_size": volume.values.get("size")}, name, False)


def _disk(block: Any, device: str, system: bool) -> Iterator[c.Disk]:
    """Yield an EBS volume if its size is known. Throughput is in MiB per second."""
    size = number(block.get("volume_size"))
    if size:
        kind = str(block.get("volume_type") or block.get("type") or "")
        yield c.Disk(
            name=name_of(device.removeprefix("/dev/")) or "root",
            size=size * GIB,
            medium=EBS_TYPES.get(kind, "unknown"),
            system=system,
            iops=int(number(block.get("iops"))),
            throughput=number(block.get("throughput")) * 2.0**20,
        )
