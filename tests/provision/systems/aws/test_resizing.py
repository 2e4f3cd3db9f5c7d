"""Instances of a running cluster change type one at a time, and a plan shows what a change adds to the bill."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.model import Disk
from meshlab.provision import planner
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance import resize
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import build_step_rows
from meshlab.provision.protection.scope import find_guarded_steps
from meshlab.provision.run.stops import format_pause_warnings
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems.aws.instances import CLUSTER_RUNS_STEP_ID, InstanceType
from meshlab.provision.systems.aws.launch_template import TYPE_FIELD
from meshlab.provision.systems.talos.config_drift import diff_patch
from support.clock import until
from support.provision.aws_account import instant

__all__ = ["instant"]
MASTERS = ["master-1", "master-2", "master-3"]
OLD_TYPE, NEW_TYPE = "m6i.xlarge", "m6i.2xlarge"


def change_machines(cluster, names, **changes):
    for name in names:
        cluster = cluster.with_component(replace(cluster.machine(name), **changes))
    return cluster


def with_worker_on_aws(cluster):
    """Move the machine of the Ethereum replica to EC2."""
    worker = replace(cluster.machine("master-1"), name="worker-2", role="worker", address="10.20.1.21")
    return cluster.with_component(replace(worker, disks=(Disk("xvda", 4 * 2**40, "gp3", system=True),)))


@pytest.fixture
def plan_resize(target, monkeypatch):
    """A function that plans a running cluster whose instances all have `current` type."""

    def build(cluster, mode="direct", current=OLD_TYPE, edits=None, actions=None):
        def compare_with_cluster(plan, observed):
            found = {
                step.id: (FieldDiff(TYPE_FIELD, current, NEW_TYPE),)
                for step in plan
                if step.operation.startswith("aws.instance") and not step.settings.get("keeps_type")
            } | (edits or {})
            planned = {step.id: Action.CHANGE if step.id in found else Action.UNCHANGED for step in plan}
            planned |= {step.id: Action.CREATE for step in plan if step.operation == "kubernetes.drain"}
            return replace(plan, edits=found, actions=planned | (actions or {}))

        monkeypatch.setattr(planner, "_compare_and_check", compare_with_cluster)
        monkeypatch.setattr(planner, "can_reach_aws", lambda _: False)
        monkeypatch.setattr(planner, "read_completed_steps", lambda _: frozenset({CLUSTER_RUNS_STEP_ID}))
        monkeypatch.setattr(ObservedState, "drain_blockers", {})
        monkeypatch.setattr(resize, "get_architecture", lambda _, name: "arm64" if "g." in name else "amd64")
        monkeypatch.setattr(resize, "list_instance_store_sizes", lambda _, name: [10**12] * ("d." in name))
        instances = [machine.name for machine in cluster.machines if machine.instance_type]
        resized = change_machines(cluster, instances, instance_type=NEW_TYPE)
        return plan_bringup(resized, replace(target, omni_endpoint="https://127.0.0.1:1"), mode)

    return build


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_each_instance_recovers_before_the_next_stops(plan_resize, cluster, mode):
    cluster = with_worker_on_aws(cluster)
    plan = plan_resize(cluster, mode)

    order = [*MASTERS, "worker-2"]
    assert [step.settings["machine"] for step in plan if step.operation == InstanceType.name] == order
    for earlier, later in zip(MASTERS, order[1:], strict=True):
        waits = {f"talos/etcd-after-{earlier}", f"vault/voters-after-{earlier}", f"talos/ready-{earlier}"}
        assert waits <= plan.ancestors(f"kubernetes/drain-{later}") & plan.descendants(
            f"aws/resize-{earlier}"
        )
    assert [guarded.machines for guarded in find_guarded_steps(plan).values()] == [(name,) for name in order]
    assert plan.actions["vault/unseal-vault-0-after-master-1"] is Action.CHANGE
    assert "aws/resize-worker-2" in plan.ancestors("kubernetes/ethereum-statefulset")


def test_guard_admits_the_turns_unless_a_voter_is_down(plan_resize, cluster):
    plan = plan_resize(cluster)

    margins = [margin for verdict in Guard(cluster).verdicts(plan) for margin in verdict.margins]
    assert margins and {(margin.before, margin.meanwhile) for margin in margins} == {(1, 0)}
    refused = {refusal.step for refusal in Guard(cluster, lambda: ["master-3"]).refusals(plan)}
    assert "aws/resize-master-1" in refused


def test_a_pause_warns_only_of_the_machine_whose_turn_it_is(plan_resize, cluster):
    plan = plan_resize(cluster)

    warnings = " ".join(format_pause_warnings(plan, plan.ancestors("talos/ready-master-1")))

    assert [name for name in MASTERS if f"Vault on {name}" in warnings] == ["master-1"]


def test_turns_follow_those_of_a_config_change(plan_resize, cluster):
    patch = "cluster: {etcd: {advertisedSubnets: [10.20.0.0/16]}}"
    plan = plan_resize(cluster, edits={f"talos/{name}-config": diff_patch(patch, "") for name in MASTERS})

    assert "kubernetes/workloads-after-master-3" in plan.ancestors("aws/resize-master-1")
    wait = plan["kubernetes/workloads-after-master-1-resize"]
    assert wait.id in plan.descendants("aws/resize-master-1") & plan.ancestors("aws/resize-master-2")
    assert wait.settings["baseline"] in plan["kubernetes/drain-master-1-resize"].needs


def test_a_failed_turn_is_repaired_before_the_next(plan_resize, cluster):
    stopped = (FieldDiff("state", "stopped", "running"), FieldDiff(TYPE_FIELD, OLD_TYPE, NEW_TYPE))
    plan = plan_resize(cluster, edits={"aws/master-1": stopped}, actions={"vault/voters": Action.WAIT})

    assert [step.settings["machine"] for step in plan if step.operation == InstanceType.name] == MASTERS[1:]
    assert {"aws/master-1", "talos/etcd-voters", "vault/voters"} <= plan.ancestors("aws/resize-master-2")


@pytest.mark.parametrize(("current", "reason"), [("m6id.xlarge", "ethereum"), ("m6g.xlarge", "arm64")])
def test_a_change_that_loses_data_or_cannot_boot_is_refused(plan_resize, cluster, current, reason):
    with pytest.raises(CannotPlan, match=reason):
        plan_resize(with_worker_on_aws(cluster), current=current)


def test_changes_cost_their_difference_and_only_a_turn_stops_a_running_instance(instant, cluster):
    first = instant.plan(cluster)
    assert instant.execute(first) is Outcome.DONE
    with instant.acquire_runner() as (journal, _):
        journal.add(first.run, CLUSTER_RUNS_STEP_ID, RecordKind.RESULT)
    (disk,) = cluster.machine("master-1").disks

    grown = change_machines(cluster, MASTERS, disks=(replace(disk, size=200 * 2**30, iops=4000),))
    plan = instant.compare_plan(instant.plan(grown, serial=1), grown)
    assert plan.monthly_cost == pytest.approx(3 * (100 * 0.08 + (4000 - (disk.iops or 3000)) * 0.005))
    assert {verdict.ruling for verdict in Guard(grown).verdicts(plan)} == {"untouched"}

    resized = change_machines(cluster, MASTERS, instance_type=NEW_TYPE)
    plan = Plan.from_dict(instant.compare_plan(instant.plan(resized, serial=2), resized).to_dict())
    assert plan.monthly_cost == pytest.approx(3 * (0.384 - 0.192) * 730.5)
    assert sum(row["usd_per_month_change"] for row in build_step_rows(plan)) == pytest.approx(
        420.768, abs=0.02
    )
    assert instant.execute(plan) is Outcome.FAILED
    assert {(found.type, found.state) for found in instant.find_resources("instance")} == {
        (OLD_TYPE, "running")
    }

    turn = replace(plan["aws/master-1"], id="aws/resize-master-1", operation=InstanceType.name, needs=())
    assert instant.execute(replace(plan, steps=(turn,), actions={}, serial=3)) is Outcome.DONE
    expected = {(OLD_TYPE, "running"), (NEW_TYPE, "running")}
    until(
        lambda: {(found.type, found.state) for found in instant.find_resources("instance")} == expected,
        "the instance to start",
    )


def test_a_new_worker_can_have_another_type_of_the_same_architecture(instant, cluster):
    assert instant.execute(instant.plan(cluster)) is Outcome.DONE
    larger = with_worker_on_aws(cluster)
    with pytest.raises(StepFailed, match="architecture"):
        instant.compare_plan(instant.plan(change_machines(larger, ["worker-2"], instance_type="m7g.xlarge")))

    larger = change_machines(larger, ["worker-2"], instance_type=NEW_TYPE)
    plan = instant.compare_plan(instant.plan(larger, serial=1))

    assert plan.monthly_cost == pytest.approx(plan["aws/worker-2"].cost.monthly)
    assert instant.execute(plan) is Outcome.DONE
    types = {found.private_ip: found.type for found in instant.find_resources("instance")}
    assert types == {machine.address: machine.instance_type for machine in larger.machines if machine.zone}
