"""Message-level simulation of hashicorp/raft elections, as used by Vault and OpenBao.

The rules follow raft.go in hashicorp/raft 1.7. They differ from etcd's, and failover is slower than the
timeouts suggest. With heartbeat timeout H:

- A follower's timer repeatedly runs for a uniform time between H and 2H, and is *not* reset by leader contact. On
  expiry, the follower checks whether the last contact is older than H. Detecting a lost leader thus takes H plus the
  rest of a running timer.
- A voter that still knows a leader rejects all votes and pre-votes. Of two survivors, the first to detect the loss
  cannot win until the second does too, so the second usually wins.
- A leader steps down after its lease (2.5 s) passes without contact with a quorum.
- A starting member triples its timeouts until it first follows or leads. Its initial timer (15-30 s) keeps running,
  which delays detection if the leader is lost soon after a restart.

The logs of three OpenBao 2.x processes confirm this. After the active one was killed, the first candidate was
rejected ("we have a leader"), and it then voted for the second.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal, NamedTuple

from meshlab.simulate.raft.timed.environment import ActionQueue, ElectionEvent, Leadership, RaftEnvironment

if TYPE_CHECKING:
    import numpy as np

    from meshlab.base.distribution import Distribution

HashicorpRole = Literal["follower", "candidate", "leader"]
Action = Callable[[float], None]
AckCallback = Callable[[str, float], None]


class _Tenure(NamedTuple):
    """A leadership that has not ended. `serving_at` is the time of its first commit, and infinite until then."""

    term: int
    elected_at: float
    serving_at: float = math.inf


@dataclass
class HashicorpMember:
    """One member's state.

    `log` is (term, time of the last entry), which orders logs by recency. `campaign_suspended` means that its
    campaigns are not simulated, because it cannot win. `timer_generation` and `round` are counters that
    invalidate pending events.
    """

    name: str
    role: HashicorpRole = "follower"
    term: int = 1
    vote: str = ""
    lead: str = ""
    """The name of the leader that it knows, or empty."""
    last_contact: float = 0.0
    log: tuple[int, float] = (1, 0.0)
    in_contact: bool = False
    """Whether that leader's heartbeats currently arrive. They are not simulated individually."""
    campaign_suspended: bool = False
    alive: bool = True
    just_started: bool = False
    timer_generation: int = 0
    timer_due: float = 0.0
    round: int = 0
    granted_votes: set[str] = field(default_factory=set)
    lease_expiring: bool = False

    def leads_in(self, term: int) -> bool:
        return self.alive and self.role == "leader" and self.term == term


class HashicorpGroup:
    """One hashicorp/raft group in one replicate.

    Parameters
    ----------
    environment
        The members, their connectivity and their delays. A member is "active" while it runs and is not paused.
    heartbeat, election, lease
        The effective timeouts in seconds, after applying the performance multiplier.
    rng
        The source of all randomness.
    leader
        The leader at time 0. If empty, a random electable member.
    startup
        The timeout multiplier for a member that has just started.
    reconnect
        The leader's backoff in seconds before it retries a lost follower.
    commit_interval
        Seconds between the leader's appends. It sets the age of a follower's last contact when the leader is lost.
    """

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
        self.environment = environment
        self.heartbeat = heartbeat
        self.election = election
        self.lease = lease
        self.rng = rng
        self.prevote = prevote
        self.startup = startup
        self.reconnect = reconnect
        self.commit_interval = commit_interval
        self.queue = ActionQueue()
        self.members = {name: HashicorpMember(name) for name in environment.members}
        self.leaderships: list[Leadership] = []
        self.log: list[ElectionEvent] = []
        self._current_leaders: dict[str, _Tenure] = {}
        self._start(leader)

    def run(self, horizon: float) -> tuple[list[Leadership], list[ElectionEvent]]:
        """Simulate `horizon` seconds and return the leaderships and election events."""
        self.queue.run(horizon, self._update_members)
        for member in self.members.values():
            if member.role == "leader":
                self._end_leadership(member, math.inf)
        return self.leaderships, self.log

    # --- initialisation and environment changes

    def _start(self, leader: str) -> None:
        active_voters = [
            voter for voter in self.environment.voters_at(0.0) if self.environment.is_active(voter, 0.0)
        ]
        electable_voters = [
            voter
            for voter in active_voters
            if len(self.environment.list_connected_voters(voter, 0.0)) >= self.environment.quorum_at(0.0)
        ]
        initial_leader = leader if leader in electable_voters else ""
        if electable_voters and not initial_leader:
            initial_leader = electable_voters[int(self.rng.integers(len(electable_voters)))]
        for member in self.members.values():
            member.alive = self.environment.running[member.name].at(0.0)
            if initial_leader and member.alive:
                knows_leader = self.environment.can_reach(initial_leader, member.name, 0.0)
                member.lead = initial_leader if knows_leader else ""
                member.in_contact = member.name != initial_leader and bool(member.lead)
            if member.alive and not member.in_contact and member.name != initial_leader:
                self._set_timer(member, 0.0)
        if initial_leader:
            self.members[initial_leader].role = "leader"
            self._current_leaders[initial_leader] = _Tenure(term=1, elected_at=0.0, serving_at=0.0)
        for time in self.environment.list_change_times():
            self.queue.add(time, self._apply_environment)

    def _apply_environment(self, now: float) -> None:
        for member in self.members.values():
            running = self.environment.running[member.name].at(now)
            if member.alive and not running:
                self._stop(member, now)
            elif running and not member.alive:
                member.alive = True
                member.just_started = True
                member.lead = ""
                member.last_contact = -math.inf
                self._set_timer(member, now)
        for leader in self.members.values():
            if leader.role == "leader" and leader.alive:
                self._reconnect_followers(leader, now)

    def _stop(self, member: HashicorpMember, now: float) -> None:
        member.alive = False
        member.timer_generation += 1
        member.round += 1
        if member.role == "leader":
            self._end_leadership(member, now)
            member.log = (member.term, now)
            if now in self.environment.leaving.get(member.name, ()):
                self._transfer_leadership(member, now)
        member.role = "follower"
        member.lead = ""
        member.in_contact = False
        member.campaign_suspended = False

    def _transfer_leadership(self, member: HashicorpMember, now: float) -> None:
        """Transfer leadership, as an active node does when it releases its lock on a graceful shutdown."""
        successors = [m for m in self.members.values() if m.in_contact and m.lead == member.name and m.alive]
        successors = [m for m in successors if self.environment.voting[m.name].at(now)]
        if successors:
            successor = successors[0]
            term = member.term
            self._record(now, member, "transfer", f"{member.name} transfers leadership to {successor.name}")

            def campaign(time: float) -> None:
                if (
                    successor.alive
                    and successor.term == term
                    and self.environment.is_active(successor.name, time)
                ):
                    successor.role = "candidate"
                    successor.lead = ""
                    successor.in_contact = False
                    self._start_election(successor, time, force=True)

            self.queue.add(now + self.environment.delay(member.name, successor.name, now), campaign)

    def _update_members(self, now: float) -> None:
        for member in self.members.values():
            if member.alive and member.in_contact:
                lead = self.members[member.lead]
                if not self._receives_heartbeats(member, lead, now):
                    member.in_contact = False
                    member.log = (member.term, now)
                    # The last append arrived at a random point of the commit interval.
                    phase = float(self.rng.random())
                    interval_s = float(self.commit_interval.sample(self.rng)) if self.commit_interval else 0.0
                    member.last_contact = now - phase * interval_s
                    self._set_timer(member, now, running=True)
        for member in self.members.values():
            if member.role == "leader" and member.alive:
                self._watch_lease(member, now)
            elif member.campaign_suspended and member.alive and self._is_worth_campaigning(member, now):
                member.campaign_suspended = False
                wait = self._scale_timeout(member, self.election) * float(self.rng.random())
                self.queue.add(now + wait, self._make_round_action(member))

    def _is_worth_campaigning(self, member: HashicorpMember, now: float) -> bool:
        """Return whether a quorum is reachable and, with pre-vote, knows no leader."""
        if not self.prevote:
            return self.environment.has_quorum(now)
        connected = self.environment.list_connected_voters(member.name, now)
        supporters = [voter for voter in connected if voter == member.name or not self.members[voter].lead]
        return len(supporters) >= self.environment.quorum_at(now)

    def _receives_heartbeats(self, member: HashicorpMember, lead: HashicorpMember, now: float) -> bool:
        return (
            lead.leads_in(member.term)
            and self.environment.is_active(lead.name, now)
            and self.environment.is_active(member.name, now)
            and self.environment.can_reach(lead.name, member.name, now)
        )

    def _reconnect_followers(self, leader: HashicorpMember, now: float) -> None:
        """Schedule an append, after the backoff, to each follower that has become reachable."""
        for member in self.members.values():
            if member is leader or not member.alive or (member.in_contact and member.lead == leader.name):
                continue
            if self.environment.are_connected(leader.name, member.name, now):
                wait = float(self.reconnect.sample(self.rng)) if self.reconnect else 0.0
                self.queue.add(now + wait, self._make_append_action(leader, member, leader.term))

    # --- timers

    def _scale_timeout(self, member: HashicorpMember, timeout: float) -> float:
        return timeout * (self.startup if member.just_started else 1.0)

    def _set_timer(self, member: HashicorpMember, now: float, *, running: bool = False) -> None:
        """Start a follower's timer or, if `running`, draw the remainder of a timer that is already running."""
        member.timer_generation += 1
        timer = member.timer_generation
        base_timeout = self._scale_timeout(member, self.heartbeat)
        if running and member.timer_due > now:  # the long startup timer is still running
            due = member.timer_due
        elif running:
            # A random instant falls into a period of T to 2T with a probability proportional to its length.
            period = base_timeout * math.sqrt(1 + 3 * float(self.rng.random()))
            due = now + period * float(self.rng.random())
        else:
            due = now + base_timeout * (1 + float(self.rng.random()))
        member.timer_due = due

        def fire(time: float) -> None:
            if (
                member.timer_generation != timer
                or not member.alive
                or member.in_contact
                or member.role != "follower"
            ):
                return
            if not self.environment.is_active(member.name, time):
                resumed_at = self.environment.frozen[member.name].next_at(time, False)
                if resumed_at < math.inf:
                    self._set_timer(member, resumed_at)
                return
            if time - member.last_contact < self._scale_timeout(member, self.heartbeat):
                self._set_timer(member, time)
                return
            member.lead = ""
            if self.environment.voting[member.name].at(time):
                self._record(
                    time, member, "heartbeat-timeout", f"{member.name} noticed that it has no leader"
                )
                self._make_round_action(member)(time)

        self.queue.add(due, fire)

    # --- votes

    def _make_round_action(self, member: HashicorpMember) -> Action:
        return lambda now: self._start_round(member, now)

    def _start_round(self, member: HashicorpMember, now: float) -> None:
        if not member.alive or member.in_contact or member.role == "leader":
            return
        if not self.environment.is_active(member.name, now):
            return
        member.role = "candidate"
        member.lead = ""
        member.round += 1
        if not self._is_worth_campaigning(member, now):
            member.campaign_suspended = True
            return
        self._schedule_next_round(member, now)
        if not self.prevote:
            self._start_election(member, now)
            return
        member.granted_votes = {member.name}
        self._record(
            now, member, "pre-candidate", f"{member.name} starts a pre-vote for term {member.term + 1}"
        )
        if self._has_won(member, now):
            self._start_election(member, now)
            return
        for voter in self.environment.voters_at(now):
            if voter != member.name:
                self._request_vote(member, self.members[voter], now, is_prevote=True)

    def _schedule_next_round(self, member: HashicorpMember, now: float) -> None:
        round_ = member.round
        wait = self._scale_timeout(member, self.election) * (1 + float(self.rng.random()))

        def retry(time: float) -> None:
            if member.round == round_ and member.role == "candidate":
                self._start_round(member, time)

        self.queue.add(now + wait, retry)

    def _start_election(self, member: HashicorpMember, now: float, *, force: bool = False) -> None:
        """Request votes for a new term. With `force`, as in a transfer, voters do not refuse for having a leader."""
        member.round += 1
        member.term += 1
        member.vote = member.name
        member.granted_votes = {member.name}
        self._record(now, member, "candidate", f"{member.name} is a candidate in term {member.term}")
        self._schedule_next_round(member, now)
        persisted_at = now + self.environment.fsync(member.name)
        if self._has_won(member, now):
            term = member.term
            self.queue.add(persisted_at, lambda time: self._lead_if_still_candidate(member, term, time))
            return
        for voter in self.environment.voters_at(now):
            if voter != member.name:
                self._request_vote(member, self.members[voter], persisted_at, is_prevote=False, force=force)

    def _lead_if_still_candidate(self, member: HashicorpMember, term: int, now: float) -> None:
        if member.alive and member.role == "candidate" and member.term == term:
            self._become_leader(member, now)

    def _request_vote(
        self,
        candidate: HashicorpMember,
        voter: HashicorpMember,
        sent_at: float,
        *,
        is_prevote: bool,
        force: bool = False,
    ) -> None:
        if not self.environment.can_reach(candidate.name, voter.name, sent_at):
            return
        term = candidate.term + (1 if is_prevote else 0)
        log = candidate.log
        round_ = candidate.round

        def receive(now: float) -> None:
            if not voter.alive or not self.environment.is_active(voter.name, now):
                return
            granted, replied_at = self._handle_vote_request(
                candidate, voter, term, log, now, is_prevote=is_prevote, force=force
            )
            if self.environment.can_reach(voter.name, candidate.name, replied_at):
                arrival = replied_at + self.environment.delay(voter.name, candidate.name, replied_at)
                self.queue.add(
                    arrival,
                    lambda time: self._handle_vote_response(
                        candidate, voter.name, voter.term, granted, round_, is_prevote, time
                    ),
                )

        self.queue.add(sent_at + self.environment.delay(candidate.name, voter.name, sent_at), receive)

    def _handle_vote_request(
        self,
        candidate: HashicorpMember,
        voter: HashicorpMember,
        term: int,
        log: tuple[int, float],
        now: float,
        is_prevote: bool,
        force: bool,
    ) -> tuple[bool, float]:
        """Return whether the vote is granted, and when the response is sent."""
        if term < voter.term or (not force and voter.lead and voter.lead != candidate.name):
            return False, now
        # A follower that still receives appends has the newest log of its term.
        voter_log = (voter.term, math.inf) if voter.in_contact else voter.log
        if log < voter_log:
            if not is_prevote and term > voter.term:
                self._become_follower(voter, term, now)
            return False, now
        if is_prevote:
            return True, now
        if term > voter.term:
            self._become_follower(voter, term, now)
        if voter.vote not in ("", candidate.name):
            return False, now
        voter.vote = candidate.name
        voter.last_contact = now
        return True, now + self.environment.fsync(voter.name)

    def _handle_vote_response(
        self,
        candidate: HashicorpMember,
        voter: str,
        term: int,
        granted: bool,
        round_: int,
        is_prevote: bool,
        now: float,
    ) -> None:
        if (
            not candidate.alive
            or not self.environment.is_active(candidate.name, now)
            or candidate.role != "candidate"
        ):
            return
        if not granted and term > candidate.term:
            self._become_follower(candidate, term, now)
            return
        if candidate.round != round_ or not granted:
            return
        candidate.granted_votes.add(voter)
        if self._has_won(candidate, now):
            if is_prevote:
                self._start_election(candidate, now)
            else:
                self._become_leader(candidate, now)

    def _has_won(self, member: HashicorpMember, now: float) -> bool:
        vote_count = sum(voter in member.granted_votes for voter in self.environment.voters_at(now))
        return vote_count >= self.environment.quorum_at(now)

    def _become_follower(self, member: HashicorpMember, term: int, now: float, lead: str = "") -> None:
        if member.role == "leader":
            self._end_leadership(member, now)
            member.log = (member.term, now)
        if term > member.term:
            member.vote = ""
        role_changed = member.role != "follower" or not member.alive
        member.term = term
        member.role = "follower"
        member.lead = lead
        member.campaign_suspended = False
        member.round += 1
        if lead:
            member.in_contact = True
            member.just_started = False
            member.timer_generation += 1
        elif role_changed or member.in_contact:
            member.in_contact = False
            self._set_timer(member, now)

    # --- leading

    def _become_leader(self, member: HashicorpMember, now: float) -> None:
        member.role = "leader"
        member.lead = member.name
        member.in_contact = False
        member.just_started = False
        member.lease_expiring = False
        member.timer_generation += 1
        member.round += 1
        self._current_leaders[member.name] = _Tenure(member.term, elected_at=now)
        self._record(now, member, "leader", f"{member.name} won the election of term {member.term}")
        acks: set[str] = set()
        term = member.term

        def on_ack(voter: str, time: float) -> None:
            if member.leads_in(term):
                acks.add(voter)
                ack_count = sum(name in acks for name in self.environment.voters_at(time))
                if ack_count >= self.environment.quorum_at(time):
                    self._record_first_commit(member, time)

        self.queue.add(now + self.environment.fsync(member.name), lambda time: on_ack(member.name, time))
        for other in self.members.values():
            if other is not member:
                self._make_append_action(member, other, term, on_ack)(now)

    def _record_first_commit(self, member: HashicorpMember, now: float) -> None:
        term, elected_at, serving_at = self._current_leaders[member.name]
        if math.isinf(serving_at):
            self._current_leaders[member.name] = _Tenure(term, elected_at, serving_at=now)
            self._record(now, member, "commit", f"{member.name} committed its first entry of term {term}")

    def _make_append_action(
        self, leader: HashicorpMember, member: HashicorpMember, term: int, on_ack: AckCallback | None = None
    ) -> Action:
        def send(now: float) -> None:
            if (
                leader.leads_in(term)
                and self.environment.is_active(leader.name, now)
                and self.environment.can_reach(leader.name, member.name, now)
            ):
                self.queue.add(now + self.environment.delay(leader.name, member.name, now), receive)

        def receive(now: float) -> None:
            if not member.alive or not self.environment.is_active(member.name, now):
                return
            if term < member.term:
                if self.environment.can_reach(member.name, leader.name, now):
                    self.queue.add(now + self.environment.delay(member.name, leader.name, now), on_rejection)
                return
            if member.role == "leader" and term == member.term:
                return
            self._become_follower(member, term, now, lead=leader.name)
            member.last_contact = now
            if on_ack is not None and self.environment.can_reach(member.name, leader.name, now):
                persisted_at = now + self.environment.fsync(member.name)
                arrival = persisted_at + self.environment.delay(member.name, leader.name, persisted_at)
                self.queue.add(arrival, lambda time: on_ack(member.name, time))

        def on_rejection(now: float) -> None:
            if leader.alive and leader.role == "leader" and member.term > leader.term:
                self._record(now, leader, "step-down", f"{leader.name} stepped down for term {member.term}")
                self._become_follower(leader, member.term, now)

        return send

    def _watch_lease(self, leader: HashicorpMember, now: float) -> None:
        """Schedule a step-down at lease expiry if the leader has lost contact with its quorum."""
        connected_voters = self.environment.list_connected_voters(leader.name, now)
        lacks_quorum = len(connected_voters) < self.environment.quorum_at(now)
        if not lacks_quorum:
            leader.lease_expiring = False
        elif not leader.lease_expiring and self.environment.is_active(leader.name, now):
            leader.lease_expiring = True
            term = leader.term

            def on_expiry(time: float) -> None:
                if leader.lease_expiring and leader.leads_in(term):
                    leader.lease_expiring = False
                    self._record(
                        time, leader, "step-down", f"{leader.name} stepped down: leader lease expired"
                    )
                    self._become_follower(leader, term, time)

            self.queue.add(now + self.lease, on_expiry)

    def _end_leadership(self, member: HashicorpMember, now: float) -> None:
        if member.name in self._current_leaders:
            term, elected_at, serving_at = self._current_leaders.pop(member.name)
            self.leaderships.append(Leadership(member.name, term, elected_at, min(serving_at, now), now))

    def _record(self, now: float, member: HashicorpMember, kind: str, text: str) -> None:
        self.log.append(ElectionEvent(now, member.name, member.term, kind, text))
