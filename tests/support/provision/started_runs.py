"""Record a plan as started without running any of its steps."""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.workspace import Workspace


def record_run_start(plan: Plan, target: Target) -> Plan:
    workspace = Workspace.ensure(target, plan.cluster)
    workspace.run(plan.run).path.mkdir(parents=True)
    plan.save(workspace.run(plan.run).plan)
    with Journal(workspace.journal) as journal:
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
    return plan
