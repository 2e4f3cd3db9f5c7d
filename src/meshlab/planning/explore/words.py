"""Format an exploration as text: the table of designs, the rejections and the recommendation."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.planning.explore.designs import TODAY

if TYPE_CHECKING:
    from meshlab.model import Estimate
    from meshlab.planning.explore.exploration import Exploration, Explored
    from meshlab.planning.explore.measures import Waiting
    from meshlab.planning.explore.recommendation import Option, Recommendation

MOST_ROWS = 30


def columns(found: Exploration) -> list[str]:
    """Return the column headings for `format_design_row`."""
    kinds = found.today.measures.latency
    return [
        "design",
        "most downtime, min/year",
        *(f"{k} p99{' under load' if found.load else ''}" for k in kinds),
        "capacity lasts",
        "USD per month",
        "verdict",
    ]


def rejected_by(found: Exploration) -> dict[str, int]:
    """Return the number of designs that each constraint rejects, in order of first occurrence."""
    counts: dict[str, int] = {}
    for candidate in found.designs:
        if candidate.rejected:
            counts[candidate.rejected.constraint] = counts.get(candidate.rejected.constraint, 0) + 1
    return counts


def rejections(found: Exploration) -> list[str]:
    """Return one line per constraint, with the number of rejected designs and the first as an example."""
    by_constraint: dict[str, list[Explored]] = {}
    for candidate in found.designs:
        if candidate.rejected:
            by_constraint.setdefault(candidate.rejected.constraint, []).append(candidate)
    return [
        f"{len(group)} rejected by {constraint}; {group[0].design.name}: {group[0].rejected.reason}"
        for constraint, group in by_constraint.items()
        if group[0].rejected
    ]


def shown(found: Exploration) -> list[Explored]:
    """Return all designs if they fit, otherwise those within one choice of the current or recommended design."""
    if len(found.designs) <= MOST_ROWS:
        return list(found.designs)
    names = {
        found.recommendation.design,
        *(candidate.design for candidate in found.recommendation.alternatives),
    }
    current = found.today.design.choices
    return [
        candidate
        for candidate in found.designs
        if candidate.design.name in names
        or sum(current[k] != v for k, v in candidate.design.choices.items()) <= 1
    ]


def row(one: Explored, found: Exploration) -> list[str]:
    """Return the table cells for one design: its metrics, cost and verdict."""
    from meshlab.planning.explore.limits import MINUTES_PER_YEAR

    metrics = one.measures
    kinds = found.today.measures.latency
    verdict = "Pareto-optimal" if one.front else f"dominated by {one.dominated_by}"
    if one.rejected:
        verdict = f"rejected: {one.rejected.constraint}"
    if one.design.name == found.recommendation.design:
        verdict = "recommended"
    down = metrics.downtime[one.worst].point * MINUTES_PER_YEAR if one.worst else 0.0
    return [
        one.design.name,
        f"{one.worst} {down:,.3g}",
        *(_p99(metrics.latency[kind]) if kind in metrics.latency else "" for kind in kinds),
        f"{_months(metrics.exhaustion_quantile(0.5))} (p10: {_months(metrics.exhaustion_quantile(0.1))})",
        _dollars(one),
        verdict,
    ]


def _p99(one: Waiting) -> str:
    from meshlab.model.units import duration

    return f"saturates at {one.most:,.0f} requests/s" if one.saturated else duration(one.p99)


def _dollars(one: Explored) -> str:
    low, mid, high = (one.measures.cost_quantile(p) for p in (0.05, 0.5, 0.95))
    if one.measures.unpriced and not high:
        return "unknown"
    return f"{'at least ' if one.measures.unpriced else ''}{mid:,.0f} ({low:,.0f} to {high:,.0f})"


def not_priced(found: Exploration) -> list[str]:
    """Return notes on unpriced items, which make costs a lower bound, and on fallback prices."""
    from meshlab.planning.cost import borrowed

    missing = dict.fromkeys(item for candidate in found.designs for item in candidate.measures.unpriced)
    lines = [f"costs exclude {item}" for item in missing]
    if missing and found.limits.budget < float("inf"):
        lines.append("unpriced items may push a design over the budget")
    return [
        *lines,
        *dict.fromkeys(text for candidate in found.designs for text in borrowed(candidate.design.topology)),
    ]


def _months(value: float) -> str:
    return "indefinitely" if value == float("inf") else f"{value:.0f} mo"


def n_plus_one(found: Exploration) -> list[str]:
    """Return when N+1 capacity ends, the cheapest fix and the next two options."""
    if found.sizing is None:
        return []
    return [
        *found.sizing.lines,
        *(f"  or {option.description} ({option.price})" for option in found.sizing.options[1:3]),
    ]


def advice(advice: Recommendation) -> list[str]:
    """Return lines with the recommended design, its benefits and cost, the alternatives and the selection rule."""
    if advice.design is None or advice.buys is None:
        return [f"recommended: none, {advice.why}", *_nearest(advice)]
    lines = [f"recommended: {advice.design}, because {advice.why}"]
    if advice.design != TODAY:
        lines += [f"  {line}" for line in _bought(advice.buys)]
    lines += [
        f"  alternative {alternative.differs}: {alternative.why}" for alternative in advice.alternatives
    ]
    lines.append(f"  selection rule: {advice.rule}")
    return lines


def _bought(buys: Option) -> list[str]:
    lines = [
        f"{name} downtime per year: {_minutes(saved)}"
        for name, saved in buys.saved.items()
        if abs(saved.mid) >= 0.05
    ]
    if len(lines) > 8:
        lines = [f"downtime per year, summed over {len(lines)} services: {_minutes(buys.saved_in_all)}"]
    lines += [
        f"{kind} p99: {change.mid * 1e3:+.1f} ms (95 %: {change.low * 1e3:+.1f} to {change.high * 1e3:+.1f})"
        for kind, change in buys.quicker.items()
        if change.low > 0 or change.high < 0
    ]
    if abs(buys.longer.mid) >= 0.5:
        lines.append(f"time until a resource runs out: {buys.longer.mid:+.0f} months")
    costs = buys.costs
    lines.append(
        f"costs {round(costs.mid):+,} USD per month (90 %: {round(costs.low):+,} to {round(costs.high):+,})"
        if buys.fully_priced
        else "the extra cost is unknown, because the change includes unpriced items"
    )
    if abs(buys.saved_in_all.mid) < 0.05:
        return [*lines, "same downtime as the current design"]
    if buys.per_dollar is not None:
        lines.append(f"saves {buys.per_dollar:.2g} minutes of downtime per year for each extra USD per month")
    return [*lines, f"less downtime than the current design in {buys.sure:.0%} of samples"]


def _nearest(advice: Recommendation) -> list[str]:
    closest = advice.nearest
    if closest is None:
        return []
    lines = [f"closest design: {closest.design}, which misses {' and '.join(closest.misses)}"]
    return [*lines, *(f"  {reason}" for reason in closest.reasons)]


def said_in_full(found: Exploration) -> list[str]:
    """Explain how the refined baseline differs from the spec, if there is one."""
    from meshlab.planning.explore.limits import MINUTES_PER_YEAR

    base = found.base
    today = found.today
    if not base.design.told:
        return []
    dollars = base.measures.cost_mid - today.measures.cost_mid
    baseline_downtime = base.measures.downtime
    differences = {
        name: baseline_downtime[name].point - current.point
        for name, current in today.measures.downtime.items()
    }
    service = max(differences, key=lambda name: abs(differences[name]), default="")
    minutes = differences.get(service, 0.0) * MINUTES_PER_YEAR
    downtime_note = (
        f"; {service} is down {abs(minutes):,.2g} min {'more' if minutes > 0 else 'less'} per year"
        if minutes
        else ""
    )
    return [
        f"the baseline {base.design.name} is the current design in more detail: {base.design.told}. "
        f"This alone changes the cost by {dollars:+,.0f} USD per month{downtime_note}",
        f"differences and the recommendation are relative to {base.design.name}",
    ]


def _minutes(saved: Estimate) -> str:
    direction = "less" if saved.mid >= 0 else "more"
    low, high = sorted((abs(saved.low), abs(saved.high)))
    if saved.low < 0 < saved.high:
        return (
            f"{abs(saved.mid):,.3g} minutes {direction} (90 %: {saved.low:+,.2g} to {saved.high:+,.2g} less)"
        )
    return f"{abs(saved.mid):,.3g} minutes {direction} (90 %: {low:,.2g} to {high:,.2g})"
