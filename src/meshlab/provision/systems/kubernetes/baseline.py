"""Record which workloads are Ready before nodes go down, and compare a later snapshot with that record."""

import hashlib
from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from meshlab.base.parsing.coercion import dig
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.importers.snapshot.health import replica_counts
from meshlab.live.chains import get_chain_role, get_pinned_machine
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.provision.systems.kubernetes.reading import is_static

CONTROLLERS = ("ReplicaSet", "Deployment", "StatefulSet", "DaemonSet")
KINDS = ("Node", "Pod", *CONTROLLERS)
GUARD_KINDS = (*KINDS, "PodDisruptionBudget", "PersistentVolume", "PersistentVolumeClaim", "StorageClass")
"""The kinds from which the application guard simulates the loss of a node."""


@dataclass(frozen=True)
class Baseline:
    """The workloads of some nodes, as plain JSON for the journal.

    A workload is named ``KIND/NAMESPACE/NAME``. A DaemonSet counts once per node, with the suffix ``/NODE``.

    Attributes
    ----------
    ready
        The cluster-wide number of Ready pods of each workload that has a Ready pod on the nodes.
    degraded
        The workloads that already have an unready pod, on any node.
    boot_ids
        The boot ID of each of the nodes.
    containers
        A digest of the running containers of each Ready pod on the nodes.
    """

    ready: dict[str, int] = field(default_factory=dict)
    degraded: list[str] = field(default_factory=list)
    boot_ids: dict[str, str] = field(default_factory=dict)
    containers: list[str] = field(default_factory=list)

    @classmethod
    def from_snapshot(cls, snapshot: Snapshot, nodes: Collection[Record]) -> Baseline:
        """Record the workloads of these Nodes from a snapshot that covers `KINDS`."""
        boot_ids = {node.name: get_boot_id(node) for node in nodes}
        counts: Counter[str] = Counter()
        affected_workloads = set()
        degraded = set()
        containers = []
        for workload, pod in _iter_serving_pods(snapshot):
            if snapshot.health(pod).state != "up":
                degraded.add(workload)
                continue
            counts[workload] += 1
            if pod.node in boot_ids:
                containers.append(hash_containers(pod))
                if _is_replaced(pod):
                    affected_workloads.add(workload)
        return cls(
            ready={name: counts[name] for name in sorted(affected_workloads)},
            degraded=sorted(degraded),
            boot_ids=boot_ids,
            containers=containers,
        )

    def find_unrecovered(self, snapshot: Snapshot, nodes: Collection[Record]) -> dict[str, str]:
        """Return the workloads that have not recovered, each with the reason."""
        names = {node.name for node in nodes}
        rebooted_nodes = {node.name for node in nodes if get_boot_id(node) != self.boot_ids.get(node.name)}
        containers = set(self.containers)
        degraded = set(self.degraded)
        counts: Counter[str] = Counter()
        reasons = {}
        unrecovered_workloads = {}
        for workload, pod in _iter_serving_pods(snapshot):
            health = snapshot.health(pod)
            # After a quick reboot, a pod stays Ready in the API until the kubelet reports it again.
            stale = pod.node in rebooted_nodes and hash_containers(pod) in containers
            if health.state == "up" and not stale:
                counts[workload] += 1
                continue
            reasons[workload] = f"{pod.name}: {'not reported since the reboot' if stale else health.reason}"
            if pod.node in names and workload not in degraded:
                unrecovered_workloads[workload] = reasons[workload]
        drained_replicas = _list_drained_replicas(snapshot, nodes)
        for workload, baseline_count in self.ready.items():
            required_count = _count_required_pods(snapshot, workload, baseline_count)
            if counts[workload] < required_count and workload not in drained_replicas:
                reason = reasons.get(workload, "no replacement pod yet")
                unrecovered_workloads[workload] = (
                    f"{counts[workload]} of {required_count} pods Ready; {reason}"
                )
        return dict(sorted(unrecovered_workloads.items()))


def get_boot_id(node: Record) -> str:
    """Return the boot ID that a Node's kubelet last reported."""
    return str(node.get("status", "nodeInfo", "bootID") or "")


def is_ready(snapshot: Snapshot, pod: Record) -> bool:
    """Return whether a pod serves. A terminating pod can still report Ready."""
    return snapshot.health(pod).state == "up" and not pod.get("metadata", "deletionTimestamp")


def is_chain_object(record: Record) -> bool:
    """Return whether meshlab deployed an object for a chain."""
    return record.namespace == NAMESPACE and bool(get_chain_role(record.data))


def _list_drained_replicas(snapshot: Snapshot, nodes: Collection[Record]) -> set[str]:
    """Return the chain replicas that cannot return, because their node stays cordoned for its retirement."""
    cordoned = {node.name for node in nodes if node.get("spec", "unschedulable")}
    running = {pod.owner for pod in snapshot.get_records("Pod") if pod.node}
    return {
        "/".join(record.key)
        for record in filter(is_chain_object, snapshot.get_records("StatefulSet"))
        if record.key not in running
        and get_pinned_machine(record.get("spec", "template", "spec")) in cordoned
    }


def _iter_serving_pods(snapshot: Snapshot) -> Iterator[tuple[str, Record]]:
    """Yield each pod that should be Ready, with its workload. Talos reports the readiness of static pods."""
    for pod in snapshot.get_records("Pod"):
        key = pod.owner or pod.key
        kind, _namespace, _name = key
        is_ending = pod.health.state == "finished" or pod.get("metadata", "deletionTimestamp")
        if is_ending or is_static(pod) or kind == "Job":
            continue
        if kind == "ReplicaSet" and (replica_set := snapshot.find(*key)):
            key = replica_set.owner or key
            kind, _namespace, _name = key
        workload = "/".join(key)
        if kind == "DaemonSet":
            # Its desired count drops while a node is tainted as not ready, so it is counted per node instead.
            workload = "/".join((workload, pod.node))
        yield workload, pod


def _is_replaced(pod: Record) -> bool:
    """Return whether a successor is expected. Pods that run to completion are awaited only while they exist."""
    return pod.owner is not None and pod.get("spec", "restartPolicy") in (None, "Always")


def _count_required_pods(snapshot: Snapshot, workload: str, baseline_count: int) -> int:
    """Return the earlier count, or fewer if the workload was scaled down or deleted since."""
    kind, namespace, name = workload.split("/")[:3]
    if kind not in CONTROLLERS:
        return baseline_count
    controller = snapshot.find(kind, namespace, name)
    if controller is None:
        return 0
    if kind == "DaemonSet":
        return 1
    _, desired_count = replica_counts(kind, controller.data)
    return min(baseline_count, desired_count)


def hash_containers(pod: Record) -> str:
    """Return a digest that changes when a container of the pod restarts."""
    statuses = pod.status.get("containerStatuses") or ()
    container_starts = [
        (status.get("containerID"), dig(status, "state", "running", "startedAt")) for status in statuses
    ]
    return hashlib.sha256(repr((pod.key, container_starts)).encode()).hexdigest()[:12]
