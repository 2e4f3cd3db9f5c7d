"""Operations for the cluster's VPC, subnets, internet gateway and route table."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from meshlab.live.aws.network import (
    associate_route_table,
    attach_internet_gateway,
    create_internet_gateway,
    create_route,
    create_route_table,
    create_subnet,
    create_vpc,
    delete_internet_gateway,
    delete_route_table,
    delete_subnet,
    delete_vpc,
    detach_internet_gateway,
    disassociate_route_table,
    enable_vpc_dns,
    set_public_addresses,
)
from meshlab.live.aws.session import AwsSession
from meshlab.model import Topology
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.aws.calls import (
    AwsOperation,
    expect_recent_resources,
    find_cluster_resources,
    ignore_not_found,
    translate_aws_errors,
)
from meshlab.provision.systems.aws.existing_network import ExistingSubnet, ExistingVpc
from meshlab.provision.systems.aws.terraform import TerraformConfig, refer_to, to_resource_name
from meshlab.provision.systems.context import OperationContext


def _refuse_leaving(existing_id: str) -> StepFailed:
    return StepFailed(
        f"the cluster is in the existing VPC {existing_id}, and cannot move to a new one: restore `vpc-id`",
        "needs-you",
    )


@dataclass(kw_only=True)
class VpcOperation(AwsOperation):
    """The control plane's VPC. CreateVpc has no client token or natural key, so only tags identify it."""

    name = "aws.vpc"
    traits = Trait.FREE_ON_AWS
    kind = "vpc"
    read_actions = ("ec2:DescribeVpcs",)
    create_actions = ("ec2:CreateVpc", "ec2:CreateTags")
    delete_actions = ("ec2:DeleteVpc",)
    terraform_id = refer_to("aws_vpc", "vpc")

    cidr: str

    def name_resource(self) -> str:
        return f"VPC {self.cidr}"

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        yield from self.compare_with(replace(self, cidr=resource.cidr), context.topology)

    def compare_with(self, earlier: Any, topology: Topology | None) -> tuple[FieldDiff, ...]:
        if isinstance(earlier, ExistingVpc):
            raise _refuse_leaving(earlier.id)
        if earlier.cidr != self.cidr:
            raise StepFailed(
                f"the VPC has CIDR {earlier.cidr}, but the spec has {self.cidr}; a VPC's CIDR cannot be changed",
                "needs-you",
            )
        return ()

    def probe(self, context: OperationContext) -> Probe:
        if self.step.intent != "remove" and context.journal:
            results = [
                row.data for row in context.journal.read_step_history(self.step.id) if "id" in row.data
            ]
            if results and results[-1].get("existing") and self._has_security_group(context):
                raise _refuse_leaving(results[-1]["id"])
        return super().probe(context)

    def _has_security_group(self, context: OperationContext) -> bool:
        with translate_aws_errors(self.step.title):
            return bool(find_cluster_resources(context, "security-group"))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        return self.describe(
            self.keep_unless_fenced(create_vpc(aws, self.cidr, self.build_tags(context)), context)
        )

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        delete_vpc(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        vpc = {
            "cidr_block": self.cidr,
            "enable_dns_support": True,
            "enable_dns_hostnames": True,
            "tags": self.build_exported_tags(config),
        }
        config.add_resource("aws_vpc", "vpc", vpc)


@dataclass(kw_only=True)
class VpcDns(AwsOperation):
    """Enable DNS resolution and host names in the VPC, with one idempotent call each."""

    name = "aws.vpc-dns"
    traits = Trait.FREE_ON_AWS
    repeatable = True
    read_actions = ("ec2:DescribeVpcAttribute",)
    create_actions = ("ec2:ModifyVpcAttribute",)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return []  # it takes the VPC's id from the step that checked it

    def probe(self, context: OperationContext) -> Probe:
        vpc = context.require_result("aws/vpc").resource_id
        aws = context.connections.aws
        with translate_aws_errors(self.step.title):
            expect_recent_resources(context)
            disabled = []
            for name, attribute in (
                ("EnableDnsSupport", "enableDnsSupport"),
                ("EnableDnsHostnames", "enableDnsHostnames"),
            ):
                response = aws.call("ec2", "describe_vpc_attribute", VpcId=vpc, Attribute=attribute)
                if not response[name]["Value"]:
                    disabled.append(FieldDiff(name, current=False, desired=True))
        return Found(Result(details={"vpc": vpc}), tuple(disabled))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        vpc = context.require_result("aws/vpc").resource_id
        enable_vpc_dns(aws, vpc)
        return Result(details={"vpc": vpc})

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        """Add nothing: the VPC's own block has both attributes."""


@dataclass(kw_only=True)
class SubnetOperation(AwsOperation):
    """A subnet in one zone. It can assign the public IPs that machines need to join the KubeSpan mesh."""

    name = "aws.subnet"
    traits = Trait.FREE_ON_AWS
    kind = "subnet"
    read_actions = ("ec2:DescribeSubnets",)
    create_actions = ("ec2:CreateSubnet", "ec2:ModifySubnetAttribute", "ec2:CreateTags")
    delete_actions = ("ec2:DeleteSubnet",)

    zone: str
    cidr: str
    assigns_public_ips: bool = setting(key="public")

    @property
    def terraform_id(self) -> str:
        return refer_to("aws_subnet", to_resource_name(self.step.id))

    def name_resource(self) -> str:
        return f"subnet {self.cidr} in {self.zone}"

    def describe(self, resource: Any) -> Result:
        return Result(resource_id=resource.id, details={"zone": resource.zone, "cidr": resource.cidr})

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        current = replace(self, zone=resource.zone, cidr=resource.cidr, assigns_public_ips=resource.public)
        yield from self.compare_with(current, context.topology)

    def compare_with(self, earlier: Any, topology: Topology | None) -> tuple[FieldDiff, ...]:
        if isinstance(earlier, ExistingSubnet):
            return ()  # The VPC's step refuses this.
        if (earlier.cidr, earlier.zone) != (self.cidr, self.zone):
            raise StepFailed(
                f"the subnet is {earlier.cidr} in {earlier.zone}, but the spec has {self.cidr} in {self.zone};"
                " a subnet's CIDR and zone cannot be changed",
                "needs-you",
            )
        if earlier.assigns_public_ips == self.assigns_public_ips:
            return ()
        return (FieldDiff("auto-assign public IP", earlier.assigns_public_ips, self.assigns_public_ips),)

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context)
        if resource is None:
            vpc = context.require_result("aws/vpc").resource_id
            resource = create_subnet(aws, vpc, self.zone, self.cidr, self.build_tags(context))
        set_public_addresses(aws, resource.id, self.assigns_public_ips)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        delete_subnet(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        subnet = {
            "vpc_id": config.get_id("aws/vpc"),
            "cidr_block": self.cidr,
            "availability_zone": self.zone,
            "map_public_ip_on_launch": self.assigns_public_ips,
            "tags": self.build_exported_tags(config),
        }
        config.add_resource("aws_subnet", to_resource_name(self.step.id), subnet)


@dataclass(kw_only=True)
class InternetGatewayOperation(AwsOperation):
    """Create and attach the internet gateway. An unattached one is found by tag, and a VPC accepts only one."""

    name = "aws.gateway"
    traits = Trait.FREE_ON_AWS
    kind = "internet-gateway"
    read_actions = ("ec2:DescribeInternetGateways",)
    create_actions = ("ec2:CreateInternetGateway", "ec2:AttachInternetGateway", "ec2:CreateTags")
    delete_actions = ("ec2:DetachInternetGateway", "ec2:DeleteInternetGateway")

    def name_resource(self) -> str:
        return "internet gateway"

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        vpc = context.find_resource_id("aws/vpc")
        if vpc and resource.vpc != vpc:
            yield FieldDiff("attached VPC", resource.vpc or None, vpc)

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context) or self.keep_unless_fenced(
            create_internet_gateway(aws, self.build_tags(context)), context
        )
        if not resource.vpc:
            attach_internet_gateway(aws, resource.id, context.require_result("aws/vpc").resource_id)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        if resource.vpc:
            ignore_not_found(lambda: detach_internet_gateway(aws, resource.id, resource.vpc))
        delete_internet_gateway(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        gateway = {"vpc_id": config.get_id("aws/vpc"), "tags": self.build_exported_tags(config)}
        config.add_resource("aws_internet_gateway", "gateway", gateway)


@dataclass(kw_only=True)
class RouteTableOperation(AwsOperation):
    """A dedicated route table for all subnets, with a default route to the internet gateway."""

    name = "aws.route-table"
    traits = Trait.FREE_ON_AWS
    kind = "route-table"
    repeatable = True
    read_actions = ("ec2:DescribeRouteTables",)
    create_actions = ("ec2:CreateRouteTable", "ec2:CreateRoute", "ec2:AssociateRouteTable", "ec2:CreateTags")
    delete_actions = ("ec2:DisassociateRouteTable", "ec2:DeleteRouteTable")

    subnet_steps: tuple[str, ...] = setting(key="subnets")

    def name_resource(self) -> str:
        return "route table"

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        gateway = context.find_resource_id("aws/gateway")
        default = dict(resource.routes).get("0.0.0.0/0")
        if gateway is None or default != gateway:
            yield FieldDiff("default route", default, gateway or "the cluster's internet gateway")
        associated = {subnet for _, subnet in resource.associations}
        unassociated = [
            name for name in self.subnet_steps if context.find_resource_id(name) not in associated
        ]
        if unassociated:
            count = len(unassociated)
            yield FieldDiff(
                "subnets",
                desired=", ".join(unassociated),
                description=f"{count} subnet{' does' if count == 1 else 's do'} not use the route table",
            )

    def _get_subnet_ids(self, context: OperationContext) -> set[str]:
        return set(filter(None, map(context.find_resource_id, self.subnet_steps)))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context)
        if resource is None:
            vpc = context.require_result("aws/vpc").resource_id
            resource = create_route_table(aws, vpc, self.build_tags(context), token=context.token)
        if "0.0.0.0/0" not in {destination for destination, _ in resource.routes}:
            create_route(aws, resource.id, "0.0.0.0/0", context.require_result("aws/gateway").resource_id)
        for subnet in sorted(self._get_subnet_ids(context) - {subnet for _, subnet in resource.associations}):
            associate_route_table(aws, resource.id, subnet)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        for association, _ in resource.associations:
            ignore_not_found(lambda association=association: disassociate_route_table(aws, association))
        delete_route_table(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        table = {"vpc_id": config.get_id("aws/vpc"), "tags": self.build_exported_tags(config)}
        config.add_resource("aws_route_table", "routes", table)
        table_id = refer_to("aws_route_table", "routes")
        default_route = {
            "route_table_id": table_id,
            "destination_cidr_block": "0.0.0.0/0",
            "gateway_id": refer_to("aws_internet_gateway", "gateway"),
        }
        config.add_resource("aws_route", "default", default_route)
        for step_id in self.subnet_steps:
            association = {"route_table_id": table_id, "subnet_id": config.get_id(step_id)}
            config.add_resource("aws_route_table_association", to_resource_name(step_id), association)
