"""Omni's Kubernetes API proxy. A bearer token identifies the cluster and the user.

Based on v1.10.4 ``internal/backend/k8sproxy``.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import aiohttp
from aiohttp import web
from yarl import URL

from meshlab.emulate.jwt import JwtSigner
from meshlab.emulate.kubernetes.control_plane import API_PORT
from meshlab.emulate.kubernetes.server.credentials import ClientKeyPair, create_client_context
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.http_proxy import is_websocket_request, proxy_websocket, relay_response
from meshlab.emulate.network.https import HttpsServer, create_client_session, create_server_context
from meshlab.emulate.network.sockets import create_listening_socket
from meshlab.live.talos import pki

if TYPE_CHECKING:
    import ssl

    from meshlab.live.talos.secrets_bundle import SecretsBundle

HOP_BY_HOP_HEADERS = {"connection", "keep-alive", "transfer-encoding", "content-length", "host", "upgrade"}
CONNECT_TIMEOUT_S, REQUEST_TIMEOUT_S = 3.0, 10.0
"""Timeouts for connecting to an API server, which may hang, and for Omni's own requests."""
HANDSHAKE_TIMEOUT_S = 10.0
"""The timeout for retrying a slow server after all others failed (Omni's ``TLSHandshakeTimeout``)."""
AUTH_HEADERS = {"authorization", "impersonate-user", "impersonate-group"}
"""Client headers that Omni replaces."""


@dataclass(frozen=True)
class KubernetesBackend:
    """A cluster's control-plane addresses and the secrets needed to connect to them."""

    addresses: Sequence[str]
    bundle: SecretsBundle


class KubernetesProxy:
    """Serves the Kubernetes API of every cluster on one TLS port.

    `get_backend` looks up a cluster by name and returns None if it has no API server.
    """

    def __init__(self, get_backend: Callable[[str], KubernetesBackend | None]) -> None:
        self._get_backend = get_backend
        self._signer: JwtSigner | None = None
        self._ca = pki.create_ca("ecdsa", common_name="omni")
        self._server: HttpsServer | None = None
        self._session: aiohttp.ClientSession | None = None
        self._contexts: dict[str, ssl.SSLContext] = {}
        self._slow_addresses: set[str] = set()
        self.port = 0

    @property
    def ca_certificate(self) -> str:
        """The PEM certificate that clients must trust. Real Omni uses a publicly trusted CA."""
        return self._ca.certificate

    def issue_token(self, cluster: str, user: str, groups: Sequence[str], ttl_s: float) -> str:
        """Issue a bearer token for a user of a cluster."""
        now = int(time.time())
        claims = {
            "iat": now,
            "exp": now + int(ttl_s),
            "sub": user,
            "groups": list(groups),
            "cluster": cluster,
        }
        return self._get_signer().sign({"iss": "omni-meshlab-service-account-issuer", **claims})

    def _get_signer(self) -> JwtSigner:
        """Return the token signer, generating its key on first use."""
        if self._signer is None:
            from cryptography.hazmat.primitives import serialization
            from cryptography.hazmat.primitives.asymmetric import rsa

            key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
            pem = key.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.PKCS8,
                serialization.NoEncryption(),
            )
            self._signer = JwtSigner(pem, "omni")
        return self._signer

    async def start(self, host: str, port: int) -> None:
        """Start listening. Port 0 selects a free port."""
        pair = pki.issue(self._ca, usage="server", addresses=(host,), names=("localhost",))
        context = create_server_context(pair.certificate.encode(), pair.key.reveal_bytes())
        application = web.Application(client_max_size=8 * 1024 * 1024)
        application.router.add_route("*", "/{path:.*}", self._handle)
        self._server = await HttpsServer.start(application, create_listening_socket(host, port), context)
        self.port = self._server.port

    async def stop(self) -> None:
        """Stop listening and close all connections."""
        server, self._server = self._server, None
        if server is not None:
            await server.stop(graceful=False)
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        claims = self._get_signer().verify(token) if scheme == "Bearer" else {}
        if not claims or claims["exp"] < time.time():
            return web.Response(status=401)
        backend = self._get_backend(claims["cluster"])
        if backend is None:
            return web.Response(status=502, text="proxy error")
        headers = [
            (name, value)
            for name, value in request.headers.items()
            if name.lower() not in HOP_BY_HOP_HEADERS | AUTH_HEADERS
        ]
        headers.append(("Impersonate-User", claims["sub"]))
        headers += [("Impersonate-Group", group) for group in claims["groups"]]
        return await self._forward(request, claims["cluster"], backend, headers)

    async def request(
        self, cluster: str, method: str, path: str, body: Mapping[str, Any] | None = None
    ) -> tuple[int, dict[str, Any]]:
        """Send Omni's own request to the first responsive API server. Return status and body; 503 if none responds."""
        backend = self._get_backend(cluster)
        content_type = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Content-Type": content_type}
        for address in backend.addresses if backend is not None else ():
            assert backend is not None
            try:
                async with self._get_session().request(
                    method,
                    URL(f"https://{loopback(address)}:{API_PORT}{path}", encoded=True),
                    headers=headers,
                    json=body,
                    ssl=self._get_ssl_context(cluster, backend),
                    timeout=aiohttp.ClientTimeout(total=REQUEST_TIMEOUT_S, sock_connect=CONNECT_TIMEOUT_S),
                ) as response:
                    return response.status, await response.json()
            except aiohttp.ClientError, TimeoutError:
                continue
        return 503, {"message": f"no API server of {cluster} is reachable"}

    async def _forward(
        self, request: web.Request, cluster: str, backend: KubernetesBackend, headers: list[tuple[str, str]]
    ) -> web.StreamResponse:
        """Forward a request to the first API server that accepts it, and stream the response back.

        A server that times out is tried last afterwards, because Omni's load balancer would exclude it.
        """
        body = await request.read()
        attempts = [
            (address, CONNECT_TIMEOUT_S)
            for address in sorted(backend.addresses, key=self._slow_addresses.__contains__)
        ]
        while attempts:
            address, timeout_s = attempts.pop(0)
            url = f"https://{loopback(address)}:{API_PORT}{request.raw_path}"
            try:
                if is_websocket_request(request):
                    websocket_headers = {
                        name: value for name, value in headers if not name.lower().startswith("sec-")
                    }
                    context = self._get_ssl_context(cluster, backend)
                    return await proxy_websocket(
                        request, self._get_session(), URL(url, encoded=True), context, websocket_headers
                    )
                response = await self._get_session().request(
                    request.method,
                    URL(url, encoded=True),
                    headers=headers,
                    data=body,
                    ssl=self._get_ssl_context(cluster, backend),
                    allow_redirects=False,
                    timeout=aiohttp.ClientTimeout(total=None, sock_connect=timeout_s),
                )
            except aiohttp.ConnectionTimeoutError:
                self._slow_addresses.add(address)
                if timeout_s < HANDSHAKE_TIMEOUT_S:
                    attempts.append((address, HANDSHAKE_TIMEOUT_S))
                continue
            except aiohttp.ClientConnectorError, aiohttp.ServerDisconnectedError:
                continue
            except aiohttp.ClientError:  # the request may have taken effect, so do not retry
                break
            self._slow_addresses.discard(address)
            async with response:
                reply_headers = [
                    (n, v) for n, v in response.headers.items() if n.lower() not in HOP_BY_HOP_HEADERS
                ]
                return await relay_response(request, response, dict(reply_headers))
        return web.Response(status=502, text="proxy error")

    def _get_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            self._session = create_client_session(
                None,
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S),
                auto_decompress=False,
                skip_auto_headers=("User-Agent", "Accept", "Accept-Encoding", "Content-Type"),
            )
        return self._session

    def _get_ssl_context(self, cluster: str, backend: KubernetesBackend) -> ssl.SSLContext:
        """Return a TLS context with Omni's admin client certificate for the cluster."""
        trusted_cas = backend.bundle.get_trusted_cas("kubernetes")
        cache_key = f"{cluster} {trusted_cas}"
        if cache_key not in self._contexts:
            pair = pki.issue(
                backend.bundle.kubernetes,
                usage="client",
                common_name="omni",
                organizations=("system:masters",),
            )
            self._contexts[cache_key] = create_client_context(
                trusted_cas.encode(),
                ClientKeyPair(pair.certificate.encode(), pair.key.reveal_bytes()),
            )
        return self._contexts[cache_key]
