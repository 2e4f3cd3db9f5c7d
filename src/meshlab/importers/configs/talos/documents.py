"""Read the design-relevant settings of Talos machine configs and patches.

A `Document` call whose result is discarded only marks keys as read or visited, which controls the list of
skipped settings.

Follows siderolabs/talos v1.13.9 and v1.14.0-rc.1, `pkg/machinery/config/types`. Up to 1.13, most settings are
in the single ``version: v1alpha1`` document. From 1.14, most have their own document kinds. Both layouts are
accepted.
"""

import re
from collections.abc import Callable, Iterable
from copy import copy
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.base.parsing.coercion import as_number
from meshlab.importers.configs.document import Document, Keys
from meshlab.importers.configs.normalize import (
    normalize_address,
    normalize_cidr,
    normalize_cidrs,
    normalize_version,
    parse_interface_subnet,
    sanitize_url,
    to_host_url,
)
from meshlab.model.components import FirewallRule
from meshlab.model.components.settings import VXLAN_OVERHEAD_BYTES
from meshlab.model.scheduling.nodes import CONTROL_PLANE

_IMAGE_VERSION_PATTERN = re.compile(r":v?(\d{1,4}\.\d{1,4}\.\d{1,4}(?:-[0-9A-Za-z.-]{1,40})?)(?:@|$)")
_PLATFORM = re.compile(r"/([a-z][a-z-]*?)-installer(?:-secureboot)?/")
"""The platform in an Image Factory installer name (siderolabs/image-factory, "Installer Images")."""
_KEY_VALUE_PATTERN = re.compile(r"([^,=<:\s]+)[=<:]?([^,]*)")
SELECTED_DISK = "a disk matched by a selector"
_IGNORED_PATHS = (
    r"(\w+\.)?(version|debug|persist|apiVersion|kind|name|\$patch)",
    r"machine\.(token|ca|acceptedCAs|certSANs|features|registries|env|files|logging|udev|nodeAnnotations)(\..*)?",
    r"machine\.install\.(wipe|bootloader|grubUseUKICmdline|legacyBIOSSupport)",
    r"machine\.kubelet\.(defaultRuntimeSeccompProfileEnabled|disableManifestsDirectory|clusterDNS)",
    r"machine\.network\.(nameservers|searchDomains|disableSearchDomain|extraHostEntries)",
    r"machine\.network\.interfaces\.(interface|deviceSelector|routes|dhcp|dhcpOptions|mtu|bond|bridge)(\..*)?",
    r"machine\.network\.interfaces\.vlans\.(vlanId|routes|dhcp|mtu)",
    r"cluster\.(id|secret|token|ca|acceptedCAs|aggregatorCA|serviceAccount|aescbcEncryptionSecret)(\..*)?",
    r"cluster\.(secretboxEncryptionSecret|adminKubeconfig|coreDNS|scheduler|controllerManager|proxy)(\..*)?",
    r"cluster\.network\.(dnsDomain|cni\.flannel)",
    r"cluster\.apiServer\.(admissionControl|auditPolicy|disablePodSecurityPolicy)",
    r"cluster\.etcd\.(ca|image)",
    r"cluster\.discovery\.registries\.kubernetes(\..*)?",
    r"(Link|VLAN|Bond|Bridge)Config\.(?!wireguard).*",
    r"HostnameConfig\.auto|TimeSyncConfig\.(enabled|bootTimeout|ntp\.useNTS)|Kube(Node|Network|let|APIServer|FlannelCNI)Config\..*",
)
"""Credentials, and settings that do not affect capacity, availability or reachability."""
_IGNORED_KINDS = re.compile(
    r"Kube(APIServerCA|AggregatorCA|ServiceAccount|EtcdEncryption|AdmissionControl|AuditPolicy|Authentication|Authorizer|Prism"
    r"|CoreDNS|ControllerManager|Scheduler|Proxy|TalosAPIAccess|CredentialProvider)Config|DiscoveryIdentityConfig"
    r"|FilesystemTrimConfig|SecurityProfileConfig|ResolverConfig|DHCPv[46]Config|LinkAliasConfig|EthernetConfig|Registry\w+"
    r"|TrustedRootsConfig|EventSinkConfig|KmsgLogConfig|EnvironmentConfig|UdevRulesConfig|ImageCacheConfig|CRI\w+"
)
_ETCD_FLAGS = (
    ("heartbeat-interval", "heartbeat", 1e-3),
    ("election-timeout", "election", 1e-3),
    ("quota-backend-bytes", "quota", 1.0),
)
"""Each etcd flag, its spec field and the factor to model units (etcd v3.6, `etcd --help`)."""


@dataclass
class TalosSettings:
    """The merged settings of Talos documents. Later documents override earlier ones.

    `kubespan` is None if unspecified. `whole` means that a full machine config was read, so omitted features
    are disabled. `apart` means that the Kubernetes settings are in separate documents. `blocks` means that
    ingress is denied by default. `places` has the source location of each cluster-wide setting, and `left_out`
    lists the settings that were not imported.
    """

    role: str = ""
    hostname: str = ""
    # `addresses`, `ranges` (interface subnets) and `vips` map each value to its source location.
    addresses: dict[str, str] = field(default_factory=dict)
    ranges: dict[str, str] = field(default_factory=dict)
    node_ranges: tuple[str, ...] = ()  # The kubelet's `nodeIP.validSubnets`
    vips: dict[str, str] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    taints: set[str] | None = None  # The taint keys of KubeNodeConfig; None without that document
    node_taints: dict[str, str] = field(default_factory=dict)  # "value:Effect" by key
    kubelet: dict[str, str] = field(default_factory=dict)
    disk: tuple[str, str] = ("", "")  # The install disk and its source location
    volumes: dict[str, str] = field(default_factory=dict)  # A description of each requested size
    sysctls: dict[str, str] = field(default_factory=dict)
    etcd: dict[str, float] = field(default_factory=dict)
    reachable: bool = False  # Whether it announces extra KubeSpan endpoints
    blocks: bool = False
    rules: dict[str, tuple[FirewallRule, ...]] = field(default_factory=dict)
    versions: dict[str, Any] = field(default_factory=dict)
    networks: dict[str, Any] = field(default_factory=dict)
    settings: dict[str, Any] = field(default_factory=dict)
    places: dict[str, str] = field(default_factory=dict)
    kubespan: bool | None = None
    overlay: dict[str, Any] = field(default_factory=dict)
    discovery: str = ""
    omni: str = ""
    platform: str = ""
    name: str = ""
    whole: bool = False
    apart: bool = False
    left_out: list[str] = field(default_factory=list)

    def copy(self) -> TalosSettings:
        """Return a copy whose collections can be modified independently."""
        return replace(self, **{key: copy(value) for key, value in vars(self).items()})

    def copy_for_role(self, role: str) -> TalosSettings:
        """Return a copy of the cluster's settings for a node, without the notes that the cluster already has."""
        return replace(self.copy(), role=role, left_out=[])

    def with_documents(self, documents: Iterable[Document]) -> TalosSettings:
        """Return a copy with the documents applied."""
        config = self.copy()
        for document in documents:
            if document.is_deletion():
                _apply_deletion(config, document)
                continue
            if document.kind in _DOCUMENT_READERS:
                _DOCUMENT_READERS[document.kind](config, document)
            elif document.kind:
                if not _IGNORED_KINDS.fullmatch(document.kind):
                    config.left_out.append(
                        f"{document.locate('kind')}: {document.kind} {document.text('name')}".rstrip()
                    )
                continue
            else:
                _read_machine_section(config, document)
                _read_cluster_section(config, document)
            config.left_out += document.describe_unread(_IGNORED_PATHS)
        return config

    def with_implied_defaults(self) -> TalosSettings:
        """Return a copy with the settings that a complete config implies by omission.

        From Talos 1.14, control-plane nodes run ordinary pods unless the config has the control-plane taint.
        """
        config = self.copy()
        if self.role == "control-plane" and self.taints is not None and CONTROL_PLANE not in self.taints:
            config.settings.setdefault("allow_scheduling", True)
        if self.apart:
            config.versions.setdefault("cni", "none")  # flannel has a document of its own
        return config


def _read_machine_section(config: TalosSettings, document: Document) -> None:
    """The ``machine`` section of the v1alpha1 document."""
    if role := document.text("machine", "type"):
        config.role = "worker" if role == "worker" else "control-plane"
        config.whole = True
    config.hostname = document.text("machine", "network", "hostname") or config.hostname
    _read_image_version(config, document, "talos", "machine", "install", "image")
    _read_image_version(config, document, "kubernetes", "machine", "kubelet", "image")
    read_install_disk(config, document, ("machine", "install", "disk"))
    if document.flag("machine", "install", "grubUseUKICmdline"):
        document.subdocument("machine", "install", "extraKernelArgs")  # Talos ignores them in this case
    document.keys("machine", "kubelet", "extraArgs")
    read_disk_selector(config, document, ("machine", "install", "diskSelector"))
    for i in range(document.count("machine", "network", "interfaces")):
        read_interface(config, document, "machine", "network", "interfaces", i)
    node_subnets = document.texts("machine", "kubelet", "nodeIP", "validSubnets")
    config.node_ranges = node_subnets or config.node_ranges
    read_node_labels(config, document, "machine", "nodeLabels")
    read_node_taints(config, document, "machine", "nodeTaints")
    _read_kubelet(
        config, document, ("machine", "kubelet", "extraConfig"), ("machine", "kubelet", "extraArgs")
    )
    _read_sysctls(config, document, "machine", "sysctls")
    _read_time_servers(config, document, "machine", "time", "servers")
    if document.has("machine", "network", "kubespan"):
        _read_kubespan(config, document, "machine", "network", "kubespan")


def _read_sysctls(config: TalosSettings, document: Document, *keys: str) -> None:
    """Read kernel parameters. A key may be written as a path: `net/core/rmem_max`."""
    for key in document.keys(*keys):
        if (value := document.text(*keys, key)) and re.fullmatch(r"[\w./-]+", key):
            config.sysctls[key] = value


def _read_time_servers(config: TalosSettings, document: Document, *keys: str) -> None:
    if servers := document.texts(*keys):
        config.networks["time_servers"] = servers
        config.places["time_servers"] = document.locate(*keys)


def read_interface(config: TalosSettings, document: Document, *keys: str | int) -> None:
    """Read the addresses of an interface and its VLANs. WireGuard and dummy interfaces are skipped."""
    if document.flag(*keys, "dummy") or document.has(*keys, "wireguard"):
        document.subdocument(*keys)
        return
    _read_addresses(config, document, *keys, "addresses")
    _read_addresses(config, document, *keys, "cidr")
    if vip := normalize_address(document.text(*keys, "vip", "ip")):
        config.vips[vip] = document.locate(*keys, "vip", "ip")
        document.subdocument(*keys, "vip")  # may also contain a cloud API token
    for i in range(document.count(*keys, "vlans")):
        read_interface(config, document, *keys, "vlans", i)


def _read_addresses(config: TalosSettings, document: Document, *keys: str | int) -> None:
    for text in document.texts(*keys):
        if address := normalize_address(text):
            config.addresses[address] = document.locate(*keys)
        if subnet := parse_interface_subnet(text):
            config.ranges[subnet] = document.locate(*keys)


def _read_cluster_section(config: TalosSettings, document: Document) -> None:
    """The ``cluster`` section of the v1alpha1 document."""
    config.name = document.text("cluster", "clusterName") or config.name
    _read_endpoint(config, document, "cluster", "controlPlane", "endpoint")
    _read_cidrs(config, document, "cluster", "network")
    if document.has("cluster", "network", "cni"):
        read_cni(config, document, "cluster", "network", "cni")
    manifests = range(document.count("cluster", "inlineManifests"))
    names = [document.text("cluster", "inlineManifests", i, "name") for i in manifests]
    document.subdocument("cluster", "inlineManifests")
    if config.versions.get("cni") in ("none", "other"):
        config.versions["cni"] = _detect_cni(" ".join(names), config.versions["cni"])
    for key in ("allowSchedulingOnControlPlanes", "allowSchedulingOnMasters"):
        allowed = document.flag("cluster", key)
        if allowed is not None:
            _update_settings(config, document, "cluster", key, allow_scheduling=allowed)
    _read_cert_sans(config, document, "cluster", "apiServer", "certSANs")
    _read_image_version(config, document, "kubernetes", "cluster", "apiServer", "image")
    for key, name, unit in _ETCD_FLAGS:
        text = document.text("cluster", "etcd", "extraArgs", key)
        if text.isdecimal():
            config.etcd[name] = int(text) * unit
            config.places["etcd"] = document.locate("cluster", "etcd", "extraArgs", key)
    subnets = document.texts("cluster", "etcd", "advertisedSubnets") or document.texts(
        "cluster", "etcd", "subnet"
    )
    if ranges := normalize_cidrs(subnets):
        _update_settings(config, document, "cluster", "etcd", advertised_subnets=ranges)
    config.left_out += [
        f"{document.locate('cluster', 'etcd')}: cluster.etcd.advertisedSubnets: excluded subnets"
        for text in subnets
        if text.startswith("!")
    ]
    for component in ("apiServer", "etcd"):
        document.keys("cluster", component, "extraArgs")
    if document.text("cluster", "proxy", "mode") == "ipvs":
        config.left_out.append(f"{document.locate('cluster', 'proxy', 'mode')}: cluster.proxy.mode: ipvs")
    document.flag("cluster", "discovery", "enabled")
    document.flag("cluster", "discovery", "registries", "service", "disabled")
    _read_discovery(config, document, "cluster", "discovery", "registries", "service", "endpoint")


def read_cni(config: TalosSettings, document: Document, *keys: str) -> None:
    """Read the CNI: flannel, none, or custom with manifest URLs."""
    name = document.text(*keys, "name")
    plugin = {"flannel": "flannel", "none": "none", "custom": "other"}.get(name, "")
    if plugin:
        urls = " ".join(document.texts(*keys, "urls"))
        config.versions["cni"] = _detect_cni(urls, plugin)
        config.places["cni"] = document.locate(*keys)
    if document.flag(*keys, "flannel", "kubeNetworkPoliciesEnabled"):
        config.versions["flannel_policies"] = True


def _detect_cni(text: str, default: str) -> str:
    match = re.search(r"cilium|calico|tigera", text, re.IGNORECASE)
    return {"tigera": "calico"}.get(match[0].lower(), match[0].lower()) if match else default


def _read_kubespan(config: TalosSettings, document: Document, *keys: str) -> None:
    enabled = document.flag(*keys, "enabled")
    if enabled is not None:
        config.kubespan = enabled
        config.places["overlay"] = document.locate(*keys)
    for key, name in (
        ("advertiseKubernetesNetworks", "advertise_kubernetes_networks"),
        ("allowDownPeerBypass", "allow_down_peer_bypass"),
    ):
        value = document.flag(*keys, key)
        if value is not None:
            config.overlay[name] = value
    if (mtu := document.text(*keys, "mtu")).isdecimal() and 1280 <= int(mtu) <= 9216:
        config.overlay["mtu"] = int(mtu)
    if filters := document.texts(*keys, "filters", "endpoints"):
        config.overlay["endpoint_filters"] = tuple(
            text for text in filters if normalize_cidr(text.removeprefix("!"))
        )


def _read_kubespan_endpoints(config: TalosSettings, document: Document) -> None:
    """Treat a machine that announces extra endpoints as reachable by its peers."""
    config.reachable = bool(document.texts("extraAnnouncedEndpoints")) or config.reachable


def _read_link(config: TalosSettings, document: Document) -> None:
    """LinkConfig, VLANConfig, BondConfig, BridgeConfig."""
    for i in range(document.count("addresses")):
        _read_addresses(config, document, "addresses", i, "address")
        document.subdocument("addresses", i)


def _read_vip(config: TalosSettings, document: Document) -> None:
    """Layer2VIPConfig and HCloudVIPConfig: the address is the document's name."""
    if vip := normalize_address(document.text("name")):
        config.vips[vip] = document.locate("name")
    document.subdocument("link")
    document.subdocument("apiToken")


def _read_hostname(config: TalosSettings, document: Document) -> None:
    config.hostname = document.text("hostname") or config.hostname


def _read_kube_node(config: TalosSettings, document: Document) -> None:
    config.node_ranges = document.texts("nodeIP", "validSubnets") or config.node_ranges
    read_node_labels(config, document, "labels")
    keys = document.keys("taints")
    deleted = {key for key in keys if document.is_deletion("taints", key)}
    config.taints = {*(config.taints or ()), *keys} - deleted
    if CONTROL_PLANE in deleted:
        _update_settings(config, document, "taints", CONTROL_PLANE, allow_scheduling=True)
    read_node_taints(config, document, "taints")


def read_node_taints(config: TalosSettings, document: Document, *keys: str | int) -> None:
    """Read taints given as ``key: value:Effect`` or ``key: Effect``."""
    for key in document.keys(*keys):
        config.node_taints[key] = document.text(*keys, key)


def _read_kubelet(
    config: TalosSettings, document: Document, settings: tuple[str, ...], flags: tuple[str, ...]
) -> None:
    """Read the kubelet settings that affect scheduling; a flag overrides the configuration file."""
    if limit := document.text(*flags, "max-pods") or document.text(*settings, "maxPods"):
        config.kubelet["max-pods"] = limit
    for key, flag in (
        ("systemReserved", "system-reserved"),
        ("kubeReserved", "kube-reserved"),
        ("evictionHard", "eviction-hard"),
    ):
        config.kubelet |= {
            f"{flag}.{name}": document.text(*settings, key, name) for name in document.keys(*settings, key)
        }
        config.kubelet |= {
            f"{flag}.{name}": value for name, value in _KEY_VALUE_PATTERN.findall(document.text(*flags, flag))
        }
    config.labels.update(_KEY_VALUE_PATTERN.findall(document.text(*flags, "node-labels")))
    config.node_taints.update(_KEY_VALUE_PATTERN.findall(document.text(*flags, "register-with-taints")))
    for i in range(document.count(*settings, "registerWithTaints")):
        key, value, effect = (
            document.text(*settings, "registerWithTaints", i, name) for name in ("key", "value", "effect")
        )
        config.node_taints[key] = f"{value}:{effect}"


def _read_kubelet_document(config: TalosSettings, document: Document) -> None:
    _read_image_version(config, document, "kubernetes", "image")
    _read_kubelet(config, document, ("config",), ("extraArgs",))


def read_node_labels(config: TalosSettings, document: Document, *keys: str | int) -> None:
    """Read node labels."""
    for key in document.keys(*keys):
        if document.is_deletion(*keys, key):
            config.labels.pop(key, None)
        elif isinstance(value := document.value(*keys, key), bool):
            config.labels[key] = str(value).lower()
        else:
            config.labels[key] = document.text(*keys, key)


def _read_kube_network(config: TalosSettings, document: Document) -> None:
    _read_cidrs(config, document)
    config.apart = True


def _read_kube_cluster(config: TalosSettings, document: Document) -> None:
    config.name = document.text("clusterName") or config.name
    _read_endpoint(config, document, "endpoint")


def _read_api_server(config: TalosSettings, document: Document) -> None:
    _read_image_version(config, document, "kubernetes", "image")
    _read_cert_sans(config, document, "certExtraSANs")


def _read_flannel(config: TalosSettings, document: Document) -> None:
    config.versions["cni"] = "flannel"
    if document.flag("kubeNetworkPoliciesEnabled"):
        config.versions["flannel_policies"] = True
    if (mtu := document.text("backendMTU")).isdecimal() and VXLAN_OVERHEAD_BYTES < int(mtu) <= 9216:
        config.networks["pod_mtu"] = int(mtu) - VXLAN_OVERHEAD_BYTES


def _read_unattended_install(config: TalosSettings, document: Document) -> None:
    _read_image_version(config, document, "talos", "installer", "image")
    config.disk = SELECTED_DISK, document.locate("provisioning")


def read_volume(config: TalosSettings, document: Document) -> None:
    """Record a volume's requested size, which does not determine the size of its disk."""
    name = document.text("name")
    sizes = [document.text("provisioning", key) for key in ("minSize", "maxSize")]
    if any(sizes):
        min_size, max_size = sizes
        if all(sizes):
            request = f"{min_size} to {max_size}"
        elif min_size:
            request = f"{min_size} or more"
        else:
            request = f"up to {max_size}"
        config.volumes[name] = (
            f"{document.locate('provisioning')} requests {request} of disk space for {name}"
        )
    document.subdocument("provisioning")
    for key in ("mount", "filesystem", "encryption", "volumeType"):
        document.subdocument(key)


def _read_siderolink(config: TalosSettings, document: Document) -> None:
    """Read Omni's host. The rest of the URL is dropped because it contains the join token."""
    config.omni = to_host_url(document.text("apiUrl")) or config.omni


def _read_network_rule(config: TalosSettings, document: Document) -> None:
    config.rules[document.text("name")] = tuple(firewall_rules(document))


def _read_default_action(config: TalosSettings, document: Document) -> None:
    config.blocks = document.text("ingress") == "block"


def firewall_rules(document: Document, *keys: str | int) -> Iterable[FirewallRule]:
    """Yield the ingress rules of a NetworkRuleConfig. The model cannot represent `except` subnets."""
    protocol: Any = document.text(*keys, "portSelector", "protocol")
    ingress = range(document.count(*keys, "ingress"))
    sources = normalize_cidrs(document.text(*keys, "ingress", i, "subnet") for i in ingress)
    if protocol not in ("tcp", "udp"):
        return
    for text in document.texts(*keys, "portSelector", "ports"):
        first, _, last = text.partition("-")
        ports = int(as_number(first)), int(as_number(last or first))
        if 0 < ports[0] <= ports[1] < 65536 and sources:
            yield FirewallRule(protocol, ports, sources, document.text(*keys, "name"))


_DOCUMENT_READERS: dict[str, Callable[[TalosSettings, Document], None]] = {
    "HostnameConfig": _read_hostname,
    "KubeSpanConfig": _read_kubespan,
    "KubeSpanEndpointsConfig": _read_kubespan_endpoints,
    **dict.fromkeys(("LinkConfig", "VLANConfig", "BondConfig", "BridgeConfig"), _read_link),
    **dict.fromkeys(("Layer2VIPConfig", "HCloudVIPConfig"), _read_vip),
    "KubeNodeConfig": _read_kube_node,
    "KubeNetworkConfig": _read_kube_network,
    "KubeClusterConfig": _read_kube_cluster,
    "KubeAPIServerConfig": _read_api_server,
    "KubeletConfig": _read_kubelet_document,
    "KubeFlannelCNIConfig": _read_flannel,
    "DiscoveryServiceConfig": lambda config, document: _read_discovery(config, document, "endpoint"),
    "UnattendedInstallConfig": _read_unattended_install,
    **dict.fromkeys(("VolumeConfig", "UserVolumeConfig", "RawVolumeConfig"), read_volume),
    "SideroLinkConfig": _read_siderolink,
    "SysctlConfig": lambda config, document: _read_sysctls(config, document, "params"),
    "TimeSyncConfig": lambda config, document: _read_time_servers(config, document, "ntp", "servers"),
    "NetworkRuleConfig": _read_network_rule,
    "NetworkDefaultActionConfig": _read_default_action,
}


def _apply_deletion(config: TalosSettings, document: Document) -> None:
    """Apply a document with ``$patch: delete``."""
    match document.kind:
        case "KubeFlannelCNIConfig":
            config.versions["cni"] = "none"
            config.places["cni"] = document.locate("kind")
        case "KubeSpanConfig":
            config.kubespan = False
            config.places["overlay"] = document.locate("kind")
        case "HostnameConfig":
            config.hostname = ""
        case "Layer2VIPConfig":
            config.vips.pop(document.text("name"), None)
        case "UserVolumeConfig":
            config.volumes.pop(document.text("name"), None)
        case "NetworkRuleConfig":
            config.rules.pop(document.text("name"), None)


def _read_image_version(config: TalosSettings, document: Document, software: str, *keys: str) -> None:
    """Read the version and platform from an image reference."""
    if platform := _PLATFORM.search(document.text(*keys)):
        config.platform = platform[1]
    if match := _IMAGE_VERSION_PATTERN.search(document.text(*keys)):
        config.versions[software] = f"v{match[1]}"
        config.places[software] = document.locate(*keys)


def read_install_disk(config: TalosSettings, document: Document, keys: Keys) -> bool:
    """Read the install disk, and return whether the document names one."""
    if disk := document.text(*keys):
        config.disk = disk, document.locate(*keys)
    return bool(disk)


def read_disk_selector(config: TalosSettings, document: Document, keys: Keys) -> None:
    if document.has(*keys):
        document.subdocument(*keys)
        config.disk = SELECTED_DISK, document.locate(*keys)


def read_cluster_settings(document: Document, endpoint_key: str) -> TalosSettings:
    """Read the name, versions and endpoint, which talhelper and topf have at their top level."""
    config = TalosSettings(name=document.text("clusterName"))
    for software in ("talos", "kubernetes"):
        if version := normalize_version(document.text(f"{software}Version")):
            config.versions[software] = version
            config.places[software] = document.locate(f"{software}Version")
    _read_endpoint(config, document, endpoint_key)
    return config


def _read_endpoint(config: TalosSettings, document: Document, *keys: str) -> None:
    if url := sanitize_url(document.text(*keys)):
        config.networks["endpoint"] = url
        config.places["endpoint"] = document.locate(*keys)


def read_cidr(config: TalosSettings, document: Document, network: str, *keys: str) -> tuple[str, ...]:
    """Read the CIDR of the pods or services, and return the further ones."""
    cidrs = normalize_cidrs(document.texts(*keys))
    if cidrs:
        config.networks[network] = cidrs[0]
        config.places[network] = document.locate(*keys)
    return cidrs[1:]


def _read_cidrs(config: TalosSettings, document: Document, *section: str) -> None:
    """The model cannot represent a second, dual-stack range."""
    for network, key in (("pods", "podSubnets"), ("services", "serviceSubnets")):
        for cidr in read_cidr(config, document, network, *section, key):
            config.left_out.append(f"{document.locate(*section, key)}: {network}: the second range, {cidr}")


def _read_cert_sans(config: TalosSettings, document: Document, *keys: str) -> None:
    if names := document.texts(*keys):
        existing_sans = config.settings.get("cert_sans", ())
        _update_settings(config, document, *keys, cert_sans=tuple(dict.fromkeys((*existing_sans, *names))))


def _update_settings(config: TalosSettings, document: Document, *keys: str, **fields: Any) -> None:
    config.settings |= fields
    config.places |= dict.fromkeys(fields, document.locate(*keys))


def _read_discovery(config: TalosSettings, document: Document, *keys: str) -> None:
    config.discovery = sanitize_url(document.text(*keys)) or config.discovery
