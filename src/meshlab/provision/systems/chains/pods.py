"""The names and Kubernetes status of chain node pods."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from meshlab.model import Workload
from meshlab.provision.manifests.chains import NAMESPACE
from meshlab.provision.systems.kubernetes.calls import is_true
from meshlab.provision.systems.kubernetes.waits import phase, unplaced
from meshlab.provision.systems.permissions import on_kubernetes

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

SEEING_TROUBLE = frozenset(on_kubernetes("list", "pods", NAMESPACE) | on_kubernetes("list", "nodes"))
"""The permissions that `find_pod_problems` needs."""


def names(chain: Workload) -> dict[str, str]:
    """Return the machine of each of a workload's nodes, by StatefulSet name."""
    if len(chain.machines) == 1:
        return {chain.name: chain.machines[0]}
    return {f"{chain.name}-{number}": machine for number, machine in enumerate(chain.machines)}


def pods_of(chain: Workload) -> list[str]:
    """Return the names of a workload's pods."""
    return [f"{name}-0" for name in names(chain)]


def trouble(kubernetes: KubernetesApi, wanted: Mapping[str, str]) -> dict[str, str]:
    """Return, by pod, why it is not serving on its machine; an empty string if it is.

    A container serves once its startup probe has passed. Kubernetes keeps reporting it as started after its
    machine goes down, so the node's readiness is checked too.
    """
    pods = {pod["metadata"]["name"]: pod for pod in kubernetes.list("v1", "Pod", NAMESPACE)}
    ready_nodes = {
        node["metadata"]["name"] for node in kubernetes.list("v1", "Node") if is_true(node, "Ready")
    }
    return {name: _trouble(name, pods.get(name), machine, ready_nodes) for name, machine in wanted.items()}


def _trouble(name: str, pod: Mapping[str, Any] | None, machine: str, up: Collection[str]) -> str:
    if pod is None or phase(pod) != "Running":
        return f"{name} is {phase(pod)}{unplaced(pod)}{_waiting(pod)}"
    if "deletionTimestamp" in pod["metadata"] and pod["spec"].get("nodeName") in up:
        return f"{name} is terminating"
    node = str(pod["spec"].get("nodeName", ""))
    if node != machine:
        return f"{name} is on {node}, not {machine}"
    if node not in up:
        return f"{name} is on {node}, which is not Ready"
    waiting = _waiting(pod)
    return f"{name} is not serving yet{waiting}" if waiting else ""


def _waiting(pod: Mapping[str, Any] | None) -> str:
    """List the containers that have not started, with the kubelet's reason for each."""
    descriptions = []
    for status in (pod or {}).get("status", {}).get("containerStatuses") or ():
        if not status.get("started"):
            waiting = (status.get("state") or {}).get("waiting") or {}
            reason = waiting.get("message") or waiting.get("reason") or "not started yet"
            descriptions.append(f"; {status['name']}: {reason}")
    return "".join(descriptions)
