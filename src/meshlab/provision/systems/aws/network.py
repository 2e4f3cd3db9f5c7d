"""The network of the cluster on AWS, one effect per operation."""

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
    """The network of the control plane. CreateVpc has neither token nor natural key: the tag is all there is."""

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
    """Name resolution and host names in the VPC: two attributes, each a call that may be repeated."""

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
            off = [
                Edit(name, there=False, wanted=True)
                for name, attribute in (
                    ("EnableDnsSupport", "enableDnsSupport"),
                    ("EnableDnsHostnames", "enableDnsHostnames"),
                )
                if not aws.call("ec2", "describe_vpc_attribute", VpcId=vpc, Attribute=attribute)[name][
                    "Value"
                ]
            ]
        return Found({"vpc": vpc}, tuple(off))

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import enable_vpc_dns

        vpc = context.result("aws/vpc")["id"]
        enable_vpc_dns(aws, vpc)
        return {"vpc": vpc}


class Subnet(AwsOperation):
    """A subnet in one zone, which may give its machines public addresses (they must take part in the mesh)."""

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

        thing = self.find(context)
        if thing is None:
            vpc = context.result("aws/vpc")["id"]
            zone = str(self.settings["zone"])
            cidr = str(self.settings["cidr"])
            thing = create_subnet(aws, vpc, zone, cidr, self.tags(context))
        set_public_addresses(aws, thing.id, bool(self.settings["public"]))
        return self.describe(thing)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_subnet

        delete_subnet(aws, thing.id)


class InternetGateway(AwsOperation):
    """The way out; made and attached. The tag finds a lost one, and a VPC takes only one."""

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

        thing = self.find(context) or self.only(create_internet_gateway(aws, self.tags(context)), context)
        if not thing.vpc:
            attach_internet_gateway(aws, thing.id, context.result("aws/vpc")["id"])
        return self.describe(thing)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_internet_gateway, detach_internet_gateway

        if thing.vpc:
            gone(lambda: detach_internet_gateway(aws, thing.id, thing.vpc))
        delete_internet_gateway(aws, thing.id)


class RouteTable(AwsOperation):
    """A route table of our own, with the default route to the gateway and every subnet in it."""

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
        using = {subnet for _, subnet in thing.associations}
        without = [name for name in self.settings["subnets"] if context.known(name, "id") not in using]
        if without:
            yield Edit(
                "subnets",
                wanted=", ".join(without),
                words=f"{len(without)} subnet{' does' if len(without) == 1 else 's do'} not use the route table",
            )

    def _subnets(self, context: Context) -> set[str]:
        return {context.known(step, "id") for step in self.settings["subnets"]} - {None}

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import associate_route_table, create_route, create_route_table

        thing = self.find(context)
        if thing is None:
            vpc = context.result("aws/vpc")["id"]
            thing = create_route_table(aws, vpc, self.tags(context), token=context.token)
        if "0.0.0.0/0" not in {destination for destination, _ in thing.routes}:
            create_route(aws, thing.id, "0.0.0.0/0", context.result("aws/gateway")["id"])
        for subnet in sorted(self._subnets(context) - {subnet for _, subnet in thing.associations}):
            associate_route_table(aws, thing.id, subnet)
        return self.describe(thing)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_route_table, disassociate_route_table

        for association, _ in thing.associations:
            gone(lambda association=association: disassociate_route_table(aws, association))
        delete_route_table(aws, thing.id)


class SecurityGroup(AwsOperation):
    """The control plane's security group, with exactly the rules of the spec, in and out."""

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
        """Gives for `in` and `out` the rules that are wanted and those that are there; of None, a new group's."""
        there = (thing.ingress, thing.egress) if thing else ((), _rules([EVERYTHING]))
        return (
            ("in", _rules(self.settings["rules"]), there[0]),
            ("out", _rules(self.settings.get("egress", [EVERYTHING])), there[1]),
        )

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        for way, rules, held in self._ways(thing):
            wanted = single_rules(rules)
            there = single_rules(held)
            for rule in (_rule(one, way) for one in sorted(wanted - there)):
                yield Edit(f"{way}bound rule", wanted=rule, words=f"missing {way}bound rule: {rule}")
            for rule in (_rule(one, way) for one in sorted(there - wanted)):
                yield Edit(f"{way}bound rule", there=rule, words=f"{way}bound rule not in the spec: {rule}")

    def make(self, context: Context, aws: AwsSession) -> Result:
        """New rules come before old ones go: nothing that both allow is ever cut."""
        from meshlab.live.aws import network
        from meshlab.live.aws.objects import GroupRule

        thing = self.find(context)
        tags = self.tags(context)
        if thing is None:
            vpc = context.result("aws/vpc")["id"]
            said = str(self.settings["description"])
            group = network.create_security_group(aws, vpc, tags["Name"], said, tags)
        else:
            group = thing.id
        calls = {"in": (network.authorize, network.revoke), "out": (network.let_out, network.keep_in)}
        for way, rules, held in self._ways(thing):
            (allow, forbid), there = calls[way], single_rules(held)
            for rule in rules:
                peers = tuple(peer for *_, peer in sorted(single_rules((rule,)) - there))
                if peers:
                    allow(aws, group, replace(rule, peers=peers))
                there |= single_rules((rule,))
            for protocol, first, last, peer in sorted(there - single_rules(rules)):
                forbid(aws, group, GroupRule(protocol, first, last, (peer,)))
        return {"id": group}

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import delete_security_group

        delete_security_group(aws, thing.id)


def single_rules(rules: tuple[GroupRule, ...]) -> set[tuple[str, int, int, str]]:
    """Gives rules as (protocol, first port, last port, peer), one for each peer, so that sets can be compared."""
    return {(r.protocol, r.first_port, r.last_port, peer) for r in rules for peer in r.peers}


def _rules(said: Iterable[Mapping[str, Any]]) -> tuple[GroupRule, ...]:
    from meshlab.live.aws.objects import GroupRule

    return tuple(GroupRule(r["protocol"], r["first"], r["last"], tuple(r["peers"]), r["why"]) for r in said)


def _rule(rule: tuple[str, int, int, str], way: str) -> str:
    protocol, first, last, peer = rule
    ports = str(first) if first == last else f"{first}-{last}"
    return f"{'all traffic' if protocol == '-1' else f'{protocol} {ports}'} {'from' if way == 'in' else 'to'} {peer}"


OPERATIONS = (
    Vpc,
    VpcDns,
    Subnet,
    InternetGateway,
    RouteTable,
    SecurityGroup,
)
