"""A chain's N+1 date is the first day on which its finding fails, whatever the bottleneck."""

from __future__ import annotations

from datetime import timedelta

import pytest

import meshlab
from meshlab.base.environment.clock import today
from meshlab.model.resolved_design import resolve
from meshlab.simulate.verdict.end_day import find_end_day
from meshlab.simulate.verdict.row import Status
from meshlab.simulate.verdict.table import get_loss_table
from support.chain_designs import CURRENT
from support.generated_designs import three_site_design

OTHERS = ("solana", "tron", "worker-1", "worker-3", "worker-4", "worker-6")
USERS = [{"name": "all", "latency": {"dc-1": "10ms"}}]
DOUBLING = [{"workload": "ethereum", "quantity": "requests-growth", "value": 100, "unit": "%/year"}]
PAIR = (
    meshlab.load("hardened")
    .remove(*OTHERS)
    .update("ethereum", requests_per_second=1000, max_requests_per_second=2000, consensus_image=CURRENT)
)
GROWING = PAIR.update(PAIR.name, growth=DOUBLING)
SLOW = {
    "requests_per_second": 15,
    "max_requests_per_second": 40,
    "service_time": {"mean": "25ms"},
    "max_latency": "350ms",
    "queueing": "fifo",
}


def later(days):
    return (today() + timedelta(days)).isoformat()


def forecast(cluster):
    return cluster.capacity(horizon="12mo", samples=100)


def count_days(cluster):
    end = find_end_day(resolve(cluster.topology), "ethereum", None, last_day=730)
    return end and end.days


def with_second_site(cluster, **replica):
    cluster = cluster.add_site("dc-2", like="dc-1", network="10.43.0.0/24")
    cluster = cluster.add_machine("far", like="worker-2", site="dc-2")
    return cluster.add_workload("extra", like="ethereum", machines=["far"], requests_per_second=0, **replica)


def test_growth_ends_n_plus_one_when_the_survivor_passes_80_percent():
    assert count_days(GROWING) == pytest.approx(0.6 * 365.25, abs=1)


@pytest.mark.parametrize("keys", [{}, SLOW, {"proxy": {"max-in-flight": 12}}])
def test_the_finding_fails_on_the_end_day_and_not_before(keys):
    design = resolve(GROWING.update("ethereum", **keys).topology)
    days = find_end_day(design, "ethereum", None, last_day=730).days
    statuses = [
        get_loss_table(design.look_ahead(day)).evaluate("ethereum").status for day in (days - 1, days)
    ]
    assert days > 0
    assert statuses == [Status.HOLDS, Status.FAILS]


def test_a_replica_counts_from_its_start():
    assert count_days(with_second_site(GROWING, starts=later(300))) == count_days(GROWING)
    assert count_days(with_second_site(GROWING, starts=later(100))) is None


def test_a_chain_that_starts_later_is_judged_from_then():
    assert count_days(PAIR.update("ethereum", requests_per_second=1900, starts=later(50))) == 50


def test_a_slow_port_loses_n_plus_one_and_is_named():
    cluster = PAIR.update(PAIR.name, users=USERS).update("ethereum", response_size="120KB")
    for name in ("worker-2", "worker-5"):
        cluster = cluster.update(name, network_rate="1Gbps")
    result = forecast(cluster)
    assert (result.headroom.status, result.headroom.resource) == ("lost", "port of worker-5")
    assert "port of worker-5" in result.title


def test_responses_count_as_traffic():
    cluster = PAIR.update("ethereum", requests_per_second=3000, max_requests_per_second=5000)
    result = forecast(cluster.update(PAIR.name, users=USERS).update("ethereum", response_size="500KB"))
    used = result.to_frame()["used"]
    assert used["dc-1", "uplink"] == pytest.approx(3000 * 500e3 * 8, rel=0.06)
    assert used["worker-2", "network"] == pytest.approx(used["dc-1", "uplink"] / 2, rel=0.01)
    assert (result.headroom.status, result.headroom.resource) == ("lost", "uplink of dc-1")


@pytest.mark.parametrize("replica", [{}, {"starts": later(100)}])
def test_a_replica_in_a_second_site_need_not_hold_the_other_pods(replica):
    cluster = PAIR.add_machine("app-1", like="worker-2").add_machine("app-2", like="worker-2")
    cluster = cluster.add_workload("shop", replicas=8, cores=3, memory="1GiB")
    assert forecast(cluster).headroom.status == "holds"
    assert forecast(with_second_site(cluster, **replica)).headroom.status == "holds"


def test_the_headline_names_the_first_loss_that_is_not_survived():
    cluster = three_site_design(9)
    result = forecast(cluster)
    assert result.headroom.status == "holds"
    assert "provider acme" in result.headroom.answer
    headroom = forecast(cluster.update("tron", survives="provider")).headroom
    assert (headroom.status, headroom.domain) == ("lost", "acme")


def test_an_unknown_load_is_never_said_to_hold():
    result = forecast(meshlab.load("hardened"))
    assert result.headroom.status == "unknown"
    assert "unknown" in result.title and "holds" not in result.title


def test_the_headroom_of_a_chain_is_in_requests():
    assert "600 more requests per second" in PAIR.headroom("ethereum").title
