"""The components of a cluster, as frozen dataclasses. Each has a name that is unique in its topology."""

from __future__ import annotations

from dataclasses import dataclass
from dataclasses import field as dataclass_field
from functools import lru_cache
from typing import ClassVar, Literal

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
from meshlab.model.distribution import Distribution
from meshlab.model.profiles import PROFILES, is_managed_role
from meshlab.model.profiles.deployment import LOST_NODE_TAINTS, build_chain_budget
from meshlab.model.settings import ControlPlane, Networks, Tables, Versions

Medium = Literal["nvme", "ssd", "hdd", "gp2", "gp3", "io1", "io2", "st1", "sc1", "standard", "unknown"]
Controller = Literal["deployment", "statefulset", "daemonset", "job", "static", "none"]
AssumedValue = str | bool | int | float


@dataclass(frozen=True)
class Reliability:
    """How often a component fails and how long it takes to recover.

    `rate` is in failures per second, with the 90 % interval `low` to `high`. `repair` is in seconds.
    """

    rate: float
    repair: Distribution
    low: float = 0.0
    high: float = 0.0
    source: str = ""

    @property
    def unavailability(self) -> float:
        """Steady-state share of time down: rate x mean repair / (1 + rate x mean repair)."""
        downtime_ratio = self.rate * self.repair.mean
        return downtime_ratio / (1 + downtime_ratio)


@dataclass(frozen=True, kw_only=True)
class Component:
    """Base class for the named parts of a cluster.

    Each entry of `gaps` marks one field whose value an import had to assume, as "field: reason". `assumed` has
    those values by field (see `meshlab.model.gaps`). `source` says where the component's numbers come from.
    """

    kind: ClassVar[str] = "component"
    name: str
    reliability: Reliability | None = None
    source: str = ""
    gaps: tuple[str, ...] = ()
    assumed: tuple[tuple[str, AssumedValue], ...] = dataclass_field(default=(), compare=False, repr=False)


def is_specified(component: Component, field: str) -> bool:
    """Return whether a field was stated in the design, rather than assumed by an import."""
    return field not in _get_gap_fields(tuple(component.gaps))


@lru_cache(maxsize=4096)
def _get_gap_fields(gaps: tuple[str, ...]) -> frozenset[str]:
    return frozenset(gap.partition(":")[0] for gap in gaps)


@dataclass(frozen=True, kw_only=True)
class Site(Component):
    """An AWS region, a region of another cloud `provider`, or a data centre.

    `internet_via` names the site through which its internet traffic leaves; see `meshlab.model.internet`.
    """

    kind: ClassVar[str] = "site"
    place: Literal["aws-region", "cloud", "datacentre"] = "datacentre"
    provider: str = ""
    region: str = ""
    network: str = ""  # CIDR
    vpc_id: str = ""
    internet_via: str = ""


@dataclass(frozen=True, kw_only=True)
class Uplink(Component):
    """A site's connection to the internet. `bandwidth` is in bits per second; 0 is unknown."""

    kind: ClassVar[str] = "uplink"
    site: str
    bandwidth: float = 0.0


@dataclass(frozen=True, kw_only=True)
class Zone(Component):
    """An availability zone of a site: its own power, cooling and network."""

    kind: ClassVar[str] = "zone"
    site: str
    zone_id: str = ""
    subnet: str = ""
    subnet_id: str = ""


@dataclass(frozen=True, kw_only=True)
class Host(Component):
    """A hypervisor, whose machines fail with it. `memory` is in bytes and `monthly_cost` in USD."""

    kind: ClassVar[str] = "host"
    cores: int = 0
    memory: float = 0.0
    monthly_cost: float | None = None


@dataclass(frozen=True)
class Disk:
    """A disk. `size` and `endurance` are in bytes, `fsync` in seconds.

    `iops` and `throughput` (bytes per second) are the provisioned values; 0 means the medium's default.
    """

    name: str
    size: float
    medium: Medium = "nvme"
    system: bool = False
    endurance: float = 0.0
    iops: int = 0
    throughput: float = 0.0
    fsync: Distribution = Distribution.lognormal(0.0007, 0.33)


@dataclass(frozen=True, kw_only=True)
class Machine(Component):
    """A Talos node. `memory` is in bytes and `boot` in seconds; `zone` is empty if the site has no zones.

    `address` is the private IP address. `nat` means that other sites cannot reach its WireGuard port. `sysctls` are
    `key=value` kernel parameters. With `elastic_ip`, an EC2 public address survives a stop or replacement.

    A size of 0 is unknown. Allocatable CPU and memory are the size minus `reserved_cores` and `reserved_memory` (None:
    the Talos defaults); `ephemeral_storage` and `extended_resources` are allocatable amounts. `monthly_cost` is in USD.

    `not_ready` means that the node was NotReady when it was read. `observed` names the values that were read from the
    Node, which plans do not apply; see `meshlab.model.observed`.

    For `patches`, `installer_image` and `extensions`, see `meshlab.model.spec.talos_options`.
    """

    kind: ClassVar[str] = "machine"
    role: Literal["control-plane", "worker"]
    site: str
    zone: str = ""
    address: str = ""
    other_addresses: tuple[str, ...] = ()
    nat: bool = False
    public_address: bool = False
    elastic_ip: bool = False
    instance_type: str = ""
    cores: int = 0
    memory: float = 0.0
    network_rate: float = 0.0  # Bits per second
    disks: tuple[Disk, ...] = ()
    sysctls: tuple[str, ...] = ()
    boot: Distribution = Distribution.lognormal(90.0, 0.35)
    host: str = ""
    labels: Labels = ()
    taints: tuple[str, ...] = ()
    unschedulable: bool = False
    reserved_cores: float | None = None
    reserved_memory: float | None = None
    ephemeral_storage: float = 0.0
    extended_resources: tuple[tuple[str, float], ...] = ()
    max_pods: int = 110
    monthly_cost: float | None = None
    spot: bool = False
    not_ready: bool = False
    observed: tuple[str, ...] = ()
    patches: tuple[str, ...] = ()
    installer_image: str = ""
    extensions: tuple[str, ...] = ()

    @property
    def place(self) -> str:
        """The machine's zone, or its site if it has no zone."""
        return self.zone or self.site

    @property
    def fsync(self) -> Distribution:
        """The fsync duration of the system disk, in seconds."""
        system_disks = [disk for disk in self.disks if disk.system] or list(self.disks)
        return system_disks[0].fsync if system_disks else Distribution.lognormal(0.0007, 0.33)


@dataclass(frozen=True, kw_only=True)
class Link(Component):
    """A network link between two sites or zones, or within one (`a == b`). `latency` is one-way, in seconds.

    `routed` means that the link carries private addresses (a VPN, peering or leased line).
    """

    kind: ClassVar[str] = "link"
    a: str
    b: str
    latency: Distribution
    loss: float = 0.0
    bandwidth: float = 0.0  # Bits per second
    mtu: int = 1500
    routed: bool = False


@dataclass(frozen=True, kw_only=True)
class Overlay(Component):
    """KubeSpan, a full WireGuard mesh. `claimed_prefix` is the prefix length that the design expects.

    `endpoint_filters` is Talos `filters.endpoints`: the last matching CIDR wins, and `!` excludes.
    """

    kind: ClassVar[str] = "overlay"
    technology: Literal["kubespan"] = "kubespan"
    mtu: int = 1420
    port: int = 51820
    discovery: str = ""
    claimed_prefix: int = 0
    advertise_kubernetes_networks: bool = False
    allow_down_peer_bypass: bool = False
    endpoint_filters: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class Discovery(Component):
    """The discovery service for KubeSpan peers. `within` names the orchestrator that embeds it, if any."""

    kind: ClassVar[str] = "discovery"
    endpoint: str = "https://discovery.talos.dev/"
    within: str = ""


@dataclass(frozen=True, kw_only=True)
class Orchestrator(Component):
    """Omni, which manages the machines and proxies kubectl and talosctl.

    `backup_every` is the etcd backup interval in seconds (0: none), `extensions` the Talos system extensions for all
    machines, and `workers_at_once` the number of workers updated in parallel.
    """

    kind: ClassVar[str] = "orchestrator"
    endpoint: str = ""
    hosted: Literal["saas", "self"] = "saas"
    disk_encryption: bool = False
    backup_every: float = 0.0
    extensions: tuple[str, ...] = ()
    workers_at_once: int = 1
    monthly_cost: float = 0.0


@dataclass(frozen=True, kw_only=True)
class RaftGroup(Component):
    """A Raft group: etcd (etcd-io/raft) or Vault (hashicorp/raft). Times are in seconds.

    `voters` are machine names. `election` is the base of the randomised timeout. For Vault, `heartbeat` and `election`
    include the performance multiplier, `lease` is the leader lease, and autopilot removes a voter that is unreachable
    for `dead_server_after` (0: never). `quota` is etcd's database limit in bytes (0: default), and
    `database_size` its measured size (0: unknown). `backup_every` is the interval of the user's own etcd backups.
    """

    kind: ClassVar[str] = "raft-group"
    engine: Literal["etcd", "hashicorp"]
    voters: tuple[str, ...]
    heartbeat: float = 0.1
    election: float = 1.0
    lease: float = 0.0
    prevote: bool = True
    check_quorum: bool = True
    quota: float = 0.0
    dead_server_after: float = 0.0
    database_size: float = 0.0
    backup_every: float = 0.0

    @property
    def quorum(self) -> int:
        """The number of voters that form a majority."""
        return len(self.voters) // 2 + 1

    @property
    def tolerance(self) -> int:
        """How many voters may be lost without losing the quorum."""
        return len(self.voters) - self.quorum


@dataclass(frozen=True, kw_only=True)
class Service(Component):
    """A service that any one of its `members` can provide. `needs` lists its dependencies."""

    kind: ClassVar[str] = "service"
    role: Literal["api", "controller", "mesh", "management"] = "api"
    members: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()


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
    mode: Literal["full", "archive", "expiry", "lite", "validator", "rpc", ""] = ""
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

    @property
    def is_blockchain(self) -> bool:
        """Whether its profile describes a blockchain node."""
        return self.role in PROFILES and PROFILES[self.role].is_blockchain

    @property
    def is_managed(self) -> bool:
        """Whether meshlab deploys it and simulates it in detail. Other workloads are ordinary pods."""
        return is_managed_role(self.role)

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
            remaining = list(machines)
            for replica, machine in reversed(list(enumerate(self.bound))) if remaining else ():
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
        if not self.is_blockchain:
            return self.tolerations
        return tuple(dict.fromkeys((*self.tolerations, *LOST_NODE_TAINTS)))

    @property
    def budget(self) -> DisruptionBudget | None:
        """The disruption budget of its pods: the stated one, or the one with which meshlab deploys a chain."""
        if not self.is_blockchain:
            return self.disruption_budget
        return build_chain_budget(len(self.machines), self.disruption_budget)

    @property
    def evictable(self) -> bool:
        """Whether pods are evicted from an unreachable node, which happens after `eviction_delay`."""
        return not tolerates(self.pod_tolerations, "node.kubernetes.io/unreachable:NoExecute")

    @property
    def tolerates_lost_node(self) -> bool:
        """Whether kube-scheduler may bind new pods to an unreachable node, where they never start."""
        return tolerates(self.tolerations, "node.kubernetes.io/unreachable:NoSchedule")

    @property
    def volumes(self) -> dict[str, float]:
        """The size in bytes of each volume of one pod, by volume name."""
        optional_sizes = {"audit": self.audit_storage, "snapshots": self.snapshot_storage}
        if self.is_blockchain:
            optional_sizes = {v.name: v.size for v in self.extra_volumes if v.type == "local"}
        return {self.role: self.storage} | {
            f"{self.role}-{name}": size for name, size in optional_sizes.items() if size
        }


@dataclass(frozen=True, kw_only=True)
class Application(Workload):
    """A workload without a profile. It is analysed like any other, but provisioning does not deploy it."""

    kind: ClassVar[str] = "application"


@dataclass(frozen=True, kw_only=True)
class LoadBalancer(Component):
    """A load balancer that listens on `ports` and forwards to the machines in `targets`.

    `vip` is a layer-2 virtual IP (Talos, kube-vip, keepalived), and `dns` a name with one record per target.
    `keeps_client_address` is client IP preservation, which breaks hairpin connections; None if unspecified.
    """

    kind: ClassVar[str] = "load-balancer"
    technology: Literal["aws-nlb", "vip", "dns", "haproxy", "other"] = "other"
    address: str = ""
    ports: tuple[int, ...] = (6443,)
    targets: tuple[str, ...] = ()
    keeps_client_address: bool | None = None


@dataclass(frozen=True, kw_only=True)
class MachineGroup(Component):
    """A named set of machines: an Auto Scaling group, pool, switch or machine class.

    With `provision`, a bring-up puts each member of an Auto Scaling group into a suspended group of its own.
    """

    kind: ClassVar[str] = "group"
    technology: Literal["autoscaling-group", "pool", "switch", "machine-class"] = "pool"
    machines: tuple[str, ...] = ()
    provision: bool = False
    autoscaler: str = ""
    max_nodes: int = 0
    max_cores: float = 0.0
    max_memory: float = 0.0
    """The limits of the node autoscaler, in nodes, cores and bytes; 0 if not stated."""
    patches: tuple[str, ...] = ()
    installer_image: str = ""
    extensions: tuple[str, ...] = ()


@dataclass(frozen=True)
class FirewallRule:
    """An inbound rule: protocol, port range and sources (CIDRs or component names)."""

    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    sources: tuple[str, ...]
    reason: str = ""


@dataclass(frozen=True)
class EgressRule:
    """An outbound rule: protocol, port range and destinations (CIDRs or component names)."""

    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    destinations: tuple[str, ...]
    reason: str = ""


@dataclass(frozen=True, kw_only=True)
class Firewall(Component):
    """Rules for a set of machines, such as an EC2 security group. Empty `egress` allows all outbound traffic."""

    kind: ClassVar[str] = "firewall"
    machines: tuple[str, ...] = ()
    rules: tuple[FirewallRule, ...] = ()
    egress: tuple[EgressRule, ...] = ()


@dataclass(frozen=True)
class DrawnEdge:
    """An arrow from an imported diagram, kept for the design review. `both` means that it is bidirectional."""

    source: str
    target: str
    label: str = ""
    both: bool = False


KINDS: dict[str, type[Component]] = {
    cls.kind: cls
    for cls in (
        Site,
        Zone,
        Uplink,
        Host,
        Machine,
        Link,
        Overlay,
        Discovery,
        Orchestrator,
        RaftGroup,
        Service,
        Workload,
        Application,
        LoadBalancer,
        MachineGroup,
        Firewall,
    )
}

__all__ = [
    "KINDS",
    "Application",
    "Component",
    "ControlPlane",
    "Discovery",
    "Disk",
    "DrawnEdge",
    "EgressRule",
    "Firewall",
    "FirewallRule",
    "Host",
    "Link",
    "LoadBalancer",
    "Machine",
    "MachineGroup",
    "Networks",
    "Orchestrator",
    "Overlay",
    "RaftGroup",
    "Reliability",
    "Service",
    "Site",
    "Tables",
    "Uplink",
    "Versions",
    "Workload",
    "Zone",
]
