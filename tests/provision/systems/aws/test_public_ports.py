"""Verification of the ports that the cluster's security group opens to the internet."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from meshlab.provision.systems.aws.verification import CLUSTER_TAG, check_public_ports
from support.provision.aws_account import EmulatedAccount, instant

__all__ = ["instant"]


@pytest.mark.parametrize(
    ("rule", "apis_are_closed"),
    [
        ({"IpProtocol": "udp", "FromPort": 51820, "ToPort": 51820}, True),
        ({"IpProtocol": "tcp", "FromPort": 6000, "ToPort": 7000}, False),
        ({"IpProtocol": "-1"}, False),
    ],
    ids=["wireguard", "port-range", "all-traffic"],
)
def test_rule_that_exposes_an_api_fails(instant: EmulatedAccount, rule: dict, apis_are_closed: bool) -> None:
    with instant.connections() as connections:
        ec2 = connections.aws.client("ec2")
        group = ec2.create_security_group(
            GroupName="control-plane",
            Description="control plane",
            VpcId=ec2.create_vpc(CidrBlock="10.20.0.0/16")["Vpc"]["VpcId"],
            TagSpecifications=[
                {"ResourceType": "security-group", "Tags": [{"Key": CLUSTER_TAG, "Value": "hybrid"}]}
            ],
        )
        ec2.authorize_security_group_ingress(
            GroupId=group["GroupId"], IpPermissions=[{**rule, "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}]
        )
        context = SimpleNamespace(connections=connections, cluster="hybrid")
        subject = SimpleNamespace(expectations={"aws": ["master-1"]})
        assert next(check_public_ports(context, subject)).holds is apis_are_closed
