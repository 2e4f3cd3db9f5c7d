"""What a call has to be allowed: its own action on each resource that it names or makes, and those that come with it.

Source: AWS, "Service Authorization Reference", of EC2, KMS, IAM and Route 53. Every object of EC2 that a call names
counts, which is more than AWS asks for in some (the gateway of CreateRoute).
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
    """Gives all that must be allowed for a call; an object that is gone, or cannot be seen yet, has no tags."""
    if call.service == "ec2":
        found = await _of_ec2(call, world, hidden)
    elif call.service == "autoscaling" and call.mutating:
        found = await _of_groups(call, world)
    elif call.service == "kms":
        found = await _of_kms(call, world)
    else:
        found = {"iam": _of_iam, "route53": _of_route53, "ssm": _of_ssm}.get(call.service, _of_any)(call)
    region = "us-east-1" if call.service in ("iam", "route53") else call.region
    return [replace(one, context={"aws:RequestedRegion": [region], **one.context}) for one in found]


def to_encrypt(key: str, region: str) -> list[Request]:
    """Gives what EC2 asks of KMS in the caller's name when an instance starts whose disk has this key."""
    through = {"kms:ViaService": [f"ec2.{region}.amazonaws.com"], "aws:RequestedRegion": [region]}
    return [Request(f"kms:{name}", key, through) for name in (*_OF_A_DISK, "DescribeKey")]


async def _of_groups(call: Call, world: World) -> list[Request]:
    """Using a launch template needs ec2:RunInstances (Auto Scaling user guide, "Launch template support")."""
    group = scaling.group_arn(call.region, call.params.get("AutoScalingGroupName", ""))
    found = [Request(action(call), group)]
    if call.operation == "CreateAutoScalingGroup":
        service = "autoscaling.amazonaws.com"
        role = f"arn:aws:iam::{ACCOUNT}:role/aws-service-role/{service}/AWSServiceRoleForAutoScaling"
        found.append(Request("iam:CreateServiceLinkedRole", role, {"iam:AWSServiceName": [service]}))
        found += [Request("autoscaling:CreateOrUpdateTags", group)] if call.params.get("Tags") else []
    if "LaunchTemplate" in call.params:
        found += await _of_ec2(scaling.launch_call(call.params, call.region), world, lambda _: False)
    return found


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
    whole = replace(call, params=dict(call.params))
    if call.operation == "RunInstances":
        await launch.merge_template(whole, world)
    params = {key: value for key, value in whole.params.items() if key != "LaunchTemplateData"}
    here = f"arn:aws:ec2:{call.region}:{ACCOUNT}"
    found = []
    for one in (*ids(params), *await _behind(call, world)):
        tags = [] if hidden(one) else await _tags_of(one, world)
        kind = _KINDS.get(one.partition("-")[0], "*")
        found.append(Request(action(call), f"{here}:{kind}/{one}", _tags("Resource", tags)))
    for kind in _MAKES.get(call.operation, ()):
        said = [one for one in params.get("TagSpecifications", []) if one["ResourceType"] == kind]
        asked = _tags("Request", [tag for one in said for tag in one["Tags"]])
        found.append(Request(action(call), f"{here}:{kind}/*", asked))
        if asked:
            found.append(
                Request("ec2:CreateTags", f"{here}:{kind}/*", asked | {"ec2:CreateAction": [call.operation]})
            )
    if "ImageId" in params:
        found.append(Request(action(call), f"arn:aws:ec2:{call.region}::image/{params['ImageId']}"))
    if profile := params.get("IamInstanceProfile", {}).get("Name"):
        held = await _or_nothing(world, "iam", "GetInstanceProfile", InstanceProfileName=profile)
        found += [_passed(role["RoleName"]) for role in held.get("InstanceProfile", {}).get("Roles", [])]
    return found or [Request(action(call), f"{here}:*/*")]


async def _tags_of(object_id: str, world: World) -> list[dict[str, Any]]:
    """moto keeps the tags of what was deleted."""
    kind = _KINDS.get(object_id.partition("-")[0], "")
    there = (await existing(world, {kind})).get(kind, {object_id})
    return await world.listed("DescribeTags", "Tags", resource_id=object_id) if object_id in there else []


async def _behind(call: Call, world: World) -> list[str]:
    """Gives the objects that a call is about and does not name: those of an association, an instance's interface."""
    named = call.params.get("AssociationId", "")
    if call.operation == "DisassociateRouteTable":
        tables = await world.listed("DescribeRouteTables", "RouteTables")
        ties = [one for table in tables for one in table["Associations"]]
        return ids([one for one in ties if one["RouteTableAssociationId"] == named])
    if call.operation == "DisassociateIamInstanceProfile":
        ties = await world.listed("DescribeIamInstanceProfileAssociations", "IamInstanceProfileAssociations")
        return [one["InstanceId"] for one in ties if one["AssociationId"] == named]
    if call.operation == "AssociateAddress" and "InstanceId" in call.params:
        of_it = {"attachment.instance_id": call.params["InstanceId"]}
        found = await world.listed("DescribeNetworkInterfaces", "NetworkInterfaces", **of_it)
        return [one["NetworkInterfaceId"] for one in found]
    return []


async def _of_kms(call: Call, world: World) -> list[Request]:
    here = f"arn:aws:kms:{call.region}:{ACCOUNT}"
    params = call.params
    asked = _tags("Request", params.get("Tags", []), "TagKey", "TagValue")
    if call.operation == "CreateKey":
        tagging = [Request("kms:TagResource", f"{here}:key/*", asked)] if asked else []
        return [Request(action(call), "*", asked), *tagging]
    named = params.get("TargetKeyId") or params.get("KeyId") or params.get("AliasName")
    if not named or call.operation == "ListAliases":
        return _of_any(call)
    found = [Request(action(call), f"{here}:{params['AliasName']}")] if "AliasName" in params else []
    key = (await _or_nothing(world, "kms", "DescribeKey", KeyId=named)).get("KeyMetadata")
    if key is not None:  # of one that is not there, that is said to everybody
        tags = (await world.backend.ask("kms", "ListResourceTags", KeyId=key["KeyId"]))["Tags"]
        found.append(Request(action(call), key["Arn"], asked | _tags("Resource", tags, "TagKey", "TagValue")))
    return found


def _passed(role: str) -> Request:
    to = {"iam:PassedToService": ["ec2.amazonaws.com"]}
    return Request("iam:PassRole", f"arn:aws:iam::{ACCOUNT}:role/{role}", to)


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
    found = [Request(one, f"arn:aws:iam::{ACCOUNT}:{resource}") for one in actions]
    return [*found, _passed(params["RoleName"])] if call.operation == "AddRoleToInstanceProfile" else found


def _of_route53(call: Call) -> list[Request]:
    params = call.params
    zone = str(params.get("HostedZoneId") or params.get("Id") or "").rpartition("/")[2]
    changed = [one["ResourceRecordSet"] for one in params.get("ChangeBatch", {}).get("Changes", [])]
    said = {
        f"{action(call)}NormalizedRecordNames": [one["Name"].rstrip(".").lower() for one in changed],
        f"{action(call)}RecordTypes": [one["Type"] for one in changed],
    }
    found = [
        Request(
            action(call), f"arn:aws:route53:::hostedzone/{zone}" if zone else "*", said if changed else {}
        )
    ]
    if "VPC" in params:
        found.append(Request("ec2:DescribeVpcs", "*", {"aws:RequestedRegion": [params["VPC"]["VPCRegion"]]}))
    return found


async def _or_nothing(world: World, service: str, operation: str, **params: Any) -> Mapping[str, Any]:
    try:
        return await world.backend.ask(service, operation, **params)
    except AwsFault:
        return {}
