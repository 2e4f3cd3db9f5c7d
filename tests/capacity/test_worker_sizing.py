"""The cheapest change that keeps N+1 capacity, checked against arithmetic and an exhaustive search."""

import json
import random
from datetime import date, timedelta

import pytest

import meshlab
from meshlab.capacity.explore import workers
from support.losses import survives

DAY = date(2027, 1, 1)


def make_lab(replicas=6, **machine):
    """Return a cluster with three workers, each of which fits two of the pods."""
    cluster = meshlab.new_cluster("lab", cores=8, memory="16GiB", **machine)
    return cluster.add_workload("shop", replicas=replicas, memory="6GiB")


def make_aws_cluster(zones="abc"):
    cluster = meshlab.reference().remove("solana", "ethereum", "tron", "dc-1")
    for n, zone in enumerate(zones, 1):
        cluster = cluster.add_machine(f"node-{n}", like="master-1", role="worker", zone=f"us-east-1{zone}")
    return cluster


def make_virtualised_lab(**host):
    spec = make_lab().to_dict()
    spec["hosts"] = [{"name": f"pve-{n}", "monthly-cost": 100, **host} for n in (1, 2, 3)]
    for machine in spec["machines"]:
        machine["host"] = f"pve-{machine['name'][-1]}"
    return meshlab.load(spec)


def find_verified_fix(cluster):
    sizing = cluster.size_workers(on=DAY)
    assert survives(meshlab.load(sizing.fixed.to_dict()), capacity_only=True)
    return json.loads(json.dumps(sizing.to_dict(), allow_nan=False))["fix"]


@pytest.mark.parametrize(("replicas", "added"), [(5, 1), (6, 1), (7, 2), (40, 18)])
def test_the_fix_adds_just_enough_workers(replicas, added):
    result = find_verified_fix(make_lab(replicas, monthly_cost=40))
    assert (len(result["added"]), result["resized"], result["costs_more_per_month"]) == (
        added,
        [],
        40 * added,
    )


def test_a_cluster_with_spare_capacity_needs_no_fix():
    sizing = make_lab(4).size_workers()
    assert (sizing.status, sizing.fixed, len(sizing.to_frame())) == ("no-growth-data", None, 0)


def test_the_fix_lasts_until_the_horizon():
    row = {"workload": "shop", "quantity": "replicas-growth", "mid": 0.01, "unit": "pods/day"}
    cluster = make_lab(4, monthly_cost=40).update("lab", growth=[row])
    sizing = cluster.size_workers("730d", on=DAY)
    assert (sizing.status, sizing.date) == ("ends", DAY + timedelta(100))
    assert len(sizing.fixed.workers) == 7  # eleven pods on six workers, and one to lose
    assert sizing.fixed.size_workers("730d", on=DAY).status == "holds"


def test_unknown_sizes_give_no_recommendation():
    sizing = meshlab.new_cluster("lab").add_workload("shop", replicas=9, memory="60GiB").size_workers()
    assert (sizing.status, sizing.fixed) == ("unknown", None)


def test_oversized_pod_needs_unpriced_resize():
    result = find_verified_fix(make_lab(2, monthly_cost=40).update("shop", memory="20GiB"))
    assert (result["size"], result["added"], result["costs_more_per_month"]) == ("1.5x-memory", [], None)


def test_new_workers_join_selected_pool():
    cluster = make_lab(1, monthly_cost=40).add_machine("gpu-1", like="worker-1", labels={"node_pool": "gpu"})
    cluster = cluster.add_machine("gpu-2", like="gpu-1")
    cluster = cluster.add_workload("model", replicas=2, memory="9GiB", node_selector="node_pool=gpu")
    assert [worker["like"] for worker in find_verified_fix(cluster)["added"]] == ["gpu-1"]


def test_a_pod_beyond_every_size_has_no_fix():
    result = make_lab().update("shop", memory="1TiB").size_workers().to_dict()
    assert (result["status"], result["fix"], result["covered_domains"]) == ("lost", None, [])


def test_workers_in_one_zone_get_a_peer_in_another():
    (added,) = find_verified_fix(make_aws_cluster("aa").add_workload("shop", replicas=2, memory="4GiB"))[
        "added"
    ]
    assert added["zone"] != "us-east-1a"


def test_zonal_volume_needs_worker_in_same_zone():
    cluster = make_aws_cluster().add_workload(
        "db", machines="node-2", memory="4GiB", storage="10GiB", volume="zonal"
    )
    assert [worker["zone"] for worker in find_verified_fix(cluster)["added"]] == ["us-east-1b"]


@pytest.mark.parametrize(
    ("host", "price"), [({"memory": "32GiB"}, 100), ({"memory": "64GiB"}, 0), ({}, None)]
)
def test_vm_is_free_only_with_known_host_capacity(host, price):
    assert find_verified_fix(make_virtualised_lab(**host))["costs_more_per_month"] == price


@pytest.mark.parametrize("seed", range(4))
def test_no_uniform_count_and_size_is_cheaper(seed):
    rng = random.Random(seed)
    cluster = make_aws_cluster()
    for name in "abc":
        requests = {"cores": rng.choice([0.25, 1]), "memory": f"{rng.randint(2, 7)}GiB"}
        cluster = cluster.add_workload(name, replicas=rng.randint(4, 6), **requests)

    def price(design):
        return design.cost(samples=200).to_dict()["total"]["mid"]

    prices = []
    for size in ("1x", "m6i.2xlarge"):
        designs = (
            workers.with_worker_count(workers.with_worker_size(cluster, size), str(n)) for n in range(3, 20)
        )
        prices.append(
            price(next(candidate for candidate in designs if survives(candidate, capacity_only=True)))
        )
    assert price(cluster.size_workers().fixed) <= min(prices)


@pytest.mark.parametrize("machine", [{"monthly_cost": 40}, {}])
def test_explore_rejects_designs_without_n_plus_one(machine):
    result = make_lab(**machine).explore(workers=[3, 4, 5], samples=200).to_dict()
    assert [design["missed"] for design in result["designs"][:2]] == [["n+1"], []]
    assert result["recommendation"]["design"] == "workers=4"


@pytest.mark.parametrize(
    "varied",
    [{"workers": -1}, {"workers": 5000}, {"workers": 2}, {"worker_size": "0x"}, {"worker_size": "m6i.large"}],
)
def test_an_impossible_count_or_size_is_an_input_error(varied):
    with pytest.raises(meshlab.InputError) as caught:
        meshlab.reference().explore(samples=200, **varied)
    assert str(*varied.values()) in caught.value.problems[0].file


def test_the_report_recommends_the_fix_with_its_price():
    cluster = make_lab(monthly_cost=40)
    report = cluster.report(samples=200)
    assert report.to_frame().loc["Until when?", "verdict"] == "✖ no"
    actions = report.actions().to_frame()
    row = actions[actions["action"].str.lower() == find_verified_fix(cluster)["description"].lower()]
    assert row["monthly_cost"].tolist() == ["+40"]


def test_a_saved_spec_still_finds_its_price_table(tmp_path):
    (tmp_path / "copy").mkdir()
    (tmp_path / "ours.csv").write_text("item,mid,unit\nworker-1,12,USD/month\n")
    cluster = meshlab.load(make_lab().save(tmp_path / "lab.yaml")).update("lab", prices="ours.csv")
    saved = meshlab.load(cluster.save(tmp_path / "copy/lab.yaml"))
    assert saved.cost(samples=200).to_dict()["total"]["mid"] == pytest.approx(12)


def test_default_search_rebalances_and_rejects_unpriced():
    cluster = make_lab(12, monthly_cost=40).update("shop", machines=["worker-1", "worker-2", "worker-3"])
    result = cluster.explore(samples=200)
    assert result.recommended == "workers=7"
    assert result.to_frame().loc["worker-size=2x", "verdict"] == "rejected: price"


def make_memory_bound_cluster(instance_type="m6i.xlarge", **machine):
    """Return three 16 GiB workers in three zones, and pods that need 48 GiB after the loss of one zone."""
    cluster = make_aws_cluster()
    for n in (1, 2, 3):
        cluster = cluster.update(f"node-{n}", instance_type=instance_type, cores=4, memory="16GiB", **machine)
    return cluster.add_workload("shop", replicas=12, cores=0.1, memory="4GiB")


def test_the_fix_considers_other_series():
    fix = find_verified_fix(make_memory_bound_cluster())
    assert (fix["size"], fix["cost_is_at_least"]) == ("r5.xlarge", False)
    assert fix["costs_more_per_month"] == pytest.approx(3 * (0.252 - 0.192) * 730.5)


def test_the_fix_considers_your_prices_but_keeps_the_architecture():
    prices = [{"item": name, "price": "0.2 USD/h"} for name in ("r7g.xlarge", "r6a.xlarge")]
    for current, expected in (("m6i.xlarge", "r6a.xlarge"), ("m7g.xlarge", "r7g.xlarge")):
        assert (
            find_verified_fix(make_memory_bound_cluster(current).with_inputs(prices=prices))["size"]
            == expected
        )


def test_a_disk_without_a_price_makes_the_cost_a_lower_bound():
    cluster = make_memory_bound_cluster(
        disks=[{"name": "system", "size": "100GiB", "medium": "unknown", "system": True}]
    )
    options = cluster.size_workers(on=DAY).to_dict()["options"]
    [copies] = [o for o in options if not o["resized"] and o["added"][0]["instance_type"] == "m6i.xlarge"]
    assert copies["cost_is_at_least"]
    assert copies["costs_more_per_month"] >= len(copies["added"]) * 0.192 * 730.5


def test_burstable_types_do_not_fix_a_lack_of_cpu():
    cluster = make_memory_bound_cluster().update("shop", cores=1, memory="100MiB")
    options = cluster.size_workers(on=DAY).to_dict()["options"]
    assert options
    assert not any("t3" in option["description"] for option in options)
