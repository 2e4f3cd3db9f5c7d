"""Calls to the Kubernetes API, errors turned into reactions."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from meshlab.provision.systems.outcome import Reaction, StepFailed


@contextmanager
def kubernetes_errors(what: str) -> Iterator[None]:
    """Turns a Kubernetes error into what the executor does about it. Applying again is always harmless."""
    from meshlab.live.kubernetes import KubernetesError

    try:
        yield
    except KubernetesError as error:
        silent = unanswered(error.status)
        reaction: Reaction = "retry" if silent or error.status == 409 else "stop"
        hint = "; a plain `meshlab apply` reissues meshlab's own kubeconfig" if error.status == 401 else ""
        raise StepFailed(f"{what}: {error}{hint}", reaction, silent=silent) from None


def unanswered(status: int) -> bool:
    """Says whether an HTTP status leaves a question open: no server answered, or one that had trouble of its own."""
    return status in (0, 408, 429) or status >= 500


def is_true(thing: Mapping[str, Any], condition: str) -> bool:
    """Says whether a node's or pod's condition is True."""
    conditions = thing.get("status", {}).get("conditions") or ()
    return any(c["type"] == condition and c["status"] == "True" for c in conditions)


def rolled_out(workload: Mapping[str, Any]) -> bool:
    """Tells whether all pods of a DaemonSet or Deployment are of its present template, and serve.

    As `kubectl rollout status` has it: until its controller has seen a change, the status is that of before.
    """
    status = workload.get("status") or {}
    if int(status.get("observedGeneration", 0)) < int(workload["metadata"].get("generation", 0)):
        return False
    if workload["kind"] == "DaemonSet":
        wanted = int(status.get("desiredNumberScheduled", 0))
        counts = ("updatedNumberScheduled", "numberAvailable")
    else:
        wanted = int(workload["spec"].get("replicas", 1))
        counts = ("updatedReplicas", "availableReplicas")
        if int(status.get("replicas", 0)) > int(status.get("updatedReplicas", 0)):
            return False
    return min(int(status.get(count, 0)) for count in counts) >= wanted
