"""An independent model of hashicorp/raft, used to cross-check `HashicorpGroup`.

It drives the trace-tested `RaftMember` with timers and a leader lease instead of ticks, following raft.go in
hashicorp/raft 1.7. `meshlab.simulate.raft_groups.hashicorp` documents the rules and the evidence for them. In
addition, a leader here persists its entries before sending them.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.simulate.raft.messages import NOBODY, MessageType, RaftMessage
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.state import RaftRole
from meshlab.simulate.raft.timed import quiescence
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.host import RaftHost
from meshlab.simulate.raft.timed.timed_group import TimedGroup

if TYPE_CHECKING:
    import numpy as np

    from meshlab.base.distribution import Distribution

_NEVER = 10**9
_NO_TICK = 3600.0


@dataclass
class _Timers:
    """`in_startup` is true until a leader is found, and `lease_generation` invalidates earlier lease countdowns."""

    in_startup: bool = False
    timer_end: float = 0.0
    reconnecting_followers: set[int] = field(default_factory=set)
    lease_generation: int = 0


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
    timer_survives_term = True

    def __init__(
        self,
        environment: RaftEnvironment,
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
        settings = RaftSettings(
            prevote=prevote, answers_stale=True, refuses_while_led=True, step_down_on_removal=True
        )
        self._timers: dict[RaftHost, _Timers] = defaultdict(_Timers)
        super().__init__(
            environment,
            settings,
            _NO_TICK,
            rng,
            leader=leader,
            phases=dict.fromkeys(environment.members, 0.0),
        )
        self.recorder.step_down_reason = "its lease ran out"

    # --- timers

    def _draw_timeout(self) -> int:
        return _NEVER

    def advance_clock(self, host: RaftHost, now: float) -> None:
        """Do nothing, because this model has no ticks."""

    def _scale_timeout(self, host: RaftHost, timeout: float) -> float:
        return timeout * (self.startup if self._timers[host].in_startup else 1.0)

    def _restart(self, host: RaftHost, now: float) -> None:
        self._timers[host].in_startup, host.last_contact = True, -math.inf
        self._timers[host].reconnecting_followers.clear()
        super()._restart(host, now)

    def on_leader_found(self, host: RaftHost) -> None:
        self._timers[host].in_startup = False

    def arm(self, host: RaftHost, now: float) -> None:
        """Start the follower or candidate timer, unless it is already running."""
        role = host.member.role
        if host.steady_leader is not None or not host.is_active or role is RaftRole.LEADER:
            self.cancel_alarm(host)
        elif host.due_tick < 0:
            factor = 1 + float(self.rng.random())
            if role is RaftRole.FOLLOWER:
                self._set_follower_timer(host, now + self._scale_timeout(host, self.heartbeat) * factor)
            else:
                self._set_timer(
                    host, now + self._scale_timeout(host, self.election) * factor, self._start_round
                )

    def _set_follower_timer(self, host: RaftHost, due: float) -> None:
        self._timers[host].timer_end = due
        self._set_timer(host, due, self._check_contact)

    def _set_timer(self, host: RaftHost, due: float, action: Callable[[RaftHost, float], None]) -> None:
        host.alarm_generation += 1
        host.due_tick = 0
        serial = host.alarm_generation

        def fire(now: float) -> None:
            if host.alarm_generation == serial:
                host.due_tick = -1
                if host.is_active:
                    action(host, now)

        self.queue.add(due, fire)

    def on_leader_lost(self, host: RaftHost, now: float) -> None:
        """Draw the remainder of the timer that was already running when the leader was lost."""
        leader, host.steady_leader = host.steady_leader, None
        member = host.member
        if (
            leader is None
            or not host.up
            or member.role is not RaftRole.FOLLOWER
            or member.lead != leader.member_id
        ):
            self.arm(host, now)
            return
        gap = float(self.commit_interval.sample(self.rng)) if self.commit_interval else 0.0
        host.last_contact = now - float(self.rng.random()) * gap
        due = self._timers[host].timer_end
        if due <= now:  # residual life of a stationary U(T, 2T) renewal process
            period = self._scale_timeout(host, self.heartbeat) * math.sqrt(1 + 3 * float(self.rng.random()))
            due = now + period * float(self.rng.random())
        self._set_follower_timer(host, due)

    def _check_contact(self, host: RaftHost, now: float) -> None:
        """On timer expiry, campaign if the last leader contact is older than the heartbeat timeout."""
        if now - host.last_contact < self._scale_timeout(host, self.heartbeat):
            self.arm(host, now)
            return
        if host.member.promotable:
            self.recorder.record(now, host, "heartbeat-timeout", f"{host.name} noticed that it has no leader")
            self._start_round(host, now)
        else:
            self.step(host, RaftMessage(MessageType.FORGET_LEADER, sender=host.member_id), now)

    def _start_round(self, host: RaftHost, now: float) -> None:
        """Start a pre-vote or election. The next round follows after an election timeout."""
        member = host.member
        if not member.promotable:
            return
        if not self.is_worth_campaigning(host):
            member.become_pre_candidate()
            host.node.sync_state()
            host.campaign_suspended = self.dirty = True
            return
        before = self.recorder.capture(host)
        if before[0] is RaftRole.CANDIDATE:
            self.recorder.record_split_vote(host, now)
        member.step(RaftMessage(MessageType.HUP, sender=host.member_id))
        if before[0] is member.role is RaftRole.PRE_CANDIDATE:
            self.recorder.record_pre_vote(host, now)
        self._finish_step(host, before, now)

    def may_grant(self, host: RaftHost) -> bool:
        return host.member.lead == NOBODY

    def _resume_campaigning(self, host: RaftHost, now: float) -> None:
        host.campaign_suspended = False
        wait = self._scale_timeout(host, self.election) * float(self.rng.random())
        self._set_timer(host, now + wait, self._start_round)

    # --- leading

    def update_leader(self, leader: RaftHost, now: float) -> None:
        """Retry the reachable followers that are behind, and start the lease countdown if quorum is lost."""
        lacked_quorum = leader.lacks_quorum
        quiescence.update_responders(self, leader, now)
        if leader.lacks_quorum and not lacked_quorum:
            self._start_lease_countdown(leader, now)
        for host in self.hosts.values():
            if (
                host is leader
                or host.member_id in self._timers[leader].reconnecting_followers
                or quiescence.is_in_sync(leader, host)
            ):
                continue
            if (
                leader.is_active
                and host.is_active
                and self.links.reaches(leader, host)
                and self.links.reaches(host, leader)
            ):
                self._timers[leader].reconnecting_followers.add(host.member_id)
                wait = float(self.reconnect.sample(self.rng)) if self.reconnect else self.heartbeat / 10
                self.queue.add(now + wait, self._make_reconnect_action(leader, host))

    def _make_reconnect_action(self, leader: RaftHost, host: RaftHost) -> Callable[[float], None]:
        incarnation = leader.incarnation

        def attempt(now: float) -> None:
            if leader.incarnation != incarnation:
                return
            self._timers[leader].reconnecting_followers.discard(host.member_id)
            if leader.is_leader and leader.is_active and not quiescence.is_in_sync(leader, host):
                self.send(leader, quiescence.build_heartbeat(leader, host), now)

        return attempt

    def _start_lease_countdown(self, leader: RaftHost, now: float) -> None:
        self._timers[leader].lease_generation += 1
        lease_id = self._timers[leader].lease_generation
        incarnation = leader.incarnation
        term = leader.term

        def on_expiry(time: float) -> None:
            valid = (
                leader.incarnation == incarnation
                and self._timers[leader].lease_generation == lease_id
                and leader.lacks_quorum
            )
            if not valid or not leader.is_leader or leader.term != term:
                return
            if leader.frozen:
                leader.backlog.append(on_expiry)
                return
            before = self.recorder.capture(leader)
            leader.member.become_follower(term, NOBODY)
            self._finish_step(leader, before, time)

        self.queue.add(now + self.lease, on_expiry)
