"""Measure how far blockchain nodes lag behind their network, and estimate when they will catch up."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from meshlab.base.units import humanize_duration
from meshlab.live.chains import ChainHead, read_head
from meshlab.live.initial_data import ArchiveDownload
from meshlab.live.kubernetes import KubernetesApi
from meshlab.model.chains.states import Reading, ReplicaState, derive_states
from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.profiles import CHAINS

SAMPLE_INTERVAL_S = 5.0


@dataclass(frozen=True)
class ChainSyncStatus:
    """The sync progress of a chain node.

    Parameters
    ----------
    lag_s
        The age of its latest block; None if it does not report one.
    remaining_s
        The time to catch up at the rate between two samples; None if unknown or if the lag is not shrinking.
    role
        Its chain, which sets the head age up to which it is in sync. Without one, it never is.
    height, peers
        Its head's height and its peer count; None if unknown.
    download
        The download of its `initial-data`, until that has succeeded.
    state
        What its samples show; unknown unless `measure_sync_status` took them.
    """

    lag_s: float | None
    remaining_s: float | None = None
    role: str = ""
    height: int | None = None
    peers: int | None = None
    download: ArchiveDownload | None = None
    state: ReplicaState = field(default=ReplicaState.UNKNOWN, compare=False)

    @property
    def is_synced(self) -> bool:
        return bool(self.role) and ChainHead(self.height, self.lag_s).is_recent(self.role)

    def describe(self) -> str:
        """Return the status as text for the user."""
        if self.download:
            return self.download.describe()
        if self.state is ReplicaState.DOWN:
            return "down"
        text = self._describe_lag()
        if self.state in (ReplicaState.STALLED, ReplicaState.FALLING_BEHIND):
            text = f"{self.state}: {text}"
        if self.peers == 0:
            text += "; no peers"
        return text

    def _describe_lag(self) -> str:
        if self.height == 0 and self.remaining_s is None:
            return "at the genesis block"
        if self.lag_s is None:
            return "sync status unknown"
        if self.is_synced:
            return "in sync"
        estimate = (
            f"about {humanize_duration(self.remaining_s)} left"
            if self.remaining_s is not None
            else "no estimate yet"
        )
        return f"{humanize_duration(self.lag_s)} behind the chain head, {estimate}"


def measure_sync_status(
    kubernetes: KubernetesApi,
    nodes: Mapping[str, str],
    *,
    sleep: Callable[[float], None] = time.sleep,
    clock: Callable[[], float] = time.monotonic,
) -> dict[str, ChainSyncStatus]:
    """Return the sync status by pod. Lagging nodes are sampled twice to estimate their rate.

    Parameters
    ----------
    nodes
        The role of each node (``solana``) by its pod.
    """
    readings: dict[str, list[Reading]] = {pod: [] for pod in nodes}

    def sample(pod: str) -> ChainSyncStatus:
        head = read_head(kubernetes, nodes[pod], pod)
        role = nodes[pod]
        readings[pod].append(Reading(clock(), head.height, head.age_s, head.peers))
        intervals = derive_states(
            readings[pod], CHAINS[role].block_interval, limit_s=get_max_head_age_s(role)
        )
        return ChainSyncStatus(
            lag_s=head.age_s, role=role, height=head.height, peers=head.peers, state=intervals[-1].state
        )

    statuses = {pod: sample(pod) for pod in nodes}
    first_lags_s = {
        pod: status.lag_s
        for pod, status in statuses.items()
        if status.lag_s is not None and not status.is_synced
    }
    if first_lags_s:
        sleep(SAMPLE_INTERVAL_S)
    for pod, first_lag_s in first_lags_s.items():
        status = sample(pod)
        if status.lag_s is not None:
            rate = (first_lag_s - status.lag_s) / (readings[pod][1].time - readings[pod][0].time)
            statuses[pod] = replace(status, remaining_s=status.lag_s / rate if rate > 0 else None)
    return statuses
