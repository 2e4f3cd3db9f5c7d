"""An OpenSSL tunnel for gRPC, whose TLS library rejects the Ed25519 certificates that Talos uses.

gRPC connects to a private local endpoint (`tunnel_endpoint.py`). Each connection to it is relayed over a TLS
connection to the machine. All tunnels share one thread.
"""

import asyncio
import math
import socket
import ssl
import threading
import time
import weakref
from dataclasses import dataclass
from typing import Any

from meshlab.live.key_pair import load_key_pair
from meshlab.live.listener import SocketListener, relay_streams
from meshlab.live.talos import pki
from meshlab.live.talos.fingerprint import fingerprint
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.talos.tunnel_endpoint import ChannelOptions, TunnelEndpoint, create_endpoint


def tls_context(config: Talosconfig | None) -> ssl.SSLContext:
    """Create a client TLS context from a talosconfig. None disables verification, for maintenance mode."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["h2"])
    if config is None:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return context
    context.load_verify_locations(cadata=config.ca)
    load_key_pair(context, config.certificate.encode(), pki.standard_key_pem(config.key).reveal_bytes())
    return context


class _SharedLoop:
    """The event loop that runs all tunnels, in a daemon thread."""

    _lock = threading.Lock()
    _loop: asyncio.AbstractEventLoop | None = None

    @classmethod
    def get(cls) -> asyncio.AbstractEventLoop:
        with cls._lock:
            if cls._loop is None or cls._loop.is_closed():
                loop = asyncio.SelectorEventLoop()  # the default loop of Windows has no `add_reader`
                loop.set_exception_handler(lambda _loop, _context: None)
                threading.Thread(target=loop.run_forever, name="talos-tls", daemon=True).start()
                cls._loop = loop
            return cls._loop


@dataclass
class _TunnelState:
    """State shared with the event loop. It is separate so that the tunnel can be garbage-collected."""

    host: str
    port: int
    context: ssl.SSLContext
    server_name: str | None
    connect_timeout_s: float
    fingerprint: str = ""
    server_fingerprint: str = ""
    problem: str = ""
    """The last connection's error message; empty if it succeeded."""
    timed_out: bool = False
    certificate_rejected: bool = False
    listener: SocketListener | None = None
    last_received_at: float = -math.inf

    def record_activity(self) -> None:
        self.last_received_at = time.monotonic()

    def record_outcome(
        self, problem: str, *, timed_out: bool = False, certificate_rejected: bool = False
    ) -> None:
        """Record a connection's outcome. It remains visible while the next attempt is in progress."""
        self.problem = problem
        self.timed_out = timed_out
        self.certificate_rejected = certificate_rejected


class TlsTunnel:
    """A local endpoint that is forwarded over TLS to one machine.

    Parameters
    ----------
    context
        See :func:`tls_context`.
    server_name
        The name or address required in the machine's certificate. None accepts any.
    fingerprint
        The pinned certificate fingerprint, if any. No data is sent to a server that does not match it.
    """

    def __init__(
        self,
        host: str,
        port: int,
        context: ssl.SSLContext,
        server_name: str | None,
        connect_timeout_s: float = 10.0,
        fingerprint: str = "",
    ) -> None:
        self._endpoint = create_endpoint()
        self._state = _TunnelState(host, port, context, server_name, connect_timeout_s, fingerprint)
        loop = _SharedLoop.get()
        loop.call_soon_threadsafe(_listen, self._state, self._endpoint)
        self._finalizer = weakref.finalize(self, _close_tunnel, self._state, loop, self._endpoint)

    @property
    def target(self) -> str:
        """The gRPC target string."""
        return self._endpoint.target

    def open_channel(self, options: ChannelOptions) -> Any:
        """Return a gRPC channel through this tunnel."""
        return self._endpoint.open_channel(options)

    @property
    def server_fingerprint(self) -> str:
        """The fingerprint of the last connection's certificate. Empty before the first."""
        return self._state.server_fingerprint

    @property
    def problem(self) -> str:
        """The last connection's error message. Empty if it succeeded."""
        return self._state.problem

    @property
    def timed_out(self) -> bool:
        """Whether the last connection timed out."""
        return self._state.timed_out

    @property
    def certificate_rejected(self) -> bool:
        """Whether the last connection failed because either side rejected the other's certificate."""
        return self._state.certificate_rejected

    def drop_if_stalled(self, since: float) -> None:
        """Close all connections unless data has arrived after the monotonic time `since`.

        A merely slow machine keeps its connection, because other calls share it and a handshake would add load.
        """
        state = self._state
        loop = _SharedLoop.get()

        def drop() -> None:
            if state.listener is not None and state.last_received_at < since:
                if not state.problem:  # report the interrupted calls as timed out, not refused
                    state.record_outcome("no answer in time", timed_out=True)
                state.listener.drop_connections()

        loop.call_soon_threadsafe(drop)

    def close(self) -> None:
        """Close all connections and remove the socket. Idempotent."""
        self._finalizer()


def _close_tunnel(state: _TunnelState, loop: asyncio.AbstractEventLoop, endpoint: TunnelEndpoint) -> None:
    def stop() -> None:
        if state.listener is not None:
            state.listener.close()
            state.listener.drop_connections()

    if loop.is_running():
        loop.call_soon_threadsafe(stop)
    endpoint.remove_files()


def _listen(state: _TunnelState, endpoint: TunnelEndpoint) -> None:
    async def serve(client_socket: socket.socket, _: object) -> None:
        try:
            streams = await endpoint.accept(client_socket)
        except OSError:
            return
        await _relay_connection(state, *streams)

    state.listener = SocketListener(endpoint.listening_socket, serve)


async def _relay_connection(
    state: _TunnelState, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    remote_writer: asyncio.StreamWriter | None = None
    try:
        try:
            async with asyncio.timeout(state.connect_timeout_s):
                remote_reader, remote_writer = await asyncio.open_connection(
                    state.host, state.port, ssl=state.context, server_hostname=state.server_name or ""
                )
        except TimeoutError:
            state.record_outcome(
                f"no answer from {state.host}:{state.port} within {state.connect_timeout_s:g} s",
                timed_out=True,
            )
            return
        except ssl.SSLCertVerificationError as error:
            message = f"the certificate of {state.host}:{state.port} is refused: {error.verify_message}"
            state.record_outcome(message, certificate_rejected=True)
            return
        except ssl.SSLError as error:
            state.record_outcome(f"TLS with {state.host}:{state.port} failed: {error.reason}")
            return
        except OSError as error:
            state.record_outcome(f"cannot connect to {state.host}:{state.port}: {error.strerror or error}")
            return
        state.record_activity()
        certificate = remote_writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        state.server_fingerprint = fingerprint(certificate or b"")
        mismatch = _check_fingerprint(state)
        state.record_outcome(mismatch, certificate_rejected=bool(mismatch))
        if state.certificate_rejected:
            return
        _enable_keepalive(remote_writer.get_extra_info("socket"))

        def on_error(error: BaseException) -> None:
            if isinstance(error, ssl.SSLError):
                message = f"TLS with {state.host}:{state.port} failed: {error}"
                # A TLS 1.3 server rejects a client certificate with an alert after the handshake.
                state.record_outcome(message, certificate_rejected="ALERT" in (error.reason or ""))

        await relay_streams((reader, writer), (remote_reader, remote_writer), on_error, state.record_activity)
    finally:
        for stream in (writer, remote_writer):
            if stream is not None:
                stream.transport.abort()


def _check_fingerprint(state: _TunnelState) -> str:
    """Return an error message if the certificate does not match the pinned fingerprint, or an empty string."""
    actual = state.server_fingerprint
    if state.fingerprint in ("", actual):
        return ""
    return (
        f"{state.host}:{state.port} is not the expected machine: its certificate fingerprint is {actual}, not"
        f" {state.fingerprint}"
    )


def _enable_keepalive(connection: Any) -> None:
    """Make the kernel drop the connection if the peer stops responding."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (
        ("TCP_KEEPIDLE", 10),
        ("TCP_KEEPINTVL", 5),
        ("TCP_KEEPCNT", 3),
        # In milliseconds. Equal to the keepalive limit above: 10 s + 3 * 5 s.
        ("TCP_USER_TIMEOUT", 25_000),
    ):
        if hasattr(socket, option):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
