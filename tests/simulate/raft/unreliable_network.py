"""A Raft test harness with crashes and a network that drops, duplicates, delays and reorders messages."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace

from trace_interaction import HistoryStorage

from meshlab.simulate.raft.member import RaftMember
from meshlab.simulate.raft.membership import MembershipError
from meshlab.simulate.raft.messages import (
    APPEND_THREAD,
    APPLY_THREAD,
    ChangeKind,
    ConfChange,
    ConfChangeTransition,
    HardState,
    MemberChange,
    Membership,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from meshlab.simulate.raft.ready import RawNode, UnknownPeer
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.state import ProposalDropped, RaftRole


@dataclass
class CrashableHost:
    """A member's process and its disk; `node` is None while it is down."""

    storage: HistoryStorage
    node: RawNode | None
    applied: int


class UnreliableNetwork:
    """A group of n voters and two spare members that can be added. Each step checks Raft's invariants."""

    def __init__(self, members: int, settings: RaftSettings, seed: int) -> None:
        self.settings = settings
        self.random = random.Random(seed)
        voters = Membership(tuple(range(1, members + 1)))
        self.hosts: dict[int, CrashableHost] = {}
        for member_id in range(1, members + 3):
            storage = HistoryStorage()
            snapshot = RaftSnapshot(2, 1, voters) if member_id <= members else RaftSnapshot()
            storage.history.append(snapshot)
            if snapshot.index:
                storage.apply_snapshot(snapshot)
            self.hosts[member_id] = CrashableHost(storage, None, snapshot.index)
            self.start(member_id)
        self.in_flight: list[RaftMessage] = []
        self.cut: set[tuple[int, int]] = set()
        self.leaders: dict[int, int] = {}
        self.committed: dict[int, RaftEntry] = {}
        self.proposals = 0

    def elect(self, leader: int) -> None:
        """Elect a member and deliver all resulting messages."""
        node = self.hosts[leader].node
        assert node is not None
        node.member.step(RaftMessage(MessageType.HUP))
        self.process_ready(leader)
        while self.in_flight:
            self.deliver(0)

    # --- actions

    def start(self, member_id: int) -> None:
        host = self.hosts[member_id]
        if host.node is None:
            ticks = self.settings.election
            draw = lambda: ticks + self.random.randrange(ticks)  # noqa: E731
            host.node = RawNode(
                RaftMember(member_id, self.settings, host.storage, draw, applied=host.applied)
            )

    def crash(self, member_id: int) -> None:
        """Stop a process, losing its unpersisted state."""
        self.hosts[member_id].node = None

    def tick(self, member_id: int) -> None:
        node = self.hosts[member_id].node
        if node is not None:
            node.member.tick()
            self.process_ready(member_id)

    def propose(self, member_id: int) -> None:
        self.proposals += 1
        self._propose(member_id, RaftEntry(0, 0, f"p{self.proposals}".encode()))

    def change(self, member_id: int, target: int, kind: ChangeKind, joint: bool) -> None:
        """Propose a membership change at a leader. Like etcd's server, skip invalid changes."""
        change = ConfChange(
            (MemberChange(kind, target),),
            ConfChangeTransition.IMPLICIT if joint else ConfChangeTransition.AUTO,
        )
        node = self.hosts[member_id].node
        if node is None or node.member.role is not RaftRole.LEADER:
            return
        try:
            node.member.create_changer().apply(change)
        except MembershipError:
            return
        self._propose(member_id, RaftEntry(0, 0, change=change))

    def _propose(self, member_id: int, entry: RaftEntry) -> None:
        node = self.hosts[member_id].node
        if node is not None:
            try:
                node.member.step(RaftMessage(MessageType.PROP, sender=member_id, entries=(entry,)))
            except ProposalDropped:
                return
            self.process_ready(member_id)

    def transfer(self, member_id: int, to: int) -> None:
        node = self.hosts[member_id].node
        if node is not None and node.member.role is RaftRole.LEADER:
            node.member.step(RaftMessage(MessageType.TRANSFER_LEADER, sender=to))
            self.process_ready(member_id)

    def compact(self, member_id: int) -> None:
        host = self.hosts[member_id]
        if host.applied > host.storage.first_index:
            host.storage.compact(host.applied)

    def deliver(self, position: int, *, duplicate: bool = False) -> None:
        """Deliver any one message in flight. With `duplicate`, a copy stays in flight."""
        if not self.in_flight:
            return
        position %= len(self.in_flight)
        message = self.in_flight[position] if duplicate else self.in_flight.pop(position)
        host = self.hosts.get(message.to)
        if host is None or host.node is None or (message.sender, message.to) in self.cut:
            return
        try:
            host.node.step(replace(message))
        except UnknownPeer, ProposalDropped:
            return
        self.process_ready(message.to)

    # --- Ready processing

    def process_ready(self, member_id: int) -> None:
        host = self.hosts[member_id]
        node = host.node
        while node is not None and node.has_ready:
            batch = node.ready()
            self._store(host, batch.hard, batch.snapshot, batch.entries)
            for entry in batch.committed:
                self._apply(host, node.member, entry)
            self.in_flight += [m for m in batch.messages if m.to not in (APPEND_THREAD, APPLY_THREAD)]
            node.advance()
            self._check_leader(node.member)

    def _store(
        self,
        host: CrashableHost,
        hard: HardState | None,
        snapshot: RaftSnapshot | None,
        entries: tuple[RaftEntry, ...],
    ) -> None:
        if hard is not None:
            host.storage.hard_state = hard
        if snapshot is not None:
            host.storage.apply_snapshot(snapshot)
            host.storage.history.append(snapshot)
            host.applied = snapshot.index
        else:
            host.storage.append(entries)

    def _apply(self, host: CrashableHost, member: RaftMember, entry: RaftEntry) -> None:
        committed = self.committed.setdefault(entry.index, entry)
        assert committed == entry, f"{member.id} applies {entry}, but {committed} was committed"
        assert entry.index == host.applied + 1, "applied in order, none left out"
        host.applied = entry.index
        members = host.storage.history[-1].members
        if entry.change is not None:
            members = member.apply_change(entry.change)
        host.storage.history.append(RaftSnapshot(entry.index, entry.term, members))

    # --- invariants (Raft paper, figure 3)

    def _check_leader(self, member: RaftMember) -> None:
        if member.role is RaftRole.LEADER:
            leader = self.leaders.setdefault(member.term, member.id)
            assert leader == member.id, f"{leader} and {member.id} both lead in term {member.term}"

    def check(self) -> None:
        """Assert log matching across all disks, and leader completeness for the latest term."""
        logs = [host.storage for host in self.hosts.values()]
        for a in logs:
            for b in logs:
                low = max(a.first_index, b.first_index)
                high = min(a.last_index, b.last_index)
                matched = False
                for index in range(high, low - 1, -1):
                    if matched:
                        assert _get_entry(a, index) == _get_entry(b, index), (
                            f"logs differ below a common entry, at {index}"
                        )
                    matched = matched or a.term(index) == b.term(index)
        newest = max(self.leaders, default=0)
        for host in self.hosts.values():
            member = host.node.member if host.node else None
            if member is not None and member.role is RaftRole.LEADER and member.term == newest:
                for index, entry in self.committed.items():
                    assert index <= member.log.last_index, f"leader {member.id} lacks committed entry {index}"
                    if index >= member.log.first_index:
                        assert member.log.term(index) == entry.term


def _get_entry(storage: HistoryStorage, index: int) -> RaftEntry:
    return storage.entries(index, index + 1, 2**64 - 1)[0]
