"""Allocation of ports on 127.0.0.1 for internal servers, without conflicts between processes.

A server may bind long after its port is chosen. For example, Vault opens its cluster port only after joining
Raft. Each process therefore reserves whole blocks of ports, so that another emulator cannot take one meanwhile.
"""

import atexit
import errno
import os
import socket

RESERVATION_PORT = 19_987
"""The UDP port that an emulator binds on each of its loopback addresses to reserve it."""
_PORTS = range(20_000, 32_768)
"""Below the ephemeral range, so outgoing connections cannot occupy these ports."""
_BLOCK_SIZE = 32
_available_ports: list[int] = []


def free_port(host: str = "127.0.0.1") -> int:
    """Return a free TCP port of ``host`` that was not returned before. Raise `OSError` if none remain."""
    while True:
        if not _available_ports:
            _reserve_block()
        port = _available_ports.pop()
        probe = _try_bind(host, port)
        if probe is not None:
            probe.close()
            return port


def _reserve_block() -> None:
    """Reserve the next free block by binding its first port for the lifetime of this process."""
    block_starts = _PORTS[::_BLOCK_SIZE]
    offset = os.getpid() % len(block_starts)
    for first_port in (*block_starts[offset:], *block_starts[:offset]):
        reservation = _try_bind("127.0.0.1", first_port)
        if reservation is not None:
            atexit.register(reservation.close)
            _available_ports.extend(range(first_port + 1, min(first_port + _BLOCK_SIZE, _PORTS.stop)))
            return
    raise OSError(errno.EADDRINUSE, f"no free port from {_PORTS.start} to {_PORTS.stop - 1}")


def _try_bind(host: str, port: int) -> socket.socket | None:
    """Return a bound, non-listening socket, or None if the port is in use."""
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.bind((host, port))
    except OSError as error:
        sock.close()
        if error.errno == errno.EADDRINUSE:
            return None
        raise
    return sock
