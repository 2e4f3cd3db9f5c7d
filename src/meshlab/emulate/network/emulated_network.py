"""The emulated network: TCP relays between loopback addresses, with latency, loss and partitions.

Each server listens on an internal port of 127.0.0.1. The emulated network *exposes* it by listening at the machine's
loopback address and relaying. Every connection is attributed to its source machine, so that each direction
follows the policy of the link between the two machines.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from random import Random

from meshlab.base.errors import LiveError
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.links import DirectedLink, LinkPolicy
from meshlab.emulate.network.relays import Relay
from meshlab.emulate.network.sockets import Address, Listener, connect_from
from meshlab.emulate.network.sources import find_client_pid

OUTSIDE = "outside"
"""The source name for connections from the user's programs, as opposed to emulated machines."""


class PortTaken(LiveError):
    """Another program is using an address and port that a machine needs."""


@dataclass(frozen=True)
class ConnectionAttempt:
    """A new connection, with its source machine, process ID if known, and destination.

    `host` is a loopback address of the machine `target`.
    """

    source: str
    pid: int | None
    target: str
    host: str
    port: int


@dataclass
class _ExposedPort:
    machine: str
    target: tuple[str, int] | None
    """The internal server's host and port. None once the port is withdrawn."""
    listener: Listener | None


class EmulatedNetwork:
    """All links and exposed ports of an emulated cluster. Use it from a single event loop.

    Parameters
    ----------
    machines
        Cluster addresses by machine name.
    seed
        Random seed for jitter and loss.

    Attributes
    ----------
    filters
        Per-machine predicates for inbound and outbound connections. Rejected ones are dropped silently.
    """

    def __init__(self, machines: Mapping[str, str], *, seed: int = 0) -> None:
        self._random = Random(seed)
        self._hosts: dict[str, str] = {}
        """Loopback addresses by machine name."""
        self._machines_by_host: dict[str, str] = {}
        self._links: dict[tuple[str, str], DirectedLink] = {}
        self._ports: dict[tuple[str, int], _ExposedPort] = {}
        self._machines_by_pid: dict[int, str] = {}
        self._powered_off: set[str] = set()
        self._public_addresses: dict[str, str | None] = {}
        """The public address, if any, of each machine whose private address is closed to the outside."""
        self._black_hole = DirectedLink(self._random)
        self._black_hole.change(down=True)
        self._relays: dict[Relay, None] = {}
        """The open connections, as an ordered set."""
        self._listeners: list[Listener] = []
        self._closed = False
        self.filters: dict[str, Callable[[ConnectionAttempt], bool]] = {}
        for name, address in machines.items():
            self.add_machine(name, address)

    def add_machine(self, name: str, address: str) -> None:
        """Register a machine and its cluster address.

        Raises
        ------
        ValueError
            The name or the address belongs to another machine, or the address is not private.
        """
        host = loopback(address)
        owner = self._machines_by_host.get(host, name)
        if name == OUTSIDE or owner != name or self._hosts.get(name, host) != host:
            raise ValueError(f"machine {name} at {address}: the name or address is already in use")
        self._hosts[name] = host
        self._machines_by_host[host] = name

    def register_process(self, pid: int, machine: str) -> None:
        """Attribute a process's connections to a machine."""
        self._require_machine(machine)
        self._machines_by_pid[pid] = machine

    def unregister_process(self, pid: int) -> None:
        """Forget a process that has exited."""
        self._machines_by_pid.pop(pid, None)

    def _require_machine(self, name: str) -> str:
        if name not in self._hosts and name != OUTSIDE:
            raise ValueError(f"unknown machine {name!r}; available: {', '.join(sorted(self._hosts))}")
        return name

    async def expose(
        self, machine: str, port: int, target: tuple[str, int], *, address: str | None = None
    ) -> None:
        """Relay a machine's port to an internal server, replacing any previous target.

        After `close`, no listener is opened, even for a machine that is still starting a service.

        Parameters
        ----------
        target
            The host and port of the internal server.
        address
            The loopback address of a pod on the machine. Defaults to the machine's address.

        Raises
        ------
        PortTaken
            Another program listens at that address and port.
        """
        host = self._resolve_host(machine, address)
        entry = self._ports.get((host, port))
        if entry is None:
            entry = self._ports[(host, port)] = _ExposedPort(machine, None, None)
        if entry.machine != machine and entry.target is not None:
            raise ValueError(f"{host}:{port} belongs to {entry.machine}, not to {machine}")
        entry.machine, entry.target = machine, target  # a pod's address moves with the pod
        self._listen(host, port, entry)
        if address is None and machine in self._public_addresses:
            self._expose_publicly(machine, port, target)

    def restrict_to_public_address(self, machine: str, *, public_address: str | None) -> None:
        """Drop external connections to a machine's private address, and expose its ports at `public_address`.

        This covers current and future ports. With None, the machine is unreachable from outside.
        """
        self._require_machine(machine)
        previous_address = self._public_addresses.get(machine)
        if previous_address is not None and previous_address != public_address:
            self._release_address(previous_address)
        self._public_addresses[machine] = public_address
        if public_address is not None:
            self._machines_by_host[public_address] = machine
        for (host, port), entry in list(self._ports.items()):
            if host == self._hosts[machine] and entry.target is not None:
                self._expose_publicly(machine, port, entry.target)

    def _expose_publicly(self, machine: str, port: int, target: tuple[str, int]) -> None:
        """Also expose a port at the machine's public address, if it has one."""
        public_address = self._public_addresses[machine]
        if public_address is None:
            return
        entry = self._ports.setdefault((public_address, port), _ExposedPort(machine, None, None))
        entry.machine = machine
        entry.target = target
        self._listen(public_address, port, entry)

    def _release_address(self, address: str) -> None:
        """Close all ports at an address that a machine no longer has."""
        self._machines_by_host.pop(address, None)
        for host, port in [key for key in self._ports if key[0] == address]:
            self._close_listener(self._ports.pop((host, port)))

    def _route(self, attempt: ConnectionAttempt) -> tuple[DirectedLink, DirectedLink]:
        """Return the forward and reverse links, or black holes if the target is filtered or private."""
        source = attempt.source
        target = attempt.target
        is_private = (
            source == OUTSIDE and target in self._public_addresses and attempt.host == self._hosts[target]
        )
        if is_private or not all(
            self.filters[machine](attempt) for machine in (source, target) if machine in self.filters
        ):
            return self._black_hole, self._black_hole
        return self._get_link(source, target), self._get_link(target, source)

    def _resolve_host(self, machine: str, address: str | None) -> str:
        self._require_machine(machine)
        if address is None:
            return self._hosts[machine]
        if not address.startswith("127."):
            raise ValueError(f"{address} is not a loopback address; use loopback({address!r})")
        self._machines_by_host[address] = machine
        return address

    def _listen(self, host: str, port: int, entry: _ExposedPort) -> None:
        if entry.listener is not None or self._closed:
            return

        try:
            entry.listener = Listener(
                host, port, lambda client, peer: self._serve(entry.machine, client, peer)
            )
        except OSError as error:
            entry.target = None
            raise PortTaken(
                f"{entry.machine} cannot listen on {host}:{port}: {error.strerror or error}. Another embedded cluster "
                "or program may be using the port: stop it first"
            ) from error
        self._listeners = [listener for listener in self._listeners if listener.busy]
        self._listeners.append(entry.listener)

    async def withdraw(self, machine: str, port: int, *, address: str | None = None) -> None:
        """Refuse new connections to a port, leaving established ones open.

        A powered-off machine cannot refuse connections, so its ports stay unresponsive until it is powered on.
        """
        host = self._resolve_host(machine, address)
        entry = self._ports.get((host, port))
        if entry is None:
            return
        entry.target = None
        if machine not in self._powered_off:
            self._close_listener(entry)
        if address is None and (public_address := self._public_addresses.get(machine)) is not None:
            await self.withdraw(machine, port, address=public_address)

    def reset_connections(self, machine: str, port: int) -> None:
        """Reset all open connections to a machine's port."""
        for relay in self.connections:
            if (relay.target, relay.port) == (machine, port):
                relay.reset()

    @staticmethod
    def _close_listener(entry: _ExposedPort) -> None:
        if entry.listener is not None:
            entry.listener.close()
            entry.listener = None

    async def _serve(self, machine: str, client_socket: socket.socket, peer: Address) -> None:
        """Attribute a new connection to its source, and relay it until it closes."""
        host, port = client_socket.getsockname()
        pid = None
        source = self._machines_by_host.get(peer[0])
        if source is None:
            pid = find_client_pid(peer, (host, port), self._machines_by_pid)
            source = OUTSIDE if pid is None else self._machines_by_pid[pid]

        async def connect() -> socket.socket:
            entry = self._ports.get((host, port))
            if entry is None or entry.target is None:
                raise ConnectionRefusedError
            return await connect_from(*entry.target, self._hosts.get(source))

        relay = Relay(
            source, machine, port, *self._route(ConnectionAttempt(source, pid, machine, host, port))
        )
        self._relays[relay] = None
        try:
            await relay.serve(client_socket, connect)
        finally:
            del self._relays[relay]

    def _get_link(self, source: str, target: str) -> DirectedLink:
        link = self._links.get((source, target))
        if link is None:
            link = self._links[(source, target)] = DirectedLink(self._random)
            link.change(down=source in self._powered_off or target in self._powered_off)
        return link

    def link(self, source: str, target: str) -> LinkPolicy:
        """The policy of one direction between two machines (or "outside")."""
        return self._get_link(self._require_machine(source), self._require_machine(target)).policy

    def set_link(self, source: str, target: str, policy: LinkPolicy) -> None:
        """Set the policy of one direction between two machines (or "outside")."""
        if source == target:
            raise ValueError(f"{source} has no link to itself")
        self._get_link(self._require_machine(source), self._require_machine(target)).change(policy)

    def power(self, machine: str, powered: bool) -> None:
        """Set a machine's power state on the network. The caller is responsible for killing its processes.

        While it is off, existing and new connections hang. Powering on resets the old connections. Power off
        *before* killing the processes, or peers will see their sockets close.
        """
        self._require_machine(machine)
        if powered == (machine not in self._powered_off):
            return
        if powered:
            self._powered_off.discard(machine)
        else:
            self._powered_off.add(machine)
        for (source, target), link in list(self._links.items()):
            if machine in (source, target):
                link.change(down=bool({source, target} & self._powered_off))
        for relay in list(self._relays):
            if machine in (relay.source, relay.target):
                if not powered:
                    relay.sever(machine)
                elif relay.severed:
                    relay.reset()
        self._update_withdrawn_ports(machine)

    def _update_withdrawn_ports(self, machine: str) -> None:
        """Make withdrawn ports hang while the machine is off, and refuse connections while it is on."""
        for (host, port), entry in self._ports.items():
            if entry.machine != machine or entry.target is not None:
                continue
            if machine not in self._powered_off:
                self._close_listener(entry)
                continue
            with contextlib.suppress(PortTaken):  # Another program may have taken the port since.
                self._listen(host, port, entry)

    def powered(self, machine: str) -> bool:
        """Whether a machine has power."""
        return self._require_machine(machine) not in self._powered_off

    @property
    def connections(self) -> list[Relay]:
        """The open connections, oldest first."""
        return list(self._relays)

    async def close(self) -> None:
        """Close all ports and connections, and wait until their sockets are closed."""
        self._closed = True
        for entry in self._ports.values():
            self._close_listener(entry)
        self._ports.clear()
        await asyncio.gather(*(listener.shut_down() for listener in self._listeners))
