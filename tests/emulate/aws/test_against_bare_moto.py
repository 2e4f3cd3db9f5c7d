"""Compare the AWS emulator with plain moto, to show that each added rule is needed."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from botocore.exceptions import ClientError

from fakes.awslab import IMAGE, AwsLab, BackgroundLoop, make_client
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.network.unix_proxy import UnixSocketProxy


def _create_network(ec2: Any) -> dict[str, str]:
    vpc = ec2.create_vpc(CidrBlock="10.20.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.20.1.0/24", AvailabilityZone="us-east-1a")["Subnet"]
    group = ec2.create_security_group(GroupName="cp", Description="d", VpcId=vpc)["GroupId"]
    return {"vpc": vpc, "subnet": subnet["SubnetId"], "group": group}


def _launch(ec2: Any, net: dict[str, str], **changes: Any) -> str:
    params = {
        "ImageId": IMAGE,
        "InstanceType": "m6i.large",
        "MinCount": 1,
        "MaxCount": 1,
        "SubnetId": net["subnet"],
    }
    response = ec2.run_instances(**{**params, "SecurityGroupIds": [net["group"]], **changes})
    return str(response["Instances"][0]["InstanceId"])


def _capture_outcome(call: Callable[[], Any]) -> str:
    try:
        call()
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "done"


def _launch_twice_with_token(ec2: Any) -> str:
    net = _create_network(ec2)
    return "one" if _launch(ec2, net, ClientToken="t") == _launch(ec2, net, ClientToken="t") else "two"


def _create_route_table_twice_with_token(ec2: Any) -> str:
    vpc = _create_network(ec2)["vpc"]
    table_ids = {
        ec2.create_route_table(VpcId=vpc, ClientToken="t")["RouteTable"]["RouteTableId"] for _ in range(2)
    }
    return "one" if len(table_ids) == 1 else "two"


def _create_vpc_with_dry_run(ec2: Any) -> str:
    before = len(ec2.describe_vpcs()["Vpcs"])
    _capture_outcome(lambda: ec2.create_vpc(CidrBlock="10.20.0.0/16", DryRun=True))
    return f"{len(ec2.describe_vpcs()['Vpcs']) - before} made"


def _terminate_protected_instance(ec2: Any) -> str:
    instance = _launch(ec2, _create_network(ec2), DisableApiTermination=True)
    return _capture_outcome(lambda: ec2.terminate_instances(InstanceIds=[instance]))


def _delete_group_in_use(ec2: Any) -> str:
    net = _create_network(ec2)
    _launch(ec2, net)
    return _capture_outcome(lambda: ec2.delete_security_group(GroupId=net["group"]))


def _delete_subnet_in_use(ec2: Any) -> str:
    net = _create_network(ec2)
    _launch(ec2, net)
    return _capture_outcome(lambda: ec2.delete_subnet(SubnetId=net["subnet"]))


def _launch_with(**changes: Any) -> Callable[[Any], str]:
    return lambda ec2: _capture_outcome(lambda: _launch(ec2, _create_network(ec2), **changes))


_CASES: dict[str, tuple[Callable[[Any], str], str, str]] = {
    # name: (scenario, result with moto, result with the emulator)
    "RunInstances twice with one token": (_launch_twice_with_token, "two", "one"),
    "CreateRouteTable twice with one token": (_create_route_table_twice_with_token, "two", "one"),
    "CreateVpc with DryRun": (_create_vpc_with_dry_run, "1 made", "0 made"),
    "terminate what was protected at launch": (
        _terminate_protected_instance,
        "done",
        "OperationNotPermitted",
    ),
    "delete a group in use": (_delete_group_in_use, "done", "DependencyViolation"),
    "delete a subnet in use": (_delete_subnet_in_use, "done", "DependencyViolation"),
    "launch an unknown image": (
        _launch_with(ImageId="ami-00000000000000000"),
        "done",
        "InvalidAMIID.NotFound",
    ),
    "launch an unknown type": (_launch_with(InstanceType="m99.large"), "done", "InvalidParameterValue"),
    "launch with 20 KB of user data": (_launch_with(UserData="x" * 20_000), "done", "InvalidParameterValue"),
}


@pytest.fixture(scope="module")
def bare_endpoint(loop: BackgroundLoop, moto: MotoBackend) -> Iterator[str]:
    """A TCP endpoint for plain moto, which accepts any credentials."""
    proxy = UnixSocketProxy()
    proxy.server = moto.socket

    async def start() -> int:
        return proxy.start("127.0.0.1", 0)

    yield f"http://127.0.0.1:{loop.run(start())}"
    loop.run(proxy.stop())


@pytest.mark.parametrize("case", sorted(_CASES))
def test_emulator_is_stricter_than_moto(
    lab: AwsLab, loop: BackgroundLoop, moto: MotoBackend, bare_endpoint: str, case: str
) -> None:
    scenario, expected_moto, expected_emulator = _CASES[case]
    bare = make_client(bare_endpoint, "ec2")
    with_moto = scenario(bare)
    bare.close()
    loop.run(moto.reset())
    assert (with_moto, scenario(lab.ec2)) == (expected_moto, expected_emulator)
