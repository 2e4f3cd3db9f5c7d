"""The rules by which the emulated Kubernetes API server deletes objects: preconditions, grace periods and
finalizers.
"""

import time

from meshlab.emulate.kubernetes.objects import meta, status
from meshlab.emulate.kubernetes.objects.resources import ApiResource
from meshlab.emulate.kubernetes.objects.status import Object


def is_ready_for_removal(item: Object) -> bool:
    """Return whether a terminating object has no finalizers and no grace period left."""
    metadata = item["metadata"]
    if not metadata.get("deletionTimestamp") or metadata.get("finalizers"):
        return False
    if item["kind"] == "Namespace":
        return not item.get("spec", {}).get("finalizers")
    return not metadata.get("deletionGracePeriodSeconds")


def check_preconditions(resource: ApiResource, item: Object, preconditions: Object) -> None:
    """Raise a conflict if the object's UID or resourceVersion differs from the preconditions."""
    metadata = item["metadata"]
    for field, label in (("uid", "UID"), ("resourceVersion", "ResourceVersion")):
        expected = preconditions.get(field)
        if expected and expected != metadata[field]:
            message = (
                f"Precondition failed: {label} in precondition: {expected}, "
                f"{label} in object meta: {metadata[field]}"
            )
            raise status.conflict(resource.plural, resource.group, metadata["name"], message)


def get_grace_period_s(resource: ApiResource, item: Object, options: Object) -> int:
    """Return the deletion grace period. Only scheduled, unfinished pods have one."""
    if resource.kind != "Pod":
        return 0
    requested_s = options.get("gracePeriodSeconds")
    if requested_s is None:
        requested_s = item["spec"].get("terminationGracePeriodSeconds", 30)
    if not item["spec"].get("nodeName") or meta.is_finished(item):
        return 0
    return max(0, int(requested_s))


def mark_for_deletion(
    resource: ApiResource, item: Object, options: Object, grace_period_s: int
) -> Object | None:
    """Return a copy marked for deletion, or None if the object can be removed immediately."""
    metadata = dict(item["metadata"])
    finalizers = [f for f in metadata.get("finalizers") or () if f not in ("orphan", "foregroundDeletion")]
    policy = options.get("propagationPolicy")
    if policy is None and options.get("orphanDependents") is not None:
        policy = "Orphan" if options["orphanDependents"] else "Background"
    if policy == "Orphan":
        finalizers.append("orphan")
    elif policy == "Foreground":
        finalizers.append("foregroundDeletion")
    elif policy is None:
        finalizers = list(metadata.get("finalizers") or ())
    has_finalizers = bool(finalizers) or (
        resource.kind == "Namespace" and item.get("spec", {}).get("finalizers")
    )
    if not has_finalizers and not grace_period_s:
        return None
    if finalizers:
        metadata["finalizers"] = finalizers
    else:
        metadata.pop("finalizers", None)
    previous_grace_s = metadata.get("deletionGracePeriodSeconds")
    if not metadata.get("deletionTimestamp") or (
        previous_grace_s is not None and grace_period_s < previous_grace_s
    ):
        metadata["deletionTimestamp"] = meta.format_timestamp(time.time() + grace_period_s)
        metadata["deletionGracePeriodSeconds"] = grace_period_s
        if "generation" in metadata:
            metadata["generation"] += 1
    terminating_item = {**item, "metadata": metadata}
    if resource.kind == "Namespace":
        terminating_item["status"] = {**item.get("status", {}), "phase": "Terminating"}
    return terminating_item
