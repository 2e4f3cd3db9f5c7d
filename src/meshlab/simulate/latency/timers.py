"""Raft timeouts for a group's round-trip times, and their effect on spurious elections and failover time."""

import math
from dataclasses import dataclass, replace
from itertools import permutations, product

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Estimate, RaftGroup, Topology
from meshlab.simulate.parameters import Parameters

DAY = 86_400.0
_MAX_RETRANSMISSIONS = 12
"""After this many doublings, the retransmission timeout exceeds any election timeout."""
HEARTBEATS = (0.05, 0.1, 0.15, 0.2, 0.3, 0.5)
ELECTIONS = (0.5, 1.0, 1.5, 2.0, 3.0, 5.0)
MAX_SPURIOUS_PER_DAY = 1 / 30
"""One spurious election per month is acceptable."""
_SAMPLE_BUDGET = 3_000
"""By default, the failovers of all pairs times the number of voters. That takes about 2.5 s."""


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


@dataclass(frozen=True)
class Choice:
    """A heartbeat interval and an election timeout, with their simulated failover in seconds.

    ``elected`` is the time from the leader's failure to the next election win, and ``serving`` to the new leader's
    first commit. Both give the median and the 5 % and 95 % quantiles; ``slowest`` is p99 of ``serving``. ``split`` is
    the fraction of failovers with a split vote, and ``false_elections`` the daily bound of :func:`timers`. ``against``
    names the rule that the pair violates, if any.
    """

    heartbeat: float
    election: float
    elected: Estimate
    serving: Estimate
    slowest: float
    split: float
    false_elections: float
    against: str
    chosen: bool = False


def choices(
    topology: Topology, group: RaftGroup, *, samples: int | None = None, seed: int = 0
) -> tuple[Choice, ...]:
    """Return candidate timeouts for an etcd group, fastest failover first, with one marked as chosen.

    A candidate is acceptable if it follows etcd's tuning guide, causes less than one spurious election per month and
    ends every simulated failover. The failover time grows with the election timeout and hardly depends on the
    heartbeat. So among the timeouts within 10 % of the shortest, the longest heartbeat is chosen, which sends the
    fewest messages. If none is acceptable, the guide's suggestion is chosen. `samples` is the failovers per candidate.
    """
    round_trip_s = worst_round_trip(topology, group, 0.5)
    guide = recommend_timers(topology, group)
    pairs = {guide, (group.heartbeat, group.election)}
    for heartbeat, election in product(HEARTBEATS, ELECTIONS):
        if election >= 5 * heartbeat and _is_plausible(heartbeat, election, round_trip_s):
            pairs.add((heartbeat, election))
    samples = samples or _SAMPLE_BUDGET // (len(pairs) * len(group.voters))
    candidates = [
        _simulate_choice(topology, replace(group, heartbeat=heartbeat, election=election), samples, seed)
        for heartbeat, election in sorted(pairs)
    ]
    candidates.sort(key=lambda c: (c.slowest, c.heartbeat))
    if acceptable := [c for c in candidates if not c.against]:
        shortest_s = min(c.election for c in acceptable)
        nearly_fastest = (c for c in acceptable if c.election <= 1.1 * shortest_s)
        best = max(nearly_fastest, key=lambda c: (c.heartbeat, -c.election))
    else:
        best = next(c for c in candidates if (c.heartbeat, c.election) == guide)
    return tuple(replace(c, chosen=c is best) for c in candidates)


def _is_plausible(heartbeat: float, election: float, round_trip_s: float) -> bool:
    """Return whether a pair is worth simulating: near the defaults, or in proportion to the round trip."""
    return heartbeat <= max(0.1, 2 * round_trip_s) and election <= max(2.0, 25 * round_trip_s)


def _simulate_choice(topology: Topology, group: RaftGroup, samples: int, seed: int) -> Choice:
    """Return the choice of the group's own timeouts."""
    from meshlab.simulate.raft_groups.failovers import sample_failovers

    spurious_per_day = timers(topology, group, group.heartbeat, group.election).false_elections
    round_trip_s = worst_round_trip(topology, group, 0.5)
    against = _find_objection(group.heartbeat, group.election, round_trip_s)
    if not against and spurious_per_day > MAX_SPURIOUS_PER_DAY:
        against = f"up to {spurious_per_day:.2g} spurious elections per day"
    if group.election < 2 * round_trip_s:
        # Most candidates time out before their votes return, so each failover takes ten times as many campaigns.
        samples = max(1, samples // 10)
    failovers = sample_failovers(topology, group, samples, seed)
    is_served = np.isfinite(failovers.serving)
    if not is_served.all():
        against = f"no leader within a minute in {failovers.weights[~is_served].sum():.1%} of the failovers"
    # The times describe the failovers that succeed, unless none does.
    weights = failovers.weights * is_served if is_served.any() else failovers.weights

    def find_quantile(seconds: NDArray[np.float64], level: float) -> float:
        return float(np.quantile(seconds, level, weights=weights, method="inverted_cdf"))

    def estimate(seconds: NDArray[np.float64]) -> Estimate:
        low, mid, high = (find_quantile(seconds, level) for level in (0.05, 0.5, 0.95))
        return Estimate(low, mid, high, method=f"{samples} simulated leader failures, seed {seed}")

    return Choice(
        group.heartbeat,
        group.election,
        elected=estimate(failovers.elected),
        serving=estimate(failovers.serving),
        slowest=find_quantile(failovers.serving, 0.99),
        split=float(failovers.weights[failovers.has_split_vote].sum()),
        false_elections=spurious_per_day,
        against=against,
    )


def _find_objection(heartbeat: float, election: float, round_trip_s: float) -> str:
    """Return the rule of etcd's tuning guide that a pair violates, or an empty string."""
    distance = f"the {round_trip_s * 1000.0:.0f} ms round-trip time between voters"
    if heartbeat < 0.5 * round_trip_s:
        return f"heartbeat interval is below half {distance}"
    if heartbeat > max(0.1, 1.5 * round_trip_s):
        return f"heartbeat interval is above 1.5 times {distance}"
    if election < 10 * round_trip_s:
        return f"election timeout is below 10 times {distance}"
    if election < 5 * heartbeat:
        return "election timeout is below 5 heartbeat intervals"
    return ""
