"""Kubernetes' part of the plans: the API, the nodes, storage; and how objects are applied."""

from __future__ import annotations

from typing import Any

from meshlab.model import State, Workload
from meshlab.provision.manifests import storage, vault
from meshlab.provision.plan.draft import MIB, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Effect

API = Takes(120.0, 0.4, 3.0)
NODES_READY = Takes(60.0, 0.4, 3.0)
BY_HAND = Takes(600.0, 0.8, 30.0)
APPLY = Takes(0.3, 0.4, 0.1)
PODS = Takes(40.0, 0.5, 3.0)
REMOVE = Takes(1.5, 0.5, 0.2)
ANSWERS = "kubernetes/api"
"""The step after which the Kubernetes API takes objects."""
STORAGE = "kubernetes/storage-class"
"""The step after which local volumes can be claimed."""


def kubernetes_steps(draft: Draft) -> None:
    """Adds the steps from a founded etcd to nodes that are Ready and have their storage class."""
    draft.add(
        ANSWERS,
        "kubernetes.api",
        "Wait for the Kubernetes API",
        "Later steps need at least one ready API server.",
        API,
        "talos/kubeconfig" if draft.mode == "direct" else "omni/kubeconfig",
        settings={"control_plane": draft.control_plane, "enough": 1},
        effects=(Effect("kubernetes-api", after=State.UP),),
    )
    draft.add(
        "kubernetes/api-servers",
        "kubernetes.api",
        "Wait for all Kubernetes API servers",
        "A single working API server would be a hidden single point of failure.",
        API,
        ANSWERS,
        "talos/etcd-voters",
        settings={"control_plane": draft.control_plane},
    )
    network = _pod_network(draft)
    draft.add(
        "kubernetes/nodes",
        "kubernetes.nodes",
        "Wait for all nodes to be Ready",
        "Pods can be scheduled once each node's kubelet and pod network are working.",
        NODES_READY,
        ANSWERS,
        *network,
        settings={"machines": [m.name for m in draft.topology.machines]},
    )
    apply(
        draft,
        "storage-class",
        storage.storage_class(),
        "Volumes are on local disks, so binding waits until the pod is scheduled.",
        ANSWERS,
        *network,
    )


def _pod_network(draft: Draft) -> list[str]:
    """Adds the wait for a network plugin that a person installs; Talos brings flannel by itself."""
    cni = draft.topology.versions.cni
    if cni == "flannel":
        return []
    plugin = cni if cni in ("cilium", "calico") else "a CNI plugin"
    return [
        draft.add(
            "kubernetes/pod-network",
            "kubernetes.pod-network",
            f"Wait for you to install {plugin}",
            "Talos includes only flannel. Without a CNI plugin, nodes stay NotReady and pods get no IP.",
            BY_HAND,
            ANSWERS,
            settings={"plugin": plugin},
        )
    ]


def apply(draft: Draft, name: str, manifest: vault.Manifest, why: str, *needs: str, title: str = "") -> str:
    """Adds a step that applies an object, and gives the step's id."""
    kind = manifest["kind"]
    called = manifest["metadata"]["name"]
    return draft.add(
        f"kubernetes/{name}",
        "kubernetes.apply",
        title or f"Apply {kind} {called}",
        why,
        APPLY,
        *needs,
        settings={"manifest": manifest},
        natural_key=f"{kind} {manifest['metadata'].get('namespace', '')}/{called}".replace(" /", " "),
    )


def fence(draft: Draft, of: str, policy: vault.Manifest | None, why: str, *needs: str) -> list[str]:
    """Adds the step that applies a network policy, before its pods are there; nothing where nobody would enforce it."""
    if policy is None or not draft.topology.versions.keeps_policies:
        return []
    return [apply(draft, f"{of}-network-policy", policy, why, *needs)]


def size(workload: Workload) -> dict[str, Any]:
    """Gives a workload's sizes for its manifest; without a stated memory, as much as a small pod takes."""
    return {
        "image": workload.image,
        "storage": int(workload.storage / MIB),
        "cores": workload.cores or 0.1,
        "memory": int(workload.memory / MIB) or 256,
        **({"grace_s": int(workload.grace_period)} if workload.grace_period else {}),
    }


def kubernetes_removal(draft: Draft) -> None:
    """Adds the step that removes what Kubernetes made on AWS, which no tag of ours is on."""
    draft.add(
        "remove/kubernetes/load-balancers",
        "kubernetes.load-balancers",
        "Delete all LoadBalancer Services",
        "Deletes their AWS load balancers, whose network interfaces would block deleting the VPC.",
        REMOVE,
        system="kubernetes",
        intent="remove",
        settings={"control_plane": draft.control_plane},
    )
