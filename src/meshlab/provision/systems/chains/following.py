"""How far chain nodes are behind their networks, by the time of their last block, and when they will have caught up."""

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
    """Where a node stands.

    Parameters
    ----------
    behind
        Seconds between its last block and now; None where it does not say.
    left
        Seconds until it has caught up at the pace between two looks; None where that is not known, or it falls back.
    """

    behind: float | None
    left: float | None = None

    @property
    def in_step(self) -> bool:
        return self.behind is not None and self.behind < FRESH_S

    def told(self) -> str:
        """Gives it in words."""
        if self.behind is None:
            return "sync status unknown"
        if self.in_step:
            return "in sync"
        when = f"about {duration(self.left)} left" if self.left is not None else "no estimate yet"
        return f"{duration(self.behind)} behind the chain head, {when}"


def following(
    kubernetes: KubernetesApi,
    nodes: Mapping[str, str],
    *,
    sleep: Callable[[float], None] = time.sleep,
    clock: Callable[[], float] = time.monotonic,
) -> dict[str, Following]:
    """Gives where each node stands, by its pod; those that are behind are looked at twice.

    Parameters
    ----------
    nodes
        The role of each node (``solana``) by its pod.
    """
    first = {pod: (_behind(kubernetes, pod, role), clock()) for pod, role in nodes.items()}
    found = {pod: Following(behind) for pod, (behind, _) in first.items()}
    late = [pod for pod, it in found.items() if it.behind is not None and not it.in_step]
    if late:
        sleep(BETWEEN_LOOKS_S)
    for pod in late:
        behind = _behind(kubernetes, pod, nodes[pod])
        before = first[pod]
        if behind is not None and before[0] is not None:
            pace = (before[0] - behind) / (clock() - before[1])
            found[pod] = Following(behind, behind / pace if pace > 0 else None)
    return found


def _behind(kubernetes: KubernetesApi, pod: str, role: str) -> float | None:
    """Gives how long ago a node's last block was, in seconds; None where it does not say, asked three times."""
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
    """Gives the name under which the Kubernetes API passes calls on to a node; RBAC knows it by the same."""
    return f"http:{pod}:{CHAINS[role].port}"


def _last_block(kubernetes: KubernetesApi, pod: str, role: str) -> float:
    """Asks a node, through the Kubernetes API, for the Unix time of its last block."""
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
