"""An HTTP CONNECT proxy that lets a real kube-apiserver reach emulated cluster addresses.

kube-apiserver dials kubelets, pods and services at their published addresses (10.x), which do not exist on the
host. Its egress selector (``--egress-selector-config-file``, also used by Konnectivity) sends those connections
here. The proxy connects from the loopback address of the server's machine, so emulated partitions and latency
apply.
"""

import asyncio
import contextlib
import ssl

from meshlab.emulate.kubernetes.server.apiserver import ServingTls, dial_loopback
from meshlab.emulate.kubernetes.server.streams import CONNECT_TIMEOUT_S, Dial
from meshlab.emulate.network.sockets import connect_from, create_listening_socket
from meshlab.live.key_pair import load_key_pair

_CHUNK_BYTES = 65536


class EgressProxy:
    """The egress proxy of one API server. It listens on a free port of 127.0.0.1 (see :attr:`port`).

    Parameters
    ----------
    tls
        The API server's credentials. The proxy presents its serving certificate and requires client
        certificates signed by its ``client_ca``.
    local_addr
        The source address: the loopback address of the API server's machine.
    dial
        Maps a cluster address and port to the host and port to connect to.
    """

    def __init__(self, tls: ServingTls, local_addr: str, *, dial: Dial = dial_loopback) -> None:
        self.port = 0
        self._tls = tls
        self._local_addr = local_addr
        self._dial = dial
        self._server: asyncio.Server | None = None
        self._tunnels: set[asyncio.Task[None]] = set()

    def _create_tls_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        load_key_pair(context, self._tls.certificate, self._tls.key)
        context.load_verify_locations(cadata=self._tls.client_ca.decode())
        context.verify_mode = ssl.CERT_REQUIRED
        return context

    async def start(self) -> None:
        """Start listening."""
        self._server = await asyncio.start_server(
            self._accept,
            sock=create_listening_socket("127.0.0.1", self.port),
            ssl=self._create_tls_context(),
            ssl_shutdown_timeout=0.5,
        )
        self.port = self._server.sockets[0].getsockname()[1]

    async def stop(self) -> None:
        """Close every tunnel and stop listening."""
        if self._server is not None:
            self._server.close()
            self._server = None
        for tunnel in self._tunnels:
            tunnel.cancel()
        await asyncio.gather(*self._tunnels, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tunnel = asyncio.create_task(
            self._serve_tunnel(reader, writer), name=f"egress tunnel {self._local_addr}"
        )
        self._tunnels.add(tunnel)
        tunnel.add_done_callback(self._tunnels.discard)

    async def _serve_tunnel(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            head = await reader.readuntil(b"\r\n\r\n")
            code, text, backend = await self._connect_backend(head.split(b"\r\n", 1)[0].decode("latin-1"))
            writer.write(_format_response(code, text))
            if backend is not None:
                await _relay((reader, writer), backend)
            else:
                await writer.drain()
                writer.close()
        except OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError:
            writer.transport.abort()
        except asyncio.CancelledError:
            writer.transport.abort()
            raise

    async def _connect_backend(
        self, request: str
    ) -> tuple[int, str, tuple[asyncio.StreamReader, asyncio.StreamWriter] | None]:
        """Dial the target of a CONNECT request line. Return (HTTP status, message, connection or None)."""
        method, _, rest = request.partition(" ")
        address, _, port = rest.partition(" ")[0].rpartition(":")
        if method != "CONNECT" or not port.isdecimal():
            return 400, f"not a CONNECT to an address and a port: {request}", None
        try:
            host, real_port = self._dial(address, int(port))
        except ValueError as error:
            return 502, f"dial tcp {address}:{port}: {error}", None
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                backend = await asyncio.open_connection(
                    sock=await connect_from(host, real_port, self._local_addr)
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


async def _relay(
    client: tuple[asyncio.StreamReader, asyncio.StreamWriter],
    backend: tuple[asyncio.StreamReader, asyncio.StreamWriter],
) -> None:
    """Relay bytes in both directions until one side closes, then flush and close both."""
    copy_tasks = [
        asyncio.ensure_future(_copy_stream(client[0], backend[1])),
        asyncio.ensure_future(_copy_stream(backend[0], client[1])),
    ]
    try:
        done, _ = await asyncio.wait(copy_tasks, return_when=asyncio.FIRST_COMPLETED)
        broken = any(task.exception() is not None for task in done)
    except asyncio.CancelledError:
        broken = True
        raise
    finally:
        for task in copy_tasks:
            task.cancel()
        await asyncio.gather(*copy_tasks, return_exceptions=True)
        for writer in (client[1], backend[1]):
            if broken:
                writer.transport.abort()
            else:
                with contextlib.suppress(OSError):
                    writer.close()


async def _copy_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(_CHUNK_BYTES):
        writer.write(data)
        await writer.drain()
