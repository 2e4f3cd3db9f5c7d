"""Build the selectors that pin pods and volumes to nodes."""

from collections.abc import Iterable
from typing import Any

HOSTNAME_LABEL = "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def build_node_selector(nodes: Iterable[str]) -> dict[str, Any]:
    """Return the selector of a node affinity that matches only these nodes."""
    term = {"key": HOSTNAME_LABEL, "operator": "In", "values": list(nodes)}
    return {"nodeSelectorTerms": [{"matchExpressions": [term]}]}
