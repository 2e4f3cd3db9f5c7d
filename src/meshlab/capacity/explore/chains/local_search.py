"""Find the best layouts of one chain, by Pareto local search.

A layout says on which servers the chain's replicas run, and a step is one change of it. The front is the set of layouts
that no other one matches in price, failed requests and latency.

The search starts from today's layout, and from those with N+1 capacity. It tries each step from every layout on the
front, until none is left. The other chains are taken out of the cluster meanwhile, because they share little with this
one: the fixed costs of sites, which `Point` keeps apart, and uplinks, which are checked afterwards.
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date

import numpy as np

from meshlab.capacity.cost.bill import sample_monthly_total
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_fix import ChainPlanner
from meshlab.capacity.explore.chain_layouts import ChainOptions, Layout, complete
from meshlab.capacity.explore.chain_placement import without_vacated_workers
from meshlab.capacity.explore.moving.move import estimate_moving_usd
from meshlab.capacity.explore.scoring.frontier import Point, Tolerance, select_front
from meshlab.capacity.explore.scoring.scores import NO_WORSE, ChainScore, Scorer, Shortfall
from meshlab.capacity.explore.worker_change import NewReplica
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.fits import fits
from meshlab.capacity.progress import Progress
from meshlab.model import Topology

ESTIMATE_SAMPLES = 1_000
"""The price samples with which layouts are compared."""
_TOLERANCE = 0.015
_EXPANSION_TOLERANCE = 0.05
"""The steps from a layout are not tried if a cheaper one is this close to it."""
_MIN_TRIALS = 150
_TRIALS_PER_SITE = 30
_MAX_TRIALS = 1_000
_FULL_EFFORT_REPLICAS = 6
_OVERLOADED = 0.01
"""A layout that fails a larger share of its requests is of little interest, so its steps are tried last."""
_HOPELESS = 0.5
"""If every layout fails a larger share, the demand is beyond the search, and probably a mistake."""
_DATA_RISK = 0.05
"""A move that gives up a chain's data is safe only in stages. Unasked, it must save this further share of the bill."""
_MAX_BETTER_SITES = 4
"""A server is not tried further if so many other sites have a better one."""


@dataclass(frozen=True)
class Trial:
    """A layout with its score. `usd` is the bill without the other chains, and without the sites' fixed costs.

    `moving_usd` is the price of the move to it, per month of the horizon.
    """

    layout: Layout
    usd: float
    moving_usd: float
    score: ChainScore
    change_count: int
    shortfall: Shortfall


@dataclass(frozen=True)
class ChainTrials:
    """The layouts that were tried, starting with today's. `steps` are those one step from it.

    Unless it `is_complete`, the search reached its limit before it had tried each step from the `front`.
    Only the `eligible` ones may be recommended, unless the budget allows none of them.
    """

    options: ChainOptions
    trials: tuple[Trial, ...]
    front: tuple[Trial, ...]
    steps: tuple[Trial, ...]
    eligible: Mapping[Layout, Trial]
    is_complete: bool


def scale_effort(count: int, layout: Layout) -> int:
    """Return how many of some designs to score. For a large chain, each takes longer and one step changes less."""
    return math.ceil(count * min(_FULL_EFFORT_REPLICAS / len(layout.replicas), 1.0) ** 2)


def without_chains(topology: Topology, chains: Iterable[str]) -> Topology:
    """Return a cluster without some chains and their servers. A chain that another workload needs stays."""
    needed = {name for workload in topology.all_workloads for name in workload.needs}
    services = map(topology.platform.list_service_members, chains)
    names = [name for members in services if needed.isdisjoint(members) for name in members]
    return without_vacated_workers(topology, topology.without(*names))


def estimate_bill(topology: Topology, sampler: PriceSampler) -> float:
    return float(np.median(sample_monthly_total(topology, sampler)[0]))


def list_shortages(topology: Topology, original: Topology, day: date) -> set[tuple[str, str]]:
    """Return each subject and resource that is short. The machines that `original` lacks have no name here."""
    new = {machine.name for machine in topology.machines if machine.name not in original}
    return {
        ("" if fit.machine in new else fit.machine, fit.resource)
        for fit in fits(topology, day)
        if not fit.fits
    }


def list_known_shortages(topology: Topology, day: date) -> set[tuple[str, str]]:
    """Return the shortages that count against no variant: today's, also on a copy of the machine that has them."""
    shortages = list_shortages(topology, topology, day)
    return shortages | {("", resource) for _, resource in shortages}


@dataclass(eq=False)
class LocalSearch:
    """The search for one chain of `topology`. `site_costs` are the fixed USD per month of each site that has any."""

    topology: Topology
    options: ChainOptions
    scorer: Scorer
    site_costs: Mapping[str, float]
    usd_tolerance: float

    def __post_init__(self) -> None:
        self._chain = self.options.today.chain
        self._tolerance = Tolerance(self.usd_tolerance, _TOLERANCE)
        self._sampler = PriceSampler(ESTIMATE_SAMPLES, 0, topology=self.topology)
        self._others = [chain for chain in self.scorer.weights if chain != self._chain]
        self._today = self._build(self.options.today)
        self._known_shortages = list_known_shortages(self.topology, self.scorer.day)
        self._trials: dict[object, Trial | None] = {}
        """By `Layout.kind`, which ignores the names and the order of servers."""

    def run(self, progress: Progress | None = None) -> ChainTrials:
        options = self.options
        self._try(options.today)
        servers = self._screen_servers()
        steps = list(filter(None, map(self._try, options.list_steps(options.today, servers))))
        for layout in self._list_seeds(servers):
            self._try(layout)
        site_count = len({server.machine.site for server in servers})
        further_trials = min(max(_TRIALS_PER_SITE * site_count, _MIN_TRIALS), _MAX_TRIALS)
        limit = len(self._trials) + scale_effort(further_trials, options.today)
        expanded = {options.today}
        while True:
            trials = tuple(filter(None, self._trials.values()))
            front = self._select_front(sorted(trials, key=lambda trial: trial.change_count), _TOLERANCE)
            distinct = self._select_front(sorted(front, key=lambda trial: trial.usd), _EXPANSION_TOLERANCE)
            pending = [trial for trial in distinct if trial.layout not in expanded]
            if not pending or len(self._trials) >= limit:
                if self.scorer.has_promise:  # The others served only to reach further layouts.
                    front = [trial for trial in front if not trial.shortfall]
                eligible = {trial.layout: trial for trial in self._select_eligible(trials)}
                return ChainTrials(
                    options, trials, tuple(front), tuple(steps), eligible, is_complete=not pending
                )
            if progress:
                progress(len(self._trials), limit, f"{len(self._trials)} layouts of {self._chain}")
            layout = min(pending, key=_get_priority).layout
            expanded.add(layout)
            for step in options.list_steps(layout, servers):
                self._try(step)

    def _select_eligible(self, trials: Sequence[Trial]) -> list[Trial]:
        """Return the trials that come closest to the requirements. Without N+1, those are the most reliable."""
        least = min(trial.shortfall for trial in trials)
        closest = [trial for trial in trials if trial.shortfall is least]
        if least is not Shortfall.NO_N_PLUS_ONE:
            return [trial for trial in closest if self.scorer.keeps_promise(self._chain, trial.score.year)]
        fewest = min(trial.score.year.failed_fraction for trial in closest)
        best = [trial for trial in closest if trial.score.year.failed_fraction <= fewest * NO_WORSE]
        # If no change helps, or none ends an overload, the chain is not made cheaper either.
        unchanged = (t for t in (closest if fewest > _HOPELESS else best) if t.layout == self.options.today)
        return list(unchanged) or best

    def _try(self, layout: Layout) -> Trial | None:
        """Return a layout's trial; None if its replicas do not fit, or its failed requests are unknown."""
        if layout.kind not in self._trials:
            self._trials[layout.kind] = self._evaluate(layout)
        return self._trials[layout.kind]

    def _evaluate(self, layout: Layout) -> Trial | None:
        day = self.scorer.day
        design = self._build(layout)
        is_variant = layout != self.options.today
        if is_variant and list_shortages(design, self.topology, day) - self._known_shortages:
            return None
        score = self.scorer.score_chain(design, self._chain)
        if math.isnan(score.year.failed_fraction):
            return None
        site_usd = sum(self.site_costs.get(site, 0.0) for site in layout.sites)
        usd = estimate_bill(design, self._sampler) - site_usd
        today = self._trials.get(self.options.today.kind)
        shortfall = self.scorer.find_shortfall(self._chain, score, today.score if today else score)
        moving_usd = estimate_moving_usd(self._today, design, day, self.scorer.last_day, self._sampler)
        if today and not (self.scorer.has_limits or self.options.keeps_data(layout)):
            moving_usd += _DATA_RISK * today.usd
        return Trial(layout, usd, moving_usd, score, self.options.count_changes(layout), shortfall=shortfall)

    def _build(self, layout: Layout) -> Topology:
        """Return the cluster with a layout, and without the other chains."""
        design = without_chains(self.options.build(self.topology, layout), self._others)
        return self.scorer.prepare(complete(self.topology, design, self.scorer.day))

    def _select_front(self, trials: Sequence[Trial], share: float) -> list[Trial]:
        points = [self._to_point(trial) for trial in trials]
        tolerance = self._tolerance._replace(share=share)
        return [trials[index] for index in select_front(points, tolerance, self.site_costs)]

    def _to_point(self, trial: Trial) -> Point:
        year = trial.score.year
        keeps_promise = self.scorer.keeps_promise(self._chain, year)
        flaws = (not trial.score.may_have_n_plus_one, not trial.score.keeps_level, not keeps_promise)
        values = (year.failed_fraction, *year.p99_by_group.values(), *flaws, trial.shortfall)
        return Point(trial.usd, values, trial.layout.sites, trial.moving_usd)

    def _screen_servers(self) -> list[NewReplica]:
        """Return the servers that are worth combining, by how each does as the chain's only one.

        A new server drops out for one that matches it in its own place, or for better ones in several other sites.
        """
        today, servers = self.options.today, list(self.options.servers)
        places = Counter((server.workload, server.machine.place) for server in servers)
        site_count = len({server.machine.site for server in servers})
        has_local_alternatives = max(places.values(), default=0) > 1
        if site_count <= _MAX_BETTER_SITES and not has_local_alternatives:
            return servers
        count = self.topology.platform.get_service(self._chain).needed
        points = {}
        for server in servers:
            if server.is_bought and (trial := self._evaluate(replace(today, replicas=(server,) * count))):
                # Alone, a server is not compared with today's whole layout.
                points[server] = self._to_point(replace(trial, shortfall=Shortfall.NONE))
        kept: list[NewReplica] = []
        for server in sorted(points, key=lambda server: points[server].usd):
            peers = (other for other in kept if other.workload == server.workload)
            better = [other.machine for other in peers if self._matches(points[other], points[server])]
            location = (server.machine.place, server.machine.host)
            has_local_match = any((machine.place, machine.host) == location for machine in better)
            if not has_local_match and len({machine.site for machine in better}) < _MAX_BETTER_SITES:
                kept.append(server)
        return [server for server in servers if server in kept or server not in points]

    def _matches(self, first: Point, second: Point) -> bool:
        """Return whether the first point is as good as the second, so that it alone forms their front."""
        return select_front([first, second], self._tolerance, self.site_costs) == [0]

    def _list_seeds(self, servers: Collection[NewReplica]) -> Sequence[Layout]:
        """Return the layouts that `size_workers` compares, which can be many steps away."""
        topology, today = self.topology, self.options.today
        prices = {
            s: usd for s, usd in self.options.servers.items() if s in servers and s.workload == self._chain
        }
        demand = ClusterDemand(topology, self.scorer.day)
        planner = ChainPlanner(demand, self.scorer.last_day, self._sampler, prices=prices)
        additions = planner.list_replica_sets(self._chain)
        return [replace(today, replicas=(*today.replicas, *replicas)) for replicas in additions]


def _get_priority(trial: Trial) -> tuple[bool, int, float]:
    failed = trial.score.year.failed_fraction
    return failed > _OVERLOADED, len(trial.layout.replicas), failed
