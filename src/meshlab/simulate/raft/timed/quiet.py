"""Skip the periods in which a Raft group exchanges only heartbeats and routine writes.

A follower that receives its leader's heartbeats is *steady*. Once its log is in sync, those heartbeats are not
simulated. When contact is lost, the last ones are reconstructed: those still in flight are delivered, and the
election timer counts from the last arrival. The leader's last responses are reconstructed in the same way.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from meshlab.simulate.raft.messages import Entry, Kind, Message
from meshlab.simulate.raft.progress import Flow
from meshlab.simulate.raft.quorum import Verdict
from meshlab.simulate.raft.settings import Settings
from meshlab.simulate.raft.state import Role
from meshlab.simulate.raft.timed.environment import World
from meshlab.simulate.raft.timed.host import Host
from meshlab.simulate.raft.timed.story import Story


class Group(Protocol):
    """The part of `timed_group.TimedGroup` that this module uses."""

    world: World
    settings: Settings
    tick: float
    kept: float
    story: Story
    hosts: dict[int, Host]
    stirred: bool

    def reaches(self, sender: Host, host: Host) -> bool: ...
    def ticks(self, host: Host, now: float) -> int: ...
    def found(self, host: Host) -> None: ...
    def count(self, host: Host, now: float) -> None: ...
    def arm(self, host: Host, now: float) -> None: ...
    def disarm(self, host: Host) -> None: ...
    def alarm(self, host: Host, number: int, action: Callable[[Host, float], None]) -> None: ...
    def beat(self, leader: Host, now: float) -> None: ...
    def in_flight(self, sender: Host, host: Host, message: Message, arrival: float) -> None: ...


def crown(leader: Host, hosts: list[Host]) -> None:
    """Make a member the leader of the current term without an election, and replicate its first entry."""
    leader.member.become_leader()
    leader.member.outbox_after_write.clear()
    entry = leader.member.log.unstable.entries[0]
    leader.member.log.unstable.entries = ()
    _write(entry, leader, hosts)


def _write(entry: Entry, leader: Host, hosts: list[Host]) -> None:
    for host in hosts:
        host.write_at_rest(entry)
        progress = leader.member.followers.get(host.ident)
        if progress is not None:
            progress.active = True
            progress.acknowledged(entry.index)
            if progress.flow is not Flow.REPLICATE:
                progress.replicate()
            progress.sent_commit = entry.index


def hears(group: Group, host: Host, leader: Host) -> bool:
    """Return whether `host` follows `leader` and its heartbeats currently arrive."""
    member = host.member
    return (
        leader.leads
        and leader.acts
        and host.acts
        and member.role is Role.FOLLOWER
        and member.lead == leader.ident
        and member.term == leader.member.term
        and group.reaches(leader, host)
    )


def settled(leader: Host, host: Host) -> bool:
    """Return whether a steady follower has acknowledged the leader's whole log and has its commit index."""
    if host.calm is not leader or host.writing:
        return False
    progress = leader.member.followers.get(host.ident)
    if progress is None:
        return True
    log = leader.member.log
    return (
        progress.match == log.last_index
        and progress.flow is Flow.REPLICATE
        and host.member.log.committed == log.committed
    )


def begin(group: Group, host: Host, leader: Host, now: float) -> None:
    """Record a message from the leader and mark the follower as steady."""
    host.contact = now
    group.found(host)
    if host.calm is not leader:
        group.stirred = True
        host.calm, host.calm_since, host.calm_term = leader, now, leader.member.term
        group.disarm(host)
        host.asleep = False


def heartbeat(leader: Host, host: Host) -> Message:
    member = leader.member
    progress = member.followers.get(host.ident)
    commit = min(progress.match, member.log.committed) if progress else 0
    return Message(Kind.HEARTBEAT, to=host.ident, sender=leader.ident, term=member.term, commit=commit)


def lose(group: Group, host: Host, now: float) -> None:
    """End a follower's steady period: reconstruct its last heartbeats and start its election timer."""
    leader = host.calm
    assert leader is not None
    host.calm = None
    if not host.up:
        return
    contact = host.contact
    message = heartbeat(leader, host)
    message.term = host.calm_term
    tick = group.ticks(leader, now)
    while (sent := leader.phase + tick * group.tick) > host.calm_since:
        arrival = sent + group.world.delay(leader.name, host.name, sent)
        if arrival <= now:
            contact = max(contact, arrival)
            break
        group.in_flight(leader, host, message, arrival)
        tick -= 1
    host.contact = contact
    member = host.member
    if member.role is Role.FOLLOWER and member.lead == leader.ident and member.term == host.calm_term:
        host.counted = group.ticks(host, now)
        member.election_elapsed = host.counted - group.ticks(host, contact)
    group.arm(host, now)


def note_answers(group: Group, leader: Host, now: float) -> None:
    """Update which followers respond to a leader, and whether they form a quorum."""
    for host in group.hosts.values():
        if host is leader:
            continue
        if leader.acts and host.calm is leader and group.reaches(host, leader):
            leader.answering.add(host.ident)
        elif host.ident in leader.answering:
            leader.answering.discard(host.ident)
            if group.settings.check_quorum:
                leader.answered[host.ident] = _last_answer(group, leader, host, now)
    voters = leader.member.configuration.voters
    verdict = voters.verdict({m: m in leader.answering or m == leader.ident for m in voters.everyone})
    missing = verdict is not Verdict.WON
    if missing and not leader.missing:
        group.story.silent_since = now
    leader.missing = missing


def watch(group: Group, leader: Host, now: float) -> None:
    """Update a leader's responders, and schedule its next required heartbeat or quorum check."""
    member = leader.member
    note_answers(group, leader, now)
    heartbeat_needed = False
    for host in group.hosts.values():
        if host is leader or not host.acts or host.ident not in member.followers:
            continue
        if group.reaches(leader, host):
            responds = host.ident in leader.answering
            heartbeat_needed = (
                heartbeat_needed or host.calm is not leader or (responds and not settled(leader, host))
            )
    group.count(leader, now)
    ticks_left = group.settings.election - member.election_elapsed
    if not leader.acts:
        group.disarm(leader)
    elif heartbeat_needed:
        group.alarm(leader, leader.counted + 1, group.beat)
    elif (leader.missing and group.settings.check_quorum) or member.transferee:
        group.alarm(leader, leader.counted + ticks_left, group.beat)
    else:
        group.disarm(leader)


def _last_answer(group: Group, leader: Host, host: Host, now: float) -> float:
    """Draw when the leader received the response to the last heartbeat that reached `host` before `now`."""
    tick = group.ticks(leader, now)
    while (sent := leader.phase + tick * group.tick) > host.calm_since:
        arrival = sent + group.world.delay(leader.name, host.name, sent)
        if arrival <= now:
            return arrival + group.world.delay(host.name, leader.name, arrival)
        tick -= 1
    return host.calm_since


def mark_active(group: Group, leader: Host, now: float) -> None:
    """Before a quorum check, mark the followers that responded within the last election timeout."""
    since = now - group.settings.election * group.tick
    for member_id, progress in leader.member.followers.items():
        if member_id in leader.answering or leader.answered.get(member_id, -1.0) > since:
            progress.active = True


def write(group: Group, now: float) -> None:
    """Commit one entry for the routine writes since the last change, so that disconnected members fall behind."""
    for leader in group.hosts.values():
        if not leader.leads or not leader.acts or leader.missing or leader.writing:
            continue
        log = leader.member.log
        if log.committed != log.last_index or log.applied != log.committed or leader.member.transferee:
            continue
        in_sync = [host for host in group.hosts.values() if settled(leader, host)]
        voters = leader.member.configuration.voters
        replicated = {host.ident for host in in_sync} | {leader.ident}
        if voters.verdict({m: m in replicated for m in voters.everyone}) is not Verdict.WON:
            continue
        writers = [leader, *in_sync]
        if any(host.node.has_ready for host in writers):
            continue
        _write(Entry(leader.member.term, log.last_index + 1), leader, writers)
        for host in writers:
            _forget(group, host, now)


def _forget(group: Group, host: Host, now: float) -> None:
    """Compact the entries that are older than the retention period."""
    if group.kept == float("inf"):
        return
    host.marks.append((now, host.applied))
    dropped = 0
    while host.marks and host.marks[0][0] < now - group.kept:
        dropped = host.marks.pop(0)[1]
    if dropped:
        host.compact(dropped)
