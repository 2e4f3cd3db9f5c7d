"""Run an exploration: measure each design, check its constraints, find the Pareto front and recommend one."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import date
from typing import Any, cast

from meshlab.model import InputError, Topology, UnknownComponent
from meshlab.model.reachability import cannot_join_cluster
from meshlab.planning.explore.data_centre import with_switches
from meshlab.planning.explore.designs import Design, generate_designs
from meshlab.planning.explore.dimensions import DIMENSIONS, select_dimensions
from meshlab.planning.explore.limits import (
    MINUTES_PER_YEAR,
    ConstraintViolation,
    Limits,
    find_violations,
    suggest_dimension,
)
from meshlab.planning.explore.measures import (
    DAYS_PER_MONTH,
    DesignMeasurer,
    DesignMetrics,
    SamplingCorrection,
    TailLatency,
    apply_correction,
)
from meshlab.planning.explore.pareto import compute_objectives, find_dominators
from meshlab.planning.explore.recommendation import Recommendation, recommend
from meshlab.planning.explore.sizing import Sizing, WorkerChange, count_unbilled_capacity, size_workers
from meshlab.planning.progress import Progress, StepCounter
from meshlab.planning.reference_date import today
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT


@dataclass(frozen=True)
class EvaluatedDesign:
    """A design with its metrics and its outcome.

    ``missed_limits`` lists the violated constraints, starting with the one that rejects it. ``front`` is true on the
    Pareto front; ``dominated_by`` names a better design on the front. ``worst`` is the service with the most
    downtime.
    """

    design: Design
    measures: DesignMetrics
    missed_limits: tuple[ConstraintViolation, ...]
    front: bool
    dominated_by: str | None
    worst: str

    @property
    def rejected(self) -> ConstraintViolation | None:
        """The violation that rejects the design, or None."""
        return self.missed_limits[0] if self.missed_limits else None

    def to_dict(self, horizon: float) -> dict[str, Any]:
        """Return JSON-compatible data; infinite times become None."""
        import numpy as np

        metrics = self.measures
        low, mid, high = (_infinity_to_none(metrics.exhaustion_quantile(p)) for p in (0.1, 0.5, 0.9))
        return {
            "name": self.design.name,
            "choices": self.design.choices,
            "availability": {
                name: {
                    "availability": 1 - entry.point,
                    "downtime_min_per_year": entry.point * MINUTES_PER_YEAR,
                    "interval_min_per_year": [
                        float(x) * MINUTES_PER_YEAR for x in np.quantile(entry.samples, [0.05, 0.95])
                    ],
                }
                for name, entry in metrics.downtime.items()
            },
            "worst_service": self.worst,
            "latency_p99_s": {kind: _latency_to_dict(entry) for kind, entry in metrics.latency.items()},
            "exhausted_after_months": {
                "p10": low,
                "p50": mid,
                "p90": high,
                "within_horizon": metrics.exhausted_within(horizon),
                "first": metrics.first_exhausted,
            },
            "cost_per_month": {
                name: metrics.cost_quantile(p) for name, p in (("p05", 0.05), ("p50", 0.5), ("p95", 0.95))
            },
            "without_a_price": list(metrics.unpriced),
            "front": self.front,
            "dominated_by": self.dominated_by,
            "rejected": self.rejected.to_dict() if self.rejected else None,
            "missed": [entry.constraint for entry in self.missed_limits],
        }


@dataclass(frozen=True)
class Exploration:
    """All evaluated designs, starting with the current one, and the recommendation.

    `services` are the services whose downtime is compared. ``load`` is the rate per second of each request
    type; 0 means idle. The current design's results match those of other commands. Other designs add their
    paired sample differences to those results.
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

    @property
    def today(self) -> EvaluatedDesign:
        return next(candidate for candidate in self.designs if candidate.design.is_today)

    @property
    def base(self) -> EvaluatedDesign:
        """The baseline for comparisons: the current design, in its more detailed (refined) form if there is one."""
        return next((candidate for candidate in self.designs if candidate.design.refinement), self.today)

    def __getitem__(self, name: str) -> EvaluatedDesign:
        return next(candidate for candidate in self.designs if candidate.design.name == name)

    def to_dict(self) -> dict[str, Any]:
        constraints = asdict(self.limits)
        constraints["budget"] = _infinity_to_none(constraints["budget"])
        return {
            "n_plus_one": self.sizing and self.sizing.to_dict(),
            "designs": [design.to_dict(self.limits.horizon) for design in self.designs],
            "compared_services": list(self.services),
            "compared_with": self.base.design.name,
            "limits": constraints,
            "load_per_s": self.load,
            "recommendation": self.recommendation.to_dict(),
            "method": self.method,
        }


def explore(
    topology: Topology,
    varied: Iterable[str] = (),
    *,
    asked: Limits | None = None,
    load: float = 0.0,
    service: str = "",
    samples: int = 4_000,
    seed: int = 0,
    worlds: int = DEFAULT_SAMPLE_COUNT,
    day: date | None = None,
    progress: Progress | None = None,
) -> Exploration:
    """Measure and compare variants of a topology.

    Parameters
    ----------
    varied
        ``NAME=VALUE,VALUE`` arguments. By default, all applicable dimensions, plus one for a resource that runs out.
    asked
        Constraints that every design must meet; :class:`Limits` has the defaults.
    load
        Requests per second at which p99 latency is measured, one request type at a time; 0 means idle.
        Designs that cannot sustain the load are rejected.
    service
        Compare only this service's downtime, instead of that of every affected service.
    samples, seed
        Sample count and seed for comparing latency, growth and prices.
    worlds
        Sample count for the current design's results, to which differences are added. The default matches the plan.
    day
        Date to which data sizes are projected (default: today).
    progress
        Called before each design with the number completed, the total and the design's name.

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
    asked = asked or Limits()
    if not 0 <= load < float("inf"):
        raise InputError.single(
            "--load",
            f"the request rate must be finite and at least 0, got {load:g}",
            "for example --load 200",
        )
    _validate_service(topology, service)
    if unreachable_machines := [
        machine.name for machine in topology.machines if cannot_join_cluster(topology, machine)
    ]:
        message = f"cannot compare designs: {unreachable_machines[0]} cannot reach any control-plane node"
        raise InputError.single(topology.origin, message, "run `meshlab review` to see how to connect it")
    day = day or today()
    measurer = DesignMeasurer(samples, seed, load, day, topology)
    coarse_metrics = measurer(topology)
    precise_metrics = DesignMeasurer(worlds, seed, load, day, topology).measure_with_all_clients(
        topology, coarse_metrics.downtime
    )
    arguments = tuple(varied)
    choices = select_dimensions(topology, arguments) if arguments else {}
    horizon = round(asked.horizon * DAYS_PER_MONTH * 86_400)
    sizing = size_workers(topology, horizon=horizon, day=day, seed=seed)
    sizes = choices.get("worker-size", ("1x",))
    n_plus_one_fix = next(
        (option for option in sizing.options if not arguments or option.size in sizes), None
    )
    choices = choices or _select_default_dimensions(topology, precise_metrics, asked, n_plus_one_fix)
    # `tor` is the top-of-rack switch dimension.
    if (
        not arguments
        and "tor" in choices
        and measurer.count_unpriced(with_switches(topology, "shared")) != precise_metrics.unpriced
    ):
        del choices["tor"]  # every variant would include the unpriced switch and be rejected for it
    designs = generate_designs(topology, choices, explicit=bool(arguments), fix=n_plus_one_fix)
    steps = StepCounter(len(designs), progress)
    design_metrics: list[DesignMetrics] = []
    correction = SamplingCorrection(precise_metrics, coarse_metrics)
    for design in designs:
        steps.begin(design.name)
        metrics = apply_correction(
            correction, coarse_metrics if design.is_today else measurer(design.topology)
        )
        unpriced = {
            **metrics.unpriced,
            **count_unbilled_capacity(topology, design.topology, measurer.price_sampler),
        }
        design_metrics.append(replace(metrics, unpriced=unpriced))
        _validate_latency_limits(design_metrics[-1], asked)
    steps.end()
    baseline_index = next((i for i, design in enumerate(designs) if design.refinement), 0)
    services = _select_compared_services(design_metrics[baseline_index:], service)
    if n_plus_one_fix:  # a change needed for N+1 is not rejected for lack of a price
        fixed_topology = n_plus_one_fix.apply(topology)
        required_unpriced_items = {
            **measurer.count_unpriced(fixed_topology),
            **count_unbilled_capacity(topology, fixed_topology, measurer.price_sampler),
        }
        precise_metrics = replace(
            precise_metrics, unpriced={**precise_metrics.unpriced, **required_unpriced_items}
        )
    violations = [
        (
            *find_violations(design.topology, metrics, asked, precise_metrics, day),
            *sizing.find_violations(design.topology),
        )
        for design, metrics in zip(designs, design_metrics, strict=True)
    ]
    front, dominated_by = _find_pareto_front(designs, design_metrics, violations, services, baseline_index)
    evaluated_designs = tuple(
        EvaluatedDesign(
            design,
            metrics,
            design_violations,
            on_front,
            name,
            max(services, key=lambda s: (metrics.downtime[s].point, s), default=""),
        )
        for design, metrics, design_violations, on_front, name in zip(
            designs, design_metrics, violations, front, dominated_by, strict=True
        )
    )
    recommendation = recommend(designs, design_metrics, violations, front, services, asked)
    method = (
        f"exact availability; {samples} samples of latency, growth and prices shared by all designs, seed {seed}; "
        f"differences are added to the current design's results from {worlds} samples"
    )
    if load:
        method += f"; p99 at {load:g} requests per second, one request type at a time"
    return Exploration(evaluated_designs, services, asked, recommendation, method, load, sizing)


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


def _select_default_dimensions(
    topology: Topology,
    current_metrics: DesignMetrics,
    constraints: Limits,
    n_plus_one_fix: WorkerChange | None,
) -> dict[str, tuple[str, ...]]:
    """Return the default dimensions, plus any that the current design needs to fix a capacity shortfall."""
    choices = select_dimensions(topology)
    suggestion = suggest_dimension(current_metrics, constraints)
    if suggestion and DIMENSIONS[suggestion.partition("=")[0]].today(topology):
        choices |= select_dimensions(topology, [suggestion])
    if n_plus_one_fix and n_plus_one_fix.added:
        choices["workers"] = (
            str(len(topology.workers)),
            str(len(topology.workers) + len(n_plus_one_fix.added)),
        )
    if n_plus_one_fix and n_plus_one_fix.resized and topology.applications:
        choices["worker-size"] = ("1x", n_plus_one_fix.size)
    return {name: choices[name] for name in DIMENSIONS if name in choices}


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


def _select_compared_services(design_metrics: Sequence[DesignMetrics], service: str) -> tuple[str, ...]:
    """Return `service` if given, else the services whose downtime varies between designs, else all."""
    names = list(design_metrics[0].downtime)
    if service:
        return (service,)
    affected_services = [
        name
        for name in names
        # Rounding removes floating-point noise.
        if len({round(metrics.downtime[name].point, 15) for metrics in design_metrics}) > 1
    ]
    return tuple(affected_services or names)


def _latency_to_dict(latency: TailLatency) -> dict[str, Any]:
    """Return a p99 (None if saturated) and, under load, the maximum request rate."""
    data: dict[str, Any] = {
        "value": _infinity_to_none(latency.p99),
        "low": _infinity_to_none(latency.low),
        "high": _infinity_to_none(latency.high),
    }
    if latency.load:
        data |= {"at_most_per_s": _infinity_to_none(latency.most), "saturated": latency.saturated}
    return data


def _infinity_to_none(value: float) -> float | None:
    return None if value == float("inf") else value
