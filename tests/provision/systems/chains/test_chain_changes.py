"""The order, consent and cautions of plans that change running chain replicas."""

from __future__ import annotations

from copy import deepcopy
from types import SimpleNamespace

import pytest

import meshlab
from fakes.chain_objects import deploy, list_objects, own, plan_chains
from meshlab.live.target import Target
from meshlab.provision.bringup import SYSTEMS
from meshlab.provision.maintenance.config_rollout import Rollout, add_rollout
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Plan, sort_topologically
from meshlab.provision.protection.prediction import predict_interruptions
from meshlab.provision.systems.chains import deployed
from meshlab.provision.systems.chains.deployed import DeployedChains
from meshlab.provision.systems.chains.removal import find_releases
from meshlab.provision.systems.talos.sizes import format_size_notices

NEW_IMAGE = "tronprotocol/java-tron:new"


@pytest.fixture(scope="module")
def hardened():
    """The bundled design with a spare worker, and with the default replica names."""
    return meshlab.load("hardened").add_machine("worker-7", like="worker-6").update("tron", replica_names={})


def place(cluster, *numbers):
    return cluster.update(
        "tron", replica_names={}, machines=[f"worker-{number}" for number in numbers], replicas=len(numbers)
    )


def plan_change(before, after, **state):
    return plan_chains(after.topology, deploy(before.topology, **state))


def list_names(plan):
    """Return the name of each planned Tron replica by machine."""
    waits = (step.settings["pods"] for step in plan if step.operation == "chains.serves")
    return {machine: pod for pods in waits for pod, machine in pods.items() if pod.startswith("tron")}


def predict_downtime(plan, cluster):
    [prediction] = predict_interruptions(plan, cluster.topology)
    return prediction.seconds


def list_deleted(plan):
    return {step.natural_key for step in plan if step.intent == "remove"}


def test_unchanged_replicas_are_not_awaited_or_restarted(hardened):
    plan = plan_change(hardened, hardened, unready=["worker-6"])
    assert not [step for step in plan if step.operation == "chains.at-head" or step.caution]
    assert not list_deleted(plan) and not plan.losses


@pytest.mark.parametrize("change", [{"image": NEW_IMAGE}, {"memory": "44GiB"}, {"tolerations": ["a=b"]}])
@pytest.mark.parametrize(("unready", "first", "second"), [((), 0, 1), (["worker-6"], 1, 0)])
def test_a_replica_restarts_only_after_the_other_is_at_the_head(hardened, change, unready, first, second):
    plan = plan_change(hardened, hardened.update("tron", **change), unready=unready)
    assert f"kubernetes/tron-{first}-statefulset" in plan.ancestors(f"chains/head-tron-{first}")
    assert f"chains/head-tron-{first}" in plan.ancestors(f"kubernetes/tron-{second}-statefulset")
    assert f"chains/head-tron-{second}" in plan.descendants(f"kubernetes/tron-{second}-statefulset")
    assert predict_downtime(plan, hardened) == 0


def test_a_failed_rollout_does_not_reach_the_second_replica_when_applied_again(hardened):
    changed = hardened.update("tron", image=NEW_IMAGE)
    broken = [
        item for item in list_objects(changed.topology, ["worker-3"]) if "tron-0" in item["metadata"]["name"]
    ]
    plan = plan_chains(changed.topology, own([*list_objects(hardened.topology), *broken]))
    assert "chains/head-tron-0" in plan.ancestors("kubernetes/tron-1-statefulset")
    assert hardened["tron"].image in plan["chains/tron-0"].settings["rollback"]


def test_one_replica_states_its_outage_unless_a_second_is_added(hardened):
    single = place(hardened, 3)
    step = plan_change(single, single.update("tron", image=NEW_IMAGE))["kubernetes/tron-statefulset"]
    assert step.settings["outage"]["seconds"] > 0 and step.caution and step.effects[0].disturbs
    plan = plan_change(single, hardened.update("tron", image=NEW_IMAGE))
    assert predict_downtime(plan, hardened) == 0
    assert "chains/head-tron-1" in plan.ancestors("kubernetes/tron-statefulset")


@pytest.mark.parametrize(
    ("before", "after"),
    [((3,), (3, 6)), ((3,), (6, 3)), ((3, 6), (6, 3)), ((3, 6), (6,)), ((3, 6), (7, 6, 3))],
)
def test_replicas_keep_their_names(hardened, before, after):
    old = list_names(plan_chains(place(hardened, *before).topology))
    plan = plan_change(place(hardened, *before), place(hardened, *after))
    new = list_names(plan)
    assert all(new[machine] == old[machine] for machine in old.keys() & new.keys())
    assert len(set(new.values())) == len(after)
    assert not [step for step in plan if step.operation == "chains.replica" and "outage" in step.settings]


def test_a_move_syncs_the_new_replica_before_it_stops_the_old_one(hardened):
    plan = plan_change(hardened, place(hardened, 3, 7))
    assert "chains/head-tron-worker-7" in plan.ancestors("chains/stop-tron-1")
    assert plan.last_copies == ("chains/data-tron-1-0",)
    assert list_deleted(plan) == {
        "StatefulSet chains/tron-1",
        "ConfigMap chains/tron-1-files",
        "PersistentVolumeClaim chains/data-tron-1-0",
        "PersistentVolume tron-worker-6",
    }
    assert "chains/erase-tron-1" in plan.ancestors(find_releases(plan)["worker-6"])


@pytest.mark.parametrize("is_syncing", [True, False])
def test_removing_the_only_ready_replica_waits_for_a_move_or_needs_its_own_consent(hardened, is_syncing):
    unverified = frozenset({"tron-0"} if is_syncing else ())
    plan = plan_change(hardened, place(hardened, 3), unready=["worker-3"], unverified=unverified)
    assert ("chains/head-tron-0" in plan.ancestors("chains/stop-tron-1")) == is_syncing
    assert ("tron:last-copy" in plan.last_copies) != is_syncing
    assert (predict_downtime(plan, hardened) > 0) != is_syncing
    assert "PodDisruptionBudget chains/tron" in list_deleted(plan)


def test_removing_a_chain_deletes_all_its_objects(hardened):
    plan = plan_change(hardened, hardened.remove("solana"))
    assert set(plan.last_copies) == {"chains/data-solana-0-0", "chains/data-solana-1-0", "solana:last-copy"}
    created = {
        f"{item['kind']} {'' if item['kind'] == 'PersistentVolume' else 'chains/'}{item['metadata']['name']}"
        for item in list_objects(hardened.topology)
        if item["kind"] != "Pod" and "solana" in item["metadata"]["name"]
    }
    assert list_deleted(plan) >= created | {
        "Secret chains/solana-0-identity",
        "Secret chains/solana-1-identity",
    }
    assert all("solana" in name for name in list_deleted(plan))


def test_a_replica_that_0_4_renamed_is_removed_without_touching_the_data(hardened):
    objects = list_objects(place(hardened, 3).topology)
    [original] = (
        item for item in objects if (item["kind"], item["metadata"]["name"]) == ("StatefulSet", "tron")
    )
    stranded = deepcopy(original)
    stranded["metadata"]["name"] = "tron-0"
    plan = plan_chains(hardened.topology, own([stranded, *objects]))
    assert list_names(plan)["worker-3"] == "tron-0"  # the pod of the StatefulSet `tron`
    assert list_deleted(plan) == {"StatefulSet chains/tron-0"} and not plan.losses


def test_growing_a_volume_restarts_nothing(hardened):
    plan = plan_change(hardened, hardened.update("tron", storage="6TiB"))
    assert plan["kubernetes/tron-0-volume"].settings["manifest"]["spec"]["capacity"] == {
        "storage": "6291456Mi"
    }
    [before, after] = (
        item["kubernetes/tron-0-statefulset"].settings["manifest"]
        for item in (plan_chains(hardened.topology), plan)
    )
    assert before == after


def test_extra_volumes_are_added_by_a_rollout_and_removed_with_consent(hardened):
    split = hardened.update("solana", extra_volumes=[{"name": "accounts", "size": "1TiB"}])
    plan = plan_change(hardened, split)
    [container] = plan["kubernetes/solana-0-statefulset"].settings["manifest"]["spec"]["template"]["spec"][
        "containers"
    ]
    path = container["args"][container["args"].index("--accounts") + 1]
    assert path in [mount["mountPath"] for mount in container["volumeMounts"]]
    assert "chains/head-solana-0" in plan.ancestors("kubernetes/solana-1-statefulset")
    plan = plan_change(split, hardened)
    assert set(plan.last_copies) == {"chains/accounts-solana-0-0", "chains/accounts-solana-1-0"}
    assert "chains/head-solana-1" in plan.ancestors("chains/erase-solana-0")


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_a_machine_drops_a_volume_after_its_pod(hardened, mode):
    split = hardened.update("solana", extra_volumes=[{"name": "accounts", "size": "1TiB"}])
    builder = PlanBuilder(hardened.topology, Target.live(), mode=mode)
    builder.cache[deployed._CACHE_KEY] = deploy(split.topology)
    for system in SYSTEMS:
        system.bring_up(builder)
    edits = {
        name: [FieldDiff("UserVolumeConfig/solana-accounts", "x", None)] for name in split["solana"].machines
    }
    observed = SimpleNamespace(context=SimpleNamespace(ownership=SimpleNamespace(current_rows=())))
    add_rollout(builder, observed, Rollout(edits, healthy=True))
    plan = Plan("", "bring-up", "", "live", mode, sort_topologically(tuple(builder.steps)))
    config_steps = {f"{'omni' if mode == 'omni' else 'talos'}/{name}-config" for name in edits}
    assert config_steps <= set(plan.descendants("chains/head-solana-1"))


def test_a_machine_cannot_be_listed_twice(hardened):
    with pytest.raises(CannotPlan, match="worker-3"):
        plan_chains(place(hardened, 3, 3).topology)


def test_a_volume_that_fits_no_disk_is_announced(hardened):
    assert not format_size_notices(hardened.topology)
    [notice] = format_size_notices(hardened.update("tron", storage="90TiB").topology)
    assert notice.startswith("worker-3, worker-6")


def test_a_machine_takes_another_chain_only_after_its_replica_is_removed(hardened):
    freed = place(hardened, 3)
    swapped = freed.update("ethereum", machines=["worker-2", "worker-6"])
    with pytest.raises(CannotPlan, match="tron-1"):
        plan_change(hardened, swapped)
    assert "kubernetes/ethereum-worker-6-statefulset" in [step.id for step in plan_change(freed, swapped)]


def test_without_kubernetes_no_volume_or_pod_changes_before_the_names_are_confirmed(hardened):
    plan = plan_chains(hardened.topology, DeployedChains(read_error="timed out"))
    steps = [step.id for step in plan if step.id.endswith(("-volume", "-statefulset"))]
    assert len(steps) == 12 and set(steps) <= plan.descendants("chains/as-planned")
    assert "kubernetes/tron-0-statefulset" in plan.ancestors("kubernetes/tron-1-statefulset")


def test_replicas_that_share_a_secret_share_its_step(hardened):
    plan = plan_chains(hardened.topology)
    [step] = (step for step in plan if step.operation == "kubernetes.jwt")
    assert {"kubernetes/ethereum-0-statefulset", "kubernetes/ethereum-1-statefulset"} <= plan.descendants(
        step.id
    )


def test_a_rollout_below_min_ready_is_an_outage(hardened):
    strict = hardened.update("tron", min_ready=2)
    assert predict_downtime(plan_change(strict, strict.update("tron", image=NEW_IMAGE)), strict) > 0
