"""Run a real etcd cluster on loopback addresses, for validation experiments.

If the experiment needs link delay or partitions, traffic between members passes through relays: local proxies
managed by the `EmulatedNetwork`.
"""

import asyncio
import os
import signal
import socket
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from meshlab.base.errors import LiveError
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import OUTSIDE, EmulatedNetwork
from meshlab.emulate.network.links import LinkPolicy
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes import binaries
from meshlab.emulate.processes.log_file import describe_tail
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.validation.etcd import disk_stall
from meshlab.validation.etcd.client import EtcdProbeClient, EtcdProbeStatus
from meshlab.validation.experiment import Experiment

NETWORK_PREFIX = "10.154"
CLIENT_PORT = 2379
PEER_PORT = 2380


_allocated_blocks: set[int] = set()


def allocate_address_block(port: int = PEER_PORT) -> int:
    """Return the third octet of a loopback /24 that no other validation cluster on this host is using.

    Raises
    ------
    LiveError
        All blocks are in use.
    """
    for step in range(250):
        # The start depends on the process ID, so that concurrent runs try different blocks first.
        block = 1 + (7 * os.getpid() + step) % 250
        if block in _allocated_blocks:
            continue
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((loopback(f"{NETWORK_PREFIX}.{block}.1"), port))
            except OSError:
                continue
        _allocated_blocks.add(block)
        return block
    raise LiveError(
        f"every address in {loopback(NETWORK_PREFIX + '.0.0')}/16 is in use: stop other validation runs"
    )


class EtcdProcesses:
    """The member processes of one etcd cluster, indexed from 0.

    They use plain HTTP, because the experiments measure Raft and not TLS. Clients bypass the relays so that
    measuring adds no delay.
    """

    def __init__(self, experiment: Experiment, folder: Path) -> None:
        self.experiment = experiment
        self.folder = folder
        block = allocate_address_block()
        self.names = [f"e{member}" for member in range(experiment.members)]
        self.addresses = [f"{NETWORK_PREFIX}.{block}.{member + 1}" for member in range(experiment.members)]
        address_by_name = dict(zip(self.names, self.addresses, strict=True))
        self.network = (
            EmulatedNetwork(address_by_name, seed=experiment.seed) if experiment.needs_relays else None
        )
        self.processes = ProcessTable(folder, self.network)
        self.program = binaries.find("etcd")
        self.version = ".".join(map(str, binaries.version(self.program)))
        self._client_ports = [free_port() for _ in self.names]
        self._peer_ports = [free_port() for _ in self.names]
        self._clients: dict[int, EtcdProbeClient] = {}

    # Processes

    async def start(self, delays_s: Sequence[float] = ()) -> None:
        """Start the links and members, each member after its delay, and wait for a leader."""
        if self.network is not None:
            self.restore_links()
            for member, name in enumerate(self.names):
                await self.network.expose(name, PEER_PORT, ("127.0.0.1", self._peer_ports[member]))
                await self.network.expose(name, CLIENT_PORT, self.client_address(member))

        async def start_after_delay(member: int) -> None:
            await asyncio.sleep(delays_s[member] if delays_s else 0.0)
            await self.start_member(member)

        await asyncio.gather(*(start_after_delay(member) for member in range(len(self.names))))
        await self.wait_until_settled()

    async def start_member(self, member: int) -> None:
        host = loopback(self.addresses[member])
        peer = f"127.0.0.1:{self._peer_ports[member]}" if self.network is not None else f"{host}:{PEER_PORT}"
        cluster = ",".join(
            f"{name}=http://{loopback(address)}:{PEER_PORT}"
            for name, address in zip(self.names, self.addresses, strict=True)
        )
        flags: dict[str, Any] = {
            "name": self.names[member],
            "data-dir": self.folder / self.names[member],
            "listen-client-urls": f"http://127.0.0.1:{self._client_ports[member]}",
            "advertise-client-urls": f"http://127.0.0.1:{self._client_ports[member]}",
            "listen-peer-urls": f"http://{peer}",
            "initial-advertise-peer-urls": f"http://{host}:{PEER_PORT}",
            "initial-cluster": cluster,
            "initial-cluster-token": f"validation-{self.folder.name}",
            "heartbeat-interval": round(self.experiment.heartbeat * 1000),
            "election-timeout": round(self.experiment.election * 1000),
            "logger": "zap",
            "log-outputs": "stderr",
        }
        command = [str(self.program), *(f"--{flag}={value}" for flag, value in flags.items())]
        await self.processes.spawn(
            self.names[member],
            disk_stall.build_command(command) if self.experiment.fault == "disk-stall" else command,
            env={"GOMAXPROCS": "2"},
            log=self.get_log_path(member),
            machine=self.names[member],
        )

    def get_log_path(self, member: int) -> Path:
        return self.folder / f"{self.names[member]}.log"

    async def kill(self, member: int) -> None:
        await self.processes.kill(self.names[member])

    def signal_kill(self, member: int) -> float:
        """Send SIGKILL to a member without waiting for it to exit. Return the monotonic time."""
        pid = next(child.pid for child in self.processes.running() if child.name == self.names[member])
        killed_at = time.monotonic()
        os.killpg(pid, signal.SIGKILL)
        return killed_at

    async def pause(self, member: int) -> None:
        await self.processes.pause(self.names[member])

    async def resume(self, member: int) -> None:
        await self.processes.resume(self.names[member])

    def stall_disk(self, member: int) -> None:
        """Block a member's fsync calls until `release_disk`."""
        self._signal(member, signal.SIGUSR1)

    def release_disk(self, member: int) -> None:
        self._signal(member, signal.SIGUSR2)

    def _signal(self, member: int, number: signal.Signals) -> None:
        """Signal a member's top-level process, which for ``disk-stall`` is the wrapper and not etcd."""
        child = next(child for child in self.processes.running() if child.name == self.names[member])
        os.kill(child.pid, number)

    async def close(self) -> None:
        """Terminate all processes and close all connections."""
        while self._clients:
            _, client = self._clients.popitem()
            await client.close()
        await self.processes.close(0.0)
        if self.network is not None:
            await self.network.close()

    # Links

    def block_links(self, pairs: Iterable[tuple[int, int]]) -> None:
        """Block traffic for each (source, destination) pair."""
        assert self.network is not None
        for source, destination in pairs:
            self.network.set_link(self.names[source], self.names[destination], LinkPolicy(cut=True))

    def restore_links(self) -> None:
        """Reset every link to the experiment's delay and jitter."""
        assert self.network is not None
        policy = LinkPolicy(delay_s=self.experiment.link_delay, jitter_s=self.experiment.jitter)
        for source in (OUTSIDE, *self.names):
            for destination in (OUTSIDE, *self.names):
                if source != destination:
                    self.network.set_link(source, destination, policy)

    # Queries

    def client_address(self, member: int) -> tuple[str, int]:
        return "127.0.0.1", self._client_ports[member]

    def open_relayed_client(self, member: int) -> EtcdProbeClient:
        """Connect to a member through the same kind of link as its peers. The caller must close the client."""
        if self.network is None:
            return EtcdProbeClient(*self.client_address(member))
        return EtcdProbeClient(loopback(self.addresses[member]), CLIENT_PORT, relayed=True)

    def get_client(self, member: int) -> EtcdProbeClient:
        if member not in self._clients:
            self._clients[member] = EtcdProbeClient(*self.client_address(member))
        return self._clients[member]

    async def fetch_statuses(self, members: Iterable[int]) -> dict[int, EtcdProbeStatus]:
        """Return the status of each member that responds."""
        indices = list(members)
        statuses = await asyncio.gather(*(self.get_client(member).fetch_status() for member in indices))
        return {
            member: status for member, status in zip(indices, statuses, strict=True) if status is not None
        }

    async def wait_until_settled(self, deadline_s: float = 60.0) -> tuple[int, int]:
        """Wait until all members agree on leader, term and applied index. Return (leader, term).

        Raises
        ------
        LiveError
            The wait timed out or a member exited. The message includes a member's last log line.
        """
        deadline = time.monotonic() + deadline_s
        members = range(len(self.names))
        statuses: dict[int, EtcdProbeStatus] = {}
        while time.monotonic() < deadline and len(self.processes.running()) >= len(self.names):
            statuses = await self.fetch_statuses(members)
            if len(statuses) == len(self.names):
                in_agreement = (
                    len({(status.leader, status.term, status.applied) for status in statuses.values()}) == 1
                )
                leader = next((member for member, status in statuses.items() if status.is_leader), None)
                if in_agreement and leader is not None:
                    return leader, statuses[leader].term
            await asyncio.sleep(0.05)
        unresponsive = [member for member in members if member not in statuses]
        member = (unresponsive or members)[0]
        last_line = describe_tail(self.get_log_path(member))
        raise LiveError(
            f"etcd did not become healthy: {statuses}; last log line of {self.names[member]}: {last_line}"
        )

    async def wait_for_leader(
        self, candidates: Iterable[int], deadline: float
    ) -> tuple[int, EtcdProbeStatus, float] | None:
        """Poll until a member reports that it is the leader. Return (member, status, time), or None on timeout."""
        members = list(candidates)
        next_poll = time.monotonic()
        while next_poll < deadline:
            statuses = await self.fetch_statuses(members)
            now = time.monotonic()
            for member, status in statuses.items():
                if status.is_leader:
                    return member, status, now
            next_poll = max(next_poll + self.experiment.poll, now)
            await asyncio.sleep(max(0.0, next_poll - time.monotonic()))
        return None
