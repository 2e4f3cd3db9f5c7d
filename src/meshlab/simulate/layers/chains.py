"""Block lag and catch-up time of blockchain nodes.

A halted network produces no blocks. No node falls behind, lagging nodes catch up with the stationary tip, and
restarting a pod does not help.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.units import humanize_duration
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np

    from meshlab.model.components import Workload
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters


_NEVER_HALTED: Track[bool] = Track(False)


def count_blocks(
    start: float, end: float, role: str, parameters: Parameters, halted: Track[bool] = _NEVER_HALTED
) -> float:
    """Return the blocks produced between two times, allowing for halts. `role` names the chain, such as "solana"."""
    if end <= start:
        return 0.0
    halted_s = sum(
        max(0.0, min(until, end) - max(since, start))
        for since, until, is_halted, _ in halted.spans(end)
        if is_halted
    )
    return (end - start - halted_s) / parameters.value(f"{role}.block-time")


def compute_catch_up_time(
    lag_blocks: float,
    now: float,
    role: str,
    parameters: Parameters,
    rate: float,
    halted: Track[bool] = _NEVER_HALTED,
) -> float:
    """Return the seconds from `now` until a lagging node is within its health limit.

    The node processes `rate` blocks per second. The network produces one per block time, or none while halted.
    The lag shrinks by the difference; the result is infinite if the node never catches up.
    """
    production_rate = 1 / parameters.value(f"{role}.block-time")
    remaining_blocks = lag_blocks - parameters.value(f"{role}.health-limit")
    if remaining_blocks <= 0:
        return 0.0
    for since, until, is_halted, _ in halted.spans(FOREVER):
        if until <= now:
            continue
        start = max(since, now)
        net_rate = rate if is_halted else rate - production_rate
        if net_rate > 0 and remaining_blocks <= net_rate * (until - start):
            return start - now + remaining_blocks / net_rate
        if until < FOREVER:
            remaining_blocks -= net_rate * (until - start)
    return FOREVER


class SyncResult(NamedTuple):
    """When a node is healthy again unless it is interrupted, how it gets there, and what an operator must do."""

    synced_at: float
    description: str
    manual_step: str


class ChainSync:
    """The recoveries of one node, in order. What an outage interrupts is left for the next recovery."""

    def __init__(
        self,
        topology: Topology,
        workload: Workload,
        machine: str,
        parameters: Parameters,
        halted: Track[bool],
    ) -> None:
        self._name = workload.name
        self._role = workload.role
        self._speeds = estimate_recovery(topology, workload, machine, parameters.overrides)
        self._parameters = parameters
        self._halted = halted
        self._backlog_blocks = 0.0
        """The lag when the last recovery was interrupted; infinite while there is no complete database."""
        self._remaining_resync_s = 0.0
        self._remaining_warm_up_s = 0.0

    def recover(
        self,
        start: float,
        end: float,
        kind: str,
        rewind_s: float,
        next_outage: float,
        rng: np.random.Generator,
    ) -> SyncResult:
        """Recover from an outage by replay or from a snapshot, whichever is faster. For `kind`, see `ChainOutage`."""
        role, parameters, speeds = self._role, self._parameters, self._speeds
        if kind == "empty":
            self._backlog_blocks, self._remaining_resync_s = FOREVER, 0.0
            warm_up_s = rate = 0.0
        else:
            warm_up_s, rate = float(speeds.warm_restart.sample(rng)), float(speeds.catch_up.sample(rng))
        ready_at = end + (self._remaining_warm_up_s if kind == "resume" else warm_up_s)
        backlog = self._backlog_blocks + count_blocks(0.0, rewind_s, role, parameters)
        lag = backlog + count_blocks(start, ready_at, role, parameters, self._halted)
        replay_s = compute_catch_up_time(lag, ready_at, role, parameters, rate, self._halted)
        resync_s = self._remaining_resync_s or float(speeds.resync.sample(rng))
        restores = resync_s < replay_s
        synced_at = ready_at + min(replay_s, resync_s)

        self._backlog_blocks = self._remaining_resync_s = 0.0
        self._remaining_warm_up_s = max(0.0, ready_at - next_outage)
        if synced_at > next_outage:
            self._backlog_blocks = backlog + count_blocks(start, next_outage, role, parameters, self._halted)
            progress_s = max(0.0, next_outage - ready_at)
            if restores:
                self._remaining_resync_s = resync_s - progress_s
            else:
                self._backlog_blocks -= rate * progress_s
        return SyncResult(synced_at, *self._describe(kind, lag, replay_s, restores))

    def _describe(self, kind: str, lag_blocks: float, replay_s: float, restores: bool) -> tuple[str, str]:
        name = self._name
        if lag_blocks == FOREVER:
            description = f"{name} syncs from an empty disk"
            manual_step = f"{description} in {self._speeds.describe_resync()}"
            return description, manual_step if self._speeds.is_manual else ""
        lag = humanize_duration(lag_blocks * self._parameters.value(f"{self._role}.block-time"))
        description = f"{name} {'resumes' if kind == 'resume' else 'restarts'} {lag} behind the chain"
        if not restores:
            return description, ""
        replay = "never catch up" if replay_s == FOREVER else f"take {humanize_duration(replay_s)}"
        return (
            f"{description}, restoring a snapshot to catch up faster",
            f"{name} recovers by a manual snapshot restore; replaying the blocks would {replay}",
        )
