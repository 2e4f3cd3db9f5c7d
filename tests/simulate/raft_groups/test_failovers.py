"""Sampled failovers agree with theory, and can be repeated."""

from __future__ import annotations

import math
from dataclasses import replace

import numpy as np
import pytest

from meshlab.base.distribution import Distribution
from meshlab.model import Link, Machine, RaftGroup, Site, Topology
from meshlab.model.components import Disk
from meshlab.simulate.raft_groups.failovers import Failovers, sample_failovers

DELAY = 0.0005
FSYNC = 0.002
ETCD = RaftGroup(name="etcd", engine="etcd", voters=("a", "b", "c"))


def sample(group: RaftGroup, count: int, seed: int = 0, delay: float = DELAY) -> Failovers:
    disks = (Disk("nvme0n1", 1e11, fsync=Distribution.constant(FSYNC)),)
    machines = [Machine(name=name, site="dc", role="control-plane", disks=disks) for name in group.voters]
    link = Link(name="lan", a="dc", b="dc", latency=Distribution.constant(delay))
    topology = Topology(name="lab", components=(Site(name="dc"), *machines, link, group))
    return sample_failovers(topology, group, count, seed)


def test_election_time_follows_shortest_timeout() -> None:
    """Each follower waits U(9, 19) ticks, so the earlier of two waits 9 + 10/3 ticks on average.

    Subtract half a tick between the last heartbeat and the kill. Add the heartbeat's delay, a round trip and
    two writes. PreVote and leases are off, because they make a candidate wait for slower clocks. The tolerance
    is five standard errors (false alarm 1 in 10^6), plus 0.5 % for excluding the 1 % of split votes.
    """
    failovers = sample(replace(ETCD, prevote=False, check_quorum=False), 2_000)
    weights = failovers.weights * ~failovers.has_split_vote
    weights /= weights.sum()
    mean = weights @ failovers.elected
    error = math.sqrt(weights**2 @ (failovers.elected - mean) ** 2)
    expected = (9 + 10 / 3 - 0.5) * 0.1 + DELAY + 2 * DELAY + 2 * FSYNC
    assert mean == pytest.approx(expected, abs=0.005 * expected + 5 * error)
    assert failovers.elected.min() > 0.8


def test_votes_split_if_both_followers_time_out_within_a_message_delay() -> None:
    """A vote request takes a write and a delay. Two waits within 1 s differ by less than t in 1 - (1 - t)^2.

    The samples are an even grid over that difference, so the error is below the weight of one, 0.003.
    """
    failovers = sample(replace(ETCD, prevote=False, check_quorum=False), 200, delay=0.05)
    share = failovers.weights @ failovers.has_split_vote
    assert share == pytest.approx(1 - (1 - 0.05 - FSYNC) ** 2, abs=0.003)
    assert failovers.has_split_vote.mean() > 3 * share


def test_the_weighted_waits_of_four_followers_are_uniform() -> None:
    """The shortest of four waits averages 9 + 10/5 ticks. The tolerance is five standard errors (1 in 10^6)."""
    failovers = sample(replace(ETCD, voters=tuple("abcde"), prevote=False, check_quorum=False), 400)
    expected = (9 + 10 / 5 - 0.5) * 0.1 + DELAY + 2 * DELAY + 2 * FSYNC
    assert failovers.weights @ failovers.elected == pytest.approx(expected, abs=0.05)


def test_the_first_commit_takes_a_round_trip_and_a_write() -> None:
    failovers = sample(ETCD, 50)
    assert np.median(failovers.serving - failovers.elected) == pytest.approx(2 * DELAY + FSYNC)


def test_a_seed_repeats_its_failovers() -> None:
    first, repeated, other = (sample(ETCD, 10, seed).elected.tolist() for seed in (11, 11, 12))
    assert first == repeated != other


@pytest.mark.parametrize("voters", [("a",), ("a", "b")])
def test_no_leader_without_majority(voters: tuple[str, ...]) -> None:
    failovers = sample(replace(ETCD, voters=voters), 5)
    assert np.isinf([failovers.elected, failovers.serving]).all()
