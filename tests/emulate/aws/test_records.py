"""The request log, CloudTrail, tags, quotas, images, zones and load balancers."""

from __future__ import annotations

import json
from collections.abc import Callable

from fakes.awslab import AwsLab, expect_error_code
from meshlab.emulate.aws.settings import AwsTimings


def test_cloudtrail_records_call_and_redacts_user_data(lab: AwsLab) -> None:
    net = lab.create_network()
    instance = lab.launch(net, UserData="cluster-key-canary", ClientToken="run-1")
    trail = lab.client("cloudtrail")
    by_name = [{"AttributeKey": "EventName", "AttributeValue": "RunInstances"}]
    event = trail.lookup_events(LookupAttributes=by_name)["Events"][0]
    record = json.loads(event["CloudTrailEvent"])
    entry = lab.cloud.log.find("RunInstances")[0]
    assert record["requestID"] == entry.request_id
    assert record["requestParameters"]["ClientToken"] == entry.token == "run-1"
    assert record["readOnly"] is False
    assert instance in [resource["ResourceName"] for resource in event["Resources"]]
    everything = json.dumps([event, record, [e.__dict__ for e in lab.cloud.log]], default=str)
    assert "cluster-key-canary" not in everything
    assert "Y2x1c3Rlci1rZXktY2FuYXJ5" not in everything, "nor in base64"


def test_cloudtrail_records_errors_and_paginates(lab: AwsLab) -> None:
    for _ in range(3):
        expect_error_code(lab.ec2.create_vpc, CidrBlock="10.96.0.0/16")
    trail = lab.client("cloudtrail")
    first = trail.lookup_events(MaxResults=2)
    rest = trail.lookup_events(MaxResults=50, NextToken=first["NextToken"])
    names = [e["EventName"] for e in first["Events"]]
    assert names == ["CreateVpc", "CreateVpc"]
    assert json.loads(first["Events"][0]["CloudTrailEvent"])["errorCode"] == "InvalidVpc.Range"
    assert "CreateVpc" in [e["EventName"] for e in rest["Events"]]


def test_cloudtrail_events_are_delayed(make_lab: Callable[..., AwsLab]) -> None:
    lab = make_lab(AwsTimings(0, 0, 0, 0, (0, 0), 0, 60))
    lab.ec2.create_vpc(CidrBlock="10.20.0.0/16")
    assert lab.client("cloudtrail").lookup_events()["Events"] == []


def test_response_request_id_matches_log(lab: AwsLab) -> None:
    response = lab.ec2.create_vpc(CidrBlock="10.20.0.0/16")
    assert response["ResponseMetadata"]["RequestId"] == lab.cloud.log.find("CreateVpc")[0].request_id
    key = lab.client("kms").create_key()
    assert key["ResponseMetadata"]["RequestId"] == lab.cloud.log.find("CreateKey")[0].request_id


def test_tagging_api_lists_deleted_resources(lab: AwsLab) -> None:
    ec2 = lab.ec2
    tagging = lab.client("resourcegroupstaggingapi")
    net = lab.create_network()
    ec2.create_tags(Resources=[net.vpc, net.subnet, net.group], Tags=[{"Key": "cluster", "Value": "ref"}])

    def list_resource_types() -> list[str]:
        rows = tagging.get_resources(TagFilters=[{"Key": "cluster", "Values": ["ref"]}])[
            "ResourceTagMappingList"
        ]
        return sorted(row["ResourceARN"].split(":")[5].split("/")[0] for row in rows)

    assert list_resource_types() == ["security-group", "subnet", "vpc"]
    ec2.delete_subnet(SubnetId=net.subnet)
    ec2.delete_tags(Resources=[net.group], Tags=[{"Key": "cluster"}])
    assert list_resource_types() == ["subnet", "vpc"]


def test_talos_amis_exist_for_both_architectures(lab: AwsLab) -> None:
    pages = lab.ec2.get_paginator("describe_images").paginate(Owners=["540036508848"])
    images = [image for page in pages for image in page["Images"]]
    published = {(image["Name"], image["Architecture"]) for image in images}
    for version in ("v1.12.11", "v1.13.0", "v1.13.9"):
        assert (f"talos-{version}-us-east-1-amd64", "x86_64") in published
        assert (f"talos-{version}-us-east-1-arm64", "arm64") in published
    assert len(published) == len(images)


def test_zone_ids_and_vcpu_quota_are_reported(lab: AwsLab) -> None:
    zones = lab.ec2.describe_availability_zones()["AvailabilityZones"]
    assert {"us-east-1a", "us-east-1b", "us-east-1c"} <= {zone["ZoneName"] for zone in zones}
    assert all(zone["ZoneId"].startswith("use1-az") for zone in zones)
    quotas = lab.client("service-quotas")
    assert quotas.get_service_quota(ServiceCode="ec2", QuotaCode="L-1216C47A")["Quota"]["Value"] == 64
    unknown = {"ServiceCode": "ec2", "QuotaCode": "L-00000000"}
    assert expect_error_code(quotas.get_service_quota, **unknown) == "NoSuchResourceException"
