"""An independent model of hashicorp/raft, used to cross-check `HashicorpGroup`.

It drives the trace-tested `RaftMember` with timers and a leader lease instead of ticks, following raft.go in
hashicorp/raft 1.7. `meshlab.simulate.raft_groups.hashicorp` documents the rules and the evidence for them. In
addition, a leader here persists its entries before sending them.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from meshlab.simulate.raft.messages import NOBODY, Kind, Message
from meshlab.simulate.raft.settings import Settings
from meshlab.simulate.raft.state import Role
from meshlab.simulate.raft.timed import quiet
from meshlab.simulate.raft.timed.environment import World
from meshlab.simulate.raft.timed.host import Host
from meshlab.simulate.raft.timed.timed import TimedGroup

if TYPE_CHECKING:
    import numpy as np

    from meshlab.model.distribution import Distribution

_NEVER = 10**9
_NO_TICK = 3600.0


class TimerGroup(TimedGroup):
    """One hashicorp/raft group in one replicate.

    Parameters
    ----------
    heartbeat, election, lease
        The effective timeouts in seconds, after applying the performance multiplier.
    startup
        The timeout multiplier for a member that has just started.
    reconnect
        The leader's backoff in seconds before it retries a lost follower.
    commit_interval
        The seconds between a leader's messages to a follower.
    """

    writes_first = True
    timer_runs_on = True

    def __init__(
        self,
        world: World,
        *,
        heartbeat: float,
        election: float,
        lease: float,
        rng: np.random.Generator,
        leader: str = "",
        prevote: bool = True,
        startup: float = 3.0,
        reconnect: Distribution | None = None,
        commit_interval: Distribution | None = None,
    ) -> None:
        self.heartbeat = heartbeat
        self.election = election
        self.lease = lease
        self.startup = startup
        self.reconnect = reconnect
        self.commit_interval = commit_interval
        settings = Settings(
            prevote=prevote, answers_stale=True, refuses_while_led=True, step_down_on_removal=True
        )
        super().__init__(
            world, settings, _NO_TICK, rng, leader=leader, phases=dict.fromkeys(world.members, 0.0)
        )
        self.story.alone = "its lease ran out"

    # --- timers

    def _draw(self) -> int:
        return _NEVER

    def count(self, host: Host, now: float) -> None:
        """Do nothing, because this model has no ticks."""

    def _scaled(self, host: Host, timeout: float) -> float:
        return timeout * (self.startup if host.fresh else 1.0)

    def _restart(self, host: Host, now: float) -> None:
        host.fresh, host.contact = True, -math.inf
        host.seeking.clear()
        super()._restart(host, now)

    def found(self, host: Host) -> None:
        host.fresh = False

    def arm(self, host: Host, now: float) -> None:
        """Start the follower or candidate timer, unless it is already running."""
        role = host.member.role
        if host.calm is not None or not host.acts or role is Role.LEADER:
            self.disarm(host)
        elif host.due < 0:
            factor = 1 + float(self.rng.random())
            if role is Role.FOLLOWER:
                self._follow_until(host, now + self._scaled(host, self.heartbeat) * factor)
            else:
                self._ring(host, now + self._scaled(host, self.election) * factor, self._round)

    def _follow_until(self, host: Host, due: float) -> None:
        host.timer_end = due
        self._ring(host, due, self._look)

    def _ring(self, host: Host, due: float, action: Callable[[Host, float], None]) -> None:
        host.alarm += 1
        host.due = 0
        serial = host.alarm

        def fire(now: float) -> None:
            if host.alarm == serial:
                host.due = -1
                if host.acts:
                    action(host, now)

        self.agenda.add(due, fire)

    def lost(self, host: Host, now: float) -> None:
        """Draw the remainder of the timer that was already running when the leader was lost."""
        leader, host.calm = host.calm, None
        member = host.member
        if leader is None or not host.up or member.role is not Role.FOLLOWER or member.lead != leader.ident:
            self.arm(host, now)
            return
        gap = float(self.commit_interval.sample(self.rng)) if self.commit_interval else 0.0
        host.contact = now - float(self.rng.random()) * gap
        due = host.timer_end
        if due <= now:  # residual life of a stationary U(T, 2T) renewal process
            period = self._scaled(host, self.heartbeat) * math.sqrt(1 + 3 * float(self.rng.random()))
            due = now + period * float(self.rng.random())
        self._follow_until(host, due)

    def _look(self, host: Host, now: float) -> None:
        """On timer expiry, campaign if the last leader contact is older than the heartbeat timeout."""
        if now - host.contact < self._scaled(host, self.heartbeat):
            self.arm(host, now)
            return
        if host.member.promotable:
            self.story.say(now, host, "heartbeat-timeout", f"{host.name} noticed that it has no leader")
            self._round(host, now)
        else:
            self.step(host, Message(Kind.FORGET_LEADER, sender=host.ident), now)

    def _round(self, host: Host, now: float) -> None:
        """Start a pre-vote or election. The next round follows after an election timeout."""
        member = host.member
        if not member.promotable:
            return
        if not self.has_a_chance(host):
            member.become_pre_candidate()
            host.node.resume()
            host.asleep = self.stirred = True
            return
        before = self.story.seen(host)
        if before[0] is Role.CANDIDATE:
            self.story.no_majority(host, now)
        member.step(Message(Kind.HUP, sender=host.ident))
        if before[0] is member.role is Role.PRE_CANDIDATE:
            self.story.asks(host, now)
        self._after(host, before, now)

    def may_grant(self, host: Host) -> bool:
        return host.member.lead == NOBODY

    def _wake(self, host: Host, now: float) -> None:
        host.asleep = False
        wait = self._scaled(host, self.election) * float(self.rng.random())
        self._ring(host, now + wait, self._round)

    # --- leading

    def watch(self, leader: Host, now: float) -> None:
        """Retry the reachable followers that are behind, and start the lease countdown if quorum is lost."""
        lacked_quorum = leader.missing
        quiet.note_answers(self, leader, now)
        if leader.missing and not lacked_quorum:
            self._let_lease_run(leader, now)
        for host in self.hosts.values():
            if host is leader or host.ident in leader.seeking or quiet.settled(leader, host):
                continue
            if leader.acts and host.acts and self.reaches(leader, host) and self.reaches(host, leader):
                leader.seeking.add(host.ident)
                wait = float(self.reconnect.sample(self.rng)) if self.reconnect else self.heartbeat / 10
                self.agenda.add(now + wait, self._attempt(leader, host))

    def _attempt(self, leader: Host, host: Host) -> Callable[[float], None]:
        incarnation = leader.life

        def attempt(now: float) -> None:
            if leader.life != incarnation:
                return
            leader.seeking.discard(host.ident)
            if leader.leads and leader.acts and not quiet.settled(leader, host):
                self.send(leader, quiet.heartbeat(leader, host), now)

        return attempt

    def _let_lease_run(self, leader: Host, now: float) -> None:
        leader.lease += 1
        lease_id = leader.lease
        incarnation = leader.life
        term = leader.term

        def on_expiry(time: float) -> None:
            valid = leader.life == incarnation and leader.lease == lease_id and leader.missing
            if not valid or not leader.leads or leader.term != term:
                return
            if leader.frozen:
                leader.backlog.append(on_expiry)
                return
            before = self.story.seen(leader)
            leader.member.become_follower(term, NOBODY)
            self._after(leader, before, time)

        self.agenda.add(now + self.lease, on_expiry)
