"""Nodes, Deployments and pods with the status that kubelets and controllers would report."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy
from typing import Any

Object = dict[str, Any]
PASSWORD = "planted-password"
"""A fake secret placed in every container's environment and arguments."""
_TIME = "2026-01-05T10:00:00Z"
_POD_TEMPLATE_HASH = "7d9f8c6b5d"
_CONTROL_PLANE = "node-role.kubernetes.io/control-plane"


def nodes(count: int) -> Iterator[Object]:
    """Yield ``node-0`` onwards. The first three are the control plane."""
    for number in range(count):
        name = f"node-{number}"
        labels = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux"}
        taints = []
        if number < 3:
            labels[_CONTROL_PLANE] = ""
            taints.append({"key": _CONTROL_PLANE, "effect": "NoSchedule"})
        status = {
            "addresses": [{"type": "InternalIP", "address": f"10.70.{number // 250}.{number % 250 + 1}"}],
            "capacity": {"cpu": "16", "memory": "64Gi", "ephemeral-storage": "500Gi", "pods": "110"},
            "allocatable": {"cpu": "15950m", "memory": "63Gi", "ephemeral-storage": "450Gi", "pods": "110"},
            "conditions": [
                *_make_conditions("True", "Ready"),
                *_make_conditions("False", "MemoryPressure", "DiskPressure", "PIDPressure"),
            ],
            "nodeInfo": {"kubeletVersion": "v1.34.3", "osImage": "Talos (v1.12.6)"},
        }
        metadata = {"name": name, "labels": labels}
        yield {"kind": "Node", "metadata": metadata, "spec": {"taints": taints}, "status": status}


def deployment(namespace: str, name: str, hosts: Sequence[str]) -> Iterator[Object]:
    """Yield a Deployment, its ReplicaSet, and a Ready pod on each host."""
    container = {
        "name": "main",
        "image": f"registry.example/{name}:1.0",
        "args": [f"--name={name}", f"--db-password={PASSWORD}"],
        "env": [{"name": "DATABASE", "value": PASSWORD}, {"name": "LOG_LEVEL", "value": "info"}],
        "ports": [{"containerPort": 8080}],
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}},
        "resources": {"requests": {"cpu": "500m", "memory": "2Gi"}},
    }
    labels = {"app": name, "pod-template-hash": _POD_TEMPLATE_HASH}

    def make_object(
        kind: str, object_name: str, owner: Object | None, spec: Object, status: Object
    ) -> Object:
        metadata: Object = {"name": object_name, "namespace": namespace, "labels": labels}
        if owner:
            reference = {"apiVersion": "apps/v1", "kind": owner["kind"], "name": owner["metadata"]["name"]}
            metadata["ownerReferences"] = [{**reference, "uid": name, "controller": True}]
        return deepcopy({"kind": kind, "metadata": metadata, "spec": spec, "status": status})

    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": len(hosts), "selector": {"matchLabels": {"app": name}}, "template": template}
    counts = {"replicas": len(hosts), "readyReplicas": len(hosts)}
    parent = make_object("Deployment", name, None, spec, counts)
    replica_set = make_object("ReplicaSet", f"{name}-{_POD_TEMPLATE_HASH}", parent, spec, counts)
    yield from (parent, replica_set)
    container_status = {
        "name": "main",
        "image": container["image"],
        "state": {"running": {"startedAt": _TIME}},
    }
    status = {
        "phase": "Running",
        "conditions": _make_conditions("True", "Ready", "Initialized", "ContainersReady", "PodScheduled"),
        "containerStatuses": [{**container_status, "ready": True}],
    }
    for number, host in enumerate(hosts):
        pod_spec = {"nodeName": host, "containers": [container]}
        yield make_object("Pod", f"{name}-{_POD_TEMPLATE_HASH}-{number:05}", replica_set, pod_spec, status)


def _make_conditions(status: str, *types: str) -> list[Object]:
    return [
        {"type": condition_type, "status": status, "lastTransitionTime": _TIME} for condition_type in types
    ]
