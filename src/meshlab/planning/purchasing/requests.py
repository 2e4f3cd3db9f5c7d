"""Recommend the requests of workloads from their use, and express them as Kubernetes patches.

The percentile, the margin and the minimums are the defaults of the simple strategy of Robusta's KRR.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import date
from typing import Any

from meshlab.model import Topology, Workload
from meshlab.model.constraints import Container
from meshlab.model.inputs import Measurement
from meshlab.planning.capacity.demand import RESOURCES
from meshlab.planning.capacity.requirements import RequirementCalculator

MEMORY_MARGIN = 0.15
MIN_HISTORY_HOURS = 3
_MIB = 2**20
_MINIMUMS = {"cores": 0.01, "memory": 100 * _MIB}
_STEPS = {"cores": 0.001, "memory": _MIB}
_PATCHED_KINDS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet")


@dataclass(frozen=True)
class RequestAdvice:
    """A workload with its present and its recommended requests. `reasons` say why a request is left alone."""

    current: Workload
    recommended: Workload
    measurements: dict[str, Measurement]
    reasons: tuple[str, ...]

    @property
    def changed_resources(self) -> list[str]:
        return [r for r in RESOURCES if getattr(self.current, r) != getattr(self.recommended, r)]


def iter_recommendations(topology: Topology, day: date) -> Iterator[RequestAdvice]:
    """Yield each workload's requests: its busiest pod's 95th percentile of CPU, and peak memory with a margin."""
    all_measurements = {(m.subject, m.resource): m for m in topology.inputs.measurements}
    requirements = RequirementCalculator(topology, day)
    for workload in topology.all_workloads:
        measurements = {
            r: all_measurements[workload.name, r] for r in RESOURCES if (workload.name, r) in all_measurements
        }
        recommended = workload
        reasons = []
        for resource in RESOURCES:
            if reason := _explain_unchanged(workload, resource, measurements):
                reasons.append(reason)
                continue
            measurement = measurements[resource]
            use = (
                measurement.pod_p95 if resource == "cores" else measurement.pod_maximum * (1 + MEMORY_MARGIN)
            )
            amount = max(use, _MINIMUMS[resource], requirements.for_workload(workload, resource).least)
            recommended = _with_request(recommended, resource, _round_up(amount, resource))
        yield RequestAdvice(workload, recommended, measurements, tuple(dict.fromkeys(reasons)))


def _explain_unchanged(workload: Workload, resource: str, measurements: dict[str, Measurement]) -> str:
    if resource not in measurements:
        return (
            f"no {'CPU' if resource == 'cores' else resource} series" if measurements else "no usage series"
        )
    if workload.controller == "static":
        return "static pod"
    if workload.is_expendable:
        return "negative priority, so it may only reserve room"
    if measurements[resource].trend.history_days * 24 < MIN_HISTORY_HOURS:
        return f"under {MIN_HISTORY_HOURS} hours of history"
    if resource == "cores" and workload.max_replicas:
        return "its autoscaler may scale on the CPU request"
    return ""


def _round_up(amount: float, resource: str) -> float:
    return round(math.ceil(round(amount / _STEPS[resource], 6)) * _STEPS[resource], 3)


def _with_request(workload: Workload, resource: str, amount: float) -> Workload:
    """Set a pod's request. Its containers share it in proportion to their present requests."""
    weights = [getattr(container, resource) for container in workload.containers]
    # Patches do not reach init containers, injected sidecars and overhead, so their part is added on top.
    other_amount = max(getattr(workload, resource) - sum(weights), 0.0) if weights else 0.0
    weights = weights if any(weights) else [1.0] * len(weights)
    containers = []
    for container, weight in zip(workload.containers, weights, strict=True):
        request: dict[str, Any] = {resource: _round_up(amount * weight / sum(weights), resource)}
        containers.append(replace(container, **request))
    if containers:
        amount = _round_up(
            other_amount + sum(getattr(container, resource) for container in containers), resource
        )
    request = {resource: amount}
    return replace(workload, containers=tuple(containers), **request)


def build_patch(recommendation: RequestAdvice) -> dict[str, Any] | None:
    """Return a strategic merge patch; None if nothing changes, or if the controller has no pod template to patch.

    Without the spec's `object` and `containers`, both are assumed to have the workload's name.
    """
    workload = recommendation.recommended
    default_kind = next((kind for kind in _PATCHED_KINDS if kind.lower() == workload.controller), "")
    kind, _, name = (workload.object or f"{default_kind}/{workload.name}").partition("/")
    if (
        kind not in _PATCHED_KINDS
        or not recommendation.changed_resources
        or workload.part_of
        or workload.is_managed
    ):
        return None
    containers = []
    for container in workload.containers or (Container(name, workload.cores, workload.memory),):
        quantities = {
            "cores": ("cpu", f"{container.cores * 1000:.0f}m"),
            "memory": ("memory", f"{container.memory / _MIB:.0f}Mi"),
        }
        if requests := dict(quantities[r] for r in recommendation.changed_resources if getattr(container, r)):
            containers.append({"name": container.name, "resources": {"requests": requests}})
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "namespace": workload.namespace},
        "spec": {"template": {"spec": {"containers": containers}}},
    }
