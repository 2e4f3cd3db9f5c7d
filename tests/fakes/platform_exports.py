"""Build the kubectl output of small clusters that run platform software, and import it."""

from __future__ import annotations

import json
from pathlib import Path

import meshlab

WORKERS = ("wk-1", "wk-2", "wk-3")
_CONTROL_PLANE = "node-role.kubernetes.io/control-plane"


def make_object(api_version: str, kind: str, name: str, namespace: str = "", **fields) -> dict:
    metadata = {"name": name, "uid": name} | ({"namespace": namespace} if namespace else {})
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def make_node(name: str, disk_gib: int = 500) -> dict:
    size = {"cpu": "4", "memory": "16Gi", "ephemeral-storage": f"{disk_gib}Gi", "pods": "110"}
    roles = [_CONTROL_PLANE] if name.startswith("cp") else []
    status = {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]}
    taints = [{"key": key, "effect": "NoSchedule"} for key in roles]
    node = make_object("v1", "Node", name, spec={"taints": taints}, status=status)
    node["metadata"]["labels"] = {"kubernetes.io/hostname": name, **dict.fromkeys(roles, "")}
    return node


def make_pods(
    name: str,
    nodes: str,
    owner: str = "Deployment",
    namespace: str = "shop",
    image: str = "example/app:1",
    labels: dict | None = None,
    claims: bool = False,
    **spec,
) -> list[dict]:
    """Return one pod on each of the space-separated nodes. With `claims`, pod NAME-i mounts the claim NAME-i."""
    pods = []
    for i, node in enumerate(nodes.split()):
        requests = {"cpu": "100m", "memory": "256Mi"}
        pod_spec = {"containers": [{"name": "main", "image": image, "resources": {"requests": requests}}]}
        if claims:
            pod_spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": f"{name}-{i}"}}]
        pod_spec |= {"nodeName": node, **spec}
        pod = make_object("v1", "Pod", f"{name}-{i}", namespace, spec=pod_spec, status={"phase": "Running"})
        pod["metadata"]["labels"] = dict(labels or {"app": name})
        reference = {"kind": owner, "name": name}
        if owner == "Deployment":
            pod["metadata"]["labels"]["pod-template-hash"] = "5d"
            reference = {"kind": "ReplicaSet", "name": f"{name}-5d"}
        pod["metadata"]["ownerReferences"] = [reference | {"controller": True}]
        pods.append(pod)
    return pods


def make_volumes(
    name: str, driver: str, count: int = 1, gib: int = 20, mode: str = "ReadWriteOnce", **attributes
) -> list[dict]:
    """Return the claims NAME-0, NAME-1, ... in the namespace shop, with their volumes."""
    objects = []
    for claim in (f"{name}-{i}" for i in range(count)):
        source = {
            "csi": {"driver": driver, "volumeAttributes": attributes},
            "capacity": {"storage": f"{gib}Gi"},
        }
        claim_spec = {"accessModes": [mode], "volumeName": claim}
        objects.append(make_object("v1", "PersistentVolumeClaim", claim, "shop", spec=claim_spec))
        objects.append(make_object("v1", "PersistentVolume", claim, spec=source))
    return objects


def make_ceph(monitor_nodes: str = "wk-1 wk-2 wk-3", osd_nodes: str = "wk-1 wk-2 wk-3") -> list[dict]:
    daemons = [("mon", letter, node) for letter, node in zip("abcde", monitor_nodes.split(), strict=False)]
    daemons += [("osd", number, node) for number, node in enumerate(osd_nodes.split())]
    return [
        pod
        for kind, suffix, node in daemons
        for pod in make_pods(
            f"rook-ceph-{kind}-{suffix}",
            node,
            namespace="rook-ceph",
            labels={"app": f"rook-ceph-{kind}"},
            nodeSelector={"kubernetes.io/hostname": node},
        )
    ]


def make_postgres(nodes: str = "wk-1 wk-2 wk-3", primary: int = 0, operator_node: str = "wk-1") -> list[dict]:
    labels = {"cnpg.io/cluster": "pg", "cnpg.io/podRole": "instance", "cnpg.io/instanceRole": "replica"}
    pods = make_pods("pg", nodes, "Cluster", labels=labels, claims=True)
    pods[primary]["metadata"]["labels"]["cnpg.io/instanceRole"] = "primary"
    image = "ghcr.io/cloudnative-pg/cloudnative-pg:1.27.0"
    operator = make_pods("operator", operator_node, namespace="cnpg", image=image)
    return [*pods, *make_volumes("pg", "topolvm.io", len(pods)), *operator]


def make_webhook(server: str, namespace: str = "policy", **settings) -> list[dict]:
    """Return a webhook for pod creation, and its Service."""
    rule = {"apiGroups": [""], "operations": ["CREATE"], "resources": ["pods"]}
    service = {"name": "hook", "namespace": namespace}
    webhook = {"name": "pods.example.com", "rules": [rule], "clientConfig": {"service": service}} | settings
    api_version = "admissionregistration.k8s.io/v1"
    return [
        make_object(api_version, "ValidatingWebhookConfiguration", "pods", webhooks=[webhook]),
        make_object("v1", "Service", "hook", namespace, spec={"selector": {"app": server}}),
    ]


def import_cluster(folder: Path, *objects: dict, workers=WORKERS) -> meshlab.Cluster:
    """Import the objects with three control-plane nodes and the workers."""
    system_pods = make_pods(
        "proxy", "cp-1 cp-2 cp-3", "DaemonSet", "kube-system", tolerations=[{"operator": "Exists"}]
    )
    items = [*map(make_node, ("cp-1", "cp-2", "cp-3", *workers)), *system_pods, *objects]
    file = folder / "cluster.json"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    return meshlab.import_design(file)
