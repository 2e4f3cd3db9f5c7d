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
    others = [
        subprocess.Popen(
            [sys.executable, "-c", TAKE], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        for _ in range(3)
    ]
    given = [free_port() for _ in range(100)]
    for other in others:
        assert other.stdout is not None
        given += map(int, other.stdout.readline().split())
    for other in others:
        other.communicate("\n")
    assert len(set(given)) == len(given) == 400
