"""Eventual consistency of the AWS APIs.

A new resource is briefly invisible to other calls. With random fault injection, reads may also return the old
state of a changed or deleted resource for a few seconds.

Source: EC2 developer guide, "Eventual consistency in the Amazon EC2 API": the result of a command "might not be
immediately visible to all subsequent commands". The IAM and KMS guides document the same behaviour.
"""

import json
import random
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.aws.wire import AwsFault, AwsRequest
from meshlab.live.aws.session import iter_strings

_RESOURCE_ID_PATTERN = re.compile(r"^([a-z]+(?:-assoc)?)-[0-9a-f]{8,17}$")

# Resource ID prefix -> (error code, message template).
NOT_FOUND_ERRORS = {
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

# Operation -> (key of the result list, key of the ID in each row).
_LIST_RESULT_KEYS = {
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
class _LaggedResourceType:
    """A resource outside EC2: the calls that create it, the fields that name it and the error while it is hidden."""

    service: str
    create_operations: tuple[str, ...]
    name_fields: tuple[str, ...]
    error_code: str
    status: int = 400

    def extract_names(self, value: dict[str, Any]) -> list[str]:
        """Return the resources of this kind that a request, a result or a row names, by id or ARN."""
        identifiers = (str(value[field]) for field in self.name_fields if field in value)
        return [
            f"{self.name_fields[0]} {re.sub(r'^(?:arn:.*:(?:key/)?|/hostedzone/)', '', name)}"
            for name in identifiers
        ]


_RESOURCE_TYPES = (
    _LaggedResourceType(
        "kms", ("CreateKey", "CreateAlias"), ("KeyId", "TargetKeyId", "AliasName"), "NotFoundException"
    ),
    _LaggedResourceType("iam", ("CreateRole",), ("RoleName",), "NoSuchEntity", 404),
    _LaggedResourceType("iam", ("CreateInstanceProfile",), ("InstanceProfileName",), "NoSuchEntity", 404),
    _LaggedResourceType("route53", ("CreateHostedZone",), ("HostedZoneId", "Id"), "NoSuchHostedZone", 404),
    _LaggedResourceType("ssm", ("PutParameter",), ("Name",), "ParameterNotFound"),
    _LaggedResourceType(
        "autoscaling", ("CreateAutoScalingGroup",), ("AutoScalingGroupName",), "ValidationError"
    ),
)


def extract_resource_ids(value: Any) -> list[str]:
    """Every EC2 object id inside a nested value, each once, in order."""
    resource_ids = (
        text
        for text in iter_strings(value)
        if (m := _RESOURCE_ID_PATTERN.match(text)) and m[1] in NOT_FOUND_ERRORS
    )
    return list(dict.fromkeys(resource_ids))


class VisibilityTracker:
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
        self._visible_at: dict[str, float] = {}

    def record_created(self, call: AwsRequest, result: dict[str, Any]) -> None:
        """Start the read lag for the resources that a successful call created."""
        new_resources: list[str] = []
        if call.service == "ec2" and call.operation.startswith(("Create", "RunInstances", "Allocate")):
            referenced_ids = extract_resource_ids(call.params)
            new_resources = [
                candidate
                for candidate in extract_resource_ids(result)
                if candidate not in referenced_ids and candidate not in self._visible_at
            ]
        for resource_type in _RESOURCE_TYPES:
            if call.operation in resource_type.create_operations and not call.params.get("Overwrite"):
                # The last name is the new resource. Earlier ones, such as an alias's key, already exist.
                new_resources = resource_type.extract_names(
                    result.get("KeyMetadata") or result.get("HostedZone") or call.params
                )[-1:]
        for name in new_resources:
            self._visible_at[name] = self._clock() + self._random.uniform(*self._lag_s)

    def is_hidden(self, object_id: str) -> bool:
        """Return whether a resource is not yet visible."""
        return self._visible_at.get(object_id, 0.0) > self._clock()

    def is_settled(self) -> bool:
        """Return whether all created resources are visible."""
        return not any(self.is_hidden(object_id) for object_id in self._visible_at)

    def check(self, call: AwsRequest) -> None:
        """Raise a NotFound error if the call refers to a hidden resource, except in a filter."""
        params = {key: value for key, value in call.params.items() if key != "Filters"}
        for object_id in extract_resource_ids(params):
            if self.is_hidden(object_id):
                code, message = NOT_FOUND_ERRORS[object_id.partition("-")[0]]
                code = {"route53": "InvalidVPCId", "autoscaling": "ValidationError"}.get(call.service, code)
                raise AwsFault(code, message.format(object_id))
        for resource_type in (
            candidate for candidate in _RESOURCE_TYPES if candidate.service == call.service
        ):
            # A create is checked against the real state, so its own name (the last) is never "not found".
            for name in resource_type.extract_names(params)[
                : -1 if call.operation in resource_type.create_operations else None
            ]:
                if self.is_hidden(name):
                    raise AwsFault(resource_type.error_code, f"{name} not found", resource_type.status)

    def is_list_operation(self, operation: str) -> bool:
        """Return whether the operation's results can include hidden resources."""
        return operation in _LIST_RESULT_KEYS

    def remove_hidden(self, operation: str, result: dict[str, Any]) -> bool:
        """Remove hidden resources from a result in place. Return whether any were removed."""
        key, id_key = _LIST_RESULT_KEYS[operation]
        rows = result.get(key, [])
        resource_type = next(
            (candidate for candidate in _RESOURCE_TYPES if id_key in candidate.name_fields), None
        )
        visible_rows = [
            row
            for row in rows
            if not self.is_hidden(
                resource_type.extract_names(row)[-1] if resource_type else row.get(id_key, "")
            )
        ]
        result[key] = visible_rows
        return len(visible_rows) < len(rows)


MAX_STALENESS_S = 2.0
"""How long a read can be stale after a change. On AWS this is usually seconds, but can be minutes."""
_STALE_OPERATION_PREFIXES = {
    "ec2": ("Describe",),
    "autoscaling": ("DescribeAutoScalingGroups",),
    "iam": ("Get", "List"),
    "kms": ("Describe", "List"),
    "resourcegroupstaggingapi": ("GetResources",),
}


@dataclass
class _CachedRead:
    result: dict[str, Any]
    stale_since: float | None = None


class StaleReadCache:
    """Earlier read results, which can be replayed as stale responses.

    Attributes
    ----------
    changes
        A change counter, used to detect reads that raced with a change.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._reads: dict[str, _CachedRead] = {}
        self.changes = 0

    @staticmethod
    def make_key(call: AwsRequest) -> str:
        """Return the cache key of a read, or an empty string if it is never stale.

        Continuation pages and time-dependent results are never stale.
        """
        # No operation starts with "-", so unlisted services are never stale.
        can_be_stale = call.operation.startswith(_STALE_OPERATION_PREFIXES.get(call.service, ("-",)))
        if not can_be_stale or "NextToken" in call.params or call.operation == "DescribeInstanceStatus":
            return ""
        return json.dumps([call.service, call.operation, call.params], sort_keys=True, default=repr)

    def mark_stale(self) -> None:
        """Record a change, which makes all cached results stale."""
        self.changes += 1
        now = self._clock()
        self._reads = {key: cached for key, cached in self._reads.items() if not self._is_expired(cached)}
        for cached in self._reads.values():
            cached.stale_since = now if cached.stale_since is None else cached.stale_since

    def get_stale(self, key: str) -> dict[str, Any] | None:
        """Return a result that became stale within the last `MAX_STALENESS_S`, or None."""
        cached = self._reads.get(key)
        return (
            None
            if cached is None or cached.stale_since is None or self._is_expired(cached)
            else cached.result
        )

    def store(self, key: str, result: dict[str, Any], changes: int) -> None:
        """Cache a result, unless the counter has advanced from `changes`, its value when the read began."""
        cached = self._reads.get(key)
        if changes == self.changes and (
            cached is None or cached.stale_since is None or self._is_expired(cached)
        ):
            self._reads[key] = _CachedRead(result)

    def _is_expired(self, cached: _CachedRead) -> bool:
        return cached.stale_since is not None and self._clock() - cached.stale_since > MAX_STALENESS_S
