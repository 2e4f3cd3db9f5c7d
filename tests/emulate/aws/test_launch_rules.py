"""RunInstances validation and behaviour that the emulator adds to moto."""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Any

import pytest

from fakes.awslab import IMAGE_ARM, AwsLab, expect_error_code
from meshlab.emulate.aws.instances import PowerHooks
from support.aws_faults import INSTANT

_INVALID_LAUNCHES: dict[str, tuple[dict[str, Any], str]] = {
    "unknown image": ({"ImageId": "ami-00000000000000000"}, "InvalidAMIID.NotFound"),
    "unknown type": ({"InstanceType": "m99.large"}, "InvalidParameterValue"),
    "t2 does not boot Talos": ({"InstanceType": "t2.medium"}, "InvalidParameterCombination"),
    "image for another processor": ({"ImageId": IMAGE_ARM}, "InvalidParameterValue"),
    "user data over 16 KiB": ({"UserData": "x" * (16 * 1024 + 1)}, "InvalidParameterValue"),
    "address outside the subnet": ({"PrivateIpAddress": "10.20.9.11"}, "InvalidParameterValue"),
    "reserved address": ({"PrivateIpAddress": "10.20.1.2"}, "InvalidParameterValue"),
    "two with one address": ({"MaxCount": 2}, "InvalidParameterCombination"),
    "unknown profile": ({"IamInstanceProfile": {"Name": "nobody"}}, "InvalidParameterValue"),
    "over the vCPU quota": ({"InstanceType": "m6i.24xlarge"}, "VcpuLimitExceeded"),
}


@pytest.mark.parametrize("case", sorted(_INVALID_LAUNCHES))
def test_invalid_launch_is_rejected(lab: AwsLab, case: str) -> None:
    changes, code = _INVALID_LAUNCHES[case]
    assert expect_error_code(lab.ec2.run_instances, **lab.create_network().launch(**changes)) == code
    assert lab.cloud.instances.all() == []


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"UserData": "x" * 16 * 1024},
        {"ImageId": IMAGE_ARM, "InstanceType": "m7g.large"},
        {"PrivateIpAddress": "10.20.1.4"},
        {"PrivateIpAddress": None},
        {"InstanceType": "m6i.16xlarge"},
    ],
    ids=["plain", "16 KiB", "arm64", "lowest address", "any address", "the whole quota"],
)
def test_valid_launch_succeeds(lab: AwsLab, changes: dict[str, Any]) -> None:
    assert lab.launch(lab.create_network(), **changes) in lab.cloud.instances


def test_type_not_offered_in_zone_is_rejected(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    subnet = ec2.create_subnet(VpcId=net.vpc, CidrBlock="10.20.5.0/24", AvailabilityZone="us-east-1e")
    launch = net.launch(SubnetId=subnet["Subnet"]["SubnetId"], PrivateIpAddress=None)
    assert expect_error_code(ec2.run_instances, **launch) == "Unsupported"


def test_private_address_is_reusable_after_termination(lab: AwsLab) -> None:
    net = lab.create_network()
    first = lab.launch(net)
    assert expect_error_code(lab.ec2.run_instances, **net.launch()) == "InvalidIPAddress.InUse"
    lab.terminate(first)
    assert lab.launch(net) != first


def test_group_from_another_vpc_is_rejected(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    other = ec2.create_vpc(CidrBlock="10.30.0.0/16")["Vpc"]["VpcId"]
    group = ec2.create_security_group(GroupName="cp", Description="d", VpcId=other)["GroupId"]
    assert expect_error_code(ec2.run_instances, **net.launch(SecurityGroupIds=[group])) == "InvalidParameter"


def test_full_zone_rejects_launch_and_start(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    instance = lab.launch(net)
    lab.wait_for_state(instance, "running")
    ec2.stop_instances(InstanceIds=[instance])
    lab.wait_for_state(instance, "stopped")
    lab.cloud.faults.exhaust_capacity("us-east-1a")
    another = net.launch(PrivateIpAddress="10.20.1.12")
    assert expect_error_code(ec2.run_instances, **another) == "InsufficientInstanceCapacity"
    assert expect_error_code(ec2.start_instances, InstanceIds=[instance]) == "InsufficientInstanceCapacity"
    lab.cloud.faults.restore_capacity("us-east-1a")
    ec2.start_instances(InstanceIds=[instance])
    lab.wait_for_state(instance, "running")


def test_protection_set_at_launch_is_honoured(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    instance = lab.launch(net, DisableApiTermination=True, DisableApiStop=True)
    lab.wait_for_state(instance, "running")
    assert expect_error_code(ec2.terminate_instances, InstanceIds=[instance]) == "OperationNotPermitted"
    assert expect_error_code(ec2.stop_instances, InstanceIds=[instance]) == "OperationNotPermitted"
    ec2.modify_instance_attribute(InstanceId=instance, DisableApiTermination={"Value": False})
    lab.terminate(instance)


def test_launch_template_fills_unset_parameters(make_lab: Callable[..., AwsLab]) -> None:
    started: list[Any] = []

    async def on_running(instance: Any) -> None:
        started.append(instance)

    lab = make_lab(INSTANT, PowerHooks(on_running=on_running))
    net = lab.create_network()
    ec2 = lab.ec2
    data = {
        **{k: v for k, v in net.launch().items() if k in ("ImageId", "InstanceType", "SecurityGroupIds")},
        "DisableApiTermination": True,
        "MetadataOptions": {"HttpTokens": "required", "HttpPutResponseHopLimit": 1},
        "BlockDeviceMappings": [{"DeviceName": "/dev/xvda", "Ebs": {"VolumeSize": 50, "Encrypted": True}}],
        "TagSpecifications": [
            {"ResourceType": "instance", "Tags": [{"Key": "role", "Value": "control-plane"}]}
        ],
        "UserData": base64.b64encode(b"machine config").decode(),
    }
    template = ec2.create_launch_template(LaunchTemplateName="cp", LaunchTemplateData=data)["LaunchTemplate"]
    tags = [
        {"ResourceType": kind, "Tags": [{"Key": "Name", "Value": "master-1"}]}
        for kind in ("instance", "volume", "network-interface")
    ]
    launched = ec2.run_instances(
        MinCount=1,
        MaxCount=1,
        LaunchTemplate={"LaunchTemplateId": template["LaunchTemplateId"]},
        SubnetId=net.subnet,
        PrivateIpAddress="10.20.1.11",
        TagSpecifications=tags,
    )["Instances"][0]
    row = lab.wait_for_state(launched["InstanceId"], "running")
    assert row["MetadataOptions"]["HttpTokens"] == "required"
    assert {tag["Key"] for tag in row["Tags"]} >= {"Name", "role", "aws:ec2launchtemplate:id"}
    volume = ec2.describe_volumes()["Volumes"][0]
    interface = ec2.describe_network_interfaces()["NetworkInterfaces"][0]
    assert (volume["Size"], volume["Encrypted"]) == (50, True)
    assert volume["Tags"] == interface["TagSet"] == [{"Key": "Name", "Value": "master-1"}]
    assert [group["GroupId"] for group in interface["Groups"]] == [net.group]
    assert (
        expect_error_code(ec2.terminate_instances, InstanceIds=[launched["InstanceId"]])
        == "OperationNotPermitted"
    )
    assert [(i.private_ip, i.zone, i.user_data) for i in started] == [
        ("10.20.1.11", "us-east-1a", b"machine config")
    ]
    assert started[0].root_volume_bytes == 50 * 2**30


def test_template_user_data_must_be_base64(lab: AwsLab) -> None:
    """boto3 encodes user data in RunInstances but not inside LaunchTemplateData."""
    data = {"InstanceType": "m6i.large", "UserData": "#!machine: config"}
    code = expect_error_code(lab.ec2.create_launch_template, LaunchTemplateName="cp", LaunchTemplateData=data)
    assert code == "InvalidUserData.Malformed"


def test_unknown_template_is_rejected(lab: AwsLab) -> None:
    launch = lab.create_network().launch(LaunchTemplate={"LaunchTemplateId": "lt-00000000000000000"})
    assert expect_error_code(lab.ec2.run_instances, **launch) == "InvalidLaunchTemplateId.NotFound"


def test_template_groups_conflict_with_interfaces(lab: AwsLab) -> None:
    net = lab.create_network()
    tags = [{"ResourceType": "launch-template", "Tags": [{"Key": "Name", "Value": "t"}]}]
    data = {"SecurityGroupIds": [net.group]}
    lab.ec2.create_launch_template(LaunchTemplateName="one", LaunchTemplateData=data, TagSpecifications=tags)
    (version,) = lab.ec2.describe_launch_template_versions(LaunchTemplateName="one")["LaunchTemplateVersions"]
    assert "TagSpecifications" not in version["LaunchTemplateData"], (
        "its own tags are not for what it launches"
    )

    launch = net.launch(SubnetId=None, SecurityGroupIds=None, PrivateIpAddress=None)
    launch |= {"NetworkInterfaces": [{"DeviceIndex": 0, "SubnetId": net.subnet}]}
    by_template = {"LaunchTemplate": {"LaunchTemplateName": "one"}}
    assert expect_error_code(lab.ec2.run_instances, **launch, **by_template) == "InvalidParameterCombination"


def test_description_matches_launch_parameters(lab: AwsLab) -> None:
    net = lab.create_network()
    disks = {
        "/dev/xvda": {"VolumeType": "io2", "Iops": 4000},
        "/dev/xvdb": {"VolumeType": "gp3", "Iops": 6000, "Throughput": 250},
    }
    mappings = [{"DeviceName": name, "Ebs": {"VolumeSize": 50, **disk}} for name, disk in disks.items()]
    instance = lab.launch(net, BlockDeviceMappings=mappings)
    lab.ec2.modify_instance_attribute(
        InstanceId=instance, InstanceInitiatedShutdownBehavior={"Value": "stop"}
    )

    row = lab.wait_for_state(instance, "running")
    assert [group["GroupId"] for group in row["SecurityGroups"]] == [net.group]
    assert "Association" not in row["NetworkInterfaces"][0], "it has no public address"
    volumes = {volume["Attachments"][0]["Device"]: volume for volume in lab.ec2.describe_volumes()["Volumes"]}
    assert all(disk.items() <= volumes[name].items() for name, disk in disks.items())


def test_create_tags_rejects_unknown_id_and_aws_prefix(lab: AwsLab) -> None:
    tag = lab.ec2.create_tags
    unknown_ids = ["i-0123456789abcdef0"]
    assert (
        expect_error_code(tag, Resources=unknown_ids, Tags=[{"Key": "a", "Value": ""}])
        == "InvalidInstanceID.NotFound"
    )
    assert (
        expect_error_code(tag, Resources=unknown_ids, Tags=[{"Key": "aws:a", "Value": ""}])
        == "InvalidParameterValue"
    )
