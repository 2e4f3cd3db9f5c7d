"""Operations that drain, uncordon and delete a Kubernetes Node."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from meshlab.model.snapshot import Record, Snapshot
from meshlab.model.snapshot.records import Key
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.reading import MIRROR_ANNOTATION as MIRROR_ANNOTATION
from meshlab.provision.systems.kubernetes.reading import (
    find_node,
    get_read_permissions,
    is_static,
    read_kinds,
)
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import DATA_READ_PERMISSIONS, Permission, allow_kubernetes
from meshlab.provision.systems.talos.cluster_operations import tolerate_transient_errors

_STATELESS_CONTROLLERS = ("ReplicaSet", "ReplicationController", "Job")


class ReplicaPacer:
    """Holds back a stateful pod's eviction until the replica that was evicted before it is Ready again.

    A replacement that cannot be scheduled is not awaited, because it needs this node back. The application guard has
    already checked that the workload can spare it.

    Parameters
    ----------
    pods
        The pods of the node before the drain.
    read_pods
        Returns a snapshot of the pods in a namespace.
    """

    def __init__(self, pods: Sequence[Record], read_pods: Callable[[str], Snapshot]) -> None:
        self._read_pods = read_pods
        owners = Counter(
            pod.owner for pod in pods if pod.owner and pod.owner[0] not in _STATELESS_CONTROLLERS
        )
        self._settled_before = {
            owner: self._count_settled(owner) for owner, count in owners.items() if count > 1
        }

    def must_wait(self, pod: Record) -> bool:
        """Return whether the pod's workload has fewer settled pods than before the drain."""
        owner = pod.owner
        return owner in self._settled_before and self._count_settled(owner) < self._settled_before[owner]

    def _count_settled(self, owner: Key) -> int:
        """Count the pods that are Ready or unschedulable, and not terminating."""
        snapshot = self._read_pods(owner[1])
        return sum(
            snapshot.health(pod).state == "up"
            or pod.condition("PodScheduled").get("reason") == "Unschedulable"
            for pod in snapshot.get_records("Pod")
            if pod.owner == owner and not pod.get("metadata", "deletionTimestamp")
        )


class DrainNode(Operation):
    """Cordon a node and evict its pods like `kubectl drain`, respecting disruption budgets and grace periods.

    Only the pods that are there after the cordon are evicted: a replacement that tolerates it may return to the node.
    DaemonSet pods, static pods and finished pods stay. A pod without a controller would not be recreated, so it
    stops the step until the user deals with it. The replicas of a stateful workload are evicted one by one, even
    without a budget. Settings: `node`, and optionally the `address` by which a Node of another name is found.
    """

    name = "kubernetes.drain"
    repeatable = True

    def permissions(self) -> set[Permission]:
        pod_permissions = allow_kubernetes("list", "pods") | allow_kubernetes("create", "pods/eviction")
        return pod_permissions | _get_node_permissions(self.settings)

    def probe(self, context: OperationContext) -> Probe:
        node = _find_node(context, self.step)
        if node is None:
            # `said` is the step's result message.
            return Found({"said": "the node is not in the cluster"})
        remaining_pods = self._list_evictable_pods(context, node["metadata"]["name"])
        if not node["spec"].get("unschedulable"):
            return Absent("the node is not cordoned")
        return (
            Absent(f"pods to evict: {', '.join(pod.name for pod in remaining_pods)}")
            if remaining_pods
            else Found()
        )

    def perform(self, context: OperationContext) -> Result:
        name = _get_node_name(context, self.step)
        pods = self._list_evictable_pods(context, name)
        if unmanaged := [pod.name for pod in pods if pod.owner is None]:
            raise StepFailed(
                f"{self.step.title}: no controller would recreate these pods: {', '.join(unmanaged)}. Delete them"
                " or move them to a Deployment, then resume",
                "needs-you",
            )
        pacer = ReplicaPacer(
            pods, lambda namespace: read_kinds(context, self.step.title, "Pod", namespace=namespace)
        )
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(name)
        initial_uids = {pod.get("metadata", "uid") for pod in self._list_evictable_pods(context, name)}

        def evict_remaining() -> Probe:
            remaining_pods = [
                pod
                for pod in self._list_evictable_pods(context, name)
                if pod.get("metadata", "uid") in initial_uids
            ]
            blocked_pods = []
            held_pods = []
            for pod in remaining_pods:
                if pod.get("metadata", "deletionTimestamp"):
                    continue
                if pacer.must_wait(pod):
                    held_pods.append(pod.name)
                    continue
                with translate_kubernetes_errors(self.step.title):
                    if not _try_evict(context.connections.kubernetes, pod.namespace, pod.name):
                        blocked_pods.append(pod)
            if blocked_pods:
                return Absent(
                    f"a PodDisruptionBudget blocks eviction of {', '.join(pod.name for pod in blocked_pods)}",
                    f"The node stays cordoned: resume, or run `kubectl uncordon {name}`. To accept the interruption,"
                    f" first run `kubectl -n {blocked_pods[0].namespace} delete pod {blocked_pods[0].name}`",
                )
            if held_pods:
                return Absent(
                    f"waiting for another replica to be Ready before evicting {', '.join(held_pods)}"
                )
            return (
                Absent(f"terminating: {', '.join(pod.name for pod in remaining_pods)}")
                if remaining_pods
                else Found()
            )

        return context.wait_until(
            lambda: tolerate_transient_errors(evict_remaining),
            context.target.timeouts.pods_running,
            self.step.title,
        )

    def _list_evictable_pods(self, context: OperationContext, node: str) -> list[Record]:
        return [
            pod
            for pod in read_kinds(context, self.step.title, "Pod", node=node).get_records("Pod")
            if not is_static(pod)
            and pod.health.state != "finished"
            and not any(kind == "DaemonSet" for kind, _, _ in pod.owners)
        ]

    def undo(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(_get_node_name(context, self.step), on=False)
        return {}


class UncordonNode(Operation):
    """Make a node schedulable again. Settings: those of `DrainNode`."""

    name = "kubernetes.uncordon"
    repeatable = True

    def permissions(self) -> set[Permission]:
        return _get_node_permissions(self.settings)

    def probe(self, context: OperationContext) -> Probe:
        node = _find_node(context, self.step)
        return Absent("the node is cordoned") if node and node["spec"].get("unschedulable") else Found()

    def perform(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(_get_node_name(context, self.step), on=False)
        return {}


class NodeObject(Operation):
    """A machine's Node object. The kubelet registers it, so this operation only deletes. Settings: `node`."""

    name = "kubernetes.node"

    def permissions(self) -> set[Permission]:
        return DATA_READ_PERMISSIONS | allow_kubernetes("get delete", "nodes", "", self.settings["node"])

    def probe(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            node = context.connections.kubernetes.find("v1", "Node", str(self.settings["node"]))
        return Found() if node is not None else Absent()

    def perform(self, context: OperationContext) -> Result:
        raise StepFailed(f"{self.step.title}: only the kubelet can register a Node")

    def undo(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.delete("v1", "Node", str(self.settings["node"]))
        return {}


def _get_node_permissions(settings: Mapping[str, Any]) -> set[Permission]:
    lookup = get_read_permissions("Node") if "address" in settings else set()
    return lookup | allow_kubernetes("get patch", "nodes", "", settings["node"])


def _find_node(context: OperationContext, step: Step) -> dict[str, Any] | None:
    """Return the step's Node. In an adopted cluster, its name can differ from the machine's."""
    name = str(step.settings["node"])
    with translate_kubernetes_errors(step.title):
        node = context.connections.kubernetes.find("v1", "Node", name)
    if node is not None or "address" not in step.settings:
        return node
    record = find_node(read_kinds(context, step.title, "Node"), name, step.settings["address"])
    return record.data if record else None


def _get_node_name(context: OperationContext, step: Step) -> str:
    node = _find_node(context, step)
    return str(node["metadata"]["name"] if node else step.settings["node"])


def _try_evict(api: Any, namespace: str, pod: str) -> bool:
    """Request a pod's eviction. Return False if a disruption budget blocks it."""
    from meshlab.live.kubernetes import KubernetesError

    try:
        api.evict(namespace, pod)
    except KubernetesError as error:
        if error.status == 429:
            return False
        if error.status != 404:
            raise
    return True


OPERATIONS = (DrainNode, UncordonNode, NodeObject)
