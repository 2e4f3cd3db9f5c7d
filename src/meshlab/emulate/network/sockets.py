"""Socket helpers that restrict servers to the current user and avoid leaked or conflicting ports.

Emulated servers use :func:`create_listening_socket`, so that other local users cannot connect.

asyncio's ``create_server`` leaks its port and newly accepted connections if it is cancelled after it starts
listening (see :mod:`meshlab.live.listener`). Clients that reconnect constantly, such as etcd peers, trigger
both leaks.
"""

import asyncio
import contextlib
import functools
import logging
import socket
import struct
from collections.abc import Callable, Coroutine
from typing import Any

from meshlab.emulate.network.sources import opened_by_this_user
from meshlab.live.listener import SocketListener

Address = tuple[str, int]
Serve = Callable[[socket.socket, Address], Coroutine[Any, Any, None]]
"""A handler that takes an accepted socket and the peer's address."""

_LOG = logging.getLogger(__name__)


class _SameUserSocket(socket.socket):
    """A listening socket that resets connections from other users."""

    def accept(self) -> tuple[socket.socket, Any]:
        while True:
            connection, peer = super().accept()
            if opened_by_this_user(peer[:2], connection.getsockname()[:2]):
                return connection, peer
            reset(connection)
            _log_refusal_once(self.getsockname()[:2])


def create_listening_socket(host: str, port: int, *, backlog: int = 256) -> socket.socket:
    """Return a listening socket that accepts only the current user's connections.

    Raises
    ------
    OSError
        The address is in use or not local.
    """
    with contextlib.ExitStack() as cleanup:
        sock = cleanup.enter_context(_SameUserSocket(socket.AF_INET, socket.SOCK_STREAM))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind((host, port))
        except OSError as error:
            raise OSError(error.errno, f"cannot listen on {host}:{port}: {error.strerror}") from None
        sock.listen(backlog)
        sock.setblocking(False)
        cleanup.pop_all()
    return sock


def reset(connection: socket.socket) -> None:
    """Close a connection with a TCP reset."""
    with contextlib.suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


@functools.lru_cache(maxsize=256)
def _log_refusal_once(address: Address) -> None:
    """Log once per address, so that another user cannot fill the disk through the log."""
    _LOG.warning("refused connection at %s:%d: not from a process of this user", *address)


class Listener(SocketListener):
    """Accept the current user's connections and serve each in a tracked task.

    Raises
    ------
    OSError
        The address is in use or not local.
    """

    def __init__(self, host: str, port: int, serve: Serve, *, backlog: int = 256) -> None:
        sock = create_listening_socket(host, port, backlog=backlog)
        self.port = int(sock.getsockname()[1])
        super().__init__(sock, serve, backlog=backlog)


def create_client_socket(info: tuple[Any, ...]) -> socket.socket:
    """Create a client socket whose ephemeral port cannot block a server on the same address.

    The Talos API port, 50000, is in the ephemeral range. If a client gets it, the server can bind only if both
    sockets set SO_REUSEADDR. Otherwise the port is unavailable until a minute after the connection closes.

    Parameters
    ----------
    info
        A ``getaddrinfo`` tuple, as passed by aiohttp. It starts with family, type and protocol.
    """
    sock = socket.socket(*info[:3])
    sock.setblocking(False)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return sock


async def connect_from(host: str, port: int, source_address: str | None) -> socket.socket:
    """Connect from a source address. Raise `OSError` if the connection fails."""
    with contextlib.ExitStack() as cleanup:
        sock = cleanup.enter_context(
            create_client_socket((socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP))
        )
        if source_address is not None:
            sock.bind((source_address, 0))
        await asyncio.get_running_loop().sock_connect(sock, (host, port))
        cleanup.pop_all()
    return sock
