"""The first page of a capacity plan, checked against arithmetic."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import date, timedelta

import pytest

import meshlab
from meshlab.api.orders import format_order_frame
from meshlab.base.reporting.blocks import Table, to_plain_text
from meshlab.capacity.explore.worker_change import WorkerChange
from meshlab.capacity.purchasing.bill_steps import list_bill_steps
from meshlab.capacity.purchasing.schedule import Order, Schedule
from meshlab.capacity.report import Answers, capacity_plan, compute_answers, html, markdown
from meshlab.capacity.report.text import format_summary
from meshlab.views.plots.pool_capacity import plot_bill

DAY = date(2027, 1, 1)


def make_lab(replicas: int, **options: float) -> meshlab.Cluster:
    """Return a cluster whose three workers hold two pods each."""
    lab = meshlab.new_cluster("lab", workers=3, cores=8, memory="16GiB", **options)
    return lab.add_workload("shop", replicas=replicas, cores=1, memory="6GiB")


def make_schedule(*prices: float | None) -> Schedule:
    """Return one order a day, on top of a bill of 1,000 USD."""
    days = [DAY + timedelta(number) for number in range(len(prices))]
    changes = [WorkerChange(monthly=usd, brief=f"order for {usd}") for usd in prices]
    orders = tuple(Order(day, day, change, None) for day, change in zip(days, changes, strict=True))
    bills = ((DAY, 1_000 + sum(filter(None, prices)), 0.0),)
    return Schedule(DAY, days[-1], orders, 1_000, None in prices, bills=bills)


def read_amounts(table: Table) -> list[int]:
    """Return the numbers in the last column."""
    cells = (to_plain_text(row[-1]).replace("−", "-") for row in table.rows)
    return [int(re.sub(r"[^-\d]", "", cell)) for cell in cells if cell]


@pytest.fixture(scope="module")
def doubled() -> Answers:
    cluster = meshlab.load("hardened")
    for name in ("solana", "ethereum"):
        cluster = cluster.update(name, requests_per_second=700, max_requests_per_second=1000)
    return compute_answers(cluster.add_demand(at="2028-01-01", scale=2), samples=100, day=DAY)


def test_the_orders_and_the_parts_of_the_bill_add_up(doubled: Answers) -> None:
    summary = capacity_plan(doubled).summary
    today, *steps, after = read_amounts(summary.orders)
    assert today + sum(steps) == after == round(doubled.schedule.orders[-1].usd_per_month)
    assert sum(steps[:2]) == pytest.approx(after - today, rel=0.02)
    *parts, total = summary.bill_parts.values()
    assert sum(parts) == total == today
    assert sum(read_amounts(summary.chains)) == summary.bill_parts["chains"]


def test_every_form_has_the_costliest_order_and_both_bills(doubled: Answers) -> None:
    plan = capacity_plan(doubled)
    schedule = doubled.schedule
    largest = max(schedule.orders, key=lambda order: order.change.monthly)
    amounts = (schedule.usd_today, largest.change.monthly, schedule.usd_after)
    expected = [str(largest.order_by), *(f"{usd:,.0f}" for usd in amounts)]
    terminal = "\n".join(
        format_summary(plan.summary)[: len(plan.summary.headline + plan.summary.context) + 1]
    )
    for page in (html(plan).split("<nav")[0], markdown(plan).split("# Appendix")[0], terminal):
        assert all(text in page for text in expected) and "…" not in page


def test_a_rented_server_has_no_hardware_price_of_zero(doubled: Answers) -> None:
    expected = ["rented", f"{doubled.schedule.usd_purchases:,}", "none"]
    assert format_order_frame(doubled.schedule)["hardware (USD)"].tolist()[:3] == expected
    assert [to_plain_text(row[3]) for row in capacity_plan(doubled).summary.orders.rows[1:4]] == expected


def test_the_plot_draws_the_bills_of_the_table_and_traffic_growth_apart(doubled: Answers) -> None:
    schedule = doubled.schedule
    [ax] = plot_bill(schedule).axes
    assert set(ax.lines[0].get_ydata()) == {schedule.usd_today, schedule.orders[-1].usd_per_month}
    top = ax.collections[0].get_paths()[0].vertices[:, 1].max()
    assert top == pytest.approx(schedule.usd_after + schedule.usd_traffic_growth)


def test_a_shortage_is_a_risk_only_if_its_order_is_late(doubled: Answers) -> None:
    orders = tuple(replace(order, is_late=True) for order in doubled.schedule.orders)
    late = replace(doubled, schedule=replace(doubled.schedule, orders=orders))
    worst = [capacity_plan(results).summary.risks[0].consequence.name for results in (doubled, late)]
    assert worst == ["FAILED_REQUESTS", "EXHAUSTION"]


@pytest.mark.parametrize(
    ("prices", "expected"),
    [
        ((0, 10, 20, 30, 40, 50, 900), [0, 10 + 20 + 30, 40, 50, 900]),
        ((70, 30, 30, 30, 30, 30), [70, 5 * 30]),
        ((0, None, 20), [0, None, 20]),
    ],
    ids=["the most urgent stays", "equal orders share a row", "an unknown price stays unknown"],
)
def test_orders_are_listed_by_date(prices: tuple[float | None, ...], expected: list[int | None]) -> None:
    _, *steps, after = list_bill_steps(make_schedule(*prices), 4)
    assert [step.usd_per_month for step in steps] == expected
    assert after.is_lower_bound == (None in prices)


@pytest.mark.parametrize(("replicas", "steps"), [(2, []), (6, [40])])
def test_the_bill_is_the_machines_and_the_rent(replicas: int, steps: list[int]) -> None:
    lab = make_lab(replicas, monthly_cost=40)
    report = lab.update(lab.sites[0].name, monthly_cost=400).report(samples=100)
    today = 40 * len(lab.machines) + 400
    assert report.orders()["usd_per_month"].tolist() == [today, *steps, today + sum(steps)]
    workloads, unused, *others = report.costs()["usd_per_month"]
    assert (workloads + unused, others) == (3 * 40, [40 * len(lab.control_plane), 400, today])
    assert "…" not in repr(report)


def test_an_order_of_replicas_explains_its_purpose_and_its_price(doubled: Answers) -> None:
    entry = capacity_plan(doubled).summary.bill_steps[1]
    [order] = entry.orders
    rent = sum(machine.monthly_cost for machine in order.change.new_workers)
    assert rent + order.extra_usd_per_month == pytest.approx(order.change.monthly)
    assert "machine" in order.reason and "transit" in order.extra_items
    assert order.reason in entry.label and f"{order.extra_usd_per_month:,.0f}" in entry.label


def test_the_total_is_the_bills_and_the_hardware_less_the_stated_depreciation(doubled: Answers) -> None:
    schedule = doubled.schedule
    bills = replace(schedule, usd_prepaid=0).usd_total
    assert schedule.usd_total == pytest.approx(
        bills + schedule.usd_purchases - schedule.usd_depreciation, abs=2
    )
    assert f"({schedule.usd_depreciation:,})" in schedule.notes[0]


def test_a_demand_step_names_its_workloads() -> None:
    lab = make_lab(2).add_demand(at="2028-01-01", scale=2, workloads=["shop"])
    page = markdown(capacity_plan(compute_answers(lab, samples=100, day=DAY)))
    assert "shop" in page.split("## Summary")[0]


def test_a_single_uplink_outranks_a_site_that_fails_less() -> None:
    cluster = meshlab.load("hardened").remove("solana", "tron", "isp-b")
    results = compute_answers(cluster, samples=100, day=DAY)
    risks = capacity_plan(results).summary.risks
    assert "isp-a" in to_plain_text(risks[0].action)


def test_a_bill_whose_rows_miss_the_total_states_their_sum() -> None:
    cost = meshlab.load("hardened").cost(samples=100)
    assert f"{cost.to_frame()['usd_per_month'].sum():,.0f}" in " ".join(cost.notes)


def test_a_bill_without_prices_is_unknown() -> None:
    report = make_lab(6).report(samples=100)
    assert report.orders()["usd_per_month"].isna().all() and report.costs().empty


def test_workloads_that_share_a_service_count_once() -> None:
    cluster = meshlab.load("hardened").remove("solana", "tron")
    first, second = cluster["ethereum"].machines
    split = cluster.update("ethereum", machines=[first], replicas=1)
    split = split.add_workload("other", like="ethereum", machines=[second])
    summary = capacity_plan(compute_answers(split, samples=100, day=DAY)).summary
    usd = round(cluster.chains(on=DAY).to_frame().loc["ethereum", "usd_per_month"])
    assert read_amounts(summary.chains) == [summary.bill_parts["chains"]] == [usd]


def test_a_review_error_and_an_unknown_size_precede_the_decision() -> None:
    cluster = meshlab.load("hardened").remove("solana", "tron")
    cluster = cluster.update("ethereum", chain_network="hoodi", consensus_image="sigp/lighthouse:v8.3.3")
    summary = capacity_plan(compute_answers(cluster, samples=100, day=DAY)).summary
    error, unknown, *_ = map(to_plain_text, summary.headline)
    assert "chain-client-too-old" in error and "data size" in unknown


def test_orders_are_no_complete_plan_while_the_load_is_unknown() -> None:
    cluster = meshlab.load("hardened").remove("solana", "tron").add_demand(at="2028-01-01", scale=2)
    summary = capacity_plan(compute_answers(cluster, samples=100, day=DAY)).summary
    opening = " ".join(map(to_plain_text, (*summary.headline, *summary.context)))
    assert summary.orders and "peak request rate" in opening and "unknown" in opening
