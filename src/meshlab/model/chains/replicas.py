"""The one description of a chain replica. Analyses read it, and the manifests are built from it.

A replica is one node of a blockchain: a StatefulSet with one pod, pinned to the machine that has its data. Its role
and machine identify it. Its "head" is its latest block.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from meshlab.model.chains.client_needs import get_pod_memory_mib, list_core_shares, split_memory
from meshlab.model.chains.settings import NodeConfiguration, configure_node
from meshlab.model.components import Disk, Versions, Workload, is_specified
from meshlab.model.components.settings import Monitoring
from meshlab.model.components.workload import Proxy
from meshlab.model.constraints import Container
from meshlab.model.hardware.volume_layout import DATA_VOLUME, place_volumes
from meshlab.model.platform.chain_data import ChainData, describe_data, find_files_folder, get_network
from meshlab.model.platform.chain_names import get_pod_name, name_replicas
from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import (
    CHAIN_NAMESPACE,
    DATA_PATH,
    EXTRA_VOLUMES_PATH,
    MIN_CONNECTIONS,
    PRIVATE_NETWORK,
    PROBE_FAILURE_THRESHOLD,
    PROBE_PERIOD_S,
    ApiPort,
    ChainDeployment,
)
from meshlab.model.topology import Topology

NAMESPACE = CHAIN_NAMESPACE
_MIB = 2**20
_DEFAULT_CORES = 0.1
_STOP_DELAY_S = 5
"""How long a client keeps serving after its pod's deletion, so that every kube-proxy has removed it by then."""
_PROXY_DRAIN_S = PROBE_FAILURE_THRESHOLD * PROBE_PERIOD_S + 10
"""The further time behind a proxy: the readiness probe must close the node port, and the proxy must notice that."""
_MAX_CONNECTIONS = 10**7
"""It is above what any `max-in-flight` needs, and fits the clients' 32-bit settings."""
_LOCAL_RANGES = (
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.168.0.0/16",
)


@dataclass(frozen=True)
class ReplicaVolume:
    """A persistent volume of `size` bytes, which is the `DATA_VOLUME` or one of the `extra-volumes`.

    Attributes
    ----------
    user_volume
        The name of its Talos user volume, and of its folder on the node.
    disk
        The disk that holds it; None if the machine lists none, or if a StorageClass provides the volume.
    """

    name: str
    size: float
    user_volume: str
    disk: Disk | None = None

    @property
    def mount_path(self) -> str:
        return DATA_PATH if self.name == DATA_VOLUME else f"{EXTRA_VOLUMES_PATH}/{self.name}"


@dataclass(frozen=True)
class ChainReplica:
    """One replica of a chain workload, as meshlab deploys it. `name` is that of its StatefulSet.

    Attributes
    ----------
    address
        The IPv4 address at which peers can reach its machine; empty if the spec has none.
    spec_folder
        The folder to which the workload's `files` are relative.
    proxy, requests_per_second
        Those of its Service.
    """

    workload: Workload
    name: str
    machine: str
    volumes: tuple[ReplicaVolume, ...]
    address: str = ""
    spec_folder: Path = Path()
    versions: Versions = Versions()
    monitoring: Monitoring | None = None
    proxy: Proxy | None = None
    requests_per_second: float = 0.0

    @property
    def role(self) -> str:
        return self.workload.role

    @property
    def pod(self) -> str:
        return get_pod_name(self.name)

    @property
    def deployment(self) -> ChainDeployment:
        """The commands, ports and probes of its clients."""
        return get_deployment(self.workload)

    @property
    def network(self) -> str:
        return get_network(self.workload)

    @cached_property
    def data(self) -> ChainData:
        return describe_data(self.workload, self.spec_folder)

    @cached_property
    def configuration(self) -> NodeConfiguration:
        """Its clients' settings. This reads the workload's files; for the errors, see `configure_node`."""
        names = [volume.name for volume in self.volumes]
        volume_options = {
            client.name: client.select_volume_options(names) for client in self.deployment.containers
        }
        return configure_node(
            self.workload,
            self.spec_folder,
            self.address,
            volume_options,
            serves_metrics=bool(self.monitoring),
            max_connections=self.max_connections,
        )

    @property
    def max_connections(self) -> int:
        """The connection limit of its client.

        It allows one caller for each request per second, and twice what the proxy sends at once. It is a power of
        ten, so that few edits of the load restart the replica.
        """
        in_flight = (self.proxy.max_in_flight or 0) if self.proxy else 0
        needed = max(MIN_CONNECTIONS, self.requests_per_second, 2 * in_flight)
        return min(int(10 ** math.ceil(math.log10(needed))), _MAX_CONNECTIONS)

    @property
    def arguments(self) -> Mapping[str, tuple[str, ...]]:
        return self.configuration.arguments

    @property
    def files(self) -> Mapping[str, bytes]:
        return self.configuration.files

    @property
    def endpoints(self) -> tuple[ApiPort, ...]:
        return self.configuration.endpoints

    @property
    def user(self) -> int:
        """The ID of the user and group that run its clients."""
        stated = self.workload.run_as_user
        return self.deployment.user if stated is None else stated

    @property
    def containers(self) -> tuple[Container, ...]:
        return list_containers(self.workload)

    @property
    def tolerations(self) -> tuple[str, ...]:
        return as_designed(self.workload).pod_tolerations

    @property
    def max_head_age_s(self) -> int:
        return get_max_head_age_s(self.role)

    @property
    def grace_s(self) -> int:
        """The termination grace period of its pod, which includes `stop_delay_s`."""
        return get_grace_s(self.workload) + self._drain_s

    @property
    def stop_delay_s(self) -> int:
        """How long its clients keep serving after the pod's deletion. They keep half of a short grace period."""
        return min(_STOP_DELAY_S, math.ceil(get_grace_s(self.workload) / 2)) + self._drain_s

    @property
    def _drain_s(self) -> int:
        return _PROXY_DRAIN_S if self.proxy else 0

    def get_claim(self, volume: ReplicaVolume) -> str:
        """Return the name of a volume's PersistentVolumeClaim."""
        return f"{volume.name}-{self.pod}"


def as_designed(workload: Workload) -> Workload:
    """Return a chain as meshlab deploys it, even if it was imported with other pods."""
    return replace(workload, object="")


def list_replicas(
    topology: Topology, workload: Workload, names: Mapping[str, str] | None = None
) -> tuple[ChainReplica, ...]:
    """Return the replicas of a chain workload. `names` has their names by machine; by default, the spec's.

    Examples
    --------
    >>> import meshlab
    >>> cluster = meshlab.load("hardened").topology
    >>> [(replica.pod, replica.machine) for replica in list_replicas(cluster, cluster.workload("tron"))]
    [('tron-0-0', 'worker-3'), ('tron-1-0', 'worker-6')]
    """
    return tuple(iter_replicas(topology, workload, names))


def iter_replicas(
    topology: Topology, workload: Workload, names: Mapping[str, str] | None = None
) -> Iterator[ChainReplica]:
    """Yield the replicas of `list_replicas`, for a caller that needs only the first."""
    names = names or name_replicas(workload)
    members = [
        workload if name == workload.name else topology.workload(name)
        for name in topology.platform.list_service_members(workload.name)
    ]
    folder = find_files_folder(topology.origin)
    for machine in dict.fromkeys(workload.machines):
        yield ChainReplica(
            workload,
            name=names[machine],
            machine=machine,
            volumes=_list_volumes(topology, workload, machine),
            address=_find_peer_address(topology, workload, machine),
            spec_folder=folder,
            versions=topology.versions,
            monitoring=topology.monitoring,
            proxy=next((member.proxy for member in members if member.proxy), None),
            requests_per_second=sum(member.requests_per_second for member in members),
        )


def _find_peer_address(topology: Topology, workload: Workload, name: str) -> str:
    """Return a machine's first public address, or its first address of any kind for a private network."""
    if name not in topology:
        return ""
    machine = topology.machine(name)
    stated = (machine.address if is_specified(machine, "address") else "", *machine.other_addresses)
    addresses = [address for address in map(ip_address, filter(None, stated)) if address.version == 4]
    if workload.chain_network != PRIVATE_NETWORK:
        addresses = [
            item for item in addresses if not any(item in ip_network(local) for local in _LOCAL_RANGES)
        ]
    return str(addresses[0]) if addresses else ""


def _list_volumes(topology: Topology, workload: Workload, machine: str) -> tuple[ReplicaVolume, ...]:
    is_local = machine in topology and not workload.storage_class
    placed = place_volumes(topology.machine(machine), topology.workloads) if is_local else {}
    return tuple(
        ReplicaVolume(
            name=name.removeprefix(workload.role).removeprefix("-") or DATA_VOLUME,
            size=size,
            user_volume=name,
            disk=placed[name].disk if name in placed else None,
        )
        for name, size in workload.volumes.items()
    )


def list_containers(workload: Workload) -> tuple[Container, ...]:
    """Return the containers of a replica. Limits equal requests, so a replica cannot use its machine's spare memory."""
    sizes_mib = split_memory(workload, get_pod_memory_mib(workload))
    core_shares = list_core_shares(workload)
    containers = []
    for client, size_mib, share in zip(
        get_deployment(workload).containers, sizes_mib, core_shares, strict=True
    ):
        millicores = int((workload.cores or _DEFAULT_CORES) * share * 1000)
        cores = millicores / 1000
        memory = size_mib * _MIB
        containers.append(Container(client.name, cores, memory, cpu_limit=cores, memory_limit=memory))
    return tuple(containers)


def get_pod_limit(workload: Workload, resource: str) -> float:
    """Return a chain pod's limit on ``cores`` or ``memory``; 0 if it has none, or if the spec does not size it."""
    if not workload.is_blockchain or not getattr(workload, resource):
        return 0.0
    containers = list_containers(workload) if workload.is_designed_chain else workload.containers
    limits = [container.get_limit(resource) for container in containers if container.type == "app"]
    return round(sum(limits), 3) if all(limits) else 0.0


def resize_pod(workload: Workload, resource: str, amount: float) -> Workload:
    """Return a chain whose pods request `amount` of ``cores`` or ``memory``. Imported limits follow."""
    limit = get_pod_limit(workload, resource)
    limit_field = "cpu_limit" if resource == "cores" else "memory_limit"
    containers = []
    for container in workload.containers:
        if limit and container.type == "app":
            share = amount * container.get_limit(resource) / limit
            sizes: dict[str, Any] = dict.fromkeys((resource, limit_field), round(share, 3))
            container = replace(container, **sizes)
        containers.append(container)
    request: dict[str, Any] = {resource: amount}
    return replace(workload, containers=tuple(containers), **request)


def get_grace_s(workload: Workload) -> int:
    """Return the termination grace period of a chain's pods."""
    return int(workload.grace_period) or CHAINS[workload.role].deployment.grace_s
