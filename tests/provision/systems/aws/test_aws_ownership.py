"""AWS resources with the cluster's names and tags are used only by the state that created or adopted them."""

from __future__ import annotations

import shutil
from dataclasses import replace

import pytest

from fakes.ownership_checks import assert_refused, naming_operations
from meshlab.live.aws import keys
from meshlab.live.aws.network import create_vpc
from meshlab.model import Topology
from meshlab.provision.bringup import destroy, plan_adoption
from meshlab.provision.ownership import NotOwned, find_unowned
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.systems.aws import addresses
from meshlab.provision.systems.aws.access.sealing import access_steps
from meshlab.provision.systems.aws.calls import AwsOperation, resource_tags
from support.provision.aws_account import Account, instant
from support.provision.aws_designs import grouped
from support.provision.aws_runs import run

__all__ = ["instant"]


@pytest.fixture
def design(cluster: Topology) -> Topology:
    """The reference cluster with every optional kind of AWS resource."""
    vault = replace(cluster.workload("vault-server"), seal="awskms", image="openbao/openbao:2.6.2")
    return grouped(cluster.with_component(vault))


def other_state(account: Account, name: str) -> Account:
    directory = account.target.directory.with_name(name)
    shutil.copytree(account.target.directory, directory, ignore=shutil.ignore_patterns("clusters"))
    return Account(account.cloud, replace(account.target, directory=directory))


def writes(account: Account) -> list[str]:
    return [
        entry.operation
        for entry in account.cloud.log
        if not entry.operation.startswith(("Describe", "Get", "List"))
    ]


def unowned(account: Account, design: Topology) -> list[str]:
    with account.at_work() as (_, context):
        report = find_unowned(account.plan(design), context)
    assert not report.unread
    return [resource.description for resource in report.distinct]


@pytest.mark.long
def test_a_second_state_touches_no_kind_of_resource_until_it_adopts(
    instant: Account, design: Topology
) -> None:
    assert instant.carry(instant.plan(design)) is Outcome.DONE, instant.said
    second = other_state(instant, "second")
    before = writes(instant)
    draft = Draft(design, second.target, [*second.plan(design), *second.plan(design, "destroy")])
    access_steps(draft)
    addresses.leaves_name_step(draft, design.control_plane[0], [])
    kinds = naming_operations("aws") - {"aws.vpc-dns"}
    steps = {(step.operation, step.intent): step for step in draft.steps if step.operation in kinds}
    assert {operation for operation, _ in steps} == kinds

    with second.at_work() as (_, context):
        for step in steps.values():
            assert_refused(step, context)
    with pytest.raises(NotOwned):
        destroy(design, second.target, aws_only=True)
    assert run(second, second.plan(design, "destroy"), design) is Outcome.FAILED

    restored = other_state(instant, "restored")
    instant.strongbox.fill(restored.strongbox)
    assert unowned(restored, design) == []
    instant.strongbox.empty()
    assert unowned(instant, design) == [], "the journal is enough after `restore --lost`"

    assert second.carry(plan_adoption(design, second.target)) is Outcome.DONE
    assert writes(instant) == before
    assert second.carry(destroy(design, second.target, aws_only=True)) is Outcome.DONE, second.said
    assert instant.ours("vpc") == []


@pytest.mark.long
def test_resources_without_an_owner_id_belong_to_the_journal_that_created_them(
    instant: Account, design: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as released:
        released.setattr(AwsOperation, "marks_resources", False)
        released.setattr(AwsOperation, "tags", lambda self, _: resource_tags("hybrid", self.settings["part"]))
        assert instant.carry(instant.plan(design)) is Outcome.DONE, instant.said
    instant.strongbox.empty()
    with instant.at_work() as (_, context):
        (zone,) = addresses.zones_of(context)
        route53 = context.connections.aws.client("route53")
        route53.update_hosted_zone_comment(Id=zone.id, Comment=addresses.mark(context))

    assert unowned(instant, design) == []
    assert len(unowned(other_state(instant, "second"), design)) == 22


@pytest.mark.parametrize("kind", ["key", "role", "profile"])
def test_an_untagged_resource_of_the_same_name_is_refused(
    instant: Account, design: Topology, kind: str
) -> None:
    step = "aws/vault-key" if kind == "key" else "aws/vault-role"
    with instant.at_work() as (journal, context):
        aws = context.connections.aws
        tags = {"team": "payments"}
        id = "hybrid-vault"
        if kind == "key":
            id = keys.create_key(aws, "theirs", tags).id
            keys.create_alias(aws, "alias/hybrid-vault", id)
        else:
            (keys.create_role if kind == "role" else keys.create_instance_profile)(aws, id, tags)
        journal.add("released", step, Kind.ADOPTED, data={"id": id})
        assert_refused(instant.plan(design)[step], context)
    with pytest.raises(NotOwned):
        destroy(design, instant.target, aws_only=True)


def test_an_untagged_launch_template_of_the_same_name_is_left_alone(
    instant: Account, cluster: Topology
) -> None:
    """EC2 resources are found by tag, so AWS itself rejects the duplicate name."""
    instant.target = replace(instant.target, patience=replace(instant.target.patience, retries=0.0))
    with instant.looking() as aws:
        ec2 = aws.client("ec2")
        plan = instant.plan(cluster, only="aws/launch-template")
        name = f"hybrid-{plan['aws/launch-template'].settings['part']}"
        ec2.create_launch_template(LaunchTemplateName=name, LaunchTemplateData={"InstanceType": "t3.micro"})
        before = ec2.describe_launch_templates()["LaunchTemplates"]
        assert instant.carry(plan) is Outcome.FAILED and "AlreadyExists" in instant.said
        assert instant.carry(instant.plan(cluster, "destroy", serial=1)) is Outcome.DONE
        assert ec2.describe_launch_templates()["LaunchTemplates"] == before


def test_an_adoption_covers_only_the_resources_that_were_approved(
    instant: Account, cluster: Topology
) -> None:
    with pytest.raises(CannotPlan, match="nothing to adopt"):
        plan_adoption(cluster, instant.target)
    with instant.looking() as aws:
        create_vpc(aws, "10.20.0.0/16", resource_tags("hybrid", "vpc"))
        plan = plan_adoption(cluster, instant.target)
        later = create_vpc(aws, "10.20.0.0/16", resource_tags("hybrid", "vpc"))
    assert instant.carry(plan) is Outcome.DONE
    assert unowned(instant, cluster) == [f"AWS vpc {later.id}"]


def test_untagged_security_and_scaling_groups_of_the_same_name_are_left_alone(
    instant: Account, design: Topology
) -> None:
    plan = instant.plan(design)
    [name, *_] = [
        f"hybrid-{step.settings['part']}" for step in plan if step.operation == "aws.security-group"
    ]
    [step, *_] = [step for step in plan if step.operation == "aws.scaling-group"]
    instant.target = replace(instant.target, patience=replace(instant.target.patience, retries=0.0))
    with instant.looking() as aws:
        ec2 = aws.client("ec2")
        scaling = aws.client("autoscaling")
        vpc = create_vpc(aws, "10.50.0.0/16", {"team": "payments"}).id
        subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.50.1.0/24")["Subnet"]["SubnetId"]
        group = ec2.create_security_group(GroupName=name, Description="theirs", VpcId=vpc)["GroupId"]
        image = ec2.describe_images()["Images"][0]["ImageId"]
        data = {"InstanceType": "t3.micro", "ImageId": image}
        ec2.create_launch_template(LaunchTemplateName="theirs", LaunchTemplateData=data)
        scaling.create_auto_scaling_group(
            AutoScalingGroupName=step.settings["name"],
            LaunchTemplate={"LaunchTemplateName": "theirs"},
            MinSize=0,
            MaxSize=0,
            VPCZoneIdentifier=subnet,
        )

        def describe_groups():
            security = ec2.describe_security_groups(GroupIds=[group])["SecurityGroups"]
            return security, scaling.describe_auto_scaling_groups()["AutoScalingGroups"]

        before = describe_groups()
        assert instant.carry(plan) is Outcome.FAILED and "AlreadyExists" in instant.said
        assert [entry["GroupName"] for entry in ec2.describe_security_groups()["SecurityGroups"]].count(
            name
        ) == 2
        assert instant.carry(instant.plan(design, "destroy", serial=1)) is Outcome.DONE, instant.said
        assert describe_groups() == before
