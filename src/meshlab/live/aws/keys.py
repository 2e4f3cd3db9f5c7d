"""KMS keys for disk encryption and Vault auto-unseal, and the IAM role that may use only the unseal key."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from meshlab.base.parsing.coercion import as_strings, dig
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.objects import KmsKey, parse_tags, to_tag_list
from meshlab.live.aws.session import AwsSession

UNSEAL_POLICY_NAME = "vault-unseal"
EC2_TRUST_POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}
    ],
}


INSTANCE_ADDRESS_KEY = "aws:Ec2InstanceSourcePrivateIPv4"
"""The IAM condition key that holds the private address of the instance to which a role's credentials were issued."""


def build_unseal_policy(key_arn: str, addresses: Sequence[str] = ()) -> dict[str, Any]:
    """Return the IAM policy that Vault's awskms seal needs for its key. `addresses` limits it to those instances."""
    statement: dict[str, Any] = {
        "Effect": "Allow",
        "Action": ["kms:Encrypt", "kms:Decrypt", "kms:DescribeKey"],
        "Resource": key_arn,
    }
    if addresses:
        statement["Condition"] = {"IpAddress": {INSTANCE_ADDRESS_KEY: list(addresses)}}
    return {"Version": "2012-10-17", "Statement": [statement]}


def create_key(aws: AwsSession, description: str, tags: Mapping[str, str]) -> KmsKey:
    """Create a KMS key. Not idempotent: after a lost response, use :func:`find_keys_by_tags`.

    Deleting a key takes 7 to 30 days.
    """
    kms_tags = [{"TagKey": k, "TagValue": v} for k, v in sorted(tags.items())]
    response = aws.call(
        "kms", "create_key", Description=description, KeyUsage="ENCRYPT_DECRYPT", Tags=kms_tags
    )
    return KmsKey(*(response["KeyMetadata"][name] for name in ("KeyId", "Arn", "KeyState")))


def enable_rotation(aws: AwsSession, key: str) -> None:
    """Enable yearly key rotation. Idempotent."""
    aws.call("kms", "enable_key_rotation", KeyId=key)


def restore_key(aws: AwsSession, kms_key: KmsKey) -> None:
    """Enable a key that is disabled or pending deletion."""
    if kms_key.state == "PendingDeletion":
        aws.call("kms", "cancel_key_deletion", KeyId=kms_key.id)
    aws.call("kms", "enable_key", KeyId=kms_key.id)


def create_alias(aws: AwsSession, alias: str, key: str) -> None:
    """Create an alias (``alias/…``). Fails with EXISTS if the name is taken."""
    aws.call("kms", "create_alias", AliasName=alias, TargetKeyId=key)


def find_key(aws: AwsSession, name: str) -> KmsKey | None:
    """Return a key by ID, ARN or alias, or None. A lookup by alias omits the key's other aliases."""
    try:
        row = aws.call("kms", "describe_key", KeyId=name)["KeyMetadata"]
    except AwsError as error:
        if error.kind is ErrorKind.NOT_FOUND:
            return None
        raise
    if name.startswith("alias/"):
        return KmsKey(row["KeyId"], row["Arn"], row["KeyState"], (name,))
    aliases = aws.rows("kms", "list_aliases", "Aliases", KeyId=row["KeyId"])
    return KmsKey(row["KeyId"], row["Arn"], row["KeyState"], tuple(sorted(a["AliasName"] for a in aliases)))


def find_keys_by_tags(aws: AwsSession, tags: Mapping[str, str]) -> list[KmsKey]:
    """Return the keys that have all of `tags`, including keys pending deletion.

    Keys whose policy hides their tags were not created by meshlab and are skipped. The AWS-managed key for
    certificates is an example (prowler-cloud/prowler issue 2467).
    """
    matches = []
    for row in aws.rows("kms", "list_keys", "Keys"):
        actual_tags = get_key_tags(aws, row["KeyId"])
        if all(actual_tags.get(name) == value for name, value in tags.items()):
            kms_key = find_key(aws, row["KeyId"])
            if kms_key is not None:
                matches.append(kms_key)
    return matches


def get_key_tags(aws: AwsSession, key_id: str) -> dict[str, str]:
    """Return a key's tags; none if the key is gone or its policy hides them."""
    try:
        rows = aws.rows("kms", "list_resource_tags", "Tags", KeyId=key_id)
    except AwsError as error:
        if error.code not in ("AccessDeniedException", "NotFoundException"):
            raise
        return {}
    return {tag["TagKey"]: tag["TagValue"] for tag in rows}


def delete_alias(aws: AwsSession, alias: str) -> None:
    """Delete a key alias."""
    aws.call("kms", "delete_alias", AliasName=alias)


def schedule_key_deletion(aws: AwsSession, key_id: str, *, days: int, approved_key: str) -> None:
    """Schedule a key's deletion in 7 to 30 days. **Vault backups sealed with it become unrecoverable.**

    `approved_key` is the ID that the user approved for deletion. It must equal `key_id`.
    """
    if approved_key != key_id:
        raise ValueError(f"deletion of key {key_id} was not approved (approved: {approved_key or 'none'})")
    aws.call("kms", "schedule_key_deletion", KeyId=key_id, PendingWindowInDays=days)


def create_role(aws: AwsSession, name: str, tags: Mapping[str, str]) -> str:
    """Create a role that EC2 can assume and return its ARN. Fails with EXISTS if the name is taken."""
    response = aws.call(
        "iam",
        "create_role",
        RoleName=name,
        AssumeRolePolicyDocument=json.dumps(EC2_TRUST_POLICY),
        Tags=to_tag_list(tags),
    )
    return str(response["Role"]["Arn"])


def allow_unseal(aws: AwsSession, role: str, key_arn: str, addresses: Sequence[str] = ()) -> None:
    """Allow a role to use a key for Vault auto-unseal. Idempotent."""
    document = json.dumps(build_unseal_policy(key_arn, addresses))
    aws.call("iam", "put_role_policy", RoleName=role, PolicyName=UNSEAL_POLICY_NAME, PolicyDocument=document)


def read_unseal_addresses(aws: AwsSession, role: str) -> list[str] | None:
    """Return the addresses to which a role's unseal policy is limited; None if the role has no such policy."""
    response = _get_iam_entity(aws, "get_role_policy", RoleName=role, PolicyName=UNSEAL_POLICY_NAME)
    if response is None:
        return None
    conditions = (
        dig(statement, "Condition", "IpAddress") for statement in response["PolicyDocument"]["Statement"]
    )
    return sorted(
        address for condition in conditions for address in as_strings(dig(condition, INSTANCE_ADDRESS_KEY))
    )


def create_instance_profile(aws: AwsSession, name: str, tags: Mapping[str, str]) -> str:
    """Create an instance profile and return its ARN. Fails with EXISTS if the name is taken."""
    response = aws.call("iam", "create_instance_profile", InstanceProfileName=name, Tags=to_tag_list(tags))
    return str(response["InstanceProfile"]["Arn"])


def put_role_in_profile(aws: AwsSession, profile: str, role: str) -> None:
    """Add a role to an instance profile, which can hold only one."""
    aws.call("iam", "add_role_to_instance_profile", InstanceProfileName=profile, RoleName=role)
    aws.mark_created(profile)


@dataclass(frozen=True)
class InstanceRoleAccess:
    """The instance profile association and IMDS hop limit, which determine whether pods can use a role."""

    association: str
    """The association ID; empty if the instance has no profile."""
    profile: str
    hop_limit: int


def get_role_access(aws: AwsSession, instance_id: str) -> InstanceRoleAccess:
    """Return an instance's role access. The association and profile are empty if it has no profile."""
    filters = [{"Name": "instance-id", "Values": [instance_id]}]
    rows = aws.rows(
        "ec2", "describe_iam_instance_profile_associations", "IamInstanceProfileAssociations", Filters=filters
    )
    association = next((row for row in rows if row["State"] in ("associating", "associated")), None)
    reservations = aws.rows("ec2", "describe_instances", "Reservations", InstanceIds=[instance_id])
    hop_limit = int(reservations[0]["Instances"][0]["MetadataOptions"]["HttpPutResponseHopLimit"])
    if association is None:
        return InstanceRoleAccess("", "", hop_limit)
    return InstanceRoleAccess(
        association["AssociationId"], association["IamInstanceProfile"]["Arn"].rpartition("/")[2], hop_limit
    )


def associate_profile(aws: AwsSession, instance_id: str, profile: str) -> None:
    """Associate a profile with a running instance that has none."""
    aws.call(
        "ec2", "associate_iam_instance_profile", InstanceId=instance_id, IamInstanceProfile={"Name": profile}
    )


def disassociate_profile(aws: AwsSession, association: str) -> None:
    """Remove an instance profile association."""
    aws.call("ec2", "disassociate_iam_instance_profile", AssociationId=association)


def set_hop_limit(aws: AwsSession, instance_id: str, hop_limit: int) -> None:
    """Set the IMDS hop limit, still requiring IMDSv2 tokens. Pods need a limit of 2."""
    options = {"HttpTokens": "required", "HttpEndpoint": "enabled", "HttpPutResponseHopLimit": hop_limit}
    aws.call("ec2", "modify_instance_metadata_options", InstanceId=instance_id, **options)


@dataclass(frozen=True)
class IamEntity:
    """A role or an instance profile. `id` is its name, and IAM never reuses `unique_id`."""

    kind: str
    """``role`` or ``instance profile``."""
    id: str
    unique_id: str
    created: datetime
    tags: Mapping[str, str]


def find_role_and_profile(aws: AwsSession, name: str) -> list[IamEntity]:
    """Return the role and the instance profile of this name, if they exist."""
    entities = []
    for kind, operation, field in (
        ("role", "get_role", "Role"),
        ("instance profile", "get_instance_profile", "InstanceProfile"),
    ):
        if reply := _get_iam_entity(aws, operation, **{f"{field}Name": name}):
            row = reply[field]
            entities.append(IamEntity(kind, name, row[f"{field}Id"], row["CreateDate"], parse_tags(row)))
    return entities


def role_exists(aws: AwsSession, name: str) -> bool:
    """Whether there is a role of this name."""
    return _get_iam_entity(aws, "get_role", RoleName=name) is not None


def list_profile_roles(aws: AwsSession, name: str) -> tuple[str, ...] | None:
    """Return the profile's role names (at most one), or None if the profile does not exist."""
    response = _get_iam_entity(aws, "get_instance_profile", InstanceProfileName=name)
    return None if response is None else tuple(r["RoleName"] for r in response["InstanceProfile"]["Roles"])


def _get_iam_entity(aws: AwsSession, operation: str, **params: str) -> dict[str, Any] | None:
    try:
        return aws.call("iam", operation, **params)
    except AwsError as error:
        if error.kind is ErrorKind.NOT_FOUND:
            return None
        raise


def remove_role_from_profile(aws: AwsSession, profile: str, role: str) -> None:
    """Remove a role from an instance profile."""
    aws.call("iam", "remove_role_from_instance_profile", InstanceProfileName=profile, RoleName=role)


def delete_instance_profile(aws: AwsSession, name: str) -> None:
    """Delete an instance profile. Fails with DEPENDENCY if it contains a role."""
    aws.call("iam", "delete_instance_profile", InstanceProfileName=name)


def delete_role(aws: AwsSession, name: str) -> None:
    """Delete a role and its unseal policy. Fails with DEPENDENCY if a profile contains the role."""
    try:
        aws.call("iam", "delete_role_policy", RoleName=name, PolicyName=UNSEAL_POLICY_NAME)
    except AwsError as error:
        if error.kind is not ErrorKind.NOT_FOUND:  # the role may exist without the policy
            raise
    aws.call("iam", "delete_role", RoleName=name)
