"""EC2 operations on VPCs, subnets, gateways, routes, security groups and Elastic IPs.

Each create function documents how to recover from a lost response: by client token, by an EXISTS error on
retry, or by searching for the tags.
"""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.live.aws.objects import (
    ElasticIp,
    Gateway,
    GroupRule,
    RouteTable,
    SecurityGroup,
    Subnet,
    Vpc,
    Zone,
    build_tag_specifications,
    parse_tags,
)
from meshlab.live.aws.session import AwsSession


def list_zones(aws: AwsSession) -> list[Zone]:
    """Return the available zones, sorted by name."""
    filters = [{"Name": "state", "Values": ["available"]}]
    rows = aws.rows("ec2", "describe_availability_zones", "AvailabilityZones", Filters=filters)
    return sorted((Zone(r["ZoneName"], r["ZoneId"], r["State"]) for r in rows), key=lambda zone: zone.name)


def create_vpc(aws: AwsSession, cidr: str, tags: Mapping[str, str]) -> Vpc:
    """Create a VPC. Not idempotent: after a lost response, find it by its tags."""
    row = aws.call(
        "ec2", "create_vpc", CidrBlock=cidr, TagSpecifications=build_tag_specifications("vpc", tags)
    )["Vpc"]
    return parse_vpc(row)


def enable_vpc_dns(aws: AwsSession, vpc: str) -> None:
    """Enable DNS resolution and DNS hostnames. Idempotent."""
    aws.call("ec2", "modify_vpc_attribute", VpcId=vpc, EnableDnsSupport={"Value": True})
    aws.call("ec2", "modify_vpc_attribute", VpcId=vpc, EnableDnsHostnames={"Value": True})


def create_subnet(aws: AwsSession, vpc: str, zone: str, cidr: str, tags: Mapping[str, str]) -> Subnet:
    """Create a subnet. Fails with EXISTS if the VPC has one with the same CIDR."""
    row = aws.call(
        "ec2",
        "create_subnet",
        VpcId=vpc,
        AvailabilityZone=zone,
        CidrBlock=cidr,
        TagSpecifications=build_tag_specifications("subnet", tags),
    )["Subnet"]
    return parse_subnet(row)


def set_public_addresses(aws: AwsSession, subnet: str, enabled: bool) -> None:
    """Set whether new instances in the subnet get a public address. Idempotent."""
    aws.call("ec2", "modify_subnet_attribute", SubnetId=subnet, MapPublicIpOnLaunch={"Value": enabled})


def create_internet_gateway(aws: AwsSession, tags: Mapping[str, str]) -> Gateway:
    """Create an internet gateway. Not idempotent: after a lost response, find it by its tags."""
    response = aws.call(
        "ec2", "create_internet_gateway", TagSpecifications=build_tag_specifications("internet-gateway", tags)
    )
    return parse_gateway(response["InternetGateway"])


def attach_internet_gateway(aws: AwsSession, gateway: str, vpc: str) -> None:
    """Attach a gateway to a VPC. Fails with EXISTS if one is attached."""
    aws.call("ec2", "attach_internet_gateway", InternetGatewayId=gateway, VpcId=vpc)


def create_route_table(aws: AwsSession, vpc: str, tags: Mapping[str, str], *, token: str) -> RouteTable:
    """Create a route table. The token makes this idempotent."""
    row = aws.call(
        "ec2",
        "create_route_table",
        VpcId=vpc,
        ClientToken=token,
        TagSpecifications=build_tag_specifications("route-table", tags),
    )["RouteTable"]
    return parse_route_table(row)


def create_route(aws: AwsSession, table: str, destination: str, gateway: str) -> None:
    """Add a route to an internet gateway. Fails with EXISTS if the destination has a route."""
    aws.call("ec2", "create_route", RouteTableId=table, DestinationCidrBlock=destination, GatewayId=gateway)


def associate_route_table(aws: AwsSession, table: str, subnet: str) -> str:
    """Associate a table with a subnet and return the association ID. Fails with EXISTS if it has one."""
    return str(aws.call("ec2", "associate_route_table", RouteTableId=table, SubnetId=subnet)["AssociationId"])


def create_security_group(
    aws: AwsSession, vpc: str, name: str, description: str, tags: Mapping[str, str]
) -> str:
    """Create a security group and return its ID. Fails with EXISTS if the name is taken in the VPC."""
    response = aws.call(
        "ec2",
        "create_security_group",
        VpcId=vpc,
        GroupName=name,
        Description=description,
        TagSpecifications=build_tag_specifications("security-group", tags),
    )
    return str(response["GroupId"])


def authorize_ingress(aws: AwsSession, group: str, rule: GroupRule) -> None:
    """Add an ingress rule. Fails with EXISTS for a duplicate."""
    aws.call(
        "ec2",
        "authorize_security_group_ingress",
        GroupId=group,
        IpPermissions=[_to_ip_permission(group, rule)],
    )


def authorize_egress(aws: AwsSession, group: str, rule: GroupRule) -> None:
    """Add an egress rule. Fails with EXISTS for a duplicate."""
    aws.call(
        "ec2",
        "authorize_security_group_egress",
        GroupId=group,
        IpPermissions=[_to_ip_permission(group, rule)],
    )


def revoke_egress(aws: AwsSession, group: str, rule: GroupRule) -> None:
    """Remove an egress rule."""
    aws.call(
        "ec2", "revoke_security_group_egress", GroupId=group, IpPermissions=[_to_ip_permission(group, rule)]
    )


def revoke_ingress(aws: AwsSession, group: str, rule: GroupRule) -> None:
    """Remove an ingress rule."""
    aws.call(
        "ec2", "revoke_security_group_ingress", GroupId=group, IpPermissions=[_to_ip_permission(group, rule)]
    )


def allocate_address(aws: AwsSession, tags: Mapping[str, str]) -> ElasticIp:
    """Allocate an Elastic IP. Not idempotent: after a lost response, find it by its tags."""
    row = aws.call(
        "ec2",
        "allocate_address",
        Domain="vpc",
        TagSpecifications=build_tag_specifications("elastic-ip", tags),
    )
    return parse_address(row)


def associate_address(aws: AwsSession, address: str, instance: str) -> str:
    """Move an Elastic IP to an instance and return the association ID. Idempotent."""
    params = {"AllocationId": address, "InstanceId": instance}
    return str(aws.call("ec2", "associate_address", AllowReassociation=True, **params)["AssociationId"])


def release_address(aws: AwsSession, address: str) -> None:
    """Release an Elastic IP."""
    aws.call("ec2", "release_address", AllocationId=address)


def delete_security_group(aws: AwsSession, group: str) -> None:
    """Delete a group. Fails with DEPENDENCY if an interface or another group's rule uses it."""
    aws.call("ec2", "delete_security_group", GroupId=group)


def disassociate_route_table(aws: AwsSession, association: str) -> None:
    """Disassociate a route table from its subnet."""
    aws.call("ec2", "disassociate_route_table", AssociationId=association)


def delete_route_table(aws: AwsSession, table: str) -> None:
    """Delete a route table. Fails with DEPENDENCY if a subnet uses it."""
    aws.call("ec2", "delete_route_table", RouteTableId=table)


def detach_internet_gateway(aws: AwsSession, gateway: str, vpc: str) -> None:
    """Detach a gateway. Fails with DEPENDENCY if the VPC has mapped public addresses."""
    aws.call("ec2", "detach_internet_gateway", InternetGatewayId=gateway, VpcId=vpc)


def delete_internet_gateway(aws: AwsSession, gateway: str) -> None:
    """Delete a detached gateway."""
    aws.call("ec2", "delete_internet_gateway", InternetGatewayId=gateway)


def delete_subnet(aws: AwsSession, subnet: str) -> None:
    """Delete a subnet. Fails with DEPENDENCY if it contains a network interface."""
    aws.call("ec2", "delete_subnet", SubnetId=subnet)


def delete_vpc(aws: AwsSession, vpc: str) -> None:
    """Delete an empty VPC."""
    aws.call("ec2", "delete_vpc", VpcId=vpc)


def parse_vpc(row: Mapping[str, Any]) -> Vpc:
    """Convert an item of DescribeVpcs."""
    return Vpc(row["VpcId"], row["CidrBlock"], row.get("State", ""), parse_tags(row))


def parse_subnet(row: Mapping[str, Any]) -> Subnet:
    """Convert an item of DescribeSubnets."""
    return Subnet(
        row["SubnetId"],
        row["VpcId"],
        row["AvailabilityZone"],
        row["CidrBlock"],
        bool(row.get("MapPublicIpOnLaunch")),
        parse_tags(row),
    )


def parse_gateway(row: Mapping[str, Any]) -> Gateway:
    """Convert an item of DescribeInternetGateways."""
    vpc_ids = [a["VpcId"] for a in row.get("Attachments", []) if a.get("State") in ("available", "attached")]
    return Gateway(row["InternetGatewayId"], vpc_ids[0] if vpc_ids else "", parse_tags(row))


def parse_route_table(row: Mapping[str, Any]) -> RouteTable:
    """Convert an item of DescribeRouteTables."""
    routes = tuple(
        sorted((r.get("DestinationCidrBlock", ""), r.get("GatewayId", "")) for r in row.get("Routes", []))
    )
    associations = row.get("Associations", [])
    subnet_associations = tuple(
        sorted((a["RouteTableAssociationId"], a["SubnetId"]) for a in associations if "SubnetId" in a)
    )
    is_main = any(a.get("Main") for a in associations)
    return RouteTable(
        row["RouteTableId"], row["VpcId"], routes, subnet_associations, is_main, parse_tags(row)
    )


def parse_security_group(row: Mapping[str, Any]) -> SecurityGroup:
    """Convert an item of DescribeSecurityGroups."""
    group = row["GroupId"]
    ingress = tuple(_parse_rule(group, p) for p in row.get("IpPermissions", []))
    egress = tuple(_parse_rule(group, p) for p in row.get("IpPermissionsEgress", []))
    return SecurityGroup(
        group,
        row.get("VpcId", ""),
        row["GroupName"],
        tuple(sorted(ingress, key=_rule_key)),
        tuple(sorted(egress, key=_rule_key)),
        parse_tags(row),
    )


def parse_address(row: Mapping[str, Any]) -> ElasticIp:
    """Convert an item of DescribeAddresses."""
    return ElasticIp(
        row["AllocationId"],
        row.get("PublicIp", ""),
        row.get("AssociationId", "") or "",
        row.get("InstanceId", "") or "",
        parse_tags(row),
    )


def _rule_key(rule: GroupRule) -> tuple[str, int, int, tuple[str, ...]]:
    return (rule.protocol, rule.first_port, rule.last_port, rule.peers)


def _parse_rule(group: str, permission: Mapping[str, Any]) -> GroupRule:
    peers = [r["CidrIp"] for r in permission.get("IpRanges", [])]
    peers += [r["PrefixListId"] for r in permission.get("PrefixListIds", [])]
    peers += [r["CidrIpv6"] for r in permission.get("Ipv6Ranges", [])]
    peers += [
        "self" if p["GroupId"] == group else p["GroupId"] for p in permission.get("UserIdGroupPairs", [])
    ]
    return GroupRule(
        permission["IpProtocol"],
        int(permission.get("FromPort", -1)),
        int(permission.get("ToPort", -1)),
        tuple(sorted(peers)),
    )


def sanitize_description(text: str) -> str:
    """Restrict a rule description to the characters and length that EC2 accepts."""
    return re.sub(r"[^a-zA-Z0-9._:/()#,@-]+", " ", text)[:255].strip()


def _to_ip_permission(group: str, rule: GroupRule) -> dict[str, Any]:
    description = {"Description": text} if (text := sanitize_description(rule.description)) else {}
    # Protocol "-1" means all protocols and takes no port range.
    ports = {"FromPort": rule.first_port, "ToPort": rule.last_port} if rule.protocol != "-1" else {}
    permission: dict[str, Any] = {"IpProtocol": rule.protocol, **ports}
    for peer in rule.peers:
        if peer.startswith("pl-"):
            permission.setdefault("PrefixListIds", []).append({"PrefixListId": peer, **description})
        elif peer == "self" or peer.startswith("sg-"):
            group_id = group if peer == "self" else peer
            permission.setdefault("UserIdGroupPairs", []).append({"GroupId": group_id, **description})
        elif ":" in peer:
            permission.setdefault("Ipv6Ranges", []).append({"CidrIpv6": peer, **description})
        else:
            permission.setdefault("IpRanges", []).append({"CidrIp": peer, **description})
    return permission
