"""Find the pods that differ from their StatefulSet's template, and those that block its rolling update.

The controller replaces no pod while any is unready, not even the unready pod (``processReplica`` in Kubernetes'
pkg/controller/statefulset/stateful_set_control.go; observed on 1.34.3). A blockchain node that lags, crashes or
has missed a fork is unready, which is exactly when it needs a new image.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.live.kubernetes import KubernetesApi
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.kubernetes.calls import is_condition_true
from meshlab.provision.systems.kubernetes.field_owners import FieldOwners

_REVISION_LABEL = "controller-revision-hash"


def has_rolling_update(live: Mapping[str, Any]) -> bool:
    """Return whether an object is a modified StatefulSet with the RollingUpdate strategy."""
    return (
        live.get("kind") == "StatefulSet"
        and live["metadata"].get("generation", 1) > 1
        and live["spec"]["updateStrategy"]["type"] == "RollingUpdate"
    )


def is_generation_observed(stateful_set: Mapping[str, Any]) -> bool:
    """Return whether the controller has observed the latest generation. Until then, `updateRevision` is stale."""
    return bool(
        stateful_set.get("status", {}).get("observedGeneration", 0) >= stateful_set["metadata"]["generation"]
    )


def is_up_to_date(stateful_set: Mapping[str, Any], pod: Mapping[str, Any]) -> bool:
    """Return whether a pod has the latest template of its StatefulSet."""
    revision = pod["metadata"]["labels"].get(_REVISION_LABEL)
    return is_generation_observed(stateful_set) and revision == stateful_set["status"]["updateRevision"]


def find_lost_labels(stateful_set: Mapping[str, Any], pod: Mapping[str, Any]) -> dict[str, str]:
    """Return the labels that a pod got from the latest template, and that were removed or changed since."""
    labels = dig(pod, "metadata", "labels")
    has_revision = dig(stateful_set, "status", "updateRevision")
    if not (labels and has_revision and is_up_to_date(stateful_set, pod)):
        return {}
    template_labels = stateful_set["spec"]["template"]["metadata"]["labels"]
    return {key: value for key, value in template_labels.items() if labels.get(key) != value}


def diff_pod_images(stateful_set: Mapping[str, Any], pod: Mapping[str, Any]) -> list[FieldDiff]:
    """Return the images that were set by hand on a pod. Its controller does not notice those.

    An image that a webhook rewrote when the pod was created belongs to the controller.
    """
    owners = FieldOwners.of_object(pod)
    if owners is None or "deletionTimestamp" in pod["metadata"]:
        return []
    edits = []
    for key in ("initContainers", "containers"):
        declared = stateful_set["spec"]["template"]["spec"].get(key) or ()
        images = {container["name"]: container["image"] for container in declared}
        for container in pod["spec"].get(key) or ():
            name, image = container["name"], container["image"]
            writers = owners.get_child("spec").get_child(key).get_entry(container).get_child("image")
            if writers.includes_manual_writer and images.get(name, image) != image:
                path = f"pod {pod['metadata']['name']} {key}[{name}].image"
                edits.append(FieldDiff(path, image, images[name]))
    return edits


def list_outdated_pods(api: KubernetesApi, stateful_set: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the pods of a StatefulSet that have an old template, and are not being deleted."""
    metadata = stateful_set["metadata"]
    outdated = []
    for pod in api.list("v1", "Pod", metadata["namespace"]):
        owners = {owner["uid"] for owner in pod["metadata"].get("ownerReferences") or ()}
        is_deleted = "deletionTimestamp" in pod["metadata"]
        if metadata["uid"] in owners and not is_deleted and not is_up_to_date(stateful_set, pod):
            outdated.append(pod)
    return outdated


def find_stuck_pods(api: KubernetesApi, stateful_set: Mapping[str, Any]) -> list[str]:
    """Return the names of the unready pods with an old template. Requires `is_generation_observed`."""
    outdated = list_outdated_pods(api, stateful_set)
    return sorted(pod["metadata"]["name"] for pod in outdated if not is_condition_true(pod, "Ready"))
