"""Operations that drain, uncordon and delete a Kubernetes Node."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from meshlab.importers.snapshot import Record, Snapshot
from meshlab.importers.snapshot.records import Key
from meshlab.live.kubernetes import KubernetesError
from meshlab.provision.plan.declaration import Declaration, Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.traits import Trait
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.reading import (
    find_node,
    get_read_permissions,
    is_static,
    read_kinds,
)
from meshlab.provision.systems.permissions import DATA_READ_PERMISSIONS, Permission, allow_kubernetes

_STATELESS_CONTROLLERS = ("ReplicaSet", "ReplicationController", "Job")


def _is_stateful(owner: Key) -> bool:
    kind, _namespace, _name = owner
    return kind not in _STATELESS_CONTROLLERS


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
        owners = Counter(pod.owner for pod in pods if pod.owner and _is_stateful(pod.owner))
        self._settled_before = {
            owner: self._count_settled(owner) for owner, count in owners.items() if count > 1
        }

    def must_wait(self, pod: Record) -> bool:
        """Return whether the pod's workload has fewer settled pods than before the drain."""
        owner = pod.owner
        return owner in self._settled_before and self._count_settled(owner) < self._settled_before[owner]

    def _count_settled(self, owner: Key) -> int:
        """Count the pods that are Ready or unschedulable, and not terminating."""
        _kind, namespace, _name = owner
        snapshot = self._read_pods(namespace)
        return sum(
            snapshot.health(pod).state == "up"
            or pod.condition("PodScheduled").get("reason") == "Unschedulable"
            for pod in snapshot.get_records("Pod")
            if pod.owner == owner and not pod.get("metadata", "deletionTimestamp")
        )


@dataclass(kw_only=True)
class _NodeOperation(Operation):
    """An operation on a machine's Node. In an adopted cluster, the Node can have another name; `address` finds it."""

    repeatable = True
    systems = ("kubernetes",)

    node: str
    address: str | None = None

    def list_machines(self) -> tuple[str, ...]:
        return (self.node,)

    def declare(self) -> Declaration:
        return replace(super().declare(), address=self.address or "")

    def permissions(self) -> set[Permission]:
        lookup = set() if self.address is None else get_read_permissions("Node")
        return lookup | allow_kubernetes("get patch", "nodes", "", self.node)

    def _find_node(self, context: OperationContext) -> dict[str, Any] | None:
        with translate_kubernetes_errors(self.step.title):
            node = context.connections.kubernetes.find("v1", "Node", self.node)
        if node is not None or self.address is None:
            return node
        record = find_node(read_kinds(context, self.step.title, "Node"), self.node, self.address)
        return record.data if record else None

    def _get_node_name(self, context: OperationContext) -> str:
        node = self._find_node(context)
        return str(node["metadata"]["name"]) if node else self.node


@dataclass(kw_only=True)
class DrainNode(_NodeOperation):
    """Cordon a node and evict its pods like `kubectl drain`, respecting disruption budgets and grace periods.

    Only the pods that are there after the cordon are evicted: a replacement that tolerates it may return to the node.
    DaemonSet pods, static pods and finished pods stay. A pod without a controller would not be recreated, so it
    stops the step until the user deals with it. The replicas of a stateful workload are evicted one by one, even
    without a budget.
    """

    name = "kubernetes.drain"
    disruption = Disruption(drains=True, node_action="drain")
    traits = Trait.RUNS_WITHOUT_STATE
    destroys = Destroys.POD_SCRATCH
    destroys_when_undone = Destroys.NOTHING

    def permissions(self) -> set[Permission]:
        pod_permissions = allow_kubernetes("list", "pods") | allow_kubernetes("create", "pods/eviction")
        return pod_permissions | super().permissions()

    def probe(self, context: OperationContext) -> Probe:
        node = self._find_node(context)
        if node is None:
            return Found(Result(message="the node is not in the cluster"))
        remaining_pods = self._list_evictable_pods(context, node["metadata"]["name"])
        if not node["spec"].get("unschedulable"):
            return Absent("the node is not cordoned")
        if remaining_pods:
            return Absent(f"pods to evict: {', '.join(pod.name for pod in remaining_pods)}")
        return Found()

    def perform(self, context: OperationContext) -> Result:
        name = self._get_node_name(context)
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
            if remaining_pods:
                return Absent(f"terminating: {', '.join(pod.name for pod in remaining_pods)}")
            return Found()

        return self.poll(context, evict_remaining, context.target.timeouts.pods_running)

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
            context.connections.kubernetes.cordon(self._get_node_name(context), on=False)
        return Result()


@dataclass(kw_only=True)
class UncordonNode(_NodeOperation):
    """Make a node schedulable again."""

    name = "kubernetes.uncordon"
    disruption = Disruption(node_action="uncordon")
    traits = Trait.RUNS_WITHOUT_STATE
    destroys = Destroys.NOTHING

    def probe(self, context: OperationContext) -> Probe:
        node = self._find_node(context)
        return Absent("the node is cordoned") if node and node["spec"].get("unschedulable") else Found()

    def perform(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(self._get_node_name(context), on=False)
        return Result()


@dataclass(kw_only=True)
class NodeObject(Operation):
    """A machine's Node object. The kubelet registers it, so this operation only deletes."""

    name = "kubernetes.node"
    disruption = Disruption(node_action="delete")
    systems = ("kubernetes",)
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.MACHINE

    node: str

    def list_machines(self) -> tuple[str, ...]:
        return (self.node,)

    def declare(self) -> Declaration:
        # No disk is wiped. The data guard lists what leaves the cluster with the machine.
        return replace(super().declare(), erases=())

    def permissions(self) -> set[Permission]:
        return DATA_READ_PERMISSIONS | allow_kubernetes("get delete", "nodes", "", self.node)

    def probe(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            node = context.connections.kubernetes.find("v1", "Node", self.node)
        return Found() if node is not None else Absent()

    def perform(self, context: OperationContext) -> Result:
        raise StepFailed(f"{self.step.title}: only the kubelet can register a Node")

    def undo(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.delete("v1", "Node", self.node)
        return Result()


def _try_evict(api: Any, namespace: str, pod: str) -> bool:
    """Request a pod's eviction. Return False if a disruption budget blocks it."""
    try:
        api.evict(namespace, pod)
    except KubernetesError as error:
        if error.status == 429:
            return False
        if error.status != 404:
            raise
    return True
