"""What differs between the minor releases of Talos that meshlab can bring up: a row each, from their sources."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.model.errors import MeshlabError
from meshlab.review.versions.compatibility import numbers, span, spans, written

Number = tuple[int, int]


class UnknownTalos(MeshlabError, ValueError):
    """There is no configuration to be written for that version of Talos; says which there are, and what to do."""


@dataclass(frozen=True)
class Minor:
    """One minor release.

    Attributes
    ----------
    mesh_document
        The mesh's settings are a `KubeSpanConfig` document (v1.13.9 pkg/machinery/config/contract.go,
        KubeSpanMultidocConfig); before, they are in `machine.network.kubespan`.
    own_maintenance_api
        A machine without configuration runs a small server of its own (v1.12.11 internal/app/maintenance/server.go),
        which tells its version to nobody but an administrator; since 1.13 it is the usual API, for readers.
    lacking_documents
        Kinds of documents that later minors have and this one refuses.
    lacking_keys
        Likewise keys, by their paths; those of a document begin with its kind.
    listed_arguments
        One of a program's `extraArgs` may have a list of values (v1.13.9 v1alpha1_types.go, Args).
    lacking_services
        Services of the API that later minors have.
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
"""Why a later one is not simply the same (v1.14.0-rc.1 hack/release.toml)."""


def mismatch(talos: str, kubernetes: str) -> str:
    """Says that a Talos does not run a Kubernetes (`data/versions.csv`); nothing where it does, or the table lacks it.

    Talos refuses a configuration with such an image (v1.12.6 and v1.13.9 v1alpha1_validation.go, RuntimeValidate), of
    which `talosctl validate` says nothing.
    """
    for row in spans():
        own = (row.what, row.needs, row.version) == ("talos", "kubernetes", numbers(talos)[:2])
        if own and not row.has(numbers(kubernetes)[:2]):
            runs = f"{written(row.lowest)} to {written(row.highest)}"
            return f"Talos {talos} runs Kubernetes {runs}, and not {kubernetes}"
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
    """Gives what a version of Talos, such as ``v1.13.9``, is like.

    Raises
    ------
    UnknownTalos
        It is none of `MINORS`.
    """
    found = re.match(r"v?(\d+)\.(\d+)(?:\.|$)", version)
    number = (int(found[1]), int(found[2])) if found else (0, 0)
    if number in MINORS:
        return MINORS[number]
    known = " and ".join(f"{major}.{below}" for major, below in sorted(MINORS))
    why = f": {LATER}" if number > max(MINORS) else ""
    raise UnknownTalos(
        f"Talos {version or '(no version)'} cannot be brought up{why}. meshlab writes configurations for Talos {known};"
        " name a release of one of them in the spec (versions: talos). If the cluster already runs another version,"
        " keep that version in the spec and configure it with talosctl or Omni"
    )
