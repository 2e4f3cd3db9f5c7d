"""Search for the cheapest change of the workers that has N+1 capacity, whether it adds or removes them.

An integer program over the pods' totals proposes a plan, and the scheduler checks it against every loss. If pods stay
Pending, the program is asked for that much more capacity. Only a plan that the scheduler has confirmed is returned.

A move is one change, such as adding a node, and a plan is a vector with the number of times that each move is made.
Bounds are the program's linear constraints. A basis is what counts as demand: the pods' requests or their measured use.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

import numpy as np

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore import workers
from meshlab.capacity.explore.fix_bounds import Bound, Columns, Totals
from meshlab.capacity.explore.fix_solver import MIN_SAVING, improve, solve, trim
from meshlab.capacity.explore.moves import Move, MoveCatalogue
from meshlab.capacity.explore.worker_change import WorkerChange, price_changes, rank_changes
from meshlab.capacity.forecast.checks import MEDIAN, CapacityCheck, ClusterDemand
from meshlab.capacity.forecast.demand import REQUESTS, RESOURCES
from meshlab.capacity.forecast.shortfalls import Shortfall
from meshlab.capacity.progress import Progress, StepCounter
from meshlab.model import InputError, Machine, Topology
from meshlab.model.scheduling import place
from meshlab.model.scheduling.compiled import Array
from meshlab.model.scheduling.excepted_pods import find_usable_nodes
from meshlab.simulate.input_samples import CONFIDENCE

_MAX_ROUNDS = 24
_MAX_REPEATS = 4
"""A search ends if more capacity leaves the same pods Pending this many times, plus once per zone."""
_MAX_IMPROVEMENT_CHECKS = 120
_IMPROVEMENT_PODS = 3_000
"""The limit on pods, summed over the checks that try to improve a confirmed plan."""
_MIN_MOVES_TO_TRIM = 12
_MAX_TIED_NODES = 24


def find_future_shortfall(
    demand: ClusterDemand, check: CapacityCheck, days: int, pool: str
) -> Shortfall | None:
    """Return a shortfall that remains after some days of fast growth, even with the pods spread evenly."""
    for basis in demand.get_growth(CONFIDENCE).bases:
        if shortfall := check.find_shortfall(basis, CONFIDENCE, days, pool, rebalanced=True):
            return shortfall
    return None


class Goal(NamedTuple):
    """The pools that have to survive, and the kinds of loss."""

    pools: tuple[str, ...]
    domains: tuple[str, ...]


class _Failure(NamedTuple):
    """Why a plan is invalid. There is no `shortfall` if the plan cannot be applied, or if the caller rejects it."""

    basis: str = REQUESTS
    shortfall: Shortfall | None = None


def check_change(
    demand: ClusterDemand, change: WorkerChange, domains: Sequence[str], variant: Topology | None = None
) -> CapacityCheck:
    """Return the check of a changed cluster. Each new worker is in the pool of the machine that it copies."""
    variant = variant or change.apply_to_machines(demand.topology)
    names = (machine.name for machine in variant.machines if machine.name not in demand.topology)
    pools = (demand.pool_by_machine[template.name] for template in change.added)
    return demand.check_variant(variant, domains, dict(zip(names, pools, strict=True)))


class FixSearch:
    """Finds the changes for one goal after another, each on top of those accepted before."""

    def __init__(
        self, demand: ClusterDemand, last_day: int, sampler: PriceSampler, progress: Progress | None
    ) -> None:
        self.demand = demand
        self.last_day = last_day
        self.topology = demand.topology
        self.accepted_change = WorkerChange()
        self.needed_sizes: dict[str, str] = {}
        """For each pool that no offered machine is large enough for, the size that it needs."""
        self._sampler = sampler
        self._steps = StepCounter(0, progress)
        self._checks: dict[tuple[str, ...], CapacityCheck] = {}

    def accept(self, change: WorkerChange) -> None:
        """Make a change the starting point of further searches."""
        self.accepted_change = self.accepted_change.followed_by(change)
        self.topology = self.accepted_change.apply_to_machines(self.demand.topology)
        self._checks.clear()

    def find_shortfall(self, pool: str, domains: tuple[str, ...]) -> Shortfall | None:
        """Return a pool's shortfall at the horizon, with the accepted changes."""
        if domains not in self._checks:
            variant = self.topology
            if variant is not self.demand.topology:
                variant = self._rebalance(variant)
            self._checks[domains] = check_change(self.demand, self.accepted_change, domains, variant)
        return find_future_shortfall(self.demand, self._checks[domains], self.last_day, pool)

    def _rebalance(self, variant: Topology) -> Topology:
        """Move the pods that `WorkerChange.apply` will move."""
        return workers.rebalance(variant) if place(self.demand.topology).overcommitted else variant

    def find_failure(self, change: WorkerChange, goal: Goal) -> _Failure | None:
        """Place every pod on the changed cluster and after each loss: at the horizon, and then today."""
        self._steps.begin(f"candidate {self._steps.done + 1} for pool {goal.pools[0]}")
        change = self.accepted_change.followed_by(change)
        try:
            variant = change.apply_to_machines(self.demand.topology)
        except InputError:  # a host is too small, or a volume has no node left
            return _Failure()
        check = check_change(self.demand, change, goal.domains, variant)
        if failure := self._run_check(check, goal, [(CONFIDENCE, self.last_day)]):
            return failure
        if (rebalanced := self._rebalance(variant)) is not variant:
            check = check_change(self.demand, change, goal.domains, rebalanced)
        return self._run_check(
            check, goal, [(CONFIDENCE, self.last_day), (MEDIAN, self.last_day), (MEDIAN, 0)]
        )

    def _run_check(
        self, check: CapacityCheck, goal: Goal, times: Iterable[tuple[float, int]]
    ) -> _Failure | None:
        """Return the first failure at these `times`, each a quantile of growth and a number of days from today."""
        for quantile, days in times:
            for basis in self.demand.get_growth(quantile).bases:
                for pool in goal.pools:
                    if shortfall := check.find_shortfall(basis, quantile, days, pool, rebalanced=True):
                        return _Failure(basis, shortfall)
        return None

    def list_peers(self, shortfall: Shortfall) -> tuple[str, ...]:
        """Return the pool of a shortfall, and the other pools of workers that its pods may move to."""
        cluster = self.demand.placement.cluster
        usable = np.isin(cluster.names, shortfall.usable_machines)
        for name in shortfall.pods:
            template = cluster.templates[cluster.workload_index[name]]
            if template.mobility != "none" or name not in shortfall.homes:
                usable |= find_usable_nodes(cluster, template)
        pools = [shortfall.pool]
        for machine in workers.list_schedulable_machines(self.demand.topology):
            # Nodes with GPUs are bought only for the shortfalls of their own pool.
            has_gpus = any(amount and "gpu" in name for name, amount in machine.extended_resources)
            if not has_gpus and usable[cluster.node_index[machine.name]]:
                pools.append(self.demand.pool_by_machine[machine.name])
        return tuple(dict.fromkeys(pools))

    def build_catalogue(self, goal: Goal, accepts: Callable[[Machine], bool] = bool) -> MoveCatalogue:
        """Return the moves for the original machines of a goal's pools."""
        machines = (
            m for m in self.topology.machines if self.demand.pool_by_machine.get(m.name) in goal.pools
        )
        return MoveCatalogue(self.demand, self.topology, filter(accepts, machines), self._sampler)

    def find_second_node(self, goal: Goal) -> tuple[WorkerChange, ...]:
        """Return the change that lets a pool of one node survive its loss."""
        for move in self.build_catalogue(goal).iter_expansions((), lacks_cpu=True, priced=True):
            if move.keeps_size and not move.before and not self.find_failure(move.change, goal):
                return tuple(price_changes(self.topology, [move.change], self._sampler))
        return ()

    def find_options(self, shortfall: Shortfall, goal: Goal) -> tuple[WorkerChange, ...]:
        """Return the cheapest fix, and the one that only adds more of the same nodes. Without prices, the smallest."""
        catalogue = self.build_catalogue(goal)
        tied_nodes = self._list_tied_nodes(shortfall, goal)
        changes: list[WorkerChange] = []
        for priced in (True, False):
            moves = catalogue.iter_expansions(
                tied_nodes, lacks_cpu="cores" in shortfall.resources, priced=priced
            )
            program = _Program(self, goal, [move for move in moves if move.usd is not None or not priced])
            if changes := program.find_expansions():
                break
        if not changes and (size := program.describe_needed_size()):
            self.needed_sizes[shortfall.pool] = size
        changes = [self._shrink(change, goal) for change in changes]
        return rank_changes(self.topology, price_changes(self.topology, changes, self._sampler))

    def _shrink(self, change: WorkerChange, goal: Goal) -> WorkerChange:
        """Lower the CPU and the memory of each resize separately. The program knows only a few coarse factors."""
        for index, (size, names) in enumerate(change.resizes):
            if any(self.topology.machine(name).instance_type for name in names):
                continue
            for smaller in workers.list_smaller_factors(size):
                resizes = list(change.resizes)
                resizes[index] = smaller, names
                (first_size, first_names), *others = resizes
                trial = replace(change, size=first_size, resized=first_names, other_sizes=tuple(others))
                if self.find_failure(trial, goal) is None:
                    return self._shrink(trial, goal)
        return change

    def _list_tied_nodes(self, shortfall: Shortfall, goal: Goal) -> list[str]:
        """Return the nodes with pods or use that cannot move, starting with those of the shortfall."""
        names = [shortfall.exhausted_machine]
        for workload in sorted(self.topology.all_workloads, key=lambda w: w.name not in shortfall.pods):
            if workload.controller in ("daemonset", "static"):
                continue
            if workload.mobility == "none":
                names += workload.machines
            names += sorted(self.demand.rules.tied_nodes.get(workload.name, ()))
        pools = self.demand.pool_by_machine
        return [name for name in dict.fromkeys(names) if pools.get(name) in goal.pools][:_MAX_TIED_NODES]

    def find_reduction(
        self, moves: Iterable[Move], goal: Goal, accepts: Callable[[WorkerChange], bool]
    ) -> WorkerChange | None:
        """Return the combination of moves that saves most, keeps N+1 capacity, and that the caller `accepts`."""
        return _Program(self, goal, list(moves), accepts).find_reduction()


@dataclass(eq=False)
class _Program:
    """The integer program for one goal and one set of moves. If a move has no price, all are weighed by size."""

    search: FixSearch
    goal: Goal
    moves: Sequence[Move]
    accepts: Callable[[WorkerChange], bool] = bool

    def __post_init__(self) -> None:
        self._limits = np.array([move.limit for move in self.moves], np.int64)
        self._failures: dict[tuple[int, ...], _Failure | None] = {}

    @cached_property
    def _costs(self) -> Array:
        """The USD per month of each move, or else the CPU and memory that it adds, in basis points of the cluster."""
        if all(move.usd is not None for move in self.moves):
            return np.array([move.usd for move in self.moves], float)

        def sum_sizes(machines: Iterable[Machine]) -> Array:
            return sum((np.array([machine.cores, machine.memory]) for machine in machines), np.zeros(2))

        total = sum_sizes(self.search.topology.machines)
        return np.array(
            [1e4 * ((sum_sizes(move.after) - sum_sizes(move.before)) / total).sum() for move in self.moves]
        )

    @cached_property
    def _columns(self) -> Columns:
        return Columns(self.search.topology, self.moves, self.goal.domains)

    @cached_property
    def _totals(self) -> dict[str, Totals]:
        """The demand at the horizon, for each basis."""
        demand = self.search.demand
        check = demand.get_check(self.goal.domains)
        bases = demand.get_growth(CONFIDENCE).bases
        sizes = {basis: check.get_sizes(basis, CONFIDENCE, self.search.last_day) for basis in bases}
        return {basis: Totals(self._columns, demand, self.goal.pools, sizes[basis]) for basis in bases}

    def _list_bounds(self) -> list[Bound]:
        bounds = list(self._columns.iter_exclusions())
        for totals in self._totals.values():
            bounds += totals.iter_bounds()
        return bounds

    def _to_change(self, plan: Array) -> WorkerChange:
        counts = zip(self.moves, plan.tolist(), strict=True)
        return WorkerChange().followed_by(*(move.repeat(count) for move, count in counts if count))

    def _find_failure(self, plan: Array) -> _Failure | None:
        key = tuple(plan.tolist())
        if key not in self._failures:
            change = self._to_change(plan)
            failure = self.search.find_failure(change, self.goal)
            if failure is None and not self.accepts(change):
                failure = _Failure()
            self._failures[key] = failure
        return self._failures[key]

    def _is_valid(self, plan: Array) -> bool:
        return self._find_failure(plan) is None

    def _find_valid_plan(
        self, bounds: list[Bound], costs: Array, limits: Array, ceiling: float
    ) -> Array | None:
        """Solve, check and add to `bounds` until a plan is valid. Return None once plans cost `ceiling` or more."""
        repeats: Counter[object] = Counter()
        for round_number in range(_MAX_ROUNDS):
            plan = solve(bounds, costs, limits)
            if plan is None or plan @ costs >= ceiling:
                return None
            if (failure := self._find_failure(plan)) is None:
                return plan
            if (shortfall := failure.shortfall) is None:
                # Nothing says what is lacking, so ask for a plan that costs a tenth more.
                step = max(0.1 * abs(float(plan @ costs)), 1e-3)
                bounds.append(Bound(np.append(costs, 0 * costs), current=-float(plan @ costs), needed=step))
                continue
            state = (shortfall.domain, shortfall.name, *shortfall.missing.values())
            repeats[state] += 1
            if repeats[state] > _MAX_REPEATS + len(self.search.topology.zones):
                return None
            factor = 2 ** (round_number // 3)  # the steps double every third round
            bounds += self._totals[failure.basis].tighten(shortfall, plan, factor)
        return None

    def find_expansions(self) -> list[WorkerChange]:
        """Return the cheapest valid change that keeps the sizes of the nodes, and any that is cheaper still."""
        if not self.moves:
            return []
        bounds = self._list_bounds()
        # Even a free move costs a little, so that none is made without need, and an uncordon least.
        costs = np.maximum(
            self._costs, [0.001 if m.change.uncordoned else 0.1 * len(m.after) for m in self.moves]
        )
        max_checks = self._count_affordable_checks()
        keeps_size = np.array([move.keeps_size for move in self.moves])
        attempts = [self._limits]
        if not keeps_size.all():
            attempts.insert(0, self._limits * keeps_size)
        plans: list[Array] = []
        for limits in attempts:
            ceiling = (1 - MIN_SAVING) * float(plans[0] @ costs) if plans else math.inf
            plan = self._find_valid_plan(list(bounds), costs, limits, ceiling)
            if plan is None:
                if not plans:
                    continue
                plan = plans[0]  # the further moves may still improve it
            elif plan.sum() >= _MIN_MOVES_TO_TRIM:
                plan = trim(plan, costs, self._is_valid)
            if plan.sum() < max(_MIN_MOVES_TO_TRIM, max_checks):
                plan = improve(plan, bounds, costs, limits, self._is_valid, max_checks)
            plans.append(plan)
        return list(dict.fromkeys(self._to_change(plan) for plan in plans if plan.any()))

    def _count_affordable_checks(self) -> int:
        """Return how many candidates may be scheduled to improve a plan: the more pods, the fewer."""
        demand = self.search.demand
        sizes = demand.get_check().get_sizes(REQUESTS, CONFIDENCE, self.search.last_day)
        pod_count = sum(map(len, demand.placement.nodes.values())) + int(sizes.added_replicas.sum())
        return min(_MAX_IMPROVEMENT_CHECKS, 2 + _IMPROVEMENT_PODS // max(pod_count, 1))

    def find_reduction(self) -> WorkerChange | None:
        """Return the valid change that saves most, or None."""
        if not self.moves:
            return None
        bounds = [*self._list_bounds(), *self._totals[REQUESTS].iter_redundancy_bounds()]
        plan = self._find_valid_plan(bounds, self._costs, self._limits, ceiling=0.0)
        return None if plan is None else self._to_change(plan)

    def describe_needed_size(self) -> str:
        """State the size that is needed, if no move gives a node that is large enough."""
        for totals in self._totals.values():
            if needed := totals.find_needed_size():
                name, amounts = needed
                cores, memory = (amounts[resource] for resource in RESOURCES)
                size = f"{math.ceil(cores)} cores and {math.ceil(memory / 2**30):,} GiB"
                return f"{name} needs at least {size} allocatable on one machine, and no priced size has that"
        return ""
