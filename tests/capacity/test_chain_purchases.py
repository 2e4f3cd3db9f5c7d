"""One purchase schedule for everything that runs out, and its money, checked against arithmetic."""

import random
import re
from datetime import date, timedelta
from math import sqrt

import numpy as np
import pandas as pd
import pytest

import meshlab
from fakes.priced_clusters import DAY, make_busy_reference, make_cloud, make_lab
from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.pool_totals import compute_pool_totals
from meshlab.capacity.explore.sizing import size_workers
from meshlab.capacity.explore.workers import with_worker_size
from meshlab.capacity.forecast import fits
from meshlab.capacity.purchasing.schedule import build_schedule
from meshlab.capacity.report import capacity_plan, compute_answers, html
from meshlab.model.hardware.instances import find_smallest_aws_instance, instance_types
from meshlab.views.panels.components.purchases import render_purchases
from support.forecasts import forecast
from support.single_replicas import accept_single_replicas

HORIZON_DAYS = 730
HORIZON_S = HORIZON_DAYS * 86_400.0
MONTH_DAYS = 365.25 / 12


def with_disk(cluster, machine, size, **fields):
    system_disk = {"name": "sda", "size": "480GB", "system": True, "medium": "ssd"}
    return cluster.update(machine, disks=[system_disk, {"name": "nvme0n1", "size": size, **fields}])


def state_growth(*rows):
    return [dict(zip(("workload", "quantity", "value"), row, strict=True)) for row in rows]


def state_prices(**prices):
    return [{"item": item.replace("_", "-"), "price": price} for item, price in prices.items()]


def get_bill(topology):
    """Return it in whole cents, so that the order of a sum does not matter."""
    return round(monthly_cost(topology, samples=200)[-1].monthly.mid, 2)


@pytest.fixture(scope="module")
def small_disks():
    cluster = accept_single_replicas(make_busy_reference())
    cluster = cluster.update("solana", cores=30).update("ethereum", cores=12)
    cluster = cluster.update("ethereum", storage="1.9TB").update("tron", storage="3.8TB")
    return with_disk(with_disk(cluster, "worker-2", "1.92TB"), "worker-3", "3.84TB")


def test_dates_orders_and_total_follow_from_the_bundled_rates(small_disks):
    prices = state_prices(
        server_disk="240 USD/TB",
        server_memory="12 USD/GiB",
        server_life="48 month",
        transit="0 USD/Mbps-month",
        uplink_1g="100 USD/month",
    )
    cluster = small_disks.update("omni", monthly_cost=250)
    for name, usd in {"worker-1": 1_100, "worker-2": 400, "worker-3": 300}.items():
        cluster = cluster.update(name, monthly_cost=usd)
    result = cluster.with_inputs(prices=prices).size_workers(budget=2_660, on=DAY)
    orders = result.schedule()
    assert orders["purchase_usd"][2] == 0  # Solana's limit is first raised to what its machine has.
    orders = orders.drop(2)
    days = [(day - DAY).days for day in orders["needed_by"].dt.date]

    def draw(low, mode, high):
        return rng.triangular(low, mode, high, 100_000)

    # Sizes in GB on the date of their source, and growth in GB per day. Ethereum is geth and Lighthouse.
    rng = np.random.default_rng(1)
    tron = draw(2_200, 2_300, 2_420) + draw(1.61, 1.79, 3.2) * (DAY - date(2024, 11, 1)).days
    rate = draw(1.07, 1.15, 1.6) + draw(0, 0.05, 0.1)
    ethereum = draw(1_260, 1_320, 1_370) + draw(20, 22, 30) + rate * (DAY - date(2026, 4, 15)).days
    # Solana needs 384 GiB, and a pod can get 496 of the 512. That grows by 0 to 22 % a year, most likely by 10 %.
    solana_days = 365.25 * (496 / 384 - 1) / (0.22 - sqrt(0.1 * 0.22 * 0.12))
    assert np.median(tron) > 3_840 and (result.status, result.date) == ("lost", DAY)
    assert days == pytest.approx([0, np.quantile((0.95 * 1_920 - ethereum) / rate, 0.1), solana_days], abs=2)
    assert (orders["order_by"].dt.date == DAY).tolist() == [True, False, False]
    assert (orders["needed_by"] - orders["order_by"]).dt.days.iloc[-1] == 42
    assert [machine.disks[1].size for machine in result.fixed.workers] == [7.68e12, 3.84e12, 7.68e12]
    assert ["resync" in text for text in orders["change"]] == [True, True, False]

    purchases = [7.68 * 240, 3.84 * 240, 256 * 12]
    increases = [3.84 * 240 / 48, 1.92 * 240 / 48, 256 * 12 / 48]
    aws = 3 * (730.5 * (0.192 + 0.005) + 100 * 0.08) + 6  # traffic costs about 5 USD, and a KMS key 1
    today = aws + 1_100 + 400 + 300 + 250 + 100
    assert orders["purchase_usd"].tolist() == pytest.approx(purchases)
    assert orders["usd_per_month"].tolist() == pytest.approx(today + np.cumsum(increases), abs=1)
    assert result.total_usd == pytest.approx(today * HORIZON_DAYS / MONTH_DAYS + sum(purchases), abs=24)
    assert (result.budget_status, result.budget_date) == ("exceeded", DAY + timedelta(days[2]))


def test_traffic_through_aws_is_billed_grows_and_fills_the_link():
    growth = state_growth(("tron", "traffic", "800 Mbps"), ("tron", "traffic-growth", "25 %/year"))
    prices = state_prices(egress="0.09 USD/GB", transit="0 USD/Mbps-month")
    direct = accept_single_replicas(meshlab.reference()).remove("solana", "ethereum")
    direct = direct.update("dc-1", uplinks=[{"name": "isp", "bandwidth": "10Gbps"}]).with_inputs(
        growth=growth, prices=prices
    )
    tunnelled = direct.update("dc-1", internet_via="us-east-1")
    egress = 800 / 8 / 1_000 * 86_400 * MONTH_DAYS * 0.09
    assert get_bill(tunnelled) - get_bill(direct) == pytest.approx(egress)
    budget = tunnelled.cost().total_usd_per_month + 0.1 * egress
    before, after = (cluster.size_workers(budget=budget, on=DAY) for cluster in (direct, tunnelled))
    assert (before.date, after.date) == (None, DAY + timedelta(365))  # the link between the sites has 1 Gbps
    assert after.total_usd - before.total_usd == pytest.approx(
        1.25 * egress * HORIZON_DAYS / MONTH_DAYS, rel=1e-3
    )
    assert (after.budget_date - DAY).days == pytest.approx(365.25 * 0.1 / 0.25, abs=1)
    assert "us-east-1--dc-1" in after.schedule()["change"].iloc[0]
    assert after.fixed.size_workers(on=DAY).date is None


def test_bundled_egress_has_volume_tiers():
    direct = (
        meshlab.reference()
        .remove("solana", "ethereum")
        .with_inputs(growth=state_growth(("tron", "traffic", "800 Mbps")))
    )
    gigabytes = 800 / 8 / 1_000 * 86_400 * MONTH_DAYS
    usd = 10_000 * 0.09 + 40_000 * 0.085 + 100_000 * 0.07 + (gigabytes - 150_000) * 0.05
    assert get_bill(direct.update("dc-1", internet_via="us-east-1")) - get_bill(direct) == pytest.approx(
        usd, abs=2
    )


def test_replicas_resync_in_turn_and_a_slow_backup_uplink_is_named(small_disks):
    uplinks = [{"name": "fibre", "bandwidth": "1Gbps"}, {"name": "radio", "bandwidth": "10Mbps"}]
    cluster = (
        small_disks.remove("solana", "tron")
        .add_machine("worker-4", like="worker-2")
        .update("dc-1", uplinks=uplinks)
    )
    result = cluster.update("ethereum", replicas=2, machines=["worker-2", "worker-4"]).size_workers(on=DAY)
    backup, first, second = result.schedule().itertuples()
    assert second.needed_by - first.needed_by == timedelta(2)  # A slow resync takes just over a day.
    assert "radio" in backup.change


def test_a_new_chain_server_has_a_price():
    cluster = accept_single_replicas(meshlab.reference()).add_workload(
        "archive", role="ethereum", starts="2027-06-01"
    )
    [order] = cluster.size_workers("12mo", on=DAY).to_dict()["schedule"]["orders"]
    assert order["purchase_usd"] > 7_500 and order["usd_per_month"] is not None


def test_every_view_gives_the_same_date_and_orders(small_disks):
    cluster = small_disks.remove("tron", "solana")
    sizing = cluster.size_workers()
    capacity = cluster.capacity(samples=100)
    comparison = meshlab.compare({"today": cluster}, samples=100)
    report = cluster.report(samples=100)
    editor = re.sub("<[^>]+>", "", render_purchases(cluster, HORIZON_S, 1.0))
    compared_date = comparison.to_frame()["n_plus_one_date"].iloc[0].date()
    assert sizing.date == capacity.headroom.first_limit.date == compared_date
    assert report.sizing.headroom.first_limit.date == compared_date
    pd.testing.assert_frame_equal(capacity.schedule(), sizing.schedule())
    pd.testing.assert_frame_equal(comparison.schedule().loc["today"], sizing.schedule())
    assert report.schedule.to_dict() == sizing.to_dict()["schedule"]
    assert str(report.schedule.orders[0]) in editor and report.sizing.headroom.answer in editor
    assert not any("holds" in text for text in (editor, *map(repr, (sizing, capacity, comparison, report))))


@pytest.mark.parametrize("workers", [0, 5])
def test_the_first_page_is_short_and_has_the_total_one_plot_and_five_risks(small_disks, workers):
    cluster = small_disks
    for number in range(workers):
        cluster = cluster.add_machine(f"extra-{number}", like="worker-3")
    cluster = cluster.update("tron", replicas=workers + 1, machines=[m.name for m in cluster.workers[2:]])
    answers = compute_answers(cluster, samples=100, day=DAY, budget=9_000)
    page, appendix = html(capacity_plan(answers), {"bill": b"x"}).split("<body")[1].split("<nav")
    assert len(re.sub("<[^>]+>", " ", re.sub("</?a[^>]*>", "", page)).split()) < 400
    assert (page.count("<img"), page.count("<li>")) == (
        1,
        5,
    )  # two errors, and three causes of failed requests
    assert f"{answers.schedule.usd_total:,.0f}" in page
    assert all(str(order.needed_by) in page + appendix for order in answers.schedule.orders)
    assert str(answers.schedule.orders[0].needed_by) in page


def test_a_pinned_node_is_plotted_against_its_own_machine():
    totals = compute_pool_totals(size_workers(make_busy_reference(), horizon=HORIZON_S, day=DAY))
    assert (totals.machine, totals.resource) == ("worker-1", "memory")
    assert totals.capacity / 2**30 == pytest.approx(511.5, abs=0.1)
    assert totals.demand["requests"][1, 0] == 384 * 2**30


def test_a_worn_disk_and_a_full_quota_are_ordered():
    cluster = with_disk(
        meshlab.reference().remove("solana", "ethereum"), "worker-3", "7.68TB", endurance="100.5TB"
    )
    cluster = accept_single_replicas(cluster)
    growth = state_growth(("tron", "writes", "1000 GB/day"), ("etcd", "growth", "0.005 GB/day"))
    result = cluster.update("etcd", database_size="1GB").with_inputs(growth=growth).size_workers(on=DAY)
    days = [(day - DAY).days for day in result.schedule()["needed_by"].dt.date]
    assert days == [100, int((0.95 * 2**31 - 1e9) / 5e6)]
    assert result.fixed["etcd"].quota == 6 * 2**30  # 4.65 GB at the horizon, and at most 85 % full
    assert result.fixed.size_workers(on=DAY).schedule().empty


@pytest.mark.parametrize(
    ("fields", "kinds"),
    [({}, ["disk", "volume"]), ({"volume": "zonal", "storage_medium": "gp3"}, ["volume"])],
)
def test_a_measured_volume_is_expanded_and_so_is_its_disk(fields, kinds):
    cluster = with_disk(make_lab(1), "worker-1", "960GB").add_workload(
        "db", storage="200GB", machines="worker-1", **fields
    )
    usage = pd.DataFrame(
        {"time": pd.date_range(end=DAY, periods=241, freq="h"), "db storage (GB)": np.linspace(89, 99, 241)}
    )
    result = cluster.with_inputs(usage=usage).size_workers(on=DAY)
    assert (result.date - DAY).days == pytest.approx(101, abs=1)
    assert [upgrade["kind"] for upgrade in result.to_dict()["fix"]["upgrades"]] == kinds
    assert result.fixed.size_workers(on=DAY).date is None and all(fit.fits for fit in fits(result.fixed))


def test_a_chain_node_that_starts_later_needs_its_disk_then(small_disks):
    cluster = small_disks.remove("solana", "ethereum").update("tron", starts="2027-09-01")
    assert cluster.size_workers(on=DAY).schedule()["needed_by"].dt.date.tolist() == [date(2027, 9, 1)]


def test_demand_that_cannot_apply_is_named():
    note, _ = (
        meshlab.reference()
        .add_demand(at="2027-06-01", scale=2)
        .size_workers("12mo", on=DAY)
        .to_dict()["omissions"]
    )
    assert all(name in note for name in ("solana", "ethereum", "tron"))


def test_an_unpriced_item_makes_the_budget_unknown():
    priced = make_lab(2)
    unpriced = priced.update("worker-1", monthly_cost=None)
    statuses = [c.size_workers(budget=usd).budget_status for c in (priced, unpriced) for usd in (100, 1_000)]
    assert statuses == ["exceeded", "within", "exceeded", "unknown"]


def test_a_resize_keeps_the_cost_and_adds_the_difference():
    cloud = with_worker_size(make_cloud(monthly_cost=100), "m6i.8xlarge")
    assert cloud.workers[0].monthly_cost == pytest.approx(100 + 7 * 0.192 * 730.5, abs=0.01)
    lab = meshlab.load(with_worker_size(make_lab(), "2x").to_dict())
    assert get_bill(lab) == 240 and monthly_cost(lab, samples=2)[-1].missing
    for worker in lab.workers:
        lab = lab.update(worker.name, monthly_cost=70)
    assert get_bill(lab) == 330 and not monthly_cost(lab, samples=2)[-1].missing


def test_every_type_for_a_new_chain_node_has_a_price():
    sampler = PriceSampler(1, 0)
    sizes = {(size.cores, size.memory) for size in instance_types("aws") if "6i." in size.name}
    assert all(sampler.has_price(find_smallest_aws_instance(*size)) for size in sizes)
    assert sampler.get_median_price("r6i.12xlarge") == pytest.approx(3.024)
    assert sampler.get_median_price("m6i.8xlarge", "eu-west-1") == pytest.approx(2 * 0.856)
    assert [sampler.is_derived_price(name) for name in ("m6i.8xlarge", "m6i.4xlarge", "g5.xlarge")] == [
        True,
        False,
        False,
    ]


@pytest.mark.parametrize(("machine", "cores", "needed"), [("worker-1", 20, 32), ("worker-2", 7, 8)])
def test_vendors_needs_count_threads(machine, cores, needed):
    cluster = meshlab.reference().update(machine, cores=cores)
    [fit] = (fit for fit in fits(cluster, DAY) if (fit.machine, fit.resource) == (machine, "cores"))
    assert fit.fits and f"needs {needed}" in fit.advice


def draw_chain_cluster(rng):
    cluster = meshlab.reference().update(
        "us-east-1--dc-1", bandwidth=rng.choice(["600Mbps", "1Gbps", "10Gbps"])
    )
    for chain, cores, memory in (("solana", 26, 400), ("ethereum", 9, 52), ("tron", 13, 44)):
        [machine] = cluster.workload(chain).machines
        cluster = with_disk(
            cluster.update(chain, storage="900GB"),
            machine,
            f"{rng.uniform(1, 7):.2f}TB",
            endurance=rng.choice(["100TB", "600TB", "14PB"]),
        )
        cluster = cluster.update(
            machine,
            cores=cores + rng.randrange(12),
            memory=f"{memory * rng.uniform(1, 1.8):.0f}GiB",
            monthly_cost=rng.choice([None, 300, 1_100]),
            network_rate=rng.choice(["700Mbps", "10Gbps", "10Gbps"]),
        )
    if rng.random() < 0.3:
        cluster = cluster.add_machine("worker-4", like="worker-2").update(
            "ethereum", replicas=2, machines=["worker-2", "worker-4"]
        )
    if rng.random() < 0.3:
        cluster = cluster.update("dc-1", internet_via="us-east-1")
    return cluster.update("etcd", database_size=f"{rng.uniform(0.5, 2.1):.2f}GB")


@pytest.mark.parametrize(
    "seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(3, 40))]
)
def test_orders_applied_on_their_dates_leave_nothing_exhausted_and_never_lower_the_bill(seed):
    rng = random.Random(seed)
    design = draw_chain_cluster(rng)
    horizon = rng.choice([0.5, 1, 2]) * HORIZON_S
    schedule = build_schedule(size_workers(design, horizon=horizon, day=DAY))

    def list_exhausted(day):
        """Ask the forecast, with other samples. Orders accept a risk of 10 %; 13 % is six standard errors more."""
        days = (day - DAY).days - 2
        resources = forecast(design, horizon=days * 86_400.0, samples=4_000, seed=seed + 1, day=DAY)
        return [(item.subject, item.resource) for item in resources if item.within_horizon > 0.13]

    assert list_exhausted(schedule.end)
    for size in ("1.5x-memory", "2x-cpu", "4x"):
        assert get_bill(with_worker_size(design, size)) >= get_bill(design)
    for order in schedule.orders:
        assert not list_exhausted(order.needed_by)
        before, design = design, order.change.apply(design)
        assert get_bill(design) >= get_bill(before)
    assert not list_exhausted(schedule.end)
    assert size_workers(meshlab.load(design.to_dict()), horizon=horizon, day=DAY).fix is None
