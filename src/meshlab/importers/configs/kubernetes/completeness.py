"""Find the nodes, pods and volumes that a cluster snapshot is missing.

The evidence is the record of which reads succeeded, and contradictions between objects. Each finding is a gap:
a "key: reason" note that limits what analyses can conclude.
"""

from collections import Counter
from collections.abc import Iterator

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import as_mappings, as_number, as_string, as_strings, dig
from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.importers.configs.kubernetes.nodes import is_not_ready
from meshlab.importers.configs.kubernetes.objects import Index, get_claim, has_name
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Detail, Outcome, Record, Snapshot
from meshlab.importers.snapshot.kinds import WORKLOAD_KINDS
from meshlab.model.assumptions.scope import ASSUMED, NODE_STATES, NODES, WORKLOADS

_CONTROLLERS = ("Deployment", "StatefulSet", "DaemonSet")
_UNATTACHED_VOLUME_KEYS = {
    "name",
    "configMap",
    "secret",
    "projected",
    "downwardAPI",
    "emptyDir",
    "hostPath",
    "nfs",
}


def is_running_cluster(snapshot: Snapshot) -> bool:
    """Return whether a snapshot describes a running cluster, rather than only manifests."""
    if snapshot.get_records("Node") or any(pod.live for pod in snapshot.get_records("Pod")):
        return True
    if any(read.at is not None or read.outcome == Outcome.DENIED for read in snapshot.reads):
        return True
    return any(_count_existing_pods(record) for kind in _CONTROLLERS for record in snapshot.get_records(kind))


def coverage_gaps(index: Index, groups: list[PodSet]) -> tuple[str, ...]:
    """Return a gap for each part of the cluster that the snapshot lacks; see `meshlab.model.assumptions.scope`."""
    snapshot = index.snapshot
    scheduled_pods = [pod for group in groups for pod in group.pods if pod.live and pod.node]
    workload_reasons = (
        *_unread_workloads(snapshot),
        *_unmounted_volumes(snapshot),
        *_missing_pods(groups),
        *_unread_volumes(index, scheduled_pods),
    )
    gaps = (
        *_node_gaps(snapshot, scheduled_pods),
        *(f"{WORKLOADS}: {reason}" for reason in workload_reasons),
        *(f"{ASSUMED}: {reason}" for reason in _assumptions(snapshot, groups)),
    )
    return tuple(dict.fromkeys(gaps))


def read_failed(snapshot: Snapshot, kind: str) -> bool:
    """Return whether listing a kind was denied or failed."""
    failures = (Outcome.DENIED, Outcome.FAILED)
    return any(read.kind == kind and read.outcome in failures for read in snapshot.reads)


def _node_gaps(snapshot: Snapshot, pods: list[Record]) -> Iterator[str]:
    nodes = snapshot.get_records("Node")
    if reason := snapshot.why_unread("Node"):
        yield f"{NODES if nodes else NODE_STATES}: {reason}"
    if not all(map(has_name, nodes)):
        yield f"{NODES}: a Node has no valid name"
    hosts = {pod.node for pod in pods}
    if nodes and (unlisted := sorted(hosts - {node.name for node in nodes})):
        yield f"{NODES}: pods run on nodes that were not read ({join_truncated(map(normalize_name, unlisted), 3)})"
    unreported = sorted(normalize_name(node.name) for node in nodes if is_not_ready(node) is None)
    if unreported and len(unreported) == len(nodes):
        yield f"{ASSUMED}: the export has no node conditions, so all nodes are assumed Ready"
    elif unreported:
        yield f"{NODE_STATES}: no Ready condition was read for {join_truncated(unreported, 3)}"


def _unread_workloads(snapshot: Snapshot) -> Iterator[str]:
    if reason := snapshot.why_unread("Pod"):
        yield reason
    if not all(map(has_name, snapshot.get_records("Pod"))):
        yield "a Pod has no valid name"
    if failed := [
        kind for kind in WORKLOAD_KINDS if kind not in ("Node", "Pod") and read_failed(snapshot, kind)
    ]:
        yield f"cannot list {', '.join(failed)} objects"


def _unmounted_volumes(snapshot: Snapshot) -> Iterator[str]:
    """Compare counts, because volume handles can be matched to pods only if the PersistentVolumes were read."""
    mount_counts: Counter[str] = Counter()
    for pod in snapshot.get_records("Pod"):
        if pod.detail < Detail.FULL:
            return  # Tables and descriptions do not supply all of a pod's volume sources.
        for volume in as_mappings(pod.get("spec", "volumes")):
            mount_counts[pod.node] += any(
                source for key, source in volume.items() if key not in _UNATTACHED_VOLUME_KEYS
            )
    unexplained_count = sum(
        max(0, len(as_strings(node.status.get("volumesInUse"))) - mount_counts[node.name])
        for node in snapshot.get_records("Node")
        if not is_not_ready(node)  # its status is stale
    )
    if unexplained_count:
        yield f"the nodes have volumes in use that no imported pod mounts ({unexplained_count:,})"


def _count_existing_pods(controller: Record) -> float:
    key = {"DaemonSet": "currentNumberScheduled", "Job": "active"}.get(controller.kind, "replicas")
    return as_number(controller.status.get(key))


def _missing_pods(groups: list[PodSet]) -> Iterator[str]:
    names = sorted(
        f"{normalize_name(group.namespace)}/{normalize_name(group.name)}"
        for group in groups
        if group.owner and _count_existing_pods(group.owner) > len(group.pods) + group.finished_count
    )
    if names:
        yield f"controllers report pods that were not read ({join_truncated(names, 3)})"


def _unread_volumes(index: Index, pods: list[Record]) -> Iterator[str]:
    """A volume decides where its pod can move, and only a claim or a PersistentVolume describes it."""
    claims_with_volume = set(map(get_claim, index.get_records("PersistentVolume")))
    unread_claims = set()
    for pod in pods:
        for volume in as_mappings(pod.get("spec", "volumes")):
            name = as_string(dig(volume, "persistentVolumeClaim", "claimName"))
            if not name or (pod.namespace, name) in claims_with_volume:
                continue
            claim = index.find("PersistentVolumeClaim", pod.namespace, name)
            volume_name = as_string(claim.get("spec", "volumeName")) if claim else ""
            if claim is None or (volume_name and not index.find("PersistentVolume", "", volume_name)):
                unread_claims.add(f"{normalize_name(pod.namespace)}/{normalize_name(name)}")
    if unread_claims:
        yield f"mounted claims or their volumes were not read ({join_truncated(sorted(unread_claims), 3)})"


def _assumptions(snapshot: Snapshot, groups: list[PodSet]) -> Iterator[str]:
    if not snapshot.covers("Pod"):
        return
    owners = {group.kind for group in groups if group.owner is None}
    if absent := [kind for kind in _CONTROLLERS if kind in owners and not snapshot.covers(kind)]:
        yield f"without all {', '.join(absent)} objects, only the pods that exist are counted"
