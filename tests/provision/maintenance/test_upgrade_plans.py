"""Upgrade plans: node order, supported version paths, warnings and resume commands."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import pytest

from meshlab.commands.bringup.asked import Asked
from meshlab.live.target import Target
from meshlab.model import InputError, State, Topology, Workload
from meshlab.provision.bringup import destroy
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.running import Running
from meshlab.provision.maintenance.upgrade import plan_upgrade, upgraded
from meshlab.provision.maintenance.upgrade_path import refuse_pair, refuse_path
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.brief import cautions
from meshlab.provision.run.histories import planned


def test_masters_that_follow_go_first_the_one_that_leads_last_then_workers(cluster: Topology) -> None:
    order = [machine.name for machine in Running({}, {}, leader="master-1").in_turn(cluster)]
    assert order == ["master-2", "master-3", "master-1", "worker-1", "worker-2", "worker-3"]


def test_a_machine_goes_only_when_all_that_the_one_before_carried_is_back(
    cluster: Topology, target: Target
) -> None:
    plan = plan_upgrade(cluster, target, "talos", looked=False)
    before = plan.ancestors("kubernetes/drain-master-2")
    assert {
        "talos/etcd-after-master-1",
        "kubernetes/uncordon-master-1",
        "vault/voters-after-master-1",
    } <= before
    assert "chains/solana-after-worker-1" in plan.ancestors("talos/install-worker-2")


def test_with_a_master_down_no_other_is_even_drained(cluster: Topology, target: Target) -> None:
    plan = plan_upgrade(cluster, target, "talos", looked=False)
    assert Guard(cluster).refusals(plan) == ()
    verdicts = {verdict.step: verdict for verdict in Guard(cluster, down=lambda: ["master-1"]).verdicts(plan)}
    assert verdicts["kubernetes/drain-master-2"].ruling == "refused"
    assert verdicts["kubernetes/drain-worker-1"].ruling == "untouched"


def test_nothing_of_kubernetes_is_ever_newer_than_an_api_server(cluster: Topology, target: Target) -> None:
    plan = plan_upgrade(cluster, target, "kubernetes", looked=False)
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
def test_a_path_that_nobody_supports_is_refused_with_the_way(
    current: str, desired: str, message: str
) -> None:
    with pytest.raises(CannotPlan, match=f"^master-2 runs Talos {current}, .* {desired}: .*{message}"):
        refuse_path("Talos", {"master-1": desired, "master-2": current}, desired)


def test_a_patch_and_the_next_minor_release_are_upgrades() -> None:
    refuse_path("Talos", {"master-1": "v1.12.11", "master-2": "v1.13.2"}, "v1.13.9")


def test_a_talos_that_does_not_run_this_kubernetes_is_refused() -> None:
    refuse_pair("v1.13.9", "v1.36.3")
    with pytest.raises(
        CannotPlan, match=r"Talos v1\.12\.4 runs Kubernetes 1\.30 to 1\.35, and not v1\.36\.3"
    ):
        refuse_pair("v1.12.4", "v1.36.3")


def test_omni_is_asked_only_when_no_reboot_of_one_machine_could_take_a_quorum(
    cluster: Topology, target: Target
) -> None:
    plan = plan_upgrade(cluster, replace(target, mode="omni"), "talos", looked=False)
    assert {"vault/voters-before", "kubernetes/vault-budget"} <= plan.ancestors("omni/talos-version")
    assert {"omni/talos-upgraded", "vault/kept-unsealed"} <= plan.ancestors("vault/voters-after")
    assert "omni/talos-upgraded" not in plan.ancestors("vault/kept-unsealed"), "it unseals meanwhile"
    verdict = {item.step: item for item in Guard(cluster).verdicts(plan)}["omni/talos-version"]
    assert verdict.ruling == "safe" and {(item.group, item.meanwhile) for item in verdict.margins} == {
        ("etcd", 0),
        ("vault", 0),
    }
    (refused,) = Guard(cluster, down=lambda: ["master-1"]).refusals(plan)
    assert refused.step == "omni/talos-version"


def test_machines_that_omni_upgrades_are_away_one_after_the_other(cluster: Topology, target: Target) -> None:
    timeline = planned(plan_upgrade(cluster, replace(target, mode="omni"), "talos", looked=False), cluster)
    downtimes = sorted(
        (interval.start, interval.end)
        for machine in cluster.machines
        for interval in timeline.of(machine.name)
        if interval.state is State.BOOTING
    )
    assert len(downtimes) == 6
    assert all(before[1] <= after[0] for before, after in pairwise(downtimes))


def test_what_can_still_go_wrong_is_said_before_an_upgrade_through_omni_is_approved(
    cluster: Topology, target: Target
) -> None:
    """Before 1.13, Talos drains the node itself, and reboots after 5 minutes regardless of disruption budgets."""
    older = replace(cluster, versions=replace(cluster.versions, talos="v1.12.11", kubernetes="v1.35.4"))
    with_kms_seal = tuple(
        replace(item, seal="awskms") if isinstance(item, Workload) else item for item in cluster.components
    )
    warnings = {}
    for name, topology in (
        ("held", cluster),
        ("late", older),
        ("none", replace(cluster, components=with_kms_seal)),
    ):
        plan = plan_upgrade(topology, replace(target, mode="omni"), "talos", looked=False)
        warnings[name] = cautions(plan)
        assert Plan.from_dict(plan.to_dict()).hash == plan.hash
    assert warnings["held"] != warnings["late"] and "5 minutes" in warnings["late"][0]
    assert "Vault" not in warnings["none"][0]
    assert all("Omni controls the order" in lines[0] for lines in warnings.values())


def test_a_plan_tells_the_command_that_goes_on_with_it(cluster: Topology, target: Target) -> None:
    for plan, options in (
        (plan_upgrade(cluster, target, "talos", looked=False), "--upgrade talos"),
        (plan_upgrade(cluster, target, "kubernetes", looked=False), "--upgrade kubernetes"),
        (plan_upgrade(cluster, replace(target, mode="omni"), "talos", looked=False), "--upgrade talos"),
        (
            plan_upgrade(cluster, replace(target, mode="omni"), "kubernetes", looked=False),
            "--upgrade kubernetes",
        ),
        (plan_reboot(cluster, target, ["master-2", "worker-1"]), "--reboot master-2 --reboot worker-1"),
    ):
        assert Asked.of(plan, cluster).command("a.yaml") == f"meshlab apply a.yaml {options}"
    destroy_plan = destroy(cluster, target, leave_out=("worker-2",), looked=False)
    assert Asked.of(destroy_plan, cluster).command("a.yaml") == "meshlab destroy a.yaml --leave-out worker-2"
    assert upgraded(destroy_plan) is None


def test_two_things_are_not_planned_at_once() -> None:
    for options, message in (
        ({"destroy": True, "reboot": ("master-1",)}, "--reboot.*combined.*--destroy"),
        ({"destroy": True, "upgrade": "talos"}, "--upgrade.*combined.*--destroy"),
        ({"reboot": ("master-1",), "upgrade": "talos"}, "--reboot.*combined.*--upgrade"),
        ({"lost": ("master-1",)}, "--lost.*--retire"),
        ({"leave_out": ("worker-1",)}, "--leave-out.*--destroy"),
    ):
        with pytest.raises(InputError, match=message):
            Asked(**options)  # type: ignore[arg-type]


def test_an_upgrade_is_of_the_version_in_the_spec(cluster: Topology, target: Target) -> None:
    newer = replace(cluster, versions=replace(cluster.versions, talos="v1.13.10"))
    assert upgraded(plan_upgrade(newer, target, "talos", looked=False)) == ("talos", "v1.13.10")
