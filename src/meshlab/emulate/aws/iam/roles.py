"""Authorization of pods through the IAM role of their instance. Only inline policies are supported.

With a metadata hop limit of 1, the token response does not reach containers, so pods have no permissions.
Sources: EC2 user guide, "IAM roles for Amazon EC2" and "Instance metadata access considerations".
"""

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import unquote

from meshlab.emulate.aws.iam.policies import IamRequest, allows
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.signature import generate_credentials
from meshlab.emulate.aws.wire import AwsFault, AwsRequest
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.aws.keys import INSTANCE_ADDRESS_KEY


class InstanceRoles:
    """Per-instance access keys, whose permissions are looked up on every call."""

    def __init__(self, backend: MotoBackend, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._effective_at: dict[str, float] = {}
        """The clock time from which each instance's role can be used, by instance ID."""
        self._call_moto = backend.call
        self._keys: dict[str, AwsCredentials] = {}

    def get_credentials(self, instance_id: str) -> AwsCredentials:
        """Return the credentials for the pods of an instance, creating them on first use."""
        return self._keys.setdefault(instance_id, generate_credentials())

    def start_propagation_delay(self, instance_id: str, lag_s: float) -> None:
        """Make the role unavailable for `lag_s` after the instance's profile or hop limit changes."""
        self._effective_at[instance_id] = self._clock() + lag_s

    def find_credentials(self, call: AwsRequest) -> AwsCredentials | None:
        """Return the instance credentials that match the call's access key, or None."""
        return self._keys.get(self._find_instance_id(call))

    async def authorize(self, call: AwsRequest) -> None:
        """Raise `AwsFault` if the call comes from an instance whose role does not allow it."""
        instance_id = self._find_instance_id(call)
        if not instance_id:
            return
        action = f"{call.service}:{call.operation}"
        resource = await self._resolve_resource(call)
        instances = await self._call_moto("ec2", "DescribeInstances", InstanceIds=[instance_id])
        instance = instances["Reservations"][0]["Instances"][0]
        context = {INSTANCE_ADDRESS_KEY: [address]} if (address := instance.get("PrivateIpAddress")) else {}
        if allows(await self._load_statements(instance), IamRequest(action, resource, context)):
            return
        message = f"The pods of {instance_id} are not authorized to perform: {action} on resource: {resource}"
        raise AwsFault("AccessDeniedException", message, 400)

    def _find_instance_id(self, call: AwsRequest) -> str:
        return next((name for name, key in self._keys.items() if key.access_key == call.access_key), "")

    async def _resolve_resource(self, call: AwsRequest) -> str:
        """Return the ARN of the call's KMS key, or ``*``. For Decrypt, the ciphertext identifies the key."""
        if (call.service, call.operation) == ("kms", "Decrypt"):
            key_id = (await self._call_moto("kms", "Decrypt", **call.params))["KeyId"]
        elif call.service == "kms" and "KeyId" in call.params:
            key_id = call.params["KeyId"]
        else:
            return "*"
        key = (await self._call_moto("kms", "DescribeKey", KeyId=key_id))["KeyMetadata"]
        if key["KeyState"] != "Enabled" and call.operation != "DescribeKey":
            raise AwsFault("KMSInvalidStateException", f"{key['Arn']} is {key['KeyState']}.", 400)
        return str(key["Arn"])

    async def _load_statements(self, instance: dict[str, Any]) -> list[dict[str, Any]]:
        if self._clock() < self._effective_at.get(instance["InstanceId"], 0.0):
            return []
        profile = instance.get("IamInstanceProfile", {}).get("Arn", "").rpartition("/")[2]
        if not profile or instance["MetadataOptions"]["HttpPutResponseHopLimit"] < 2:
            return []
        response = await self._call_moto("iam", "GetInstanceProfile", InstanceProfileName=profile)
        statements = []
        for role in (entry["RoleName"] for entry in response["InstanceProfile"]["Roles"]):
            for name in (await self._call_moto("iam", "ListRolePolicies", RoleName=role))["PolicyNames"]:
                policy = await self._call_moto("iam", "GetRolePolicy", RoleName=role, PolicyName=name)
                statements += json.loads(unquote(policy["PolicyDocument"]))["Statement"]
        return statements
