"""Read the design-relevant settings of Talos machine configs and patches.

Follows siderolabs/talos v1.13.9 and v1.14.0-rc.1, `pkg/machinery/config/types`. Up to 1.13, most settings are
in the single ``version: v1alpha1`` document. From 1.14, most have their own document kinds. Both layouts are
accepted.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from copy import copy
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.importers.configs.document import Document
from meshlab.importers.configs.normalize import address_of, host_of, range_around, range_of, url_of
from meshlab.model.components import FirewallRule
from meshlab.model.parsing.coercion import number

_VERSION = re.compile(r":v?(\d{1,4}\.\d{1,4}\.\d{1,4}(?:-[0-9A-Za-z.-]{1,40})?)(?:@|$)")
_PLATFORM = re.compile(r"/([a-z][a-z-]*?)-installer(?:-secureboot)?/")
"""The platform in an Image Factory installer name (siderolabs/image-factory, "Installer Images")."""
_PAIR = re.compile(r"([^,=<:\s]+)[=<:]?([^,]*)")
_CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
_PASSED_OVER = (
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
_SAY_NOTHING = re.compile(
    r"Kube(APIServerCA|AggregatorCA|ServiceAccount|EtcdEncryption|AdmissionControl|AuditPolicy|Authentication|Authorizer|Prism"
    r"|CoreDNS|ControllerManager|Scheduler|Proxy|TalosAPIAccess|CredentialProvider)Config|DiscoveryIdentityConfig"
    r"|FilesystemTrimConfig|SecurityProfileConfig|ResolverConfig|DHCPv[46]Config|LinkAliasConfig|EthernetConfig|Registry\w+"
    r"|TrustedRootsConfig|EventSinkConfig|KmsgLogConfig|EnvironmentConfig|UdevRulesConfig|ImageCacheConfig|CRI\w+"
)
_ETCD = (
    ("heartbeat-interval", "heartbeat", 1e-3),
    ("election-timeout", "election", 1e-3),
    ("quota-backend-bytes", "quota", 1.0),
)
"""Each etcd flag, its spec field and the factor to model units (etcd v3.6, `etcd --help`)."""


@dataclass
class Config:
    """The merged settings of Talos documents. Later documents override earlier ones.

    `kubespan` is None if unspecified. `whole` means that a complete machine config was read, so omitted
    features are disabled. `apart` means that the Kubernetes settings are in separate documents. `blocks` means
    that ingress is denied by default. `places` has the source location of each cluster-wide setting.
    """

    role: str = ""
    hostname: str = ""
    addresses: dict[str, str] = field(default_factory=dict)
    ranges: dict[str, str] = field(default_factory=dict)
    node_ranges: tuple[str, ...] = ()
    vips: dict[str, str] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    taints: set[str] | None = None
    node_taints: dict[str, str] = field(default_factory=dict)
    kubelet: dict[str, str] = field(default_factory=dict)
    disk: tuple[str, str] = ("", "")
    volumes: dict[str, str] = field(default_factory=dict)
    sysctls: dict[str, str] = field(default_factory=dict)
    etcd: dict[str, float] = field(default_factory=dict)
    reachable: bool = False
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

    def copy(self) -> Config:
        """Return a copy whose collections can be modified independently."""
        return replace(self, **{key: copy(value) for key, value in vars(self).items()})

    def with_documents(self, documents: Iterable[Document]) -> Config:
        """Return a copy with the documents applied."""
        config = self.copy()
        for document in documents:
            if document.deletes():
                if document.kind in _DELETED:
                    _DELETED[document.kind](config, document)
                continue
            if document.kind in _KINDS:
                _KINDS[document.kind](config, document)
            elif document.kind:
                if not _SAY_NOTHING.fullmatch(document.kind):
                    config.left_out.append(
                        f"{document.at('kind')}: {document.kind} {document.text('name')}".rstrip()
                    )
                continue
            else:
                _machine(config, document)
                _cluster(config, document)
            config.left_out += document.left(_PASSED_OVER)
        return config

    def settled(self) -> Config:
        """Return a copy with the settings that a complete config implies by omission.

        From Talos 1.14, control-plane nodes run ordinary pods unless the config has the control-plane taint.
        """
        config = self.copy()
        if self.role == "control-plane" and self.taints is not None and _CONTROL_PLANE not in self.taints:
            config.settings.setdefault("allow_scheduling", True)
        if self.apart:
            config.versions.setdefault("cni", "none")  # flannel has a document of its own
        return config

    def place(self, document: Document, *keys: str | int, **said: Any) -> None:
        """Record the source location of the cluster-wide fields named by the keyword arguments."""
        self.places |= dict.fromkeys(said, document.at(*keys))


def _machine(config: Config, document: Document) -> None:
    """The ``machine`` section of the v1alpha1 document."""
    if role := document.text("machine", "type"):
        config.role = "worker" if role == "worker" else "control-plane"
        config.whole = True
    config.hostname = document.text("machine", "network", "hostname") or config.hostname
    _version(config, document, "talos", "machine", "install", "image")
    _version(config, document, "kubernetes", "machine", "kubelet", "image")
    _install(config, document, "machine", "install", "disk")
    if document.flag("machine", "install", "grubUseUKICmdline"):
        document.part("machine", "install", "extraKernelArgs")  # Talos ignores them in this case
    document.keys("machine", "kubelet", "extraArgs")
    if document.has("machine", "install", "diskSelector"):
        document.part("machine", "install", "diskSelector")
        config.disk = "a disk matched by a selector", document.at("machine", "install", "diskSelector")
    for i in range(document.count("machine", "network", "interfaces")):
        interface(config, document, "machine", "network", "interfaces", i)
    nodes = document.texts("machine", "kubelet", "nodeIP", "validSubnets")
    config.node_ranges = nodes or config.node_ranges
    node_labels(config, document, "machine", "nodeLabels")
    node_taints(config, document, "machine", "nodeTaints")
    _kubelet(config, document, ("machine", "kubelet", "extraConfig"), ("machine", "kubelet", "extraArgs"))
    _sysctls(config, document, "machine", "sysctls")
    _time(config, document, "machine", "time", "servers")
    if document.has("machine", "network", "kubespan"):
        _kubespan(config, document, "machine", "network", "kubespan")


def _sysctls(config: Config, document: Document, *keys: str) -> None:
    """Read kernel parameters. A key may be written as a path: `net/core/rmem_max`."""
    for key in document.keys(*keys):
        if (value := document.text(*keys, key)) and re.fullmatch(r"[\w./-]+", key):
            config.sysctls[key] = value


def _time(config: Config, document: Document, *keys: str) -> None:
    if servers := document.texts(*keys):
        config.networks["time_servers"] = servers
        config.place(document, *keys, time_servers=servers)


def interface(config: Config, document: Document, *keys: str | int) -> None:
    """Read the addresses of an interface and its VLANs. WireGuard and dummy interfaces are skipped."""
    if document.flag(*keys, "dummy") or document.has(*keys, "wireguard"):
        document.part(*keys)
        return
    _addresses(config, document, *keys, "addresses")
    _addresses(config, document, *keys, "cidr")
    if vip := address_of(document.text(*keys, "vip", "ip")):
        config.vips[vip] = document.at(*keys, "vip", "ip")
        document.part(*keys, "vip")  # may also contain a cloud API token
    for i in range(document.count(*keys, "vlans")):
        interface(config, document, *keys, "vlans", i)


def _addresses(config: Config, document: Document, *keys: str | int) -> None:
    for text in document.texts(*keys):
        if address := address_of(text):
            config.addresses[address] = document.at(*keys)
        if subnet := range_around(text):
            config.ranges[subnet] = document.at(*keys)


def _cluster(config: Config, document: Document) -> None:
    """The ``cluster`` section of the v1alpha1 document."""
    config.name = document.text("cluster", "clusterName") or config.name
    _endpoint(config, document, "cluster", "controlPlane", "endpoint")
    _ranges(config, document, "cluster", "network", "podSubnets", as_="pods")
    _ranges(config, document, "cluster", "network", "serviceSubnets", as_="services")
    if document.has("cluster", "network", "cni"):
        cni(config, document, "cluster", "network", "cni")
    manifests = range(document.count("cluster", "inlineManifests"))
    names = [document.text("cluster", "inlineManifests", i, "name") for i in manifests]
    document.part("cluster", "inlineManifests")
    if config.versions.get("cni") in ("none", "other"):
        config.versions["cni"] = _known_cni(" ".join(names), config.versions["cni"])
    for key in ("allowSchedulingOnControlPlanes", "allowSchedulingOnMasters"):
        allowed = document.flag("cluster", key)
        if allowed is not None:
            _set(config, document, "cluster", key, allow_scheduling=allowed)
    _sans(config, document, "cluster", "apiServer", "certSANs")
    _version(config, document, "kubernetes", "cluster", "apiServer", "image")
    for key, name, unit in _ETCD:
        text = document.text("cluster", "etcd", "extraArgs", key)
        if text.isdecimal():
            config.etcd[name] = int(text) * unit
            config.place(document, "cluster", "etcd", "extraArgs", key, etcd=text)
    subnets = document.texts("cluster", "etcd", "advertisedSubnets") or document.texts(
        "cluster", "etcd", "subnet"
    )
    if ranges := tuple(text for text in map(range_of, subnets) if text):
        _set(config, document, "cluster", "etcd", advertised_subnets=ranges)
    config.left_out += [
        f"{document.at('cluster', 'etcd')}: cluster.etcd.advertisedSubnets: excluded subnets"
        for text in subnets
        if text.startswith("!")
    ]
    for component in ("apiServer", "etcd"):
        document.keys("cluster", component, "extraArgs")
    if document.text("cluster", "proxy", "mode") == "ipvs":
        config.left_out.append(f"{document.at('cluster', 'proxy', 'mode')}: cluster.proxy.mode: ipvs")
    document.flag("cluster", "discovery", "enabled")
    document.flag("cluster", "discovery", "registries", "service", "disabled")
    _discovery(config, document, "cluster", "discovery", "registries", "service", "endpoint")


def cni(config: Config, document: Document, *keys: str) -> None:
    """Read the CNI: flannel, none, or custom with manifest URLs."""
    name = document.text(*keys, "name")
    plugin = {"flannel": "flannel", "none": "none", "custom": "other"}.get(name, "")
    if plugin:
        urls = " ".join(document.texts(*keys, "urls"))
        config.versions["cni"] = _known_cni(urls, plugin)
        config.place(document, *keys, cni=plugin)
    if document.flag(*keys, "flannel", "kubeNetworkPoliciesEnabled"):
        config.versions["flannel_policies"] = True


def _known_cni(text: str, otherwise: str) -> str:
    match = re.search(r"cilium|calico|tigera", text, re.IGNORECASE)
    return {"tigera": "calico"}.get(match[0].lower(), match[0].lower()) if match else otherwise


def _kubespan(config: Config, document: Document, *keys: str) -> None:
    enabled = document.flag(*keys, "enabled")
    if enabled is not None:
        config.kubespan = enabled
        config.place(document, *keys, overlay=enabled)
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
            text for text in filters if range_of(text.removeprefix("!"))
        )


def _endpoints(config: Config, document: Document) -> None:
    """Treat a machine that announces extra endpoints as reachable by its peers."""
    config.reachable = bool(document.texts("extraAnnouncedEndpoints")) or config.reachable


def _link(config: Config, document: Document) -> None:
    """LinkConfig, VLANConfig, BondConfig, BridgeConfig."""
    for i in range(document.count("addresses")):
        _addresses(config, document, "addresses", i, "address")
        document.part("addresses", i)


def _vip(config: Config, document: Document) -> None:
    """Layer2VIPConfig and HCloudVIPConfig: the address is the document's name."""
    if vip := address_of(document.text("name")):
        config.vips[vip] = document.at("name")
    document.part("link")
    document.part("apiToken")


def _hostname(config: Config, document: Document) -> None:
    config.hostname = document.text("hostname") or config.hostname


def _node(config: Config, document: Document) -> None:
    config.node_ranges = document.texts("nodeIP", "validSubnets") or config.node_ranges
    node_labels(config, document, "labels")
    keys = document.keys("taints")
    deleted = {key for key in keys if document.deletes("taints", key)}
    config.taints = {*(config.taints or ()), *keys} - deleted
    if _CONTROL_PLANE in deleted:
        _set(config, document, "taints", _CONTROL_PLANE, allow_scheduling=True)
    node_taints(config, document, "taints")


def node_taints(config: Config, document: Document, *keys: str | int) -> None:
    """Read taints given as ``key: value:Effect`` or ``key: Effect``."""
    for key in document.keys(*keys):
        config.node_taints[key] = document.text(*keys, key)


def _kubelet(config: Config, document: Document, settings: tuple[str, ...], flags: tuple[str, ...]) -> None:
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
            f"{flag}.{name}": value for name, value in _PAIR.findall(document.text(*flags, flag))
        }
    config.labels.update(_PAIR.findall(document.text(*flags, "node-labels")))
    config.node_taints.update(_PAIR.findall(document.text(*flags, "register-with-taints")))
    for i in range(document.count(*settings, "registerWithTaints")):
        key, value, effect = (
            document.text(*settings, "registerWithTaints", i, name) for name in ("key", "value", "effect")
        )
        config.node_taints[key] = f"{value}:{effect}"


def _kubelet_document(config: Config, document: Document) -> None:
    _version(config, document, "kubernetes", "image")
    _kubelet(config, document, ("config",), ("extraArgs",))


def node_labels(config: Config, document: Document, *keys: str | int) -> None:
    """Read node labels."""
    for key in document.keys(*keys):
        if document.deletes(*keys, key):
            config.labels.pop(key, None)
        elif isinstance(value := document.value(*keys, key), bool):
            config.labels[key] = str(value).lower()
        else:
            config.labels[key] = document.text(*keys, key)


def _kube_network(config: Config, document: Document) -> None:
    _ranges(config, document, "podSubnets", as_="pods")
    _ranges(config, document, "serviceSubnets", as_="services")
    config.apart = True


def _kube_cluster(config: Config, document: Document) -> None:
    config.name = document.text("clusterName") or config.name
    _endpoint(config, document, "endpoint")


def _api_server(config: Config, document: Document) -> None:
    _version(config, document, "kubernetes", "image")
    _sans(config, document, "certExtraSANs")


def _flannel(config: Config, document: Document) -> None:
    config.versions["cni"] = "flannel"
    if document.flag("kubeNetworkPoliciesEnabled"):
        config.versions["flannel_policies"] = True
    if (mtu := document.text("backendMTU")).isdecimal() and int(mtu) <= 9216:
        config.networks["pod_mtu"] = int(mtu)


def _unattended(config: Config, document: Document) -> None:
    _version(config, document, "talos", "installer", "image")
    config.disk = "a disk matched by a selector", document.at("provisioning")


def volume(config: Config, document: Document) -> None:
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
        config.volumes[name] = f"{document.at('provisioning')} requests {request} of disk space for {name}"
    document.part("provisioning")
    for key in ("mount", "filesystem", "encryption", "volumeType"):
        document.part(key)


def _siderolink(config: Config, document: Document) -> None:
    """Read Omni's host. The rest of the URL is dropped because it contains the join token."""
    config.omni = host_of(document.text("apiUrl")) or config.omni


def _rule(config: Config, document: Document) -> None:
    config.rules[document.text("name")] = tuple(firewall_rules(document))


def _default_action(config: Config, document: Document) -> None:
    config.blocks = document.text("ingress") == "block"


def firewall_rules(document: Document, *keys: str | int) -> Iterable[FirewallRule]:
    """Yield the ingress rules of a NetworkRuleConfig. The model cannot represent `except` subnets."""
    protocol: Any = document.text(*keys, "portSelector", "protocol")
    sources = []
    for i in range(document.count(*keys, "ingress")):
        sources.append(range_of(document.text(*keys, "ingress", i, "subnet")))
    if protocol not in ("tcp", "udp"):
        return
    for text in document.texts(*keys, "portSelector", "ports"):
        first, _, last = text.partition("-")
        ports = int(number(first)), int(number(last or first))
        if 0 < ports[0] <= ports[1] < 65536 and any(sources):
            yield FirewallRule(protocol, ports, tuple(filter(None, sources)), document.text(*keys, "name"))


_KINDS: dict[str, Callable[[Config, Document], None]] = {
    "HostnameConfig": _hostname,
    "KubeSpanConfig": lambda config, document: _kubespan(config, document),
    "KubeSpanEndpointsConfig": _endpoints,
    **dict.fromkeys(("LinkConfig", "VLANConfig", "BondConfig", "BridgeConfig"), _link),
    **dict.fromkeys(("Layer2VIPConfig", "HCloudVIPConfig"), _vip),
    "KubeNodeConfig": _node,
    "KubeNetworkConfig": _kube_network,
    "KubeClusterConfig": _kube_cluster,
    "KubeAPIServerConfig": _api_server,
    "KubeletConfig": _kubelet_document,
    "KubeFlannelCNIConfig": _flannel,
    "DiscoveryServiceConfig": lambda config, document: _discovery(config, document, "endpoint"),
    "UnattendedInstallConfig": _unattended,
    **dict.fromkeys(("VolumeConfig", "UserVolumeConfig", "RawVolumeConfig"), volume),
    "SideroLinkConfig": _siderolink,
    "SysctlConfig": lambda config, document: _sysctls(config, document, "params"),
    "TimeSyncConfig": lambda config, document: _time(config, document, "ntp", "servers"),
    "NetworkRuleConfig": _rule,
    "NetworkDefaultActionConfig": _default_action,
}


def _no_flannel(config: Config, document: Document) -> None:
    config.versions["cni"] = "none"
    config.place(document, "kind", cni="none")


def _no_kubespan(config: Config, document: Document) -> None:
    config.kubespan = False
    config.place(document, "kind", overlay=False)


def _no_hostname(config: Config, _: Document) -> None:
    config.hostname = ""


def _forgets(field_: str) -> Callable[[Config, Document], None]:
    """Return a handler that removes a document's entry from a mapping field."""

    def delete_entry(config: Config, document: Document) -> None:
        getattr(config, field_).pop(document.text("name"), None)

    return delete_entry


_DELETED: dict[str, Callable[[Config, Document], None]] = {
    "KubeFlannelCNIConfig": _no_flannel,
    "KubeSpanConfig": _no_kubespan,
    "HostnameConfig": _no_hostname,
    "Layer2VIPConfig": _forgets("vips"),
    "UserVolumeConfig": _forgets("volumes"),
    "NetworkRuleConfig": _forgets("rules"),
}
"""Handlers for ``$patch: delete``, by document kind."""


def _version(config: Config, document: Document, of: str, *keys: str) -> None:
    """Read the version and platform from an image reference."""
    if platform := _PLATFORM.search(document.text(*keys)):
        config.platform = platform[1]
    if match := _VERSION.search(document.text(*keys)):
        config.versions[of] = f"v{match[1]}"
        config.place(document, *keys, **{of: match[1]})


def _install(config: Config, document: Document, *keys: str) -> None:
    if disk := document.text(*keys):
        config.disk = disk, document.at(*keys)


def _endpoint(config: Config, document: Document, *keys: str) -> None:
    if url := url_of(document.text(*keys)):
        config.networks["endpoint"] = url
        config.place(document, *keys, endpoint=url)


def _ranges(config: Config, document: Document, *keys: str, as_: str) -> None:
    """Read the pod or service CIDR. The model cannot represent a second, dual-stack range."""
    cidrs = [text for text in map(range_of, document.texts(*keys)) if text]
    if cidrs:
        config.networks[as_] = cidrs[0]
        config.place(document, *keys, **{as_: cidrs[0]})
        config.left_out += [f"{document.at(*keys)}: {as_}: the second range, {text}" for text in cidrs[1:]]


def _sans(config: Config, document: Document, *keys: str) -> None:
    if names := document.texts(*keys):
        known = config.settings.get("cert_sans", ())
        _set(config, document, *keys, cert_sans=tuple(dict.fromkeys((*known, *names))))


def _set(config: Config, document: Document, *keys: str, **said: Any) -> None:
    config.settings |= said
    config.place(document, *keys, **said)


def _discovery(config: Config, document: Document, *keys: str) -> None:
    config.discovery = url_of(document.text(*keys)) or config.discovery
