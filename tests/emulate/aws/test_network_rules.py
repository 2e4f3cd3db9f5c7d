"""Network and volume rules. A resource can be deleted only after its dependencies are removed."""

from __future__ import annotations

import pytest

from fakes.awslab import AwsLab, expect_error_code


def _attach_new_gateway(lab: AwsLab, vpc: str) -> str:
    gateway = str(lab.ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"])
    lab.ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=vpc)
    return gateway


@pytest.mark.parametrize(
    "cidr", ["10.244.0.0/16", "10.96.0.0/16", "10.100.0.0/16", "127.0.0.0/16", "169.254.0.0/16", "10.0.0.0/8"]
)
def test_unusable_vpc_cidr_is_rejected(lab: AwsLab, cidr: str) -> None:
    assert expect_error_code(lab.ec2.create_vpc, CidrBlock=cidr) == "InvalidVpc.Range"


def test_valid_vpc_cidr_is_accepted(lab: AwsLab) -> None:
    assert lab.ec2.create_vpc(CidrBlock="10.20.0.0/16")["Vpc"]["State"] in ("pending", "available")


def test_instance_blocks_subnet_and_group_deletion(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    instance = lab.launch(net)
    assert expect_error_code(ec2.delete_subnet, SubnetId=net.subnet) == "DependencyViolation"
    assert expect_error_code(ec2.delete_security_group, GroupId=net.group) == "DependencyViolation"
    lab.terminate(instance)
    ec2.delete_security_group(GroupId=net.group)
    ec2.delete_subnet(SubnetId=net.subnet)
    ec2.delete_vpc(VpcId=net.vpc)
    assert net.vpc not in [row["VpcId"] for row in ec2.describe_vpcs()["Vpcs"]]


def test_referenced_group_cannot_be_deleted(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    other = ec2.create_security_group(GroupName="other", Description="d", VpcId=net.vpc)["GroupId"]
    pairs = [{"GroupId": net.group}]
    rule = {"IpProtocol": "tcp", "FromPort": 6443, "ToPort": 6443, "UserIdGroupPairs": pairs}
    ec2.authorize_security_group_ingress(GroupId=other, IpPermissions=[rule])
    assert expect_error_code(ec2.delete_security_group, GroupId=net.group) == "DependencyViolation"
    ec2.revoke_security_group_ingress(GroupId=other, IpPermissions=[rule])
    ec2.delete_security_group(GroupId=net.group)


def test_self_referencing_group_can_be_deleted(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    rule = {"IpProtocol": "tcp", "FromPort": 1, "ToPort": 2, "UserIdGroupPairs": [{"GroupId": net.group}]}
    ec2.authorize_security_group_ingress(GroupId=net.group, IpPermissions=[rule])
    ec2.delete_security_group(GroupId=net.group)


def test_attached_gateway_cannot_be_deleted(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    gateway = _attach_new_gateway(lab, net.vpc)
    assert expect_error_code(ec2.delete_internet_gateway, InternetGatewayId=gateway) == "DependencyViolation"
    ec2.detach_internet_gateway(InternetGatewayId=gateway, VpcId=net.vpc)
    ec2.delete_internet_gateway(InternetGatewayId=gateway)


def test_elastic_ip_blocks_gateway_detachment(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    gateway = _attach_new_gateway(lab, net.vpc)
    instance = lab.launch(net)
    lab.wait_for_state(instance, "running")
    address = ec2.allocate_address(Domain="vpc")["AllocationId"]
    ec2.associate_address(AllocationId=address, InstanceId=instance)
    detach = {"InternetGatewayId": gateway, "VpcId": net.vpc}
    assert expect_error_code(ec2.detach_internet_gateway, **detach) == "DependencyViolation"
    assert expect_error_code(ec2.release_address, AllocationId=address) == "InvalidIPAddress.InUse"
    lab.terminate(instance)
    ec2.detach_internet_gateway(**detach)
    ec2.release_address(AllocationId=address)


def test_automatic_public_ip_blocks_gateway_detachment(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    gateway = _attach_new_gateway(lab, net.vpc)
    ec2.modify_subnet_attribute(SubnetId=net.subnet, MapPublicIpOnLaunch={"Value": True})
    instance = lab.launch(net)
    assert lab.wait_for_state(instance, "running")["PublicIpAddress"]
    detach = {"InternetGatewayId": gateway, "VpcId": net.vpc}
    assert expect_error_code(ec2.detach_internet_gateway, **detach) == "DependencyViolation"
    lab.terminate(instance)
    ec2.detach_internet_gateway(**detach)


def test_association_needs_gateway_and_live_instance(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    address = ec2.allocate_address(Domain="vpc")["AllocationId"]
    instance = lab.launch(net)
    lab.wait_for_state(instance, "running")
    params = {"AllocationId": address, "InstanceId": instance}
    assert expect_error_code(ec2.associate_address, **params) == "Gateway.NotAttached"
    _attach_new_gateway(lab, net.vpc)
    first = ec2.associate_address(**params)["AssociationId"]
    assert ec2.associate_address(**params)["AssociationId"] == first, "AssociateAddress may be repeated"
    lab.terminate(instance)
    assert expect_error_code(ec2.associate_address, **params) == "InvalidInstanceID"


def test_route_needs_gateway_in_same_vpc(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    table = ec2.create_route_table(VpcId=net.vpc)["RouteTable"]["RouteTableId"]
    route = {"RouteTableId": table, "DestinationCidrBlock": "0.0.0.0/0", "GatewayId": gateway}
    assert expect_error_code(ec2.create_route, **route) == "InvalidParameterValue"
    ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=net.vpc)
    ec2.create_route(**route)
    assert expect_error_code(ec2.create_route, **route) == "RouteAlreadyExists"


def test_associated_route_table_cannot_be_deleted(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    table = ec2.create_route_table(VpcId=net.vpc)["RouteTable"]["RouteTableId"]
    association = ec2.associate_route_table(RouteTableId=table, SubnetId=net.subnet)["AssociationId"]
    assert expect_error_code(ec2.delete_route_table, RouteTableId=table) == "DependencyViolation"
    ec2.disassociate_route_table(AssociationId=association)
    ec2.delete_route_table(RouteTableId=table)


def test_vpc_with_dependencies_cannot_be_deleted(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    assert expect_error_code(ec2.delete_vpc, VpcId=net.vpc) == "DependencyViolation"
    ec2.delete_subnet(SubnetId=net.subnet)
    assert expect_error_code(ec2.delete_vpc, VpcId=net.vpc) == "DependencyViolation"
    ec2.delete_security_group(GroupId=net.group)
    gateway = _attach_new_gateway(lab, net.vpc)
    assert expect_error_code(ec2.delete_vpc, VpcId=net.vpc) == "DependencyViolation"
    ec2.detach_internet_gateway(InternetGatewayId=gateway, VpcId=net.vpc)
    ec2.delete_vpc(VpcId=net.vpc)


def test_attached_interface_cannot_be_deleted(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    instance = lab.launch(net)
    attached = lab.wait_for_state(instance, "running")["NetworkInterfaces"][0]["NetworkInterfaceId"]
    assert (
        expect_error_code(ec2.delete_network_interface, NetworkInterfaceId=attached)
        == "InvalidNetworkInterface.InUse"
    )
    free = ec2.create_network_interface(SubnetId=net.subnet)["NetworkInterface"]["NetworkInterfaceId"]
    ec2.delete_network_interface(NetworkInterfaceId=free)


def test_volume_cannot_shrink_or_change_twice(lab: AwsLab) -> None:
    ec2 = lab.ec2
    volume = ec2.create_volume(AvailabilityZone="us-east-1a", Size=20)["VolumeId"]
    assert expect_error_code(ec2.modify_volume, VolumeId=volume, Size=10) == "InvalidParameterValue"
    ec2.modify_volume(VolumeId=volume, Size=40)
    assert expect_error_code(ec2.modify_volume, VolumeId=volume, Size=80) == "VolumeModificationRateExceeded"


def test_volume_attachment_checks_zone_and_blocks_delete(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    instance = lab.launch(net)
    other_zone, same_zone = (
        ec2.create_volume(AvailabilityZone=f"us-east-1{z}", Size=1)["VolumeId"] for z in "ba"
    )
    attach = {"InstanceId": instance, "Device": "/dev/sdf"}
    assert expect_error_code(ec2.attach_volume, VolumeId=other_zone, **attach) == "InvalidVolume.ZoneMismatch"
    ec2.attach_volume(VolumeId=same_zone, **attach)
    assert expect_error_code(ec2.delete_volume, VolumeId=same_zone) == "VolumeInUse"
    ec2.delete_volume(VolumeId=other_zone)


def test_rule_port_and_description_are_validated(lab: AwsLab) -> None:
    group = lab.create_network().group
    allow = lab.ec2.authorize_security_group_ingress

    def rule(port: int, description: str) -> dict[str, object]:
        peer = {"UserIdGroupPairs": [{"GroupId": group, "Description": description}]}
        return {
            "GroupId": group,
            "IpPermissions": [{"IpProtocol": "tcp", "FromPort": port, "ToPort": port, **peer}],
        }

    for bad in (rule(70_000, "etcd"), rule(2379, "etcd's"), rule(2379, "x" * 256)):
        assert expect_error_code(allow, **bad) == "InvalidParameterValue"
    (created,) = allow(**rule(2379, "etcd; peers"))["SecurityGroupRules"]
    assert created["Description"] == "etcd; peers"
