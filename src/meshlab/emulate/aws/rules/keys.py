"""Rules for KMS, and the key that AWS itself has in the account. Source: KMS developer guide, "Key states"."""

from __future__ import annotations

from typing import Any

from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import Rules, World
from meshlab.emulate.aws.wire import AwsFault, Call

OF_AWS = "0ac00000-0000-4000-8000-000000000ac0"
"""`aws/acm`: listed like any key, but its policy lets nobody read its tags (prowler-cloud/prowler issue 2467)."""


def listed_with_ours(result: dict[str, Any], region: str) -> dict[str, Any]:
    """What ListKeys answers: AWS' own key is on the last page."""
    own = {"KeyId": OF_AWS, "KeyArn": f"arn:aws:kms:{region}:{ACCOUNT}:key/{OF_AWS}"}
    return result if result.get("NextMarker") else {**result, "Keys": [*result.get("Keys", []), own]}


def keep_out(call: Call) -> None:
    """Refuses a call about AWS' own key.

    Raises
    ------
    AwsFault
        It is one.
    """
    if call.service == "kms" and str(call.params.get("KeyId", "")).endswith(OF_AWS):
        said = f"not authorized to perform: kms:{call.operation} because no resource-based policy allows it"
        raise AwsFault("AccessDeniedException", said)


async def key_is_not_on_its_way_out(call: Call, world: World) -> None:
    """A key that waits for its deletion is neither changed, nor named, nor given up again."""
    named = call.params.get("TargetKeyId") or call.params["KeyId"]
    key = (await world.backend.ask("kms", "DescribeKey", KeyId=named))["KeyMetadata"]
    if key["KeyState"] == "PendingDeletion":
        raise AwsFault("KMSInvalidStateException", f"{key['Arn']} is pending deletion.")


async def key_has_the_default_policy(call: Call, world: World) -> None:
    """That one leaves all to IAM. Another would keep out whom it does not name, and is not worked out here."""
    if call.params.get("Policy"):
        raise AwsFault("UnsupportedOperationException", "the AWS emulator does not support KMS key policies")


KEY_RULES: Rules = {
    **dict.fromkeys(
        ("CreateAlias", "DisableKey", "EnableKey", "EnableKeyRotation", "ScheduleKeyDeletion"),
        (key_is_not_on_its_way_out,),
    ),
    **dict.fromkeys(("CreateKey", "PutKeyPolicy"), (key_has_the_default_policy,)),
}
