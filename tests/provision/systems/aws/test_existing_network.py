"""A cluster in an existing VPC uses it without changing it, and `destroy` leaves it alone."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from fakes.awslab import BackgroundLoop
from meshlab.emulate.aws.existing_network import create_existing_networks
from meshlab.live.checks import CheckResult
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.preflight import run_aws_checks
from meshlab.provision.systems.aws.steps import build_plan_policy
from support.provision.aws_account import EmulatedAccount, instant
from support.provision.aws_designs import export_terraform_resources

__all__ = ["instant"]
Ec2 = Callable[..., dict[str, Any]]


@pytest.fixture
def example() -> Topology:
    # `EmulatedAccount` plans for a cluster of this name.
    return replace(load(data_file("examples/existing-vpc.yaml")), name="hybrid")


@pytest.fixture
def ec2(instant: EmulatedAccount, loop: BackgroundLoop) -> Ec2:
    """Calls EC2 as the owner of the network."""
    return lambda operation, **params: loop.run(instant.cloud.backend.call("ec2", operation, **params))


def with_machines(cluster: Topology, **fields: Any) -> Topology:
    for machine in cluster.machines:
        cluster = cluster.with_component(replace(machine, **fields))
    return cluster


def without_ids(cluster: Topology) -> Topology:
    for zone in cluster.zones:
        cluster = cluster.with_component(replace(zone, subnet_id=""))
    return cluster.with_component(replace(cluster.sites[0], vpc_id=""))


def describe_network(ec2: Ec2) -> list[Any]:
    listings = [
        ec2(f"Describe{kind}")[kind] for kind in ("Vpcs", "RouteTables", "InternetGateways", "Subnets")
    ]
    for subnet in listings[-1]:
        del subnet["AvailableIpAddressCount"]
    return listings


def check_network(account: EmulatedAccount, cluster: Topology) -> CheckResult:
    with account.acquire_runner() as (_, context):
        builder = PlanBuilder(cluster, account.target, list(account.plan(cluster)))
        return next(result for result in run_aws_checks(context, builder) if result.id == "aws.network")


@pytest.mark.parametrize("public", [False, True], ids=["private subnets", "public subnets"])
def test_bring_up_and_destroy_leave_the_network_unchanged(
    instant: EmulatedAccount, loop: BackgroundLoop, ec2: Ec2, example: Topology, public: bool
) -> None:
    cluster = with_machines(example, public_address=public, elastic_ip=public)
    loop.run(create_existing_networks(instant.cloud.backend, cluster))
    neighbour = ec2(
        "CreateNetworkInterface", SubnetId=cluster.zones[0].subnet_id, PrivateIpAddress="10.30.1.99"
    )
    before = describe_network(ec2)

    for serial, purpose in enumerate(("bring-up", "destroy")):
        instant.cloud.caller.policy = None
        plan = instant.plan(cluster, purpose, serial=serial)
        instant.cloud.caller.policy = build_plan_policy(plan, "us-east-1")
        assert instant.execute(plan) is Outcome.DONE, instant.last_run_message
        assert instant.compare_plan(plan).empty
        expected_subnets = {zone.subnet_id for zone in cluster.zones} if purpose == "bring-up" else set()
        assert {instance.subnet for instance in instant.find_resources("instance")} == expected_subnets
        assert describe_network(ec2) == before

    assert not instant.find_resources("security-group")
    interface_id = neighbour["NetworkInterface"]["NetworkInterfaceId"]
    assert ec2("DescribeNetworkInterfaces", NetworkInterfaceIds=[interface_id])["NetworkInterfaces"]


def test_doctor_finds_what_the_network_lacks(
    instant: EmulatedAccount, loop: BackgroundLoop, ec2: Ec2, example: Topology
) -> None:
    vpc, zone = example.sites[0].vpc_id, example.zones[0]
    assert vpc in check_network(instant, example).detail
    loop.run(create_existing_networks(instant.cloud.backend, example))
    assert check_network(instant, example).status == "pass"

    for unsuitable in (
        example.with_component(replace(zone, subnet_id="subnet-0123456789abcdef0")),
        example.with_component(replace(zone, subnet="10.30.1.0/25")),
        with_machines(example, public_address=True, elastic_ip=True),
    ):
        assert check_network(instant, unsuitable).status == "fail"

    ec2("CreateNetworkInterface", SubnetId=zone.subnet_id, PrivateIpAddress="10.30.1.11")
    ec2("ModifyVpcAttribute", VpcId=vpc, EnableDnsHostnames={"Value": False})
    result = check_network(instant, example)
    assert result.status == "fail" and "10.30.1.11" in result.detail and "enableDnsHostnames" in result.detail
    assert instant.execute(instant.plan(example)) is Outcome.FAILED
    assert not any(entry.committed for entry in instant.cloud.log)


def test_a_cluster_cannot_move_to_another_vpc(
    instant: EmulatedAccount, loop: BackgroundLoop, ec2: Ec2, example: Topology
) -> None:
    loop.run(create_existing_networks(instant.cloud.backend, example))
    assert instant.execute(instant.plan(example, only="aws/security-group")) is Outcome.DONE
    other = ec2("CreateVpc", CidrBlock="10.30.0.0/16")["Vpc"]["VpcId"]
    for moved in (example.with_component(replace(example.sites[0], vpc_id=other)), without_ids(example)):
        with pytest.raises(StepFailed, match="cannot move"):
            instant.compare_plan(instant.plan(moved))


def test_a_partly_named_network_is_refused(example: Topology, target: Target) -> None:
    public = with_machines(example, public_address=True)
    for component in (replace(example.sites[0], vpc_id=""), replace(example.zones[1], subnet_id="")):
        with pytest.raises(CannotPlan, match="subnet-id"):
            plan_bringup(public.with_component(component), target, compare_live=False)


def test_the_terraform_export_names_the_network_by_id(example: Topology, target: Target) -> None:
    cluster = with_machines(example, public_address=True, elastic_ip=True)
    resources = export_terraform_resources(cluster, target)
    assert not re.search(r"aws_(vpc|subnet|route|route_table\w*|internet_gateway)\b", json.dumps(resources))
    assert resources["aws_security_group"]["control-plane"]["vpc_id"] == example.sites[0].vpc_id
    assert [item["subnet_id"] for item in resources["aws_instance"].values()] == [
        zone.subnet_id for zone in example.zones
    ]
