"""Search for the changes of worker count and size that remove a pool's shortfall."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import compress

from meshlab.model import InputError, Machine, Topology
from meshlab.model.instances import instance_type
from meshlab.model.scheduling import allocatable, place
from meshlab.model.scheduling.compiled import CompiledCluster
from meshlab.model.scheduling.excepted_pods import find_equipped_nodes, selects_by_hostname
from meshlab.planning.capacity.checks import CapacityCheck, ClusterDemand
from meshlab.planning.capacity.demand import RESOURCES
from meshlab.planning.capacity.shortfalls import Shortfall
from meshlab.planning.cost.instance_choices import estimate_instance_price, is_burstable, list_priced_types
from meshlab.planning.cost.price_sampling import PriceSampler
from meshlab.planning.explore import workers
from meshlab.planning.explore.limits import CONFIDENCE
from meshlab.planning.explore.worker_change import WorkerChange, price_changes, rank_changes
from meshlab.planning.progress import Progress, StepCounter

_MAX_GROUPS = 3
_KEPT_OPTIONS = 3
"""A trial is abandoned once it costs more than this many finished ones."""
_MAX_PODS_FOR_FULL_SEARCH = 1_000
_MAX_QUICK_TRIALS = 3
_MAX_TRIMMED_WORKERS = 30


def find_future_shortfall(
    demand: ClusterDemand, check: CapacityCheck, days: int, pool: str
) -> Shortfall | None:
    """Return a shortfall that remains after some days of fast growth, even with the pods spread evenly."""
    shortfalls = (
        check.find_shortfall(basis, CONFIDENCE, days, pool, rebalanced=True)
        for basis in demand.get_growth(CONFIDENCE).bases
    )
    return next(filter(None, shortfalls), None)


@dataclass(frozen=True)
class _Trial:
    """Resize `group` to `size`, then add copies of it, of the type `added_type` if that is given.

    `resize_usd` and `worker_usd` (per new worker) are monthly estimates, infinite if there is no price.
    `worker_count` estimates the new workers.
    """

    group: tuple[Machine, ...]
    size: str = "1x"
    added_type: str = ""
    resize_usd: float = 0.0
    worker_usd: float = math.inf
    worker_count: int = 0

    @property
    def only_copies_nodes(self) -> bool:
        return self.size == "1x" and not self.added_type

    def estimate_usd(self, worker_count: int) -> float:
        return self.resize_usd + (worker_count * self.worker_usd if worker_count else 0.0)


class FixSearch:
    """Finds the changes for one pool after another, each on top of those accepted before.

    The nodes that could take the Pending pods are tried as they are, with new workers of every priced type, and resized
    to every larger priced type. Without prices, they are resized to the next larger sizes. Workers are added until
    every loss is survived, and then dropped again while that still holds.

    Trials run in the order of their estimated cost. For a large cluster the search is quick: it runs only the most
    promising trials and drops no workers again. Every option is checked by placing all pods, but the search is greedy:
    it can miss a cheaper mix of sizes, and never removes a node.
    """

    def __init__(
        self, demand: ClusterDemand, last_day: int, sampler: PriceSampler, progress: Progress | None
    ) -> None:
        self._demand = demand
        self._last_day = last_day
        self._sampler = sampler
        self._progress = progress
        self._topology = demand.topology
        self._new_machine_pools: dict[str, str] = {}
        self._is_quick = sum(w.replicas for w in self._topology.all_workloads) > _MAX_PODS_FOR_FULL_SEARCH
        self.accepted_change = WorkerChange()

    def accept(self, change: WorkerChange, pool: str) -> None:
        """Make a pool's change the starting point of further searches."""
        self._topology = change.apply_to_machines(self._topology)
        self._new_machine_pools = self._assign_new_machines(self._topology, pool)
        self.accepted_change = self.accepted_change.followed_by(change)

    def _assign_new_machines(self, variant: Topology, pool: str) -> dict[str, str]:
        names = (machine.name for machine in variant.machines if machine.name not in self._demand.topology)
        return dict.fromkeys(names, pool) | self._new_machine_pools

    def _build_check(self, variant: Topology, pool: str, domains: Sequence[str]) -> CapacityCheck:
        if variant is not self._demand.topology and place(self._demand.topology).overcommitted:
            variant = workers.rebalance(variant)  # as `WorkerChange.apply` will
        return self._demand.check_variant(variant, domains, self._assign_new_machines(variant, pool))

    def find_shortfall(
        self, pool: str, domains: Sequence[str], variant: Topology | None = None
    ) -> Shortfall | None:
        """Return a pool's shortfall at the horizon, by default with the accepted changes."""
        check = self._build_check(variant or self._topology, pool, domains)
        return find_future_shortfall(self._demand, check, self._last_day, pool)

    def find_second_node(self, pool: str, machine: str, domains: Sequence[str]) -> tuple[WorkerChange, ...]:
        """Return the change that lets a pool of one node survive its loss."""
        template = self._topology.machine(machine)
        if not workers.has_known_size(template):
            return ()
        change = self._run_trial(_Trial((template,)), pool, domains, math.inf, [template])
        return tuple(price_changes(self._topology, [change] if change else [], self._sampler))

    def find_options(self, shortfall: Shortfall, domains: Sequence[str]) -> tuple[WorkerChange, ...]:
        """Return the changes that leave the shortfall's pool without any, cheapest first."""
        trials = sorted(
            self._iter_trials(shortfall),
            key=lambda trial: (not trial.only_copies_nodes, trial.estimate_usd(trial.worker_count)),
        )
        steps = StepCounter(len(trials), self._progress)
        changes: list[WorkerChange] = []
        costs: list[float] = []
        for number, trial in enumerate(trials):
            steps.begin(f"N+1 of {shortfall.pool} with {trial.added_type or trial.size}")
            is_promising = not costs or trial.estimate_usd(trial.worker_count) < min(costs)
            if self._is_quick and changes and (number >= _MAX_QUICK_TRIALS or not is_promising):
                break
            budget_usd = math.inf if trial.only_copies_nodes else _find_budget(costs)
            if costs and math.isinf(trial.resize_usd) and instance_type(trial.size):
                continue  # a type without a price, while others have one
            if change := self._run_trial(trial, shortfall.pool, domains, budget_usd, []):
                changes.append(change)
                costs += filter(math.isfinite, [trial.estimate_usd(len(change.added))])
        steps.end()
        return rank_changes(self._topology, price_changes(self._topology, changes, self._sampler))

    def _iter_trials(self, shortfall: Shortfall) -> Iterator[_Trial]:
        cluster = self._demand.placement.cluster
        names = {shortfall.exhausted_machine, *shortfall.usable_machines} - {""}
        for workload in shortfall.pods:
            names.update(self._list_usable_names(cluster, workload))
        machines = self._select_templates(self._topology, names)
        groups = workers.group_by_size(machines)
        for group in (*groups[:_MAX_GROUPS], *([machines] if len(groups) > 1 else [])):
            yield from self._iter_group_trials(tuple(group), shortfall)

    def _list_usable_names(self, cluster: CompiledCluster, name: str) -> list[str]:
        """Return the machines that a workload's pods could use."""
        template = cluster.templates[cluster.workload_index[name]]
        workload = template.workload
        if workload.mobility == "none" and workload.machines and all(workload.bound):
            return list(workload.machines)
        return list(
            compress(cluster.names, find_equipped_nodes(cluster, template) & template.tolerated_nodes)
        )

    def _select_templates(self, topology: Topology, names: set[str]) -> list[Machine]:
        """Return the machines of known size. A tainted control plane is left out if there are others."""
        machines = [m for m in topology.machines if m.name in names and workers.has_known_size(m)]
        schedulable = {machine.name for machine in workers.list_schedulable_machines(topology)}
        return [machine for machine in machines if machine.name in schedulable] or machines

    def _iter_group_trials(self, group: tuple[Machine, ...], shortfall: Shortfall) -> Iterator[_Trial]:
        machine = group[0]
        is_one_type = all(other.instance_type == machine.instance_type for other in group)
        priced_types = [
            candidate
            for candidate in (
                list_priced_types(machine, self._topology, self._sampler) if is_one_type else []
            )
            if candidate.name != machine.instance_type
            and (
                "cores" not in shortfall.resources
                or is_burstable(candidate.name) <= is_burstable(machine.instance_type)
            )
        ]
        current_type = instance_type(machine.instance_type)
        larger_types = [
            candidate.name
            for candidate in priced_types
            if current_type
            and candidate.cores >= current_type.cores
            and candidate.memory >= current_type.memory
            and (candidate.cores, candidate.memory) != (current_type.cores, current_type.memory)
        ]
        accessories_usd = self._estimate_accessories(machine) if priced_types else 0.0
        trials = [_Trial(group), *(_Trial(group, added_type=candidate.name) for candidate in priced_types)]
        trials += [
            _Trial(group, size) for size in dict.fromkeys((*larger_types, *workers.list_larger_sizes(group)))
        ]
        for trial in trials:
            with suppress(InputError):  # the size does not exist
                yield self._estimate(trial, shortfall, accessories_usd)

    def _get_price(self, machine: Machine) -> float:
        usd = estimate_instance_price(machine, self._topology, self._sampler)
        return math.inf if usd is None else usd

    def _estimate_accessories(self, machine: Machine) -> float:
        """Return the monthly cost of a new worker's disks, addresses and traffic."""
        [change] = price_changes(self._topology, [WorkerChange(added=(machine,))], self._sampler)
        return max((change.monthly or 0.0) - self._get_price(machine), 0.0)

    def _estimate(self, trial: _Trial, shortfall: Shortfall, accessories_usd: float) -> _Trial:
        """Return a trial with its estimates, by arithmetic on the shortfall."""
        machine = trial.group[0]
        resized = machine if trial.size == "1x" else workers.resize_machine(machine, trial.size)
        worker = workers.resize_machine(machine, trial.added_type) if trial.added_type else resized
        remaining_count = sum(
            not shortfall.domain
            or getattr(other, "name" if shortfall.domain == "node" else shortfall.domain) != shortfall.name
            for other in trial.group
        )
        uncovered_share = max(
            (
                1 - remaining_count * (getattr(resized, resource) - getattr(machine, resource)) / amount
                for resource, amount in shortfall.missing.items()
                if amount and resource in shortfall.resources
            ),
            default=1.0,
        )
        # New workers spread over the failure domains, so some of them are lost too.
        spread_factor = len(trial.group) / remaining_count if remaining_count else 1.0
        worker_count = max(uncovered_share, 0.0) * _count_workers(shortfall, worker) * spread_factor
        prices = (self._get_price(resized), self._get_price(machine))
        resize_usd = len(trial.group) * (prices[0] - prices[1]) if math.isfinite(max(prices)) else math.inf
        return replace(
            trial,
            resize_usd=0.0 if resized is machine else resize_usd,
            worker_usd=self._get_price(worker) + accessories_usd,
            worker_count=math.ceil(worker_count),
        )

    def _run_trial(
        self, trial: _Trial, pool: str, domains: Sequence[str], budget_usd: float, added: list[Machine]
    ) -> WorkerChange | None:
        """Add workers to `added` until every loss is survived. Return None if that fails or exceeds the budget."""
        names = tuple(machine.name for machine in trial.group)
        if trial.estimate_usd(int(trial.size == "1x")) > budget_usd:
            return None
        try:
            resized_topology = workers.with_worker_size(self._topology, trial.size, names)
        except InputError:  # a host is too small
            return None

        def add(templates: Sequence[Machine]) -> Topology:
            return workers.add_workers(resized_topology, templates)[0]

        max_workers = max(workers.MAX_WORKERS, 4 * len(resized_topology.workers))
        attempts: Counter[object] = Counter()
        while shortfall := self.find_shortfall(pool, domains, variant := add(added)):
            state = (shortfall.domain, shortfall.name, *shortfall.missing.values())
            attempts[state] += 1
            templates = self._find_templates(resized_topology, variant, shortfall, trial)
            # Topology spread can need a node in every zone before one more pod is scheduled.
            if not templates or attempts[state] > 2 + len(variant.zones):
                return None
            needed = _count_workers(shortfall, templates[0])
            # Half steps keep a fix minimal. A quick search takes whole steps, and at least 2 % of the new workers.
            step = max(1, len(added) // 50, math.ceil(needed) if self._is_quick else math.floor(needed / 2))
            if (
                len(variant.workers) + max(needed, 1) > max_workers
                or trial.estimate_usd(len(added) + step) > budget_usd
            ):
                return None
            added = [*added, *workers.pick_least_crowded(variant, templates, step)]
        # Remove added workers that turn out to be unnecessary.
        for template in dict.fromkeys(
            added if len(added) <= _MAX_TRIMMED_WORKERS and not self._is_quick else ()
        ):
            while template in added and len(added) > 1:
                remaining = list(added)
                remaining.remove(template)
                if self.find_shortfall(pool, domains, add(remaining)):
                    break
                added = remaining
        return WorkerChange(trial.size, () if trial.size == "1x" else names, tuple(added))

    def _find_templates(
        self, topology: Topology, variant: Topology, shortfall: Shortfall, trial: _Trial
    ) -> list[Machine]:
        """Return the machines of `topology` of which a copy would reduce a shortfall of its `variant`."""
        cluster = self._demand.placement.cluster
        names = shortfall.usable_machines
        zones: set[str] = set()
        if workload := next(iter(shortfall.pods), ""):
            pod = cluster.templates[cluster.workload_index[workload]]
            if selects_by_hostname(pod) or (
                pod.mobility == "none" and pod.workload.machines and shortfall.homes
            ):
                return []
            names = tuple(self._list_usable_names(cluster, workload))
            zones = (
                {variant.machine(name).zone for name in shortfall.homes} if pod.mobility == "zone" else zones
            )
        machines = self._select_templates(topology, {name for name in names if name in self._demand.topology})
        preferred = {machine.name for machine in trial.group}
        machines = [machine for machine in machines if machine.zone in zones] or machines
        machines = _move_out_of_domain(machines, variant, shortfall)
        # One machine for each size and location is enough.
        distinct = {(m.name in preferred, m.cores, m.memory, m.place, m.host): m for m in reversed(machines)}
        templates = [
            workers.resize_machine(machine, trial.added_type)
            if trial.added_type and machine.name in preferred
            else machine
            for machine in reversed(distinct.values())
        ]
        templates = [
            machine
            for machine in templates
            if all(
                allocatable(machine)[resource] >= amount for resource, amount in shortfall.pod_size.items()
            )
        ]
        preferred_templates = [machine for machine in templates if machine.name in preferred]
        return preferred_templates or ([] if trial.added_type else templates)


def _find_budget(costs: Sequence[float]) -> float:
    return sorted(costs)[_KEPT_OPTIONS - 1] if len(costs) >= _KEPT_OPTIONS else math.inf


def _count_workers(shortfall: Shortfall, machine: Machine) -> float:
    """Estimate how many empty copies of a machine would hold what a shortfall lacks."""
    capacity = allocatable(machine)
    by_amount = max(
        shortfall.missing.get(resource, 0.0) / max(capacity[resource], 1e-3) for resource in RESOURCES
    )
    return max(by_amount, sum(shortfall.pods.values()) / max(capacity["pods"], 1))


def _move_out_of_domain(machines: list[Machine], topology: Topology, shortfall: Shortfall) -> list[Machine]:
    """Return the machines outside a lost host or zone. If there are none, move them to each other location."""
    if shortfall.domain in ("", "node"):
        return machines
    if outside := [machine for machine in machines if getattr(machine, shortfall.domain) != shortfall.name]:
        return outside
    locations = [
        (m.site, m.zone, m.host) for m in topology.machines if getattr(m, shortfall.domain) != shortfall.name
    ]
    locations += [
        (z.site, z.name, "")
        for z in topology.zones
        if shortfall.domain == "zone" and z.name != shortfall.name
    ]
    return [
        replace(machine, zone=zone, host=host)
        for machine in machines
        for site, zone, host in dict.fromkeys(locations)
        if site == machine.site and bool(host) == bool(machine.host)
    ]
