"""Raft membership changes, either one voter at a time or through joint consensus.

In a joint configuration, decisions need a majority of both the old (outgoing) and the new (incoming) voters. A
learner receives the log but does not count towards the quorum.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from meshlab.simulate.raft.messages import ChangeKind, ConfChange, MemberChange, Membership
from meshlab.simulate.raft.progress import FollowerProgress, Inflights
from meshlab.simulate.raft.quorum import JointConfig

NO_MEMBERS: frozenset[int] = frozenset()


class MembershipError(Exception):
    """A membership change or configuration is invalid."""


@dataclass(frozen=True, slots=True)
class RaftConfiguration:
    """Voters and learners. `learners_next` are outgoing voters that become learners after the joint phase."""

    voters: JointConfig = JointConfig()
    learners: frozenset[int] = NO_MEMBERS
    learners_next: frozenset[int] = NO_MEMBERS
    auto_leave: bool = False
    """Whether the leader proposes the end of the joint phase by itself."""

    def to_membership(self) -> Membership:
        """Return the configuration in the form stored in snapshots."""
        sets = (self.voters.incoming, self.voters.outgoing, self.learners, self.learners_next)
        incoming, outgoing, learners, learners_next = (tuple(sorted(ids)) for ids in sets)
        return Membership(incoming, outgoing, learners, learners_next, self.auto_leave)

    def __str__(self) -> str:
        text = f"voters={_format_ids(self.voters.incoming)}"
        if self.voters.outgoing:
            text += f"&&{_format_ids(self.voters.outgoing)}"
        if self.learners:
            text += f" learners={_format_ids(self.learners)}"
        if self.learners_next:
            text += f" learners_next={_format_ids(self.learners_next)}"
        return text + (" autoleave" if self.auto_leave else "")


def _format_ids(ids: Iterable[int]) -> str:
    return f"({' '.join(f'{member:x}' for member in sorted(ids))})"


Followers = dict[int, FollowerProgress]


@dataclass(frozen=True, slots=True)
class ConfigChanger:
    """Computes a new configuration and progress map without modifying the current ones.

    New members are probed from `last_index`, the end of the log.
    """

    configuration: RaftConfiguration
    followers: Followers
    last_index: int
    max_inflight: int

    def apply(self, change: ConfChange) -> tuple[RaftConfiguration, Followers]:
        """Return the result of a committed change. Raises MembershipError if it is invalid."""
        if change.leaves_joint:
            return self.leave_joint()
        if change.enters_joint:
            return self.enter_joint(change.auto_leave, *change.changes)
        return self.apply_simple(*change.changes)

    def apply_simple(self, *changes: MemberChange) -> tuple[RaftConfiguration, Followers]:
        """Change at most one voter and any number of learners."""
        draft = self._create_draft()
        if draft.outgoing:
            raise MembershipError("can't apply simple config change in joint config")
        draft.apply_changes(changes)
        if len(self.configuration.voters.incoming ^ draft.incoming) > 1:
            raise MembershipError("more than one voter changed without entering joint config")
        return draft.build()

    def enter_joint(self, auto_leave: bool, *changes: MemberChange) -> tuple[RaftConfiguration, Followers]:
        """Apply arbitrary changes. Decisions then need both the old and the new majority until `leave_joint`."""
        draft = self._create_draft()
        if draft.outgoing:
            raise MembershipError("config is already joint")
        if not draft.incoming:
            raise MembershipError("can't make a zero-voter config joint")
        draft.outgoing = set(draft.incoming)
        draft.apply_changes(changes)
        draft.auto_leave = auto_leave
        return draft.build()

    def leave_joint(self) -> tuple[RaftConfiguration, Followers]:
        """Drop the outgoing voters, keeping those in `learners_next` as learners."""
        draft = self._create_draft()
        if not draft.outgoing:
            raise MembershipError("can't leave a non-joint config")
        for member in draft.learners_next:
            draft.learners.add(member)
            draft.followers[member].learner = True
        draft.learners_next.clear()
        for member in draft.outgoing - draft.incoming - draft.learners:
            draft.followers.pop(member, None)
        draft.outgoing.clear()
        draft.auto_leave = False
        return draft.build()

    def create_progress(self, *, learner: bool) -> FollowerProgress:
        """Return the initial progress of a new member.

        It starts as active. Otherwise the quorum check could depose the leader before the member can respond.
        """
        inflights = Inflights(self.max_inflight)
        return FollowerProgress(0, max(self.last_index, 1), inflights, learner=learner, active=True)

    def _create_draft(self) -> _ConfigDraft:
        draft = _ConfigDraft(self)
        draft.check()
        return draft


class _ConfigDraft:
    """A mutable copy of a configuration."""

    def __init__(self, changer: ConfigChanger) -> None:
        old = changer.configuration
        self.changer = changer
        self.incoming = set(old.voters.incoming)
        self.outgoing = set(old.voters.outgoing)
        self.learners = set(old.learners)
        self.learners_next = set(old.learners_next)
        self.auto_leave = old.auto_leave
        self.followers = {member: replace(progress) for member, progress in changer.followers.items()}

    def apply_changes(self, changes: Iterable[MemberChange]) -> None:
        for kind, member in changes:
            if member == 0 or kind is ChangeKind.UPDATE:
                continue
            if kind is ChangeKind.ADD:
                self._add_voter(member)
            elif kind is ChangeKind.LEARNER:
                self._add_learner(member)
            else:
                self._remove(member)
        if not self.incoming:
            raise MembershipError("removed all voters")

    def _add_voter(self, member: int) -> None:
        progress = self.followers.get(member)
        self.incoming.add(member)
        if progress is None:
            self._init_progress(member, learner=False)
            return
        progress.learner = False
        self.learners.discard(member)
        self.learners_next.discard(member)

    def _add_learner(self, member: int) -> None:
        progress = self.followers.get(member)
        if progress is None:
            self.learners.add(member)
            self._init_progress(member, learner=True)
            return
        if progress.learner:
            return
        self._remove(member)
        self.followers[member] = progress
        if member in self.outgoing:  # still an outgoing voter: demote it after the joint phase
            self.learners_next.add(member)
        else:
            progress.learner = True
            self.learners.add(member)

    def _remove(self, member: int) -> None:
        if member not in self.followers:
            return
        for ids in (self.incoming, self.learners, self.learners_next):
            ids.discard(member)
        if member not in self.outgoing:
            del self.followers[member]

    def _init_progress(self, member: int, *, learner: bool) -> None:
        self.followers[member] = self.changer.create_progress(learner=learner)

    def check(self) -> None:
        for member in self.incoming | self.outgoing | self.learners | self.learners_next:
            if member not in self.followers:
                raise MembershipError(f"no progress for {member}")
        for member in self.learners_next:
            if member not in self.outgoing:
                raise MembershipError(f"{member} is in LearnersNext, but not Voters[1]")
            if self.followers[member].learner:
                raise MembershipError(f"{member} is in LearnersNext, but is already marked as learner")
        for member in self.learners:
            if member in self.outgoing or member in self.incoming:
                raise MembershipError(f"{member} is in Learners and in Voters")
            if not self.followers[member].learner:
                raise MembershipError(f"{member} is in Learners, but is not marked as learner")
        if not self.outgoing and (self.learners_next or self.auto_leave):
            raise MembershipError("LearnersNext and AutoLeave are of joint configurations only")

    def build(self) -> tuple[RaftConfiguration, Followers]:
        self.check()
        configuration = RaftConfiguration(
            JointConfig(frozenset(self.incoming), frozenset(self.outgoing)),
            frozenset(self.learners),
            frozenset(self.learners_next),
            self.auto_leave,
        )
        return configuration, self.followers


def restore(changer: ConfigChanger, state: Membership) -> tuple[RaftConfiguration, Followers]:
    """Return the configuration that a snapshot describes, with fresh progress for each member."""
    configuration = RaftConfiguration(
        JointConfig(frozenset(state.voters), frozenset(state.outgoing)),
        frozenset(state.learners),
        frozenset(state.learners_next),
        state.auto_leave,
    )
    followers = {
        member: changer.create_progress(learner=member in configuration.learners)
        for member in sorted(configuration.voters.ids | configuration.learners)
    }
    return configuration, followers
