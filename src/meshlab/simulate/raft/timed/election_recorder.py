"""Record a simulated Raft group's election events and leaderships (each leader's time in office)."""

import math
from collections.abc import Iterable

from meshlab.base.units import humanize_duration
from meshlab.simulate.raft.messages import NOBODY
from meshlab.simulate.raft.state import RaftRole
from meshlab.simulate.raft.timed.environment import ElectionEvent, Leadership
from meshlab.simulate.raft.timed.host import RaftHost

RoleSnapshot = tuple[RaftRole, int, int]
"""A member's (role, term, leader) before an event."""


class ElectionRecorder:
    """Derives election events by comparing a member's state before and after each step.

    `step_down_reason` is reported when a leader steps down without seeing a higher term.
    """

    def __init__(self) -> None:
        self.step_down_reason = "no response from a quorum"
        self.leaderships: list[Leadership] = []
        self.log: list[ElectionEvent] = []
        self.leader_lost_at = 0.0
        self._current_leaders: dict[int, tuple[int, float, float]] = {}
        """(term, election time, first commit time) by member id. The last is infinite until that commit."""

    def record_initial_leader(self, leader: RaftHost) -> None:
        self._current_leaders[leader.member_id] = (leader.term, 0.0, 0.0)

    def capture(self, host: RaftHost) -> RoleSnapshot:
        member = host.member
        return member.role, member.term, member.lead

    def record(self, now: float, host: RaftHost, kind: str, text: str) -> None:
        self.log.append(ElectionEvent(now, host.name, host.term, kind, text))

    def record_changes(self, host: RaftHost, before: RoleSnapshot, now: float) -> None:
        """Record the member's transitions since `before`."""
        role, term, _ = before
        member = host.member
        if member.role is role and member.term == term:
            if role is RaftRole.LEADER:
                self._record_first_commit(host, now)
            return
        if role is RaftRole.LEADER:
            self._record_step_down(host, term, now)
        elif (
            role is RaftRole.CANDIDATE
            and member.role is RaftRole.FOLLOWER
            and member.lead == NOBODY
            and member.term == term
        ):
            self.record(now, host, "split-vote", f"{host.name} lost the election of term {term}")
        if member.role is RaftRole.PRE_CANDIDATE:
            self.record_pre_vote(host, now)
        elif member.role is RaftRole.CANDIDATE:
            self.record(now, host, "candidate", f"{host.name} is a candidate in term {member.term}")
        elif member.role is RaftRole.LEADER:
            self._record_win(host, now)

    def record_pre_vote(self, host: RaftHost, now: float) -> None:
        text = f"{host.name} starts a pre-vote for term {host.term + 1}"
        self.record(now, host, "pre-candidate", text)

    def record_split_vote(self, host: RaftHost, now: float) -> None:
        text = f"no majority for {host.name} in term {host.term}"
        self.record(now, host, "split-vote", text)

    def list_leaderships(self, hosts: Iterable[RaftHost]) -> list[Leadership]:
        """Return the leaderships so far. Those that continue have an infinite end."""
        current = [
            Leadership(host.name, *self._current_leaders[host.member_id], math.inf)
            for host in hosts
            if host.member_id in self._current_leaders
        ]
        return [*self.leaderships, *current]

    def end_leadership(self, host: RaftHost, now: float) -> None:
        """Close the member's leadership, if it has one."""
        tenure = self._current_leaders.pop(host.member_id, None)
        if tenure is not None:
            term, elected_at, serving_at = tenure
            self.leaderships.append(Leadership(host.name, term, elected_at, min(serving_at, now), now))
            # A leader without a quorum already counts as lost.
            if not host.lacks_quorum:
                self.leader_lost_at = now
            host.lacks_quorum = False

    def _record_step_down(self, host: RaftHost, term: int, now: float) -> None:
        self.end_leadership(host, now)
        suffix = f" for term {host.term}" if host.term > term else f": {self.step_down_reason}"
        self.record(now, host, "step-down", f"{host.name} stepped down{suffix}")

    def _record_win(self, host: RaftHost, now: float) -> None:
        self._current_leaders[host.member_id] = (host.term, now, math.inf)
        host.lacks_quorum = False
        text = f"{host.name} won the election of term {host.term}"
        if self.leader_lost_at < now:
            text += f" {humanize_duration(now - self.leader_lost_at)} after the last leader was lost"
        self.record(now, host, "leader", text)
        self._record_first_commit(host, now)

    def _record_first_commit(self, host: RaftHost, now: float) -> None:
        """A leader serves from its first commit in its term."""
        term, elected_at, serving_at = self._current_leaders[host.member_id]
        log = host.member.log
        if math.isinf(serving_at) and log.term_or_zero(log.committed) == term:
            self._current_leaders[host.member_id] = (term, elected_at, now)
            self.record(now, host, "commit", f"{host.name} committed its first entry of term {term}")
