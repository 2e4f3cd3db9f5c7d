"""Find AWS resources by tag or ID, and verify that a destroyed cluster left none behind."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.live.aws import keys
from meshlab.live.aws.compute import parse_instance, parse_launch_template
from meshlab.live.aws.network import (
    parse_address,
    parse_gateway,
    parse_route_table,
    parse_security_group,
    parse_subnet,
    parse_vpc,
)
from meshlab.live.aws.session import AwsSession


@dataclass(frozen=True)
class _DescribeCall:
    """How to list one kind of EC2 resource: the operation, the keys in its response, and the item parser."""

    operation: str
    key: str
    id_key: str
    parse: Callable[[Mapping[str, Any]], Any]


def _keep_unparsed(row: Mapping[str, Any]) -> Mapping[str, Any]:
    return row


_DESCRIBE_CALLS = {
    "vpc": _DescribeCall("describe_vpcs", "Vpcs", "VpcId", parse_vpc),
    "subnet": _DescribeCall("describe_subnets", "Subnets", "SubnetId", parse_subnet),
    "internet-gateway": _DescribeCall(
        "describe_internet_gateways", "InternetGateways", "InternetGatewayId", parse_gateway
    ),
    "route-table": _DescribeCall("describe_route_tables", "RouteTables", "RouteTableId", parse_route_table),
    "security-group": _DescribeCall(
        "describe_security_groups", "SecurityGroups", "GroupId", parse_security_group
    ),
    "launch-template": _DescribeCall(
        "describe_launch_templates", "LaunchTemplates", "LaunchTemplateId", parse_launch_template
    ),
    "elastic-ip": _DescribeCall("describe_addresses", "Addresses", "AllocationId", parse_address),
    "volume": _DescribeCall("describe_volumes", "Volumes", "VolumeId", _keep_unparsed),
    "network-interface": _DescribeCall(
        "describe_network_interfaces", "NetworkInterfaces", "NetworkInterfaceId", _keep_unparsed
    ),
    "instance": _DescribeCall("describe_instances", "Reservations", "InstanceId", parse_instance),
}


def find_by_tag(aws: AwsSession, kind: str, tags: Mapping[str, str]) -> list[Any]:
    """Return the resources of a kind that have all of `tags`, sorted by ID.

    Kinds are named as EC2's resource types: vpc, subnet, internet-gateway, route-table, security-group,
    launch-template, elastic-ip, volume, network-interface, instance. Terminated instances are left out.
    """
    return _describe(aws, kind, [{"Name": f"tag:{k}", "Values": [v]} for k, v in sorted(tags.items())])


def find_by(aws: AwsSession, kind: str, **filters: str) -> list[Any]:
    """Return the resources that match EC2 filters, sorted by ID. `vpc_id` stands for the filter ``vpc-id``."""
    api_filters = [{"Name": k.replace("_", "-"), "Values": [v]} for k, v in sorted(filters.items())]
    return _describe(aws, kind, api_filters)


def read(aws: AwsSession, kind: str, object_id: str) -> Any:
    """Return a resource by ID, or None if it is missing or not yet visible."""
    if kind == "launch-template":
        rows = [t for t in find_by(aws, kind) if t.id == object_id]
    else:
        rows = _describe(aws, kind, [{"Name": _get_id_filter(kind), "Values": [object_id]}])
    return rows[0] if rows else None


def _get_id_filter(kind: str) -> str:
    """Return the name of the EC2 filter that selects a kind of resource by ID."""
    return {"security-group": "group-id", "elastic-ip": "allocation-id"}.get(kind, f"{kind}-id")


_KIND_BY_ID_PREFIX = {
    "vpc": "vpc",
    "subnet": "subnet",
    "igw": "internet-gateway",
    "rtb": "route-table",
    "sg": "security-group",
    "eipalloc": "elastic-ip",
    "i": "instance",
}
MAX_FILTER_VALUES = 200
"""EC2's limit per request."""


def find_existing_ids(aws: AwsSession, ids: Iterable[str]) -> list[str]:
    """Return the IDs that exist, regardless of tags. IDs of unsupported kinds are omitted."""
    ids_by_prefix: dict[str, list[str]] = {}
    for resource_id in sorted(ids):
        ids_by_prefix.setdefault(resource_id.rpartition("-")[0], []).append(resource_id)
    existing_ids: list[str] = []
    for prefix, kind in _KIND_BY_ID_PREFIX.items():
        candidates = ids_by_prefix.get(prefix, [])
        for start in range(0, len(candidates), MAX_FILTER_VALUES):
            batch = candidates[start : start + MAX_FILTER_VALUES]
            filters = [{"Name": _get_id_filter(kind), "Values": batch}]
            existing_ids += [resource.id for resource in _describe(aws, kind, filters)]
    return existing_ids


def _describe(aws: AwsSession, kind: str, filters: list[dict[str, Any]]) -> list[Any]:
    if kind not in _DESCRIBE_CALLS:
        raise ValueError(
            f"unknown kind {kind!r} of AWS resource; one of {', '.join(sorted(_DESCRIBE_CALLS))}"
        )
    call = _DESCRIBE_CALLS[kind]
    rows = aws.rows("ec2", call.operation, call.key, **({"Filters": filters} if filters else {}))
    if kind == "instance":
        rows = [row for reservation in rows for row in reservation["Instances"]]
        rows = [row for row in rows if row["State"]["Name"] != "terminated"]
    return [call.parse(row) for row in sorted(rows, key=lambda row: str(row[call.id_key]))]


@dataclass(frozen=True)
class Leftovers:
    """The resources that remain after a destroy, except KMS keys that are pending deletion. False if there are none."""

    resources: tuple[str, ...]
    """The ARNs of the resources that still have the cluster's tag."""
    interfaces: tuple[str, ...]
    roles: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.resources or self.interfaces or self.roles)


def _find_ids_by_tag(aws: AwsSession, kind: str, tags: Mapping[str, str]) -> set[str]:
    id_key = _DESCRIBE_CALLS[kind].id_key
    return {item[id_key] if isinstance(item, Mapping) else item.id for item in find_by_tag(aws, kind, tags)}


def find_leftovers(
    aws: AwsSession, tag: tuple[str, str], *, vpcs: Sequence[str] = (), roles: Sequence[str] = ()
) -> Leftovers:
    """Find resources that still have the cluster's tag, and network interfaces in its VPCs.

    Interfaces are listed by VPC, because resources created by Kubernetes lack the tag. Roles and instance
    profiles are read by name, because the tagging API omits IAM. That API also lists recently deleted
    resources, so its results are confirmed with EC2.
    """
    name, value = tag
    rows = aws.rows(
        "resourcegroupstaggingapi",
        "get_resources",
        "ResourceTagMappingList",
        TagFilters=[{"Key": name, "Values": [value]}],
    )
    arns = sorted(row["ResourceARN"] for row in rows)
    # The last field of arn:partition:service:region:account:resource is KIND/ID.
    kinds = {arn.split(":", 5)[5].partition("/")[0] for arn in arns if ":ec2:" in arn} & set(_DESCRIBE_CALLS)
    existing_ids = {kind: _find_ids_by_tag(aws, kind, {name: value}) for kind in sorted(kinds)}
    resources = []
    for arn in arns:
        kind, _, object_id = arn.split(":", 5)[5].partition("/")
        if ":ec2:" in arn and object_id not in existing_ids.get(kind, {object_id}):
            continue
        if ":kms:" in arn:
            kms_key = keys.find_key(aws, object_id)
            if kms_key is None or kms_key.state == "PendingDeletion":
                continue
        resources.append(arn)
    interfaces = [
        row["NetworkInterfaceId"] for vpc in vpcs for row in find_by(aws, "network-interface", vpc_id=vpc)
    ]
    remaining_roles = [
        r for r in roles if keys.role_exists(aws, r) or keys.list_profile_roles(aws, r) is not None
    ]
    return Leftovers(tuple(resources), tuple(sorted(interfaces)), tuple(sorted(remaining_roles)))
