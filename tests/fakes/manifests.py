"""Manifests in the shape of the reference cluster: local volumes, and a StatefulSet like Vault's."""

from __future__ import annotations

import json
from typing import Any

from meshlab.model import Topology, Workload
from meshlab.model.chains.replicas import list_replicas
from meshlab.provision.manifests import chains

STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "local"},
    "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer",
    "reclaimPolicy": "Retain",
}


def make_volume(node: str, name: str | None = None) -> dict[str, Any]:
    term = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name or f"data-{node}"},
        "spec": {
            "capacity": {"storage": "20Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "local",
            "persistentVolumeReclaimPolicy": "Retain",
            "local": {"path": "/var/mnt/data"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [term]}]}},
        },
    }


def make_vault(namespace: str, replicas: int = 3, **spec: Any) -> list[dict[str, Any]]:
    labels = {"app": "vault"}
    anti = [{"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"}]
    pod = {
        "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": anti}},
        "containers": [
            {
                "name": "vault",
                "image": "openbao/openbao:2.4.1",
                "ports": [{"name": "https", "containerPort": 8200}],
                "volumeMounts": [{"name": "data", "mountPath": "/vault/data"}],
            }
        ],
    }
    claim = {
        "metadata": {"name": "data"},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "local",
            "resources": {"requests": {"storage": "10Gi"}},
        },
    }
    return [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}},
        {
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": {"name": "vault", "namespace": namespace},
            "spec": {"maxUnavailable": 1, "selector": {"matchLabels": labels}},
        },
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "vault", "namespace": namespace},
            "spec": {"clusterIP": "None", "selector": labels, "ports": [{"name": "https", "port": 8200}]},
        },
        {
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": "vault", "namespace": namespace},
            "spec": {
                "serviceName": "vault",
                "replicas": replicas,
                "podManagementPolicy": "Parallel",
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": pod},
                "volumeClaimTemplates": [claim],
                **spec,
            },
        },
    ]


def render_list(*items: dict[str, Any]) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": list(items)})


def make_config_map(name: str, namespace: str = "default", **data: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}


def build_chain_stateful_set(role, *, name, machine, image, storage, cores, memory):
    """Return the StatefulSet of a chain's only replica. Sizes are in MiB."""
    sizes = {"storage": storage * 2**20, "cores": cores, "memory": memory * 2**20}
    workload = Workload(name=name, role=role, machines=(machine,), image=image, **sizes)
    [replica] = list_replicas(Topology("test", (workload,)), workload)
    return chains.build_stateful_set(replica)


def build_chain_affinity(machine):
    """Return the affinity that pins a chain replica's pod to a machine."""
    manifest = build_chain_stateful_set(
        "tron", name="tron", machine=machine, image="", storage=1, cores=1, memory=1
    )
    return manifest["spec"]["template"]["spec"]["affinity"]
