"""HTTP transport for Vault, either direct or over caller-supplied connections such as port forwards."""

import ssl
import time
from collections.abc import Callable
from typing import Any

from meshlab.base.messages.call_log import log_call
from meshlab.live.kubernetes_transport import KubernetesError

Dial = Callable[[bool], ssl.SSLSocket]
"""Opens a connection and completes the TLS handshake. The argument enables certificate verification."""
RETRYABLE_STATUSES = (429, 500, 503)
"""Transient API server errors when opening a port forward."""
RETRY_DELAYS_S = (0.1, 0.4)


class DialError(Exception):
    """No connection was established, so nothing was sent."""


class UntrustedServerError(DialError):
    """The server's certificate failed verification."""


class PortForwardDeniedError(DialError):
    """The Kubernetes credentials may not forward ports. Retrying does not help."""


class VaultTransport:
    """A `requests` session that uses an in-memory TLS context or a dial function."""

    def __init__(self, tls: ssl.SSLContext | None, dial: Dial | None) -> None:
        self._dial = dial
        self._verify_server = True
        self.session = _create_session()
        # Proxies and certificates of the environment are for other traffic.
        self.session.trust_env = False
        if tls is not None or dial is not None:
            self.session.mount("https://", _create_adapter(tls, self._connect if dial else None))
        self.session.auth = self._strip_token_if_unverified

    def _strip_token_if_unverified(self, request: Any) -> Any:
        """Keep the token from an unverified server. hvac adds it even to requests that need none."""
        if not self._verify_server:
            request.headers.pop("X-Vault-Token", None)
        return request

    def call_allowing_untrusted[T](self, send: Callable[[], T]) -> T:
        """Send a non-secret request. If verification fails, retry without the token on a throwaway connection."""
        try:
            return send()
        except UntrustedServerError:
            self._verify_server = False
            try:
                return send()
            finally:
                self._verify_server = True
                self.session.close()

    def _connect(self) -> ssl.SSLSocket:
        assert self._dial is not None
        try:
            for pause_s in RETRY_DELAYS_S:
                try:
                    return self._dial(self._verify_server)
                except KubernetesError as error:
                    if error.code not in RETRYABLE_STATUSES:
                        raise
                time.sleep(pause_s)
            return self._dial(self._verify_server)
        except ssl.SSLCertVerificationError as error:
            raise UntrustedServerError(
                f"TLS: {error.verify_message}; no secret was sent to the server"
            ) from None
        except KubernetesError as error:
            raise (PortForwardDeniedError if error.code == 403 else DialError)(str(error)) from None


def _create_session() -> Any:
    import requests

    class LoggedSession(requests.Session):
        def send(self, request: Any, **options: Any) -> requests.Response:
            with log_call("vault", request.method, request.url) as call:
                response = super().send(request, **options)
                call.status = response.status_code
            return response

    return LoggedSession()


def _create_adapter(tls: ssl.SSLContext | None, connect: Callable[[], ssl.SSLSocket] | None) -> Any:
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
            # requests calls this hook with the connection pool before each request.
            if connect is not None:
                conn.ConnectionCls = DialledConnection

    return Adapter()
