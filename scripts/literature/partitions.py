"""Partial partitions: some members still reach each other, none reaches all, and one could lead.

The first two are of Howard and Abraham, "Raft does not guarantee liveness in the face of network faults" (2020), the
others of Harrison and Ng, "How OmniPaxos handles partial connectivity" (2023). Both say which of raft's additions help.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import combinations
from typing import TYPE_CHECKING, Literal

from meshlab.simulate.raft.settings import Settings
from meshlab.simulate.raft.timed.environment import World
from meshlab.simulate.raft.timed.timed import TimedGroup
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np

TICK_S = 0.1
CUT_S = 10.0
LONG_S = 310.0
LAG_S = 0.05
"""How long before the rest a member loses its leader that is to lack the last entry."""

Outcome = Literal["stable", "no leader", "leaders come and go"]


@dataclass(frozen=True)
class Partition:
    """Members by letters, who led them, and the links that are left; `behind` lacks the last entry."""

    members: str
    leader: str
    links: tuple[str, ...]
    dead: str = ""
    behind: str = ""


PARTITIONS = {
    "two members see one voter each": Partition("12345", "3", ("12", "13", "23", "24", "35")),
    "the leader keeps one follower": Partition("12345", "4", ("12", "13", "23", "24"), dead="5"),
    "quorum loss": Partition("ABCDE", "C", ("AB", "AC", "AD", "AE")),
    "constrained election": Partition("ABCDE", "C", ("AB", "AD", "AE"), behind="A"),
    "chained": Partition("ABC", "B", ("AB", "AC")),
}
RULES = {
    "raft paper": Settings(),
    "with PreVote": Settings(prevote=True, refuses_while_led=True),
    "with PreVote and CheckQuorum": Settings(prevote=True, check_quorum=True),
}
"""The thesis' PreVote (9.6) has who hears a leader refuse all others; etcd's does so only with CheckQuorum."""


def outcome(partition: Partition, settings: Settings, seed: int = 1) -> Outcome:
    """Gives what has become of a group five minutes after its links were cut.

    It is stable where one leader has served for the last four of them, and has no leader where nobody who could serve
    led in that time.
    """
    import numpy as np

    reigns, _ = _group(partition, settings, np.random.default_rng(seed)).run(LONG_S)
    late = [reign for reign in reigns if reign.end > CUT_S + 60]
    serving = [reign for reign in late if _serves(partition, reign.leader)]
    if len(serving) == 1 and serving[0].serving < CUT_S + 60 and serving[0].end > LONG_S:
        return "stable"
    return "leaders come and go" if serving else "no leader"


def _serves(partition: Partition, leader: str) -> bool:
    """Whether a member reaches a quorum."""
    return 2 * (1 + sum(leader in link for link in partition.links)) > len(partition.members)


def _group(partition: Partition, settings: Settings, rng: np.random.Generator) -> TimedGroup:
    names = tuple(partition.members)
    flows = {(a, b): Track(True) for a in names for b in names if a != b}
    for a, b in combinations(names, 2):
        if a + b not in partition.links and b + a not in partition.links:
            early = partition.leader in (a, b) and partition.behind in (a, b)
            for pair in ((a, b), (b, a)):
                flows[pair].set(CUT_S - (LAG_S if early else 0.0), False, "cut")
    world = World(
        members=names,
        running={name: Track(name not in partition.dead) for name in names},
        frozen={name: Track(False) for name in names},
        flows=flows,
        delay=lambda a, b, time: 0.001,
        fsync=lambda member: 0.001,
    )
    return TimedGroup(world, settings, TICK_S, rng, leader=partition.leader)
