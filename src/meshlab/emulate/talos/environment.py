"""What emulated machines share: each other, the network between them, the discovery service, and who starts things."""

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
from meshlab.emulate.network.api_faults import Weather
from meshlab.emulate.talos.disk import Disk
from meshlab.emulate.talos.hardware import Hardware
from meshlab.emulate.timings import Timings
from meshlab.live.talos.resources import MEMBER

if TYPE_CHECKING:
    from pathlib import Path

    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.etcd.client import EtcdClient
    from meshlab.emulate.etcd.member import Exposure
    from meshlab.emulate.talos.log import EventLog, KernelLog, ServiceTable
    from meshlab.emulate.talos.request import Request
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


class Api(Protocol):
    """The Talos API of a machine; `api.server.TalosApi` is it."""

    @property
    def in_maintenance(self) -> bool: ...
    @property
    def listening(self) -> bool: ...
    async def perform(self, call: Any, request: Any, caller: Any) -> Any: ...
    def perform_stream(self, call: Any, request: Any, caller: Any) -> AsyncIterator[Any]: ...
    async def route(self, call: Any, request: Any, caller: Any, metadata: dict[str, list[str]]) -> Any: ...
    def route_stream(
        self, call: Any, request: Any, caller: Any, metadata: dict[str, list[str]]
    ) -> AsyncGenerator[Any, None]: ...


class Flaw(NamedTuple):
    """What is wrong with a certificate: its signer's clock is ahead, it is for another address, or of a stranger."""

    ahead: timedelta = timedelta(0)
    misnamed: bool = False
    foreign: bool = False


class Etcd(Protocol):
    """The etcd service of a control plane; `etcd.EtcdService` is it."""

    initial_cluster: dict[str, str]
    """Peer URL by member name, for the process that is about to start."""
    running: bool
    flaw: Flaw
    voting: asyncio.Event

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
class Running:
    """A process of a machine: a service's, or a container's of a pod (``namespace/name``), which may have `exited`."""

    name: str
    pid: int
    pod: str = ""
    image: str = ""
    log: Path | None = None
    exited: bool = False


class Host(Protocol):
    """A machine as its parts, its API and its neighbours see it; `machine.Machine` is one."""

    hardware: Hardware

    @property
    def name(self) -> str: ...
    @property
    def site(self) -> Site: ...
    @property
    def stage(self) -> Stage: ...
    @property
    def powered(self) -> bool: ...
    @property
    def ready(self) -> bool: ...
    @property
    def boot_id(self) -> str: ...

    @property
    def clock_ahead_s(self) -> float: ...
    @property
    def busy(self) -> str | None: ...
    @property
    def config(self) -> ConfigView | None: ...
    @property
    def config_text(self) -> Secret[str] | None: ...
    @property
    def mesh(self) -> MeshNode | None: ...
    @property
    def etcd(self) -> Etcd | None: ...
    @property
    def api(self) -> Api: ...
    @property
    def events(self) -> EventLog: ...
    @property
    def kernel(self) -> KernelLog: ...
    @property
    def store(self) -> ResourceStore: ...
    @property
    def services(self) -> ServiceTable: ...
    @property
    def directory(self) -> Path: ...
    @property
    def disk(self) -> Disk: ...
    @property
    def images(self) -> set[tuple[int, int, str]]:
        """What was pulled: containerd's driver and namespace, and the image's name."""

    @property
    def hostname(self) -> str: ...

    called: str

    @property
    def restarting(self) -> bool: ...

    @property
    def node_id(self) -> str: ...
    @property
    def talos_version(self) -> str: ...
    @property
    def joined(self) -> str: ...
    def request(self, request: Request) -> None: ...
    def validated(self, text: str) -> ConfigView: ...
    def configure(self, text: str, *, save: bool = True) -> None: ...
    def try_out(self, text: str, seconds: float) -> None: ...
    def end_trial(self) -> None: ...
    def node_is(self, ready: bool) -> None: ...
    def save_config(self, text: str) -> None: ...
    async def restart_kubelet(self) -> None: ...
    async def power_on(self) -> None: ...
    async def power_off(self) -> None: ...
    async def wait_for(self, stage: Stage, deadline_s: float = 30.0) -> None: ...


class MachineHooks(Protocol):
    """Starts and stops the real processes and services of a machine."""

    async def start_etcd(self, machine: Host, bootstrap: bool) -> None:
        """Start etcd: with ``bootstrap`` a new cluster, else on its data or as the member just added.

        The members to name are in ``machine.etcd.initial_cluster`` (peer URL by name).
        """

    async def stop_etcd(self, machine: Host, wipe: bool) -> None:
        """Stop etcd if it runs; with ``wipe`` its data goes too."""

    def etcd_ended(self, machine: Host) -> bool:
        """Say whether the process of an etcd that was started has ended by itself."""

    def etcd(self, machine: Host) -> EtcdClient | None:
        """Give a client of the machine's running member, or None. The hooks keep and close it."""

    async def start_control_plane(self, machine: Host) -> None:
        """Start the API server and the controllers of a control plane; etcd serves."""

    async def stop_control_plane(self, machine: Host) -> None:
        """Stop them if they run."""

    async def listed(self, machine: Host, plural: str, namespace: str = "") -> list[dict[str, Any]] | None:
        """Give the objects of a kind as a control plane is told them; None where these machines have no Kubernetes."""

    async def start_kubelet(self, machine: Host) -> None:
        """Start the kubelet; the API server may not be there yet."""

    async def restart_kubelet(self, machine: Host) -> None:
        """Stop and start the kubelet; pods run on."""

    def running(self, machine: Host) -> list[Running]:
        """Give the real processes of the machine."""

    def node_changed(self, machine: Host) -> None:
        """Let the node say what the machine's configuration now makes of it."""

    async def stop_kubelet(self, machine: Host) -> None:
        """Stop it, and the pods with it."""

    def service_log(self, machine: Host, service: str) -> Path | None:
        """Give the file that a service's own process logs to, which need not be there yet.

        None: the service has no such process, its log is what the machine says of it.
        """


class NoHooks:
    """Hooks that start nothing: a machine alone."""

    async def start_etcd(self, machine: Host, bootstrap: bool) -> None:
        """Do nothing."""

    async def stop_etcd(self, machine: Host, wipe: bool) -> None:
        """Do nothing."""

    def etcd_ended(self, machine: Host) -> bool:
        """Say no."""
        return False

    def etcd(self, machine: Host) -> EtcdClient | None:
        """Give None."""
        return None

    async def start_control_plane(self, machine: Host) -> None:
        """Do nothing."""

    async def stop_control_plane(self, machine: Host) -> None:
        """Do nothing."""

    async def listed(self, machine: Host, plural: str, namespace: str = "") -> list[dict[str, Any]] | None:
        """Give None."""
        return None

    async def start_kubelet(self, machine: Host) -> None:
        """Do nothing."""

    async def restart_kubelet(self, machine: Host) -> None:
        """Do nothing."""

    def running(self, machine: Host) -> list[Running]:
        """Give none."""
        return []

    def node_changed(self, machine: Host) -> None:
        """Do nothing."""

    async def stop_kubelet(self, machine: Host) -> None:
        """Do nothing."""

    def service_log(self, machine: Host, service: str) -> Path | None:
        """Give None."""
        return None


@dataclass
class Site:
    """All machines of an embedded cluster and what is between them.

    Attributes
    ----------
    reachable
        Whether the underlay carries packets from one machine (by name) to another, one direction.
    switched_off
        Told of a machine that switched itself off, as it was asked to; its cloud then counts it as stopped.
    join
        How a machine joins Omni: it is given the machine, the URL and the join token, and gives an address.
    exposure
        The fabric, which serves hidden ports at the machines' addresses; None: machines listen there themselves.
    etcd_membership
        Taken for each change of etcd's members: etcd drops a second change proposed while one is under way, and its
        proposer waits for nothing.
    """

    hooks: MachineHooks
    discovery: DiscoveryService = field(default_factory=DiscoveryService)
    timings: Timings = field(default_factory=Timings)
    exposure: Exposure | None = None
    reachable_by: Callable[[str, str], bool] = lambda source, target: True
    weather: Weather = field(default_factory=Weather)
    switched_off: Callable[[Host], None] = lambda machine: None
    join: Callable[[Host, str, Secret[str]], Awaitable[str]] | None = None
    machines: dict[str, Host] = field(default_factory=dict)
    etcd_membership: asyncio.Lock = field(default_factory=asyncio.Lock)
    planned_addresses: tuple[str, ...] = ()

    @property
    def addresses(self) -> list[str]:
        """The cluster addresses of all machines, including terminated instances that etcd may still list."""
        return [*self.planned_addresses, *(machine.hardware.address for machine in self.machines.values())]

    def reachable(self, source: str, target: str) -> bool:
        """Whether packets of ``source`` reach ``target``, which has to have power."""
        machine = self.machines.get(target)
        return machine is not None and machine.powered and self.reachable_by(source, target)

    def both_ways(self, one: str, other: str) -> bool:
        """Whether a connection between two machines can live."""
        return self.reachable(one, other) and self.reachable(other, one)

    def known_to(self, machine: Host) -> list[Host]:
        """Give the control planes whose address a machine has: itself, by discovery, or as the cluster's endpoint.

        Nobody resolves a name here, so that nothing counts on a zone that is late, or private to another network
        (v1.13.9 ``controllers/k8s/kubeprism_endpoints.go``, ``controllers/cluster/endpoint.go``).
        """
        config = machine.config
        if config is None:
            return []
        endpoint = self._at_endpoint(config)
        members = machine.store.specs(MEMBER)
        return [
            other
            for other in self.machines.values()
            if other.config is not None
            and other.config.is_control_plane
            and (other is machine or other is endpoint or other.hostname in members)
        ]

    def finds_api(self, machine: Host) -> bool:
        """Whether a kubelet has an address of the API: by KubePrism any control plane's, else the endpoint's alone."""
        config = machine.config
        if config is None or not config.at("machine.features.kubePrism.enabled"):
            return config is not None and self._at_endpoint(config) is not None
        return bool(self.known_to(machine))

    def _at_endpoint(self, config: ConfigView) -> Host | None:
        host = urlsplit(str(config.at("cluster.controlPlane.endpoint"))).hostname
        there = self.machines.values()
        return next(
            (one for one in there if host in (one.hardware.address, one.hardware.external_address)), None
        )

    def find(self, target: str) -> Host | None:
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
        """Give the mesh node that packets from ``source`` to ``endpoint`` reach."""
        here = self.machines.get(source)
        for machine in self.machines.values():
            if here is None or machine.mesh is None:
                continue
            if endpoint in self._endpoints(here, machine) and self.reachable(source, machine.name):
                return machine.mesh
        return None

    def observed_endpoint(self, source: str, target: str) -> str:
        """Give where ``target`` sees ``source``'s mesh port."""
        one = self.machines[source].hardware
        other = self.machines[target].hardware
        inside = one.location == other.location or one.external_address is None
        return mesh_endpoint(one.address if inside else str(one.external_address))

    def _endpoints(self, here: Host, there: Host) -> list[str]:
        one = here.hardware
        other = there.hardware
        announced = there.config.extra_announced_endpoints if there.config is not None else []
        result = list(announced)
        if other.external_address is not None:
            result.append(mesh_endpoint(other.external_address))
        if one.location == other.location or other.external_address is None:
            result.append(mesh_endpoint(other.address))
        return result
