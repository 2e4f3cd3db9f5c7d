"""The pods of chain nodes: their names, and what Kubernetes says of them."""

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
"""The rights that `trouble` takes."""


def names(chain: Workload) -> dict[str, str]:
    """Gives the machine of each node of a workload by the name of its StatefulSet."""
    if len(chain.machines) == 1:
        return {chain.name: chain.machines[0]}
    return {f"{chain.name}-{number}": machine for number, machine in enumerate(chain.machines)}


def pods_of(chain: Workload) -> list[str]:
    """Gives the pods of a workload."""
    return [f"{name}-0" for name in names(chain)]


def trouble(kubernetes: KubernetesApi, wanted: Mapping[str, str]) -> dict[str, str]:
    """Says of each pod why it does not serve on its machine; nothing where it does.

    A program serves when its startup probe has passed: Kubernetes calls it started, and goes on to do so when the
    machine is gone.

    Parameters
    ----------
    wanted
        The machine of each pod.
    """
    pods = {pod["metadata"]["name"]: pod for pod in kubernetes.list("v1", "Pod", NAMESPACE)}
    up = {node["metadata"]["name"] for node in kubernetes.list("v1", "Node") if is_true(node, "Ready")}
    return {name: _trouble(name, pods.get(name), machine, up) for name, machine in wanted.items()}


def _trouble(name: str, pod: Mapping[str, Any] | None, machine: str, up: Collection[str]) -> str:
    if pod is None or phase(pod) != "Running":
        return f"{name} is {phase(pod)}{unplaced(pod)}{_waiting(pod)}"
    if "deletionTimestamp" in pod["metadata"] and pod["spec"].get("nodeName") in up:
        return f"{name} is terminating"
    place = str(pod["spec"].get("nodeName", ""))
    if place != machine:
        return f"{name} is on {place}, not {machine}"
    if place not in up:
        return f"{name} is on {place}, which is not Ready"
    said = _waiting(pod)
    return f"{name} is not serving yet{said}" if said else ""


def _waiting(pod: Mapping[str, Any] | None) -> str:
    """Names the programs of a pod that have not started, with what the kubelet says of each."""
    said = []
    for status in (pod or {}).get("status", {}).get("containerStatuses") or ():
        if not status.get("started"):
            waiting = (status.get("state") or {}).get("waiting") or {}
            why = waiting.get("message") or waiting.get("reason") or "not started yet"
            said.append(f"; {status['name']}: {why}")
    return "".join(said)
