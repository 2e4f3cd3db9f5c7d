"""Format an exploration as text: the table of designs, the rejections and the recommendation."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import format_count
from meshlab.capacity.explore.designs import CURRENT_DESIGN_NAME
from meshlab.model.assumptions.scope import PARTIAL_RESULT
from meshlab.model.resolved_design import resolve
from meshlab.simulate.paths.hops import format_failed_share

if TYPE_CHECKING:
    from meshlab.capacity.explore.exploration import EvaluatedDesign, Exploration
    from meshlab.capacity.explore.measures import DesignMetrics, TailLatency
    from meshlab.capacity.explore.recommendation import DesignComparison, Recommendation
    from meshlab.model import Estimate

MAX_ROWS = 30
_MAX_LISTED_SERVICES = 8
_NEGLIGIBLE_MINUTES = 0.05


def format_headings(exploration: Exploration) -> list[str]:
    """Return the column headings for `format_design_row`."""
    kinds = exploration.today.measures.latency
    condition = " under load" if exploration.load else ""
    return [
        "design",
        "downtime, min/year",
        *(f"{kind} p99{condition}" for kind in kinds),
        "a resource runs out in",
        "USD per month",
        "verdict",
    ]


def count_rejections(exploration: Exploration) -> Counter[str]:
    """Return the number of designs that each constraint rejects, in order of first occurrence."""
    return Counter(design.rejected.constraint for design in exploration.designs if design.rejected)


def format_notes(exploration: Exploration) -> list[str]:
    """Return what the figures cover, why designs are rejected, and which prices are missing."""
    notes = [
        *format_scope_notes(exploration),
        *format_baseline_notes(exploration),
        *format_rejections(exploration),
        *format_price_notes(exploration),
    ]
    if exploration.load:
        notes.append(f"latencies are for each request type alone, at {exploration.load:g} per second")
    return notes


def format_rejections(exploration: Exploration) -> list[str]:
    """Return one line per constraint, with the number of rejected designs and the first as an example."""
    examples: dict[str, str] = {}
    for candidate in exploration.designs:
        if rejection := candidate.rejected:
            examples.setdefault(rejection.constraint, f"{candidate.design.name}: {rejection.reason}")
    return [
        f"{count} rejected by {constraint.replace('fits', 'capacity')}; {examples[constraint]}"
        for constraint, count in count_rejections(exploration).items()
    ]


def select_displayed_designs(exploration: Exploration) -> list[EvaluatedDesign]:
    """Return all designs if they fit, otherwise those within one choice of the current or recommended design."""
    if len(exploration.designs) <= MAX_ROWS:
        return list(exploration.designs)
    names = {
        exploration.recommendation.design,
        *(candidate.design for candidate in exploration.recommendation.alternatives),
    }
    current = exploration.today.design.choices
    displayed = []
    for candidate in exploration.designs:
        changed_count = sum(current[name] != value for name, value in candidate.design.choices.items())
        if candidate.design.name in names or changed_count <= 1:
            displayed.append(candidate)
    return displayed


def format_design_row(candidate: EvaluatedDesign, exploration: Exploration) -> list[str]:
    """Return the table cells for one design: its metrics, cost and verdict."""
    metrics = candidate.measures
    kinds = exploration.today.measures.latency
    return [
        candidate.design.name,
        format_minutes(candidate.downtime_minutes),
        *(_format_p99(metrics.latency[kind]) if kind in metrics.latency else "" for kind in kinds),
        _format_time_left(metrics),
        _format_cost(candidate),
        format_verdict(candidate, exploration, names_better=True),
    ]


def format_verdict(
    candidate: EvaluatedDesign, exploration: Exploration, *, names_better: bool = False
) -> str:
    """Return what the search makes of a design. With `names_better`, a dominated one names the better design."""
    if candidate.design.name == exploration.recommendation.design:
        return "recommended"
    if candidate.rejected:
        return f"rejected: {candidate.rejected.label}"
    if candidate.front:
        return "Pareto-optimal"
    return f"dominated by {candidate.dominated_by}" if names_better else "dominated"


def _format_p99(latency: TailLatency) -> str:
    from meshlab.base.units import humanize_duration

    if latency.saturated:
        return f"saturates at {latency.most:,.0f} requests/s"
    if not latency.is_finite:
        return f"{format_failed_share(latency.failing)} fail"
    failures = f" ({format_failed_share(latency.failing)} fail)" if latency.failing else ""
    return humanize_duration(latency.p99) + failures


def format_minutes(minutes: float) -> str:
    """Format a yearly downtime with about three digits."""
    return f"{minutes:,.0f}" if minutes >= 100 else f"{minutes:.3g}"


def format_scope_notes(exploration: Exploration) -> list[str]:
    """Return the requests that fail today, the definition of the downtime figure, and what the search left out."""
    lines = []
    failures = [
        f"{format_failed_share(latency.failing)} of {kind}"
        for kind, latency in exploration.today.measures.latency.items()
        if latency.failing and not latency.saturated
    ]
    if failures:
        lines.append(
            f"requests fail in the current design: {', '.join(failures)}; `meshlab latency` says why"
        )
    if worst := dict.fromkeys(candidate.worst for candidate in exploration.designs if candidate.worst):
        reason = ", the least available service that users call" if len(exploration.services) > 1 else ""
        lines.append(f"downtime is that of {' or '.join(worst)}{reason}")
    if omitted := exploration.omitted_dimensions:
        lines.append(
            f"not varied, to keep the search of this large cluster short: {', '.join(omitted)}; "
            "name them to compare them"
        )
    return lines


def _format_cost(candidate: EvaluatedDesign) -> str:
    low, mid, high = (candidate.measures.cost_quantile(p) for p in (0.05, 0.5, 0.95))
    if candidate.measures.unpriced and not high:
        return "unknown"
    interval = f" ({low:,.0f} to {high:,.0f})" if high - low >= max(1.0, 0.001 * mid) else ""
    return f"{'at least ' if candidate.measures.unpriced else ''}{mid:,.0f}{interval}"


def format_price_notes(exploration: Exploration) -> list[str]:
    """Return notes on unpriced items, which make costs a lower bound, and on fallback prices."""
    from meshlab.capacity.cost import describe_price_fallbacks

    missing = dict.fromkeys(item for candidate in exploration.designs for item in candidate.measures.unpriced)
    lines = [f"costs exclude {item}" for item in missing]
    if missing and exploration.limits.budget < float("inf"):
        lines.append("whether a design is within the budget is unknown: unpriced items may exceed it")
    fallbacks: list[str] = []
    for candidate in exploration.designs:
        fallbacks += describe_price_fallbacks(candidate.design.topology)
    return [*lines, *dict.fromkeys(fallbacks)]


def _format_time_left(metrics: DesignMetrics) -> str:
    early = _format_months(metrics.exhaustion_quantile(0.1))
    median = _format_months(metrics.exhaustion_quantile(0.5))
    return median if early == median else f"{median} (p10: {early})"


def _format_months(months: float) -> str:
    return "never" if months == float("inf") else f"{months:,.0f} mo"


def format_n_plus_one(exploration: Exploration) -> list[str]:
    """Return when N+1 capacity ends, the cheapest fix, the next two options and the result of each node pool."""
    if (sizing := exploration.sizing) is None:
        return []
    lines = sizing.lines
    end_of_fix = 1 + len(sizing.fix_lines)  # one line of summary precedes them
    options = (f"  or {option.description} ({option.price})" for option in sizing.options[1:3])
    return [*lines[:end_of_fix], *options, *lines[end_of_fix:]]


def format_answer(exploration: Exploration) -> str:
    """Return the recommended design and its extra cost, or else the design that comes closest."""
    recommendation = exploration.recommendation
    designs = format_count(len(exploration.designs), "design")
    comparison = recommendation.comparison
    if recommendation.design is None or comparison is None:
        answer = f"None of {designs} meets the requirements"
        if closest := recommendation.nearest:
            answer += f". The closest is {closest.design}"
    elif recommendation.design == CURRENT_DESIGN_NAME:
        answer = f"Keep the current design: it is the best of {designs}"
        if unpriced_count := count_rejections(exploration).get("price"):
            answer = f"Keep the current design for now: {unpriced_count} of {designs} cannot be compared without prices"
    else:
        cost = (
            f"{round(comparison.costs.mid):+,} USD per month"
            if comparison.fully_priced
            else "not fully priced"
        )
        answer = f"The best of {designs} is {recommendation.design} ({cost})"
    if resolve(exploration.today.design.topology).coverage.missing:
        answer += f". {PARTIAL_RESULT.removesuffix('.')}"
    return answer


def format_recommendation(recommendation: Recommendation) -> list[str]:
    """Return lines with the recommended design, its benefits and cost, the alternatives and the selection rule."""
    if recommendation.design is None or recommendation.comparison is None:
        return [f"recommended: none, {recommendation.why}", *_format_closest(recommendation)]
    lines = [f"recommended: {recommendation.design}, because {recommendation.why}"]
    if recommendation.design != CURRENT_DESIGN_NAME:
        lines += [f"  {line}" for line in _format_comparison(recommendation.comparison)]
    lines += [
        f"  alternative {alternative.differs}: {alternative.why}"
        for alternative in recommendation.alternatives
    ]
    lines.append(f"  selection rule: {recommendation.rule}")
    return lines


def _format_comparison(comparison: DesignComparison) -> list[str]:
    changed = [name for name, saved in comparison.saved.items() if abs(saved.mid) >= _NEGLIGIBLE_MINUTES]
    shown = changed if len(changed) <= _MAX_LISTED_SERVICES else [comparison.service]
    lines = [f"{name} downtime per year: {_format_saved_minutes(comparison.saved[name])}" for name in shown]
    if len(shown) < len(changed):
        lines.append(f"the downtime of {len(changed) - 1} other services changes by no more")
    lines += [
        f"{kind} p99: {change.mid * 1e3:+.1f} ms (95 %: {change.low * 1e3:+.1f} to {change.high * 1e3:+.1f})"
        for kind, change in comparison.p99_change_s.items()
        if change.low > 0 or change.high < 0  # the interval excludes zero
    ]
    if abs(comparison.months_gained.mid) >= 0.5:
        lines.append(f"time until a resource runs out: {comparison.months_gained.mid:+.0f} months")
    costs = comparison.costs
    if comparison.fully_priced:
        lines.append(
            f"costs {round(costs.mid):+,} USD per month (90 %: {round(costs.low):+,} to {round(costs.high):+,})"
        )
    elif comparison.cost_is_lower_bound and costs.mid >= 1:
        lines.append(
            f"costs at least {round(costs.mid):+,} USD per month; the change includes unpriced items"
        )
    else:
        lines.append("the extra cost is unknown, because the change includes unpriced items")
    if not changed:
        return [*lines, "same downtime as the current design"]
    if comparison.per_dollar is not None:
        lines.append(
            f"saves {comparison.per_dollar:.2g} minutes per year of {comparison.service} for each extra USD per month"
        )
    return [
        *lines,
        f"less downtime than the current design in {comparison.improvement_probability:.0%} of samples",
    ]


def _format_closest(recommendation: Recommendation) -> list[str]:
    closest = recommendation.nearest
    if closest is None:
        return []
    lines = [f"closest design: {closest.design}, which misses {' and '.join(closest.misses)}"]
    return [*lines, *(f"  {reason}" for reason in closest.reasons)]


def format_baseline_notes(exploration: Exploration) -> list[str]:
    """Explain how the refined baseline (the current design in more detail) differs from the spec, if it exists."""
    from meshlab.capacity.explore.limits import MINUTES_PER_YEAR

    baseline = exploration.base
    current_design = exploration.today
    if not baseline.design.refinement:
        return []
    cost_change_usd = baseline.measures.cost_mid - current_design.measures.cost_mid
    baseline_downtime = baseline.measures.downtime
    differences = {
        name: baseline_downtime[name].point - current.point
        for name, current in current_design.measures.downtime.items()
    }
    service = max(differences, key=lambda name: abs(differences[name]), default="")
    minutes = differences.get(service, 0.0) * MINUTES_PER_YEAR
    downtime_note = ""
    if minutes:
        direction = "more" if minutes > 0 else "less"
        downtime_note = f"; {service} is down {abs(minutes):,.2g} min {direction} per year"
    return [
        f"the baseline {baseline.design.name} is the current design in more detail: {baseline.design.refinement}. "
        f"This alone changes the cost by {cost_change_usd:+,.0f} USD per month{downtime_note}",
        f"differences and the recommendation are relative to {baseline.design.name}",
    ]


def _format_saved_minutes(saved: Estimate) -> str:
    direction = "less" if saved.mid >= 0 else "more"
    low, high = sorted((abs(saved.low), abs(saved.high)))
    if saved.low < 0 < saved.high:
        interval = f"{format_minutes(-saved.low)} more to {format_minutes(saved.high)} less"
    else:
        interval = f"{format_minutes(low)} to {format_minutes(high)}"
    return f"{format_minutes(abs(saved.mid))} minutes {direction} (90 %: {interval})"
