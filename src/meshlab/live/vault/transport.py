"""HTTP transport for Vault, either direct or over caller-supplied connections such as port forwards."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable
from typing import Any, TypeVar

from meshlab.live.kubernetes_transport import KubernetesError

T = TypeVar("T")
Dial = Callable[[bool], ssl.SSLSocket]
"""Opens a connection and completes the TLS handshake. The argument enables certificate verification."""
BUSY = (429, 500, 503)
"""Transient API server errors when opening a port forward."""
PAUSES_S = (0.1, 0.4)


class NotDialled(Exception):
    """No connection was established, so nothing was sent."""


class NotTrusted(NotDialled):
    """The server's certificate failed verification."""


class NotLetThrough(NotDialled):
    """The Kubernetes credentials may not forward ports. Retrying does not help."""


class Transport:
    """A `requests` session that uses an in-memory TLS context or a dial function."""

    def __init__(self, tls: ssl.SSLContext | None, dial: Dial | None) -> None:
        import requests

        self._dial = dial
        self._proven = True
        self.session = requests.Session()
        # Proxies and certificates of the environment are for other traffic.
        self.session.trust_env = False
        if tls is not None or dial is not None:
            self.session.mount("https://", _adapter(tls, self._connect if dial else None))
        self.session.auth = self._without_token

    def _without_token(self, request: Any) -> Any:
        """Keep the token from an unverified server. hvac adds it even to requests that need none."""
        if not self._proven:
            request.headers.pop("X-Vault-Token", None)
        return request

    def of_anybody(self, ask: Callable[[], T]) -> T:
        """Send a non-secret request. If verification fails, retry without the token on a throwaway connection."""
        try:
            return ask()
        except NotTrusted:
            self._proven = False
            try:
                return ask()
            finally:
                self._proven = True
                self.session.close()

    def _connect(self) -> ssl.SSLSocket:
        assert self._dial is not None
        try:
            for pause_s in PAUSES_S:
                try:
                    return self._dial(self._proven)
                except KubernetesError as error:
                    if error.code not in BUSY:
                        raise
                time.sleep(pause_s)
            return self._dial(self._proven)
        except ssl.SSLCertVerificationError as error:
            raise NotTrusted(f"TLS: {error.verify_message}; no secret was sent to the server") from None
        except KubernetesError as error:
            raise (NotLetThrough if error.code == 403 else NotDialled)(str(error)) from None


def _adapter(tls: ssl.SSLContext | None, connect: Callable[[], ssl.SSLSocket] | None) -> Any:
    from requests import exceptions
    from requests.adapters import HTTPAdapter
    from urllib3.connection import HTTPSConnection

    class DialledConnection(HTTPSConnection):
        def connect(self) -> None:
            assert connect is not None
            self.sock = connect()
            self.is_verified = True

    class Adapter(HTTPAdapter):
        def init_poolmanager(self, *args: Any, **kwargs: Any) -> None:
            super().init_poolmanager(*args, **kwargs, ssl_context=tls)

        def build_connection_pool_key_attributes(self, request: Any, verify: Any, cert: Any = None) -> Any:
            host, pool = super().build_connection_pool_key_attributes(request, verify, cert)
            # Prevent requests from loading its CA bundle into the context.
            for key in ("ca_certs", "ca_cert_dir", "cert_reqs", "cert_file", "key_file"):
                pool.pop(key, None)
            pool["ssl_context"] = tls
            return host, pool

        def send(self, request: Any, *args: Any, **kwargs: Any) -> Any:
            try:
                return super().send(request, *args, **kwargs)
            except exceptions.ConnectionError as error:
                # Retry a read once: a port forward can break because of the API server, with Vault healthy.
                if connect is None or request.method != "GET" or isinstance(error, exceptions.Timeout):
                    raise
            return super().send(request, *args, **kwargs)

        def cert_verify(self, conn: Any, url: Any, verify: Any, cert: Any) -> None:
            if connect is not None:
                conn.ConnectionCls = DialledConnection

    return Adapter()
