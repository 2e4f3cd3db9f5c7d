"""Run an etcd member as a real process with TLS, routing its traffic through the emulated network.

The process listens on internal ports of 127.0.0.1. The emulated network relays etcd's standard ports at the machine's
loopback address to them. etcd advertises that loopback address, so peers connect through the emulated network.
"""

import shutil
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes import binaries
from meshlab.emulate.processes.processes import ChildProcess, ProcessTable

CLIENT_PORT = 2379
PEER_PORT = 2380
METRICS_PORT = 2381
"""Talos serves this port only if ``listen-metrics-urls`` is set."""


@dataclass(frozen=True)
class TlsFiles:
    """Paths of a CA certificate, a certificate and its private key, in PEM."""

    ca: Path
    cert: Path
    key: Path

    def client_context(self) -> ssl.SSLContext:
        """A context that trusts the CA and presents the certificate."""
        context = ssl.create_default_context(ssl.Purpose.SERVER_AUTH, cafile=str(self.ca))
        context.load_cert_chain(self.cert, self.key)
        return context


class EtcdMember:
    """The etcd process of one machine. It can be restarted with the same data.

    Parameters
    ----------
    name
        The name of both the machine and the member.
    address
        The machine's cluster address (10.x).
    data_dir
        The data directory. It is created on start and removed by :meth:`wipe`.
    client_tls, peer_tls
        Certificates for both server and client authentication, with the machine's addresses as SANs.
    network
        Relays traffic from the machine's loopback address. If None, etcd listens there directly.
    flags
        Extra etcd flags without leading dashes, such as ``heartbeat-interval``.
    http_port
        A further port at which the emulated network exposes the client listener, for ``/metrics`` and ``/health``.
    """

    def __init__(
        self,
        name: str,
        address: str,
        *,
        data_dir: Path,
        client_tls: TlsFiles,
        peer_tls: TlsFiles,
        processes: ProcessTable,
        network: EmulatedNetwork | None = None,
        log: Path | None = None,
        flags: Mapping[str, str] | None = None,
        http_port: int = CLIENT_PORT,
    ) -> None:
        self.name = name
        self.address = address
        self.host = loopback(address)
        self.data_dir = data_dir
        self.log = log if log is not None else data_dir.with_name(data_dir.name + ".log")
        self.client_url = f"https://{self.host}:{CLIENT_PORT}"
        self.peer_url = f"https://{self.host}:{PEER_PORT}"
        self._metrics_address = ("127.0.0.1", 0)
        self.client_tls = client_tls
        self._peer_tls = peer_tls
        self._processes = processes
        self._network = network
        self._flags = dict(flags or {})
        self._client_ports = sorted({CLIENT_PORT, http_port})
        self._child: ChildProcess | None = None

    @property
    def process_name(self) -> str:
        """Name of the process in the process table."""
        return f"etcd-{self.name}"

    @property
    def running(self) -> bool:
        """Whether the process is running. It may still be unhealthy."""
        return self._child is not None and self._child.running

    def client(self, local_addr: str | None = None) -> EtcdClient:
        """A client of this member, with the member's own certificate."""
        return EtcdClient(self.client_url, self.client_tls.client_context(), local_addr)

    async def start(
        self,
        initial_cluster: Mapping[str, str],
        *,
        state: Literal["new", "existing"] = "new",
    ) -> None:
        """Start the process and expose its ports, without waiting until it is healthy.

        Parameters
        ----------
        initial_cluster
            Peer URLs by member name, including this member. Ignored if data exists.
        state
            "new" to bootstrap a cluster, or "existing" to join one that has added this member.

        Raises
        ------
        ValueError
            The initial cluster lacks this member.
        MissingBinary
            etcd is not installed.
        """
        if initial_cluster.get(self.name) != self.peer_url:
            raise ValueError(f"initial cluster of etcd {self.name} must include {self.name}={self.peer_url}")
        client_address, peer_address, self._metrics_address = self._allocate_listen_addresses()
        self.data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        argv = self._build_argv(initial_cluster, state, client_address, peer_address)
        self._child = await self._processes.spawn(
            self.process_name, argv, env={"GOMAXPROCS": "2"}, log=self.log, machine=self.name
        )
        if self._network is not None:
            for port in self._client_ports:
                await self._network.expose(self.name, port, client_address)
            await self._network.expose(self.name, PEER_PORT, peer_address)
        await self.set_metrics_exposed(True)

    async def set_metrics_exposed(self, exposed: bool) -> None:
        """Expose or withdraw the metrics port at the machine's address."""
        if self._network is None:
            return
        if exposed and self.running:
            await self._network.expose(self.name, METRICS_PORT, self._metrics_address)
        else:
            await self._network.withdraw(self.name, METRICS_PORT)
            self._network.reset_connections(self.name, METRICS_PORT)  # Prometheus keeps its connection

    def _allocate_listen_addresses(self) -> tuple[tuple[str, int], tuple[str, int], tuple[str, int]]:
        metrics = ("127.0.0.1", free_port())
        if self._network is None:
            return (self.host, CLIENT_PORT), (self.host, PEER_PORT), metrics
        return ("127.0.0.1", free_port()), ("127.0.0.1", free_port()), metrics

    def _build_argv(
        self,
        initial_cluster: Mapping[str, str],
        state: str,
        client_address: tuple[str, int],
        peer_address: tuple[str, int],
    ) -> list[str]:
        program = binaries.find("etcd")
        has_stable_flags = binaries.version(program) >= (3, 6, 0)  # experimental flags were renamed in 3.6
        progress_flag = "watch-progress-notify-interval"
        flags = {
            "name": self.name,
            "data-dir": str(self.data_dir),
            "listen-client-urls": f"https://{client_address[0]}:{client_address[1]}",
            "advertise-client-urls": self.client_url,
            "listen-peer-urls": f"https://{peer_address[0]}:{peer_address[1]}",
            "initial-advertise-peer-urls": self.peer_url,
            "initial-cluster": ",".join(f"{name}={url}" for name, url in sorted(initial_cluster.items())),
            "initial-cluster-state": state,
            "initial-cluster-token": "etcd-cluster",
            "listen-metrics-urls": f"http://{self._metrics_address[0]}:{self._metrics_address[1]}",
            progress_flag if has_stable_flags else f"experimental-{progress_flag}": "5s",  # as on Talos
            "client-cert-auth": "true",
            "trusted-ca-file": str(self.client_tls.ca),
            "cert-file": str(self.client_tls.cert),
            "key-file": str(self.client_tls.key),
            "peer-client-cert-auth": "true",
            "peer-trusted-ca-file": str(self._peer_tls.ca),
            "peer-cert-file": str(self._peer_tls.cert),
            "peer-key-file": str(self._peer_tls.key),
            "logger": "zap",
            "log-outputs": "stderr",
        } | self._flags
        return [str(program), *(f"--{flag}={value}" for flag, value in flags.items())]

    async def stop(self, grace_s: float = 10.0) -> None:
        """Stop the process gracefully, letting a leader transfer leadership, and withdraw its ports."""
        await self._processes.terminate(self.process_name, grace_s)
        await self._withdraw()

    async def kill(self) -> None:
        """Kill the process to simulate a crash. Its ports then refuse connections."""
        await self._processes.kill(self.process_name)
        await self._withdraw()

    async def _withdraw(self) -> None:
        if self._network is not None:
            for port in (*self._client_ports, PEER_PORT):
                await self._network.withdraw(self.name, port)
        await self.set_metrics_exposed(False)

    def wipe(self) -> None:
        """Delete the member's data. Raise `RuntimeError` if the process is still running."""
        if self.running:
            raise RuntimeError(f"etcd {self.name} is still running: stop it before wiping its data")
        shutil.rmtree(self.data_dir, ignore_errors=True)
