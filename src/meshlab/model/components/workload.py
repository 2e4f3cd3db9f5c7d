"""Workloads: sets of identical pods, with their requests, volumes and scheduling rules."""

from dataclasses import dataclass, field
from typing import ClassVar, Literal

from meshlab.base.distribution import Distribution
from meshlab.model.components.base import Component
from meshlab.model.constraints import (
    Container,
    DisruptionBudget,
    Labels,
    PodAffinity,
    RequestRule,
    TopologySpread,
    Volume,
    VolumeType,
    Webhook,
    tolerates,
)
from meshlab.model.profiles import PROFILES, is_managed_role
from meshlab.model.profiles.deployment import LOST_NODE_TAINTS
from meshlab.model.profiles.options import OptionValue

Controller = Literal["deployment", "statefulset", "daemonset", "job", "static", "none"]
Arguments = tuple[tuple[str, OptionValue], ...]
Queueing = Literal["shared", "fifo"]
AbandonedRequests = Literal["dropped", "finished"]
Connections = Literal["new", "pooled", "long-lived"]
Survives = Literal["machine", "site", "provider"]
MAX_EXTRA_PORTS = 5
"""They take the last of a chain's ten node ports."""
DEFAULT_HEALTH_CHECK_S = 2.0


@dataclass(frozen=True)
class Exposure:
    """How a chain's Service is reached from outside the cluster, and from which address ranges."""

    type: Literal["NodePort", "LoadBalancer"]
    sources: tuple[str, ...]
    node_port: int | None = None
    """The node port of the first API, which the others follow; by default, that of the chain."""
    beacon_api: bool = False
    """Whether the consensus client's API is exposed too."""


@dataclass(frozen=True)
class ExtraPort:
    """A TCP port of an API that the user has enabled in a chain's client, such as a Geyser plug-in's."""

    name: str
    port: int


@dataclass(frozen=True)
class InitialData:
    """The archive from which an empty replica starts. `checksum` is ``md5:HEX`` or ``sha256:HEX``.

    Without a checksum, `url` names a snapshot that the client downloads and verifies itself.
    """

    url: str = field(repr=False)  # It can have a login or a signature.
    checksum: str = ""

    @property
    def is_snapshot(self) -> bool:
        return not self.checksum


@dataclass(frozen=True)
class Proxy:
    """The owner's proxy in front of a chain's replicas. meshlab does not deploy it."""

    max_in_flight: int | None = None
    """The requests that it sends to each replica at once; None if there is no limit."""
    retries: int = 0
    """How often it sends a failed request to another replica."""
    health_check: float | None = None
    """The seconds between its checks of each replica; None for `DEFAULT_HEALTH_CHECK_S`."""
    monthly_cost: float | None = None
    """In USD; None for the price table's."""
    outages: float | None = None
    """How often it fails for all callers, per second; None for the parameter ``proxy.outages``."""

    @property
    def check_interval_s(self) -> float:
        return self.health_check or DEFAULT_HEALTH_CHECK_S


@dataclass(frozen=True, kw_only=True)
class Workload(Component):
    """A set of identical pods. `role` names its profile, such as Vault or a blockchain, or is empty.

    `machines` is the current placement; see `bound`. Requests and sizes are per pod, in cores and bytes, and durations
    are in seconds; empty or 0 means unspecified. The workload is available while `min_ready` pods run and everything in
    `needs` is available. `seal`, `audit_*` and `snapshot_*` apply to Vault, and `mode` and `chain_network` to
    blockchain nodes. `Topology.platform` derives further quorums and dependencies from `software` and the volumes.

    Examples
    --------
    >>> Workload(name="web", replicas=3, machines=("a", "b")).bound
    ('a', 'b', 'a')
    """

    kind: ClassVar[str] = "workload"
    role: str = ""
    machines: tuple[str, ...] = ()
    replicas: int = 1
    storage: float = 0.0
    volume: VolumeType = "local"
    storage_driver: str = ""
    storage_replicas: int = 0
    storage_medium: str = ""
    seal: Literal["shamir", "awskms", ""] = ""
    audit_devices: tuple[str, ...] = ()
    audit_storage: float = 0.0
    snapshot_storage: float = 0.0
    snapshot_every: float = 0.0
    consensus_image: str = ""
    grace_period: float = 0.0
    group: str = ""
    """The name of the Raft group that its pods form; empty if there is none."""
    image: str = ""
    mode: str = ""
    chain_network: str = ""
    cores: float = 0.0
    memory: float = 0.0
    ephemeral_storage: float = 0.0
    extended_resources: tuple[tuple[str, float], ...] = ()
    controller: Controller = "deployment"
    unscheduled: int = 0
    """How many of the `replicas` are not placed on `machines`."""
    max_replicas: int = 0
    """The autoscaler's upper limit, or the pods of one run of a CronJob; otherwise 0."""
    namespace: str = "default"
    labels: Labels = ()
    node_selector: str = ""
    node_affinity: tuple[str, ...] = ()
    tolerations: tuple[str, ...] = ()
    affinity: tuple[PodAffinity, ...] = ()
    anti_affinity: tuple[PodAffinity, ...] = ()
    spread: tuple[TopologySpread, ...] = ()
    host_ports: tuple[str, ...] = ()
    priority: int = 0
    preempts: bool = True
    disruption_budget: DisruptionBudget | None = None
    extra_volumes: tuple[Volume, ...] = ()
    needs: tuple[str, ...] = ()
    optional_needs: tuple[str, ...] = ()
    """What it calls but can serve without. This overrides `needs` and the profiles."""
    inferred_from: Labels = ()
    """The setting from which an import inferred each dependency. Only those that are still in `needs` count."""
    min_ready: int = 1
    software: str = ""
    leader: str = ""
    """The machine of the primary or leading pod."""
    part_of: str = ""
    """The workload whose replicas these pods are, with other requests."""
    cluster_dns: bool = True
    webhooks: tuple[Webhook, ...] = ()
    eviction_delay: float = 300.0
    startup: float = 0.0
    not_ready: tuple[str, ...] = ()
    """The machine of each pod that runs but is not Ready."""
    not_started: tuple[str, ...] = ()
    """The machine of each pod that is stuck in the phase Pending; empty for one that has no node."""
    starts: str = ""
    """The ISO date from which capacity plans count it; empty if it runs now."""
    object: str = ""
    """The kind and name of its controller, such as ``Deployment/web``."""
    containers: tuple[Container, ...] = ()
    request_rules: tuple[RequestRule, ...] = ()
    storage_class: str = ""
    storage_path: str = ""
    replica_names: Labels = ()
    """The StatefulSet name of each chain replica, by machine."""
    args: Arguments = ()
    consensus_args: Arguments = ()
    files: tuple[str, ...] = ()
    """The names of files for a chain's clients, relative to the spec. They are read only when a plan needs them."""
    run_as_user: int | None = None
    expose: Exposure | None = None
    extra_ports: tuple[ExtraPort, ...] = ()
    initial_data: InitialData | None = None
    requests_per_second: float = 0.0
    max_requests_per_second: float = 0.0
    """A chain's peak demand on all replicas together, and the limit of one replica. See `model.chains.load`."""
    planned_restarts: float = 0.0
    """Restarts of each chain replica per second. Only availability uses it; nothing is scheduled."""
    client: str = ""
    consensus_client: str = ""
    """The stated names of a chain's clients. `model.tables.chain_clients` infers the others from the images."""
    consensus_memory_share: float = 0.0
    """The consensus client's share of `memory`; 0 if it follows the clients' needs."""
    software_faults: float | None = None
    """Faults per second that stop every replica of one of its clients; None for the chain's default."""
    bad_changes: float | None = None
    dns_outages: float | None = None
    """The common causes of its Service, per second; None for the default. See `availability.trees.common_causes`."""
    service_time: Distribution | None = None
    """The time that one replica needs for a request when it is idle."""
    request_timeout: float | None = None
    """How long a user waits for a response."""
    survives: Survives | None = None
    """The largest single loss that its Service must carry; None for a machine."""
    max_load: float | None = None
    max_latency: float | None = None
    daily_low: float | None = None
    response_size: float | None = None
    queueing: Queueing | None = None
    abandoned_requests: AbandonedRequests | None = None
    request_retries: int | None = None
    connections: Connections | None = None
    proxy: Proxy | None = None
    """These eight are None unless stated. `model.chains.request_settings` has their meanings and defaults."""

    @property
    def is_blockchain(self) -> bool:
        """Whether its profile describes a blockchain node."""
        return self.role in PROFILES and PROFILES[self.role].is_blockchain

    @property
    def is_managed(self) -> bool:
        """Whether meshlab deploys it and simulates it in detail. Other workloads are ordinary pods."""
        return is_managed_role(self.role)

    @property
    def is_designed_chain(self) -> bool:
        """Whether its pods are those of meshlab's chain manifests. An imported `object` has only what it states."""
        return self.is_blockchain and not self.object

    @property
    def bound(self) -> tuple[str, ...]:
        """The stated machine of each pod; an empty string leaves the pod to the scheduler.

        Pods are distributed over `machines` in turn, except for the last `unscheduled` ones. Every listed machine runs
        a pod. A DaemonSet also gets a pod on each other eligible node when it is placed.
        """
        if self.controller == "daemonset":
            return tuple(dict.fromkeys(self.machines))
        if not self.machines or not self.replicas:
            return ("",) * self.replicas
        count = max(self.replicas - self.unscheduled, len(self.machines))
        placed = tuple(self.machines[i % len(self.machines)] for i in range(count))
        return placed + ("",) * (self.replicas - count)

    @property
    def unready_replicas(self) -> dict[int, bool]:
        """The position in `bound` of each pod that is not Ready, and whether it has started.

        The cause is not known, so a replacement of such a pod is not expected to become Ready either.
        """
        replicas: dict[int, bool] = {}
        for machines, has_started in ((self.not_ready, True), (self.not_started, False)):
            if not machines:
                continue
            remaining = list(machines)
            for replica, machine in reversed(list(enumerate(self.bound))):
                if machine in remaining and replica not in replicas:
                    remaining.remove(machine)
                    replicas[replica] = has_started
        return replicas

    @property
    def requests(self) -> dict[str, float]:
        """One pod's request for each allocatable resource, in cores and bytes."""
        standard_requests = {
            "cores": self.cores,
            "memory": self.memory,
            "ephemeral-storage": self.ephemeral_storage,
        }
        return standard_requests | {"pods": 1.0} | dict(self.extended_resources)

    @property
    def claims(self) -> tuple[Volume, ...]:
        """All persistent volumes of one pod. A workload with a profile always has a data volume."""
        sizes = {"data": self.storage, "audit": self.audit_storage, "snapshots": self.snapshot_storage}
        standard_volumes = (
            Volume(
                name,
                size,
                self.volume,
                driver=self.storage_driver,
                replicas=self.storage_replicas,
                medium=self.storage_medium,
            )
            for name, size in sizes.items()
            if size or (name == "data" and (self.is_managed or self.storage_driver))
        )
        return (*standard_volumes, *self.extra_volumes)

    def local_storage(self, pods: int = 1) -> float:
        """Return the bytes of local volumes that this many pods claim on one machine."""
        return sum(c.size * (1 if c.shared else pods) for c in self.claims if c.type == "local")

    @property
    def mobility(self) -> Literal["none", "zone", "any"]:
        """Where a pod can be replaced after its node is lost: nowhere, in the same zone, or on any node."""
        types = {claim.type for claim in self.claims} | ({self.volume} - {"local"})
        if "local" in types or self.controller in ("daemonset", "static", "none"):
            return "none"
        return "zone" if "zonal" in types else "any"

    @property
    def has_attached_volume(self) -> bool:
        """Whether a replacement pod must wait until the old node releases a volume."""
        types = {self.volume, *(volume.type for volume in self.extra_volumes)}
        return not types.isdisjoint(("zonal", "attached"))

    @property
    def is_expendable(self) -> bool:
        """Whether its priority is negative, as for placeholder pods that others are meant to preempt."""
        return self.priority < 0

    @property
    def pod_tolerations(self) -> tuple[str, ...]:
        """The tolerations of its pods. A chain replica cannot move, so it also tolerates a lost node."""
        if not self.is_designed_chain:
            return self.tolerations
        return tuple(dict.fromkeys((*self.tolerations, *LOST_NODE_TAINTS)))

    @property
    def evictable(self) -> bool:
        """Whether pods are evicted from an unreachable node, which happens after `eviction_delay`."""
        return not tolerates(self.pod_tolerations, "node.kubernetes.io/unreachable:NoExecute")

    @property
    def tolerates_lost_node(self) -> bool:
        """Whether kube-scheduler may bind new pods to an unreachable node, where they never start."""
        return tolerates(self.pod_tolerations, "node.kubernetes.io/unreachable:NoSchedule")

    @property
    def volumes(self) -> dict[str, float]:
        """The size in bytes of each volume of one pod, by volume name."""
        optional_sizes = {"audit": self.audit_storage, "snapshots": self.snapshot_storage}
        if self.is_blockchain:
            optional_sizes = {v.name: v.size for v in self.extra_volumes if v.type == "local"}
        extra_sizes = {f"{self.role}-{name}": size for name, size in optional_sizes.items() if size}
        return {self.role: self.storage} | extra_sizes


@dataclass(frozen=True, kw_only=True)
class Application(Workload):
    """A workload without a profile. It is analysed like any other, but provisioning does not deploy it."""

    kind: ClassVar[str] = "application"
