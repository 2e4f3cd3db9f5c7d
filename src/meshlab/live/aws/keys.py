"""KMS keys, for disks and for Vault's auto-unseal; and an instance profile that may use Vault's and nothing else."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.objects import Key, tag_list, tags_of
from meshlab.live.aws.session import AwsSession

POLICY = "vault-unseal"
TRUST = {
    "Version": "2012-10-17",
    "Statement": [
        {"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}
    ],
}


def unseal_policy(key_arn: str) -> dict[str, Any]:
    """What Vault's awskms seal needs on its one key (facts/live-bringup §1.7)."""
    return {
        "Version": "2012-10-17",
        "Statement": [
            {
                "Effect": "Allow",
                "Action": ["kms:Encrypt", "kms:Decrypt", "kms:DescribeKey"],
                "Resource": key_arn,
            }
        ],
    }


def create_key(aws: AwsSession, description: str, tags: Mapping[str, str]) -> Key:
    """Makes a KMS key. Neither token nor natural key: after a lost reply find it by :func:`keys_tagged`.

    A key cannot be taken back at once: it goes 7 to 30 days after it was asked to.
    """
    kms_tags = [{"TagKey": k, "TagValue": v} for k, v in sorted(tags.items())]
    made = aws.call("kms", "create_key", Description=description, KeyUsage="ENCRYPT_DECRYPT", Tags=kms_tags)
    return Key(*(made["KeyMetadata"][name] for name in ("KeyId", "Arn", "KeyState")))


def enable_rotation(aws: AwsSession, key: str) -> None:
    """Turns yearly rotation on; may be repeated."""
    aws.call("kms", "enable_key_rotation", KeyId=key)


def revive(aws: AwsSession, found: Key) -> None:
    """Makes a key serve again that was switched off, or is on its way out."""
    if found.state == "PendingDeletion":
        aws.call("kms", "cancel_key_deletion", KeyId=found.id)
    aws.call("kms", "enable_key", KeyId=found.id)


def create_alias(aws: AwsSession, alias: str, key: str) -> None:
    """Names a key (``alias/…``); a taken name is refused (EXISTS)."""
    aws.call("kms", "create_alias", AliasName=alias, TargetKeyId=key)


def key(aws: AwsSession, name: str) -> Key | None:
    """The key of an id or ARN, with its aliases, or of an alias, with that one; None when there is none."""
    try:
        row = aws.call("kms", "describe_key", KeyId=name)["KeyMetadata"]
    except AwsError as error:
        if error.kind is ErrorKind.NOT_FOUND:
            return None
        raise
    if name.startswith("alias/"):
        return Key(row["KeyId"], row["Arn"], row["KeyState"], (name,))
    aliases = aws.rows("kms", "list_aliases", "Aliases", KeyId=row["KeyId"])
    return Key(row["KeyId"], row["Arn"], row["KeyState"], tuple(sorted(a["AliasName"] for a in aliases)))


def keys_tagged(aws: AwsSession, tags: Mapping[str, str]) -> list[Key]:
    """The keys that carry all these tags, those pending deletion included.

    One whose own policy keeps us from its tags is none that we made: AWS' key for certificates is such a one
    (prowler-cloud/prowler issue 2467).
    """
    found = []
    for row in aws.rows("kms", "list_keys", "Keys"):
        there = key_tags(aws, row["KeyId"])
        if all(there.get(name) == value for name, value in tags.items()):
            one = key(aws, row["KeyId"])
            if one is not None:
                found.append(one)
    return found


def key_tags(aws: AwsSession, key_id: str) -> dict[str, str]:
    """Return a key's tags; none if the key is gone or its policy hides them."""
    try:
        rows = aws.rows("kms", "list_resource_tags", "Tags", KeyId=key_id)
    except AwsError as error:
        if error.code not in ("AccessDeniedException", "NotFoundException"):
            raise
        return {}
    return {tag["TagKey"]: tag["TagValue"] for tag in rows}


def delete_alias(aws: AwsSession, alias: str) -> None:
    """Takes a key's name away."""
    aws.call("kms", "delete_alias", AliasName=alias)


def schedule_key_deletion(aws: AwsSession, key_id: str, *, days: int, approved_key: str) -> None:
    """Asks for a key to be destroyed in 7 to 30 days. **Every Vault backup sealed with it is lost with it.**

    Parameters
    ----------
    approved_key
        The id of the key that a person approved for deletion; another one than ``key_id`` is refused.
    """
    if approved_key != key_id:
        raise ValueError(f"deletion of key {key_id} was not approved (approved: {approved_key or 'none'})")
    aws.call("kms", "schedule_key_deletion", KeyId=key_id, PendingWindowInDays=days)


def create_role(aws: AwsSession, name: str, tags: Mapping[str, str]) -> str:
    """Makes a role that EC2 may take on and gives its ARN. Natural key: the name (EXISTS)."""
    made = aws.call(
        "iam",
        "create_role",
        RoleName=name,
        AssumeRolePolicyDocument=json.dumps(TRUST),
        Tags=tag_list(tags),
    )
    return str(made["Role"]["Arn"])


def allow_unseal(aws: AwsSession, role: str, key_arn: str) -> None:
    """Lets a role use one key for Vault's seal; may be repeated."""
    document = json.dumps(unseal_policy(key_arn))
    aws.call("iam", "put_role_policy", RoleName=role, PolicyName=POLICY, PolicyDocument=document)


def create_instance_profile(aws: AwsSession, name: str, tags: Mapping[str, str]) -> str:
    """Makes an instance profile and gives its ARN. Natural key: the name (EXISTS)."""
    made = aws.call("iam", "create_instance_profile", InstanceProfileName=name, Tags=tag_list(tags))
    return str(made["InstanceProfile"]["Arn"])


def put_role_in_profile(aws: AwsSession, profile: str, role: str) -> None:
    """Puts a role into a profile, which holds one at most."""
    aws.call("iam", "add_role_to_instance_profile", InstanceProfileName=profile, RoleName=role)
    aws.expect(profile)


@dataclass(frozen=True)
class Access:
    """What lets an instance's pods use a role: its profile, by an association, and the hops of the metadata service."""

    association: str
    profile: str
    hops: int


def access(aws: AwsSession, instance_id: str) -> Access:
    """How an instance is now; association and profile are empty where it has none."""
    of_it = [{"Name": "instance-id", "Values": [instance_id]}]
    rows = aws.rows(
        "ec2", "describe_iam_instance_profile_associations", "IamInstanceProfileAssociations", Filters=of_it
    )
    held = next((row for row in rows if row["State"] in ("associating", "associated")), None)
    found = aws.rows("ec2", "describe_instances", "Reservations", InstanceIds=[instance_id])
    hops = int(found[0]["Instances"][0]["MetadataOptions"]["HttpPutResponseHopLimit"])
    if held is None:
        return Access("", "", hops)
    return Access(held["AssociationId"], held["IamInstanceProfile"]["Arn"].rpartition("/")[2], hops)


def give_profile(aws: AwsSession, instance_id: str, profile: str) -> None:
    """Gives an instance that has none a profile, while it runs."""
    aws.call(
        "ec2", "associate_iam_instance_profile", InstanceId=instance_id, IamInstanceProfile={"Name": profile}
    )


def take_profile(aws: AwsSession, association: str) -> None:
    """Takes its profile from an instance."""
    aws.call("ec2", "disassociate_iam_instance_profile", AssociationId=association)


def set_hops(aws: AwsSession, instance_id: str, hops: int) -> None:
    """Says how far answers of the metadata service go: 2 is to the pods. It goes on asking for tokens."""
    options = {"HttpTokens": "required", "HttpEndpoint": "enabled", "HttpPutResponseHopLimit": hops}
    aws.call("ec2", "modify_instance_metadata_options", InstanceId=instance_id, **options)


@dataclass(frozen=True)
class IamEntity:
    """A role or an instance profile. `id` is its name, and IAM never reuses `unique_id`."""

    kind: str
    id: str
    unique_id: str
    created: datetime
    tags: Mapping[str, str]


def role_and_profile(aws: AwsSession, name: str) -> list[IamEntity]:
    """Return the role and the instance profile of this name, if they exist."""
    found = []
    for kind, operation, field in (
        ("role", "get_role", "Role"),
        ("instance profile", "get_instance_profile", "InstanceProfile"),
    ):
        if reply := _read(aws, operation, **{f"{field}Name": name}):
            row = reply[field]
            found.append(IamEntity(kind, name, row[f"{field}Id"], row["CreateDate"], tags_of(row)))
    return found


def role_exists(aws: AwsSession, name: str) -> bool:
    """Whether there is a role of this name."""
    return _read(aws, "get_role", RoleName=name) is not None


def roles_in_profile(aws: AwsSession, name: str) -> tuple[str, ...] | None:
    """The roles that an instance profile holds, one at most; None where there is no such profile."""
    found = _read(aws, "get_instance_profile", InstanceProfileName=name)
    return None if found is None else tuple(r["RoleName"] for r in found["InstanceProfile"]["Roles"])


def _read(aws: AwsSession, operation: str, **named: str) -> dict[str, Any] | None:
    try:
        return aws.call("iam", operation, **named)
    except AwsError as error:
        if error.kind is ErrorKind.NOT_FOUND:
            return None
        raise


def take_role_from_profile(aws: AwsSession, profile: str, role: str) -> None:
    """Takes a role out of a profile."""
    aws.call("iam", "remove_role_from_instance_profile", InstanceProfileName=profile, RoleName=role)


def delete_instance_profile(aws: AwsSession, name: str) -> None:
    """Removes an empty profile; DEPENDENCY while it holds a role."""
    aws.call("iam", "delete_instance_profile", InstanceProfileName=name)


def delete_role(aws: AwsSession, name: str) -> None:
    """Removes a role with the policy that :func:`allow_unseal` gave it; DEPENDENCY while a profile holds it."""
    try:
        aws.call("iam", "delete_role_policy", RoleName=name, PolicyName=POLICY)
    except AwsError as error:
        if error.kind is not ErrorKind.NOT_FOUND:  # a policy that is gone does not say that the role is
            raise
    aws.call("iam", "delete_role", RoleName=name)
