"""Client tokens. Source: EC2 API reference, "Ensuring idempotency"."""

from __future__ import annotations

from fakes.awslab import AwsLab, expect_error_code


def test_repeated_launch_returns_same_instance(lab: AwsLab) -> None:
    net = lab.create_network()
    assert lab.launch(net, ClientToken="run-1") == lab.launch(net, ClientToken="run-1")
    assert len(lab.cloud.log.find_committed("RunInstances")) == 1


def test_token_reuse_with_other_parameters_is_rejected(lab: AwsLab) -> None:
    net = lab.create_network()
    lab.launch(net, ClientToken="run-1")
    assert (
        expect_error_code(lab.ec2.run_instances, **net.launch(ClientToken="run-1", UserData="x"))
        == "IdempotentParameterMismatch"
    )
    assert len(lab.cloud.instances.all()) == 1


def test_token_stays_bound_after_termination(lab: AwsLab) -> None:
    net = lab.create_network()
    lab.terminate(lab.launch(net, ClientToken="run-1"))
    retry = net.launch(ClientToken="run-1")
    assert expect_error_code(lab.ec2.run_instances, **retry) == "IdempotentInstanceTerminated"
    assert lab.launch(net, ClientToken="run-1.2") in lab.cloud.instances


def test_launch_token_is_scoped_to_zone(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    other = ec2.create_subnet(VpcId=net.vpc, CidrBlock="10.20.2.0/24", AvailabilityZone="us-east-1b")
    first = lab.launch(net, ClientToken="run-1")
    second = lab.launch(
        net, ClientToken="run-1", SubnetId=other["Subnet"]["SubnetId"], PrivateIpAddress="10.20.2.11"
    )
    assert first != second


def test_failed_launch_does_not_bind_token(lab: AwsLab) -> None:
    net = lab.create_network()
    lab.cloud.faults.exhaust_capacity("us-east-1a")
    launch = net.launch(ClientToken="run-1")
    assert expect_error_code(lab.ec2.run_instances, **launch) == "InsufficientInstanceCapacity"
    lab.cloud.faults.restore_capacity("us-east-1a")
    assert lab.launch(net, ClientToken="run-1", InstanceType="m6i.xlarge")


def test_route_tables_and_templates_honour_tokens(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    tables = {
        ec2.create_route_table(VpcId=net.vpc, ClientToken="t")["RouteTable"]["RouteTableId"] for _ in range(2)
    }
    template = {
        "LaunchTemplateName": "cp",
        "LaunchTemplateData": {"InstanceType": "m6i.large"},
        "ClientToken": "t",
    }
    template_ids = {
        ec2.create_launch_template(**template)["LaunchTemplate"]["LaunchTemplateId"] for _ in range(2)
    }
    assert len(tables) == len(template_ids) == 1
    assert (
        expect_error_code(ec2.create_route_table, VpcId=net.vpc, ClientToken="t", DryRun=True)
        == "DryRunOperation"
    )


def test_token_over_64_characters_is_rejected(lab: AwsLab) -> None:
    net = lab.create_network()
    lab.launch(net, ClientToken="t" * 64)
    assert (
        expect_error_code(lab.ec2.run_instances, **net.launch(ClientToken="t" * 65))
        == "InvalidParameterValue"
    )


def test_instances_can_be_filtered_by_token(lab: AwsLab) -> None:
    net = lab.create_network()
    instance = lab.launch(net, ClientToken="run-1")
    lab.launch(net, ClientToken="run-2", PrivateIpAddress="10.20.1.12")
    reservations = lab.ec2.describe_instances(Filters=[{"Name": "client-token", "Values": ["run-1"]}])[
        "Reservations"
    ]
    assert [row["InstanceId"] for r in reservations for row in r["Instances"]] == [instance]
