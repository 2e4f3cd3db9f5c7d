"""Search the variants of a cluster: one for each combination of the values of some dimensions.

The scorer evaluates them as it does the designs of the chains. This module adds the checks that a search of the chains
passes by construction: that a variant fits, has prices, lasts until the horizon and passes `check`.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import count

from meshlab.capacity.cost.bill import sample_monthly_total
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_layouts import list_variable_chains
from meshlab.capacity.explore.designs import (
    CURRENT_DESIGN_NAME,
    DefaultSearch,
    Design,
    generate_designs,
    plan_default_search,
)
from meshlab.capacity.explore.dimensions import select_dimensions
from meshlab.capacity.explore.exploration import Exploration, Variants
from meshlab.capacity.explore.limits import (
    ConstraintViolation,
    Limits,
    check_fit,
    check_horizon,
    check_prices,
    check_requests,
    find_lost_quorums,
)
from meshlab.capacity.explore.measures import DAYS_PER_MONTH, DesignMeasurer, list_distinct_services
from meshlab.capacity.explore.scoring.choice import assess_certainty, choose, claims_gain, get_figures
from meshlab.capacity.explore.scoring.frontier import select_frontier
from meshlab.capacity.explore.scoring.scores import ScoredDesign, Scorer, build_scorer
from meshlab.capacity.explore.sizing import Sizing, size_workers
from meshlab.capacity.explore.voters import list_unconnected_pairs, measure_voters
from meshlab.capacity.explore.worker_change import count_unbilled_capacity
from meshlab.capacity.progress import Progress, StepCounter, report_as_preparation
from meshlab.model import InputError, Topology, UnknownComponent
from meshlab.model.network.reachability import cannot_join_cluster, describe_missing_path
from meshlab.model.resolved_design import resolve
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT

MAX_CHECKS = 10
"""A check takes as long as dozens of designs, so only the best ones get it."""
_NOT_CHECKED = f"it was not run, because {MAX_CHECKS} better designs failed it; vary fewer dimensions"
_MAX_ALTERNATIVES = 6
_CAPACITY_LIMITS = ("horizon", "n+1")


def search_variants(
    topology: Topology,
    dimension_values: Sequence[str],
    limits: Limits,
    measurer: DesignMeasurer,
    *,
    service: str,
    list_problems: Callable[[Topology], Sequence[str]],
    price_move: Callable[[Topology, PriceSampler], float],
    progress: Progress | None = None,
) -> Exploration:
    """Score the variants that ``NAME=VALUE,VALUE`` arguments describe, or a default set of them, and choose one.

    With a `service`, only that and the subjects of the limits count. `list_problems` returns why `check` rejects
    a design, and `price_move` what the move to it adds to each month of the horizon.

    Raises
    ------
    InputError
        A dimension or value is invalid, a latency limit names a request type that the cluster does not serve, or a
        machine cannot reach the control plane.
    UnknownComponent
        There is no such service.
    """
    _require_connected_machines(topology)
    stated = select_dimensions(topology, dimension_values) if dimension_values else None
    preparation = report_as_preparation(progress)
    preparation(0, 1, "measuring the current design")
    scorer = _build_scorer(topology, limits, measurer, service)
    sizing = size_workers(
        topology, horizon=scorer.last_day * 86_400, day=scorer.day, seed=measurer.seed, progress=preparation
    )
    if stated:
        plan = DefaultSearch(stated, omitted=())
    else:
        time_left = measurer.estimate_time_left(scorer.prepare(topology))
        plan = plan_default_search(topology, time_left, limits, sizing.options)
    preparation(0, 1, "generating the designs")
    candidates = generate_designs(topology, plan.choices, explicit=bool(stated), fixes=sizing.options)
    sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, measurer.seed, topology=topology)
    variant_scorer = _VariantScorer(topology, scorer, measurer, limits, sizing, sampler=sampler)
    varies_voters = "voters" in plan.choices
    steps = StepCounter(len(candidates), progress)
    designs: dict[str, ScoredDesign] = {}
    voters = {}
    for candidate in candidates:
        steps.begin(candidate.name)
        design = variant_scorer.score(candidate, checks_network=varies_voters)
        designs[design.name] = replace(design, moving_usd=price_move(design.topology, sampler))
        if varies_voters:
            voters[design.name] = measure_voters(design.topology, measurer.request_options)
    steps.end()
    ignored: tuple[str, ...] = ()
    if list(plan.choices) == ["voters"]:  # Moving voters cannot fix the current design's lack of capacity.
        missed = (violation.constraint for violation in designs[CURRENT_DESIGN_NAME].violations)
        ignored = tuple(name for name in missed if name in _CAPACITY_LIMITS)
        designs = {name: _without_violations(design, ignored) for name, design in designs.items()}
    refined = next((candidate for candidate in candidates if candidate.refinement), candidates[0])
    chosen, designs = _choose_checked(designs, refined.name, scorer, list_problems)
    choices = {candidate.name: candidate.choices for candidate in candidates}
    variants = Variants(
        designs=tuple(designs.values()),
        choices=choices,
        sizing=sizing,
        voters=voters,
        omitted_dimensions=plan.omitted,
        ignored_limits=ignored,
        refinement=refined.refinement,
    )
    return _conclude(variants, chosen, designs[refined.name], scorer, limits, seed=measurer.seed)


def _require_connected_machines(topology: Topology) -> None:
    for machine in topology.machines:
        if cannot_join_cluster(topology, machine):
            message = f"cannot compare designs: {machine.name} cannot reach any control-plane node"
            raise InputError.single(topology.origin, message, "run `meshlab review` to see how to connect it")


def _build_scorer(topology: Topology, limits: Limits, measurer: DesignMeasurer, service: str) -> Scorer:
    """Return the scorer of every chain and service, or of those that are named.

    Without failure rates, a chain has no share of failed requests. The chains then count as services.
    """
    day, platform = measurer.day, topology.platform
    # Workloads that start later count only for N+1 capacity.
    running = resolve(topology, day).upgraded.topology
    if service and service not in running.service_names:
        raise UnknownComponent(service, running.service_names, "service")
    chains = list_variable_chains(topology, day)
    if service and not any(group.name in limits.latency for group in topology.users):
        named = {service, *limits.availability, *limits.latency}
        chains = [chain for chain in chains if named.intersection(platform.list_service_members(chain))]
    services = [service] if service else list_distinct_services(running)
    last_day = round(limits.horizon * DAYS_PER_MONTH)
    scorer = build_scorer(topology, chains, limits, day, last_day, services=services, measurer=measurer)
    if any(math.isnan(scorer.score_chain(running, chain).year.failed_fraction) for chain in chains):
        scorer = build_scorer(topology, (), limits, day, last_day, services=services, measurer=measurer)
    groups = (group.name for group in topology.users if scorer.weights)
    served = [*measurer.measure_latencies(running), *scorer.weights, *groups]
    if name := next((name for name in scorer.max_p99_s if name not in served), None):
        problem = "the cluster does not serve this request type, or lacks the failure rates of its chains"
        raise InputError.single(f"--max-latency {name}", problem, f"available: {', '.join(served) or 'none'}")
    return scorer


@dataclass(frozen=True)
class _VariantScorer:
    """Scores a variant of `today`, and adds the requirements that the user does not state."""

    today: Topology
    scorer: Scorer
    measurer: DesignMeasurer
    limits: Limits
    sizing: Sizing
    sampler: PriceSampler

    def score(self, candidate: Design, *, checks_network: bool) -> ScoredDesign:
        """Return the design with its violations. Those that make its other figures unreliable come first."""
        topology, day = candidate.topology, self.scorer.day
        changes = () if candidate.name == CURRENT_DESIGN_NAME else candidate.name.split(", ")
        design = self.scorer.score(candidate.name, topology, changes, self.sampler)
        running, time_left = self.scorer.prepare(topology), self.measurer.estimate_time_left
        violations = (
            *find_lost_quorums(self.today),
            *(_check_network(topology) if checks_network else ()),
            *check_fit(resolve(topology, day).topology, day),
            *check_prices(self._count_unpriced(topology), self._allowed_unpriced),
            *check_requests(
                design.latencies, self.measurer.measure_latencies(self.scorer.prepare(self.today))
            ),
            *design.violations,
            *check_horizon(running, time_left(running), self.limits, day),
            *self.sizing.find_violations(topology),
        )
        return replace(design, violations=violations)

    def _count_unpriced(self, topology: Topology) -> dict[str, float]:
        _, unpriced = sample_monthly_total(self.scorer.prepare(topology), self.sampler)
        return unpriced | count_unbilled_capacity(self.today, topology, self.sampler)

    @cached_property
    def _allowed_unpriced(self) -> dict[str, float]:
        """Today's unpriced items, and those without which there is no N+1 capacity.

        These are the items of the best fix. If that has no price, they include those of the best that resizes nothing.
        """
        allowed = self._count_unpriced(self.today)
        fixes = list(self.sizing.options[:1])
        if fixes and (fixes[0].monthly is None or fixes[0].unpriced):
            fixes += [fix for fix in self.sizing.options if not fix.resized][:1]
        for fix in fixes:
            for item, amount in self._count_unpriced(fix.apply_to_machines(self.today)).items():
                allowed[item] = max(amount, allowed.get(item, 0.0))
        return allowed


def _check_network(topology: Topology) -> Iterator[ConstraintViolation]:
    """Reject a placement in which a control-plane node cannot reach every machine."""
    if pairs := list_unconnected_pairs(topology):
        node, other = pairs[0]
        reason = describe_missing_path(topology, node, other)
        yield ConstraintViolation("network", len(pairs), 0, reason, math.inf)


def _without_violations(design: ScoredDesign, constraints: Sequence[str]) -> ScoredDesign:
    return replace(design, violations=tuple(v for v in design.violations if v.constraint not in constraints))


def _choose_checked(
    scored: Mapping[str, ScoredDesign],
    baseline: str,
    scorer: Scorer,
    list_problems: Callable[[Topology], Sequence[str]],
) -> tuple[str | None, dict[str, ScoredDesign]]:
    """Return the name of the best design that passes `check`, and the designs with the violations that this found.

    The `baseline` is the current design, as detailed as the others. It stands for the current design in the choice.
    """
    designs = dict(scored)
    names = list(designs)[list(designs).index(baseline) :]
    attempts = count(1)
    while True:
        figures = [get_figures(designs[name], designs[baseline], scorer) for name in names]
        index = choose(figures, scorer.budget, scorer.has_promise)
        if index is None:
            return None, designs
        if index == 0:
            return CURRENT_DESIGN_NAME, designs
        design = designs[names[index]]
        problems = list_problems(design.topology) if next(attempts) <= MAX_CHECKS else [_NOT_CHECKED]
        if not problems:
            return design.name, designs
        reason = f"`check` does not pass: {problems[0]}"
        violation = ConstraintViolation("check", len(problems), 0, reason, len(problems))
        designs[design.name] = replace(design, violations=(violation,))


def _conclude(
    variants: Variants, chosen: str | None, baseline: ScoredDesign, scorer: Scorer, limits: Limits, seed: int
) -> Exploration:
    """Return the frontier around the chosen design, its certainty, and the single changes that help most."""
    today = variants.designs[0]
    designs = {design.name: design for design in variants.designs}
    figures = {d.name: get_figures(d, baseline, scorer) for d in variants.designs if not d.violations}
    least = min((item.shortfall for item in figures.values()), default=0)
    eligible = [name for name, item in figures.items() if item.shortfall == least]
    frontier = select_frontier(designs, eligible, chosen, today)
    recommended = designs[chosen] if chosen else None
    certainty = None
    if recommended:
        alternatives = [design for name, design in frontier.items() if name != chosen and name in eligible]
        alternatives.sort(key=lambda design: abs(design.usd_per_month - recommended.usd_per_month))
        certainty = assess_certainty(recommended, alternatives[:_MAX_ALTERNATIVES], today, scorer, seed)

    def rate_step(design: ScoredDesign) -> float:
        saved = baseline.failed_fraction - design.failed_fraction
        return saved / max(design.usd_per_month - baseline.usd_per_month, 1.0)

    steps = [
        designs[name]
        for name, item in figures.items()
        if len(set(designs[name].changes) - set(baseline.changes)) == 1
        and claims_gain(designs[name], baseline)
        and not item.is_worse
    ]
    steps.sort(key=rate_step, reverse=True)
    return Exploration(
        today=today,
        frontier=tuple(frontier.values()),
        recommended=recommended,
        certainty=certainty,
        steps=tuple(steps),
        scorer=scorer,
        limits=limits,
        variants=variants,
    )
