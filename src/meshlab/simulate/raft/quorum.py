"""Raft commit indices and vote results, for a simple majority and for joint consensus.

Joint consensus applies during a membership change, when both the old and the new voters need a majority.
"""

from collections.abc import Collection, Mapping
from enum import Enum
from typing import NamedTuple

MAX_INDEX = 2**64 - 1
"""The commit index of an empty voter set, which agrees to everything."""


class VoteResult(Enum):
    """The result of the votes received so far."""

    PENDING = "VotePending"
    LOST = "VoteLost"
    WON = "VoteWon"


def committed_index(voters: Collection[int], acknowledged: Mapping[int, int]) -> int:
    """Return the highest index that a majority has acknowledged. Missing voters count as 0.

    Examples
    --------
    >>> committed_index({1, 2, 3}, {1: 12, 2: 5})
    5
    """
    if not voters:
        return MAX_INDEX
    indexes = sorted([acknowledged.get(voter, 0) for voter in voters])
    return indexes[(len(indexes) - 1) // 2]


def tally_votes(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    """Return the result of a vote among one set of voters. An empty set always agrees."""
    if not voters:
        return VoteResult.WON
    majority = len(voters) // 2 + 1
    granted = missing = 0
    for voter in voters:
        vote = votes.get(voter)
        if vote is None:
            missing += 1
        elif vote:
            granted += 1
    if granted >= majority:
        return VoteResult.WON
    return VoteResult.PENDING if granted + missing >= majority else VoteResult.LOST


class JointConfig(NamedTuple):
    """The voters of a configuration. During a change, a majority of the `outgoing` voters must also agree."""

    incoming: frozenset[int] = frozenset()
    outgoing: frozenset[int] = frozenset()

    @property
    def ids(self) -> frozenset[int]:
        return self.incoming | self.outgoing if self.outgoing else self.incoming

    @property
    def joint(self) -> bool:
        return bool(self.outgoing)

    def find_committed_index(self, acknowledged: Mapping[int, int]) -> int:
        """Return the highest index that both majorities have acknowledged."""
        incoming_index = committed_index(self.incoming, acknowledged)
        return (
            min(incoming_index, committed_index(self.outgoing, acknowledged))
            if self.outgoing
            else incoming_index
        )

    def tally(self, votes: Mapping[int, bool]) -> VoteResult:
        """Return WON if both majorities agree, and LOST as soon as either rejects."""
        incoming_result = tally_votes(self.incoming, votes)
        if not self.outgoing:
            return incoming_result
        outgoing_result = tally_votes(self.outgoing, votes)
        if incoming_result is outgoing_result:
            return incoming_result
        return (
            VoteResult.LOST if VoteResult.LOST in (incoming_result, outgoing_result) else VoteResult.PENDING
        )
