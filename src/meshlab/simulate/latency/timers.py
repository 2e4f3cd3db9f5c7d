"""Raft timeouts for a group's round-trip times, and their effect on spurious elections and failover time."""

import math
from dataclasses import dataclass
from itertools import permutations

from meshlab.model import RaftGroup, Topology
from meshlab.simulate.parameters import Parameters

DAY = 86_400.0
_MAX_RETRANSMISSIONS = 12
"""After this many doublings, the retransmission timeout exceeds any election timeout."""


@dataclass(frozen=True)
class Timers:
    """A heartbeat interval and an election timeout in seconds, and their effects.

    ``false_elections`` is the expected number of elections per day while the leader is healthy. ``failover`` is the
    mean time from the leader's failure to the start of an election.
    """

    heartbeat: float
    election: float
    false_elections: float
    failover: float


def worst_round_trip(topology: Topology, group: RaftGroup, quantile: float = 0.99) -> float:
    """Return the longest round trip between two voters, with each direction at a quantile of its link."""
    links = (topology.link_between(a, b) for a, b in permutations(group.voters, 2))
    return max((2 * link.latency.quantile(quantile) for link in links if link is not None), default=0.0)


def recommend_timers(topology: Topology, group: RaftGroup) -> tuple[float, float]:
    """Return the heartbeat interval and the election timeout that etcd's tuning guide suggests.

    The guide asks for a heartbeat of 0.5 to 1.5 round trips, and an election timeout of at least ten round trips and
    at most 50 s. Nearby members keep the defaults of 100 ms and 1 s.
    """
    round_trip_s = worst_round_trip(topology, group)
    heartbeat = max(0.1, _round_up(1.5 * round_trip_s, 0.05))
    return heartbeat, min(50.0, max(1.0, 10 * heartbeat))


def timers(topology: Topology, group: RaftGroup, heartbeat: float, election: float) -> Timers:
    """Return the effects of a heartbeat interval and an election timeout on the group's links.

    Notes
    -----
    A follower starts an election when no heartbeat arrives within its timeout, which is uniform on E to 2E - 1 ticks.
    TCP delivers in order, so a heartbeat that is lost k times delays all later ones by k retransmission timeouts.
    These start at 0.2 s plus the round trip, and double. With a packet loss p, such a stall begins with probability
    p^k at each heartbeat.

    The result is an upper bound. Later heartbeats may reveal the loss sooner, and with PreVote an election also needs
    a quorum that misses the leader.
    """
    min_rto_s = Parameters.for_topology(topology).value("tcp.retransmit")
    ticks = max(1, round(election / heartbeat))
    timeouts = [heartbeat * tick for tick in range(ticks, 2 * ticks)]
    expected = 0.0
    leader = group.voters[0]
    for follower in group.voters[1:]:
        link = topology.link_between(leader, follower)
        if link is None or not link.loss:
            continue
        # Two arrivals are one heartbeat plus the stall apart. The follower's ticks have a random phase.
        for timeout in timeouts:
            for phase in (0.125, 0.375, 0.625, 0.875):
                stall_s = timeout - phase * heartbeat - heartbeat
                retransmissions = _count_retransmissions(stall_s, min_rto_s + 2 * link.latency.quantile(0.5))
                expected += DAY / heartbeat * link.loss**retransmissions / len(timeouts) / 4
    return Timers(
        heartbeat, election, expected, _compute_mean_failover(len(group.voters) - 1, ticks, heartbeat)
    )


def _compute_mean_failover(followers: int, ticks: int, heartbeat: float) -> float:
    """Return the mean of the shortest of the followers' timeouts, less half a heartbeat."""
    if not followers:
        return float("inf")
    mean = ticks + sum(((ticks - k) / ticks) ** followers for k in range(1, ticks))
    return heartbeat * (mean - 0.5)


def _count_retransmissions(gap_s: float, rto_s: float) -> int:
    """Return the fewest retransmissions that delay a segment by more than `gap_s`."""
    stall_s = 0.0
    retransmissions = 0
    while stall_s <= gap_s and retransmissions < _MAX_RETRANSMISSIONS:
        stall_s += rto_s * 2**retransmissions
        retransmissions += 1
    return retransmissions


def _round_up(value: float, step: float) -> float:
    """Round up to a multiple of `step`."""
    return round(math.ceil(value / step) * step, 6)
