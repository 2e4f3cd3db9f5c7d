"""The nodes of a cluster as Omni sees them in Kubernetes: who is ready, cordoned, drained, and in service again.

A drain is kubectl's (siderolabs/go-kubernetes v0.2.41 ``kubernetes/nodedrain``): within budgets, for 5 minutes.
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
    """Kubernetes refused, or pods did not go; the text is what Omni says of it."""


class Nodes:
    """The nodes of one cluster.

    Parameters
    ----------
    door
        By which Omni reaches the Kubernetes API of its clusters.
    """

    def __init__(self, door: KubernetesDoor, cluster: str) -> None:
        self._door = door
        self._cluster = cluster

    async def _ask(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> Any:
        status, answer = await self._door.ask(self._cluster, method, path, body)
        if status >= 300:
            raise NotDone(str(answer.get("message") or f"{method} {path}: {status}"))
        return answer

    async def versions(self) -> dict[str, str]:
        """Give the kubelet's version of each node that is ready."""
        nodes = (await self._ask("GET", "/api/v1/nodes"))["items"]
        return {
            node["metadata"]["name"]: node["status"]["nodeInfo"]["kubeletVersion"]
            for node in nodes
            if any(
                c["type"] == "Ready" and c["status"] == "True" for c in node["status"].get("conditions", ())
            )
        }

    async def cordon(self, node: str, on: bool = True) -> None:
        """Keep new pods away from a node, or let them come again."""
        await self._ask("PATCH", f"/api/v1/nodes/{quote(node)}", {"spec": {"unschedulable": on or None}})

    async def drain(self, node: str, seconds: float) -> None:
        """Evict the pods of a node and wait until they are gone.

        Raises
        ------
        NotDone
            They are not, in time; names one of them.
        """
        pods: list[str] = []
        try:
            async with asyncio.timeout(seconds):
                while pods := await self._leaving(node):
                    for pod in pods:
                        await self._evict(pod)
                    await asyncio.sleep(AGAIN_S)
        except TimeoutError:
            why = f"error when evicting pod {pods[0]}" if pods else "its pods could not be listed in time"
            raise NotDone(f'failed to drain node "{node}": {why}') from None

    async def _leaving(self, node: str) -> list[str]:
        pods = (await self._ask("GET", f"/api/v1/pods?fieldSelector=spec.nodeName%3D{quote(node)}"))["items"]
        return [
            f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
            for pod in pods
            if not mirrored(pod)
            and not any(o["kind"] == "DaemonSet" for o in pod["metadata"].get("ownerReferences") or ())
        ]

    async def _evict(self, pod: str) -> None:
        namespace, _, name = pod.partition("/")
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name, "namespace": namespace},
        }
        path = f"/api/v1/namespaces/{quote(namespace)}/pods/{quote(name)}/eviction"
        status, answer = await self._door.ask(self._cluster, "POST", path, eviction)
        if status >= 300 and status not in (404, 429):  # it is gone; its budget does not let it go yet
            raise NotDone(str(answer.get("message") or status))
