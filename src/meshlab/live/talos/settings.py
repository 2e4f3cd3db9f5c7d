"""The configurable settings of a Talos cluster and its nodes. All others keep their Talos defaults."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

from meshlab.model.components.settings import FLANNEL_SOURCE_PORTS_FLAG

Role = Literal["controlplane", "worker"]

TALOS_VERSION = "v1.13.9"
KUBERNETES_VERSION = "v1.36.3"
DISCOVERY_ENDPOINT = "https://discovery.talos.dev/"


@dataclass(frozen=True)
class KubeSpanSettings:
    """KubeSpan options. The subnet is not configurable, because Talos derives it from the cluster ID."""

    mtu: int | None = None
    allow_down_peer_bypass: bool = False
    advertise_kubernetes_networks: bool = False
    harvest_extra_endpoints: bool = False
    endpoint_filters: tuple[str, ...] = ()
    exclude_advertised_networks: tuple[str, ...] = ()


@dataclass(frozen=True)
class UserVolume:
    """A volume on a local disk, mounted at ``/var/mnt/<name>``.

    Attributes
    ----------
    name
        1-34 letters, digits and dashes.
    disk_match
        CEL expression that selects the disk, e.g. ``disk.transport == "nvme" && !system_disk``.
    min_size, max_size
        Sizes as Talos writes them (``100GB``, ``2TiB``).
    kms_endpoint
        If set, the volume is encrypted with a key that this key management service seals.
    """

    name: str
    disk_match: str = 'disk.transport == "nvme" && !system_disk'
    min_size: str | None = None
    max_size: str | None = None
    grow: bool | None = None
    filesystem: Literal["xfs", "ext4"] = "xfs"
    kms_endpoint: str = ""


@dataclass(frozen=True)
class ClusterSettings:
    """The settings shared by all nodes of a cluster.

    Attributes
    ----------
    endpoint
        URL of the Kubernetes API as every machine reaches it, e.g. ``https://10.20.1.11:6443``.
    api_cert_sans
        More names and addresses for the API server's certificate.
    etcd_extra_args
        Flags for etcd (``heartbeat-interval``…).
    time_servers
        NTP servers. Empty selects the Talos default.
    flannel_policies
        Whether to run kube-network-policies with flannel. Requires Talos 1.13.
    images
        Images that replace the defaults, by component.
    initial_talos_version
        The version that Omni created the cluster with, which decides the config layout. Empty: `talos_version`.
    flannel_mtu
        The MTU of flannel's transport, from which it subtracts its overhead. 0 keeps the default. Requires Talos 1.14.
    flannel_keeps_ports
        Whether flannel keeps the source port of a pod's outbound traffic.
    """

    name: str
    endpoint: str
    talos_version: str = TALOS_VERSION
    kubernetes_version: str = KUBERNETES_VERSION
    dns_domain: str = "cluster.local"
    pod_subnets: tuple[str, ...] = ("10.244.0.0/16",)
    service_subnets: tuple[str, ...] = ("10.96.0.0/12",)
    allow_scheduling_on_control_planes: bool = False
    discovery: bool = True
    discovery_endpoint: str | None = None
    kubespan: KubeSpanSettings | None = field(default_factory=KubeSpanSettings)
    """None disables KubeSpan."""
    api_cert_sans: tuple[str, ...] = ()
    cni: Literal["flannel", "none"] = "flannel"
    etcd_extra_args: Mapping[str, str] = field(default_factory=dict)
    etcd_advertised_subnets: tuple[str, ...] = ()
    time_servers: tuple[str, ...] = ()
    flannel_policies: bool = False
    images: Mapping[str, str] = field(default_factory=dict)
    initial_talos_version: str = ""
    flannel_mtu: int = 0
    flannel_keeps_ports: bool = False

    @property
    def pod_network(self) -> dict[str, object]:
        """``cluster.network.cni`` of the configuration."""
        options: dict[str, object] = {}
        if self.flannel_keeps_ports:
            options["extraArgs"] = [FLANNEL_SOURCE_PORTS_FLAG]
        if self.flannel_policies:
            options["kubeNetworkPoliciesEnabled"] = True
        return {"name": self.cni, **({"flannel": options} if options else {})}


@dataclass(frozen=True)
class NodeSettings:
    """The settings of one node.

    Attributes
    ----------
    role
        ``controlplane`` or ``worker``.
    hostname
        If None, Talos generates a stable hostname.
    install_disk
        Device to install to; on a cloud image nothing is installed, but the field is harmless.
    cert_sans
        More names and addresses for the certificate of the Talos API.
    labels, annotations
        Metadata of the Kubernetes Node, including the ``topology.kubernetes.io/zone`` and ``/region`` labels.
    extra_announced_endpoints
        ``ip:port`` at which peers outside can reach this machine's mesh port.
    taints
        Node taints, ``key[=value]:Effect``. A worker gets them only when its Node is first registered.
    shutdown_grace_s
        How long ordinary pods may take to stop when the machine shuts down. 0 keeps the 20 seconds of Talos.
    firewall
        The documents of the ingress firewall.
    etcd_extra_args
        Flags for this machine's etcd, in addition to the cluster's.
    """

    role: Role
    hostname: str | None = None
    install_disk: str = "/dev/xvda"
    install_image: str | None = None
    cert_sans: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    user_volumes: tuple[UserVolume, ...] = ()
    sysctls: Mapping[str, str] = field(default_factory=dict)
    extra_announced_endpoints: tuple[str, ...] = ()
    extra_documents: tuple[Mapping[str, Any], ...] = ()
    taints: tuple[str, ...] = ()
    shutdown_grace_s: int = 0
    firewall: tuple[Mapping[str, Any], ...] = ()
    etcd_extra_args: Mapping[str, str] = field(default_factory=dict)
