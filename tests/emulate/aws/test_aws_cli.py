"""The official AWS CLI works with the emulator, including waiters, pagination and error codes."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from fakes.awslab import AwsLab
from support.clock import WAIT_TIMEOUT_S
from support.needs import find_program, format_skip_reason

AWS = find_program("aws")
pytestmark = [pytest.mark.vendor, pytest.mark.skipif(AWS is None, reason=format_skip_reason("the AWS CLI"))]


class AwsCli:
    """The AWS CLI, configured with the emulator's endpoint and credentials."""

    def __init__(self, lab: AwsLab, home: Path) -> None:
        credentials = lab.cloud.credentials
        self._environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "AWS_ENDPOINT_URL": lab.cloud.endpoint,
            "AWS_ACCESS_KEY_ID": credentials.access_key,
            "AWS_SECRET_ACCESS_KEY": credentials.secret_key.reveal(),
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_MAX_ATTEMPTS": "1",
        }

    def run(self, command: str, *extra_args: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [str(AWS), *command.split(), *extra_args],
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )

    def __call__(self, command: str, *extra_args: str) -> Any:
        """Run a command that must succeed and return its parsed output."""
        result = self.run(command, *extra_args)
        assert result.returncode == 0, f"aws {command}: {result.stderr}"
        return json.loads(result.stdout) if result.stdout.strip() else None

    def expect_error(self, command: str) -> str:
        """Run a command that must fail and return its stderr."""
        result = self.run(command)
        assert result.returncode != 0, f"aws {command}: {result.stdout}"
        return result.stderr


def test_cli_launches_waits_and_terminates(lab: AwsLab, tmp_path: Path) -> None:
    aws = AwsCli(lab, tmp_path)
    net = lab.create_network()
    launch = net.launch()
    launch_command = (
        f"ec2 run-instances --image-id {launch['ImageId']} --instance-type {launch['InstanceType']}"
        f" --subnet-id {net.subnet} --security-group-ids {net.group} --private-ip-address 10.20.1.11"
        " --client-token once --tag-specifications ResourceType=instance,Tags=[{Key=Name,Value=master-1}]"
    )
    assert "DryRunOperation" in aws.expect_error(f"{launch_command} --dry-run")
    (instance,) = aws(launch_command)["Instances"]
    assert aws(launch_command)["Instances"][0]["InstanceId"] == instance["InstanceId"], (
        "the token is of that launch"
    )
    machine = f"--instance-ids {instance['InstanceId']}"
    aws(f"ec2 wait instance-running {machine}")
    aws(f"ec2 wait instance-status-ok {machine}")
    response = aws("ec2 describe-instances --filters Name=tag:Name,Values=master-1")
    assert response["Reservations"][0]["Instances"][0]["PrivateIpAddress"] == "10.20.1.11"
    assert "IncorrectInstanceState" in aws.expect_error(
        f"ec2 modify-instance-attribute --instance-id {instance['InstanceId']} --instance-type m6i.xlarge"
    )
    assert "DependencyViolation" in aws.expect_error(f"ec2 delete-subnet --subnet-id {net.subnet}")
    aws(f"ec2 terminate-instances {machine}")
    aws(f"ec2 wait instance-terminated {machine}")
    aws(f"ec2 delete-subnet --subnet-id {net.subnet}")


def test_cli_follows_pagination(lab: AwsLab, tmp_path: Path) -> None:
    aws = AwsCli(lab, tmp_path)
    vpc = lab.create_network().vpc
    for number in range(2, 9):
        lab.ec2.create_subnet(VpcId=vpc, CidrBlock=f"10.20.{number}.0/24")
    describe_command = f"ec2 describe-subnets --filters Name=vpc-id,Values={vpc}"
    assert len(aws(f"{describe_command} --page-size 5")["Subnets"]) == 8
    first = aws(f"{describe_command} --max-items 5")
    assert len(first["Subnets"]) == 5
    rest = aws(f"{describe_command} --starting-token {first['NextToken']}")
    assert len(rest["Subnets"]) == 3
    assert "InvalidParameterValue" in aws.expect_error(
        "ec2 describe-subnets --filters Name=colour,Values=red"
    )
