"""The impact of one step on the voters of one Raft group."""

from collections.abc import Collection
from dataclasses import dataclass

from meshlab.model import RaftGroup
from meshlab.provision.guard.membership import (
    RaftMembers,
    VoterPlacement,
    get_disrupted_components,
    get_removed_components,
)
from meshlab.provision.plan.step import Step


@dataclass(frozen=True)
class QuorumImpact:
    """The voters of a Raft group that serve before and during a step.

    Parameters
    ----------
    down_components
        The machines, zones and sites that are already down or that other steps take down.
    """

    membership: VoterPlacement
    group: RaftGroup
    members: RaftMembers
    step: Step
    down_components: Collection[str]

    @property
    def data_holders(self) -> frozenset[str]:
        """The voters on running machines, which therefore have an accessible copy of the data."""
        return self.membership.filter_up(self.members.voters, self.down_components)

    @property
    def serving_before(self) -> frozenset[str]:
        """The voters that serve before the step."""
        return self.data_holders - self.members.idle

    @property
    def serving_during(self) -> frozenset[str]:
        """The voters that keep serving during the step."""
        return self.membership.filter_up(self.serving_before, get_disrupted_components(self.step))

    @property
    def wiped_voters(self) -> frozenset[str]:
        """The voters that lose their data in the step."""
        return self.members.voters - self.membership.filter_up(
            self.members.voters, get_removed_components(self.step)
        )
