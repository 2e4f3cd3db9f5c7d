"""Packet loss and delay break the heartbeats of Raft groups and the leases of controllers and nodes."""

from __future__ import annotations

import math
from itertools import combinations, pairwise

import numpy as np
import pytest

import meshlab
from meshlab.model import State, Timeline
from meshlab.model.network.heartbeats import (
    NODE_LEASE,
    Heartbeat,
    compute_stalled_share,
    get_raft_heartbeat,
)
from meshlab.model.omissions import list_omissions
from meshlab.simulate.layers.underlay import build_underlay
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.streams import RandomStreams

CLUSTER = meshlab.reference()
ZONES = ("us-east-1a", "us-east-1b", "us-east-1c")
WAN = "us-east-1--dc-1"
ETCD = get_raft_heartbeat(CLUSTER.raft_group("etcd"))
VAULT = get_raft_heartbeat(CLUSTER.raft_group("vault"))
START_S, DURATION_S = 60.0, 600.0


def run(*faults: Fault, cluster: meshlab.Cluster = CLUSTER) -> Timeline:
    return simulate(cluster, Scenario("test", 1200.0, faults, {"etcd": "master-1"}), replicates=1).timelines[
        0
    ]


def degrade_zones(loss: float = 0.0, latency: float = 0.0) -> list[Fault]:
    return [Fault.degrade(a, b, START_S, latency, loss, DURATION_S) for a, b in combinations(ZONES, 2)]


def list_events(timeline: Timeline, kind: str) -> list[str]:
    return [event.component for event in timeline.events if event.kind == kind]


@pytest.mark.parametrize("heartbeat", [ETCD, VAULT, NODE_LEASE])
def test_worse_path_never_stalls_less(heartbeat: Heartbeat) -> None:
    round_trips = [0.0, *np.geomspace(0.001, 20, 40)]
    shares = np.array(
        [[compute_stalled_share(heartbeat, loss / 100, rtt) for rtt in round_trips] for loss in range(101)]
    )
    assert (np.diff(shares, axis=0) >= 0).all() and (np.diff(shares, axis=1) >= -1e-12).all()
    assert shares[0, 0] == 0 and shares[0, -1] == shares[-1, 0] == 1


def test_stalled_share_matches_sampled_retransmissions() -> None:
    """The standard error is 1 % of the share, so a false alarm has a probability below 1e-5."""
    rng, loss = np.random.default_rng(0), 0.25
    waits = np.concatenate(([0.2], 0.2 + np.minimum(0.2 * 2.0 ** np.arange(100), 5.0).cumsum()))
    retransmissions = rng.geometric((1 - loss) ** 2, 2_000_000)
    seconds = np.where(rng.random(len(retransmissions)) < loss, waits[retransmissions - 1], 0.1)
    share = compute_stalled_share(ETCD._replace(connections=1), loss, 0.0)
    assert share == pytest.approx(seconds[seconds > 1].sum() / seconds.sum(), rel=0.05)


@pytest.mark.parametrize("horizon", [600.0, 1e7])
def test_more_loss_adds_to_the_same_stalls(horizon: float) -> None:
    tracks = []
    for loss in (0.12, 0.18, 0.22):
        scenario = Scenario("test", horizon, (Fault.degrade("master-1", "master-2", 0.0, 0.0, loss),))
        underlay = build_underlay(CLUSTER, scenario)
        tracks.append(underlay.draw_stalls("master-1", "master-2", ETCD, RandomStreams(0, 0), "etcd"))
        stalled_s = sum(end - start for start, end, is_stalled, _ in tracks[-1].spans(horizon) if is_stalled)
        assert stalled_s / horizon == pytest.approx(compute_stalled_share(ETCD, loss, 0.001), abs=0.12)
    for better, worse in pairwise(tracks):
        assert all(worse.at(time) for time in (*better.times, *worse.times) if better.at(time))


@pytest.mark.parametrize(("loss", "latency"), [(0.05, 0.0), (0.0, 0.3), (0.02, 0.05)])
def test_mild_loss_or_delay_changes_no_service(loss: float, latency: float) -> None:
    timeline = run(*degrade_zones(loss, latency), Fault.degrade("us-east-1", "dc-1", START_S, latency, loss))
    assert {i.state for name in CLUSTER.service_names for i in timeline.get_intervals(name)} == {State.UP}


@pytest.mark.parametrize(("loss", "latency"), [(0.5, 0.0), (0.99, 0.0), (0.0, 2.0)])
def test_heavy_loss_or_delay_stops_the_control_plane_until_it_ends(loss: float, latency: float) -> None:
    timeline = run(*degrade_zones(loss, latency))
    for service in ("etcd", "kubernetes-api", "vault"):
        assert DURATION_S <= timeline.downtime(service) < DURATION_S + 60
    assert list_events(timeline, "controller") == ["controller-manager"]
    assert timeline.downtime("ethereum") == 0


def test_downtime_rises_with_loss_through_repeated_elections() -> None:
    timelines = [run(*degrade_zones(loss)) for loss in (0.05, 0.15, 0.22, 0.3)]
    downtimes = [timeline.downtime("etcd") for timeline in timelines]
    assert downtimes == sorted(downtimes) and 0.1 < downtimes[2] / DURATION_S < 0.6
    assert list_events(timelines[2], "leader").count("etcd") > 3


def test_longer_election_timeout_tolerates_the_delay() -> None:
    patient = CLUSTER.update("etcd", heartbeat="500ms", election="5s")
    assert run(*degrade_zones(latency=0.8)).downtime("etcd") >= DURATION_S
    assert run(*degrade_zones(latency=0.8), cluster=patient).downtime("etcd") == 0


def test_leader_behind_heavy_loss_is_replaced() -> None:
    timeline = run(*(Fault.degrade("master-1", peer, START_S, 0.0, 0.4) for peer in ("master-2", "master-3")))
    assert 0 < timeline.downtime("etcd") < 5
    assert timeline.state_at("etcd", 300.0) is State.DEGRADED


@pytest.mark.parametrize(("loss", "latency", "is_lost"), [(0.9, 0, True), (0, 6, True), (0.2, 1, False)])
def test_worker_behind_a_bad_path_loses_its_lease(loss: float, latency: float, is_lost: bool) -> None:
    timeline = run(Fault.degrade("worker-1", "us-east-1", START_S, latency, loss))
    assert list_events(timeline, "node") == ["worker-1"] * is_lost


def test_worker_behind_partial_loss_loses_its_lease_repeatedly() -> None:
    timeline = run(Fault.degrade("worker-1", "us-east-1", 0.0, 0.0, 0.5))
    assert len(list_events(timeline, "node")) > 1 and set(list_events(timeline, "node")) == {"worker-1"}


def test_faults_and_the_spec_add_up() -> None:
    lossy = CLUSTER.update(WAN, loss="35%")
    scenario = Scenario("test", 600.0, (Fault.degrade("us-east-1", "dc-1", START_S, 0.0, 0.35),))
    assert build_underlay(CLUSTER, scenario).get_path("worker-1", "master-1").values == [True]
    assert build_underlay(lossy, scenario).get_path("worker-1", "master-1").values == [True, False]


@pytest.mark.parametrize(
    ("fields", "on_wan", "down"),
    [
        ({"loss": "3%"}, False, set()),
        ({"latency": "800ms"}, False, {"etcd", "kubernetes-api"}),
        ({"loss": "45%"}, False, {"etcd", "kubernetes-api", "vault"}),
        ({"loss": "90%"}, False, {"etcd", "kubernetes-api", "vault", "mesh"}),
        ({"loss": "90%"}, True, {"mesh"}),
        ({"latency": "6s"}, True, {"mesh"}),
    ],
)
def test_analyses_agree_on_a_stated_link(fields: dict[str, str], on_wan: bool, down: set[str]) -> None:
    cluster = CLUSTER
    for link in [WAN] if on_wan else (f"{a}--{b}" for a, b in combinations(ZONES, 2)):
        cluster = cluster.update(link, **fields)
    services = ("etcd", "kubernetes-api", "vault", "mesh")
    states, timeline = cluster.fail().states, run(cluster=cluster)
    availability = cluster.availability().services
    assert {name for name in services if not states[name].serving} == down
    assert {name for name in services if timeline.downtime(name)} == down
    assert {name for name in services if math.isclose(availability[name].unavailability, 1)} == down
    for request, service in (("etcd-put", "etcd"), ("kubelet-api", "mesh" if on_wan else "etcd")):
        [answer] = cluster.latency(request=request, samples=100).requests
        assert answer.failing == (service in down)


def test_only_the_steady_analyses_omit_intermittent_stalls() -> None:
    lossy = CLUSTER.update("us-east-1a--us-east-1b", loss="20%")
    assert len(list_omissions(lossy, "fail")) == len(list_omissions(lossy, "simulate")) + 1
