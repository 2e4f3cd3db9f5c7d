"""Route 53 and KMS rules, and IAM policy evaluation."""

from __future__ import annotations

from typing import Any

import pytest

from fakes.awslab import AwsLab, expect_error_code
from meshlab.emulate.aws.iam.policies import IamRequest, allows
from support.clock import until


def test_caller_reference_and_zone_name_must_be_unique(lab: AwsLab) -> None:
    route53 = lab.client("route53")
    zone = {"Name": "api.internal", "HostedZoneConfig": {"PrivateZone": True}}
    vpc = {"VPC": {"VPCRegion": "us-east-1", "VPCId": lab.create_network().vpc}}
    zone_id = route53.create_hosted_zone(CallerReference="one", **zone, **vpc)["HostedZone"]["Id"]
    assert (
        expect_error_code(route53.create_hosted_zone, CallerReference="two", **zone, **vpc)
        == "ConflictingDomainExists"
    )
    route53.delete_hosted_zone(Id=zone_id)
    assert (
        expect_error_code(route53.create_hosted_zone, CallerReference="one", **zone, **vpc)
        == "HostedZoneAlreadyExists"
    )
    unknown_vpc = {"VPCRegion": "us-east-1", "VPCId": "vpc-0123456789abcdef0"}
    assert (
        expect_error_code(route53.create_hosted_zone, CallerReference="three", VPC=unknown_vpc, **zone)
        == "InvalidVPCId"
    )


def test_deletion_needs_current_record_and_empty_zone(lab: AwsLab) -> None:
    route53 = lab.client("route53")
    zone = route53.create_hosted_zone(Name="api.internal", CallerReference="one")["HostedZone"]["Id"]

    def change(action: str, address: str) -> dict[str, Any]:
        record = {"Name": "api.internal", "Type": "A", "TTL": 60, "ResourceRecords": [{"Value": address}]}
        return {
            "HostedZoneId": zone,
            "ChangeBatch": {"Changes": [{"Action": action, "ResourceRecordSet": record}]},
        }

    for address in ("10.0.0.1", "10.0.0.2"):
        route53.change_resource_record_sets(**change("UPSERT", address))
    assert (
        expect_error_code(route53.change_resource_record_sets, **change("DELETE", "10.0.0.1"))
        == "InvalidChangeBatch"
    )
    assert expect_error_code(route53.delete_hosted_zone, Id=zone) == "HostedZoneNotEmpty"
    route53.change_resource_record_sets(**change("DELETE", "10.0.0.2"))
    route53.delete_hosted_zone(Id=zone)


def test_launch_with_unusable_key_fails_asynchronously(lab: AwsLab) -> None:
    kms = lab.client("kms")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.schedule_key_deletion(KeyId=key)
    assert expect_error_code(kms.enable_key, KeyId=key) == "KMSInvalidStateException"
    disk = [{"DeviceName": "/dev/xvda", "Ebs": {"VolumeSize": 10, "Encrypted": True, "KmsKeyId": key}}]
    params = lab.create_network().launch(BlockDeviceMappings=disk, DisableApiTermination=True)

    (instance,) = lab.ec2.run_instances(**params)["Instances"]

    until(lambda: lab.cloud.instances.state(instance["InstanceId"]) == "terminated", "the instance to end")
    (row,) = lab.ec2.describe_instances()["Reservations"][0]["Instances"]
    assert row["StateReason"]["Code"] == "Client.InvalidKMSKey.InvalidState"


def test_deny_and_missing_condition_key_block_access() -> None:
    allowed = {"Effect": "Allow", "Action": "ec2:*", "Resource": "arn:aws:ec2:*:*:vpc/*"}
    tagged = {"Condition": {"StringEquals": {"aws:ResourceTag/of": "us"}}}
    request = IamRequest("ec2:DeleteVpc", "arn:aws:ec2:us-east-1:1:vpc/vpc-1")
    assert allows([allowed], request)
    assert not allows([allowed, {**allowed, "Effect": "Deny"}], request)
    assert not allows([allowed | tagged], request)
    with pytest.raises(ValueError, match="not support NotAction"):
        allows([allowed | {"NotAction": "ec2:DeleteVpc"}], request)
