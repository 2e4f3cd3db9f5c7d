"""Search the designs of a cluster's chains for the fewest failed requests and the lowest latency for the money.

Each chain is searched alone (`local_search`), and the results are combined (`combining`). The best combinations are
then built as whole clusters and evaluated again, so every figure in the result is that of a cluster that can be saved.

A layout says on which servers one chain's replicas run, and a trial is a layout with its score. A step is one change of
a layout. The promise is the availability and latency that the user requires. The frontier is the Pareto front over
price, failed requests, p99 and each group's latency. A design is eligible if each of its layouts is.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date
from functools import partial
from typing import NamedTuple

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_layouts import ChainOptions, Layout, complete, list_variable_chains
from meshlab.capacity.explore.chain_servers import ServerCatalogue, list_errors
from meshlab.capacity.explore.chains.combining import (
    Combination,
    combine,
    combine_cheapest,
    estimate_site_costs,
)
from meshlab.capacity.explore.chains.local_search import (
    ESTIMATE_SAMPLES,
    ChainTrials,
    LocalSearch,
    Trial,
    list_known_shortages,
    list_shortages,
    scale_effort,
)
from meshlab.capacity.explore.designs import CURRENT_DESIGN_NAME
from meshlab.capacity.explore.exploration import Exploration
from meshlab.capacity.explore.limits import Limits
from meshlab.capacity.explore.measures import DAYS_PER_MONTH
from meshlab.capacity.explore.scoring.choice import MATERIAL, assess_certainty, choose, get_figures
from meshlab.capacity.explore.scoring.frontier import (
    FRONTIER_TOLERANCE,
    NEGLIGIBLE_SHARE,
    USD_TOLERANCE,
    Tolerance,
    select_front,
    select_frontier,
)
from meshlab.capacity.explore.scoring.scores import ScoredDesign, Scorer, build_scorer, is_slower, rate_groups
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.progress import Progress, StepCounter
from meshlab.model import Site, Topology
from meshlab.model.topology import get_stated_components
from meshlab.review.fixes import apply_fixes
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.run.dask_jobs import map_on_dask

_MAX_FINALISTS = 60
_FINALISTS_AT_BUDGET = 4
_CHEAPEST_FINALISTS = 4
_MAX_STEPS = 5
_MAX_ALTERNATIVES = 6
"""Of each kind: the nearest designs of the frontier, and those that differ in one chain."""
_FREE, _PAID, _SAVES_NOTHING = range(3)


class _StepRank(NamedTuple):
    """The sort key of a step: its `category` as above, and then its gain, negated so that the best comes first."""

    category: int
    negated_gain: float
    usd: float


def list_searched_chains(topology: Topology, limits: Limits, service: str, day: date) -> list[str]:
    """Return the chains that a search with these arguments is about; none if they concern another service."""
    chains = list_variable_chains(topology, day)
    mains = {name: chain for chain in chains for name in topology.platform.list_service_members(chain)}
    named = {*limits.availability, *limits.latency, *filter(None, [service])}
    if not named <= mains.keys() | {group.name for group in topology.users}:
        return []
    return [chain for chain in chains if not service or chain in map(mains.get, named)]


def search_chains(
    topology: Topology,
    chains: Sequence[str],
    limits: Limits,
    day: date,
    *,
    seed: int = 0,
    scheduler: str = "",
    progress: Progress | None = None,
) -> Exploration | None:
    """Search the designs of some chains, on a Dask `scheduler` if given. Return None if failure rates are missing."""
    scorer = build_scorer(topology, chains, limits, day, round(limits.horizon * DAYS_PER_MONTH))
    sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, seed, topology=topology)
    today = scorer.score(CURRENT_DESIGN_NAME, topology, (), sampler)
    if math.isnan(today.failed_fraction):
        return None
    steps = StepCounter(2 * len(chains) + 3, progress)
    return _Search(today, scorer, limits, seed=seed, scheduler=scheduler, steps=steps).run()


@dataclass(frozen=True)
class _Builder:
    """Turns layouts into a whole cluster. `base` is the current one after `fixes` for its review errors."""

    today: ScoredDesign
    base: Topology
    fixes: tuple[str, ...]
    options: dict[str, ChainOptions]
    scorer: Scorer
    sampler: PriceSampler
    known_errors: set[str]
    known_shortages: set[tuple[str, str]]

    def __call__(self, layouts: Sequence[Layout]) -> ScoredDesign | None:
        """Return the unnamed design; None if it has a review error or a shortage that the base does not have."""
        design, day = self.base, self.scorer.day
        changes = []
        for layout in layouts:
            design = self.options[layout.chain].build(design, layout)
            changes += self.options[layout.chain].list_changes(layout)
        built, design = design, complete(self.base, design, day)
        changes += self._describe_completion(built, design)
        if not (changes or self.fixes):
            return self.today
        if list_errors(design) - self.known_errors:
            return None
        if list_shortages(design, self.base, day) - self.known_shortages:
            return None
        return self.scorer.score("", design, (*changes, *self.fixes), self.sampler)

    def _describe_completion(self, built: Topology, design: Topology) -> Iterator[str]:
        was_busy = {name for workload in self.base.workloads for name in workload.machines}
        if idle := [m.name for m in built.workers if m.name not in design and m.name not in was_busy]:
            yield f"return the idle {', '.join(idle)}"
        for component in design:
            if component.kind in ("uplink", "link") and component != built[component.name]:
                yield f"upgrade the uplink {component.name}"


def _list_options(topology: Topology, scorer: Scorer, chain: str) -> ChainOptions:
    sampler = PriceSampler(ESTIMATE_SAMPLES, 0, topology=topology)
    return ChainOptions(ClusterDemand(topology, scorer.day), chain, scorer.last_day, sampler)


@dataclass(eq=False)
class _Search:
    """One run of `search_chains`. It remembers each design that it has built."""

    today: ScoredDesign
    scorer: Scorer
    limits: Limits
    seed: int
    scheduler: str
    steps: StepCounter

    def __post_init__(self) -> None:
        self._usd_tolerance = USD_TOLERANCE * self.today.usd_per_month
        fixes = apply_fixes(self.today.topology, severities=["error"])
        base = fixes.topology
        chains = list(self.scorer.weights)
        options = self._map(partial(_list_options, base, self.scorer), chains, "servers for {}")
        self._site_costs = estimate_site_costs(
            base, options, PriceSampler(ESTIMATE_SAMPLES, 0, topology=base)
        )
        self._build = _Builder(
            today=self.today,
            base=base,
            fixes=tuple(dict.fromkeys(f"fix the review error {finding.rule}" for finding in fixes.fixed)),
            options=dict(zip(chains, options, strict=True)),
            scorer=self.scorer,
            sampler=PriceSampler(DEFAULT_SAMPLE_COUNT, self.seed, topology=base),
            known_errors=list_errors(base),
            known_shortages=list_known_shortages(base, self.scorer.day),
        )
        self._built: dict[tuple[Layout, ...], ScoredDesign | None] = {}
        self._moving_usd: dict[Layout, float] = {}

    def _map[Job, Result](
        self, work: Callable[[Job], Result], jobs: Sequence[Job], step: str
    ) -> list[Result]:
        """Return the result of each job. Each is a step of the progress, which `step` describes."""
        results = map_on_dask(work, jobs, self.scheduler) if self.scheduler else map(work, jobs)
        done = []
        for chain in self.scorer.weights:
            self.steps.begin(step.format(chain))
            done.append(next(results))
        return [*done, *results]

    def run(self) -> Exploration:
        today, scorer = self.today, self.scorer
        base, site_costs = self._build.base, self._site_costs
        searches = [
            LocalSearch(base, o, scorer, site_costs, self._usd_tolerance)
            for o in self._build.options.values()
        ]
        run = partial(LocalSearch.run, progress=None if self.scheduler else self.steps.report_substep)
        results = self._map(run, searches, "layouts of {}")
        self._moving_usd = {trial.layout: trial.moving_usd for result in results for trial in result.trials}
        self.steps.begin("the frontier")
        finalists, tolerance = self._select_finalists(results)
        designs = self._build_all(finalists)
        cheapest = combine_cheapest(results, site_costs, self._usd_tolerance)[:_CHEAPEST_FINALISTS]
        candidates = self._build_all([finalists[0], *(item.layouts for item in cheapest)])
        designs |= candidates
        eligible = {key for key in designs if _is_eligible(key, results)}
        candidates |= select_frontier(designs, eligible, None, today)
        layouts = self._choose(candidates, results)
        front = select_frontier(designs, eligible, layouts, today)
        frontier = {key: _with_name(designs[key], f"design-{n}") for n, key in enumerate(front, 1)}
        self.steps.begin("the next step")
        steps = self._find_steps(results)
        self.steps.begin("uncertain inputs")
        recommended, certainty, alternatives = None, None, []
        if layouts is not None:
            recommended = frontier[layouts]
            others = (d for key, d in frontier.items() if key != layouts and key in eligible)
            nearest = sorted(others, key=lambda design: abs(design.usd_per_month - recommended.usd_per_month))
            alternatives = self._find_alternatives(results, layouts, recommended, frontier)
            contenders = [*nearest[:_MAX_ALTERNATIVES], *alternatives]
            certainty = assess_certainty(recommended, contenders, today, scorer, self.seed)
        self.steps.end()
        unfinished = [result.options.today.chain for result in results if not result.is_complete]
        unusable = {
            chain: _explain_unusable_sites(base, scorer, options)
            for chain, options in self._build.options.items()
        }
        return Exploration(
            today=today,
            frontier=tuple(frontier.values()),
            recommended=recommended,
            certainty=certainty,
            steps=tuple(steps),
            alternatives=tuple(alternatives),
            scorer=scorer,
            limits=self.limits,
            layout_count=sum(len(result.trials) for result in results),
            tolerance=tolerance,
            unfinished=tuple(unfinished),
            unusable_sites={chain: sites for chain, sites in unusable.items() if sites},
        )

    def _choose(
        self, designs: dict[tuple[Layout, ...], ScoredDesign], results: Sequence[ChainTrials]
    ) -> tuple[Layout, ...] | None:
        """Return the layouts to recommend. They are eligible, unless no such design is within the limits."""
        scorer = self.scorer
        for keys in ([key for key in designs if _is_eligible(key, results)], list(designs)):
            figures = [get_figures(designs[key], self.today, scorer) for key in keys]
            if (choice := choose(figures, scorer.budget, scorer.has_promise)) is not None:
                return keys[choice]
        return None

    def _build_all(self, candidates: Iterable[tuple[Layout, ...]]) -> dict[tuple[Layout, ...], ScoredDesign]:
        """Return the designs that are sound, by their layouts."""
        wanted = list(dict.fromkeys(candidates))
        new = [layouts for layouts in wanted if layouts not in self._built]
        designs = map_on_dask(self._build, new, self.scheduler) if self.scheduler else map(self._build, new)
        for number, (layouts, design) in enumerate(zip(new, designs, strict=True), 1):
            self.steps.report_substep(number, len(new), f"design {number} of {len(new)}")
            moving_usd = sum(self._moving_usd[layout] for layout in layouts)
            self._built[layouts] = replace(design, moving_usd=moving_usd) if design and moving_usd else design
        return {layouts: design for layouts in wanted if (design := self._built[layouts])}

    def _select_finalists(self, results: Sequence[ChainTrials]) -> tuple[list[tuple[Layout, ...]], float]:
        """Return the combinations to build, today's first, and the tolerance that keeps them few.

        Whatever the tolerance, those near the budget stay, and so does the fastest for each group of users.
        """
        site_costs = self._site_costs
        combinations = combine(results, self.scorer, site_costs, self._usd_tolerance)
        points = [item.to_point(site_costs) for item in combinations]
        tolerance = FRONTIER_TOLERANCE
        limit = min(scale_effort(_MAX_FINALISTS, result.options.today) for result in results)
        while len(kept := select_front(points, Tolerance(0.0, tolerance))) > limit and tolerance < 1:
            tolerance *= 1.25
        current = Combination()
        for result in results:
            current = current.add(result.trials[0], weight=0.0)  # today's layout, for its price only
        finalists = [current, *(combinations[index] for index in kept)]
        unchanged = self._build_all([current.layouts]).get(current.layouts, self.today)
        spare_usd = self.limits.budget - unchanged.usd_per_month + self._usd_tolerance
        current_usd = current.get_usd(site_costs)
        affordable = [c for c in combinations if c.get_usd(site_costs) - current_usd <= spare_usd]
        if spare_usd < math.inf:
            finalists += sorted(affordable, key=lambda c: (not c.is_eligible, c.failed))[
                :_FINALISTS_AT_BUDGET
            ]
        for ratings in zip(*(rate_groups(item.p99s_by_chain) for item in affordable), strict=True):
            limit = min(ratings) * (1 + FRONTIER_TOLERANCE)
            finalists.append(
                next(c for c, rating in zip(affordable, ratings, strict=True) if rating <= limit)
            )
        return [item.layouts for item in finalists], tolerance

    def _find_steps(self, results: Sequence[ChainTrials]) -> list[ScoredDesign]:
        """Return the steps that improve something and worsen nothing, by failed requests saved for each dollar."""
        current = tuple(result.options.today for result in results)
        ranks: dict[tuple[Layout, ...], _StepRank] = {}
        speedups: dict[tuple[Layout, ...], float] = {}
        for index, result in enumerate(results):
            before = result.trials[0]
            weight = self.scorer.weights[before.layout.chain]
            for step in result.steps:
                if not self._is_improvement(before, step):
                    continue
                layouts = (*current[:index], step.layout, *current[index + 1 :])
                saved = weight * (before.score.year.failed_fraction - step.score.year.failed_fraction)
                ranks[layouts] = self._rank_step(saved, self._get_extra_usd(before, step, current))
                speedups[layouts] = weight * max(_list_speedups(before, step))
        candidates = sorted(ranks, key=ranks.__getitem__)[:_MAX_STEPS]
        if any(speedups.values()):
            candidates.append(max(speedups, key=speedups.__getitem__))
        if ranks:
            candidates.append(min(ranks, key=lambda layouts: ranks[layouts].usd))
        today = self.today
        built = self._build_all(candidates).values()
        designs = [design for design in built if design.usd_per_month <= self.limits.budget]
        designs.sort(
            key=lambda d: self._rank_step(
                today.failed_fraction - d.failed_fraction,
                d.usd_per_month + d.moving_usd - today.usd_per_month,
            )
        )
        return [_with_name(design, f"step-{number}") for number, design in enumerate(designs, 1)]

    def _rank_step(self, saved: float, usd: float) -> _StepRank:
        """Free steps come first, by the failed requests that they save. Those that save none come last, by price."""
        if saved < NEGLIGIBLE_SHARE * self.today.failed_fraction:
            return _StepRank(_SAVES_NOTHING, 0.0, usd)
        if usd <= self._usd_tolerance:
            return _StepRank(_FREE, -round(saved, 9), usd)
        return _StepRank(_PAID, -saved / usd, usd)

    def _is_improvement(self, before: Trial, after: Trial) -> bool:
        failed_before, failed_after = before.score.year.failed_fraction, after.score.year.failed_fraction
        speedups = _list_speedups(before, after)
        is_worse = failed_after > failed_before * (1 + FRONTIER_TOLERANCE) or min(speedups) < 0
        if is_worse or after.score.survives_less_than(before.score):
            return False
        is_cheaper = self._get_extra_usd(before, after, [before.layout]) < -self._usd_tolerance
        return is_cheaper or failed_after < failed_before * (1 - FRONTIER_TOLERANCE) or max(speedups) > 0

    def _get_extra_usd(self, before: Trial, after: Trial, layouts: Sequence[Layout]) -> float:
        """Return the price of changing one chain's layout, with the move. Sites that other `layouts` use are free."""
        shared = {site for layout in layouts if layout.chain != before.layout.chain for site in layout.sites}
        old, new = (
            trial.usd + sum(self._site_costs.get(site, 0.0) for site in trial.layout.sites - shared)
            for trial in (before, after)
        )
        return new - old + after.moving_usd - before.moving_usd

    def _find_alternatives(
        self,
        results: Sequence[ChainTrials],
        layouts: tuple[Layout, ...],
        recommended: ScoredDesign,
        frontier: Iterable[tuple[Layout, ...]],
    ) -> list[ScoredDesign]:
        """Return the most reliable designs that differ in one chain and cost no more. Other inputs may favour them."""
        budget = self.limits.budget
        is_budget_bound = budget < math.inf and not self.scorer.has_promise
        spare_usd = budget - recommended.usd_per_month if is_budget_bound else self._usd_tolerance
        extra_failed = {}
        for index, result in enumerate(results):
            chosen = next(trial for trial in result.trials if trial.layout == layouts[index])
            for trial in (trial for trial in result.trials if trial.shortfall <= chosen.shortfall):
                extra = trial.score.year.failed_fraction / (chosen.score.year.failed_fraction or 1.0) - 1
                # A layout with nearly the same result mostly has the same causes, and would never win clearly.
                if extra > MATERIAL and self._get_extra_usd(chosen, trial, layouts) <= spare_usd:
                    extra_failed[(*layouts[:index], trial.layout, *layouts[index + 1 :])] = extra
        # One alternative is kept for each band of failed requests, `MATERIAL` wide.
        by_result = {
            round(math.log1p(extra) / MATERIAL): alternative
            for alternative, extra in extra_failed.items()
            if alternative not in frontier
        }
        designs = self._build_all(by_result[key] for key in sorted(by_result)[:_MAX_ALTERNATIVES]).values()
        return [_with_name(design, f"rival-{number}") for number, design in enumerate(designs, 1)]


def _is_eligible(layouts: Sequence[Layout], results: Sequence[ChainTrials]) -> bool:
    return all(layout in result.eligible for layout, result in zip(layouts, results, strict=True))


def _explain_unusable_sites(topology: Topology, scorer: Scorer, options: ChainOptions) -> dict[str, str]:
    usable = {server.machine.site for server in options.servers}
    sites = (
        site for site in get_stated_components(topology, Site) if site.candidate or site.place == "hosted"
    )
    sampler = PriceSampler(ESTIMATE_SAMPLES, 0, topology=topology)
    demand = ClusterDemand(topology, scorer.day)
    catalogue = ServerCatalogue(demand, topology, scorer.last_day, sampler, for_search=True)
    chain = topology.workload(options.today.chain)
    return {site.name: catalogue.explain_unusable(site, chain) for site in sites if site.name not in usable}


def _list_speedups(before: Trial, after: Trial) -> list[float]:
    """Return by what share each group's p99 falls. It is 0 for a change that could be sampling noise."""
    speedups = []
    for group, old_s in before.score.year.p99_by_group.items():
        new_s = after.score.year.p99_by_group[group]
        if not (is_slower(old_s, new_s) or is_slower(new_s, old_s)):
            speedups.append(0.0)
        else:
            speedups.append(1 - new_s / old_s if new_s < old_s else old_s / new_s - 1)
    return speedups


def _with_name(design: ScoredDesign, name: str) -> ScoredDesign:
    """Return a design with a name. The current one keeps its own."""
    return design if design.name else replace(design, name=name)
