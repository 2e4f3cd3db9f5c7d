"""A node out of service and back in it: nothing new comes, its pods leave in order; then pods may come again."""

from __future__ import annotations

from typing import Any

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.rights import Right, on_kubernetes
from meshlab.provision.systems.talos.group import patiently

MIRROR = "kubernetes.io/config.mirror"
"""The annotation of a pod that the machine itself runs, whatever the API says."""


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
            left = _leaving(api, str(self.settings["node"]))
        if not node["spec"].get("unschedulable"):
            return Absent("the node is not cordoned")
        return Absent(f"pods to evict: {', '.join(pod['name'] for pod in left)}") if left else Found()

    def perform(self, context: Context) -> Result:
        name = str(self.settings["node"])
        with kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            alone = [pod["name"] for pod in _leaving(api, name) if not pod.get("ownerReferences")]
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
                left = _leaving(api, name)
                staying = [pod for pod in left if "deletionTimestamp" not in pod]
                kept = [pod["name"] for pod in staying if not _evicted(api, pod["namespace"], pod["name"])]
            if kept:
                return Absent(f"a PodDisruptionBudget blocks eviction of {', '.join(kept)}")
            return Absent(f"terminating: {', '.join(pod['name'] for pod in left)}") if left else Found()

        return context.wait_until(
            lambda: patiently(empty), context.target.patience.pods_running, self.step.title
        )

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


def _leaving(api: Any, node: str) -> list[dict[str, Any]]:
    """Gives the metadata of each pod that a drain lets go."""
    return [
        pod["metadata"]
        for pod in api.list("v1", "Pod", fields=f"spec.nodeName={node}")
        if MIRROR not in (pod["metadata"].get("annotations") or {})
        and pod.get("status", {}).get("phase") not in ("Succeeded", "Failed")
        and not any(o["kind"] == "DaemonSet" for o in pod["metadata"].get("ownerReferences") or ())
    ]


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
