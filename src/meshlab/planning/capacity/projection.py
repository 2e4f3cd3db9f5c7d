"""Project the workloads' demand to a date, and find the date on which the cluster loses N+1 capacity.

A cluster has N+1 capacity if all pods still fit after the loss of any one failure domain (node, host or zone).
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date as Date
from datetime import timedelta
from functools import cache, partial
from typing import Any, NamedTuple

from meshlab.model import Topology, Workload
from meshlab.model.scope import Scope, compute_scope
from meshlab.planning import tables
from meshlab.planning.capacity.autoscaling import check_autoscaling_capacity
from meshlab.planning.capacity.requirements import RequirementCalculator
from meshlab.planning.clients import build_row_selector
from meshlab.planning.progress import Progress, StepCounter
from meshlab.planning.reference_date import today
from meshlab.planning.sampling import triangular_quantile
from meshlab.planning.table_validation import RELATIVE_GROWTH_UNIT, UNIT_SCALE
from meshlab.planning.usage.sampling import evaluate_trend, quantile_to_score

MAX_DAYS = 36_525
"""The longest period searched: 100 years."""
FAILURE_DOMAINS = ("node", "host", "zone")


class Demand(NamedTuple):
    """A workload's ``replicas``, or its ``cores`` or ``memory`` per pod: today's level and the growth per day.

    ``basis`` names the origin of the growth rate, such as ``measured`` or ``bundled``.
    """

    workload: str
    resource: str
    level: float
    daily_growth: float
    basis: str


@dataclass(frozen=True)
class Headroom:
    """Until when the pods of any one lost node, host or zone fit on the remaining nodes.

    Attributes
    ----------
    status
        ``lost`` (already today), ``ends`` (on `date`), ``holds`` (until the horizon), ``no-growth-data`` (holds
        today) or ``unknown``.
    date, earliest, latest
        The first day without N+1 with every growth rate at its median, 95th and 5th percentile; None if that is
        beyond the horizon. `days` counts from the start to `date`, or is infinite.
    domain, pending
        The loss that fails first (empty if pods are Pending without any loss), and the workloads left Pending.
    quorum_lost, unavailable
        Problems that spare capacity does not solve: domains whose loss breaks etcd's quorum, and workloads that a
        single loss takes down today.
    basis, without_growth
        The kinds of growth data used, and the workloads that have none and are held constant.
    nodes
        The same answer for single nodes, if only the loss of a host or zone fails today.
    coverage
        The part of the cluster that the answer covers.
    autoscaling
        A warning if N+1 capacity is lost with every autoscaler at its maximum.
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

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data, with ISO dates and None for infinite days."""
        data = dict(vars(self))
        for key, value in vars(self).items():
            if isinstance(value, Date):
                data[key] = str(value)
            elif isinstance(value, tuple):
                data[key] = list(value)
        return data | {
            "days": self.days if self.date else None,
            "nodes": self.nodes and self.nodes.to_dict(),
            "coverage": self.coverage and self.coverage.to_dict(),
        }


def iter_growing_demands(topology: Topology, day: Date, quantile: float = 0.5) -> Iterator[Demand]:
    """Yield each demand that has growth data.

    Precedence: the workload's measurements, the user's rows, node measurements, bundled rows.
    """
    import numpy as np

    from meshlab.model.scheduling import place

    table = tables.load_growth_table(topology)
    calculator = RequirementCalculator(topology, day)
    z_score = quantile_to_score(quantile)
    measurements = {(m.subject, m.resource): m for m in topology.inputs.measurements if m.trend.fitted}
    node_growth_rates = {}
    for resource in ("cores", "memory"):
        machines = topology.machines if topology.settings.allow_scheduling else topology.workers
        trends = [
            measurements[m.name, resource].trend for m in machines if (m.name, resource) in measurements
        ]
        total = sum(trend.level for trend in trends)
        if total and not any((w.name, resource) in measurements for w in topology.all_workloads):
            node_growth_rates[resource] = (
                sum(evaluate_trend(trend, day, z_score)[1] for trend in trends) / total
            )
    for workload in topology.all_workloads:
        name = workload.name
        selector = build_row_selector(workload, topology)
        is_scalable = workload.controller in ("deployment", "statefulset") and not workload.is_managed
        for resource in ("cores", "memory", *(("replicas",) if is_scalable else ())):
            rows = [row for _, row in selector.select_rows(table, f"{resource}-growth")]
            has_user_rows = any(row.origin for row in rows)
            level = (
                workload.replicas
                if resource == "replicas"
                else calculator.for_workload(workload, resource).effective
            )
            if measurement := measurements.get((name, resource)):
                is_daemonset = workload.controller == "daemonset"
                pod_count = max(len(place(topology).nodes[name] if is_daemonset else workload.bound), 1)
                used, daily_growth = evaluate_trend(measurement.trend, day, z_score)
                yield Demand(name, resource, used / pod_count, daily_growth / pod_count, "measured")
            elif level and resource in node_growth_rates and not has_user_rows:
                yield Demand(name, resource, level, level * node_growth_rates[resource], "measured on nodes")
            elif rows and (level or rows[0].unit != RELATIVE_GROWTH_UNIT):
                daily_growth = sum(
                    float(triangular_quantile(np.array(quantile), row.low, row.mid, row.high))
                    * UNIT_SCALE[row.unit]
                    * (level if row.unit == RELATIVE_GROWTH_UNIT else 1)
                    for row in rows
                )
                yield Demand(name, resource, level, daily_growth, "stated" if has_user_rows else "bundled")


def project_topology(
    topology: Topology, on: Date, *, day: Date | None = None, quantile: float = 0.5, growth: float = 1.0
) -> Topology:
    """Return the topology with requests and replicas grown linearly from `day` (default: today) to `on`.

    A measured workload keeps its request until its peak use per pod exceeds it. Nothing shrinks. Every rate is
    taken at `quantile` of its distribution and multiplied by `growth`.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> later = project_topology(reference(), Date(2028, 1, 1), day=Date(2027, 1, 1))
    >>> later.workload("solana").memory > reference().workload("solana").memory
    True
    """
    day = day or today()
    return _apply_growth(
        topology, tuple(iter_growing_demands(topology, day, quantile)), growth * (on - day).days
    )


def _apply_growth(topology: Topology, growing_demands: Sequence[Demand], days: float) -> Topology:
    grown_workloads: dict[str, Workload] = {}
    max_pods = sum(machine.max_pods for machine in topology.machines)
    for name, resource, level, daily_growth, _ in growing_demands:
        workload = grown_workloads.get(name) or topology.workload(name)
        value = level + max(daily_growth, 0.0) * days
        if value <= getattr(workload, resource):
            continue
        fields: dict[str, Any] = {resource: value}
        if resource == "replicas":
            # The epsilon keeps floating-point error from rounding a whole replica down.
            added_replicas = min(math.floor(value + 1e-9) - workload.replicas, max_pods)
            fields = {
                "replicas": workload.replicas + added_replicas,
                "unscheduled": workload.unscheduled + added_replicas,
            }
        grown_workloads[name] = replace(workload, **fields)
    return (
        replace(topology, components=tuple(grown_workloads.get(c.name, c) for c in topology))
        if grown_workloads
        else topology
    )


def n_plus_one_date(
    topology: Topology,
    *,
    horizon: float,
    day: Date | None = None,
    growth: float = 1.0,
    domains: Sequence[str] = FAILURE_DOMAINS,
    progress: Progress | None = None,
) -> Headroom:
    """Find the first day within `horizon` seconds on which a single loss leaves pods Pending for lack of capacity.

    The day is found by bisection over `project_topology`, which assumes that more demand never fits better.
    """
    from meshlab.model.scheduling.redundancy import first_few, n_plus_one

    day = day or today()
    scope = compute_scope(topology)
    median_demands = tuple(iter_growing_demands(topology, day))
    current_losses = n_plus_one(_apply_growth(topology, median_demands, 0), domains)
    domain_kinds = " or ".join(dict.fromkeys(loss.domain for loss in current_losses))
    success_text = f"N+1 capacity for the loss of any one {domain_kinds} holds"
    workloads_with_requests = [w.name for w in topology.all_workloads if w.cores or w.memory]
    unknown_inputs = tuple(dict.fromkeys(text for loss in current_losses for text in loss.unknown))
    losses_without_capacity = [loss for loss in current_losses if loss.has_capacity is False]
    if losses_without_capacity:
        domain, pending, reason = _explain_shortfall(_apply_growth(topology, median_demands, 0), domains)
        exceeds_requests = any(
            demand.basis == "measured" and demand.level > getattr(topology[demand.workload], demand.resource)
            for demand in median_demands
        )
        summary = f"No N+1 capacity today{' at measured use' if exceeds_requests else ''}: {reason}"
        headroom = Headroom("lost", summary, day, day, day, 0.0, domain, pending)
        if all(loss.domain != "node" for loss in losses_without_capacity):
            headroom = replace(
                headroom,
                nodes=n_plus_one_date(
                    topology, horizon=horizon, day=day, growth=growth, domains=("node",), progress=progress
                ),
            )
    elif scope.missing:
        headroom = Headroom("unknown", f"N+1 capacity is unknown: {scope.missing[0]}")
    elif unknown_inputs or not (workloads_with_requests or median_demands):
        missing = first_few(unknown_inputs) or "workloads with CPU or memory requests"
        headroom = Headroom("unknown", f"N+1 capacity is unknown: the spec lacks {missing}")
    elif not median_demands:
        headroom = Headroom(
            "no-growth-data", f"{success_text} today; there is no CPU or memory growth data to date its end"
        )
    else:
        last_day = min(int(horizon / 86_400), MAX_DAYS, (Date.max - day).days)
        steps = StepCounter(3 * (last_day.bit_length() + 1), progress)  # at most three bisections
        headroom = _search_end_date(topology, day, last_day, growth, domains, success_text, steps)
        steps.end()
    conclusive_losses = [loss for loss in current_losses if loss.all_nodes_known]
    quorum_lost = tuple(loss.name for loss in conclusive_losses if not loss.quorum)
    unavailable = tuple(
        sorted(
            {
                name
                for loss in conclusive_losses
                if loss.has_capacity is not False
                for name in loss.unavailable
            }
        )
    )
    sentences = [f"etcd does not survive the loss of {first_few(quorum_lost)}"] if quorum_lost else []
    sentences.append(headroom.summary)
    if unavailable:
        sentences.append(f"Regardless of capacity, a single loss takes down {first_few(unavailable)}")
    autoscaling = (
        ""
        if losses_without_capacity
        else check_autoscaling_capacity(_apply_growth(topology, median_demands, 0), domains)
    )
    if autoscaling:
        sentences.append(autoscaling)
    sentences += [note.removesuffix(".") for note in scope.not_ready_notes()]
    growing_workloads = {demand.workload for demand in median_demands}
    return replace(
        headroom,
        summary=". ".join(sentences),
        coverage=scope,
        autoscaling=autoscaling,
        quorum_lost=quorum_lost,
        unavailable=unavailable,
        basis=tuple(sorted({demand.basis for demand in median_demands})),
        without_growth=tuple(name for name in workloads_with_requests if name not in growing_workloads),
    )


def _search_end_date(
    topology: Topology,
    day: Date,
    last_day: int,
    growth_factor: float,
    domains: Sequence[str],
    success_text: str,
    steps: StepCounter,
) -> Headroom:
    search = cache(
        partial(
            _find_first_failure,
            topology,
            last_day=last_day,
            growth=growth_factor,
            domains=domains,
            steps=steps,
        )
    )

    def find_failure_date(quantile: float) -> Date | None:
        days = search(tuple(iter_growing_demands(topology, day, quantile)))
        return day + timedelta(days) if days <= last_day else None

    end = day + timedelta(last_day)
    # The fastest growth (95th percentile) gives the earliest date.
    earliest = find_failure_date(0.95)
    date = find_failure_date(0.5) if earliest else None
    if date is None:
        risk = f" (until {earliest} if growth is at the top of its range)" if earliest else ""
        return Headroom("holds", f"{success_text} through {end}{risk}", earliest=earliest)
    latest = find_failure_date(0.05)
    earliest = min(earliest or date, date)
    latest = latest and max(latest, date)
    domain, pending, reason = _explain_shortfall(
        project_topology(topology, date, day=day, growth=growth_factor), domains
    )
    spread = "" if earliest == latest else f" ({earliest} to {latest or f'after {end}'})"
    summary = f"N+1 capacity ends on {date}{spread}: {reason}"
    return Headroom("ends", summary, date, earliest, latest, float((date - day).days), domain, pending)


def _find_first_failure(
    topology: Topology,
    growing_demands: Sequence[Demand],
    last_day: int,
    growth: float,
    domains: Sequence[str],
    steps: StepCounter,
) -> int:
    """Return the first day without N+1 capacity, or ``last_day + 1`` if there is none."""
    from meshlab.model.scheduling import survives

    def lacks_capacity_after(days: int) -> bool:
        steps.begin(f"N+1 in {days} days")
        return (
            survives(_apply_growth(topology, growing_demands, growth * days), domains, capacity_only=True)
            is False
        )

    return (
        bisect_left(range(last_day), True, key=lacks_capacity_after)
        if lacks_capacity_after(last_day)
        else last_day + 1
    )


def describe_no_loss(topology: Topology) -> str:
    """Return the phrase for the state before any further node is lost."""
    return "even without a further loss" if topology.not_ready else "even with every node up"


def _explain_shortfall(topology: Topology, domains: Sequence[str]) -> tuple[str, tuple[str, ...], str]:
    """Return the first failing domain, its Pending workloads and a description."""
    from meshlab.model.scheduling.placement import place_on_ready_nodes
    from meshlab.model.scheduling.redundancy import first_few, iter_losses

    loss = next(loss for loss in iter_losses(topology, domains) if loss.has_capacity is False)
    unschedulable = [pods for pods in loss.pending if pods.insufficient or pods.workload in loss.unavailable]
    already_pending = [
        pods for pods in place_on_ready_nodes(topology, reschedule=True).pending if pods in unschedulable
    ]
    names = tuple(dict.fromkeys(pods.workload for pods in already_pending or unschedulable))
    insufficient_resources = " and ".join(
        dict.fromkeys(resource for pods in already_pending or unschedulable for resource in pods.insufficient)
    )
    condition = describe_no_loss(topology) if already_pending else f"if {loss.domain} {loss.name} is lost"
    reason = f"insufficient {insufficient_resources}" if insufficient_resources else "no eligible node"
    return (
        "" if already_pending else loss.name,
        names,
        f"pods of {first_few(names)} stay Pending {condition} ({reason})",
    )
