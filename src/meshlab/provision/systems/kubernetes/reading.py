"""Read Kubernetes objects into a `Snapshot` for a plan step.

An object kind that could not be listed fails the step instead of appearing empty.
"""

from meshlab.importers.snapshot import Coverage, Outcome, Record, Snapshot
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.live.kubernetes_snapshot import list_kind
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.permissions import Permission, get_resource_name

MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
"""The annotation of a static pod's copy in the API."""


def read_kinds(
    context: OperationContext, action: str, *kinds: str, namespace: str = "", node: str = ""
) -> Snapshot:
    """Return a snapshot that covers all these kinds, optionally in one namespace or for the pods of one node.

    Raises
    ------
    StepFailed
        A list was denied, or failed and may be retried.
    """
    with translate_kubernetes_errors(action):
        api = context.connections.kubernetes
    records: list[Record] = []
    reads: list[Coverage] = []
    for kind in kinds:
        kind_snapshot = list_kind(api, kind, namespace, node=node)
        for read in kind_snapshot.reads:
            if read.outcome is Outcome.DENIED:
                raise StepFailed(f"{action}: {read.detail}")
            if read.outcome is not Outcome.READ:
                raise StepFailed(f"{action}: {read.detail}", "retry", unresponsive=True)
        records += kind_snapshot
        reads += kind_snapshot.reads
    return Snapshot(records, reads)


def get_read_permissions(*kinds: str) -> set[Permission]:
    """Return the permissions that `read_kinds` needs."""
    return {
        Permission("kubernetes", "list", get_resource_name(kind, KUBERNETES_KINDS[kind].group))
        for kind in kinds
    }


def find_node(snapshot: Snapshot, name: str, address: str = "") -> Record | None:
    """Return a machine's Node by name, or by address if meshlab did not name it."""
    if node_by_name := snapshot.find("Node", "", name):
        return node_by_name
    for node in snapshot.get_records("Node"):
        if any(entry.get("address") == address for entry in node.status.get("addresses") or ()):
            return node
    return None


def is_static(pod: Record) -> bool:
    """Return whether the kubelet runs a pod independently of the API."""
    return pod.get("metadata", "annotations", MIRROR_ANNOTATION) is not None
