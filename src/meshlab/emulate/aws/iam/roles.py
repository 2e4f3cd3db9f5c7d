"""What the pods of an instance may do in the cloud: what its role may, and nothing where they do not reach the role.

Sources: EC2 user guide, "IAM roles for Amazon EC2", and "Instance metadata access considerations": with one hop the
answer to the request for a token does not reach a container. Of policies, inline ones are understood.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import unquote

from meshlab.emulate.aws.iam.policies import Request, allows
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.signature import new_credentials
from meshlab.emulate.aws.wire import AwsFault, Call
from meshlab.live.aws.credentials import Credentials


class Roles:
    """One access key for each instance that asked; what it is good for is looked up at each call."""

    def __init__(self, backend: MotoBackend, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._from: dict[str, float] = {}
        self._ask = backend.ask
        self._keys: dict[str, Credentials] = {}

    def key_of(self, instance: str) -> Credentials:
        """Gives the key that the pods of an instance sign with."""
        return self._keys.setdefault(instance, new_credentials())

    def changed(self, instance: str, lag_s: float) -> None:
        """Says that an instance was given a profile or other hops: its pods reach the role only after a while."""
        self._from[instance] = self._clock() + lag_s

    def signer(self, call: Call) -> Credentials | None:
        """Gives the key of the instance that a call says it is of; None where it is of none."""
        return self._keys.get(self._instance(call))

    async def insist(self, call: Call) -> None:
        """Lets a call pass that is of no instance, or that the role of its instance may make.

        Raises
        ------
        AwsFault
            It may not.
        """
        instance = self._instance(call)
        if not instance:
            return
        action, resource = f"{call.service}:{call.operation}", await self._resource(call)
        if allows(await self._statements(instance), Request(action, resource)):
            return
        said = f"The pods of {instance} are not authorized to perform: {action} on resource: {resource}"
        raise AwsFault("AccessDeniedException", said, 400)

    def _instance(self, call: Call) -> str:
        return next((name for name, key in self._keys.items() if key.access_key == call.access_key), "")

    async def _resource(self, call: Call) -> str:
        """Gives the key that a call of KMS is about; a ciphertext names its own."""
        if (call.service, call.operation) == ("kms", "Decrypt"):
            named = (await self._ask("kms", "Decrypt", **call.params))["KeyId"]
        elif call.service == "kms" and "KeyId" in call.params:
            named = call.params["KeyId"]
        else:
            return "*"
        key = (await self._ask("kms", "DescribeKey", KeyId=named))["KeyMetadata"]
        if key["KeyState"] != "Enabled" and call.operation != "DescribeKey":
            raise AwsFault("KMSInvalidStateException", f"{key['Arn']} is {key['KeyState']}.", 400)
        return str(key["Arn"])

    async def _statements(self, instance: str) -> list[dict[str, Any]]:
        if self._clock() < self._from.get(instance, 0.0):
            return []
        found = await self._ask("ec2", "DescribeInstances", InstanceIds=[instance])
        row = found["Reservations"][0]["Instances"][0]
        profile = row.get("IamInstanceProfile", {}).get("Arn", "").rpartition("/")[2]
        if not profile or row["MetadataOptions"]["HttpPutResponseHopLimit"] < 2:
            return []
        held = await self._ask("iam", "GetInstanceProfile", InstanceProfileName=profile)
        statements = []
        for role in (one["RoleName"] for one in held["InstanceProfile"]["Roles"]):
            for name in (await self._ask("iam", "ListRolePolicies", RoleName=role))["PolicyNames"]:
                policy = await self._ask("iam", "GetRolePolicy", RoleName=role, PolicyName=name)
                statements += json.loads(unquote(policy["PolicyDocument"]))["Statement"]
        return statements
