"""The impact of one step on the voters of one Raft group."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from meshlab.model import RaftGroup
from meshlab.provision.guard.membership import Members, Membership, disturbed, ended
from meshlab.provision.plan.step import Step


@dataclass(frozen=True)
class Case:
    """The voters of a Raft group that serve before and during a step.

    Parameters
    ----------
    down
        The machines, zones and sites that are already down or that other steps take down.
    """

    membership: Membership
    group: RaftGroup
    members: Members
    step: Step
    down: Collection[str]

    @property
    def holders(self) -> frozenset[str]:
        """The voters on running machines, which therefore have an accessible copy of the data."""
        return self.membership.up(self.members.voters, self.down)

    @property
    def before(self) -> frozenset[str]:
        """The voters that serve before the step."""
        return self.holders - self.members.idle

    @property
    def left(self) -> frozenset[str]:
        """The voters that keep serving during the step."""
        return self.membership.up(self.before, disturbed(self.step))

    @property
    def wiped(self) -> frozenset[str]:
        """The voters that lose their data in the step."""
        return self.members.voters - self.membership.up(self.members.voters, ended(self.step))
