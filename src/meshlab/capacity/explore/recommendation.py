"""Choose the most cost-effective design, quantify its benefit and explain why alternatives were not chosen.

The baseline is the current design, or its refined form if there is one: the same cluster with more detail in the model,
which the other designs share. All designs use the same random samples, so their differences are paired.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from meshlab.base.units import humanize_duration
from meshlab.capacity.explore.designs import CURRENT_DESIGN_NAME, Design
from meshlab.capacity.explore.limits import MINUTES_PER_YEAR, VARY_HINT, ConstraintViolation, Limits
from meshlab.capacity.explore.measures import LATENCY_BATCHES, DesignMetrics
from meshlab.model import Estimate

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

MIN_IMPROVEMENT_PROBABILITY = 0.95
"""The fraction of samples in which a design must reduce downtime to be recommended for that reason."""
_STUDENT_T_95 = 2.093
"""Student's t for a two-sided 95 % interval with 19 degrees of freedom (`LATENCY_BATCHES` - 1)."""
MIN_SAVED_MINUTES = 1.0
"""The smallest yearly downtime reduction of a service that is worth paying for."""
MIN_REGRESSION_MINUTES = 0.05
"""The smallest rise in a service's yearly downtime that counts as a regression."""
MAX_SLOWDOWN = 1.1
"""A p99 that grows by more than this factor is a regression, which the user must accept explicitly."""
MAX_EXTRA_FAILURES = 0.01
"""A share of failed requests that grows by more than this is a regression. Less could be sampling noise."""


@dataclass(frozen=True)
class DesignComparison:
    """The differences between a design and the baseline.

    Attributes
    ----------
    saved
        Downtime saved in minutes per year, by service.
    service
        The service whose downtime changes most; empty if there is none.
    improvement_probability
        The fraction of samples in which its downtime is lower.
    p99_change_s
        The change in p99 latency in seconds, by request type. Positive values are slower.
    months_gained
        Additional months until the first resource runs out.
    costs
        Additional USD per month.
    """

    design: str
    saved: dict[str, Estimate]
    service: str
    improvement_probability: float
    p99_change_s: dict[str, Estimate]
    months_gained: Estimate
    costs: Estimate
    fully_priced: bool = True
    """Whether both designs have the same unpriced items, so that `costs` is the complete difference."""
    cost_is_lower_bound: bool = False
    """Whether the design only adds unpriced items, so that it costs at least `costs` more."""

    @property
    def saved_minutes(self) -> float:
        """The yearly downtime that `service` saves."""
        return self.saved[self.service].mid if self.service else 0.0

    @property
    def per_dollar(self) -> float | None:
        """The `saved_minutes` for each extra USD per month; None without a known extra cost."""
        return self.saved_minutes / self.costs.mid if self.costs.mid > 0 and self.fully_priced else None

    def to_dict(self) -> dict[str, Any]:
        return {
            "design": self.design,
            "less_downtime_min_per_year": {
                name: _estimate_to_dict(estimate) for name, estimate in self.saved.items()
            },
            "most_changed_service": self.service,
            "sure": self.improvement_probability,
            "p99_change_s": {
                name: _estimate_to_dict(estimate) for name, estimate in self.p99_change_s.items()
            },
            "later_exhausted_months": _estimate_to_dict(self.months_gained),
            "costs_more_per_month": _estimate_to_dict(self.costs),
            "fully_priced": self.fully_priced,
            "cost_is_lower_bound": self.cost_is_lower_bound,
            "minutes_per_year_for_a_dollar_a_month": self.per_dollar,
        }


@dataclass(frozen=True)
class Alternative:
    """A design that was not recommended, the choice in which it `differs`, and the reason (`why`)."""

    design: str
    differs: str
    why: str


@dataclass(frozen=True)
class ClosestDesign:
    """The design closest to feasible when all are rejected, with the constraints that it `misses`."""

    design: str
    misses: tuple[str, ...]
    reasons: tuple[str, ...]


@dataclass(frozen=True)
class Recommendation:
    """The recommended design, the reason (`why`) and the alternatives.

    ``comparison`` compares the design with the one named in ``baseline``. If every design is rejected, ``design``
    is None and ``nearest`` is the design with the fewest and smallest violations.
    """

    design: str | None
    why: str
    comparison: DesignComparison | None
    alternatives: tuple[Alternative, ...]
    rule: str
    """The selection rule, as text for the user."""
    nearest: ClosestDesign | None = None
    baseline: str = CURRENT_DESIGN_NAME

    def to_dict(self) -> dict[str, Any]:
        return {
            "design": self.design,
            "why": self.why,
            "buys": self.comparison.to_dict() if self.comparison else None,
            "alternatives": [asdict(alternative) for alternative in self.alternatives],
            "rule": self.rule,
            "nearest": asdict(self.nearest) if self.nearest else None,
            "against": self.baseline,
        }


@dataclass(frozen=True)
class _Candidate:
    """A design with all that the choice depends on. `regression` describes the first one, and is empty without any."""

    design: Design
    metrics: DesignMetrics
    rejection: ConstraintViolation | None
    is_on_front: bool
    comparison: DesignComparison
    regression: str


def compare_with_baseline(
    name: str, candidate: DesignMetrics, baseline: DesignMetrics, services: Sequence[str]
) -> DesignComparison:
    """Compare a design with the baseline, using paired samples."""
    import numpy as np

    # Similar workloads share one `Downtime` object, so each pair of objects is compared once.
    estimates: dict[tuple[int, int], Estimate] = {}
    saved = {}
    differences = {}
    for service in services:
        before = baseline.downtime[service]
        after = candidate.downtime[service]
        differences[service] = before.samples - after.samples
        pair = id(before), id(after)
        if pair not in estimates:
            estimates[pair] = _estimate_saved_minutes(differences[service], before.point - after.point)
        saved[service] = estimates[pair]
    most_changed = _find_most_changed({service: estimate.mid for service, estimate in saved.items()})
    with np.errstate(invalid="ignore"):
        months = candidate.exhausted - baseline.exhausted
    months = np.where(np.isnan(months), 0.0, months)  # inf - inf: neither design runs out
    extra_months = candidate.exhaustion_quantile(0.5) - baseline.exhaustion_quantile(0.5)
    p99_changes = {
        kind: _estimate_p99_change(candidate, baseline, kind)
        for kind in candidate.latency
        if _can_compare_latency(candidate, baseline, kind)
    }
    lacks_same_prices = candidate.unpriced == baseline.unpriced
    keeps_unpriced_items = all(
        candidate.unpriced.get(item, 0.0) >= count for item, count in baseline.unpriced.items()
    )
    return DesignComparison(
        name,
        saved,
        service=most_changed,
        improvement_probability=float(np.mean(differences.get(most_changed, 0.0) > 0)),
        p99_change_s=p99_changes,
        months_gained=_estimate_median_difference(
            months, extra_months if np.isfinite(extra_months) else 0.0, "paired samples"
        ),
        costs=_estimate_median_difference(
            candidate.cost - baseline.cost, candidate.cost_mid - baseline.cost_mid, "paired price samples"
        ),
        fully_priced=lacks_same_prices,
        cost_is_lower_bound=keeps_unpriced_items and not lacks_same_prices,
    )


def _find_most_changed(minutes: Mapping[str, float]) -> str:
    """Return the service with the largest change in either direction, and the first of equal ones."""
    return max(minutes, key=lambda service: round(abs(minutes[service]), 6), default="")


def _estimate_median_difference(samples: NDArray[np.float64], mid: float, method: str) -> Estimate:
    """Return the difference of the reported medians, `mid`, with the 90 % interval of the paired differences."""
    spread = Estimate.from_samples(samples, method=method)
    return replace(spread, low=min(spread.low, mid), mid=mid, high=max(spread.high, mid))


def _estimate_saved_minutes(samples: NDArray[np.float64], point: float) -> Estimate:
    """Return the exact difference in minutes per year, with a 90 % interval from sampled failure rates."""
    import numpy as np

    low, high = np.quantile(samples, [0.05, 0.95]) * MINUTES_PER_YEAR
    mid = point * MINUTES_PER_YEAR
    return Estimate(
        min(float(low), mid), mid, max(float(high), mid), 0.9, "exact; interval from sampled failure rates"
    )


def _can_compare_latency(candidate: DesignMetrics, baseline: DesignMetrics, kind: str) -> bool:
    """Return whether both designs have a finite p99."""
    return kind in baseline.latency and candidate.latency[kind].is_finite and baseline.latency[kind].is_finite


def _estimate_p99_change(candidate: DesignMetrics, baseline: DesignMetrics, kind: str) -> Estimate:
    """Return the change in p99 in seconds, with a 95 % interval from the batch differences (Student's t)."""
    import numpy as np

    differences = candidate.latency[kind].blocks - baseline.latency[kind].blocks
    mid = candidate.latency[kind].p99 - baseline.latency[kind].p99
    half_width = _STUDENT_T_95 * float(np.std(differences, ddof=1)) / LATENCY_BATCHES**0.5
    return Estimate(
        mid - half_width, mid, mid + half_width, 0.95, f"{LATENCY_BATCHES} batches of paired samples"
    )


def recommend(
    designs: Sequence[Design],
    design_metrics: Sequence[DesignMetrics],
    violations: Sequence[Sequence[ConstraintViolation]],
    front: Sequence[bool],
    services: Sequence[str],
    constraints: Limits,
) -> Recommendation:
    """Choose the design to recommend.

    Notes
    -----
    If the current design violates a constraint, choose the cheapest feasible design, preferring those without
    regressions (:func:`_find_regression`).

    Otherwise, consider Pareto-optimal designs without regressions that save a service at least a minute of downtime
    per year and are better in 95 % of samples. Those with no extra cost win, by minutes saved. The rest rank by
    minutes saved per dollar. If none qualifies, keep the current design.

    Differences are relative to the refined baseline, if there is one.
    """
    current_index = next(index for index, design in enumerate(designs) if design.is_today)
    baseline_index = next((index for index, design in enumerate(designs) if design.refinement), current_index)
    baseline_metrics = design_metrics[baseline_index]
    candidates = [
        _Candidate(
            design=design,
            metrics=metrics,
            rejection=next(iter(violated), None),
            is_on_front=is_on_front,
            comparison=compare_with_baseline(design.name, metrics, baseline_metrics, services),
            regression=_find_regression(metrics, baseline_metrics, services, constraints),
        )
        for design, metrics, violated, is_on_front in zip(
            designs, design_metrics, violations, front, strict=True
        )
    ]
    current, baseline = candidates[current_index], candidates[baseline_index]
    # The refined baseline is the current design modelled in more detail, so it is not a candidate for change.
    changes = [c for c in candidates if c.rejection is None and c is not current and c is not baseline]
    if current.rejection is None:
        rule = _BEST_VALUE_RULE
        chosen, reason = _choose_best_value(changes, current)
    elif changes:
        rule = _CHEAPEST_RULE
        chosen, reason = _choose_cheapest(changes, current.rejection)
    else:
        return Recommendation(
            design=None,
            why="no design meets all requirements",
            comparison=None,
            alternatives=(),
            rule=_CHEAPEST_RULE,
            nearest=_find_closest(designs, design_metrics, violations),
        )
    # The current design reports no difference, even if the baseline is more detailed.
    reference = baseline if chosen is current else chosen
    return Recommendation(
        design=chosen.design.name,
        why=reason,
        comparison=replace(reference.comparison, design=chosen.design.name),
        alternatives=_list_alternatives(candidates, reference),
        rule=rule,
        baseline=baseline.design.name,
    )


def _choose_cheapest(
    feasible: Sequence[_Candidate], violation: ConstraintViolation
) -> tuple[_Candidate, str]:
    """Return the replacement for a current design that has this violation, and the reason."""

    def rank(candidate: _Candidate) -> tuple[bool, int, float]:
        comparison = candidate.comparison
        # A design that looks free only because it has unpriced items comes after those with a price.
        only_looks_free = not comparison.fully_priced and round(comparison.costs.mid) <= 0
        return only_looks_free, round(candidate.metrics.cost_mid), -comparison.saved_minutes

    without_regression = [candidate for candidate in feasible if not candidate.regression]
    chosen = min(without_regression or feasible, key=rank)
    problem = violation.reason.partition(VARY_HINT)[0]  # the search has found a design, so needs no hint
    reason = f"the current design misses a requirement: {problem}"
    if chosen.regression:
        reason += (
            f"; every design that meets the requirements has a regression, in this case: {chosen.regression}"
        )
    return chosen, reason


def _choose_best_value(feasible: Sequence[_Candidate], current: _Candidate) -> tuple[_Candidate, str]:
    """Return the best improvement on a current design that meets the requirements, or that design, and the reason."""
    improvements = [
        candidate
        for candidate in feasible
        if candidate.is_on_front
        and candidate.comparison.improvement_probability >= MIN_IMPROVEMENT_PROBABILITY
        and candidate.comparison.saved_minutes >= MIN_SAVED_MINUTES
        and not candidate.regression
    ]
    if free := [candidate for candidate in improvements if candidate.comparison.costs.mid <= 0]:
        chosen = max(free, key=lambda candidate: candidate.comparison.saved_minutes)
        return chosen, "it reduces downtime at no extra cost and without regressions"
    if improvements:
        chosen = max(improvements, key=lambda candidate: candidate.comparison.per_dollar or 0.0)
        return chosen, "it gives the best uptime per dollar without regressions"
    return (
        current,
        "no other design that meets the requirements reliably reduces downtime without regressions",
    )


def _find_closest(
    designs: Sequence[Design],
    design_metrics: Sequence[DesignMetrics],
    violations: Sequence[Sequence[ConstraintViolation]],
) -> ClosestDesign:
    """Return the design with the fewest, then smallest, violations. Ties favour fewer changes, then cost."""
    current = designs[0].choices
    closest = min(
        range(len(designs)),
        key=lambda index: (
            len(violations[index]),
            sum(violation.by for violation in violations[index]),
            sum(value != current[name] for name, value in designs[index].choices.items()),
            design_metrics[index].cost_mid,
            index,
        ),
    )
    return ClosestDesign(
        designs[closest].name,
        tuple(violation.constraint for violation in violations[closest]),
        tuple(violation.reason for violation in violations[closest]),
    )


_CHEAPEST_RULE = (
    "if the current design misses a requirement, pick the cheapest design that meets them all, "
    "without regressions if possible"
)
_BEST_VALUE_RULE = (
    "a candidate meets all requirements, is Pareto-optimal, "
    f"saves at least {MIN_SAVED_MINUTES:g} minute of one service's downtime per year, "
    f"beats the current design in {MIN_IMPROVEMENT_PROBABILITY:.0%} of samples, "
    "and has no regressions (lower availability, more failed requests, a resource running out sooner, "
    f"or a p99 over {MAX_SLOWDOWN - 1:.0%} slower unless --max-latency allows "
    "it). Candidates at no extra cost rank first, by downtime saved; the rest by downtime saved per dollar"
)


def _find_regression(
    candidate: DesignMetrics, baseline: DesignMetrics, services: Sequence[str], constraints: Limits
) -> str:
    """Describe the first metric other than cost that is worse than the baseline, or return an empty string."""
    for name in services:
        increase = candidate.downtime[name].point - baseline.downtime[name].point
        if increase * MINUTES_PER_YEAR >= MIN_REGRESSION_MINUTES:
            return f"{name} downtime would rise by {increase * MINUTES_PER_YEAR:,.1f} minutes per year"
    for kind, tail in candidate.latency.items():
        if kind not in baseline.latency:
            continue
        if not tail.saturated and tail.failing > baseline.latency[kind].failing + MAX_EXTRA_FAILURES:
            return f"{tail.failing:.1%} of {kind} requests would fail"
        if kind in constraints.latency:
            continue
        if tail.saturated:
            return f"{kind} could not sustain {tail.load:,g} requests per second"
        if tail.p99 > MAX_SLOWDOWN * baseline.latency[kind].p99:
            return (
                f"{kind} p99 would rise from {humanize_duration(baseline.latency[kind].p99)} "
                f"to {humanize_duration(tail.p99)}; set "
                f"--max-latency {kind}=... to accept this"
            )
    if candidate.exhaustion_quantile(0.5) < 0.99 * baseline.exhaustion_quantile(0.5):
        months = candidate.exhaustion_quantile(0.5)
        return f"{candidate.first_exhausted} would run out in {months:.0f} months"
    return ""


def _list_alternatives(candidates: Sequence[_Candidate], chosen: _Candidate) -> tuple[Alternative, ...]:
    """Explain the case against each design that differs from the recommended one in a single choice."""
    has_refined_baseline = any(candidate.design.refinement for candidate in candidates)
    alternatives = []
    for candidate in candidates:
        design = candidate.design
        if design.is_today and has_refined_baseline:
            continue
        differing_choices = [f"{k}={v}" for k, v in design.choices.items() if chosen.design.choices[k] != v]
        if len(differing_choices) == 1:
            alternatives.append(
                Alternative(design.name, differing_choices[0], _explain_loss(candidate, chosen))
            )
    return tuple(alternatives)


def _explain_loss(candidate: _Candidate, chosen: _Candidate) -> str:
    if candidate.rejection is not None:
        return f"rejected by {candidate.rejection.constraint.replace('fits', 'capacity')}"
    comparison = candidate.comparison
    changes = {
        name: saved.mid - chosen.comparison.saved[name].mid for name, saved in comparison.saved.items()
    }
    service = _find_most_changed(changes)
    minutes = changes.get(service, 0.0)
    dollars = candidate.metrics.cost_mid - chosen.metrics.cost_mid
    if abs(minutes) < 1e-3:
        reason = "same downtime"
    else:
        direction = "less" if minutes > 0 else "more"
        reason = f"{_format_amount(abs(minutes))} minutes {direction} downtime of {service} per year"
    if abs(dollars) < 1:
        reason += " at the same cost"
    else:
        direction = "more" if dollars >= 0 else "less"
        reason += f" for {abs(dollars):,.0f} USD {direction} per month"
    if candidate.metrics.unpriced != chosen.metrics.unpriced:
        reason += ", not counting unpriced items"
    elif minutes > 1e-3 and dollars >= 1:
        reason += f" ({minutes / dollars:.2g} minutes per dollar)"
    if candidate.regression:
        reason += f"; {candidate.regression}"
    elif comparison.saved_minutes > 0 and comparison.improvement_probability < MIN_IMPROVEMENT_PROBABILITY:
        reason += f"; reduces downtime in only {comparison.improvement_probability:.0%} of samples"
    return reason


def _format_amount(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.2g}"


def _estimate_to_dict(estimate: Estimate) -> dict[str, Any]:
    return {key: _infinity_to_none(value) for key, value in asdict(estimate).items()}


def _infinity_to_none(value: Any) -> Any:
    return None if isinstance(value, float) and value in (float("inf"), float("-inf")) else value
