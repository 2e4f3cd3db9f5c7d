"""The types of resources that the emulated Omni knows."""

from __future__ import annotations

from meshlab.live.omni.resources import OMNI_TYPES
from meshlab.live.talos.resources import ResourceType

_NEVER_ANY = (
    "ControlPlaneStatuses",
    "KernelArgs",
    "KubernetesHealthChecks",
    "KubernetesManifestGroups",
    "LoadBalancerStatuses",
)
"""What omnictl looks at beside; there are none of them here."""

KINDS = {
    **OMNI_TYPES,
    **{
        f"{name}.omni.sidero.dev": ResourceType(f"{name}.omni.sidero.dev", "default", "", "")
        for name in _NEVER_ANY
    },
    "Notifications.omni.sidero.dev": ResourceType("Notifications.omni.sidero.dev", "ephemeral", "", ""),
}
