"""Build the least-privilege IAM policy for one plan.

Source for each action's resources and condition keys: AWS, "Service Authorization Reference".
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws import calls
from meshlab.provision.systems.aws.access.keys import alias_of
from meshlab.provision.systems.aws.calls import TAG, AwsLook, AwsOperation

MANAGED_POLICY_LIMIT = 6144
"""Characters in a managed policy, without white space (IAM user guide, "IAM and AWS STS quotas")."""
_MADE = {
    "ec2:CreateSubnet": ("subnet",),
    "ec2:CreateInternetGateway": ("internet-gateway",),
    "ec2:CreateRouteTable": ("route-table",),
    "ec2:CreateSecurityGroup": ("security-group",),
    "ec2:CreateLaunchTemplate": ("launch-template",),
    "ec2:AllocateAddress": ("elastic-ip",),
    "ec2:RunInstances": ("instance", "volume", "network-interface"),
}
"""CreateVpc has its own statement: with VPCs among these resources, a subnet could be created in any VPC."""
_KINDS = ("vpc", *(kind for kinds in _MADE.values() for kind in kinds))
_FROM_NOTHING = [
    "ec2:CreateVpc",
    "ec2:CreateInternetGateway",
    "ec2:CreateLaunchTemplate",
    "ec2:AllocateAddress",
    "ec2:CreateTags",
]
_LISTINGS = [
    "autoscaling:Describe*",
    "ec2:Describe*s",
    "ec2:DescribeInstanceStatus",
    "kms:ListKeys",
    "kms:ListAliases",
    "servicequotas:*",
]
LINKED_ROLE = "iam:CreateServiceLinkedRole"
_THROUGH_EC2 = ["kms:CreateGrant", "kms:GenerateDataKeyWithoutPlaintext", "kms:Decrypt", "kms:ReEncrypt*"]


@dataclass(frozen=True)
class Statement:
    """An IAM Allow statement. Each condition key must have one of its listed values."""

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
            operator = "ForAllValues:StringEquals" if key.startswith("route53:") else "StringEquals"
            statement.setdefault("Condition", {}).setdefault(operator, {})[key] = list(values)
        return statement


def rights(steps: Iterable[Step], kinds: Mapping[str, Any], *, mending: bool = True) -> tuple[str, ...]:
    """Return the sorted IAM actions that these steps may call, including reads.

    Parameters
    ----------
    operations
        Operation classes by name.
    include_repairs
        Whether to include actions that are needed only to repair drift.
    """
    actions: set[str] = set()
    for step in steps:
        operation = kinds.get(step.operation, object)
        if issubclass(operation, (AwsOperation, AwsLook)):
            actions |= calls.actions(operation, step, mending=mending)
    return tuple(sorted(actions))


def document(statements: Iterable[Statement]) -> dict[str, Any]:
    """Wrap statements in an IAM policy document."""
    return {"Version": "2012-10-17", "Statement": [statement.to_dict() for statement in statements]}


def split_policy(policy: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Split a policy, in statement order, into documents that each fit a managed policy."""
    parts: list[list[Any]] = []
    for statement in policy["Statement"]:
        longer = {**policy, "Statement": [*(parts[-1] if parts else ()), statement]}
        if not parts or len(json.dumps(longer, separators=(",", ":"))) > MANAGED_POLICY_LIMIT:
            parts.append([])
        parts[-1].append(statement)
    return [{**policy, "Statement": part} for part in parts]


def parameter_of(cluster: str) -> str:
    """Return the name of the SSM parameter that holds a cluster's run lease."""
    return f"/meshlab/{cluster}/turn"


def lease_statement(cluster: str, region: str) -> Statement:
    """Return the statement that allows taking a cluster's run lease."""
    actions = ("ssm:DeleteParameter", "ssm:GetParameter", "ssm:PutParameter")
    return Statement("TakeTheTurn", actions, (f"arn:aws:ssm:{region}:*:parameter{parameter_of(cluster)}",))


def statements(actions: Collection[str], cluster: str, region: str, name: str = "") -> list[Statement]:
    """Return statements that allow these actions, limited to the cluster's resources where IAM supports that.

    `name` is the endpoint's DNS name, if the plan creates a record for it.
    """
    return [statement for statement in _all_statements(actions, cluster, region, name) if statement.actions]


def condition_keys() -> set[str]:
    """Return the condition keys that the policy of any plan may use."""
    return {key for statement in _all_statements((), "", "", "") for key in statement.conditions}


def _all_statements(actions: Collection[str], cluster: str, region: str, name: str) -> tuple[Statement, ...]:
    return (
        *_of_ec2(actions, cluster, region),
        *_of_keys(actions, cluster, region),
        *_of_groups(actions, cluster, region),
        *_global(actions, cluster, name),
    )


def _among(actions: Collection[str], *patterns: str) -> tuple[str, ...]:
    return tuple(
        sorted(action for action in actions if any(fnmatchcase(action, pattern) for pattern in patterns))
    )


def _of_ec2(actions: Collection[str], cluster: str, region: str) -> Iterator[Statement]:
    def arns(*kinds: str) -> tuple[str, ...]:
        return tuple(f"arn:aws:ec2:{region}:*:{kind}/*" for kind in kinds)

    request_tagged = {f"aws:RequestTag/{TAG}": (cluster,)}
    resource_tagged = {f"aws:ResourceTag/{TAG}": (cluster,)}
    listings = _among(actions, *_LISTINGS, "tag:*")
    create_actions = _among(actions, *_MADE)
    yield Statement("List", listings, ("*",), {"aws:RequestedRegion": (region,)})
    yield Statement("MakeVpc", _among(actions, "ec2:CreateVpc"), arns("vpc"), request_tagged)
    yield Statement(
        "MakeWithOurTag",
        create_actions,
        arns(*(kind for action in create_actions for kind in _MADE[action])),
        request_tagged,
    )
    create_calls = tuple(action.partition(":")[2] for action in _among(actions, "ec2:CreateVpc", *_MADE))
    yield Statement(
        "TagAsItIsMade", _among(actions, "ec2:CreateTags"), arns(*_KINDS), {"ec2:CreateAction": create_calls}
    )
    rest = tuple(action for action in _among(actions, "ec2:*") if action not in (*listings, *_FROM_NOTHING))
    yield Statement("WorkOnWhatHasOurTag", rest, arns(*_KINDS), resource_tagged)
    images = tuple(f"arn:aws:ec2:{region}::{kind}/*" for kind in ("image", "snapshot"))
    yield Statement("BootFromAnImage", _among(actions, "ec2:RunInstances"), images)


def _of_keys(actions: Collection[str], cluster: str, region: str) -> Iterator[Statement]:
    """Yield the KMS statements. Setting up a new key cannot be conditional on its tag, but deleting one is.

    A tag takes up to five minutes to affect authorization (KMS developer guide, "ABAC for AWS KMS").
    """
    keys = (f"arn:aws:kms:{region}:*:key/*",)
    tagged = {f"aws:RequestTag/{TAG}": (cluster,)}
    yield Statement(
        "MakeKey", _among(actions, "kms:CreateKey"), ("*",), tagged | {"aws:RequestedRegion": (region,)}
    )
    yield Statement("TagKey", _among(actions, "kms:TagResource"), keys, tagged)
    setup_actions = ("kms:DescribeKey", "kms:ListResourceTags", "kms:EnableKeyRotation", "kms:CreateAlias")
    yield Statement("SetKeyUp", _among(actions, *setup_actions), keys)
    aliases = (f"arn:aws:kms:{region}:*:{alias_of(cluster, purpose)}" for purpose in ("disks", "vault"))
    yield Statement("NameKey", _among(actions, "kms:CreateAlias", "kms:DeleteAlias"), tuple(aliases))
    via_ec2 = {"kms:ViaService": (f"ec2.{region}.amazonaws.com",)}
    yield Statement("EncryptDisks", _among(actions, *_THROUGH_EC2), keys, via_ec2)
    lifecycle_actions = ("kms:DeleteAlias", "kms:*KeyDeletion", "kms:EnableKey")
    yield Statement(
        "DecideOnOurKeys", _among(actions, *lifecycle_actions), keys, {f"aws:ResourceTag/{TAG}": (cluster,)}
    )


def _of_groups(actions: Collection[str], cluster: str, region: str) -> Iterator[Statement]:
    """An account's first group also creates the service-linked role of Auto Scaling."""
    service = "autoscaling.amazonaws.com"
    groups = f"arn:aws:autoscaling:{region}:*:autoScalingGroup:*:autoScalingGroupName/{cluster}/*"
    changes = tuple(action for action in _among(actions, "autoscaling:*") if ":Describe" not in action)
    yield Statement("ScalingGroups", changes, (groups,))
    role = f"arn:aws:iam::*:role/aws-service-role/{service}/AWSServiceRoleForAutoScaling"
    yield Statement("ScalingRole", _among(actions, LINKED_ROLE), (role,), {"iam:AWSServiceName": (service,)})


def _global(actions: Collection[str], cluster: str, name: str) -> Iterator[Statement]:
    role, profile = (f"arn:aws:iam::*:{kind}/{cluster}-vault" for kind in ("role", "instance-profile"))
    profile_actions = _among(actions, "iam:*InstanceProfile")
    pass_role = _among(actions, "iam:PassRole")
    role_actions = tuple(
        action
        for action in _among(actions, "iam:*")
        if action not in (*profile_actions, *pass_role, LINKED_ROLE)
    )
    yield Statement("VaultRole", role_actions, (role,))
    yield Statement("VaultProfile", profile_actions, (profile,))
    yield Statement("PassVaultRole", pass_role, (role,), {"iam:PassedToService": ("ec2.amazonaws.com",)})
    zones = ("arn:aws:route53:::hostedzone/*",)
    change = "route53:ChangeResourceRecordSets"
    unscoped = _among(actions, "route53:ListHostedZones", "route53:CreateHostedZone")
    yield Statement("ListAndMakeZones", unscoped, ("*",))
    yield Statement(
        "Zone",
        tuple(action for action in _among(actions, "route53:*") if action not in (*unscoped, change)),
        zones,
    )
    record_conditions = {f"{change}NormalizedRecordNames": (name,), f"{change}RecordTypes": ("A",)}
    yield Statement("EndpointRecord", _among(actions, change) if name else (), zones, record_conditions)
