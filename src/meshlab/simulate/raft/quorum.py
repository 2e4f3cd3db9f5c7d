"""Commit indices and vote results for majority and joint-consensus quorums."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum
from typing import NamedTuple

INFINITE = 2**64 - 1
"""The commit index of an empty voter set, which agrees to everything."""


class Verdict(Enum):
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
        return INFINITE
    indexes = sorted([acknowledged.get(voter, 0) for voter in voters])
    return indexes[(len(indexes) - 1) // 2]


def verdict(voters: Collection[int], votes: Mapping[int, bool]) -> Verdict:
    """Return the result of a vote among one set of voters. An empty set always agrees."""
    if not voters:
        return Verdict.WON
    majority = len(voters) // 2 + 1
    granted = missing = 0
    for voter in voters:
        vote = votes.get(voter)
        if vote is None:
            missing += 1
        elif vote:
            granted += 1
    if granted >= majority:
        return Verdict.WON
    return Verdict.PENDING if granted + missing >= majority else Verdict.LOST


class Joint(NamedTuple):
    """The voters of a configuration. During a change, a majority of the `outgoing` voters must also agree."""

    incoming: frozenset[int] = frozenset()
    outgoing: frozenset[int] = frozenset()

    @property
    def everyone(self) -> frozenset[int]:
        return self.incoming | self.outgoing if self.outgoing else self.incoming

    @property
    def joint(self) -> bool:
        return bool(self.outgoing)

    def committed(self, acknowledged: Mapping[int, int]) -> int:
        """Return the highest index that both majorities have acknowledged."""
        first = committed_index(self.incoming, acknowledged)
        return min(first, committed_index(self.outgoing, acknowledged)) if self.outgoing else first

    def verdict(self, votes: Mapping[int, bool]) -> Verdict:
        """Return WON if both majorities agree, and LOST as soon as either rejects."""
        first = verdict(self.incoming, votes)
        if not self.outgoing:
            return first
        second = verdict(self.outgoing, votes)
        if first is second:
            return first
        return Verdict.LOST if Verdict.LOST in (first, second) else Verdict.PENDING
