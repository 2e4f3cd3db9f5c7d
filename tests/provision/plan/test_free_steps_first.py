"""No billed resource is created until the on-premises machines have passed inspection."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import dump
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.draft import Mode
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace
from support.provision.started_runs import begin

BILLED = {"aws.instance", "aws.address", "aws.disk-key", "aws.seal-key", "aws.endpoint"}
INSPECTION = {"direct": "talos/{}-waits", "omni": "omni/{}-inspected"}
pytestmark = pytest.mark.parametrize("mode", ["direct", "omni"])


@pytest.mark.parametrize("seal", ["shamir", "awskms"])
def test_every_billed_step_waits_for_every_inspection(
    seal: str, mode: Mode, cluster: Topology, target: Target
) -> None:
    vault = next(workload for workload in cluster.workloads if workload.role == "vault")
    cluster = cluster.with_component(replace(vault, seal=seal, image="openbao/openbao:2.6.1"))
    plan = plan_bringup(cluster, target, mode, looked=False)
    inspections = {INSPECTION[mode].format(m.name) for m in cluster.machines if not m.instance_type}
    billed = [step for step in plan if step.operation in BILLED or step.cost.monthly or step.cost.missing]
    assert len(inspections) >= 3 and len(billed) >= 7
    for step in billed:
        assert inspections <= set(step.needs), step.id
    if mode == "omni":
        early = [s.id for s in plan if s.system == "aws" and "omni/account" not in plan.ancestors(s.id)]
        assert early == ["aws/preflight"]
        assert inspections <= plan.ancestors("omni/cluster")


def test_only_new_machines_hold_back_the_replacement_of_an_instance(
    mode: Mode, cluster: Topology, target: Target
) -> None:
    first = begin(plan_bringup(cluster, target, mode, looked=False), target)
    with Lease(Workspace.of(target, cluster.name)) as journal:
        for step in first:
            if step.system in ("talos", "omni") and "worker-3" not in step.id:
                journal.add(first.run, step.id, Kind.ADOPTED, "")
    later = plan_bringup(cluster, target, mode, looked=False, fresh=True)
    assert [need for need in later["aws/master-1"].needs if "worker" in need] == [
        INSPECTION[mode].format("worker-3")
    ]
    assert plan_bringup(cluster, target, mode, looked=False).run == first.run != later.run


def test_a_run_of_an_earlier_release_resumes_unless_it_failed_or_the_request_changed(
    mode: Mode, cluster: Topology, target: Target
) -> None:
    new = plan_bringup(cluster, target, mode, looked=False)
    workspace = Workspace.of(target, cluster.name)
    old = begin(replace(new, steps=new.steps[:-1]), target)
    workspace.run(old.run).topology.write_text(dump(cluster))
    target.save(workspace.run(old.run).target)
    assert plan_bringup(cluster, target, looked=False).run == old.run
    assert plan_bringup(cluster, target, looked=False, revoke_root=True).run != old.run
    edited = cluster.with_component(replace(cluster["worker-1"], address="10.40.0.99"))
    assert plan_bringup(edited, target, looked=False).run != old.run
    with Lease(workspace) as journal:
        journal.set_outcome(old.run, Outcome.FAILED)
    assert plan_bringup(cluster, target, looked=False).run == new.run
