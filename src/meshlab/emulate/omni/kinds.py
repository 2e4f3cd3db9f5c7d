"""The resource types registered in the emulated Omni."""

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
"""Types that omnictl queries but the emulator never populates."""

KINDS = {
    **OMNI_TYPES,
    **{
        f"{name}.omni.sidero.dev": ResourceType(f"{name}.omni.sidero.dev", "default", "", "")
        for name in _NEVER_ANY
    },
    "Notifications.omni.sidero.dev": ResourceType("Notifications.omni.sidero.dev", "ephemeral", "", ""),
}
