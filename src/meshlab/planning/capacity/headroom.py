"""The results of the N+1 forecast: until when each node pool, and so the cluster, survives any single loss."""

from __future__ import annotations

import math
from dataclasses import asdict, dataclass
from datetime import date as Date
from typing import Any

from meshlab.model.sanitize import join_truncated
from meshlab.model.scope import Scope
from meshlab.planning.capacity.autoscaling import AutoscalerMaxima

_EXCEPTION_LABELS = {
    "pinned": "Pinned, so down while their node or zone is lost",
    "already-pending": "Already Pending, but not because the cluster is full",
    "expendable": "Expendable (negative priority), so their capacity counts as free",
}


@dataclass(frozen=True)
class ExceptedPods:
    """Pods that N+1 does not have to reschedule. `kind` is ``pinned``, ``already-pending`` or ``expendable``."""

    kind: str
    workload: str
    pods: int
    reason: str


@dataclass(frozen=True)
class PoolHeadroom:
    """Until when the pods of one node pool survive any single loss. See `Headroom` for the shared attributes.

    `status` may also be ``single-node``: the pool has one node, and its pods that can run nowhere else are exceptions.
    `requests_date` and `usage_date` are the first days without N+1 by each measure, and `date` is the earlier one.
    """

    name: str
    machines: tuple[str, ...]
    status: str
    summary: str
    date: Date | None = None
    earliest: Date | None = None
    latest: Date | None = None
    domain: str = ""
    pending: tuple[str, ...] = ()
    resource: str = ""
    limited_by: str = ""
    requests_date: Date | None = None
    usage_date: Date | None = None

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data, with ISO dates."""
        return _convert_fields(self)


@dataclass(frozen=True)
class Headroom:
    """Until when the pods of any one lost node, host or zone fit on the remaining nodes.

    The status, the dates and their cause are those of the pool that loses N+1 capacity first.

    Attributes
    ----------
    status
        ``lost`` (already today), ``ends`` (on `date`), ``holds`` (until the horizon), ``no-growth-data`` (holds
        today) or ``unknown``.
    answer, summary
        The result in one sentence, and followed by the other findings.
    date, earliest, latest
        The first day without N+1 with every growth rate at its median, 95th and 5th percentile; None if that is
        beyond the horizon. `days` counts from the start to `date`, or is infinite.
    pool, pools
        The name of the pool that `date` belongs to, and the result of every pool, earliest first.
    resource, limited_by
        The resource that is lacking on `date`, and whether for the ``requests`` or at ``measured use``.
    domain, pending
        The loss that fails first (empty if capacity is lacking without any loss), and the workloads left Pending.
    exceptions
        The pods that are pinned, already Pending or expendable. The answer is about all other pods.
    quorum_lost, unavailable
        Problems that spare capacity does not solve: domains whose loss breaks etcd's quorum, and workloads that a
        single loss takes down today.
    basis, without_growth
        The kinds of growth data used, and the workloads that have none and are held constant.
    unexplained
        The cores and bytes of memory that nodes use beyond what their pods' series and requests explain.
    nodes
        The same answer for single nodes, if only the loss of a host or zone fails today.
    coverage
        The part of the cluster that the answer covers.
    maxima, autoscaling
        The capacity with every autoscaler at its maximum, and a warning if only that loses N+1 capacity today.
    """

    status: str
    summary: str
    date: Date | None = None
    earliest: Date | None = None
    latest: Date | None = None
    days: float = math.inf
    domain: str = ""
    pending: tuple[str, ...] = ()
    quorum_lost: tuple[str, ...] = ()
    unavailable: tuple[str, ...] = ()
    basis: tuple[str, ...] = ()
    without_growth: tuple[str, ...] = ()
    nodes: Headroom | None = None
    coverage: Scope | None = None
    autoscaling: str = ""
    answer: str = ""
    resource: str = ""
    limited_by: str = ""
    pool: str = ""
    pools: tuple[PoolHeadroom, ...] = ()
    exceptions: tuple[ExceptedPods, ...] = ()
    unexplained: tuple[tuple[str, float], ...] = ()
    maxima: AutoscalerMaxima | None = None

    @property
    def exception_lines(self) -> list[str]:
        """One sentence for each kind of exception."""
        lines = []
        for kind, label in _EXCEPTION_LABELS.items():
            if names := [pods.workload for pods in self.exceptions if pods.kind == kind]:
                lines.append(f"{label}: {join_truncated(names, 4)}")
        return lines

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data, with ISO dates and None for infinite days."""
        return _convert_fields(self) | {
            "days": self.days if self.date else None,
            "nodes": self.nodes and self.nodes.to_dict(),
            "coverage": self.coverage and self.coverage.to_dict(),
            "pools": [pool.to_dict() for pool in self.pools],
            "exceptions": [asdict(pods) for pods in self.exceptions],
            "unexplained": dict(self.unexplained),
            "maxima": self.maxima and self.maxima.to_dict(),
        }


def _convert_fields(result: Headroom | PoolHeadroom) -> dict[str, Any]:
    data = dict(vars(result))
    for key, value in vars(result).items():
        if isinstance(value, Date):
            data[key] = str(value)
        elif isinstance(value, tuple):
            data[key] = list(value)
    return data
