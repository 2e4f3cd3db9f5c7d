"""Plan edits with the real planner against a cluster that an earlier spec deployed, without live systems.

Each probe compares a step with the same step of the earlier plan, so this proves nothing about real services.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

import pytest

import meshlab
from fakes.chain_objects import deploy
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec.talos_options import without_patches
from meshlab.provision import bringup, compare, planner
from meshlab.provision.maintenance import resize
from meshlab.provision.plan.builder import Mode, PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attach import _write_run_directory
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains import deployed
from meshlab.provision.systems.kubernetes.manifest_diff import diff_manifest


def record_run(plan: Plan, topology: Topology, target: Target, outcome: Outcome = Outcome.DONE) -> None:
    """Store a run of this plan that has ended."""
    workspace = Workspace.ensure(target, plan.cluster)
    with workspace.open_journal() as journal:
        plan = replace(plan, serial=journal.next_serial())
        _write_run_directory(workspace.run(plan.run), plan, without_patches(topology), target)
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        journal._db.execute("PRAGMA synchronous=OFF")  # Otherwise each step waits for the disk.
        for step in plan if outcome is Outcome.DONE else ():
            journal.add(plan.run, step.id, RecordKind.RESULT)
        journal.set_outcome(plan.run, outcome)


@dataclass
class DeployedCluster:
    """A cluster whose state records a finished bring-up of `base`."""

    base: meshlab.Cluster
    target: Target
    mode: Mode
    first_plan: Plan

    @classmethod
    def create(
        cls, base: meshlab.Cluster, folder: Path, mode: Mode, monkeypatch: pytest.MonkeyPatch
    ) -> DeployedCluster:
        target = Target("fake", folder, mode=mode, clients=Clients())  # Nothing can be contacted.
        plan = bringup.plan_bringup(base.topology, target, mode, compare_live=False)
        record_run(plan, base.topology, target)
        cluster = cls(base, target, mode, plan)
        chains = deploy(base.topology)

        def load_deployed(builder: PlanBuilder, context: object) -> None:
            builder.cache[deployed._CACHE_KEY] = chains

        for module in (bringup, deployed):
            monkeypatch.setattr(module, "load_deployed", load_deployed)
        monkeypatch.setattr(compare, "_probe_once", lambda step, *_: cluster._probe(step))
        for name in ("load_config_layout", "add_vault_rollout", "require_space_to_grow"):
            monkeypatch.setattr(bringup, name, lambda *_, **__: None)
        monkeypatch.setattr(resize, "_check_change", lambda *_: [])
        monkeypatch.setattr(planner, "check_plan", lambda *_: None)
        return cluster

    def plan(self, edited: meshlab.Cluster) -> ClusterPlan:
        """Plan the bring-up of an edited spec."""
        plan = bringup.plan_bringup(edited.topology, self.target, self.mode)
        return ClusterPlan(plan, edited.topology, self.target)

    def _probe(self, step: Step) -> Probe:
        if step.intent == "remove":
            return Found()
        if step.operation == "aws.instance-type":
            return Found(differs=self._diff_instance(step, f"aws/{step.declaration.machine}"))
        if step.operation in ("chains.scale", "chains.erase"):
            return Absent()
        if step.id not in {other.id for other in self.first_plan}:
            return Absent()
        if "manifest" in step.settings:
            manifests = (item.settings["manifest"] for item in (step, self.first_plan[step.id]))
            return Found(differs=tuple(diff_manifest(*manifests)))
        if step.operation == "aws.instance":
            return Found(differs=self._diff_instance(step, step.id))
        if step.operation == "omni.cluster":
            added = set(step.declaration.machines) - set(self.first_plan[step.id].declaration.machines)
            return Found(
                differs=tuple(FieldDiff(f"MachineSetNodes {name}", None, "present") for name in added)
            )
        return Found()

    def _diff_instance(self, step: Step, earlier_id: str) -> tuple[FieldDiff, ...]:
        return step.read_operation().compare_with(
            self.first_plan[earlier_id].read_operation(), self.base.topology
        )
