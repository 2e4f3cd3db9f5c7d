"""Rules for KMS, and the account's AWS managed key. Source: KMS developer guide, "Key states"."""

from __future__ import annotations

from typing import Any

from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import Rules, World
from meshlab.emulate.aws.wire import AwsFault, Call

OF_AWS = "0ac00000-0000-4000-8000-000000000ac0"
"""The `aws/acm` key. It is listed, but its policy denies reading its tags (prowler-cloud/prowler issue 2467)."""


def listed_with_ours(result: dict[str, Any], region: str) -> dict[str, Any]:
    """Add the AWS managed key to the last page of a ListKeys result."""
    managed_key = {"KeyId": OF_AWS, "KeyArn": f"arn:aws:kms:{region}:{ACCOUNT}:key/{OF_AWS}"}
    return result if result.get("NextMarker") else {**result, "Keys": [*result.get("Keys", []), managed_key]}


def keep_out(call: Call) -> None:
    """Raise `AwsFault` if the call refers to the AWS managed key."""
    if call.service == "kms" and str(call.params.get("KeyId", "")).endswith(OF_AWS):
        message = (
            f"not authorized to perform: kms:{call.operation} because no resource-based policy allows it"
        )
        raise AwsFault("AccessDeniedException", message)


async def key_is_not_on_its_way_out(call: Call, world: World) -> None:
    """A key that is pending deletion cannot be modified, aliased or scheduled for deletion again."""
    key_id = call.params.get("TargetKeyId") or call.params["KeyId"]
    key = (await world.backend.ask("kms", "DescribeKey", KeyId=key_id))["KeyMetadata"]
    if key["KeyState"] == "PendingDeletion":
        raise AwsFault("KMSInvalidStateException", f"{key['Arn']} is pending deletion.")


async def key_has_the_default_policy(call: Call, world: World) -> None:
    """Reject custom key policies, which are not emulated. The default policy delegates access to IAM."""
    if call.params.get("Policy"):
        raise AwsFault("UnsupportedOperationException", "the AWS emulator does not support KMS key policies")


KEY_RULES: Rules = {
    **dict.fromkeys(
        ("CreateAlias", "DisableKey", "EnableKey", "EnableKeyRotation", "ScheduleKeyDeletion"),
        (key_is_not_on_its_way_out,),
    ),
    **dict.fromkeys(("CreateKey", "PutKeyPolicy"), (key_has_the_default_policy,)),
}
