"""The design that `explore` recommends is the cheapest, no worse for anyone, and can be deployed."""

import random

import pandas as pd
import pytest

import meshlab
from meshlab.capacity.explore.workers import with_worker_size
from support.hosted import LARGE, build_hosted_cluster, with_offers

pytestmark = pytest.mark.long
HORIZON = "3mo"


def add_hosted_site(cluster, name, number, **fields):
    network = f"10.{number}.0.0/24"
    return cluster.add_site(name, place="hosted", network=network, latency="30ms", fails="0.3/y", **fields)


@pytest.fixture(scope="module")
def two_chains():
    return meshlab.load("hardened").remove("ethereum", "worker-2", "worker-5")


def test_a_further_offer_does_not_make_the_recommendation_dearer():
    cluster = meshlab.load("reference").remove("solana", "worker-1", "ethereum", "worker-2")
    market = add_hosted_site(cluster, "far", 43, candidate=True, included_traffic="500TB")
    market = with_offers(market, LARGE | {"sites": ["far"], "monthly_cost": 600})
    searches = [design.explore(horizon=HORIZON) for design in (cluster, market)]
    before, after = (search.frontier().loc[search.recommended] for search in searches)
    assert after["usd_per_month"] <= before["usd_per_month"] + 1
    # The offer does make designs without a spare both cheaper and more reliable.
    figures = searches[1].frontier()[["usd_per_month", "failed_request_fraction"]]
    assert (figures < after[figures.columns]).all(axis=1).any()


def explore_total_usd(cluster):
    """Return the recommended design's monthly price with that of the move, and the search."""
    search = cluster.explore(horizon=HORIZON)
    row = search.frontier().loc[search.recommended]
    return row["usd_per_month"] + row["usd_once"] / 3, search


@pytest.mark.parametrize("seed", range(4))
def test_neither_the_first_offer_of_a_site_nor_its_second_makes_the_recommendation_dearer(seed):
    rng = random.Random(seed)
    cluster = build_hosted_cluster().update("dc-1", place=("hosted", "datacentre")[seed % 2])
    rate = rng.randint(3400, 6000)  # Two replicas lack N+1 capacity.
    cluster = cluster.update("ethereum", requests_per_second=rate, max_requests_per_second=4000)
    dear = LARGE | {"sites": ["dc-1"], "monthly_cost": rng.randint(600, 1500)}
    cheap = dear | {"name": "cheap", "monthly_cost": rng.randint(200, 400), "setup_cost": seed // 2 * 5000}

    without, _ = explore_total_usd(cluster)
    with_first, search = explore_total_usd(with_offers(cluster, dear))
    with_second, _ = explore_total_usd(with_offers(cluster, dear, cheap))

    assert with_first <= without + 1
    assert with_second <= with_first + 1
    assert (with_second < with_first - 1) == (not cheap["setup_cost"])
    assert "(priced like worker-2)" in search.frontier().loc[search.recommended, "changes"]
    assert "priced like worker-2" in search.path(search.recommended).loc[1, "change"]


def test_the_first_offer_of_a_site_does_not_make_a_further_worker_dearer():
    cluster = build_hosted_cluster()
    searches = (
        design.explore(horizon=HORIZON, workers=[2, 3], samples=100)
        for design in (cluster, with_offers(cluster, LARGE))
    )
    without, with_first = (search.to_frame()["usd_per_month"].max() for search in searches)
    assert with_first == pytest.approx(without, abs=1)


def test_the_slowest_chain_hides_neither_the_loss_nor_the_gain_of_another(two_chains):
    cluster = add_hosted_site(two_chains, "south", 43, candidate=True, included_traffic="500TB")
    users = [
        {"name": "home", "share": "50%", "latency": {"dc-1": "5ms", "south": "60ms"}},
        {"name": "abroad", "share": "50%", "latency": {"dc-1": "60ms", "south": "8ms"}},
    ]
    # The offer is too small for Solana, which therefore stays slow abroad.
    offer = LARGE | {"sites": ["south"], "cores": 24, "memory": "128GiB", "monthly_cost": 900}
    cluster = with_offers(cluster.update(cluster.name, users=users), offer)
    frontier = cluster.explore(horizon=HORIZON).frontier()
    assert (frontier["p99_tron_abroad_ms"] < 0.6 * frontier["p99_abroad_ms"]).any()

    near = cluster.update("south", candidate=False).update("worker-6", site="south", monthly_cost=900)
    search = near.explore(horizon=HORIZON)
    frame = search.shortlist().filter(like="p99_tron")
    assert (frame.loc[search.recommended] <= 1.1 * frame.loc["today"]).all()


@pytest.mark.parametrize("budget", [None, pytest.param(9000, marks=pytest.mark.nightly)])
def test_an_overloaded_chain_does_not_strip_another(two_chains, budget):
    cluster = two_chains.update("tron", requests_per_second=1e9, max_requests_per_second=4000)
    search = cluster.explore(horizon=HORIZON, budget=budget)
    assert search.design(search.recommended)["solana"].replicas == 2


def test_a_hopeless_chain_keeps_its_replicas(two_chains):
    cluster = two_chains.remove("solana", "worker-1", "worker-4")
    cluster = cluster.update(
        "tron", requests_per_second=180_000, max_requests_per_second=2000, request_retries=2
    )
    assert cluster.explore(horizon=HORIZON).recommended == "today"


@pytest.mark.parametrize(("saving_usd", "is_replaced"), [(30, False), (600, True)])
def test_a_server_is_replaced_only_if_that_pays_back_within_the_horizon(two_chains, saving_usd, is_replaced):
    cluster = two_chains.remove("solana", "worker-1", "worker-4").update("dc-1", place="hosted", uplinks=None)
    cluster = cluster.update("tron", requests_per_second=600, max_requests_per_second=2000)
    cluster = cluster.update("worker-3", monthly_cost=900).update("worker-6", monthly_cost=900)
    search = with_offers(cluster, LARGE | {"monthly_cost": 900 - saving_usd}).explore(horizon="12mo")
    assert (search.recommended != "today") is is_replaced
    assert search.frontier().loc[search.recommended, "payback_months"] < 12


@pytest.mark.nightly
def test_the_rate_to_measure_is_not_that_of_another_chain(two_chains):
    failed = two_chains.availability(service="tron").to_frame().loc["tron", "failed_request_fraction"]
    search = two_chains.explore(horizon=HORIZON, min_availability={"tron": 1 - 1.1 * failed})
    assert search.measurement in ("the recovery time of tron", "the repair time of the servers in dc-1")


def test_an_unknown_load_is_not_n_plus_one_and_frees_no_replica():
    cluster = build_hosted_cluster().add_machine("third", like="worker-2")
    cluster = cluster.update("ethereum", requests_per_second=None, max_requests_per_second=None)
    cluster = cluster.update("ethereum", replicas=3, machines=["worker-2", "worker-5", "third"])
    search = cluster.explore(horizon=HORIZON)
    assert search.design(search.recommended)["ethereum"].replicas == 3
    assert search.frontier().loc[search.recommended, "n_plus_one"] is pd.NA


@pytest.mark.parametrize(("monthly_usd", "kept"), [(550, 0), pytest.param(830, 1, marks=pytest.mark.nightly)])
def test_every_server_is_replaced_only_for_a_large_saving(monthly_usd, kept):
    cluster = build_hosted_cluster().update("ethereum", requests_per_second=600, max_requests_per_second=2000)
    cluster = cluster.update("worker-2", monthly_cost=900).update("worker-5", monthly_cost=900)
    good = LARGE | {"name": "good", "monthly_cost": monthly_usd, "setup_cost": 250}
    lower_rent = LARGE | {"name": "lower-rent", "monthly_cost": monthly_usd - 10, "setup_cost": 12_000}
    search = with_offers(cluster, good, lower_rent).explore()
    assert [worker.offer for worker in search.design(search.recommended).workers].count("good") == 2 - kept
    assert not any(search.path(search.recommended)["problems"])


def test_the_headline_names_a_fork_that_stops_the_current_design():
    cluster = build_hosted_cluster().update("ethereum", image="ethereum/client-go:v1.17.11")
    assert "2027-01-26" in cluster.explore(horizon=HORIZON).title
    assert "2027-01-26" not in cluster.explore(horizon="1mo").title


def test_the_first_offer_of_a_site_does_not_make_a_resized_server_dearer():
    cluster = build_hosted_cluster()
    larger = cluster.machine("worker-2").memory * 2
    cluster = cluster.update("worker-5", memory=f"{larger / 2**30:.0f}GiB", monthly_cost=600)
    huge = {"name": "huge", "sites": ["dc-1"], "cores": 128, "memory": "4TiB", "storage": ["30TB"] * 4}
    for design in (cluster, with_offers(cluster, huge | {"monthly_cost": 3000})):
        resized = with_worker_size(design, "2x-memory", ["worker-2"])
        assert resized.machine("worker-2").monthly_cost == 600
