"""Find the pods that block a StatefulSet's rolling update.

The controller replaces no pod while any is unready, not even the unready pod (``processReplica`` in Kubernetes'
pkg/controller/statefulset/stateful_set_control.go; observed on 1.34.3). A blockchain node that lags, crashes or
has missed a fork is unready, which is exactly when it needs a new image.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from meshlab.provision.systems.kubernetes.calls import is_true

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

_REVISION = "controller-revision-hash"


def rolls(there: Mapping[str, Any]) -> bool:
    """Return whether an object is a modified StatefulSet with the RollingUpdate strategy."""
    return (
        there.get("kind") == "StatefulSet"
        and there["metadata"].get("generation", 1) > 1
        and there["spec"]["updateStrategy"]["type"] == "RollingUpdate"
    )


def taken_up(there: Mapping[str, Any]) -> bool:
    """Return whether the controller has observed the latest generation. Until then, `updateRevision` is stale."""
    return bool(there.get("status", {}).get("observedGeneration", 0) >= there["metadata"]["generation"])


def left_behind(api: KubernetesApi, there: Mapping[str, Any]) -> list[str]:
    """Return the names of the unready pods with an old template. Requires `is_generation_observed`."""
    metadata = there["metadata"]
    update_revision = there["status"]["updateRevision"]
    return sorted(
        pod["metadata"]["name"]
        for pod in api.list("v1", "Pod", metadata["namespace"])
        if any(owner["uid"] == metadata["uid"] for owner in pod["metadata"].get("ownerReferences") or ())
        and pod["metadata"]["labels"].get(_REVISION) != update_revision
        and "deletionTimestamp" not in pod["metadata"]
        and not is_true(pod, "Ready")
    )
