"""A node out of service and back in it: nothing new comes, its pods leave in order; then pods may come again."""

from __future__ import annotations

from typing import Any

from meshlab.model.snapshot import Record
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.reading import MIRROR as MIRROR
from meshlab.provision.systems.kubernetes.reading import is_static, read_kinds
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right, on_kubernetes
from meshlab.provision.systems.talos.cluster_operations import patiently


class Drain(Operation):
    """Cordons a node and evicts its pods, as `kubectl drain` does: within their disruption budgets, in their own time.

    Those of a DaemonSet, the machine's own and those that have ended stay. A pod that nothing would make anew is gone
    once it is evicted: somebody must decide on it first. Settings: `node`.
    """

    name = "kubernetes.drain"
    repeatable = True

    def rights(self) -> set[Right]:
        of_pods = on_kubernetes("list", "pods") | on_kubernetes("create", "pods/eviction")
        return of_pods | on_kubernetes("get patch", "nodes", "", self.settings["node"])

    def probe(self, context: Context) -> Probe:
        with kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            node = api.find("v1", "Node", str(self.settings["node"]))
            if node is None:
                return Found({"said": "the node is not in the cluster"})
        left = self._evictable(context)
        if not node["spec"].get("unschedulable"):
            return Absent("the node is not cordoned")
        return Absent(f"pods to evict: {', '.join(pod.name for pod in left)}") if left else Found()

    def perform(self, context: Context) -> Result:
        name = str(self.settings["node"])
        with kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            alone = [pod.name for pod in self._evictable(context) if pod.owner is None]
            if alone:
                raise StepFailed(
                    f"{self.step.title}: no controller would recreate these pods: {', '.join(alone)}. Delete them or"
                    " move them to a Deployment, then resume",
                    "needs-you",
                )
            api.cordon(name)

        def empty() -> Probe:
            with kubernetes_errors(self.step.title):
                api = context.connections.kubernetes
                left = self._evictable(context)
                staying = [pod for pod in left if not pod.get("metadata", "deletionTimestamp")]
                kept = [pod.name for pod in staying if not _evicted(api, pod.namespace, pod.name)]
            if kept:
                return Absent(f"a PodDisruptionBudget blocks eviction of {', '.join(kept)}")
            return Absent(f"terminating: {', '.join(pod.name for pod in left)}") if left else Found()

        return context.wait_until(
            lambda: patiently(empty), context.target.patience.pods_running, self.step.title
        )

    def _evictable(self, context: Context) -> list[Record]:
        return [
            pod
            for pod in read_kinds(context, self.step.title, "Pod", node=self.settings["node"]).of("Pod")
            if not is_static(pod)
            and pod.health.state != "finished"
            and not any(kind == "DaemonSet" for kind, _, _ in pod.owners)
        ]

    def undo(self, context: Context) -> Result:
        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(str(self.settings["node"]), on=False)
        return {}


class Uncordon(Operation):
    """Lets pods come to a node again. Settings: `node`."""

    name = "kubernetes.uncordon"
    repeatable = True

    def rights(self) -> set[Right]:
        return on_kubernetes("get patch", "nodes", "", self.settings["node"])

    def probe(self, context: Context) -> Probe:
        with kubernetes_errors(self.step.title):
            node = context.connections.kubernetes.get("v1", "Node", str(self.settings["node"]))
        return Absent("the node is cordoned") if node["spec"].get("unschedulable") else Found()

    def perform(self, context: Context) -> Result:
        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(str(self.settings["node"]), on=False)
        return {}


class Node(Operation):
    """A machine's node in Kubernetes, which its kubelet makes; only to be taken away. Settings: `node`."""

    name = "kubernetes.node"

    def rights(self) -> set[Right]:
        return on_kubernetes("get delete", "nodes", "", self.settings["node"])

    def probe(self, context: Context) -> Probe:
        with kubernetes_errors(self.step.title):
            found = context.connections.kubernetes.find("v1", "Node", str(self.settings["node"]))
        return Found() if found is not None else Absent()

    def perform(self, context: Context) -> Result:
        raise StepFailed(f"{self.step.title}: only the kubelet can register a Node")

    def undo(self, context: Context) -> Result:
        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.delete("v1", "Node", str(self.settings["node"]))
        return {}


def _evicted(api: Any, namespace: str, pod: str) -> bool:
    """Asks a pod to go; says whether it may."""
    from meshlab.live.kubernetes import KubernetesError

    try:
        api.evict(namespace, pod)
    except KubernetesError as error:
        if error.status == 429:
            return False
        if error.status != 404:
            raise
    return True


OPERATIONS = (Drain, Uncordon, Node)
