"""An HTTP CONNECT proxy that lets a real kube-apiserver reach emulated cluster addresses.

kube-apiserver dials kubelets, pods and services at their published addresses (10.x), which do not exist on the
host. Its egress selector (``--egress-selector-config-file``, also used by Konnectivity) sends those connections
here. The proxy connects from the loopback address of the server's machine, so emulated partitions and latency
apply.
"""

import asyncio
import contextlib
import socket
import ssl
from functools import partial

from meshlab.emulate.kubernetes.server.apiserver import ServingTls
from meshlab.emulate.kubernetes.server.streams import CONNECT_TIMEOUT_S
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.https import create_server_context
from meshlab.emulate.network.sockets import Address, Listener, connect_from
from meshlab.live.listener import StreamPair, open_streams, relay_streams


class EgressProxy:
    """The egress proxy of one API server. It listens on a free port of 127.0.0.1 (see :attr:`port`).

    Parameters
    ----------
    tls
        The API server's credentials. The proxy presents its serving certificate and requires client
        certificates signed by its ``client_ca``.
    local_addr
        The source address: the loopback address of the API server's machine.
    """

    def __init__(self, tls: ServingTls, local_addr: str) -> None:
        self.port = 0
        self._tls = tls
        self._local_addr = local_addr
        self._listener: Listener | None = None

    async def start(self) -> None:
        """Start listening."""
        context = create_server_context(self._tls.certificate, self._tls.key, self._tls.client_ca)
        self._listener = Listener("127.0.0.1", self.port, partial(self._serve_tunnel, context))
        self.port = self._listener.port

    async def stop(self) -> None:
        """Close every tunnel and stop listening."""
        if self._listener is not None:
            await self._listener.shut_down()

    async def _serve_tunnel(
        self, context: ssl.SSLContext, client_socket: socket.socket, _peer: Address
    ) -> None:
        with (
            contextlib.ExitStack() as cleanup,
            contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError),
        ):
            reader, writer = await open_streams(client_socket, context)
            cleanup.callback(writer.transport.abort)
            head = await reader.readuntil(b"\r\n\r\n")
            code, text, backend = await self._connect_backend(head.split(b"\r\n", 1)[0].decode("latin-1"))
            writer.write(_format_response(code, text))
            if backend is None:
                writer.close()
                await writer.wait_closed()
                return
            cleanup.callback(backend[1].transport.abort)
            await relay_streams((reader, writer), backend)

    async def _connect_backend(self, request: str) -> tuple[int, str, StreamPair | None]:
        """Dial the target of a CONNECT request line. Return (HTTP status, message, connection or None)."""
        method, _, rest = request.partition(" ")
        address, _, port = rest.partition(" ")[0].rpartition(":")
        if method != "CONNECT" or not port.isdecimal():
            return 400, f"not a CONNECT to an address and a port: {request}", None
        try:
            host = loopback(address)
        except ValueError as error:
            return 502, f"dial tcp {address}:{port}: {error}", None
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                backend = await asyncio.open_connection(
                    sock=await connect_from(host, int(port), self._local_addr)
                )
        except TimeoutError:
            return 504, f"dial tcp {address}:{port}: i/o timeout", None
        except OSError as error:
            return 502, f"dial tcp {address}:{port}: connect: {error.strerror or error}", None
        return 200, "Connection established", backend


def _format_response(code: int, text: str) -> bytes:
    if code == 200:
        return b"HTTP/1.1 200 Connection established\r\n\r\n"
    reason = {400: "Bad Request", 502: "Bad Gateway", 504: "Gateway Timeout"}[code]
    body = text.encode()
    return (
        f"HTTP/1.1 {code} {reason}\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}\r\n"
        "Connection: close\r\n\r\n"
    ).encode() + body
