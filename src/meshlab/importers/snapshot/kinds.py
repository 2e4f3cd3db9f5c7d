"""The kinds of objects that a snapshot holds."""

from typing import NamedTuple


class Resource(NamedTuple):
    """Where the Kubernetes API lists a kind. `only_in` restricts the list to one namespace."""

    api_version: str
    plural: str
    namespaced: bool = True
    only_in: str = ""

    @property
    def group(self) -> str:
        """The API group; empty for the core group."""
        return self.api_version.rpartition("/")[0]


WORKLOAD_KINDS = {
    "Node": Resource("v1", "nodes", namespaced=False),
    "Pod": Resource("v1", "pods"),
    "PersistentVolume": Resource("v1", "persistentvolumes", namespaced=False),
    "PersistentVolumeClaim": Resource("v1", "persistentvolumeclaims"),
    "LimitRange": Resource("v1", "limitranges"),
    "ReplicationController": Resource("v1", "replicationcontrollers"),
    "Deployment": Resource("apps/v1", "deployments"),
    "ReplicaSet": Resource("apps/v1", "replicasets"),
    "StatefulSet": Resource("apps/v1", "statefulsets"),
    "DaemonSet": Resource("apps/v1", "daemonsets"),
    "Job": Resource("batch/v1", "jobs"),
    "CronJob": Resource("batch/v1", "cronjobs"),
    "PodDisruptionBudget": Resource("policy/v1", "poddisruptionbudgets"),
    "HorizontalPodAutoscaler": Resource("autoscaling/v2", "horizontalpodautoscalers"),
    "StorageClass": Resource("storage.k8s.io/v1", "storageclasses", namespaced=False),
    "PriorityClass": Resource("scheduling.k8s.io/v1", "priorityclasses", namespaced=False),
    "RuntimeClass": Resource("node.k8s.io/v1", "runtimeclasses", namespaced=False),
}
"""The built-in kinds that affect capacity."""

WEBHOOK_KINDS = {
    kind: Resource("admissionregistration.k8s.io/v1", f"{kind.lower()}s", namespaced=False)
    for kind in ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")
}

IMPORT_KINDS = {
    **WORKLOAD_KINDS,
    "Namespace": Resource("v1", "namespaces", namespaced=False),
    "Service": Resource("v1", "services"),
    "ResourceQuota": Resource("v1", "resourcequotas"),
    **WEBHOOK_KINDS,
}
"""Everything that an import reads. Namespaces and Services show which pods a webhook checks, and which serve it."""

KUBERNETES_KINDS = {
    **IMPORT_KINDS,
    "Event": Resource("v1", "events"),
    "ControllerRevision": Resource("apps/v1", "controllerrevisions"),
    "Lease": Resource("coordination.k8s.io/v1", "leases", only_in="kube-system"),
    "NodeMetrics": Resource("metrics.k8s.io/v1beta1", "nodes", namespaced=False),
    "PodMetrics": Resource("metrics.k8s.io/v1beta1", "pods"),
}
"""Everything that is listed on a live cluster. ConfigMaps are read by name, and Secrets never."""

SYSTEM_KINDS = {
    "ApiServer": "kubernetes",
    "TalosMachine": "talos",
    "TalosService": "talos",
    "KubeSpanPeer": "talos",
    "EtcdMember": "talos",
    "VaultServer": "vault",
    "VaultMember": "vault",
    "EC2Instance": "aws",
    "OmniMachine": "omni",
}
"""The system that reports each kind that is not a Kubernetes object."""


def get_reporting_system(kind: str) -> str:
    """Return the system that reports a kind."""
    return SYSTEM_KINDS.get(kind, "kubernetes")
