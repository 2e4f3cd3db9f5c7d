"""Differences between the Talos minor versions that meshlab can provision."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.model.errors import MeshlabError
from meshlab.review.versions.compatibility import numbers, span, spans, written

Number = tuple[int, int]


class UnknownTalos(MeshlabError, ValueError):
    """meshlab cannot generate a machine config for this Talos version."""


@dataclass(frozen=True)
class Minor:
    """The capabilities of one Talos minor version.

    Attributes
    ----------
    mesh_document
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

    number: Number
    mesh_document: bool = True
    own_maintenance_api: bool = False
    lacking_documents: frozenset[str] = frozenset()
    lacking_keys: frozenset[str] = frozenset()
    listed_arguments: bool = True
    lacking_services: frozenset[str] = frozenset()


POLICIES = "cluster.network.cni.flannel.kubeNetworkPoliciesEnabled"
MINORS: Mapping[Number, Minor] = {
    minor.number: minor
    for minor in (
        Minor(
            (1, 12),
            mesh_document=False,
            own_maintenance_api=True,
            lacking_documents=frozenset(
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
            lacking_keys=frozenset(
                {
                    POLICIES,
                    "UserVolumeConfig.mount",
                    "VolumeConfig.mount",
                }
            ),
            listed_arguments=False,
            lacking_services=frozenset(
                {"machine.DebugService", "machine.ImageService", "machine.LifecycleService"}
            ),
        ),
        Minor((1, 13)),
    )
}

LATER = (
    "since 1.14 the installer comes from Image Factory and no longer from ghcr.io, the configuration has documents of"
    " its own for Kubernetes, discovery and installation, and etcd is 3.7"
)
"""Source: v1.14.0-rc.1 hack/release.toml."""


def mismatch(talos: str, kubernetes: str) -> str:
    """Return a message if `data/versions.csv` lists the two versions as incompatible, or an empty string.

    Talos rejects such a config at runtime (v1.12.6 and v1.13.9 v1alpha1_validation.go, RuntimeValidate), but
    `talosctl validate` accepts it.
    """
    for row in spans():
        applies = (row.what, row.needs, row.version) == ("talos", "kubernetes", numbers(talos)[:2])
        if applies and not row.has(numbers(kubernetes)[:2]):
            supported_range = f"{written(row.lowest)} to {written(row.highest)}"
            return f"Talos {talos} runs Kubernetes {supported_range}, and not {kubernetes}"
    return ""


def unmanaged(software: str, version: str) -> str:
    """Explain why `apply` cannot manage a version of ``talos`` or ``kubernetes``; empty if it can."""
    supported = span("meshlab", software)
    assert supported is not None
    if supported.has(numbers(version)[:2]):
        return ""
    name = software.capitalize()
    return (
        f"meshlab manages {name} {written(supported.lowest)} to {written(supported.highest)}. On {name} {version},"
        " `meshlab apply` could no longer replace a machine or unseal Vault"
    )


def minor(version: str) -> Minor:
    """Return the capabilities of a version such as ``v1.13.9``. Raise `UnknownTalos` if it is unsupported."""
    match = re.match(r"v?(\d+)\.(\d+)(?:\.|$)", version)
    number = (int(match[1]), int(match[2])) if match else (0, 0)
    if number in MINORS:
        return MINORS[number]
    supported = " and ".join(f"{major}.{minor_number}" for major, minor_number in sorted(MINORS))
    reason = f": {LATER}" if number > max(MINORS) else ""
    raise UnknownTalos(
        f"Talos {version or '(no version)'} cannot be brought up{reason}."
        f" meshlab writes configurations for Talos {supported};"
        " name a release of one of them in the spec (versions: talos). If the cluster already runs another version,"
        " keep that version in the spec and configure it with talosctl or Omni"
    )
