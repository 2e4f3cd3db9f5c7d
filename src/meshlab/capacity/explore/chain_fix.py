"""Find the orders with which each chain keeps its level of survival until the horizon, at fast growth.

The loop finds the first day on which the table of losses fails a chain, takes the deciding row, and applies the first
proposed change that improves this row. It ends when no day fails. If no change helps, it asks less of that chain.

A further site can save servers: with two sites, each must carry the whole peak, and with three only half of it. So the
loop first runs for each chain alone, once for each `_Strategy`, and then for all chains with their cheapest ones.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from functools import cache
from typing import NamedTuple

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore import chain_changes
from meshlab.capacity.explore.chain_changes import MAX_REPLICAS
from meshlab.capacity.explore.chain_servers import ServerCatalogue
from meshlab.capacity.explore.fix_search import find_future_shortfall
from meshlab.capacity.explore.upgrades import Upgrade, plan_upgrades
from meshlab.capacity.explore.worker_change import NewReplica, WorkerChange, price_changes
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.exhaustion import list_exhaustions
from meshlab.model import Topology
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.simulate.input_samples import CONFIDENCE
from meshlab.simulate.requests.model import ChainRequests, Demand
from meshlab.simulate.verdict.end_day import EndDay, find_end_day
from meshlab.simulate.verdict.headlines import describe_condition, describe_effect
from meshlab.simulate.verdict.losses import NO_LOSS, Level, Loss
from meshlab.simulate.verdict.row import LossRow, Problem, Resource, Status
from meshlab.simulate.verdict.table import get_loss_table

_MAX_NEW_SITES = 6
_IDLE_RATE = 1e-6
_MIN_GAIN = 0.01
_LINK_KINDS = ("network", "uplink")


class ChainStep(NamedTuple):
    """A `change` that is needed after some `days`, so that `chain` survives a `loss`."""

    days: int
    change: WorkerChange
    chain: str = ""
    loss: Loss = NO_LOSS


class Blocker(NamedTuple):
    """A `row` that fails from a `day` on, and that no order helps. `idle_row` is set if idle replicas fail too."""

    day: date
    row: LossRow
    idle_row: LossRow | None

    def describe(self, today: date) -> str:
        """Return a sentence on why no order helps, with the setting to change."""
        row = self.row
        since = f" from {self.day}" if self.day > today else ""
        return f"No order helps {row.service} {describe_condition(row.loss)}{since}: {self._advise()}"

    def _advise(self) -> str:
        row, idle = self.row, self.idle_row
        if idle and idle.bottleneck.resource is not Resource.ROUTE:
            key = "max-latency" if idle.problem is Problem.MAX_LATENCY else "request-timeout"
            remedy = "raise that, or shorten `service-time` or the network path"
            return f"even idle replicas exceed its `{key}`, so {remedy}"
        if chain_changes.count_missing_replicas(row) > MAX_REPLICAS:
            return f"it needs over {MAX_REPLICAS} more replicas, so check its request rate and its limit"
        if row.loss.kind in ("site", "provider"):
            return f"no other {row.loss.kind} has a server for it, so add one with `offers`"
        return f"{describe_effect(row)}, and no server or upgrade that the spec allows changes that"


@dataclass(frozen=True)
class ChainFix:
    """The `steps` that the chains need, earliest first, and the `blockers` that remain after them."""

    steps: tuple[ChainStep, ...] = ()
    blockers: tuple[Blocker, ...] = ()


class _Strategy(NamedTuple):
    """The sites that may get replicas, by default all, and more CPU that is tried before any replica."""

    sites: frozenset[str] | None = None
    larger_pods: WorkerChange = WorkerChange()


@dataclass(eq=False)
class ChainPlanner:
    """Plans the chains of a demand for `last_day` days, given the `fix` of its pools and disks.

    That fix must keep covering the loss of the `domains`. `prices` replaces the servers that the spec offers.
    """

    demand: ClusterDemand
    last_day: int
    sampler: PriceSampler
    fix: WorkerChange = WorkerChange()
    domains: Sequence[str] = ()
    prices: Mapping[NewReplica, float] | None = None

    def __post_init__(self) -> None:
        # A limit or a link that the fix raises later would hide that the requests need it sooner.
        later = [
            u
            for u in self.fix.upgrades
            if u.kind in ("limit", *_LINK_KINDS) and u.needed_by > self.demand.day
        ]
        self._start = self.fix.without_upgrades(later).apply_to_machines(self.demand.design)
        self._build = cache(self._apply_changes)
        self._get_servers = cache(self._list_servers)
        # None stands for what N+1 asks, which can rise with the replicas and the workloads of a Service.
        self._levels: dict[str, Level | None] = {}
        today = get_loss_table(resolve(self.demand.design, self.demand.day).upgraded)
        for service in self._start.platform.chain_services:
            name = service.main.name
            self._levels[name] = None
            if name in today.services and today.find_kept_level(name) > today.get_required_level(name):
                self._levels[name] = today.find_kept_level(name)

    def plan(self) -> tuple[WorkerChange, ChainFix]:
        """Return the fix with the chains' steps, without a price, and those steps."""
        found = self._follow({chain: self._choose_strategy(chain) for chain in self._levels})
        if not found.steps:
            return self.fix, found
        steps = self._merge([*found.steps, *self._iter_link_steps(found.steps)])
        raised = {upgrade.target: upgrade.size for step in steps for upgrade in step.change.upgrades}
        outdone = [u for u in self.fix.upgrades if u.target in raised and u.size <= raised[u.target]]
        fix = self.fix.without_upgrades(outdone).followed_by(*(step.change for step in steps))
        return fix, replace(found, steps=steps)

    def list_replica_sets(self, chain: str) -> list[tuple[NewReplica, ...]]:
        """Return the further replicas that suffice for one chain: in its own sites, and then in more of them."""
        plans = (plan for _, plan in self._iter_spreads(chain, WorkerChange()) if not plan.blockers)
        return [_combine(plan.steps).replicas for plan in plans]

    def _apply_changes(self, changes: tuple[WorkerChange, ...]) -> Topology:
        return changes[-1].apply_to_machines(self._build(changes[:-1])) if changes else self._start

    def _resolve(self, steps: Sequence[ChainStep]) -> ResolvedDesign:
        return resolve(self._build(tuple(step.change for step in steps)), self.demand.day)

    def _get_date(self, days: int) -> date:
        return self.demand.day + timedelta(days)

    def _follow(self, strategies: Mapping[str, _Strategy]) -> ChainFix:
        """Run the loop for some chains."""
        levels = {chain: self._levels[chain] for chain in strategies}
        steps: list[ChainStep] = []
        blockers = []
        days = 0
        while first := self._find_first_end(steps, levels, days):
            chain, end = first
            # The model has each step from the first day on, so a step's side effect can show before its date.
            days = max(days, end.days)
            row = end.finding.deciding_row
            assert row is not None
            idle_row = self._find_idle_failure(row, steps, end.days)
            for change in self._iter_proposals(chain, end, row, strategies[chain], steps):
                trial = [*steps, ChainStep(days, change, chain, row.loss)]
                if self._helps(trial, row, end.days, fails_when_idle=idle_row is not None):
                    steps = trial
                    break
            else:
                blockers.append(Blocker(self._get_date(days), row, idle_row))
                steps = [step for step in steps if (step.chain, step.days) != (chain, days)]
                if row.loss.level:
                    levels[chain] = Level(row.loss.level - 1)
                else:
                    del levels[chain]
        return ChainFix(tuple(steps), tuple(blockers))

    def _find_first_end(
        self, steps: Sequence[ChainStep], levels: Mapping[str, Level | None], first_day: int = 0
    ) -> tuple[str, EndDay] | None:
        """Return the chain that fails first after some steps, or any that fails by `first_day`."""
        design, last_day, first = self._resolve(steps), self.last_day, None
        for chain, level in levels.items():
            end = find_end_day(
                design, chain, level, last_day, quantile=CONFIDENCE, growth=self.demand.growth_factor
            )
            if end:
                first, last_day = (chain, end), end.days - 1
                if end.days <= first_day:
                    break
        return first

    def _iter_proposals(
        self, chain: str, end: EndDay, row: LossRow, strategy: _Strategy, steps: Sequence[ChainStep]
    ) -> Iterator[WorkerChange]:
        """Yield the changes for a row, in the order of preference."""
        own = [step.change for step in steps if step.chain == chain]
        allowed = MAX_REPLICAS - sum(len(change.replicas) for change in own)
        can_enlarge_pods = strategy.larger_pods not in (WorkerChange(), *own)
        if chain_changes.count_missing_replicas(row) > allowed and not can_enlarge_pods:
            return
        yield from chain_changes.iter_upgrades(row, self.demand.design, self._get_date(end.days))
        if not allowed or row.bottleneck.resource in (Resource.UPLINK, Resource.PROXY):
            return
        if strategy.larger_pods.upgrades and strategy.larger_pods not in own:
            yield strategy.larger_pods
        taken = [replica.machine for replica in _combine(steps).replicas if not replica.is_bought]
        offered = self._get_servers(row.chain.service.workload_names, _list_hardware_changes(steps, chain))
        servers = [
            server
            for server in offered
            if (server.is_bought or server.machine not in taken)
            and (strategy.sites is None or server.machine.site in strategy.sites)
        ]
        # The replicas for the worst loss help against the smaller ones too, so one step can add them all.
        for short in dict.fromkeys((max(end.finding.rows, key=chain_changes.count_missing_replicas), row)):
            count = min(chain_changes.choose_batch_size(short, self.last_day - end.days), allowed)
            yield chain_changes.choose_replicas(short, servers, count, end.finding.level)
        # Only a replica in one particular site may help, such as that near the users.
        for site in dict.fromkeys(server.machine.site for server in servers):
            at_site = [server for server in servers if server.machine.site == site]
            yield chain_changes.choose_replicas(row, at_site, 1, end.finding.level)

    def _look_ahead(self, steps: Sequence[ChainStep], days: int) -> ResolvedDesign:
        return self._resolve(steps).look_ahead(days, CONFIDENCE, self.demand.growth_factor)

    def _find_idle_failure(self, row: LossRow, steps: Sequence[ChainStep], days: int) -> LossRow | None:
        """Return a row without any load, if it has its replicas and still fails. More capacity cannot help it."""
        if _lacks_capacity(row):
            return None
        design = self._look_ahead(steps, days)
        idle = ChainRequests(
            row.cluster.before_failures, row.chain.service, Demand(_IDLE_RATE, design=design)
        )
        idle_row = LossRow(idle, row.cluster, row.losses, design.coverage)
        return idle_row if idle_row.status is Status.FAILS else None

    def _helps(self, steps: Sequence[ChainStep], row: LossRow, days: int, fails_when_idle: bool) -> bool:
        """Return whether the last step improves a row. Further steps may be needed until it holds."""
        if steps[-1].change == WorkerChange():
            return False
        rows = get_loss_table(self._look_ahead(steps, days)).list_rows(row.service, row.loss.level)
        after = next(other for other in rows if row.loss in other.losses)
        if fails_when_idle:
            return self._find_idle_failure(after, steps, days) is None
        if steps[-1].change.replicas and not _lacks_capacity(row):
            return after.status is not Status.FAILS or _is_faster(after, row)
        if len(after.survivors) > len(row.survivors):
            return True
        if steps[-1].change.replicas:
            # Their peer traffic can overfill the uplink, which the next step enlarges.
            return after.bottleneck.resource is Resource.UPLINK
        has_less_load = (after.load or 0.0) < (row.load or 0.0)
        return (
            has_less_load or after.bottleneck != row.bottleneck or after.failed_fraction < row.failed_fraction
        )

    def _list_servers(self, members: Sequence[str], changes: tuple[WorkerChange, ...]) -> list[NewReplica]:
        """Return the servers for the workloads of a Service, cheapest first, once the fix and some changes are made."""
        prices = dict(self.prices or {})
        if self.prices is None:
            design = self.fix.followed_by(*changes).apply_to_machines(self.demand.design)
            catalogue = ServerCatalogue(self.demand, design, self.last_day, self.sampler)
            for member in members:
                # Another workload of the Service gets replicas only where the main one has no server.
                places = {server.machine.place for server in prices}
                for server, usd in catalogue.list_priced(design.workload(member)).items():
                    is_unchanged = server.is_bought or server.machine in self.demand.design.workers
                    if is_unchanged and server.machine.place not in places:
                        prices[server] = usd
        return sorted(prices, key=lambda server: (server.is_bought, prices[server]))

    def _choose_strategy(self, chain: str) -> _Strategy:
        """Return the strategy that leaves the fewest blockers, then the cheapest, then that with the most sites."""
        first = self._find_first_end((), {chain: self._levels[chain]})
        if first is None:
            return _Strategy()
        _, (days, finding) = first
        row = finding.deciding_row
        assert row is not None
        larger_pods = chain_changes.iter_larger_pods(
            row, self.fix, self.last_day - days, self._get_date(days)
        )
        changes = (WorkerChange(), *filter(self._leaves_capacity_for_pods, larger_pods))
        if len(changes) == 1 and row.bottleneck.resource is Resource.REPLICAS:
            servers = self._get_servers(row.chain.service.workload_names, ())
            if {server.machine.site for server in servers} <= self._get_sites(chain):
                return _Strategy()
        plans: dict[_Strategy, ChainFix] = {}
        for change in changes:
            plans |= reversed(list(self._iter_spreads(chain, change)))
        if len(plans) == 1:
            return next(iter(plans))

        def rank(strategy: _Strategy) -> tuple[object, ...]:
            plan = plans[strategy]
            [change] = price_changes(self._start, [_combine(plan.steps)], self.sampler)
            lowest = min((blocker.row.loss.level or 0 for blocker in plan.blockers), default=math.inf)
            return -lowest, math.inf if change.monthly is None else round(change.monthly), change.cores

        return min(plans, key=rank)

    def _get_sites(self, chain: str) -> frozenset[str]:
        machines = self._start.platform.get_service(chain).machines
        return frozenset(self._start.machine(name).site for name in machines)

    def _iter_spreads(self, chain: str, larger_pods: WorkerChange) -> Iterator[tuple[_Strategy, ChainFix]]:
        """Yield the plan for a chain's own sites, and then those with more of the cheapest ones."""
        service = self._start.platform.get_service(chain)
        sites = own_sites = self._get_sites(chain)
        for _ in range(_MAX_NEW_SITES + 1):
            strategy = _Strategy(sites, larger_pods)
            plan = self._follow({chain: strategy})
            yield strategy, plan
            used = {replica.machine.site for replica in _combine(plan.steps).replicas}
            if not plan.blockers and not (used and sites - own_sites <= used):
                return
            servers = self._get_servers(service.workload_names, _list_hardware_changes(plan.steps, chain))
            others = (server.machine.site for server in servers)
            if (site := next((site for site in others if site not in sites), None)) is None:
                return
            sites |= {site}

    def _leaves_capacity_for_pods(self, change: WorkerChange) -> bool:
        """Return whether the other pods still fit after a loss. A larger pod takes the capacity that they move to."""
        demand = self.demand
        variant = self.fix.followed_by(change).apply_to_machines(demand.design)
        check = demand.check_variant(variant, self.domains or ("node",))
        machines = (name for limit in change.upgrades for name in variant.workload(limit.subject).machines)
        pools = {demand.pool_by_machine[name] for name in machines if name in demand.pool_by_machine}
        return not any(find_future_shortfall(demand, check, self.last_day, pool) for pool in pools)

    def _iter_link_steps(self, steps: Sequence[ChainStep]) -> Iterator[ChainStep]:
        """Yield the ports and uplinks for peer traffic: those of the fix, and those that the new replicas outgrow."""
        demand = self.demand
        upgrades = [upgrade for upgrade in self.fix.upgrades if upgrade.kind in _LINK_KINDS]
        if additions := [step for step in steps if step.change.replicas]:
            design = self._resolve(additions).spec
            exhaustions = list_exhaustions(design, demand.day, self.last_day, demand.growth_factor)
            uplinks = [item for item in exhaustions if item.resource.endswith("uplink")]
            for upgrade in plan_upgrades(design, uplinks, demand.day):
                local = (
                    s for s in additions if any(r.machine.site == upgrade.subject for r in s.change.replicas)
                )
                earliest = self._get_date(next(local, additions[0]).days)
                upgrades.append(replace(upgrade, needed_by=max(upgrade.needed_by, earliest)))
        for upgrade in upgrades:
            yield ChainStep((upgrade.needed_by - demand.day).days, WorkerChange(upgrades=(upgrade,)))

    def _merge(self, steps: Sequence[ChainStep]) -> tuple[ChainStep, ...]:
        """Upgrade each part once, on its first date and to its last size, and join a chain's replicas of one day."""
        largest: dict[object, Upgrade] = {}
        for upgrade in sorted(_combine(steps).upgrades, key=lambda upgrade: upgrade.size):
            resources = (*largest.get(upgrade.target, upgrade).resources, *upgrade.resources)
            largest[upgrade.target] = replace(upgrade, resources=tuple(dict.fromkeys(resources)))
        merged: dict[object, ChainStep] = {}
        for position, step in enumerate(sorted(steps, key=lambda step: step.days)):
            if step.change.replicas:
                earlier = merged.get((step.chain, step.days), step._replace(change=WorkerChange()))
                merged[step.chain, step.days] = step._replace(change=earlier.change.followed_by(step.change))
            elif due := [largest.pop(u.target) for u in step.change.upgrades if u.target in largest]:
                upgrades = tuple(replace(upgrade, needed_by=self._get_date(step.days)) for upgrade in due)
                merged[position] = step._replace(change=replace(step.change, upgrades=upgrades))
        used_sites = {machine.site for machine in self._start.machines}

        def get_turn(step: ChainStep) -> tuple[int, bool]:
            """An uplink precedes the replicas of its day, unless the site gets its first server from them."""
            return step.days, not any(upgrade.subject in used_sites for upgrade in step.change.upgrades)

        return tuple(sorted(merged.values(), key=get_turn))


def _lacks_capacity(row: LossRow) -> bool:
    return not row.is_available or (row.load or 0.0) > row.chain.load.max_load


def _is_faster(after: LossRow, before: LossRow) -> bool:
    """Return whether clearly fewer answers are late. Replicas far from the users lower the load without that."""
    if before.problem is Problem.MAX_LATENCY:
        return after.measure_p99_s() < (1 - _MIN_GAIN) * before.measure_p99_s()
    return after.failed_fraction < (1 - _MIN_GAIN) * before.failed_fraction


def _list_hardware_changes(steps: Sequence[ChainStep], chain: str) -> tuple[WorkerChange, ...]:
    """Return the changes to a chain's servers, which a new server has too if it is a copy."""
    changes = (step.change for step in steps if step.chain == chain)
    return tuple(c for c in changes if any(upgrade.kind in ("limit", "network") for upgrade in c.upgrades))


def _combine(steps: Sequence[ChainStep]) -> WorkerChange:
    return WorkerChange().followed_by(*(step.change for step in steps))
