"""Discrete-event simulation of a Raft group with independent clocks, disks and link delays.

Each message and each synchronous write is an event, but only while something is changing. `quiescence` skips
routine heartbeats, and members sleep while they cannot reach a quorum. An uneventful year therefore costs
nothing.

Work is ordered as in etcd (server/etcdserver/raft.go): a leader sends while it writes, and other members write
first. Messages received during a write go into the next batch. Messages in one direction stay in order, and a
paused process receives its messages when it resumes.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

from meshlab.simulate.raft.member import Member
from meshlab.simulate.raft.membership import MembershipError
from meshlab.simulate.raft.messages import (
    NOBODY,
    Change,
    ChangeKind,
    ConfChange,
    Entry,
    HardState,
    Kind,
    Membership,
    Message,
    Snapshot,
)
from meshlab.simulate.raft.quorum import Verdict
from meshlab.simulate.raft.ready import Node, Ready, UnknownPeer
from meshlab.simulate.raft.settings import Settings
from meshlab.simulate.raft.state import ProposalDropped, Role
from meshlab.simulate.raft.storage import Storage
from meshlab.simulate.raft.timed import quiet
from meshlab.simulate.raft.timed.environment import Agenda, Election, Reign, World
from meshlab.simulate.raft.timed.host import Host
from meshlab.simulate.raft.timed.story import Seen, Story

if TYPE_CHECKING:
    import numpy as np

_FROM_LEADER = frozenset({Kind.APP, Kind.HEARTBEAT, Kind.SNAP})
_EPS = 1e-9


class TimedGroup:
    """One Raft group in one replicate.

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
    retention_s
        How long entries are retained for a lagging follower before it needs a snapshot.
    transfer
        Seconds to send a snapshot, in addition to the message delay.
    """

    writes_first = False
    """Whether a leader also persists its entries before sending them."""
    timer_runs_on = False
    """Whether a follower's timer keeps running when it learns of a newer term."""

    def __init__(
        self,
        world: World,
        settings: Settings,
        tick: float,
        rng: np.random.Generator,
        *,
        leader: str = "",
        fast_forward: int = 0,
        phases: dict[str, float] | None = None,
        kept: float = math.inf,
        transfer: float = 0.0,
    ) -> None:
        self.world = world
        self.settings = settings
        self.tick = tick
        self.rng = rng
        self.fast_forward = min(fast_forward, settings.election - 1)
        self.kept = kept  # log retention in seconds
        self.transfer = transfer
        self.agenda = Agenda()
        self.story = Story()
        self.hosts: dict[int, Host] = {}
        self.members: dict[str, Host] = {}
        self._ids = {name: member_id for member_id, name in enumerate(world.members, 1)}
        self._arrived: dict[tuple[int, int], float] = {}
        self._open: set[tuple[int, int]] = set()
        self._around: dict[int, list[Host]] = {}
        self.stirred = True  # whether `_update_hosts` has work to do
        self._found(phases or {})
        self._begin(leader)

    def run(self, horizon: float) -> tuple[list[Reign], list[Election]]:
        """Simulate `horizon` seconds and return the leaderships and election events."""
        self.agenda.run(horizon, self._settle)
        for host in self.hosts.values():
            self.story.ends(host, math.inf)
        return self.story.reigns, self.story.log

    # --- initialisation

    def _found(self, phases: dict[str, float]) -> None:
        """Create an established group: all members are in term 1 with the same configuration and log."""
        voters = tuple(self._ids[name] for name in self.world.voters(0.0))
        learners = tuple(member_id for member_id in self._ids.values() if member_id not in voters)
        snapshot = Snapshot(1, 1, Membership(voters, (), learners))
        for name, member_id in self._ids.items():
            storage = Storage()
            storage.apply_snapshot(snapshot)
            storage.hard = HardState(1, NOBODY, 1)
            phase = phases.get(name, float(self.rng.random()) * self.tick)
            node = Node(Member(member_id, self.settings, storage, self._draw, applied=1))
            host = Host(member_id, name, phase, storage, node, applied=1)
            host.up = self.world.running[name].at(0.0)
            self.hosts[member_id] = self.members[name] = host

    def _begin(self, leader: str) -> None:
        environment = self.world
        self._look_around(0.0)
        active = [v for v in environment.voters(0.0) if environment.acts(v, 0.0)]
        electable = [v for v in active if len(environment.around(v, 0.0)) >= environment.quorum(0.0)]
        chosen = leader if leader in electable else ""
        if electable and not chosen:
            chosen = electable[int(self.rng.integers(len(electable)))]
        for host in self.hosts.values():
            host.counted = self.ticks(host, 0.0)
            host.frozen = environment.frozen[host.name].at(0.0)
        if chosen:
            first = self.hosts[self._ids[chosen]]
            quiet.crown(first, list(self.hosts.values()))
            for host in self.hosts.values():
                if host is not first and host.acts and self.reaches(first, host):
                    host.member.lead = first.ident
                    host.node.resume()
                    host.calm = first
            self.story.begins(first)
        for host in self.hosts.values():
            if host.acts and host.calm is None:
                self.arm(host, 0.0)
        self._settle(0.0)
        for time in environment.times():
            self.agenda.add(time, self._changed)

    # --- environment changes

    def _look_around(self, now: float) -> None:
        """Cache the open links until the next environment change."""
        self._around.clear()
        flows = self.world.flows.items()
        self._open = {(self._ids[a], self._ids[b]) for (a, b), track in flows if track.at(now)}

    def reaches(self, sender: Host, host: Host) -> bool:
        """Return whether messages from `sender` currently reach `host`."""
        return (sender.ident, host.ident) in self._open

    def around(self, host: Host) -> list[Host]:
        """Return the members with two-way connectivity to `host`, including itself."""
        connected = self._around.get(host.ident)
        if connected is None:
            connected = [
                other
                for other in self.hosts.values()
                if other is host
                or (other.acts and host.acts and self.reaches(host, other) and self.reaches(other, host))
            ]
            self._around[host.ident] = connected
        return connected

    def could_win(self, host: Host, open_to: Collection[Host]) -> bool:
        """Return whether `supporters` form a quorum in the configuration that `host` knows."""
        voters = host.member.configuration.voters
        granting = {other.ident for other in open_to}
        return (
            voters.verdict({member_id: member_id in granting for member_id in voters.everyone}) is Verdict.WON
        )

    def _changed(self, now: float) -> None:
        if now > 0:
            quiet.write(self, now)
        self.stirred = True
        self._look_around(now)
        for host in self.hosts.values():
            running = self.world.running[host.name].at(now)
            if host.up and not running:
                self._stop(host, now)
            elif running and not host.up:
                self._restart(host, now)
            frozen = self.world.frozen[host.name].at(now)
            if frozen and not host.frozen:
                self.count(host, now)
                host.frozen = True
                self.disarm(host)
            elif host.frozen and not frozen:
                self._thaw(host, now)
        self._around.clear()
        for host in self.hosts.values():
            if host.leads and host.acts:
                self._enrol(host, now)

    def _stop(self, host: Host, now: float) -> None:
        self.count(host, now)
        successor = self._heir(host, now) if now in self.world.leaving.get(host.name, ()) else None
        self.story.ends(host, now)
        if successor is not None:
            self.story.say(now, host, "transfer", f"{host.name} transfers leadership to {successor.name}")
            host.member.step(Message(Kind.TRANSFER_LEADER, sender=successor.ident))
            # MsgTimeoutNow is already in flight when the machine shuts down.
            for message in host.member.outbox:
                if message.kind is Kind.TIMEOUT_NOW:
                    self.in_flight(
                        host, successor, message, now + self.world.delay(host.name, successor.name, now)
                    )
        host.up = False
        host.life += 1
        self.disarm(host)
        host.writing = host.asleep = False
        host.backlog.clear()
        host.calm = None

    def _heir(self, host: Host, now: float) -> Host | None:
        """Return an up-to-date voter to take over from a leader that is shutting down."""
        if not host.leads:
            return None
        last = host.member.log.last_index
        voters = host.member.configuration.voters.everyone
        for other in self.hosts.values():
            progress = host.member.followers.get(other.ident)
            if other.calm is host and other.ident in voters and progress and progress.match == last:
                return other
        return None

    def _restart(self, host: Host, now: float) -> None:
        """Start a new process on the existing storage. Like etcd, it fast-forwards its timer if a peer is active."""
        host.up = True
        host.phase = now
        host.boot(Node(Member(host.ident, self.settings, host.storage, self._draw, applied=host.applied)))
        host.counted = self.ticks(host, now)
        host.answering.clear()
        host.answered.clear()
        peers = (p for p in self.world.voters(now) if p != host.name)
        if any(self.world.touch(peer, host.name, now) for peer in peers):
            host.member.election_elapsed = self.fast_forward
        self.arm(host, now)

    def _thaw(self, host: Host, now: float) -> None:
        """Resume a paused process. It has counted no ticks, and now receives its queued messages."""
        host.frozen = False
        host.counted = self.ticks(host, now)
        for leader in self.hosts.values():
            sent_heartbeats = leader is not host and leader.leads and leader.acts
            if sent_heartbeats and self.reaches(leader, host):
                host.backlog.append(self._delivery(leader, host, quiet.heartbeat(leader, host)))
        backlog, host.backlog = host.backlog, []
        for action in backlog:
            action(now)
        self.arm(host, now)

    def _enrol(self, leader: Host, now: float) -> None:
        """Propose the next promotion or demotion needed to match the environment's voters."""
        member = leader.member
        if member.pending_change > member.log.applied or member.configuration.voters.joint:
            return
        voters = member.configuration.voters.incoming
        for host in self.hosts.values():
            should_vote = self.world.voting[host.name].at(now)
            if should_vote == (host.ident in voters):
                continue
            kind = ChangeKind.ADD if should_vote else ChangeKind.LEARNER
            change = ConfChange((Change(kind, host.ident),), simple=True)
            try:
                member.changer().apply(change)
            except MembershipError:  # the last voter cannot be demoted
                continue
            self.step(
                leader, Message(Kind.PROP, sender=leader.ident, entries=(Entry(0, 0, change=change),)), now
            )
            return

    # --- after every event

    def _settle(self, now: float) -> None:
        """Detect lost leader contact, schedule heartbeats and wake members that can now win an election."""
        if not self.stirred:
            return
        self.stirred = False
        hosts = self.hosts.values()
        for host in hosts:
            if host.calm is not None and not quiet.hears(self, host, host.calm):
                self.lost(host, now)
        for host in hosts:
            if host.leads:
                self.watch(host, now)
            elif not host.acts:
                continue
            elif host.asleep and self.has_a_chance(host):
                self._wake(host, now)

    def has_a_chance(self, host: Host) -> bool:
        """Return whether a campaign by `host` needs to be simulated.

        It cannot win while too few voters are reachable, or while they hold a leader's lease. With PreVote,
        such a campaign has no effect. Without PreVote, campaigns are skipped only if no voter at all can win.
        """
        if not self.settings.prevote:
            return any(
                self.could_win(other, self.around(other)) for other in self.hosts.values() if other.acts
            )
        around = self.around(host)
        return self.could_win(host, [other for other in around if other is host or self.may_grant(other)])

    def may_grant(self, host: Host) -> bool:
        """Return whether a voter would vote for a candidate whose log is up to date."""
        return not self.settings.check_quorum or (host.calm is None and not host.leads)

    def _wake(self, host: Host, now: float) -> None:
        """Resume a sleeping member's timer as if it had campaigned every `timeout` ticks."""
        host.asleep = False
        elapsed_ticks = self.ticks(host, now) - self.ticks(host, host.asked)
        host.member.election_elapsed = elapsed_ticks % host.member.timeout
        host.counted = self.ticks(host, now)
        self.arm(host, now)

    # --- hooks for other timer models

    def lost(self, host: Host, now: float) -> None:
        """Handle a follower's loss of contact with its leader."""
        quiet.lose(self, host, now)

    def watch(self, leader: Host, now: float) -> None:
        """Update a leader's responders and schedule its next action."""
        quiet.watch(self, leader, now)

    def found(self, host: Host) -> None:
        """Handle a member finding a leader or becoming one."""

    # --- clocks

    def _draw(self) -> int:
        return self.settings.election + int(self.rng.integers(self.settings.election))

    def ticks(self, host: Host, time: float) -> int:
        """Return the number of the host's last tick at `time`."""
        return math.floor((time - host.phase) / self.tick + _EPS)

    def count(self, host: Host, now: float) -> None:
        """Account for the uneventful ticks up to `now`."""
        tick = self.ticks(host, now)
        elapsed_ticks = tick - host.counted
        if elapsed_ticks <= 0:
            return
        host.counted = tick
        member = host.member
        member.election_elapsed += elapsed_ticks
        if member.role is Role.LEADER:
            member.election_elapsed %= self.settings.election
        elif host.calm is not None:
            member.election_elapsed = 0

    def arm(self, host: Host, now: float) -> None:
        """Schedule the election timeout of a member that has no leader contact."""
        member = host.member
        if host.calm is not None or not host.acts or member.role is Role.LEADER or not member.promotable:
            self.disarm(host)
            return
        self.count(host, now)
        self.alarm(host, host.counted + max(1, member.timeout - member.election_elapsed), self._time_out)

    def disarm(self, host: Host) -> None:
        host.alarm += 1
        host.due = -1

    def alarm(self, host: Host, number: int, action: Callable[[Host, float], None]) -> None:
        """Run `action` at the given tick of the host's clock, unless the alarm is replaced first."""
        if host.due == number:
            return
        host.alarm += 1
        host.due = number
        serial = host.alarm

        def fire(now: float) -> None:
            if host.alarm != serial:
                return
            host.due = -1
            if host.acts:
                host.member.election_elapsed += number - 1 - host.counted
                host.counted = number
                action(host, now)

        self.agenda.add(host.phase + number * self.tick, fire)

    def _time_out(self, host: Host, now: float) -> None:
        member = host.member
        if not self.has_a_chance(host):
            member.become_pre_candidate()
            host.node.resume()
            host.asleep = True
            host.asked = now
            self.stirred = True
            member.election_elapsed = 0
            return
        before = self.story.seen(host)
        if before[0] is Role.CANDIDATE:
            self.story.no_majority(host, now)
        member.tick()
        if before[0] is member.role is Role.PRE_CANDIDATE:
            self.story.asks(host, now)
        self._after(host, before, now)

    def beat(self, leader: Host, now: float) -> None:
        """Simulate one leader tick, which sends the required heartbeats and may check the quorum."""
        member = leader.member
        member.heartbeat_elapsed = self.settings.heartbeat
        if member.election_elapsed + 1 >= self.settings.election:
            quiet.mark_active(self, leader, now)
        before = self.story.seen(leader)
        member.tick()
        self._after(leader, before, now)

    # --- messages

    def send(self, sender: Host, message: Message, now: float) -> None:
        """Schedule a message's delivery if the recipient is reachable."""
        host = self.hosts.get(message.to)
        if host is None or not host.up or not self.reaches(sender, host):
            return
        if message.kind is Kind.HEARTBEAT and not message.context and quiet.settled(sender, host):
            return
        arrival = now + self.world.delay(sender.name, host.name, now)
        if message.kind is Kind.SNAP:
            arrival += self.transfer
        pair = (sender.ident, host.ident)
        arrival = self._arrived[pair] = max(arrival, self._arrived.get(pair, 0.0))
        self.agenda.add(arrival, self._delivery(sender, host, message))

    def _delivery(self, sender: Host, host: Host, message: Message) -> Callable[[float], None]:
        incarnation = host.life

        def deliver(now: float) -> None:
            if host.life != incarnation:
                return
            if host.frozen:
                host.backlog.append(deliver)
            else:
                self.step(host, message, now)
                if message.kind in _FROM_LEADER and quiet.hears(self, host, sender):
                    quiet.begin(self, host, sender, now)

        return deliver

    def in_flight(self, sender: Host, host: Host, message: Message, arrival: float) -> None:
        """Deliver a message that is already in flight."""
        self.agenda.add(arrival, self._delivery(sender, host, message))

    def step(self, host: Host, message: Message, now: float) -> None:
        """Pass a message to a member and process its output."""
        self.count(host, now)
        before = self.story.seen(host)
        try:
            host.node.step(message)
        except (UnknownPeer, ProposalDropped):
            return
        self._after(host, before, now)

    def _after(self, host: Host, before: Seen, now: float) -> None:
        """Record the member's transitions, process its output and arm its timer."""
        self._note(host, before, now)
        if not host.writing:
            self.work(host, now)
        if host.due < 0 and host.calm is None and not host.asleep and host.member.role is not Role.LEADER:
            self.arm(host, now)

    def _note(self, host: Host, before: Seen, now: float) -> None:
        member = host.member
        role = member.role
        if (
            role is Role.LEADER
            or role is not before[0]
            or member.term != before[1]
            or member.lead != before[2]
        ):
            self.stirred = True
            self.story.compare(host, before, now)
            if role is not before[0] or member.term != before[1]:
                host.asleep = False
                if role is not before[0] or not self.timer_runs_on:
                    self.disarm(host)
                if role is Role.LEADER:
                    host.calm = None
                    host.answering.clear()
                    host.answered.clear()
                    self.found(host)

    # --- writes

    def work(self, host: Host, now: float) -> None:
        """Process the member's Ready batches until one needs a disk write."""
        while not host.writing and host.node.has_ready:
            batch = host.node.ready()
            sends_first = host.member.role is Role.LEADER and not (self.writes_first and batch.must_sync)
            if sends_first:
                for message in batch.messages:
                    self.send(host, message, now)
            if not batch.must_sync:
                self._written(host, batch, sends_first, now)
                continue
            host.writing = True
            self.agenda.add(now + self.world.fsync(host.name), self._completion(host, batch, sends_first))

    def _completion(self, host: Host, batch: Ready, sent: bool) -> Callable[[float], None]:
        incarnation = host.life

        def complete(now: float) -> None:
            if host.life != incarnation:
                return
            if host.frozen:
                host.backlog.append(complete)
                return
            host.writing = False
            self.count(host, now)
            self._written(host, batch, sent, now)
            self.work(host, now)

        return complete

    def _written(self, host: Host, batch: Ready, sent: bool, now: float) -> None:
        before = self.story.seen(host)
        host.store(batch.hard, batch.snapshot, batch.entries)
        changed = host.apply(batch.committed)
        if not sent:
            for message in batch.messages:
                self.send(host, message, now)
        host.node.advance()
        self._note(host, before, now)
        if host.member.role is not Role.LEADER:
            if host.calm is None and not host.asleep:
                self.arm(host, now)
        elif changed or before[0] is not Role.LEADER or batch.committed:
            self._enrol(host, now)
