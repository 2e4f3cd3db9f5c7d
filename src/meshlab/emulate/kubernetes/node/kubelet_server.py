"""The kubelet's HTTPS server, which handles log, exec and port-forward requests from the API server."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from aiohttp import web

from meshlab.emulate.kubernetes.node import spdy
from meshlab.emulate.kubernetes.node.streaming import forward_ports, stream_exec_result
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.api_faults import ApiFaultInjector
from meshlab.emulate.network.https import HttpsServer, create_server_context
from meshlab.emulate.network.sockets import connect_from, create_listening_socket
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.pods.vault import API_PORT
from meshlab.emulate.processes.output import ContainerLogOptions

CONNECT_TIMEOUT_S = 30.0


@dataclass(frozen=True)
class KubeletTls:
    """The kubelet's serving certificate, key and client CA, in PEM format."""

    certificate: bytes
    key: bytes = field(repr=False)
    client_ca: bytes


class KubeletServer:
    """The kubelet API of the machine at ``address``. ``has_pod`` checks whether a ``namespace/name`` is bound to it."""

    def __init__(
        self,
        address: str,
        runtime: LocalPodRuntime,
        tls: KubeletTls,
        has_pod: Callable[[str], bool],
        fault_injector: ApiFaultInjector,
    ) -> None:
        self._address = address
        self._runtime = runtime
        self._tls = tls
        self._has_pod = has_pod
        self._fault_injector = fault_injector
        self._server: HttpsServer | None = None

    async def start(self) -> int:
        """Listen on a free port of 127.0.0.1, and return it."""
        application = web.Application()
        application.router.add_get("/healthz", self._handle_healthz)
        application.router.add_get("/containerLogs/{namespace}/{pod}/{container}", self._handle_logs)
        application.router.add_get("/exec/{namespace}/{pod}/{container}", self._handle_exec)
        application.router.add_get("/portForward/{namespace}/{pod}", self._handle_port_forward)
        tls = create_server_context(self._tls.certificate, self._tls.key, self._tls.client_ca)
        self._server = await HttpsServer.start(application, create_listening_socket("127.0.0.1", 0), tls)
        return self._server.port

    async def stop(self) -> None:
        """Stop listening and close all connections."""
        server, self._server = self._server, None
        if server is not None:
            await server.stop()

    async def _handle_healthz(self, request: web.Request) -> web.StreamResponse:
        return web.Response(text="ok")

    async def _handle_logs(self, request: web.Request) -> web.StreamResponse:
        key = f"{request.match_info['namespace']}/{request.match_info['pod']}"
        container = request.match_info["container"]
        if not self._has_pod(key):
            return web.Response(status=404, text=f'pod "{key}" not found')
        try:
            log_options = ContainerLogOptions.from_query(request.query)
        except ValueError as error:
            return web.Response(status=400, text=f"Unable to decode query: {error}")
        response = web.StreamResponse(headers={"Content-Type": "text/plain"})
        started = False
        try:
            async for chunk in self._runtime.logs(key, container, log_options):
                if not started:
                    await response.prepare(request)
                    started = True
                await response.write(chunk)
        except KeyError as error:
            if not started:
                text = f'container "{container}" in pod "{request.match_info["pod"]}" is waiting to start: {error}'
                return web.Response(status=400, text=text)
        except LookupError as error:
            return web.Response(status=400, text=str(error))
        except ConnectionError:
            return response
        if not started:
            await response.prepare(request)
        await response.write_eof()
        return response

    async def _handle_exec(self, request: web.Request) -> web.StreamResponse:
        key = f"{request.match_info['namespace']}/{request.match_info['pod']}"
        if not self._has_pod(key):
            return web.Response(status=404, text="pod does not exist")
        command = request.query.getall("command", [])
        try:
            result = await asyncio.to_thread(self._runtime.run, key, request.match_info["container"], command)
        except KeyError as error:
            return web.Response(status=500, text=f"container not found ({error})")
        return await stream_exec_result(request, result)

    async def _handle_port_forward(self, request: web.Request) -> web.StreamResponse:
        key = f"{request.match_info['namespace']}/{request.match_info['pod']}"
        if not self._has_pod(key):
            return web.Response(status=404, text="pod does not exist")
        address = self._runtime.address(key)
        source_address = loopback(self._address)

        async def connect(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                return await asyncio.open_connection(
                    sock=await connect_from(loopback(address), port, source_address)
                )

        if spdy.is_requested(request):
            return await spdy.tunnel(request, connect)
        ports = [int(port) for port in request.query.get("port", "").split(",")]
        fault = self._fault_injector.draw_fault("vault") if ports == [API_PORT] else None
        return await forward_ports(request, ports, connect, fault)
