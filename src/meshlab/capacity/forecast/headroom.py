"""The results of the N+1 forecast: until when each node pool, and so the cluster, survives any single loss."""

import math
from dataclasses import asdict, dataclass, field, fields, replace
from datetime import date as Date
from typing import Any

from meshlab.base.messages.sanitize import join_truncated
from meshlab.capacity.forecast.overloads import Overload
from meshlab.model.assumptions.scope import Scope
from meshlab.model.scheduling.redundancy import first_few

GROWTH = "growth"
"""The `limited_by` of a disk, volume, link or quota."""
_LIMIT_KEYS = ("status", "date", "earliest", "latest", "days", "pool", "resource", "limited_by")
_EXCEPTION_LABELS = {
    "pinned": "Replicas that cannot move off a lost node or zone",
    "irreplaceable": "Running, but no node would accept a replacement",
    "already-pending": "Already Pending, but not because the cluster is full",
    "expendable": "Expendable (negative priority), so their capacity counts as free",
}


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


@dataclass(frozen=True)
class ExceptedPods:
    """Pods that N+1 does not have to reschedule.

    `kind` is ``pinned``, ``irreplaceable``, ``already-pending`` or ``expendable``.
    """

    kind: str
    workload: str
    pods: int
    reason: str


@dataclass(frozen=True)
class Exhaustion:
    """A disk, volume, link or quota that may run out within the horizon. Amounts are in `unit`.

    That is ``B`` or ``bps``, or ``IOPS`` or ``B/s`` for a disk that is too slow.
    `earliest`, `date` and `latest` are as in `Headroom`. With growth at its 90th percentile, it lasts until
    `needed_by`, when storage still has 5 % free, and `needed` would last until the horizon. `used` and `used_at_end`
    have the 5th, 50th and 95th percentile of today's use and of that at the horizon.
    """

    subject: str
    resource: str
    unit: str
    users: tuple[str, ...]
    limit: float
    needed: float
    earliest: Date
    needed_by: Date | None
    date: Date | None
    latest: Date | None
    used: tuple[float, ...]
    used_at_end: tuple[float, ...]
    is_measured: bool

    @property
    def name(self) -> str:
        """The resource and its component, as in ``disk space of worker-3``."""
        return f"{self.resource} {'in' if ' of ' in self.resource else 'of'} {self.subject}"


@dataclass(frozen=True)
class PoolHeadroom:
    """Until when the pods of one node pool survive any single loss. See `Headroom` for the shared attributes.

    `status` may also be ``single-node``: the pool has one node, and its pods that can run nowhere else are exceptions.
    `requests_date` and `usage_date` are the first days without N+1 by each measure, and `date` is the earlier one.
    A pool with an `autoscaler` is evaluated with the nodes that its limits allow.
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
    autoscaler: str = ""

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data, with ISO dates."""
        return _convert_fields(self)


@dataclass(frozen=True)
class Headroom:
    """Until when every chain has N+1, and the pods of any one lost node, host, zone or site fit on the other nodes.

    The status, the dates and their cause are those of the pool that loses N+1 capacity first. A disk, volume,
    link or quota that runs out earlier is in `first_limit`, and is the `answer`.

    Attributes
    ----------
    status
        ``lost`` (already today), ``ends`` (on `date`), ``holds`` (until the horizon), ``no-growth-data`` (holds
        today) or ``unknown``.
    answer, remarks
        The result in one sentence, and the sentences that qualify it.
    date, earliest, latest
        The first day without N+1 with every growth rate at its median, 95th and 5th percentile; None if that is
        beyond the horizon. `days` counts from the start to `date`, or is infinite.
    pool, pools
        The name of the pool that `date` belongs to, and the result of every pool, earliest first.
    resource, limited_by
        The resource that is lacking on `date`, and whether for the ``requests``, at ``measured use``, or for a chain's
        ``request load``.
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
    missing_input
        Why the spec cannot prove spare capacity on today's nodes; empty if it can.
    only_site, only_zone
        The site of all workers, if they share one. Its loss is then not part of the answer.
    disconnected
        The workers that cannot reach the control plane. With any, the status is ``lost``.
    unmeasured_nodes
        The nodes that lack a usage series although other workers have one. With any, `date` is an upper bound.
    exhaustions
        The disks, volumes, links and quotas that may run out, earliest first.
    overloads
        The chains that may lose N+1 capacity, earliest first.
    omissions
        Sentences about demand that cannot apply and limits that cannot be checked.
    """

    status: str
    answer: str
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
    remarks: tuple[str, ...] = ()
    resource: str = ""
    limited_by: str = ""
    pool: str = ""
    pools: tuple[PoolHeadroom, ...] = ()
    exceptions: tuple[ExceptedPods, ...] = ()
    unexplained: tuple[tuple[str, float], ...] = ()
    maxima: AutoscalerMaxima | None = None
    missing_input: str = ""
    only_site: str = ""
    only_zone: str = field(default="", kw_only=True)
    disconnected: tuple[str, ...] = ()
    unmeasured_nodes: tuple[str, ...] = ()
    exhaustions: tuple[Exhaustion, ...] = ()
    omissions: tuple[str, ...] = ()
    unknown_loads: str = ""
    """The one of the `omissions` that names the chains whose request capacity is unknown."""
    overloads: tuple[Overload, ...] = ()
    unproven_chains: tuple[str, ...] = field(default=(), repr=False, kw_only=True)
    """If N+1 capacity has no end date, the chains that are not known to have it today and at the horizon."""
    _first_limit: Headroom | None = field(default=None, repr=False, kw_only=True)

    @property
    def first_limit(self) -> Headroom:
        """This result with the status, the dates and the cause of whatever runs out first, including N+1 capacity.

        For a disk, volume, link or quota, `limited_by` is ``growth``, and `pool` is empty unless a node has it.
        """
        return self._first_limit or self

    def with_first_limit(self, limit: Headroom) -> Headroom:
        """Return this result with another `first_limit`, and with the answer of that."""
        return replace(self, answer=limit.answer, remarks=limit.remarks, _first_limit=limit)

    @property
    def sentences(self) -> list[str]:
        """The headline, and then the findings that qualify it. Good news never hides a loss of etcd's quorum."""
        if not self.quorum_lost:
            return [self.answer, *self.remarks]
        quorum = f"etcd does not survive the loss of {first_few(self.quorum_lost)}"
        if self.first_limit.date:
            return [self.answer, quorum, *self.remarks]
        return [f"{quorum}; {continue_sentence(self.answer)}", *self.remarks]

    @property
    def summary(self) -> str:
        """All the `sentences`."""
        return ". ".join(self.sentences)

    @property
    def caveats(self) -> list[str]:
        """The limits of the answer and the exceptions to it, one sentence each."""
        lines = list(dict.fromkeys((*self.omissions, *self.warnings)))
        lines += [
            f"Pool {pool.name} is autoscaled by {pool.autoscaler}" for pool in self.pools if pool.autoscaler
        ]
        failing_domains = {overload.domain for overload in self.overloads}
        if self.only_zone and self.only_zone not in failing_domains:
            lines.append(f"All workers are in zone {self.only_zone}, so N+1 does not cover its loss")
        elif self.only_site and self.only_site not in failing_domains:
            lines.append(f"All workers are in site {self.only_site}, so N+1 does not cover its loss")
        return [*lines, *self.exception_lines]

    @property
    def warnings(self) -> list[str]:
        """The `caveats` about missing inputs, because of which N+1 capacity may end earlier."""
        lines = [self.unknown_loads] if self.unknown_loads else []
        if self.unmeasured_nodes:
            names = join_truncated(self.unmeasured_nodes, 4)
            lines.append(f"No usage series for {names}, so any N+1 date is an upper bound")
        return lines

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
        limit = _convert_fields(self.first_limit)
        return _convert_fields(self) | {
            "summary": self.summary,
            "first_limit": {key: limit[key] for key in _LIMIT_KEYS},
            "nodes": self.nodes and self.nodes.to_dict(),
            "coverage": self.coverage and self.coverage.to_dict(),
            "pools": [pool.to_dict() for pool in self.pools],
            "exceptions": [asdict(pods) for pods in self.exceptions],
            "exhaustions": [_convert_fields(item) for item in self.exhaustions],
            "overloads": [_convert_fields(item) for item in self.overloads],
            "unexplained": dict(self.unexplained),
            "maxima": self.maxima and self.maxima.to_dict(),
        }


def continue_sentence(text: str) -> str:
    """Return a sentence as a clause. A first word such as ``N+1`` keeps its case."""
    return text[0].lower() + text[1:] if text[1].islower() else text


def _convert_fields(result: Headroom | PoolHeadroom | Exhaustion | Overload) -> dict[str, Any]:
    data = {item.name: getattr(result, item.name) for item in fields(result) if item.repr}
    for key, value in data.items():
        if isinstance(value, Date):
            data[key] = str(value)
        elif key == "days" and not result.date:
            data[key] = None
        elif isinstance(value, tuple):
            data[key] = list(value)
    return data
