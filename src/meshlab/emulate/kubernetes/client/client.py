"""The Kubernetes API client of the kubelets and controllers, with KubePrism-style failover between API servers.

KubePrism is the load balancer that Talos runs on each machine. It checks every API server every 20 s with a 15
s timeout. Connections to an unresponsive server close after 30 s (TCP user timeout).
"""

import asyncio
import json
import ssl
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

import aiohttp

from meshlab.emulate.kubernetes.objects.resources import ApiResource
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.network.https import create_client_session
from meshlab.emulate.processes.tasks import cancel_and_wait

MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_MERGE_PATCH = "application/strategic-merge-patch+json"
_MAX_IDLE_PERIODS = 3
"""A watch is closed after this many consecutive `idle_timeout_s` periods without data."""


class KubeError(Exception):
    """A failed API request. ``code`` is the HTTP status, or 0 if no API server responded."""

    def __init__(self, code: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason


@contextmanager
def ignore_status(*codes: int) -> Iterator[None]:
    """Suppress a `KubeError` that has one of these HTTP statuses."""
    try:
        yield
    except KubeError as error:
        if error.code not in codes:
            raise


@dataclass(frozen=True)
class BalancerTimes:
    """KubePrism's health check interval and timeouts (Talos 1.11-1.14)."""

    check_interval_s: float = 20.0
    check_timeout_s: float = 15.0
    idle_timeout_s: float = 30.0
    dial_timeout_s: float = 15.0


def build_resource_path(
    resource: ApiResource, namespace: str = "", name: str = "", subresource: str = ""
) -> str:
    """Return the URL path of a collection, object or subresource."""
    path = f"/{resource.path}"
    if namespace and resource.namespaced:
        path += f"/namespaces/{quote(namespace)}"
    path += f"/{resource.plural}"
    for part in (name, subresource):
        if part:
            path += f"/{quote(part)}"
    return path


class KubeClient:
    """An asynchronous client of the Kubernetes API over one or several API servers.

    Parameters
    ----------
    servers
        Base URLs such as ``https://127.20.1.11:6443``; one is used until it fails, then the next that is healthy.
    context
        TLS: the cluster CA and this client's certificate.
    local_addr
        Source address of the connections (the loopback address of the machine this client runs on).
    agent
        User agent; its first word is the field manager of writes.
    """

    def __init__(
        self,
        servers: Sequence[str],
        context: ssl.SSLContext,
        *,
        local_addr: str | None = None,
        agent: str = "meshlab",
        times: BalancerTimes | None = None,
    ) -> None:
        if not servers:
            raise ValueError("a Kubernetes client needs at least one API server")
        self._servers = list(servers)
        self._context = context
        self._local_addr = local_addr
        self._agent = agent
        self._times = times or BalancerTimes()
        self._healthy = dict.fromkeys(servers, True)
        self._current_server = self._servers[0]
        self._is_first_request = True
        self._session: aiohttp.ClientSession | None = None
        self._health_check_task: asyncio.Task[None] | None = None

    @property
    def server(self) -> str:
        """The API server in use."""
        return self._current_server

    def _get_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            headers = {"User-Agent": self._agent, "Accept": "application/json"}
            self._session = create_client_session(self._local_addr, headers=headers, read_bufsize=4 << 20)
            self._health_check_task = asyncio.create_task(
                self._run_health_checks(), name=f"health checks of {self._agent}"
            )
        return self._session

    async def close(self) -> None:
        """Stop the health checks and close all connections."""
        await cancel_and_wait(self._health_check_task)
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def _run_health_checks(self) -> None:
        while True:
            await asyncio.sleep(self._times.check_interval_s)
            await asyncio.gather(*(self._update_health(server) for server in self._servers))
            if not self._healthy[self._current_server]:
                self._fail_over(self._current_server)

    async def _update_health(self, server: str) -> None:
        self._healthy[server] = await self._is_reachable(server)

    async def _is_reachable(self, server: str) -> bool:
        client_timeout = aiohttp.ClientTimeout(total=self._times.check_timeout_s)
        try:
            async with self._get_session().get(
                server + "/version", ssl=self._context, timeout=client_timeout
            ) as response:
                await response.read()
                return True
        except TimeoutError, aiohttp.ClientError, OSError:
            return False

    def _fail_over(self, failed_server: str) -> None:
        """Switch to the next healthy server, or simply to the next server if none is healthy."""
        # A concurrent request may already have switched servers.
        if failed_server != self._current_server:
            return
        index = self._servers.index(failed_server)
        candidates = self._servers[index + 1 :] + self._servers[:index]
        fallback = candidates[0] if candidates else failed_server
        self._current_server = next((server for server in candidates if self._healthy[server]), fallback)

    async def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        content_type: str = "application/json",
        timeout_s: float | None = None,
        acting_as: str = "",
    ) -> Object:
        """Send a request and return the decoded response. ``acting_as`` names a user to impersonate.

        The first request tries each server, because a new client has no health check results yet.

        Raises
        ------
        KubeError
            The request was rejected or got no response. In the latter case, the next request uses another server.
        """
        data = None if body is None else json.dumps(body)
        headers = {"Content-Type": content_type if data else "", "Impersonate-User": acting_as}
        retries = len(self._servers) - 1 if self._is_first_request else 0
        self._is_first_request = False
        while True:
            try:
                return await self._send(method, path, query, data, headers, timeout_s)
            except KubeError as error:
                if error.code or not retries:
                    raise
                retries -= 1

    async def _send(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None,
        data: str | None,
        headers: Mapping[str, str],
        timeout_s: float | None,
    ) -> Object:
        """Send a request to the current server, and fail over if it does not respond."""
        server = self._current_server
        client_timeout = aiohttp.ClientTimeout(
            total=timeout_s or self._times.idle_timeout_s, sock_connect=self._times.dial_timeout_s
        )
        try:
            async with self._get_session().request(
                method,
                server + path,
                params=query,
                data=data,
                headers={name: value for name, value in headers.items() if value},
                ssl=self._context,
                timeout=client_timeout,
            ) as response:
                text = await response.text()
                code = response.status
        except TimeoutError:
            self._fail_over(server)
            raise KubeError(0, "Timeout", f"{server} did not answer {method} {path}") from None
        except (aiohttp.ClientError, OSError) as error:
            self._fail_over(server)
            raise KubeError(0, "Unavailable", f"{server}: {error}") from None
        return _decode_response(code, text)

    # --- objects -----------------------------------------------------------------------------------------------

    async def get(
        self, resource: ApiResource, namespace: str, name: str, *, timeout_s: float | None = None
    ) -> Object:
        """Fetch an object by name."""
        return await self.request("GET", build_resource_path(resource, namespace, name), timeout_s=timeout_s)

    async def list(
        self, resource: ApiResource, namespace: str = "", *, query: Mapping[str, str] | None = None
    ) -> Object:
        """Fetch a list object and fill in ``kind`` and ``apiVersion`` on its items."""
        listing = await self.request("GET", build_resource_path(resource, namespace), query=query)
        for item in listing["items"]:
            item.setdefault("kind", resource.kind)
            item.setdefault("apiVersion", resource.api_version)
        return listing

    async def create(self, resource: ApiResource, item: Object, *, timeout_s: float | None = None) -> Object:
        """Create an object in the namespace set in its metadata."""
        item = {"apiVersion": resource.api_version, "kind": resource.kind, **item}
        namespace = item["metadata"].get("namespace", "")
        return await self.request(
            "POST", build_resource_path(resource, namespace), body=item, timeout_s=timeout_s
        )

    async def update(
        self, resource: ApiResource, item: Object, subresource: str = "", *, timeout_s: float | None = None
    ) -> Object:
        """Replace an object. Fail with a conflict (409) if it has changed since it was read."""
        metadata = item["metadata"]
        path = build_resource_path(resource, metadata.get("namespace", ""), metadata["name"], subresource)
        return await self.request("PUT", path, body=item, timeout_s=timeout_s)

    async def patch(
        self,
        resource: ApiResource,
        namespace: str,
        name: str,
        body: Any,
        subresource: str = "",
    ) -> Object:
        """Apply a strategic merge patch to an object."""
        path = build_resource_path(resource, namespace, name, subresource)
        return await self.request("PATCH", path, body=body, content_type=STRATEGIC_MERGE_PATCH)

    async def delete(
        self, resource: ApiResource, namespace: str, name: str, options: Object | None = None
    ) -> Object:
        """Delete an object. ``options`` is a DeleteOptions body."""
        return await self.request(
            "DELETE", build_resource_path(resource, namespace, name), body=options or {}
        )

    async def watch(
        self, resource: ApiResource, *, query: Mapping[str, str]
    ) -> AsyncGenerator[tuple[str, Object]]:
        """Yield (event type, object) pairs from the query's ``resourceVersion`` until the stream ends.

        Raises
        ------
        KubeError
            The connection failed or timed out, or the API returned an error. After a 410, list again.
        """
        server = self._current_server
        client_timeout = aiohttp.ClientTimeout(total=None, sock_connect=self._times.dial_timeout_s)
        params = {**query, "watch": "1"}
        try:
            async with self._get_session().get(
                server + build_resource_path(resource),
                params=params,
                ssl=self._context,
                timeout=client_timeout,
            ) as response:
                if response.status != 200:
                    _decode_response(response.status, await response.text())
                while line := await self._read_watch_line(response, server):
                    event = json.loads(line)
                    if event["type"] == "ERROR":
                        raise _convert_status_to_error(event["object"])
                    yield event["type"], event["object"]
        except (aiohttp.ClientError, OSError, ValueError) as error:
            self._fail_over(server)
            raise KubeError(0, "Unavailable", f"{server}: {error}") from None

    async def _read_watch_line(self, response: aiohttp.ClientResponse, server: str) -> bytes:
        """Read the next line. After each idle period, probe the server, as an HTTP/2 ping would.

        The probe uses another connection and cannot detect a dead stream. A watch that stays idle for too long,
        without even a bookmark, is therefore closed regardless.
        """
        read_task = asyncio.ensure_future(response.content.readline())
        try:
            for _ in range(_MAX_IDLE_PERIODS):
                done, _ = await asyncio.wait([read_task], timeout=self._times.idle_timeout_s)
                if done:
                    return read_task.result()
                if server != self._current_server or not await self._is_reachable(server):
                    self._fail_over(server)
                    raise KubeError(0, "Timeout", f"{server} stopped responding")
            return b""
        finally:
            await cancel_and_wait(read_task)
            if not read_task.cancelled():
                # Retrieve any exception, so that asyncio does not log it as unhandled.
                read_task.exception()


def _decode_response(code: int, text: str) -> Object:
    try:
        body = json.loads(text) if text.strip() else {}
    except ValueError:
        body = {"message": text.strip()}
    if code >= 400:
        raise _convert_status_to_error({"code": code, **body})
    decoded: Object = body
    return decoded


def _convert_status_to_error(status: Object) -> KubeError:
    return KubeError(int(status.get("code", 500)), status.get("reason", ""), status.get("message", ""))
