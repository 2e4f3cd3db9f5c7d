"""Omni's operations on Kubernetes nodes: read versions, cordon, uncordon and drain.

Draining follows kubectl (siderolabs/go-kubernetes v0.2.41 ``kubernetes/nodedrain``). It respects disruption
budgets and times out after 5 minutes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from meshlab.emulate.kubernetes.node.mirror import mirrored

if TYPE_CHECKING:
    from meshlab.emulate.omni.kubernetes_proxy import KubernetesDoor

AGAIN_S = 0.5


class NotDone(Exception):
    """A Kubernetes request failed or a drain timed out. The message is the one that Omni reports."""


class Nodes:
    """A client for one cluster's Kubernetes nodes, through Omni's proxy."""

    def __init__(self, door: KubernetesDoor, cluster: str) -> None:
        self._door = door
        self._cluster = cluster

    async def _ask(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> Any:
        status, response = await self._door.ask(self._cluster, method, path, body)
        if status >= 300:
            raise NotDone(str(response.get("message") or f"{method} {path}: {status}"))
        return response

    async def versions(self) -> dict[str, str]:
        """Return the kubelet version of each ready node."""
        nodes = (await self._ask("GET", "/api/v1/nodes"))["items"]
        return {
            node["metadata"]["name"]: node["status"]["nodeInfo"]["kubeletVersion"]
            for node in nodes
            if any(
                condition["type"] == "Ready" and condition["status"] == "True"
                for condition in node["status"].get("conditions", ())
            )
        }

    async def cordon(self, node: str, on: bool = True) -> None:
        """Cordon a node, or uncordon it if `on` is False."""
        await self._ask("PATCH", f"/api/v1/nodes/{quote(node)}", {"spec": {"unschedulable": on or None}})

    async def drain(self, node: str, seconds: float) -> None:
        """Evict a node's pods and wait for their deletion. Raise `NodeOperationError` on timeout."""
        pods: list[str] = []
        try:
            async with asyncio.timeout(seconds):
                while pods := await self._leaving(node):
                    for pod in pods:
                        await self._evict(pod)
                    await asyncio.sleep(AGAIN_S)
        except TimeoutError:
            reason = f"error when evicting pod {pods[0]}" if pods else "its pods could not be listed in time"
            raise NotDone(f'failed to drain node "{node}": {reason}') from None

    async def _leaving(self, node: str) -> list[str]:
        pods = (await self._ask("GET", f"/api/v1/pods?fieldSelector=spec.nodeName%3D{quote(node)}"))["items"]
        return [
            f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
            for pod in pods
            if not mirrored(pod)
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
        status, response = await self._door.ask(self._cluster, "POST", path, eviction)
        # 404: already deleted; 429: blocked by a disruption budget
        if status >= 300 and status not in (404, 429):
            raise NotDone(str(response.get("message") or status))
