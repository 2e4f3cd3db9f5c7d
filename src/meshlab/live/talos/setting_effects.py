"""When a change to each setting of a machine config takes effect on a running machine.

Sources: Talos v1.12.11, v1.13.9 and v1.14.0-rc.1, ``internal/app/machined``. ``CanApplyImmediate`` lists what needs a
reboot. Another setting applies at once if a controller acts on it, and at boot if only a sequencer task or a starting
service reads it. ``controllers/block`` leaves a volume alone once it is ready.
``k8s/manifest_apply.go`` skips Kubernetes objects that exist. ``etcd/advertised_peer.go`` changes a member's peer URL
at once, although etcd listens on the new address only after a boot.
"""

import re
from enum import StrEnum

from meshlab.live.talos.apply_modes import affects_network
from meshlab.live.talos.config_schema.minors import get_nearest_minor


class SettingEffect(StrEnum):
    """The effect of a change, from the mildest to the most severe. Plans store the values."""

    NEXT_INSTALL = "next-install"
    IMMEDIATE = "immediate"
    MANIFEST_SYNC = "manifest-sync"
    RESTARTS_KUBELET = "restarts-kubelet"
    DISRUPTIVE = "disruptive"
    RESTARTS = "restarts"
    NEXT_BOOT = "next-boot"
    UNKNOWN = "unknown"
    REBOOT = "reboot"
    VOLUME_FORMAT = "volume-format"
    IMPOSSIBLE = "impossible"
    """A `VOLUME_FORMAT` change that an existing volume cannot follow."""


EFFECT_DESCRIPTIONS = {
    SettingEffect.NEXT_INSTALL: "takes effect only when Talos is installed or the volume is created",
    SettingEffect.MANIFEST_SYNC: "takes effect only after a manifest sync",
    SettingEffect.RESTARTS_KUBELET: "restarts the kubelet; pods keep running",
    SettingEffect.DISRUPTIVE: "applies at once, and can interrupt the node or its pods",
    SettingEffect.RESTARTS: "restarts a component",
    SettingEffect.NEXT_BOOT: "takes effect only at the next boot",
    SettingEffect.UNKNOWN: "has an unknown effect, and is treated as disruptive",
    SettingEffect.IMPOSSIBLE: "cannot change on an existing volume",
}
"""What a diff says in addition to whether a reboot is needed."""

# A setting has the effect of its longest listed prefix. Outside the v1alpha1 document, a path starts with the kind.
_SETTINGS = {
    SettingEffect.NEXT_INSTALL: """
        machine.install UnattendedInstallConfig VolumeConfig.provisioning UserVolumeConfig.provisioning
        RawVolumeConfig.provisioning SwapVolumeConfig.provisioning
    """,
    SettingEffect.IMMEDIATE: """
        machine.sysctls machine.sysfs machine.nodeLabels machine.nodeAnnotations machine.nodeTaints machine.certSANs
        machine.time machine.logging machine.seccompProfiles cluster.allowSchedulingOnControlPlanes
        cluster.adminKubeconfig KubeNodeConfig.labels KubeNodeConfig.annotations KubeNodeConfig.taints SysctlConfig
        SysfsConfig TimeSyncConfig EventSinkConfig KmsgLogConfig FilesystemTrimConfig FilesystemScrubConfig
        VolumeConfig.trim VolumeConfig.scrub UserVolumeConfig.trim UserVolumeConfig.scrub
    """,
    SettingEffect.MANIFEST_SYNC: """
        cluster.proxy cluster.coreDNS cluster.network.cni.flannel KubeProxyConfig KubeCoreDNSConfig KubeFlannelCNIConfig
    """,
    SettingEffect.RESTARTS_KUBELET: "machine.kubelet.extraConfig KubeletConfig.config",
    SettingEffect.DISRUPTIVE: """
        machine.ca machine.acceptedCAs machine.network machine.kernel machine.registries
        machine.features.kubernetesTalosAPIAccess machine.features.hostDNS machine.features.imageCache
        machine.features.nodeAddressSortAlgorithm
        cluster.id cluster.secret cluster.discovery cluster.proxy.disabled cluster.coreDNS.disabled cluster.network.cni
        cluster.extraManifests cluster.extraManifestHeaders cluster.inlineManifests
        LinkConfig LinkAliasConfig DummyLinkConfig BondConfig BridgeConfig VLANConfig VRFConfig VethConfig
        WireguardConfig DHCPv4Config DHCPv6Config EthernetConfig Layer2VIPConfig HCloudVIPConfig ResolverConfig
        StaticHostConfig RoutingRuleConfig BlackholeRouteConfig BGPInstanceConfig NetworkRuleConfig
        NetworkDefaultActionConfig KubeSpanConfig KubeSpanEndpointsConfig TCPProbeConfig HTTPProbeConfig
        SideroLinkConfig DiscoveryIdentityConfig DiscoveryServiceConfig
        KubeProxyConfig.enabled KubeCoreDNSConfig.enabled KubeInlineManifestConfig KubeExternalManifestConfig
        KubeTalosAPIAccessConfig RegistryMirrorConfig RegistryTLSConfig ImageCacheConfig ImageVerificationConfig
        TrustedRootsConfig EtcFileConfig UdevRulesConfig KernelModuleConfig PCIDriverRebindConfig OOMConfig
        WatchdogTimerConfig ZswapConfig ExistingVolumeConfig ExternalVolumeConfig LVMVolumeGroupConfig
        LVMLogicalVolumeConfig RAIDArrayConfig
    """,
    SettingEffect.RESTARTS: """
        machine.kubelet machine.controlPlane machine.pods machine.network.hostname machine.features.kubePrism
        cluster.apiServer cluster.controllerManager cluster.scheduler cluster.controlPlane cluster.clusterName
        cluster.network cluster.token cluster.ca cluster.acceptedCAs cluster.aggregatorCA cluster.serviceAccount
        cluster.aescbcEncryptionSecret cluster.secretboxEncryptionSecret cluster.externalCloudProvider
        HostnameConfig KubeletConfig KubeNodeConfig KubeCredentialProviderConfig KubeStaticPodConfig KubePrismConfig
        KubeAPIServerConfig KubeAdmissionControlConfig KubeAuditPolicyConfig KubeAuthenticationConfig
        KubeAuthorizerConfig KubeEtcdEncryptionConfig KubeControllerManagerConfig KubeSchedulerConfig
        KubeClusterConfig KubeNetworkConfig KubeAPIServerCAConfig KubeAggregatorCAConfig KubeServiceAccountConfig
        ExtensionServiceConfig ContainerConfig CRIBaseRuntimeSpecConfig CRICustomizationConfig
    """,
    SettingEffect.NEXT_BOOT: """
        debug cluster.etcd machine.registries.config machine.kernel.modules.parameters KernelModuleConfig.parameters
        RegistryAuthConfig EnvironmentConfig SecurityProfileConfig VolumeConfig UserVolumeConfig RawVolumeConfig
        SwapVolumeConfig
    """,
    SettingEffect.REBOOT: """
        version persist machine.type machine.token machine.files machine.env machine.disks machine.udev
        machine.baseRuntimeSpecOverrides machine.features cluster.etcd.advertisedSubnets cluster.etcd.subnet
    """,
    SettingEffect.VOLUME_FORMAT: """
        machine.systemDiskEncryption VolumeConfig.encryption UserVolumeConfig.encryption RawVolumeConfig.encryption
        SwapVolumeConfig.encryption UserVolumeConfig.filesystem.type UserVolumeConfig.volumeType
    """,
}
_EFFECTS = {path: effect for effect, paths in _SETTINGS.items() for path in paths.split()}
_EFFECTS_BY_MINOR = {
    (1, 12): _EFFECTS,
    (1, 13): _EFFECTS,
    (1, 14): _EFFECTS
    | {"machine.udev": SettingEffect.DISRUPTIVE, "machine.baseRuntimeSpecOverrides": SettingEffect.RESTARTS},
}
_MANIFEST_INPUTS = (
    r"cluster\.(?:proxy|coreDNS|network|inlineManifests|extraManifests|externalCloudProvider\.manifests)"
    r"|machine\.features\.kubePrism|Kube(?:Proxy|CoreDNS|FlannelCNI|Network|Prism|InlineManifest|ExternalManifest)Config"
)


def changes_manifests(path: str, version: str) -> bool:
    """Return whether a path contains a setting from which Talos renders its Kubernetes manifests."""
    if re.search(r"(?:KubeSpanConfig|network\.kubespan)[.:](?:mtu|enabled)\b|document KubeSpanConfig", path):
        return "KubeFlannelCNIConfig" not in get_nearest_minor(version).unsupported_documents
    return bool(re.search(rf"\b(?:{_MANIFEST_INPUTS})\b", path))


def get_setting_effect(path: str, version: str = "") -> SettingEffect:
    """Return the effect of changing the setting at a dotted path, by default on the oldest supported Talos.

    Examples
    --------
    >>> str(get_setting_effect("cluster.etcd.extraArgs.quota-backend-bytes")), str(get_setting_effect("NewConfig.a"))
    ('next-boot', 'unknown')
    """
    effects = _EFFECTS_BY_MINOR[get_nearest_minor(version).number]
    prefix = re.sub(r"\[\d+\]", "", path)
    while prefix and prefix not in effects:
        prefix = prefix.rpartition(".")[0]
    effect = effects.get(prefix, SettingEffect.UNKNOWN)
    return SettingEffect.DISRUPTIVE if effect is SettingEffect.IMMEDIATE and affects_network(path) else effect
