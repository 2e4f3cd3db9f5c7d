"""The emulated API server's lifecycle, TLS setup and fault injection."""

import asyncio
import contextlib
import ssl
from contextvars import ContextVar
from dataclasses import dataclass, field

from aiohttp import web

from meshlab.emulate.kubernetes.objects.status import ApiError
from meshlab.emulate.kubernetes.server import bootstrap
from meshlab.emulate.kubernetes.server.identity import ServiceAccountTokens
from meshlab.emulate.kubernetes.server.rest import RestHandler, is_meshlab_request
from meshlab.emulate.kubernetes.server.streams import BackendProxy, Dial
from meshlab.emulate.kubernetes.server.watching import BOOKMARK_EVERY_S
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry
from meshlab.emulate.kubernetes.storage.store import KeyValueStorage
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.api_faults import ApiFault, ApiFaultInjector
from meshlab.emulate.network.https import HttpsServer, create_server_context
from meshlab.emulate.network.sockets import create_listening_socket
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.live.key_pair import load_key_pair

_RETRY_S = 1.0
_suppress_response: ContextVar[bool] = ContextVar("suppress_response", default=False)
"""Whether an injected fault suppresses the response to the current request."""


class _ResponseSuppressed(Exception):
    """Raised to abort a suppressed response before it is sent."""


@dataclass(frozen=True)
class ServingTls:
    """The certificates and keys of an API server, in PEM format.

    ``client_ca`` verifies client certificates. ``service_account_key`` signs tokens and is shared by all API
    servers of a cluster. The kubelet certificate and key authenticate the server to kubelets.
    """

    certificate: bytes
    key: bytes = field(repr=False)
    client_ca: bytes
    service_account_key: bytes = field(repr=False)
    kubelet_certificate: bytes = b""
    kubelet_key: bytes = field(default=b"", repr=False)

    def create_serving_context(self) -> ssl.SSLContext:
        """Create the server TLS context. Client certificates are optional, and verified if presented."""
        context = create_server_context(self.certificate, self.key, self.client_ca)
        context.verify_mode = ssl.CERT_OPTIONAL
        context.set_alpn_protocols(["http/1.1"])
        return context

    def create_kubelet_context(self) -> ssl.SSLContext | None:
        """Create the TLS context for kubelet connections. As on Talos by default, their certificates are not
        verified.
        """
        if not self.kubelet_certificate:
            return None
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        load_key_pair(context, self.kubelet_certificate, self.kubelet_key)
        return context


def dial_loopback(address: str, port: int) -> tuple[str, int]:
    """Map a cluster address to its loopback address, keeping the port."""
    return loopback(address), port


class ApiServer:
    """An emulated kube-apiserver over HTTPS.

    Parameters
    ----------
    storage
        The object store. Several servers can share one etcd cluster.
    tls
        Certificates and keys.
    port
        The port to listen on. 0 selects a free port (see :attr:`port`).
    advertise
        The machine's cluster address. Connections to kubelets and pods come from its loopback address.
    endpoints
        The cluster addresses of all API servers, for the endpoints of the ``kubernetes`` Service.
    dial
        Maps a cluster address and port to the host and port to connect to.
    fault_injector
        The source of random API faults. None disables them.
    """

    def __init__(
        self,
        storage: KeyValueStorage,
        tls: ServingTls,
        *,
        port: int = 0,
        advertise: str = "",
        endpoints: list[str] | None = None,
        service_network: str = "10.96.0.0/12",
        dial: Dial = dial_loopback,
        bookmark_every_s: float = BOOKMARK_EVERY_S,
        fault_injector: ApiFaultInjector | None = None,
    ) -> None:
        self._fault_injector = fault_injector or ApiFaultInjector()
        self._tls = tls
        self._endpoints = endpoints if endpoints is not None else ([advertise] if advertise else [])
        self._service_network = service_network
        self.registry = ObjectRegistry(storage, service_network)
        tokens = ServiceAccountTokens(tls.service_account_key)
        local_address = loopback(advertise) if advertise else None
        self._backend_proxy = BackendProxy(self.registry, dial, local_address, tls.create_kubelet_context())
        advertised_address = f"{advertise or '127.0.0.1'}:6443"
        self._rest = RestHandler(
            self.registry,
            tokens,
            self._backend_proxy,
            advertised_address,
            bookmark_every_s,
            self._fault_injector,
        )
        self._bootstrap_task: asyncio.Task[None] | None = None
        self._server: HttpsServer | None = None
        self.port = port

    async def start(self) -> None:
        """Start listening. ``/readyz`` succeeds once storage is reachable and the bootstrap objects exist."""
        self.registry.start()
        application = web.Application(client_max_size=4 * 1024 * 1024)
        application.router.add_route("*", "/{path:.*}", self._handle)
        application.on_response_prepare.append(_abort_if_suppressed)
        tls = self._tls.create_serving_context()
        listen_socket = create_listening_socket("127.0.0.1", self.port, backlog=512)
        self._server = await HttpsServer.start(application, listen_socket, tls)
        self.port = self._server.port
        self._bootstrap_task = asyncio.create_task(
            self._bootstrap(), name=f"bootstrap of API server {self.port}"
        )

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        may_inject = is_meshlab_request(request) and "watch" not in request.query
        fault = self._fault_injector.draw_fault("kubernetes") if may_inject else None
        return await (
            self._rest.handle(request) if fault is None else self._handle_with_fault(request, fault)
        )

    async def _handle_with_fault(self, request: web.Request, fault: ApiFault) -> web.StreamResponse:
        """Respond with an injected fault. Some faults process the request first and discard its response."""
        if fault is ApiFault.THROTTLED:
            return web.Response(
                status=429, headers={"Retry-After": "1"}, text="Too many requests, please try again later"
            )
        if fault is not ApiFault.ERROR_BEFORE_COMMIT:
            token = _suppress_response.set(True)
            try:
                await self._rest.handle(request)
            except _ResponseSuppressed:
                pass
            finally:
                _suppress_response.reset(token)
        if fault is ApiFault.LOST_REPLY and request.transport is not None:
            request.transport.abort()
        return web.Response(status=500, text="Internal Server Error: etcdserver: request timed out")

    async def _bootstrap(self) -> None:
        # The `kubernetes` Service gets the first address of the service network.
        network = self._service_network.split("/")[0].rsplit(".", 1)[0]
        manifests = bootstrap.build_manifests(f"{network}.1", self._endpoints, 6443)
        while True:
            with contextlib.suppress(ApiError):
                await bootstrap.create_missing(self.registry, manifests)
                self._rest.ready = True
                return
            await asyncio.sleep(_RETRY_S)

    async def is_ready(self) -> bool:
        """Return whether the bootstrap objects exist."""
        return self._rest.ready

    async def stop(self) -> None:
        """Stop listening, and close all client and storage connections."""
        await cancel_and_wait(self._bootstrap_task)
        server, self._server = self._server, None
        if server is not None:
            await server.stop()
        await self._backend_proxy.close()
        await self.registry.close()
        await self.registry.storage.close()

    async def kill(self) -> None:
        """Stop the server. This equals :meth:`stop`, because it has no graceful shutdown."""
        await self.stop()


async def _abort_if_suppressed(request: web.Request, response: web.StreamResponse) -> None:
    """Abort a suppressed response before its first byte.

    This needs a hook because responses from pods and kubelets are streamed before the handler returns.
    """
    if _suppress_response.get():
        raise _ResponseSuppressed
