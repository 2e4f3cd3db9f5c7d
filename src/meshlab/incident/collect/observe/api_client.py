"""A Kubernetes API client that hedges probe requests across endpoints.

A normal client waits a long time before it fails over, and an observer would mistake that wait for an outage.
This client also sends the request to the next endpoint after `HEDGE_DELAY_S` and uses the first response. All
requests must be idempotent. The delay grows when all responses are slow, to avoid adding load to a busy API.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from functools import partial
from itertools import chain
from time import monotonic
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from meshlab.base.units import humanize_duration
from meshlab.incident.collect.observe.probes import NoResponseError, ProbePathError
from meshlab.live.errors import NoRouteError
from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.kubernetes_transport import create_pool, decode_object, encode_body, send_request
from meshlab.live.secret import Secret
from meshlab.model import InputError

if TYPE_CHECKING:
    from urllib3 import PoolManager

HEDGE_DELAY_S = 0.6
HEDGE_LATENCY_FACTOR = 4.0
"""Hedge a request only after this multiple of the mean latency."""
LATENCY_SMOOTHING = 0.2
"""The weight of each response in the moving average of latency."""
API_TIMEOUT_S = 4.0
THREADS = 48
PORT = 6443
OMNI_PROXY_ERROR = (502, b"proxy error")
"""Omni's response when it reaches no API server (v1.10.4 ``internal/backend/k8sproxy/proxy.go``)."""


def compute_hedge_delay(mean_latency_s: float, timeout_s: float) -> float:
    """Return the seconds before trying the next endpoint, leaving it half the timeout if possible."""
    return max(HEDGE_DELAY_S, min(HEDGE_LATENCY_FACTOR * mean_latency_s, timeout_s / 2))


@dataclass(frozen=True)
class ApiProbeResponse:
    """An HTTP response and the name of the endpoint that sent it."""

    endpoint: str
    status: int
    body: bytes

    @property
    def data(self) -> dict[str, Any]:
        """The body as a JSON object, or an empty dict if it is not one."""
        return decode_object(self.body)

    @property
    def is_api_status(self) -> bool:
        """Whether this is a Status object from the API server, as opposed to a proxied pod's response."""
        return self.data.get("kind") == "Status" and "apiVersion" in self.data

    @property
    def message(self) -> str:
        """The error message, or the HTTP status if there is none."""
        return str(self.data.get("message") or f"HTTP {self.status}")[:300]

    @property
    def is_usable(self) -> bool:
        """Whether the status is below 500, or the response comes from a proxied pod."""
        return self.status < 500 or not self.is_api_status


class _Endpoint:
    """The current address and connection pool of one API server, or of a proxy for several.

    `relay` names the proxy, and is empty for a direct connection. `route_error` is empty while there is a route.
    """

    def __init__(
        self, host: str, port: int, dial: Callable[[str], str], pool: PoolManager, relay: str = ""
    ) -> None:
        self._relay = relay
        self._host = host
        self._port = port
        self._dial = dial
        self._pool = pool
        self._resolve_lock = threading.Lock()
        self._address = host
        self.route_error = ""
        self._resolve_address()

    def _resolve_address(self) -> None:
        with self._resolve_lock:
            try:
                self._address = self._dial(self._host)
                self.route_error = ""
            except NoRouteError as error:
                self.route_error = str(error)

    def _resolve_in_background(self) -> None:
        """Refresh the address without blocking requests. The cloud API or SSH host may be slow or down."""
        if not self._resolve_lock.locked():
            threading.Thread(target=self._resolve_address, name=f"look-for-{self._host}", daemon=True).start()

    def request(
        self, method: str, path: str, body: bytes | None, content_type: str, headers: Mapping[str, str]
    ) -> tuple[int, bytes]:
        """Send a request and return the status and body.

        Raises
        ------
        NoResponseError
            The endpoint did not respond in time.
        ProbePathError
            There is no route to the endpoint.
        """
        import urllib3

        if self.route_error:
            self._resolve_in_background()
            raise ProbePathError(self.route_error)
        url = f"https://{self._address}:{self._port}{path}"
        try:
            response = send_request(self._pool, method, url, headers, body, content_type)
        except urllib3.exceptions.HTTPError as error:
            self._resolve_in_background()
            connect_errors = (urllib3.exceptions.NewConnectionError, urllib3.exceptions.ConnectTimeoutError)
            if self._relay and isinstance(error, connect_errors):
                raise ProbePathError(f"{self._relay} does not answer") from None
            raise NoResponseError(type(error).__name__) from None
        if self._relay and (response.status, response.data.strip()) == OMNI_PROXY_ERROR:
            raise NoResponseError(f"{self._relay} reaches no API server")
        return response.status, response.data

    def close(self) -> None:
        self._pool.clear()


class ApiProbeClient:
    """A Kubernetes API client with fast failover between endpoints.

    Parameters
    ----------
    endpoints
        Cluster addresses by machine name.
    kubeconfig
        Credentials and the CA to trust.
    dial
        Maps a cluster address to the address to connect to. It is called again after each connection
        failure, because a machine may return with a new address.
    timeout_s
        The time after which the API counts as unresponsive.
    relay
        The name of the proxy, if the endpoints are proxies. A proxy outage is not an API outage.
    allow_unreachable
        Start even if no endpoint has a route. Each request then looks for one.

    Raises
    ------
    InputError
        The kubeconfig cannot be used.
    NoRouteError
        No endpoint has a route.
    """

    def __init__(
        self,
        endpoints: Mapping[str, str],
        kubeconfig: Secret[str],
        *,
        dial: Callable[[str], str] = lambda address: address,
        port: int = PORT,
        timeout_s: float = API_TIMEOUT_S,
        relay: str = "",
        allow_unreachable: bool = False,
    ) -> None:
        import urllib3

        try:
            config = Kubeconfig.read(kubeconfig)
            context, self._headers = config.create_tls_context(), config.headers()
        except ValueError as error:
            raise InputError.single(
                "kubeconfig", f"cannot be used: {error}", "fetch it again from a control-plane machine"
            ) from None
        self.timeout_s = timeout_s
        self.servers = () if relay else tuple(endpoints)
        """The machines whose API servers can be addressed individually."""
        self._endpoint_order = list(endpoints)
        timeout = urllib3.Timeout(connect=timeout_s / 2, read=timeout_s)
        self._endpoints = {
            name: _Endpoint(
                address, port, dial, create_pool(address, context, THREADS, timeout=timeout), relay
            )
            for name, address in endpoints.items()
        }
        route_errors = {
            name: endpoint.route_error for name, endpoint in self._endpoints.items() if endpoint.route_error
        }
        if route_errors and len(route_errors) == len(self._endpoints) and not allow_unreachable:
            raise NoRouteError("; ".join(dict.fromkeys(route_errors.values())))
        self._lock = threading.Lock()
        self._mean_latency_s = 0.0
        self._executor = ThreadPoolExecutor(THREADS, thread_name_prefix="api-probe")

    def close(self) -> None:
        """Close the connections. Requests in flight run until they time out."""
        self._executor.shutdown(wait=False, cancel_futures=True)
        for endpoint in self._endpoints.values():
            endpoint.close()

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        content_type: str = "application/json",
        headers: Mapping[str, str] = MappingProxyType({}),
        timeout_s: float = 0.0,
    ) -> ApiProbeResponse:
        """Return the first usable response from any endpoint, or else the last server error.

        Raises
        ------
        NoResponseError
            No endpoint responded in time.
        ProbePathError
            No endpoint has a route.
        """
        timeout_s = timeout_s or self.timeout_s
        deadline = monotonic() + timeout_s
        with self._lock:
            untried_endpoints = list(self._endpoint_order)
        hedge_s = compute_hedge_delay(self._mean_latency_s, timeout_s)
        pending: dict[Future[ApiProbeResponse], str] = {}
        sent_at: dict[str, float] = {}
        error_response: ApiProbeResponse | None = None
        errors: list[str] = []
        unresponsive = False
        send = partial(
            self._send_to_endpoint,
            method=method,
            path=path,
            body=body,
            content_type=content_type,
            headers=headers,
        )
        while monotonic() < deadline:
            if untried_endpoints:
                name = untried_endpoints.pop(0)
                sent_at[name] = monotonic()
                pending[self._executor.submit(send, name)] = name
            wait_s = min(hedge_s if untried_endpoints else deadline - monotonic(), deadline - monotonic())
            done, _ = wait(pending, timeout=max(0.0, wait_s), return_when=FIRST_COMPLETED)
            for future in done:
                name = pending.pop(future)
                try:
                    reply = future.result()
                except (NoResponseError, ProbePathError) as error:
                    errors.append(f"{name}: {error}")
                    unresponsive = unresponsive or isinstance(error, NoResponseError)
                    continue
                if reply.is_usable:
                    self._prefer(name)
                    latency_s = monotonic() - sent_at[name]
                    self._mean_latency_s += LATENCY_SMOOTHING * (latency_s - self._mean_latency_s)
                    return reply
                error_response = reply
            if not pending and not untried_endpoints:
                break
        if error_response is not None:
            return error_response
        reason = "; ".join(errors) or f"no API server answered within {humanize_duration(timeout_s)}"
        raise NoResponseError(reason) if unresponsive or pending else ProbePathError(reason)

    def read(self, path: str, endpoint: str = "") -> ApiProbeResponse:
        """GET a potentially large body from `endpoint`, or from the first endpoint that serves it.

        Endpoints are tried in sequence to avoid duplicate downloads. There is no timeout while data arrives.
        Endpoints that return a server error are retried once, because all of them fail during an etcd election.

        Raises
        ------
        NoResponseError
            No endpoint responded in time.
        ProbePathError
            No endpoint has a route, or `endpoint` cannot be addressed individually.
        """
        if endpoint and endpoint not in self._endpoints:
            raise ProbePathError(
                f"{', '.join(self._endpoints)} routes to any API server and cannot target {endpoint}"
            )
        with self._lock:
            names = [endpoint] if endpoint else list(self._endpoint_order)
        error_responses: dict[str, ApiProbeResponse] = {}
        errors: list[NoResponseError | ProbePathError] = []
        for name in chain(names, error_responses):
            try:
                reply = self._send_to_endpoint(name, "GET", path, None)
            except (NoResponseError, ProbePathError) as error:
                errors.append(type(error)(f"{name}: {error}"))
                continue
            if reply.is_usable:
                if not endpoint:
                    self._prefer(name)
                return reply
            error_responses[name] = reply
        if error_responses:
            return next(reversed(error_responses.values()))
        reason = "; ".join(map(str, errors))
        unresponsive = any(isinstance(error, NoResponseError) for error in errors)
        raise NoResponseError(reason) if unresponsive else ProbePathError(reason)

    def _prefer(self, name: str) -> None:
        """Try this endpoint first on the next request."""
        with self._lock:
            if self._endpoint_order[0] != name:
                self._endpoint_order.remove(name)
                self._endpoint_order.insert(0, name)

    def _send_to_endpoint(
        self,
        name: str,
        method: str,
        path: str,
        body: object,
        content_type: str = "",
        headers: Mapping[str, str] = MappingProxyType({}),
    ) -> ApiProbeResponse:
        all_headers = {**headers, **self._headers}
        status, content = self._endpoints[name].request(
            method, path, encode_body(body), content_type, all_headers
        )
        return ApiProbeResponse(name, status, content)
