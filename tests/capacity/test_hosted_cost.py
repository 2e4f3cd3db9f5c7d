"""The bill and the orders of rented servers, against arithmetic by hand."""

import pytest

import meshlab
from support.hosted import LARGE, build_hosted_cluster, with_offers

MONTH_S = 365.25 * 86_400 / 12
MASTERS_USD = 3 * 0.384 * 730.5 + 24 + 7.5 + 6 + 3 * 0.005 * 730.5
"""Three m6i.2xlarge, their volumes with more IOPS and throughput, and their public addresses."""
NO_PEERS = [{"workload": "ethereum", "quantity": "traffic", "mid": 0, "unit": "Mbps"}]
TRAFFIC_PRICE = {"item": "hosted-traffic", "mid": 2, "unit": "USD/TB"}


def get_total(cluster):
    return cluster.cost().total_usd_per_month


def with_requests(cluster, rate, **fields):
    return cluster.update("ethereum", requests_per_second=rate, max_requests_per_second=40_000, **fields)


@pytest.fixture(scope="module")
def metered():
    cluster = build_hosted_cluster().update("dc-1", included_traffic="20TB")
    return cluster.update(cluster.name, growth=NO_PEERS, prices=[TRAFFIC_PRICE])


def test_four_rented_servers_in_three_sites_cost_their_rent():
    cluster = meshlab.load("hardened").remove("tron", "worker-3", "worker-6")
    cluster = cluster.update("dc-1", place="hosted", provider="acme")
    cluster = cluster.add_site("tyo", like="dc-1", network="10.43.0.0/24")
    cluster = cluster.add_site("fsn", like="dc-1", network="10.44.0.0/24", provider="other")
    rents = {"worker-1": 840, "worker-2": 715, "worker-4": 840, "worker-5": 285}
    for name, usd in rents.items():
        cluster = cluster.update(name, monthly_cost=usd)
    cluster = cluster.update("worker-4", site="tyo").update("worker-5", site="fsn")

    assert get_total(cluster) == pytest.approx(MASTERS_USD + sum(rents.values()), rel=0.005)


def test_a_rented_server_without_a_price_is_not_estimated_as_a_bought_one():
    cluster = build_hosted_cluster().update("worker-2", monthly_cost=None)
    assert cluster.cost().to_frame()["usd_per_month"].isna()["rented servers"]
    ordered = with_offers(cluster, LARGE).update("worker-2", offer="large")
    assert get_total(ordered) - get_total(cluster) == pytest.approx(715)


@pytest.mark.parametrize(
    ("rate", "daily_low", "mean_rate"), [(500, 1, 500), (5000, 1, 5000), (5000, 0.4, 3500)]
)
def test_responses_are_billed_beyond_what_the_servers_include(metered, rate, daily_low, mean_rate):
    busy = with_requests(metered, rate, daily_low=daily_low, response_size="10KB")
    extra_tb = max(mean_rate * 10e3 * MONTH_S / 1e12 - 2 * 20, 0)
    assert get_total(busy) - get_total(metered) == pytest.approx(2 * extra_tb)


def test_a_provider_can_have_its_own_price_for_traffic(metered):
    busy = with_requests(metered, 5000, response_size="10KB")
    dearer = busy.update(busy.name, prices=[TRAFFIC_PRICE, TRAFFIC_PRICE | {"region": "acme", "mid": 6}])
    assert get_total(dearer) - get_total(metered) == pytest.approx(3 * (get_total(busy) - get_total(metered)))


def test_responses_to_users_raise_the_transit_of_a_data_centre():
    cluster = meshlab.load("hardened")
    cluster = cluster.update(cluster.name, users=[{"name": "europe", "latency": {"dc-1": "8ms"}}])
    quiet, busy = (
        with_requests(cluster, rate, response_size="10KB").cost().to_frame() for rate in (1000, 10_000)
    )
    item = "IP transit of the chains"
    assert busy.loc[item, "quantity"] - quiet.loc[item, "quantity"] == pytest.approx(9000 * 10e3 * 8 / 1e6)


def test_a_chain_pays_for_its_servers_its_traffic_and_its_proxy(metered):
    cluster = with_requests(metered, 5000, response_size="10KB", proxy={"monthly_cost": 40})
    row = cluster.chains().to_frame().loc["ethereum"]
    usd = 2 * 500 + 2 * (5000 * 10e3 * MONTH_S / 1e12 - 40) + 40

    assert row["usd_per_month"] == pytest.approx(usd)
    assert row["usd_per_million_requests"] == pytest.approx(usd / (5000 * MONTH_S / 1e6))
    assert cluster.cost(by="workload").to_frame().loc["ethereum", "usd_per_month"] == pytest.approx(usd)


def test_a_chain_without_a_rate_has_no_cost_per_request():
    assert build_hosted_cluster().chains().to_frame()["usd_per_million_requests"].isna().all()


def order_disks(cluster):
    """Size a cluster whose chain outgrows its disks in the second year."""
    rows = [
        {"workload": "ethereum", "quantity": "size", "mid": 2, "unit": "TB"},
        {"workload": "ethereum", "quantity": "growth", "mid": 8, "unit": "GB/day"},
    ]
    return cluster.update(cluster.name, growth=rows).size_workers("24mo")


def test_a_full_disk_is_replaced_by_the_cheapest_offer_that_suffices():
    small = LARGE | {"name": "small", "storage": "3.84TB", "monthly_cost": 400}
    huge = LARGE | {"name": "huge", "storage": "30TB", "monthly_cost": 2000}
    sizing = order_disks(with_offers(build_hosted_cluster(), huge, LARGE | {"storage": "10TB"}, small))
    assert [(m.offer, m.monthly_cost) for m in sizing.fixed.workers] == [("large", 715)] * 2
    assert sizing.schedule()["purchase_usd"].sum() == 2 * LARGE["setup_cost"]


def test_an_order_allows_for_the_delivery_of_its_offer():
    quick, slow = (
        order_disks(
            with_offers(build_hosted_cluster(), LARGE | {"storage": "10TB", "delivery": days})
        ).schedule()
        for days in ("2d", "32d")
    )
    assert (quick["order_by"].min() - slow["order_by"].min()).days == 30


def test_no_disk_is_bought_for_a_rented_server():
    schedule = order_disks(build_hosted_cluster()).schedule()
    assert schedule["usd_per_month"].isna().any()
    assert not schedule["purchase_usd"].sum()


@pytest.mark.parametrize(("place", "offers", "usd"), [("datacentre", [], 500), ("hosted", [LARGE], 715)])
def test_a_further_replica_is_rented_rather_than_bought(place, offers, usd):
    cluster = with_offers(build_hosted_cluster().update("dc-1", place=place), *offers)
    for name in ("worker-2", "worker-5"):
        cluster = cluster.update(name, cores=48, memory="384GiB")
    sizing = cluster.update("ethereum", requests_per_second=5000, max_requests_per_second=4000).size_workers(
        "6mo"
    )

    assert [machine.monthly_cost for machine in sizing.fixed.workers if machine.name not in cluster] == [usd]
    assert sizing.schedule()["purchase_usd"].sum() == sum(offer["setup_cost"] for offer in offers)


def test_the_price_of_traffic_is_used_even_while_the_allowance_suffices(metered):
    notes = metered.update("dc-1", included_traffic="9000TB").cost().notes
    assert notes and not any("unused" in note for note in notes)
