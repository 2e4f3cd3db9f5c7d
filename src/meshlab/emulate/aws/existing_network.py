"""Create the VPC and subnets that a spec calls existing, so that the spec runs unchanged on the emulator."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from meshlab.emulate.aws.moto.patches import ID_TAG

if TYPE_CHECKING:
    from meshlab.emulate.aws.moto.backend import MotoBackend
    from meshlab.model import Site, Topology, Zone


async def create_existing_networks(backend: MotoBackend, topology: Topology) -> None:
    """Create each site's `vpc-id` with its subnets, routed as the machines' `public-address` requires."""
    for site in topology.sites:
        if site.vpc_id:
            gateway = await _create_vpc(backend, site)
            for zone in topology.zones:
                if zone.site == site.name and zone.subnet_id:
                    await _create_subnet(backend, topology, site.vpc_id, zone, gateway)


def _request_id(kind: str, resource_id: str) -> dict[str, Any]:
    return {"TagSpecifications": [{"ResourceType": kind, "Tags": [{"Key": ID_TAG, "Value": resource_id}]}]}


async def _create_vpc(backend: MotoBackend, site: Site) -> str:
    """Create the VPC and return the id of its internet gateway."""
    await backend.call("ec2", "CreateVpc", CidrBlock=site.network, **_request_id("vpc", site.vpc_id))
    await backend.call("ec2", "ModifyVpcAttribute", VpcId=site.vpc_id, EnableDnsHostnames={"Value": True})
    gateway = (await backend.call("ec2", "CreateInternetGateway"))["InternetGateway"]["InternetGatewayId"]
    await backend.call("ec2", "AttachInternetGateway", InternetGatewayId=gateway, VpcId=site.vpc_id)
    return str(gateway)


async def _create_subnet(
    backend: MotoBackend, topology: Topology, vpc: str, zone: Zone, gateway: str
) -> None:
    subnet = zone.subnet_id
    machines = [machine for machine in topology.machines if machine.zone == zone.name]
    await backend.call(
        "ec2",
        "CreateSubnet",
        VpcId=vpc,
        AvailabilityZone=zone.name,
        CidrBlock=zone.subnet,
        **_request_id("subnet", subnet),
    )
    auto_assign = any(machine.public_address and not machine.elastic_ip for machine in machines)
    await backend.call(
        "ec2", "ModifySubnetAttribute", SubnetId=subnet, MapPublicIpOnLaunch={"Value": auto_assign}
    )
    target = {"GatewayId": gateway}
    if not any(machine.public_address for machine in machines):
        nat = await backend.call("ec2", "CreateNatGateway", SubnetId=subnet, ConnectivityType="private")
        target = {"NatGatewayId": nat["NatGateway"]["NatGatewayId"]}
    table = (await backend.call("ec2", "CreateRouteTable", VpcId=vpc))["RouteTable"]["RouteTableId"]
    await backend.call("ec2", "CreateRoute", RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", **target)
    await backend.call("ec2", "AssociateRouteTable", RouteTableId=table, SubnetId=subnet)
