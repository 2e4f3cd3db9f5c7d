"""Check request latency against closed forms, queueing theory and the simulator's commit path."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from numpy.typing import NDArray

from meshlab.model import Disk, Distribution, Topology
from meshlab.model.spec import reference
from meshlab.simulate.latency import (
    REQUESTS,
    NoSuchRequest,
    choices,
    latency,
    recommend_timers,
    timers,
    tunnel_cost,
    with_round_trips,
)
from meshlab.simulate.paths.commit import Replication
from meshlab.simulate.paths.queueing import Queue
from meshlab.simulate.paths.trace import RequestOptions
from meshlab.simulate.raft_groups.failovers import sample_failovers


def with_links(delay: Distribution, loss: float = 0.0) -> Topology:
    cluster = reference()
    for link in cluster.links:
        cluster = cluster.with_component(replace(link, latency=delay, loss=loss))
    return cluster


def test_idle_commit_waits_for_slowest_of_quorum() -> None:
    leader_fsync = np.array([0.010])
    outbound = np.array([[0.001], [0.040]])
    disks = np.array([[0.004], [0.004]])
    inbound = np.array([[0.002], [0.040]])
    assert Replication(leader_fsync, outbound, disks, inbound, 2).commit_at_rest() == pytest.approx([0.010])
    assert Replication(np.array([0.001]), outbound, disks, inbound, 2).commit_at_rest() == pytest.approx(
        [0.007]
    )
    assert Replication(leader_fsync, outbound, disks, inbound, 3).commit_at_rest() == pytest.approx([0.084])


def test_sparse_arrivals_commit_as_when_idle() -> None:
    rng = np.random.default_rng(0)
    leader_fsync = rng.random(50)
    outbound = rng.random((2, 50))
    disks = rng.random((2, 50))
    inbound = rng.random((2, 50))
    wait, commit = Replication(leader_fsync, outbound, disks, inbound, 2).commit_under_load(
        np.arange(50) * 100.0
    )
    assert wait == pytest.approx(np.zeros(50))
    assert commit == pytest.approx(Replication(leader_fsync, outbound, disks, inbound, 2).commit_at_rest())


def test_entries_arriving_during_write_are_batched() -> None:
    arrivals = np.array([0.0, 0.1, 0.2, 0.3])
    no_followers = np.empty((0, 4))
    wait, commit = Replication(
        np.full(4, 1.0), no_followers, no_followers, no_followers, 1
    ).commit_under_load(arrivals)
    assert wait == pytest.approx([0.0, 0.9, 0.8, 0.7])
    assert commit == pytest.approx([1.0, 1.0, 1.0, 1.0])


@given(
    st.integers(0, 5),
    st.integers(0, 60),
    st.sampled_from([0.3, 3.0, 30.0]),
    st.booleans(),
    st.integers(0, 99),
)
@settings(max_examples=60, deadline=None)
def test_commit_under_load_matches_naive_version(
    followers: int, entries: int, rate: float, cut: bool, seed: int
) -> None:
    rng = np.random.default_rng(seed)
    arrivals = np.cumsum(rng.exponential(1 / rate, entries))
    leader_fsync = rng.random(entries)
    outbound, disks, inbound = rng.random((3, followers, entries))
    if cut and followers:
        outbound[0] = np.inf
    quorum = (followers + 1) // 2 + 1
    actual = Replication(leader_fsync, outbound, disks, inbound, quorum).commit_under_load(arrivals)
    expected = naive_commit_under_load(arrivals, leader_fsync, outbound, disks, inbound, quorum)
    assert [x.tolist() for x in actual] == [x.tolist() for x in expected]


def naive_commit_under_load(
    arrivals: NDArray[np.float64],
    leader_fsync: NDArray[np.float64],
    outbound: NDArray[np.float64],
    disks: NDArray[np.float64],
    inbound: NDArray[np.float64],
    quorum: int,
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """A straightforward, unoptimised implementation of `commit_under_load`."""
    followers = range(len(outbound))
    wait = np.empty(len(arrivals))
    commit = np.empty(len(arrivals))
    leader_free_at = 0.0
    follower_free_at = [0.0] * len(outbound)
    first = 0
    batch = 0
    while first < len(arrivals):
        start = max(leader_free_at, arrivals[first])
        batched = [entry for entry in range(first, len(arrivals)) if arrivals[entry] <= start]
        leader_free_at = start + leader_fsync[batch]
        for i in followers:
            follower_free_at[i] = max(start + outbound[i][batch], follower_free_at[i]) + disks[i][batch]
        acks = sorted(follower_free_at[i] + inbound[i][batch] for i in followers)
        committed = max(leader_free_at, acks[quorum - 2]) if quorum > 1 else leader_free_at
        for entry in batched:
            wait[entry] = start - arrivals[entry]
            commit[entry] = committed - start
        first = first + len(batched)
        batch = batch + 1
    return wait, commit


@pytest.mark.parametrize("servers", [1, 3])
def test_cpu_wait_matches_erlang_c(servers: int) -> None:
    """M/M/c simulated by Kiefer and Wolfowitz' recursion; mean wait within 6 % (4 standard errors at this size)."""
    rng = np.random.default_rng(servers)
    queue = Queue(servers, 1.0)
    rate = 0.7 * servers
    count = 200_000
    gaps = rng.exponential(1 / rate, count).tolist()
    works = rng.exponential(1.0, count).tolist()
    busy = [0.0] * servers
    waits = 0.0
    for gap, work in zip(gaps, works, strict=True):
        busy = sorted(max(0.0, left - gap) for left in busy)
        waits += busy[0]
        busy[0] += work
    assert waits / count == pytest.approx(queue.mean_wait(rate), rel=0.06)
    assert float(queue.sample(rate, count, rng).mean()) == pytest.approx(queue.mean_wait(rate), rel=0.03)


def test_reference_serves_every_request_type() -> None:
    for kind in REQUESTS:
        result = latency(reference(), kind, samples=2_000)
        assert 0 < result.p50.low <= result.p50.value <= result.p95.value <= result.p99.value, kind
        assert sum(share.of_mean for share in result.shares) == pytest.approx(1.0)
        assert result.dominant in {share.name for share in result.shares}


def test_network_dominates_at_90_ms_round_trip() -> None:
    far = with_links(Distribution.constant(0.045))
    result = latency(far, "kubelet-api", samples=2_000)
    # Round trips of 90 ms: to the API server, to the leader (two times in three) and to the quorum.
    assert 0.27 < result.p50.value < 0.31
    assert {share.kind for share in result.shares if share.of_mean > 0.25} <= {"network", "quorum"}


def test_put_survives_one_lost_zone_but_not_two() -> None:
    assert latency(reference(), "etcd-put", without=["us-east-1a"], samples=2_000).failing == 0
    no_quorum = latency(reference(), "etcd-put", without=["us-east-1a", "us-east-1b"], samples=2_000)
    assert no_quorum.failing == 1
    assert no_quorum.to_dict()["p50"]["value"] is None


def test_overload_names_saturated_stage() -> None:
    max_rate = latency(reference(), "etcd-put", samples=500).most
    assert latency(reference(), "etcd-put", load=max_rate / 4, samples=2_000).saturated == ""
    overloaded = latency(reference(), "etcd-put", load=max_rate * 1.1, samples=500)
    assert overloaded.saturated == "etcd leader"


def test_latency_grows_with_the_load() -> None:
    p99s = [
        latency(reference(), "etcd-put", load=rate, samples=10_000).p99.value for rate in (0, 2_000, 6_000)
    ]
    assert p99s[0] < p99s[1] < p99s[2]


def test_one_slow_disk_raises_tail_latency() -> None:
    cluster = reference()
    slow = replace(
        cluster.machine("master-1"), disks=(Disk("x", 1e11, system=True, fsync=Distribution.constant(0.05)),)
    )
    result = latency(cluster.with_component(slow), "etcd-put", samples=6_000)
    assert result.p50.value < 0.01
    assert result.p99.value > 0.05


def test_unknown_request_type_lists_valid_ones() -> None:
    with pytest.raises(NoSuchRequest, match=r"'teleport'.*api-read"):
        latency(reference(), "teleport")


def test_recommended_timers_grow_with_round_trip() -> None:
    cluster = reference()
    assert recommend_timers(cluster, cluster.raft_group("etcd")) == (0.1, 1.0)
    far = with_links(Distribution.constant(0.045))
    heartbeat, election = recommend_timers(far, far.raft_group("etcd"))
    assert heartbeat == pytest.approx(0.15)  # 1.5 round trips of 90 ms, rounded up to 50 ms
    assert election == pytest.approx(1.5)


def test_failover_and_false_elections_match_formula() -> None:
    """The minimum of two draws from 10..19 ticks averages 12.85 ticks; failover is half a heartbeat shorter."""
    lossy = with_links(Distribution.constant(0.001), loss=0.01)
    result = timers(lossy, lossy.raft_group("etcd"), 0.1, 1.0)
    assert result.failover == pytest.approx(1.285 - 0.05)
    # The retransmission timeout (0.2 s + RTT) doubles, so three consecutive losses stall a stream for 1.414 s.
    gaps = [tick / 10 - 0.1 - phase / 10 for tick in range(10, 20) for phase in (0.125, 0.375, 0.625, 0.875)]
    assert min(gaps) > 0.606
    three = sum(gap <= 1.414 for gap in gaps)
    expected = 2 * 864_000 * (three * 0.01**3 + (40 - three) * 0.01**4) / 40
    assert result.false_elections == pytest.approx(expected)


@pytest.mark.parametrize(("ticks", "loss"), [(10, 0.04), (10, 0.08), (5, 0.02)])
def test_false_election_bound_matches_simulation(ticks: int, loss: float) -> None:
    """Send 4 million heartbeats to a `simulate.raft` member over an ordered, retransmitting stream.

    The member is ticked through each long stall at a random phase. The election count must not exceed the bound
    by more than 5 standard errors (false-alarm probability below 1e-6), and must reach half of it. The bound is
    not tight because one stall can hide two losses.
    """
    from meshlab.simulate.raft.member import RaftMember
    from meshlab.simulate.raft.messages import Membership, MessageType, RaftMessage, RaftSnapshot
    from meshlab.simulate.raft.settings import RaftSettings
    from meshlab.simulate.raft.state import RaftRole
    from meshlab.simulate.raft.storage import RaftStorage

    rng = np.random.default_rng(11)
    count = 4_000_000
    beat = 0.1
    initial_rto_s = 0.2 + 0.002
    lost = rng.geometric(1 - loss, count) - 1
    arrives = np.maximum.accumulate(np.arange(count) * beat + initial_rto_s * (2.0**lost - 1))
    stalls = np.flatnonzero(np.diff(arrives) > (ticks - 1) * beat)
    alarms = 0
    for index in stalls:
        storage = RaftStorage()
        storage.apply_snapshot(RaftSnapshot(1, 1, Membership(voters=(1, 2, 3))))
        member = RaftMember(
            2, RaftSettings(election=ticks, prevote=True, check_quorum=True), storage, lambda: ticks
        )
        member.step(RaftMessage(MessageType.HEARTBEAT, to=2, sender=1, term=1))
        ticked = int((arrives[index + 1] - arrives[index] - rng.random() * beat) / beat) + 1
        for _ in range(ticked):
            member.tick()
        alarms += member.role is RaftRole.PRE_CANDIDATE
    cluster = with_links(Distribution.constant(0.001), loss=loss)
    bound = timers(cluster, replace(cluster.raft_group("etcd")), beat, ticks * beat)
    # Here one follower and one time-out; `timers` has two followers and the mean over ticks..2 ticks - 1.
    expected = sum(
        loss ** _count_losses_to_exceed(ticks * beat - (1 + phase) * beat, initial_rto_s)
        for phase in (0.125, 0.375, 0.625, 0.875)
    ) * (count / 4)
    assert alarms <= expected + 5 * expected**0.5
    assert alarms >= 0.5 * expected
    assert bound.false_elections <= 2 * 864_000 / count * expected


def _count_losses_to_exceed(gap_s: float, initial_rto_s: float) -> int:
    stalled_s = 0.0
    tries = 0
    while stalled_s <= gap_s:
        stalled_s += initial_rto_s * 2**tries
        tries += 1
    return tries


def test_simulated_failover_adds_two_vote_rounds() -> None:
    """Pre-vote and vote each take a 90 ms round trip and an fsync, ignoring split votes.

    The median of 1,000 leader failures has a standard error of about 1 %, so 6 % exceeds five standard errors.
    """
    far = with_round_trips(reference(), masters=0.09)
    group = far.raft_group("etcd")
    failovers = sample_failovers(far, replace(group, heartbeat=0.1, election=1.0), 1_000)
    elected, serving = (
        np.quantile(seconds, 0.5, weights=failovers.weights, method="inverted_cdf")
        for seconds in (failovers.elected, failovers.serving)
    )
    start = timers(far, group, 0.1, 1.0).failover
    assert elected == pytest.approx(start + 2 * 0.09 + 2 * 0.0007, rel=0.06)
    assert serving > elected + 0.08


@pytest.mark.parametrize(
    ("round_trip_s", "expected"),
    [(0.002, (0.1, 1.0)), (0.12, (0.15, 1.5)), (0.2, (0.3, 2.0)), (0.5, (0.5, 5.0)), (1.0, (1.9, 19.0))],
)
def test_the_chosen_timers_do_not_depend_on_sampling(
    round_trip_s: float, expected: tuple[float, float]
) -> None:
    """These pairs are also the fastest, or within 10 % of it, by the p99 of 1,000 failovers each."""
    far = with_round_trips(reference(), masters=round_trip_s)
    tried = choices(far, far.raft_group("etcd"), samples=1)
    assert [(choice.heartbeat, choice.election) for choice in tried if choice.chosen] == [expected]


def test_chosen_timers_are_fast_and_follow_etcd_guide() -> None:
    far = with_round_trips(reference(), masters=0.09)
    tried = choices(far, far.raft_group("etcd"), samples=300)
    [best] = [choice for choice in tried if choice.chosen]
    assert 0.045 <= best.heartbeat <= 0.135
    assert best.election >= 0.9
    assert best.false_elections < 1 / 30
    assert all(best.slowest <= 1.1 * choice.slowest for choice in tried if not choice.against)
    assert any("below 10 times" in choice.against for choice in tried)


def test_stretch_changes_only_requested_links() -> None:
    cluster = reference()
    far = with_round_trips(cluster, masters=0.09, workers=0.02)
    between = far.link_between("master-1", "master-2")
    uplink = far.link_between("worker-1", "master-3")
    assert between is not None and uplink is not None
    assert 2 * between.latency.quantile(0.5) == pytest.approx(0.09)
    assert 2 * uplink.latency.quantile(0.5) == pytest.approx(0.02)
    assert uplink.loss == 0.0005  # the spec's loss rate, which exceeds the backbone's
    assert far.link_between("worker-1", "worker-2") == cluster.link_between("worker-1", "worker-2")
    assert cluster == reference()


def test_tunnel_cost_is_delay_times_crossings() -> None:
    """An API read crosses the tunnel twice, unless client and server are on the same machine."""
    cost = tunnel_cost(reference(), "api-read", RequestOptions(samples=4_000))
    mean = (20e-6 + 50e-6 + 150e-6) / 3
    remote_fraction = 15 / 18  # 3 of the 6 x 3 client-server pairs share a machine
    assert cost.seconds == pytest.approx(2 * mean * remote_fraction, rel=0.1)
    assert (cost.mtu, cost.overhead) == (1420, 60)
    bare = reference().without("kubespan")
    assert tunnel_cost(bare, "api-read", RequestOptions(samples=500)).seconds == 0.0
