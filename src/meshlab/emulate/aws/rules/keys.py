"""Rules for KMS, and the account's AWS managed key. Source: KMS developer guide, "Key states"."""

from typing import Any

from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import RuleContext, Rules
from meshlab.emulate.aws.wire import AwsFault, AwsRequest

AWS_MANAGED_KEY_ID = "0ac00000-0000-4000-8000-000000000ac0"
"""The `aws/acm` key. It is listed, but its policy denies reading its tags (prowler-cloud/prowler issue 2467)."""


def append_managed_key(result: dict[str, Any], region: str) -> dict[str, Any]:
    """Add the AWS managed key to the last page of a ListKeys result."""
    managed_key = {
        "KeyId": AWS_MANAGED_KEY_ID,
        "KeyArn": f"arn:aws:kms:{region}:{ACCOUNT}:key/{AWS_MANAGED_KEY_ID}",
    }
    return result if result.get("NextMarker") else {**result, "Keys": [*result.get("Keys", []), managed_key]}


def deny_managed_key_access(call: AwsRequest) -> None:
    """Raise `AwsFault` if the call refers to the AWS managed key."""
    if call.service == "kms" and str(call.params.get("KeyId", "")).endswith(AWS_MANAGED_KEY_ID):
        message = (
            f"not authorized to perform: kms:{call.operation} because no resource-based policy allows it"
        )
        raise AwsFault("AccessDeniedException", message)


async def check_key_not_pending_deletion(call: AwsRequest, context: RuleContext) -> None:
    """A key that is pending deletion cannot be modified, aliased or scheduled for deletion again."""
    key_id = call.params.get("TargetKeyId") or call.params["KeyId"]
    key = (await context.backend.call("kms", "DescribeKey", KeyId=key_id))["KeyMetadata"]
    if key["KeyState"] == "PendingDeletion":
        raise AwsFault("KMSInvalidStateException", f"{key['Arn']} is pending deletion.")


async def check_default_key_policy(call: AwsRequest, context: RuleContext) -> None:
    """Reject custom key policies, which are not emulated. The default policy delegates access to IAM."""
    if call.params.get("Policy"):
        raise AwsFault("UnsupportedOperationException", "the AWS emulator does not support KMS key policies")


KEY_RULES: Rules = {
    **dict.fromkeys(
        ("CreateAlias", "DisableKey", "EnableKey", "EnableKeyRotation", "ScheduleKeyDeletion"),
        (check_key_not_pending_deletion,),
    ),
    **dict.fromkeys(("CreateKey", "PutKeyPolicy"), (check_default_key_policy,)),
}
