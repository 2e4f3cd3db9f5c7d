"""Measure how far blockchain nodes lag behind their network, and estimate when they will catch up."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.model.chain_replicas import NAMESPACE
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import MAX_HEAD_AGE_S
from meshlab.model.units import humanize_duration

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

SAMPLE_INTERVAL_S = 5.0
_MAX_ATTEMPTS = 3


@dataclass(frozen=True)
class ChainSyncStatus:
    """The sync progress of a chain node.

    Parameters
    ----------
    lag_s
        The age of its latest block; None if it does not report one.
    remaining_s
        The time to catch up at the rate between two samples; None if unknown or if the lag is not shrinking.
    """

    lag_s: float | None
    remaining_s: float | None = None

    @property
    def is_synced(self) -> bool:
        return self.lag_s is not None and self.lag_s < MAX_HEAD_AGE_S

    def describe(self) -> str:
        """Return the status as text for the user."""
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
    first_samples = {pod: (_measure_lag_s(kubernetes, pod, role), clock()) for pod, role in nodes.items()}
    statuses = {pod: ChainSyncStatus(lag_s) for pod, (lag_s, _) in first_samples.items()}
    lagging_pods = [
        pod for pod, status in statuses.items() if status.lag_s is not None and not status.is_synced
    ]
    if lagging_pods:
        sleep(SAMPLE_INTERVAL_S)
    for pod in lagging_pods:
        lag_s = _measure_lag_s(kubernetes, pod, nodes[pod])
        first_lag_s, first_sampled_at = first_samples[pod]
        if lag_s is not None and first_lag_s is not None:
            rate = (first_lag_s - lag_s) / (clock() - first_sampled_at)
            statuses[pod] = ChainSyncStatus(lag_s, lag_s / rate if rate > 0 else None)
    return statuses


def _measure_lag_s(kubernetes: KubernetesApi, pod: str, role: str) -> float | None:
    """Return the age of a node's latest block; None if it is unreachable or its reply is malformed."""
    from meshlab.live.kubernetes import KubernetesError

    for _ in range(_MAX_ATTEMPTS):
        try:
            block_time = _fetch_latest_block_time(kubernetes, pod, role)
            return max(0.0, time.time() - block_time)
        except KubernetesError:
            continue
        except (KeyError, TypeError, ValueError):
            return None
    return None


def get_proxy_name(pod: str, role: str) -> str:
    """Return the resource name of a node's RPC port in the pod proxy API, which RBAC rules also use."""
    return f"http:{pod}:{CHAINS[role].deployment.port}"


def _fetch_latest_block_time(kubernetes: KubernetesApi, pod: str, role: str) -> float:
    """Return the Unix time of a node's latest block, queried through the Kubernetes API proxy."""
    chain = CHAINS[role]
    proxy = f"/api/v1/namespaces/{NAMESPACE}/pods/{get_proxy_name(pod, role)}/proxy"

    def call(name: str, *parameters: object) -> Any:
        path, body = chain.build_request(name, *parameters)
        return kubernetes.request(chain.rpc_method, proxy + path, body=body)

    return chain.fetch_block_time(call)
