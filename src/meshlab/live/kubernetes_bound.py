"""The Kubernetes API over the user's own `ApiClient`.

Requests go through its connection pool (CA, client certificate, proxy) with its default headers and its current
token. `call_api` is not used: its signature differs between releases, and it retries writes.
"""

from __future__ import annotations

import socket
from typing import Any
from urllib.parse import urlsplit

import urllib3

from meshlab.live.clients import client_raised, without_userinfo
from meshlab.live.kubernetes import KubernetesApi
from meshlab.live.kubernetes_transport import KubernetesError, Timeouts


class BoundKubernetesApi(KubernetesApi):
    """A `KubernetesApi` that borrows the user's client. Closing it leaves that client open."""

    def __init__(self, client: Any, timeouts: Timeouts) -> None:
        self._client = client
        self._timeouts = timeouts
        self._headers = {"Accept": "application/json"}
        self._hosts = [urlsplit(self._url(0)).hostname or ""]
        self._servers = [("", _Pool(client))]
        self._current = 0
        self._kinds = {}

    def _url(self, number: int) -> str:
        return without_userinfo(str(self._client.configuration.host)).rstrip("/")

    @property
    def proof(self) -> dict[str, str]:
        """The client's headers, including authorization and impersonation."""
        return _headers(self._client)

    def open_socket(self) -> socket.socket:
        """Open a dedicated connection with the TLS and proxy settings of the client's pool."""
        pool = self._client.rest_client.pool_manager.connection_from_url(self.server)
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
        opened: socket.socket = connection.sock
        return opened

    def official(self) -> Any:
        """Return the user's client."""
        return self._client

    def close(self) -> None:
        """Do nothing: the connections belong to the user."""


class _Pool:
    """Adds the client's headers to each request and sends it through the client's pool."""

    def __init__(self, client: Any) -> None:
        self._client = client

    def request(self, method: str, url: str, *, headers: dict[str, str], **options: Any) -> Any:
        merged = {**_headers(self._client), **headers}
        try:
            return self._client.rest_client.pool_manager.request(method, url, headers=merged, **options)
        except urllib3.exceptions.HTTPError:
            raise
        except Exception as error:
            raise KubernetesError(client_raised("kubernetes", error)) from None


def _headers(client: Any) -> dict[str, str]:
    """Return the headers the client would send now. This runs its token refresh hook."""
    headers = dict(client.default_headers)
    if client.cookie:
        headers["Cookie"] = client.cookie
    try:
        settings = client.configuration.auth_settings().values()
    except Exception as error:
        raise KubernetesError(f"cannot refresh the token: {client_raised('kubernetes', error)}") from None
    headers |= {one["key"]: one["value"] for one in settings if one["in"] == "header" and one["value"]}
    return {name.title(): value for name, value in headers.items()}
