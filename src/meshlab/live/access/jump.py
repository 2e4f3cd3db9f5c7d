"""Through an SSH host that stands near the machines, with the user's own `ssh`, keys and agent.

For each machine one `ssh` carries the ports of Talos and Kubernetes to a loopback address of its own: ports stay what
they are.
"""

from __future__ import annotations

import ipaddress
import socket
import subprocess
import threading
import time
from collections.abc import Callable

from meshlab.live.errors import NoWay
from meshlab.live.target import ReachRule, Target

PORTS = (2379, 50000, 6443)
READY_S = 30.0
AGAIN_S = 10.0
"""So long after a failure the host is not tried again: whoever asks meanwhile is told the same."""
_LOOPBACK = ipaddress.ip_network("127.0.0.0/8")

_WITH_US = 'exec 3<&0 </dev/null; { read -r _ <&3; kill 0; } >/dev/null 2>&1 & exec "$@" 3<&-'
"""For a shell: become a program that ends when this process does, whatever ends it.

We hold the other end of its input, and the kernel lets go of that for us. Who waits for it stands beside the program,
in a process group of their own: `kill 0` never meets a stranger who was given an old number. (Linux can kill a child
with its parent, but takes the thread that started it for the parent.)
"""


class Jump:
    """Reaches machines through one SSH host."""

    def __init__(
        self, rule: ReachRule, target: Target, cluster: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        host, _, port = rule.through.partition(":")
        self._host = host
        self._port = port or "22"
        self._target = target
        self._clock = clock
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._open: dict[str, tuple[str, subprocess.Popen[bytes]]] = {}
        self._failed_at = float("-inf")
        self._failure = ""

    def address(self, machine: str) -> str:
        # Asked before the lock as well: who has a way does not wait while the host is silent for another.
        standing = self._standing(machine)
        if standing:
            return standing
        with self._lock:
            return self._standing(machine) or self._opened(machine)

    def _standing(self, machine: str) -> str:
        """Gives this machine's end of the way to a machine; nothing where there is none, or none any more."""
        here, process = self._open.get(machine, ("", None))
        return here if process is not None and process.poll() is None else ""

    def _opened(self, machine: str) -> str:
        if self._closed.is_set():
            raise NoWay(f"the SSH tunnel through {self._host} was closed")
        if self._clock() - self._failed_at < AGAIN_S:
            raise NoWay(self._failure)
        if machine in self._open:
            _end(self._open.pop(machine)[1])
        here = _own_address(machine)
        there = self._target.dial(machine)
        try:
            self._open[machine] = here, self._carried(here, there)
        except NoWay as error:
            self._failed_at, self._failure = self._clock(), str(error)
            raise
        return here

    def _carried(self, here: str, there: str) -> subprocess.Popen[bytes]:
        """Starts an `ssh` that carries a machine's ports, and waits until it does."""
        asked = [f"-L{here}:{port}:{there}:{port}" for port in PORTS]
        options = (
            "BatchMode=yes",
            "ControlPath=none",  # the ports would be a shared connection's, which stays when this `ssh` ends
            "ExitOnForwardFailure=yes",
            "ServerAliveInterval=10",
            "ConnectTimeout=10",
            "LogLevel=ERROR",  # a line for each refused connection would fill the pipe that nobody reads later
        )
        ssh = [
            "ssh",
            "-N",
            f"-p{self._port}",
            *(f"-o{option}" for option in options),
            *asked,
            "--",
            self._host,
        ]
        try:
            process = subprocess.Popen(
                ["sh", "-c", _WITH_US, "sh", *ssh],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                process_group=0,
            )
        except OSError as error:
            raise NoWay(f"cannot start ssh for jump host {self._host}: {error.strerror}") from None
        ready = False
        try:
            ready = self._carries(process, here)
        finally:
            said = "" if ready else _end(process)
        if not ready:
            raise NoWay(f"cannot connect through jump host {self._host}: {said or 'no response'}")
        return process

    def _carries(self, process: subprocess.Popen[bytes], here: str) -> bool:
        """Waits until an `ssh` carries the ports, or will not any more; gives whether it does."""
        deadline = self._clock() + READY_S
        while not _listens(here):
            if process.poll() is not None or self._closed.is_set() or self._clock() > deadline:
                return False
            time.sleep(0.05)
        return True

    def close(self) -> None:
        self._closed.set()  # who waits for the host just now gives up, and with it the lock
        with self._lock:
            for _, process in self._open.values():
                _end(process)
            self._open.clear()


def _end(process: subprocess.Popen[bytes]) -> str:
    """Ends an `ssh` and gives the last that it said."""
    process.kill()
    said = process.communicate()[1].decode(errors="replace").strip().splitlines()
    return said[-1] if said else ""


def _own_address(machine: str) -> str:
    """Gives a loopback address on which the ports are free; for a machine the same each time, where it can be."""
    number = int(ipaddress.ip_address(machine))
    for turn in range(1, 250):
        address = str(_LOOPBACK[(number + turn * 0x10000) % (_LOOPBACK.num_addresses - 2) + 1])
        if all(_free(address, port) for port in PORTS):
            return address
    raise NoWay("no loopback address has free ports for the SSH tunnel")


def _free(address: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError:
            return False
        return True


def _listens(address: str) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1.0)
        return probe.connect_ex((address, PORTS[-1])) == 0
