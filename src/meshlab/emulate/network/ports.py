"""Ports of 127.0.0.1 for hidden servers, each given once on this machine, whichever process asks.

A server may listen long after its port was chosen: Vault opens its cluster port once it has joined its group. By then
another embedded cluster could have taken it, so each process claims blocks of ports that it alone gives away.
"""

from __future__ import annotations

import atexit
import errno
import os
import socket

RESERVATION_PORT = 19_987
"""The UDP port that an emulator binds on each of its loopback addresses to reserve it."""
_PORTS = range(20_000, 32_768)
"""Below the ports that kernels hand to outgoing connections, so that none of those can be in the way."""
_BLOCK = 32
_left: list[int] = []


def free_port(host: str = "127.0.0.1") -> int:
    """A TCP port of ``host`` that nothing listens on now and that was not given before, for a hidden server.

    Raises
    ------
    OSError
        There is none.
    """
    while True:
        if not _left:
            _claim()
        port = _left.pop()
        bound = _bound(host, port)
        if bound is not None:
            bound.close()
            return port


def _claim() -> None:
    """Takes the next block that no living process has; bound to its first port, this one keeps others out."""
    starts = _PORTS[::_BLOCK]
    begin = os.getpid() % len(starts)
    for first in (*starts[begin:], *starts[:begin]):
        claim = _bound("127.0.0.1", first)
        if claim is not None:
            atexit.register(claim.close)
            _left.extend(range(first + 1, min(first + _BLOCK, _PORTS.stop)))
            return
    raise OSError(errno.EADDRINUSE, f"no free port from {_PORTS.start} to {_PORTS.stop - 1}")


def _bound(host: str, port: int) -> socket.socket | None:
    """A socket at an address, listening to nobody; None where the port is taken."""
    made = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        made.bind((host, port))
    except OSError as error:
        made.close()
        if error.errno == errno.EADDRINUSE:
            return None
        raise
    return made
