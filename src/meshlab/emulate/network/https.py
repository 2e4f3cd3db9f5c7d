"""HTTP client sessions, and an HTTPS server that leaves no connection open when it stops.

aiohttp's sites leave two kinds open: a connection that is still in its TLS handshake, and one whose client does
not answer the TLS shutdown. This server therefore ends its connections at the TCP level.
"""

import asyncio
import contextlib
import socket
import ssl
import weakref
from typing import Any

import aiohttp
from aiohttp import web

from meshlab.emulate.network.sockets import create_client_socket
from meshlab.live.key_pair import load_key_pair
from meshlab.live.listener import SocketListener, attach_protocol

_GRACE_S = 0.5
"""How long requests in progress may take after the server has stopped listening."""
_MAX_CLOSE_POLLS = 1000
_CLOSE_POLL_S = 0.005


def create_server_context(certificate: bytes, key: bytes, client_ca: bytes | None = None) -> ssl.SSLContext:
    """Create a server's TLS context from PEM data. With a `client_ca`, it requires client certificates."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, certificate, key)
    if client_ca is not None:
        context.load_verify_locations(cadata=client_ca.decode())
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def create_client_session(source_address: str | None, **options: Any) -> aiohttp.ClientSession:
    """Create an HTTP session that connects from a machine's loopback address, and ignores proxy settings."""
    connector = aiohttp.TCPConnector(
        local_addr=None if source_address is None else (source_address, 0),
        socket_factory=create_client_socket,
        limit=0,
    )
    return aiohttp.ClientSession(connector=connector, trust_env=False, **options)


class HttpsServer:
    """Serves an aiohttp application over TLS. Create it with :meth:`start`."""

    def __init__(self, runner: web.AppRunner, listening_socket: socket.socket, tls: ssl.SSLContext) -> None:
        self.port: int = listening_socket.getsockname()[1]
        self._runner = runner
        self._tls = tls
        self._connections: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self._listener = SocketListener(listening_socket, self._serve)

    @classmethod
    async def start(
        cls, application: web.Application, listening_socket: socket.socket, tls: ssl.SSLContext
    ) -> HttpsServer:
        """Start serving. A request's handler is cancelled when its client disconnects."""
        runner = web.AppRunner(
            application, access_log=None, handler_cancellation=True, shutdown_timeout=_GRACE_S
        )
        await runner.setup()
        return cls(runner, listening_socket, tls)

    async def _serve(self, accepted: socket.socket, _peer: object) -> None:
        assert self._runner.server is not None
        # The listener would close the accepted socket after the handshake, but the transport still needs it.
        connection = socket.socket(fileno=accepted.detach())
        self._connections.add(connection)
        with contextlib.suppress(OSError):  # the handshake failed
            await attach_protocol(connection, self._runner.server(), self._tls)

    async def stop(self, *, graceful: bool = True) -> None:
        """Stop listening and close all connections. If ``graceful``, short requests may finish first."""
        await self._listener.shut_down()
        if not graceful:
            self._end_connections()
        await self._runner.cleanup()
        self._end_connections()
        await self._wait_until_closed()

    def _end_connections(self) -> None:
        for connection in self._connections:
            with contextlib.suppress(OSError):  # already closed
                connection.shutdown(socket.SHUT_RDWR)

    async def _wait_until_closed(self) -> None:
        """Wait for the transports, which close their sockets when they read the end of the stream.

        The wait is limited, so that stopping cannot hang. The clients are disconnected in any case.
        """
        for _ in range(_MAX_CLOSE_POLLS):
            if all(connection.fileno() < 0 for connection in self._connections):
                return
            await asyncio.sleep(_CLOSE_POLL_S)
