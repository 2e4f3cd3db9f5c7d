"""The schema of a spec file, as pydantic models. `json_schema` exports it for editors."""

import re
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, ConfigDict, Field, StringConstraints, field_validator, model_validator

from meshlab.base.distribution import Distribution
from meshlab.base.messages.sanitize import join_names
from meshlab.model.assumptions.observed import HARDWARE
from meshlab.model.components import Medium
from meshlab.model.profiles import CHAINS
from meshlab.model.releases import get_default_version
from meshlab.model.spec.schemas.backups import BackupsSpec
from meshlab.model.spec.schemas.base import Name, SpecModel
from meshlab.model.spec.schemas.component import ComponentSpec
from meshlab.model.spec.schemas.constraints import MAX_PODS
from meshlab.model.spec.schemas.offers import Offers
from meshlab.model.spec.schemas.profiles import ProfileSpec
from meshlab.model.spec.schemas.provisioning_values import (
    ComponentImages,
    Extensions,
    Image,
    Patches,
    SubnetId,
    VpcId,
)
from meshlab.model.spec.schemas.scheduling_values import Cores, Date, LabelMap, Resources, Table, Taint
from meshlab.model.spec.schemas.values import (
    Address,
    Duration,
    DurationDistribution,
    Frequency,
    Ports,
    Prefix,
    Rate,
    Share,
    Size,
    Usd,
    wrap_in_list,
)
from meshlab.model.spec.schemas.workloads import ApplicationSpec, WorkloadSpec

FileName = Annotated[str, StringConstraints(min_length=1)]


class MonitoringSpec(SpecModel):
    """Your Prometheus. The chain clients, Vault and etcd then serve metrics to it."""

    namespace: str = Field(description="The namespace in which Prometheus runs.")
    labels: LabelMap = Field((), description="The labels by which Prometheus selects monitors and rules.")
    exporters: tuple[str, ...] = Field(
        (), description="The chains without metrics of their own for which you run an exporter."
    )

    @field_validator("namespace")
    @classmethod
    def _check_namespace(cls, namespace: str) -> str:
        if not re.fullmatch(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", namespace):
            raise ValueError("expected the name of a namespace: at most 63 lowercase letters, digits and '-'")
        return namespace

    @field_validator("exporters")
    @classmethod
    def _check_exporters(cls, roles: tuple[str, ...]) -> tuple[str, ...]:
        known = [role for role, chain in CHAINS.items() if chain.deployment.exporter]
        if unknown := [role for role in roles if role not in known]:
            raise ValueError(f"meshlab knows no exporter for {unknown[0]!r}: list only {join_names(known)}")
        return roles


class UsageSpec(SpecModel):
    """Measurements. A bare file name is short for `{files: [NAME]}`."""

    files: tuple[FileName, ...] = Field(min_length=1, description="CSV or JSON files, relative to the spec.")
    measured_on: str = Field("", description="Written by meshlab: the spec before it was edited.")
    until: Date = Field("", description="`measured-on` is ignored once the files have later samples.")
    renamed: dict[Name, Name] = Field({}, description="The current names of components of `measured-on`.")

    @model_validator(mode="before")
    @classmethod
    def _expand(cls, value: Any) -> Any:
        return {"files": [value]} if isinstance(value, str) else value

    model_config = ConfigDict(json_schema_extra={"type": ["object", "string"]})


UsageList = Annotated[tuple[UsageSpec, ...], BeforeValidator(wrap_in_list)]


OPTIONAL_LISTS = (
    "hosts",
    "raft-groups",
    "services",
    "workloads",
    "applications",
    "load-balancers",
    "groups",
    "firewalls",
)
"""The optional sections that list components. The singular of each is their kind."""
SINGLE_SECTIONS = ("overlay", "discovery", "orchestrator", "kms", "registry")
"""The sections that hold one component. Each is named after its kind."""

ObservedValue = Annotated[str, StringConstraints(pattern=rf"^(labels\..+|taints\..+|{'|'.join(HARDWARE)})$")]


class UserGroupSpec(SpecModel):
    name: Name = Field(description="Unique name, such as europe.")
    share: Share = Field(1.0, description="Its part of each chain's requests, such as 70%.")
    latency: dict[Name, DurationDistribution] = Field(
        {}, description="One-way latency to each site, such as {fra: 8ms, ams: 12ms}."
    )
    failover: Duration | None = Field(
        None,
        description="Time until these users leave a site that has failed; default: 60s to 150s, as with DNS.",
    )


class ZoneSpec(ComponentSpec):
    zone_id: str = Field("", description="AWS zone ID, such as use1-az1.")
    subnet: Prefix | Literal[""] = Field("", description="Subnet (CIDR).")
    subnet_id: SubnetId = Field("", description="Existing subnet in the site's `vpc-id`.")


class UplinkSpec(ComponentSpec):
    bandwidth: Rate = Field(0.0, description="Bandwidth, such as 1Gbps.")


class SiteSpec(ComponentSpec):
    place: Literal["aws-region", "cloud", "datacentre", "hosted"] = Field(
        "datacentre", description="Type of site; `hosted` is a data centre whose servers are rented."
    )
    provider: str = Field("", description="Hosting provider, or cloud provider if not AWS.")
    provider_outages: Frequency | None = Field(
        None,
        description="How often all sites of its `provider` fail together, such as 0.1/y; `0/y`: never."
        " Default: the rate of public incidents.",
    )
    region: str = Field("", description="Cloud region, such as us-east-1.")
    network: Prefix | Literal[""] = Field("", description="Private network (CIDR).")
    vpc_id: VpcId = Field("", description="Existing VPC to use. meshlab never changes or deletes it.")
    zones: tuple[ZoneSpec, ...] = Field((), description="Availability zones.")
    uplinks: tuple[UplinkSpec, ...] = Field(
        (), description="Redundant internet connections; default: one for a data centre."
    )
    internet_via: Name | Literal[""] = Field("", description="Site through which internet traffic leaves.")
    monthly_cost: Usd | None = Field(
        None, description="Rent for space and power in USD per month, without uplinks and traffic."
    )
    included_traffic: Size | None = Field(
        None, description="Outgoing traffic per month in the rent of each hosted server; default: unmetered."
    )
    candidate: bool = Field(False, description="Until it has a machine, it only serves the design search.")


class DiskSpec(SpecModel):
    name: Name = Field(description="Device name, such as nvme0n1.")
    size: Size = Field(description="Capacity, such as 100GiB.")
    medium: Medium = Field("nvme", description="Disk or EBS volume type.")
    system: bool = Field(False, description="Talos is installed on this disk.")
    endurance: Size = Field(0.0, description="Rated lifetime writes (TBW), such as 14PB; 0: unknown.")
    iops: int = Field(0, ge=0, description="Provisioned IOPS; 0: the medium's default.")
    throughput: Size = Field(0.0, description="Provisioned bytes per second, such as 125MiB; 0: default.")
    fsync: DurationDistribution = Field(
        Distribution.lognormal(0.0007, 0.33), description="Duration of one fsync."
    )


class HostSpec(ComponentSpec):
    cores: int = Field(0, ge=0, description="CPU cores.")
    memory: Size = Field(0.0, description="RAM, such as 128GiB.")
    monthly_cost: Usd | None = Field(None, description="USD per month, including its machines.")


class MachineSpec(ComponentSpec):
    role: Literal["control-plane", "worker"] = Field(description="Node role.")
    site: Name | None = Field(None, description="Site; may be omitted if `zone` is set.")
    zone: Name | None = Field(None, description="Zone; required if the site has zones.")
    address: Address | Literal[""] = Field("", description="Private IP address.")
    other_addresses: tuple[Address, ...] = Field((), description="IP addresses of other interfaces.")
    nat: bool = Field(False, description="Behind NAT: other sites cannot reach its UDP port 51820.")
    public_address: bool = Field(False, description="Has a public IP address.")
    elastic_ip: bool = Field(default=False, description="The public address is an EC2 Elastic IP.")
    detailed_monitoring: bool = Field(
        default=False, description="On EC2, CloudWatch gets its metrics every minute."
    )
    instance_type: str = Field("", description="Cloud instance type, such as m6i.xlarge.")
    cores: int = Field(0, ge=0, description="CPU cores.")
    memory: Size = Field(0.0, description="RAM, such as 16GiB.")
    network_rate: Rate = Field(0.0, description="Network bandwidth, such as 10Gbps.")
    disks: tuple[DiskSpec, ...] = Field((), description="Attached disks.")
    sysctls: tuple[Annotated[str, StringConstraints(pattern=r"^[\w./-]+=.+$")], ...] = Field(
        (), description="Kernel parameters, such as vm.max_map_count=1000000."
    )
    boot: DurationDistribution = Field(Distribution.lognormal(90.0, 0.35), description="Boot duration.")
    host: Name | None = Field(None, description="Hypervisor that runs this machine.")
    labels: LabelMap = Field((), description="Node labels, in addition to the well-known ones.")
    taints: tuple[Taint, ...] = Field((), description="Taints, such as dedicated=db:NoSchedule.")
    unschedulable: bool = Field(False, description="The node is cordoned.")
    reserved_cores: Cores | None = Field(
        None, description="CPU that is not allocatable; default: as in Talos."
    )
    reserved_memory: Size | None = Field(
        None, description="RAM that is not allocatable; default: as in Talos."
    )
    ephemeral_storage: Size = Field(0.0, description="Allocatable amount; default: from the system disk.")
    extended_resources: Resources = Field((), description="Allocatable amounts, such as {nvidia.com/gpu: 2}.")
    max_pods: int = Field(110, ge=0, le=MAX_PODS, description="The kubelet's pod limit.")
    monthly_cost: Usd | None = Field(None, description="USD per month; overrides the price table.")
    purchase_cost: Usd | None = Field(
        None, description="USD, once, to buy the server. `monthly-cost` is then its running cost."
    )
    spot: bool = Field(False, description="A spot instance. Provisioning does not request one.")
    not_ready: bool = Field(False, description="The node is NotReady and counts as failed.")
    observed: tuple[ObservedValue, ...] = Field(
        (), description="Values read from the Node, such as `labels.disk`. Plans do not apply them."
    )
    patches: Patches = Field((), description="Talos config patches, applied after those of its groups.")
    installer_image: Image = Field("", description="Talos installer; overrides that of its groups.")
    extensions: Extensions = Field((), description="Talos system extensions, in addition to its groups'.")
    offer: Name | Literal[""] = Field(
        "", description="The offer that it is ordered as. `add_machine` takes the size and price from it."
    )


class LinkSpec(ComponentSpec):
    name: Name | None = Field(None, description="Unique name; derived from `between` if omitted.")  # type: ignore[assignment]
    between: tuple[Name, Name] = Field(description="Two sites or zones; repeat one for its internal network.")
    latency: DurationDistribution = Field(description="One-way latency, such as 4ms.")
    loss: Share = Field(0.0, description="Normal packet loss, such as 0.05%.")
    bandwidth: Rate = Field(0.0, description="Bandwidth, such as 1Gbps.")
    mtu: int = Field(1500, ge=576, le=9216, description="MTU in bytes.")
    routed: bool = Field(False, description="Routes private addresses (VPN, peering or leased line).")


class OverlaySpec(ComponentSpec):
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


class DiscoverySpec(ComponentSpec):
    name: Name = Field("discovery", description="Unique name.")
    endpoint: str = Field("https://discovery.talos.dev/", description="Service URL.")
    within: Name | None = Field(None, description="Name of the orchestrator, if embedded in it.")


class OrchestratorSpec(ComponentSpec):
    name: Name = Field("omni", description="Unique name.")
    endpoint: str = Field("", description="Omni URL.")
    hosted: Literal["saas", "self"] = Field("saas", description="SaaS or self-hosted.")
    disk_encryption: bool = Field(False, description="Omni holds the disk encryption keys.")
    backup_every: Duration = Field(3600.0, description="etcd backup interval, 1h to 24h; 0: no backups.")
    extensions: Extensions = Field((), description="Added to the top-level `extensions`.")
    workers_at_once: int = Field(1, ge=1, description="Workers that a template sync changes in parallel.")
    monthly_cost: float = Field(0.0, ge=0, description="Subscription in USD per month.")


class KmsSpec(ComponentSpec):
    name: Name = Field("kms", description="Unique name.")


class RegistrySpec(ComponentSpec):
    name: Name = Field("registry", description="Unique name.")


class RaftGroupSpec(ComponentSpec):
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
    database_size: Size = Field(0.0, description="Measured database size; 0: unknown.")
    backup_every: Duration = Field(
        0.0, description="Without Omni and `backups`: how often your own job backs up etcd."
    )
    dead_server_after: Duration = Field(
        0.0, description="Time until Vault autopilot removes an unreachable voter; 0: never."
    )


class ServiceSpec(ComponentSpec):
    role: Literal["api", "controller", "mesh", "management"] = Field("api", description="Type of service.")
    members: tuple[Name, ...] = Field((), description="Components that provide the service.")
    needs: tuple[Name, ...] = Field((), description="Components that the service depends on.")


class LoadBalancerSpec(ComponentSpec):
    technology: Literal["aws-nlb", "vip", "dns", "haproxy", "other"] = Field(
        "other", description="Type of load balancer; `vip` is a layer-2 virtual IP."
    )
    address: Address | Literal[""] = Field("", description="IP address.")
    ports: tuple[Annotated[int, Field(gt=0, lt=65536)], ...] = Field((6443,), description="Listener ports.")
    targets: tuple[Name, ...] = Field((), description="Backend machines.")
    keeps_client_address: bool | None = Field(None, description="Preserves the client IP address.")


class GroupSpec(ComponentSpec):
    technology: Literal["autoscaling-group", "pool", "switch", "machine-class"] = Field(
        "pool", description="Type of group."
    )
    machines: tuple[Name, ...] = Field(min_length=1, description="Member machines.")
    provision: bool = Field(
        False,
        description="For `autoscaling-group`: create one group per machine, with scaling and replacement suspended.",
    )
    autoscaler: Literal["karpenter", "cluster-autoscaler", ""] = Field("", description="Node autoscaler.")
    max_nodes: int = Field(0, ge=0, description="The autoscaler's node limit; 0: not stated.")
    max_cores: Cores = Field(0.0, description="The autoscaler's CPU limit; 0: not stated.")
    max_memory: Size = Field(0.0, description="The autoscaler's memory limit; 0: not stated.")
    patches: Patches = Field((), description="Talos config patches, applied after the cluster's.")
    installer_image: Image = Field("", description="Talos installer; overrides the cluster's.")
    extensions: Extensions = Field((), description="Talos system extensions, in addition to the cluster's.")


class FirewallRuleSpec(SpecModel):
    protocol: Literal["tcp", "udp"] = Field(description="Protocol.")
    ports: Ports = Field(description="Port or range, such as 2379-2380.")
    sources: tuple[Prefix | Name, ...] = Field(min_length=1, description="CIDR ranges or component names.")
    reason: str = Field("", description="Purpose of the rule.")


class EgressRuleSpec(SpecModel):
    protocol: Literal["tcp", "udp"] = Field(description="Protocol.")
    ports: Ports = Field(description="Port or range, such as 2379-2380.")
    destinations: tuple[Prefix | Name, ...] = Field(
        min_length=1, description="CIDR ranges or component names."
    )
    reason: str = Field("", description="Purpose of the rule.")


class FirewallSpec(ComponentSpec):
    machines: tuple[Name, ...] = Field((), description="Machines that the rules apply to.")
    rules: tuple[FirewallRuleSpec, ...] = Field((), description="Allowed inbound traffic.")
    egress: tuple[EgressRuleSpec, ...] = Field(
        default=(), description="Allowed outbound traffic; empty: all."
    )


class DrawnEdgeSpec(SpecModel):
    source: Name = Field(description="Component where the arrow starts.")
    target: Name = Field(description="Component where the arrow ends.")
    label: str = Field("", description="Arrow label.")
    both: bool = Field(False, description="The arrow is bidirectional.")


class VersionsSpec(SpecModel):
    talos: str = Field(
        default=get_default_version("talos"),
        description="Talos version. Without it, a running cluster keeps its own.",
    )
    kubernetes: str = Field(
        default=get_default_version("kubernetes"),
        description="Kubernetes version. Without it, a running cluster keeps its own.",
    )
    cni: Literal["flannel", "cilium", "calico", "other", "none"] = Field(
        default="flannel", description="CNI plugin."
    )
    vault: Literal["openbao", "vault"] = Field(default="openbao", description="Vault implementation.")
    etcd: str = Field(default="", description="etcd version, if not the one bundled with Talos.")
    omni: str = Field(default="", description="Version of a self-hosted Omni, for reviews.")
    flannel_policies: bool | None = Field(
        default=None,
        description="Enforce network policies with flannel (kube-network-policies). Default: on from Talos 1.13.",
    )
    images: ComponentImages = Field(
        default=(), description="Images by component, such as `etcd`; Kubernetes images take no tag."
    )


class NetworksSpec(SpecModel):
    pods: Prefix = Field(default="10.244.0.0/16", description="Pod CIDR.")
    services: Prefix = Field(default="10.96.0.0/12", description="Service CIDR.")
    operators: tuple[Prefix, ...] = Field(default=(), description="CIDRs that administrators connect from.")
    endpoint: str = Field(default="", description="Kubernetes API URL.")
    pod_mtu: int = Field(
        default=0,
        ge=0,
        le=9216,
        description="Pod MTU in bytes; 0: the CNI's default. Applied to flannel on Talos 1.14+.",
    )
    time_servers: tuple[str, ...] = Field(default=(), description="NTP servers; empty: time.cloudflare.com.")


class ControlPlaneSpec(SpecModel):
    allow_scheduling: bool = Field(default=False, description="Schedule workloads on control-plane nodes.")
    cert_sans: tuple[str, ...] = Field(default=(), description="Extra SANs for the API server certificate.")
    advertised_subnets: tuple[Prefix, ...] = Field(default=(), description="CIDRs for etcd peer addresses.")


class DemandSpec(SpecModel):
    at: Date = Field(description="Date of the change.")
    scale: float = Field(gt=0, le=1e6, description="Factor by which demand changes.")
    workloads: tuple[Name, ...] = Field((), description="Default: Deployments, StatefulSets and chains.")


class AcceptedRiskSpec(SpecModel):
    rule: Name = Field(description="The id of a rule, as `meshlab review` prints it.")
    reason: str = Field(min_length=1, description="Why the risk is acceptable; shown with the finding.")


class Spec(SpecModel):
    """One hybrid cluster."""

    meshlab: Literal["v1"] = Field(description="Spec format version.")
    name: Name = Field(description="Cluster name.")
    versions: VersionsSpec = Field(VersionsSpec(), description="Software versions.")
    networks: NetworksSpec = Field(NetworksSpec(), description="Address ranges and API endpoint.")
    control_plane: ControlPlaneSpec = Field(ControlPlaneSpec(), description="Control-plane settings.")
    patches: Patches = Field((), description="Talos config patches for all machines: mappings or file names.")
    installer_image: Image = Field("", description="Talos installer image for all machines.")
    extensions: Extensions = Field(
        (), description="Talos system extensions for all machines, such as siderolabs/iscsi-tools."
    )
    sites: tuple[SiteSpec, ...] = Field(min_length=1, description="Cloud regions and data centres.")
    hosts: tuple[HostSpec, ...] = Field((), description="Hypervisors.")
    machines: tuple[MachineSpec, ...] = Field(min_length=1, description="Talos nodes.")
    links: tuple[LinkSpec, ...] = Field((), description="Network links between or within sites and zones.")
    overlay: OverlaySpec | None = Field(None, description="KubeSpan mesh.")
    discovery: DiscoverySpec | None = Field(None, description="Talos discovery service.")
    orchestrator: OrchestratorSpec | None = Field(None, description="Omni instance.")
    kms: KmsSpec | None = Field(None, description="The KMS that unseals Vault; `seal: awskms` implies it.")
    registry: RegistrySpec | None = Field(None, description="The image registry; implied if omitted.")
    raft_groups: tuple[RaftGroupSpec, ...] = Field((), description="etcd and Vault Raft clusters.")
    services: tuple[ServiceSpec, ...] = Field((), description="Services whose availability is reported.")
    workloads: tuple[WorkloadSpec, ...] = Field(
        (), description="Sets of pods. Provisioning deploys those with a `role`."
    )
    applications: tuple[ApplicationSpec, ...] = Field((), description="Workloads without a `role`.")
    load_balancers: tuple[LoadBalancerSpec, ...] = Field((), description="Load balancers and virtual IPs.")
    groups: tuple[GroupSpec, ...] = Field((), description="Machine groups, such as Auto Scaling groups.")
    firewalls: tuple[FirewallSpec, ...] = Field(
        (), description="Security groups on EC2; elsewhere the Talos ingress firewall."
    )
    monitoring: MonitoringSpec | None = Field(None, description="Metrics and alerts for your Prometheus.")
    backups: BackupsSpec | None = Field(None, description="The bucket for backups of Vault and etcd.")
    drawn: tuple[DrawnEdgeSpec, ...] = Field(
        (), description="Imported diagram arrows, for the design review."
    )
    users: tuple[UserGroupSpec, ...] = Field(
        (), max_length=100, description="Where the users of the chains are, outside the cluster."
    )
    demand: tuple[DemandSpec, ...] = Field((), description="Expected changes in demand, for capacity plans.")
    usage: UsageList = Field((), description="Your measurements. An entry may be just a file name.")
    prices: Table = Field((), description="Your prices: a CSV file, or a list of rows and files.")
    growth: Table = Field((), description="Your data sizes and growth rates, in the same forms.")
    requirements: Table = Field((), description="Your resource requirements, in the same forms.")
    forks: Table = Field((), description="Your chain forks and minimum client versions, in the same forms.")
    facts: Table = Field((), description="Your dated versions, forks and prices, in the same forms.")
    invoices: Table = Field((), description="What you were charged (month, item, usd), in the same forms.")
    offers: Offers = Field(
        (),
        description="Servers that you can rent or buy: a CSV file, or a list of offers and files.",
        json_schema_extra={"type": ["array", "string"]},
    )
    profiles: tuple[ProfileSpec, ...] = Field(
        (), description="Your platform software: a list, or a YAML file that has one under `profiles`."
    )
    accepted_risks: tuple[AcceptedRiskSpec, ...] = Field(
        (), description="Review warnings that you have decided not to fix. Errors cannot be accepted."
    )
    left_out: tuple[str, ...] = Field((), description="Items that an import skipped, with their locations.")


def json_schema() -> dict[str, Any]:
    """Return the JSON Schema that is published as ``docs/spec.schema.json``."""
    schema = Spec.model_json_schema(by_alias=True)
    schema["$schema"] = "https://json-schema.org/draft/2020-12/schema"
    schema["title"] = "meshlab spec"
    # `parse` replaces a file name with its list.
    schema["properties"]["profiles"]["type"] = ["array", "string"]
    return schema
