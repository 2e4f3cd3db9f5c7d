"""Each safety guard holds whether machines are configured directly or through Omni."""

from __future__ import annotations

import uuid
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.racks import DATA, HOSTS, SYSTEM, start_bare_metal_site
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.approval import NotApproved
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from support.clock import until


def check_approval_required(cluster: Topology, target: Target, folder: Path) -> None:
    with pytest.raises(NotApproved):
        start_or_attach(plan_bringup(cluster, target, compare_live=False), cluster, target)


def check_assumed_address(cluster: Topology, target: Target, folder: Path) -> None:
    imported = cluster.with_component(replace(cluster["worker-2"], gaps=("address: assumed",)))
    with pytest.raises(CannotPlan, match="worker-2"):
        plan_bringup(imported, replace(target, real=True), compare_live=False)


def check_quorum(cluster: Topology, target: Target, folder: Path) -> None:
    for plan in (
        plan_reboot(cluster, target, ["master-2"]),
        plan_upgrade(cluster, target, "talos", compare_live=False),
    ):
        assert plan.mode == target.mode
        assert not Guard(cluster).refusals(plan) and Guard(cluster, lambda: ["master-1"]).refusals(plan)


def check_undeclared_voters(cluster: Topology, target: Target, folder: Path) -> None:
    """Every control-plane node runs etcd, even if the spec does not say so."""
    text = (Path(__file__).parents[2] / "talos" / "cluster.yaml").read_text().partition("raft-groups:")[0]
    for groups in ("", "raft-groups: [{name: etcd, engine: etcd, voters: [cp-1]}]"):
        (folder / "spec.yaml").write_text(text + groups)
        bare = load(folder / "spec.yaml")
        plan = plan_reboot(bare, target, ["cp-2"])
        assert "talos/etcd-after-cp-2" in {step.id for step in plan}
        assert not Guard(bare).refusals(plan) and Guard(bare, lambda: ["cp-3"]).refusals(plan)
        for make_plan in (destroy,) if groups else (plan_bringup, destroy):
            assert not Guard(bare).refusals(make_plan(bare, target, compare_live=False))


def check_retiring_machine_with_data(cluster: Topology, target: Target, folder: Path) -> None:
    with pytest.raises(CannotPlan, match="vault-server"):
        plan_retirement(cluster, target, ["master-1"])


def check_skipping_billed_instance(cluster: Topology, target: Target, folder: Path) -> None:
    with pytest.raises(CannotPlan, match="master-1"):
        destroy(cluster, target, leave_out=("master-1",), compare_live=False)


def check_destroying_unreachable_cluster(cluster: Topology, target: Target, folder: Path) -> None:
    def unreachable(*_):
        raise StepFailed("no response", "retry", unresponsive=True)

    def rulings(spec):
        plan = destroy(spec, target, aws_only=True, compare_live=False)
        return {result.ruling for result in Guard(spec, unreachable, unreachable).verdicts(plan)} - {
            "untouched"
        }

    assert rulings(cluster) == {"declared"}
    assert not Guard(cluster, unreachable, unreachable).refusals(destroy(cluster, target, compare_live=False))
    stretched = replace(cluster["vault"], voters=("master-1", "worker-1", "worker-2"))
    assert rulings(cluster.with_component(stretched)) == {"declared", "refused"}


def check_missing_install_disk(cluster: Topology, target: Target, folder: Path) -> None:
    with start_bare_metal_site(folder, target.mode) as site:
        machines = [site.boot(name, DATA) for name in HOSTS]
        assert site.run(site.plan_installation()) is Outcome.NEEDS_YOU and "/dev/sda" in site.text
        assert not any(machine.config for machine in machines)


def check_occupied_install_disk(cluster: Topology, target: Target, folder: Path) -> None:
    with start_bare_metal_site(folder, target.mode) as site:
        site.boot("master-1")
        worker = site.boot("worker-1", DATA, replace(SYSTEM, holds=("backup",), model="PM893", serial="S1"))
        plan = site.plan_installation()
        for named in ("", "worker-1:sda:S2"):
            assert site.run(plan, wipe=named) is Outcome.NEEDS_YOU
            assert all(fact in site.text for fact in ("backup", "PM893", "480", "worker-1:sda:S1"))
            assert worker.config is None and not worker.disk.installed
        assert site.run(plan, wipe="worker-1:sda:S1") is Outcome.DONE, site.text
        until(lambda: worker.disk.installed, "the installation")
        assert worker.disk.device == "sda"


def check_unusable_data_disk(cluster: Topology, target: Target, folder: Path) -> None:
    with start_bare_metal_site(folder, target.mode) as site:
        chain = replace(cluster["tron"], machines=("worker-1",), storage=100e9)
        site.topology = site.topology.with_component(chain)
        site.boot("worker-1", replace(DATA, signature="lvm2-pv"), SYSTEM)
        gate = "omni/worker-1-inspected" if target.mode == "omni" else "talos/worker-1-waits"
        assert site.run(site.plan(gate)) is Outcome.NEEDS_YOU and "lvm2-pv" in site.text


def check_member_mbr_disk(cluster: Topology, target: Target, folder: Path) -> None:
    """Talos would overwrite the disk when a new volume selects it."""
    with start_bare_metal_site(folder, target.mode) as site:
        site.boot("master-1")
        site.boot("worker-1", replace(DATA, mbr_partitions=1), SYSTEM)
        first = site.plan("omni/running") if target.mode == "omni" else site.plan_installation()
        assert site.run(first) is Outcome.DONE, site.text
        chain = replace(cluster["tron"], machines=("worker-1",), storage=100e9)
        site.topology = site.topology.with_component(chain)
        assert site.run(site.plan_installation()) is Outcome.NEEDS_YOU and "nvme0n1p1" in site.text


def check_wrong_machine(cluster: Topology, target: Target, folder: Path) -> None:
    with start_bare_metal_site(folder, target.mode) as site:
        _, worker = (site.boot(name) for name in HOSTS)
        omni = target.mode == "omni"
        address = site.topology.machine("worker-1").address
        other = str(uuid.UUID(int=7)) if omni else "A" * 43 + "="
        timeouts = site.target.timeouts if omni else replace(site.target.timeouts, retries=2.0)
        site.target = replace(site.target, fingerprints={address: other}, timeouts=timeouts)
        plan = site.plan_installation()
        assert site.run(plan) is not Outcome.DONE and other in site.text
        assert worker.config is None
        if omni:
            site.target = replace(site.target, fingerprints={address: worker.hardware.uuid.upper()})
            assert site.run(plan) is Outcome.DONE, site.text


def check_quorum_during_config_edits(cluster: Topology, target: Target, folder: Path) -> None:
    """The only voter may get a label, but not a network change, whether or not the plan foresaw it."""
    with start_bare_metal_site(folder, target.mode) as site:
        for name in HOSTS:
            site.boot(name)
        goal = "omni/cluster" if target.mode == "omni" else "talos/master-1-config"
        assert site.run(site.plan("omni/running" if target.mode == "omni" else goal)) is Outcome.DONE, (
            site.text
        )
        before = site.spec.read_text()

        def plan_from_spec(text):
            site.spec.write_text(text)
            site.topology = load(site.spec)
            with open_context(site.target, "lab") as context:
                return Plan.from_dict(compare(site.plan(goal), context).to_dict()), Guard(site.topology)

        def run(plan, guard):
            return site.run(plan, guard=guard, topology=site.topology)

        plan, guard = plan_from_spec(before + "networks: {pods: 10.200.0.0/16}\n")
        assert [(result.step, result.group) for result in guard.refusals(plan)] == [(goal, "etcd")]
        assert run(replace(plan, edits={}), guard) is not Outcome.DONE and "quorum" in site.text
        assert plan_from_spec(before)[0].actions[goal] == "unchanged"

        plan, guard = plan_from_spec(
            before.replace("role: control-plane", "role: control-plane\n    labels: {rack: a}")
        )
        assert plan.edits[goal] and not plan.resolve_effects(plan[goal]).effects and not guard.refusals(plan)
        assert run(plan, guard) is Outcome.DONE, site.text


def check_config_edits_with_unready_node(cluster: Topology, target: Target, folder: Path) -> None:
    plan = plan_bringup(cluster, target, compare_live=False)
    goal = "omni/cluster" if target.mode == "omni" else "talos/master-2-config"
    actions = {step.id: Action.UNCHANGED for step in plan} | {
        goal: Action.CHANGE,
        "omni/running": Action.WAIT,
    }
    plan = replace(plan, actions=actions, edits={goal: (FieldDiff("network", interrupts=("master-2",)),)})
    assert not Guard(cluster, lambda: ["worker-1"]).refusals(plan)
    assert [result.step for result in Guard(cluster, lambda: ["master-1"]).refusals(plan)] == [goal]


def check_edits_to_running_cluster(cluster: Topology, target: Target, folder: Path) -> None:
    """Another version in the spec starts no upgrade, and a machine deleted from the spec is not wiped."""
    with start_bare_metal_site(folder, target.mode) as site:
        master, worker = (site.boot(name) for name in HOSTS)
        omni = target.mode == "omni"
        before = site.topology
        assert site.run(site.plan("omni/running") if omni else site.plan_installation()) is Outcome.DONE, (
            site.text
        )
        goal = "omni/cluster" if omni else "talos/master-1-config"
        site.topology = replace(before, versions=replace(before.versions, kubernetes="v1.36.4"))
        assert site.run(site.plan(goal)) is Outcome.FAILED and "--upgrade" in site.text
        site.spec.write_text(site.spec.read_text().partition("  - {name: worker-1")[0])
        site.topology = load(site.spec)
        assert site.run(site.plan(goal)) is (Outcome.FAILED if omni else Outcome.DONE), site.text
        assert worker.config is not None and master.config.kubernetes_version == "v1.36.3"


@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize(
    "guard",
    [
        check_approval_required,
        check_assumed_address,
        check_quorum,
        check_undeclared_voters,
        check_retiring_machine_with_data,
        check_skipping_billed_instance,
        check_destroying_unreachable_cluster,
        check_missing_install_disk,
        check_occupied_install_disk,
        check_unusable_data_disk,
        check_wrong_machine,
        check_config_edits_with_unready_node,
        check_quorum_during_config_edits,
        pytest.param(check_member_mbr_disk, marks=(pytest.mark.long, pytest.mark.nightly)),
        pytest.param(check_edits_to_running_cluster, marks=(pytest.mark.long, pytest.mark.nightly)),
    ],
)
def test_the_guard_holds_in_both_modes(
    guard: Callable[[Topology, Target, Path], None],
    mode: str,
    cluster: Topology,
    target: Target,
    tmp_path: Path,
) -> None:
    guard(cluster, replace(target, mode=mode), tmp_path)
