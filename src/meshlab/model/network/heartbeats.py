"""Decide how much of the time packet loss and delay keep a protocol's heartbeats from arriving in time.

Heartbeats travel on a TCP connection, which delivers in order, so a lost one holds back all later ones. Linux
retransmits it after 1, 2, 4, ... timeouts of 0.2 s, and a retransmission needs its acknowledgement too. The protocol
cuts this backoff short by reconnecting. A *stall* is a wait that, with the round trip, exceeds the protocol's timeout.

A path is *broken* for a protocol if it is stalled for most of the time. Every analysis then treats it as cut. Shorter
shares are intermittent stalls, which only the simulator has. contributing/validation.md compares the shares with
real etcd.
"""

from functools import lru_cache
from typing import NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model.components import Link, RaftGroup

MIN_RTO_S = 0.2
"""The shortest retransmission timeout of Linux."""
NEGLIGIBLE_SHARE = 0.01
"""A smaller stalled share counts as none. An outage of a Raft group needs stalls on two paths at once."""
BROKEN_SHARE = 2 / 3
"""From this stalled share, a group of three or a node is unavailable for about half of the time."""


class Heartbeat(NamedTuple):
    """The timers of a protocol, in seconds.

    A peer is lost after `timeout_s` without a heartbeat, and a stalled connection is replaced after `reconnect_s`. With
    a round trip of `max_round_trip_s`, no reply is in time even if nothing is lost. Two peers need all their
    `connections`, which stall independently.
    """

    interval_s: float
    timeout_s: float
    reconnect_s: float
    max_round_trip_s: float
    connections: int = 1

    @property
    def stall_s(self) -> float:
        """The typical length of a stall."""
        return self.timeout_s + self.reconnect_s


NODE_LEASE = Heartbeat(interval_s=10.0, timeout_s=40.0, reconnect_s=45.0, max_round_trip_s=10.0)
"""The kubelet renews its lease every 10 s, of a grace period of 50 s, and each request times out after 10 s. client-go
closes a stalled connection after 45 s. No other traffic is more patient, so a path that breaks this carries nothing."""


def get_raft_heartbeat(group: RaftGroup) -> Heartbeat:
    """Return the timers with which a leader keeps its quorum.

    etcd checks the quorum once per election timeout. Heartbeats, entries and responses each have a stream, which times
    out after 5 s (rafthttp/peer.go). In hashicorp/raft, `heartbeat` is a timeout: the leader sends ten per timeout, and
    steps down when its lease expires. Heartbeats and entries each have a connection, which Vault times out after 10 s.
    """
    if group.engine == "etcd":
        return Heartbeat(group.heartbeat, group.election, 5.0, group.election, connections=3)
    lease_s = group.lease or group.heartbeat / 2
    return Heartbeat(group.heartbeat / 10, lease_s, 10.0, lease_s, connections=2)


@lru_cache(maxsize=1024)
def compute_stalled_share(heartbeat: Heartbeat, loss: float, round_trip_s: float) -> float:
    """Return the share of time in stalls: 0 if it is negligible, and 1 if the path is broken.

    Each heartbeat takes its interval or its wait, whichever is longer. A connection's share is the expected time of
    those that stall, over that of all. It never decreases with `loss`, which applies in each direction, or with the
    round trip.

    Examples
    --------
    >>> [round(compute_stalled_share(NODE_LEASE, loss, 0.01), 2) for loss in (0.02, 0.4, 0.9)]
    [0.0, 0.13, 1.0]
    """
    if loss >= 1 or round_trip_s >= heartbeat.max_round_trip_s:
        return 1.0
    success = (1 - loss) ** 2
    patience_s = heartbeat.timeout_s - round_trip_s
    flowing_s = (1 - loss) * heartbeat.interval_s
    wait_s, still_waiting = MIN_RTO_S, loss
    while wait_s <= patience_s:
        flowing_s += still_waiting * success * max(wait_s, heartbeat.interval_s)
        still_waiting *= 1 - success
        wait_s += min(wait_s, heartbeat.reconnect_s)
    stalled_s = still_waiting * wait_s
    while wait_s < heartbeat.reconnect_s:
        still_waiting *= 1 - success
        stalled_s += still_waiting * wait_s
        wait_s *= 2
    # From here, the attempts are evenly spaced and their number is geometric.
    stalled_s += still_waiting * heartbeat.reconnect_s * (1 - success) / success
    share = 1 - (flowing_s / (stalled_s + flowing_s)) ** heartbeat.connections
    if share < NEGLIGIBLE_SHARE:
        return 0.0
    return share if share < BROKEN_SHARE else 1.0


def cuts_path(loss: float, round_trip_s: float) -> bool:
    """Return whether loss and delay break all traffic."""
    return compute_stalled_share(NODE_LEASE, loss, round_trip_s) == 1


def describe_quality(loss: float, round_trip_s: float) -> str:
    return f"{100 * loss:.3g} % packet loss and a round trip of {humanize_duration(round_trip_s)}"


def describe_link(link: Link) -> str:
    return f"{link.name} has {describe_quality(link.loss, get_round_trip_s(link))}"


def get_round_trip_s(link: Link) -> float:
    """Return the median round trip of a link."""
    return 2 * link.latency.quantile(0.5)


def get_stalled_share(link: Link | None, heartbeat: Heartbeat) -> float:
    """Return the stalled share of a link in normal operation. Machines without a link share a switch."""
    return compute_stalled_share(heartbeat, link.loss, get_round_trip_s(link)) if link else 0.0


def is_broken(link: Link | None, heartbeat: Heartbeat = NODE_LEASE) -> bool:
    """Return whether a link's normal loss or delay breaks a protocol; by default, all traffic."""
    return get_stalled_share(link, heartbeat) == 1
