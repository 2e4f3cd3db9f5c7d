"""Choose which services to show in tables and plots when a cluster has too many workloads to list."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.simulate import Prediction

MAX_WORKLOADS = 15


def most_affected(
    topology: Topology, impact: Mapping[str, Any], limit: int | None = MAX_WORKLOADS
) -> list[str]:
    """Return the keys of `impact`: cluster services first, then up to `limit` application workloads, worst first."""
    application_names = {workload.name for workload in topology.applications}
    ranked_names = sorted(
        (name for name in impact if name in application_names), key=impact.__getitem__, reverse=True
    )
    return [*(name for name in impact if name not in application_names), *ranked_names[:limit]]


def get_simulated_impact(prediction: Prediction) -> dict[str, tuple[float, float]]:
    """Return each service's rank for `most_affected`: downtime, then time degraded."""
    return {name: (outlook.mean, outlook.degraded_p50) for name, outlook in prediction.services.items()}


def describe_omitted(count: int, where: str) -> list[str]:
    """Return the note about workloads that `most_affected` left out, if any."""
    if not count:
        return []
    return [f"{count:,} more workload{'s' * (count > 1)}, none worse than those shown: see {where}"]
