"""N+1 keeps the remaining replicas within `max-load` and `max-latency`, and every analysis agrees on that."""

from __future__ import annotations

import re
from datetime import timedelta

import pytest

import meshlab
from meshlab.base.environment.clock import today
from meshlab.capacity.forecast.overloads import list_overloads
from meshlab.model import InputError, State
from meshlab.model.resolved_design import resolve
from meshlab.review import review
from meshlab.simulate.verdict.rates import find_max_rate
from meshlab.simulate.verdict.table import get_loss_table
from support.chain_designs import CURRENT

OTHERS = ("solana", "tron", "worker-1", "worker-4", "worker-6")
PAIR = meshlab.load("hardened").remove(*OTHERS).update("ethereum", max_requests_per_second=4000)
SLOW = PAIR.update(
    "ethereum",
    requests_per_second=30,
    max_requests_per_second=40,
    service_time={"mean": "25ms"},
    queueing="fifo",
)
"""After a loss, this is an M/M/1 queue, whose p99 is ln(100) / (40 - rate): 461 ms."""


def judge(cluster):
    return get_loss_table(resolve(cluster.topology).upgraded).evaluate("ethereum")


def list_end_dates(cluster):
    return [overload.date for overload in list_overloads(resolve(cluster.topology), 365)]


@pytest.mark.parametrize(
    ("rate", "max_load", "holds"),
    [(3200, None, True), (3201, None, False), (3990, "100%", True), (2100, "50%", False)],
)
def test_every_analysis_applies_the_margin(rate, max_load, holds):
    cluster = PAIR.update("ethereum", requests_per_second=rate, max_load=max_load)
    assert judge(cluster).holds == holds
    assert (not list_end_dates(cluster)) == holds
    assert all(finding.rule != "chain-load-margin" for finding in review(cluster.topology)) == holds
    chains = cluster.chains()
    assert (chains.to_frame().loc["ethereum", "limited_by"] != "request capacity") == holds
    assert chains.to_frame().loc["ethereum", "load_after_loss"] == rate / 4000
    sizing = cluster.size_workers("3mo")
    assert (sizing.status != "lost") == holds
    assert all(((max_load or "80%") in result.title) != holds for result in (chains, sizing))


def test_a_load_above_the_margin_is_no_overload():
    failure = PAIR.update("ethereum", requests_per_second=3600).fail("worker-2")
    assert "overloaded" not in failure.title


@pytest.mark.parametrize(("max_latency", "holds"), [("600ms", True), ("350ms", False)])
def test_the_p99_after_a_loss_must_be_within_max_latency(max_latency, holds):
    cluster = SLOW.update("ethereum", max_latency=max_latency)
    finding = judge(cluster)
    assert finding.deciding_row.measure_p99_s() == pytest.approx(0.461, rel=0.15)
    assert finding.holds == (not list_end_dates(cluster)) == holds
    assert ("`max-latency`" not in cluster.chains().title) == holds
    max_rate = find_max_rate(resolve(cluster.topology).upgraded, "ethereum")
    assert max_rate == pytest.approx(32 if holds else 40 - 4.605 / 0.35, rel=0.07)


def test_the_replicas_that_are_ordered_for_max_latency_meet_it():
    fixed = SLOW.update("ethereum", max_latency="350ms").size_workers("3mo").fixed
    assert fixed["ethereum"].replicas == 3
    assert judge(fixed).holds


@pytest.mark.parametrize(("max_latency", "is_hopeless"), [("350ms", False), ("50ms", True)])
def test_no_replica_is_advised_if_idle_ones_exceed_max_latency(max_latency, is_hopeless):
    cluster = SLOW.update("ethereum", max_latency=max_latency)
    assert (find_max_rate(resolve(cluster.topology).upgraded, "ethereum") == 0) == is_hopeless
    assert ("`service-time`" in cluster.size_workers("3mo").title) == is_hopeless


def test_capacity_plans_name_a_proxy_that_rejects_the_usual_peak_and_its_fix_works():
    tight = PAIR.update(
        "ethereum", requests_per_second=3000, service_time={"mean": "10ms"}, proxy={"max-in-flight": 5}
    )
    assert "max-in-flight" in tight.size_workers("3mo").title
    assert "max-in-flight" in tight.capacity(horizon="3mo", samples=100).title
    [finding] = (finding for finding in review(tight.topology) if finding.rule == "chain-proxy-limit")
    advised = int(re.search(r"\d+", finding.fix)[0])
    fixed = tight.update("ethereum", proxy={"max-in-flight": advised}, consensus_image=CURRENT)
    assert fixed.fail("worker-2").requests["ethereum"].failed_fraction < 1e-4
    assert not list_end_dates(fixed)


def test_a_demand_step_dates_the_end_of_max_latency():
    cluster = SLOW.update("ethereum", requests_per_second=15, max_latency="350ms")
    day = today() + timedelta(100)
    cluster = cluster.add_demand(at=day.isoformat(), scale=2, workloads=["ethereum"])
    assert list_end_dates(cluster) == [day]


def test_the_load_is_that_of_the_smallest_replica_that_serves():
    cluster = PAIR.update("ethereum", requests_per_second=3000).add_workload(
        "small", like="ethereum", machines=["worker-3"], max_requests_per_second=1000
    )
    loads = [cluster.fail(name).workloads().loc["ethereum", "load"] for name in ("worker-2", "worker-3")]
    assert loads == [1.5, 0.375]
    assert cluster.chains().to_frame().loc["ethereum", "load_after_loss"] == 1.5


def test_one_replica_is_no_spare_capacity():
    cluster = PAIR.update("ethereum", machines=["worker-2"], replicas=1)
    assert not judge(cluster).holds


@pytest.mark.parametrize(
    ("fault", "state"),
    [
        ({"load": "ethereum", "times": 2}, State.UP),
        ({"load": "ethereum", "times": 4}, State.DEGRADED),
        ({"errors": "ethereum", "machine": "worker-2", "share": "20%"}, State.DEGRADED),
    ],
)
def test_a_spike_degrades_a_chain_only_beyond_its_limit(fault, state):
    scenario = {"horizon": "10m", "faults": [{"at": "1m", "for": "20s", **fault}]}
    cluster = PAIR.update("ethereum", requests_per_second=3000)
    (timeline,) = cluster.simulate(scenario, replicates=1).prediction.timelines
    assert [timeline.state_at("ethereum", time) for time in (30, 70)] == [State.UP, state]


def test_the_request_keys_are_saved_only_if_stated(tmp_path):
    keys = {
        "max_load": "70%",
        "max_latency": "500ms",
        "daily_low": "0%",
        "queueing": "fifo",
        "abandoned_requests": "finished",
        "request_retries": 0,
        "connections": "long-lived",
        "proxy": {"max_in_flight": 24, "retries": 1, "health_check": "2s", "monthly_cost": 0},
    }
    cluster = PAIR.update("ethereum", **keys)
    cluster.save(tmp_path / "cluster.yaml")
    assert meshlab.load(tmp_path / "cluster.yaml")["ethereum"] == cluster["ethereum"]
    assert cluster.update("ethereum", **dict.fromkeys(keys)) == PAIR
    for key, value in keys.items():
        with pytest.raises(InputError, match="only a chain"):
            PAIR.update("vault-server", **{key: value})


@pytest.mark.parametrize(
    "keys",
    [{"max_load": 80}, {"max_load": 0}, {"max_latency": "0s"}, {"proxy": {"health_check": "0s"}}],
)
def test_an_impossible_objective_is_refused(keys):
    with pytest.raises(InputError):
        PAIR.update("ethereum", **keys)


def test_a_proxy_without_a_stated_cost_has_the_assumed_monthly_price():
    bill = PAIR.update("ethereum", proxy={"retries": 1}).cost(samples=200).to_frame()
    assert 20 < bill.loc["proxy of ethereum", "usd_per_month"] < 150
