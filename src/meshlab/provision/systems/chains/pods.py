"""The Kubernetes status of the pods that run blockchain ("chain") nodes."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.live.kubernetes import KubernetesApi
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.provision.systems.kubernetes.calls import is_condition_true
from meshlab.provision.systems.kubernetes.waits import describe_scheduling_failure, get_pod_phase
from meshlab.provision.systems.permissions import allow_kubernetes

POD_STATUS_PERMISSIONS = frozenset(
    allow_kubernetes("list", "pods", NAMESPACE) | allow_kubernetes("list", "nodes")
)
"""The permissions that `find_pod_problems` needs."""
PROXY_PERMISSIONS = frozenset(allow_kubernetes("get create", "pods/proxy", NAMESPACE))
"""The permissions to read a replica's head. They name no pod, because a replica's name depends on the cluster."""


def is_serving(pod: Mapping[str, Any] | None) -> bool:
    """Return whether a pod is in its Service. A terminating pod can still report Ready."""
    return pod is not None and "deletionTimestamp" not in pod["metadata"] and is_condition_true(pod, "Ready")


def get_pinned_hosts(volume: Mapping[str, Any]) -> list[str]:
    """Return the host names to which a PersistentVolume is pinned."""
    return [
        str(host)
        for term in dig(volume, "spec", "nodeAffinity", "required", "nodeSelectorTerms") or ()
        for expression in term.get("matchExpressions") or ()
        if expression["key"] == "kubernetes.io/hostname"
        for host in expression.get("values") or ()
    ]


def find_pod_problems(kubernetes: KubernetesApi, machines_by_pod: Mapping[str, str]) -> dict[str, str]:
    """Return, by pod, why it is not serving on its machine; an empty string if it is.

    A container serves once its startup probe has passed. Kubernetes keeps reporting it as started after its
    machine goes down, so the node's readiness is checked too.
    """
    pods = {pod["metadata"]["name"]: pod for pod in kubernetes.list("v1", "Pod", NAMESPACE)}
    ready_nodes = {
        node["metadata"]["name"] for node in kubernetes.list("v1", "Node") if is_condition_true(node, "Ready")
    }
    return {
        name: _describe_problem(name, pods.get(name), machine, ready_nodes)
        for name, machine in machines_by_pod.items()
    }


def _describe_problem(
    name: str, pod: Mapping[str, Any] | None, machine: str, ready_nodes: Collection[str]
) -> str:
    if pod is None or get_pod_phase(pod) != "Running":
        return f"{name} is {get_pod_phase(pod)}{describe_scheduling_failure(pod)}{_describe_waiting_containers(pod)}"
    if "deletionTimestamp" in pod["metadata"] and pod["spec"].get("nodeName") in ready_nodes:
        return f"{name} is terminating"
    node = str(pod["spec"].get("nodeName", ""))
    if node != machine:
        return f"{name} is on {node}, not {machine}"
    if node not in ready_nodes:
        return f"{name} is on {node}, which is not Ready"
    waiting = _describe_waiting_containers(pod)
    return f"{name} is not serving yet{waiting}" if waiting else ""


def _describe_waiting_containers(pod: Mapping[str, Any] | None) -> str:
    """List the containers that have not started, with the kubelet's reason for each."""
    descriptions = []
    for status in (pod or {}).get("status", {}).get("containerStatuses") or ():
        if not status.get("started"):
            waiting = (status.get("state") or {}).get("waiting") or {}
            reason = waiting.get("message") or waiting.get("reason") or "not started yet"
            descriptions.append(f"; {status['name']}: {reason}")
    return "".join(descriptions)
