"""Servers with a purchase price: their part of the bill, and the month in which buying pays."""

import math

import pytest

import meshlab
from support.hosted import LARGE, build_hosted_cluster, with_offers

LIFE = [{"item": "server-life", "price": 50, "unit": "month"}]
OWN = LARGE | {"name": "own", "monthly_cost": 115, "setup_cost": 0, "purchase_cost": 9_100}


def get_costs(cluster):
    return cluster.cost(samples=100).to_frame()["usd_per_month"]


def build_small_cluster():
    cluster = meshlab.new_cluster("lab", workers=1, cores=8, memory="16GiB", monthly_cost=500)
    return cluster.with_inputs(prices=LIFE)


def compare(**designs):
    return meshlab.compare(designs, samples=100)


def test_the_bill_depreciates_a_purchase_in_place_of_the_estimate():
    cluster = meshlab.reference().with_inputs(prices=LIFE)
    for worker in cluster.workers:
        cluster = cluster.update(worker.name, purchase_cost=10_000)
    costs = get_costs(cluster)
    assert costs.filter(like="depreciation").to_dict() == {"bought servers, depreciation": 600}
    assert costs["servers of 32 cores, colocation"] > 0


def test_a_purchase_price_leaves_the_running_cost_unknown():
    cluster = build_hosted_cluster().update("worker-2", monthly_cost=None, purchase_cost=9_000)
    assert math.isnan(get_costs(cluster)["rented servers"])
    assert {share["name"]: share["is_at_least"] for share in cluster.cost(by="workload").to_dict()["shares"]}[
        "ethereum"
    ]


@pytest.mark.parametrize("order", [("rent", "buy"), ("buy", "rent")])
@pytest.mark.parametrize(("running", "months"), [(100, 23.75), (500, math.inf), (None, math.nan)])
def test_buying_pays_when_the_saved_rent_equals_the_price(order, running, months):
    rent = build_small_cluster()
    designs = {"rent": rent, "buy": rent.update("worker-1", monthly_cost=running, purchase_cost=9_500)}
    comparison = compare(**{label: designs[label] for label in order})
    row = comparison.to_frame().loc["buy"]
    assert (row["usd_once"], row["payback_months"]) == pytest.approx((9_500, months), nan_ok=True)
    assert ("pays in month 24" in comparison.title) == (running == 100)


def test_a_bought_offer_is_set_against_the_rented_one_and_saves_its_setup_fee(tmp_path):
    site = build_small_cluster().sites[0].name
    today = with_offers(build_small_cluster().update(site, place="hosted"), LARGE, OWN)
    rent, buy = (today.add_machine("new", site=site, offer=name) for name in ("large", "own"))
    buy.save(tmp_path / "buy.yaml")
    frame = compare(today=today, rent=rent, buy=meshlab.load(tmp_path / "buy.yaml")).to_frame()
    assert frame["payback_months"].dropna().to_dict() == {"buy": pytest.approx(9_000 / 600)}


def test_the_bill_has_the_storage_of_the_backups():
    cluster = meshlab.reference()
    backed_up = cluster.update(cluster.name, backups={"url": "s3://acme/prod", "region": "us-east-1"})
    priced = backed_up.with_inputs(prices=[{"item": "backup-storage", "price": "7 USD/month"}])
    assert get_costs(priced).sum() - get_costs(cluster).sum() == pytest.approx(7)


def test_a_copy_of_a_machine_has_the_price_of_its_row():
    cluster = build_small_cluster().with_inputs(prices=[{"item": "worker-1", "price": "285 USD/month"}])
    assert cluster.add_machine("spare", like="worker-1")["spare"].monthly_cost == 285


def test_nothing_can_be_bought_in_a_cloud():
    cluster = meshlab.reference()
    with pytest.raises(meshlab.InputError, match="master-1 has a `purchase-cost`"):
        cluster.update("master-1", purchase_cost=9_500)
    with pytest.raises(meshlab.InputError, match="own has a `purchase-cost`"):
        with_offers(cluster, OWN | {"sites": ["us-east-1"]})
