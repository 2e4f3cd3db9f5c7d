"""Idempotent creation of load balancers and target groups. Reusing a name with other settings is an error."""

from typing import Any

from meshlab.emulate.aws.rules.context import RuleContext
from meshlab.emulate.aws.wire import AwsFault, AwsRequest


async def find_identical_load_balancer(call: AwsRequest, context: RuleContext) -> dict[str, Any] | None:
    """Return the existing load balancer if CreateLoadBalancer repeats its settings.

    Source: elbv2 API reference, CreateLoadBalancer: "This operation is idempotent".
    """
    load_balancer = await _find_by_name(
        context, "DescribeLoadBalancers", "LoadBalancers", call.params.get("Name", "")
    )
    if load_balancer is None:
        return None
    requested_settings = {
        "Type": call.params.get("Type", "application"),
        "Scheme": call.params.get("Scheme", "internet-facing"),
        "zones": sorted(
            call.params.get("Subnets") or [m["SubnetId"] for m in call.params.get("SubnetMappings", [])]
        ),
    }
    actual_settings = {
        "Type": load_balancer.get("Type"),
        "Scheme": load_balancer.get("Scheme"),
        "zones": sorted(zone["SubnetId"] for zone in load_balancer.get("AvailabilityZones", [])),
    }
    if requested_settings != actual_settings:
        raise AwsFault(
            "DuplicateLoadBalancerName",
            f"A load balancer with the same name '{call.params['Name']}' exists, but with different settings",
        )
    return {"LoadBalancers": [load_balancer]}


async def find_identical_target_group(call: AwsRequest, context: RuleContext) -> dict[str, Any] | None:
    """Return the existing target group if CreateTargetGroup repeats its settings. Source: elbv2 API reference."""
    target_group = await _find_by_name(
        context, "DescribeTargetGroups", "TargetGroups", call.params.get("Name", "")
    )
    if target_group is None:
        return None
    keys = ("Protocol", "Port", "VpcId", "TargetType")
    requested_settings = {
        key: call.params.get(key, "instance" if key == "TargetType" else None) for key in keys
    }
    if requested_settings != {key: target_group.get(key) for key in keys}:
        raise AwsFault(
            "DuplicateTargetGroupName",
            f"A target group with the same name '{call.params['Name']}' exists, but with different settings",
        )
    return {"TargetGroups": [target_group]}


async def _find_by_name(context: RuleContext, operation: str, key: str, name: str) -> dict[str, Any] | None:
    try:
        response = await context.backend.call("elbv2", operation, Names=[name])
    except AwsFault:
        return None
    rows: list[dict[str, Any]] = response.get(key, [])
    return rows[0] if rows else None
