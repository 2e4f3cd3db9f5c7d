"""The AWS emulator's validation rules for launching, starting, stopping and terminating EC2 instances.

Each ``check_`` function raises the error that AWS returns for an invalid request. `LAUNCH_RULES` lists the
checks of each operation.
"""

import base64
import binascii
from collections.abc import Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from meshlab.emulate.aws.rules.context import RuleContext, Rules
from meshlab.emulate.aws.settings import STANDARD_VCPU_QUOTA, USER_DATA_LIMIT
from meshlab.emulate.aws.wire import AwsFault, AwsRequest

_STANDARD_FAMILIES = "acdhimrtz"
"""The first letters of the instance types that count towards the standard vCPU quota."""


def get_primary_interface(params: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the specification of network interface 0, or an empty mapping."""
    for interface in params.get("NetworkInterfaces") or []:
        if interface.get("DeviceIndex", 0) == 0:
            primary: Mapping[str, Any] = interface
            return primary
    return {}


def get_subnet_id(params: Mapping[str, Any]) -> str | None:
    """Return the subnet ID from the launch parameters or their primary interface."""
    return params.get("SubnetId") or get_primary_interface(params).get("SubnetId")


def get_security_group_ids(params: Mapping[str, Any]) -> list[str]:
    return list(params.get("SecurityGroupIds") or get_primary_interface(params).get("Groups") or [])


def get_private_address(params: Mapping[str, Any]) -> str | None:
    return params.get("PrivateIpAddress") or get_primary_interface(params).get("PrivateIpAddress")


async def _describe_subnet(call: AwsRequest, context: RuleContext) -> dict[str, Any] | None:
    """The subnet of a launch as EC2 describes it.

    Raises
    ------
    AwsFault
        There is no such subnet.
    """
    subnet = get_subnet_id(call.params)
    if subnet is None:
        return None
    response = await context.backend.call("ec2", "DescribeSubnets", SubnetIds=[subnet])
    description: dict[str, Any] = response["Subnets"][0]
    return description


async def resolve_zone(call: AwsRequest, context: RuleContext) -> str | None:
    """Return the zone of a launch, from its subnet or placement."""
    subnet = await _describe_subnet(call, context)
    zone = (
        subnet["AvailabilityZone"] if subnet else (call.params.get("Placement") or {}).get("AvailabilityZone")
    )
    return str(zone) if zone else None


async def check_instance_count(call: AwsRequest, context: RuleContext) -> None:
    """MinCount and MaxCount are required and ordered. Source: RunInstances reference."""
    min_count = call.params.get("MinCount")
    max_count = call.params.get("MaxCount")
    if min_count is None or max_count is None:
        raise AwsFault("MissingParameter", "The request must contain the parameters MinCount and MaxCount")
    if not 1 <= min_count <= max_count:
        raise AwsFault("InvalidParameterValue", f"Value ({max_count}) for parameter maxCount is invalid.")
    if max_count > 1 and get_private_address(call.params):
        raise AwsFault("InvalidParameterCombination", "A fixed private address needs MaxCount 1.")


async def check_network_parameter_conflicts(call: AwsRequest, context: RuleContext) -> None:
    """Reject instance-level groups, subnets and addresses, even from a template, if network interfaces are set.

    Source: RunInstances reference, SecurityGroupId, SubnetId and PrivateIpAddress. For groups from a template:
    hashicorp/terraform-provider-aws, issue 32614.
    """
    for parameter, label in (
        ("SecurityGroupIds", "security groups"),
        ("SubnetId", "subnet ID"),
        ("PrivateIpAddress", "private IP address"),
    ):
        if call.params.get("NetworkInterfaces") and call.params.get(parameter):
            raise AwsFault(
                "InvalidParameterCombination",
                f"Network interfaces and an instance-level {label} may not be specified on the same request",
            )


async def _describe_image(call: AwsRequest, context: RuleContext) -> dict[str, Any]:
    image = call.params.get("ImageId")
    if not image:
        raise AwsFault("MissingParameter", "The request must contain the parameter ImageId")
    filters = [{"Name": "image-id", "Values": [image]}]
    images = (await context.backend.call("ec2", "DescribeImages", Filters=filters)).get("Images", [])
    for row in images:
        if row["ImageId"] == image:
            description: dict[str, Any] = row
            return description
    raise AwsFault("InvalidAMIID.NotFound", f"The image id '[{image}]' does not exist")


async def check_image_exists(call: AwsRequest, context: RuleContext) -> None:
    """The image must exist. Source: EC2 API errors, InvalidAMIID.NotFound."""
    await _describe_image(call, context)


async def check_type_offered_in_zone(call: AwsRequest, context: RuleContext) -> None:
    """The type must exist, and be offered in the zone.

    Source: EC2 API errors, InvalidParameterValue, Unsupported.
    """
    instance_type = call.params.get("InstanceType", "m1.small")
    filters = [{"Name": "instance-type", "Values": [instance_type]}]
    offerings = await context.backend.call(
        "ec2", "DescribeInstanceTypeOfferings", LocationType="availability-zone", Filters=filters
    )
    zones = sorted(row["Location"] for row in offerings.get("InstanceTypeOfferings", []))
    if not zones:
        raise AwsFault("InvalidParameterValue", f"Invalid value '{instance_type}' for InstanceType.")
    zone = await resolve_zone(call, context)
    if zone is not None and zone not in zones:
        raise AwsFault(
            "Unsupported",
            f"Your requested instance type ({instance_type}) is not supported in your requested Availability Zone "
            f"({zone}). "
            "Please retry your request by not specifying an Availability Zone or choosing "
            f"{', '.join(zones)}.",
        )


async def check_image_compatible(call: AwsRequest, context: RuleContext) -> None:
    """The image and instance type must match in architecture and boot mode. T2 (Xen, no UEFI) cannot run Talos.

    Source: EC2 user guide, "Instance type boot modes"; Talos' AWS guide: "t2 instances are not supported".
    """
    instance_type = call.params.get("InstanceType", "m1.small")
    image = await _describe_image(call, context)
    if instance_type.startswith("t2."):
        raise AwsFault(
            "InvalidParameterCombination",
            f"The image '{image['ImageId']}' boots by UEFI, which instance type {instance_type} does not support.",
        )
    type_response = await context.backend.call("ec2", "DescribeInstanceTypes", InstanceTypes=[instance_type])
    architectures = type_response["InstanceTypes"][0]["ProcessorInfo"]["SupportedArchitectures"]
    if image["Architecture"] not in architectures:
        raise AwsFault(
            "InvalidParameterValue",
            f"The architecture '{','.join(architectures)}' of the specified instance type does not match the "
            "architecture "
            f"'{image['Architecture']}' of the specified AMI.",
        )


def decode_user_data(params: Mapping[str, Any]) -> bytes:
    """The user data of a launch, decoded.

    Raises
    ------
    AwsFault
        It is not base64.
    """
    raw = params.get("UserData") or ""
    try:
        return base64.b64decode(raw, validate=True)
    except binascii.Error, ValueError:
        raise AwsFault("InvalidUserData.Malformed", "Invalid BASE64 encoding of user data.") from None


async def check_user_data_size(call: AwsRequest, context: RuleContext) -> None:
    """User data is base64 of at most 16 KiB; boto3 encodes it in RunInstances, not inside LaunchTemplateData.

    Source: EC2 user guide, "Instance user data".
    """
    if len(decode_user_data(call.params)) > USER_DATA_LIMIT:
        raise AwsFault("InvalidParameterValue", f"User data is limited to {USER_DATA_LIMIT} bytes")


async def check_template_user_data_size(call: AwsRequest, context: RuleContext) -> None:
    """Apply the user data limit to a launch template, whose user data boto3 does not encode."""
    if len(decode_user_data(call.params.get("LaunchTemplateData") or {})) > USER_DATA_LIMIT:
        raise AwsFault("InvalidParameterValue", f"User data is limited to {USER_DATA_LIMIT} bytes")


async def check_groups_in_same_vpc(call: AwsRequest, context: RuleContext) -> None:
    """Security groups and subnet belong to one VPC. Source: EC2 API errors, InvalidParameter."""
    subnet = await _describe_subnet(call, context)
    groups = get_security_group_ids(call.params)
    if subnet is None or not groups:
        return
    descriptions = (await context.backend.call("ec2", "DescribeSecurityGroups", GroupIds=groups))[
        "SecurityGroups"
    ]
    for group in descriptions:
        if group.get("VpcId") != subnet["VpcId"]:
            raise AwsFault(
                "InvalidParameter",
                f"Security group {group['GroupId']} and subnet {subnet['SubnetId']} belong to different "
                "networks.",
            )


async def check_private_address_free(call: AwsRequest, context: RuleContext) -> None:
    """A fixed address is inside the subnet, not one of its five reserved ones, and free.

    Source: VPC user guide, "Subnet sizing"; EC2 API errors, InvalidIPAddress.InUse.
    """
    subnet = await _describe_subnet(call, context)
    requested_address = get_private_address(call.params)
    if subnet is None or requested_address is None:
        return
    network = IPv4Network(subnet["CidrBlock"])
    address = IPv4Address(requested_address)
    if address not in network:
        raise AwsFault(
            "InvalidParameterValue",
            f"Address {requested_address} does not fall within the subnet's address range",
        )
    reserved_addresses = {network[0], network[1], network[2], network[3], network[-1]}
    if address in reserved_addresses:
        raise AwsFault(
            "InvalidParameterValue", f"Address {requested_address} is in subnet's reserved address range"
        )
    for interface in await context.describe(
        "DescribeNetworkInterfaces", "NetworkInterfaces", subnet_id=subnet["SubnetId"]
    ):
        if interface.get("PrivateIpAddress") == requested_address:
            raise AwsFault("InvalidIPAddress.InUse", f"Address {requested_address} is in use.")


async def check_instance_profile(call: AwsRequest, context: RuleContext) -> None:
    """The instance profile must exist, contain a role, and have propagated to EC2.

    Source: IAM user guide, "Troubleshooting: eventual consistency"; EC2's InvalidParameterValue messages.
    """
    profile_ref = call.params.get("IamInstanceProfile") or {}
    name = profile_ref.get("Name") or str(profile_ref.get("Arn", "")).rpartition("/")[2]
    if not name:
        return
    not_found = AwsFault(
        "InvalidParameterValue",
        f"Value ({name}) for parameter iamInstanceProfile.name is invalid. Invalid IAM Instance Profile name",
    )
    try:
        profile = (await context.backend.call("iam", "GetInstanceProfile", InstanceProfileName=name))[
            "InstanceProfile"
        ]
    except AwsFault:
        raise not_found from None
    if not profile.get("Roles"):
        raise AwsFault(
            "InvalidParameterValue", f'IAM Instance Profile "{profile["Arn"]}" has no associated IAM Roles'
        )
    if context.profile_visible_at.get(name, 0.0) > context.clock():
        raise not_found


async def check_launch_capacity(call: AwsRequest, context: RuleContext) -> None:
    """A launch needs capacity in its zone. Source: EC2 API errors, InsufficientInstanceCapacity."""
    zone = await resolve_zone(call, context)
    if zone in context.faults.full_zones:
        _raise_insufficient_capacity(str(call.params.get("InstanceType")), str(zone))


def _raise_insufficient_capacity(instance_type: str, zone: str) -> None:
    raise AwsFault(
        "InsufficientInstanceCapacity",
        f"We currently do not have sufficient {instance_type} capacity in the Availability Zone you requested "
        f"({zone}). "
        "Our system will be working on provisioning additional capacity.",
        500,
    )


async def check_start_capacity(call: AwsRequest, context: RuleContext) -> None:
    """Starting a stopped instance needs capacity like a launch. Source: EC2 user guide, "Stop and start"."""
    for instance in context.instances.all():
        if instance.id in call.params.get("InstanceIds", []) and instance.zone in context.faults.full_zones:
            _raise_insufficient_capacity("", instance.zone)


async def check_vcpu_quota(call: AwsRequest, context: RuleContext) -> None:
    """On-demand standard instances share one vCPU quota.

    Source: EC2 user guide, "On-Demand Instance quotas".
    """
    instance_type = call.params.get("InstanceType", "m1.small")
    if instance_type[0] not in _STANDARD_FAMILIES:
        return
    type_response = await context.backend.call("ec2", "DescribeInstanceTypes", InstanceTypes=[instance_type])
    requested_vcpus = type_response["InstanceTypes"][0]["VCpuInfo"]["DefaultVCpus"] * call.params["MaxCount"]
    limit = context.settings.standard_vcpus
    if context.instances.vcpus_in_use() + requested_vcpus > limit:
        raise AwsFault(
            "VcpuLimitExceeded",
            f"You have requested more vCPU capacity than your current vCPU limit of {limit} allows for "
            "the instance "
            f"bucket that the specified instance type belongs to ({STANDARD_VCPU_QUOTA}).",
        )


async def check_termination_protection(call: AwsRequest, context: RuleContext) -> None:
    """Reject the entire call if any instance has DisableApiTermination set.

    Source: TerminateInstances reference.
    """
    await _reject_if_protected(call, context, "disableApiTermination", "DisableApiTermination", "terminated")


async def check_stop_protection(call: AwsRequest, context: RuleContext) -> None:
    """DisableApiStop is honoured. Source: StopInstances reference."""
    await _reject_if_protected(call, context, "disableApiStop", "DisableApiStop", "stopped")


async def _reject_if_protected(
    call: AwsRequest, context: RuleContext, attribute: str, key: str, verb: str
) -> None:
    for instance in call.params.get("InstanceIds", []):
        if context.instances.state(instance) in (None, "shutting-down", "terminated"):
            continue
        response = await context.backend.call(
            "ec2", "DescribeInstanceAttribute", InstanceId=instance, Attribute=attribute
        )
        if response.get(key, {}).get("Value"):
            raise AwsFault(
                "OperationNotPermitted",
                f"The instance '{instance}' may not be {verb}. Modify its '{attribute}' instance "
                "attribute and try again.",
            )


async def check_stopped_for_type_change(call: AwsRequest, context: RuleContext) -> None:
    """Source: EC2 user guide, "Change the instance type": the instance must be stopped."""
    instance = str(call.params.get("InstanceId"))
    if call.params.get("InstanceType") and context.instances.state(instance) not in (None, "stopped"):
        raise AwsFault("IncorrectInstanceState", f"The instance '{instance}' is not in the 'stopped' state.")


async def check_create_tags(call: AwsRequest, context: RuleContext) -> None:
    """Reject the reserved ``aws:`` prefix and unknown instances.

    Source: EC2 user guide, "Tag restrictions"; EC2 API errors, InvalidInstanceID.NotFound.
    """
    if any(str(tag.get("Key")).startswith("aws:") for tag in call.params.get("Tags", [])):
        raise AwsFault("InvalidParameterValue", "Tag keys starting with 'aws:' are reserved for internal use")
    if instances := [resource for resource in call.params.get("Resources", []) if resource.startswith("i-")]:
        await context.backend.call("ec2", "DescribeInstances", InstanceIds=instances)


LAUNCH_RULES: Rules = {
    "CreateTags": (check_create_tags,),
    "ModifyInstanceAttribute": (check_stopped_for_type_change,),
    "AssociateIamInstanceProfile": (check_instance_profile,),
    "RunInstances": (
        check_instance_count,
        check_network_parameter_conflicts,
        check_image_exists,
        check_type_offered_in_zone,
        check_image_compatible,
        check_user_data_size,
        check_groups_in_same_vpc,
        check_private_address_free,
        check_instance_profile,
        check_vcpu_quota,
        check_launch_capacity,
    ),
    "CreateLaunchTemplate": (check_template_user_data_size,),
    "CreateLaunchTemplateVersion": (check_template_user_data_size,),
    "StartInstances": (check_start_capacity,),
    "TerminateInstances": (check_termination_protection,),
    "StopInstances": (check_stop_protection,),
}
