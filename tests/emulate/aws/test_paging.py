"""Pagination in the AWS emulator."""

from __future__ import annotations

import botocore.exceptions
import pytest

from fakes.awslab import AwsLab


def test_pages_cover_all_results(lab: AwsLab) -> None:
    ec2 = lab.client("ec2")
    subnet_ids = {
        subnet["SubnetId"]
        for page in ec2.get_paginator("describe_subnets").paginate()
        for subnet in page["Subnets"]
    }
    assert len(subnet_ids) > 5
    first = ec2.describe_subnets(MaxResults=5)
    assert len(first["Subnets"]) == 5 and first["NextToken"]
    second = ec2.describe_subnets(MaxResults=5, NextToken=first["NextToken"])
    assert {s["SubnetId"] for s in first["Subnets"]}.isdisjoint(s["SubnetId"] for s in second["Subnets"])
    assert len(ec2.describe_subnets(SubnetIds=sorted(subnet_ids))["Subnets"]) == len(subnet_ids)


def test_deletion_between_pages_skips_no_result(lab: AwsLab) -> None:
    net = lab.create_network()
    for number in range(6):
        lab.ec2.create_security_group(GroupName=f"g{number}", Description="x", VpcId=net.vpc)
    filters = [{"Name": "vpc-id", "Values": [net.vpc]}]
    first = lab.ec2.describe_security_groups(Filters=filters)
    deleted_id = next(g["GroupId"] for g in first["SecurityGroups"] if g["GroupName"] != "default")
    lab.ec2.delete_security_group(GroupId=deleted_id)
    second = lab.ec2.describe_security_groups(Filters=filters, NextToken=first["NextToken"])
    assert len(first["SecurityGroups"] + second["SecurityGroups"]) == 8


@pytest.mark.parametrize("params", [{"NextToken": "x"}, {"NextToken": "meshlab-page-x"}])
def test_invalid_token_is_rejected(lab: AwsLab, params: dict[str, object]) -> None:
    with pytest.raises(botocore.exceptions.ClientError, match="Invalid"):
        lab.client("ec2").describe_subnets(**params)


def test_instances_are_paginated(lab: AwsLab) -> None:
    net = lab.create_network()
    ids = {lab.launch(net, PrivateIpAddress=f"10.20.1.{host}") for host in range(11, 18)}
    for params in ({}, {"MaxResults": 5}):
        pages = list(lab.ec2.get_paginator("describe_instances").paginate(**params))
        listed_ids = [
            row["InstanceId"] for page in pages for r in page["Reservations"] for row in r["Instances"]
        ]
        assert len(pages) == 2 and sorted(listed_ids) == sorted(ids)


def test_results_beyond_moto_page_limit_are_listed(lab: AwsLab) -> None:
    """moto truncates or paginates results after 15 launch templates or 100 tags."""
    tags = [{"Key": f"part-{number}", "Value": "x"} for number in range(8)]
    template_ids = {
        lab.ec2.create_launch_template(
            LaunchTemplateName=f"t{number}",
            LaunchTemplateData={"InstanceType": "m6i.large"},
            TagSpecifications=[{"ResourceType": "launch-template", "Tags": tags}],
        )["LaunchTemplate"]["LaunchTemplateId"]
        for number in range(17)
    }
    pages = lab.ec2.get_paginator("describe_launch_templates").paginate()
    assert {row["LaunchTemplateId"] for page in pages for row in page["LaunchTemplates"]} == template_ids
    kms = lab.client("kms")
    keys = {
        kms.create_key(Tags=[{"TagKey": tag["Key"], "TagValue": "x"} for tag in tags])["KeyMetadata"]["KeyId"]
        for _ in range(17)
    }
    listing = lab.client("resourcegroupstaggingapi").get_paginator("get_resources").paginate()
    arns = [row["ResourceARN"] for page in listing for row in page["ResourceTagMappingList"]]
    assert sorted(arn.partition("/")[2] for arn in arns) == sorted(template_ids | keys)
