"""State shared by emulated machines (`Site`), and the protocols through which their components interact."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Protocol
from urllib.parse import urlsplit

from meshlab.emulate.kubespan.discovery import DiscoveryService
from meshlab.emulate.kubespan.service import MeshNode, mesh_endpoint
from meshlab.emulate.network.api_faults import ApiFaultInjector
from meshlab.emulate.talos.disk import Disk
from meshlab.emulate.talos.hardware import Hardware
from meshlab.emulate.timings import Timings
from meshlab.live.talos.resources import MEMBER

if TYPE_CHECKING:
    from pathlib import Path

    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.etcd.client import EtcdClient
    from meshlab.emulate.network.emulated_network import EmulatedNetwork
    from meshlab.emulate.talos.log import EventLog, KernelLog, ServiceTable
    from meshlab.emulate.talos.request import LifecycleRequest
    from meshlab.live.secret import Secret
    from meshlab.live.talos.config_view import ConfigView


Stage = Literal[
    "off",
    "booting",
    "installing",
    "maintenance",
    "running",
    "rebooting",
    "shutting down",
    "resetting",
    "upgrading",
]


class TalosApiProtocol(Protocol):
    """The interface of `emulate.talos.api.server.TalosApi`."""

    @property
    def in_maintenance(self) -> bool: ...
    @property
    def listening(self) -> bool: ...
    async def perform(self, call: Any, request: Any, caller: Any) -> Any: ...
    def perform_stream(self, call: Any, request: Any, caller: Any) -> AsyncIterator[Any]: ...
    async def route(self, call: Any, request: Any, caller: Any, metadata: dict[str, list[str]]) -> Any: ...
    def route_stream(
        self, call: Any, request: Any, caller: Any, metadata: dict[str, list[str]]
    ) -> AsyncGenerator[Any]: ...


class CertificateDefect(NamedTuple):
    """Defects to inject into an etcd certificate."""

    issuer_clock_skew: timedelta = timedelta(0)
    wrong_address: bool = False
    untrusted_ca: bool = False


class EtcdServiceProtocol(Protocol):
    """The interface of `etcd.EtcdService`."""

    initial_cluster: dict[str, str]
    """Peer URL by member name, for the process that is about to start."""
    running: bool
    certificate_defect: CertificateDefect
    voting: asyncio.Event
    """Set once the member is a voter."""

    @property
    def has_data(self) -> bool: ...
    @property
    def data_dir(self) -> Path: ...
    @property
    def flags(self) -> dict[str, str]: ...
    @property
    def peer_url(self) -> str: ...
    def client(self) -> EtcdClient: ...
    def any_client(self) -> EtcdClient: ...
    @property
    def snapshot(self) -> Path: ...
    def bootstrap(self, *, recover: bool = False, skip_hash_check: bool = False) -> None: ...
    async def leave(self) -> None: ...


@dataclass(frozen=True)
class MachineProcess:
    """The process of a service or container. For a container, `pod` is ``namespace/name``."""

    name: str
    pid: int
    pod: str = ""
    image: str = ""
    log: Path | None = None
    exited: bool = False


class MachineProtocol(Protocol):
    """The interface of `machine.Machine` that its components and other machines use."""

    hardware: Hardware
    name: str
    site: Site
    stage: Stage
    powered: bool
    ready: bool
    boot_id: str
    clock_ahead_s: float
    config: ConfigView | None
    config_text: Secret[str] | None
    mesh: MeshNode | None
    events: EventLog
    kernel: KernelLog
    store: ResourceStore
    services: ServiceTable
    directory: Path
    disk: Disk
    images: set[tuple[int, int, str]]
    """The pulled images, as (containerd driver, containerd namespace, image name)."""
    omni_hostname: str
    """The hostname that Omni assigns in maintenance mode, or an empty string."""

    @property
    def busy(self) -> str | None:
        """The lifecycle operation in progress, such as a reset, or None."""
        ...

    @property
    def etcd(self) -> EtcdServiceProtocol | None: ...
    @property
    def api(self) -> TalosApiProtocol: ...

    @property
    def hostname(self) -> str: ...

    @property
    def restarting(self) -> bool: ...

    @property
    def node_id(self) -> str: ...
    @property
    def talos_version(self) -> str: ...
    @property
    def siderolink_address(self) -> str: ...
    def request(self, request: LifecycleRequest) -> None: ...
    def validate_config(self, text: str) -> ConfigView: ...
    def configure(self, text: str, *, save: bool = True) -> None: ...
    def try_config(self, text: str, seconds: float) -> None: ...
    def cancel_config_rollback(self) -> None: ...
    def set_node_ready(self, ready: bool) -> None: ...
    def save_config(self, text: str) -> None: ...
    async def restart_kubelet(self) -> None: ...
    async def power_on(self) -> None: ...
    async def power_off(self) -> None: ...
    async def wait_for(self, stage: Stage, deadline_s: float = 30.0) -> None: ...


class MachineHooks(Protocol):
    """Starts and stops the real processes and services of a machine."""

    async def start_etcd(self, machine: MachineProtocol, bootstrap: bool) -> None:
        """Start etcd: as a new cluster if ``bootstrap``, otherwise from existing data or as a newly added member.

        ``machine.etcd.initial_cluster`` holds the initial members.
        """

    async def stop_etcd(self, machine: MachineProtocol, wipe: bool) -> None:
        """Stop etcd if it is running. With ``wipe``, also delete its data."""

    def has_etcd_exited(self, machine: MachineProtocol) -> bool:
        """Return whether the etcd process has exited unexpectedly."""

    def get_etcd_client(self, machine: MachineProtocol) -> EtcdClient | None:
        """Return a client for the machine's running member, or None. The caller must not close it."""

    async def start_control_plane(self, machine: MachineProtocol) -> None:
        """Start the API server, controller manager and scheduler. etcd must already be serving."""

    async def stop_control_plane(self, machine: MachineProtocol) -> None:
        """Stop the control-plane components if they are running."""

    async def list_objects(
        self, machine: MachineProtocol, plural: str, namespace: str = ""
    ) -> list[dict[str, Any]] | None:
        """List Kubernetes objects from a control-plane node. Return None if these hooks run no Kubernetes."""

    async def start_kubelet(self, machine: MachineProtocol) -> None:
        """Start the kubelet. The API server may not be available yet."""

    async def restart_kubelet(self, machine: MachineProtocol) -> None:
        """Restart the kubelet without stopping its pods."""

    def list_processes(self, machine: MachineProtocol) -> list[MachineProcess]:
        """Return the machine's real processes."""

    def sync_node(self, machine: MachineProtocol) -> None:
        """Update the Kubernetes Node from the current machine configuration."""

    async def stop_kubelet(self, machine: MachineProtocol) -> None:
        """Stop the kubelet and its pods."""

    def get_service_log_path(self, machine: MachineProtocol, service: str) -> Path | None:
        """Return the log file of a service's process. The file may not exist yet.

        Return None for a service without a real process, whose log is kept in memory.
        """


@dataclass
class Site:
    """All machines of an emulated cluster, with the network and services that connect them.

    Attributes
    ----------
    reachable_by
        Whether the underlay carries packets from one named machine to another, in that direction.
    on_shutdown
        Called when a machine powers itself off on request, so that its cloud can mark it as stopped.
    join
        Registers a machine with Omni. Takes the machine, URL and join token; returns the SideroLink address.
    exposure
        The network that forwards machine addresses to internal ports. If None, machines bind their addresses directly.
    planned_addresses
        The addresses of all machines in the spec, whether or not they currently exist.
    etcd_membership
        Serializes etcd membership changes. etcd drops a change proposed while another is pending, and its proposer
        gets no reply.
    """

    hooks: MachineHooks
    discovery: DiscoveryService = field(default_factory=DiscoveryService)
    timings: Timings = field(default_factory=Timings)
    exposure: EmulatedNetwork | None = None
    reachable_by: Callable[[str, str], bool] = lambda source, target: True
    api_faults: ApiFaultInjector = field(default_factory=ApiFaultInjector)
    on_shutdown: Callable[[MachineProtocol], None] = lambda machine: None
    join: Callable[[MachineProtocol, str, Secret[str]], Awaitable[str]] | None = None
    machines: dict[str, MachineProtocol] = field(default_factory=dict)
    etcd_membership: asyncio.Lock = field(default_factory=asyncio.Lock)
    planned_addresses: tuple[str, ...] = ()

    @property
    def addresses(self) -> list[str]:
        """The cluster addresses of all machines, including terminated instances that etcd may still list."""
        return [*self.planned_addresses, *(machine.hardware.address for machine in self.machines.values())]

    def reachable(self, source: str, target: str) -> bool:
        """Return whether ``target`` is powered on and receives packets from ``source``."""
        machine = self.machines.get(target)
        return machine is not None and machine.powered and self.reachable_by(source, target)

    def can_connect(self, first: str, second: str) -> bool:
        """Return whether packets flow between two machines in both directions."""
        return self.reachable(first, second) and self.reachable(second, first)

    def list_known_control_planes(self, machine: MachineProtocol) -> list[MachineProtocol]:
        """Return the control-plane nodes that a machine knows: itself, discovered members and the cluster endpoint.

        Names are never resolved, so that nothing depends on a DNS zone that is slow to update or private to
        another network (v1.13.9 ``controllers/k8s/kubeprism_endpoints.go``,
        ``controllers/cluster/endpoint.go``).
        """
        config = machine.config
        if config is None:
            return []
        endpoint = self._find_endpoint_machine(config)
        members = machine.store.specs(MEMBER)
        return [
            other
            for other in self.machines.values()
            if other.config is not None
            and other.config.is_control_plane
            and (other is machine or other is endpoint or other.hostname in members)
        ]

    def knows_api_server(self, machine: MachineProtocol) -> bool:
        """Return whether the kubelet has an API server address.

        With KubePrism, any known control-plane node counts. Without it, only the cluster endpoint does.
        """
        config = machine.config
        if config is None or not config.get_value("machine.features.kubePrism.enabled"):
            return config is not None and self._find_endpoint_machine(config) is not None
        return bool(self.list_known_control_planes(machine))

    def _find_endpoint_machine(self, config: ConfigView) -> MachineProtocol | None:
        host = urlsplit(str(config.get_value("cluster.controlPlane.endpoint"))).hostname
        for machine in self.machines.values():
            if host in (machine.hardware.address, machine.hardware.external_address):
                return machine
        return None

    def find(self, target: str) -> MachineProtocol | None:
        """Find a machine by address, name or hostname."""
        for machine in self.machines.values():
            if target in (
                machine.hardware.address,
                machine.hardware.external_address,
                machine.name,
                machine.hostname,
            ):
                return machine
        return None

    def endpoint_owner(self, source: str, endpoint: str) -> MeshNode | None:
        """Return the mesh node that receives packets from ``source`` to ``endpoint``, if any."""
        sender = self.machines.get(source)
        for machine in self.machines.values():
            if sender is None or machine.mesh is None:
                continue
            if endpoint in self._list_routable_endpoints(sender, machine) and self.reachable(
                source, machine.name
            ):
                return machine.mesh
        return None

    def observed_endpoint(self, source: str, target: str) -> str:
        """Return the KubeSpan endpoint of ``source`` as seen by ``target``."""
        sender = self.machines[source].hardware
        receiver = self.machines[target].hardware
        is_direct = sender.location == receiver.location or sender.external_address is None
        return mesh_endpoint(sender.address if is_direct else str(sender.external_address))

    def _list_routable_endpoints(self, source: MachineProtocol, target: MachineProtocol) -> list[str]:
        sender = source.hardware
        receiver = target.hardware
        announced_endpoints = target.config.extra_announced_endpoints if target.config is not None else []
        endpoints = list(announced_endpoints)
        if receiver.external_address is not None:
            endpoints.append(mesh_endpoint(receiver.external_address))
        if sender.location == receiver.location or receiver.external_address is None:
            endpoints.append(mesh_endpoint(receiver.address))
        return endpoints
