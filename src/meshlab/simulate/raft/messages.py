"""Raft's wire and storage types: messages, log entries, snapshots and membership changes."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import NamedTuple

NOBODY = 0
"""The member id that means no leader or no vote."""
APPEND_THREAD = 2**64 - 1
"""The recipient of log writes when storage is asynchronous."""
APPLY_THREAD = 2**64 - 2
"""The recipient of entries to apply when storage is asynchronous."""


class Kind(IntEnum):
    """Raft message types. Those up to STORAGE_APPLY_RESP are local to a member."""

    HUP = 0
    BEAT = 1
    UNREACHABLE = 2
    SNAP_STATUS = 3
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
    READ_INDEX = 19
    READ_INDEX_RESP = 20
    PRE_VOTE = 21
    PRE_VOTE_RESP = 22
    FORGET_LEADER = 23

    @property
    def text(self) -> str:
        """The name in etcd-io/raft, such as ``MsgAppResp``."""
        return "Msg" + "".join(part.capitalize() for part in self.name.split("_"))


TEXT = {kind: kind.text for kind in Kind}
LOCAL = frozenset(kind for kind in Kind if kind <= Kind.STORAGE_APPLY_RESP)
RESPONSES = frozenset(
    {
        Kind.APP_RESP,
        Kind.VOTE_RESP,
        Kind.HEARTBEAT_RESP,
        Kind.UNREACHABLE,
        Kind.READ_INDEX_RESP,
        Kind.PRE_VOTE_RESP,
        Kind.STORAGE_APPEND_RESP,
        Kind.STORAGE_APPLY_RESP,
    }
)


class ChangeKind(Enum):
    """The type of a membership change. The values are the letters used in etcd-io/raft's traces."""

    ADD = "v"
    REMOVE = "r"
    UPDATE = "u"
    LEARNER = "l"


class Transition(Enum):
    """Use of joint consensus: only if needed, always with an automatic exit, or always with an explicit exit."""

    AUTO = "ConfChangeTransitionAuto"
    IMPLICIT = "ConfChangeTransitionJointImplicit"
    EXPLICIT = "ConfChangeTransitionJointExplicit"


class Change(NamedTuple):
    kind: ChangeKind
    member: int


class ConfChange(NamedTuple):
    """A membership change; an empty one leaves the joint configuration. `simple` marks the legacy V1 format."""

    changes: tuple[Change, ...] = ()
    transition: Transition = Transition.AUTO
    simple: bool = False

    @property
    def leaves_joint(self) -> bool:
        return self.transition is Transition.AUTO and not self.changes

    @property
    def enters_joint(self) -> bool:
        return self.transition is not Transition.AUTO or len(self.changes) > 1

    @property
    def auto_leave(self) -> bool:
        return self.transition is not Transition.EXPLICIT

    @property
    def size(self) -> int:
        """The protobuf size in bytes (raftpb.ConfChange or ConfChangeV2)."""
        parts = [3 + _varint(change.member) for change in self.changes]
        if self.simple:
            return sum(parts)
        return sum(part + 2 for part in parts) + 2 * (self.transition is not Transition.AUTO or bool(parts))


@dataclass(frozen=True, slots=True)
class Entry:
    """One log entry. `change` is set if it changes the membership."""

    term: int
    index: int
    data: bytes = b""
    change: ConfChange | None = None

    @property
    def payload(self) -> int:
        return len(self.data) if self.change is None else self.change.size

    @property
    def size(self) -> int:
        """The protobuf size in bytes (raftpb.Entry)."""
        payload = self.payload
        size = 2 + _varint(self.term) + _varint(self.index)
        if self.change is not None:
            size += 2
        return size + (1 + _varint(payload) + payload if payload else 0)


def _varint(value: int) -> int:
    return max(1, -(-value.bit_length() // 7))


class Membership(NamedTuple):
    """A configuration as it is written in snapshots (raftpb.ConfState)."""

    voters: tuple[int, ...] = ()
    outgoing: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    auto_leave: bool = False


@dataclass(frozen=True, slots=True)
class Snapshot:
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
class Message:
    """One message; the meaning of the fields depends on its kind as in etcd-io/raft.

    ``context`` counts the reads that a heartbeat confirms; ``transfer`` marks votes of a leadership transfer.
    """

    kind: Kind
    to: int = NOBODY
    sender: int = NOBODY
    term: int = 0
    log_term: int = 0
    index: int = 0
    entries: tuple[Entry, ...] = ()
    commit: int = 0
    vote: int = NOBODY
    snapshot: Snapshot | None = None
    reject: bool = False
    hint: int = 0
    context: int = 0
    transfer: bool = False
    responses: tuple[Message, ...] = ()

    @property
    def stays(self) -> bool:
        """Whether the message stays within the member and its storage threads."""
        threads = (APPEND_THREAD, APPLY_THREAD)
        return self.sender == self.to or self.sender in threads or self.to in threads


def limited(entries: tuple[Entry, ...], limit: int) -> tuple[Entry, ...]:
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


def encoded(entries: tuple[Entry, ...]) -> int:
    return sum(entry.size for entry in entries)


def payload(entries: tuple[Entry, ...]) -> int:
    return sum(entry.payload for entry in entries)
