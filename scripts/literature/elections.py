"""The election study of the Raft dissertation (Ongaro, Consensus: Bridging Theory and Practice, 2014, chapter 9).

After the leader's last heartbeat, each member waits a random timeout and requests votes without PreVote. This
module runs the etcd model of `simulate.raft` with the study's timeouts, link delays and disk latencies.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.host import RaftHost
from meshlab.simulate.raft.timed.timed_group import TimedGroup
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np

TICK_S = 1e-4
"""Short enough to approximate the study's continuous timeouts."""
INITIAL_LEADER = "m0"
FAILURE_TIME_S = 1.0
HORIZON_S = 600.0


@dataclass(frozen=True)
class ElectionStudy:
    """A Raft group whose leader dies while `failed` other members are already down.

    `timeouts` (election), `latency` (one way) and `write` (persisting a vote) are ranges in seconds. The last
    heartbeat reaches all members simultaneously and starts their timers.
    """

    timeouts: tuple[float, float]
    latency: tuple[float, float]
    write: tuple[float, float] = (0.0, 0.0)
    members: int = 5
    failed: int = 0


@dataclass(frozen=True)
class ElectionTrial:
    """The time and number of terms from the last heartbeat to a new leader."""

    duration_s: float
    terms: int


class _LeaderElected(Exception):
    """Raised to stop the simulation."""


class _StudyGroup(TimedGroup):
    """A group that uses the study's timeout range and stops at the first new leader."""

    def __init__(self, study: ElectionStudy, environment: RaftEnvironment, rng: np.random.Generator) -> None:
        low, high = study.timeouts
        self._timeout_range_ticks = max(1, round((high - low) / TICK_S))
        super().__init__(
            environment, RaftSettings(election=round(low / TICK_S)), TICK_S, rng, leader=INITIAL_LEADER
        )

    def _draw_timeout(self) -> int:
        return self.settings.election + int(self.rng.integers(self._timeout_range_ticks))

    def on_leader_found(self, host: RaftHost) -> None:
        if host.is_leader and host.term > 1:
            raise _LeaderElected


def simulate_elections(study: ElectionStudy, count: int, seed: int = 1) -> list[ElectionTrial]:
    """Simulate `count` independent leader failures."""
    import numpy as np

    return [_simulate_election(study, np.random.default_rng([seed, replicate])) for replicate in range(count)]


def _simulate_election(study: ElectionStudy, rng: np.random.Generator) -> ElectionTrial:
    names = tuple(f"m{i}" for i in range(study.members))
    running = {name: Track(True) for name in names}
    running[INITIAL_LEADER].set(FAILURE_TIME_S, False, "died")
    for name in names[1 : study.failed + 1]:
        running[name].set(0.0, False, "dead")

    def draw_uniform(low: float, high: float) -> float:
        return low + (high - low) * float(rng.random())

    group = _StudyGroup(
        study,
        RaftEnvironment(
            members=names,
            running=running,
            frozen={name: Track(False) for name in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=lambda a, b, time: 0.0 if a == INITIAL_LEADER else draw_uniform(*study.latency),
            fsync=lambda member: draw_uniform(*study.write),
        ),
        rng,
    )
    with suppress(_LeaderElected):
        group.run(HORIZON_S)
    leader_event = next(event for event in group.recorder.log if event.kind == "leader")
    return ElectionTrial(leader_event.time - FAILURE_TIME_S, leader_event.term - 1)
