"""Use a VPC and subnets that exist already. meshlab reads them, and never tags, changes or deletes them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

from meshlab.live.aws.objects import RouteTable, Subnet
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import find_by, read
from meshlab.live.checks import CheckResult
from meshlab.model import Site, Topology, Zone
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Found, Probe, Result, StepFailed
from meshlab.provision.plan.traits import Trait
from meshlab.provision.systems.aws.calls import (
    AWS_CALL_DURATION,
    CLUSTER_TAG,
    AwsWaitOperation,
    find_cluster_resources,
    translate_aws_errors,
)
from meshlab.provision.systems.context import OperationContext

CHECK_ID = "aws.network"
Problem = tuple[str, str]
"""What is wrong, and how to fix it."""


@dataclass(frozen=True, kw_only=True)
class RequiredSubnet:
    """What the machines of one zone need of an existing subnet.

    Attributes
    ----------
    public
        Whether any of them has a public address.
    auto_assign
        For each machine without an Elastic IP, whether the subnet must give it a public address.
    """

    id: str
    zone: str
    cidr: str
    addresses: list[str]
    public: bool
    auto_assign: dict[str, bool]


@dataclass(frozen=True, kw_only=True)
class ExistingNetwork:
    """The id of an existing VPC, and the subnets that the cluster uses in it."""

    vpc: str
    subnets: list[RequiredSubnet]

    @property
    def ids(self) -> list[str]:
        return [self.vpc, *(subnet.id for subnet in self.subnets)]


def find_existing_network(builder: PlanBuilder, site: Site, zones: Sequence[Zone]) -> ExistingNetwork | None:
    """Return what the cluster needs of the existing network; None if meshlab creates the network.

    Raises
    ------
    CannotPlan
        The spec names only a part of the network.
    """
    if not site.vpc_id:
        if named := [zone.name for zone in zones if zone.subnet_id]:
            raise CannotPlan(f"{', '.join(named)}: `subnet-id` needs `vpc-id` on the site {site.name}")
        return None
    if unnamed := [zone.name for zone in zones if not zone.subnet_id]:
        raise CannotPlan(
            f"{', '.join(unnamed)}: set `subnet-id`; meshlab creates no subnets in an existing VPC"
        )
    subnets = []
    for zone in zones:
        machines = [machine for machine in builder.cloud_machines if machine.zone == zone.name]
        auto_assign = {machine.name: machine.public_address for machine in machines if not machine.elastic_ip}
        subnet = RequiredSubnet(
            id=zone.subnet_id,
            zone=zone.name,
            cidr=zone.subnet,
            addresses=[machine.address for machine in machines],
            public=any(machine.public_address for machine in machines),
            auto_assign=auto_assign,
        )
        subnets.append(subnet)
    return ExistingNetwork(vpc=site.vpc_id, subnets=subnets)


def add_existing_network_steps(builder: PlanBuilder, network: ExistingNetwork, prerequisite: str) -> str:
    """Add the steps that stand in for creating the VPC and subnets. Return the id of the VPC's step."""
    reason = "It exists already. meshlab does not change it, and `destroy` leaves it alone."
    vpc = builder.add(
        "aws/vpc",
        ExistingVpc(id=network.vpc),
        title=f"Use the existing VPC {network.vpc}",
        why=reason,
        duration=AWS_CALL_DURATION,
        needs=[prerequisite],
    )
    for subnet in network.subnets:
        builder.add(
            f"aws/subnet-{subnet.zone}",
            ExistingSubnet(id=subnet.id),
            title=f"Use the existing subnet {subnet.id} in {subnet.zone}",
            why=reason,
            duration=AWS_CALL_DURATION,
            needs=[vpc],
        )
    return vpc


@dataclass(kw_only=True)
class ExistingResource(AwsWaitOperation):
    """Pass the id of an existing resource to later steps. `existing` in the result marks it as not meshlab's."""

    kind: ClassVar[str]

    id: str

    @property
    def terraform_id(self) -> str:
        return self.id

    def compare_with(self, earlier: Any, topology: Topology | None) -> tuple[FieldDiff, ...]:
        if isinstance(earlier, ExistingResource) and earlier.id == self.id:
            return ()
        current = (
            earlier.id if isinstance(earlier, ExistingResource) else f"its own {earlier.name_resource()}"
        )
        raise StepFailed(
            f"the cluster is in {current}, and cannot move to {self.id}: restore `{self.kind}-id`",
            "needs-you",
        )

    def check(self, context: OperationContext) -> Probe:
        with translate_aws_errors(self.step.title):
            if read(context.connections.aws, self.kind, self.id) is None:
                raise StepFailed(f"{self.id} does not exist in this account and region: correct the spec")
        return Found(Result(resource_id=self.id, details={"existing": True}))


@dataclass(kw_only=True)
class ExistingVpc(ExistingResource):
    """The VPC that the spec's `vpc-id` names. Its read actions include those of `check_network`."""

    name = "aws.existing-vpc"
    traits = Trait.FREE_ON_AWS
    kind = "vpc"
    read_actions = (
        "ec2:DescribeNetworkInterfaces",
        "ec2:DescribeRouteTables",
        "ec2:DescribeVpcAttribute",
        "ec2:DescribeVpcs",
    )


@dataclass(kw_only=True)
class ExistingSubnet(ExistingResource):
    """The subnet that a zone's `subnet-id` names."""

    name = "aws.existing-subnet"
    traits = Trait.FREE_ON_AWS
    kind = "subnet"
    read_actions = ("ec2:DescribeSubnets",)


def check_network(context: OperationContext, network: ExistingNetwork, *, needs_dns: bool) -> CheckResult:
    """Check that the existing network is the one in the spec, and that instances can work in it.

    Once the cluster has instances, a network that only looks unusable does not fail, so that repairs stay possible.
    """
    aws = context.connections.aws
    vpc = network.vpc
    if read(aws, "vpc", vpc) is None:
        return CheckResult(CHECK_ID, "fail", f"{vpc} does not exist in {aws.region}", "correct `vpc-id`")
    for group in find_cluster_resources(context, "security-group"):
        if group.vpc != vpc:
            detail = f"the cluster is in {group.vpc}, and cannot move to {vpc}"
            return CheckResult(CHECK_ID, "fail", detail, "restore `vpc-id`")
    subnets = {subnet.id: subnet for subnet in find_by(aws, "subnet", vpc_id=vpc)}
    if mismatches := list(_iter_mismatches(network, subnets)):
        return CheckResult(CHECK_ID, "fail", *_join(mismatches))
    instance_ids = {instance.id for instance in find_cluster_resources(context, "instance")}
    tables = find_by(aws, "route-table", vpc_id=vpc)
    problems = list(_iter_dns_problems(aws, vpc)) if needs_dns else []
    for required in network.subnets:
        problems += _iter_routing_problems(required, subnets[required.id], tables)
        problems += _iter_taken_addresses(context, required, instance_ids)
    if problems:
        return CheckResult(CHECK_ID, "unknown" if instance_ids else "fail", *_join(problems))
    detail = f"{', '.join(network.ids)} match the spec; network ACLs were not checked"
    return CheckResult(CHECK_ID, "pass", detail)


def _join(problems: Sequence[Problem]) -> Problem:
    details, fixes = zip(*problems, strict=True)
    return "; ".join(details), "; ".join(dict.fromkeys(fixes))


def _iter_mismatches(network: ExistingNetwork, subnets: Mapping[str, Subnet]) -> Iterator[Problem]:
    for required in network.subnets:
        subnet = subnets.get(required.id)
        if subnet is None:
            yield f"{required.id} is not a subnet of {network.vpc}", "correct `subnet-id`"
        elif (subnet.cidr, subnet.zone) != (required.cidr, required.zone):
            yield (
                f"{subnet.id} is {subnet.cidr} in {subnet.zone}, but the spec has {required.cidr} in"
                f" {required.zone}",
                "correct the zone's `subnet` or `subnet-id`",
            )


def _iter_dns_problems(aws: AwsSession, vpc: str) -> Iterator[Problem]:
    """A private hosted zone resolves only with both attributes (Route 53 developer guide, on private hosted zones)."""
    for attribute, key in (
        ("enableDnsSupport", "EnableDnsSupport"),
        ("enableDnsHostnames", "EnableDnsHostnames"),
    ):
        if not aws.call("ec2", "describe_vpc_attribute", VpcId=vpc, Attribute=attribute)[key]["Value"]:
            yield f"{attribute} is off in {vpc}", "turn it on, or use an IP address in `networks.endpoint`"


def _iter_routing_problems(
    required: RequiredSubnet, subnet: Subnet, tables: Sequence[RouteTable]
) -> Iterator[Problem]:
    """A subnet without a route table of its own uses the VPC's main table."""
    associated = [table for table in tables if any(subnet.id == member for _, member in table.associations)]
    effective_tables = associated or [table for table in tables if table.main]
    routes = dict(route for table in effective_tables for route in table.routes)
    if "0.0.0.0/0" not in routes:
        yield f"{subnet.id} has no default route", "add one, so that the machines reach their registries"
    elif required.public and not routes["0.0.0.0/0"].startswith("igw-"):
        yield (
            f"{subnet.id} does not route to an internet gateway, which public addresses need",
            "choose a public subnet, or set `public-address: false`",
        )
    elif not required.public and routes["0.0.0.0/0"].startswith("igw-"):
        yield (
            f"{subnet.id} routes to an internet gateway, which machines without a public address cannot use",
            "choose a subnet behind a NAT gateway, or set `public-address: true`",
        )
    for machine, is_public in required.auto_assign.items():
        if is_public and not subnet.public:
            yield f"{subnet.id} would give {machine} no public address", "set `elastic-ip: true`"
        elif subnet.public and not is_public:
            yield f"{subnet.id} would give {machine} a public address", "choose a subnet that assigns none"


def _iter_taken_addresses(
    context: OperationContext, required: RequiredSubnet, instance_ids: set[str]
) -> Iterator[Problem]:
    for interface in find_by(context.connections.aws, "network-interface", subnet_id=required.id):
        tags = {tag["Key"]: tag["Value"] for tag in interface.get("TagSet", ())}
        attached_to = interface.get("Attachment", {}).get("InstanceId")
        if tags.get(CLUSTER_TAG) == context.cluster or attached_to in instance_ids:
            continue
        used = {
            entry.get("PrivateIpAddress") for entry in (interface, *interface.get("PrivateIpAddresses", ()))
        }
        for address in required.addresses:
            if address in used:
                yield f"{address} is in use by {interface['NetworkInterfaceId']}", "choose another `address`"
