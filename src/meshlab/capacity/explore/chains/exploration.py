"""Measure the designs of a chain search like those of any other, for `to_frame`, the JSON document and the report."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.capacity.explore.chains.choice import MATERIAL, describe_rule
from meshlab.capacity.explore.chains.scores import ScoredDesign
from meshlab.capacity.explore.chains.search import ChainSearch
from meshlab.capacity.explore.designs import CHAINS_DIMENSION, Design
from meshlab.capacity.explore.exploration import EvaluatedDesign, Exploration
from meshlab.capacity.explore.limits import ConstraintViolation
from meshlab.capacity.explore.measures import (
    DesignMeasurer,
    SamplingCorrection,
    apply_correction,
    find_worst_service,
)
from meshlab.capacity.explore.recommendation import ClosestDesign, Recommendation, compare_with_baseline
from meshlab.capacity.explore.sizing import size_workers

_DAY_S = 86_400


def to_exploration(search: ChainSearch, samples: int, baseline_samples: int, seed: int) -> Exploration:
    """Return the current design and the frontier, with the search's own recommendation."""
    scorer, topology = search.scorer, search.today.topology
    measurer = DesignMeasurer(samples, seed, day=scorer.day, topology=topology)
    coarse = measurer(scorer.prepare(topology))
    precise_measurer = DesignMeasurer(baseline_samples, seed, day=scorer.day, topology=topology)
    precise = precise_measurer.measure_with_all_clients(scorer.prepare(topology), coarse.downtime)
    correction = SamplingCorrection(precise, coarse)
    services = tuple(scorer.weights)
    front = {design.name for design in search.frontier}
    evaluated = {}
    for design in {design.name: design for design in (search.today, *search.frontier)}.values():
        metrics = apply_correction(correction, measurer(scorer.prepare(design.topology)))
        downtimes = {name: metrics.downtime[name].point for name in services}
        evaluated[design.name] = EvaluatedDesign(
            design=Design(design.name, {CHAINS_DIMENSION: "; ".join(design.changes)}, design.topology),
            measures=metrics,
            missed_limits=tuple(iter_violations(search, design)),
            front=design.name in front,
            dominated_by=None if design.name in front else _find_better(search, design),
            worst=find_worst_service(topology, downtimes),
        )
    method = (
        f"{search.layout_count:,} layouts of the chains by local search; exact availability; {samples} samples of "
        f"latency, growth and prices, seed {seed}; added to today's results from {baseline_samples} samples"
    )
    horizon = ConstraintViolation(
        "horizon", 0.0, search.limits.horizon, "growth is left to the purchase schedule"
    )
    return Exploration(
        tuple(evaluated.values()),
        services,
        search.limits,
        _recommend(search, evaluated),
        method,
        sizing=size_workers(topology, horizon=scorer.last_day * _DAY_S, day=scorer.day, seed=seed),
        ignored_limits=(horizon,),
    )


def iter_violations(search: ChainSearch, design: ScoredDesign) -> Iterator[ConstraintViolation]:
    """Yield the parts of the promise that a design misses, and then the budget."""
    limits, platform = search.limits, search.today.topology.platform
    # A limit can name any workload of a Service, but the scores are by its main workload.
    mains = {name: chain for chain in design.chains for name in platform.list_service_members(chain)}
    for name, minimum in limits.availability.items():
        failed = design.chains[mains[name]].year.failed_fraction
        if failed > 1 - minimum:
            reason = f"{1 - failed:.4%} of the requests to {name} succeed"
            excess = failed / (1 - minimum) - 1
            yield ConstraintViolation(f"min-availability {name}", 1 - failed, minimum, reason, excess)
    for name, maximum in limits.latency.items():
        # The name is that of a chain, whose slowest group counts, or of a group of users.
        by_group = design.chains[mains[name]].year.p99_by_group if name in mains else design.p99_by_group
        p99_s = by_group.get(name, max(by_group.values()))
        if p99_s > maximum:
            reason = f"the p99 of {name} is {1000 * p99_s:,.0f} ms"
            yield ConstraintViolation(
                f"max-latency {name}", p99_s, maximum, reason, p99_s / (maximum or 1) - 1
            )
    if (usd := design.usd_per_month) > limits.budget:
        reason = f"it costs {usd:,.0f} USD per month"
        yield ConstraintViolation("budget", usd, limits.budget, reason, usd / (limits.budget or 1) - 1)


def find_closest(search: ChainSearch) -> ScoredDesign:
    """Return the cheapest of the frontier's designs that miss the limits by the least, or nearly so."""
    designs = search.frontier or (search.today,)
    misses = [sum(violation.by for violation in iter_violations(search, design)) for design in designs]
    closest = (d for d, miss in zip(designs, misses, strict=True) if miss <= min(misses) * (1 + MATERIAL))
    return min(closest, key=lambda design: design.usd_per_month)


def _find_better(search: ChainSearch, design: ScoredDesign) -> str | None:
    for other in search.frontier:  # cheapest first
        if other.failed_fraction <= design.failed_fraction:
            return other.name
    return None


def _recommend(search: ChainSearch, designs: dict[str, EvaluatedDesign]) -> Recommendation:
    why = describe_rule(search.recommended or find_closest(search), search.today, search.scorer)
    rule = f"designs are judged by failed requests, p99 and the bill; {why}"
    if search.recommended is None:
        closest = designs[find_closest(search).name]
        misses = tuple(violation.constraint for violation in closest.missed_limits)
        reasons = tuple(violation.reason for violation in closest.missed_limits)
        nearest = ClosestDesign(closest.design.name, misses, reasons)
        return Recommendation(
            design=None,
            why="no design meets all requirements",
            comparison=None,
            alternatives=(),
            rule=rule,
            nearest=nearest,
        )
    name, services = search.recommended.name, tuple(search.scorer.weights)
    comparison = compare_with_baseline(
        name, designs[name].measures, designs[search.today.name].measures, services
    )
    return Recommendation(name, why, comparison, alternatives=(), rule=rule)
