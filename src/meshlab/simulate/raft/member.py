"""The Raft state machine: dispatch of ticks and messages.

It follows etcd-io/raft (raft.go, 2026) exactly, because tests compare its output with the published traces.
`state` holds the member's data; `leader_rules` and `follower_rules` handle the role-specific messages.
"""

from meshlab.simulate.raft import follower_rules, leader_rules
from meshlab.simulate.raft.messages import (
    MESSAGE_NAMES,
    NOBODY,
    ConfChange,
    Membership,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    count_encoded_bytes,
)
from meshlab.simulate.raft.state import (
    VOTE_RESPONSE_TYPES,
    CampaignType,
    ProposalDropped,
    RaftMemberState,
    RaftRole,
)

_LEADER_MESSAGE_TYPES = frozenset({MessageType.APP, MessageType.HEARTBEAT, MessageType.SNAP})


class RaftMember(RaftMemberState):
    """One Raft member. `step` and `tick` provide its input, and `ready.RawNode` collects its output."""

    # --- time

    def tick(self) -> None:
        """Advance the member's clock by one tick."""
        self.election_elapsed += 1
        if self.role is not RaftRole.LEADER:
            if self.promotable and self.election_elapsed >= self.timeout:
                self.election_elapsed = 0
                # HUP is etcd-io/raft's local message that starts an election.
                self.step(RaftMessage(MessageType.HUP, sender=self.id))
            return
        self.heartbeat_elapsed += 1
        if self.election_elapsed >= self.settings.election:
            self.election_elapsed = 0
            if self.settings.check_quorum:
                self.step(RaftMessage(MessageType.CHECK_QUORUM, sender=self.id))
            if self.role is RaftRole.LEADER:
                self.transferee = NOBODY  # abort a transfer after one election timeout
        if self.role is RaftRole.LEADER and self.heartbeat_elapsed >= self.settings.heartbeat:
            self.heartbeat_elapsed = 0
            self.step(RaftMessage(MessageType.BEAT, sender=self.id))

    # --- messages

    def step(self, message: RaftMessage) -> None:
        """Handle a message. Raises ProposalDropped if a proposal cannot be accepted."""
        term = message.term
        # Local messages have term 0 and skip both checks.
        if term > self.term:
            if not self._handle_higher_term(message):
                return
        elif 0 < term < self.term:
            self._handle_lower_term(message)
            return
        kind = message.kind
        if kind is MessageType.VOTE or kind is MessageType.PRE_VOTE:
            self._handle_vote_request(message)
        elif kind is MessageType.HUP:
            self.try_campaign(CampaignType.PRE_ELECTION if self.settings.prevote else CampaignType.ELECTION)
        elif kind is MessageType.STORAGE_APPEND_RESP:
            if message.index:
                self.log.unstable.stable_to(message.log_term, message.index)
            if message.snapshot is not None:
                self._mark_snapshot_applied(message.snapshot)
        elif kind is MessageType.STORAGE_APPLY_RESP:
            if message.entries:
                size = count_encoded_bytes(message.entries) if self.log.has_apply_limit else 0
                self.applied_to(message.entries[-1].index, size)
        elif self.role is RaftRole.LEADER:
            leader_rules.step(self, message)
        elif self.role is RaftRole.FOLLOWER:
            follower_rules.step(self, message)
        else:
            follower_rules.step_candidate(self, message)

    def _handle_higher_term(self, message: RaftMessage) -> bool:
        """Handle a message from a higher term and return whether to continue processing it."""
        kind = message.kind
        # The keys of this mapping are the requests. A leadership transfer is exempt from both refusals below.
        is_vote_request = kind in VOTE_RESPONSE_TYPES and not message.transfer
        if is_vote_request and self.settings.refuses_while_led and self.lead not in (NOBODY, message.sender):
            self.send(RaftMessage(VOTE_RESPONSE_TYPES[kind], to=message.sender, term=self.term, reject=True))
            return False
        if is_vote_request and self.in_lease:
            if self.logger:
                ticks_left = self.settings.election - self.election_elapsed
                self.emit(
                    f"{self._format_vote('ignored', message)}: lease is not expired (remaining ticks: {ticks_left})"
                )
            return False
        if kind is MessageType.PRE_VOTE or (kind is MessageType.PRE_VOTE_RESP and not message.reject):
            return True
        if self.logger:
            self.emit(
                f"{self.id:x} [term: {self.term}] received a {MESSAGE_NAMES[kind]} message with higher term from "
                f"{message.sender:x} [term: {message.term}]"
            )
        self.become_follower(message.term, message.sender if kind in _LEADER_MESSAGE_TYPES else NOBODY)
        return True

    def _handle_lower_term(self, message: RaftMessage) -> None:
        """Respond to a stale message if its sender would otherwise be stuck."""
        kind = message.kind
        settings = self.settings
        responds = settings.check_quorum or settings.prevote or settings.answers_stale
        if responds and kind in (MessageType.HEARTBEAT, MessageType.APP):
            self.send(RaftMessage(MessageType.APP_RESP, to=message.sender))
        elif kind is MessageType.PRE_VOTE:
            if self.logger:
                self.emit(self._format_vote("rejected", message))
            self.send(RaftMessage(MessageType.PRE_VOTE_RESP, to=message.sender, term=self.term, reject=True))
        elif kind is MessageType.STORAGE_APPEND_RESP:
            if message.index:  # the entries may have been overwritten, so do not mark them stable
                self.emit(
                    f"{self.id:x} [term: {self.term}] ignored entry appends from a {MESSAGE_NAMES[kind]} message with "
                    f"lower term [term: {message.term}]"
                )
            if message.snapshot is not None:
                self._mark_snapshot_applied(message.snapshot)
        elif self.logger:
            self.emit(
                f"{self.id:x} [term: {self.term}] ignored a {MESSAGE_NAMES[kind]} message with lower term from "
                f"{message.sender:x} [term: {message.term}]"
            )

    def _handle_vote_request(self, message: RaftMessage) -> None:
        """Grant or reject a vote or pre-vote. Learners also vote, because they may not know of their promotion."""
        kind = message.kind
        candidate = message.sender
        can_vote = (
            self.vote == candidate
            or (self.vote == NOBODY and self.lead == NOBODY)
            or (kind is MessageType.PRE_VOTE and message.term > self.term)
        )
        if can_vote and self.log.is_up_to_date(message.log_term, message.index):
            if self.logger:
                self.emit(self._format_vote("cast", message))
            self.send(RaftMessage(VOTE_RESPONSE_TYPES[kind], to=candidate, term=message.term))
            if kind is MessageType.VOTE:
                self.election_elapsed = 0
                self.vote = candidate
        else:
            if self.logger:
                self.emit(self._format_vote("rejected", message))
            self.send(RaftMessage(VOTE_RESPONSE_TYPES[kind], to=candidate, term=self.term, reject=True))

    def _format_vote(self, verb: str, message: RaftMessage) -> str:
        term, index = self.log.get_last_entry_id()
        preposition = "for" if verb == "cast" else "from"
        return (
            f"{self.id:x} [logterm: {term}, index: {index}, vote: {self.vote:x}] {verb} {MESSAGE_NAMES[message.kind]} "
            f"{preposition} {message.sender:x} [logterm: {message.log_term}, index: {message.index}] "
            f"at term {self.term}"
        )

    # --- applying

    def applied_to(self, index: int, size: int) -> None:
        """Record the applied index, and propose leaving a joint configuration that has `auto_leave` set."""
        index = max(index, self.log.applied)
        self.log.applied_to(index, size)
        if not (
            self.configuration.auto_leave and index >= self.pending_change and self.role is RaftRole.LEADER
        ):
            return
        leave = RaftMessage(MessageType.PROP, entries=(RaftEntry(0, 0, change=ConfChange()),))
        try:
            self.step(leave)
        except ProposalDropped as dropped:
            self.emit(
                "not initiating automatic transition out of joint configuration "
                f"{self.configuration}: {dropped}",
                "DEBUG",
            )
        else:
            self.emit(f"initiating automatic transition out of joint configuration {self.configuration}")

    def _mark_snapshot_applied(self, snapshot: RaftSnapshot) -> None:
        self.log.unstable.stable_snapshot_to(snapshot.index)
        self.applied_to(snapshot.index, 0)

    def apply_change(self, change: ConfChange) -> Membership:
        """Apply a committed configuration change and return the new membership."""
        membership = self.switch_configuration(*self.create_changer().apply(change))
        if (
            self.role is RaftRole.LEADER
            and self.id in self.followers
            and not self.learner
            and membership.voters
        ):
            leader_rules.handle_reconfiguration(self)
        return membership
