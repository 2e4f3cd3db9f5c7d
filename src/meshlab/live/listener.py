"""An asyncio listener that tracks every accepted connection, so that none leaks on shutdown.

asyncio's servers do not track a connection between accepting it and calling its protocol. Such a connection
survives ``close`` or is left to the garbage collector.
"""

import asyncio
import contextlib
import errno
import functools
import socket
import ssl
from collections.abc import Callable, Coroutine
from typing import Any

ConnectionHandler = Callable[[socket.socket, Any], Coroutine[Any, Any, None]]
"""A coroutine function that takes an accepted socket and the peer's address."""

StreamPair = tuple[asyncio.StreamReader, asyncio.StreamWriter]
"""One side of a relayed connection."""

CHUNK_BYTES = 64 * 1024
_LINGER_S = 1.0
"""The time limit for flushing pending data after one side of a relay closes."""
_EXHAUSTION_ERRNOS = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}
_EXHAUSTION_PAUSE_S = 0.5


class SocketListener:
    """Accepts connections on a socket and serves each in a tracked task.

    The constructor starts accepting without awaiting, so setup cannot be cancelled halfway.

    Parameters
    ----------
    listening_socket
        A listening socket, which is closed with this object.
    serve
        The connection handler. The socket is closed when its task finishes, even if it never started.
    backlog
        The maximum number of connections accepted per event loop iteration.
    """

    def __init__(
        self, listening_socket: socket.socket, serve: ConnectionHandler, *, backlog: int = 256
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._serve = serve
        self._backlog = backlog
        self._tasks: set[asyncio.Task[None]] = set()
        self._resume_timer: asyncio.TimerHandle | None = None
        self._socket = listening_socket
        self._socket.setblocking(False)
        self._loop.add_reader(self._socket, self._accept)

    @property
    def busy(self) -> bool:
        """Whether the socket is listening or any connection is open."""
        return self._socket.fileno() >= 0 or bool(self._tasks)

    def _accept(self) -> None:
        for _ in range(self._backlog):
            try:
                client_socket, peer = self._socket.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError as error:
                if error.errno not in _EXHAUSTION_ERRNOS:
                    raise
                self._loop.remove_reader(self._socket)  # it stays readable, so pause to avoid spinning
                self._resume_timer = self._loop.call_later(_EXHAUSTION_PAUSE_S, self._resume_accepting)
                return
            client_socket.setblocking(False)
            task = self._loop.create_task(self._serve(client_socket, peer), name=f"connection from {peer}")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            task.add_done_callback(functools.partial(_close, client_socket))

    def _resume_accepting(self) -> None:
        self._resume_timer = None
        self._loop.add_reader(self._socket, self._accept)

    def drop_connections(self) -> None:
        """Close all connections but keep listening."""
        for task in self._tasks:
            task.cancel()

    def close(self) -> None:
        """Stop listening but leave the connections open."""
        if self._resume_timer is not None:
            self._resume_timer.cancel()
            self._resume_timer = None
        if self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket)
            self._socket.close()

    async def shut_down(self) -> None:
        """Stop listening, close all connections and wait for their tasks."""
        self.close()
        self.drop_connections()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        # `gather` of finished tasks returns before their callbacks have closed the sockets.
        await asyncio.sleep(0)


def _close(client_socket: socket.socket, _: object) -> None:
    client_socket.close()


async def attach_protocol(
    client_socket: socket.socket, protocol: asyncio.Protocol, tls: ssl.SSLContext | None = None
) -> asyncio.Transport:
    """Connect a protocol to an accepted socket and return the transport. With `tls`, complete a handshake first."""
    loop = asyncio.get_running_loop()
    transport, _ = await loop.connect_accepted_socket(lambda: protocol, client_socket, ssl=tls)
    assert isinstance(transport, asyncio.Transport)
    return transport


async def open_streams(client_socket: socket.socket, tls: ssl.SSLContext | None = None) -> StreamPair:
    """Return a reader and a writer for an accepted socket."""
    reader = asyncio.StreamReader()
    writers: list[asyncio.StreamWriter] = []
    protocol = asyncio.StreamReaderProtocol(reader, lambda _, writer: writers.append(writer))
    await attach_protocol(client_socket, protocol, tls)
    return reader, writers[0]


async def relay_streams(
    client: StreamPair,
    upstream: StreamPair,
    on_error: Callable[[BaseException], None] = lambda _: None,
    on_data: Callable[[], None] = lambda: None,
) -> None:
    """Copy data in both directions until either side closes, then briefly flush pending data.

    Parameters
    ----------
    client, upstream
        The two sides. The client side is closed afterwards.
    on_error
        Called with a copy error before the client side is closed.
    on_data
        Called whenever data arrives from upstream.
    """
    tasks = [
        asyncio.create_task(_copy(client[0], upstream[1])),
        asyncio.create_task(_copy(upstream[0], client[1], on_data)),
    ]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            if task.done() and (error := task.exception()) is not None:
                on_error(error)
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(_LINGER_S):
                await asyncio.gather(client[1].drain(), upstream[1].drain())
                client[1].close()
                await client[1].wait_closed()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _copy(
    source: asyncio.StreamReader, target: asyncio.StreamWriter, on_data: Callable[[], None] = lambda: None
) -> None:
    while data := await source.read(CHUNK_BYTES):
        on_data()
        target.write(data)
        await target.drain()
