"""The typed components of one hybrid cluster. All are values: frozen, compared by content, named uniquely."""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar, Literal

from meshlab.model.distribution import Distribution


@dataclass(frozen=True)
class Reliability:
    """How often a component fails and how long it stays so.

    ``rate`` is in failures per second of operation (the spec says ``0.1/y``), ``repair`` in seconds, ``low``
    and ``high`` bound the rate (90 %); ``source`` says where the numbers come from.
    """

    rate: float
    repair: Distribution
    low: float = 0.0
    high: float = 0.0
    source: str = ""

    @property
    def unavailability(self) -> float:
        """Steady-state share of time down: rate x mean repair / (1 + rate x mean repair)."""
        load = self.rate * self.repair.mean
        return load / (1 + load)


@dataclass(frozen=True, kw_only=True)
class Component:
    """Anything that can fail, be failed in a scenario, or be taken out of a topology."""

    kind: ClassVar[str] = "component"
    name: str
    reliability: Reliability | None = None
    source: str = ""
    gaps: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class Site(Component):
    """A place with one operator: a region of AWS, of another cloud (its `provider`), or a data centre."""

    kind: ClassVar[str] = "site"
    place: Literal["aws-region", "cloud", "datacentre"] = "datacentre"
    provider: str = ""
    region: str = ""
    network: str = ""


@dataclass(frozen=True, kw_only=True)
class Zone(Component):
    """An availability zone of a site: its own power, cooling and network."""

    kind: ClassVar[str] = "zone"
    site: str
    zone_id: str = ""
    subnet: str = ""


@dataclass(frozen=True)
class Disk:
    """A disk of a machine; `fsync` is the duration of one synchronous write in seconds, `size` in bytes.

    `iops` and `throughput` (bytes per second) are what is provisioned; 0 where the medium's own are meant.
    """

    name: str
    size: float
    medium: Literal["nvme", "ssd", "gp3", "io2"] = "nvme"
    system: bool = False
    endurance: float = 0.0
    iops: int = 0
    throughput: float = 0.0
    fsync: Distribution = Distribution.lognormal(0.0007, 0.33)


@dataclass(frozen=True, kw_only=True)
class Machine(Component):
    """A Talos node. `address` is its private address, `zone` is empty where the site has no zones.

    `nat` is true where peers cannot reach its WireGuard port from outside its site; `other_addresses` are those
    of its further interfaces, `sysctls` the kernel's settings that the design names (`vm.max_map_count=1000000`).
    With `elastic_ip` the public address of an EC2 machine stays the same when it is stopped or replaced.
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
    network_rate: float = 0.0
    disks: tuple[Disk, ...] = ()
    sysctls: tuple[str, ...] = ()
    boot: Distribution = Distribution.lognormal(90.0, 0.35)

    @property
    def place(self) -> str:
        """The zone, or the site where there are no zones: what its links are attached to."""
        return self.zone or self.site

    @property
    def fsync(self) -> Distribution:
        """How long a synchronous write takes on the system disk."""
        system = [disk for disk in self.disks if disk.system] or list(self.disks)
        return system[0].fsync if system else Distribution.lognormal(0.0007, 0.33)


@dataclass(frozen=True, kw_only=True)
class Link(Component):
    """The way between two places, or within one (`a == b`). `latency` is one way, in seconds.

    `routed`: private addresses of the one end reach the other over it (a VPN, a peering, a line of one's own).
    """

    kind: ClassVar[str] = "link"
    a: str
    b: str
    latency: Distribution
    loss: float = 0.0
    bandwidth: float = 0.0
    mtu: int = 1500
    routed: bool = False


@dataclass(frozen=True, kw_only=True)
class Overlay(Component):
    """KubeSpan: a full WireGuard mesh between all machines. `claimed_prefix` is what a design says of it.

    `endpoint_filters` are the addresses that machines announce to their peers, as Talos' `filters.endpoints`:
    the last network that holds an address decides, `!` takes it out.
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
    """The discovery service that introduces KubeSpan peers to each other; `within` names who embeds it."""

    kind: ClassVar[str] = "discovery"
    endpoint: str = "https://discovery.talos.dev/"
    within: str = ""


@dataclass(frozen=True, kw_only=True)
class Orchestrator(Component):
    """Omni: manages the machines' life cycle, and carries kubectl and talosctl of its users.

    `backup_every` is the seconds between its backups of etcd, 0 for none; `extensions` are Talos' system extensions on
    all machines; `workers_at_once` is how many of them it may upgrade or configure side by side.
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
    """A raft group: etcd (etcd-io/raft) or Vault (hashicorp/raft). Times in seconds.

    `voters` are machines. `election` is the base of the randomised timeout. For hashicorp/raft `heartbeat`
    and `election` are the effective values (base x performance multiplier) and `lease` the leader's lease.
    `quota` is how large etcd's database may become, in bytes; 0 is its default. `dead_server_after` is how long a
    voter may be silent before Vault's autopilot removes it; 0 is never, its default.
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

    @property
    def quorum(self) -> int:
        """How many voters decide: more than half."""
        return len(self.voters) // 2 + 1

    @property
    def tolerance(self) -> int:
        """How many voters may be lost without losing the quorum."""
        return len(self.voters) - self.quorum


@dataclass(frozen=True, kw_only=True)
class Service(Component):
    """Something that clients use. `members` are the machines that serve it (any of them will do)."""

    kind: ClassVar[str] = "service"
    role: Literal["api", "controller", "mesh", "management"] = "api"
    members: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class Workload(Component):
    """Pods of one kind. A chain workload keeps its data on a disk of one machine and never moves by itself.

    `machines` are where the replicas are placed (in order), `seal` is Vault's, `storage` in bytes each. `mode` is how
    a chain's client runs. `audit_devices` are Vault's by their kinds (file, syslog, socket), `grace_period` how long a
    pod gets to stop, in seconds. Empty, none and 0 where the design does not say. `audit_storage` and
    `snapshot_storage` are further volumes of each Vault pod; it saves a snapshot each `snapshot_every` seconds.
    """

    kind: ClassVar[str] = "workload"
    role: Literal["vault", "solana", "ethereum", "tron"]
    machines: tuple[str, ...]
    replicas: int = 1
    storage: float = 0.0
    volume: Literal["local", "network"] = "local"
    seal: Literal["shamir", "awskms", ""] = ""
    audit_devices: tuple[str, ...] = ()
    audit_storage: float = 0.0
    snapshot_storage: float = 0.0
    snapshot_every: float = 0.0
    grace_period: float = 0.0
    group: str = ""
    image: str = ""
    mode: Literal["full", "archive", "expiry", "lite", "validator", "rpc", ""] = ""
    cores: float = 0.0
    memory: float = 0.0

    @property
    def volumes(self) -> dict[str, float]:
        """The bytes of each volume of one pod, by the name that its machine has for it."""
        more = {"audit": self.audit_storage, "snapshots": self.snapshot_storage}
        return {self.role: self.storage} | {
            f"{self.role}-{name}": size for name, size in more.items() if size
        }


@dataclass(frozen=True, kw_only=True)
class Application(Component):
    """Any other pods: what they take of their machines counts; whether they serve is not simulated."""

    kind: ClassVar[str] = "application"
    machines: tuple[str, ...] = ()
    replicas: int = 1
    storage: float = 0.0
    image: str = ""
    cores: float = 0.0
    memory: float = 0.0


@dataclass(frozen=True, kw_only=True)
class LoadBalancer(Component):
    """One address before several machines. `targets` are machines, `ports` those that it listens on.

    A `vip` is an address that one of its targets holds at a time (Talos' layer-2 VIP, kube-vip, keepalived), `dns`
    a name with an address for each target. `keeps_client_address`: targets see the client's own address, so a
    machine that reaches itself through it (a hairpin) gets no answer; None where the design does not say.
    """

    kind: ClassVar[str] = "load-balancer"
    technology: Literal["aws-nlb", "vip", "dns", "haproxy", "other"] = "other"
    address: str = ""
    ports: tuple[int, ...] = (6443,)
    targets: tuple[str, ...] = ()
    keeps_client_address: bool | None = None


@dataclass(frozen=True, kw_only=True)
class MachineGroup(Component):
    """A named set of machines that something treats as one: a scaling group, a pool, a switch, a machine class."""

    kind: ClassVar[str] = "group"
    technology: Literal["autoscaling-group", "pool", "switch", "machine-class"] = "pool"
    machines: tuple[str, ...] = ()


@dataclass(frozen=True)
class FirewallRule:
    """What a site lets in: protocol, port range and the sources in CIDR notation (or a name in the spec)."""

    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    sources: tuple[str, ...]
    reason: str = ""


@dataclass(frozen=True)
class EgressRule:
    """What a firewall lets out: as a `FirewallRule`, with destinations in the place of sources."""

    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    destinations: tuple[str, ...]
    reason: str = ""


@dataclass(frozen=True, kw_only=True)
class Firewall(Component):
    """The rules around a set of machines (an EC2 security group); without `egress` everything may go out."""

    kind: ClassVar[str] = "firewall"
    machines: tuple[str, ...] = ()
    rules: tuple[FirewallRule, ...] = ()
    egress: tuple[EgressRule, ...] = ()


@dataclass(frozen=True)
class DrawnEdge:
    """An arrow in somebody's drawing, kept as drawn: what the design review reads."""

    source: str
    target: str
    label: str = ""
    both: bool = False


@dataclass(frozen=True)
class Versions:
    """The software the design names; where it is silent, Talos' reference release.

    `etcd` is given where it is another than Talos' own, `omni` where one runs one's own. With `flannel_policies`,
    kube-network-policies runs beside flannel, which keeps no network policies by itself.
    """

    talos: str = "v1.13.9"
    kubernetes: str = "v1.36.3"
    cni: str = "flannel"
    vault: str = "openbao"
    etcd: str = ""
    omni: str = ""
    flannel_policies: bool = False

    @property
    def keeps_policies(self) -> bool:
        """Whether the CNI is known to enforce Kubernetes' network policies."""
        return self.cni in ("cilium", "calico") or (self.cni == "flannel" and self.flannel_policies)

    @property
    def without_policies(self) -> str:
        """Says what it means that the CNI keeps none, or is not known to."""
        none = (
            "flannel enforces none" if self.cni == "flannel" else "whether the CNI enforces any is not known"
        )
        return f"{none}, and every pod of the cluster may reach every port of the others"


@dataclass(frozen=True)
class ControlPlane:
    """What Talos' cluster configuration says of the control plane as a whole.

    `allow_scheduling`: ordinary pods run there too (`allowSchedulingOnControlPlanes`). `cert_sans`: further names
    and addresses in the API server's certificate. `advertised_subnets`: where etcd's members tell each other to
    meet (`cluster.etcd.advertisedSubnets`).
    """

    allow_scheduling: bool = False
    cert_sans: tuple[str, ...] = ()
    advertised_subnets: tuple[str, ...] = ()


@dataclass(frozen=True)
class Networks:
    """Address ranges and the name of the endpoint; `operators` are the ranges people come from.

    `time_servers` are asked for the time by all machines; where none is named, Talos asks time.cloudflare.com.
    """

    pods: str = "10.244.0.0/16"
    services: str = "10.96.0.0/12"
    operators: tuple[str, ...] = ()
    endpoint: str = ""
    pod_mtu: int = 0
    time_servers: tuple[str, ...] = ()


KINDS: dict[str, type[Component]] = {
    cls.kind: cls
    for cls in (
        Site,
        Zone,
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
    "Versions",
    "Workload",
    "Zone",
]
