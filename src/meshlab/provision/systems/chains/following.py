"""Measure how far chain nodes lag, from the time of their latest block, and estimate when they will catch up."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.model.units import duration
from meshlab.provision.manifests.chains import CHAINS, FRESH_S, NAMESPACE

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

BETWEEN_LOOKS_S = 5.0
_ETHEREUM_SLOT_S = 12.0
_SOLANA_CLOCK = "SysvarC1ock11111111111111111111111111111111"
_TRIES = 3


@dataclass(frozen=True)
class Following:
    """The sync progress of a chain node.

    Parameters
    ----------
    lag_s
        The age of its latest block; None if it does not report one.
    remaining_s
        The time to catch up at the rate between two samples; None if unknown or if the lag is not shrinking.
    """

    behind: float | None
    left: float | None = None

    @property
    def in_step(self) -> bool:
        return self.behind is not None and self.behind < FRESH_S

    def told(self) -> str:
        """Return the status as text for the user."""
        if self.behind is None:
            return "sync status unknown"
        if self.in_step:
            return "in sync"
        estimate = f"about {duration(self.left)} left" if self.left is not None else "no estimate yet"
        return f"{duration(self.behind)} behind the chain head, {estimate}"


def following(
    kubernetes: KubernetesApi,
    nodes: Mapping[str, str],
    *,
    sleep: Callable[[float], None] = time.sleep,
    clock: Callable[[], float] = time.monotonic,
) -> dict[str, Following]:
    """Return the sync status by pod. Lagging nodes are sampled twice to estimate their rate.

    Parameters
    ----------
    nodes
        The role of each node (``solana``) by its pod.
    """
    first_samples = {pod: (_behind(kubernetes, pod, role), clock()) for pod, role in nodes.items()}
    statuses = {pod: Following(lag_s) for pod, (lag_s, _) in first_samples.items()}
    lagging = [pod for pod, status in statuses.items() if status.behind is not None and not status.in_step]
    if lagging:
        sleep(BETWEEN_LOOKS_S)
    for pod in lagging:
        lag_s = _behind(kubernetes, pod, nodes[pod])
        first_lag_s, first_sampled_at = first_samples[pod]
        if lag_s is not None and first_lag_s is not None:
            rate = (first_lag_s - lag_s) / (clock() - first_sampled_at)
            statuses[pod] = Following(lag_s, lag_s / rate if rate > 0 else None)
    return statuses


def _behind(kubernetes: KubernetesApi, pod: str, role: str) -> float | None:
    """Return the age of a node's latest block; None if it is unreachable or its reply is malformed."""
    from meshlab.live.kubernetes import KubernetesError

    for _ in range(_TRIES):
        try:
            last = _last_block(kubernetes, pod, role)
            return max(0.0, time.time() - last)
        except KubernetesError:
            continue
        except (KeyError, TypeError, ValueError):
            return None
    return None


def door(pod: str, role: str) -> str:
    """Return the resource name of a node's RPC port in the pod proxy API, which RBAC rules also use."""
    return f"http:{pod}:{CHAINS[role].port}"


def _last_block(kubernetes: KubernetesApi, pod: str, role: str) -> float:
    """Return the Unix time of a node's latest block, queried through the Kubernetes API proxy."""
    path = f"/api/v1/namespaces/{NAMESPACE}/pods/{door(pod, role)}/proxy/"

    def call(method: str, *parameters: object) -> Any:
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        return kubernetes.request("POST", path, body=request)["result"]

    if role == "tron":
        block = kubernetes.request("GET", path + "wallet/getnowblock")
        return float(block["block_header"]["raw_data"]["timestamp"]) / 1000
    if role == "solana":
        clock = call("getAccountInfo", _SOLANA_CLOCK, {"encoding": "jsonParsed"})
        return float(clock["value"]["data"]["parsed"]["info"]["unixTimestamp"])
    syncing = call("eth_syncing")
    latest = float(int(call("eth_getBlockByNumber", "latest", False)["timestamp"], 16))
    # geth 1.17.10 reports progress even at the head, until it has indexed all transactions.
    if isinstance(syncing, dict) and time.time() - latest >= FRESH_S:
        # The latest block is the genesis block until the state is complete.
        missing = int(syncing["highestBlock"], 16) - int(syncing["currentBlock"], 16)
        return time.time() - max(missing * _ETHEREUM_SLOT_S, float(FRESH_S))
    return latest
