"""The AWS emulator's validation rules for VPCs, subnets, gateways, routes, addresses and EBS volumes.

Each ``check_`` function raises the error that AWS returns for an invalid request. `NETWORK_RULES` lists the
checks of each operation.
"""

import re
from ipaddress import IPv4Network
from secrets import randbelow
from typing import Any

from meshlab.emulate.aws.rules.context import RuleContext, Rules
from meshlab.emulate.aws.wire import AwsFault, AwsRequest

_RULE_DESCRIPTION_PATTERN = re.compile(r"[a-zA-Z0-9 ._:/()#,@\[\]+=&;{}!$*-]{0,255}")


async def check_vpc_cidr(call: AwsRequest, context: RuleContext) -> None:
    """A VPC must be between /16 and /28 and must not overlap a reserved range.

    Source: VPC user guide, "VPC CIDR blocks"; Talos machine config reference for the pod and service
    networks.
    """
    block = call.params.get("CidrBlock")
    if not block:
        return
    try:
        network = IPv4Network(block)
    except ValueError:
        raise AwsFault(
            "InvalidParameterValue", f"Value ({block}) for parameter cidrBlock is invalid."
        ) from None
    if not 16 <= network.prefixlen <= 28:
        raise AwsFault("InvalidVpc.Range", f"The CIDR '{block}' is invalid.")
    for reserved_network, reason in context.settings.refused_networks:
        if network.overlaps(reserved_network):
            raise AwsFault(
                "InvalidVpc.Range",
                f"The CIDR '{block}' is invalid: it overlaps {reserved_network} ({reason}).",
            )


async def check_vpc_quota(call: AwsRequest, context: RuleContext) -> None:
    """The default VPC counts too. Source: EC2 API errors, VpcLimitExceeded."""
    if len(await context.describe("DescribeVpcs", "Vpcs")) >= context.settings.vpcs:
        raise AwsFault("VpcLimitExceeded", "The maximum number of VPCs has been reached.")


async def check_gateway_quota(call: AwsRequest, context: RuleContext) -> None:
    """Source: EC2 API errors, InternetGatewayLimitExceeded."""
    if (
        len(await context.describe("DescribeInternetGateways", "InternetGateways"))
        >= context.settings.gateways
    ):
        raise AwsFault(
            "InternetGatewayLimitExceeded", "The maximum number of internet gateways has been reached."
        )


async def check_subnet_unused(call: AwsRequest, context: RuleContext) -> None:
    """A subnet with network interfaces cannot be deleted. Source: EC2 API errors, DependencyViolation."""
    subnet = call.params.get("SubnetId", "")
    if await context.describe("DescribeNetworkInterfaces", "NetworkInterfaces", subnet_id=subnet):
        raise AwsFault(
            "DependencyViolation", f"The subnet '{subnet}' has dependencies and cannot be deleted."
        )


async def check_security_group_rule(call: AwsRequest, context: RuleContext) -> None:
    """Ports must not exceed 65535. Descriptions allow up to 255 characters from a subset of ASCII.

    Source: EC2 API reference, IpPermission, IpRange and UserIdGroupPair.
    """
    for permission in call.params.get("IpPermissions") or [call.params]:
        for port in (permission.get("FromPort", 0), permission.get("ToPort", 0)):
            if port > 65535:
                raise AwsFault("InvalidParameterValue", f"Invalid value '{port}' for portRange.")
        for peers in ("IpRanges", "Ipv6Ranges", "UserIdGroupPairs"):
            if not all(
                _RULE_DESCRIPTION_PATTERN.fullmatch(p.get("Description", ""))
                for p in permission.get(peers, [])
            ):
                raise AwsFault("InvalidParameterValue", "Invalid rule description.")


async def check_security_group_unused(call: AwsRequest, context: RuleContext) -> None:
    """A security group cannot be deleted while an interface or another group's rule refers to it.

    Source: EC2 user guide, "Delete your security group".
    """
    group = call.params.get("GroupId", "")
    if not group:
        return
    if await context.describe("DescribeNetworkInterfaces", "NetworkInterfaces", group_id=group):
        raise AwsFault("DependencyViolation", f"resource {group} has a dependent object")
    for other_group in await context.describe("DescribeSecurityGroups", "SecurityGroups"):
        if other_group["GroupId"] != group and group in _list_referenced_groups(other_group):
            raise AwsFault("DependencyViolation", f"resource {group} has a dependent object")


def _list_referenced_groups(group: dict[str, Any]) -> set[str]:
    permissions = group.get("IpPermissions", []) + group.get("IpPermissionsEgress", [])
    return {pair.get("GroupId", "") for p in permissions for pair in p.get("UserIdGroupPairs", [])}


async def _has_public_addresses(context: RuleContext, vpc: str) -> bool:
    interfaces = await context.describe("DescribeNetworkInterfaces", "NetworkInterfaces", vpc_id=vpc)
    if any(interface.get("Association", {}).get("PublicIp") for interface in interfaces):
        return True
    for reservation in await context.describe("DescribeInstances", "Reservations", vpc_id=vpc):
        for row in reservation["Instances"]:
            if row.get("PublicIpAddress") and context.instances.state(row["InstanceId"]) not in (
                "terminated",
                None,
            ):
                return True
    return False


async def check_no_public_addresses(call: AwsRequest, context: RuleContext) -> None:
    """An internet gateway cannot be detached while public addresses are mapped.

    Source: DetachInternetGateway reference.
    """
    vpc = call.params.get("VpcId", "")
    if await _has_public_addresses(context, vpc):
        raise AwsFault(
            "DependencyViolation",
            f"Network {vpc} has some mapped public address(es). "
            "Please unmap those public address(es) before detaching the gateway.",
        )


async def check_gateway_detached(call: AwsRequest, context: RuleContext) -> None:
    """An attached internet gateway cannot be deleted. Source: DeleteInternetGateway reference."""
    gateway = call.params.get("InternetGatewayId", "")
    response = await context.backend.call("ec2", "DescribeInternetGateways", InternetGatewayIds=[gateway])
    if any(row.get("Attachments") for row in response["InternetGateways"]):
        raise AwsFault(
            "DependencyViolation",
            f"The internetGateway '{gateway}' has dependencies and cannot be deleted.",
        )


async def check_vpc_unused(call: AwsRequest, context: RuleContext) -> None:
    """A VPC can be deleted only if just its main route table, default ACL and default group remain.

    Source: VPC user guide, "Delete your VPC".
    """
    vpc = call.params.get("VpcId", "")
    gateways = await context.describe(
        "DescribeInternetGateways", "InternetGateways", **{"attachment.vpc_id": vpc}
    )
    groups = await context.describe("DescribeSecurityGroups", "SecurityGroups", vpc_id=vpc)
    tables = await context.describe("DescribeRouteTables", "RouteTables", vpc_id=vpc)
    has_dependencies = (
        bool(gateways)
        or any(group["GroupName"] != "default" for group in groups)
        or any(not any(a.get("Main") for a in table.get("Associations", [])) for table in tables)
        or bool(await context.describe("DescribeSubnets", "Subnets", vpc_id=vpc))
        or bool(await context.describe("DescribeNetworkInterfaces", "NetworkInterfaces", vpc_id=vpc))
    )
    if has_dependencies:
        raise AwsFault("DependencyViolation", f"The vpc '{vpc}' has dependencies and cannot be deleted.")


async def check_route_table_unused(call: AwsRequest, context: RuleContext) -> None:
    """A route table with associations cannot be deleted. Source: DeleteRouteTable reference."""
    table = call.params.get("RouteTableId", "")
    response = await context.backend.call("ec2", "DescribeRouteTables", RouteTableIds=[table])
    if any(row.get("Associations") for row in response["RouteTables"]):
        raise AwsFault(
            "DependencyViolation", f"The routeTable '{table}' has dependencies and cannot be deleted."
        )


async def check_gateway_in_same_vpc(call: AwsRequest, context: RuleContext) -> None:
    """A route to an internet gateway needs it attached to the table's own VPC.

    Source: EC2 API errors, CreateRoute.
    """
    gateway = call.params.get("GatewayId", "")
    table = call.params.get("RouteTableId", "")
    if not gateway.startswith("igw-"):
        return
    tables = (await context.backend.call("ec2", "DescribeRouteTables", RouteTableIds=[table]))["RouteTables"]
    response = await context.backend.call("ec2", "DescribeInternetGateways", InternetGatewayIds=[gateway])
    attached_vpc_ids = {
        a.get("VpcId") for row in response["InternetGateways"] for a in row.get("Attachments", [])
    }
    if not attached_vpc_ids & {row["VpcId"] for row in tables}:
        raise AwsFault(
            "InvalidParameterValue",
            f"route table {table} and network gateway {gateway} belong to different networks",
        )


async def check_interface_unused(call: AwsRequest, context: RuleContext) -> None:
    """An attached interface cannot be deleted. Source: EC2 API errors, InvalidNetworkInterface.InUse."""
    interface = call.params.get("NetworkInterfaceId", "")
    response = await context.backend.call("ec2", "DescribeNetworkInterfaces", NetworkInterfaceIds=[interface])
    if any(row.get("Attachment", {}).get("InstanceId") for row in response["NetworkInterfaces"]):
        raise AwsFault(
            "InvalidNetworkInterface.InUse", f"The network interface '{interface}' is currently in use."
        )


async def check_address_unused(call: AwsRequest, context: RuleContext) -> None:
    """An address cannot be released while it is associated or used by a NAT gateway.

    Source: EC2 API errors, InvalidIPAddress.InUse; NAT gateway guide.
    """
    allocation = call.params.get("AllocationId", "")
    if not allocation:
        return
    response = await context.backend.call("ec2", "DescribeAddresses", AllocationIds=[allocation])
    if any(row.get("AssociationId") for row in response["Addresses"]):
        raise AwsFault("InvalidIPAddress.InUse", f"The address with allocation id {allocation} is in use.")
    for nat in (await context.backend.call("ec2", "DescribeNatGateways")).get("NatGateways", []):
        nat_allocations = {address.get("AllocationId") for address in nat.get("NatGatewayAddresses", [])}
        if nat.get("State") != "deleted" and allocation in nat_allocations:
            raise AwsFault(
                "InvalidIPAddress.InUse", f"The address with allocation id {allocation} is in use."
            )


async def check_quota_and_pick_address(call: AwsRequest, context: RuleContext) -> None:
    """Enforce the Elastic IP quota, then pick an address from the range that moto uses for instances.

    Source: EC2 API errors, AddressLimitExceeded.
    """
    if len(await context.describe("DescribeAddresses", "Addresses")) >= context.settings.addresses:
        raise AwsFault("AddressLimitExceeded", "The maximum number of addresses has been reached.")
    if "Address" not in call.params:
        call.params["Address"] = f"54.214.{randbelow(255)}.{randbelow(255)}"
        call.amended = True


async def check_address_association(call: AwsRequest, context: RuleContext) -> None:
    """An address cannot be associated with a pending instance, or in a VPC without an internet gateway.

    Source: EC2 API errors, InvalidInstanceID and Gateway.NotAttached.
    """
    instance = call.params.get("InstanceId", "")
    state = context.instances.state(instance) if instance else None
    if state is not None and state not in ("running", "stopped", "stopping"):
        raise AwsFault(
            "InvalidInstanceID",
            f"The {state} instance '{instance}' is not in a valid state for this operation.",
        )
    if state is not None:
        response = await context.backend.call("ec2", "DescribeInstances", InstanceIds=[instance])
        vpc = response["Reservations"][0]["Instances"][0].get("VpcId", "")
        filters = {"attachment.vpc_id": vpc}
        if not await context.describe("DescribeInternetGateways", "InternetGateways", **filters):
            raise AwsFault("Gateway.NotAttached", f"Network {vpc} is not attached to any internet gateway")


async def find_identical_association(call: AwsRequest, context: RuleContext) -> dict[str, Any] | None:
    """Return the existing association if AssociateAddress is repeated. moto would create a second one.

    Source: AssociateAddress reference: "This is an idempotent operation."
    """
    allocation = call.params.get("AllocationId", "")
    instance = call.params.get("InstanceId", "")
    if not allocation or not instance:
        return None
    response = await context.backend.call("ec2", "DescribeAddresses", AllocationIds=[allocation])
    for row in response["Addresses"]:
        if row.get("AssociationId") and row.get("InstanceId") == instance:
            return {"AssociationId": row["AssociationId"]}
    return None


async def check_volume_zone(call: AwsRequest, context: RuleContext) -> None:
    """A volume is attached only to an instance of its own zone.

    Source: EC2 API errors, InvalidVolume.ZoneMismatch.
    """
    volume = call.params.get("VolumeId", "")
    instance = call.params.get("InstanceId", "")
    volumes = (await context.backend.call("ec2", "DescribeVolumes", VolumeIds=[volume]))["Volumes"]
    zones = {i.zone for i in context.instances.all() if i.id == instance}
    if zones and volumes and volumes[0]["AvailabilityZone"] not in zones:
        raise AwsFault(
            "InvalidVolume.ZoneMismatch",
            f"The volume '{volume}' is not in the same availability zone as '{instance}'",
        )


async def check_volume_modification(call: AwsRequest, context: RuleContext) -> None:
    """A volume cannot shrink or be modified twice in six hours. The emulator never ends this cooldown.

    Source: EBS user guide, "Requirements for Amazon EBS volume modifications"; EC2 API errors.
    """
    volume = call.params.get("VolumeId", "")
    size = call.params.get("Size")
    volumes = (await context.backend.call("ec2", "DescribeVolumes", VolumeIds=[volume]))["Volumes"]
    if volumes and size is not None and int(size) < int(volumes[0]["Size"]):
        raise AwsFault(
            "InvalidParameterValue", f"New size cannot be smaller than existing size {volumes[0]['Size']}"
        )
    if await context.describe("DescribeVolumesModifications", "VolumesModifications", volume_id=volume):
        raise AwsFault(
            "VolumeModificationRateExceeded",
            "You've reached the maximum modification rate per volume limit. Wait at least 6 hours between modifications"
            " per EBS volume",
        )


async def check_volume_detached(call: AwsRequest, context: RuleContext) -> None:
    """An attached volume cannot be deleted. Source: EC2 API errors, VolumeInUse."""
    volume = call.params.get("VolumeId", "")
    volumes = (await context.backend.call("ec2", "DescribeVolumes", VolumeIds=[volume]))["Volumes"]
    if any(row.get("Attachments") for row in volumes):
        raise AwsFault("VolumeInUse", f"Volume {volume} is currently attached.")


NETWORK_RULES: Rules = {
    "CreateVpc": (check_vpc_cidr, check_vpc_quota),
    "CreateInternetGateway": (check_gateway_quota,),
    "DeleteVpc": (check_vpc_unused,),
    "DeleteSubnet": (check_subnet_unused,),
    "AuthorizeSecurityGroupIngress": (check_security_group_rule,),
    "AuthorizeSecurityGroupEgress": (check_security_group_rule,),
    "DeleteSecurityGroup": (check_security_group_unused,),
    "DetachInternetGateway": (check_no_public_addresses,),
    "DeleteInternetGateway": (check_gateway_detached,),
    "CreateRoute": (check_gateway_in_same_vpc,),
    "DeleteRouteTable": (check_route_table_unused,),
    "DeleteNetworkInterface": (check_interface_unused,),
    "AllocateAddress": (check_quota_and_pick_address,),
    "ReleaseAddress": (check_address_unused,),
    "AssociateAddress": (check_address_association,),
    "AttachVolume": (check_volume_zone,),
    "ModifyVolume": (check_volume_modification,),
    "DeleteVolume": (check_volume_detached,),
}
