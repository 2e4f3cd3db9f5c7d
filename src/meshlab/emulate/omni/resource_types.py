"""The resource types registered in the emulated Omni."""

from meshlab.live.omni.resources import OMNI_TYPES
from meshlab.live.talos.resources import ResourceType

_ALWAYS_EMPTY_TYPES = (
    "ControlPlaneStatuses",
    "KernelArgs",
    "KubernetesHealthChecks",
    "KubernetesManifestGroups",
    "LoadBalancerStatuses",
)
"""Types that omnictl queries but the emulator never populates."""

RESOURCE_TYPES = {
    **OMNI_TYPES,
    **{
        f"{name}.omni.sidero.dev": ResourceType(f"{name}.omni.sidero.dev", "default", "", "")
        for name in _ALWAYS_EMPTY_TYPES
    },
    "Notifications.omni.sidero.dev": ResourceType("Notifications.omni.sidero.dev", "ephemeral", "", ""),
}
