"""The shape of a spec file, as pydantic models; `json_schema` publishes it for editors."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import BaseModel, ConfigDict, Field, StringConstraints

from meshlab.model.components import Reliability
from meshlab.model.distribution import Distribution
from meshlab.model.spec.values import Address, Duration, Frequency, Ports, Prefix, Rate, Share, Size, Spread

Name = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]*$", max_length=63)]


class Part(BaseModel):
    """What every part of a spec has: strict keys, written with dashes."""

    model_config = ConfigDict(
        extra="forbid",
        frozen=True,
        populate_by_name=False,
        alias_generator=lambda name: name.replace("_", "-"),
        arbitrary_types_allowed=True,
    )


class Named(Part):
    """A part with a name, how it fails and where that is known from."""

    name: Name = Field(description="Unique name.")
    fails: Frequency | None = Field(
        None, description="Failure rate, for example 0.1/y. If omitted, the component never fails at random."
    )
    fails_between: tuple[Frequency, Frequency] | None = Field(
        None, description="90 % interval of `fails`, as [low, high]."
    )
    repair: Spread | None = Field(None, description="Time to recover from a failure; 1h if omitted.")
    source: str = Field("", description="Where the numbers come from.")
    gaps: tuple[str, ...] = Field(
        (), description="Values that were assumed, each as `field` or `field: reason`."
    )

    def reliability(self) -> Reliability | None:
        if self.fails is None:
            return None
        low, high = self.fails_between or (self.fails, self.fails)
        return Reliability(self.fails, self.repair or Distribution.constant(3600.0), low, high, self.source)


class ZoneSpec(Named):
    zone_id: str = Field("", description="AWS zone ID, such as use1-az1.")
    subnet: Prefix | Literal[""] = Field("", description="Subnet (CIDR).")


class SiteSpec(Named):
    place: Literal["aws-region", "cloud", "datacentre"] = Field("datacentre", description="Type of site.")
    provider: str = Field("", description="Cloud provider, if not AWS.")
    region: str = Field("", description="Cloud region, such as us-east-1.")
    network: Prefix | Literal[""] = Field("", description="Private network (CIDR).")
    zones: tuple[ZoneSpec, ...] = Field((), description="Availability zones.")


class DiskSpec(Part):
    name: Name = Field(description="Device name, such as nvme0n1.")
    size: Size = Field(description="Capacity, such as 100GiB.")
    medium: Literal["nvme", "ssd", "gp3", "io2"] = Field("nvme", description="Disk or EBS volume type.")
    system: bool = Field(False, description="Talos is installed on this disk.")
    endurance: Size = Field(0.0, description="Rated lifetime writes (TBW), such as 14PB; 0: unknown.")
    iops: int = Field(0, ge=0, description="Provisioned IOPS; 0: the medium's default.")
    throughput: Size = Field(0.0, description="Provisioned bytes per second, such as 125MiB; 0: default.")
    fsync: Spread = Field(Distribution.lognormal(0.0007, 0.33), description="Duration of one fsync.")


class MachineSpec(Named):
    role: Literal["control-plane", "worker"] = Field(description="Node role.")
    site: Name | None = Field(None, description="Site; may be omitted if `zone` is set.")
    zone: Name | None = Field(None, description="Zone; required if the site has zones.")
    address: Address | Literal[""] = Field("", description="Private IP address.")
    other_addresses: tuple[Address, ...] = Field((), description="IP addresses of other interfaces.")
    nat: bool = Field(False, description="Behind NAT: other sites cannot reach its UDP port 51820.")
    public_address: bool = Field(False, description="Has a public IP address.")
    elastic_ip: bool = Field(default=False, description="The public address is an EC2 Elastic IP.")
    instance_type: str = Field("", description="Cloud instance type, such as m6i.xlarge.")
    cores: int = Field(0, ge=0, description="CPU cores.")
    memory: Size = Field(0.0, description="RAM, such as 16GiB.")
    network_rate: Rate = Field(0.0, description="Network bandwidth, such as 10Gbps.")
    disks: tuple[DiskSpec, ...] = Field((), description="Attached disks.")
    sysctls: tuple[Annotated[str, StringConstraints(pattern=r"^[\w./-]+=.+$")], ...] = Field(
        (), description="Kernel parameters, such as vm.max_map_count=1000000."
    )
    boot: Spread = Field(Distribution.lognormal(90.0, 0.35), description="Boot duration.")


class LinkSpec(Named):
    name: Name | None = Field(None, description="Unique name; derived from `between` if omitted.")  # type: ignore[assignment]
    between: tuple[Name, Name] = Field(description="Two sites or zones; repeat one for its internal network.")
    latency: Spread = Field(description="One-way latency, such as 4ms.")
    loss: Share = Field(0.0, description="Normal packet loss, such as 0.05%.")
    bandwidth: Rate = Field(0.0, description="Bandwidth, such as 1Gbps.")
    mtu: int = Field(1500, ge=576, le=9216, description="MTU in bytes.")
    routed: bool = Field(False, description="Routes private addresses (VPN, peering or leased line).")


class OverlaySpec(Named):
    name: Name = Field("kubespan", description="Unique name.")
    technology: Literal["kubespan"] = Field("kubespan", description="Overlay type.")
    mtu: int = Field(1420, ge=1280, le=9216, description="Tunnel MTU in bytes.")
    port: int = Field(51820, gt=0, lt=65536, description="WireGuard UDP port.")
    discovery: Name | None = Field(None, description="Name of the discovery service.")
    claimed_prefix: int = Field(
        0, ge=0, le=128, description="Prefix length that the design expects; 0: none."
    )
    advertise_kubernetes_networks: bool = Field(False, description="Route pod CIDRs over KubeSpan.")
    allow_down_peer_bypass: bool = Field(False, description="Send unencrypted when a tunnel is down.")
    endpoint_filters: tuple[str, ...] = Field(
        (), description="Talos `filters.endpoints` (CIDR; `!` excludes). The last match wins."
    )


class DiscoverySpec(Named):
    name: Name = Field("discovery", description="Unique name.")
    endpoint: str = Field("https://discovery.talos.dev/", description="Service URL.")
    within: Name | None = Field(None, description="Name of the orchestrator, if embedded in it.")


class OrchestratorSpec(Named):
    name: Name = Field("omni", description="Unique name.")
    endpoint: str = Field("", description="Omni URL.")
    hosted: Literal["saas", "self"] = Field("saas", description="SaaS or self-hosted.")
    disk_encryption: bool = Field(False, description="Omni holds the disk encryption keys.")
    backup_every: Duration = Field(0.0, description="etcd backup interval, 1h to 24h; 0: no backups.")
    extensions: tuple[str, ...] = Field(
        (), description="Talos system extensions for all machines, such as siderolabs/iscsi-tools."
    )
    workers_at_once: int = Field(1, ge=1, description="Workers that Omni upgrades or configures in parallel.")
    monthly_cost: float = Field(0.0, ge=0, description="Subscription in USD per month.")


class RaftGroupSpec(Named):
    engine: Literal["etcd", "hashicorp"] = Field(description="Raft library; Vault uses `hashicorp`.")
    voters: tuple[Name, ...] = Field(min_length=1, description="Machines that run a voting member.")
    heartbeat: Duration | None = Field(None, description="Heartbeat, such as 100ms; default: the engine's.")
    election: Duration | None = Field(
        None, description="Election timeout, such as 1s; default: the engine's."
    )
    lease: Duration | None = Field(None, description="Leader lease duration (`hashicorp` only).")
    prevote: bool = Field(True, description="Raft pre-vote is enabled.")
    check_quorum: bool = Field(True, description="The leader steps down when it loses quorum.")
    quota: Size = Field(0.0, description="etcd database size limit; 0: the default, 2GiB.")
    dead_server_after: Duration = Field(
        0.0, description="Time until Vault autopilot removes an unreachable voter; 0: never."
    )


class ServiceSpec(Named):
    role: Literal["api", "controller", "mesh", "management"] = Field("api", description="Type of service.")
    members: tuple[Name, ...] = Field((), description="Components that provide the service.")
    needs: tuple[Name, ...] = Field((), description="Components that the service depends on.")


class WorkloadSpec(Named):
    role: Literal["vault", "solana", "ethereum", "tron"] = Field(description="Type of workload.")
    machines: tuple[Name, ...] = Field(min_length=1, description="One machine per replica, in order.")
    replicas: int = Field(1, ge=1, description="Number of pods.")
    storage: Size = Field(0.0, description="Data volume size per pod, such as 2TiB.")
    volume: Literal["local", "network"] = Field("local", description="Type of data volume.")
    seal: Literal["shamir", "awskms", ""] = Field("", description="Vault seal type.")
    audit_devices: tuple[Literal["file", "syslog", "socket"], ...] = Field(
        (), description="Vault audit devices."
    )
    audit_storage: Size = Field(0.0, description="Size of each Vault pod's volume for rotated audit logs.")
    snapshot_storage: Size = Field(0.0, description="Size of each Vault pod's volume for Raft snapshots.")
    snapshot_every: Duration = Field(0.0, description="Vault snapshot interval, 1m or more.")
    grace_period: Duration = Field(0.0, description="Termination grace period, such as 5m; 0: unspecified.")
    group: Name | None = Field(None, description="Raft group that the pods form.")
    image: str = Field("", description="Container image.")
    mode: Literal["full", "archive", "expiry", "lite", "validator", "rpc", ""] = Field(
        "", description="Blockchain node mode; determines its resource needs."
    )
    cores: float = Field(0.0, ge=0, description="CPU cores per pod.")
    memory: Size = Field(0.0, description="Memory per pod, such as 1GiB.")


class ApplicationSpec(Named):
    machines: tuple[Name, ...] = Field((), description="Machines that run the pods.")
    replicas: int = Field(1, ge=1, description="Number of pods.")
    storage: Size = Field(0.0, description="Storage per pod, such as 10GiB.")
    image: str = Field("", description="Container image.")
    cores: float = Field(0.0, ge=0, description="CPU cores per pod.")
    memory: Size = Field(0.0, description="Memory per pod, such as 1GiB.")


class LoadBalancerSpec(Named):
    technology: Literal["aws-nlb", "vip", "dns", "haproxy", "other"] = Field(
        "other", description="Type of load balancer; `vip` is a layer-2 virtual IP."
    )
    address: Address | Literal[""] = Field("", description="IP address.")
    ports: tuple[Annotated[int, Field(gt=0, lt=65536)], ...] = Field((6443,), description="Listener ports.")
    targets: tuple[Name, ...] = Field((), description="Backend machines.")
    keeps_client_address: bool | None = Field(None, description="Preserves the client IP address.")


class GroupSpec(Named):
    technology: Literal["autoscaling-group", "pool", "switch", "machine-class"] = Field(
        "pool", description="Type of group."
    )
    machines: tuple[Name, ...] = Field(min_length=1, description="Member machines.")


class FirewallRuleSpec(Part):
    protocol: Literal["tcp", "udp"] = Field(description="Protocol.")
    ports: Ports = Field(description="Port or range, such as 2379-2380.")
    sources: tuple[Prefix | Name, ...] = Field(min_length=1, description="CIDR ranges or component names.")
    reason: str = Field("", description="Purpose of the rule.")


class EgressRuleSpec(Part):
    protocol: Literal["tcp", "udp"] = Field(description="Protocol.")
    ports: Ports = Field(description="Port or range, such as 2379-2380.")
    destinations: tuple[Prefix | Name, ...] = Field(
        min_length=1, description="CIDR ranges or component names."
    )
    reason: str = Field("", description="Purpose of the rule.")


class FirewallSpec(Named):
    machines: tuple[Name, ...] = Field((), description="Machines that the rules apply to.")
    rules: tuple[FirewallRuleSpec, ...] = Field((), description="Allowed inbound traffic.")
    egress: tuple[EgressRuleSpec, ...] = Field(
        default=(), description="Allowed outbound traffic; empty: all."
    )


class DrawnEdgeSpec(Part):
    source: Name = Field(description="Component where the arrow starts.")
    target: Name = Field(description="Component where the arrow ends.")
    label: str = Field("", description="Arrow label.")
    both: bool = Field(False, description="The arrow is bidirectional.")


class VersionsSpec(Part):
    talos: str = Field(default="v1.13.9", description="Talos version.")
    kubernetes: str = Field(default="v1.36.3", description="Kubernetes version.")
    cni: Literal["flannel", "cilium", "calico", "other", "none"] = Field(
        default="flannel", description="CNI plugin."
    )
    vault: Literal["openbao", "vault"] = Field(default="openbao", description="Vault implementation.")
    etcd: str = Field(default="", description="etcd version, if not the one bundled with Talos.")
    omni: str = Field(default="", description="Version of a self-hosted Omni, for upgrade reviews.")
    flannel_policies: bool = Field(
        default=False,
        description="Enforce network policies with flannel (kube-network-policies; Talos 1.13+).",
    )


class NetworksSpec(Part):
    pods: Prefix = Field(default="10.244.0.0/16", description="Pod CIDR.")
    services: Prefix = Field(default="10.96.0.0/12", description="Service CIDR.")
    operators: tuple[Prefix, ...] = Field(default=(), description="CIDRs that administrators connect from.")
    endpoint: str = Field(default="", description="Kubernetes API URL.")
    pod_mtu: int = Field(default=0, ge=0, le=9216, description="Pod MTU in bytes; 0: the CNI's default.")
    time_servers: tuple[str, ...] = Field(default=(), description="NTP servers; empty: time.cloudflare.com.")


class ControlPlaneSpec(Part):
    allow_scheduling: bool = Field(default=False, description="Schedule workloads on control-plane nodes.")
    cert_sans: tuple[str, ...] = Field(default=(), description="Extra SANs for the API server certificate.")
    advertised_subnets: tuple[Prefix, ...] = Field(default=(), description="CIDRs for etcd peer addresses.")


class Spec(Part):
    """One hybrid cluster."""

    meshlab: Literal["v1"] = Field(description="Spec format version.")
    name: Name = Field(description="Cluster name.")
    versions: VersionsSpec = Field(VersionsSpec(), description="Software versions.")
    networks: NetworksSpec = Field(NetworksSpec(), description="Address ranges and API endpoint.")
    control_plane: ControlPlaneSpec = Field(ControlPlaneSpec(), description="Control-plane settings.")
    sites: tuple[SiteSpec, ...] = Field(min_length=1, description="Cloud regions and data centres.")
    machines: tuple[MachineSpec, ...] = Field(min_length=1, description="Talos nodes.")
    links: tuple[LinkSpec, ...] = Field((), description="Network links between or within sites and zones.")
    overlay: OverlaySpec | None = Field(None, description="KubeSpan mesh.")
    discovery: DiscoverySpec | None = Field(None, description="Talos discovery service.")
    orchestrator: OrchestratorSpec | None = Field(None, description="Omni instance.")
    raft_groups: tuple[RaftGroupSpec, ...] = Field((), description="etcd and Vault Raft clusters.")
    services: tuple[ServiceSpec, ...] = Field((), description="Services whose availability is reported.")
    workloads: tuple[WorkloadSpec, ...] = Field((), description="Vault and blockchain pods.")
    applications: tuple[ApplicationSpec, ...] = Field(
        (), description="Other pods; only resource use is modelled."
    )
    load_balancers: tuple[LoadBalancerSpec, ...] = Field((), description="Load balancers and virtual IPs.")
    groups: tuple[GroupSpec, ...] = Field((), description="Machine groups, such as Auto Scaling groups.")
    firewalls: tuple[FirewallSpec, ...] = Field((), description="Firewalls; on EC2, security groups.")
    drawn: tuple[DrawnEdgeSpec, ...] = Field(
        (), description="Imported diagram arrows, for the design review."
    )
    left_out: tuple[str, ...] = Field((), description="Items that an import skipped, with their locations.")


def json_schema() -> dict[str, Any]:
    """Gives the JSON Schema of the format, for editors (``docs/spec.schema.json`` is this)."""
    schema = Spec.model_json_schema(by_alias=True)
    schema["$schema"] = "https://json-schema.org/draft/2020-12/schema"
    schema["title"] = "meshlab spec"
    return schema


if __name__ == "__main__":
    import json

    print(json.dumps(json_schema(), indent=2))
