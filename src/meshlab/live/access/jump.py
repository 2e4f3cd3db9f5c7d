"""Access through an SSH jump host, using the user's `ssh`, keys and agent.

One `ssh` process per machine forwards the etcd, Talos and Kubernetes ports. Each machine gets a separate
loopback address, so port numbers are unchanged.
"""

import ipaddress
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable

from meshlab.live.errors import NoRouteError
from meshlab.live.target import ReachRule, Target

FORWARDED_PORTS = (2379, 50000, 6443)
READY_TIMEOUT_S = 30.0
RETRY_DELAY_S = 10.0
"""After a failure, callers get the cached error for this long."""
_LOOPBACK = ipaddress.ip_network("127.0.0.0/8")

_EXIT_WITH_PARENT_SCRIPT = 'exec 3<&0 </dev/null; { read -r _ <&3; kill 0; } >/dev/null 2>&1 & exec "$@" 3<&-'
"""A shell wrapper that terminates a program when this process exits for any reason.

The kernel closes the stdin pipe on exit, and a watcher then kills the dedicated process group. `kill 0` is safe
against PID reuse. Linux's parent-death signal is unsuitable because it tracks the spawning thread.
"""


class JumpHostAccess:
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
        # Machine address -> (local loopback address, its `ssh` process).
        self._tunnels: dict[str, tuple[str, subprocess.Popen[bytes]]] = {}
        self._failed_at = float("-inf")
        self._failure = ""

    def address(self, machine: str) -> str:
        # Check before locking, so that an existing tunnel is usable while another is slow to open.
        local_address = self._find_tunnel(machine)
        if local_address:
            return local_address
        with self._lock:
            return self._find_tunnel(machine) or self._open_tunnel(machine)

    def _find_tunnel(self, machine: str) -> str:
        """Return the local address of the machine's running tunnel, or an empty string."""
        local_address, process = self._tunnels.get(machine, ("", None))
        return local_address if process is not None and process.poll() is None else ""

    def _open_tunnel(self, machine: str) -> str:
        if self._closed.is_set():
            raise NoRouteError(f"the SSH tunnel through {self._host} was closed")
        if self._clock() - self._failed_at < RETRY_DELAY_S:
            raise NoRouteError(self._failure)
        if machine in self._tunnels:
            _kill_ssh(self._tunnels.pop(machine)[1])
        local_address = _allocate_loopback_address(machine)
        remote_address = self._target.dial(machine)
        try:
            self._tunnels[machine] = local_address, self._start_ssh(local_address, remote_address)
        except NoRouteError as error:
            self._failed_at, self._failure = self._clock(), str(error)
            raise
        return local_address

    def _start_ssh(self, local_address: str, remote_address: str) -> subprocess.Popen[bytes]:
        """Start `ssh` and wait until it forwards the machine's ports."""
        forwards = [f"-L{local_address}:{port}:{remote_address}:{port}" for port in FORWARDED_PORTS]
        options = (
            "BatchMode=yes",
            "ControlPath=none",  # a shared connection would keep the ports open after this `ssh` exits
            "ExitOnForwardFailure=yes",
            "ServerAliveInterval=10",
            "ConnectTimeout=10",
            "LogLevel=ERROR",  # logging every refused connection would fill the unread stderr pipe
        )
        ssh_command = [
            "ssh",
            "-N",
            f"-p{self._port}",
            *(f"-o{option}" for option in options),
            *forwards,
            "--",
            self._host,
        ]
        # Windows has no `sh`. There, `ssh` is stopped by `close`, but outlives a killed process.
        wrapper = [] if sys.platform == "win32" else ["sh", "-c", _EXIT_WITH_PARENT_SCRIPT, "sh"]
        try:
            process = subprocess.Popen(
                [*wrapper, *ssh_command],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                process_group=0,
            )
        except OSError as error:
            raise NoRouteError(f"cannot start ssh for jump host {self._host}: {error.strerror}") from None
        ready = False
        try:
            ready = self._wait_for_tunnel(process, local_address)
        finally:
            stderr = "" if ready else _kill_ssh(process)
        if not ready:
            raise NoRouteError(f"cannot connect through jump host {self._host}: {stderr or 'no response'}")
        return process

    def _wait_for_tunnel(self, process: subprocess.Popen[bytes], local_address: str) -> bool:
        """Return True once the tunnel listens, or False on exit, close or timeout."""
        deadline = self._clock() + READY_TIMEOUT_S
        while not _is_listening(local_address):
            if process.poll() is not None or self._closed.is_set() or self._clock() > deadline:
                return False
            time.sleep(0.05)
        return True

    def close(self) -> None:
        self._closed.set()  # makes a thread that is waiting for a tunnel release the lock
        with self._lock:
            for _, process in self._tunnels.values():
                _kill_ssh(process)
            self._tunnels.clear()


def _kill_ssh(process: subprocess.Popen[bytes]) -> str:
    """Kill the process and return the last line of its stderr."""
    process.kill()
    stderr = process.communicate()[1].decode(errors="replace").strip().splitlines()
    return stderr[-1] if stderr else ""


def _allocate_loopback_address(machine: str) -> str:
    """Return a loopback address with free ports, stable per machine if possible."""
    number = int(ipaddress.ip_address(machine))
    for attempt in range(1, 250):
        # Each attempt advances the second octet. `- 2` and `+ 1` skip the network and broadcast addresses.
        address = str(_LOOPBACK[(number + attempt * 0x10000) % (_LOOPBACK.num_addresses - 2) + 1])
        if all(_is_port_free(address, port) for port in FORWARDED_PORTS):
            return address
    raise NoRouteError("no loopback address has free ports for the SSH tunnel")


def _is_port_free(address: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError:
            return False
        return True


def _is_listening(address: str) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1.0)
        return probe.connect_ex((address, FORWARDED_PORTS[-1])) == 0
