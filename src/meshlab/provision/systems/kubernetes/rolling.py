"""A StatefulSet's pods follow its template, also those that Kubernetes would leave as they are.

Its controller replaces no pod while one is not Ready, not even that one (``processReplica`` in Kubernetes'
pkg/controller/statefulset/stateful_set_control.go; seen of 1.34.3). A chain node that is behind, crashes or has missed
a fork is not Ready, and that is when it is given another image.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from meshlab.provision.systems.kubernetes.calls import is_true

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

_REVISION = "controller-revision-hash"


def rolls(there: Mapping[str, Any]) -> bool:
    """Whether an object is a StatefulSet that was changed, and whose pods are to be replaced without being asked."""
    return (
        there.get("kind") == "StatefulSet"
        and there["metadata"].get("generation", 1) > 1
        and there["spec"]["updateStrategy"]["type"] == "RollingUpdate"
    )


def taken_up(there: Mapping[str, Any]) -> bool:
    """Whether the controller has seen the set as it is now; only then its status says which pods are of before."""
    return bool(there.get("status", {}).get("observedGeneration", 0) >= there["metadata"]["generation"])


def left_behind(api: KubernetesApi, there: Mapping[str, Any]) -> list[str]:
    """Gives the pods of an earlier template that the controller will not replace, of a set that is `taken_up`."""
    own = there["metadata"]
    wanted = there["status"]["updateRevision"]
    return sorted(
        pod["metadata"]["name"]
        for pod in api.list("v1", "Pod", own["namespace"])
        if any(owner["uid"] == own["uid"] for owner in pod["metadata"].get("ownerReferences") or ())
        and pod["metadata"]["labels"].get(_REVISION) != wanted
        and "deletionTimestamp" not in pod["metadata"]
        and not is_true(pod, "Ready")
    )
