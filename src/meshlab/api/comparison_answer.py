"""The headline of `meshlab.compare`: with which design users lose least, and what that costs.

The first design is the baseline. Losses are equal unless `is_worse` tells them apart, as in `Cluster.check`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial

from meshlab.api.promise_text import (
    format_miss,
    format_objective,
    get_miss_probability,
    list_leading_services,
)
from meshlab.api.result import format_cell, format_name_list
from meshlab.capacity.cost.payback import Payback
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.explore.measures import is_worse
from meshlab.capacity.report.formatting import span
from meshlab.capacity.service_changes import list_request_changes
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.headlines import describe_finding

_SAME_LATENCY_RATIO = 1.1
"""Latency is sampled, so designs that differ by less than this are equally fast."""


def list_promised_services(design: EvaluatedDesign) -> list[str]:
    """Return the services that an objective applies to: the chains, or all if there is none."""
    return list_leading_services(design.topology, design.distinct_services)


def find_miss_probability(design: EvaluatedDesign) -> float:
    """Return the highest probability that a promised service misses the objective; NaN if one is unknown."""
    misses = [get_miss_probability(design.services[name]) for name in list_promised_services(design)]
    return math.nan if any(map(math.isnan, misses)) else max(misses, default=math.nan)


def summarize_designs(designs: Sequence[EvaluatedDesign], upgraded: Sequence[EvaluatedDesign]) -> str:
    """Name the best design and its price, and the N+1 capacity unless every design keeps it.

    `upgraded` has the same designs with upgraded blockchain clients; it is empty if no client has missed a fork.
    """
    winner = _describe_winner(designs)
    sentences = [winner]
    if upgraded and (upgraded_winner := _describe_winner(upgraded)):
        sentences.append(f"With upgraded clients: {upgraded_winner}")
    if all(design.usual_failures for design in designs):
        sentences.insert(0, "Every design fails requests even without a failure")
    elif not winner or any(design.headroom.first_limit.status != "holds" for design in designs):
        sentences.append(_describe_n_plus_one(designs))
    return ". ".join(filter(None, sentences))


def describe_payback(payback: Payback) -> str:
    """Name the month in which buying pays."""
    price = f'"{payback.bought}" costs {payback.usd_once:,.0f} USD once'
    alternative = f'against "{payback.rented}"'
    if math.isnan(payback.months):
        return f"{price}. Whether buying pays {alternative} is unknown, because they lack different prices"
    if math.isinf(payback.months):
        return f"{price}, and buying never pays {alternative}"
    text = f"{price}, and buying pays in month {max(math.ceil(round(payback.months, 6)), 1)} {alternative}"
    if payback.months > payback.life_months:
        text += f", after the {payback.life_months:.0f} months that a server is expected to last"
    return text


def _describe_winner(designs: Sequence[EvaluatedDesign]) -> str:
    """Return an empty string if there is nothing to rank."""
    if len(designs) < 2:
        return ""
    return _rank_by_requests(designs) if any(d.requests for d in designs) else _rank_by_downtime(designs)


def _rank_by_requests(designs: Sequence[EvaluatedDesign]) -> str:
    """Rank by the failed requests of all chains, then by the chains that lack N+1, by latency, and by the bill."""
    if any(math.isnan(design.failed_request_fraction) for design in designs):
        return ""
    most_reliable = _select_lowest(designs, _get_failed_share)
    fewest_flaws = min(map(_count_flaws, most_reliable))
    safest = [design for design in most_reliable if _count_flaws(design) == fewest_flaws]
    limit_ms = _SAME_LATENCY_RATIO * min(design.chain_p99_ms for design in safest)
    fastest = [design for design in safest if not design.chain_p99_ms > limit_ms]
    best = _find_cheapest(fastest)
    equal = "The designs are equal in failed requests"
    if alternative := _find_alternative(designs, most_reliable, _get_failed_share):
        share, other = (format_failed_share(design.failed_request_fraction) for design in (best, alternative))
        sentence = f'"{best.label}" fails the fewest requests: {share}, against {other} {_contrast(best, alternative)}'
        if worse := [change.name for change in list_request_changes(alternative, best) if change.is_worse]:
            sentence += f", but more requests to {format_name_list(worse)} fail"
        return sentence + _mention_unrated(best, alternative)
    if alternative := _find_alternative(designs, safest, _count_flaws):
        shared = {finding.service for finding in best.failing_findings}
        flaw = min(alternative.failing_findings, key=lambda finding: finding.service in shared)
        claim = f'"{best.label}" is safest, {_describe_price(best, alternative)}'
        return f'{claim}: with "{alternative.label}", {describe_finding(flaw)}'
    if alternative := _find_alternative(designs, fastest, lambda design: design.chain_p99_ms):
        p99, other = (f"{format_cell(design.chain_p99_ms)} ms" for design in (best, alternative))
        return f'{equal}, and "{best.label}" is fastest: a p99 of {p99}, against {other} {_contrast(best, alternative)}'
    return equal + _describe_saving(designs)


def _rank_by_downtime(designs: Sequence[EvaluatedDesign]) -> str:
    """Rank by the first service in which the designs differ. Applications come first, and the worst first."""
    if any(design.worst_service is None for design in designs):
        return ""
    applications = {workload.name for workload in designs[0].topology.applications}
    worst_shares = {
        name: max(_get_unavailability(name, design) for design in designs)
        for name in designs[0].distinct_services
        if all(name in design.services and not design.services[name].unknown for design in designs)
    }
    for name in sorted(worst_shares, key=lambda name: (name not in applications, -worst_shares[name])):
        measure = partial(_get_unavailability, name)
        winners = _select_lowest(designs, measure)
        if alternative := _find_alternative(designs, winners, measure):
            best = _find_cheapest(winners)
            minutes, other = (
                format_cell(d.services[name].downtime_minutes_per_year) for d in (best, alternative)
            )
            claim = f'"{best.label}" has the least downtime of {name}: {minutes} minutes per year'
            return f"{claim}, against {other} {_contrast(best, alternative)}{_mention_unrated(best, alternative)}"
    return "The designs are equal in downtime" + _describe_saving(designs)


def _contrast(best: EvaluatedDesign, alternative: EvaluatedDesign) -> str:
    return f'with "{alternative.label}", {_describe_price(best, alternative)}'


def _mention_unrated(*designs: EvaluatedDesign) -> str:
    services = (design.services[name] for design in designs for name in list_promised_services(design))
    is_partial = any(service.unrated for service in services)
    return ". That leaves out the components without a failure rate" if is_partial else ""


def _describe_saving(designs: Sequence[EvaluatedDesign]) -> str:
    best = _find_cheapest(designs)
    saving = max(design.compute_extra_cost(best) or 0.0 for design in designs)
    if saving < 1:
        return ""
    return (
        f', and "{best.label}" is cheapest, by up to {saving:,.0f} USD per month{_mention_unpriced(*designs)}'
    )


def _mention_unpriced(*designs: EvaluatedDesign) -> str:
    """Qualify a difference in cost, unless the designs lack the same prices."""
    is_partial = len({design.cost.missing for design in designs}) > 1
    return ", without the items that have no price" if is_partial else ""


def _count_flaws(design: EvaluatedDesign) -> int:
    return len(design.failing_findings)


def _get_failed_share(design: EvaluatedDesign) -> float:
    return design.failed_request_fraction


def _get_unavailability(service: str, design: EvaluatedDesign) -> float:
    return design.services[service].unavailability


def _select_lowest(
    designs: Sequence[EvaluatedDesign], measure: Callable[[EvaluatedDesign], float]
) -> list[EvaluatedDesign]:
    """Return the designs whose share is no worse than the lowest."""
    lowest = min(map(measure, designs))
    return [design for design in designs if not is_worse(measure(design), lowest)]


def _find_alternative(
    designs: Sequence[EvaluatedDesign],
    winners: Sequence[EvaluatedDesign],
    measure: Callable[[EvaluatedDesign], float],
) -> EvaluatedDesign | None:
    """Return the design to contrast the winners with: the baseline if it lost, or else the best loser, if any."""
    winning_labels = {design.label for design in winners}
    if designs[0].label not in winning_labels:
        return designs[0]
    losers = [design for design in designs if design.label not in winning_labels]
    return min(losers, key=measure, default=None)


def _find_cheapest(designs: Sequence[EvaluatedDesign]) -> EvaluatedDesign:
    return min(designs, key=lambda design: design.compute_extra_cost(designs[0]) or 0.0)


def _describe_price(design: EvaluatedDesign, alternative: EvaluatedDesign) -> str:
    extra = design.compute_extra_cost(alternative)
    if extra is None:
        return "at an unknown cost"
    if round(extra):
        price = f"for {abs(extra):,.0f} USD {'less' if extra < 0 else 'more'} per month"
    else:
        price = "at the same cost"
    return price + _mention_unpriced(design, alternative)


def _describe_n_plus_one(designs: Sequence[EvaluatedDesign]) -> str:
    period = span(designs[0].conditions.horizon_s)
    limits = {design.label: design.headroom.first_limit for design in designs}
    if lasting := [label for label, limit in limits.items() if limit.status == "holds"]:
        return f"N+1 capacity holds for {period} with: {format_name_list(lasting)}"
    if undated := [label for label, limit in limits.items() if limit.status not in ("ends", "lost")]:
        return f"Whether N+1 capacity holds for {period} is unknown for: {format_name_list(undated)}"
    if all(limit.status == "lost" for limit in limits.values()):
        return "No design has N+1 capacity today"
    last_day = max(limit.date for limit in limits.values() if limit.date)
    longest = format_name_list(label for label, limit in limits.items() if limit.date == last_day)
    return f"No design keeps N+1 capacity for {period}. The last to lose it: {longest}, on {last_day}"


def summarize_promises(designs: Sequence[EvaluatedDesign], objective: float) -> str:
    """Compare the first design with the cheapest of those that miss the objective least often."""
    first = designs[0]
    if unknown := [design.label for design in designs if math.isnan(find_miss_probability(design))]:
        return f"Whether {format_objective(objective)} is met is unknown for: {format_name_list(unknown)}"
    best = _find_cheapest(_select_lowest(designs, find_miss_probability))
    title = _describe_worst_promise(first, objective)
    if best is not first:
        return f"{title}. {_describe_worst_promise(best, objective)}, {_describe_price(best, first)}"
    return f"{title}. No other design lowers the worst chance" if len(designs) > 1 else title


def _describe_worst_promise(design: EvaluatedDesign, objective: float) -> str:
    worst = max((design.services[name] for name in list_promised_services(design)), key=get_miss_probability)
    missed = f"{format_objective(objective)} in {format_miss(worst)} of months"
    return f'In the design "{design.label}", {worst.service} misses {missed}'
