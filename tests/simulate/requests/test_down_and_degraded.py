"""`simulate` and `availability` call a chain down while 95 % of its requests fail, and degraded from 1 %."""

from __future__ import annotations

import math

import pytest

import meshlab
from meshlab.model import State
from meshlab.model.resolved_design import resolve
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR, DowntimeSolver
from meshlab.simulate.verdict.table import get_loss_table

CHAIN = "tron"
HARDENED = meshlab.load("hardened")
SPARE = HARDENED.update(CHAIN, requests_per_second=400, max_requests_per_second=1000, request_timeout="5s")
BUSY = SPARE.update(CHAIN, requests_per_second=1400)
"""One of its two replicas alone fails nearly every request."""
PROXY = {"max-in-flight": 40}


def solve(cluster):
    return cluster.availability(CHAIN).services[CHAIN]


def simulate(cluster, scenario=None, **arguments):
    return cluster.simulate(scenario, replicates=1, **arguments)


def test_an_overloaded_survivor_is_as_much_downtime_as_needing_both_replicas() -> None:
    overloaded = solve(BUSY)
    assert overloaded.unavailability == pytest.approx(solve(SPARE.update(CHAIN, min_ready=2)).unavailability)
    assert overloaded.stopped_unavailability == pytest.approx(solve(SPARE).unavailability)
    assert BUSY.fail("worker-3").states[CHAIN] is State.DOWN
    assert "worker-3" in overloaded.single_points_of_failure


def test_an_overload_is_downtime_only_in_the_busy_hours() -> None:
    """The rate is 1400 (0.65 + 0.35 cos t), and a survivor collapses a little above its limit of 1000."""
    above_limit = math.acos((1000 / 1400 - 0.65) / 0.35) / math.pi
    cycling = solve(BUSY.update(CHAIN, daily_low="30%"))
    assert cycling.overload_unavailability / solve(BUSY).overload_unavailability == pytest.approx(
        above_limit, abs=0.05
    )


def test_the_failed_share_counts_an_overload_once() -> None:
    row = BUSY.availability(CHAIN).to_frame().loc[CHAIN]
    assert row.failed_request_fraction * MINUTES_PER_YEAR == pytest.approx(
        row.downtime_min_per_year, rel=0.03
    )


def test_a_survivor_that_sheds_the_excess_is_degraded_and_not_down() -> None:
    shedding = BUSY.update(CHAIN, proxy=PROXY)
    assert solve(shedding).overload_unavailability == 0
    row = simulate(shedding, fail="worker-3", duration="20m").to_frame().loc[CHAIN]
    assert row.downtime_p50_s < 10 and row.degraded_p50_s > 1200


def test_an_overload_that_outlasts_its_cause_is_downtime_too() -> None:
    retrying = BUSY.update(CHAIN, request_retries=3)
    assert not simulate(retrying, fail="worker-3", duration="20m").to_frame().loc[CHAIN, "recovers"]
    assert solve(retrying).overload_unavailability > solve(BUSY).overload_unavailability


def test_a_chain_that_is_always_overloaded_is_always_down() -> None:
    cluster = SPARE.update(CHAIN, requests_per_second=3000)
    assert solve(cluster).unavailability == 1
    [timeline] = simulate(cluster, "omni-down").prediction.timelines
    assert {interval.state for interval in timeline.get_intervals(CHAIN)} == {State.DOWN}


def test_every_call_has_the_same_downtime() -> None:
    minutes = solve(BUSY).downtime_minutes_per_year
    assert BUSY.chains().to_frame().loc[CHAIN, "downtime_min_per_year"] == pytest.approx(minutes)
    assert DowntimeSolver()(BUSY.topology)[CHAIN] * MINUTES_PER_YEAR == pytest.approx(minutes)


@pytest.mark.parametrize(("cluster", "is_degraded"), [(SPARE, False), (BUSY, True)])
def test_a_rolling_upgrade_degrades_a_chain_only_by_an_overload(cluster, is_degraded) -> None:
    assert (simulate(cluster, "rolling-upgrade").to_frame().loc[CHAIN, "degraded_p50_s"] > 60) == is_degraded


def test_the_states_of_a_run_follow_its_failed_requests() -> None:
    result = simulate(BUSY, fail="worker-3", duration="20m")
    rows = result.requests().query("service == @CHAIN")
    row = result.to_frame().loc[CHAIN]
    assert row.downtime_p50_s == pytest.approx(rows.query("failed_fraction >= 0.95").duration_s.sum())
    assert row.degraded_p50_s == pytest.approx(rows.query("0.01 <= failed_fraction < 0.95").duration_s.sum())
    assert row.downtime_p50_s > 1000


def test_a_lost_replica_degrades_a_chain_only_until_the_failover() -> None:
    result = simulate(SPARE, fail="worker-3", duration="20m")
    row = result.to_frame().loc[CHAIN]
    assert row.downtime_p50_s == 0 and 30 < row.degraded_p50_s < 90
    assert (
        "no full outage" in result.title and f"{float(f'{row.failed_requests_p50:.3g}'):,.0f}" in result.title
    )


@pytest.mark.parametrize("lost", ["omni", "vault", "master-1"])
def test_the_headline_says_that_the_chains_serve_and_omits_an_election(lost) -> None:
    title = simulate(HARDENED, fail=lost, duration="20m", leaders={"etcd": "master-1"}).title
    assert "every chain keeps serving" in title and "etcd" not in title


def test_a_replica_that_starts_later_does_not_count() -> None:
    alone = HARDENED.update(CHAIN, machines=["worker-3"])
    planned = alone.add_workload("later", like=CHAIN, machines=["worker-6"], starts="2999-01-01")
    assert solve(planned).unavailability == pytest.approx(solve(alone).unavailability)
    assert simulate(planned, fail="worker-3", duration="20m").to_frame().loc[CHAIN, "downtime_p50_s"] > 1200


def test_a_proxy_can_fail_too() -> None:
    proxied = SPARE.update(CHAIN, proxy=PROXY)
    added_minutes = solve(proxied).downtime_minutes_per_year - solve(SPARE).downtime_minutes_per_year
    assert added_minutes == pytest.approx(0.5 * 10 * math.exp(0.8**2 / 2), rel=0.01)
    flawless = SPARE.update(CHAIN, proxy=PROXY | {"outages": "0/y"})
    assert solve(flawless).unavailability == pytest.approx(solve(SPARE).unavailability)
    without = proxied.availability(CHAIN).to_frame().loc[CHAIN, "failed_request_fraction_without_proxy"]
    assert without == pytest.approx(
        SPARE.availability(CHAIN).to_frame().loc[CHAIN, "failed_request_fraction"]
    )


def test_the_loss_of_a_proxy_fails_every_request_but_has_no_level() -> None:
    table = get_loss_table(resolve(SPARE.update(CHAIN, proxy=PROXY).topology))
    [row] = [row for row in table.list_rows(CHAIN) if row.loss.kind == "proxy"]
    assert (row.loss.name, row.failed_fraction, row.loss.level) == ("tron-proxy", 1, None)
    assert table.evaluate(CHAIN).holds


def test_the_proxys_outages_are_saved(tmp_path) -> None:
    cluster = SPARE.update(CHAIN, proxy={"outages": "2/y"})
    cluster.save(tmp_path / "cluster.yaml")
    assert meshlab.load(tmp_path / "cluster.yaml").topology[CHAIN].proxy == cluster.topology[CHAIN].proxy
