"""Upgrade plans: node order, supported version paths, warnings and resume commands."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import pytest

from meshlab.live.target import Target
from meshlab.model import InputError, State, Topology, Workload
from meshlab.model.components.settings import AcceptedRisk
from meshlab.provision.bringup import destroy
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.running_versions import RunningVersions
from meshlab.provision.maintenance.upgrade import get_upgrade_target, plan_upgrade
from meshlab.provision.maintenance.upgrade_path import require_compatible_versions, require_supported_path
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.approval_summary import format_cautions
from support.provision.planned_timeline import build_planned_timeline


def test_order_is_followers_then_leader_then_workers(cluster: Topology) -> None:
    order = [
        machine.name for machine in RunningVersions({}, {}, leader="master-1").get_upgrade_order(cluster)
    ]
    assert order == ["master-2", "master-3", "master-1", "worker-1", "worker-2", "worker-3"]


def test_next_machine_waits_for_previous_to_recover(cluster: Topology, target: Target) -> None:
    plan = plan_upgrade(cluster, target, "talos", compare_live=False)
    before = plan.ancestors("kubernetes/drain-master-2")
    assert {
        "talos/etcd-after-master-1",
        "kubernetes/uncordon-master-1",
        "vault/voters-after-master-1",
    } <= before
    assert "chains/solana-after-worker-1" in plan.ancestors("talos/install-worker-2")


def test_control_plane_drain_is_refused_with_peer_down(cluster: Topology, target: Target) -> None:
    plan = plan_upgrade(cluster, target, "talos", compare_live=False)
    assert Guard(cluster).refusals(plan) == ()
    verdicts = {
        verdict.step: verdict for verdict in Guard(cluster, read_outages=lambda: ["master-1"]).verdicts(plan)
    }
    assert verdicts["kubernetes/drain-master-2"].ruling == "refused"
    assert verdicts["kubernetes/drain-worker-1"].ruling == "untouched"


def test_api_servers_are_upgraded_first(cluster: Topology, target: Target) -> None:
    plan = plan_upgrade(cluster, target, "kubernetes", compare_live=False)
    servers = {f"kubernetes/kube-apiserver-{machine.name}" for machine in cluster.control_plane}
    others = [step for step in plan if step.operation == "kubernetes.version" and step.id not in servers]
    assert len(others) == 3 * 3 + 6
    assert all(servers <= plan.ancestors(step.id) for step in others)


@pytest.mark.parametrize(
    ("current", "desired", "message"),
    [
        ("v1.13.9", "v1.13.8", "downgrades"),
        ("v1.11.6", "v1.13.9", r"latest 1\.12 patch"),
        ("v1.13.9", "v2.0.0", "skip a minor"),
    ],
)
def test_unsupported_upgrade_path_is_refused(current: str, desired: str, message: str) -> None:
    with pytest.raises(CannotPlan, match=f"^master-2 runs Talos {current}, .* {desired}: .*{message}"):
        require_supported_path("Talos", {"master-1": desired, "master-2": current}, desired)


def test_patch_and_next_minor_are_supported() -> None:
    require_supported_path("Talos", {"master-1": "v1.12.11", "master-2": "v1.13.2"}, "v1.13.9")


def test_incompatible_talos_and_kubernetes_are_refused() -> None:
    require_compatible_versions("v1.13.9", "v1.36.3")
    with pytest.raises(
        CannotPlan, match=r"Talos v1\.12\.4 runs Kubernetes 1\.30 to 1\.35, and not v1\.36\.3"
    ):
        require_compatible_versions("v1.12.4", "v1.36.3")


def test_omni_upgrade_requires_quorum_margin(cluster: Topology, target: Target) -> None:
    plan = plan_upgrade(cluster, replace(target, mode="omni"), "talos", compare_live=False)
    assert {"vault/voters-before", "kubernetes/vault-budget"} <= plan.ancestors("omni/talos-version")
    assert {"omni/talos-upgraded", "vault/kept-unsealed"} <= plan.ancestors("vault/voters-after")
    assert "omni/talos-upgraded" not in plan.ancestors("vault/kept-unsealed"), "it unseals meanwhile"
    verdict = {item.step: item for item in Guard(cluster).verdicts(plan)}["omni/talos-version"]
    assert verdict.ruling == "safe" and {(item.group, item.meanwhile) for item in verdict.margins} == {
        ("etcd", 0),
        ("vault", 0),
    }
    (refused,) = Guard(cluster, read_outages=lambda: ["master-1"]).refusals(plan)
    assert refused.step == "omni/talos-version"


def test_omni_upgrade_downtimes_do_not_overlap(cluster: Topology, target: Target) -> None:
    timeline = build_planned_timeline(
        plan_upgrade(cluster, replace(target, mode="omni"), "talos", compare_live=False), cluster
    )
    downtimes = sorted(
        (interval.start, interval.end)
        for machine in cluster.machines
        for interval in timeline.get_intervals(machine.name)
        if interval.state is State.BOOTING
    )
    assert len(downtimes) == 6
    assert all(before[1] <= after[0] for before, after in pairwise(downtimes))


def with_talos_1_12(cluster: Topology) -> Topology:
    return replace(cluster, versions=replace(cluster.versions, talos="v1.12.11", kubernetes="v1.35.4"))


def with_kms_seal(cluster: Topology) -> Topology:
    components = tuple(
        replace(item, seal="awskms") if isinstance(item, Workload) else item for item in cluster.components
    )
    return replace(cluster, components=components)


def test_omni_does_not_upgrade_a_talos_that_would_reboot_past_a_sealed_vault(
    cluster: Topology, target: Target
) -> None:
    older = with_talos_1_12(cluster)
    with pytest.raises(CannotPlan, match=r"awskms.*upgrade-seals-vault"):
        plan_upgrade(older, replace(target, mode="omni"), "talos", compare_live=False)
    assert plan_upgrade(older, replace(target, mode="direct"), "talos", compare_live=False).steps


def test_omni_upgrade_warns_about_remaining_risks(cluster: Topology, target: Target) -> None:
    """Before 1.13, Talos drains the node itself, and reboots after 5 minutes regardless of disruption budgets."""
    older = replace(
        with_talos_1_12(cluster), accepted_risks=(AcceptedRisk("upgrade-seals-vault", "Attended."),)
    )
    warnings = {}
    for name, topology in (
        ("held", cluster),
        ("late", older),
        ("none", with_kms_seal(with_talos_1_12(cluster))),
    ):
        plan = plan_upgrade(topology, replace(target, mode="omni"), "talos", compare_live=False)
        warnings[name] = format_cautions(plan)
        assert Plan.from_dict(plan.to_dict()).hash == plan.hash
    assert warnings["held"] != warnings["late"] and "5 minutes" in warnings["late"][0]
    assert "Vault" not in warnings["none"][0]
    assert all("Omni controls the order" in lines[0] for lines in warnings.values())


@pytest.mark.parametrize(("mode", "system"), [("direct", "kubernetes"), ("omni", "omni")])
def test_each_kubelet_waits_for_the_replica_of_the_last(
    cluster: Topology, target: Target, mode: str, system: str
) -> None:
    plan = plan_upgrade(cluster, replace(target, mode=mode), "kubernetes", compare_live=False)
    for earlier, later in pairwise(worker.name for worker in cluster.workers):
        assert f"kubernetes/workloads-after-{earlier}" in plan.ancestors(f"{system}/kubelet-{later}")


def test_resume_command_is_derived_from_plan(cluster: Topology, target: Target) -> None:
    for plan, options in (
        (plan_upgrade(cluster, target, "talos", compare_live=False), "--upgrade talos"),
        (plan_upgrade(cluster, target, "kubernetes", compare_live=False), "--upgrade kubernetes"),
        (plan_upgrade(cluster, replace(target, mode="omni"), "talos", compare_live=False), "--upgrade talos"),
        (
            plan_upgrade(cluster, replace(target, mode="omni"), "kubernetes", compare_live=False),
            "--upgrade kubernetes",
        ),
        (plan_reboot(cluster, target, ["master-2", "worker-1"]), "--reboot master-2 --reboot worker-1"),
    ):
        assert (
            PlanRequest.from_plan(plan, cluster).format_command("a.yaml") == f"meshlab apply a.yaml {options}"
        )
    destroy_plan = destroy(cluster, target, leave_out=("worker-2",), compare_live=False)
    assert (
        PlanRequest.from_plan(destroy_plan, cluster).format_command("a.yaml")
        == "meshlab destroy a.yaml --leave-out worker-2"
    )
    assert get_upgrade_target(destroy_plan) is None


def test_conflicting_options_are_rejected() -> None:
    for options, message in (
        ({"destroy": True, "reboot": ("master-1",)}, "--reboot.*combined.*--destroy"),
        ({"destroy": True, "upgrade": "talos"}, "--upgrade.*combined.*--destroy"),
        ({"reboot": ("master-1",), "upgrade": "talos"}, "--reboot.*combined.*--upgrade"),
        ({"lost": ("master-1",)}, "--lost.*--retire"),
        ({"leave_out": ("worker-1",)}, "--leave-out.*--destroy"),
    ):
        with pytest.raises(InputError, match=message):
            PlanRequest(**options)  # type: ignore[arg-type]


def test_upgrade_targets_the_spec_version(cluster: Topology, target: Target) -> None:
    newer = replace(cluster, versions=replace(cluster.versions, talos="v1.13.10"))
    assert get_upgrade_target(plan_upgrade(newer, target, "talos", compare_live=False)) == (
        "talos",
        "v1.13.10",
    )
