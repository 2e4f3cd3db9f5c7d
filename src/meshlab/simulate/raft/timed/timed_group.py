"""Discrete-event simulation of a Raft group with independent clocks, disks and link delays. A host is the
simulated process and disk of one member.

Each message and each synchronous write is an event, but only while something is changing. `quiescence` skips
routine heartbeats, and members sleep while they cannot reach a quorum. An uneventful year therefore costs
nothing. A follower has a `steady_leader` while it receives those heartbeats.

Work is ordered as in etcd (server/etcdserver/raft.go): a leader sends while it writes, and other members write
first. Messages received during a write go into the next batch. Messages in one direction stay in order, and a
paused process receives its messages when it resumes.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from meshlab.simulate.raft.member import RaftMember
from meshlab.simulate.raft.membership import MembershipError
from meshlab.simulate.raft.messages import (
    NOBODY,
    ChangeKind,
    ConfChange,
    HardState,
    MemberChange,
    Membership,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from meshlab.simulate.raft.ready import RawNode, Ready, UnknownPeer
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.state import ProposalDropped, RaftRole
from meshlab.simulate.raft.storage import RaftStorage
from meshlab.simulate.raft.timed import quiescence
from meshlab.simulate.raft.timed.connectivity import Connectivity, could_win
from meshlab.simulate.raft.timed.election_recorder import ElectionRecorder, RoleSnapshot
from meshlab.simulate.raft.timed.environment import ActionQueue, ElectionEvent, Leadership, RaftEnvironment
from meshlab.simulate.raft.timed.host import RaftHost

if TYPE_CHECKING:
    import numpy as np

_LEADER_MESSAGE_TYPES = frozenset({MessageType.APP, MessageType.HEARTBEAT, MessageType.SNAP})
_TICK_TOLERANCE = 1e-9
_NO_ALARM = -1


class TimedGroup:
    """One Raft group in one replicate (random run).

    Parameters
    ----------
    environment
        The members, their connectivity and their delays.
    settings
        The settings of every member, in ticks.
    tick
        Seconds per tick. Each member's clock has its own phase.
    leader
        The leader at time 0. If empty, a random electable member.
    fast_forward
        Ticks that a restarted member skips if it has an active peer.
    """

    writes_first = False
    """Whether a leader also persists its entries before sending them."""
    timer_survives_term = False
    """Whether a follower's timer keeps running when it learns of a newer term."""

    def __init__(
        self,
        environment: RaftEnvironment,
        settings: RaftSettings,
        tick: float,
        rng: np.random.Generator,
        *,
        leader: str = "",
        fast_forward: int = 0,
        phases: dict[str, float] | None = None,
    ) -> None:
        self.environment = environment
        self.settings = settings
        self.tick = tick
        self.rng = rng
        self.fast_forward = min(fast_forward, settings.election - 1)
        self.queue = ActionQueue()
        self.recorder = ElectionRecorder()
        self.hosts: dict[int, RaftHost] = {}
        self.members: dict[str, RaftHost] = {}
        self._ids = {name: member_id for member_id, name in enumerate(environment.members, 1)}
        self._last_arrival: dict[tuple[int, int], float] = {}
        """The latest delivery time by (sender id, recipient id), which keeps messages in order."""
        self.links = Connectivity(self._ids, self.hosts)
        self.dirty = True  # whether `_update_hosts` has work to do
        self._create_hosts(phases or {})
        self._start(leader)

    def run(self, horizon: float) -> tuple[list[Leadership], list[ElectionEvent]]:
        """Simulate `horizon` seconds and return the leaderships and election events."""
        self.queue.run(horizon, self._update_hosts)
        return self.recorder.list_leaderships(self.hosts.values()), self.recorder.log

    def change_environment(self, environment: RaftEnvironment, since: float) -> None:
        """Go on in an environment that differs only from `since`. No action at or after that time may have run."""
        self.environment = environment
        for time in environment.list_change_times():
            if time >= since:
                self.queue.add(time, self._apply_environment)

    # --- initialisation

    def _create_hosts(self, phases: dict[str, float]) -> None:
        """Create an established group: all members are in term 1 with the same configuration and log."""
        voters = tuple(self._ids[name] for name in self.environment.voters_at(0.0))
        learners = tuple(member_id for member_id in self._ids.values() if member_id not in voters)
        snapshot = RaftSnapshot(index=1, term=1, members=Membership(voters, learners=learners))
        for name, member_id in self._ids.items():
            storage = RaftStorage()
            storage.apply_snapshot(snapshot)
            storage.hard_state = HardState(term=1, vote=NOBODY, commit=1)
            phase = phases.get(name, float(self.rng.random()) * self.tick)
            node = RawNode(RaftMember(member_id, self.settings, storage, self._draw_timeout, applied=1))
            host = RaftHost(member_id, name, phase, storage, node, applied=1)
            host.up = self.environment.running[name].at(0.0)
            self.hosts[member_id] = self.members[name] = host

    def _start(self, leader: str) -> None:
        environment = self.environment
        self.links.refresh(environment, 0.0)
        active_voters = [voter for voter in environment.voters_at(0.0) if environment.is_active(voter, 0.0)]
        electable_voters = [
            voter
            for voter in active_voters
            if len(environment.list_connected_voters(voter, 0.0)) >= environment.quorum_at(0.0)
        ]
        leader_name = leader if leader in electable_voters else ""
        if electable_voters and not leader_name:
            leader_name = electable_voters[int(self.rng.integers(len(electable_voters)))]
        for host in self.hosts.values():
            host.last_tick = self.tick_at(host, 0.0)
            host.frozen = environment.frozen[host.name].at(0.0)
        if leader_name:
            initial_leader = self.hosts[self._ids[leader_name]]
            quiescence.install_leader(initial_leader, list(self.hosts.values()))
            for host in self.hosts.values():
                if host is not initial_leader and host.is_active and self.links.reaches(initial_leader, host):
                    host.member.lead = initial_leader.member_id
                    host.node.sync_state()
                    host.steady_leader = initial_leader
            self.recorder.record_initial_leader(initial_leader)
        for host in self.hosts.values():
            if host.is_active and host.steady_leader is None:
                self.arm(host, 0.0)
        self._update_hosts(0.0)
        self.change_environment(environment, 0.0)

    # --- environment changes

    def _apply_environment(self, now: float) -> None:
        if now > 0:
            quiescence.apply_background_write(self)
        self.dirty = True
        self.links.refresh(self.environment, now)
        for host in self.hosts.values():
            running = self.environment.running[host.name].at(now)
            if host.up and not running:
                self._stop(host, now)
            elif running and not host.up:
                self._restart(host, now)
            frozen = self.environment.frozen[host.name].at(now)
            if frozen and not host.frozen:
                self.advance_clock(host, now)
                host.frozen = True
                self.cancel_alarm(host)
            elif host.frozen and not frozen:
                self._resume(host, now)
        self.links.invalidate()
        for host in self.hosts.values():
            if host.is_leader and host.is_active:
                self._reconcile_voters(host, now)

    def _stop(self, host: RaftHost, now: float) -> None:
        self.advance_clock(host, now)
        is_graceful = now in self.environment.leaving.get(host.name, ())
        successor = self._pick_successor(host, now) if is_graceful else None
        self.recorder.end_leadership(host, now)
        if successor is not None:
            self.recorder.record(
                now, host, "transfer", f"{host.name} transfers leadership to {successor.name}"
            )
            host.member.step(RaftMessage(MessageType.TRANSFER_LEADER, sender=successor.member_id))
            # MsgTimeoutNow is already in flight when the machine shuts down.
            for message in host.member.outbox:
                if message.kind is MessageType.TIMEOUT_NOW:
                    arrival = now + self.environment.delay(host.name, successor.name, now)
                    self.schedule_delivery(host, successor, message, arrival)
        host.up = False
        host.incarnation += 1
        self.cancel_alarm(host)
        host.writing = host.campaign_suspended = False
        host.backlog.clear()
        host.steady_leader = None

    def _pick_successor(self, host: RaftHost, now: float) -> RaftHost | None:
        """Return an up-to-date voter to take over from a leader that is shutting down."""
        if not host.is_leader:
            return None
        last_index = host.member.log.last_index
        voters = host.member.configuration.voters.ids
        for other in self.hosts.values():
            progress = host.member.followers.get(other.member_id)
            if (
                other.steady_leader is host
                and other.member_id in voters
                and progress
                and progress.match == last_index
            ):
                return other
        return None

    def _restart(self, host: RaftHost, now: float) -> None:
        """Start a new process on the existing storage. Like etcd, it fast-forwards its timer if a peer is active."""
        host.up = True
        host.phase = now
        member = RaftMember(
            host.member_id, self.settings, host.storage, self._draw_timeout, applied=host.applied
        )
        host.boot(RawNode(member))
        host.last_tick = self.tick_at(host, now)
        host.responders.clear()
        host.last_response.clear()
        peers = (p for p in self.environment.voters_at(now) if p != host.name)
        if any(self.environment.are_connected(peer, host.name, now) for peer in peers):
            host.member.election_elapsed = self.fast_forward
        self.arm(host, now)

    def _resume(self, host: RaftHost, now: float) -> None:
        """Resume a paused process. It has counted no ticks, and now receives its queued messages."""
        host.frozen = False
        host.last_tick = self.tick_at(host, now)
        for leader in self.hosts.values():
            sent_heartbeats = leader is not host and leader.is_leader and leader.is_active
            if sent_heartbeats and self.links.reaches(leader, host):
                host.backlog.append(
                    self._make_delivery(leader, host, quiescence.build_heartbeat(leader, host))
                )
        backlog, host.backlog = host.backlog, []
        for action in backlog:
            action(now)
        self.arm(host, now)

    def _reconcile_voters(self, leader: RaftHost, now: float) -> None:
        """Propose the next promotion or demotion needed to match the environment's voters."""
        member = leader.member
        if member.pending_change > member.log.applied or member.configuration.voters.joint:
            return
        voters = member.configuration.voters.incoming
        for host in self.hosts.values():
            should_vote = self.environment.voting[host.name].at(now)
            if should_vote == (host.member_id in voters):
                continue
            kind = ChangeKind.ADD if should_vote else ChangeKind.LEARNER
            change = ConfChange((MemberChange(kind, host.member_id),), simple=True)
            try:
                member.create_changer().apply(change)
            except MembershipError:  # the last voter cannot be demoted
                continue
            entry = RaftEntry(0, 0, change=change)  # The leader assigns its term and index.
            self.step(leader, RaftMessage(MessageType.PROP, sender=leader.member_id, entries=(entry,)), now)
            return

    # --- after every event

    def _update_hosts(self, now: float) -> None:
        """Detect lost leader contact, schedule heartbeats and wake members that can now win an election."""
        if not self.dirty:
            return
        self.dirty = False
        hosts = self.hosts.values()
        for host in hosts:
            if host.steady_leader is not None and not quiescence.receives_heartbeats(
                self, host, host.steady_leader
            ):
                self.on_leader_lost(host, now)
        for host in hosts:
            if host.is_leader:
                self.update_leader(host, now)
            elif not host.is_active:
                continue
            elif host.campaign_suspended and self.is_worth_campaigning(host):
                self._resume_campaigning(host, now)

    def is_worth_campaigning(self, host: RaftHost) -> bool:
        """Return whether a campaign by `host` needs to be simulated.

        It cannot win while too few voters are reachable, or while they hold a leader's lease. With PreVote,
        such a campaign has no effect. Without PreVote, campaigns are skipped only if no voter at all can win.
        """
        if not self.settings.prevote:
            return any(
                could_win(other, self.links.list_connected(other))
                for other in self.hosts.values()
                if other.is_active
            )
        connected_hosts = self.links.list_connected(host)
        return could_win(host, [other for other in connected_hosts if other is host or self.may_grant(other)])

    def may_grant(self, host: RaftHost) -> bool:
        """Return whether a voter would vote for a candidate whose log is up to date."""
        return not self.settings.check_quorum or (host.steady_leader is None and not host.is_leader)

    def _resume_campaigning(self, host: RaftHost, now: float) -> None:
        """Resume a member's timer as if it had campaigned every `timeout` ticks while its campaigns were suspended."""
        host.campaign_suspended = False
        elapsed_ticks = self.tick_at(host, now) - self.tick_at(host, host.suspended_since)
        host.member.election_elapsed = elapsed_ticks % host.member.timeout
        host.last_tick = self.tick_at(host, now)
        self.arm(host, now)

    # --- hooks for other timer models

    def on_leader_lost(self, host: RaftHost, now: float) -> None:
        """Handle a follower's loss of contact with its leader."""
        quiescence.lose_contact(self, host, now)

    def update_leader(self, leader: RaftHost, now: float) -> None:
        """Update a leader's responders and schedule its next action."""
        quiescence.update_leader(self, leader, now)

    def on_leader_found(self, host: RaftHost) -> None:
        """Handle a member finding a leader or becoming one."""

    # --- clocks

    def _draw_timeout(self) -> int:
        return self.settings.election + int(self.rng.integers(self.settings.election))

    def tick_at(self, host: RaftHost, time: float) -> int:
        """Return the number of the host's last tick at `time`."""
        return math.floor((time - host.phase) / self.tick + _TICK_TOLERANCE)

    def advance_clock(self, host: RaftHost, now: float) -> None:
        """Account for the uneventful ticks up to `now`."""
        tick = self.tick_at(host, now)
        elapsed_ticks = tick - host.last_tick
        if elapsed_ticks <= 0:
            return
        host.last_tick = tick
        member = host.member
        member.election_elapsed += elapsed_ticks
        if member.role is RaftRole.LEADER:
            member.election_elapsed %= self.settings.election
        elif host.steady_leader is not None:
            member.election_elapsed = 0

    def arm(self, host: RaftHost, now: float) -> None:
        """Schedule the election timeout of a member that has no leader contact."""
        member = host.member
        if (
            host.steady_leader is not None
            or not host.is_active
            or member.role is RaftRole.LEADER
            or not member.promotable
        ):
            self.cancel_alarm(host)
            return
        self.advance_clock(host, now)
        ticks_left = max(1, member.timeout - member.election_elapsed)
        self.set_alarm(host, host.last_tick + ticks_left, self._handle_election_timeout)

    def cancel_alarm(self, host: RaftHost) -> None:
        host.alarm_generation += 1
        host.due_tick = _NO_ALARM

    def set_alarm(self, host: RaftHost, tick: int, action: Callable[[RaftHost, float], None]) -> None:
        """Run `action` at the given tick of the host's clock, unless the alarm is replaced first."""
        if host.due_tick == tick:
            return
        host.alarm_generation += 1
        host.due_tick = tick
        generation = host.alarm_generation

        def fire(now: float) -> None:
            if host.alarm_generation != generation:
                return
            host.due_tick = _NO_ALARM
            if host.is_active:
                # Count the skipped ticks except the last, which `action` performs.
                host.member.election_elapsed += tick - 1 - host.last_tick
                host.last_tick = tick
                action(host, now)

        self.queue.add(host.phase + tick * self.tick, fire)

    def _handle_election_timeout(self, host: RaftHost, now: float) -> None:
        member = host.member
        if not self.is_worth_campaigning(host):
            member.become_pre_candidate()
            host.node.sync_state()
            host.campaign_suspended = True
            host.suspended_since = now
            self.dirty = True
            member.election_elapsed = 0
            return
        before = self.recorder.capture(host)
        role_before, _, _ = before
        if role_before is RaftRole.CANDIDATE:
            self.recorder.record_split_vote(host, now)
        member.tick()
        if role_before is member.role is RaftRole.PRE_CANDIDATE:
            self.recorder.record_pre_vote(host, now)
        self._finish_step(host, before, now)

    def tick_leader(self, leader: RaftHost, now: float) -> None:
        """Simulate one leader tick, which sends the required heartbeats and may check the quorum."""
        member = leader.member
        member.heartbeat_elapsed = self.settings.heartbeat
        if member.election_elapsed + 1 >= self.settings.election:
            quiescence.mark_active(self, leader, now)
        before = self.recorder.capture(leader)
        member.tick()
        self._finish_step(leader, before, now)

    # --- messages

    def send(self, sender: RaftHost, message: RaftMessage, now: float) -> None:
        """Schedule a message's delivery if the recipient is reachable."""
        host = self.hosts.get(message.to)
        if host is None or not host.up or not self.links.reaches(sender, host):
            return
        # A follower that is in sync needs no simulated heartbeat.
        if message.kind is MessageType.HEARTBEAT and quiescence.is_in_sync(sender, host):
            return
        arrival = now + self.environment.delay(sender.name, host.name, now)
        pair = (sender.member_id, host.member_id)
        arrival = self._last_arrival[pair] = max(arrival, self._last_arrival.get(pair, 0.0))
        self.queue.add(arrival, self._make_delivery(sender, host, message))

    def _make_delivery(
        self, sender: RaftHost, host: RaftHost, message: RaftMessage
    ) -> Callable[[float], None]:
        incarnation = host.incarnation

        def deliver(now: float) -> None:
            if host.incarnation != incarnation:
                return
            if host.frozen:
                host.backlog.append(deliver)
            else:
                self.step(host, message, now)
                if message.kind in _LEADER_MESSAGE_TYPES and quiescence.receives_heartbeats(
                    self, host, sender
                ):
                    quiescence.record_contact(self, host, sender, now)

        return deliver

    def schedule_delivery(
        self, sender: RaftHost, host: RaftHost, message: RaftMessage, arrival: float
    ) -> None:
        """Deliver a message that is already in flight."""
        self.queue.add(arrival, self._make_delivery(sender, host, message))

    def step(self, host: RaftHost, message: RaftMessage, now: float) -> None:
        """Pass a message to a member and process its output."""
        self.advance_clock(host, now)
        before = self.recorder.capture(host)
        try:
            host.node.step(message)
        except UnknownPeer, ProposalDropped:
            return
        self._finish_step(host, before, now)

    def _finish_step(self, host: RaftHost, before: RoleSnapshot, now: float) -> None:
        """Record the member's transitions, process its output and arm its timer."""
        self._handle_transition(host, before, now)
        if not host.writing:
            self.process_ready(host, now)
        if (
            host.due_tick == _NO_ALARM
            and host.steady_leader is None
            and not host.campaign_suspended
            and host.member.role is not RaftRole.LEADER
        ):
            self.arm(host, now)

    def _handle_transition(self, host: RaftHost, before: RoleSnapshot, now: float) -> None:
        """Record a change from `before`, the member's earlier (role, term, leader), and reset its timers."""
        member = host.member
        role = member.role
        role_before, term_before, lead_before = before
        is_new_role_or_term = role is not role_before or member.term != term_before
        if role is RaftRole.LEADER or is_new_role_or_term or member.lead != lead_before:
            self.dirty = True
            self.recorder.record_changes(host, before, now)
            if is_new_role_or_term:
                host.campaign_suspended = False
                if role is not role_before or not self.timer_survives_term:
                    self.cancel_alarm(host)
                if role is RaftRole.LEADER:
                    host.steady_leader = None
                    host.responders.clear()
                    host.last_response.clear()
                    self.on_leader_found(host)

    # --- writes

    def process_ready(self, host: RaftHost, now: float) -> None:
        """Process the member's Ready batches until one needs a disk write."""
        while not host.writing and host.node.has_ready:
            batch = host.node.ready()
            sends_first = host.member.role is RaftRole.LEADER and not (self.writes_first and batch.must_sync)
            if sends_first:
                for message in batch.messages:
                    self.send(host, message, now)
            if not batch.must_sync:
                self._finish_batch(host, batch, sends_first, now)
                continue
            host.writing = True
            self.queue.add(
                now + self.environment.fsync(host.name), self._make_write_callback(host, batch, sends_first)
            )

    def _make_write_callback(self, host: RaftHost, batch: Ready, sent: bool) -> Callable[[float], None]:
        incarnation = host.incarnation

        def complete(now: float) -> None:
            if host.incarnation != incarnation:
                return
            if host.frozen:
                host.backlog.append(complete)
                return
            host.writing = False
            self.advance_clock(host, now)
            self._finish_batch(host, batch, sent, now)
            self.process_ready(host, now)

        return complete

    def _finish_batch(self, host: RaftHost, batch: Ready, sent: bool, now: float) -> None:
        """Persist and apply a batch. Send its messages unless they were `sent` before the write."""
        before = self.recorder.capture(host)
        role_before, _, _ = before
        host.store(batch.hard, batch.snapshot, batch.entries)
        membership_changed = host.apply(batch.committed)
        if not sent:
            for message in batch.messages:
                self.send(host, message, now)
        host.node.advance()
        self._handle_transition(host, before, now)
        if host.member.role is not RaftRole.LEADER:
            if host.steady_leader is None and not host.campaign_suspended:
                self.arm(host, now)
        elif membership_changed or role_before is not RaftRole.LEADER or batch.committed:
            self._reconcile_voters(host, now)
