"""Operations for the cluster's VPC, subnets, internet gateway, route table and security group."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.aws.objects import GroupRule
    from meshlab.live.aws.session import AwsSession
from meshlab.provision.systems.aws.calls import AwsOperation, aws_errors, expect_recent, gone
from meshlab.provision.systems.aws.firewall import EVERYTHING


class Vpc(AwsOperation):
    """The control plane's VPC. CreateVpc has no client token or natural key, so only tags identify it."""

    name = "aws.vpc"
    kind = "vpc"
    looks = ("ec2:DescribeVpcs",)
    makes = ("ec2:CreateVpc", "ec2:CreateTags")
    removes = ("ec2:DeleteVpc",)

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        if thing.cidr != self.settings["cidr"]:
            raise StepFailed(
                f"VPC {thing.id} has CIDR {thing.cidr}, but the spec has {self.settings['cidr']}; a VPC's CIDR cannot"
                " be changed",
                "needs-you",
            )
        yield from ()

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import create_vpc

        return self.describe(
            self.only(create_vpc(aws, str(self.settings["cidr"]), self.tags(context)), context)
        )

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_vpc

        delete_vpc(aws, thing.id)


class VpcDns(AwsOperation):
    """Enable DNS resolution and host names in the VPC, with one idempotent call each."""

    name = "aws.vpc-dns"
    repeatable = True
    looks = ("ec2:DescribeVpcAttribute",)
    makes = ("ec2:ModifyVpcAttribute",)

    def resources(self, context: Context) -> list[LiveResource]:
        return []  # it takes the VPC's id from the step that checked it

    def probe(self, context: Context) -> Probe:
        vpc = context.result("aws/vpc")["id"]
        aws = context.connections.aws
        with aws_errors(self.step.title):
            expect_recent(context)
            disabled = []
            for name, attribute in (
                ("EnableDnsSupport", "enableDnsSupport"),
                ("EnableDnsHostnames", "enableDnsHostnames"),
            ):
                response = aws.call("ec2", "describe_vpc_attribute", VpcId=vpc, Attribute=attribute)
                if not response[name]["Value"]:
                    disabled.append(Edit(name, there=False, wanted=True))
        return Found({"vpc": vpc}, tuple(disabled))

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import enable_vpc_dns

        vpc = context.result("aws/vpc")["id"]
        enable_vpc_dns(aws, vpc)
        return {"vpc": vpc}


class Subnet(AwsOperation):
    """A subnet in one zone. It can assign the public IPs that machines need to join the KubeSpan mesh."""

    name = "aws.subnet"
    kind = "subnet"
    looks = ("ec2:DescribeSubnets",)
    makes = ("ec2:CreateSubnet", "ec2:ModifySubnetAttribute", "ec2:CreateTags")
    removes = ("ec2:DeleteSubnet",)

    def describe(self, thing: Any) -> Result:
        return {"id": thing.id, "zone": thing.zone, "cidr": thing.cidr}

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        if (thing.cidr, thing.zone) != (self.settings["cidr"], self.settings["zone"]):
            raise StepFailed(
                f"subnet {thing.id} is {thing.cidr} in {thing.zone}, but the spec has {self.settings['cidr']} in"
                f" {self.settings['zone']}; a subnet's CIDR and zone cannot be changed",
                "needs-you",
            )
        if thing.public != bool(self.settings["public"]):
            yield Edit("auto-assign public IP", thing.public, bool(self.settings["public"]))

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import create_subnet, set_public_addresses

        resource = self.find(context)
        if resource is None:
            vpc = context.result("aws/vpc")["id"]
            zone = str(self.settings["zone"])
            cidr = str(self.settings["cidr"])
            resource = create_subnet(aws, vpc, zone, cidr, self.tags(context))
        set_public_addresses(aws, resource.id, bool(self.settings["public"]))
        return self.describe(resource)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_subnet

        delete_subnet(aws, thing.id)


class InternetGateway(AwsOperation):
    """Create and attach the internet gateway. An unattached one is found by tag, and a VPC accepts only one."""

    name = "aws.gateway"
    kind = "internet-gateway"
    looks = ("ec2:DescribeInternetGateways",)
    makes = ("ec2:CreateInternetGateway", "ec2:AttachInternetGateway", "ec2:CreateTags")
    removes = ("ec2:DetachInternetGateway", "ec2:DeleteInternetGateway")

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        vpc = context.known("aws/vpc", "id")
        if vpc and thing.vpc != vpc:
            yield Edit("attached VPC", thing.vpc or None, vpc)

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import attach_internet_gateway, create_internet_gateway

        resource = self.find(context) or self.only(create_internet_gateway(aws, self.tags(context)), context)
        if not resource.vpc:
            attach_internet_gateway(aws, resource.id, context.result("aws/vpc")["id"])
        return self.describe(resource)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_internet_gateway, detach_internet_gateway

        if thing.vpc:
            gone(lambda: detach_internet_gateway(aws, thing.id, thing.vpc))
        delete_internet_gateway(aws, thing.id)


class RouteTable(AwsOperation):
    """A dedicated route table for all subnets, with a default route to the internet gateway."""

    name = "aws.route-table"
    kind = "route-table"
    repeatable = True
    looks = ("ec2:DescribeRouteTables",)
    makes = ("ec2:CreateRouteTable", "ec2:CreateRoute", "ec2:AssociateRouteTable", "ec2:CreateTags")
    removes = ("ec2:DisassociateRouteTable", "ec2:DeleteRouteTable")

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        gateway = context.known("aws/gateway", "id")
        default = dict(thing.routes).get("0.0.0.0/0")
        if gateway is None or default != gateway:
            yield Edit("default route", default, gateway or "the cluster's internet gateway")
        associated = {subnet for _, subnet in thing.associations}
        unassociated = [
            name for name in self.settings["subnets"] if context.known(name, "id") not in associated
        ]
        if unassociated:
            count = len(unassociated)
            yield Edit(
                "subnets",
                wanted=", ".join(unassociated),
                words=f"{count} subnet{' does' if count == 1 else 's do'} not use the route table",
            )

    def _subnets(self, context: Context) -> set[str]:
        return {context.known(step, "id") for step in self.settings["subnets"]} - {None}

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import associate_route_table, create_route, create_route_table

        resource = self.find(context)
        if resource is None:
            vpc = context.result("aws/vpc")["id"]
            resource = create_route_table(aws, vpc, self.tags(context), token=context.token)
        if "0.0.0.0/0" not in {destination for destination, _ in resource.routes}:
            create_route(aws, resource.id, "0.0.0.0/0", context.result("aws/gateway")["id"])
        for subnet in sorted(self._subnets(context) - {subnet for _, subnet in resource.associations}):
            associate_route_table(aws, resource.id, subnet)
        return self.describe(resource)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_route_table, disassociate_route_table

        for association, _ in thing.associations:
            gone(lambda association=association: disassociate_route_table(aws, association))
        delete_route_table(aws, thing.id)


class SecurityGroup(AwsOperation):
    """The control plane's security group, with exactly the spec's inbound and outbound rules."""

    name = "aws.security-group"
    kind = "security-group"
    looks = ("ec2:DescribeSecurityGroups",)
    makes = (
        "ec2:CreateSecurityGroup",
        "ec2:AuthorizeSecurityGroupIngress",
        "ec2:AuthorizeSecurityGroupEgress",
        "ec2:RevokeSecurityGroupEgress",
        "ec2:CreateTags",
    )
    mends = ("ec2:RevokeSecurityGroupIngress",)
    removes = ("ec2:DeleteSecurityGroup",)

    def _ways(self, thing: Any) -> tuple[tuple[str, tuple[GroupRule, ...], tuple[GroupRule, ...]], ...]:
        """Return (direction, desired rules, current rules) for each direction. None stands for a new group."""
        existing = (thing.ingress, thing.egress) if thing else ((), _rules([EVERYTHING]))
        return (
            ("in", _rules(self.settings["rules"]), existing[0]),
            ("out", _rules(self.settings.get("egress", [EVERYTHING])), existing[1]),
        )

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        for direction, rules, current_rules in self._ways(thing):
            desired = single_rules(rules)
            existing = single_rules(current_rules)
            for rule in (_rule(flat_rule, direction) for flat_rule in sorted(desired - existing)):
                yield Edit(
                    f"{direction}bound rule", wanted=rule, words=f"missing {direction}bound rule: {rule}"
                )
            for rule in (_rule(flat_rule, direction) for flat_rule in sorted(existing - desired)):
                yield Edit(
                    f"{direction}bound rule",
                    there=rule,
                    words=f"{direction}bound rule not in the spec: {rule}",
                )

    def make(self, context: Context, aws: AwsSession) -> Result:
        """Add new rules before revoking old ones, so that traffic allowed by both is never interrupted."""
        from meshlab.live.aws import network
        from meshlab.live.aws.objects import GroupRule

        resource = self.find(context)
        tags = self.tags(context)
        if resource is None:
            vpc = context.result("aws/vpc")["id"]
            description = str(self.settings["description"])
            group = network.create_security_group(aws, vpc, tags["Name"], description, tags)
        else:
            group = resource.id
        calls = {"in": (network.authorize, network.revoke), "out": (network.let_out, network.keep_in)}
        for direction, rules, current_rules in self._ways(resource):
            authorize, revoke = calls[direction]
            existing = single_rules(current_rules)
            for rule in rules:
                peers = tuple(peer for *_, peer in sorted(single_rules((rule,)) - existing))
                if peers:
                    authorize(aws, group, replace(rule, peers=peers))
                existing |= single_rules((rule,))
            for protocol, first, last, peer in sorted(existing - single_rules(rules)):
                revoke(aws, group, GroupRule(protocol, first, last, (peer,)))
        return {"id": group}

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_security_group

        delete_security_group(aws, thing.id)


def single_rules(rules: tuple[GroupRule, ...]) -> set[tuple[str, int, int, str]]:
    """Return a comparable set with one (protocol, first port, last port, peer) tuple per peer."""
    return {(rule.protocol, rule.first_port, rule.last_port, peer) for rule in rules for peer in rule.peers}


def _rules(said: Iterable[Mapping[str, Any]]) -> tuple[GroupRule, ...]:
    from meshlab.live.aws.objects import GroupRule

    return tuple(
        GroupRule(rule["protocol"], rule["first"], rule["last"], tuple(rule["peers"]), rule["why"])
        for rule in said
    )


def _rule(rule: tuple[str, int, int, str], way: str) -> str:
    protocol, first, last, peer = rule
    ports = str(first) if first == last else f"{first}-{last}"
    traffic = "all traffic" if protocol == "-1" else f"{protocol} {ports}"
    preposition = "from" if way == "in" else "to"
    return f"{traffic} {preposition} {peer}"


OPERATIONS = (
    Vpc,
    VpcDns,
    Subnet,
    InternetGateway,
    RouteTable,
    SecurityGroup,
)
