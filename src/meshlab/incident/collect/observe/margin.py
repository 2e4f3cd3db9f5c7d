"""Measure how close each Raft group came to losing quorum, and for how long."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise

from meshlab.incident.collect.observe.timeline_builder import SPARE_VOTERS_SERIES
from meshlab.model import RaftGroup, State, Timeline, Topology

_UNAVAILABLE_STATES = frozenset({State.DOWN, State.UNREACHABLE, State.BOOTING})


@dataclass(frozen=True)
class QuorumMargin:
    """The periods in which a Raft group could lose `spare` more voters. Negative means quorum was lost."""

    group: str
    spare: int
    seconds: float
    periods: tuple[tuple[float, float], ...]


def compute_quorum_margins(topology: Topology, timeline: Timeline) -> tuple[QuorumMargin, ...]:
    """Return the time each Raft group spent at each number of spare voters.

    Use the members' reports (`timeline_builder.SPARE_VOTERS_SERIES`), or machine states if no member was probed.
    """
    results: list[QuorumMargin] = []
    for group in topology.raft_groups:
        periods_by_spare: dict[int, list[tuple[float, float]]] = {}
        counts = _count_spare_from_members(group, timeline) or _count_spare_from_machines(group, timeline)
        for start, end, spare in counts:
            periods = periods_by_spare.setdefault(spare, [])
            if periods and periods[-1][1] == start:
                periods[-1] = (periods[-1][0], end)
            else:
                periods.append((start, end))
        results += [
            QuorumMargin(group.name, spare, sum(end - start for start, end in periods), tuple(periods))
            for spare, periods in sorted(periods_by_spare.items())
        ]
    return tuple(results)


def _count_spare_from_members(group: RaftGroup, timeline: Timeline) -> list[tuple[float, float, int]]:
    for series in timeline.series:
        if (series.component, series.quantity) == (group.name, SPARE_VOTERS_SERIES):
            return list(
                zip(series.times, (*series.times[1:], timeline.horizon), map(int, series.values), strict=True)
            )
    return []


def _count_spare_from_machines(group: RaftGroup, timeline: Timeline) -> Iterator[tuple[float, float, int]]:
    intervals = [interval for voter in group.voters for interval in timeline.get_intervals(voter)]
    times = {time for interval in intervals for time in (interval.start, interval.end)}
    for start, end in pairwise(sorted({0.0, timeline.horizon, *times})):
        unavailable_count = sum(
            timeline.state_at(voter, (start + end) / 2) in _UNAVAILABLE_STATES for voter in group.voters
        )
        yield start, end, len(group.voters) - unavailable_count - group.quorum
