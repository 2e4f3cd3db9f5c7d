"""How Talos applies a change to a machine config: what try mode accepts, and what can cut off a machine.

Source: v1.13.9 ``internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_runtime.go``, ``CanApplyImmediate``. All of
``cluster`` and every separate document apply without a reboot.
"""

import re
from collections.abc import Mapping
from typing import Any

IMMEDIATE_MACHINE_KEYS = frozenset(
    (
        *("ca", "acceptedCAs", "time", "certSANs", "install", "network", "sysfs", "sysctls", "logging"),
        *("controlPlane", "kubelet", "kernel", "registries", "pods", "seccompProfiles"),
        *("nodeAnnotations", "nodeLabels", "nodeTaints"),
    )
)
IMMEDIATE_FEATURES = frozenset(
    ("kubernetesTalosAPIAccess", "kubePrism", "hostDNS", "imageCache", "nodeAddressSortAlgorithm")
)
_NETWORK_PATH_PATTERN = re.compile(
    r"machine\.network\b|(?:machine\.kubelet\.|KubeNodeConfig[.:])nodeIP\b"
    r"|(?:machine\.sysctls|SysctlConfig(?:[.:]params)?)[.:](?:/?net[./]|\$patch)"
    r"|(?:machine\.sysfs|SysfsConfig(?:[.:]params)?)[.:](?:.*\bnet[./]|\$patch)"
    r"|(?:Link|LinkAlias|DummyLink|Bond|Bridge|VLAN|VRF|Veth|Wireguard|DHCPv[46]|Ethernet|Layer2VIP|HCloudVIP|Resolver"
    r"|RoutingRule|BlackholeRoute|BGPInstance|NetworkRule|NetworkDefaultAction|KubeSpan|KubeSpanEndpoints)Config\b"
)


def affects_network(path: str) -> bool:
    """Return whether a mistake in the setting at a dotted path, or in a document, can make a machine unreachable."""
    return bool(_NETWORK_PATH_PATTERN.match(path))


def without_reboot_changes(desired: Mapping[str, Any], live: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `desired` ``machine`` section with the `live` value of every setting that needs a reboot."""

    def combine(new: Mapping[str, Any], old: Mapping[str, Any], immediate: frozenset[str]) -> dict[str, Any]:
        retained = {key: value for key, value in old.items() if key not in immediate}
        return retained | {key: value for key, value in new.items() if key in immediate}

    features = combine(desired.get("features") or {}, live.get("features") or {}, IMMEDIATE_FEATURES)
    return combine(desired, live, IMMEDIATE_MACHINE_KEYS) | {"features": features}
