"""A Raft leader's replication progress and flow control for each follower, following etcd-io/raft's tracker."""

from collections import deque
from dataclasses import dataclass
from enum import Enum


class ReplicationMode(Enum):
    """PROBE sends one append at a time, REPLICATE pipelines appends, and SNAPSHOT waits for a snapshot."""

    PROBE = "StateProbe"
    REPLICATE = "StateReplicate"
    SNAPSHOT = "StateSnapshot"


class Inflights:
    """The unacknowledged appends to one follower, up to a `limit`."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._last_indices: deque[int] = deque()

    def __len__(self) -> int:
        return len(self._last_indices)

    @property
    def full(self) -> bool:
        return len(self) == self.limit

    def add(self, last: int) -> None:
        """Record a message whose last entry has index `last`."""
        if self.full:
            raise AssertionError("too many Raft messages in flight")
        self._last_indices.append(last)

    def free_to(self, index: int) -> None:
        """Release the messages acknowledged up to `index`."""
        while self._last_indices and self._last_indices[0] <= index:
            self._last_indices.popleft()

    def clear(self) -> None:
        self._last_indices.clear()


@dataclass(slots=True, eq=False)
class FollowerProgress:
    """The leader's view of a follower.

    `match` is the highest log index known to be replicated, and `next` is the index to send next. `flow` is the
    replication mode. `active` is whether the follower has responded since the last quorum check.
    """

    match: int
    next: int
    inflights: Inflights
    learner: bool = False
    active: bool = False
    flow: ReplicationMode = ReplicationMode.PROBE
    paused: bool = False
    sent_commit: int = 0
    """The commit index last sent to the follower."""
    pending_snapshot: int = 0
    """The index of the snapshot being sent, or 0."""

    def _reset_mode(self, flow: ReplicationMode) -> None:
        self.paused = False
        self.pending_snapshot = 0
        self.flow = flow
        self.inflights.clear()

    def become_probe(self) -> None:
        """Switch to one append at a time, starting after the pending snapshot if there is one."""
        start = self.match + 1
        if self.flow is ReplicationMode.SNAPSHOT:
            start = max(start, self.pending_snapshot + 1)
        self._reset_mode(ReplicationMode.PROBE)
        self.next = start
        self.sent_commit = min(self.sent_commit, start - 1)

    def become_replicate(self) -> None:
        self._reset_mode(ReplicationMode.REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        self._reset_mode(ReplicationMode.SNAPSHOT)
        self.pending_snapshot = index
        self.next = index + 1
        self.sent_commit = index

    @property
    def is_blocked(self) -> bool:
        """Whether appends to this follower are suspended."""
        return self.paused or self.flow is ReplicationMode.SNAPSHOT

    def record_sent(self, entries: int) -> None:
        """Record an append of `entries` entries."""
        if self.flow is ReplicationMode.REPLICATE:
            if entries:
                self.next += entries
                self.inflights.add(self.next - 1)
            self.paused = self.inflights.full
        elif self.flow is ReplicationMode.PROBE:
            if entries:
                self.paused = True
        else:
            raise AssertionError(f"cannot send an append to a follower in {self.flow.value}")

    def lacks_commit(self, index: int) -> bool:
        """Return whether sending `index` could advance the follower's commit index."""
        return index > self.sent_commit and self.sent_commit < self.next - 1

    def record_ack(self, index: int) -> bool:
        """Record an acknowledgement. Return False if it is stale."""
        if index <= self.match:
            return False
        self.match = index
        self.next = max(self.next, index + 1)
        self.paused = False
        return True

    def record_rejection(self, index: int, hint: int) -> bool:
        """Record the rejection of the append after `index`. Return False if it is stale."""
        if self.flow is ReplicationMode.REPLICATE:
            if index <= self.match:
                return False
            self.next = self.match + 1
            self.sent_commit = min(self.sent_commit, self.next - 1)
            return True
        if self.next - 1 != index:
            return False
        self.next = max(min(index, hint + 1), self.match + 1)
        self.sent_commit = min(self.sent_commit, self.next - 1)
        self.paused = False
        return True

    def __str__(self) -> str:
        parts = [f"{self.flow.value} match={self.match} next={self.next}"]
        if self.learner:
            parts.append("learner")
        if self.is_blocked:
            parts.append("paused")
        if self.pending_snapshot > 0:
            parts.append(f"pendingSnap={self.pending_snapshot}")
        if not self.active:
            parts.append("inactive")
        if len(self.inflights):
            parts.append(f"inflight={len(self.inflights)}{'[full]' if self.inflights.full else ''}")
        return " ".join(parts)
