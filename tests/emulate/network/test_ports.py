"""Port allocation within and across processes."""

from __future__ import annotations

import socket
import subprocess
import sys

from meshlab.emulate.network.ports import free_port
from support.addresses import network, to_loopback_prefix

ALLOCATE_PORTS_SCRIPT = """
from meshlab.emulate.network.ports import free_port
print(*[free_port() for _ in range(100)], flush=True)
input()
"""


def test_free_port_can_be_bound() -> None:
    host = f"{to_loopback_prefix(network(0))}.3.1"
    with socket.create_server((host, free_port(host))) as server:
        assert server.getsockname()[1] > 0


def test_processes_get_distinct_ports() -> None:
    children = [
        subprocess.Popen(
            [sys.executable, "-c", ALLOCATE_PORTS_SCRIPT],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        for _ in range(3)
    ]
    ports = [free_port() for _ in range(100)]
    for child in children:
        assert child.stdout is not None
        ports += map(int, child.stdout.readline().split())
    for child in children:
        child.communicate("\n")
    assert len(set(ports)) == len(ports) == 400
