"""Latency as a user asks for it: bad links, failures, payloads, workloads and scenarios."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path

import pytest

import meshlab
from meshlab.api.analysis.latency import Latencies, LatencyQuery
from meshlab.api.live.initial_state import InitialClusterState
from meshlab.model import InputError, MeshlabError
from meshlab.simulate.latency import Latency
from meshlab.simulate.paths.trace import RequestOptions
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.round_trips import round_trip

CLUSTER = meshlab.reference()
WAN = "us-east-1--dc-1"
SHOP = """
meshlab: v1
name: shop
sites: [{name: east}, {name: west}]
machines:
  - &node {name: cp-1, role: control-plane, site: east, cores: 8, memory: 16GiB}
  - {<<: *node, name: east-1, role: worker}
  - {<<: *node, name: east-2, role: worker}
  - {<<: *node, name: west-1, role: worker, site: west}
links:
  - {between: [east, east], latency: 1ms, bandwidth: 1Gbps}
  - {between: [east, west], latency: 20ms, bandwidth: 1Gbps}
overlay: {name: kubespan}
raft-groups: [{name: etcd, engine: etcd, voters: [cp-1]}]
services: [{name: kubernetes-api, role: api, members: [cp-1], needs: [etcd]}]
workloads:
  - {name: web, machines: [east-1], cores: 1, needs: [cart]}
  - {name: cart, machines: [east-2], cores: 7, needs: [db]}
  - {name: db, machines: [east-1], cores: 1, storage: 1GiB}
"""


@pytest.fixture
def shop(tmp_path: Path) -> meshlab.Cluster:
    (tmp_path / "shop.yaml").write_text(SHOP)
    return meshlab.load(tmp_path / "shop.yaml")


def ask(cluster: meshlab.Cluster, *ends: str, **options: object) -> Latency:
    [answer] = cluster.latency(*ends, **{"samples": 2_000, **options}).requests
    return answer


def test_one_percent_loss_puts_a_retransmission_timeout_at_p99() -> None:
    answer = ask(CLUSTER.update(WAN, loss="1%"), "worker-1", "master-1", samples=20_000)
    assert answer.p50.value == pytest.approx(0.0083, rel=0.03)
    assert answer.p99.value == pytest.approx(0.2 + 2 * 0.0083, rel=0.05)
    assert answer.failing == 0


def test_partial_loss_times_out_at_times_and_heavy_loss_fails() -> None:
    assert 0 < ask(CLUSTER.update(WAN, loss="50%"), "worker-1", "master-1").failing < 0.1
    heavy = ask(CLUSTER.update(WAN, loss="90%"), "worker-1", "master-1")
    assert heavy.failing == 1
    assert heavy.p50.value == math.inf
    # A spec cannot state total loss, but a scenario or a program can.
    lost = CLUSTER.with_component(replace(CLUSTER[WAN], loss=1.0))
    assert round_trip(lost, "worker-1", "master-1", samples=100, seed=0).failing == 1


def test_reads_fail_without_quorum() -> None:
    assert ask(CLUSTER, request="api-read", fail=["master-1", "master-2"]).failing == 1


@pytest.mark.parametrize(
    ("failed", "request_kind"),
    [
        ("etcd", "api-read"),
        ("kubernetes-api", "kubectl-omni"),
        ("management", "kubectl-omni"),
        ("vault-server", "vault-read"),
        ("kubespan", "etcd-put"),
        ("mesh", "kubelet-api"),
        ("workers", "chain-rpc"),
    ],
)
def test_any_component_that_fail_accepts_stops_its_requests(failed: str, request_kind: str) -> None:
    assert ask(CLUSTER, request=request_kind, fail=failed).failing == 1


def test_requests_for_a_failed_chain_are_not_served_by_another() -> None:
    assert ask(CLUSTER, request="chain-rpc", fail="solana").failing == pytest.approx(1 / 3, abs=0.05)


def test_small_mtu_fails_the_requests_that_cross_the_link() -> None:
    frame = CLUSTER.update(WAN, mtu=1200).latency(samples=600).to_frame()
    assert frame["failed_fraction"][["kubelet-api", "api-read", "etcd-put"]].tolist() == [1, 0.5, 0]
    assert frame.loc["api-read", "p99_ms"] == math.inf


def test_not_ready_nodes_count_as_failed() -> None:
    cluster = CLUSTER.update("master-1", not_ready=True).update("master-2", not_ready=True)
    assert ask(cluster, request="api-read").failing == 1


def build_idle_query(request: str, samples: int) -> LatencyQuery:
    return LatencyQuery(request, RequestOptions(samples=samples), samples)


def test_observed_state_decides_the_quorum_and_the_leader() -> None:
    def observe(cluster: meshlab.Cluster, request: str, state: InitialClusterState) -> Latency:
        return Latencies(cluster, build_idle_query(request, 500), observed=state).requests[0]

    sealed = InitialClusterState(members_down=(("vault", "master-1"), ("vault", "master-2")))
    assert observe(CLUSTER, "vault-read", sealed).failing == 1
    assert observe(CLUSTER, "api-write", sealed).failing == 0
    slow = CLUSTER.update("master-1", disks=[{"name": "a", "size": "1TB", "system": True, "fsync": "50ms"}])
    assert observe(slow, "etcd-put", InitialClusterState(leaders={"etcd": "master-1"})).p50.value > 0.05
    assert observe(slow, "etcd-put", InitialClusterState(leaders={"etcd": "master-2"})).p99.value < 0.01


def test_quorum_hides_one_lossy_follower_until_the_other_fails() -> None:
    lossy = CLUSTER.update("us-east-1a--us-east-1b", loss="20%")

    def measure_commit_s(*down: str) -> float:
        observed = InitialClusterState(leaders={"etcd": "master-1"})
        [answer] = Latencies(lossy, build_idle_query("etcd-put", 2_000), down, observed=observed).requests
        return next(hop.mean for hop in answer.shares if hop.kind == "quorum")

    assert measure_commit_s() < 0.003
    assert measure_commit_s("master-3") > 2 * 0.2 * 0.2


def test_losing_a_slow_voter_is_no_speed_up_but_is_noted() -> None:
    slow = CLUSTER.update("master-1", disks=[{"name": "a", "size": "1TB", "system": True, "fsync": "50ms"}])
    answer = ask(slow, request="etcd-put", fail="master-1")
    assert answer.p99.value > 0.05
    assert len(answer.notes) == 1
    assert not ask(slow, request="etcd-put").notes


def test_payload_takes_its_wire_size_over_the_slowest_rate() -> None:
    slow = CLUSTER.update(WAN, bandwidth="10Mbps", loss="0%")
    one_way_s = 1e7 * 8 / 10e6 * 1480 / 1368
    assert ask(slow, "worker-1", "master-1", payload=("1KB", "10MB")).p50.value == pytest.approx(
        one_way_s, rel=0.01
    )
    assert ask(slow, "worker-1", "master-1", payload="10MB").p50.value == pytest.approx(
        2 * one_way_s, rel=0.01
    )
    assert ask(slow, "worker-1", "master-1", payload="10MB", timeout="10s").failing == 1


def test_load_saturates_a_link_for_the_clients_behind_it() -> None:
    slow = CLUSTER.update(WAN, bandwidth="10Mbps")
    max_per_s = ask(slow, request="api-read", payload="100KB").most
    assert max_per_s == pytest.approx(
        2 * 10e6 / (8e5 * 1480 / 1368), rel=0.02
    )  # half of the clients use the link
    overloaded = ask(slow, request="api-read", payload="100KB", load=1.1 * max_per_s)
    assert overloaded.saturated == f"link {WAN}"
    assert overloaded.failing == pytest.approx(0.5 * (1 - 1 / 1.1), abs=0.01)
    assert overloaded.p95.value > 59  # the others behind the link wait until their deadline


@pytest.mark.parametrize(
    ("name", "changes", "options"),
    [
        (WAN, {"latency": "100ms"}, {}),
        (WAN, {"loss": "5%"}, {}),
        (WAN, {"bandwidth": "1Mbps"}, {}),
        (WAN, {"mtu": 576}, {}),
        ("kubespan", {"mtu": 1280}, {"payload": "1MB"}),
        ("networks", {"pod_mtu": 200}, {"request": "vault-write"}),
        ("worker-1", {"network_rate": "1Mbps"}, {}),
        ("master-1", {"disks": [{"name": "a", "size": "1TB", "fsync": "1s"}]}, {}),
        ("master-1", {"cores": 1}, {"load": 1_000}),
        ("ethereum", {"max_requests_per_second": 50}, {"request": "chain-rpc", "load": 100}),
    ],
)
def test_worse_field_raises_the_tail(
    name: str, changes: dict[str, object], options: dict[str, object]
) -> None:
    options = {"request": "api-write", **options}
    assert (
        ask(CLUSTER.update(name, **changes), **options).p99.value > 1.02 * ask(CLUSTER, **options).p99.value
    )


def test_election_timeout_extends_the_etcd_request_timeout() -> None:
    slow = CLUSTER.update("master-1", disks=[{"name": "a", "size": "1TB", "fsync": "8s"}])
    assert ask(slow, request="etcd-put").failing == pytest.approx(1 / 3, abs=0.001)
    assert ask(slow.update("etcd", election="5s"), request="etcd-put").failing == 0


@pytest.mark.parametrize("field", ["heartbeat", "lease", "iops", "throughput", "database-size", "memory"])
def test_unused_field_is_named(field: str) -> None:
    assert any(field in note for note in CLUSTER.latency(request="api-write", samples=100).notes)


@pytest.mark.parametrize("payload", [5, "5", "-1KB", "5ms", "2PB", ("1KB",), ("1KB", None)])
def test_invalid_payload_is_refused(payload: object) -> None:
    with pytest.raises(InputError, match="payload"):
        CLUSTER.latency(payload=payload)


def test_request_follows_needs_and_names_unknown_service_times(shop: meshlab.Cluster) -> None:
    answer = ask(shop, request="web")
    assert [hop.name for hop in answer.shares] == ["web to cart and back", "cart to db and back"]
    assert answer.p50.value == pytest.approx(0.0044, rel=0.05)
    assert any("web, cart, db" in note for note in answer.notes)


def test_round_trip_between_workloads_follows_the_chain(shop: meshlab.Cluster) -> None:
    assert len(ask(shop, "web", "db").shares) == 2
    assert ask(shop, "db", "web").p50.value < 0.0001  # one machine, and no chain in this direction


def test_rescheduled_pod_is_called_at_its_new_site(shop: meshlab.Cluster) -> None:
    assert ask(shop, request="web", fail="east-2").p50.value == pytest.approx(0.0804, rel=0.02)


@pytest.mark.parametrize("down", [["db"], ["east-1"], ["east-2", "cp-1"], ["east-2", "east--west"]])
def test_request_fails_with_its_dependency(shop: meshlab.Cluster, down: list[str]) -> None:
    assert not shop.fail(down).states["web"].serving
    assert ask(shop, request="web", fail=down).failing == 1


def test_question_without_a_path_is_refused(shop: meshlab.Cluster) -> None:
    with pytest.raises(MeshlabError, match="needs"):
        shop.latency(request="db")
    with pytest.raises(MeshlabError, match="east"):
        shop.latency("web", "east")


def test_scenario_with_a_slow_link_matches_the_steady_state() -> None:
    result = CLUSTER.latency(request="kubelet-api", scenario="slow-link", replicates=3)
    frame = result.to_frame()
    assert frame.index.tolist() == [0, 300, 2100]
    degraded = CLUSTER.update(WAN, latency={"median": "54ms", "sigma": 0}, loss="2.05%")
    for start_s, cluster in ((0, CLUSTER), (300, degraded), (2100, CLUSTER)):
        steady = ask(cluster, request="kubelet-api", samples=20_000)
        assert frame.loc[start_s, "p50_ms"] == pytest.approx(1000 * steady.p50.value, rel=0.03)
        assert frame.loc[start_s, "p99_ms"] == pytest.approx(1000 * steady.p99.value, rel=0.05)


@pytest.mark.parametrize("scenario", ["lose-master", "lose-two-masters", "crash-etcd", "etcd-full"])
def test_failed_requests_add_up_to_the_simulated_downtime(scenario: str) -> None:
    history = CLUSTER.latency(
        request="etcd-put", scenario=scenario, replicates=3, samples=300, seed=2
    ).history
    downtime_s = CLUSTER.simulate(scenario, replicates=3, seed=2).to_frame().loc["etcd", "downtime_mean_s"]
    assert downtime_s > 0
    assert history.failed_s == pytest.approx(downtime_s)


def test_scenario_shows_a_pod_fail_and_return_at_another_site(shop: meshlab.Cluster) -> None:
    scenario = Scenario("lose a node", 3600.0, (Fault.fail("east-2", 60.0),))
    result = shop.latency(request="web", scenario=scenario, replicates=1, samples=200)
    frame = result.to_frame()
    assert frame["failed_fraction"].tolist() == [0, 1, 0]
    assert frame["p50_ms"].iloc[[0, 2]].tolist() == pytest.approx([4.4, 80.4], rel=0.05)
    assert result.history.failed_s == pytest.approx(
        shop.simulate(scenario, replicates=1).prediction.services["web"].p50
    )
    assert len(result.plot().axes) == 2


def test_scenario_starts_with_the_failed_components() -> None:
    result = CLUSTER.latency(scenario="slow-link", fail=["master-1", "master-2"], replicates=1, samples=100)
    assert result.to_frame()["failed_fraction"].eq(1).all()
    assert result.plot() is not None
