"""Express new requests as a strategic merge patch, and read the workload that results from it.

A `Container` of type ``pod`` stands for the pod-level `resources` of a pod spec.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from meshlab.importers.configs.kubernetes import pod_spec
from meshlab.model import Workload
from meshlab.model.constraints import Container

KUBERNETES_NAMES = {"cores": "cpu", "memory": "memory"}
MIB = 2**20
_PATCHED_KINDS = ("Deployment", "StatefulSet", "DaemonSet")
_LISTS = {"app": "containers", "init": "initContainers", "sidecar": "initContainers"}


def get_controller(workload: Workload) -> tuple[str, str]:
    """Return the kind and name of a workload's controller. Without `object`, it has the workload's name."""
    default_kind = next((kind for kind in _PATCHED_KINDS if kind.lower() == workload.controller), "")
    kind, _, name = (workload.object or f"{default_kind}/{workload.name}").partition("/")
    return kind, name


def explain_missing_patch(workload: Workload) -> str:
    """Return why a patch cannot change a workload's pods; empty if it can."""
    if workload.is_managed:  # The next apply would undo a patch.
        return "its requests belong in the spec or its chart"
    kind, _ = get_controller(workload)
    if kind not in _PATCHED_KINDS:
        return "not a Deployment, StatefulSet or DaemonSet"
    return next((rule.source for rule in workload.request_rules if rule.type == "no-patch"), "")


def _format_quantities(amounts: Mapping[str, float]) -> dict[str, str]:
    quantities = {}
    for resource, amount in amounts.items():
        if resource == "cores":
            quantities["cpu"] = f"{amount * 1000:.0f}m"
        else:
            quantities["memory"] = f"{amount:.0f}" if amount % MIB else f"{amount / MIB:.0f}Mi"
    return quantities


def build_pod_patch(requests: Mapping[Container, Mapping[str, float]]) -> dict[str, Any]:
    """Return the patch of a pod spec that sets some requests. `requests` has every container, in order."""
    patch: dict[str, Any] = {}
    for container, amounts in requests.items():
        resources = {"resources": {"requests": _format_quantities(amounts)}} if amounts else {}
        if container.type == "pod":
            patch |= resources
        elif not container.injected:
            # Kustomize moves the entries of a patch to the front, so naming all keeps the order in which they start.
            patch.setdefault(_LISTS[container.type], []).append({"name": container.name, **resources})
    for key in ("containers", "initContainers"):
        if not any("resources" in entry for entry in patch.get(key, ())):
            patch.pop(key, None)
    return patch


def _build_pod_spec(containers: Iterable[Container]) -> dict[str, Any]:
    spec: dict[str, Any] = {}
    for container in containers:
        limits = {r: container.get_limit(r) for r in KUBERNETES_NAMES if container.get_limit(r)}
        requests = {
            r: getattr(container, r)
            for r in KUBERNETES_NAMES
            if getattr(container, r) or (r in limits and container.type != "pod")
        }
        resources = {"requests": _format_quantities(requests), "limits": _format_quantities(limits)}
        if container.type == "pod":
            spec["resources"] = resources
        else:
            restart_policy = "Always" if container.type == "sidecar" else None
            entry = {"name": container.name, "resources": resources, "restartPolicy": restart_policy}
            spec.setdefault(_LISTS[container.type], []).append(entry)
    return spec


def sum_requests(containers: Iterable[Container]) -> dict[str, float]:
    """Return the ``cores`` and ``memory`` that a pod with these containers requests, without overhead."""
    total = pod_spec.requests(_build_pod_spec(containers))
    return {resource: total[resource] for resource in KUBERNETES_NAMES}


def apply_pod_patch(workload: Workload, patch: Mapping[str, Any]) -> Workload:
    """Merge a patch into a workload's pod spec, and import the result."""
    spec = _build_pod_spec(workload.containers)
    pairs = [(spec, patch)]
    for key in ("containers", "initContainers"):
        by_name = {entry["name"]: entry for entry in spec.get(key, ())}
        pairs += [(by_name[entry["name"]], entry) for entry in patch.get(key, ())]
    for target, change in pairs:
        if "resources" in change:
            target["resources"]["requests"] |= change["resources"]["requests"]
    imported = {"" if c.type == "pod" else c.name: c for c in pod_spec.list_containers(spec)}
    containers = []
    for container in workload.containers:
        result = imported.get("" if container.type == "pod" else container.name, container)
        containers.append(replace(container, cores=result.cores, memory=result.memory))
    before, after = sum_requests(workload.containers), pod_spec.requests(spec)
    # What the containers do not explain, such as a RuntimeClass's overhead, stays.
    totals = {
        r: round(after[r] + max(getattr(workload, r) - before[r], 0.0), 3)
        for r in before
        if after[r] != before[r]
    }
    return replace(workload, containers=tuple(containers), **totals)
