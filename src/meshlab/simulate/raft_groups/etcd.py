"""The discrete-event simulation of an etcd cluster: the generic `TimedGroup` with etcd's Raft settings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.timed_group import TimedGroup
from meshlab.simulate.tracks import Track, union_tracks

if TYPE_CHECKING:
    import numpy as np


def build_stall_track(paused: Track[bool], stalled: Track[bool]) -> Track[bool]:
    """Return when an etcd member is inactive because it is paused or its disk is stalled.

    etcd writes in the same loop that ticks and sends (server/etcdserver/raft.go), so a leader with a stalled
    disk is replaced. This was validated against real etcd (contributing/validation.md, disk-stall).
    """
    return union_tracks(paused, stalled)


def count_election_ticks(heartbeat: float, election: float) -> int:
    """Return the shortest election timeout in ticks, which are heartbeat intervals."""
    return max(2, round(election / heartbeat))


class EtcdGroup(TimedGroup):
    """One etcd cluster in one replicate.

    `heartbeat` and `election` are etcd's settings in seconds, and a tick is one heartbeat interval. All
    randomness comes from `rng`. `TimedGroup` describes the other parameters.
    """

    def __init__(
        self,
        environment: RaftEnvironment,
        *,
        heartbeat: float,
        election: float,
        rng: np.random.Generator,
        leader: str = "",
        prevote: bool = True,
        check_quorum: bool = True,
        fast_forward: int = 8,
        phases: dict[str, float] | None = None,
    ) -> None:
        settings = RaftSettings(
            election=count_election_ticks(heartbeat, election),
            prevote=prevote,
            check_quorum=check_quorum,
            answers_stale=True,
            max_inflight=512,
            step_down_on_removal=True,
        )
        super().__init__(
            environment, settings, heartbeat, rng, leader=leader, fast_forward=fast_forward, phases=phases
        )
