"""The time that a Raft group needs to commit a write, when idle and under load."""

from __future__ import annotations

import math
from bisect import bisect_right
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.model import Distribution, Estimate, RaftGroup, Topology
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.paths.draws import CommonDraws
from meshlab.simulate.paths.hops import compute_percentiles
from meshlab.simulate.paths.network import Connection, Network
from meshlab.simulate.paths.state import SettledState

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Samples = NDArray[np.float64]


@dataclass(frozen=True)
class CommitLatency:
    """Seconds from a leader's proposal to its commit; `dominant` is ``network`` or ``disk``."""

    leader: str
    p50: float
    p95: float
    p99: float
    spread: Estimate
    dominant: str


@dataclass(frozen=True)
class Replication:
    """The sampled stages of commits under one leader.

    Attributes
    ----------
    leader_fsync : (batches,)
        The leader's synchronous writes.
    outbound, disks, inbound : (followers, batches)
        The delivery to each follower, its synchronous write, and the delivery of its acknowledgement.
    quorum
        How many members must have an entry, including the leader.
    """

    leader_fsync: Samples
    outbound: Samples
    disks: Samples
    inbound: Samples
    quorum: int

    def commit_at_rest(self) -> Samples:
        """Return the commit time of entries that arrive one at a time."""
        import numpy as np

        if self.quorum == 1:
            return self.leader_fsync
        acknowledged = np.sort(self.outbound + self.disks + self.inbound, axis=0)
        return np.asarray(np.maximum(self.leader_fsync, acknowledged[self.quorum - 2]))

    def commit_under_load(self, arrivals: Samples) -> tuple[Samples, Samples]:
        """Return each entry's wait for its batch, and the time from the start of that batch to the commit.

        The leader batches all entries that arrived during its previous write, and sends them while it writes them.
        Followers write their batches in order. An entry is committed when a quorum has it on disk.

        `arrivals` has the times at which the entries are proposed, ascending. There are no more of them than batches.
        """
        import numpy as np

        followers = range(len(self.outbound))
        count = len(arrivals)
        leader_free_at = 0.0
        follower_free_at = [0.0] * len(self.outbound)
        times = arrivals.tolist()
        writes = self.leader_fsync.tolist()
        # Lists by batch, and conditionals instead of max(), halve the time of this loop.
        trips = list(zip(*(x.T.tolist() for x in (self.outbound, self.disks, self.inbound)), strict=True))
        deciding_rank = self.quorum - 2  # of the last follower that is needed, counting from 0
        starts = []
        ends = []
        firsts = []  # the first entry of each batch
        first = 0
        for write, (outbound_s, fsync_s, inbound_s) in zip(writes, trips, strict=True):
            if first == count:
                break
            arrived = times[first]
            start = leader_free_at if leader_free_at > arrived else arrived
            starts.append(start)
            firsts.append(first)
            leader_free_at = start + write
            acknowledged_at = []
            for i in followers:
                reached = start + outbound_s[i]
                follower_idle_at = follower_free_at[i]
                written = (reached if reached > follower_idle_at else follower_idle_at) + fsync_s[i]
                follower_free_at[i] = written
                acknowledged_at.append(written + inbound_s[i])
            committed = leader_free_at
            if deciding_rank >= 0:
                acknowledged_at.sort()
                if acknowledged_at[deciding_rank] > leader_free_at:
                    committed = acknowledged_at[deciding_rank]
            ends.append(committed)
            first = bisect_right(times, start, first)
        batch = np.array(starts)
        entries = np.diff([*firsts, count])
        return np.repeat(batch, entries) - arrivals, np.repeat(np.array(ends) - batch, entries)


def commit_latency(
    topology: Topology, group: str = "etcd", *, samples: int = DEFAULT_SAMPLE_COUNT, seed: int = 0
) -> tuple[CommitLatency, ...]:
    """Return a Raft group's commit latency for each possible leader, without load or queueing.

    The leader writes to disk while replicating. An entry commits once the leader and the fastest (quorum - 1)
    followers have written it (etcd performance documentation; Raft thesis, section 10.2.1). Without a quorum, every
    voter is listed with an infinite latency.
    """
    import numpy as np

    raft = topology.raft_group(group)
    network = Network(SettledState(topology))
    method = f"{samples} samples, seed {seed}"
    leaders = [leader.current for leader in network.state.list_leaders(raft) if leader.current]
    if not leaders:
        never = Estimate(math.inf, math.inf, math.inf, method=method)
        return tuple(
            CommitLatency(voter, math.inf, p95=math.inf, p99=math.inf, spread=never, dominant="network")
            for voter in raft.voters
        )
    latencies = []
    for leader in leaders:
        replication = sample_replication(network, raft, leader, CommonDraws(f"{seed}/{leader}", samples))
        seconds = replication.commit_at_rest()
        p50, p95, p99 = (quantile.value for quantile in compute_percentiles(seconds))
        round_trips = np.sort(replication.outbound + replication.inbound, axis=0)
        network_s = float(np.median(round_trips[raft.quorum - 2])) if raft.quorum > 1 else 0.0
        spread = Estimate(float(np.quantile(seconds, 0.05, method="lower")), p50, p95, method=method)
        dominant = "network" if network_s >= p50 / 2 else "disk"
        latencies.append(CommitLatency(leader, p50, p95, p99, spread, dominant))
    return tuple(latencies)


def find_followers(network: Network, group: RaftGroup, leader: str) -> tuple[dict[str, Connection], int]:
    """Return a leader's connection to each follower that it reaches, and the size of the quorum that it waits for.

    A former leader that no longer reaches a quorum waits for all of its usual followers. That bounds the commit time
    that it had under any subset of the failures.
    """
    state = network.state
    usual_followers = {
        voter: connection
        for voter in group.voters
        if voter != leader and (connection := network.find_connection(leader, voter))
    }
    followers = {
        voter: connection
        for voter, connection in usual_followers.items()
        if state.is_active_member(group, voter) and state.connected(leader, voter)
    }
    quorum = state.get_quorum(group)
    if len(followers) + 1 >= quorum:
        return followers, quorum
    return usual_followers, len(usual_followers) + 1


def sample_replication(
    network: Network,
    group: RaftGroup,
    leader: str,
    draws: CommonDraws,
    *,
    entry_bytes: float = 0.0,
    writes_per_entry: Distribution | None = None,
    message_gap_s: float = math.inf,
) -> Replication:
    """Sample the disk writes of the voters, and the messages between the leader and its followers."""
    import numpy as np

    followers, quorum = find_followers(network, group, leader)

    def sample_fsync(member: str) -> Samples:
        seconds = draws.sample(f"{member}/fsync", network.state.topology.machine(member).fsync)
        if writes_per_entry is not None:
            seconds *= np.round(draws.sample(f"{member}/writes", writes_per_entry))
        return seconds

    samples = np.arange(draws.count)
    outbound, disks, inbound = np.empty((3, len(followers), draws.count))
    for row, (follower, connection) in enumerate(followers.items()):
        outbound[row] = connection.request.sample_delivery(
            entry_bytes, draws.branch(f"{follower}/append"), samples, message_gap_s
        )
        disks[row] = sample_fsync(follower)
        inbound[row] = connection.response.sample_delivery(
            0.0, draws.branch(f"{follower}/acknowledge"), samples, message_gap_s
        )
    return Replication(sample_fsync(leader), outbound, disks, inbound, quorum)
