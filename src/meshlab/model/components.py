"""The components of a cluster, as frozen dataclasses. Each has a name that is unique in its topology."""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar, Literal

from meshlab.model.component_base import AssumedValue, Component, Reliability, is_specified
from meshlab.model.constraints import DisruptionBudget, Labels
from meshlab.model.distribution import Distribution
from meshlab.model.settings import ControlPlane, Networks, Tables, Versions
from meshlab.model.workload import Application, Controller, Workload

Medium = Literal["nvme", "ssd", "hdd", "gp2", "gp3", "io1", "io2", "st1", "sc1", "standard", "unknown"]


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
    "AssumedValue",
    "Component",
    "ControlPlane",
    "Controller",
    "Discovery",
    "Disk",
    "DisruptionBudget",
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
    "is_specified",
]
