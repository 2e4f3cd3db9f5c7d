"""Designs are compared on equal assumptions, and only what `check` accepts is offered."""

from __future__ import annotations

import json
from datetime import date

import pytest

import meshlab
from meshlab.api.analysis.check import ChangeChecker
from meshlab.capacity.explore.control_plane import spread_over_regions
from meshlab.capacity.forecast.exhaustion import list_exhaustions
from meshlab.model.network.internet import get_internet_routes
from support.searches import get_designs

REFERENCE = meshlab.reference()
SYSTEM_DISK = {"name": "sda", "size": "480GB", "medium": "ssd", "system": True}


def list_disks(size):
    return [SYSTEM_DISK, {"name": "nvme0n1", "size": size, "medium": "nvme", "endurance": "14PB"}]


def test_links_to_more_regions_are_not_more_uplinks():
    spread = spread_over_regions(REFERENCE)
    assert get_internet_routes(spread).uplinks["dc-1"] == get_internet_routes(REFERENCE).uplinks["dc-1"]
    before, after = (
        c.availability("ethereum").services["ethereum"].unavailability for c in (REFERENCE, spread)
    )
    assert after == pytest.approx(before)
    for name in ("dc-1-uplink", "us-east-1--dc-1"):
        assert not spread.fail(name).to_frame().loc[["ethereum", "mesh"], "serving"].any()


def test_pricing_the_servers_keeps_the_estimates_of_the_network():
    def list_network_costs(cluster):
        costs = cluster.cost(samples=200).to_frame()
        return costs[costs.index.str.contains("uplink|transit")]

    priced = REFERENCE
    for worker in REFERENCE.workers:
        priced = priced.update(worker.name, monthly_cost=500)
    assert len(list_network_costs(REFERENCE)) == 2
    assert list_network_costs(priced).equals(list_network_costs(REFERENCE))


def test_headroom_offers_a_chain_only_the_machines_that_check_accepts():
    cluster = REFERENCE.remove("solana").update("worker-1", disks=list_disks("960GB"))
    assert cluster.headroom("ethereum").to_frame().loc["ethereum", "replicas"] == 0
    spare = cluster.add_machine("worker-4", like="worker-2")
    assert spare.headroom("ethereum").to_frame().loc["ethereum", "replicas"] == 1
    assert spare.update("ethereum", machines=["worker-2", "worker-4"]).check(against=spare).passed


def test_headroom_counts_the_space_for_local_volumes():
    cluster = meshlab.new_cluster("lab", workers=1, cores=16, memory="64GiB")
    cluster = cluster.update("worker-1", disks=list_disks("1TB")).add_workload(
        "db", memory="1GiB", storage="300GB"
    )
    assert cluster.headroom("db").to_frame().loc["db", "replicas"] == 2


def test_explore_recommends_the_best_design_that_passes_the_check(monkeypatch):
    def recommend(rejected_worker_counts):
        def list_problems(_, design):
            return ["no"] * (len(design.workers) in rejected_worker_counts)

        monkeypatch.setattr(ChangeChecker, "list_problems", list_problems)
        return REFERENCE.explore(spare_workers=[0, 1, 2], budget=9000, horizon="12mo", samples=200)

    result = recommend({4})
    assert result.recommended == "spare-workers=2"
    assert result.to_frame().loc["spare-workers=1", "verdict"] == "rejected: check"
    assert recommend({4, 5}).recommended == "today"


def test_explore_does_not_meet_a_limit_with_a_design_that_check_rejects():
    result = REFERENCE.explore(
        zones=[3, "regions"], min_availability={"etcd": 0.999999}, horizon="12mo", samples=200
    )
    assert (result.recommended, get_designs(result)["zones=regions"]["missed"]) == (None, ["check"])


def test_a_generic_estimate_does_not_reject_the_fix():
    lab = meshlab.new_cluster("lab", cores=8, memory="32GiB")
    today = get_designs(lab.explore(masters=3, horizon="120mo", samples=200))["today"]
    assert today["exhausted_after_months"]["p10"] < 120 and not today["rejected"]


def import_node(tmp_path, image, *args):
    container = {
        "name": "node",
        "image": image,
        "args": args,
        "volumeMounts": [{"name": "data", "mountPath": "/d"}],
    }
    pod = {"containers": [container], "nodeSelector": {"kubernetes.io/hostname": "worker-1"}}
    claim = {"storageClassName": "local-path", "resources": {"requests": {"storage": "1700Gi"}}}
    spec = {
        "template": {"spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    file = tmp_path / "node.json"
    file.write_text(
        json.dumps(
            {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "node"}, "spec": spec}
        )
    )
    cluster = meshlab.new_cluster("lab", cores=32, memory="512GiB").update(
        "worker-1", disks=list_disks("1.92TB")
    )
    return meshlab.load(cluster.import_workloads(file).to_dict())


@pytest.mark.parametrize(
    ("image", "argument", "fills_disk"),
    [
        ("ethereum/client-go:v1.17.11", "--datadir=/d", True),
        ("ghcr.io/dysnix/docker-agave:v4.4.0", "--ledger=/d", True),
        ("tronprotocol/java-tron:GreatVoyage-v4.8.2", "-d=/d", True),
        ("ethereum/client-go:v1.17.11", "--sepolia", False),
        ("ethereum/client-go:v1.17.11", "attach", False),
    ],
)
def test_an_imported_mainnet_node_gets_the_forecast_of_its_chain(tmp_path, image, argument, fills_disk):
    cluster = import_node(tmp_path, image, argument)
    assert not cluster["node"].role, "plans must not deploy it"
    exhaustions = list_exhaustions(cluster, date(2027, 1, 1), 730, 1.0)
    assert any(item.date and "node" in item.users for item in exhaustions) == fills_disk
    assert list(cluster.chains().to_frame().index) == (["node"] if fills_disk else [])


def test_the_claim_of_an_imported_node_can_run_out_before_its_disk(tmp_path):
    cluster = import_node(tmp_path, "ghcr.io/dysnix/docker-agave:v4.4.0", "--ledger=/d")
    chains = cluster.update("worker-1", disks=list_disks("15.36TB")).chains().to_frame()
    assert chains.loc["node", "limited_by"] == "volume"
