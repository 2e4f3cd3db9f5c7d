"""The emulated Kubernetes API server's handlers for the binding, eviction and scale subresources."""

from typing import Any

from meshlab.emulate.kubernetes.objects import meta, selectors, status
from meshlab.emulate.kubernetes.objects.resources import ApiResource, get_resource
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.objects.validation import required_error
from meshlab.emulate.kubernetes.storage.ownership import WriteOptions
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry, WriteResult


async def bind(registry: ObjectRegistry, namespace: str, name: str, body: Object) -> None:
    """Assign an unscheduled pod to a node.

    Raises
    ------
    ApiError
        409, when the pod has a node already.
    """
    target = (body.get("target") or {}).get("name", "")
    if not target:
        raise status.invalid("Binding", "", name, [required_error("target.name")])

    def assign(pod: Object) -> Object:
        node = pod["spec"].get("nodeName")
        if pod["metadata"].get("deletionTimestamp"):
            raise status.conflict(
                "pods/binding", "", name, f"pod {name} is being deleted, cannot be assigned to a host"
            )
        if node:
            raise status.conflict(
                "pods/binding", "", name, f'pod {name} is already assigned to node "{node}"'
            )
        pod["spec"]["nodeName"] = target
        conditions = pod.setdefault("status", {}).setdefault("conditions", [])
        meta.set_condition(conditions, {"type": "PodScheduled", "status": "True"})
        return pod

    await registry.update_unchecked(get_resource("pods"), namespace, name, assign)


async def evict(
    registry: ObjectRegistry, namespace: str, name: str, body: Object, write_options: WriteOptions
) -> None:
    """Delete a pod if its disruption budget allows it.

    Raises
    ------
    ApiError
        429 when the budget does not allow it, 500 when several budgets cover the pod.
    """
    options = dict(body.get("deleteOptions") or {})
    pods = get_resource("pods")
    pod = await registry.get(pods, namespace, name)
    is_exempt = meta.is_finished(pod) or pod["metadata"].get("deletionTimestamp")
    if not is_exempt and pod["status"].get("phase") != "Pending":
        budgets = await registry.list(
            get_resource("poddisruptionbudgets"),
            namespace,
            lambda budget: selectors.matches(budget["spec"].get("selector"), selectors.get_labels(pod)),
        )
        if len(budgets["items"]) > 1:
            raise ApiError(
                500,
                "InternalError",
                "Internal error occurred: This pod has more than one PodDisruptionBudget, "
                "which the eviction subresource does not support.",
            )
        if budgets["items"]:
            await _consume_disruption(
                registry, namespace, pod, meta.get_name(budgets["items"][0]), write_options
            )
    if write_options.dry_run:
        return
    options["preconditions"] = {"uid": pod["metadata"]["uid"], **(options.get("preconditions") or {})}
    await registry.delete(pods, namespace, name, options, write_options)


async def _consume_disruption(
    registry: ObjectRegistry, namespace: str, pod: Object, budget_name: str, write_options: WriteOptions
) -> None:
    def decrement(budget: Object) -> Object:
        budget_status = budget.setdefault("status", {})
        message = "Cannot evict pod as it would violate the pod's disruption budget."
        if budget_status.get("observedGeneration", 0) < budget["metadata"].get("generation", 0):
            cause = f"The disruption budget {budget_name} is still being processed by the server."
            raise status.too_many_requests(message, cause, 10)
        healthy = budget_status.get("currentHealthy", 0)
        desired = budget_status.get("desiredHealthy", 0)
        always_allow = budget["spec"].get("unhealthyPodEvictionPolicy") == "AlwaysAllow"
        # Evicting a pod that is not ready does not use up the budget.
        if not meta.is_ready(pod) and (always_allow or (desired > 0 and healthy >= desired)):
            return budget
        if budget_status.get("disruptionsAllowed", 0) <= 0:
            cause = f"The disruption budget {budget_name} needs {desired} healthy pods and has {healthy} currently"
            raise status.too_many_requests(message, cause)
        if not write_options.dry_run:
            budget_status["disruptionsAllowed"] -= 1
            budget_status.setdefault("disruptedPods", {})[meta.get_name(pod)] = meta.now()
        return budget

    await registry.update_unchecked(get_resource("poddisruptionbudgets"), namespace, budget_name, decrement)


def build_scale(item: Object) -> Object:
    """Build the Scale object of a workload."""
    selector = item["spec"].get("selector") or {}
    metadata = {
        k: item["metadata"][k]
        for k in ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
        if k in item["metadata"]
    }
    selector_text = ",".join(f"{k}={v}" for k, v in sorted((selector.get("matchLabels") or {}).items()))
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": metadata,
        "spec": {"replicas": item["spec"].get("replicas", 1)},
        "status": {"replicas": item.get("status", {}).get("replicas", 0), "selector": selector_text},
    }


async def rescale(
    registry: ObjectRegistry,
    resource: ApiResource,
    namespace: str,
    name: str,
    mutate: Any,
    write_options: WriteOptions,
) -> WriteResult:
    """Change the replica count through the scale subresource."""

    def apply_scale(item: Object) -> Object:
        scale = mutate(build_scale(item))
        version = scale.get("metadata", {}).get("resourceVersion")
        if version and version != item["metadata"]["resourceVersion"]:
            raise status.conflict(resource.plural, resource.group, name)
        item["spec"]["replicas"] = int((scale.get("spec") or {}).get("replicas", 0))
        return item

    result = await registry.update(resource, namespace, name, apply_scale, write_options)
    return WriteResult(build_scale(result.item), False, result.warnings)
