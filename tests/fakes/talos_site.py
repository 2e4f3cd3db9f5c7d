"""A small test cluster of emulated Talos machines with real etcd, by default on test network 1."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import re
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.empty_pb2 import Empty

from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.member import EtcdMember
from meshlab.emulate.kubespan.discovery import DiscoveryService
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.talos import pki as machine_pki
from meshlab.emulate.talos.environment import MachineProcess, MachineProtocol, Site
from meshlab.emulate.talos.hardware import Hardware
from meshlab.emulate.talos.hooks import ClusterHooks
from meshlab.emulate.talos.machine import Machine
from meshlab.emulate.timings import KubeSpanTimings, Timings
from meshlab.live.secret import Secret
from meshlab.live.talos.client import TalosClient, _extract_proxy_error
from meshlab.live.talos.config_schema.minors import MINORS, MinorVersion
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.live.talos.resources import MEMBER
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.settings import ClusterSettings, NodeSettings
from meshlab.live.talos.talosconfig import Talosconfig
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S
from support.needs import require_program, skip

COMMON_KUBERNETES_VERSION = "v1.35.4"
"""A Kubernetes version that runs on every supported Talos release."""
FAST_TIMINGS = Timings(
    boot_s=0.05,
    install_s=0.05,
    shutdown_s=0.1,
    static_pod_poll_s=0.05,
    etcd_join_retry_s=0.2,
    etcd_promote_retry_s=0.2,
    etcd_health_period_s=0.3,
    trustd_retry_s=0.05,
    proxy_timeout_s=0.3,
    omni_poll_s=0.1,
    omni_drain_s=1.0,
    omni_retry_s=0.2,
    omni_orphan_s=0.5,
    kubespan=KubeSpanTimings().scaled(0.005),
)


@functools.cache
def shared_bundle() -> SecretsBundle:
    """Return a cached secrets bundle, because generating its RSA key is slow."""
    return SecretsBundle.generate()


def require_talosctl_minor() -> MinorVersion:
    """Return talosctl's major and minor version. Skip the test if meshlab does not support it."""
    command = [require_program("talosctl"), "version", "--client", "--short"]
    output = subprocess.run(
        command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=True
    ).stdout
    match = re.search(r"v(\d+)\.(\d+)\.", output)
    assert match is not None, output
    number = int(match[1]), int(match[2])
    if number not in MINORS:
        skip("talosctl", f"this one is of {match[0]}x, which meshlab does not bring up")
    return number


def fan_out(
    client: TalosClient, method: str, nodes: Sequence[str], request: Any = None
) -> dict[str, Any | TalosError]:
    """Make a unary MachineService call on several nodes, like ``talosctl --nodes``. Return each reply or error."""
    metadata = [("nodes", node) for node in nodes]
    message = Empty() if request is None else request
    reply = client._channel.call(client._machine, method, message, metadata=metadata)
    result: dict[str, Any | TalosError] = {}
    for item in reply.messages:
        node = item.metadata.hostname or client.name
        result[node] = _extract_proxy_error(item, node, method) or item
    return result


class NoHooks:
    """Hooks that start no processes, for running a machine without etcd or Kubernetes."""

    async def start_etcd(self, machine: MachineProtocol, bootstrap: bool) -> None:
        """Do nothing."""

    async def stop_etcd(self, machine: MachineProtocol, wipe: bool) -> None:
        """Do nothing."""

    def has_etcd_exited(self, machine: MachineProtocol) -> bool:
        return False

    def get_etcd_client(self, machine: MachineProtocol) -> EtcdClient | None:
        return None

    async def start_control_plane(self, machine: MachineProtocol) -> None:
        """Do nothing."""

    async def stop_control_plane(self, machine: MachineProtocol) -> None:
        """Do nothing."""

    async def list_objects(
        self, machine: MachineProtocol, plural: str, namespace: str = ""
    ) -> list[dict[str, Any]] | None:
        return None

    async def start_kubelet(self, machine: MachineProtocol) -> None:
        """Do nothing."""

    async def restart_kubelet(self, machine: MachineProtocol) -> None:
        """Do nothing."""

    def list_processes(self, machine: MachineProtocol) -> list[MachineProcess]:
        return []

    def sync_node(self, machine: MachineProtocol) -> None:
        """Do nothing."""

    async def stop_kubelet(self, machine: MachineProtocol) -> None:
        """Do nothing."""

    def get_service_log_path(self, machine: MachineProtocol, service: str) -> Path | None:
        return None


class EtcdHooks(NoHooks):
    """Machine hooks that run real etcd processes and record service starts."""

    def __init__(self, directory: Path) -> None:
        self.processes = ProcessTable(directory)
        self.members: dict[str, EtcdMember] = {}
        self.clients: dict[str, EtcdClient] = {}
        self.calls: list[tuple[str, str]] = []

    async def start_etcd(self, machine: Machine, bootstrap: bool) -> None:
        assert machine.etcd is not None
        self.calls.append(("bootstrap etcd" if bootstrap else "start etcd", machine.name))
        tls = machine_pki.write_etcd_tls(machine, machine.directory / "etcd-tls")
        member = EtcdMember(
            machine.name,
            machine.hardware.address,
            data_dir=machine.etcd.data_dir,
            client_tls=tls,
            peer_tls=tls,
            processes=self.processes,
            log=machine.directory / "etcd.log",
            flags=machine.etcd.flags,
        )
        self.members[machine.name] = member
        self.clients[machine.name] = member.client()
        initial = machine.etcd.initial_cluster or {machine.name: member.peer_url}
        await member.start(initial, state="new" if bootstrap else "existing")

    async def stop_etcd(self, machine: Machine, wipe: bool) -> None:
        client = self.clients.pop(machine.name, None)
        if client is not None:
            await client.close()
        member = self.members.pop(machine.name, None)
        if member is not None:
            await member.stop()
            if wipe:
                member.wipe()

    def has_etcd_exited(self, machine: Machine) -> bool:
        member = self.members.get(machine.name)
        return member is not None and not member.running

    async def power_lost(self, machine: Machine) -> None:
        member = self.members.get(machine.name)
        if member is not None:
            await member.kill()

    def get_service_log_path(self, machine: Machine, service: str) -> Path | None:
        return machine.directory / "etcd.log" if service == "etcd" else None

    def get_etcd_client(self, machine: Machine) -> EtcdClient | None:
        return self.clients.get(machine.name)

    async def start_control_plane(self, machine: Machine) -> None:
        self.calls.append(("start control plane", machine.name))

    async def start_kubelet(self, machine: Machine) -> None:
        self.calls.append(("start kubelet", machine.name))

    async def close(self) -> None:
        for client in self.clients.values():
            await client.close()
        await self.processes.close()


class TalosTestSite:
    """Creates emulated machines, their configurations and their API clients."""

    def __init__(
        self,
        directory: Path,
        bundle: SecretsBundle,
        subnet: int,
        timings: Timings = FAST_TIMINGS,
        network: str = network(1),
    ) -> None:
        self.directory = directory
        self.bundle = bundle
        self.network = f"{network}.{subnet}"
        self.hooks = EtcdHooks(directory / "processes")
        self.cuts: set[tuple[str, str]] = set()
        self.site = Site(
            self.hooks,
            DiscoveryService(),
            timings,
            reachable_by=lambda source, target: (source, target) not in self.cuts,
        )
        self.settings = ClusterSettings("test", f"https://{self.address(11)}:6443")
        self.talosconfig = Talosconfig.issue(bundle, "test")
        self._clients: list[TalosClient] = []

    def address(self, host: int) -> str:
        return f"{self.network}.{host}"

    def machine(
        self, name: str, host: int, *, user_data: Secret[str] | None = None, **hardware: Any
    ) -> Machine:
        spec = Hardware(
            name=name,
            address=self.address(host),
            uuid=f"00000000-0000-4000-8000-{host:012x}",
            mac=f"02:00:00:00:00:{host:02x}",
            network=f"{self.network}.0/24",
            **{"talos": self.settings.talos_version, **hardware},
        )
        return Machine(spec, self.site, self.directory / name, user_data=user_data)

    def config(self, name: str, role: Any = "controlplane", **settings: Any) -> Secret[str]:
        return generate_machine_config(
            self.bundle, self.settings, NodeSettings(role, hostname=name, **settings)
        )

    def client(self, host: int, config: Talosconfig | None = None, **options: Any) -> TalosClient:
        """Return an admin client, or one with the credentials in ``config``."""
        client = TalosClient(
            self.address(host), config or self.talosconfig, dial=loopback, **{"timeout_s": 60.0, **options}
        )
        self._clients.append(client)
        return client

    def insecure(self, host: int) -> TalosClient:
        """Return an unauthenticated client for maintenance mode."""
        client = TalosClient(self.address(host), None, timeout_s=60.0, dial=loopback)
        self._clients.append(client)
        return client

    async def control_planes(self, count: int) -> list[Machine]:
        """Power on preinstalled control-plane nodes that are configured through user data."""
        machines = []
        for number in range(1, count + 1):
            name = f"master-{number}"
            machines.append(
                self.machine(name, 10 + number, user_data=self.config(name), installed=True, platform="aws")
            )
        for machine in machines:
            await machine.power_on()
        return machines

    async def worker(self, **settings: Any) -> Machine:
        """Start a worker. A control-plane node must be running to sign its certificate."""
        config = self.config("worker-1", "worker", **settings)
        machine = self.machine("worker-1", 21, user_data=config, installed=True)
        await machine.power_on()
        await machine.wait_for("running", WAIT_TIMEOUT_S)
        return machine

    async def bootstrap_split_brain(self) -> list[Machine]:
        """Bootstrap etcd on two partitioned nodes of the same cluster, then reconnect them."""
        names = ("master-1", "master-2")
        self.cuts |= {names, names[::-1]}
        masters = await self.control_planes(2)
        for machine, host in zip(masters, (11, 12), strict=True):
            await until(lambda m=machine: (s := m.services.get("apid")) and s.state == "Running", "apid")
            await until(lambda m=machine: m.services.get("etcd"), "etcd")
            await call(self.client(host).bootstrap)
            await machine.wait_for("running", WAIT_TIMEOUT_S)
        self.cuts.clear()
        await until(lambda: all(len(m.store.specs(MEMBER)) == 2 for m in masters), "they know each other")
        return masters

    async def close(self) -> None:
        for client in self._clients:
            client.close()
        for machine in self.site.machines.values():
            await machine.power_off()
        await self.hooks.close()


@contextlib.asynccontextmanager
async def start_talos_site(
    directory: Path,
    bundle: SecretsBundle,
    subnet: int,
    timings: Timings = FAST_TIMINGS,
    network: str = network(1),
) -> AsyncIterator[TalosTestSite]:
    site = TalosTestSite(directory, bundle, subnet, timings, network)
    try:
        yield site
    finally:
        await site.close()


@contextlib.asynccontextmanager
async def with_kubernetes(site: TalosTestSite, addresses: Mapping[str, str]) -> AsyncIterator[ClusterHooks]:
    """Make the site's machines run etcd, API servers, kubelets and pods, as in the full emulator."""
    links = EmulatedNetwork(addresses)
    processes = ProcessTable(site.directory / "processes", links)
    pods = LocalPodRuntime(links, processes, site.directory / "pods", addresses)
    hooks = ClusterHooks(links, processes, pods)
    hooks.site = site.site
    site.site.hooks = hooks
    site.site.exposure = links
    try:
        yield hooks
        for machine in site.site.machines.values():
            await machine.power_off()
    finally:
        await pods.close()
        await processes.close()
        await links.close()


async def until(condition: Callable[[], Any], description: str, deadline_s: float = WAIT_TIMEOUT_S) -> Any:
    """Poll until `condition` returns a truthy value, and return it. Fail on timeout."""
    try:
        async with asyncio.timeout(deadline_s):
            while not (result := condition()):  # noqa: ASYNC110 - there is no event to await
                await asyncio.sleep(0.02)
            return result
    except TimeoutError:
        raise AssertionError(f"not within {deadline_s:g} s: {description}") from None


async def call(function: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
    """Run a blocking client call in a thread, so that the machines' event loop keeps running."""
    return await asyncio.to_thread(function, *arguments, **keywords)


@contextlib.contextmanager
def hold_shutdown(machine: MachineProtocol) -> Iterator[None]:
    """Keep a stopping machine's API open during the block. A closed stream loses the events that were not read."""
    released = asyncio.Event()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(machine.site.hooks, "stop_kubelet", lambda _: released.wait())
        try:
            yield
        finally:
            released.set()


async def read_next(stream: Iterator[Any]) -> Any:
    """Return a blocking stream's next item. Fail at its end, since StopIteration in a future would hang."""
    item = await call(next, stream, None)
    assert item is not None, "the stream ended"
    return item
