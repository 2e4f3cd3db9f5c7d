"""What retries, connections, probes and a proxy do to a chain's requests, and whether it recovers."""

from __future__ import annotations

import math

import pytest

import meshlab
from meshlab.model.chains.request_settings import QueuedProbe
from support.chain_designs import EXPOSED, build_pair

CHAIN = "ethereum"
SPIKE = {"at": "1m", "load": CHAIN, "times": 3, "for": "20s"}
CRASH = {"at": "1m", "fail": "worker-2"}
RESTART = {"at": "1m", "fail": CHAIN, "machine": "worker-2", "for": "1m"}
ERRORS = {"at": "1m", "errors": CHAIN, "machine": "worker-2", "share": "20%", "for": "5m"}
SLOW = {"at": "1m", "slow": CHAIN, "machine": "worker-2", "times": 4, "for": "5m"}


def simulate(*faults, horizon="30m", **settings):
    cluster = build_pair().update(CHAIN, **{"request_timeout": "3s"} | settings)
    return cluster.simulate({"horizon": horizon, "faults": list(faults)}, replicates=1)


def get_row(*faults, **settings):
    return simulate(*faults, **settings).to_frame().loc[CHAIN]


def count_failed(*faults, **settings):
    return get_row(*faults, **settings)["failed_requests_p50"]


def test_a_spike_recovers_once_its_backlog_is_worked_off():
    result = simulate(SPIKE, requests_per_second=4800, queueing="fifo")
    # It leaves 0.8 x 20 s of work, which shrinks by 0.4 s each second until 3 s are left.
    assert result.to_frame().loc[CHAIN, "recovered_at_p50_s"] == pytest.approx(80 + 13 / 0.4, abs=1)
    assert result.to_frame()["recovers"].all()
    rows = result.requests()
    assert set(rows["offered_per_s"]) == {4800, 3 * 4800}
    failed = result.to_frame().loc[CHAIN, "failed_requests_p50"]
    assert rows.eval("failed_per_s * duration_s").sum() == pytest.approx(failed)


def test_retries_keep_up_an_overload_and_a_proxy_prevents_it():
    settings = {"requests_per_second": 4800, "request_retries": 3}
    result = simulate(SPIKE, **settings)
    collapse = result.to_frame().loc[CHAIN]
    assert (collapse["recovers"], collapse["recovered_at_p50_s"]) == (False, math.inf)
    assert result.to_dict()["requests"][CHAIN]["recovers"] is False
    shed = get_row(SPIKE, proxy={"max-in-flight": 200}, **settings)
    assert shed["recovers"]
    assert shed["failed_requests_p50"] == pytest.approx((3 * 4800 - 8000) * 20, rel=0.1)
    saved = collapse["failed_requests_p50"] - shed["failed_requests_p50"]
    assert shed["failed_requests_saved_by_proxy"] == pytest.approx(saved)


def test_a_limit_that_lets_requests_time_out_prevents_no_collapse():
    loose = {"max-in-flight": 4 * 4000}
    assert not get_row(SPIKE, requests_per_second=4800, request_retries=3, proxy=loose)["recovers"]


def count_collapse_warnings(result) -> int:
    return sum("retries keep it so" in note for note in result.notes)


def test_a_steady_state_names_the_collapse_that_retries_could_keep_up():
    retrying = build_pair().update(CHAIN, request_retries=3)
    result = retrying.fail("worker-2")
    assert (result.requests[CHAIN].failed_fraction, count_collapse_warnings(result)) == (0, 1)
    protected = retrying.update(CHAIN, proxy={"max-in-flight": 200})
    assert not count_collapse_warnings(protected.fail("worker-2"))


def test_an_uplink_does_not_hide_the_collapse_that_retries_keep_up():
    settings = {"expose": EXPOSED, "requests_per_second": 4800, "request_retries": 3}
    [run] = simulate(SPIKE, horizon="5m", **settings)._courses[CHAIN].runs
    assert run.has_collapsed
    exposed = build_pair().update(CHAIN, **settings)
    assert count_collapse_warnings(exposed.fail()) == 1
    assert exposed.availability().requests[CHAIN].unrecovered > 0


def test_the_json_of_a_failure_has_the_share_of_the_requests_that_fails():
    busy = build_pair().update(CHAIN, requests_per_second=4800)
    shares = [
        busy.fail(name).to_dict()["requests"][CHAIN]["failed_fraction"] for name in ("master-1", "worker-2")
    ]
    assert shares == [0, 1]


def test_the_wait_at_a_full_uplink_belongs_to_the_network():
    full = build_pair().update(CHAIN, expose=EXPOSED, response_size="1MB")
    assert full.latency(request=CHAIN).to_frame().loc[CHAIN, "slowest_hop"] == "to the node and back"


def test_a_role_in_place_of_a_chain_names_its_workload():
    with pytest.raises(meshlab.MeshlabError, match="mainnet"):
        build_pair().update(CHAIN, name="mainnet").simulate({"horizon": "5m", "faults": [SPIKE]})


def test_a_queue_that_still_grows_at_the_horizon_has_not_recovered():
    rise = {"at": "1m", "load": CHAIN, "times": 2.7}
    row = get_row(rise, horizon="2m", queueing="fifo", request_timeout="30s")
    assert (row["failed_requests_p50"], row["recovers"]) == (0, False)


@pytest.mark.parametrize(
    "remedy",
    [
        {"request_retries": 3},
        {"connections": "pooled"},
        {"proxy": {"max-in-flight": 50}},
        {"proxy": {"health-check": "2s"}},
    ],
    ids=str,
)
def test_callers_hide_most_of_a_failover(remedy):
    assert 0 < count_failed(CRASH, **remedy) < 0.2 * count_failed(CRASH)
    yearly = [
        cluster.availability(CHAIN).requests[CHAIN].failover
        for cluster in (build_pair(), build_pair().update(CHAIN, **remedy))
    ]
    assert yearly[1] < 0.7 * yearly[0]


def test_a_proxy_leaves_a_lost_replica_by_default():
    cluster = build_pair().update(CHAIN, expose=EXPOSED, proxy={"retries": 0})
    assert cluster.fail("worker-2").requests[CHAIN].failed_fraction == 0
    assert cluster.simulate(fail="worker-2", replicates=1).requests()["failed_fraction"].iloc[-1] == 0


def test_a_planned_restart_behind_a_proxy_fails_no_request():
    reboot = {"at": "1m", "rolling-reboot": ["worker-2"]}
    assert count_failed(reboot, expose=EXPOSED, proxy={"retries": 0}) == 0


def test_errors_fail_their_share_unless_they_are_retried():
    assert count_failed(ERRORS) == pytest.approx(3000 * 300 * 0.1, rel=0.001)
    assert count_failed(ERRORS, request_retries=1) == pytest.approx(3000 * 300 * 0.1**2, rel=0.01)
    assert count_failed(ERRORS, proxy={"retries": 1}, request_timeout="30s") == 0


def test_a_slow_replica_is_overloaded_unless_requests_avoid_it():
    assert count_failed(SLOW) > 3000 * 300 * 0.3
    assert count_failed(SLOW, connections="pooled") < 100
    assert count_failed(SLOW, proxy={"max-in-flight": 34}) < 1000


def test_long_lived_connections_stay_on_the_survivor():
    settings = {"requests_per_second": 4800, "abandoned_requests": "dropped"}
    assert get_row(RESTART, **settings)["recovers"]
    result = simulate(RESTART, connections="long-lived", **settings)
    alone = build_pair().update(CHAIN, request_timeout="3s", **settings).fail("worker-2").requests[CHAIN]
    assert result.requests()["failed_fraction"].iloc[-1] == pytest.approx(alone.failed_fraction)
    assert not result.to_frame().loc[CHAIN, "recovers"]


def test_loss_towards_the_internet_slows_outside_users():
    loss = {"at": "1m", "degrade": ["dc-1", "internet"], "loss": "20%", "for": "5m"}
    rows = simulate(loss, expose=EXPOSED, request_timeout="1s").requests().set_index("time_s")
    assert rows.loc[60, "p50_ms"] > 1.5 * rows.loc[0, "p50_ms"]
    assert rows.loc[60, "failed_fraction"] > 0.01 > rows.loc[360, "failed_fraction"]


def test_a_small_replica_fails_only_its_own_requests():
    cluster = build_pair().update(CHAIN, machines=["worker-2"])
    mixed = cluster.add_workload("small", like=CHAIN, machines=["worker-5"], max_requests_per_second=1000)
    assert mixed.fail().requests[CHAIN].failed_fraction == pytest.approx(0.5, abs=0.001)
    assert mixed.fail("worker-5").requests[CHAIN].failed_fraction == 0


@pytest.mark.parametrize(("duration", "is_removed"), [("2m", False), ("1h", True)])
def test_only_a_long_overload_removes_a_bundled_client(duration, is_removed):
    cluster = meshlab.load("hardened").update("tron", requests_per_second=1500, max_requests_per_second=1000)
    rows = cluster.simulate(fail="worker-3", duration=duration, replicates=1).to_frame()
    assert (rows.loc["tron", "downtime_p50_s"] > 0) == is_removed


def test_a_probe_in_the_queue_removes_the_last_replica_and_all_analyses_agree(monkeypatch):
    """Only a plug-in's client has such a probe."""
    monkeypatch.setattr("meshlab.simulate.requests.model.find_queued_probe", lambda _: QueuedProbe())
    cluster = meshlab.load("hardened").update(
        "tron", requests_per_second=1500, max_requests_per_second=1000, queueing="fifo"
    )
    share = cluster.fail("worker-3").requests["tron"].failed_fraction
    # No wait reaches the timeout, so the replica is out of the Service for just the excess.
    assert share == pytest.approx(1 / 3, abs=0.04)
    steady = cluster.latency(request="tron", fail="worker-3", samples=4000).to_frame().iloc[0]
    assert steady["failed_fraction"] == pytest.approx(share, abs=0.001)
    result = cluster.simulate(fail="worker-3", replicates=1)
    rows = result.requests().query("service == 'tron'")
    assert rows["failed_fraction"].max() == 1
    assert rows["failed_fraction"].iloc[-1] == pytest.approx(share)
    assert result.to_frame().loc["tron", "failed_p50_s"] == pytest.approx(3600 * share, rel=0.05)
