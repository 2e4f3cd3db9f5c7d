"""Reservation of an emulator's loopback addresses against all other emulators on this host.

EC2 machines and pods start listening only during bring-up, so probing their ports is not enough. Each address is
reserved by a bound UDP socket that the supervisor inherits and never reads. Binding is atomic, does not depend on
``MESHLAB_STATE``, and ends with the process.
"""

import contextlib
import socket
from collections.abc import Iterator

from meshlab.emulate import host_loopback
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.ports import RESERVATION_PORT
from meshlab.emulate.running import Emulator, EmulatorConflict
from meshlab.model import Topology

TALOS_PORT = 50000


@contextlib.contextmanager
def reserve_addresses(topology: Topology) -> Iterator[list[int]]:
    """Reserve the addresses of a cluster's machines and pods, and yield the file descriptors that hold them.

    Raises
    ------
    EmulatorConflict
        An address is in use; the message names the emulator or program that has it.
    """
    machines = {loopback(machine.address) for machine in topology.machines}
    with contextlib.ExitStack() as stack:
        descriptors = []
        for host in dict.fromkeys(host_loopback.list_required_addresses(topology)):
            reservation = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            _bind(reservation, host, RESERVATION_PORT, topology)
            descriptors.append(reservation.fileno())
            if host in machines:
                with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    _bind(probe, host, TALOS_PORT, topology)
        yield descriptors


def _bind(sock: socket.socket, host: str, port: int, topology: Topology) -> None:
    try:
        sock.bind((host, port))
    except OSError as error:
        machine = next((m for m in topology.machines if loopback(m.address) == host), None)
        needed_by = f"{machine.name} ({machine.address})" if machine else "one of its pods"
        advice = f"change {'the machine addresses' if machine else '`networks.pods`'} in the spec"
        pid = _find_port_owner(host, port)
        if pid is not None and (other_emulator := Emulator.from_pid(pid)):
            conflict = (
                f"{host}, which is in use by {other_emulator}. Stop it with `{other_emulator.stop_command}`"
            )
        else:
            holder = f"Process {pid} holds it" if pid else "A process of another user may hold it"
            conflict = f"{host}:{port}, which is unavailable ({error.strerror}). {holder}: stop that process"
        raise EmulatorConflict(
            f"cannot emulate {topology.name}: {needed_by} needs {conflict}, or {advice}"
        ) from None


def _find_port_owner(host: str, port: int) -> int | None:
    """The pid of the process that has bound an address and port, if this user may see it."""
    import psutil

    # Per process: the system-wide table needs root on macOS.
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            bound_addresses = {
                tuple(connection.laddr)
                for connection in process.net_connections("inet")
                if not connection.raddr
            }
            if bound_addresses & {(host, port), ("0.0.0.0", port), ("::", port)}:
                return int(process.pid)
    return None
