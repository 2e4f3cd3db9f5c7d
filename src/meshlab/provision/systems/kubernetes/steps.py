"""Plan steps for the Kubernetes API, nodes and storage, and helpers that plan applying a manifest."""

from typing import Any

from meshlab.model import State, Workload
from meshlab.provision.manifests import storage, vault
from meshlab.provision.plan.builder import MIB, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.kubernetes.load_balancers import LoadBalancerServices
from meshlab.provision.systems.kubernetes.namespaces import RemoveEmptyNamespace, StatefulSetClaim
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, format_path
from meshlab.provision.systems.kubernetes.waits import ApiReady, NodesReady, PodNetworkReady
from meshlab.provision.systems.talos.patches.resolution import installs_cni

API_DURATION = StepDuration(120.0, 0.4, 3.0)
NODES_READY_DURATION = StepDuration(60.0, 0.4, 3.0)
MANUAL_INSTALL_DURATION = StepDuration(600.0, 0.8, 30.0)
APPLY_DURATION = StepDuration(0.3, 0.4, 0.1)
POD_START_DURATION = StepDuration(40.0, 0.5, 3.0)
REMOVE_DURATION = StepDuration(1.5, 0.5, 0.2)
API_READY_STEP = "kubernetes/api"
"""The step after which manifests can be applied."""
STORAGE_CLASS_STEP = "kubernetes/storage-class"
"""The step after which local volumes can be claimed."""
_REMOVAL_OPERATIONS: dict[str, type[ApplyManifest]] = {
    "PersistentVolumeClaim": StatefulSetClaim,
    "Namespace": RemoveEmptyNamespace,
}


def add_kubernetes_steps(builder: PlanBuilder) -> None:
    """Add the steps that follow the etcd bootstrap: wait for the API and nodes, and create the StorageClass."""
    builder.add(
        API_READY_STEP,
        ApiReady(control_plane=builder.control_plane, required_count=1),
        title="Wait for the Kubernetes API",
        why="Later steps need at least one ready API server.",
        duration=API_DURATION,
        needs=["talos/kubeconfig" if builder.mode == "direct" else "omni/kubeconfig"],
        effects=(Effect("kubernetes-api", after=State.UP),),
    )
    builder.add(
        "kubernetes/api-servers",
        ApiReady(control_plane=builder.control_plane),
        title="Wait for all Kubernetes API servers",
        why="A single working API server would be a hidden single point of failure.",
        duration=API_DURATION,
        needs=[API_READY_STEP, "talos/etcd-voters"],
    )
    cluster_steps = [API_READY_STEP, *_add_pod_network_wait(builder)]
    builder.add(
        "kubernetes/nodes",
        NodesReady(machines=[machine.name for machine in builder.topology.machines]),
        title="Wait for all nodes to be Ready",
        why="Pods can be scheduled once each node's kubelet and pod network are working.",
        duration=NODES_READY_DURATION,
        needs=cluster_steps,
    )
    add_apply_step(
        builder,
        "storage-class",
        storage.build_storage_class(),
        "Volumes are on local disks, so binding waits until the pod is scheduled.",
        *cluster_steps,
    )


def _add_pod_network_wait(builder: PlanBuilder) -> list[str]:
    """Add a wait for the CNI plugin, which patches or the user install, unless it is flannel."""
    cni = builder.topology.versions.cni
    if cni == "flannel":
        return []
    plugin = cni if cni in ("cilium", "calico") else "a CNI plugin"
    from_patches = installs_cni(builder)
    return [
        builder.add(
            "kubernetes/pod-network",
            PodNetworkReady(plugin=plugin, from_patches=from_patches),
            title=f"Wait for {plugin} to start" if from_patches else f"Wait for you to install {plugin}",
            why="Talos includes only flannel. Without a CNI plugin, nodes stay NotReady and pods get no IP.",
            duration=NODES_READY_DURATION if from_patches else MANUAL_INSTALL_DURATION,
            needs=[API_READY_STEP],
        )
    ]


def add_apply_step(
    builder: PlanBuilder,
    name: str,
    manifest: vault.Manifest,
    reason: str,
    *prerequisites: str,
    title: str = "",
    operation: type[ApplyManifest] = ApplyManifest,
) -> str:
    """Add a step that applies a manifest, and return its ID."""
    kind = manifest["kind"]
    object_name = manifest["metadata"]["name"]
    return builder.add(
        f"kubernetes/{name}",
        operation(manifest=manifest),
        title=title or f"Apply {kind} {object_name}",
        why=reason,
        duration=APPLY_DURATION,
        needs=prerequisites,
        natural_key=f"{kind} {manifest['metadata'].get('namespace', '')}/{object_name}".replace(" /", " "),
    )


def add_delete_step(builder: PlanBuilder, item: vault.Manifest, reason: str, *prerequisites: str) -> str:
    """Add a step that deletes an object which meshlab owns, and return its ID."""
    kind, path = item["kind"], format_path(item)
    return builder.add(
        f"remove/kubernetes/{path.replace('/', '-')}-{kind.lower()}",
        _REMOVAL_OPERATIONS.get(kind, ApplyManifest)(manifest=item),
        title=f"Delete {kind} {path}",
        why=reason,
        duration=REMOVE_DURATION,
        needs=prerequisites,
        intent="remove",
        natural_key=f"{kind} {path}",
    )


def add_network_policy_step(
    builder: PlanBuilder, workload_name: str, policy: vault.Manifest | None, reason: str, *prerequisites: str
) -> list[str]:
    """Add a step that applies a NetworkPolicy if the CNI enforces it. Return the IDs that its pods must wait for."""
    if policy is None or not builder.topology.versions.enforces_network_policies:
        return []
    return [add_apply_step(builder, f"{workload_name}-network-policy", policy, reason, *prerequisites)]


def get_workload_settings(workload: Workload) -> dict[str, Any]:
    """Return a workload's image and resources for its manifest, with memory and storage in MiB."""
    return {
        "image": workload.image,
        "storage": int(workload.storage / MIB),
        "cores": workload.cores or 0.1,
        "memory": int(workload.memory / MIB) or 256,
        **({"grace_s": int(workload.grace_period)} if workload.grace_period else {}),
    }


def add_kubernetes_removal(builder: PlanBuilder) -> None:
    """Add the step that deletes the AWS load balancers that Kubernetes created. They have no meshlab tags."""
    builder.add(
        "remove/kubernetes/load-balancers",
        LoadBalancerServices(control_plane=builder.control_plane),
        title="Delete all LoadBalancer Services",
        why="Deletes their AWS load balancers, whose network interfaces would block deleting the VPC.",
        duration=REMOVE_DURATION,
        intent="remove",
    )
