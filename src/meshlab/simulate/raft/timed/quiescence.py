"""Skip the periods in which a Raft group exchanges only heartbeats and routine writes.

A follower that receives its leader's heartbeats is *steady*. Once its log is in sync, those heartbeats are not
simulated. When contact is lost, the last ones are reconstructed: those still in flight are delivered, and the
election timer counts from the last arrival. The leader's last responses are reconstructed in the same way.

A host is the simulated process and disk of one member. A leader's responders are the steady followers whose replies
reach it.
"""

from collections.abc import Callable
from typing import Protocol

from meshlab.simulate.raft.messages import MessageType, RaftEntry, RaftMessage
from meshlab.simulate.raft.progress import ReplicationMode
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.state import RaftRole
from meshlab.simulate.raft.timed.connectivity import Connectivity, could_win
from meshlab.simulate.raft.timed.election_recorder import ElectionRecorder
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.host import RaftHost


class QuiescentGroup(Protocol):
    """The part of `timed_group.TimedGroup` that this module uses."""

    environment: RaftEnvironment
    settings: RaftSettings
    tick: float
    """Seconds per tick."""
    recorder: ElectionRecorder
    hosts: dict[int, RaftHost]
    links: Connectivity
    dirty: bool
    """Set to make the group re-evaluate leader contact and timers after the current event."""

    def tick_at(self, host: RaftHost, now: float) -> int: ...
    def on_leader_found(self, host: RaftHost) -> None: ...
    def advance_clock(self, host: RaftHost, now: float) -> None: ...
    def arm(self, host: RaftHost, now: float) -> None: ...
    def cancel_alarm(self, host: RaftHost) -> None: ...
    def set_alarm(self, host: RaftHost, tick: int, action: Callable[[RaftHost, float], None]) -> None: ...
    def tick_leader(self, leader: RaftHost, now: float) -> None: ...
    def schedule_delivery(
        self, sender: RaftHost, host: RaftHost, message: RaftMessage, arrival: float
    ) -> None: ...


def install_leader(leader: RaftHost, hosts: list[RaftHost]) -> None:
    """Make a member the leader of the current term without an election, and replicate its first entry."""
    leader.member.become_leader()
    leader.member.outbox_after_write.clear()
    entry = leader.member.log.unstable.entries[0]
    leader.member.log.unstable.entries = ()
    _replicate_directly(entry, leader, hosts)


def _replicate_directly(entry: RaftEntry, leader: RaftHost, hosts: list[RaftHost]) -> None:
    for host in hosts:
        host.commit_directly(entry)
        progress = leader.member.followers.get(host.member_id)
        if progress is not None:
            progress.active = True
            progress.record_ack(entry.index)
            if progress.flow is not ReplicationMode.REPLICATE:
                progress.become_replicate()
            progress.sent_commit = entry.index


def receives_heartbeats(group: QuiescentGroup, host: RaftHost, leader: RaftHost) -> bool:
    """Return whether `host` follows `leader` and its heartbeats currently arrive."""
    member = host.member
    return (
        leader.is_leader
        and leader.is_active
        and host.is_active
        and member.role is RaftRole.FOLLOWER
        and member.lead == leader.member_id
        and member.term == leader.member.term
        and group.links.reaches(leader, host)
    )


def is_in_sync(leader: RaftHost, host: RaftHost) -> bool:
    """Return whether a steady follower has acknowledged the leader's whole log and has its commit index."""
    if host.steady_leader is not leader or host.writing:
        return False
    progress = leader.member.followers.get(host.member_id)
    if progress is None:
        return True
    log = leader.member.log
    return (
        progress.match == log.last_index
        and progress.flow is ReplicationMode.REPLICATE
        and host.member.log.committed == log.committed
    )


def record_contact(group: QuiescentGroup, host: RaftHost, leader: RaftHost, now: float) -> None:
    """Record a message from the leader and mark the follower as steady."""
    host.last_contact = now
    group.on_leader_found(host)
    if host.steady_leader is not leader:
        group.dirty = True
        host.steady_leader = leader
        host.steady_since = now
        host.steady_term = leader.member.term
        group.cancel_alarm(host)
        host.campaign_suspended = False


def build_heartbeat(leader: RaftHost, host: RaftHost) -> RaftMessage:
    member = leader.member
    progress = member.followers.get(host.member_id)
    commit = min(progress.match, member.log.committed) if progress else 0
    return RaftMessage(
        MessageType.HEARTBEAT, to=host.member_id, sender=leader.member_id, term=member.term, commit=commit
    )


def lose_contact(group: QuiescentGroup, host: RaftHost, now: float) -> None:
    """End a follower's steady period: reconstruct its last heartbeats and start its election timer."""
    leader = host.steady_leader
    assert leader is not None
    host.steady_leader = None
    if not host.up:
        return
    last_contact = host.last_contact
    message = build_heartbeat(leader, host)
    message.term = host.steady_term
    tick = group.tick_at(leader, now)
    while (sent_at := leader.phase + tick * group.tick) > host.steady_since:
        arrival = sent_at + group.environment.delay(leader.name, host.name, sent_at)
        if arrival <= now:
            last_contact = max(last_contact, arrival)
            break
        group.schedule_delivery(leader, host, message, arrival)
        tick -= 1
    host.last_contact = last_contact
    member = host.member
    if (
        member.role is RaftRole.FOLLOWER
        and member.lead == leader.member_id
        and member.term == host.steady_term
    ):
        host.last_tick = group.tick_at(host, now)
        member.election_elapsed = host.last_tick - group.tick_at(host, last_contact)
    group.arm(host, now)


def update_responders(group: QuiescentGroup, leader: RaftHost, now: float) -> None:
    """Update which followers respond to a leader, and whether they form a quorum."""
    for host in group.hosts.values():
        if host is leader:
            continue
        if leader.is_active and host.steady_leader is leader and group.links.reaches(host, leader):
            leader.responders.add(host.member_id)
        elif host.member_id in leader.responders:
            leader.responders.discard(host.member_id)
            if group.settings.check_quorum:
                leader.last_response[host.member_id] = _draw_last_response(group, leader, host, now)
    responders = [group.hosts[member_id] for member_id in leader.responders]
    lacks_quorum = not could_win(leader, [leader, *responders])
    if lacks_quorum and not leader.lacks_quorum:
        group.recorder.leader_lost_at = now
    leader.lacks_quorum = lacks_quorum


def update_leader(group: QuiescentGroup, leader: RaftHost, now: float) -> None:
    """Update a leader's responders, and schedule its next required heartbeat or quorum check."""
    member = leader.member
    update_responders(group, leader, now)
    heartbeat_needed = False
    for host in group.hosts.values():
        if host is leader or not host.is_active or host.member_id not in member.followers:
            continue
        if group.links.reaches(leader, host):
            responds = host.member_id in leader.responders
            if host.steady_leader is not leader or (responds and not is_in_sync(leader, host)):
                heartbeat_needed = True
                break
    group.advance_clock(leader, now)
    ticks_left = group.settings.election - member.election_elapsed
    if not leader.is_active:
        group.cancel_alarm(leader)
    elif heartbeat_needed:
        group.set_alarm(leader, leader.last_tick + 1, group.tick_leader)
    elif (leader.lacks_quorum and group.settings.check_quorum) or member.transferee:
        group.set_alarm(leader, leader.last_tick + ticks_left, group.tick_leader)
    else:
        group.cancel_alarm(leader)


def _draw_last_response(group: QuiescentGroup, leader: RaftHost, host: RaftHost, now: float) -> float:
    """Draw when the leader received the response to the last heartbeat that reached `host` before `now`."""
    tick = group.tick_at(leader, now)
    while (sent_at := leader.phase + tick * group.tick) > host.steady_since:
        arrival = sent_at + group.environment.delay(leader.name, host.name, sent_at)
        if arrival <= now:
            return arrival + group.environment.delay(host.name, leader.name, arrival)
        tick -= 1
    return host.steady_since


def mark_active(group: QuiescentGroup, leader: RaftHost, now: float) -> None:
    """Before a quorum check, mark the followers that responded within the last election timeout."""
    since = now - group.settings.election * group.tick
    for member_id, progress in leader.member.followers.items():
        if member_id in leader.responders or leader.last_response.get(member_id, -1.0) > since:
            progress.active = True


def apply_background_write(group: QuiescentGroup) -> None:
    """Commit one entry for the routine writes since the last change, so that disconnected members fall behind.

    The entry goes straight into the logs, without messages. That equals real replication only if no other entry is
    under way, so a busy group skips the write. Each host is tried, because a deposed leader may not know it yet.
    """
    for leader in group.hosts.values():
        if not _is_idle_leader(leader):
            continue
        in_sync = [host for host in group.hosts.values() if is_in_sync(leader, host)]
        writers = [leader, *in_sync]
        has_pending_work = any(host.node.has_ready for host in writers)
        if has_pending_work or not could_win(leader, writers):
            continue
        _replicate_directly(RaftEntry(leader.member.term, leader.member.log.last_index + 1), leader, writers)


def _is_idle_leader(host: RaftHost) -> bool:
    """Return whether a host would accept a write, and has finished with all earlier ones."""
    if not host.is_leader or not host.is_active or host.lacks_quorum:
        return False
    if host.member.transferee:  # A leader drops proposals during a transfer of leadership.
        return False
    log = host.member.log
    is_fully_applied = log.applied == log.committed == log.last_index
    return is_fully_applied and not host.writing
