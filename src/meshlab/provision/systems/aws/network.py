"""Operations for the cluster's VPC, subnets, internet gateway, route table and security group."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.outcome import Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.aws.objects import GroupRule
    from meshlab.live.aws.session import AwsSession
from meshlab.provision.systems.aws.calls import (
    AwsOperation,
    expect_recent_resources,
    find_cluster_resources,
    ignore_not_found,
    translate_aws_errors,
)
from meshlab.provision.systems.aws.firewall import ALLOW_ALL_EGRESS


class VpcOperation(AwsOperation):
    """The control plane's VPC. CreateVpc has no client token or natural key, so only tags identify it."""

    name = "aws.vpc"
    kind = "vpc"
    read_actions = ("ec2:DescribeVpcs",)
    create_actions = ("ec2:CreateVpc", "ec2:CreateTags")
    delete_actions = ("ec2:DeleteVpc",)

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if resource.cidr != self.settings["cidr"]:
            raise StepFailed(
                f"VPC {resource.id} has CIDR {resource.cidr}, but the spec has {self.settings['cidr']};"
                " a VPC's CIDR cannot be changed",
                "needs-you",
            )
        yield from ()

    def probe(self, context: OperationContext) -> Probe:
        if self.step.intent != "remove" and context.journal:
            results = [
                row.data for row in context.journal.read_step_history(self.step.id) if "id" in row.data
            ]
            if results and results[-1].get("existing") and self._has_security_group(context):
                raise StepFailed(
                    f"the cluster is in the existing VPC {results[-1]['id']}, and cannot move to a new one: restore"
                    " `vpc-id`",
                    "needs-you",
                )
        return super().probe(context)

    def _has_security_group(self, context: OperationContext) -> bool:
        with translate_aws_errors(self.step.title):
            return bool(find_cluster_resources(context, "security-group"))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import create_vpc

        return self.describe(
            self.keep_unless_fenced(
                create_vpc(aws, str(self.settings["cidr"]), self.build_tags(context)), context
            )
        )

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        from meshlab.live.aws.network import delete_vpc

        delete_vpc(aws, resource.id)


class VpcDns(AwsOperation):
    """Enable DNS resolution and host names in the VPC, with one idempotent call each."""

    name = "aws.vpc-dns"
    repeatable = True
    read_actions = ("ec2:DescribeVpcAttribute",)
    create_actions = ("ec2:ModifyVpcAttribute",)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return []  # it takes the VPC's id from the step that checked it

    def probe(self, context: OperationContext) -> Probe:
        vpc = context.require_result("aws/vpc")["id"]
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
        return Found({"vpc": vpc}, tuple(disabled))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import enable_vpc_dns

        vpc = context.require_result("aws/vpc")["id"]
        enable_vpc_dns(aws, vpc)
        return {"vpc": vpc}


class SubnetOperation(AwsOperation):
    """A subnet in one zone. It can assign the public IPs that machines need to join the KubeSpan mesh."""

    name = "aws.subnet"
    kind = "subnet"
    read_actions = ("ec2:DescribeSubnets",)
    create_actions = ("ec2:CreateSubnet", "ec2:ModifySubnetAttribute", "ec2:CreateTags")
    delete_actions = ("ec2:DeleteSubnet",)

    def describe(self, resource: Any) -> Result:
        return {"id": resource.id, "zone": resource.zone, "cidr": resource.cidr}

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if (resource.cidr, resource.zone) != (self.settings["cidr"], self.settings["zone"]):
            raise StepFailed(
                f"subnet {resource.id} is {resource.cidr} in {resource.zone}, but the spec has"
                f" {self.settings['cidr']} in {self.settings['zone']}; a subnet's CIDR and zone cannot be changed",
                "needs-you",
            )
        if resource.public != bool(self.settings["public"]):
            yield FieldDiff("auto-assign public IP", resource.public, bool(self.settings["public"]))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import create_subnet, set_public_addresses

        resource = self.find(context)
        if resource is None:
            vpc = context.require_result("aws/vpc")["id"]
            zone = str(self.settings["zone"])
            cidr = str(self.settings["cidr"])
            resource = create_subnet(aws, vpc, zone, cidr, self.build_tags(context))
        set_public_addresses(aws, resource.id, bool(self.settings["public"]))
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        from meshlab.live.aws.network import delete_subnet

        delete_subnet(aws, resource.id)


class InternetGatewayOperation(AwsOperation):
    """Create and attach the internet gateway. An unattached one is found by tag, and a VPC accepts only one."""

    name = "aws.gateway"
    kind = "internet-gateway"
    read_actions = ("ec2:DescribeInternetGateways",)
    create_actions = ("ec2:CreateInternetGateway", "ec2:AttachInternetGateway", "ec2:CreateTags")
    delete_actions = ("ec2:DetachInternetGateway", "ec2:DeleteInternetGateway")

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        vpc = context.get_result_value("aws/vpc", "id")
        if vpc and resource.vpc != vpc:
            yield FieldDiff("attached VPC", resource.vpc or None, vpc)

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import attach_internet_gateway, create_internet_gateway

        resource = self.find(context) or self.keep_unless_fenced(
            create_internet_gateway(aws, self.build_tags(context)), context
        )
        if not resource.vpc:
            attach_internet_gateway(aws, resource.id, context.require_result("aws/vpc")["id"])
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        from meshlab.live.aws.network import delete_internet_gateway, detach_internet_gateway

        if resource.vpc:
            ignore_not_found(lambda: detach_internet_gateway(aws, resource.id, resource.vpc))
        delete_internet_gateway(aws, resource.id)


class RouteTableOperation(AwsOperation):
    """A dedicated route table for all subnets, with a default route to the internet gateway."""

    name = "aws.route-table"
    kind = "route-table"
    repeatable = True
    read_actions = ("ec2:DescribeRouteTables",)
    create_actions = ("ec2:CreateRouteTable", "ec2:CreateRoute", "ec2:AssociateRouteTable", "ec2:CreateTags")
    delete_actions = ("ec2:DisassociateRouteTable", "ec2:DeleteRouteTable")

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        gateway = context.get_result_value("aws/gateway", "id")
        default = dict(resource.routes).get("0.0.0.0/0")
        if gateway is None or default != gateway:
            yield FieldDiff("default route", default, gateway or "the cluster's internet gateway")
        associated = {subnet for _, subnet in resource.associations}
        unassociated = [
            name
            for name in self.settings["subnets"]
            if context.get_result_value(name, "id") not in associated
        ]
        if unassociated:
            count = len(unassociated)
            yield FieldDiff(
                "subnets",
                desired=", ".join(unassociated),
                description=f"{count} subnet{' does' if count == 1 else 's do'} not use the route table",
            )

    def _get_subnet_ids(self, context: OperationContext) -> set[str]:
        return {context.get_result_value(step, "id") for step in self.settings["subnets"]} - {None}

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import associate_route_table, create_route, create_route_table

        resource = self.find(context)
        if resource is None:
            vpc = context.require_result("aws/vpc")["id"]
            resource = create_route_table(aws, vpc, self.build_tags(context), token=context.token)
        if "0.0.0.0/0" not in {destination for destination, _ in resource.routes}:
            create_route(aws, resource.id, "0.0.0.0/0", context.require_result("aws/gateway")["id"])
        for subnet in sorted(self._get_subnet_ids(context) - {subnet for _, subnet in resource.associations}):
            associate_route_table(aws, resource.id, subnet)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        from meshlab.live.aws.network import delete_route_table, disassociate_route_table

        for association, _ in resource.associations:
            ignore_not_found(lambda association=association: disassociate_route_table(aws, association))
        delete_route_table(aws, resource.id)


class SecurityGroupOperation(AwsOperation):
    """The control plane's security group, with exactly the spec's inbound and outbound rules."""

    name = "aws.security-group"
    kind = "security-group"
    read_actions = ("ec2:DescribeSecurityGroups",)
    create_actions = (
        "ec2:CreateSecurityGroup",
        "ec2:AuthorizeSecurityGroupIngress",
        "ec2:AuthorizeSecurityGroupEgress",
        "ec2:RevokeSecurityGroupEgress",
        "ec2:CreateTags",
    )
    repair_actions = ("ec2:RevokeSecurityGroupIngress",)
    delete_actions = ("ec2:DeleteSecurityGroup",)

    def _get_rules_by_direction(
        self, resource: Any
    ) -> tuple[tuple[str, tuple[GroupRule, ...], tuple[GroupRule, ...]], ...]:
        """Return (direction, desired rules, current rules) for each direction. None stands for a new group."""
        existing = (resource.ingress, resource.egress) if resource else ((), _parse_rules([ALLOW_ALL_EGRESS]))
        return (
            ("in", _parse_rules(self.settings["rules"]), existing[0]),
            ("out", _parse_rules(self.settings.get("egress", [ALLOW_ALL_EGRESS])), existing[1]),
        )

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        for direction, rules, current_rules in self._get_rules_by_direction(resource):
            desired = flatten_rules(rules)
            existing = flatten_rules(current_rules)
            for rule in (_format_rule(flat_rule, direction) for flat_rule in sorted(desired - existing)):
                yield FieldDiff(
                    f"{direction}bound rule",
                    desired=rule,
                    description=f"missing {direction}bound rule: {rule}",
                )
            for rule in (_format_rule(flat_rule, direction) for flat_rule in sorted(existing - desired)):
                yield FieldDiff(
                    f"{direction}bound rule",
                    current=rule,
                    description=f"{direction}bound rule not in the spec: {rule}",
                )

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        """Add new rules before revoking old ones, so that traffic allowed by both is never interrupted."""
        from meshlab.live.aws import network
        from meshlab.live.aws.objects import GroupRule

        resource = self.find(context)
        tags = self.build_tags(context)
        if resource is None:
            vpc = context.require_result("aws/vpc")["id"]
            description = str(self.settings["description"])
            group = network.create_security_group(aws, vpc, tags["Name"], description, tags)
        else:
            group = resource.id
        calls = {
            "in": (network.authorize_ingress, network.revoke_ingress),
            "out": (network.authorize_egress, network.revoke_egress),
        }
        for direction, rules, current_rules in self._get_rules_by_direction(resource):
            authorize, revoke = calls[direction]
            existing = flatten_rules(current_rules)
            for rule in rules:
                peers = tuple(peer for *_, peer in sorted(flatten_rules((rule,)) - existing))
                if peers:
                    authorize(aws, group, replace(rule, peers=peers))
                existing |= flatten_rules((rule,))
            for protocol, first_port, last_port, peer in sorted(existing - flatten_rules(rules)):
                revoke(aws, group, GroupRule(protocol, first_port, last_port, (peer,)))
        return {"id": group}

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        from meshlab.live.aws.network import delete_security_group

        delete_security_group(aws, resource.id)


def flatten_rules(rules: tuple[GroupRule, ...]) -> set[tuple[str, int, int, str]]:
    """Return a comparable set with one (protocol, first port, last port, peer) tuple per peer."""
    return {(rule.protocol, rule.first_port, rule.last_port, peer) for rule in rules for peer in rule.peers}


def _parse_rules(rule_settings: Iterable[Mapping[str, Any]]) -> tuple[GroupRule, ...]:
    from meshlab.live.aws.objects import GroupRule

    return tuple(
        GroupRule(rule["protocol"], rule["first"], rule["last"], tuple(rule["peers"]), rule["why"])
        for rule in rule_settings
    )


def _format_rule(rule: tuple[str, int, int, str], direction: str) -> str:
    protocol, first_port, last_port, peer = rule
    ports = str(first_port) if first_port == last_port else f"{first_port}-{last_port}"
    traffic = "all traffic" if protocol == "-1" else f"{protocol} {ports}"
    preposition = "from" if direction == "in" else "to"
    return f"{traffic} {preposition} {peer}"


OPERATIONS = (
    VpcOperation,
    VpcDns,
    SubnetOperation,
    InternetGatewayOperation,
    RouteTableOperation,
    SecurityGroupOperation,
)
