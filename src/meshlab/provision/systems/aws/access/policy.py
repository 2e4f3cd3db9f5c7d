"""Build the least-privilege IAM policy for one plan.

Each statement takes those of the plan's actions that match its patterns. One that is left without actions is dropped.
Source for each action's resources and condition keys: AWS, "Service Authorization Reference".
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws.access.keys import format_key_alias
from meshlab.provision.systems.aws.calls import CLUSTER_TAG, AwsStep

MANAGED_POLICY_LIMIT = 6144
"""Characters in a managed policy, without white space (IAM user guide, "IAM and AWS STS quotas")."""
_TYPES_CREATED_BY_ACTION = {
    "ec2:CreateSubnet": ("subnet",),
    "ec2:CreateInternetGateway": ("internet-gateway",),
    "ec2:CreateRouteTable": ("route-table",),
    "ec2:CreateSecurityGroup": ("security-group",),
    "ec2:CreateLaunchTemplate": ("launch-template",),
    "ec2:AllocateAddress": ("elastic-ip",),
    "ec2:RunInstances": ("instance", "volume", "network-interface"),
}
"""CreateVpc has its own statement: with VPCs among these resources, a subnet could be created in any VPC."""
_EC2_RESOURCE_TYPES = ("vpc", *(kind for kinds in _TYPES_CREATED_BY_ACTION.values() for kind in kinds))
# Actions that need no existing resource, and so are not conditional on an existing resource's tag.
_ACTIONS_WITHOUT_PARENT = [
    "ec2:CreateVpc",
    "ec2:CreateInternetGateway",
    "ec2:CreateLaunchTemplate",
    "ec2:AllocateAddress",
    "ec2:CreateTags",
]
_LIST_ACTIONS = [
    "autoscaling:Describe*",
    "ec2:Describe*s",
    "ec2:DescribeInstanceStatus",
    "kms:ListKeys",
    "kms:ListAliases",
    "servicequotas:*",
]
LINKED_ROLE_ACTION = "iam:CreateServiceLinkedRole"
_KMS_ACTIONS_VIA_EC2 = [
    "kms:CreateGrant",
    "kms:GenerateDataKeyWithoutPlaintext",
    "kms:Decrypt",
    "kms:ReEncrypt*",
]


@dataclass(frozen=True)
class IamStatement:
    """An IAM Allow statement. Each condition key must have one of its listed values, which may contain `*`."""

    name: str
    actions: tuple[str, ...]
    resources: tuple[str, ...]
    conditions: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def to_dict(self) -> dict[str, Any]:
        """Return the statement in IAM's JSON format."""
        statement: dict[str, Any] = {
            "Sid": self.name,
            "Effect": "Allow",
            "Action": list(self.actions),
            "Resource": list(self.resources),
        }
        for key, values in self.conditions.items():
            operator = "StringLike" if any("*" in value for value in values) else "StringEquals"
            if key.startswith("route53:"):
                operator = "ForAllValues:StringEquals"
            statement.setdefault("Condition", {}).setdefault(operator, {})[key] = list(values)
        return statement


def collect_iam_actions(steps: Iterable[Step], *, include_repairs: bool = True) -> tuple[str, ...]:
    """Return the sorted IAM actions that these steps may call, optionally without those that only repair drift."""
    actions: set[str] = set()
    for step in steps:
        operation = step.read_operation()
        if isinstance(operation, AwsStep):
            actions |= operation.list_iam_actions(include_repairs=include_repairs)
    return tuple(sorted(actions))


def build_policy_document(statements: Iterable[IamStatement]) -> dict[str, Any]:
    """Wrap statements in an IAM policy document."""
    return {"Version": "2012-10-17", "Statement": [statement.to_dict() for statement in statements]}


def split_policy(policy: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Split a policy, in statement order, into documents that each fit a managed policy."""
    batches: list[list[Any]] = []
    for statement in policy["Statement"]:
        extended_policy = {**policy, "Statement": [*(batches[-1] if batches else ()), statement]}
        if not batches or len(json.dumps(extended_policy, separators=(",", ":"))) > MANAGED_POLICY_LIMIT:
            batches.append([])
        batches[-1].append(statement)
    return [{**policy, "Statement": batch} for batch in batches]


def get_lease_parameter_name(cluster: str) -> str:
    """Return the name of the SSM parameter that holds a cluster's run lease."""
    return f"/meshlab/{cluster}/turn"


def build_lease_statement(cluster: str, region: str) -> IamStatement:
    """Return the statement that allows taking a cluster's run lease."""
    actions = ("ssm:DeleteParameter", "ssm:GetParameter", "ssm:PutParameter")
    return IamStatement(
        "TakeTheTurn", actions, (f"arn:aws:ssm:{region}:*:parameter{get_lease_parameter_name(cluster)}",)
    )


def build_statements(
    actions: Collection[str], cluster: str, region: str, name: str = "", existing_ids: Collection[str] = ()
) -> list[IamStatement]:
    """Return statements that allow these actions, limited to the cluster's resources where IAM supports that.

    `name` is the endpoint's DNS name, if the plan creates a record for it. `existing_ids` are the VPC and
    subnets that the cluster uses without owning them.
    """
    statements = list(_build_all_statements(actions, cluster, region, name))
    if existing_ids:
        statements = _allow_existing_network(statements, actions, region, existing_ids)
    return [statement for statement in statements if statement.actions]


def _allow_existing_network(
    statements: list[IamStatement], actions: Collection[str], region: str, ids: Collection[str]
) -> list[IamStatement]:
    """Add a statement for each kind of existing resource. They lack the cluster's tag, so they are named by id."""
    uses = {
        "vpc": ("UseExistingVpc", ("ec2:CreateSecurityGroup", "ec2:DescribeVpcAttribute")),
        "subnet": ("UseExistingSubnets", ("ec2:RunInstances",)),
    }
    added = []
    for kind, (name, patterns) in uses.items():
        arns = tuple(f"arn:aws:ec2:{region}:*:{kind}/{id}" for id in ids if id.startswith(f"{kind}-"))
        if arns:
            added.append(IamStatement(name, _filter_actions(actions, *patterns), arns))
    return statements + added


def list_condition_keys() -> set[str]:
    """Return the condition keys that the policy of any plan may use."""
    statements = _build_all_statements(actions=(), cluster="", region="", name="")
    return {key for statement in statements for key in statement.conditions}


def _build_all_statements(
    actions: Collection[str], cluster: str, region: str, name: str
) -> tuple[IamStatement, ...]:
    return (
        *_build_ec2_statements(actions, cluster, region),
        *_build_kms_statements(actions, cluster, region),
        *_build_scaling_statements(actions, cluster, region),
        *_build_iam_and_dns_statements(actions, cluster, name),
    )


def _filter_actions(actions: Collection[str], *patterns: str) -> tuple[str, ...]:
    return tuple(
        sorted(action for action in actions if any(fnmatchcase(action, pattern) for pattern in patterns))
    )


def _build_ec2_statements(actions: Collection[str], cluster: str, region: str) -> Iterator[IamStatement]:
    def arns(*kinds: str) -> tuple[str, ...]:
        return tuple(f"arn:aws:ec2:{region}:*:{kind}/*" for kind in kinds)

    request_tagged = {f"aws:RequestTag/{CLUSTER_TAG}": (cluster,)}
    resource_tagged = {f"aws:ResourceTag/{CLUSTER_TAG}": (cluster,)}
    listings = _filter_actions(actions, *_LIST_ACTIONS, "tag:*")
    create_actions = _filter_actions(actions, *_TYPES_CREATED_BY_ACTION)
    yield IamStatement("List", listings, ("*",), {"aws:RequestedRegion": (region,)})
    yield IamStatement("MakeVpc", _filter_actions(actions, "ec2:CreateVpc"), arns("vpc"), request_tagged)
    yield IamStatement(
        "MakeWithOurTag",
        create_actions,
        arns(*(kind for action in create_actions for kind in _TYPES_CREATED_BY_ACTION[action])),
        request_tagged,
    )
    create_calls = tuple(
        action.partition(":")[2]
        for action in _filter_actions(actions, "ec2:CreateVpc", *_TYPES_CREATED_BY_ACTION)
    )
    yield IamStatement(
        "TagAsItIsMade",
        _filter_actions(actions, "ec2:CreateTags"),
        arns(*_EC2_RESOURCE_TYPES),
        {"ec2:CreateAction": create_calls},
    )
    other_actions = tuple(
        action
        for action in _filter_actions(actions, "ec2:*")
        if action not in (*listings, *_ACTIONS_WITHOUT_PARENT)
    )
    yield IamStatement("WorkOnWhatHasOurTag", other_actions, arns(*_EC2_RESOURCE_TYPES), resource_tagged)
    images = tuple(f"arn:aws:ec2:{region}::{kind}/*" for kind in ("image", "snapshot"))
    yield IamStatement("BootFromAnImage", _filter_actions(actions, "ec2:RunInstances"), images)


def _build_kms_statements(actions: Collection[str], cluster: str, region: str) -> Iterator[IamStatement]:
    """Yield the KMS statements. Setting up a new key cannot be conditional on its tag, but deleting one is.

    A tag takes up to five minutes to affect authorization (KMS developer guide, "ABAC for AWS KMS").
    """
    keys = (f"arn:aws:kms:{region}:*:key/*",)
    tagged = {f"aws:RequestTag/{CLUSTER_TAG}": (cluster,)}
    yield IamStatement(
        "MakeKey",
        _filter_actions(actions, "kms:CreateKey"),
        ("*",),
        tagged | {"aws:RequestedRegion": (region,)},
    )
    yield IamStatement("TagKey", _filter_actions(actions, "kms:TagResource"), keys, tagged)
    setup_actions = ("kms:DescribeKey", "kms:ListResourceTags", "kms:EnableKeyRotation", "kms:CreateAlias")
    yield IamStatement("SetKeyUp", _filter_actions(actions, *setup_actions), keys)
    aliases = (
        f"arn:aws:kms:{region}:*:{format_key_alias(cluster, purpose)}" for purpose in ("disks", "vault")
    )
    yield IamStatement(
        "NameKey", _filter_actions(actions, "kms:CreateAlias", "kms:DeleteAlias"), tuple(aliases)
    )
    via_ec2 = {"kms:ViaService": (f"ec2.{region}.amazonaws.com",)}
    yield IamStatement("EncryptDisks", _filter_actions(actions, *_KMS_ACTIONS_VIA_EC2), keys, via_ec2)
    lifecycle_actions = ("kms:DeleteAlias", "kms:*KeyDeletion", "kms:EnableKey")
    yield IamStatement(
        "DecideOnOurKeys",
        _filter_actions(actions, *lifecycle_actions),
        keys,
        {f"aws:ResourceTag/{CLUSTER_TAG}": (cluster,)},
    )


def _build_scaling_statements(actions: Collection[str], cluster: str, region: str) -> Iterator[IamStatement]:
    """An account's first group also creates the service-linked role of Auto Scaling."""
    service = "autoscaling.amazonaws.com"
    groups = f"arn:aws:autoscaling:{region}:*:autoScalingGroup:*:autoScalingGroupName/{cluster}/*"
    changes = tuple(
        action for action in _filter_actions(actions, "autoscaling:*") if ":Describe" not in action
    )
    yield IamStatement("ScalingGroups", changes, (groups,))
    role = f"arn:aws:iam::*:role/aws-service-role/{service}/AWSServiceRoleForAutoScaling"
    yield IamStatement(
        "ScalingRole",
        _filter_actions(actions, LINKED_ROLE_ACTION),
        (role,),
        {"iam:AWSServiceName": (service,)},
    )


def _build_iam_and_dns_statements(
    actions: Collection[str], cluster: str, name: str
) -> Iterator[IamStatement]:
    role, profile = (f"arn:aws:iam::*:{kind}/{cluster}-vault" for kind in ("role", "instance-profile"))
    profile_actions = _filter_actions(actions, "iam:*InstanceProfile")
    pass_role = _filter_actions(actions, "iam:PassRole")
    role_actions = tuple(
        action
        for action in _filter_actions(actions, "iam:*")
        if action not in (*profile_actions, *pass_role, LINKED_ROLE_ACTION)
    )
    yield IamStatement("VaultRole", role_actions, (role,))
    yield IamStatement("VaultProfile", profile_actions, (profile,))
    yield IamStatement("PassVaultRole", pass_role, (role,), {"iam:PassedToService": ("ec2.amazonaws.com",)})
    zones = ("arn:aws:route53:::hostedzone/*",)
    change = "route53:ChangeResourceRecordSets"
    unscoped = _filter_actions(actions, "route53:ListHostedZones", "route53:CreateHostedZone")
    yield IamStatement("ListAndMakeZones", unscoped, ("*",))
    yield IamStatement(
        "Zone",
        tuple(
            action for action in _filter_actions(actions, "route53:*") if action not in (*unscoped, change)
        ),
        zones,
    )
    record_conditions = {f"{change}NormalizedRecordNames": (name,), f"{change}RecordTypes": ("A",)}
    yield IamStatement(
        "EndpointRecord", _filter_actions(actions, change) if name else (), zones, record_conditions
    )
