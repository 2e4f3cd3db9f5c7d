"""Block lag and catch-up time of blockchain nodes.

A halted network produces no blocks. No node falls behind, lagging nodes catch up with the stationary tip, and
restarting a pod does not help.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.network.internet import get_internet_routes
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np

    from meshlab.model.components import Workload
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.faults import FaultTracks
    from meshlab.simulate.parameters import Parameters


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


class _Download(NamedTuple):
    machine: str
    start: float


def share_downloads(
    topology: Topology, faults: FaultTracks, parameters: Parameters
) -> dict[tuple[str, float], float]:
    """Return the least seconds of each sync from an empty disk, by machine and the time at which that disk is ready.

    The replicas of a site that download at the same time get equal shares of its uplink. A sync that has the uplink to
    itself has no entry.
    """
    work_by_site: dict[str, dict[_Download, float]] = {}
    for workload in topology.workloads:
        if not (workload.is_blockchain and workload.volume == "local"):
            continue
        for name in workload.machines:
            if name not in faults.no_disk:
                continue
            machine = topology.machine(name)
            uplink_bps = get_internet_routes(topology).compute_bandwidth(machine.site)
            alone_s = estimate_recovery(topology, workload, name, parameters.overrides).resync.minimum_s
            # A slower network interface leaves a part of the uplink to the others.
            machine_bps = machine.network_rate or uplink_bps
            uplink_s = alone_s * min(machine_bps / uplink_bps, 1.0) if uplink_bps else 0.0
            work_s = work_by_site.setdefault(machine.site, {})
            for _, ready_at, _ in faults.no_disk[name]:
                download = _Download(name, start=ready_at)
                work_s[download] = work_s.get(download, 0.0) + uplink_s
    durations: dict[tuple[str, float], float] = {}
    for work_s in work_by_site.values():
        if len(work_s) > 1:
            durations.update(_share_time(work_s).items())
    return durations


def _share_time(work_s: dict[_Download, float]) -> dict[_Download, float]:
    """Return how long downloads take that share an uplink equally. `work_s` is how long each would occupy it alone."""
    waiting = sorted(work_s, key=lambda job: job.start, reverse=True)
    remaining: dict[_Download, float] = {}
    durations = {}
    now = 0.0
    while waiting or remaining:
        next_start = waiting[-1].start if waiting else FOREVER
        next_end = now + min(remaining.values()) * len(remaining) if remaining else FOREVER
        step_s = min(next_start, next_end) - now
        remaining = {job: left_s - step_s / len(remaining) for job, left_s in remaining.items()}
        now += step_s
        if next_start < next_end:
            job = waiting.pop()
            remaining[job] = work_s[job]
        else:
            job = min(remaining, key=remaining.__getitem__)
            del remaining[job]
            durations[job] = now - job.start
    return durations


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
        download_s: float = 0.0,
    ) -> SyncResult:
        """Recover from an outage by replay or from a snapshot, whichever is faster.

        `kind` is "empty" with a new disk, "resume" if the process has kept running, and otherwise a restart.
        `download_s` is the least time of a resync that shares its uplink.
        """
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
        resync_s = self._remaining_resync_s or max(float(speeds.resync.sample(rng)), download_s)
        restores = resync_s < replay_s
        synced_at = ready_at + min(replay_s, resync_s)

        # Keep what the next outage leaves unfinished.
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
