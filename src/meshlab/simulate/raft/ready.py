"""A Raft member's output, in batches of entries to persist, messages to send and entries to apply.

`Ready` and `RawNode` are named after their counterparts in etcd-io/raft. Hard state must be persisted, and soft
state need not be.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.simulate.raft.member import RaftMember
from meshlab.simulate.raft.messages import (
    APPEND_THREAD,
    APPLY_THREAD,
    LOCAL_TYPES,
    RESPONSES,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    count_encoded_bytes,
)
from meshlab.simulate.raft.state import RaftRole


class SoftState(NamedTuple):
    """The state that is not persisted."""

    lead: int
    role: RaftRole


@dataclass(slots=True)
class Ready:
    """One batch of work. If `must_sync` is set, the write must be durable before responses are sent.

    `entries` are to be persisted and `committed` are to be applied. `soft` and `hard` are None if unchanged.
    """

    soft: SoftState | None
    hard: HardState | None
    entries: tuple[RaftEntry, ...]
    snapshot: RaftSnapshot | None
    committed: tuple[RaftEntry, ...]
    messages: tuple[RaftMessage, ...]
    must_sync: bool


class UnknownPeer(Exception):
    """A message came from a non-member, or a local message arrived over the network."""


class RawNode:
    """Collects `Ready` batches from a member.

    For synchronous storage, call `ready`, process the batch and call `advance`. With
    `RaftSettings.asynchronous`, storage work is exchanged as messages with an append thread and an apply
    thread, and writes may overlap.
    """

    def __init__(self, member: RaftMember) -> None:
        self.member = member
        self._asynchronous = member.settings.asynchronous
        self._reported_soft_state = self._get_soft_state()
        self._reported_hard_state = member.hard_state
        self._pending_acks: list[RaftMessage] = []

    def _get_soft_state(self) -> SoftState:
        return SoftState(self.member.lead, self.member.role)

    def step(self, message: RaftMessage) -> None:
        """Handle a message from the network or a storage thread. Raises UnknownPeer or ProposalDropped."""
        if message.sender not in (APPEND_THREAD, APPLY_THREAD):
            if message.kind in LOCAL_TYPES:
                raise UnknownPeer("raft: cannot step raft local message")
            if message.kind in RESPONSES and message.sender not in self.member.followers:
                raise UnknownPeer("raft: cannot step as peer not found")
        self.member.step(message)

    @property
    def has_ready(self) -> bool:
        member = self.member
        hard_state = self._reported_hard_state
        soft_state = self._reported_soft_state
        if member.outbox or member.outbox_after_write:
            return True
        log = member.log
        unstable = log.unstable
        return (
            log.committed != hard_state.commit
            or member.term != hard_state.term
            or member.vote != hard_state.vote
            or member.lead != soft_state.lead
            or member.role is not soft_state.role
            or unstable.in_progress < unstable.offset + len(unstable.entries)
            or (unstable.snapshot is not None and not unstable.snapshot_in_progress)
            or log.has_committed(not self._asynchronous)
        )

    def ready(self) -> Ready:
        """Return the next batch, which the caller must process."""
        member = self.member
        log = self.member.log
        entries = log.unstable.next_entries()
        committed_entries = log.next_committed(not self._asynchronous)
        soft_state = self._get_soft_state()
        hard_state = member.hard_state
        snapshot = log.unstable.next_snapshot()
        reported = self._reported_hard_state
        # A new commit index alone needs no fsync.
        must_sync = bool(entries) or hard_state.term != reported.term or hard_state.vote != reported.vote
        changed_hard_state = hard_state if hard_state not in (reported, HardState()) else None
        messages = list(member.outbox)
        responses = member.outbox_after_write
        append_ack = self._build_append_ack(snapshot)
        if self._asynchronous:
            if entries or changed_hard_state or snapshot or responses:
                messages.append(self._build_append_message(entries, changed_hard_state, snapshot, append_ack))
            if committed_entries:
                messages.append(self._build_apply_message(committed_entries))
        else:
            if self._pending_acks:
                raise AssertionError("the previous Raft Ready batch has not been acknowledged")
            messages += [response for response in responses if response.to != member.id]
            self._pending_acks = [response for response in responses if response.to == member.id]
            if append_ack is not None:
                self._pending_acks.append(append_ack)
            if committed_entries:
                self._pending_acks.append(self._build_apply_ack(committed_entries))
        batch = Ready(
            soft=soft_state if soft_state != self._reported_soft_state else None,
            hard=changed_hard_state,
            entries=entries,
            snapshot=snapshot,
            committed=committed_entries,
            messages=tuple(messages),
            must_sync=must_sync,
        )
        self._accept(batch, soft_state)
        return batch

    def _accept(self, batch: Ready, soft_state: SoftState) -> None:
        member = self.member
        self._reported_soft_state = soft_state
        if batch.hard is not None:
            self._reported_hard_state = batch.hard
        member.outbox = []
        member.outbox_after_write = []
        member.log.unstable.accept_in_progress()
        if batch.committed:
            last_index = batch.committed[-1].index
            size = count_encoded_bytes(batch.committed) if member.log.has_apply_limit else 0
            member.log.accept_applying(last_index, size, not self._asynchronous)

    def sync_state(self) -> None:
        """Treat the member's current state as reported and persisted, after it was changed outside a batch."""
        self._reported_soft_state, self._reported_hard_state = self._get_soft_state(), self.member.hard_state

    def advance(self) -> None:
        """Acknowledge that the last batch has been persisted and applied."""
        pending_acks, self._pending_acks = self._pending_acks, []
        for message in pending_acks:
            self.member.step(message)

    def _build_append_ack(self, snapshot: RaftSnapshot | None) -> RaftMessage | None:
        """Return the acknowledgement for all unstable entries, including those of earlier pending writes."""
        log = self.member.log
        if not log.unstable.entries and snapshot is None:
            return None
        ack = RaftMessage(
            MessageType.STORAGE_APPEND_RESP,
            to=self.member.id,
            sender=APPEND_THREAD,
            term=self.member.term,
            snapshot=snapshot,
        )
        if log.unstable.entries:
            ack.log_term, ack.index = log.get_last_entry_id()
        return ack

    def _build_apply_ack(self, entries: tuple[RaftEntry, ...]) -> RaftMessage:
        return RaftMessage(
            MessageType.STORAGE_APPLY_RESP, to=self.member.id, sender=APPLY_THREAD, entries=entries
        )

    def _build_append_message(
        self,
        entries: tuple[RaftEntry, ...],
        hard_state: HardState | None,
        snapshot: RaftSnapshot | None,
        append_ack: RaftMessage | None,
    ) -> RaftMessage:
        responses = tuple(self.member.outbox_after_write)
        message = RaftMessage(
            MessageType.STORAGE_APPEND,
            to=APPEND_THREAD,
            sender=self.member.id,
            entries=entries,
            snapshot=snapshot,
            responses=responses if append_ack is None else (*responses, append_ack),
        )
        if hard_state is None:
            return message
        return replace(message, term=hard_state.term, vote=hard_state.vote, commit=hard_state.commit)

    def _build_apply_message(self, entries: tuple[RaftEntry, ...]) -> RaftMessage:
        return RaftMessage(
            MessageType.STORAGE_APPLY,
            to=APPLY_THREAD,
            sender=self.member.id,
            entries=entries,
            responses=(self._build_apply_ack(entries),),
        )
