"""Eventual consistency of the AWS APIs.

A new resource is briefly invisible to other calls. With random fault injection, reads may also return the old
state of a changed or deleted resource for a few seconds.

Source: EC2 developer guide, "Eventual consistency in the Amazon EC2 API": the result of a command "might not be
immediately visible to all subsequent commands". The IAM and KMS guides document the same behaviour.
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
        identifiers = (str(value[field]) for field in self.fields if field in value)
        return [
            f"{self.fields[0]} {re.sub(r'^(?:arn:.*:(?:key/)?|/hostedzone/)', '', name)}"
            for name in identifiers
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
    resource_ids = (text for text in texts(value) if (m := _ID.match(text)) and m[1] in NOT_FOUND)
    return list(dict.fromkeys(resource_ids))


class Visibility:
    """Track when each new resource becomes visible.

    Parameters
    ----------
    clock
        A monotonic clock in seconds.
    lag_s
        The minimum and maximum lag. Each resource's lag is drawn using ``seed``.
    """

    def __init__(self, clock: Callable[[], float], lag_s: tuple[float, float], seed: int) -> None:
        self._clock = clock
        self._lag_s = lag_s
        self._random = random.Random(seed)
        self._from: dict[str, float] = {}

    def note(self, call: Call, result: dict[str, Any]) -> None:
        """Start the read lag for the resources that a successful call created."""
        new: list[str] = []
        if call.service == "ec2" and call.operation.startswith(("Create", "RunInstances", "Allocate")):
            referenced_ids = ids(call.params)
            new = [
                candidate
                for candidate in ids(result)
                if candidate not in referenced_ids and candidate not in self._from
            ]
        for kind in _KINDS:
            if call.operation in kind.creates and not call.params.get("Overwrite"):
                new = kind.names(result.get("KeyMetadata") or result.get("HostedZone") or call.params)[-1:]
        for name in new:
            self._from[name] = self._clock() + self._random.uniform(*self._lag_s)

    def hidden(self, object_id: str) -> bool:
        """Return whether a resource is not yet visible."""
        return self._from.get(object_id, 0.0) > self._clock()

    def settled(self) -> bool:
        """Return whether all created resources are visible."""
        return not any(self.hidden(object_id) for object_id in self._from)

    def check(self, call: Call) -> None:
        """Raise a NotFound error if the call refers to a hidden resource, except in a filter."""
        params = {key: value for key, value in call.params.items() if key != "Filters"}
        for object_id in ids(params):
            if self.hidden(object_id):
                code, message = NOT_FOUND[object_id.partition("-")[0]]
                code = {"route53": "InvalidVPCId", "autoscaling": "ValidationError"}.get(call.service, code)
                raise AwsFault(code, message.format(object_id))
        for kind in (candidate for candidate in _KINDS if candidate.service == call.service):
            # A create is checked against the real state, so its own name (the last) is never "not found".
            for name in kind.names(params)[: -1 if call.operation in kind.creates else None]:
                if self.hidden(name):
                    raise AwsFault(kind.code, f"{name} not found", kind.status)

    def lists(self, operation: str) -> bool:
        """Return whether the operation's results can include hidden resources."""
        return operation in _LISTED

    def leave_out(self, operation: str, result: dict[str, Any]) -> bool:
        """Remove hidden resources from a result in place. Return whether any were removed."""
        key, id_key = _LISTED[operation]
        rows = result.get(key, [])
        kind = next((candidate for candidate in _KINDS if id_key in candidate.fields), None)
        visible = [
            row for row in rows if not self.hidden(kind.names(row)[-1] if kind else row.get(id_key, ""))
        ]
        result[key] = visible
        return len(visible) < len(rows)


PAST_S = 2.0
"""How long a read can be stale after a change. On AWS this is usually seconds, but can be minutes."""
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
    """Earlier read results, which can be replayed as stale responses.

    Attributes
    ----------
    changes
        A change counter, used to detect reads that raced with a change.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._shown: dict[str, _Shown] = {}
        self.changes = 0

    @staticmethod
    def key(call: Call) -> str:
        """Return the cache key of a read, or an empty string if it is never stale.

        Continuation pages and time-dependent results are never stale.
        """
        can_be_stale = call.operation.startswith(_RECALLED.get(call.service, ("-",)))
        if not can_be_stale or "NextToken" in call.params or call.operation == "DescribeInstanceStatus":
            return ""
        return json.dumps([call.service, call.operation, call.params], sort_keys=True, default=repr)

    def changed(self) -> None:
        """Record a change, which makes all cached results stale."""
        self.changes += 1
        now = self._clock()
        self._shown = {key: cached for key, cached in self._shown.items() if not self._is_over(cached)}
        for cached in self._shown.values():
            cached.until = now if cached.until is None else cached.until

    def answer(self, key: str) -> dict[str, Any] | None:
        """Return a result that became stale within the last `MAX_STALENESS_S`, or None."""
        cached = self._shown.get(key)
        return None if cached is None or cached.until is None or self._is_over(cached) else cached.answer

    def keep(self, key: str, answer: dict[str, Any], changes: int) -> None:
        """Cache a result, unless the counter has advanced from `changes`, its value when the read began."""
        cached = self._shown.get(key)
        if changes == self.changes and (cached is None or cached.until is None or self._is_over(cached)):
            self._shown[key] = _Shown(answer)

    def _is_over(self, shown: _Shown) -> bool:
        return shown.until is not None and self._clock() - shown.until > PAST_S
