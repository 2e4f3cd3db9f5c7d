"""Run an exploration: measure each design, check its constraints, find the Pareto front and recommend one.

A design is the cluster with one value chosen for each varied dimension. The current design is always at index 0.
Each design is measured coarsely, with few samples, and the current one also precisely. Adding the difference between
those two measurements to every design makes its figures comparable with those of the other commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import date
from itertools import count
from typing import Any, cast

from meshlab.capacity.explore.default_search import DefaultSearch, plan_default_search
from meshlab.capacity.explore.designs import Design, generate_designs
from meshlab.capacity.explore.dimensions import select_dimensions
from meshlab.capacity.explore.limits import (
    MINUTES_PER_YEAR,
    ConstraintViolation,
    Limits,
    find_lost_quorums,
    find_violations,
)
from meshlab.capacity.explore.measures import (
    DAYS_PER_MONTH,
    DesignMeasurer,
    DesignMetrics,
    SamplingCorrection,
    TailLatency,
    apply_correction,
    find_worst_service,
    list_distinct_services,
)
from meshlab.capacity.explore.pareto import compute_objectives, find_dominators
from meshlab.capacity.explore.recommendation import Recommendation, recommend
from meshlab.capacity.explore.sizing import Sizing, size_workers
from meshlab.capacity.explore.voters import VoterMetrics, list_unconnected_pairs, measure_voters
from meshlab.capacity.explore.worker_change import WorkerChange, count_unbilled_capacity
from meshlab.capacity.progress import Progress, StepCounter, report_as_preparation
from meshlab.model import InputError, Topology, UnknownComponent
from meshlab.model.network.reachability import cannot_join_cluster, describe_missing_path
from meshlab.model.reference_date import today
from meshlab.model.resolved_design import resolve
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.paths.trace import RequestOptions

MAX_CHECKS = 10
"""A check takes as long as dozens of designs, so only the best ones get it."""
_NOT_CHECKED = f"it was not run, because {MAX_CHECKS} better designs failed it; vary fewer dimensions"


@dataclass(frozen=True)
class EvaluatedDesign:
    """A design with its metrics and its outcome.

    ``missed_limits`` lists the violated constraints, starting with the one that rejects it. ``front`` is true on the
    Pareto front; ``dominated_by`` names a better design on the front. ``worst`` is the service whose downtime stands
    for the design (see `find_worst_service`).
    """

    design: Design
    measures: DesignMetrics
    missed_limits: tuple[ConstraintViolation, ...]
    front: bool
    dominated_by: str | None
    worst: str
    voters: VoterMetrics | None = None
    """Measured only if the search varies the placement of the voters."""

    @property
    def downtime_minutes(self) -> float:
        """The yearly downtime of the `worst` service."""
        return MINUTES_PER_YEAR * self.measures.downtime[self.worst].point if self.worst else 0.0

    @property
    def rejected(self) -> ConstraintViolation | None:
        """The violation that rejects the design, or None."""
        return self.missed_limits[0] if self.missed_limits else None

    def to_dict(self, horizon: float) -> dict[str, Any]:
        """Return JSON-compatible data; infinite times become None."""
        import numpy as np

        metrics = self.measures
        low, mid, high = (_infinity_to_none(metrics.exhaustion_quantile(p)) for p in (0.1, 0.5, 0.9))
        availability = {}
        for name, entry in metrics.downtime.items():
            interval = np.quantile(entry.samples, [0.05, 0.95]) * MINUTES_PER_YEAR
            availability[name] = {
                "availability": 1 - entry.point,
                "downtime_min_per_year": entry.point * MINUTES_PER_YEAR,
                "interval_min_per_year": interval.tolist(),
            }
        latencies = {kind: _latency_to_dict(entry) for kind, entry in metrics.latency.items()}
        costs = {name: metrics.cost_quantile(p) for name, p in (("p05", 0.05), ("p50", 0.5), ("p95", 0.95))}
        return {
            "name": self.design.name,
            "choices": self.design.choices,
            "availability": availability,
            "worst_service": self.worst,
            "downtime_min_per_year": self.downtime_minutes,
            "latency_p99_s": latencies,
            "exhausted_after_months": {
                "p10": low,
                "p50": mid,
                "p90": high,
                "within_horizon": metrics.exhausted_within(horizon),
                "first": metrics.first_exhausted,
            },
            "cost_per_month": costs,
            "without_a_price": list(metrics.unpriced),
            "front": self.front,
            "dominated_by": self.dominated_by,
            "rejected": self.rejected.to_dict() if self.rejected else None,
            "missed": [entry.constraint for entry in self.missed_limits],
            "voters": self.voters and self.voters.to_dict(),
        }


@dataclass(frozen=True)
class Exploration:
    """All evaluated designs, starting with the current one, and the recommendation.

    `services` are those whose downtime is compared: all, unless the user chose one. ``load`` is the rate per second
    of each request type; 0 means idle. The current design's results match those of other commands. Other designs
    add their paired sample differences to those results.
    """

    designs: tuple[EvaluatedDesign, ...]
    services: tuple[str, ...]
    limits: Limits
    recommendation: Recommendation
    method: str
    """A description of the calculation, including sample counts and the seed."""
    load: float = 0.0
    sizing: Sizing | None = None
    """The N+1 analysis: whether all pods fit after losing any one node, host or zone, and the possible fixes."""
    omitted_dimensions: tuple[str, ...] = ()
    """The default dimensions that were not varied, because the cluster is large."""
    ignored_limits: tuple[ConstraintViolation, ...] = ()
    """The capacity limits that the current design misses. They reject no design if only the voters are varied."""

    @property
    def today(self) -> EvaluatedDesign:
        return next(candidate for candidate in self.designs if candidate.design.is_today)

    @property
    def base(self) -> EvaluatedDesign:
        """The baseline for comparisons: the current design, in its more detailed (refined) form if there is one."""
        return next((candidate for candidate in self.designs if candidate.design.refinement), self.today)

    @property
    def compares_voters(self) -> bool:
        """Whether the search varies the placement of etcd's voters."""
        return self.today.voters is not None

    def __getitem__(self, name: str) -> EvaluatedDesign:
        return next(candidate for candidate in self.designs if candidate.design.name == name)

    def to_dict(self) -> dict[str, Any]:
        constraints = asdict(self.limits)
        constraints["budget"] = _infinity_to_none(constraints["budget"])
        return {
            "n_plus_one": self.sizing and self.sizing.to_dict(),
            "designs": [design.to_dict(self.limits.horizon) for design in self.designs],
            "compared_services": list(self.services),
            "omitted_dimensions": list(self.omitted_dimensions),
            "ignored_limits": [violation.to_dict() for violation in self.ignored_limits],
            "compared_with": self.base.design.name,
            "limits": constraints,
            "load_per_s": self.load,
            "recommendation": self.recommendation.to_dict(),
            "method": self.method,
        }


def explore(
    topology: Topology,
    dimension_values: Iterable[str] = (),
    *,
    limits: Limits | None = None,
    load: float = 0.0,
    service: str = "",
    samples: int = 4_000,
    seed: int = 0,
    baseline_samples: int = DEFAULT_SAMPLE_COUNT,
    day: date | None = None,
    progress: Progress | None = None,
    list_problems: Callable[[Topology], Sequence[str]] | None = None,
) -> Exploration:
    """Measure and compare variants of a topology.

    Parameters
    ----------
    dimension_values
        ``NAME=VALUE,VALUE`` arguments. By default, all applicable dimensions, the N+1 fix and one for a resource that
        runs out; fewer in a large cluster.
    limits
        Constraints that every design must meet; :class:`Limits` has the defaults.
    load
        Requests per second at which p99 latency is measured, one request type at a time; 0 means idle.
        Designs that cannot sustain the load are rejected.
    service
        Compare only this service's downtime, instead of that of all services.
    samples, seed
        Sample count and seed for comparing latency, growth and prices.
    baseline_samples
        Sample count for the current design's results, to which differences are added. The default matches the plan.
    day
        Date to which data sizes are projected (default: today).
    progress
        Called before each design with the number completed, the total and the design's name. Before
        the designs are known, the number is 0 of 1.
    list_problems
        Returns why `check` rejects a design. Such a design is not recommended.

    Raises
    ------
    InputError
        A dimension, value or load is invalid, a latency limit names a request type that the cluster does not serve,
        or a machine cannot reach the control plane.
    UnknownComponent
        There is no such service.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> exploration = explore(reference(), ["spare-workers=0,1"], samples=500)
    >>> [candidate.design.name for candidate in exploration.designs]
    ['today', 'spare-workers=1']
    """
    limits = limits or Limits()
    _validate_inputs(topology, load)
    day = day or today()
    arguments = tuple(dimension_values)
    search = DefaultSearch(select_dimensions(topology, arguments), omitted=()) if arguments else None

    preparation = report_as_preparation(progress)
    preparation(0, 1, "measuring the current design")
    measurer = DesignMeasurer(samples, seed, load, day, topology)
    running = resolve(topology, day).topology  # workloads that start later count only for N+1 capacity
    _validate_service(running, service)
    coarse_metrics = measurer(running)
    precise_metrics = DesignMeasurer(baseline_samples, seed, load, day, topology).measure_with_all_clients(
        running, coarse_metrics.downtime
    )
    _validate_latency_limits(precise_metrics, limits)
    horizon = round(limits.horizon * DAYS_PER_MONTH * 86_400)
    sizing = size_workers(topology, horizon=horizon, day=day, seed=seed, progress=preparation)
    search = search or plan_default_search(topology, precise_metrics, limits, sizing.options)
    preparation(0, 1, "generating the designs")
    designs = generate_designs(topology, search.choices, explicit=bool(arguments), fixes=sizing.options)
    allowed_metrics = _allow_unpriced_fixes(topology, precise_metrics, sizing.options, measurer)

    steps = StepCounter(len(designs), progress)
    design_metrics: list[DesignMetrics] = []
    violations = []
    voter_metrics = {}
    correction = SamplingCorrection(precise_metrics, coarse_metrics)
    for design in designs:
        steps.begin(design.name)
        variant = resolve(design.topology, day).topology
        metrics = apply_correction(correction, coarse_metrics if design.is_today else measurer(variant))
        unpriced = {
            **metrics.unpriced,
            **count_unbilled_capacity(topology, design.topology, measurer.price_sampler),
        }
        design_metrics.append(replace(metrics, unpriced=unpriced))
        _validate_latency_limits(design_metrics[-1], limits)
        if "voters" in search.choices:
            options = RequestOptions(load, samples=samples, seed=seed)
            voter_metrics[design.name] = measure_voters(design.topology, options)
        violations.append(
            (
                *find_lost_quorums(topology),
                *(_find_missing_paths(design.topology) if voter_metrics else ()),
                *find_violations(variant, design_metrics[-1], limits, allowed_metrics, day),
                *sizing.find_violations(design.topology),
            )
        )
    steps.end()

    ignored: tuple[ConstraintViolation, ...] = ()
    if list(search.choices) == ["voters"]:  # moving voters cannot fix the current design's lack of capacity
        ignored = tuple(v for v in violations[0] if v.constraint in ("n+1", "horizon"))
    ignored_names = {violation.constraint for violation in ignored}
    violations = [tuple(v for v in found if v.constraint not in ignored_names) for found in violations]
    baseline_index = next((i for i, design in enumerate(designs) if design.refinement), 0)
    services = (service,) if service else list_distinct_services(running)
    # If `check` rejects the recommended design, that counts as a violation, and the choice is made again.
    for attempt in count():
        front, dominated_by = _find_pareto_front(
            designs, design_metrics, violations, services, baseline_index
        )
        recommendation = recommend(designs, design_metrics, violations, front, services, constraints=limits)
        index = next((i for i, design in enumerate(designs) if design.name == recommendation.design), 0)
        if index == 0 or not list_problems:  # the current design, or none, is recommended
            break
        problems = list_problems(designs[index].topology) if attempt < MAX_CHECKS else [_NOT_CHECKED]
        if not problems:
            break
        reason = f"`check` does not pass: {problems[0]}"
        violations[index] = (ConstraintViolation("check", len(problems), 0, reason, len(problems)),)

    evaluated_designs = tuple(
        EvaluatedDesign(
            design,
            metrics,
            missed_limits=design_violations,
            front=on_front,
            dominated_by=name,
            worst=find_worst_service(running, {s: metrics.downtime[s].point for s in services}),
            voters=voter_metrics.get(design.name),
        )
        for design, metrics, design_violations, on_front, name in zip(
            designs, design_metrics, violations, front, dominated_by, strict=True
        )
    )
    method = (
        f"exact availability; {samples} samples of latency, growth and prices shared by all designs, seed {seed}; "
        f"differences are added to the current design's results from {baseline_samples} samples"
    )
    if load:
        method += f"; p99 at {load:g} requests per second, one request type at a time"
    return Exploration(
        evaluated_designs,
        services,
        limits,
        recommendation,
        method,
        load,
        sizing,
        omitted_dimensions=search.omitted,
        ignored_limits=ignored,
    )


def _find_missing_paths(topology: Topology) -> tuple[ConstraintViolation, ...]:
    """Reject a placement in which a control-plane node cannot reach every machine."""
    pairs = list_unconnected_pairs(topology)
    if not pairs:
        return ()
    node, other = pairs[0]
    reason = describe_missing_path(topology, node, other)
    return (ConstraintViolation("network", len(pairs), 0, reason, float("inf")),)


def _allow_unpriced_fixes(
    topology: Topology, metrics: DesignMetrics, fixes: Sequence[WorkerChange], measurer: DesignMeasurer
) -> DesignMetrics:
    """Return `metrics` with the unpriced items that N+1 capacity requires, so that they reject no design.

    These are the items of the best fix, and of the best one that keeps the size of the workers.
    """
    unpriced = dict(metrics.unpriced)
    same_size_fixes = [fix for fix in fixes if not fix.resized]
    for fix in dict.fromkeys((*fixes[:1], *same_size_fixes[:1])):
        fixed_topology = fix.apply_to_machines(topology)
        required_items = {
            **measurer.count_unpriced(fixed_topology),
            **count_unbilled_capacity(topology, fixed_topology, measurer.price_sampler),
        }
        unpriced |= {item: max(amount, unpriced.get(item, 0.0)) for item, amount in required_items.items()}
    return replace(metrics, unpriced=unpriced)


def _find_pareto_front(
    designs: Sequence[Design],
    design_metrics: Sequence[DesignMetrics],
    violations: Sequence[Sequence[ConstraintViolation]],
    services: Sequence[str],
    baseline_index: int,
) -> tuple[list[bool], list[str | None]]:
    """Return, for each design, whether it is on the Pareto front and which design on the front dominates it.

    The current design takes the result of the refined baseline, if any, because its spec is less detailed.
    """
    feasible_indices = [
        index
        for index, design_violations in enumerate(violations)
        if not design_violations and index >= baseline_index
    ]
    points = compute_objectives(design_metrics, services)
    front = [False] * len(designs)
    dominated_by = cast("list[str | None]", [None] * len(designs))
    for index, dominator in zip(
        feasible_indices, find_dominators([points[index] for index in feasible_indices]), strict=True
    ):
        front[index] = dominator is None
        dominated_by[index] = None if dominator is None else designs[feasible_indices[dominator]].name
    if baseline_index and not violations[0]:
        front[0], dominated_by[0] = front[baseline_index], dominated_by[baseline_index]
    return front, dominated_by


def _validate_inputs(topology: Topology, load: float) -> None:
    if not 0 <= load < float("inf"):
        raise InputError.single(
            "--load",
            f"the request rate must be finite and at least 0, got {load:g}",
            "for example --load 200",
        )
    for machine in topology.machines:
        if cannot_join_cluster(topology, machine):
            message = f"cannot compare designs: {machine.name} cannot reach any control-plane node"
            raise InputError.single(topology.origin, message, "run `meshlab review` to see how to connect it")


def _validate_service(topology: Topology, service: str) -> None:
    names = topology.service_names
    if service and service not in names:
        raise UnknownComponent(service, names, "service")


def _validate_latency_limits(measures: DesignMetrics, constraints: Limits) -> None:
    """Reject a latency limit for a request type that the design does not serve."""
    for kind in constraints.latency:
        if kind not in measures.latency:
            available = ", ".join(measures.latency) or "none"
            raise InputError.single(
                f"--max-latency {kind}",
                "the cluster does not serve this request type",
                f"available: {available}",
            )


def _latency_to_dict(latency: TailLatency) -> dict[str, Any]:
    """Return a p99 (None if infinite), any share of failed requests and, under load, the maximum request rate."""
    data: dict[str, Any] = {
        "value": _infinity_to_none(latency.p99),
        "low": _infinity_to_none(latency.low),
        "high": _infinity_to_none(latency.high),
    }
    if latency.failing:
        data["failing"] = latency.failing
    if latency.load:
        data |= {"at_most_per_s": _infinity_to_none(latency.most), "saturated": latency.saturated}
    return data


def _infinity_to_none(value: float) -> float | None:
    return None if value == float("inf") else value
