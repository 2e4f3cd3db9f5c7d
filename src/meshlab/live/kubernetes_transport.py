"""HTTPS transport for the Kubernetes API, with timeouts and failover between API servers."""

from __future__ import annotations

import json
import re
import socket
import ssl
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import urlencode, urlsplit

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.live import permission
from meshlab.live.circuit_breaker import CircuitBreaker
from meshlab.live.kubeconfig import Kubeconfig

if TYPE_CHECKING:
    from urllib3 import BaseHTTPResponse, PoolManager

Object = dict[str, Any]
"""A Kubernetes object or list as decoded JSON."""

Objects = list[Object]
POOL_SIZE = 16
"""Connections pooled per server. This exceeds the number of threads that read state for a plan."""
_ALL_SERVERS = "kubernetes"
"""The circuit breaker's key. A read fails only after it has tried every server."""


class KubernetesError(LiveError):
    """The Kubernetes API rejected a request, or no API server was reachable.

    Attributes
    ----------
    code
        The HTTP status, or 0 without a response.
    reason
        The status reason, such as NotFound or Conflict, or Unreachable without a response.
    """

    def __init__(self, message: str, code: int = 0, reason: str = "Unreachable") -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason

    @property
    def status(self) -> int:
        """The HTTP status; the same as ``code``."""
        return self.code


@dataclass(frozen=True)
class Timeouts:
    """Timeouts for Kubernetes requests, in seconds.

    `connect_s` limits connecting and `answer_s` limits each read.
    """

    connect_s: float = 3.0
    answer_s: float = 10.0


def create_pool(host: str, tls: ssl.SSLContext, size: int, **options: Any) -> PoolManager:
    """Create the connection pool for one API server. `options` are passed to urllib3.

    The certificate is verified against `host`, whichever address is dialled. The pool never retries, because the
    caller decides which server to try next.
    """
    import urllib3

    return urllib3.PoolManager(maxsize=size, ssl_context=tls, server_hostname=host, retries=False, **options)


def send_request(
    pool: PoolManager,
    method: str,
    url: str,
    headers: Mapping[str, str],
    body: bytes | None,
    content_type: str,
    **options: Any,
) -> BaseHTTPResponse:
    """Send one request to one API server, without retries or redirects. `options` are passed to urllib3."""
    if body is not None:
        headers = {**headers, "Content-Type": content_type}
    with log_call("kubernetes", method, url) as call:
        response = pool.request(
            method, url, body=body, headers=headers, retries=False, redirect=False, **options
        )
        call.status = response.status
    return response


def encode_body(body: object) -> bytes | None:
    """Encode a request body as JSON. None means that the request has no body."""
    return None if body is None else json.dumps(body).encode()


def decode_object(body: str | bytes) -> Object:
    """Decode a response body. Return an empty dict if it is not a JSON object."""
    try:
        decoded = json.loads(body)
    except ValueError:
        return {}
    return decoded if isinstance(decoded, dict) else {}


class KubernetesTransport:
    """Sends each request to the first reachable API server.

    `dial` maps a server's host to the address to connect to. Empty `endpoints` selects the kubeconfig's server.
    """

    breaker: CircuitBreaker | None = None
    """If set, requests fail immediately after several consecutive reads of an object have failed."""

    def __init__(
        self,
        kubeconfig: Kubeconfig,
        dial: Callable[[str], str],
        timeouts: Timeouts,
        endpoints: Sequence[str] = (),
    ) -> None:
        self._timeouts = timeouts
        self._kubeconfig = kubeconfig
        self._headers = {"User-Agent": "meshlab", **kubeconfig.headers()}
        self._dial = dial
        # Per API server: its base URL with `{}` in place of the dialled address, and its connection pool.
        self._servers: list[tuple[str, Any]] = []
        self._hosts: list[str] = []
        for url in endpoints or (kubeconfig.server,):
            parsed_url = urlsplit(url)
            host = parsed_url.hostname or ""
            pool = create_pool(host, self.create_tls_context(), POOL_SIZE)
            self._hosts.append(host)
            self._servers.append((f"{parsed_url.scheme}://{{}}:{parsed_url.port or 443}", pool))
        # The index in `_servers` and `_hosts` of the server in use.
        self._current = 0
        # The discovery cache: API version -> kind -> APIResource.
        self._kinds: dict[str, dict[str, Object]] = {}

    def create_tls_context(self) -> ssl.SSLContext:
        """Create a TLS context for the API server. Raise `KubernetesError` if the certificates are invalid."""
        try:
            return self._kubeconfig.create_tls_context()
        except ValueError as error:
            raise KubernetesError(str(error)) from None

    def open_socket(self) -> socket.socket:
        """Open a dedicated TLS connection to the API server in use, for a protocol upgrade."""
        index = self._current  # another thread can fail over meanwhile
        server = urlsplit(self._resolve_url(index))
        tcp_socket = socket.create_connection((server.hostname, server.port or 443), self._timeouts.connect_s)
        tcp_socket.setsockopt(
            socket.IPPROTO_TCP, socket.TCP_NODELAY, 1
        )  # or each small message waits for an ack
        return self.create_tls_context().wrap_socket(tcp_socket, server_hostname=self._hosts[index])

    @property
    def timeouts(self) -> Timeouts:
        """The request timeouts."""
        return self._timeouts

    @property
    def hosts(self) -> tuple[str, ...]:
        """The hosts of all API servers."""
        return tuple(self._hosts)

    @property
    def auth_headers(self) -> dict[str, str]:
        """The Authorization header. Empty with client certificate authentication."""
        return {name: value for name, value in self._headers.items() if name == "Authorization"}

    def close(self) -> None:
        """Close the pooled connections."""
        for _, pool in self._servers:
            pool.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.server}>"

    @property
    def server(self) -> str:
        """Base URL of the API server in use, as it is dialled."""
        return self._resolve_url(self._current)

    def _resolve_url(self, index: int) -> str:
        """Return a server's current URL. Its address may change after the machine has been stopped."""
        return self._servers[index][0].format(self._dial(self._hosts[index]))

    @property
    def host(self) -> str:
        """The host of the current API server, as listed in its certificate."""
        return self._hosts[self._current]

    def fail_over(self) -> None:
        """Switch to the next API server."""
        self._current = (self._current + 1) % len(self._servers)

    def _list_failover_order(self) -> list[int]:
        """Return the indexes of all servers, starting with the current one."""
        start_index = self._current
        return [*range(start_index, len(self._servers)), *range(start_index)]

    # --- calls -------------------------------------------------------------------------------------------------

    @contextmanager
    def _report_to_breaker(self) -> Iterator[None]:
        """Record whether the API served a read. Not for proxied requests, which also fail when one pod is down."""
        breaker = self.breaker
        if breaker is None:
            yield
            return
        try:
            yield
        except KubernetesError as error:
            if error.code == 0 or error.code >= 500:
                breaker.record_failure(_ALL_SERVERS, error)
            else:
                breaker.record_success(_ALL_SERVERS)
            raise
        breaker.record_success(_ALL_SERVERS)

    def open_get(self, path: str, headers: Mapping[str, str], timeout_s: float) -> Any:
        """Send a GET with additional headers. Return the unread urllib3 response, whatever its status."""
        return self._open("GET", path, None, "", timeout_s, headers)[1]

    def _open(
        self,
        method: str,
        path: str,
        body: bytes | None,
        content_type: str,
        read_timeout_s: float | None,
        extra_headers: Mapping[str, str] | None = None,
        *,
        untried: list[int] | None = None,
    ) -> tuple[int, Any]:
        """Try each server, starting with the current one, and return the first (status, response).

        `untried` limits the request to these server indexes. Each is removed from the list when it is tried.
        """
        import urllib3

        if breaker := self.breaker:
            breaker.raise_if_open(_ALL_SERVERS)
        failures = []
        if untried is None:
            untried = self._list_failover_order()
        while untried:
            index = untried.pop(0)
            url = self._hosts[index]
            pool = self._servers[index][1]
            headers = {**(extra_headers or {}), **self._headers}
            timeout = urllib3.Timeout(
                connect=self._timeouts.connect_s, read=read_timeout_s or self._timeouts.answer_s
            )
            permission.check_allowed()
            try:
                url = self._resolve_url(index)
                response = send_request(
                    pool,
                    method,
                    url + path,
                    headers,
                    body,
                    content_type,
                    timeout=timeout,
                    preload_content=False,
                )
                return int(response.status), response
            except (urllib3.exceptions.HTTPError, LiveError) as error:
                failures.append(f"{url}: {error_text(error)}")
                if self._current == index:  # concurrent failures must not rotate back to this server
                    self.fail_over()
        raise KubernetesError("no Kubernetes API server answers: " + "; ".join(failures))

    def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        content_type: str = "application/json",
    ) -> Object:
        """Send a request and decode the JSON response.

        The request must be idempotent, because a server that timed out may have processed it.

        Raises
        ------
        KubernetesError
            The API refused or no server answered.
        """
        text = self.text(method, path, query=query, body=body, content_type=content_type)
        decoded: Object = json.loads(text) if text.strip() else {}
        return decoded

    def text(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        content_type: str = "application/json",
    ) -> str:
        """Send a request and return the response as text, for logs and health checks.

        Raises
        ------
        KubernetesError
            The API refused or no server answered.
        """
        import urllib3

        if query:
            path += "?" + urlencode(query)
        data = encode_body(body)
        failure = KubernetesError(f"no Kubernetes API server sent a complete response to {method} {path}")
        untried = self._list_failover_order()
        while untried:
            try:
                status, response = self._open(method, path, data, content_type, None, untried=untried)
            except KubernetesError:
                if not failure.code:
                    raise
                break  # an earlier server's response explains more than these servers' silence
            try:
                text = response.data.decode(errors="replace")
            except urllib3.exceptions.HTTPError:
                self.fail_over()
                continue
            finally:
                response.release_conn()
            if status < 400:
                return str(text)
            failure = parse_api_error(status, text)
            if status < 500:
                break
            self.fail_over()  # each server uses its local etcd member, so the others may be healthy
            if method != "GET":
                break
        raise failure


def parse_api_error(status: int, text: str) -> KubernetesError:
    body = decode_object(text)
    message = body.get("message") or text.strip()[:300] or f"HTTP {status}"
    return KubernetesError(f"Kubernetes: {message}", status, body.get("reason", ""))


def error_text(error: Exception) -> str:
    """An urllib3 error without its chain of object representations."""
    text = str(getattr(error, "reason", None) or error)
    return re.sub(r"^HTTPS?Connection\w*\(.*?\): ", "", text.rpartition(">: ")[2] or text)
