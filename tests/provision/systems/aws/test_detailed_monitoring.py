"""A machine's `detailed-monitoring` reaches the plan, the bill, the export and the live comparison."""

from __future__ import annotations

from dataclasses import replace

import pytest

import meshlab
from meshlab.capacity.cost import monthly_cost
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.steps import build_plan_policy
from support.provision.aws_account import EmulatedAccount, build_aws_steps, instant
from support.provision.aws_designs import export_terraform_resources

__all__ = ["instant"]
USD_PER_MONTH = 2.10


def monitor(cluster: Topology, name: str) -> Topology:
    return cluster.with_component(replace(cluster.machine(name), detailed_monitoring=True))


def list_monitored(account: EmulatedAccount) -> list[str]:
    instances = account.find_resources("instance")
    return [
        each.tags["meshlab:machine"]
        for each in instances
        if each.description["Monitoring"]["State"] == "enabled"
    ]


def test_it_is_billed_and_exported(cluster: Topology, target: Target) -> None:
    monitored = meshlab.load("reference").update("master-2", detailed_monitoring=True).topology
    before, after = (build_aws_steps(each, target, "bring-up") for each in (cluster, monitored))

    [(old, new)] = [pair for pair in zip(before, after, strict=True) if pair[0] != pair[1]]
    assert (new.id, new.cost.monthly - old.cost.monthly) == ("aws/master-2", pytest.approx(USD_PER_MONTH))
    assert "detailed_monitoring" not in old.settings
    added = monthly_cost(monitored)[-1].monthly.mid - monthly_cost(cluster)[-1].monthly.mid
    assert added == pytest.approx(USD_PER_MONTH)
    instances = export_terraform_resources(monitored, target)["aws_instance"]
    assert [name for name, instance in instances.items() if instance["monitoring"]] == ["master-2"]


def test_it_is_set_at_launch_and_changed_without_a_restart(
    instant: EmulatedAccount, cluster: Topology
) -> None:
    assert instant.execute(instant.plan(monitor(cluster, "master-1"))) is Outcome.DONE
    assert list_monitored(instant) == ["master-1"]

    moved = monitor(cluster, "master-2")
    plan = instant.compare_plan(instant.plan(moved, serial=1), moved)
    costs = {step: [edit.cost.monthly for edit in edits] for step, edits in plan.edits.items()}
    assert costs == {
        "aws/master-1": [pytest.approx(-USD_PER_MONTH)],
        "aws/master-2": [pytest.approx(USD_PER_MONTH)],
    }
    assert {verdict.ruling for verdict in Guard(moved).verdicts(plan)} == {"untouched"}

    instant.cloud.caller.policy = build_plan_policy(plan, "us-east-1")
    assert instant.execute(plan) is Outcome.DONE
    assert list_monitored(instant) == ["master-2"]
    assert instant.compare_plan(instant.plan(moved, serial=2)).empty
