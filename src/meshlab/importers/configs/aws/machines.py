"""What resources of AWS say of a design: instances and scaling groups as machines, with what is around them.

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
"""Machines of one scaling group that are written out."""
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
"""What every cluster has besides and says nothing of it; and what is not AWS's."""


@dataclass
class Machines:
    """The machines that were found, by the address of the resource that makes them, and what is said of each."""

    parts: dict[str, list[Part]] = field(default_factory=dict)
    places: dict[str, Part] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)

    def names(self, resources: Iterable[Resource]) -> tuple[str, ...]:
        """Gives what the machines of some resources are called."""
        return tuple(part.name for one in resources for part in self.parts.get(one.address, ()))


def stated(resources: Resources, file: str) -> Stated:
    """Gives what a plan or state says of a cluster."""
    machines = Machines()
    groups: list[Part] = []
    names = _names([one for one in resources.of(*INSTANCES) if not one.data])
    first = _behind_the_api(resources)
    for one in resources.of(*INSTANCES):
        where = f"{file}: {one.address}"
        if one.data:
            continue
        if beside_the_cluster(one.called, one.base) and not role_by_tags(one.values):
            machines.left_out.append(f"{where}: the name suggests it is not a cluster node")
            continue
        name = names[one.address]
        machines.parts[one.address] = [_instance(resources, one, name, where, machines, one.address in first)]
    for one in resources.of("aws_autoscaling_group"):
        groups += _group(resources, one, f"{file}: {one.address}", machines, one.address in first)
    found = [part for parts in machines.parts.values() for part in parts]
    lists = (
        balancers(resources, machines.names, file),
        firewalls(resources, machines.names, file, machines.left_out),
    )
    others = Counter(one.type for one in resources.all if not one.data and not _TAKEN.fullmatch(one.type))
    machines.left_out += [
        f"{file}: {count} of {kind}" for kind, count in sorted(others.items()) if not _AROUND.fullmatch(kind)
    ]
    parts = (*_networks(resources, machines, found, file), *found, *groups, *lists[0], *lists[1])
    machines.left_out += [
        f"{file}: {address}: {attribute} is {local}, which a Terraform plan does not resolve, so related resources "
        "may be missing; import the state or the .tf files"
        for (address, attribute), local in resources.unfollowed.items()
    ]
    return Stated(parts, left_out=tuple(machines.left_out))


def _names(instances: list[Resource]) -> dict[str, str]:
    """What each instance is called: the first of its names that is no other's."""
    choices = [
        (one, (one.called, "-".join(filter(None, (one.base.split(".")[-1], one.key))), one.path))
        for one in instances
    ]
    counts = [Counter(names) for names in zip(*(names for _, names in choices), strict=True)]
    return {
        one.address: next((n for n, count in zip(names, counts, strict=True) if count[n] == 1), one.address)
        for one, names in choices
    }


def _instance(
    resources: Resources, one: Resource, name: str, where: str, machines: Machines, first: bool
) -> Part:
    subnets = resources.linked(one, "subnet_id", "aws_subnet", "aws_default_subnet")
    zones = (
        [found]
        if (found := one.text("availability_zone"))
        else [s.text("availability_zone") for s in subnets]
    )
    zone = next(iter(zones), "")
    said, doubts = _role(one, first)
    region = one.text("region") or resources.where
    if subnets and region and not zone:
        zone = f"{region}{_letter(resources, subnets[0])}"
        doubts += (f"zone: the subnet has no zone; assuming {zone} for all of {subnets[0].called}",)
    if len(set(zones)) > 1:
        doubts += (f"zone: the subnets of {where} span {', '.join(sorted(set(zones)))}; assuming {zone}",)
    said |= _place(region, zone, where, machines)
    if address := address_of(one.text("private_ip")):
        said["address"] = address
    template = _template(resources, one)
    if kind := one.text("instance_type") or (template.text("instance_type") if template else ""):
        said["instance_type"] = kind
    disks = tuple(_disks(resources, one)) or _disks_of(template)
    if disks:
        said["disks"] = disks
    own = [*resources.tied(one, "instance", "aws_eip")]
    for tie in resources.tied(one, "instance_id", "aws_eip_association"):
        own += resources.linked(tie, "allocation_id", "aws_eip")
    public = one.text("public_ip") or next((ip.text("public_ip") for ip in own), "")
    if own:
        said["elastic_ip"] = True
    if public or own or one.values.get("associate_public_ip_address") is True:
        said["public_address"] = True
    elif one.values.get("associate_public_ip_address") is False:
        said["public_address"] = False
    elif "public_ip" not in one.values and subnets:  # it is not made yet: the subnet decides
        said["public_address"] = subnets[0].values.get("map_public_ip_on_launch") is True
    ids = {"instance": one.text("id"), "address": public, "hostname": one.text("private_dns")}
    return Part(
        c.Machine, name_of(name), said, where, doubts, {key: value for key, value in ids.items() if value}
    )


def _group(
    resources: Resources, one: Resource, where: str, machines: Machines, first: bool
) -> Iterator[Part]:
    """A scaling group: as many machines as it wants, which it spreads over its zones."""
    count = int(one.number("desired_capacity") or one.number("min_size"))
    of_each: tuple[str, ...] = ()
    if count and (unit := one.text("desired_capacity_type")) not in ("", "units"):
        of_each = (f"machines: {where} requests {count} {unit}, not an instance count; assuming one",)
        count = 1
    name = name_of(one.text("name") or one.called)
    subnets = resources.linked(one, "vpc_zone_identifier", "aws_subnet", "aws_default_subnet")
    zones = sorted({subnet.text("availability_zone") for subnet in subnets} - {""})
    zones = zones or texts(one.values.get("availability_zones"))
    template = _template(resources, one)
    types = _types(one)
    kind = next(iter(types), template.text("instance_type") if template else "")
    if types:
        of_each += (f"instance-type: {where} allows {' or '.join(types)}",)
    if not count:
        machines.left_out.append(f"{where}: the instance count is zero or unspecified")
        return
    if count > _MOST:
        machines.left_out.append(f"{where}: {count} machines, of which only {_MOST} were imported")
    made = []
    for i in range(min(count, _MOST)):
        said, doubts = _role(one, first)
        doubts += (f"name: {where} creates {count} unnamed machines", *of_each)
        said |= _place(
            one.text("region") or resources.where, zones[i % len(zones)] if zones else "", where, machines
        )
        if len(zones) > 1:
            doubts += ("zone: the group spans several zones; this machine's zone is assumed",)
        if kind and kind != _ANY:
            said["instance_type"] = kind
        if disks := template and (_disks_of(template) or tuple(_disks(resources, template))):
            said["disks"] = disks
        made.append(Part(c.Machine, f"{name}-{i + 1}", said, where, doubts, named=False))
    machines.parts[one.address] = made
    group = {"technology": "autoscaling-group", "machines": tuple(part.name for part in made)}
    yield Part(c.MachineGroup, name, group, where)


def _template(resources: Resources, one: Resource) -> Resource | None:
    """The launch template of a group: its own, or that of its policy for machines of several types."""
    policy = [b for p in one.blocks("mixed_instances_policy") for b in mappings(p.get("launch_template"))]
    ids = [b.get("id") for b in one.blocks("launch_template")]
    ids += [
        s.get("launch_template_id") for b in policy for s in mappings(b.get("launch_template_specification"))
    ]
    found = next((template for i in ids if (template := resources.by_id(i))), None)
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
    return found or next(named, None) or next(by_name, None) or next(iter(legacy), None)


def _disks_of(template: Resource | None) -> tuple[c.Disk, ...]:
    """The volumes that a launch template gives each machine; the first is the system's."""
    mapped = template.blocks("block_device_mappings") if template else []
    devices = [(b, e) for b in mapped for e in mappings(b.get("ebs"))]
    return tuple(d for n, (b, e) in enumerate(devices) for d in _disk(e, str(b.get("device_name")), n == 0))


def _types(one: Resource) -> tuple[str, ...]:
    """The instance types that a group's policy puts in the place of its template's."""
    policy = [b for p in one.blocks("mixed_instances_policy") for b in mappings(p.get("launch_template"))]
    instead = [other for b in policy for other in mappings(b.get("override"))]
    return tuple(dict.fromkeys(text(other.get("instance_type")) or _ANY for other in instead))


def _role(one: Resource, first: bool) -> tuple[dict[str, Any], tuple[str, ...]]:
    """The role of a machine: behind the API's load balancer is the control plane; else its name may tell."""
    if first:
        return {"role": "control-plane"}, ()
    if role := role_by_tags(one.values):
        return {"role": role}, ()
    return role_by_names(
        one.called, one.text("name"), one.text("name_prefix"), one.base.split(".")[-1], one.path
    )


def _behind_the_api(resources: Resources) -> set[str]:
    """The addresses of what gets connections to the ports of the Kubernetes and Talos APIs."""
    found: set[str] = set()
    for tie in resources.of("aws_lb_target_group_attachment", "aws_alb_target_group_attachment"):
        groups = resources.linked(tie, "target_group_arn", "aws_lb_target_group", "aws_alb_target_group")
        if {tie.number("port"), *(group.number("port") for group in groups)} & _API_PORTS:
            found |= {one.address for one in resources.linked(tie, "target_id")}
    for one in resources.of("aws_autoscaling_group"):
        groups = resources.linked(one, "target_group_arns", "aws_lb_target_group", "aws_alb_target_group")
        if {group.number("port") for group in groups} & _API_PORTS:
            found.add(one.address)
    for one in resources.of("aws_elb"):
        if {number(listener.get("instance_port")) for listener in one.blocks("listener")} & _API_PORTS:
            found |= {instance.address for instance in behind_classic(resources, one)}
    return found


def _letter(resources: Resources, subnet: Resource) -> str:
    """A zone for a subnet that names none: another one for each, as far as there are."""
    nameless = [one.address for one in resources.of("aws_subnet") if not one.text("availability_zone")]
    return "abc"[nameless.index(subnet.address) % 3] if subnet.address in nameless else "a"


def _place(region: str, zone: str, where: str, machines: Machines) -> dict[str, str]:
    region = zone.rstrip("abcdefgh") if re.match(r"[a-z]{2}-", zone) else region
    said, parts = place(region, zone, where, "aws")
    machines.places |= {part.name: part for part in parts}
    return said


def _networks(resources: Resources, machines: Machines, found: list[Part], file: str) -> Iterator[Part]:
    """The sites and zones with their ranges: that of the VPC, and of the one subnet of a zone that has machines."""
    used = [
        subnet
        for one in resources.of(*INSTANCES, "aws_autoscaling_group")
        if one.address in machines.parts
        for key in ("subnet_id", "vpc_zone_identifier")
        for subnet in resources.linked(one, key, "aws_subnet", "aws_default_subnet")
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
        said = dict(part.said)
        if part.kind is c.Site and vpcs and (network := range_of(vpcs[0].text("cidr_block"))):
            said["network"] = network
        here = {
            range_of(s.text("cidr_block")) for s in used if name_of(s.text("availability_zone")) == part.name
        } - {""}
        if part.kind is c.Zone and len(here) == 1:
            said["subnet"] = here.pop()
        yield Part(part.kind, part.name, said, part.where, part.doubts)


def _disks(resources: Resources, one: Resource) -> Iterator[c.Disk]:
    """The volumes of an instance: its own, and those attached to it."""
    for block in one.blocks("root_block_device"):
        yield from _disk(block, str(block.get("device_name") or "root"), True)
    known = {str(block.get("device_name")) for block in one.blocks("ebs_block_device")}
    for block in one.blocks("ebs_block_device"):
        yield from _disk(block, str(block.get("device_name")), False)
    for tie in resources.tied(one, "instance_id", "aws_volume_attachment"):
        name = tie.text("device_name")
        for volume in resources.linked(tie, "volume_id", "aws_ebs_volume") if name not in known else ():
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
