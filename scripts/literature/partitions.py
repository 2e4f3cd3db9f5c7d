"""Raft liveness under partial partitions in which some member can still reach a quorum.

The first two cases are from Howard and Abraham, "Raft does not guarantee liveness in the face of network
faults" (2020), the rest from Harrison and Ng, "How OmniPaxos handles partial connectivity" (2023). Both state
which Raft extensions help.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import combinations
from typing import TYPE_CHECKING, Literal

from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.timed_group import TimedGroup
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np

TICK_S = 0.1
CUT_S = 10.0
HORIZON_S = 310.0
LAG_S = 0.05
"""How much earlier the lagging member loses its leader, so that it misses the last entry."""

Outcome = Literal["stable", "no leader", "leaders come and go"]


@dataclass(frozen=True)
class PartialPartition:
    """A Raft group in which only some links survive.

    Each character of `members` names a member, and each link is a pair of such characters. `dead` members are
    down throughout, and the member `behind` lacks the last log entry.
    """

    members: str
    leader: str
    links: tuple[str, ...]
    dead: str = ""
    behind: str = ""


PARTITIONS = {
    "two members see one voter each": PartialPartition("12345", "3", ("12", "13", "23", "24", "35")),
    "the leader keeps one follower": PartialPartition("12345", "4", ("12", "13", "23", "24"), dead="5"),
    "quorum loss": PartialPartition("ABCDE", "C", ("AB", "AC", "AD", "AE")),
    "constrained election": PartialPartition("ABCDE", "C", ("AB", "AD", "AE"), behind="A"),
    "chained": PartialPartition("ABC", "B", ("AB", "AC")),
}
RULES = {
    "raft paper": RaftSettings(),
    "with PreVote": RaftSettings(prevote=True, refuses_while_led=True),
    "with PreVote and CheckQuorum": RaftSettings(prevote=True, check_quorum=True),
}
"""With the thesis's PreVote (9.6), members with a live leader reject candidates. etcd needs CheckQuorum for that."""


def simulate_partition(partition: PartialPartition, settings: RaftSettings, seed: int = 1) -> Outcome:
    """Simulate five minutes of a partition and classify the last four.

    The result is "stable" if one leader served throughout, and "no leader" if no leader could reach a quorum.
    """
    import numpy as np

    leaderships, _ = _build_group(partition, settings, np.random.default_rng(seed)).run(HORIZON_S)
    late_leaderships = [leadership for leadership in leaderships if leadership.end > CUT_S + 60]
    leaderships_with_quorum = [
        leadership for leadership in late_leaderships if _reaches_quorum(partition, leadership.leader)
    ]
    if (
        len(leaderships_with_quorum) == 1
        and leaderships_with_quorum[0].serving < CUT_S + 60
        and leaderships_with_quorum[0].end > HORIZON_S
    ):
        return "stable"
    return "leaders come and go" if leaderships_with_quorum else "no leader"


def _reaches_quorum(partition: PartialPartition, leader: str) -> bool:
    return 2 * (1 + sum(leader in link for link in partition.links)) > len(partition.members)


def _build_group(partition: PartialPartition, settings: RaftSettings, rng: np.random.Generator) -> TimedGroup:
    names = tuple(partition.members)
    flows = {(a, b): Track(True) for a in names for b in names if a != b}
    for a, b in combinations(names, 2):
        if a + b not in partition.links and b + a not in partition.links:
            cut_early = partition.leader in (a, b) and partition.behind in (a, b)
            for pair in ((a, b), (b, a)):
                flows[pair].set(CUT_S - (LAG_S if cut_early else 0.0), False, "cut")
    environment = RaftEnvironment(
        members=names,
        running={name: Track(name not in partition.dead) for name in names},
        frozen={name: Track(False) for name in names},
        flows=flows,
        delay=lambda a, b, time: 0.001,
        fsync=lambda member: 0.001,
    )
    return TimedGroup(environment, settings, TICK_S, rng, leader=partition.leader)
