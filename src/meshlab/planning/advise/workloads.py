"""Advice for workloads that Kubernetes does not recover by itself."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.model.messages.sanitize import join_truncated
from meshlab.simulate.run.steady_state import WorkloadState, compute_workload_states

_OUT_OF_SERVICE_REMEDY = (
    "bring the node back, or confirm that it is powered off and run `kubectl taint node NODE "
    "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`. On a node that is still running, this can corrupt data"
)
_REMEDIES = {
    "control-plane": "restore the control plane first",
    "evictions-suspended": _OUT_OF_SERVICE_REMEDY,
    "statefulset": _OUT_OF_SERVICE_REMEDY,
    "attached-volume": _OUT_OF_SERVICE_REMEDY,
    "local-volume": "bring the node back with its disk; otherwise restore the data to a new volume",
    "pending": "add a suitable node, scale down other workloads or relax the scheduling constraints",
    "not-evicted": "bring the node back, or delete the pod",
    "no-controller": "recreate the pod",
    "dependency": "restore the dependency",
}


@dataclass(frozen=True)
class WorkloadAdvice:
    """The remedy for workloads that share one `cause` (see `WorkloadState`). `example` describes the first."""

    cause: str
    unavailable: tuple[str, ...]
    degraded: tuple[str, ...]
    example: str
    remedy: str

    def __str__(self) -> str:
        states = {"unavailable": self.unavailable, "degraded": self.degraded}
        affected = "; ".join(
            f"{join_truncated(names, 5)} {state}" for state, names in states.items() if names
        )
        return f"{affected} ({self.example}): {self.remedy}."


def advise_workloads(topology: Topology, down: Iterable[str]) -> tuple[WorkloadAdvice, ...]:
    """Return one piece of advice per cause for the ordinary workloads that stay down or degraded."""
    application_names = {workload.name for workload in topology.applications}
    workloads_by_cause: dict[str, list[WorkloadState]] = {cause: [] for cause in _REMEDIES}
    for workload in sorted(
        compute_workload_states(topology, down) if application_names else (), key=lambda w: w.state.serving
    ):
        if workload.name in application_names and workload.cause in workloads_by_cause:
            workloads_by_cause[workload.cause].append(workload)
    return tuple(
        WorkloadAdvice(
            cause,
            tuple(workload.name for workload in workloads if not workload.state.serving),
            tuple(workload.name for workload in workloads if workload.state.serving),
            f"{workloads[0].name}: {workloads[0].detail}" if len(workloads) > 1 else workloads[0].detail,
            _REMEDIES[cause],
        )
        for cause, workloads in workloads_by_cause.items()
        if workloads
    )
