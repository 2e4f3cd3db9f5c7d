"""No billed resource is created until the on-premises machines have passed inspection."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import dump
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import Mode
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from support.provision.started_runs import record_run_start

BILLED = {"aws.instance", "aws.address", "aws.disk-key", "aws.seal-key", "aws.endpoint"}
INSPECTION = {"direct": "talos/{}-waits", "omni": "omni/{}-inspected"}
pytestmark = pytest.mark.parametrize("mode", ["direct", "omni"])


@pytest.mark.parametrize("seal", ["shamir", "awskms"])
def test_every_billed_step_waits_for_every_inspection(
    seal: str, mode: Mode, cluster: Topology, target: Target
) -> None:
    vault = next(workload for workload in cluster.workloads if workload.role == "vault")
    cluster = cluster.with_component(replace(vault, seal=seal, image="openbao/openbao:2.6.1"))
    plan = plan_bringup(cluster, target, mode, compare_live=False)
    inspections = {INSPECTION[mode].format(m.name) for m in cluster.machines if not m.instance_type}
    billed = [step for step in plan if step.operation in BILLED or step.cost.monthly or step.cost.missing]
    assert len(inspections) >= 3 and len(billed) >= 7
    for step in billed:
        assert inspections <= set(step.needs), step.id
    if mode == "omni":
        early = [s.id for s in plan if s.system == "aws" and "omni/account" not in plan.ancestors(s.id)]
        assert early == ["aws/preflight"]
        assert inspections <= plan.ancestors("omni/cluster")


def test_only_new_machines_delay_instance_replacement(mode: Mode, cluster: Topology, target: Target) -> None:
    first = record_run_start(plan_bringup(cluster, target, mode, compare_live=False), target)
    with Lease(Workspace.ensure(target, cluster.name)) as journal:
        for step in first:
            if step.system in ("talos", "omni") and "worker-3" not in step.id:
                journal.add(first.run, step.id, RecordKind.ADOPTED, "")
    later = plan_bringup(cluster, target, mode, compare_live=False, fresh=True)
    assert [need for need in later["aws/master-1"].needs if "worker" in need] == [
        INSPECTION[mode].format("worker-3")
    ]
    assert plan_bringup(cluster, target, mode, compare_live=False).run == first.run != later.run


def test_legacy_run_resumes_unless_failed_or_changed(mode: Mode, cluster: Topology, target: Target) -> None:
    new = plan_bringup(cluster, target, mode, compare_live=False)
    workspace = Workspace.ensure(target, cluster.name)
    old = record_run_start(replace(new, steps=new.steps[:-1]), target)
    workspace.run(old.run).topology.write_text(dump(cluster))
    target.save(workspace.run(old.run).target)
    assert plan_bringup(cluster, target, compare_live=False).run == old.run
    edited = cluster.with_component(replace(cluster["worker-1"], address="10.40.0.99"))
    assert plan_bringup(edited, target, compare_live=False).run != old.run
    with Lease(workspace) as journal:
        journal.set_outcome(old.run, Outcome.FAILED)
    assert plan_bringup(cluster, target, compare_live=False).run == new.run
