"""Check whether the cluster has capacity for its autoscaled workloads at their maximum size."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from meshlab.base.messages.sanitize import join_truncated

if TYPE_CHECKING:
    from meshlab.capacity.forecast.checks import CapacityCheck, ClusterDemand


@dataclass(frozen=True)
class AutoscalerMaxima:
    """Today's capacity with every autoscaled workload at its ``max-replicas``.

    `workloads` holds the name, the current and the maximum replicas of each. `fits` tells whether all pods can be
    scheduled without a loss, and `n_plus_one` after any single loss. Each is None if it is unknown.
    """

    workloads: tuple[tuple[str, int, int], ...]
    fits: bool | None
    n_plus_one: bool | None

    @property
    def summary(self) -> str:
        """The result as a sentence."""
        maxima = join_truncated((f"{maximum} replicas of {name}" for name, _, maximum in self.workloads), 3)
        condition = f"if autoscalers and CronJobs reach their maximum ({maxima})"
        if self.fits is False:
            return f"There is no N+1 capacity {condition}, and the pods do not fit even without a loss"
        if self.n_plus_one is False:
            return f"There is no N+1 capacity {condition}" + (
                ", but the pods fit without a loss" if self.fits else ""
            )
        if self.n_plus_one is None:
            return f"It is unknown whether the pods fit {condition}"
        return f"N+1 capacity also holds today {condition}"

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        keys = ("workload", "replicas", "max_replicas")
        return {
            "workloads": [dict(zip(keys, workload, strict=True)) for workload in self.workloads],
            "fits": self.fits,
            "n_plus_one": self.n_plus_one,
            "summary": self.summary,
        }


def check_autoscaler_maxima(
    demand: ClusterDemand, check: CapacityCheck, *, proves_capacity: bool, proves_shortage: bool
) -> AutoscalerMaxima | None:
    """Schedule the maximum replicas at today's requests and measured use. Return None if nothing can scale up.

    The last two arguments tell whether the spec is complete enough for either verdict.
    """
    from meshlab.capacity.forecast.checks import MEDIAN

    workloads = demand.topology.all_workloads
    autoscaled = tuple((w.name, w.replicas, w.max_replicas) for w in workloads if w.max_replicas > w.replicas)
    if not autoscaled:
        return None
    max_pods = sum(machine.max_pods for machine in demand.topology.machines)
    added_replicas = np.array(
        [min(max(w.max_replicas - w.replicas, 0), max_pods) for w in workloads], np.int64
    )
    shortfalls = []
    for basis in demand.get_growth(MEDIAN).bases:
        sizes = check.get_sizes(basis, MEDIAN, days=0)._replace(added_replicas=added_replicas)
        shortfalls += [check.pods.find_shortfall(sizes), check.find_shortfall(basis, MEDIAN, days=0)]

    def has_capacity(is_short: bool) -> bool | None:
        if is_short:
            return False if proves_shortage else None
        return True if proves_capacity else None

    is_short_without_loss = any(shortfall and not shortfall.domain for shortfall in shortfalls)
    return AutoscalerMaxima(
        autoscaled, fits=has_capacity(is_short_without_loss), n_plus_one=has_capacity(any(shortfalls))
    )
