"""The IAM permissions that a call requires: its action on each affected resource, plus dependent actions.

Source: AWS "Service Authorization Reference" for EC2, KMS, IAM and Route 53. Every EC2 resource in a call is
checked, which is sometimes stricter than AWS (for example, the gateway in CreateRoute).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from meshlab.emulate.aws import launch, scaling
from meshlab.emulate.aws.faults import action
from meshlab.emulate.aws.iam.policies import Request
from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import World
from meshlab.emulate.aws.tagging import existing
from meshlab.emulate.aws.visibility import ids
from meshlab.emulate.aws.wire import AwsFault, Call

_KINDS = {
    "vpc": "vpc",
    "subnet": "subnet",
    "sg": "security-group",
    "igw": "internet-gateway",
    "rtb": "route-table",
    "i": "instance",
    "eni": "network-interface",
    "vol": "volume",
    "eipalloc": "elastic-ip",
    "lt": "launch-template",
    "nat": "natgateway",
    "vpce": "vpc-endpoint",
}
_MAKES = {
    "CreateVpc": ("vpc",),
    "CreateSubnet": ("subnet",),
    "CreateInternetGateway": ("internet-gateway",),
    "CreateRouteTable": ("route-table",),
    "CreateSecurityGroup": ("security-group",),
    "CreateLaunchTemplate": ("launch-template",),
    "AllocateAddress": ("elastic-ip",),
    "RunInstances": ("instance", "volume", "network-interface"),
}
_OF_A_DISK = ("CreateGrant", "Decrypt", "GenerateDataKeyWithoutPlaintext", "ReEncryptFrom", "ReEncryptTo")
Hidden = Callable[[str], bool]


async def needs(call: Call, world: World, hidden: Hidden) -> list[Request]:
    """Return all permissions that a call requires. Deleted and not yet visible resources count as untagged."""
    if call.service == "ec2":
        requests = await _of_ec2(call, world, hidden)
    elif call.service == "autoscaling" and call.mutating:
        requests = await _of_groups(call, world)
    elif call.service == "kms":
        requests = await _of_kms(call, world)
    else:
        requests = {"iam": _of_iam, "route53": _of_route53, "ssm": _of_ssm}.get(call.service, _of_any)(call)
    region = "us-east-1" if call.service in ("iam", "route53") else call.region
    return [
        replace(request, context={"aws:RequestedRegion": [region], **request.context}) for request in requests
    ]


def to_encrypt(key: str, region: str) -> list[Request]:
    """Return the KMS permissions that EC2 uses on the caller's behalf to start an instance with an encrypted disk."""
    via_ec2 = {"kms:ViaService": [f"ec2.{region}.amazonaws.com"], "aws:RequestedRegion": [region]}
    return [Request(f"kms:{name}", key, via_ec2) for name in (*_OF_A_DISK, "DescribeKey")]


async def _of_groups(call: Call, world: World) -> list[Request]:
    """Using a launch template needs ec2:RunInstances (Auto Scaling user guide, "Launch template support")."""
    group = scaling.group_arn(call.region, call.params.get("AutoScalingGroupName", ""))
    requests = [Request(action(call), group)]
    if call.operation == "CreateAutoScalingGroup":
        service = "autoscaling.amazonaws.com"
        role = f"arn:aws:iam::{ACCOUNT}:role/aws-service-role/{service}/AWSServiceRoleForAutoScaling"
        requests.append(Request("iam:CreateServiceLinkedRole", role, {"iam:AWSServiceName": [service]}))
        requests += [Request("autoscaling:CreateOrUpdateTags", group)] if call.params.get("Tags") else []
    if "LaunchTemplate" in call.params:
        requests += await _of_ec2(scaling.launch_call(call.params, call.region), world, lambda _: False)
    return requests


def _of_ssm(call: Call) -> list[Request]:
    name = str(call.params.get("Name", "")).partition(":")[0].lstrip("/")
    return [Request(action(call), f"arn:aws:ssm:{call.region}:{ACCOUNT}:parameter/{name}")]


def _of_any(call: Call) -> list[Request]:
    return [Request(action(call), "*")]


def _tags(
    of: str, tags: list[dict[str, str]], key: str = "Key", value: str = "Value"
) -> dict[str, list[str]]:
    return {f"aws:{of}Tag/{tag[key]}": [tag[value]] for tag in tags}


async def _of_ec2(call: Call, world: World, hidden: Hidden) -> list[Request]:
    if call.operation.startswith("Describe") and not call.operation.endswith("Attribute"):
        return _of_any(call)
    merged_call = replace(call, params=dict(call.params))
    if call.operation == "RunInstances":
        await launch.merge_template(merged_call, world)
    params = {key: value for key, value in merged_call.params.items() if key != "LaunchTemplateData"}
    arn_prefix = f"arn:aws:ec2:{call.region}:{ACCOUNT}"
    requests = []
    for resource_id in (*ids(params), *await _behind(call, world)):
        tags = [] if hidden(resource_id) else await _tags_of(resource_id, world)
        kind = _KINDS.get(resource_id.partition("-")[0], "*")
        requests.append(Request(action(call), f"{arn_prefix}:{kind}/{resource_id}", _tags("Resource", tags)))
    for kind in _MAKES.get(call.operation, ()):
        tag_specs = [spec for spec in params.get("TagSpecifications", []) if spec["ResourceType"] == kind]
        request_tags = _tags("Request", [tag for spec in tag_specs for tag in spec["Tags"]])
        requests.append(Request(action(call), f"{arn_prefix}:{kind}/*", request_tags))
        if request_tags:
            requests.append(
                Request(
                    "ec2:CreateTags",
                    f"{arn_prefix}:{kind}/*",
                    request_tags | {"ec2:CreateAction": [call.operation]},
                )
            )
    if "ImageId" in params:
        requests.append(Request(action(call), f"arn:aws:ec2:{call.region}::image/{params['ImageId']}"))
    if profile := params.get("IamInstanceProfile", {}).get("Name"):
        response = await _or_nothing(world, "iam", "GetInstanceProfile", InstanceProfileName=profile)
        requests += [
            _passed(role["RoleName"]) for role in response.get("InstanceProfile", {}).get("Roles", [])
        ]
    return requests or [Request(action(call), f"{arn_prefix}:*/*")]


async def _tags_of(object_id: str, world: World) -> list[dict[str, Any]]:
    """Return a resource's tags, ignoring those that moto keeps after deletion."""
    kind = _KINDS.get(object_id.partition("-")[0], "")
    existing_ids = (await existing(world, {kind})).get(kind, {object_id})
    return (
        await world.listed("DescribeTags", "Tags", resource_id=object_id) if object_id in existing_ids else []
    )


async def _behind(call: Call, world: World) -> list[str]:
    """Return resources that a call affects without naming them, such as an instance's network interface."""
    association_id = call.params.get("AssociationId", "")
    if call.operation == "DisassociateRouteTable":
        tables = await world.listed("DescribeRouteTables", "RouteTables")
        associations = [row for table in tables for row in table["Associations"]]
        return ids([row for row in associations if row["RouteTableAssociationId"] == association_id])
    if call.operation == "DisassociateIamInstanceProfile":
        associations = await world.listed(
            "DescribeIamInstanceProfileAssociations", "IamInstanceProfileAssociations"
        )
        return [row["InstanceId"] for row in associations if row["AssociationId"] == association_id]
    if call.operation == "AssociateAddress" and "InstanceId" in call.params:
        filters = {"attachment.instance_id": call.params["InstanceId"]}
        interfaces = await world.listed("DescribeNetworkInterfaces", "NetworkInterfaces", **filters)
        return [row["NetworkInterfaceId"] for row in interfaces]
    return []


async def _of_kms(call: Call, world: World) -> list[Request]:
    arn_prefix = f"arn:aws:kms:{call.region}:{ACCOUNT}"
    params = call.params
    request_tags = _tags("Request", params.get("Tags", []), "TagKey", "TagValue")
    if call.operation == "CreateKey":
        tagging = [Request("kms:TagResource", f"{arn_prefix}:key/*", request_tags)] if request_tags else []
        return [Request(action(call), "*", request_tags), *tagging]
    key_id = params.get("TargetKeyId") or params.get("KeyId") or params.get("AliasName")
    if not key_id or call.operation == "ListAliases":
        return _of_any(call)
    requests = [Request(action(call), f"{arn_prefix}:{params['AliasName']}")] if "AliasName" in params else []
    key = (await _or_nothing(world, "kms", "DescribeKey", KeyId=key_id)).get("KeyMetadata")
    if key is not None:  # A missing key yields NotFound regardless of permissions.
        tags = (await world.backend.ask("kms", "ListResourceTags", KeyId=key["KeyId"]))["Tags"]
        requests.append(
            Request(action(call), key["Arn"], request_tags | _tags("Resource", tags, "TagKey", "TagValue"))
        )
    return requests


def _passed(role: str) -> Request:
    conditions = {"iam:PassedToService": ["ec2.amazonaws.com"]}
    return Request("iam:PassRole", f"arn:aws:iam::{ACCOUNT}:role/{role}", conditions)


def _of_iam(call: Call) -> list[Request]:
    params = call.params
    if "InstanceProfileName" in params:
        resource = f"instance-profile/{params['InstanceProfileName']}"
        tagging = "iam:TagInstanceProfile"
    elif "RoleName" in params:
        resource = f"role/{params['RoleName']}"
        tagging = "iam:TagRole"
    else:
        return _of_any(call)
    actions = [action(call), *([tagging] if params.get("Tags") else [])]
    requests = [Request(name, f"arn:aws:iam::{ACCOUNT}:{resource}") for name in actions]
    return (
        [*requests, _passed(params["RoleName"])] if call.operation == "AddRoleToInstanceProfile" else requests
    )


def _of_route53(call: Call) -> list[Request]:
    params = call.params
    zone = str(params.get("HostedZoneId") or params.get("Id") or "").rpartition("/")[2]
    changed = [entry["ResourceRecordSet"] for entry in params.get("ChangeBatch", {}).get("Changes", [])]
    conditions = {
        f"{action(call)}NormalizedRecordNames": [entry["Name"].rstrip(".").lower() for entry in changed],
        f"{action(call)}RecordTypes": [entry["Type"] for entry in changed],
    }
    requests = [
        Request(
            action(call),
            f"arn:aws:route53:::hostedzone/{zone}" if zone else "*",
            conditions if changed else {},
        )
    ]
    if "VPC" in params:
        requests.append(
            Request("ec2:DescribeVpcs", "*", {"aws:RequestedRegion": [params["VPC"]["VPCRegion"]]})
        )
    return requests


async def _or_nothing(world: World, service: str, operation: str, **params: Any) -> Mapping[str, Any]:
    try:
        return await world.backend.ask(service, operation, **params)
    except AwsFault:
        return {}
