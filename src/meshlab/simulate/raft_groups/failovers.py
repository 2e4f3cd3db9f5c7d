"""Sample how long an etcd cluster takes to replace a leader that was killed.

The slowest failovers are those with a split vote, in which two followers time out at nearly the same moment. They are
rare, so close races are drawn more often than they occur, and have a lower weight (importance sampling).

A follower's *wait* is the time from the last heartbeat to its first campaign, as a fraction of the range that its
random timeout and the phase of its clock allow. It is uniform on 0 to 1. The waits depend only on the seed, so groups
with different timers run the same races, and few samples are enough to compare them.
"""

import math
from dataclasses import dataclass
from itertools import permutations

import numpy as np
from numpy.typing import NDArray

from meshlab.base.distribution import Distribution
from meshlab.model import RaftGroup, Topology
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft_groups.etcd import EtcdGroup, count_election_ticks
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track

MAX_FAILOVER_S = 60.0
"""A failover that takes longer than this counts as failed."""
_LOCAL_DELAY = Distribution.lognormal(0.0003, 0.3)
"""The one-way delay between two voters that have no link in the spec."""


@dataclass(frozen=True)
class Failovers:
    """Sampled failovers, with one array element for each. Every statistic must use the `weights`, which sum to 1.

    `elected` and `serving` are the seconds from the kill to a new leader and to its first commit. They are infinite
    if the failover failed.
    """

    elected: NDArray[np.float64]
    serving: NDArray[np.float64]
    has_split_vote: NDArray[np.bool_]
    weights: NDArray[np.float64]


def sample_failovers(topology: Topology, group: RaftGroup, samples: int, seed: int = 0) -> Failovers:
    """Kill a random leader `samples` times, on the group's own links and disks."""
    delays = {}
    for a, b in permutations(group.voters, 2):
        link = topology.link_between(a, b)
        delays[a, b] = _LOCAL_DELAY if link is None else link.latency
    fsyncs = {voter: topology.machine(voter).fsync for voter in group.voters}
    # Squaring an even grid puts a tenth of the samples on the closest 1 % of the races. Its slope is the weight.
    grid = (np.arange(samples) + 0.5) / samples
    results = []
    for replicate, point in enumerate(grid.tolist()):
        streams = RandomStreams(seed, replicate)
        waits = _draw_waits(len(group.voters) - 1, point**2, streams.get("timers"))
        results.append(_simulate_failover(group, delays, fsyncs, waits, streams))
    elected, serving, has_split_vote = map(np.array, zip(*results, strict=True))
    return Failovers(elected, serving, has_split_vote, weights=grid / grid.sum())


def _draw_waits(followers: int, gap_quantile: float, rng: np.random.Generator) -> list[float]:
    """Draw the followers' waits, given the quantile of the gap between the two shortest.

    Among n uniform values, that gap exceeds g with probability (1 - g)^n. Apart from the gap, the other n - 1 values
    are uniform on what remains of the range.
    """
    if followers < 2:
        return [rng.random() for _ in range(followers)]
    gap = 1 - (1 - gap_quantile) ** (1 / followers)
    others = sorted((1 - gap) * rng.random() for _ in range(followers - 1))
    return [others[0], *(wait + gap for wait in others)]


def _simulate_failover(
    group: RaftGroup,
    delays: dict[tuple[str, str], Distribution],
    fsyncs: dict[str, Distribution],
    waits: list[float],
    streams: RandomStreams,
) -> tuple[float, float, bool]:
    """Return the seconds to a new leader and to its first commit, and whether a vote was split."""
    timer_rng, delay_rng = streams.get("timers"), streams.get("delays")
    leader, *followers = sorted(group.voters, key=lambda _: timer_rng.random())
    environment = RaftEnvironment(
        members=group.voters,
        running={voter: Track(True) for voter in group.voters},
        frozen={voter: Track(False) for voter in group.voters},
        flows={pair: Track(True) for pair in delays},
        delay=lambda a, b, _: float(delays[a, b].sample(delay_rng)),
        fsync=lambda voter: float(fsyncs[voter].sample(delay_rng)),
    )
    ticks = count_election_ticks(group.heartbeat, group.election)
    killed_at = (3 * ticks + timer_rng.random()) * group.heartbeat
    environment.running[leader].set(killed_at, False)

    # The whole ticks of a wait lengthen the timeout. The rest is the time from a heartbeat's arrival to the next tick.
    phases = {leader: 0.0}
    timeouts = {}
    for follower, wait in zip(followers, waits, strict=True):
        whole_ticks, rest = divmod(wait * ticks, 1)
        timeouts[follower] = ticks + int(whole_ticks)
        phases[follower] = (delays[leader, follower].mean + rest * group.heartbeat) % group.heartbeat
    etcd = EtcdGroup(
        environment,
        heartbeat=group.heartbeat,
        election=group.election,
        rng=timer_rng,
        leader=leader,
        prevote=group.prevote,
        check_quorum=group.check_quorum,
        phases=phases,
    )
    for follower, timeout in timeouts.items():
        etcd.members[follower].member.timeout = timeout

    leaderships, events = etcd.run(killed_at + MAX_FAILOVER_S)
    has_split_vote = any(event.kind == "split-vote" for event in events)
    # A leader that is deposed before its first commit has `serving` equal to `end`.
    successors = [term for term in leaderships if killed_at < term.elected and term.serving < term.end]
    if not successors:
        return math.inf, math.inf, has_split_vote
    first = min(successors, key=lambda term: term.serving)
    return first.elected - killed_at, first.serving - killed_at, has_split_vote
