"""In-cluster Kubernetes API access for Vault servers that run as local processes.

A real pod has a token under /var/run/secrets and finds the API through cluster DNS. A local process has
neither, so this module proxies its TokenReviews and labels its pod. Both impersonate the pod's service account,
so RBAC still applies.
"""

import asyncio
import base64
import contextlib
import json
import re
import socket
import ssl
from collections.abc import Callable
from typing import Any

from meshlab.emulate.kubernetes.client.client import MERGE_PATCH, KubeClient, KubeError
from meshlab.emulate.network.sockets import Address, Listener
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.processes.tasks import cancel_and_wait, repeat_forever
from meshlab.live.listener import open_streams

API_HOST = b"kubernetes.default.svc"
TOKEN_REVIEWS_PATH = "/apis/authentication.k8s.io/v1/tokenreviews"
POLL_INTERVAL_S = 1.0


class InClusterProxy:
    """A proxy between the Vault pods of one machine and the Kubernetes API.

    Parameters
    ----------
    create_admin_client
        Returns a new client that may impersonate any service account.
    get_server_tls
        Returns the API server's TLS context.
    """

    def __init__(
        self,
        machine: str,
        pods: LocalPodRuntime,
        create_admin_client: Callable[[], KubeClient],
        get_server_tls: Callable[[], ssl.SSLContext],
    ) -> None:
        self._machine = machine
        self._pods = pods
        self._create_admin_client = create_admin_client
        self._get_server_tls = get_server_tls
        self._listener = Listener("127.0.0.1", 0, self._handle_connection)
        self._published_states: dict[str, tuple[float | None, bool]] = {}
        """By pod key, the container's start time and whether it was the leader when last labelled."""
        self._label_task = asyncio.create_task(
            repeat_forever(self._update_leader_labels, POLL_INTERVAL_S), name=f"labels on {machine}"
        )
        pods.proxies[machine] = self._listener.port

    async def close(self) -> None:
        """Stop the proxy and the label updates."""
        self._pods.proxies.pop(self._machine, None)
        await cancel_and_wait(self._label_task)
        await self._listener.shut_down()

    async def _update_leader_labels(self) -> None:
        """Label each pod with whether its server is the leader, like ``service_registration "kubernetes"``."""
        for key, container in self._pods.containers(self._machine):
            if not container.active_label:
                continue
            active = await container.is_vault_active()
            if active is None:  # An unresponsive server does not change its label.
                continue
            state = container.started_at, active
            if self._published_states.get(key) != state:
                # A request that times out may still be stored, so the label is unknown until one succeeds.
                self._published_states.pop(key, None)
                namespace, _, name = key.partition("/")
                patch = {"metadata": {"labels": {container.active_label: json.dumps(active)}}}
                path = f"/api/v1/namespaces/{namespace}/pods/{name}"
                with contextlib.suppress(KubeError):
                    await self._request_as(container.account, "PATCH", path, patch, MERGE_PATCH)
                    self._published_states[key] = state

    async def _request_as(
        self, account: str, method: str, path: str, body: Any, content_type: str = "application/json"
    ) -> Any:
        client = self._create_admin_client()
        try:
            user = f"system:serviceaccount:{account}"
            return await client.request(
                method, path, body=body, content_type=content_type, timeout_s=5.0, acting_as=user
            )
        finally:
            await client.close()

    async def _handle_connection(self, client_socket: socket.socket, peer: Address) -> None:
        """Serve one CONNECT tunnel carrying one TokenReview. The proxy credentials name the service account."""
        reader, writer = await open_streams(client_socket)
        try:
            connect_head = await reader.readuntil(b"\r\n\r\n")
            if not re.match(rb"CONNECT %b(\.cluster\.local)?:443 " % re.escape(API_HOST), connect_head):
                await _write_json_response(writer, 502, {"message": "no such host"})
                return
            credentials = _get_header(connect_head, b"Proxy-Authorization").removeprefix(b"Basic ")
            account = base64.b64decode(credentials).decode()
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await writer.start_tls(self._get_server_tls())
            head = await reader.readuntil(b"\r\n\r\n")
            body = await reader.readexactly(int(_get_header(head, b"Content-Length") or 0))
            await _write_json_response(writer, *await self._forward_token_review(account, head, body))
        except OSError, EOFError, ValueError:
            return
        finally:
            writer.transport.abort()

    async def _forward_token_review(self, account: str, head: bytes, body: bytes) -> tuple[int, Any]:
        if not head.startswith(f"POST {TOKEN_REVIEWS_PATH} ".encode()):
            return 404, {"message": "the emulator forwards only TokenReviews from pods"}
        try:
            review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", **json.loads(body)}
            return 201, await self._request_as(account, "POST", TOKEN_REVIEWS_PATH, review)
        except KubeError as error:
            return error.code or 502, {"message": str(error)}


def _get_header(head: bytes, name: bytes) -> bytes:
    match = re.search(rb"(?im)^%b: *(.*?)\r$" % name, head)
    return match[1] if match else b""


async def _write_json_response(writer: asyncio.StreamWriter, code: int, payload: Any) -> None:
    body = json.dumps(payload).encode()
    head = f"HTTP/1.1 {code} \r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\nConnection: close"
    writer.write(f"{head}\r\n\r\n".encode() + body)
    await writer.drain()
