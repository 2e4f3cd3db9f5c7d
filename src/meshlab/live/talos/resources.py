"""The Talos resource types that meshlab reads (siderolabs/talos v1.13.9, ``pkg/machinery/resources``).

Talos and Omni expose their state as COSI (Common Operating System Interface) resources, which are the objects
that ``talosctl get`` prints.
"""

import importlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from meshlab.live import yaml_text


@dataclass(frozen=True)
class ResourceType:
    """The definition of a COSI resource type.

    Attributes
    ----------
    name
        Full type, ``KubeSpanPeerStatuses.kubespan.talos.dev``.
    namespace
        The default namespace.
    module, message
        The generated module (without ``_pb2``) and the message of its spec; empty when only YAML is read.
    aliases
        Short names that ``talosctl get`` takes too.
    columns
        What ``talosctl get`` prints: heading and JSON path.
    sensitive
        Only the role os:admin may read it.
    """

    name: str
    namespace: str
    module: str
    message: str
    aliases: tuple[str, ...] = ()
    columns: tuple[tuple[str, str], ...] = ()
    sensitive: bool = False

    @property
    def spec_class(self) -> Any:
        """The class of the spec's message."""
        module = importlib.import_module(f"meshlab.live._generated.{self.module}_pb2")
        return getattr(module, self.message)

    @property
    def plural(self) -> str:
        """The part before the first dot."""
        return self.name.split(".", 1)[0]


MACHINE_CONFIG = ResourceType(
    "MachineConfigs.config.talos.dev", "config", "talos_config", "MachineConfigSpec", sensitive=True
)
ACTIVE_CONFIG, PERSISTENT_CONFIG = "v1alpha1", "persistent"
"""Resource IDs of the running config and of the config last written to disk."""
VERSION = ResourceType(
    "Versions.runtime.talos.dev",
    "runtime",
    "talos_runtime",
    "VersionSpec",
    columns=(("Name", "{.name}"), ("Version", "{.version}")),
)
KUBESPAN_CONFIG = ResourceType(
    "KubeSpanConfigs.kubespan.talos.dev", "config", "talos_kubespan", "ConfigSpec", sensitive=True
)
KUBESPAN_IDENTITY = ResourceType(
    "KubeSpanIdentities.kubespan.talos.dev",
    "kubespan",
    "talos_kubespan",
    "IdentitySpec",
    columns=(("Address", "{.address}"), ("PublicKey", "{.publicKey}")),
    sensitive=True,
)
KUBESPAN_PEER_SPEC = ResourceType(
    "KubeSpanPeerSpecs.kubespan.talos.dev",
    "kubespan",
    "talos_kubespan",
    "PeerSpecSpec",
    columns=(("Label", "{.label}"), ("Endpoints", "{.endpoints}")),
)
KUBESPAN_PEER_STATUS = ResourceType(
    "KubeSpanPeerStatuses.kubespan.talos.dev",
    "kubespan",
    "talos_kubespan",
    "PeerStatusSpec",
    columns=(
        ("Label", "{.label}"),
        ("Endpoint", "{.endpoint}"),
        ("State", "{.state}"),
        ("Rx", "{.receiveBytes}"),
        ("Tx", "{.transmitBytes}"),
    ),
)
KUBESPAN_ENDPOINT = ResourceType(
    "KubeSpanEndpoints.kubespan.talos.dev",
    "kubespan",
    "talos_kubespan",
    "EndpointSpec",
    columns=(("Endpoint", "{.endpoint}"), ("Affiliate ID", "{.affiliateID}")),
)
MEMBER = ResourceType(
    "Members.cluster.talos.dev",
    "cluster",
    "talos_cluster",
    "MemberSpec",
    columns=(
        ("Hostname", "{.hostname}"),
        ("Machine Type", "{.machineType}"),
        ("OS", "{.operatingSystem}"),
        ("Addresses", "{.addresses}"),
    ),
)
AFFILIATE = ResourceType(
    "Affiliates.cluster.talos.dev",
    "cluster",
    "talos_cluster",
    "AffiliateSpec",
    columns=(("Hostname", "{.hostname}"), ("Machine Type", "{.machineType}"), ("Addresses", "{.addresses}")),
)
IDENTITY = ResourceType(
    "Identities.cluster.talos.dev", "cluster", "talos_cluster", "IdentitySpec", columns=(("ID", "{.nodeId}"),)
)
INFO = ResourceType(
    "Infos.cluster.talos.dev",
    "cluster",
    "talos_cluster",
    "InfoSpec",
    columns=(("Cluster ID", "{.clusterId}"), ("Cluster Name", "{.clusterName}")),
)
ETCD_MEMBER = ResourceType(
    "EtcdMembers.etcd.talos.dev", "etcd", "talos_etcd", "MemberSpec", columns=(("Member ID", "{.memberID}"),)
)
NODE_ADDRESS = ResourceType(
    "NodeAddresses.net.talos.dev",
    "network",
    "talos_network",
    "NodeAddressSpec",
    columns=(("Addresses", "{.addresses}"), ("SortAlgorithm", "{.sortAlgorithm}")),
)
ADDRESS_STATUS = ResourceType(
    "AddressStatuses.net.talos.dev",
    "network",
    "talos_network",
    "AddressStatusSpec",
    aliases=("address", "addresses"),
    columns=(("Address", "{.address}"), ("Link", "{.linkName}")),
)
LINK_STATUS = ResourceType(
    "LinkStatuses.net.talos.dev",
    "network",
    "talos_network",
    "LinkStatusSpec",
    aliases=("link", "links"),
    columns=(
        ("Alias", "{.alias}"),
        ("Type", "{.type}"),
        ("Kind", "{.kind}"),
        ("Hw Addr", "{.hardwareAddr}"),
        ("Oper State", "{.operationalState}"),
        ("Link State", "{.linkState}"),
    ),
)
RESOLVER_STATUS = ResourceType(
    "ResolverStatuses.net.talos.dev",
    "network",
    "talos_network",
    "ResolverStatusSpec",
    aliases=("resolvers",),
    columns=(("Resolvers", "{.dnsServers}"), ("Search Domains", "{.searchDomains}")),
)
TIME_SERVER_STATUS = ResourceType(
    "TimeServerStatuses.net.talos.dev",
    "network",
    "talos_network",
    "TimeServerStatusSpec",
    aliases=("timeserver", "timeservers"),
    columns=(("Timeservers", "{.timeServers}"),),
)
HOSTNAME_STATUS = ResourceType(
    "HostnameStatuses.net.talos.dev",
    "network",
    "talos_network",
    "HostnameStatusSpec",
    aliases=("hostname",),
    columns=(("Hostname", "{.hostname}"), ("Domainname", "{.domainname}")),
)
MACHINE_STATUS = ResourceType(
    "MachineStatuses.runtime.talos.dev",
    "runtime",
    "talos_runtime",
    "MachineStatusSpec",
    columns=(("Stage", "{.stage}"), ("Ready", "{.status.ready}")),
)
EXTENSION_STATUS = ResourceType(
    "ExtensionStatuses.runtime.talos.dev",
    "runtime",
    "talos_runtime",
    "ExtensionStatusSpec",
    aliases=("extensions",),
    columns=(("Name", "{.metadata.name}"), ("Version", "{.metadata.version}")),
)
SECURITY_STATE = ResourceType(
    "SecurityStates.talos.dev",
    "runtime",
    "talos_runtime",
    "SecurityStateSpec",
    columns=(("SecureBoot", "{.secureBoot}"),),
)
SERVICE = ResourceType(
    "Services.v1alpha1.talos.dev",
    "runtime",
    "talos_v1alpha1",
    "ServiceSpec",
    aliases=("svc",),
    columns=(("Running", "{.running}"), ("Healthy", "{.healthy}"), ("Health Unknown", "{.unknown}")),
)
PLATFORM_METADATA = ResourceType(
    "PlatformMetadatas.talos.dev",
    "runtime",
    "talos_runtime",
    "PlatformMetadataSpec",
    columns=(
        ("Platform", "{.platform}"),
        ("Type", "{.instanceType}"),
        ("Region", "{.region}"),
        ("Zone", "{.zone}"),
    ),
)
SYSTEM_INFORMATION = ResourceType(
    "SystemInformations.hardware.talos.dev",
    "hardware",
    "talos_hardware",
    "SystemInformationSpec",
    aliases=("systeminformation",),
    columns=(
        ("Manufacturer", "{.manufacturer}"),
        ("ProductName", "{.productName}"),
        ("Version", "{.version}"),
        ("SerialNumber", "{.serialnumber}"),
        ("UUID", "{.uuid}"),
        ("WakeUpType", "{.wakeUpType}"),
        ("SKUNumber", "{.skuNumber}"),
    ),
)
NODENAME = ResourceType(
    "Nodenames.kubernetes.talos.dev",
    "k8s",
    "talos_k8s",
    "NodenameSpec",
    columns=(("Nodename", "{.nodename}"),),
)
KUBELET_SPEC = ResourceType(
    "KubeletSpecs.kubernetes.talos.dev", "k8s", "talos_k8s", "KubeletSpecSpec", sensitive=True
)
STATIC_POD = ResourceType("StaticPods.kubernetes.talos.dev", "k8s", "talos_k8s", "StaticPodSpec")
STATIC_POD_STATUS = ResourceType(
    "StaticPodStatuses.kubernetes.talos.dev",
    "k8s",
    "talos_k8s",
    "StaticPodStatusSpec",
    aliases=("podstatus",),
    columns=(("Ready", '{.conditions[?(@.type=="Ready")].status}'),),
)
BOOTSTRAP_MANIFESTS = ResourceType(
    "BootstrapManifestsConfigs.kubernetes.talos.dev",
    "controlplane",
    "talos_k8s",
    "BootstrapManifestsConfigSpec",
)
MANIFEST = ResourceType("Manifests.kubernetes.talos.dev", "controlplane", "talos_k8s", "ManifestSpec")
DIAGNOSTIC = ResourceType(
    "Diagnostics.runtime.talos.dev",
    "runtime",
    "talos_runtime",
    "DiagnosticSpec",
    columns=(("Message", "{.message}"),),
)
SIDEROLINK_STATUS = ResourceType(
    "SiderolinkStatuses.siderolink.talos.dev",
    "config",
    "talos_siderolink",
    "StatusSpec",
    columns=(("Host", "{.host}"), ("Connected", "{.connected}")),
)
DISK = ResourceType(
    "Disks.block.talos.dev",
    "runtime",
    "talos_block",
    "DiskSpec",
    columns=(
        ("Size", "{.pretty_size}"),
        ("Read Only", "{.readonly}"),
        ("Transport", "{.transport}"),
        ("Rotational", "{.rotational}"),
        ("WWID", "{.wwid}"),
        ("Model", "{.model}"),
        ("Serial", "{.serial}"),
    ),
)
SYSTEM_DISK = ResourceType(
    "SystemDisks.block.talos.dev",
    "runtime",
    "talos_block",
    "SystemDiskSpec",
    columns=(("Disk", "{.diskID}"),),
)
BLOCK_DEVICE = ResourceType(
    "BlockDevices.block.talos.dev", "runtime", "talos_block", "DeviceSpec", columns=(("Type", "{.type}"),)
)
DISCOVERED_VOLUME = ResourceType(
    "DiscoveredVolumes.block.talos.dev",
    "runtime",
    "talos_block",
    "DiscoveredVolumeSpec",
    aliases=("dv",),
    columns=(
        ("Type", "{.type}"),
        ("Size", "{.pretty_size}"),
        ("Discovered", "{.name}"),
        ("Label", "{.label}"),
        ("PartitionLabel", "{.partition_label}"),
    ),
)
VOLUME_STATUS = ResourceType(
    "VolumeStatuses.block.talos.dev",
    "runtime",
    "talos_block",
    "VolumeStatusSpec",
    columns=(
        ("Type", "{.type}"),
        ("Phase", "{.phase}"),
        ("Location", "{.location}"),
        ("Size", "{.prettySize}"),
    ),
)

TALOS_TYPES: Mapping[str, ResourceType] = {
    kind.name: kind
    for kind in (
        MACHINE_CONFIG,
        VERSION,
        KUBESPAN_CONFIG,
        KUBESPAN_IDENTITY,
        KUBESPAN_PEER_SPEC,
        KUBESPAN_PEER_STATUS,
        KUBESPAN_ENDPOINT,
        MEMBER,
        AFFILIATE,
        IDENTITY,
        INFO,
        ETCD_MEMBER,
        NODE_ADDRESS,
        ADDRESS_STATUS,
        LINK_STATUS,
        RESOLVER_STATUS,
        TIME_SERVER_STATUS,
        HOSTNAME_STATUS,
        MACHINE_STATUS,
        EXTENSION_STATUS,
        SECURITY_STATE,
        SERVICE,
        PLATFORM_METADATA,
        SYSTEM_INFORMATION,
        NODENAME,
        KUBELET_SPEC,
        STATIC_POD,
        STATIC_POD_STATUS,
        BOOTSTRAP_MANIFESTS,
        MANIFEST,
        DIAGNOSTIC,
        SIDEROLINK_STATUS,
        DISK,
        SYSTEM_DISK,
        BLOCK_DEVICE,
        DISCOVERED_VOLUME,
        VOLUME_STATUS,
    )
}


def find_type(name: str) -> ResourceType | None:
    """Find a type by its full name, plural or alias, ignoring case."""
    lowercase_name = name.lower()
    for kind in TALOS_TYPES.values():
        if lowercase_name in (kind.name.lower(), kind.plural.lower(), *kind.aliases):
            return kind
    return None


@dataclass(frozen=True)
class Resource:
    """A resource returned by Talos or Omni.

    Attributes
    ----------
    spec
        The typed protobuf message, None when the type is not known here or the resource is a tombstone.
    yaml
        The spec as text, as ``talosctl get -o yaml`` shows it.
    """

    namespace: str
    type: str
    id: str
    version: str
    phase: str
    """``running`` or ``tearingDown``."""
    owner: str = ""
    """The controller that manages the resource; empty if a user created it."""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    created: datetime | None = None
    updated: datetime | None = None
    spec: Any = None
    yaml: str = ""
    finalizers: tuple[str, ...] = ()
    """The controllers that must finish before the resource can be destroyed."""

    @property
    def data(self) -> Any:
        """The spec as plain data, read from its YAML."""
        return yaml_text.load(self.yaml)


def from_message(message: Any, kinds: Mapping[str, ResourceType] = TALOS_TYPES) -> Resource:
    """Read a ``cosi.resource.Resource``."""
    metadata = message.metadata
    kind = kinds.get(metadata.type)
    spec = kind.spec_class.FromString(message.spec.proto_spec) if kind and message.spec.yaml_spec else None
    return Resource(
        namespace=metadata.namespace,
        type=metadata.type,
        id=metadata.id,
        version=metadata.version,
        phase=metadata.phase,
        owner=metadata.owner,
        labels=dict(metadata.labels),
        annotations=dict(metadata.annotations),
        created=_read_timestamp(metadata, "created"),
        updated=_read_timestamp(metadata, "updated"),
        spec=spec,
        yaml=message.spec.yaml_spec,
        finalizers=tuple(metadata.finalizers),
    )


def _read_timestamp(metadata: Any, name: str) -> datetime | None:
    return getattr(metadata, name).ToDatetime(tzinfo=UTC) if metadata.HasField(name) else None
