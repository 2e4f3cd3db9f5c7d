"""Opt-in Auto Scaling groups never launch or terminate an instance, whatever happens around them."""

from __future__ import annotations

from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from meshlab.live.aws import compute, scaling
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import dump, parse
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import Result, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems.aws import verification
from meshlab.provision.systems.aws.scaling import AutoScalingGroup
from meshlab.provision.systems.aws.steps import add_instance_removal_steps
from meshlab.review.quorum import check_etcd_in_scaling_group
from support.clock import until
from support.provision.aws_account import EmulatedAccount, instant
from support.provision.aws_crash_runs import execute_with_hook, make_crash_hook
from support.provision.aws_designs import export_terraform_resources, with_scaling_groups
from support.provision.aws_scaling_groups import apply_changes, get_group_members, get_instances_by_group

__all__ = ["instant"]
GROUP = "hybrid/master-1"
STEP = "aws/group/master-1"


def terminate(account: EmulatedAccount, instance: str) -> None:
    with account.open_session() as aws:
        compute.set_termination_protection(aws, instance, False)
        compute.terminate(aws, instance)
    until(lambda: account.cloud.instances.state(instance) == "terminated", "the instance to terminate")


def passes_verification(account: EmulatedAccount, cluster: Topology) -> bool:
    zones = {machine.name: machine.zone for machine in cluster.control_plane}
    subject = SimpleNamespace(
        expectations={"aws": list(zones)}, get_locations=lambda _: sorted(zones.values())
    )
    with account.acquire_runner() as (_, context):
        return all(claim.holds for claim in verification.check_instances(context, subject))


def test_groups_are_opt_in(cluster: Topology, target: Target) -> None:
    assert "provision" not in dump(cluster)
    for make in (plan_bringup, destroy):
        for spec, wanted in ((cluster, 0), (parse(dump(with_scaling_groups(cluster))), 3)):
            assert (
                sum(
                    candidate.operation == "aws.scaling-group"
                    for candidate in make(spec, target, compare_live=False)
                )
                == wanted
            )


@pytest.mark.parametrize(("technology", "named"), [("pool", "technology"), ("autoscaling-group", "worker-1")])
def test_only_ec2_scaling_groups_can_be_provisioned(
    cluster: Topology, target: Target, technology: str, named: str
) -> None:
    wrong = cluster.with_component(replace(cluster["workers"], technology=technology, provision=True))
    with pytest.raises(CannotPlan, match=named):
        plan_bringup(wrong, target, compare_live=False)


def test_a_retired_machine_loses_its_group_before_its_instance(cluster: Topology, target: Target) -> None:
    draft = PlanBuilder(with_scaling_groups(cluster), target)
    add_instance_removal_steps(draft, cluster.machine("master-1"))
    assert [(step.id, step.needs) for step in draft.steps[:2]] == [
        (f"remove/{STEP}", ()),
        ("remove/aws/master-1", (f"remove/{STEP}",)),
    ]


def test_the_review_warns_that_suspended_groups_repair_nothing(cluster: Topology) -> None:
    assert [finding.severity for finding in check_etcd_in_scaling_group(with_scaling_groups(cluster))] == [
        "warning"
    ]


def test_exported_groups_are_empty_and_suspended(cluster: Topology, target: Target) -> None:
    resources = export_terraform_resources(with_scaling_groups(cluster), target)
    assert resources["aws_autoscaling_group"].keys() == resources["aws_instance"].keys()
    for group in resources["aws_autoscaling_group"].values():
        assert (group["min_size"], group["max_size"], "desired_capacity" in group) == (0, 1, False)
        assert {"Launch", "Terminate", "ReplaceUnhealthy", "AZRebalance"} <= set(group["suspended_processes"])


def test_voters_are_attached_one_at_a_time(cluster: Topology, target: Target) -> None:
    plan = plan_bringup(with_scaling_groups(cluster), target, compare_live=False)
    assert {STEP, "aws/group/master-2"} <= set(plan.ancestors("aws/group/master-3"))


def test_pending_voter_survives_faults_and_removal(instant: EmulatedAccount, cluster: Topology) -> None:
    plan = instant.plan(with_scaling_groups(cluster), only="aws/master-1")
    assert instant.execute(plan) is Outcome.DONE
    (voter,) = get_instances_by_group(instant)[GROUP]
    fake_cloud = instant.cloud._context
    now = [0.0]
    slow = replace(fake_cloud.settings.timings, pending_s=1, shutting_down_s=1)
    fake_cloud.settings, fake_cloud.clock = replace(fake_cloud.settings, timings=slow), lambda: now[-1]
    operation = AutoScalingGroup.from_step(instant.plan(with_scaling_groups(cluster))[STEP])
    with instant.acquire_runner() as (journal, context):
        context, aws = context.with_changes(results=journal.read_results(plan.run)), context.connections.aws
        instant.cloud.faults.lose_reply("AttachInstances")
        with pytest.raises(StepFailed):
            operation.perform(context)
        (group,) = operation.find_all(context)
        assert (group.members, group.active_processes) == ({voter: "Pending"}, [])

        operation.find = lambda _: replace(group, members={}, desired_capacity=0)
        with pytest.raises(StepFailed):
            operation.perform(context)
        assert operation.find_all(context) == [group]

        rejected = []

        def on_progress(_: str) -> None:
            """Detaching is rejected while the member is Pending and while the group is being deleted."""
            with pytest.raises(AwsError) as caught:
                scaling.detach(aws, group, [voter])
            rejected.append(caught.value.kind)
            now.append(now[-1] + 1)

        operation.undo(context.with_changes(report_progress=on_progress))
    assert rejected == [ErrorKind.NOT_READY] * 2
    assert (get_group_members(instant), instant.cloud.instances.state(voter)) == ({}, "running")


@pytest.mark.long
def test_group_lifecycle_keeps_instances(instant: EmulatedAccount, cluster: Topology) -> None:
    assert instant.execute(instant.plan(cluster)) is Outcome.DONE
    before = get_instances_by_group(instant)
    steps = {f"aws/group/master-{n}" for n in (1, 2, 3)}
    assert apply_changes(instant, with_scaling_groups(cluster), 1) == {"aws/launch-template", *steps}
    assert get_group_members(instant) == before and passes_verification(instant, cluster)

    with instant.open_session() as aws:
        compute.stop(aws, before["hybrid/master-2"][0])
        aws.call("autoscaling", "resume_processes", AutoScalingGroupName="hybrid/master-3")
    for machine in cluster.control_plane:  # a new type stops master-3 while its group is resumed
        cluster = cluster.with_component(replace(machine, instance_type="m6i.2xlarge"))
    assert not passes_verification(instant, cluster)
    terminate(instant, before[GROUP][0])
    assert apply_changes(instant, with_scaling_groups(cluster), 2) & steps == {STEP, "aws/group/master-3"}
    after = get_instances_by_group(instant)
    assert get_group_members(instant) == after and [
        name for name in before if before[name] != after[name]
    ] == [GROUP]

    assert apply_changes(instant, cluster, 3) == {f"remove/{step}" for step in steps}
    assert (
        get_group_members(instant),
        get_instances_by_group(instant),
        len(instant.cloud.instances.all()),
    ) == ({}, after, 4)
    assert not any(step.intent == "remove" for step in instant.plan(cluster))


@pytest.mark.long
@pytest.mark.nightly
def test_destroy_reports_instance_from_resumed_group(instant: EmulatedAccount, cluster: Topology) -> None:
    assert instant.execute(instant.plan(with_scaling_groups(cluster))) is Outcome.DONE
    (voter,) = get_instances_by_group(instant)[GROUP]
    with instant.open_session() as aws:
        aws.call("autoscaling", "resume_processes", AutoScalingGroupName=GROUP)
        compute.stop(aws, voter)
    until(lambda: instant.cloud.instances.state(voter) == "terminated", "the group to terminate the voter")
    stray = instant.cloud.instances.all()[3].id

    plan = instant.plan(cluster, "destroy", serial=1)  # the spec no longer has the option
    assert instant.execute(plan) is Outcome.NEEDS_YOU and stray in instant.last_run_message
    terminate(instant, stray)
    assert instant.execute(plan) is Outcome.DONE, instant.last_run_message
    assert get_group_members(instant) == get_instances_by_group(instant) == {}


@pytest.mark.long
@pytest.mark.nightly
def test_group_step_survives_crash_at_any_request(instant: EmulatedAccount, cluster: Topology) -> None:
    base = instant.plan(with_scaling_groups(cluster), only=STEP)
    serials = count(1)
    assert instant.execute(replace(base, steps=base.steps[:-1])) is Outcome.DONE
    with instant.acquire_runner() as (journal, _):
        results = dict(journal.read_results(journal.runs()[0].run))
    removal = replace(base, steps=(instant.plan(with_scaling_groups(cluster), "destroy")[f"remove/{STEP}"],))

    def crash_and_resume(plan: Plan, step: str, call_count: int) -> bool:
        """Run one step, kill its runner and resume. Return whether it finished before the kill."""
        plan = replace(
            plan,
            steps=tuple(candidate for candidate in plan if candidate.id in (step, *results)),
            serial=next(serials),
        )
        with instant.acquire_runner() as (journal, _):
            for other in (candidate.id for candidate in plan if candidate.id != step):
                journal.add(plan.run, other, RecordKind.ADOPTED, data=results[other].to_stored())
        first = execute_with_hook(instant, plan, make_crash_hook(call_count))
        assert instant.execute(plan) is Outcome.DONE, instant.last_run_message
        return first is not None

    for call_count in count():
        created = crash_and_resume(base, STEP, call_count)
        assert get_group_members(instant) == {GROUP: get_instances_by_group(instant)[GROUP]}
        terminate(instant, get_instances_by_group(instant)[GROUP][0])
        crash_and_resume(base, "aws/master-1", 1000)
        alive = get_instances_by_group(instant)
        results["aws/master-1"] = Result(resource_id=alive[GROUP][0])
        replaced = crash_and_resume(base, STEP, call_count)
        assert get_group_members(instant) == {GROUP: alive[GROUP]}
        removed = crash_and_resume(removal, f"remove/{STEP}", call_count)
        assert (get_group_members(instant), get_instances_by_group(instant)) == ({}, alive)
        assert len(instant.cloud.instances.all()) == 4 + call_count
        if created and replaced and removed:
            break
    assert call_count > 10
