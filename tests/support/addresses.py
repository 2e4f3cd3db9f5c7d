"""Reserve address ranges per test process, so that parallel tests never share a loopback address.

Only the notebooks' cluster, which a single test file starts, uses a bundled spec's addresses.
"""

from __future__ import annotations

import atexit
import errno
import functools
import socket

_SECOND_OCTETS = range(160, 250)
_NETWORKS_PER_PROCESS = 10
_LOCK_PORT = 1999


@functools.cache
def _reserve_range() -> int:
    """Reserve ten networks and return the lowest second octet. A bound socket locks them until exit."""
    for first in range(_SECOND_OCTETS.start, _SECOND_OCTETS.stop, _NETWORKS_PER_PROCESS):
        lock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            lock.bind((f"127.{first}.255.254", _LOCK_PORT))
        except OSError as error:
            lock.close()
            if error.errno == errno.EADDRINUSE:
                continue
            return first  # this system lacks these loopback addresses, so they cannot conflict
        atexit.register(lock.close)
        return first
    raise RuntimeError("nine test processes have addresses on this machine; wait until one of them has ended")


def network(number: int) -> str:
    """Return the first two octets of one of this process's ten networks.

    They are assigned as follows: 0 network, etcd, pods, Vault and chains (one third octet each); 1 machines; 2
    log collection; 3 Kubernetes; 4 the Kubernetes client; 5 emulator lifecycle; 6 to 8 end-to-end tests; 9 SSH
    bastion.
    """
    assert 0 <= number < _NETWORKS_PER_PROCESS
    return f"10.{_reserve_range() + number}"


def to_loopback_prefix(network: str) -> str:
    """Return the two-octet loopback prefix that serves a network.

    Examples
    --------
    >>> to_loopback_prefix("10.160")
    '127.160'
    """
    return "127" + network.removeprefix("10")
