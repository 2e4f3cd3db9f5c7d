"""Port allocation within and across processes."""

from __future__ import annotations

import socket
import subprocess
import sys

from meshlab.emulate.network.ports import free_port
from support.addresses import dialled, network

TAKE = """
from meshlab.emulate.network.ports import free_port
print(*[free_port() for _ in range(100)], flush=True)
input()
"""


def test_a_free_port_can_be_listened_on() -> None:
    host = f"{dialled(network(0))}.3.1"
    with socket.create_server((host, free_port(host))) as server:
        assert server.getsockname()[1] > 0


def test_no_two_processes_are_given_the_same_port_even_while_nobody_listens_yet() -> None:
    children = [
        subprocess.Popen(
            [sys.executable, "-c", TAKE], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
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
