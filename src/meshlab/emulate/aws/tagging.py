"""The AWS emulator's GetResources operation of the Resource Groups Tagging API.

EC2 results come from DescribeTags, because moto (the underlying AWS mocking library) omits most resource types.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any

from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import RuleContext


async def get_resources(
    params: Mapping[str, Any], context: RuleContext, is_hidden: Callable[[str], bool]
) -> dict[str, Any]:
    """Return tagged resources, except IAM resources, filtered by tag and type.

    Source: Resource Groups Tagging API reference, "all the tagged or previously tagged resources". AWS lists
    deleted resources for a while. The emulator lists them forever: all EC2 resources, and others that were
    listed at least once.
    """
    tags_by_arn = context.tags_by_arn
    rows = (await context.backend.call("ec2", "DescribeTags")).get("Tags", [])
    for tags in (tags for arn, tags in tags_by_arn.items() if arn.startswith("arn:aws:ec2:")):
        tags.clear()
    for row in rows:
        if not is_hidden(row["ResourceId"]):
            arn = f"arn:aws:ec2:{context.settings.region}:{ACCOUNT}:{row['ResourceType']}/{row['ResourceId']}"
            tags_by_arn.setdefault(arn, {})[row["Key"]] = row["Value"]
    async for mapping in _iter_moto_resources(context):
        arn = mapping["ResourceARN"]
        if not arn.startswith("arn:aws:ec2:"):
            tags_by_arn[arn] = {tag["Key"]: tag["Value"] for tag in mapping["Tags"]}
    mappings = [
        {"ResourceARN": arn, "Tags": [{"Key": k, "Value": v} for k, v in sorted(tags.items())]}
        for arn, tags in sorted(tags_by_arn.items())
        if _matches_tag_filters(tags, params.get("TagFilters") or [])
        and _matches_type_filters(arn, params.get("ResourceTypeFilters") or [])
    ]
    return {"ResourceTagMappingList": mappings}


async def _iter_moto_resources(context: RuleContext) -> AsyncIterator[dict[str, Any]]:
    """Yield the results of moto's GetResources across all pages."""
    params: dict[str, str] = {}
    while True:
        response = await context.backend.call("resourcegroupstaggingapi", "GetResources", **params)
        for mapping in response.get("ResourceTagMappingList", []):
            yield mapping
        if not response.get("PaginationToken"):
            return
        params = {"PaginationToken": response["PaginationToken"]}


# Resource type -> (operation, key of the result list, key of the ID in each row).
_DESCRIBE_OPERATIONS = {
    "vpc": ("DescribeVpcs", "Vpcs", "VpcId"),
    "subnet": ("DescribeSubnets", "Subnets", "SubnetId"),
    "security-group": ("DescribeSecurityGroups", "SecurityGroups", "GroupId"),
    "internet-gateway": ("DescribeInternetGateways", "InternetGateways", "InternetGatewayId"),
    "route-table": ("DescribeRouteTables", "RouteTables", "RouteTableId"),
    "network-interface": ("DescribeNetworkInterfaces", "NetworkInterfaces", "NetworkInterfaceId"),
    "volume": ("DescribeVolumes", "Volumes", "VolumeId"),
    "elastic-ip": ("DescribeAddresses", "Addresses", "AllocationId"),
    "launch-template": ("DescribeLaunchTemplates", "LaunchTemplates", "LaunchTemplateId"),
}


async def list_existing_ids(context: RuleContext, kinds: set[str]) -> dict[str, set[str]]:
    """Return the IDs of existing resources by type. Tags cannot show this, because moto keeps them after deletion."""
    ids_by_type = {}
    for kind in sorted(kinds & set(_DESCRIBE_OPERATIONS)):
        operation, key, id_key = _DESCRIBE_OPERATIONS[kind]
        ids_by_type[kind] = {row.get(id_key, "") for row in await context.describe(operation, key)}
    return ids_by_type


def _matches_tag_filters(tags: Mapping[str, str], filters: list[dict[str, Any]]) -> bool:
    return all(f["Key"] in tags and (not f.get("Values") or tags[f["Key"]] in f["Values"]) for f in filters)


def _matches_type_filters(arn: str, types: list[str]) -> bool:
    # arn:partition:service:region:account:type/id
    arn_segments = arn.split(":", 5)
    service = arn_segments[2]
    kind = arn_segments[5].partition("/")[0]
    return not types or any(type_filter in (service, f"{service}:{kind}") for type_filter in types)
