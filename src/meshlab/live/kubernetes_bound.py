"""The Kubernetes API over the user's own `ApiClient` or kubeconfig context.

Requests go through its connection pool (CA, client certificate, proxy) with its default headers and its current
token. `call_api` is not used: its signature differs between releases, and it retries writes.
"""

import socket
import threading
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

import urllib3

from meshlab.live.clients import describe_client_error, without_userinfo
from meshlab.live.kube_context import KubeContext
from meshlab.live.kubernetes import KubernetesApi
from meshlab.live.kubernetes_transport import KubernetesError, Timeouts

_REFRESH_LOCK = threading.Lock()
"""An `ApiClient` refreshes its token without a lock, so each thread would start its own credential plugin."""


class BoundKubernetesApi(KubernetesApi):
    """A `KubernetesApi` that borrows the user's client. Closing it leaves that client open."""

    def __init__(self, client: Any, timeouts: Timeouts) -> None:
        self._pool = _AuthenticatedPool(
            client if isinstance(client, KubeContext) else _BorrowedClient(client)
        )
        self._timeouts = timeouts
        self._headers = {"Accept": "application/json"}
        self._hosts = [urlsplit(self._resolve_url(0)).hostname or ""]
        self._servers = [("", self._pool)]
        self._current = 0
        self._kinds = {}

    def _resolve_url(self, index: int) -> str:
        return self._pool.access.server

    def authenticate(self) -> None:
        """Refresh the credential now, and use it for all further requests of this object."""
        self._pool.pinned_headers = self._pool.access.headers()

    @property
    def auth_headers(self) -> dict[str, str]:
        """The client's headers, including authorization and impersonation."""
        return dict(self._pool.headers())

    def open_socket(self) -> socket.socket:
        """Open a dedicated connection with the TLS and proxy settings of the client's pool."""
        pool: Any = self._pool.access.pool.connection_from_url(self.server)
        # urllib3 has no public way to take a connection out of a pool for a protocol upgrade.
        connection = pool._new_conn()
        connection.timeout = self._timeouts.connect_s
        try:
            if pool.proxy is not None and self.server.startswith("https:"):
                pool._prepare_proxy(connection)
            else:
                connection.connect()
        except urllib3.exceptions.HTTPError as error:
            connection.close()
            raise OSError(without_userinfo(str(error))) from None
        api_socket: socket.socket = connection.sock
        return api_socket

    def close(self) -> None:
        """Do nothing: the connections belong to the user."""


class _BorrowedClient:
    """An `ApiClient` with the interface of `KubeContext`."""

    def __init__(self, client: Any) -> None:
        self._client = client

    @property
    def server(self) -> str:
        return without_userinfo(str(self._client.configuration.host)).rstrip("/")

    @property
    def pool(self) -> Any:
        return self._client.rest_client.pool_manager

    def headers(self) -> Mapping[str, str]:
        """Return the headers the client would send now. This runs its token refresh hook."""
        headers = dict(self._client.default_headers)
        if self._client.cookie:
            headers["Cookie"] = self._client.cookie
        try:
            with _REFRESH_LOCK:
                settings = self._client.configuration.auth_settings().values()
        except Exception as error:
            raise KubernetesError(
                f"cannot refresh the token: {describe_client_error('kubernetes', error)}"
            ) from None
        headers |= {
            auth["key"]: auth["value"] for auth in settings if auth["in"] == "header" and auth["value"]
        }
        return {name.title(): value for name, value in headers.items()}


class _AuthenticatedPool:
    """Adds the client's headers to each request and sends it through the client's pool."""

    def __init__(self, access: KubeContext | _BorrowedClient) -> None:
        self.access = access
        # Set by `authenticate`. While None, each request reads the client's current headers.
        self.pinned_headers: Mapping[str, str] | None = None

    def headers(self) -> Mapping[str, str]:
        return self.access.headers() if self.pinned_headers is None else self.pinned_headers

    def request(self, method: str, url: str, *, headers: dict[str, str], **options: Any) -> Any:
        all_headers = urllib3.HTTPHeaderDict(self.headers())
        all_headers.update(headers)
        try:
            response = self.access.pool.request(method, url, headers=all_headers, **options)
        except urllib3.exceptions.HTTPError:
            raise
        except Exception as error:
            raise KubernetesError(describe_client_error("kubernetes", error)) from None
        if response.status == 401 and isinstance(self.access, KubeContext):
            self.access.expire()
        return response
