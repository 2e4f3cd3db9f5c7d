"""Fixtures for a fresh AWS emulator per test, backed by the shared moto server and called with boto3."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass, field
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from meshlab.emulate.aws.images import image_id, talos_image_name
from meshlab.emulate.aws.instances import PowerHooks
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.secret import Secret
from support.aws_faults import INSTANT, ScheduledFaultCloud
from support.clock import WAIT_TIMEOUT_S, ManualClock

UNKNOWN_CREDENTIALS = AwsCredentials("AKIAANYBODYANYBODYAN", Secret("guessed"))


class BackgroundLoop:
    """An event loop running in its own thread, in place of the supervisor's."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(300)

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()


_BOTO = boto3.Session(region_name="us-east-1")


def make_client(
    endpoint: str, name: str, attempts: int = 1, credentials: AwsCredentials = UNKNOWN_CREDENTIALS
) -> Any:
    config = Config(retries={"total_max_attempts": attempts, "mode": "standard"}, proxies={"none": ""})
    return _BOTO.client(
        name,
        endpoint_url=endpoint,
        config=config,
        aws_access_key_id=credentials.access_key,
        aws_secret_access_key=credentials.secret_key.reveal(),
    )


IMAGE = image_id(talos_image_name("v1.13.9", "us-east-1", "amd64"))
IMAGE_ARM = image_id(talos_image_name("v1.13.9", "us-east-1", "arm64"))


def expect_error_code(call: Callable[..., Any], **params: Any) -> str:
    """Assert that a call fails and return its AWS error code."""
    with pytest.raises(ClientError) as caught:
        call(**params)
    return str(caught.value.response["Error"]["Code"])


@dataclass
class LabNetwork:
    """A network with one subnet, in us-east-1a, and one security group."""

    vpc: str
    subnet: str
    group: str

    def launch(self, **changes: Any) -> dict[str, Any]:
        """Return RunInstances parameters for this network. A change of None removes a parameter."""
        params = {
            "ImageId": IMAGE,
            "InstanceType": "m6i.large",
            "MinCount": 1,
            "MaxCount": 1,
            "SubnetId": self.subnet,
            "SecurityGroupIds": [self.group],
            "PrivateIpAddress": "10.20.1.11",
        }
        params.update(changes)
        return {key: value for key, value in params.items() if value is not None}


@dataclass
class AwsLab:
    """An AWS emulator and its boto3 clients."""

    cloud: ScheduledFaultCloud
    run: Callable[[Coroutine[Any, Any, Any]], Any]
    clients: dict[tuple[str, int], Any] = field(default_factory=dict)

    def create_network(self) -> LabNetwork:
        ec2 = self.ec2
        vpc = ec2.create_vpc(CidrBlock="10.20.0.0/16")["Vpc"]["VpcId"]
        subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.20.1.0/24", AvailabilityZone="us-east-1a")
        group = ec2.create_security_group(GroupName="cp", Description="control plane", VpcId=vpc)
        return LabNetwork(vpc, subnet["Subnet"]["SubnetId"], group["GroupId"])

    def launch(self, net: LabNetwork, **changes: Any) -> str:
        """Launch an instance and return its id."""
        return str(self.ec2.run_instances(**net.launch(**changes))["Instances"][0]["InstanceId"])

    def wait_for_state(self, instance: str, state: str) -> dict[str, Any]:
        """Return the instance's description once it reaches `state`."""
        deadline = time.monotonic() + WAIT_TIMEOUT_S
        while True:
            row = self.ec2.describe_instances(InstanceIds=[instance])["Reservations"][0]["Instances"][0]
            if row["State"]["Name"] == state:
                return dict(row)
            assert time.monotonic() < deadline, f"{instance} is {row['State']['Name']}, not {state}"
            time.sleep(0.02)

    def terminate(self, instance: str) -> None:
        """Terminate an instance and wait until it has terminated."""
        self.ec2.terminate_instances(InstanceIds=[instance])
        self.wait_for_state(instance, "terminated")

    def client(self, name: str, attempts: int = 1) -> Any:
        key = (name, attempts)
        if key not in self.clients:
            self.clients[key] = make_client(self.cloud.endpoint, name, attempts, self.cloud.credentials)
        return self.clients[key]

    @property
    def ec2(self) -> Any:
        return self.client("ec2")


@pytest.fixture
def make_lab(loop: BackgroundLoop, moto: MotoBackend) -> Iterator[Callable[..., AwsLab]]:
    labs: list[AwsLab] = []

    def make(
        timings: Any = INSTANT,
        hooks: PowerHooks | None = None,
        clock: ManualClock | None = None,
        **settings: Any,
    ) -> AwsLab:
        loop.run(moto.reset())
        clock_options: Any = {} if clock is None else {"clock": clock.now, "sleep": clock.wait}
        cloud = ScheduledFaultCloud(
            AwsSettings(timings=timings, **settings), hooks=hooks, backend=moto, **clock_options
        )
        loop.run(cloud.start())
        labs.append(AwsLab(cloud, loop.run))
        return labs[-1]

    yield make
    for lab in labs:
        for client in lab.clients.values():
            client.close()
        loop.run(lab.cloud.stop())


@pytest.fixture
def lab(make_lab: Callable[..., AwsLab]) -> AwsLab:
    """An AWS emulator without delays."""
    return make_lab()
