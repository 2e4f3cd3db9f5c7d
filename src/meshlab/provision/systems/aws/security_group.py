"""The operation for the cluster's security group. Its rules come from `firewall`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Any

from meshlab.live.aws import network
from meshlab.live.aws.network import delete_security_group, sanitize_description
from meshlab.live.aws.objects import GroupRule
from meshlab.live.aws.session import AwsSession
from meshlab.model import Topology
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait
from meshlab.provision.systems.aws.calls import AwsOperation
from meshlab.provision.systems.aws.firewall import ALLOW_ALL_EGRESS, PeerRule, SecurityRule, flatten_rules
from meshlab.provision.systems.aws.terraform import Attributes, TerraformConfig, refer_to
from meshlab.provision.systems.context import OperationContext

SECURITY_GROUP_STEP_ID = "aws/security-group"
EXPORTED_GROUP_ID = refer_to("aws_security_group", "control-plane")
_PREPOSITIONS = {"inbound": "from", "outbound": "to"}


@dataclass(kw_only=True)
class SecurityGroupOperation(AwsOperation):
    """The control plane's security group, with exactly the spec's inbound and outbound rules."""

    name = "aws.security-group"
    traits = Trait.FREE_ON_AWS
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

    description: str
    ingress: tuple[SecurityRule, ...] = setting(key="rules")
    egress: tuple[SecurityRule, ...] = setting(default=(ALLOW_ALL_EGRESS,), always=True)

    def name_resource(self) -> str:
        return f"security group {self.part}"

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        yield from self.compare_with(resource, context.topology)  # It has the same two attributes.

    def compare_with(self, earlier: Any, topology: Topology | None) -> tuple[FieldDiff, ...]:
        return (
            *_diff_rules("inbound", flatten_rules(earlier.ingress), flatten_rules(self.ingress)),
            *_diff_rules("outbound", flatten_rules(earlier.egress), flatten_rules(self.egress)),
        )

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        """Add new rules before revoking old ones, so that traffic allowed by both is never interrupted."""
        resource = self.find(context)
        tags = self.build_tags(context)
        if resource is None:
            vpc = context.require_result("aws/vpc").resource_id
            group = network.create_security_group(aws, vpc, tags["Name"], self.description, tags)
            ingress, egress = set[PeerRule](), flatten_rules([ALLOW_ALL_EGRESS])
        else:
            group = resource.id
            ingress, egress = flatten_rules(resource.ingress), flatten_rules(resource.egress)

        for rule in _iter_missing_rules(ingress, self.ingress):
            network.authorize_ingress(aws, group, rule)
        for rule in _iter_extra_rules(ingress, self.ingress):
            network.revoke_ingress(aws, group, rule)
        for rule in _iter_missing_rules(egress, self.egress):
            network.authorize_egress(aws, group, rule)
        for rule in _iter_extra_rules(egress, self.egress):
            network.revoke_egress(aws, group, rule)
        return Result(resource_id=group)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        delete_security_group(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        tags = self.build_exported_tags(config)
        group = {
            "name": tags["Name"],
            "description": self.description,
            "vpc_id": config.get_id("aws/vpc"),
            "tags": tags,
        }
        config.add_resource("aws_security_group", "control-plane", group)
        for name, rule in _build_rule_blocks("inbound", self.ingress).items():
            config.add_resource("aws_vpc_security_group_ingress_rule", name, rule)
        # Terraform removes a new group's default egress rule, so that rule is exported too.
        for name, rule in _build_rule_blocks("outbound", self.egress).items():
            config.add_resource("aws_vpc_security_group_egress_rule", name, rule)


def _diff_rules(direction: str, current: set[PeerRule], desired: set[PeerRule]) -> Iterator[FieldDiff]:
    label = f"{direction} rule"
    for rule in sorted(desired - current):
        text = _format_rule(direction, rule)
        yield FieldDiff(label, desired=text, description=f"missing {label}: {text}")
    for rule in sorted(current - desired):
        text = _format_rule(direction, rule)
        yield FieldDiff(label, current=text, description=f"{label} not in the spec: {text}")


def _format_rule(direction: str, rule: PeerRule) -> str:
    traffic = "all traffic" if rule.protocol == "-1" else f"{rule.protocol} {rule.ports}"
    return f"{traffic} {_PREPOSITIONS[direction]} {rule.peer}"


def _iter_missing_rules(current: set[PeerRule], desired: Iterable[SecurityRule]) -> Iterator[GroupRule]:
    """Yield the desired rules with only the peers that the group lacks, because EC2 rejects a duplicate."""
    allowed = set(current)
    for rule in desired:
        missing = flatten_rules([rule]) - allowed
        allowed |= missing
        if peers := tuple(sorted(peer_rule.peer for peer_rule in missing)):
            yield GroupRule(rule.protocol, rule.first_port, rule.last_port, peers, rule.description)


def _iter_extra_rules(current: set[PeerRule], desired: Iterable[SecurityRule]) -> Iterator[GroupRule]:
    for rule in sorted(current - flatten_rules(desired)):
        yield GroupRule(rule.protocol, rule.first_port, rule.last_port, (rule.peer,))


def _build_rule_blocks(direction: str, rules: Iterable[SecurityRule]) -> dict[str, Attributes]:
    """Return one Terraform resource for each rule and peer, by name. Of two equal rules, the first is kept."""
    blocks: dict[str, Attributes] = {}
    for rule in rules:
        for peer in rule.peers:
            ports = PeerRule(rule.protocol, rule.first_port, rule.last_port, peer).ports
            peer_name = "".join(char if char.isalnum() else "-" for char in peer)
            name = f"{rule.protocol}-{ports}-{_PREPOSITIONS[direction]}-{peer_name}"
            blocks.setdefault(
                "everywhere" if rule == ALLOW_ALL_EGRESS else name, _build_rule_block(rule, peer)
            )
    return blocks


def _build_rule_block(rule: SecurityRule, peer: str) -> Attributes:
    block: Attributes = {"security_group_id": EXPORTED_GROUP_ID, "ip_protocol": rule.protocol}
    if rule != ALLOW_ALL_EGRESS:
        block |= {"from_port": rule.first_port, "to_port": rule.last_port}
    if description := sanitize_description(rule.description):
        block["description"] = description
    if peer == "self":
        block["referenced_security_group_id"] = EXPORTED_GROUP_ID
    else:
        block[f"cidr_ipv{ip_network(peer).version}"] = peer
    return block
