"""Read lag: what a change made is not seen by every call at once.

For a moment after its creation an object is not there for other calls. In bad weather, what was changed or deleted may
for some seconds be shown as it was.

Source: EC2 developer guide, "Eventual consistency in the Amazon EC2 API": the result of a command "might not be
immediately visible to all subsequent commands". IAM and KMS say the same of themselves in their guides.
"""

from __future__ import annotations

import json
import random
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.aws.wire import AwsFault, Call

_ID = re.compile(r"^([a-z]+(?:-assoc)?)-[0-9a-f]{8,17}$")

NOT_FOUND = {
    "vpc": ("InvalidVpcID.NotFound", "The vpc ID '{}' does not exist"),
    "subnet": ("InvalidSubnetID.NotFound", "The subnet ID '{}' does not exist"),
    "sg": ("InvalidGroup.NotFound", "The security group '{}' does not exist"),
    "igw": ("InvalidInternetGatewayID.NotFound", "The internetGateway ID '{}' does not exist"),
    "rtb": ("InvalidRouteTableID.NotFound", "The routeTable ID '{}' does not exist"),
    "i": ("InvalidInstanceID.NotFound", "The instance ID '{}' does not exist"),
    "eni": ("InvalidNetworkInterfaceID.NotFound", "The networkInterface ID '{}' does not exist"),
    "vol": ("InvalidVolume.NotFound", "The volume '{}' does not exist."),
    "eipalloc": ("InvalidAllocationID.NotFound", "The allocation ID '{}' does not exist"),
    "lt": (
        "InvalidLaunchTemplateId.NotFound",
        "The specified launch template, with template ID {}, does not exist.",
    ),
    "nat": ("NatGatewayNotFound", "The Nat Gateway {} was not found"),
    "vpce": ("InvalidVpcEndpointId.NotFound", "The Vpc Endpoint Id '{}' does not exist"),
}

_LISTED = {
    "DescribeVpcs": ("Vpcs", "VpcId"),
    "DescribeSubnets": ("Subnets", "SubnetId"),
    "DescribeSecurityGroups": ("SecurityGroups", "GroupId"),
    "DescribeInternetGateways": ("InternetGateways", "InternetGatewayId"),
    "DescribeRouteTables": ("RouteTables", "RouteTableId"),
    "DescribeNetworkInterfaces": ("NetworkInterfaces", "NetworkInterfaceId"),
    "DescribeVolumes": ("Volumes", "VolumeId"),
    "DescribeAddresses": ("Addresses", "AllocationId"),
    "DescribeLaunchTemplates": ("LaunchTemplates", "LaunchTemplateId"),
    "DescribeNatGateways": ("NatGateways", "NatGatewayId"),
    "DescribeVpcEndpoints": ("VpcEndpoints", "VpcEndpointId"),
    "ListKeys": ("Keys", "KeyId"),
    "ListAliases": ("Aliases", "AliasName"),
    "ListHostedZones": ("HostedZones", "Id"),
    "DescribeAutoScalingGroups": ("AutoScalingGroups", "AutoScalingGroupName"),
}


@dataclass(frozen=True)
class _Kind:
    """A resource outside EC2: the calls that create it, the fields that name it and the error while it is hidden."""

    service: str
    creates: tuple[str, ...]
    fields: tuple[str, ...]
    code: str
    status: int = 400

    def names(self, value: dict[str, Any]) -> list[str]:
        """Return the resources of this kind that a request, a result or a row names, by id or ARN."""
        found = (str(value[field]) for field in self.fields if field in value)
        return [
            f"{self.fields[0]} {re.sub(r'^(?:arn:.*:(?:key/)?|/hostedzone/)', '', name)}" for name in found
        ]


_KINDS = (
    _Kind("kms", ("CreateKey", "CreateAlias"), ("KeyId", "TargetKeyId", "AliasName"), "NotFoundException"),
    _Kind("iam", ("CreateRole",), ("RoleName",), "NoSuchEntity", 404),
    _Kind("iam", ("CreateInstanceProfile",), ("InstanceProfileName",), "NoSuchEntity", 404),
    _Kind("route53", ("CreateHostedZone",), ("HostedZoneId", "Id"), "NoSuchHostedZone", 404),
    _Kind("ssm", ("PutParameter",), ("Name",), "ParameterNotFound"),
    _Kind("autoscaling", ("CreateAutoScalingGroup",), ("AutoScalingGroupName",), "ValidationError"),
)


def texts(value: Any) -> Iterator[str]:
    """Every string inside a nested value."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        for inner in value.values():
            yield from texts(inner)
    elif isinstance(value, list):
        for inner in value:
            yield from texts(inner)


def ids(value: Any) -> list[str]:
    """Every EC2 object id inside a nested value, each once, in order."""
    found = (text for text in texts(value) if (m := _ID.match(text)) and m[1] in NOT_FOUND)
    return list(dict.fromkeys(found))


class Visibility:
    """From when each new object can be seen.

    Parameters
    ----------
    clock
        Monotonic seconds.
    lag_s
        The least and the greatest lag; drawn from ``seed`` for each object.
    """

    def __init__(self, clock: Callable[[], float], lag_s: tuple[float, float], seed: int) -> None:
        self._clock = clock
        self._lag_s = lag_s
        self._random = random.Random(seed)
        self._from: dict[str, float] = {}

    def note(self, call: Call, result: dict[str, Any]) -> None:
        """Start the lag of whatever a successful call created."""
        new: list[str] = []
        if call.service == "ec2" and call.operation.startswith(("Create", "RunInstances", "Allocate")):
            named = ids(call.params)
            new = [one for one in ids(result) if one not in named and one not in self._from]
        for kind in _KINDS:
            if call.operation in kind.creates and not call.params.get("Overwrite"):
                new = kind.names(result.get("KeyMetadata") or result.get("HostedZone") or call.params)[-1:]
        for name in new:
            self._from[name] = self._clock() + self._random.uniform(*self._lag_s)

    def hidden(self, object_id: str) -> bool:
        """Whether other calls do not see it yet."""
        return self._from.get(object_id, 0.0) > self._clock()

    def settled(self) -> bool:
        """Whether every object that was made can be seen."""
        return not any(self.hidden(object_id) for object_id in self._from)

    def check(self, call: Call) -> None:
        """Raises NotFound when the call names an object that cannot be seen yet; filters never raise."""
        named = {key: value for key, value in call.params.items() if key != "Filters"}
        for object_id in ids(named):
            if self.hidden(object_id):
                code, message = NOT_FOUND[object_id.partition("-")[0]]
                code = {"route53": "InvalidVPCId", "autoscaling": "ValidationError"}.get(call.service, code)
                raise AwsFault(code, message.format(object_id))
        for kind in (one for one in _KINDS if one.service == call.service):
            # A create is checked against the real state, so its own name (the last) is never "not found".
            for name in kind.names(named)[: -1 if call.operation in kind.creates else None]:
                if self.hidden(name):
                    raise AwsFault(kind.code, f"{name} not found", kind.status)

    def lists(self, operation: str) -> bool:
        """Whether the operation lists objects that may have to be left out."""
        return operation in _LISTED

    def leave_out(self, operation: str, result: dict[str, Any]) -> bool:
        """Takes objects that cannot be seen yet out of a listing; says whether any was taken out."""
        key, id_key = _LISTED[operation]
        rows = result.get(key, [])
        kind = next((one for one in _KINDS if id_key in one.fields), None)
        seen = [row for row in rows if not self.hidden(kind.names(row)[-1] if kind else row.get(id_key, ""))]
        result[key] = seen
        return len(seen) < len(rows)


PAST_S = 2.0
"""For how long after a change a read may still show what was; on AWS mostly seconds, at times minutes."""
_RECALLED = {
    "ec2": ("Describe",),
    "autoscaling": ("DescribeAutoScalingGroups",),
    "iam": ("Get", "List"),
    "kms": ("Describe", "List"),
    "resourcegroupstaggingapi": ("GetResources",),
}


@dataclass
class _Shown:
    answer: dict[str, Any]
    until: float | None = None


class Past:
    """What reads showed before the latest changes.

    Attributes
    ----------
    changes
        How many there have been: an answer is of before them if it was asked for before them.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._shown: dict[str, _Shown] = {}
        self.changes = 0

    @staticmethod
    def key(call: Call) -> str:
        """Gives what a read asks for, in one text; empty where the answer is never outdated.

        That is the case with what follows another page, and with what goes by the clock.
        """
        known = call.operation.startswith(_RECALLED.get(call.service, ("-",)))
        if not known or "NextToken" in call.params or call.operation == "DescribeInstanceStatus":
            return ""
        return json.dumps([call.service, call.operation, call.params], sort_keys=True, default=repr)

    def changed(self) -> None:
        """Says that something has just changed: what was shown until now is the past."""
        self.changes += 1
        now = self._clock()
        self._shown = {key: shown for key, shown in self._shown.items() if not self._is_over(shown)}
        for shown in self._shown.values():
            shown.until = now if shown.until is None else shown.until

    def answer(self, key: str) -> dict[str, Any] | None:
        """Gives what a read showed before the latest changes, where these are young enough."""
        shown = self._shown.get(key)
        return None if shown is None or shown.until is None or self._is_over(shown) else shown.answer

    def keep(self, key: str, answer: dict[str, Any], changes: int) -> None:
        """Remembers the answer of a read that was asked for after so many changes, unless there was another since."""
        known = self._shown.get(key)
        if changes == self.changes and (known is None or known.until is None or self._is_over(known)):
            self._shown[key] = _Shown(answer)

    def _is_over(self, shown: _Shown) -> bool:
        return shown.until is not None and self._clock() - shown.until > PAST_S
