"""A TCP proxy for in-process servers that listen on Unix sockets in a private directory.

The proxy accepts client connections, identifies each caller and lets the server look up that identity.
"""

import asyncio
import contextlib
import itertools
import shutil
import socket
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path

from meshlab.emulate.network.sockets import Listener
from meshlab.live.listener import StreamPair, open_streams, relay_streams

_MAX_DIRECTORY_LENGTH = 80
"""Leaves space for a file name within macOS's limit of 104 bytes for a Unix socket path."""

Admit = Callable[[asyncio.StreamReader, asyncio.StreamWriter, str], Awaitable[object | None]]
"""A callback that takes a connection's streams and address, and returns the caller's identity or None to reject it."""


def create_socket_directory(parent: Path | None) -> Path:
    """Create a private directory in `parent`, so that it is removed with it, unless that path is too long."""
    if parent is not None and len(str(parent.absolute())) < _MAX_DIRECTORY_LENGTH - len("/s12345678"):
        parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        return Path(tempfile.mkdtemp(prefix="s", dir=parent.absolute()))
    return Path(tempfile.mkdtemp(prefix="meshlab-"))


class UnixSocketProxy:
    """Forward the current user's TCP connections to a server on a Unix socket.

    Parameters
    ----------
    parent
        Where to create the socket directory. Defaults to the temporary directory.
        Each upstream connection binds a unique path in it.
    admit
        Authenticates each connection. None accepts all.

    Attributes
    ----------
    server
        The path on which the server must listen.
    """

    def __init__(self, parent: Path | None = None, *, admit: Admit | None = None) -> None:
        self._folder = create_socket_directory(parent)
        self._counter = itertools.count()
        self.server = self._folder / "server"
        self._admit = admit
        self._listener: Listener | None = None
        self._identities: dict[str, object] = {}

    def start(self, host: str, port: int) -> int:
        """Start listening and return the port."""
        self._listener = Listener(host, port, self._serve)
        return self._listener.port

    async def stop(self) -> None:
        """Stop listening, abort all connections and remove the socket directory."""
        if self._listener is not None:
            listener, self._listener = self._listener, None
            await listener.shut_down()
        shutil.rmtree(self._folder, ignore_errors=True)

    def get_identity(self, name: str) -> object | None:
        """Return the caller's identity, given the peer socket name that the server sees."""
        return self._identities.get(name)

    async def _serve(self, client_socket: socket.socket, peer: tuple[str, int]) -> None:
        reader, writer = await open_streams(client_socket)
        try:
            with contextlib.suppress(OSError, TimeoutError, asyncio.IncompleteReadError):
                identity = await self._admit(reader, writer, peer[0]) if self._admit is not None else True
                if identity is not None:
                    await self._forward((reader, writer), identity)
        finally:
            writer.transport.abort()

    async def _forward(self, downstream: StreamPair, identity: object) -> None:
        client_path = self._folder / f"c{next(self._counter)}"
        self._identities[str(client_path)] = identity
        try:
            upstream = await _connect_from_path(client_path, self.server)
            try:
                await relay_streams(downstream, upstream)
            finally:
                upstream[1].transport.abort()
        finally:
            self._identities.pop(str(client_path), None)


async def _connect_from_path(client_path: Path, server: Path) -> StreamPair:
    """Connect from a named Unix socket, so that the server can distinguish callers."""
    with contextlib.ExitStack() as cleanup:
        sock = cleanup.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        sock.setblocking(False)
        sock.bind(str(client_path))
        cleanup.callback(client_path.unlink, missing_ok=True)
        await asyncio.get_running_loop().sock_connect(sock, str(server))
        client_path.unlink(missing_ok=True)  # The server still sees the name without the file.
        stream_pair = await asyncio.open_unix_connection(sock=sock)
        cleanup.pop_all()
    return stream_pair
