"""Raft's wire and storage types: messages, log entries, snapshots and membership changes."""

from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import NamedTuple

NOBODY = 0
"""The member id that means no leader or no vote."""
APPEND_THREAD = 2**64 - 1
"""The recipient of log writes when storage is asynchronous."""
APPLY_THREAD = 2**64 - 2
"""The recipient of entries to apply when storage is asynchronous."""


class MessageType(IntEnum):
    """Raft message types, named as in etcd-io/raft. Those up to STORAGE_APPLY_RESP are local to a member.

    HUP starts an election and BEAT triggers heartbeats. PROP is a proposal, APP an append, SNAP a snapshot and
    RESP a response.
    """

    HUP = 0
    BEAT = 1
    UNREACHABLE = 2
    CHECK_QUORUM = 4
    STORAGE_APPEND = 5
    STORAGE_APPEND_RESP = 6
    STORAGE_APPLY = 7
    STORAGE_APPLY_RESP = 8
    PROP = 9
    APP = 10
    APP_RESP = 11
    VOTE = 12
    VOTE_RESP = 13
    SNAP = 14
    HEARTBEAT = 15
    HEARTBEAT_RESP = 16
    TRANSFER_LEADER = 17
    TIMEOUT_NOW = 18
    PRE_VOTE = 21
    PRE_VOTE_RESP = 22
    FORGET_LEADER = 23

    @property
    def text(self) -> str:
        """The name in etcd-io/raft, such as ``MsgAppResp``."""
        return "Msg" + "".join(part.capitalize() for part in self.name.split("_"))


MESSAGE_NAMES = {kind: kind.text for kind in MessageType}
LOCAL_TYPES = frozenset(kind for kind in MessageType if kind <= MessageType.STORAGE_APPLY_RESP)
RESPONSES = frozenset(
    {
        MessageType.APP_RESP,
        MessageType.VOTE_RESP,
        MessageType.HEARTBEAT_RESP,
        MessageType.UNREACHABLE,
        MessageType.PRE_VOTE_RESP,
        MessageType.STORAGE_APPEND_RESP,
        MessageType.STORAGE_APPLY_RESP,
    }
)


class ChangeKind(Enum):
    """The type of a membership change. The values are the letters used in etcd-io/raft's traces."""

    ADD = "v"
    REMOVE = "r"
    UPDATE = "u"
    LEARNER = "l"


class ConfChangeTransition(Enum):
    """Use of joint consensus: only if needed, always with an automatic exit, or always with an explicit exit."""

    AUTO = "ConfChangeTransitionAuto"
    IMPLICIT = "ConfChangeTransitionJointImplicit"
    EXPLICIT = "ConfChangeTransitionJointExplicit"


class MemberChange(NamedTuple):
    kind: ChangeKind
    member: int


class ConfChange(NamedTuple):
    """A membership change; an empty one leaves the joint configuration. `simple` marks the legacy V1 format."""

    changes: tuple[MemberChange, ...] = ()
    transition: ConfChangeTransition = ConfChangeTransition.AUTO
    simple: bool = False

    @property
    def leaves_joint(self) -> bool:
        return self.transition is ConfChangeTransition.AUTO and not self.changes

    @property
    def enters_joint(self) -> bool:
        return self.transition is not ConfChangeTransition.AUTO or len(self.changes) > 1

    @property
    def auto_leave(self) -> bool:
        return self.transition is not ConfChangeTransition.EXPLICIT

    @property
    def size(self) -> int:
        """The protobuf size in bytes (raftpb.ConfChange or ConfChangeV2)."""
        # Each field has a one-byte tag. An enum value, or the length of a nested message, takes one more byte.
        change_sizes = [3 + _count_varint_bytes(change.member) for change in self.changes]
        if self.simple:
            return sum(change_sizes)
        return sum(change_size + 2 for change_size in change_sizes) + 2 * (
            self.transition is not ConfChangeTransition.AUTO or bool(change_sizes)
        )


@dataclass(frozen=True, slots=True)
class RaftEntry:
    """One log entry. `change` is set if it changes the membership."""

    term: int
    index: int
    data: bytes = b""
    change: ConfChange | None = None

    @property
    def size(self) -> int:
        """The protobuf size in bytes (raftpb.Entry)."""
        payload = len(self.data) if self.change is None else self.change.size
        size = 2 + _count_varint_bytes(self.term) + _count_varint_bytes(self.index)
        if self.change is not None:
            size += 2
        return size + (1 + _count_varint_bytes(payload) + payload if payload else 0)


def _count_varint_bytes(value: int) -> int:
    return max(1, -(-value.bit_length() // 7))


class Membership(NamedTuple):
    """A configuration as it is written in snapshots (raftpb.ConfState)."""

    voters: tuple[int, ...] = ()
    outgoing: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    auto_leave: bool = False


@dataclass(frozen=True, slots=True)
class RaftSnapshot:
    index: int = 0
    term: int = 0
    members: Membership = Membership()
    data: bytes = b""


class HardState(NamedTuple):
    """The state that a member must persist."""

    term: int = 0
    vote: int = NOBODY
    commit: int = 0


@dataclass(slots=True)
class RaftMessage:
    """One message; the meaning of the fields depends on its kind as in etcd-io/raft.

    ``transfer`` marks votes of a leadership transfer.
    """

    kind: MessageType
    to: int = NOBODY
    sender: int = NOBODY
    term: int = 0
    log_term: int = 0
    index: int = 0
    entries: tuple[RaftEntry, ...] = ()
    commit: int = 0
    vote: int = NOBODY
    snapshot: RaftSnapshot | None = None
    reject: bool = False
    hint: int = 0
    """In a rejected append, the highest index at which the logs may match."""
    transfer: bool = False
    responses: tuple[RaftMessage, ...] = ()
    """In a storage message, the messages to deliver once the work is complete."""


def limit_size(entries: tuple[RaftEntry, ...], limit: int) -> tuple[RaftEntry, ...]:
    """Return the longest prefix that fits in `limit` encoded bytes, but at least one entry."""
    if limit >= INFINITE_BYTES or len(entries) < 2:
        return entries
    size = entries[0].size
    for count, entry in enumerate(entries[1:], 1):
        size += entry.size
        if size > limit:
            return entries[:count]
    return entries


INFINITE_BYTES = 2**64 - 1


def count_encoded_bytes(entries: tuple[RaftEntry, ...]) -> int:
    return sum(entry.size for entry in entries)
