"""Operations that drain, uncordon and delete a Kubernetes Node."""

from __future__ import annotations

from typing import Any

from meshlab.model.snapshot import Record
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.reading import MIRROR_ANNOTATION as MIRROR_ANNOTATION
from meshlab.provision.systems.kubernetes.reading import is_static, read_kinds
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.talos.cluster_operations import tolerate_transient_errors


class DrainNode(Operation):
    """Cordon a node and evict its pods like `kubectl drain`, respecting disruption budgets and grace periods.

    DaemonSet pods, static pods and finished pods stay. A pod without a controller would not be recreated, so it
    stops the step until the user deals with it. Settings: `node`.
    """

    name = "kubernetes.drain"
    repeatable = True

    def permissions(self) -> set[Permission]:
        pod_permissions = allow_kubernetes("list", "pods") | allow_kubernetes("create", "pods/eviction")
        return pod_permissions | allow_kubernetes("get patch", "nodes", "", self.settings["node"])

    def probe(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            node = api.find("v1", "Node", str(self.settings["node"]))
            if node is None:
                # `said` is the step's result message.
                return Found({"said": "the node is not in the cluster"})
        remaining_pods = self._list_evictable_pods(context)
        if not node["spec"].get("unschedulable"):
            return Absent("the node is not cordoned")
        return (
            Absent(f"pods to evict: {', '.join(pod.name for pod in remaining_pods)}")
            if remaining_pods
            else Found()
        )

    def perform(self, context: OperationContext) -> Result:
        name = str(self.settings["node"])
        with translate_kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            unmanaged = [pod.name for pod in self._list_evictable_pods(context) if pod.owner is None]
            if unmanaged:
                raise StepFailed(
                    f"{self.step.title}: no controller would recreate these pods: {', '.join(unmanaged)}. Delete them"
                    " or move them to a Deployment, then resume",
                    "needs-you",
                )
            api.cordon(name)

        def evict_remaining() -> Probe:
            with translate_kubernetes_errors(self.step.title):
                api = context.connections.kubernetes
                remaining_pods = self._list_evictable_pods(context)
                not_terminating = [
                    pod for pod in remaining_pods if not pod.get("metadata", "deletionTimestamp")
                ]
                blocked_pods = [
                    pod.name for pod in not_terminating if not _try_evict(api, pod.namespace, pod.name)
                ]
            if blocked_pods:
                return Absent(f"a PodDisruptionBudget blocks eviction of {', '.join(blocked_pods)}")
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

    def _list_evictable_pods(self, context: OperationContext) -> list[Record]:
        return [
            pod
            for pod in read_kinds(context, self.step.title, "Pod", node=self.settings["node"]).get_records(
                "Pod"
            )
            if not is_static(pod)
            and pod.health.state != "finished"
            and not any(kind == "DaemonSet" for kind, _, _ in pod.owners)
        ]

    def undo(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(str(self.settings["node"]), on=False)
        return {}


class UncordonNode(Operation):
    """Make a node schedulable again. Settings: `node`."""

    name = "kubernetes.uncordon"
    repeatable = True

    def permissions(self) -> set[Permission]:
        return allow_kubernetes("get patch", "nodes", "", self.settings["node"])

    def probe(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            node = context.connections.kubernetes.get("v1", "Node", str(self.settings["node"]))
        return Absent("the node is cordoned") if node["spec"].get("unschedulable") else Found()

    def perform(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.cordon(str(self.settings["node"]), on=False)
        return {}


class NodeObject(Operation):
    """A machine's Node object. The kubelet registers it, so this operation only deletes. Settings: `node`."""

    name = "kubernetes.node"

    def permissions(self) -> set[Permission]:
        return allow_kubernetes("get delete", "nodes", "", self.settings["node"])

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
