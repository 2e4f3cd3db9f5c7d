"""Error translation for Kubernetes API calls, and predicates on object status."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from meshlab.live.kubernetes import KubernetesError
from meshlab.provision.plan.outcome import Reaction, StepFailed


@contextmanager
def translate_kubernetes_errors(action: str) -> Iterator[None]:
    """Convert a `KubernetesError` to `StepFailed`. Transient errors are retried, since apply is idempotent."""
    try:
        yield
    except KubernetesError as error:
        unavailable = is_transient_status(error.status)
        reaction: Reaction = "retry" if unavailable or error.status == 409 else "stop"
        hint = "; a plain `meshlab apply` reissues meshlab's own kubeconfig" if error.status == 401 else ""
        raise StepFailed(f"{action}: {error}{hint}", reaction, unresponsive=unavailable) from None


def is_transient_status(status: int) -> bool:
    """Return whether an HTTP status means no response (0), a timeout, throttling or a server error."""
    return status in (0, 408, 429) or status >= 500


def is_condition_true(resource: Mapping[str, Any], condition: str) -> bool:
    """Return whether a condition of a Node or pod has the status True."""
    conditions = resource.get("status", {}).get("conditions") or ()
    return any(entry["type"] == condition and entry["status"] == "True" for entry in conditions)


def is_rolled_out(workload: Mapping[str, Any]) -> bool:
    """Return whether all pods of a DaemonSet or Deployment are up to date and available.

    As in `kubectl rollout status`, the status is stale until the controller has observed the latest generation.
    """
    status = workload.get("status") or {}
    if int(status.get("observedGeneration", 0)) < int(workload["metadata"].get("generation", 0)):
        return False
    if workload["kind"] == "DaemonSet":
        desired = int(status.get("desiredNumberScheduled", 0))
        counts = ("updatedNumberScheduled", "numberAvailable")
    else:
        desired = int(workload["spec"].get("replicas", 1))
        counts = ("updatedReplicas", "availableReplicas")
        if int(status.get("replicas", 0)) > int(status.get("updatedReplicas", 0)):
            return False
    return min(int(status.get(count, 0)) for count in counts) >= desired
