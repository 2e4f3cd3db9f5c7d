"""Route 53 and KMS rules, and IAM policy evaluation."""

from __future__ import annotations

from typing import Any

import pytest

from fakes.awslab import Lab, refused
from meshlab.emulate.aws.iam.policies import Request, allows
from support.clock import until


def test_a_reference_serves_once_and_a_network_has_one_zone_of_a_name(lab: Lab) -> None:
    route53 = lab.client("route53")
    zone = {"Name": "api.internal", "HostedZoneConfig": {"PrivateZone": True}}
    vpc = {"VPC": {"VPCRegion": "us-east-1", "VPCId": lab.net().vpc}}
    zone_id = route53.create_hosted_zone(CallerReference="one", **zone, **vpc)["HostedZone"]["Id"]
    assert (
        refused(route53.create_hosted_zone, CallerReference="two", **zone, **vpc) == "ConflictingDomainExists"
    )
    route53.delete_hosted_zone(Id=zone_id)
    assert (
        refused(route53.create_hosted_zone, CallerReference="one", **zone, **vpc) == "HostedZoneAlreadyExists"
    )
    unknown_vpc = {"VPCRegion": "us-east-1", "VPCId": "vpc-0123456789abcdef0"}
    assert (
        refused(route53.create_hosted_zone, CallerReference="three", VPC=unknown_vpc, **zone)
        == "InvalidVPCId"
    )


def test_a_record_is_deleted_by_what_it_is_now_and_its_zone_after_it(lab: Lab) -> None:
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
        refused(route53.change_resource_record_sets, **change("DELETE", "10.0.0.1")) == "InvalidChangeBatch"
    )
    assert refused(route53.delete_hosted_zone, Id=zone) == "HostedZoneNotEmpty"
    route53.change_resource_record_sets(**change("DELETE", "10.0.0.2"))
    route53.delete_hosted_zone(Id=zone)


def test_a_launch_under_a_key_that_does_not_serve_is_taken_and_fails(lab: Lab) -> None:
    kms = lab.client("kms")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.schedule_key_deletion(KeyId=key)
    assert refused(kms.enable_key, KeyId=key) == "KMSInvalidStateException"
    disk = [{"DeviceName": "/dev/xvda", "Ebs": {"VolumeSize": 10, "Encrypted": True, "KmsKeyId": key}}]
    params = lab.net().launch(BlockDeviceMappings=disk, DisableApiTermination=True)

    (instance,) = lab.ec2.run_instances(**params)["Instances"]

    until(lambda: lab.cloud.instances.state(instance["InstanceId"]) == "terminated", "the instance to end")
    (row,) = lab.ec2.describe_instances()["Reservations"][0]["Instances"]
    assert row["StateReason"]["Code"] == "Client.InvalidKMSKey.InvalidState"


def test_a_denial_wins_and_a_key_that_is_not_given_meets_no_condition() -> None:
    allowed = {"Effect": "Allow", "Action": "ec2:*", "Resource": "arn:aws:ec2:*:*:vpc/*"}
    tagged = {"Condition": {"StringEquals": {"aws:ResourceTag/of": "us"}}}
    request = Request("ec2:DeleteVpc", "arn:aws:ec2:us-east-1:1:vpc/vpc-1")
    assert allows([allowed], request)
    assert not allows([allowed, {**allowed, "Effect": "Deny"}], request)
    assert not allows([allowed | tagged], request)
    with pytest.raises(ValueError, match="not support NotAction"):
        allows([allowed | {"NotAction": "ec2:DeleteVpc"}], request)
