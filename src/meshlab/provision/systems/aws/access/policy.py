"""What the credentials of a run must be allowed to do on AWS: the IAM policy for exactly one plan.

Which resources and condition keys an action has: AWS, "Service Authorization Reference".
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
"""What each call makes. CreateVpc stands apart: by a VPC among these, a subnet could be made in anybody's."""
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
    """Some actions that are allowed on some resources, where each condition key has one of its values."""

    name: str
    actions: tuple[str, ...]
    resources: tuple[str, ...]
    conditions: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def to_dict(self) -> dict[str, Any]:
        """Gives it in IAM's own words."""
        said: dict[str, Any] = {
            "Sid": self.name,
            "Effect": "Allow",
            "Action": list(self.actions),
            "Resource": list(self.resources),
        }
        for key, values in self.conditions.items():
            operator = "ForAllValues:StringEquals" if key.startswith("route53:") else "StringEquals"
            said.setdefault("Condition", {}).setdefault(operator, {})[key] = list(values)
        return said


def rights(steps: Iterable[Step], kinds: Mapping[str, Any], *, mending: bool = True) -> tuple[str, ...]:
    """Gives the actions that some steps may call, by name; what they look at included.

    Parameters
    ----------
    kinds
        The operations by their names.
    mending
        Whether also those that only put right what somebody has changed.
    """
    found: set[str] = set()
    for step in steps:
        kind = kinds.get(step.operation, object)
        if issubclass(kind, (AwsOperation, AwsLook)):
            found |= calls.actions(kind, step, mending=mending)
    return tuple(sorted(found))


def document(statements: Iterable[Statement]) -> dict[str, Any]:
    """Gives statements as a policy of IAM."""
    return {"Version": "2012-10-17", "Statement": [one.to_dict() for one in statements]}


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
    """Gives the statements that allow these actions on what is the cluster's, as far as AWS can tell that.

    Parameters
    ----------
    name
        The endpoint's name, where a record of it is made.
    """
    return [one for one in _all_statements(actions, cluster, region, name) if one.actions]


def condition_keys() -> set[str]:
    """Return the condition keys that the policy of any plan may use."""
    return {key for one in _all_statements((), "", "", "") for key in one.conditions}


def _all_statements(actions: Collection[str], cluster: str, region: str, name: str) -> tuple[Statement, ...]:
    return (
        *_of_ec2(actions, cluster, region),
        *_of_keys(actions, cluster, region),
        *_of_groups(actions, cluster, region),
        *_global(actions, cluster, name),
    )


def _among(actions: Collection[str], *patterns: str) -> tuple[str, ...]:
    return tuple(sorted(one for one in actions if any(fnmatchcase(one, pattern) for pattern in patterns)))


def _of_ec2(actions: Collection[str], cluster: str, region: str) -> Iterator[Statement]:
    def arns(*kinds: str) -> tuple[str, ...]:
        return tuple(f"arn:aws:ec2:{region}:*:{kind}/*" for kind in kinds)

    tagged = {f"aws:RequestTag/{TAG}": (cluster,)}
    ours = {f"aws:ResourceTag/{TAG}": (cluster,)}
    listings = _among(actions, *_LISTINGS, "tag:*")
    making = _among(actions, *_MADE)
    yield Statement("List", listings, ("*",), {"aws:RequestedRegion": (region,)})
    yield Statement("MakeVpc", _among(actions, "ec2:CreateVpc"), arns("vpc"), tagged)
    yield Statement("MakeWithOurTag", making, arns(*(kind for one in making for kind in _MADE[one])), tagged)
    as_made = tuple(one.partition(":")[2] for one in _among(actions, "ec2:CreateVpc", *_MADE))
    yield Statement(
        "TagAsItIsMade", _among(actions, "ec2:CreateTags"), arns(*_KINDS), {"ec2:CreateAction": as_made}
    )
    rest = tuple(one for one in _among(actions, "ec2:*") if one not in (*listings, *_FROM_NOTHING))
    yield Statement("WorkOnWhatHasOurTag", rest, arns(*_KINDS), ours)
    images = tuple(f"arn:aws:ec2:{region}::{kind}/*" for kind in ("image", "snapshot"))
    yield Statement("BootFromAnImage", _among(actions, "ec2:RunInstances"), images)


def _of_keys(actions: Collection[str], cluster: str, region: str) -> Iterator[Statement]:
    """A key's tag counts for rights only after up to five minutes (KMS developer guide, "ABAC for AWS KMS").

    So nothing that is done to a new key can depend on it; giving a key up does.
    """
    keys = (f"arn:aws:kms:{region}:*:key/*",)
    tagged = {f"aws:RequestTag/{TAG}": (cluster,)}
    yield Statement(
        "MakeKey", _among(actions, "kms:CreateKey"), ("*",), tagged | {"aws:RequestedRegion": (region,)}
    )
    yield Statement("TagKey", _among(actions, "kms:TagResource"), keys, tagged)
    fresh = ("kms:DescribeKey", "kms:ListResourceTags", "kms:EnableKeyRotation", "kms:CreateAlias")
    yield Statement("SetKeyUp", _among(actions, *fresh), keys)
    aliases = (f"arn:aws:kms:{region}:*:{alias_of(cluster, what)}" for what in ("disks", "vault"))
    yield Statement("NameKey", _among(actions, "kms:CreateAlias", "kms:DeleteAlias"), tuple(aliases))
    through = {"kms:ViaService": (f"ec2.{region}.amazonaws.com",)}
    yield Statement("EncryptDisks", _among(actions, *_THROUGH_EC2), keys, through)
    old = ("kms:DeleteAlias", "kms:*KeyDeletion", "kms:EnableKey")
    yield Statement("DecideOnOurKeys", _among(actions, *old), keys, {f"aws:ResourceTag/{TAG}": (cluster,)})


def _of_groups(actions: Collection[str], cluster: str, region: str) -> Iterator[Statement]:
    """An account's first group also creates the service-linked role of Auto Scaling."""
    service = "autoscaling.amazonaws.com"
    groups = f"arn:aws:autoscaling:{region}:*:autoScalingGroup:*:autoScalingGroupName/{cluster}/*"
    changes = tuple(one for one in _among(actions, "autoscaling:*") if ":Describe" not in one)
    yield Statement("ScalingGroups", changes, (groups,))
    role = f"arn:aws:iam::*:role/aws-service-role/{service}/AWSServiceRoleForAutoScaling"
    yield Statement("ScalingRole", _among(actions, LINKED_ROLE), (role,), {"iam:AWSServiceName": (service,)})


def _global(actions: Collection[str], cluster: str, name: str) -> Iterator[Statement]:
    role, profile = (f"arn:aws:iam::*:{kind}/{cluster}-vault" for kind in ("role", "instance-profile"))
    of_profile = _among(actions, "iam:*InstanceProfile")
    passing = _among(actions, "iam:PassRole")
    of_role = tuple(
        one for one in _among(actions, "iam:*") if one not in (*of_profile, *passing, LINKED_ROLE)
    )
    yield Statement("VaultRole", of_role, (role,))
    yield Statement("VaultProfile", of_profile, (profile,))
    yield Statement("PassVaultRole", passing, (role,), {"iam:PassedToService": ("ec2.amazonaws.com",)})
    zones = ("arn:aws:route53:::hostedzone/*",)
    change = "route53:ChangeResourceRecordSets"
    anywhere = _among(actions, "route53:ListHostedZones", "route53:CreateHostedZone")
    yield Statement("ListAndMakeZones", anywhere, ("*",))
    yield Statement(
        "Zone", tuple(a for a in _among(actions, "route53:*") if a not in (*anywhere, change)), zones
    )
    only = {f"{change}NormalizedRecordNames": (name,), f"{change}RecordTypes": ("A",)}
    yield Statement("EndpointRecord", _among(actions, change) if name else (), zones, only)
