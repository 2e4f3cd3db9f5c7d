"""The defaults that kube-apiserver applies in addition to those in its OpenAPI schemas."""

import base64
from collections.abc import Callable, Iterator
from typing import Any

from meshlab.emulate.kubernetes.objects import schemas
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.model.image_names import is_always_pulled


def iter_containers(spec: Object) -> Iterator[Object]:
    """Yield all containers of a pod spec, init containers first."""
    for field in ("initContainers", "containers", "ephemeralContainers"):
        yield from spec.get(field) or ()


def _infer_pull_policy(image: str) -> str:
    return "Always" if is_always_pulled(image) else "IfNotPresent"


def _set_probe_defaults(probe: Object) -> None:
    for field, value in (
        ("timeoutSeconds", 1),
        ("periodSeconds", 10),
        ("successThreshold", 1),
        ("failureThreshold", 3),
    ):
        probe.setdefault(field, value)
    http = probe.get("httpGet")
    if http is not None:
        http.setdefault("scheme", "HTTP")
        http.setdefault("path", "/")


def set_pod_spec_defaults(spec: Object) -> None:
    """Apply the defaults shared by pods and pod templates."""
    for field in [field for field, value in spec.items() if value == []]:
        del spec[field]  # The server stores no empty list, so applying one does not change a template.
    spec.setdefault("restartPolicy", "Always")
    spec.setdefault("terminationGracePeriodSeconds", 30)
    spec.setdefault("dnsPolicy", "ClusterFirst")
    spec.setdefault("securityContext", {})
    spec.setdefault("schedulerName", "default-scheduler")
    if spec.get("serviceAccountName"):
        spec.setdefault("serviceAccount", spec["serviceAccountName"])
    elif spec.get("serviceAccount"):
        spec["serviceAccountName"] = spec["serviceAccount"]
    for container in iter_containers(spec):
        container.setdefault("terminationMessagePath", "/dev/termination-log")
        container.setdefault("terminationMessagePolicy", "File")
        container.setdefault("imagePullPolicy", _infer_pull_policy(container.get("image", "")))
        container.setdefault("resources", {})
        for port in container.get("ports") or ():
            port.setdefault("protocol", "TCP")
        for name in ("livenessProbe", "readinessProbe", "startupProbe"):
            if name in container:
                _set_probe_defaults(container[name])
        for env in container.get("env") or ():
            reference = (env.get("valueFrom") or {}).get("fieldRef")
            if reference is not None:
                reference.setdefault("apiVersion", "v1")
    for volume in spec.get("volumes") or ():
        for kind in ("configMap", "secret", "projected", "downwardAPI"):
            if kind in volume:
                # 420 is the file mode 0644.
                volume[kind].setdefault("defaultMode", 420)
        if "hostPath" in volume:
            volume["hostPath"].setdefault("type", "")
        if not any(k != "name" for k in volume):
            volume["emptyDir"] = {}


def _set_pod_defaults(pod: Object) -> None:
    spec = pod.setdefault("spec", {})
    set_pod_spec_defaults(spec)
    for container in iter_containers(spec):
        resources = container["resources"]
        if limits := resources.get("limits"):
            resources["requests"] = limits | resources.get("requests", {})
    spec.setdefault("enableServiceLinks", True)
    if not spec.get("serviceAccountName"):
        spec["serviceAccountName"] = spec["serviceAccount"] = "default"
    spec.setdefault("preemptionPolicy", "PreemptLowerPriority")
    spec.setdefault("priority", 0)
    tolerations = spec.setdefault("tolerations", [])
    for key in ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"):
        if not any(_tolerates(t, key) for t in tolerations):
            tolerations.append(
                {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}
            )
    pod.setdefault("status", {}).setdefault("phase", "Pending")
    pod["status"].setdefault("qosClass", compute_qos_class(spec))


def _tolerates(toleration: Object, key: str) -> bool:
    tolerated_key = toleration.get("key", "")
    return tolerated_key in ("", key) and toleration.get("effect", "") in ("", "NoExecute")


def compute_qos_class(spec: Object) -> str:
    """Return Guaranteed, Burstable or BestEffort."""
    resources = [c.get("resources") or {} for c in iter_containers(spec)]
    if not any(r.get("requests") or r.get("limits") for r in resources):
        return "BestEffort"
    for entry in resources:
        limits = entry.get("limits") or {}
        requests = entry.get("requests") or {}
        if not {"cpu", "memory"} <= limits.keys() or any(
            requests.get(k) != limits[k] for k in ("cpu", "memory")
        ):
            return "Burstable"
    return "Guaranteed"


def _init_status_counters(item: Object, *names: str) -> None:
    for name in names:
        item.setdefault("status", {}).setdefault(name, 0)


def _set_budget_defaults(item: Object) -> None:
    _init_status_counters(item, "currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods")


def _set_service_defaults(service: Object) -> None:
    spec = service.setdefault("spec", {})
    spec.setdefault("type", "ClusterIP")
    spec.setdefault("sessionAffinity", "None")
    spec.setdefault("internalTrafficPolicy", "Cluster")
    if spec["type"] == "ExternalName":
        return
    for port in spec.get("ports") or ():
        port.setdefault("protocol", "TCP")
        port.setdefault("targetPort", port.get("port"))
    spec.setdefault("ipFamilies", ["IPv4"])
    spec.setdefault("ipFamilyPolicy", "SingleStack")
    service.setdefault("status", {}).setdefault("loadBalancer", {})


def _set_stateful_set_defaults(item: Object) -> None:
    spec = item.setdefault("spec", {})
    spec.setdefault("replicas", 1)
    spec.setdefault("podManagementPolicy", "OrderedReady")
    spec.setdefault("revisionHistoryLimit", 10)
    strategy = spec.setdefault("updateStrategy", {})
    if "type" not in strategy:  # With an explicit type, rollingUpdate is not defaulted.
        strategy.setdefault("rollingUpdate", {})
    if (
        strategy.setdefault("type", "RollingUpdate") == "RollingUpdate"
        and strategy.get("rollingUpdate") is not None
    ):
        strategy["rollingUpdate"].setdefault("partition", 0)
    spec.setdefault("persistentVolumeClaimRetentionPolicy", {"whenDeleted": "Retain", "whenScaled": "Retain"})
    set_pod_spec_defaults(spec.setdefault("template", {}).setdefault("spec", {}))
    for claim in spec.get("volumeClaimTemplates") or ():
        claim.setdefault("apiVersion", "v1")
        claim.setdefault("kind", "PersistentVolumeClaim")
        claim.setdefault("spec", {}).setdefault("volumeMode", "Filesystem")
        claim.setdefault("status", {}).setdefault("phase", "Pending")
    _init_status_counters(item, "replicas", "availableReplicas")


def _set_deployment_defaults(item: Object) -> None:
    spec = item.setdefault("spec", {})
    spec.setdefault("replicas", 1)
    spec.setdefault("revisionHistoryLimit", 10)
    spec.setdefault("progressDeadlineSeconds", 600)
    strategy = spec.setdefault("strategy", {})
    strategy.setdefault("type", "RollingUpdate")
    if strategy["type"] == "RollingUpdate":
        rolling_update = strategy.setdefault("rollingUpdate", {})
        rolling_update.setdefault("maxSurge", "25%")
        rolling_update.setdefault("maxUnavailable", "25%")
    set_pod_spec_defaults(spec.setdefault("template", {}).setdefault("spec", {}))


def _set_replica_set_defaults(item: Object) -> None:
    spec = item.setdefault("spec", {})
    spec.setdefault("replicas", 1)
    if spec.get("template", {}).get("spec"):
        set_pod_spec_defaults(spec["template"]["spec"])
    _init_status_counters(item, "replicas")


def _set_daemon_set_defaults(item: Object) -> None:
    spec = item.setdefault("spec", {})
    spec.setdefault("revisionHistoryLimit", 10)
    strategy = spec.setdefault("updateStrategy", {})
    strategy.setdefault("type", "RollingUpdate")
    if strategy["type"] == "RollingUpdate":
        strategy.setdefault("rollingUpdate", {"maxSurge": 0, "maxUnavailable": 1})
    set_pod_spec_defaults(spec.setdefault("template", {}).setdefault("spec", {}))
    _init_status_counters(
        item, "currentNumberScheduled", "desiredNumberScheduled", "numberMisscheduled", "numberReady"
    )


def _set_claim_defaults(item: Object) -> None:
    item.setdefault("spec", {}).setdefault("volumeMode", "Filesystem")
    item.setdefault("status", {}).setdefault("phase", "Pending")
    _add_finalizer_on_create(item, "kubernetes.io/pvc-protection")


def _set_volume_defaults(item: Object) -> None:
    spec = item.setdefault("spec", {})
    spec.setdefault("volumeMode", "Filesystem")
    spec.setdefault("persistentVolumeReclaimPolicy", "Retain")
    item.setdefault("status", {}).setdefault("phase", "Pending")
    _add_finalizer_on_create(item, "kubernetes.io/pv-protection")


def _add_finalizer_on_create(item: Object, name: str) -> None:
    metadata = item["metadata"]
    if "resourceVersion" not in metadata and "uid" not in metadata:
        finalizers = metadata.setdefault("finalizers", [])
        if name not in finalizers:
            finalizers.append(name)


def _set_storage_class_defaults(item: Object) -> None:
    item.setdefault("reclaimPolicy", "Delete")
    item.setdefault("volumeBindingMode", "Immediate")


def _set_secret_defaults(item: Object) -> None:
    string_data = item.pop("stringData", None)
    if string_data:
        data = item.setdefault("data", {})
        for key, value in string_data.items():
            data[key] = base64.b64encode(value.encode()).decode()
    item.setdefault("type", "Opaque")


def _set_namespace_defaults(item: Object) -> None:
    labels = item["metadata"].setdefault("labels", {})
    if item["metadata"].get("name"):
        labels["kubernetes.io/metadata.name"] = item["metadata"]["name"]
    item.setdefault("spec", {}).setdefault("finalizers", ["kubernetes"])
    item.setdefault("status", {}).setdefault("phase", "Active")


def _set_role_binding_defaults(item: Object) -> None:
    item.get("roleRef", {}).setdefault("apiGroup", "rbac.authorization.k8s.io")
    for subject in item.get("subjects") or ():
        if subject.get("kind") in ("User", "Group"):
            subject.setdefault("apiGroup", "rbac.authorization.k8s.io")


def _set_network_policy_defaults(item: Object) -> None:
    spec = item.setdefault("spec", {})
    spec.setdefault("podSelector", {})
    spec.setdefault("policyTypes", ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"])


_DEFAULTERS_BY_KIND: dict[str, Callable[[Object], None]] = {
    "Pod": _set_pod_defaults,
    "Service": _set_service_defaults,
    "StatefulSet": _set_stateful_set_defaults,
    "Deployment": _set_deployment_defaults,
    "ReplicaSet": _set_replica_set_defaults,
    "DaemonSet": _set_daemon_set_defaults,
    "PersistentVolumeClaim": _set_claim_defaults,
    "PersistentVolume": _set_volume_defaults,
    "StorageClass": _set_storage_class_defaults,
    "Secret": _set_secret_defaults,
    "Namespace": _set_namespace_defaults,
    "RoleBinding": _set_role_binding_defaults,
    "ClusterRoleBinding": _set_role_binding_defaults,
    "NetworkPolicy": _set_network_policy_defaults,
    "PodDisruptionBudget": _set_budget_defaults,
}


def apply_defaults(kind: str, item: Object, schema: Object) -> None:
    """Fill in defaults in place, like kube-apiserver's defaulting and mutating admission."""
    schemas.fill_defaults(item, schema)
    defaulter: Any = _DEFAULTERS_BY_KIND.get(kind)
    if defaulter is not None:
        defaulter(item)
