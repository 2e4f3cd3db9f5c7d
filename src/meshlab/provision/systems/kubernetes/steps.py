"""Plan steps for the Kubernetes API, nodes and storage, and helpers that plan applying a manifest."""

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
"""The step after which manifests can be applied."""
STORAGE = "kubernetes/storage-class"
"""The step after which local volumes can be claimed."""


def kubernetes_steps(draft: Draft) -> None:
    """Add the steps that follow the etcd bootstrap: wait for the API and nodes, and create the StorageClass."""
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
        settings={"machines": [machine.name for machine in draft.topology.machines]},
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
    """Add a wait for the user to install the CNI plugin, unless it is flannel, which Talos includes."""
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
    """Add a step that applies a manifest, and return its ID."""
    kind = manifest["kind"]
    object_name = manifest["metadata"]["name"]
    return draft.add(
        f"kubernetes/{name}",
        "kubernetes.apply",
        title or f"Apply {kind} {object_name}",
        why,
        APPLY,
        *needs,
        settings={"manifest": manifest},
        natural_key=f"{kind} {manifest['metadata'].get('namespace', '')}/{object_name}".replace(" /", " "),
    )


def fence(draft: Draft, of: str, policy: vault.Manifest | None, why: str, *needs: str) -> list[str]:
    """Add a step that applies a NetworkPolicy if the CNI enforces it. Return the IDs that its pods must wait for."""
    if policy is None or not draft.topology.versions.keeps_policies:
        return []
    return [apply(draft, f"{of}-network-policy", policy, why, *needs)]


def size(workload: Workload) -> dict[str, Any]:
    """Return a workload's image and resources for its manifest, with memory and storage in MiB."""
    return {
        "image": workload.image,
        "storage": int(workload.storage / MIB),
        "cores": workload.cores or 0.1,
        "memory": int(workload.memory / MIB) or 256,
        **({"grace_s": int(workload.grace_period)} if workload.grace_period else {}),
    }


def kubernetes_removal(draft: Draft) -> None:
    """Add the step that deletes the AWS load balancers that Kubernetes created. They have no meshlab tags."""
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
