"""Import EC2 instances and Auto Scaling groups as machines, with their disks and networks.

A gap is a "field: reason" note about an assumed value.

Attributes are those of the provider hashicorp/aws 5 and 6 (registry.terraform.io/providers/hashicorp/aws).
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from meshlab.base.parsing.coercion import as_mappings, as_number, as_string, as_strings
from meshlab.importers.configs.aws.access import find_api_targets, import_firewalls, import_load_balancers
from meshlab.importers.configs.aws.resources import (
    INSTANCE_RESOURCE_TYPES,
    MACHINE_RESOURCE_TYPES,
    Resource,
    Resources,
)
from meshlab.importers.configs.normalize import (
    normalize_address,
    normalize_cidr,
    normalize_name,
    without_empty,
)
from meshlab.importers.configs.places import resolve_placement
from meshlab.importers.configs.roles import is_outside_cluster, role_by_names, role_by_tags
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model import components as c

GIB = 2.0**30
_MAX_GROUP_SIZE = 10_000
_ANY_INSTANCE_TYPE = "any type that meets its instance requirements"
EBS_TYPES: dict[str, Any] = {kind: kind for kind in ("gp2", "gp3", "io1", "io2", "st1", "sc1", "standard")}
_IMPORTED_TYPES = re.compile(
    r"aws_(?:(?:default_)?vpc|(?:default_)?subnet|instance|spot_instance_request|autoscaling_group|launch_\w+|ebs_volume|volume_attachment|eip\w*|security_group\w*"
    r"|vpc_security_group_\w+|lb|alb|elb|elb_attachment|lb_listener|lb_target_group\w*|alb_listener|alb_target_group\w*)"
)
_IGNORED_TYPES = re.compile(
    r"aws_(?:iam_\w+|key_pair|route_table\w*|route|internet_gateway|main_route_table_association|network_interface)|(?!aws_).*"
)
"""Boilerplate and non-AWS resource types, which are skipped without a note."""


@dataclass
class ImportedMachines:
    """The machines imported so far, by resource address, with their sites and zones."""

    parts: dict[str, list[PartialComponent]] = field(default_factory=dict)
    places: dict[str, PartialComponent] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)

    def names(self, resources: Iterable[Resource]) -> tuple[str, ...]:
        """Return the names of the machines that the resources create."""
        return tuple(part.name for resource in resources for part in self.parts.get(resource.address, ()))


def import_aws_resources(resources: Resources, file: str) -> PartialSpec:
    """Convert AWS resources to a partial spec."""
    machines = ImportedMachines()
    groups: list[PartialComponent] = []
    instances = [
        resource for resource in resources.find_by_type(*INSTANCE_RESOURCE_TYPES) if not resource.data
    ]
    names = _choose_unique_names(instances)
    api_targets = find_api_targets(resources)
    for resource in instances:
        where = f"{file}: {resource.address}"
        if is_outside_cluster(resource.display_name, resource.base) and not role_by_tags(resource.values):
            machines.left_out.append(f"{where}: the name suggests it is not a cluster node")
            continue
        name = names[resource.address]
        machines.parts[resource.address] = [
            _import_instance(resources, resource, name, where, machines, resource.address in api_targets)
        ]
    for resource in resources.find_by_type("aws_autoscaling_group"):
        groups += _import_scaling_group(
            resources, resource, f"{file}: {resource.address}", machines, resource.address in api_targets
        )
    machine_parts = [part for parts in machines.parts.values() for part in parts]
    balancers = import_load_balancers(resources, machines.names, file)
    firewalls = import_firewalls(resources, machines.names, file, machines.left_out)
    unsupported_counts = Counter(
        resource.type
        for resource in resources.all
        if not resource.data and not _IMPORTED_TYPES.fullmatch(resource.type)
    )
    machines.left_out += [
        f"{file}: {count} of {kind}"
        for kind, count in sorted(unsupported_counts.items())
        if not _IGNORED_TYPES.fullmatch(kind)
    ]
    places = list(_iter_sites_and_zones(resources, machines, file))
    machines.left_out += [
        f"{file}: {address}: {attribute} is {local}, which a Terraform plan does not resolve, so related resources "
        "may be missing; import the state or the .tf files"
        for (address, attribute), local in resources.unresolved_locals.items()
    ]
    return PartialSpec(
        (*places, *machine_parts, *groups, *balancers, *firewalls), left_out=tuple(machines.left_out)
    )


def _choose_unique_names(instances: list[Resource]) -> dict[str, str]:
    """Map each instance address to the first of its candidate names that is unique."""
    choices = {one.address: (one.display_name, one.short_address, one.path) for one in instances}
    counts = Counter(choice for names in choices.values() for choice in enumerate(names))
    return {
        address: next((name for rank, name in enumerate(names) if counts[rank, name] == 1), address)
        for address, names in choices.items()
    }


def _import_instance(
    resources: Resources,
    resource: Resource,
    name: str,
    where: str,
    machines: ImportedMachines,
    serves_api: bool,
) -> PartialComponent:
    subnets = resources.find_referenced(resource, "subnet_id", "aws_subnet", "aws_default_subnet")
    explicit_zone = resource.text("availability_zone")
    zones = [explicit_zone] if explicit_zone else [subnet.text("availability_zone") for subnet in subnets]
    zone = next(iter(zones), "")
    fields, gaps = _infer_role(resource, serves_api)
    region = resource.text("region") or resources.effective_region
    if subnets and region and not zone:
        zone = f"{region}{_assume_zone_letter(resources, subnets[0])}"
        gaps += (f"zone: the subnet has no zone; assuming {zone} for all of {subnets[0].display_name}",)
    if len(set(zones)) > 1:
        gaps += (f"zone: the subnets of {where} span {', '.join(sorted(set(zones)))}; assuming {zone}",)
    fields |= _assign_location(region, zone, where, machines)
    if address := normalize_address(resource.text("private_ip")):
        fields["address"] = address
    template = _find_launch_template(resources, resource)
    if kind := resource.text("instance_type") or (template.text("instance_type") if template else ""):
        fields["instance_type"] = kind
    disks = tuple(_iter_disks(resources, resource)) or _template_disks(template)
    if disks:
        fields["disks"] = disks
    elastic_ips = [*resources.find_referrers(resource, "instance", "aws_eip")]
    for attachment in resources.find_referrers(resource, "instance_id", "aws_eip_association"):
        elastic_ips += resources.find_referenced(attachment, "allocation_id", "aws_eip")
    public_ip = resource.text("public_ip") or next((ip.text("public_ip") for ip in elastic_ips), "")
    if elastic_ips:
        fields["elastic_ip"] = True
    if public_ip or elastic_ips or resource.values.get("associate_public_ip_address") is True:
        fields["public_address"] = True
    elif resource.values.get("associate_public_ip_address") is False:
        fields["public_address"] = False
    elif "public_ip" not in resource.values and subnets:  # not created yet, so the subnet decides
        fields["public_address"] = subnets[0].values.get("map_public_ip_on_launch") is True
    ids = {"instance": resource.text("id"), "address": public_ip, "hostname": resource.text("private_dns")}
    return PartialComponent(c.Machine, normalize_name(name), fields, where, gaps, ids=without_empty(ids))


def _import_scaling_group(
    resources: Resources, resource: Resource, where: str, machines: ImportedMachines, serves_api: bool
) -> Iterator[PartialComponent]:
    """Yield an Auto Scaling group, and spread its desired number of machines over its zones."""
    count = int(resource.number("desired_capacity") or resource.number("min_size"))
    shared_gaps: tuple[str, ...] = ()
    if count and (unit := resource.text("desired_capacity_type")) not in ("", "units"):
        shared_gaps = (f"machines: {where} requests {count} {unit}, not an instance count; assuming one",)
        count = 1
    name = normalize_name(resource.text("name") or resource.display_name)
    subnets = resources.find_referenced(resource, "vpc_zone_identifier", "aws_subnet", "aws_default_subnet")
    zones = sorted({subnet.text("availability_zone") for subnet in subnets} - {""})
    zones = zones or as_strings(resource.values.get("availability_zones"))
    template = _find_launch_template(resources, resource)
    types = _instance_type_overrides(resource)
    kind = next(iter(types), template.text("instance_type") if template else "")
    if types:
        shared_gaps += (f"instance-type: {where} allows {' or '.join(types)}",)
    if not count:
        machines.left_out.append(f"{where}: the instance count is zero or unspecified")
        return
    if count > _MAX_GROUP_SIZE:
        machines.left_out.append(f"{where}: {count} machines, of which only {_MAX_GROUP_SIZE} were imported")
    region = resource.text("region") or resources.effective_region
    members = []
    for i in range(min(count, _MAX_GROUP_SIZE)):
        fields, gaps = _infer_role(resource, serves_api)
        gaps += (f"name: {where} creates {count} unnamed machines", *shared_gaps)
        fields |= _assign_location(region, zones[i % len(zones)] if zones else "", where, machines)
        if len(zones) > 1:
            gaps += ("zone: the group spans several zones; this machine's zone is assumed",)
        if kind and kind != _ANY_INSTANCE_TYPE:
            fields["instance_type"] = kind
        if disks := template and (_template_disks(template) or tuple(_iter_disks(resources, template))):
            fields["disks"] = disks
        members.append(
            PartialComponent(c.Machine, f"{name}-{i + 1}", fields, where, gaps, has_explicit_name=False)
        )
    machines.parts[resource.address] = members
    group = {"technology": "autoscaling-group", "machines": tuple(part.name for part in members)}
    yield PartialComponent(c.MachineGroup, name, group, where)


def _find_launch_template(resources: Resources, resource: Resource) -> Resource | None:
    """Return the launch template, referenced directly or through a mixed instances policy."""
    ids = [block.get("id") for block in resource.blocks("launch_template")]
    ids += [
        specification.get("launch_template_id")
        for block in _list_policy_templates(resource)
        for specification in as_mappings(block.get("launch_template_specification"))
    ]
    by_id = next((template for template_id in ids if (template := resources.by_id(template_id))), None)
    keys = ("launch_template", "mixed_instances_policy")
    by_reference = (
        template
        for key in keys
        for template in resources.find_referenced(resource, key, "aws_launch_template")
    )
    names = {
        resource.text("launch_configuration"),
        *(as_string(block.get("name")) for block in resource.blocks("launch_template")),
    } - {""}
    by_name = (
        candidate
        for candidate in resources.find_by_type("aws_launch_template", "aws_launch_configuration")
        if candidate.text("name") in names
    )
    legacy = resources.find_referenced(resource, "launch_configuration", "aws_launch_configuration")
    return by_id or next(by_reference, None) or next(by_name, None) or next(iter(legacy), None)


def _list_policy_templates(group: Resource) -> list[dict[str, Any]]:
    policies = group.blocks("mixed_instances_policy")
    return [block for policy in policies for block in as_mappings(policy.get("launch_template"))]


def _template_disks(template: Resource | None) -> tuple[c.Disk, ...]:
    """Return the volumes of a launch template. The first is the system disk."""
    mappings = template.blocks("block_device_mappings") if template else []
    devices = [(b, e) for b in mappings for e in as_mappings(b.get("ebs"))]
    disks: list[c.Disk] = []
    for index, (device, ebs) in enumerate(devices):
        disks += _parse_ebs_volume(ebs, str(device.get("device_name")), index == 0)
    return tuple(disks)


def _instance_type_overrides(resource: Resource) -> tuple[str, ...]:
    """Return the instance types in a group's mixed instances policy."""
    types = (
        as_string(override.get("instance_type")) or _ANY_INSTANCE_TYPE
        for block in _list_policy_templates(resource)
        for override in as_mappings(block.get("override"))
    )
    return tuple(dict.fromkeys(types))


def _infer_role(resource: Resource, serves_api: bool) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the role and its gaps. API targets are control-plane nodes; otherwise tags and names decide."""
    if serves_api:
        return {"role": "control-plane"}, ()
    if role := role_by_tags(resource.values):
        return {"role": role}, ()
    names = (resource.display_name, resource.text("name"), resource.text("name_prefix"))
    return role_by_names(*names, resource.label, resource.path)


def _assume_zone_letter(resources: Resources, subnet: Resource) -> str:
    """Assign zones a, b and c in turn to subnets without a zone."""
    zoneless = [
        resource.address
        for resource in resources.find_by_type("aws_subnet")
        if not resource.text("availability_zone")
    ]
    return "abc"[zoneless.index(subnet.address) % 3] if subnet.address in zoneless else "a"


def _assign_location(region: str, zone: str, where: str, machines: ImportedMachines) -> dict[str, str]:
    region = zone.rstrip("abcdefgh") if re.match(r"[a-z]{2}-", zone) else region
    fields, parts = resolve_placement(region, zone, where, "aws")
    machines.places |= {part.name: part for part in parts}
    return fields


def _iter_sites_and_zones(
    resources: Resources, machines: ImportedMachines, file: str
) -> Iterator[PartialComponent]:
    """Yield sites with their VPC's CIDR, and zones with their subnet's CIDR if only one subnet is used."""
    used_subnets = [
        subnet
        for resource in resources.find_by_type(*MACHINE_RESOURCE_TYPES)
        if resource.address in machines.parts
        for key in ("subnet_id", "vpc_zone_identifier")
        for subnet in resources.find_referenced(resource, key, "aws_subnet", "aws_default_subnet")
    ]
    vpcs = [
        vpc
        for subnet in used_subnets
        for vpc in resources.find_referenced(subnet, "vpc_id", "aws_vpc", "aws_default_vpc")
    ]
    vpcs = list(
        {vpc.address: vpc for vpc in vpcs or resources.find_by_type("aws_vpc", "aws_default_vpc")}.values()
    )
    for vpc in vpcs[1:]:
        machines.left_out.append(
            f"{file}: {vpc.address}: a second VPC in one region (only the first is imported)"
        )
    for place in machines.places.values():
        fields = dict(place.fields)
        if place.kind is c.Site and vpcs and (network := normalize_cidr(vpcs[0].text("cidr_block"))):
            fields["network"] = network
        zone_cidrs = {
            normalize_cidr(zone_subnet.text("cidr_block"))
            for zone_subnet in used_subnets
            if normalize_name(zone_subnet.text("availability_zone")) == place.name
        } - {""}
        if place.kind is c.Zone and len(zone_cidrs) == 1:
            fields["subnet"] = zone_cidrs.pop()
        yield PartialComponent(place.kind, place.name, fields, place.location, place.gaps)


def _iter_disks(resources: Resources, resource: Resource) -> Iterator[c.Disk]:
    """Yield the inline and attached volumes of an instance."""
    for block in resource.blocks("root_block_device"):
        yield from _parse_ebs_volume(block, str(block.get("device_name") or "root"), True)
    inline_devices = {str(block.get("device_name")) for block in resource.blocks("ebs_block_device")}
    for block in resource.blocks("ebs_block_device"):
        yield from _parse_ebs_volume(block, str(block.get("device_name")), False)
    for attachment in resources.find_referrers(resource, "instance_id", "aws_volume_attachment"):
        name = attachment.text("device_name")
        if name not in inline_devices:
            for volume in resources.find_referenced(attachment, "volume_id", "aws_ebs_volume"):
                yield from _parse_ebs_volume(
                    {**volume.values, "volume_size": volume.values.get("size")}, name, False
                )


def _parse_ebs_volume(block: Any, device: str, system: bool) -> Iterator[c.Disk]:
    """Yield an EBS volume if its size is known. Throughput is in MiB per second."""
    size = as_number(block.get("volume_size"))
    if size:
        kind = str(block.get("volume_type") or block.get("type") or "")
        yield c.Disk(
            name=normalize_name(device.removeprefix("/dev/")) or "root",
            size=size * GIB,
            medium=EBS_TYPES.get(kind, "unknown"),
            system=system,
            iops=int(as_number(block.get("iops"))),
            throughput=as_number(block.get("throughput")) * 2.0**20,
        )
