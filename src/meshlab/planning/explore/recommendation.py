"""Choose the most cost-effective design, quantify its benefit and explain why alternatives were not chosen."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from meshlab.model import Estimate
from meshlab.model.units import duration
from meshlab.planning.explore.designs import TODAY, Design
from meshlab.planning.explore.limits import MINUTES_PER_YEAR, Limits, Rejected
from meshlab.planning.explore.measures import BLOCKS, Measures

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

SURE = 0.95
"""The fraction of samples in which a design must reduce downtime to be recommended for that reason."""
_T_95 = 2.093
"""Student's t, 19 degrees of freedom, two-sided 95 %."""
MATERIAL = 1.0
"""The smallest yearly downtime reduction, summed over services, that is worth paying for."""
SLOWER = 1.1
"""A p99 that grows by more than this factor is a regression, which the user must accept explicitly."""


@dataclass(frozen=True)
class Option:
    """The differences between a design and the baseline.

    Attributes
    ----------
    saved, saved_in_all
        Downtime saved in minutes per year, by service and in total.
    sure
        The fraction of samples in which total downtime is lower.
    quicker
        The change in p99 latency in seconds, by request type. Positive values are slower.
    longer
        Additional months until the first resource runs out.
    costs
        Additional USD per month.
    """

    design: str
    saved: dict[str, Estimate]
    saved_in_all: Estimate
    sure: float
    quicker: dict[str, Estimate]
    longer: Estimate
    costs: Estimate
    fully_priced: bool = True

    @property
    def per_dollar(self) -> float | None:
        """Minutes of downtime saved per year for each extra USD per month; None without a known extra cost."""
        return self.saved_in_all.mid / self.costs.mid if self.costs.mid > 0 and self.fully_priced else None

    def to_dict(self) -> dict[str, Any]:
        return {
            "design": self.design,
            "less_downtime_min_per_year": {name: _plain(estimate) for name, estimate in self.saved.items()},
            "less_downtime_of_all_min_per_year": _plain(self.saved_in_all),
            "sure": self.sure,
            "p99_change_s": {name: _plain(estimate) for name, estimate in self.quicker.items()},
            "later_exhausted_months": _plain(self.longer),
            "costs_more_per_month": _plain(self.costs),
            "fully_priced": self.fully_priced,
            "minutes_per_year_for_a_dollar_a_month": self.per_dollar,
        }


@dataclass(frozen=True)
class Alternative:
    """A design that was not recommended, the choice in which it `differs`, and the reason (`why`)."""

    design: str
    differs: str
    why: str


@dataclass(frozen=True)
class Nearest:
    """The design closest to feasible when all are rejected, with the constraints that it `misses`."""

    design: str
    misses: tuple[str, ...]
    reasons: tuple[str, ...]


@dataclass(frozen=True)
class Recommendation:
    """The recommended design, the reason (`why`) and the alternatives.

    ``buys`` compares the design with the baseline named in ``against``. If every design is rejected, ``design``
    is None and ``nearest`` is the design with the fewest and smallest violations.
    """

    design: str | None
    why: str
    buys: Option | None
    alternatives: tuple[Alternative, ...]
    rule: str
    nearest: Nearest | None = None
    against: str = TODAY

    def to_dict(self) -> dict[str, Any]:
        return {
            "design": self.design,
            "why": self.why,
            "buys": self.buys.to_dict() if self.buys else None,
            "alternatives": [asdict(alternative) for alternative in self.alternatives],
            "rule": self.rule,
            "nearest": asdict(self.nearest) if self.nearest else None,
            "against": self.against,
        }


def option(name: str, one: Measures, today: Measures, services: Sequence[str]) -> Option:
    """Compare a design with the baseline, using paired samples."""
    import numpy as np

    saved = {
        service: _difference(
            today.downtime[service].worlds - one.downtime[service].worlds,
            today.downtime[service].point - one.downtime[service].point,
        )
        for service in services
    }
    total_saved = sum(
        (today.downtime[service].worlds - one.downtime[service].worlds for service in services),
        start=np.zeros(1),
    )
    point = sum(today.downtime[service].point - one.downtime[service].point for service in services)
    with np.errstate(invalid="ignore"):
        months = one.exhausted - today.exhausted
    months = np.where(np.isnan(months), 0.0, months)  # inf - inf: neither design runs out
    extra_months = one.exhaustion_quantile(0.5) - today.exhaustion_quantile(0.5)
    return Option(
        name,
        saved,
        _difference(total_saved, point),
        float(np.mean(total_saved > 0)),
        {kind: _slower(one, today, kind) for kind in one.latency if _both_answer(one, today, kind)},
        _apart(months, extra_months if np.isfinite(extra_months) else 0.0, "paired samples"),
        _apart(one.cost - today.cost, one.cost_mid - today.cost_mid, "paired price samples"),
        one.unpriced == today.unpriced,
    )


def _apart(worlds: NDArray[np.float64], mid: float, method: str) -> Estimate:
    """Return the difference of the reported medians, `mid`, with the 90 % interval of the paired differences."""
    spread = Estimate.of(worlds, method=method)
    return replace(spread, low=min(spread.low, mid), mid=mid, high=max(spread.high, mid))


def _difference(worlds: NDArray[np.float64], point: float) -> Estimate:
    """Return the exact difference in minutes per year, with a 90 % interval from sampled failure rates."""
    import numpy as np

    low, high = np.quantile(worlds, [0.05, 0.95]) * MINUTES_PER_YEAR
    mid = point * MINUTES_PER_YEAR
    return Estimate(
        min(float(low), mid), mid, max(float(high), mid), 0.9, "exact; interval from sampled failure rates"
    )


def _both_answer(one: Measures, today: Measures, kind: str) -> bool:
    """Return whether both designs sustain the load, so that both have a finite p99."""
    return kind in today.latency and not (one.latency[kind].saturated or today.latency[kind].saturated)


def _slower(one: Measures, today: Measures, kind: str) -> Estimate:
    """Return the change in p99 in seconds, with a 95 % interval from the batch differences (Student's t)."""
    import numpy as np

    differences = one.latency[kind].blocks - today.latency[kind].blocks
    mid = one.latency[kind].p99 - today.latency[kind].p99
    half_width = _T_95 * float(np.std(differences, ddof=1)) / BLOCKS**0.5
    return Estimate(mid - half_width, mid, mid + half_width, 0.95, f"{BLOCKS} batches of paired samples")


def recommend(
    designs: Sequence[Design],
    measured: Sequence[Measures],
    misses: Sequence[Sequence[Rejected]],
    front: Sequence[bool],
    services: Sequence[str],
    asked: Limits,
) -> Recommendation:
    """Choose the design to recommend.

    Notes
    -----
    If the current design violates a constraint, choose the cheapest feasible design, preferring those without
    regressions (:func:`_find_regression`).

    Otherwise, consider Pareto-optimal designs without regressions that save at least a minute of downtime per
    year and are better in 95 % of samples. Those with no extra cost win, by minutes saved. The rest rank by
    minutes saved per dollar. If none qualifies, keep the current design.

    Differences are relative to the refined baseline, if there is one.
    """
    rejections = [next(iter(violated), None) for violated in misses]
    current = next(i for i, d in enumerate(designs) if d.is_today)
    baseline = next((i for i, d in enumerate(designs) if d.told), current)
    comparisons = [
        option(d.name, m, measured[baseline], services) for d, m in zip(designs, measured, strict=True)
    ]
    # The refined baseline is the current design, so it is not a candidate for change.
    feasible = [
        i for i, reason in enumerate(rejections) if reason is None and (i == current or i != baseline)
    ]
    if not feasible:
        closest = _nearest(designs, measured, misses)
        return Recommendation(None, "no design meets all requirements", None, (), _CHEAPEST, closest)
    regressions = [_loss(m, measured[baseline], services, asked) for m in measured]
    violation = rejections[current]
    if violation is not None:
        harmless = [i for i in feasible if not regressions[i]]
        chosen = min(
            harmless or feasible,
            key=lambda i: (round(measured[i].cost_mid), -comparisons[i].saved_in_all.mid, i),
        )
        rule = _CHEAPEST
        reason = f"the current design misses a requirement: {violation.reason}"
        if not harmless:
            regression = regressions[chosen]
            reason += (
                f"; every design that meets the requirements has a regression, in this case: {regression}"
            )
    else:
        rule = _MOST_FOR_THE_MONEY
        better = [
            i
            for i in feasible
            if i != current
            and front[i]
            and comparisons[i].sure >= SURE
            and comparisons[i].saved_in_all.mid >= MATERIAL
            and not regressions[i]
        ]
        free = [i for i in better if comparisons[i].costs.mid <= 0]
        if free:
            chosen = max(free, key=lambda i: (comparisons[i].saved_in_all.mid, -i))
            reason = "it reduces downtime at no extra cost and without regressions"
        elif better:
            chosen = max(better, key=lambda i: (comparisons[i].per_dollar or 0.0, -i))
            reason = "it gives the best uptime per dollar without regressions"
        else:
            chosen = current
            reason = (
                "no other design that meets the requirements reliably reduces downtime without regressions"
            )
    if chosen == current:  # report no difference, even if the baseline is more detailed
        comparisons[current] = replace(comparisons[baseline], design=designs[current].name)
    others = _alternatives(
        designs, measured, rejections, comparisons, regressions, baseline if chosen == current else chosen
    )
    return Recommendation(
        designs[chosen].name, reason, comparisons[chosen], others, rule, against=designs[baseline].name
    )


def _nearest(
    designs: Sequence[Design], measured: Sequence[Measures], misses: Sequence[Sequence[Rejected]]
) -> Nearest:
    """Return the design with the fewest, then smallest, violations. Ties favour the current design, then cost."""
    closest = min(
        range(len(designs)),
        key=lambda i: (
            len(misses[i]),
            sum(violation.by for violation in misses[i]),
            not designs[i].is_today,
            measured[i].cost_mid,
            i,
        ),
    )
    return Nearest(
        designs[closest].name,
        tuple(violation.constraint for violation in misses[closest]),
        tuple(violation.reason for violation in misses[closest]),
    )


_CHEAPEST = (
    "if the current design misses a requirement, pick the cheapest design that meets them all, "
    "without regressions if possible"
)
_MOST_FOR_THE_MONEY = (
    "a candidate meets all requirements, is Pareto-optimal, "
    f"saves at least {MATERIAL:g} minute of downtime per year (summed over services), "
    f"beats the current design in {SURE:.0%} of samples, "
    "and has no regressions (lower availability, a resource running out sooner, "
    f"or a p99 over {SLOWER - 1:.0%} slower unless --max-latency allows "
    "it). Candidates at no extra cost rank first, by downtime saved; the rest by downtime saved per dollar"
)


def _loss(one: Measures, today: Measures, services: Sequence[str], asked: Limits) -> str:
    """Describe the first metric other than cost that is worse than the baseline, or return an empty string."""
    for name in services:
        increase = one.downtime[name].point - today.downtime[name].point
        if increase > 1e-12:
            return f"{name} downtime would rise by {increase * MINUTES_PER_YEAR:,.1f} minutes per year"
    for kind, tail in one.latency.items():
        if kind in asked.latency or kind not in today.latency:
            continue
        if tail.saturated:
            return f"{kind} could not sustain {tail.load:,g} requests per second"
        if tail.p99 > SLOWER * today.latency[kind].p99:
            return (
                f"{kind} p99 would rise from {duration(today.latency[kind].p99)} to {duration(tail.p99)}; set "
                f"--max-latency {kind}=... to accept this"
            )
    if one.exhaustion_quantile(0.5) < 0.99 * today.exhaustion_quantile(0.5):
        months = one.exhaustion_quantile(0.5)
        return f"{one.first_exhausted} would run out in {months:.0f} months"
    return ""


def _alternatives(
    designs: Sequence[Design],
    measured: Sequence[Measures],
    out: Sequence[Rejected | None],
    options: Sequence[Option],
    losses: Sequence[str],
    chosen: int,
) -> tuple[Alternative, ...]:
    """Explain the case against each design that differs from the recommended one in a single choice."""
    alternatives = []
    choices = designs[chosen].choices
    for i, design in enumerate(designs):
        different = [f"{k}={v}" for k, v in design.choices.items() if choices[k] != v]
        if len(different) != 1 or (design.is_today and any(d.told for d in designs)):
            continue
        rejection = out[i]
        if rejection is not None:
            alternatives.append(Alternative(design.name, different[0], f"rejected by {rejection.constraint}"))
            continue
        minutes = options[i].saved_in_all.mid - options[chosen].saved_in_all.mid
        dollars = measured[i].cost_mid - measured[chosen].cost_mid
        reason = (
            f"{_amount(abs(minutes))} minutes {'less' if minutes > 0 else 'more'} total downtime per year"
        )
        if abs(minutes) < 1e-6:
            reason = "same downtime"
        direction = "more" if dollars >= 0 else "less"
        reason += (
            " at the same cost" if abs(dollars) < 1 else f" for {abs(dollars):,.0f} USD {direction} per month"
        )
        if measured[i].unpriced != measured[chosen].unpriced:
            reason += ", not counting unpriced items"
        elif minutes > 1e-6 and dollars >= 1:
            reason += f" ({minutes / dollars:.2g} minutes per dollar)"
        if losses[i]:
            reason += f"; {losses[i]}"
        elif options[i].saved_in_all.mid > 0 and options[i].sure < SURE:
            reason += f"; reduces downtime in only {options[i].sure:.0%} of samples"
        alternatives.append(Alternative(design.name, different[0], reason))
    return tuple(alternatives)


def _amount(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.2g}"


def _plain(estimate: Estimate) -> dict[str, Any]:
    return {key: _finite(value) for key, value in asdict(estimate).items()}


def _finite(value: Any) -> Any:
    return None if isinstance(value, float) and value in (float("inf"), float("-inf")) else value
