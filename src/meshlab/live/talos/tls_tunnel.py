"""TLS to a machine by OpenSSL, for gRPC, whose own TLS library refuses Ed25519 certificates - and Talos has no others.

gRPC speaks plain HTTP/2 to a unix socket in a directory that only this user may enter; what listens there opens one TLS
connection to the machine for each connection it is given, and copies bytes both ways. All tunnels share one thread.
"""

from __future__ import annotations

import asyncio
import math
import shutil
import socket
import ssl
import tempfile
import threading
import time
import weakref
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshlab.live.key_pair import load_pair
from meshlab.live.listener import SocketListener, abort, both_ways, streams
from meshlab.live.talos import pki
from meshlab.live.talos.fingerprint import fingerprint
from meshlab.live.talos.talosconfig import Talosconfig


def tls_context(config: Talosconfig | None) -> ssl.SSLContext:
    """Give the context of a client: the config's certificate and authority, or no proof at all for maintenance mode."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["h2"])
    if config is None:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return context
    context.load_verify_locations(cadata=config.ca)
    load_pair(context, config.certificate.encode(), pki.standard_key_pem(config.key).reveal_bytes())
    return context


class _Loop:
    """The one event loop, in a daemon thread, that all tunnels of this process live in."""

    _lock = threading.Lock()
    _loop: asyncio.AbstractEventLoop | None = None

    @classmethod
    def get(cls) -> asyncio.AbstractEventLoop:
        with cls._lock:
            if cls._loop is None or cls._loop.is_closed():
                loop = asyncio.new_event_loop()
                loop.set_exception_handler(lambda _loop, _context: None)
                threading.Thread(target=loop.run_forever, name="talos-tls", daemon=True).start()
                cls._loop = loop
            return cls._loop


@dataclass
class _State:
    """What the loop's side knows; apart from the tunnel so that the tunnel can be collected."""

    host: str
    port: int
    context: ssl.SSLContext
    server_name: str | None
    connect_timeout_s: float
    fingerprint: str = ""
    problem: str = ""
    silent: bool = False
    refused: bool = False
    listener: SocketListener | None = None
    heard_at: float = -math.inf

    def heard(self) -> None:
        self.heard_at = time.monotonic()

    def tell(self, problem: str, *, silent: bool = False, refused: bool = False) -> None:
        """Says how a connection went. Until then it is known how the last one did: a new attempt changes nothing."""
        self.problem = problem
        self.silent = silent
        self.refused = refused


class TlsTunnel:
    """A unix socket that leads, through TLS, to one machine.

    Parameters
    ----------
    host, port
        Where to dial.
    context
        See :func:`tls_context`.
    server_name
        The name or address that the machine's certificate must bear, None to accept any.
    fingerprint
        Of the one certificate that is accepted; empty: whichever the context accepts. Nothing is sent to who shows
        another.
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
        self._directory = tempfile.mkdtemp(prefix="meshlab-")
        self._path = str(Path(self._directory) / "talos.sock")
        self._state = _State(host, port, context, server_name, connect_timeout_s, fingerprint)
        loop = _Loop.get()
        loop.call_soon_threadsafe(_listen, self._state, _bound(self._path))
        self._finalizer = weakref.finalize(self, _finish, self._state, loop, self._directory)

    @property
    def target(self) -> str:
        """What to hand to gRPC."""
        return f"unix:{self._path}"

    @property
    def problem(self) -> str:
        """Why the last connection could not be made; empty when it could."""
        return self._state.problem

    @property
    def silent(self) -> bool:
        """Whether the last connection was given up for want of any answer."""
        return self._state.silent

    @property
    def refused(self) -> bool:
        """Whether the last connection failed because one side does not take the other's certificate."""
        return self._state.refused

    def drop_if_silent(self, since: float) -> None:
        """End every connection, unless the machine said anything since then (`time.monotonic`).

        One that is only slow keeps its connection: other calls go over it, and a handshake would make it slower.
        """
        state = self._state
        loop = _Loop.get()

        def drop() -> None:
            if state.listener is not None and state.heard_at < since:
                if not state.problem:  # for the calls that end with it: nobody refused them
                    state.tell("no answer in time", silent=True)
                state.listener.drop()

        loop.call_soon_threadsafe(drop)

    def close(self) -> None:
        """End every connection and remove the socket. May be called twice."""
        self._finalizer()


def _finish(state: _State, loop: asyncio.AbstractEventLoop, directory: str) -> None:
    def stop() -> None:
        if state.listener is not None:
            state.listener.close()
            state.listener.drop()

    if loop.is_running():
        loop.call_soon_threadsafe(stop)
    shutil.rmtree(directory, ignore_errors=True)


def _bound(path: str) -> socket.socket:
    """Give a socket that can be dialled at once, before anybody accepts."""
    made = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        made.bind(path)
        made.listen()
    except OSError:
        made.close()
        raise
    return made


def _listen(state: _State, listening: socket.socket) -> None:
    async def serve(accepted: socket.socket, _: object) -> None:
        await _carry(state, *await streams(accepted))

    state.listener = SocketListener(listening, serve)


async def _carry(state: _State, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    far: asyncio.StreamWriter | None = None
    try:
        try:
            async with asyncio.timeout(state.connect_timeout_s):
                far_reader, far = await asyncio.open_connection(
                    state.host, state.port, ssl=state.context, server_hostname=state.server_name or ""
                )
        except TimeoutError:
            state.tell(
                f"no answer from {state.host}:{state.port} within {state.connect_timeout_s:g} s", silent=True
            )
            return
        except ssl.SSLCertVerificationError as error:
            why = f"the certificate of {state.host}:{state.port} is refused: {error.verify_message}"
            state.tell(why, refused=True)
            return
        except ssl.SSLError as error:
            state.tell(f"TLS with {state.host}:{state.port} failed: {error.reason}")
            return
        except OSError as error:
            state.tell(f"cannot connect to {state.host}:{state.port}: {error.strerror or error}")
            return
        state.heard()
        another = _another(state, far.get_extra_info("ssl_object"))
        state.tell(another, refused=bool(another))
        if state.refused:
            return
        _notice_silence(far.get_extra_info("socket"))

        def broke(error: BaseException) -> None:
            if isinstance(error, ssl.SSLError):
                why = f"TLS with {state.host}:{state.port} failed: {error}"
                state.tell(why, refused="ALERT" in (error.reason or ""))

        await both_ways((reader, writer), (far_reader, far), broke, state.heard)
    finally:
        for end in (writer, far):
            if end is not None:
                abort(end.transport)


def _another(state: _State, tls: ssl.SSLObject) -> str:
    """Say that this is not the machine that was meant; nothing where it is, or where no fingerprint is known."""
    if not state.fingerprint:
        return ""
    shown = fingerprint(tls.getpeercert(binary_form=True) or b"")
    if shown == state.fingerprint:
        return ""
    return (
        f"{state.host}:{state.port} is not the expected machine: its certificate fingerprint is {shown}, not"
        f" {state.fingerprint}"
    )


def _notice_silence(connection: Any) -> None:
    """Let the kernel end a connection whose other side has fallen silent, where it can."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (
        ("TCP_KEEPIDLE", 10),
        ("TCP_KEEPINTVL", 5),
        ("TCP_KEEPCNT", 3),
        ("TCP_USER_TIMEOUT", 25_000),
    ):
        if hasattr(socket, option):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
