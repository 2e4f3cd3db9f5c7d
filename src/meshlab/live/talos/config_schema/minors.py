"""Differences between the Talos minor versions that meshlab can provision."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.model.errors import MeshlabError
from meshlab.review.compatibility import (
    find_compatibility_range,
    format_version,
    load_compatibility_ranges,
    parse_version,
)

MinorVersion = tuple[int, int]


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
    """

    number: MinorVersion
    has_kubespan_document: bool = True
    separate_maintenance_api: bool = False
    unsupported_documents: frozenset[str] = frozenset()
    unsupported_keys: frozenset[str] = frozenset()
    allows_list_arguments: bool = True
    unsupported_services: frozenset[str] = frozenset()


NETWORK_POLICIES_KEY = "cluster.network.cni.flannel.kubeNetworkPoliciesEnabled"
MINORS: Mapping[MinorVersion, TalosMinor] = {
    minor.number: minor
    for minor in (
        TalosMinor(
            (1, 12),
            has_kubespan_document=False,
            separate_maintenance_api=True,
            unsupported_documents=frozenset(
                {
                    "BlackholeRouteConfig",
                    "EnvironmentConfig",
                    "ExternalVolumeConfig",
                    "ImageVerificationConfig",
                    "KubeSpanConfig",
                    "RoutingRuleConfig",
                    "TCPProbeConfig",
                    "VRFConfig",
                }
            ),
            unsupported_keys=frozenset(
                {
                    NETWORK_POLICIES_KEY,
                    "UserVolumeConfig.mount",
                    "VolumeConfig.mount",
                }
            ),
            allows_list_arguments=False,
            unsupported_services=frozenset(
                {"machine.DebugService", "machine.ImageService", "machine.LifecycleService"}
            ),
        ),
        TalosMinor((1, 13)),
    )
}

NEWER_VERSION_REASON = (
    "since 1.14 the installer comes from Image Factory and no longer from ghcr.io, the configuration has documents of"
    " its own for Kubernetes, discovery and installation, and etcd is 3.7"
)
"""Source: v1.14.0-rc.1 hack/release.toml."""


def explain_version_mismatch(talos: str, kubernetes: str) -> str:
    """Return a message if `data/versions.csv` lists the two versions as incompatible, or an empty string.

    Talos rejects such a config at runtime (v1.12.6 and v1.13.9 v1alpha1_validation.go, RuntimeValidate), but
    `talosctl validate` accepts it.
    """
    for row in load_compatibility_ranges():
        applies = (row.subject, row.dependency, row.version) == (
            "talos",
            "kubernetes",
            parse_version(talos)[:2],
        )
        if applies and not row.includes(parse_version(kubernetes)[:2]):
            supported_range = f"{format_version(row.lowest)} to {format_version(row.highest)}"
            return f"Talos {talos} runs Kubernetes {supported_range}, and not {kubernetes}"
    return ""


def explain_unmanaged_version(software: str, version: str) -> str:
    """Explain why `apply` cannot manage a version of ``talos`` or ``kubernetes``; empty if it can."""
    supported = find_compatibility_range("meshlab", software)
    assert supported is not None
    if supported.includes(parse_version(version)[:2]):
        return ""
    name = software.capitalize()
    return (
        f"meshlab manages {name} {format_version(supported.lowest)} to {format_version(supported.highest)}."
        f" On {name} {version}, `meshlab apply` could no longer replace a machine or unseal Vault"
    )


def get_minor(version: str) -> TalosMinor:
    """Return the capabilities of a version such as ``v1.13.9``. Raise `UnknownTalos` if it is unsupported."""
    match = re.match(r"v?(\d+)\.(\d+)(?:\.|$)", version)
    number = (int(match[1]), int(match[2])) if match else (0, 0)
    if number in MINORS:
        return MINORS[number]
    supported = " and ".join(f"{major}.{minor_number}" for major, minor_number in sorted(MINORS))
    reason = f": {NEWER_VERSION_REASON}" if number > max(MINORS) else ""
    raise UnknownTalos(
        f"Talos {version or '(no version)'} cannot be brought up{reason}."
        f" meshlab writes configurations for Talos {supported};"
        " name a release of one of them in the spec (versions: talos). If the cluster already runs another version,"
        " keep that version in the spec and configure it with talosctl or Omni"
    )
