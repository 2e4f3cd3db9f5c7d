"""Omni's operations on Kubernetes nodes: read versions, cordon, uncordon and drain.

Draining follows kubectl (siderolabs/go-kubernetes v0.2.41 ``kubernetes/nodedrain``). It respects disruption
budgets and times out after 5 minutes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from meshlab.emulate.kubernetes.node.mirror import get_mirror_hash
from meshlab.live.kubernetes import is_ready

if TYPE_CHECKING:
    from meshlab.emulate.omni.kubernetes_proxy import KubernetesProxy

EVICTION_RETRY_S = 0.5


class NodeOperationError(Exception):
    """A Kubernetes request failed or a drain timed out. The message is the one that Omni reports."""


class OmniNodeClient:
    """A client for one cluster's Kubernetes nodes, through Omni's proxy."""

    def __init__(self, proxy: KubernetesProxy, cluster: str) -> None:
        self._proxy = proxy
        self._cluster = cluster

    async def _request(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> Any:
        status, response = await self._proxy.request(self._cluster, method, path, body)
        if status >= 300:
            raise NodeOperationError(str(response.get("message") or f"{method} {path}: {status}"))
        return response

    async def versions(self) -> dict[str, str]:
        """Return the kubelet version of each ready node."""
        nodes = (await self._request("GET", "/api/v1/nodes"))["items"]
        return {
            node["metadata"]["name"]: node["status"]["nodeInfo"]["kubeletVersion"]
            for node in nodes
            if is_ready(node)
        }

    async def cordon(self, node: str, on: bool = True) -> None:
        """Cordon a node, or uncordon it if `on` is False."""
        await self._request("PATCH", f"/api/v1/nodes/{quote(node)}", {"spec": {"unschedulable": on or None}})

    async def drain(self, node: str, seconds: float) -> None:
        """Evict a node's pods and wait for their deletion. Raise `NodeOperationError` on timeout."""
        pods: list[str] = []
        try:
            async with asyncio.timeout(seconds):
                while pods := await self._list_evictable_pods(node):
                    for pod in pods:
                        await self._evict(pod)
                    await asyncio.sleep(EVICTION_RETRY_S)
        except TimeoutError:
            reason = f"error when evicting pod {pods[0]}" if pods else "its pods could not be listed in time"
            raise NodeOperationError(f'failed to drain node "{node}": {reason}') from None

    async def _list_evictable_pods(self, node: str) -> list[str]:
        pods = (await self._request("GET", f"/api/v1/pods?fieldSelector=spec.nodeName%3D{quote(node)}"))[
            "items"
        ]
        return [
            f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
            for pod in pods
            if not get_mirror_hash(pod)
            and not any(
                owner["kind"] == "DaemonSet" for owner in pod["metadata"].get("ownerReferences") or ()
            )
        ]

    async def _evict(self, pod: str) -> None:
        namespace, _, name = pod.partition("/")
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name, "namespace": namespace},
        }
        path = f"/api/v1/namespaces/{quote(namespace)}/pods/{quote(name)}/eviction"
        status, response = await self._proxy.request(self._cluster, "POST", path, eviction)
        # 404: already deleted; 429: blocked by a disruption budget
        if status >= 300 and status not in (404, 429):
            raise NodeOperationError(str(response.get("message") or status))
