"""A simulated Raft member's state, role transitions, campaigns and outgoing messages, following etcd-io/raft."""

from collections.abc import Callable
from enum import Enum

from meshlab.simulate.raft.log import RaftLog, RaftLogger
from meshlab.simulate.raft.membership import ConfigChanger, Followers, RaftConfiguration, restore
from meshlab.simulate.raft.messages import (
    MESSAGE_NAMES,
    NOBODY,
    HardState,
    Membership,
    MessageType,
    RaftEntry,
    RaftMessage,
)
from meshlab.simulate.raft.progress import FollowerProgress, Inflights
from meshlab.simulate.raft.quorum import VoteResult
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.storage import RaftStorage


class RaftRole(Enum):
    FOLLOWER = "StateFollower"
    CANDIDATE = "StateCandidate"
    LEADER = "StateLeader"
    PRE_CANDIDATE = "StatePreCandidate"


class CampaignType(Enum):
    """A pre-vote, a normal election, or an election requested by a leadership transfer."""

    PRE_ELECTION = "pre-election"
    ELECTION = "election"
    TRANSFER = "transfer"


class ProposalDropped(Exception):
    """A proposal was dropped: there is no leader, or a transfer is in progress."""

    def __str__(self) -> str:
        return "raft proposal dropped"


TimeoutSampler = Callable[[], int]
"""Returns a new random election timeout in ticks."""

_TYPES_SENT_AFTER_WRITE = frozenset({MessageType.APP_RESP, MessageType.VOTE_RESP, MessageType.PRE_VOTE_RESP})
_VOTE_TYPES = frozenset(
    {MessageType.VOTE, MessageType.VOTE_RESP, MessageType.PRE_VOTE, MessageType.PRE_VOTE_RESP}
)
VOTE_RESPONSE_TYPES = {
    MessageType.VOTE: MessageType.VOTE_RESP,
    MessageType.PRE_VOTE: MessageType.PRE_VOTE_RESP,
}


class RaftMemberState:
    """A member's state and transitions. `member.RaftMember` adds message dispatch.

    Parameters
    ----------
    storage
        Persistent state. A restart creates a new member on the same storage.
    draw_timeout
        Draws election timeouts in ticks.
    logger
        Receives log lines in etcd-io/raft's wording. None disables logging.
    applied
        The last index applied before a restart.
    """

    def __init__(
        self,
        member_id: int,
        settings: RaftSettings,
        storage: RaftStorage,
        draw_timeout: TimeoutSampler,
        logger: RaftLogger | None = None,
        applied: int = 0,
    ) -> None:
        self.id = member_id
        self.settings = settings
        self.draw_timeout = draw_timeout
        self.logger = logger
        self.log = RaftLog(storage, logger, settings.max_committed or settings.max_message)
        self.term = 0
        self.vote = NOBODY
        self.lead = NOBODY
        self.role = RaftRole.FOLLOWER
        self.timeout = 0
        """The current randomised election timeout, in ticks."""
        self.election_elapsed = 0
        self.heartbeat_elapsed = 0
        self.configuration = RaftConfiguration()
        self.followers: Followers = {}
        """The replication progress of every member, including this one."""
        self.votes: dict[int, bool] = {}
        self.learner = False
        self.transferee = NOBODY
        """The target of a leadership transfer in progress."""
        self.pending_change = 0
        """The log index that must be applied before another membership change is accepted."""
        self.outbox: list[RaftMessage] = []
        self.outbox_after_write: list[RaftMessage] = []
        self.switch_configuration(*restore(self.create_changer(), storage.snapshot().members))
        hard_state = storage.hard_state
        if hard_state != HardState():
            if not self.log.committed <= hard_state.commit <= self.log.last_index:
                raise ValueError(f"stored commit index {hard_state.commit} is not within the stored log")
            self.term = hard_state.term
            self.vote = hard_state.vote
            self.log.committed = hard_state.commit
        if applied:
            self.log.applied_to(applied, 0)
        self.become_follower(self.term, NOBODY)
        if self.logger:
            term, index = self.log.get_last_entry_id()
            peers = ",".join(f"{member:x}" for member in sorted(self.configuration.voters.ids))
            self.emit(
                f"newRaft {member_id:x} [peers: [{peers}], term: {self.term}, commit: {self.log.committed}, "
                f"applied: {self.log.applied}, lastindex: {index}, lastterm: {term}]"
            )

    # --- queries

    @property
    def hard_state(self) -> HardState:
        return HardState(self.term, self.vote, self.log.committed)

    @property
    def promotable(self) -> bool:
        """Whether the member can become leader: it is a voter and has no pending snapshot."""
        progress = self.followers.get(self.id)
        return progress is not None and not progress.learner and self.log.unstable.snapshot is None

    @property
    def peers(self) -> list[int]:
        """The sorted ids of the other members."""
        return [member for member in sorted(self.followers) if member != self.id]

    @property
    def in_lease(self) -> bool:
        """Whether the last leader contact is recent enough for vote requests to be ignored."""
        return (
            self.settings.check_quorum
            and self.lead != NOBODY
            and self.election_elapsed < self.settings.election
        )

    def emit(self, text: str, level: str = "INFO") -> None:
        """Write a line to the logger, if there is one."""
        if self.logger:
            self.logger(level, text)

    # --- sending

    def send(self, message: RaftMessage) -> None:
        """Queue a message. Append and vote responses wait until the state they promise is persisted."""
        if not message.sender:
            message.sender = self.id
        kind = message.kind
        if kind not in _VOTE_TYPES and kind is not MessageType.PROP:
            message.term = self.term
        (self.outbox_after_write if kind in _TYPES_SENT_AFTER_WRITE else self.outbox).append(message)

    # --- role transitions

    def _reset(self, term: int) -> None:
        if self.term != term:
            self.term = term
            self.vote = NOBODY
        self.lead = NOBODY
        self.election_elapsed = self.heartbeat_elapsed = 0
        self.timeout = self.draw_timeout()
        self.transferee = NOBODY
        self.votes = {}
        self.pending_change = 0

    def become_follower(self, term: int, lead: int) -> None:
        self._reset(term)
        self.lead = lead
        self.role = RaftRole.FOLLOWER
        if self.logger:
            self.emit(f"{self.id:x} became follower at term {self.term}")

    def become_candidate(self) -> None:
        self._reset(self.term + 1)
        self.vote = self.id
        self.role = RaftRole.CANDIDATE
        if self.logger:
            self.emit(f"{self.id:x} became candidate at term {self.term}")

    def become_pre_candidate(self) -> None:
        """Enter the pre-vote phase, keeping the current term and vote."""
        self.votes = {}
        self.lead = NOBODY
        self.role = RaftRole.PRE_CANDIDATE
        if self.logger:
            self.emit(f"{self.id:x} became pre-candidate at term {self.term}")

    def become_leader(self) -> None:
        """Become leader and append an empty entry for the new term."""
        self._reset(self.term)
        self.lead = self.id
        self.role = RaftRole.LEADER
        last_index = self.log.last_index
        for member, old_progress in self.followers.items():
            inflights = Inflights(self.settings.max_inflight)
            self.followers[member] = FollowerProgress(
                last_index if member == self.id else 0,
                last_index + 1,
                inflights,
                learner=old_progress.learner,
            )
        progress = self.followers[self.id]
        progress.become_replicate()
        progress.active = True
        self.pending_change = self.log.last_index  # an unapplied entry may be a conf change
        self.append((RaftEntry(0, 0),))
        if self.logger:
            self.emit(f"{self.id:x} became leader at term {self.term}")

    def append(self, entries: tuple[RaftEntry, ...]) -> None:
        """Append entries as the leader."""
        last_index = self.log.last_index
        indexed_entries = tuple(
            RaftEntry(self.term, last_index + offset, entry.data, entry.change)
            for offset, entry in enumerate(entries, 1)
        )
        self.send(RaftMessage(MessageType.APP_RESP, to=self.id, index=self.log.append(indexed_entries)))

    def try_commit(self) -> bool:
        """Commit the entries that a quorum has, and return whether the commit index advanced."""
        matches = {member: progress.match for member, progress in self.followers.items()}
        return self.log.try_commit(self.term, self.configuration.voters.find_committed_index(matches))

    # --- elections

    def try_campaign(self, campaign_type: CampaignType) -> None:
        if self.role is RaftRole.LEADER:
            self.emit(f"{self.id:x} ignoring MsgHup because already leader", "DEBUG")
        elif not self.promotable:
            self.emit(f"{self.id:x} is unpromotable and can not campaign", "WARN")
        elif self._has_unapplied_change():
            self.emit(
                f"{self.id:x} cannot campaign at term {self.term} since there are still pending "
                "configuration changes to apply",
                "WARN",
            )
        else:
            if self.logger:
                self.emit(f"{self.id:x} is starting a new election at term {self.term}")
            self.campaign(campaign_type)

    def _has_unapplied_change(self) -> bool:
        if self.log.applied >= self.log.committed:
            return False
        unapplied = self.log.slice(self.log.applied + 1, self.log.committed + 1)
        return any(entry.change is not None for entry in unapplied)

    def campaign(self, campaign_type: CampaignType) -> None:
        """Request votes from all voters. The member's own vote counts once it is persisted."""
        if campaign_type is CampaignType.PRE_ELECTION:
            self.become_pre_candidate()
            kind = MessageType.PRE_VOTE
            term = self.term + 1
        else:
            self.become_candidate()
            kind = MessageType.VOTE
            term = self.term
        last_term, last_index = self.log.get_last_entry_id()
        for voter in sorted(self.configuration.voters.ids):
            if voter == self.id:
                self.send(RaftMessage(VOTE_RESPONSE_TYPES[kind], to=voter, term=term))
                continue
            if self.logger:
                self.emit(
                    f"{self.id:x} [logterm: {last_term}, index: {last_index}] sent {MESSAGE_NAMES[kind]} request "
                    f"to {voter:x} at term {self.term}"
                )
            self.send(
                RaftMessage(
                    kind, to=voter, term=term, index=last_index, log_term=last_term,
                    transfer=campaign_type is CampaignType.TRANSFER,
                )
            )  # fmt: skip

    def record_vote(self, message: RaftMessage) -> VoteResult:
        """Record a vote and return the result so far."""
        granted = not message.reject
        if self.logger:
            refusal = "" if granted else " rejection"
            self.emit(
                f"{self.id:x} received {MESSAGE_NAMES[message.kind]}{refusal} "
                f"from {message.sender:x} at term {self.term}"
            )
        self.votes.setdefault(message.sender, granted)
        if self.logger:
            ballots = [
                self.votes[member]
                for member, progress in self.followers.items()
                if member in self.votes and not progress.learner
            ]
            self.emit(
                f"{self.id:x} has received {sum(ballots)} {MESSAGE_NAMES[message.kind]} votes and "
                f"{len(ballots) - sum(ballots)} vote rejections"
            )
        return self.configuration.voters.tally(self.votes)

    # --- membership

    def restore_members(self, members: Membership) -> None:
        """Replace the configuration with that of a snapshot."""
        self.configuration = RaftConfiguration()
        self.followers = {}
        self.votes = {}
        self.switch_configuration(*restore(self.create_changer(), members))

    def create_changer(self) -> ConfigChanger:
        """Return a changer for the current configuration. Using it does not modify the member."""
        return ConfigChanger(
            self.configuration, self.followers, self.log.last_index, self.settings.max_inflight
        )

    def switch_configuration(self, configuration: RaftConfiguration, followers: Followers) -> Membership:
        self.configuration = configuration
        self.followers = followers
        if self.logger:
            self.emit(f"{self.id:x} switched to configuration {configuration}")
        membership = configuration.to_membership()
        progress = followers.get(self.id)
        self.learner = progress is not None and progress.learner
        removed = (progress is None or self.learner) and self.role is RaftRole.LEADER
        if removed and self.settings.step_down_on_removal:
            self.become_follower(self.term, NOBODY)
        return membership
