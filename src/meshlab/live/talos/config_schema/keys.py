"""The keys allowed in a Talos v1.14 machine config, as nested tables. `minors.py` lists those that older versions lack.

Each key maps to a nested table, to a list containing the table for its elements, or to None for unchecked
values (scalars, free-form maps, and Kubernetes structures that Talos passes through).
"""

from typing import Any

Table = dict[str, Any]


def _keys(names: str, **nested: Any) -> Table:
    """Build a table from space-separated keys with unchecked values and from keys with `nested` tables."""
    return dict.fromkeys(names.split()) | nested


_CERTIFICATE_AND_KEY = _keys("crt key")
_DISK_SELECTOR = _keys("size name model serial modalias uuid wwid type busPath")
_FILTERS = _keys("endpoints excludeAdvertisedNetworks")
_KUBESPAN_KEYS = "enabled advertiseKubernetesNetworks allowDownPeerBypass harvestExtraEndpoints mtu"

MACHINE: Table = _keys(
    "type token certSANs pods sysctls sysfs env udev logging kernel seccompProfiles baseRuntimeSpecOverrides nodeLabels"
    " nodeAnnotations nodeTaints registries systemDiskEncryption disks",
    ca=_CERTIFICATE_AND_KEY,
    acceptedCAs=[_keys("crt")],
    controlPlane=_keys("", controllerManager=_keys("disabled"), scheduler=_keys("disabled")),
    kubelet=_keys(
        "image clusterDNS extraArgs extraMounts extraConfig credentialProviderConfig registerWithFQDN"
        " defaultRuntimeSeccompProfileEnabled skipNodeRegistration disableManifestsDirectory",
        nodeIP=_keys("validSubnets"),
    ),
    network=_keys(
        "hostname interfaces nameservers searchDomains extraHostEntries disableSearchDomain",
        kubespan=_keys(_KUBESPAN_KEYS, filters=_FILTERS),
    ),
    install=_keys(
        "disk extraKernelArgs image extensions bootloader wipe legacyBIOSSupport grubUseUKICmdline",
        diskSelector=_DISK_SELECTOR,
    ),
    files=[_keys("content permissions path op")],
    time=_keys("disabled servers bootTimeout"),
    features=_keys(
        "rbac stableHostname apidCheckExtKeyUsage diskQuotaSupport nodeAddressSortAlgorithm",
        kubernetesTalosAPIAccess=_keys("enabled allowedRoles allowedKubernetesNamespaces"),
        kubePrism=_keys("enabled port"),
        hostDNS=_keys("enabled forwardKubeDNSToHost resolveMemberNames"),
        imageCache=_keys("localEnabled"),
    ),
)

CLUSTER: Table = _keys(
    "id secret clusterName token aescbcEncryptionSecret secretboxEncryptionSecret extraManifests extraManifestHeaders"
    " allowSchedulingOnControlPlanes",
    controlPlane=_keys("endpoint localAPIServerPort"),
    network=_keys(
        "dnsDomain podSubnets serviceSubnets",
        cni=_keys("name urls", flannel=_keys("extraArgs kubeNetworkPoliciesEnabled")),
    ),
    ca=_CERTIFICATE_AND_KEY,
    acceptedCAs=[_keys("crt")],
    aggregatorCA=_CERTIFICATE_AND_KEY,
    serviceAccount=_keys("key"),
    apiServer=_keys(
        "image extraArgs extraVolumes env certSANs disablePodSecurityPolicy admissionControl auditPolicy resources"
        " authorizationConfig"
    ),
    controllerManager=_keys("image extraArgs extraVolumes env resources"),
    proxy=_keys("disabled image mode extraArgs"),
    scheduler=_keys("image extraArgs extraVolumes env resources config"),
    discovery=_keys(
        "enabled", registries=_keys("", kubernetes=_keys("disabled"), service=_keys("disabled endpoint"))
    ),
    etcd=_keys("image extraArgs subnet advertisedSubnets listenSubnets", ca=_CERTIFICATE_AND_KEY),
    coreDNS=_keys("disabled image"),
    externalCloudProvider=_keys("enabled manifests"),
    inlineManifests=[_keys("name contents")],
    adminKubeconfig=_keys("certLifetime"),
)

V1ALPHA1: Table = _keys("version debug persist", machine=MACHINE, cluster=CLUSTER)

_PROVISIONING = _keys("grow minSize maxSize", diskSelector=_keys("match"))
_ENCRYPTION = _keys("provider keys cipher keySize blockSize options allowDiscards")
_CA = _keys("acceptedCAs", issuingCA=_keys("cert key"))

_KEYS_SINCE_1_14: dict[str, Table] = {
    "DiscoveryIdentityConfig": _keys("clusterID clusterSecret"),
    "DiscoveryServiceConfig": _keys("name endpoint"),
    "KubeAdmissionControlConfig": _keys("name configuration"),
    "KubeAggregatorCAConfig": _CA,
    "KubeAPIServerCAConfig": _CA,
    "KubeAPIServerConfig": _keys("image extraArgs env resources apiPort certExtraSANs startupProbes"),
    "KubeAuditPolicyConfig": _keys("configuration"),
    "KubeAuthenticationConfig": _keys("configuration"),
    "KubeAuthorizerConfig": _keys("name type webhook"),
    "KubeClusterConfig": _keys("clusterName endpoint"),
    "KubeControllerManagerConfig": _keys("enabled image extraArgs env resources"),
    "KubeCoreDNSConfig": _keys("enabled image"),
    "KubeCredentialProviderConfig": _keys("configuration"),
    "KubeEtcdEncryptionConfig": _keys("config"),
    "KubeExternalManifestConfig": _keys("name headers url"),
    "KubeFlannelCNIConfig": _keys(
        "backendType backendPort backendMTU backendExtraConfig resources extraArgs kubeNetworkPoliciesEnabled"
    ),
    "KubeInlineManifestConfig": _keys("name manifest"),
    "KubeletConfig": _keys("image config extraArgs clusterDNS defaultRuntimeSeccompProfileEnabled"),
    "KubeNetworkConfig": _keys(
        "dnsDomain podSubnets serviceSubnets nodeCIDRMaskSizeIPv4 nodeCIDRMaskSizeIPv6"
    ),
    "KubeNodeConfig": _keys(
        "skipNodeRegistration registerWithFQDN labels annotations taints", nodeIP=_keys("validSubnets")
    ),
    "KubePrismConfig": _keys("port tlsServerName"),
    "KubeProxyConfig": _keys("enabled image mode config extraArgs resources"),
    "KubeSchedulerConfig": _keys("enabled image config extraArgs env resources"),
    "KubeServiceAccountConfig": _keys(
        "", issuer=_keys("privateKey issuerURL"), accepted=_keys("publicKeys issuers audiences")
    ),
    "KubeStaticPodConfig": _keys("name pod"),
    "KubeTalosAPIAccessConfig": _keys("allowedRoles allowedKubernetesNamespaces"),
    "SecurityProfileConfig": _keys("workloadIsolation"),
    "SysctlConfig": _keys("params"),
    "UnattendedInstallConfig": _keys(
        "reboot", installer=_keys("image"), provisioning=_keys("wipe", diskSelector=_keys("match"))
    ),
}
DOCUMENT_KINDS_SINCE_1_14 = frozenset(_KEYS_SINCE_1_14) | frozenset(
    _keys(
        "BGPInstanceConfig CRIBaseRuntimeSpecConfig CRICustomizationConfig ContainerConfig EtcFileConfig"
        " FilesystemScrubConfig FilesystemTrimConfig HTTPProbeConfig ImageCacheConfig KernelModuleConfig"
        " LVMLogicalVolumeConfig LVMVolumeGroupConfig RAIDArrayConfig SysfsConfig UdevRulesConfig VethConfig"
    )
)

KEYS_BY_DOCUMENT_KIND: dict[str, Table | None] = {
    "HostnameConfig": _keys("auto hostname"),
    "ResolverConfig": _keys(
        "nameservers searchDomains", hostDNS=_keys("enabled forwardKubeDNSToHost resolveMemberNames")
    ),
    "KubeSpanConfig": _keys(_KUBESPAN_KEYS, filters=_FILTERS),
    "KubeSpanEndpointsConfig": _keys("extraAnnouncedEndpoints"),
    "UserVolumeConfig": _keys(
        "name volumeType trim scrub",
        provisioning=_PROVISIONING,
        filesystem=_keys("type projectQuotaSupport xfs"),
        encryption=_ENCRYPTION,
        mount=_keys("disableAccessTime secure"),
    ),
    "VolumeConfig": _keys(
        "name filesystem trim scrub", provisioning=_PROVISIONING, encryption=_ENCRYPTION, mount=None
    ),
    "NetworkDefaultActionConfig": _keys("ingress"),
    "NetworkRuleConfig": _keys(
        "name", portSelector=_keys("ports protocol"), ingress=[_keys("subnet except")]
    ),
    "SideroLinkConfig": _keys("apiUrl uniqueToken"),
    "EventSinkConfig": _keys("endpoint"),
    "KmsgLogConfig": _keys("name url"),
    "ExtensionServiceConfig": _keys("name environment", configFiles=[_keys("content mountPath")]),
    "TrustedRootsConfig": _keys("name certificates"),
    **_KEYS_SINCE_1_14,
}
"""Documents whose keys are checked."""

UNCHECKED_DOCUMENT_KINDS = (DOCUMENT_KINDS_SINCE_1_14 - _KEYS_SINCE_1_14.keys()) | frozenset(
    _keys(
        "LinkConfig DHCPv4Config DHCPv6Config TimeSyncConfig StaticHostConfig RoutingRuleConfig"
        " BlackholeRouteConfig VRFConfig VLANConfig BondConfig BridgeConfig DummyLinkConfig WireguardConfig"
        " LinkAliasConfig EthernetConfig Layer2VIPConfig HCloudVIPConfig TCPProbeConfig RawVolumeConfig"
        " ExistingVolumeConfig ExternalVolumeConfig SwapVolumeConfig ZswapConfig EnvironmentConfig WatchdogTimerConfig"
        " OOMConfig ImageVerificationConfig RegistryMirrorConfig RegistryAuthConfig RegistryTLSConfig"
        " PCIDriverRebindConfig"
    )
)
"""Documents that Talos knows and meshlab neither writes nor reads: their content is not checked."""
