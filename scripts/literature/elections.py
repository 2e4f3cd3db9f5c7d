"""The election study of the raft dissertation (Ongaro, Consensus: Bridging Theory and Practice, 2014, chapter 9).

Its members count from the last heartbeat of a leader that then dies, wait a time drawn from a range, and ask for real
votes at once: no PreVote. What is simulated here is this, on the members that etcd's groups run on: the rules are those
of `simulate.raft`, the time-outs, links and disks those of the study.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.simulate.raft.settings import Settings
from meshlab.simulate.raft.timed.environment import World
from meshlab.simulate.raft.timed.host import Host
from meshlab.simulate.raft.timed.timed import TimedGroup
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np

TICK_S = 1e-4
"""Short enough for time-outs that are drawn from a range and not counted in heartbeats."""
OLD = "m0"
DIES_S = 1.0
LONG_S = 600.0


@dataclass(frozen=True)
class Study:
    """A group whose leader dies, with `failed` others dead already; times in seconds.

    `timeouts` is the range that election time-outs are drawn from, `latency` that of one message one way, `write` that
    of a vote to disk. The old leader's last heartbeat reaches all at once: there their timers begin.
    """

    timeouts: tuple[float, float]
    latency: tuple[float, float]
    write: tuple[float, float] = (0.0, 0.0)
    members: int = 5
    failed: int = 0


@dataclass(frozen=True)
class Elected:
    """Seconds from the last heartbeat to a new leader, and in how many terms it took."""

    after: float
    terms: int


class _Over(Exception):
    """There is a new leader: what comes after is not asked."""


class _Members(TimedGroup):
    """Members whose time-outs come from a range of their own; they stop at the first new leader."""

    def __init__(self, study: Study, world: World, rng: np.random.Generator) -> None:
        low, high = study.timeouts
        self._width = max(1, round((high - low) / TICK_S))
        super().__init__(world, Settings(election=round(low / TICK_S)), TICK_S, rng, leader=OLD)

    def _draw(self) -> int:
        return self.settings.election + int(self.rng.integers(self._width))

    def found(self, host: Host) -> None:
        if host.leads and host.term > 1:
            raise _Over


def elections(study: Study, count: int, seed: int = 1) -> list[Elected]:
    """Gives what became of the group in `count` deaths of its leader."""
    import numpy as np

    return [_election(study, np.random.default_rng([seed, replicate])) for replicate in range(count)]


def _election(study: Study, rng: np.random.Generator) -> Elected:
    names = tuple(f"m{i}" for i in range(study.members))
    running = {name: Track(True) for name in names}
    running[OLD].set(DIES_S, False, "died")
    for name in names[1 : study.failed + 1]:
        running[name].set(0.0, False, "dead")

    def between(low: float, high: float) -> float:
        return low + (high - low) * float(rng.random())

    group = _Members(
        study,
        World(
            members=names,
            running=running,
            frozen={name: Track(False) for name in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=lambda a, b, time: 0.0 if a == OLD else between(*study.latency),
            fsync=lambda member: between(*study.write),
        ),
        rng,
    )
    with suppress(_Over):
        group.run(LONG_S)
    won = next(event for event in group.story.log if event.kind == "leader")
    return Elected(won.time - DIES_S, won.term - 1)
