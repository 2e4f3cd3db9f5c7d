"""How near it was: for how long was each raft group one more failure away from losing its quorum?"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise

from meshlab.incident.collect.observe.observed import SPARE
from meshlab.model import RaftGroup, State, Timeline, Topology

_AWAY = frozenset({State.DOWN, State.UNREACHABLE, State.BOOTING})


@dataclass(frozen=True)
class Margin:
    """Seconds in which a raft group could lose `spare` more voters; below zero: it had lost its quorum."""

    group: str
    spare: int
    seconds: float
    stretches: tuple[tuple[float, float], ...]


def margins(topology: Topology, timeline: Timeline) -> tuple[Margin, ...]:
    """Gives, for each raft group, the time spent at each number of voters that could still be lost.

    Voters are counted by what members say (`observed.SPARE`), and by their machines where none was asked.
    """
    found: list[Margin] = []
    for group in topology.raft_groups:
        times: dict[int, list[tuple[float, float]]] = {}
        for start, end, spare in _by_members(group, timeline) or _by_machines(group, timeline):
            stretches = times.setdefault(spare, [])
            if stretches and stretches[-1][1] == start:
                stretches[-1] = (stretches[-1][0], end)
            else:
                stretches.append((start, end))
        found += [
            Margin(group.name, spare, sum(b - a for a, b in stretches), tuple(stretches))
            for spare, stretches in sorted(times.items())
        ]
    return tuple(found)


def _by_members(group: RaftGroup, timeline: Timeline) -> list[tuple[float, float, int]]:
    for one in timeline.series:
        if (one.component, one.quantity) == (group.name, SPARE):
            return list(zip(one.times, (*one.times[1:], timeline.horizon), map(int, one.values), strict=True))
    return []


def _by_machines(group: RaftGroup, timeline: Timeline) -> Iterator[tuple[float, float, int]]:
    lanes = [timeline.of(voter) for voter in group.voters]
    cuts = sorted({0.0, timeline.horizon, *(t for lane in lanes for i in lane for t in (i.start, i.end))})
    for start, end in pairwise(cuts):
        lost = sum(timeline.state_at(voter, (start + end) / 2) in _AWAY for voter in group.voters)
        yield start, end, len(group.voters) - lost - group.quorum
