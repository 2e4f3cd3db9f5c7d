"""Differences between the Talos minor versions that meshlab can provision.

`contributing/guide.md` explains how to add the next version.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from meshlab.base.errors import MeshlabError
from meshlab.live.talos.config_schema.keys import DOCUMENT_KINDS_SINCE_1_14
from meshlab.model.topology import Topology
from meshlab.review.compatibility import format_version, load_compatibility_ranges, parse_version

MinorVersion = tuple[int, int]

LEGACY_INSTALLER = "ghcr.io/siderolabs/installer"
FACTORY_INSTALLER = (
    "factory.talos.dev/metal-installer/376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba"
)
"""Image Factory's installer without extensions (v1.14.1 pkg/images/images.go)."""
COREDNS_IMAGE = "registry.k8s.io/coredns/coredns"
FLANNEL_IMAGE = "ghcr.io/siderolabs/flannel"
NETWORK_POLICY_IMAGE = "registry.k8s.io/networking/kube-network-policies"
PAUSE_IMAGE = "registry.k8s.io/pause"


class UnknownTalos(MeshlabError, ValueError):
    """meshlab cannot generate a machine config for this Talos version."""


@dataclass(frozen=True)
class TalosMinor:
    """The capabilities of one Talos minor version.

    Attributes
    ----------
    has_kubespan_document
        KubeSpan is configured in a `KubeSpanConfig` document instead of `machine.network.kubespan`
        (v1.13.9 pkg/machinery/config/contract.go, KubeSpanMultidocConfig).
    separate_maintenance_api
        Maintenance mode runs a separate server that reports its version only to admins
        (v1.12.11 internal/app/maintenance/server.go). Since 1.13 it serves the regular API with the reader role.
    unsupported_documents
        Document kinds that were added in later versions.
    unsupported_keys
        Dotted key paths that were added later. Outside the v1alpha1 document they start with the kind.
    allows_list_arguments
        An `extraArgs` value may be a list (v1.13.9 v1alpha1_types.go, Args).
    unsupported_services
        gRPC services that were added later.
    installer
        The repository of the default installer. The one on ghcr.io ends with 1.13 (v1.14.1 hack/release.toml).
    etcd_http_port
        The port of etcd's `/metrics` and `/health` (v1.14.1 pkg/machinery/constants, EtcdClientHTTPPort).
    generates_kubernetes_documents
        A cluster that is created with this version has the documents of `documents.py` instead of v1alpha1 fields
        (v1.14.1 pkg/machinery/config/contract.go, MultidocKubernetesConfigSupported).
    reboots_to_apply
        `ApplyConfiguration` reboots for some changes. Since 1.14 it accepts every change without a reboot and
        rejects the mode `reboot` (v1.14.1 v1alpha1_server.go).
    system_volumes
        The names that a `VolumeConfig` may have (v1.14.1 config/types/block/volume_config.go).
    filesystems
        The filesystem types of a user volume.
    bundled_tags
        The image tags that are compiled into a patch release, by its number (pkg/images/list.go).
    """

    number: MinorVersion
    has_kubespan_document: bool = True
    separate_maintenance_api: bool = False
    unsupported_documents: frozenset[str] = frozenset()
    unsupported_keys: frozenset[str] = frozenset()
    allows_list_arguments: bool = True
    unsupported_services: frozenset[str] = frozenset()
    installer: str = FACTORY_INSTALLER
    etcd_http_port: int = 2383
    generates_kubernetes_documents: bool = True
    reboots_to_apply: bool = False
    system_volumes: tuple[str, ...] = ("STATE", "EPHEMERAL", "IMAGECACHE", "ETCD", "CRI", "KUBELET", "LOG")
    filesystems: tuple[str, ...] = ("xfs", "ext4", "btrfs")
    bundled_tags: Mapping[int, Mapping[str, str]] = field(default_factory=dict, hash=False)


NETWORK_POLICIES_KEY = "cluster.network.cni.flannel.kubeNetworkPoliciesEnabled"

# The defaults of `TalosMinor` describe the newest version. Each older one lists how it differs from its successor.
_TALOS_1_14 = TalosMinor(
    (1, 14),
    bundled_tags={
        1: {
            COREDNS_IMAGE: "v1.14.7",
            PAUSE_IMAGE: "3.10.2",
            FLANNEL_IMAGE: "0.28.9",
            NETWORK_POLICY_IMAGE: "v1.1.1",
        }
    },
)
_TALOS_1_13 = replace(
    _TALOS_1_14,
    number=(1, 13),
    unsupported_documents=DOCUMENT_KINDS_SINCE_1_14,
    unsupported_keys=frozenset(
        {
            "ResolverConfig.hostDNS",
            "UserVolumeConfig.encryption.allowDiscards",
            "UserVolumeConfig.filesystem.xfs",
            "UserVolumeConfig.scrub",
            "UserVolumeConfig.trim",
            "VolumeConfig.encryption.allowDiscards",
            "VolumeConfig.filesystem",
            "VolumeConfig.scrub",
            "VolumeConfig.trim",
        }
    ),
    installer=LEGACY_INSTALLER,
    etcd_http_port=2379,
    generates_kubernetes_documents=False,
    reboots_to_apply=True,
    system_volumes=("STATE", "EPHEMERAL", "IMAGECACHE"),
    filesystems=("xfs", "ext4"),
    bundled_tags={
        9: {
            COREDNS_IMAGE: "v1.14.6",
            PAUSE_IMAGE: "3.10.1",
            FLANNEL_IMAGE: "0.28.8",
            NETWORK_POLICY_IMAGE: "v1.1.0",
        }
    },
)
_TALOS_1_12 = replace(
    _TALOS_1_13,
    number=(1, 12),
    has_kubespan_document=False,
    separate_maintenance_api=True,
    unsupported_documents=_TALOS_1_13.unsupported_documents
    | {
        "BlackholeRouteConfig",
        "EnvironmentConfig",
        "ExternalVolumeConfig",
        "ImageVerificationConfig",
        "KubeSpanConfig",
        "RoutingRuleConfig",
        "TCPProbeConfig",
        "VRFConfig",
    },
    unsupported_keys=_TALOS_1_13.unsupported_keys
    | {NETWORK_POLICIES_KEY, "UserVolumeConfig.mount", "VolumeConfig.mount"},
    allows_list_arguments=False,
    unsupported_services=frozenset(
        {"machine.DebugService", "machine.ImageService", "machine.LifecycleService"}
    ),
    bundled_tags={6: {COREDNS_IMAGE: "v1.13.2", PAUSE_IMAGE: "3.10", FLANNEL_IMAGE: "v0.27.4"}},
)
MINORS: Mapping[MinorVersion, TalosMinor] = {
    minor.number: minor for minor in (_TALOS_1_12, _TALOS_1_13, _TALOS_1_14)
}


def get_nearest_minor(version: str) -> TalosMinor:
    """Return the capabilities of a version, or of the nearest supported one. For reading from any cluster."""
    number = parse_version(version)[:2]
    return MINORS[max((known for known in MINORS if known <= number), default=min(MINORS))]


def get_default_installer(version: str) -> str:
    """Return the installer image without extensions for a version such as ``v1.14.1``."""
    return f"{get_nearest_minor(version).installer}:{version}"


def get_bundled_tags(version: str) -> Mapping[str, str]:
    """Return the tags of the images that are compiled into a release, by repository. Empty if they are unknown."""
    number = parse_version(version)
    minor = get_nearest_minor(version)
    return minor.bundled_tags.get(number[2], {}) if number[:-1] == minor.number else {}


def explain_version_mismatch(talos: str, kubernetes: str, topology: Topology | None = None) -> str:
    """Return a message if the version table lists the two versions as incompatible, or an empty string.

    Talos rejects such a config at runtime (v1.12.6 and v1.13.9 v1alpha1_validation.go, RuntimeValidate), but
    `talosctl validate` accepts it.
    """
    minor = parse_version(talos)[:2]
    for row in load_compatibility_ranges(topology):
        applies = (row.subject, row.dependency, row.version) == ("talos", "kubernetes", minor)
        if applies and not row.includes(parse_version(kubernetes)[:2]):
            supported_range = f"{format_version(row.lowest)} to {format_version(row.highest)}"
            return f"Talos {talos} runs Kubernetes {supported_range}, and not {kubernetes}"
    return ""


def get_minor(version: str) -> TalosMinor:
    """Return the capabilities of a version such as ``v1.13.9``. A newer version has those of the newest known.

    Raises
    ------
    UnknownTalos
        The version is too old, or is not a version.
    """
    if re.match(r"v?\d+\.\d+(?:\.|$)", version) and parse_version(version) >= min(MINORS):
        return get_nearest_minor(version)
    supported = f"{format_version(min(MINORS))} to {format_version(max(MINORS))}"
    raise UnknownTalos(
        f"Talos {version or '(no version)'} cannot be brought up."
        f" meshlab writes configurations for Talos {supported};"
        " name a release of one of them in the spec (versions: talos). If the cluster already runs another version,"
        " keep that version in the spec and configure it with talosctl or Omni"
    )
