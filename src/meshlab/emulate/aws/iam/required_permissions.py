"""The IAM permissions that a call requires: its action on each affected resource, plus dependent actions.

Source: AWS "Service Authorization Reference" for EC2, KMS, IAM and Route 53. Every EC2 resource in a call is
checked, which is sometimes stricter than AWS (for example, the gateway in CreateRoute).
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from meshlab.emulate.aws import launch, scaling
from meshlab.emulate.aws.faults import get_iam_action
from meshlab.emulate.aws.iam.policies import IamRequest
from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import RuleContext
from meshlab.emulate.aws.tagging import list_existing_ids
from meshlab.emulate.aws.visibility import extract_resource_ids
from meshlab.emulate.aws.wire import AwsFault, AwsRequest

_RESOURCE_TYPES_BY_PREFIX = {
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
_CREATED_RESOURCE_TYPES = {
    "CreateVpc": ("vpc",),
    "CreateSubnet": ("subnet",),
    "CreateInternetGateway": ("internet-gateway",),
    "CreateRouteTable": ("route-table",),
    "CreateSecurityGroup": ("security-group",),
    "CreateLaunchTemplate": ("launch-template",),
    "AllocateAddress": ("elastic-ip",),
    "RunInstances": ("instance", "volume", "network-interface"),
}
_EBS_KMS_ACTIONS = (
    "CreateGrant",
    "Decrypt",
    "GenerateDataKeyWithoutPlaintext",
    "ReEncryptFrom",
    "ReEncryptTo",
)
HiddenPredicate = Callable[[str], bool]
"""Takes a resource ID and returns whether the resource is too new for reads to see."""


async def list_required_permissions(
    call: AwsRequest, context: RuleContext, is_hidden: HiddenPredicate
) -> list[IamRequest]:
    """Return all permissions that a call requires. Deleted and not yet visible resources count as untagged."""
    if call.service == "ec2":
        requests = await _list_ec2_permissions(call, context, is_hidden)
    elif call.service == "autoscaling" and call.mutating:
        requests = await _list_autoscaling_permissions(call, context)
    elif call.service == "kms":
        requests = await _list_kms_permissions(call, context)
    else:
        requests = {
            "iam": _list_iam_permissions,
            "route53": _list_route53_permissions,
            "ssm": _list_ssm_permissions,
        }.get(call.service, _list_default_permissions)(call)
    # Calls to global services count as calls to us-east-1.
    region = "us-east-1" if call.service in ("iam", "route53") else call.region
    return [
        replace(request, context={"aws:RequestedRegion": [region], **request.context}) for request in requests
    ]


def list_ebs_encryption_permissions(key: str, region: str) -> list[IamRequest]:
    """Return the KMS permissions that EC2 uses on the caller's behalf to start an instance with an encrypted disk."""
    via_ec2 = {"kms:ViaService": [f"ec2.{region}.amazonaws.com"], "aws:RequestedRegion": [region]}
    return [IamRequest(f"kms:{name}", key, via_ec2) for name in (*_EBS_KMS_ACTIONS, "DescribeKey")]


async def _list_autoscaling_permissions(call: AwsRequest, context: RuleContext) -> list[IamRequest]:
    """Using a launch template needs ec2:RunInstances (Auto Scaling user guide, "Launch template support")."""
    group = scaling.group_arn(call.region, call.params.get("AutoScalingGroupName", ""))
    requests = [IamRequest(get_iam_action(call), group)]
    if call.operation == "CreateAutoScalingGroup":
        service = "autoscaling.amazonaws.com"
        role = f"arn:aws:iam::{ACCOUNT}:role/aws-service-role/{service}/AWSServiceRoleForAutoScaling"
        requests.append(IamRequest("iam:CreateServiceLinkedRole", role, {"iam:AWSServiceName": [service]}))
        requests += [IamRequest("autoscaling:CreateOrUpdateTags", group)] if call.params.get("Tags") else []
    if "LaunchTemplate" in call.params:
        requests += await _list_ec2_permissions(
            scaling.build_launch_call(call.params, call.region), context, lambda _: False
        )
    return requests


def _list_ssm_permissions(call: AwsRequest) -> list[IamRequest]:
    name = str(call.params.get("Name", "")).partition(":")[0].lstrip("/")
    return [IamRequest(get_iam_action(call), f"arn:aws:ssm:{call.region}:{ACCOUNT}:parameter/{name}")]


def _list_default_permissions(call: AwsRequest) -> list[IamRequest]:
    return [IamRequest(get_iam_action(call), "*")]


def _build_tag_conditions(
    scope: str, tags: list[dict[str, str]], key: str = "Key", value: str = "Value"
) -> dict[str, list[str]]:
    return {f"aws:{scope}Tag/{tag[key]}": [tag[value]] for tag in tags}


async def _list_ec2_permissions(
    call: AwsRequest, context: RuleContext, is_hidden: HiddenPredicate
) -> list[IamRequest]:
    if call.operation.startswith("Describe") and not call.operation.endswith("Attribute"):
        return _list_default_permissions(call)
    merged_call = replace(call, params=dict(call.params))
    if call.operation == "RunInstances":
        await launch.merge_template(merged_call, context)
    params = {key: value for key, value in merged_call.params.items() if key != "LaunchTemplateData"}
    arn_prefix = f"arn:aws:ec2:{call.region}:{ACCOUNT}"
    requests = []
    for resource_id in (*extract_resource_ids(params), *await _find_implicit_resources(call, context)):
        tags = [] if is_hidden(resource_id) else await _get_tags(resource_id, context)
        kind = _RESOURCE_TYPES_BY_PREFIX.get(resource_id.partition("-")[0], "*")
        requests.append(
            IamRequest(
                get_iam_action(call),
                f"{arn_prefix}:{kind}/{resource_id}",
                _build_tag_conditions("Resource", tags),
            )
        )
    for kind in _CREATED_RESOURCE_TYPES.get(call.operation, ()):
        tag_specs = [spec for spec in params.get("TagSpecifications", []) if spec["ResourceType"] == kind]
        request_tags = _build_tag_conditions("Request", [tag for spec in tag_specs for tag in spec["Tags"]])
        requests.append(IamRequest(get_iam_action(call), f"{arn_prefix}:{kind}/*", request_tags))
        if request_tags:
            requests.append(
                IamRequest(
                    "ec2:CreateTags",
                    f"{arn_prefix}:{kind}/*",
                    request_tags | {"ec2:CreateAction": [call.operation]},
                )
            )
    if "ImageId" in params:
        requests.append(
            IamRequest(get_iam_action(call), f"arn:aws:ec2:{call.region}::image/{params['ImageId']}")
        )
    if profile := params.get("IamInstanceProfile", {}).get("Name"):
        response = await _call_or_empty(context, "iam", "GetInstanceProfile", InstanceProfileName=profile)
        requests += [
            _build_pass_role_permission(role["RoleName"])
            for role in response.get("InstanceProfile", {}).get("Roles", [])
        ]
    return requests or [IamRequest(get_iam_action(call), f"{arn_prefix}:*/*")]


async def _get_tags(object_id: str, context: RuleContext) -> list[dict[str, Any]]:
    """Return a resource's tags, ignoring those that moto keeps after deletion."""
    kind = _RESOURCE_TYPES_BY_PREFIX.get(object_id.partition("-")[0], "")
    existing_ids = (await list_existing_ids(context, {kind})).get(kind, {object_id})
    return (
        await context.describe("DescribeTags", "Tags", resource_id=object_id)
        if object_id in existing_ids
        else []
    )


async def _find_implicit_resources(call: AwsRequest, context: RuleContext) -> list[str]:
    """Return resources that a call affects without naming them, such as an instance's network interface."""
    association_id = call.params.get("AssociationId", "")
    if call.operation == "DisassociateRouteTable":
        tables = await context.describe("DescribeRouteTables", "RouteTables")
        associations = [row for table in tables for row in table["Associations"]]
        return extract_resource_ids(
            [row for row in associations if row["RouteTableAssociationId"] == association_id]
        )
    if call.operation == "DisassociateIamInstanceProfile":
        associations = await context.describe(
            "DescribeIamInstanceProfileAssociations", "IamInstanceProfileAssociations"
        )
        return [row["InstanceId"] for row in associations if row["AssociationId"] == association_id]
    if call.operation == "AssociateAddress" and "InstanceId" in call.params:
        filters = {"attachment.instance_id": call.params["InstanceId"]}
        interfaces = await context.describe("DescribeNetworkInterfaces", "NetworkInterfaces", **filters)
        return [row["NetworkInterfaceId"] for row in interfaces]
    return []


async def _list_kms_permissions(call: AwsRequest, context: RuleContext) -> list[IamRequest]:
    arn_prefix = f"arn:aws:kms:{call.region}:{ACCOUNT}"
    params = call.params
    request_tags = _build_tag_conditions("Request", params.get("Tags", []), "TagKey", "TagValue")
    if call.operation == "CreateKey":
        tag_requests = (
            [IamRequest("kms:TagResource", f"{arn_prefix}:key/*", request_tags)] if request_tags else []
        )
        return [IamRequest(get_iam_action(call), "*", request_tags), *tag_requests]
    key_id = params.get("TargetKeyId") or params.get("KeyId") or params.get("AliasName")
    if not key_id or call.operation == "ListAliases":
        return _list_default_permissions(call)
    requests = (
        [IamRequest(get_iam_action(call), f"{arn_prefix}:{params['AliasName']}")]
        if "AliasName" in params
        else []
    )
    key = (await _call_or_empty(context, "kms", "DescribeKey", KeyId=key_id)).get("KeyMetadata")
    if key is not None:  # A missing key yields NotFound regardless of permissions.
        tags = (await context.backend.call("kms", "ListResourceTags", KeyId=key["KeyId"]))["Tags"]
        requests.append(
            IamRequest(
                get_iam_action(call),
                key["Arn"],
                request_tags | _build_tag_conditions("Resource", tags, "TagKey", "TagValue"),
            )
        )
    return requests


def _build_pass_role_permission(role: str) -> IamRequest:
    conditions = {"iam:PassedToService": ["ec2.amazonaws.com"]}
    return IamRequest("iam:PassRole", f"arn:aws:iam::{ACCOUNT}:role/{role}", conditions)


def _list_iam_permissions(call: AwsRequest) -> list[IamRequest]:
    params = call.params
    if "InstanceProfileName" in params:
        resource = f"instance-profile/{params['InstanceProfileName']}"
        tag_action = "iam:TagInstanceProfile"
    elif "RoleName" in params:
        resource = f"role/{params['RoleName']}"
        tag_action = "iam:TagRole"
    else:
        return _list_default_permissions(call)
    actions = [get_iam_action(call), *([tag_action] if params.get("Tags") else [])]
    requests = [IamRequest(name, f"arn:aws:iam::{ACCOUNT}:{resource}") for name in actions]
    return (
        [*requests, _build_pass_role_permission(params["RoleName"])]
        if call.operation == "AddRoleToInstanceProfile"
        else requests
    )


def _list_route53_permissions(call: AwsRequest) -> list[IamRequest]:
    params = call.params
    zone = str(params.get("HostedZoneId") or params.get("Id") or "").rpartition("/")[2]
    record_sets = [entry["ResourceRecordSet"] for entry in params.get("ChangeBatch", {}).get("Changes", [])]
    conditions = {
        f"{get_iam_action(call)}NormalizedRecordNames": [
            entry["Name"].rstrip(".").lower() for entry in record_sets
        ],
        f"{get_iam_action(call)}RecordTypes": [entry["Type"] for entry in record_sets],
    }
    requests = [
        IamRequest(
            get_iam_action(call),
            f"arn:aws:route53:::hostedzone/{zone}" if zone else "*",
            conditions if record_sets else {},
        )
    ]
    if "VPC" in params:
        requests.append(
            IamRequest("ec2:DescribeVpcs", "*", {"aws:RequestedRegion": [params["VPC"]["VPCRegion"]]})
        )
    return requests


async def _call_or_empty(
    context: RuleContext, service: str, operation: str, **params: Any
) -> Mapping[str, Any]:
    try:
        return await context.backend.call(service, operation, **params)
    except AwsFault:
        return {}
