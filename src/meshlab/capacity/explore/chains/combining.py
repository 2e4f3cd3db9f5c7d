"""Combine the best layouts of each chain into the designs that are worth checking as a whole cluster.

Failed requests, prices and each group's latency add up over the chains, and the p99 is the highest. So a design on the
frontier consists of layouts on their chains' fronts. The chains are added one at a time, keeping only the sums' front.

A layout says on which servers one chain's replicas run, and a trial is a layout with its score. A front is a Pareto
front. Of points that are equal within a tolerance, `select_front` keeps the first, so they are sorted by their changes.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_layouts import ChainOptions, Layout
from meshlab.capacity.explore.chain_placement import add_server
from meshlab.capacity.explore.chains.local_search import ChainTrials, Trial, estimate_bill, without_chains
from meshlab.capacity.explore.scoring.frontier import Point, Tolerance, select_front
from meshlab.capacity.explore.scoring.scores import Scorer, rate_groups
from meshlab.model import Machine, Topology

_STAGE_TOLERANCE = 0.01
"""The sum of the tolerances with which the chains are added."""
_MIN_SITE_USD = 2.0


@dataclass(frozen=True)
class Combination:
    """A layout for each of some chains. `own_usd` omits the sites' fixed costs, and is right only up to a constant."""

    layouts: tuple[Layout, ...] = ()
    own_usd: float = 0.0
    moving_usd: float = 0.0
    failed: float = 0.0
    p99_s: float = 0.0
    p99s_by_chain: tuple[Mapping[str, float], ...] = ()
    may_have_n_plus_one: bool = True
    is_eligible: bool = True
    keeps_levels: bool = True
    sites: frozenset[str] = frozenset()
    change_count: int = 0

    def add(self, trial: Trial, weight: float, is_eligible: bool = True) -> Combination:
        """Return the combination with a further chain, which has the share `weight` of all requests."""
        year = trial.score.year
        return Combination(
            layouts=(*self.layouts, trial.layout),
            own_usd=self.own_usd + trial.usd,
            moving_usd=self.moving_usd + trial.moving_usd,
            failed=self.failed + weight * year.failed_fraction,
            p99_s=max(self.p99_s, year.p99_s),
            p99s_by_chain=(*self.p99s_by_chain, year.p99_by_group),
            may_have_n_plus_one=self.may_have_n_plus_one and trial.score.may_have_n_plus_one,
            is_eligible=self.is_eligible and is_eligible,
            keeps_levels=self.keeps_levels and trial.score.keeps_level,
            sites=self.sites | trial.layout.sites,
            change_count=self.change_count + trial.change_count,
        )

    def get_usd(self, site_costs: Mapping[str, float]) -> float:
        return self.own_usd + sum(cost for site, cost in site_costs.items() if site in self.sites)

    def to_point(self, site_costs: Mapping[str, float]) -> Point:
        return Point(self.get_usd(site_costs), self.values, moving_usd=self.moving_usd)

    @property
    def values(self) -> tuple[float, ...]:
        """The objectives other than the price. Lower is better."""
        flaws = (not self.is_eligible, not self.may_have_n_plus_one, not self.keeps_levels)
        return self.failed, self.p99_s, *rate_groups(self.p99s_by_chain), *flaws


def estimate_site_costs(
    topology: Topology, options: Sequence[ChainOptions], sampler: PriceSampler
) -> dict[str, float]:
    """Return the fixed cost of each site that has one: what a first server costs there, less what a second costs."""
    chains = [item.today.chain for item in options]
    replicas = (replica for item in options for replica in (*item.today.replicas, *item.servers))
    servers: dict[str, Machine] = {replica.machine.site: replica.machine for replica in replicas}
    empty_usd = estimate_bill(without_chains(topology, chains), sampler)
    costs = {}
    for site, server in servers.items():
        with_one, _ = add_server(topology, server)
        with_two, _ = add_server(with_one, server)
        one_usd, two_usd = (
            estimate_bill(without_chains(design, chains), sampler) for design in (with_one, with_two)
        )
        costs[site] = (one_usd - empty_usd) - (two_usd - one_usd)
    return {site: usd for site, usd in costs.items() if usd >= _MIN_SITE_USD}


def combine(
    results: Sequence[ChainTrials], scorer: Scorer, site_costs: Mapping[str, float], usd_tolerance: float
) -> list[Combination]:
    """Return the front of the designs, cheapest first. If some meet the required objectives, it has only those."""
    fronts = [list(result.front) for result in results]
    keeping = [[t for t in front if scorer.keeps_promise(t.layout.chain, t.score.year)] for front in fronts]
    if all(keeping):
        fronts = keeping
    # No design is faster than its slowest chain can be, so lower values make no difference.
    best_p99s = [min(trial.score.year.p99_s for trial in front) for front in fronts]
    lowest_p99_s = max(best_p99s)
    tolerance = Tolerance(usd_tolerance / len(fronts), _STAGE_TOLERANCE / len(fronts))
    combinations = [Combination(p99_s=lowest_p99_s)]
    for result, front in zip(results, fronts, strict=True):
        weight = scorer.weights[result.options.today.chain]
        trials = [(trial, trial.layout in result.eligible) for trial in front]
        sums = [
            item.add(trial, weight, is_eligible) for item in combinations for trial, is_eligible in trials
        ]
        sums.sort(key=lambda combination: combination.change_count)
        points = [Point(item.own_usd, item.values, item.sites, item.moving_usd) for item in sums]
        combinations = [sums[index] for index in select_front(points, tolerance, site_costs)]
    combinations.sort(key=lambda combination: combination.change_count)
    points = [item.to_point(site_costs) for item in combinations]
    unbeaten = [combinations[index] for index in select_front(points, tolerance)]
    return sorted(unbeaten, key=lambda combination: combination.get_usd(site_costs))


def combine_cheapest(
    results: Sequence[ChainTrials], site_costs: Mapping[str, float], usd_tolerance: float
) -> list[Combination]:
    """Return the cheapest combinations of eligible layouts, one for each set of sites that may pay, cheapest first.

    Their price includes that of moving. No front is taken before, so no other design can displace them. A chain
    changes only to save `usd_tolerance`.
    """
    combinations = [Combination()]
    for result in results:
        trials = sorted(
            result.eligible.values(), key=lambda t: (t.change_count, t.score.year.failed_fraction)
        )
        trials = [
            replace(t, usd=t.usd + t.moving_usd + usd_tolerance) if t.change_count else t for t in trials
        ]
        sums = [combination.add(trial, weight=0.0) for combination in combinations for trial in trials]
        points = [Point(round(item.own_usd), (), item.sites) for item in sums]
        combinations = [sums[index] for index in select_front(points, Tolerance(), site_costs)]
    return sorted(combinations, key=lambda combination: combination.get_usd(site_costs))
