"""The changes in one capture, their comparison with a baseline, and the trigger of a failure."""

import copy
import json
import shlex
import zipfile
from dataclasses import replace

import pytest
from small_shop import Shop, ago

import meshlab
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.changes.history import list_history
from meshlab.importers.snapshot.storage import RECORDS, save_snapshot

REVISION = "deployment.kubernetes.io/revision"


def build_shop():
    shop = Shop()
    shop.add_application("cart", "worker-2", env={"POOL": "first-value", "LEVEL": "info"})
    for name in ("web", "cart", "stock"):
        replica_set = shop.objects["ReplicaSet", f"{name}-5d9c7b6f48"]
        replica_set["spec"] = copy.deepcopy(shop.objects["Deployment", name]["spec"])
        replica_set["metadata"]["annotations"] = {REVISION: "1"}
    return shop


def roll_out(shop, name, age_s=910, **container):
    spec = shop.objects["Deployment", name]["spec"]
    spec["template"]["spec"]["containers"][0].update(container)
    new = shop.add("ReplicaSet", f"{name}-7c8d9f6b55", owner=("Deployment", name), spec=copy.deepcopy(spec))
    new["metadata"].update(creationTimestamp=ago(age_s), annotations={REVISION: "2"})
    shop.pod(name)["metadata"]["ownerReferences"][0]["name"] = new["metadata"]["name"]
    shop.pod(name)["metadata"]["creationTimestamp"] = ago(age_s)
    shop.pod(name)["status"]["conditions"][-1]["lastTransitionTime"] = ago(age_s - 5)


def change_pool(shop):
    roll_out(
        shop, "cart", env=[{"name": "LEVEL", "value": "info"}, {"name": "POOL", "value": "second-value"}]
    )


def save(shop, path, age_s=0):
    snapshot = shop.to_snapshot()
    return save_snapshot(
        Snapshot(snapshot, [replace(read, at=read.at - age_s) for read in snapshot.reads]), path
    )


def list_fields(before, after):
    return [(row["name"], row["field"]) for row in meshlab.diff(before, after).to_dict()["differences"]]


def test_trigger_names_the_variable_but_not_its_value(tmp_path):
    shop = build_shop()
    change_pool(shop)
    roll_out(shop, "stock", 905, image="stock:2")
    shop.crash("cart")
    summary = shop.triage(tmp_path)

    trigger = summary["ranking"]["causes"][0]["trigger"]
    assert [difference["field"] for difference in trigger["differences"]] == ["containers[app].env[POOL]"]
    assert trigger["undo"] == "kubectl -n shop rollout undo deployment/cart --to-revision=1"
    with zipfile.ZipFile(tmp_path / "evidence/snapshot.zip") as archive:
        stored = archive.read(RECORDS).decode()
    assert "second-value" not in stored + json.dumps(summary)
    assert {n for line in stored.splitlines() for n in json.loads(line).get("variants", {}).values()} == {
        0,
        1,
    }


@pytest.mark.parametrize(
    ("changed", "age_s", "is_trigger"),
    [("cart", 960, True), ("stock", 960, False), ("web", 3_400, False), ("web", 30, False)],
    ids=["dependency", "unrelated", "long before", "afterwards"],
)
def test_trigger_is_related_and_precedes_the_onset(changed, age_s, is_trigger, tmp_path):
    shop = build_shop()
    roll_out(shop, changed, age_s, image="app:2")
    shop.crash("web")
    summary = shop.triage(tmp_path)
    (change,) = summary["history"]
    assert summary["ranking"]["causes"][0]["trigger"] == (change if is_trigger else None)


@pytest.mark.parametrize("wording", ["from 3 to 0", "to 0 from 3"])
def test_scaling_is_told_from_the_steps_of_a_rollout(wording):
    shop = build_shop()
    roll_out(shop, "cart", image="cart:2")
    shop.objects["Deployment", "cart"]["spec"]["replicas"] = 0
    for age_s, message in (
        (890, "Scaled down replica set cart-5d9c7b6f48 from 3 to 2"),
        (889, "Scaled up replica set cart-7c8d9f6b55 from 1 to 2"),
        (100, f"Scaled down replica set cart-7c8d9f6b55 {wording}"),
    ):
        shop.add_event("Deployment", "cart", "ScalingReplicaSet", message, age_s, 1, "Normal")
    scalings = [change.undo for change in list_history(shop.to_snapshot()) if change.action == "scaling"]
    assert scalings == ["kubectl -n shop scale deployment/cart --replicas=3"]


def test_rollback_is_not_dated_by_its_old_replica_set():
    shop = build_shop()
    roll_out(shop, "cart", image="cart:2")
    shop.objects["ReplicaSet", "cart-5d9c7b6f48"]["metadata"]["annotations"] = {
        REVISION: "3",
        f"{REVISION}-history": "1",
    }
    rollout, rollback = list_history(shop.to_snapshot())
    assert (rollout.undo, rollback.at, rollback.is_repair) == ("", None, True)


@pytest.mark.parametrize(("name", "has_command"), [("db", True), ("db; reboot", False)])
def test_stateful_set_rollout_comes_from_controller_revisions(name, has_command):
    shop = Shop()
    for number in (1, 2):
        template = {"spec": {"containers": [{"name": "db", "args": ["serve", f"--cache={number}"]}]}}
        data = {"spec": {"template": template}}
        shop.add(
            "ControllerRevision", f"db-{number}", owner=("StatefulSet", name), revision=number, data=data
        )
    (change,) = list_history(shop.to_snapshot())
    assert change.differences == (("containers[db].args", "--cache=1", "--cache=2"),)
    assert bool(change.undo) == has_command


def test_diff_leaves_out_routine_changes():
    shop = build_shop()
    before = shop.to_snapshot()
    shop.pod("web")["metadata"]["name"] = "web-5d9c7b6f48-zzzzz"
    shop.objects["Node", "cp-1"]["status"]["conditions"][0]["lastHeartbeatTime"] = ago(1)
    shop.add_event("Pod", "cart", "Pulled", "already present")
    assert list_fields(before, shop.to_snapshot()) == []
    shop.objects["Node", "cp-1"]["status"]["nodeInfo"] = {"kubeletVersion": "v1.35.0"}
    del shop.objects["Service", "stock"]
    assert list_fields(before, shop.to_snapshot()) == [
        ("cp-1", "status.nodeInfo.kubeletVersion"),
        ("stock", "object"),
    ]


def test_diff_does_not_call_unread_objects_removed():
    before = build_shop().to_snapshot()
    assert list_fields(before, Snapshot(before.get_records("Node"))) == []
    broken = build_shop()
    broken.crash("cart")
    assert list_fields(Snapshot(before.get_records("Node")), broken.to_snapshot()) == []


def test_saved_snapshots_compare_masked_values_through_the_old_revision(tmp_path):
    shop = build_shop()
    before = save(shop, tmp_path / "before.zip", 2_000)
    change_pool(shop)
    assert list_fields(before, save(shop, tmp_path / "after.zip")) == [("cart", "containers[app].env[POOL]")]
    del shop.objects["ReplicaSet", "cart-5d9c7b6f48"]
    result = meshlab.diff(before, save(shop, tmp_path / "after.zip"))
    assert list(result.to_frame()["name"]) == ["cart"] and "Deployment shop/cart" in result.notes[0]


def test_baseline_gives_the_earlier_value_and_survives_a_reanalysis(tmp_path):
    shop = build_shop()
    before = save(shop, tmp_path / "before.zip", 2_000)
    shop.objects["Service", "cart"]["spec"]["selector"] = {"app": "carts"}
    shop.log("web", *["ERROR dial tcp cart:8080: connect: connection refused"] * 8)
    meshlab.load_incident(shop.save(tmp_path / "now"), baseline=before, store=tmp_path / "store")
    (undo,) = meshlab.load_incident(tmp_path / "store", year=2026).changes().query("trigger")["undo"]
    assert json.loads(shlex.split(undo)[-1]) == [
        {"op": "add", "path": "/spec/selector", "value": {"app": "cart"}}
    ]


@pytest.mark.parametrize("saved", [True, False])
def test_later_capture_supplies_the_state(saved, tmp_path):
    def write(name, age_s):
        if saved:
            return save(shop, tmp_path / f"{name}.zip", age_s)
        items = [record.data for record in shop.to_snapshot()]
        (tmp_path / f"{name}.json").write_text(
            json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        )
        return tmp_path / f"{name}.json"

    shop = build_shop()
    healthy = write("healthy", 2_000)
    shop.crash("cart")
    shop.pod("cart")["metadata"]["name"] = "cart-5d9c7b6f48-zzzzz"
    broken = write("broken", 0)
    for files in ([healthy, broken], [broken, healthy]):
        snapshot = meshlab.load_snapshot(*files)
        assert len(snapshot.get_records("Pod")) == 3 and any(healthy.name in note for note in snapshot.notes)
        incident = meshlab.load_incident(files)
        assert "Deployment shop/cart" in list(incident.failing()["object"])
        assert any(healthy.name in note for note in incident.notes)


def add_revision(shop, number, age_s, suffix, **container):
    """Add a revision of cart that has no pods."""
    spec = copy.deepcopy(shop.objects["Deployment", "cart"]["spec"])
    spec["template"]["spec"]["containers"][0].update(image=f"cart:{number}", **container)
    revision = shop.add("ReplicaSet", f"cart-{suffix}", owner=("Deployment", "cart"), spec=spec)
    revision["metadata"].update(creationTimestamp=ago(age_s), annotations={REVISION: str(number)})
    return revision


def get_last_rollout(shop):
    return [change for change in list_history(shop.to_snapshot()) if change.action == "rollout"][-1]


def test_rollback_has_no_undo_with_or_without_a_baseline(tmp_path):
    shop = build_shop()
    first = copy.deepcopy(shop.objects["Deployment", "cart"]["spec"])
    roll_out(shop, "cart", image="cart:2")
    before = save(shop, tmp_path / "before.zip", 800)
    shop.objects["Deployment", "cart"]["spec"] = first
    shop.objects["ReplicaSet", "cart-5d9c7b6f48"]["metadata"]["annotations"] = {REVISION: "3"}
    assert not get_last_rollout(shop).undo
    changes = meshlab.load_incident(shop.save(tmp_path / "now"), baseline=before).changes()
    assert list(changes["undo"].isna() & changes["undo_note"].notna()) == [True]


def test_undo_skips_a_revision_that_never_replaced_its_predecessor():
    shop = build_shop()
    add_revision(shop, 2, 600, "bbbbb")
    add_revision(shop, 3, 300, "ccccc")
    assert [change.undo.split()[-1] for change in list_history(shop.to_snapshot())] == ["--to-revision=1"] * 2


@pytest.mark.parametrize(
    ("events", "has_undo"),
    [
        ([("BackOff", 310, 8)], False),
        ([("Unhealthy", 305, 8)], False),
        ([("Unhealthy", 550, 25)], False),
        ([("FailedScheduling", 1_400, 1)], False),
        ([("FailedScheduling", 1_400, 1), ("Scheduled", 1_300, 1)], True),
        ([("BackOff", 900, 8), ("Started", 890, 1)], True),
        ([("Unhealthy", 305, 1)], True),
    ],
)
def test_undo_never_returns_to_a_revision_that_was_failing(events, has_undo):
    shop = build_shop()
    shop.remove_pod("cart")
    shop.objects["ReplicaSet", "cart-5d9c7b6f48"]["metadata"]["creationTimestamp"] = ago(1_500)
    add_revision(shop, 2, 300, "bbbbb")
    for reason, age_s, count in events:
        shop.add_event("Pod", "cart", reason, "", age_s, count)
    assert bool(get_last_rollout(shop).undo) is has_undo


def test_serving_workload_is_not_sent_back_to_a_short_lived_revision():
    shop = build_shop()
    shop.remove_pod("cart")
    add_revision(shop, 2, 600, "bbbbb")
    add_revision(shop, 3, 300, "ccccc")["status"] = {"readyReplicas": 1}
    assert not get_last_rollout(shop).undo


@pytest.mark.parametrize("changes_image", [True, False])
def test_undo_names_the_configuration_that_it_leaves(changes_image):
    shop = build_shop()
    shop.remove_pod("cart")
    sources = [{"configMapRef": {"name": "settings"}}, {"secretRef": {"name": "login"}}]
    for number, suffix in enumerate(("5d9c7b6f48", "bbbbb"), 1):
        template = add_revision(shop, number, 900 // number, suffix, envFrom=sources)["spec"]["template"]
        template["metadata"]["annotations"] = {"checksum/config": suffix}
        template["spec"]["containers"][0]["image"] = suffix if changes_image else "cart"
    rollout = get_last_rollout(shop)
    assert bool(rollout.undo) is changes_image
    assert "ConfigMap settings" in rollout.undo_note and "Secret login" in rollout.undo_note


@pytest.mark.parametrize(("error", "is_trigger"), [("disk error", False), ("invalid value of POOL", True)])
def test_quiet_rollout_is_the_trigger_only_if_the_error_names_it(error, is_trigger, tmp_path):
    shop = build_shop()
    roll_out(
        shop, "cart", 1_500, env=[{"name": "LEVEL", "value": "info"}, {"name": "POOL", "value": "other"}]
    )
    shop.crash("cart")
    shop.add_event("Pod", "cart", "BackOff", "Back-off restarting failed container", count=29)
    shop.log("cart", f"FATAL {error}")
    assert bool(shop.triage(tmp_path)["ranking"]["causes"][0]["trigger"]) is is_trigger


@pytest.mark.parametrize(("restarts", "is_trigger"), [(7, False), (12, True)])
def test_restart_count_dates_a_crash_loop_without_events(restarts, is_trigger, tmp_path):
    shop = build_shop()
    roll_out(shop, "cart", 2_400, image="cart:2")
    shop.crash("cart")
    shop.pod("cart")["status"]["containerStatuses"][0]["restartCount"] = restarts
    assert bool(shop.triage(tmp_path)["ranking"]["causes"][0]["trigger"]) is is_trigger
