"""How long requests go to a replica or a site that no longer serves."""

from __future__ import annotations

import math

import pytest

from support.chain_designs import EXPOSED, build_pair, build_two_sites, with_users

CRASH = {"at": "10m", "fail": "worker-2"}


def count_failed_s(cluster, *faults, horizon="3h"):
    result = cluster.simulate({"horizon": horizon, "faults": list(faults)}, replicates=3)
    return result.to_frame().loc["ethereum", "failed_p50_s"]


@pytest.mark.parametrize("expose", [None, EXPOSED])
def test_a_dead_pod_gets_its_share_until_its_node_is_unknown(expose):
    assert 40 / 2 <= count_failed_s(build_pair().update("ethereum", expose=expose), CRASH) <= 55 / 2


@pytest.mark.parametrize("expose", [None, EXPOSED])
@pytest.mark.parametrize("lost", ["us-east-1", "us-east-1--dc-1", "kubernetes-api"])
def test_a_dead_pod_stays_while_the_control_plane_cannot_remove_it(lost, expose):
    cluster = build_pair().update("ethereum", expose=expose)
    outage = {"at": "5m", "fail": lost, "for": "35m"}
    assert count_failed_s(cluster, outage, horizon="39m") == 0
    assert count_failed_s(cluster, outage, CRASH, horizon="39m") == pytest.approx(29 * 60 / 2)
    settled = cluster.fail(lost, "worker-2")
    assert settled.states["ethereum"].serving
    assert settled.requests["ethereum"].failed_fraction == 0.5


def test_a_control_plane_outside_the_spec_also_waits_for_the_lease():
    cluster = build_pair().remove("controller-manager", "scheduler", "kubernetes-api")
    assert 40 / 2 <= count_failed_s(cluster, CRASH) <= 55 / 2


def test_a_removed_replica_cannot_return_without_the_control_plane():
    cluster = build_pair().update("ethereum", requests_per_second=6000, abandoned_requests="dropped")
    restart = {"at": "1m", "fail": "ethereum", "machine": "worker-2", "for": "5m"}
    requests = cluster.simulate(
        {"horizon": "1h", "faults": [restart, {"at": "3m", "fail": "us-east-1"}]}, replicates=1
    ).requests()
    alone = cluster.fail("worker-2").requests["ethereum"].failed_fraction
    assert requests["failed_fraction"].iloc[-1] == pytest.approx(alone) != 0
    assert (
        cluster.simulate({"horizon": "1h", "faults": [restart]}, replicates=1)
        .requests()["failed_fraction"]
        .iloc[-1]
        == 0
    )


def test_a_kubelet_reports_an_exit_sooner_than_a_hang():
    target = {"at": "1m", "machine": "worker-2", "for": "5m"}
    assert 1 / 2 <= count_failed_s(build_pair(), target | {"fail": "ethereum"}) <= 3 / 2
    assert 20 / 2 <= count_failed_s(build_pair(), target | {"pause": "ethereum"}) <= 40 / 2


@pytest.mark.parametrize("build", [build_pair, build_two_sites])
def test_a_planned_restart_fails_no_request(build):
    row = build().simulate("rolling-upgrade", replicates=3).to_frame().loc["ethereum"]
    assert row["degraded_p50_s"] == 0
    assert row["failed_requests_p50"] == 0


def test_users_leave_a_lost_site_without_the_control_plane():
    loss = {"at": "10m", "fail": "dc-1"}
    assert 60 / 2 <= count_failed_s(build_two_sites(), loss) <= 150 / 2
    stated = with_users(build_two_sites(), {"name": "all", "failover": "10s"})
    assert count_failed_s(stated, loss, {"at": "1m", "fail": "us-east-1"}) == pytest.approx(10 / 2)


def test_a_node_that_was_down_before_the_scenario_gets_no_request():
    cluster = build_pair().update("worker-2", not_ready=True)
    assert count_failed_s(cluster, {"at": "1m", "fail": "us-east-1"}) == 0
    assert cluster.fail("us-east-1").requests["ethereum"].failed_fraction == 0


def test_an_unknown_rate_gives_a_share_but_no_count():
    result = build_pair().update("ethereum", requests_per_second=None).simulate(fail="worker-2", replicates=1)
    assert math.isnan(result.to_frame().loc["ethereum", "failed_requests_p50"])
    assert result.requests()["offered_per_s"].isna().all()
    assert result.requests()["failed_fraction"].max() == 0.5


@pytest.mark.parametrize("expose", [None, EXPOSED])
def test_pods_leave_the_service_while_their_kubelets_hang(expose):
    hangs = [
        {"at": "1m", "for": "1h", "pause": "kubelet", "machine": name} for name in ("worker-2", "worker-5")
    ]
    assert 3600 - 60 <= count_failed_s(build_pair().update("ethereum", expose=expose), *hangs) <= 3600 - 35
