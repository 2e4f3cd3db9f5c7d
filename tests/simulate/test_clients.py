"""Client-visible outages follow the documented timeouts."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from meshlab.model import State, Topology
from meshlab.model.spec import data_file, reference
from meshlab.simulate.layers.clients import (
    ClientOutage,
    _find_next_write_time,
    get_client_intervals,
    outages_to_series,
)
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario


@cache
def load_cluster() -> Topology:
    return reference()


@cache
def simulate_leader_loss() -> Prediction:
    scenario = load_scenario(data_file("scenarios/lose-master.yaml"), load_cluster())
    return simulate(load_cluster(), scenario, replicates=40, seed=7)


def measure_first_outages(prediction: Prediction, service: str, kind: str) -> list[float]:
    """Return the length of each replicate's first outage in seconds, or 0."""
    outages = (get_client_intervals(timeline, service, kind) for timeline in prediction.timelines)
    return [spans[0].length if spans else 0.0 for spans in outages]


def test_inflight_write_waits_for_request_timeout() -> None:
    """etcd's request timeout is 5 s plus two election timeouts, although the election takes only 0.8-2.1 s."""
    for service in ("etcd", "kubernetes-api"):
        assert all(
            wait == pytest.approx(7.0)
            for wait in measure_first_outages(simulate_leader_loss(), service, "write")
        )
    assert all(timeline.downtime("etcd") < 2.1 for timeline in simulate_leader_loss().timelines)


def test_linearizable_read_waits_only_for_election() -> None:
    """In etcd 3.5 a leader change aborts a pending ReadIndex, as measured by `meshlab validate api`."""
    for timeline in simulate_leader_loss().timelines:
        ((start, end),) = (
            (i.start, i.end) for i in get_client_intervals(timeline, "etcd", "linearizable read")
        )
        gap = next(i for i in timeline.get_intervals("etcd") if i.state is State.NO_LEADER)
        assert (start, end) == (gap.start, pytest.approx(gap.end, abs=1e-6))


def test_serializable_read_needs_no_leader() -> None:
    assert simulate_leader_loss().clients["etcd"]["serializable read"].p95 == 0.0
    no_quorum = simulate(
        load_cluster(),
        Scenario("x", 900.0, (Fault.fail("master-1", 100.0), Fault.fail("master-2", 100.0))),
        replicates=3,
    )
    assert no_quorum.clients["etcd"]["serializable read"].mean == 0.0
    assert no_quorum.clients["etcd"]["write"].p05 == pytest.approx(800.0)


def test_dead_connection_closes_after_30_to_40_seconds() -> None:
    """KubePrism's TCP user timeout is 30 s; client-go closes the connection 45 s after the last frame."""
    waits = measure_first_outages(simulate_leader_loss(), "kubernetes-api", "open connection")
    assert min(waits) >= 30.0 and max(waits) <= 40.0
    assert np.std(waits) > 1.0


def test_new_connections_fail_until_kubeprism_removal() -> None:
    """KubePrism removes a dead endpoint after 15-35 s."""
    for timeline in simulate_leader_loss().timelines:
        (outage,) = get_client_intervals(timeline, "kubernetes-api", "new connection")
        assert outage.start == 300.0 and 15.0 <= outage.length <= 35.0


def test_inflight_vault_request_waits_for_timeout() -> None:
    waits = measure_first_outages(simulate_leader_loss(), "vault", "request under way")
    assert all(wait == pytest.approx(60.0) for wait in waits)
    gaps = [
        next(i.length for i in t.get_intervals("vault") if i.state is State.NO_LEADER)
        for t in simulate_leader_loss().timelines
    ]
    assert measure_first_outages(simulate_leader_loss(), "vault", "request") == pytest.approx(gaps)


def test_stopped_vault_pod_causes_no_client_timeout() -> None:
    """A stopped pod closes its connections, unlike a machine that loses power."""
    prediction = simulate(
        load_cluster(), Scenario("x", 900.0, (Fault.fail("vault", 100.0, 60.0),)), replicates=3
    )
    assert prediction.clients["vault"]["request under way"].mean == 0.0
    assert prediction.clients["vault"]["request"].p05 >= 60.0


def test_follower_loss_does_not_delay_writes() -> None:
    scenario = Scenario(
        "x", 900.0, (Fault.fail("master-3", 100.0),), {"etcd": "master-1", "vault": "master-1"}
    )
    prediction = simulate(load_cluster(), scenario, replicates=5)
    assert prediction.clients["etcd"]["write"].mean == 0.0
    assert prediction.clients["kubernetes-api"]["write"].mean == 0.0
    assert prediction.clients["kubernetes-api"]["open connection"].p50 >= 30.0


def test_dead_remote_etcd_blocks_for_up_to_40_seconds() -> None:
    """The API server's etcd keepalive takes 30 s + 10 s. One replicate in three uses the dead endpoint."""
    topology = load_cluster()
    api = next(s for s in topology.services if s.role == "api")
    topology = topology.with_component(replace(api, members=("worker-1", "worker-2")))
    scenario = Scenario("x", 900.0, (Fault.fail("master-1", 100.0),), {"etcd": "master-1"})
    waits = measure_first_outages(simulate(topology, scenario, replicates=60, seed=3), api.name, "write")
    late = [wait for wait in waits if wait > 7.5]
    assert late and all(30.0 <= wait <= 40.0 for wait in late)
    assert 6 <= len(late) <= 36  # a third of 60; false alarm 1 in 10^4
    assert all(wait == pytest.approx(7.0) for wait in waits if wait <= 7.5)


@pytest.mark.parametrize(
    ("lost_at", "restored_at", "detected_at", "timeout_s", "end"),
    [
        (100.0, 101.3, 101.2, 7.0, 107.0),  # in flight when the leader died
        (100.0, 101.3, 101.0, 1.0, 101.3),  # retried after the member detected the loss
        (100.0, 101.3, 101.2, 1.0, 102.0),  # retried too early and lost again
        (100.0, 130.0, 101.2, 7.0, 130.0),  # pending when the quorum returns
        (100.0, 128.0, 101.2, 7.0, 128.0),
        (100.0, float("inf"), 101.2, 7.0, float("inf")),
    ],
)
def test_write_succeeds_on_first_retry_after_detection(
    lost_at: float, restored_at: float, detected_at: float, timeout_s: float, end: float
) -> None:
    assert _find_next_write_time(lost_at, restored_at, detected_at, timeout_s) == end


def test_adjacent_outages_merge_and_round_trip() -> None:
    outages = [
        ClientOutage("etcd", "write", *span, "x")
        for span in ((10.0, 17.0), (12.0, 20.0), (20.0, 21.0), (30.0, 31.0))
    ]
    (series,) = outages_to_series(outages)
    assert series.times == (0.0, 10.0, 21.0, 30.0, 31.0) and series.values == (0.0, 1.0, 0.0, 1.0, 0.0)
    timeline = replace(simulate_leader_loss().timelines[0], series=(series,))
    assert [(i.start, i.end) for i in get_client_intervals(timeline, "etcd", "write")] == [
        (10.0, 21.0),
        (30.0, 31.0),
    ]
    assert get_client_intervals(timeline, "etcd", "linearizable read") == ()


def test_client_timeouts_cite_a_source() -> None:
    parameters = Parameters.defaults()
    expected = {
        "etcd.request-timeout": 7.0,
        "kubeprism.user-timeout": 30.0,
        "client-go.dead-connection": 45.0,
    }
    for name, value in expected.items():
        assert parameters.value(name) == value and parameters[name].source.startswith("[S]")


def test_outages_need_faults_and_are_reproducible() -> None:
    quiet = simulate(load_cluster(), Scenario("quiet", 1e6), replicates=1)
    assert quiet.timelines[0].series == ()
    assert all(o.mean == 0.0 for kinds in quiet.clients.values() for o in kinds.values())
    scenario = load_scenario(data_file("scenarios/lose-master.yaml"), load_cluster())
    serial, parallel = (simulate(load_cluster(), scenario, replicates=4, seed=7, workers=w) for w in (1, 2))
    assert serial.clients == parallel.clients
    assert serial.timelines == simulate_leader_loss().timelines[:4]
