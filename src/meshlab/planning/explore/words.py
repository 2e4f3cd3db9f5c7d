"""An exploration in words: the designs worth showing, a row for each, what is rejected, the recommendation."""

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
    """The headings of `row`."""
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
    """How many designs each constraint rejects, in the order of the designs."""
    out: dict[str, int] = {}
    for one in found.designs:
        if one.rejected:
            out[one.rejected.constraint] = out.get(one.rejected.constraint, 0) + 1
    return out


def rejections(found: Exploration) -> list[str]:
    """How many designs each constraint rejects, and why the first of them."""
    out: dict[str, list[Explored]] = {}
    for one in found.designs:
        if one.rejected:
            out.setdefault(one.rejected.constraint, []).append(one)
    return [
        f"{len(ones)} rejected by {constraint}; {ones[0].design.name}: {ones[0].rejected.reason}"
        for constraint, ones in out.items()
        if ones[0].rejected
    ]


def shown(found: Exploration) -> list[Explored]:
    """All designs where they are few, else today's, single changes of it, and those around the recommended one."""
    if len(found.designs) <= MOST_ROWS:
        return list(found.designs)
    names = {found.recommendation.design, *(one.design for one in found.recommendation.alternatives)}
    now = found.today.design.choices
    return [
        one
        for one in found.designs
        if one.design.name in names or sum(now[k] != v for k, v in one.design.choices.items()) <= 1
    ]


def row(one: Explored, found: Exploration) -> list[str]:
    """One design: what it gives, what it costs, and what became of it."""
    from meshlab.planning.explore.limits import MINUTES_PER_YEAR

    m = one.measures
    kinds = found.today.measures.latency
    verdict = "Pareto-optimal" if one.front else f"dominated by {one.dominated_by}"
    if one.rejected:
        verdict = f"rejected: {one.rejected.constraint}"
    if one.design.name == found.recommendation.design:
        verdict = "recommended"
    down = m.downtime[one.worst].point * MINUTES_PER_YEAR if one.worst else 0.0
    return [
        one.design.name,
        f"{one.worst} {down:,.3g}",
        *(_p99(m.latency[kind]) if kind in m.latency else "" for kind in kinds),
        f"{_months(m.exhaustion_quantile(0.5))} (p10: {_months(m.exhaustion_quantile(0.1))})",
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
    """What no price is known of, so that the bills are at least what they say; and whose prices stand for others'."""
    from meshlab.planning.cost import borrowed

    missing = dict.fromkeys(what for one in found.designs for what in one.measures.unpriced)
    lines = [f"costs exclude {what}" for what in missing]
    if missing and found.limits.budget < float("inf"):
        lines.append("unpriced items may push a design over the budget")
    return [*lines, *dict.fromkeys(text for one in found.designs for text in borrowed(one.design.topology))]


def _months(value: float) -> str:
    return "indefinitely" if value == float("inf") else f"{value:.0f} mo"


def n_plus_one(found: Exploration) -> list[str]:
    """Return when N+1 capacity ends, the cheapest fix and the next two options."""
    if found.sizing is None:
        return []
    return [
        *found.sizing.lines,
        *(f"  or {one.description} ({one.price})" for one in found.sizing.options[1:3]),
    ]


def advice(advice: Recommendation) -> list[str]:
    """The recommendation: what, why, what it buys and costs, how sure, and why no other; a line each."""
    if advice.design is None or advice.buys is None:
        return [f"recommended: none, {advice.why}", *_nearest(advice)]
    lines = [f"recommended: {advice.design}, because {advice.why}"]
    if advice.design != TODAY:
        lines += [f"  {line}" for line in _bought(advice.buys)]
    lines += [f"  alternative {one.differs}: {one.why}" for one in advice.alternatives]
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
    near = advice.nearest
    if near is None:
        return []
    lines = [f"closest design: {near.design}, which misses {' and '.join(near.misses)}"]
    return [*lines, *(f"  {reason}" for reason in near.reasons)]


def said_in_full(found: Exploration) -> list[str]:
    """What today's design has more than its spec says, where it is said in full to compare the others with it."""
    from meshlab.planning.explore.limits import MINUTES_PER_YEAR

    base = found.base
    today = found.today
    if not base.design.told:
        return []
    dollars = base.measures.cost_mid - today.measures.cost_mid
    there = base.measures.downtime
    down = {name: there[name].point - one.point for name, one in today.measures.downtime.items()}
    service = max(down, key=lambda name: abs(down[name]), default="")
    more = down.get(service, 0.0) * MINUTES_PER_YEAR
    longest = (
        f"; {service} is down {abs(more):,.2g} min {'more' if more > 0 else 'less'} per year" if more else ""
    )
    return [
        f"the baseline {base.design.name} is the current design in more detail: {base.design.told}. "
        f"This alone changes the cost by {dollars:+,.0f} USD per month{longest}",
        f"differences and the recommendation are relative to {base.design.name}",
    ]


def _minutes(saved: Estimate) -> str:
    word = "less" if saved.mid >= 0 else "more"
    low, high = sorted((abs(saved.low), abs(saved.high)))
    if saved.low < 0 < saved.high:
        return f"{abs(saved.mid):,.3g} minutes {word} (90 %: {saved.low:+,.2g} to {saved.high:+,.2g} less)"
    return f"{abs(saved.mid):,.3g} minutes {word} (90 %: {low:,.2g} to {high:,.2g})"
