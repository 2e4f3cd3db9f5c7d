"""N+1 per node pool, its exceptions, and measured use. Each worker has 15 GiB and 7.95 cores allocatable."""

import json

import pytest
from shop_cluster import DAY, DAYS, GIB, analyse_capacity, make_frame, shop
from typer.testing import CliRunner

from meshlab.commands.cli import app
from meshlab.model.scheduling.pools import infer_pools
from support.losses import n_plus_one

WORKERS = ("wk-1", "wk-2", "wk-3")
WEB_GROWTH = [{"workload": "web", "quantity": "memory-growth", "value": "1 GiB/month"}]
GPU = {"nvidia.com/gpu": 1}


def running_shop(memory="3GiB", replicas=6, **sections):
    """Return the shop with its web pods on stated machines, as after an import."""
    web = {"name": "web", "replicas": replicas, "cores": 0.1, "memory": memory, "machines": list(WORKERS)}
    return shop(applications=[web], **sections)


def add_pool(cluster, name, count, **fields):
    fields = {"labels": {"node-pool": name}, "taints": [f"{name}:NoSchedule"], "monthly_cost": 50} | fields
    for n in range(1, count + 1):
        cluster = cluster.add_machine(f"{name}-{n}", like="wk-1", **fields)
    return cluster


def measure_nodes(values, unit="memory (GiB)", nodes=WORKERS):
    return {f"{name} {unit}": values + 0 * DAYS for name in nodes}


def size(cluster):
    return cluster.size_workers(on=DAY).to_dict()


@pytest.mark.parametrize(
    ("fields", "kind"),
    [
        ({"node_selector": "kubernetes.io/hostname=wk-1", "machines": "wk-1"}, "pinned"),
        ({"node_affinity": ["metadata.name in (wk-2)"]}, "pinned"),
        ({"storage": "1GiB", "machines": "wk-1"}, "pinned"),
        ({"node_selector": "pool=retired"}, "already-pending"),
        ({"memory": "500GiB"}, "already-pending"),
        ({"extended_resources": GPU}, "already-pending"),
        ({"priority": -1, "memory": "8GiB", "replicas": 3}, "expendable"),
    ],
)
def test_an_exception_changes_neither_the_table_nor_the_date_nor_the_fix(fields, kind):
    plain = running_shop(growth=WEB_GROWTH)
    cluster = plain.add_workload("odd", **{"cores": 0.1} | fields)
    expected, result = size(plain), size(cluster)
    assert [(pods["workload"], pods["kind"]) for pods in result["exceptions"]] == [("odd", kind)]
    assert (result["status"], result["days"], result["fix"]) == ("ends", 61, expected["fix"])
    assert all(loss.survives for loss in n_plus_one(cluster))
    assert "pods-pending-after-loss" not in cluster.review().to_frame().index


def test_placeholder_pods_do_not_shorten_the_forecast_of_a_node():
    plain = running_shop(growth=WEB_GROWTH)
    padded = plain.add_workload("pause", machines=WORKERS, priority=-1, memory="8GiB")
    forecasts = [cluster.capacity(on=DAY, samples=100).to_frame() for cluster in (plain, padded)]
    assert forecasts[0].equals(forecasts[1])


def test_pods_that_are_pending_because_the_cluster_is_full_are_no_exception():
    cluster = running_shop("6GiB").add_workload("late", memory="4GiB")
    result = size(cluster)
    assert (result["status"], result["exceptions"], result["pending"]) == ("lost", [], ["late"])
    assert not any(loss.has_capacity for loss in n_plus_one(cluster))
    assert result["fix"]["added_memory"] > 0


def test_the_only_worker_is_no_exception():
    cluster = shop().remove("wk-2", "wk-3").update("web", replicas=1, node_selector="kubernetes.io/os=linux")
    assert analyse_capacity(cluster).headroom.status == "lost"


@pytest.mark.parametrize("taints", [[], ["gpu:NoSchedule"]])
def test_a_single_gpu_node_has_its_own_optional_fix(taints):
    cluster = add_pool(
        running_shop(growth=WEB_GROWTH), "gpu", 1, taints=taints, labels={}, extended_resources=GPU
    )
    result = size(cluster.add_workload("model", memory="14GiB", extended_resources=GPU, tolerations=["gpu"]))
    pools = {pool["machines"][0]: pool for pool in result["pools"]}
    assert (result["days"], result["pool"], result["exceptions"][0]["kind"]) == (61, "workers", "pinned")
    assert all(worker["like"] in WORKERS for worker in result["fix"]["added"])
    assert pools["gpu-1"]["status"] == "single-node"
    assert {worker["like"] for worker in pools["gpu-1"]["fix"]["added"]} == {"gpu-1"}


def test_each_pool_has_its_own_date_resource_and_fix():
    growth = [*WEB_GROWTH, {"workload": "job", "quantity": "cores-growth", "value": "20 %/y"}]
    cluster = add_pool(running_shop(growth=growth), "batch", 2).add_workload(
        "job", replicas=2, cores=3.5, node_selector="node-pool=batch", tolerations=["batch"]
    )
    sizing = cluster.size_workers(on=DAY)
    workers, batch = sizing.to_dict()["pools"]
    assert (workers["name"], workers["resource"], sizing.date) == ("workers", "memory", DAY.replace(month=5))
    # Two pods fill 7.95 cores at 3.975 each, which is 13.6 % more than today.
    assert (batch["name"], batch["resource"], batch["date"]) == ("batch", "cores", "2026-12-04")
    assert ([worker["like"] for worker in batch["fix"]["added"]], batch["fix"]["costs_more_per_month"]) == (
        ["batch-1"],
        50,
    )
    assert sizing.fixed.size_workers(on=DAY).status == "holds"


@pytest.mark.parametrize(
    ("fields", "selector", "expected"),
    [
        ({"labels": {"eks.amazonaws.com/nodegroup": "spot"}}, "", "spot"),
        ({"labels": {"node-role.kubernetes.io/storage": ""}}, "", "storage"),
        ({"taints": ["dedicated=db:NoSchedule"]}, "", "dedicated=db"),
        ({"labels": {"disk": "nvme"}}, "disk=nvme", "disk=nvme"),
        ({"memory": "64GiB"}, "", "8 cores and 64 GiB"),
        ({"labels": {"disk": "nvme"}}, "", None),
        ({"unschedulable": True}, "", None),
    ],
)
def test_pools_are_inferred(fields, selector, expected):
    cluster = add_pool(shop(), "new", 2, **{"labels": {}, "taints": []} | fields).update(
        "db", node_selector=selector
    )
    assert {pool.machines: pool.name for pool in infer_pools(cluster)}.get(("new-1", "new-2")) == expected


def test_nodes_of_different_sizes_stay_one_pool_rather_than_stand_alone():
    assert infer_pools(shop().update("wk-3", memory="32GiB"))[0].machines == WORKERS


@pytest.mark.parametrize(
    ("columns", "resource", "days"),
    [
        (measure_nodes(13), "memory", 0),
        (measure_nodes(6, "cpu (cores)"), "cores", 0),
        (measure_nodes(8 + 0.02 * DAYS), "memory", 100),
        (measure_nodes(8 + 0.02 * DAYS) | {"web memory (MiB)": 10 + 0 * DAYS}, "memory", 100),
        (measure_nodes(4.3 + 0.01 * DAYS, "cpu (cores)"), "cores", 100),
        (measure_nodes(6 + 0.05 * DAYS, nodes=["wk-1"]), "memory", 200),
        (measure_nodes(6 + 0.05 * DAYS, nodes=["cp-1"]), "memory", 200),
    ],
)
def test_measured_use_ends_n_plus_one_before_small_requests_do(columns, resource, days):
    result = analyse_capacity(running_shop("100MiB"), usage=make_frame(columns))
    headroom = result.headroom
    assert (headroom.days, headroom.resource, headroom.limited_by) == (
        pytest.approx(days, abs=1),
        resource,
        "measured use",
    )
    assert result.n_plus_one()["survives"].all() == bool(days)


def test_a_short_history_counts_as_a_level_and_grows_by_the_table():
    short = make_frame({"web memory (GiB)": 24 + 0 * DAYS}).tail(72)
    assert analyse_capacity(running_shop("100MiB"), usage=short).headroom.status == "no-growth-data"
    assert analyse_capacity(running_shop("100MiB"), usage=short * 1.5).headroom.status == "lost"
    assert analyse_capacity(running_shop("100MiB", growth=WEB_GROWTH), usage=short).headroom.days == 31


def test_the_earlier_of_requests_and_use_is_reported():
    usage = make_frame({"web memory (GiB)": 6 + 0.1 * DAYS})
    headroom = analyse_capacity(running_shop(growth=WEB_GROWTH), usage=usage).headroom
    [pool] = headroom.pools
    assert (headroom.limited_by, headroom.date) == ("requests", pool.requests_date)
    assert (pool.usage_date - DAY).days == pytest.approx(240, abs=1)


@pytest.mark.parametrize(
    "fields",
    [{"storage": "1GiB"}, {"controller": "daemonset"}, {"priority": -5}],
    ids=lambda fields: next(iter(fields)),
)
def test_use_that_ends_with_its_node_needs_no_room_elsewhere(fields):
    cluster = running_shop("1GiB").add_workload(
        "store", replicas=3, machines=WORKERS, memory="10GiB", **fields
    )
    usage = measure_nodes(2 if "priority" in fields else 12.5)
    assert analyse_capacity(cluster, usage=make_frame(usage)).headroom.status == "holds"


def test_an_idle_tainted_pool_offers_no_room():
    cluster = add_pool(running_shop("100MiB"), "batch", 2)
    usage = make_frame(measure_nodes(11) | measure_nodes(1, nodes=["batch-1", "batch-2"]))
    assert analyse_capacity(cluster, usage=usage).pools()["status"].to_dict() == {
        "workers": "lost",
        "batch": "holds",
    }


def test_a_control_plane_offers_room_only_if_it_runs_pods():
    usage = make_frame(
        measure_nodes(11) | measure_nodes(12, nodes=["cp-1", "cp-2"]) | measure_nodes(2, nodes=["cp-3"])
    )
    untainted = running_shop("100MiB", **{"control-plane": {"allow-scheduling": True}})
    assert analyse_capacity(running_shop("100MiB"), usage=usage).headroom.pool == "workers"
    assert analyse_capacity(untainted, usage=usage).headroom.status == "holds"


def test_the_fix_covers_measured_use():
    cluster = running_shop("100MiB").update("wk-1", monthly_cost=40)
    sizing = cluster.with_inputs(usage=make_frame(measure_nodes(8 + 0.02 * DAYS))).size_workers(on=DAY)
    # 24 GiB grow to 67.8 GiB, which fill five workers.
    assert len(sizing.fixed.workers) == 6
    assert sizing.fixed.size_workers(on=DAY).status == "holds"


def test_unexplained_use_is_reported():
    headroom = analyse_capacity(running_shop("1GiB"), usage=make_frame(measure_nodes(5))).headroom
    assert dict(headroom.unexplained) == {"memory": pytest.approx(9 * GIB)}


@pytest.mark.parametrize(
    ("maximum", "fits", "holds"), [(10, True, True), (15, True, False), (16, False, False)]
)
def test_autoscaler_maxima_are_shown(maximum, fits, holds, tmp_path):
    cluster = running_shop().update("web", max_replicas=maximum)
    arguments = ["capacity", str(cluster.save(tmp_path / "shop.yaml")), "--samples", "200"]
    maxima = json.loads(CliRunner().invoke(app, [*arguments, "--json"]).stdout)["headroom"]["maxima"]
    assert (maxima["fits"], maxima["n_plus_one"]) == (fits, holds)
    assert maxima["summary"] in " ".join(CliRunner().invoke(app, arguments).stdout.split())
    assert maxima["summary"] in analyse_capacity(cluster)._repr_html_()


def test_nothing_is_said_to_fit_beside_a_lack_of_n_plus_one():
    result = analyse_capacity(running_shop("6GiB"))
    assert result.fits
    assert "fits" not in result.title + result.to_dict()["verdict"]


def test_a_measured_control_plane_says_nothing_about_the_workers():
    usage = make_frame(measure_nodes(3, nodes=["cp-1"]))
    assert analyse_capacity(shop(applications=[]), usage=usage).headroom.status == "unknown"
