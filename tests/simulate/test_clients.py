"""Client-visible outages follow the documented timeouts."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from meshlab.model import State, Topology
from meshlab.model.spec import data_file, reference
from meshlab.parameters import Parameters
from meshlab.simulate import Fault, Prediction, Scenario, load_scenario, simulate
from meshlab.simulate.layers.clients import NoAnswer, _written, as_series, client_intervals


@cache
def cluster() -> Topology:
    return reference()


@cache
def lose_master() -> Prediction:
    scenario = load_scenario(data_file("scenarios/lose-master.yaml"), cluster())
    return simulate(cluster(), scenario, replicates=40, seed=7)


def lengths(prediction: Prediction, service: str, kind: str) -> list[float]:
    """Return the length of each replicate's first outage in seconds, or 0."""
    outages = (client_intervals(timeline, service, kind) for timeline in prediction.timelines)
    return [spans[0].length if spans else 0.0 for spans in outages]


def test_a_write_under_way_to_a_dead_etcd_leader_waits_seven_seconds_although_the_election_took_one() -> None:
    """etcd's request timeout is 5 s plus two election timeouts, although the election takes only 0.8-2.1 s."""
    for service in ("etcd", "kubernetes-api"):
        assert all(wait == pytest.approx(7.0) for wait in lengths(lose_master(), service, "write"))
    assert all(timeline.downtime("etcd") < 2.1 for timeline in lose_master().timelines)


def test_a_linearizable_read_waits_for_the_new_leader_only() -> None:
    """In etcd 3.5 a leader change aborts a pending ReadIndex, as measured by `meshlab validate api`."""
    for timeline in lose_master().timelines:
        ((start, end),) = ((i.start, i.end) for i in client_intervals(timeline, "etcd", "linearizable read"))
        gap = next(i for i in timeline.of("etcd") if i.state is State.NO_LEADER)
        assert (start, end) == (gap.start, pytest.approx(gap.end, abs=1e-6))


def test_a_serializable_read_needs_no_leader() -> None:
    assert lose_master().clients["etcd"]["serializable read"].p95 == 0.0
    no_quorum = simulate(
        cluster(),
        Scenario("x", 900.0, (Fault.fail("master-1", 100.0), Fault.fail("master-2", 100.0))),
        replicates=3,
    )
    assert no_quorum.clients["etcd"]["serializable read"].mean == 0.0
    assert no_quorum.clients["etcd"]["write"].p05 == pytest.approx(800.0)


def test_an_open_connection_to_a_silent_api_server_is_given_up_after_30_to_40_seconds() -> None:
    """KubePrism's TCP user timeout is 30 s; client-go closes the connection 45 s after the last frame."""
    waits = lengths(lose_master(), "kubernetes-api", "open connection")
    assert min(waits) >= 30.0 and max(waits) <= 40.0
    assert np.std(waits) > 1.0


def test_one_in_three_new_connections_fails_until_kubeprism_drops_the_silent_server() -> None:
    """KubePrism removes a dead endpoint after 15-35 s."""
    for timeline in lose_master().timelines:
        (outage,) = client_intervals(timeline, "kubernetes-api", "new connection")
        assert outage.start == 300.0 and 15.0 <= outage.length <= 35.0


def test_a_request_under_way_to_a_silent_active_vault_waits_for_its_own_time_out() -> None:
    waits = lengths(lose_master(), "vault", "request under way")
    assert all(wait == pytest.approx(60.0) for wait in waits)
    gaps = [
        next(i.length for i in t.of("vault") if i.state is State.NO_LEADER) for t in lose_master().timelines
    ]
    assert lengths(lose_master(), "vault", "request") == pytest.approx(gaps)


def test_a_clean_handover_of_vaults_pod_leaves_nobody_waiting_for_a_time_out() -> None:
    """A stopped pod closes its connections, unlike a machine that loses power."""
    prediction = simulate(cluster(), Scenario("x", 900.0, (Fault.fail("vault", 100.0, 60.0),)), replicates=3)
    assert prediction.clients["vault"]["request under way"].mean == 0.0
    assert prediction.clients["vault"]["request"].p05 >= 60.0


def test_a_lost_follower_costs_a_writer_nothing() -> None:
    scenario = Scenario(
        "x", 900.0, (Fault.fail("master-3", 100.0),), {"etcd": "master-1", "vault": "master-1"}
    )
    prediction = simulate(cluster(), scenario, replicates=5)
    assert prediction.clients["etcd"]["write"].mean == 0.0
    assert prediction.clients["kubernetes-api"]["write"].mean == 0.0
    assert prediction.clients["kubernetes-api"]["open connection"].p50 >= 30.0


def test_an_api_server_with_a_remote_etcd_endpoint_may_hold_on_to_it_for_40_seconds() -> None:
    """The API server's etcd keepalive takes 30 s + 10 s. One replicate in three uses the dead endpoint."""
    topology = cluster()
    api = next(s for s in topology.services if s.role == "api")
    topology = topology.with_component(replace(api, members=("worker-1", "worker-2")))
    scenario = Scenario("x", 900.0, (Fault.fail("master-1", 100.0),), {"etcd": "master-1"})
    waits = lengths(simulate(topology, scenario, replicates=60, seed=3), api.name, "write")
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
def test_a_writer_gets_through_with_the_first_attempt_that_meets_a_member_that_knows(
    lost_at: float, restored_at: float, detected_at: float, timeout_s: float, end: float
) -> None:
    assert _written(lost_at, restored_at, detected_at, timeout_s) == end


def test_outages_that_touch_are_one_and_come_back_from_the_timeline() -> None:
    outages = [
        NoAnswer("etcd", "write", *span, "x")
        for span in ((10.0, 17.0), (12.0, 20.0), (20.0, 21.0), (30.0, 31.0))
    ]
    (series,) = as_series(outages)
    assert series.times == (0.0, 10.0, 21.0, 30.0, 31.0) and series.values == (0.0, 1.0, 0.0, 1.0, 0.0)
    timeline = replace(lose_master().timelines[0], series=(series,))
    assert [(i.start, i.end) for i in client_intervals(timeline, "etcd", "write")] == [
        (10.0, 21.0),
        (30.0, 31.0),
    ]
    assert client_intervals(timeline, "etcd", "linearizable read") == ()


def test_the_rows_of_what_clients_wait_for_name_their_source() -> None:
    parameters = Parameters.defaults()
    expected = {
        "etcd.request-timeout": 7.0,
        "kubeprism.user-timeout": 30.0,
        "client-go.dead-connection": 45.0,
    }
    for name, value in expected.items():
        assert parameters.value(name) == value and parameters[name].source.startswith("[S]")


def test_a_quiet_time_has_no_outages_and_the_same_bits_from_two_workers() -> None:
    quiet = simulate(cluster(), Scenario("quiet", 1e6), replicates=1)
    assert quiet.timelines[0].series == ()
    assert all(o.mean == 0.0 for kinds in quiet.clients.values() for o in kinds.values())
    scenario = load_scenario(data_file("scenarios/lose-master.yaml"), cluster())
    serial, parallel = (simulate(cluster(), scenario, replicates=4, seed=7, workers=w) for w in (1, 2))
    assert serial.clients == parallel.clients
    assert serial.timelines == lose_master().timelines[:4]
