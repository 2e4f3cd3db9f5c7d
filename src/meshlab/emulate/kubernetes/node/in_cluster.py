"""In-cluster Kubernetes API access for Vault servers that run as local processes.

A real pod has a token under /var/run/secrets and finds the API through cluster DNS. A local process has
neither, so this module proxies its TokenReviews and labels its pod. Both impersonate the pod's service account,
so RBAC still applies.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
import socket
import ssl
from collections.abc import Callable
from typing import Any

from meshlab.emulate.kubernetes.client.client import MERGE, KubeClient, KubeError
from meshlab.emulate.network.sockets import Address, Listener
from meshlab.emulate.pods.pods import Pods
from meshlab.emulate.processes.tasks import again_and_again, end
from meshlab.live.listener import abort, streams

API = b"kubernetes.default.svc"
REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
LOOK_S = 1.0


class InCluster:
    """A proxy between the Vault pods of one machine and the Kubernetes API.

    Parameters
    ----------
    create_admin_client
        Returns a new client that may impersonate any service account.
    get_server_tls
        Returns the API server's TLS context.
    """

    def __init__(
        self, machine: str, pods: Pods, admin: Callable[[], KubeClient], serving: Callable[[], ssl.SSLContext]
    ) -> None:
        self._machine = machine
        self._pods = pods
        self._admin = admin
        self._serving = serving
        self._door = Listener("127.0.0.1", 0, self._proxy)
        self._told: dict[str, tuple[float | None, bool]] = {}
        self._labelling = asyncio.create_task(
            again_and_again(self._label, LOOK_S), name=f"labels on {machine}"
        )
        pods.proxies[machine] = self._door.port

    async def close(self) -> None:
        """Stop the proxy and the label updates."""
        self._pods.proxies.pop(self._machine, None)
        await end(self._labelling)
        await self._door.end()

    async def _label(self) -> None:
        """Label each pod with whether its server is the leader, like ``service_registration "kubernetes"``."""
        for key, container in self._pods.containers(self._machine):
            if not container.label:
                continue
            state = container.started_at, await container.leads()
            if self._told.get(key) != state:
                namespace, _, name = key.partition("/")
                patch = {"metadata": {"labels": {container.label: json.dumps(state[1])}}}
                path = f"/api/v1/namespaces/{namespace}/pods/{name}"
                with contextlib.suppress(KubeError):
                    await self._as(container.account, "PATCH", path, patch, MERGE)
                    self._told[key] = state

    async def _as(
        self, account: str, method: str, path: str, body: Any, kind: str = "application/json"
    ) -> Any:
        client = self._admin()
        try:
            user = f"system:serviceaccount:{account}"
            return await client.request(
                method, path, body=body, content_type=kind, timeout_s=5.0, acting_as=user
            )
        finally:
            await client.close()

    async def _proxy(self, accepted: socket.socket, peer: Address) -> None:
        """Serve one CONNECT tunnel carrying one TokenReview. The proxy credentials name the service account."""
        reader, writer = await streams(accepted)
        try:
            connect_head = await reader.readuntil(b"\r\n\r\n")
            if not re.match(rb"CONNECT %b(\.cluster\.local)?:443 " % re.escape(API), connect_head):
                await _answer(writer, 502, {"message": "no such host"})
                return
            credentials = _header(connect_head, b"Proxy-Authorization").removeprefix(b"Basic ")
            account = base64.b64decode(credentials).decode()
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await writer.start_tls(self._serving())
            head = await reader.readuntil(b"\r\n\r\n")
            body = await reader.readexactly(int(_header(head, b"Content-Length") or 0))
            await _answer(writer, *await self._reviewed(account, head, body))
        except (OSError, EOFError, ValueError):
            return
        finally:
            abort(writer.transport)

    async def _reviewed(self, account: str, head: bytes, body: bytes) -> tuple[int, Any]:
        if not head.startswith(f"POST {REVIEWS} ".encode()):
            return 404, {"message": "the emulator forwards only TokenReviews from pods"}
        try:
            review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", **json.loads(body)}
            return 201, await self._as(account, "POST", REVIEWS, review)
        except KubeError as error:
            return error.code or 502, {"message": str(error)}


def _header(head: bytes, name: bytes) -> bytes:
    match = re.search(rb"(?im)^%b: *(.*?)\r$" % name, head)
    return match[1] if match else b""


async def _answer(writer: asyncio.StreamWriter, code: int, said: Any) -> None:
    body = json.dumps(said).encode()
    head = f"HTTP/1.1 {code} \r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\nConnection: close"
    writer.write(f"{head}\r\n\r\n".encode() + body)
    await writer.drain()
