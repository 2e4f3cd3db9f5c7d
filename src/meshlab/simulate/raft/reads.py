"""Linearizable reads, which wait until a quorum confirms the leader (Raft thesis 6.4)."""

from dataclasses import dataclass
from enum import Enum

from meshlab.simulate.raft.messages import RaftMessage
from meshlab.simulate.raft.quorum import JointConfig


class ReadRule(Enum):
    """How a leader confirms a read: with a round of heartbeats, or with its lease, which relies on clocks."""

    SAFE = "safe"
    LEASE = "lease-based"


@dataclass(frozen=True, slots=True)
class ReadState:
    """A read that may be served once the state machine has applied `index`."""

    index: int
    request: bytes


class PendingReads:
    """Reads that await a round of heartbeats. Each heartbeat carries the number of reads that it confirms."""

    __slots__ = ("_acks", "_confirmed", "_waiting")

    def __init__(self) -> None:
        self._acks: dict[int, int] = {}
        """The highest read count that each member has acknowledged."""
        self._waiting: list[tuple[RaftMessage, int]] = []
        self._confirmed = 0
        """The total number of reads released so far."""

    def add(self, request: RaftMessage, committed: int) -> None:
        self._waiting.append((request, committed))

    @property
    def context(self) -> int:
        """The heartbeat context that confirms all pending reads, or 0 if there are none."""
        return self._confirmed + len(self._waiting) if self._waiting else 0

    def record_ack(self, member: int, context: int) -> None:
        if context:
            self._acks[member] = max(self._acks.get(member, 0), context)

    def release(self, voters: JointConfig) -> list[tuple[RaftMessage, int]]:
        """Remove and return the reads that a quorum has confirmed, each with its commit index."""
        confirmed = voters.find_committed_index(self._acks)
        count = confirmed - self._confirmed
        if count <= 0:
            return []
        released = self._waiting[:count]
        self._waiting = self._waiting[count:]
        self._confirmed = confirmed
        return released
