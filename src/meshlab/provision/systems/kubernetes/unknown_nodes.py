"""Find Kubernetes Nodes that are not in the spec."""

from collections.abc import Collection

from meshlab.model import LiveError
from meshlab.provision.systems.context import OperationContext


def find_unknown_nodes(context: OperationContext, machines: Collection[str]) -> tuple[str, ...]:
    """Return the sorted names of the Nodes that are not in `machines`; empty if the API is unavailable."""
    try:
        nodes = context.connections.kubernetes.list("v1", "Node")
    except LiveError:
        return ()
    return tuple(
        sorted(node["metadata"]["name"] for node in nodes if node["metadata"]["name"] not in machines)
    )
