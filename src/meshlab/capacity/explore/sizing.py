"""Find, for each node pool, the cheapest change of worker count and size that keeps N+1 capacity until the horizon.

A pool has N+1 capacity if its pods still fit after the loss of any one failure domain (node, host, zone or site).

`size_pools` builds the fix in four steps: the workers of each pool, dedicated workers for blockchain nodes that have no
machine, upgrades of disks and links, and what the chains need for their requests. `Headroom` is the input: when, and
why, each pool loses N+1 capacity without a change. An option is one complete alternative for the fix.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from functools import cached_property
from typing import Any

from meshlab.base.messages.warning_note import WarningNote
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_fix import Blocker, ChainPlanner, ChainStep
from meshlab.capacity.explore.chain_layouts import list_variable_chains
from meshlab.capacity.explore.chain_placement import with_machines
from meshlab.capacity.explore.chain_servers import is_paid_monthly, list_spare_workers
from meshlab.capacity.explore.fix_search import FixSearch, Goal, find_future_shortfall
from meshlab.capacity.explore.limits import ConstraintViolation
from meshlab.capacity.explore.pod_limits import plan_limits
from meshlab.capacity.explore.upgrades import apply_upgrades, plan_upgrades
from meshlab.capacity.explore.worker_change import WorkerChange, price_changes
from meshlab.capacity.forecast.chain_machines import list_unplaced_chains, size_chain_machine
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.end_dates import describe_shortfall
from meshlab.capacity.forecast.exhaustion import find_first_limit, find_unknown_storage, list_exhaustions
from meshlab.capacity.forecast.headroom import GROWTH, Headroom, PoolHeadroom
from meshlab.capacity.forecast.overloads import REQUEST_LOAD
from meshlab.capacity.forecast.projection import NETWORK, SINGLE_NODE, count_horizon_days
from meshlab.capacity.forecast.shortfalls import Shortfall
from meshlab.capacity.progress import Progress
from meshlab.model import Machine, Topology, Workload
from meshlab.model.assumptions.scope import NODES
from meshlab.model.hardware.volume_layout import list_client_volumes
from meshlab.model.reference_date import today
from meshlab.model.resolved_design import count_days_until, resolve, without_workloads
from meshlab.model.scheduling.redundancy import DOMAINS, Loss, first_few, group_by_domain
from meshlab.simulate.input_samples import CONFIDENCE
from meshlab.simulate.verdict.end_day import find_end_day
from meshlab.simulate.verdict.headlines import describe_row
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.table import LossTable, get_loss_table

PRICE_SAMPLES = 4_000


@dataclass(frozen=True)
class PoolSizing:
    """The changes that keep one pool's N+1 capacity, cheapest first, once the pools before it have their fix.

    `domains` are the kinds of loss that the pool then survives; none if no change helps. For a pool of status
    ``single-node``, the changes are optional: they would cover its pinned pods too. `advice` is the fix with its price,
    or the reason why a pool that ends has none.
    """

    headroom: PoolHeadroom
    domains: tuple[str, ...]
    options: tuple[WorkerChange, ...] = ()
    advice: str = ""

    @property
    def fix(self) -> WorkerChange | None:
        """The cheapest change, or the smallest if none has a price. None if no change is needed or none helps."""
        return next(iter(self.options), None)

    @property
    def is_optional(self) -> bool:
        """Whether the cluster has N+1 capacity without this pool's fix."""
        return self.headroom.status == SINGLE_NODE

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        return self.headroom.to_dict() | {
            "covered_domains": list(self.domains),
            "advice": self.advice,
            "fix": self.fix and self.fix.to_dict(),
            "options": [option.to_dict() for option in self.options],
        }


@dataclass(frozen=True)
class Sizing:
    """When N+1 capacity ends, and the changes that keep it in every pool until `end`, cheapest first.

    `domains` are the kinds of loss that the cluster, or each of `options`, survives. It lacks a kind that no change of
    the workers covers, such as the loss of the only zone. If several pools need a change, or a chain does, the
    only option combines the fix of each.
    """

    headroom: Headroom
    day: date
    """The date from which growth is projected."""
    end: date
    domains: tuple[str, ...]
    options: tuple[WorkerChange, ...] = ()
    uncovered: tuple[str, ...] = ()
    """The kinds of loss, such as ``zone``, that no change of the workers covers."""
    pools: tuple[PoolSizing, ...] = ()
    demand: ClusterDemand = field(kw_only=True, repr=False, compare=False)
    stages: tuple[tuple[Goal, WorkerChange], ...] = field(default=(), kw_only=True, repr=False)
    """The parts of the fix, other than dedicated workers and upgrades, each with the goal that it meets."""
    request_changes: tuple[ChainStep, ...] = field(default=(), kw_only=True, repr=False)
    """The parts of the fix with which the chains serve their requests, and that which returns their idle servers."""
    blockers: tuple[Blocker, ...] = field(default=(), kw_only=True, repr=False)
    """What the chains do not survive even after the fix."""

    @property
    def losses(self) -> tuple[Loss, ...]:
        """Today's N+1 table, for requests and measured use."""
        return self.demand.get_losses()

    @property
    def fix(self) -> WorkerChange | None:
        """The cheapest change, or the smallest if none has a price. None if no change is needed or none helps."""
        return next(iter(self.options), None)

    @property
    def last_day(self) -> int:
        """The days until the horizon."""
        return (self.end - self.day).days

    @property
    def is_automatic(self) -> bool:
        """Whether autoscalers make the whole fix within their limits."""
        return self.fix is not None and is_left_to_autoscalers(self.demand, self.fix)

    def _get_last_table(self, design: Topology) -> LossTable:
        """Return the table of losses at the horizon."""
        resolved = resolve(design, self.day)
        return get_loss_table(resolved.look_ahead(self.last_day, CONFIDENCE, self.demand.growth_factor))

    @cached_property
    def surplus_lines(self) -> list[str]:
        """The replicas that a chain's level does not need. They also lower downtime, so no order removes them."""
        design, lines = self.demand.design, []
        for chain in list_variable_chains(design, self.day):
            if machines := self._list_surplus_replicas(design.workload(chain)):
                lines.append(
                    f"{chain} keeps N+1 capacity through {self.end} without its replicas on "
                    f"{first_few(machines)}. `explore()` shows what fewer replicas save, and what they add to downtime"
                )
        return lines

    def _list_surplus_replicas(self, chain: Workload) -> list[str]:
        """Return the machines that a chain can spare, from its fullest sites. No site loses its last replica."""
        design = self.demand.design
        counts: Counter[str] = Counter()
        positions = {}
        for machine in map(design.machine, chain.machines):
            positions[machine.name] = counts[machine.site]
            counts[machine.site] += 1
        fullest_first = sorted(filter(positions.get, positions), key=positions.__getitem__, reverse=True)
        candidates = fullest_first[: max(len(positions) - 2, 0)]
        if not candidates or any(step.chain == chain.name for step in self.request_changes):
            return []
        level = get_loss_table(resolve(design, self.day).upgraded).find_kept_level(chain.name)

        def is_needed(index: int) -> bool:
            kept = tuple(name for name in chain.machines if name not in candidates[: index + 1])
            variant = design.with_component(with_machines(chain, kept))
            today = get_loss_table(resolve(variant, self.day).upgraded)
            return not all(
                t.evaluate(chain.name, level).holds for t in (self._get_last_table(variant), today)
            )

        return sorted(candidates[: bisect_left(range(len(candidates)), True, key=is_needed)])

    @cached_property
    def goal(self) -> str:
        """A description of the requirement that the options meet."""
        loss = self._describe_covered_losses()
        if self.fix and self.fix.has_larger_parts:
            enough = "enough storage and bandwidth"
            if unknown := list(find_unknown_storage(self.demand.design)):
                enough += f" (storage is unknown for {first_few(unknown)})"
            lasting = f"{enough} through {self.end}"
            if not self.domains or self.headroom.missing_input:
                return lasting
            loss = f"{enough if self.headroom.basis else lasting}, and {loss}"
        if not self.headroom.basis:
            demand = "requests and use" if self.demand.has_measurements else "requests"
            return f"{loss} at today's {demand} (no growth data)"
        return f"{loss} through {self.end}, with growth at its {100 * CONFIDENCE:.0f}th percentile"

    def _describe_covered_losses(self) -> str:
        """Name the losses that the options survive, and the exceptions."""
        fixed = (self.fix or WorkerChange()).apply_to_machines(self.demand.design)
        table = self._get_last_table(fixed)
        domains = self.domains
        if any(table.find_possible_level(chain) < Level.SITE for chain in table.services):
            domains = tuple(domain for domain in domains if domain in ("node", "host"))
        text = f"N+1 capacity for the loss of any one {' or '.join(domains)}"
        unfixed_pools = [p.headroom.name for p in self.pools if not p.domains and not p.is_optional]
        if self.options and unfixed_pools:
            text += f" outside pool {first_few(unfixed_pools)}"
        if self.headroom.coverage and self.headroom.coverage.missing:
            text += ", for the imported workloads only,"
        unproven = [finding.service for finding in table.evaluate_all() if not finding.holds]
        if names := list(dict.fromkeys((*(blocker.row.service for blocker in self.blockers), *unproven))):
            text += f", except for the requests to {first_few(names)},"
        return text

    @property
    def lines(self) -> list[str]:
        """The result, one sentence per line."""
        lines = [self.headroom.summary, *self.fix_lines, *self.surplus_lines, *self.pool_lines]
        if self.headroom.coverage:
            lines += [note.removesuffix(".") for note in self.headroom.coverage.notes]
        return lines

    @property
    def fix_lines(self) -> list[str]:
        """The fix with its price, and what it does not cover."""
        fix = self.fix
        lines = self._describe_fix(fix) if fix else []
        has_fix = self.stages or self.request_changes or (fix and fix.dedicated)
        is_partly_covered = self.uncovered and self.domains
        is_unfixed = not has_fix and not is_partly_covered
        first = next((pool for pool in self.pools if pool.headroom.limited_by != GROWTH), None)
        if is_unfixed and first and first.headroom.date and first.advice:
            lines.append(f"Fix: {first.advice}")
        lines += [WarningNote(blocker.describe(self.day)) for blocker in self.blockers]
        if is_partly_covered:
            kinds = " or ".join(self.uncovered)
            lines.append(
                f"More workers cannot cover the loss of a {kinds}; the pods need another {kinds} to move to"
            )
        return lines

    def _describe_fix(self, fix: WorkerChange) -> list[str]:
        label = "Expect the autoscaler to" if self.is_automatic else "Fix:"
        lines = [f"{label} {fix.description} ({fix.price}). This gives {self.goal}"]
        if fix.unpriced:
            items = [item.partition(":")[0] for item in fix.unpriced]  # a hint may follow the colon
            lines.append(f"The price excludes {first_few(items)}")
        if self.headroom.quorum_lost:
            lines.append(
                "Workers do not protect etcd: it also needs three voters in separate failure domains"
            )
        return lines

    @property
    def pool_lines(self) -> list[str]:
        """The date and the advice of each pool whose own change is not a part of the fix."""
        required_count = sum(bool(pool.advice) and not pool.is_optional for pool in self.pools)
        lines = []
        for pool in self.pools:
            name = pool.headroom.name
            if pool.is_optional and pool.advice:
                lines.append(f"{pool.headroom.summary}. Optional fix: {pool.advice}")
            elif pool.advice and not pool.fix and required_count > 1:
                is_mentioned = name == self.headroom.first_limit.pool or not pool.headroom.date
                result = "" if is_mentioned else f"{pool.headroom.summary}. "
                lines.append(f"{result}Fix for pool {name}: {pool.advice}")
        return lines

    def find_violations(self, topology: Topology) -> tuple[ConstraintViolation, ...]:
        """Return the N+1 requirement if a variant of the design misses it."""
        if resolve(topology).coverage.reasons(NODES):
            return ()
        violation = self._check_pools(topology) or self._check_chains(topology)
        return (violation,) if violation else ()

    def _check_pools(self, topology: Topology) -> ConstraintViolation | None:
        pools_by_domains: dict[tuple[str, ...], list[str]] = {}
        for pool in self.pools:
            if not pool.is_optional:
                pools_by_domains.setdefault(pool.domains, []).append(pool.headroom.name)
        for domains in filter(None, pools_by_domains):
            check = self.demand.check_variant(topology, domains)
            # If all pools survive the same kinds of loss, the empty name checks them at once.
            names = pools_by_domains[domains] if len(pools_by_domains) > 1 else [""]
            for name in names:
                if shortfall := find_future_shortfall(self.demand, check, self.last_day, name):
                    return self._build_violation(shortfall, topology)
        return None

    def _check_chains(self, topology: Topology) -> ConstraintViolation | None:
        design = resolve(topology, self.day)
        for service in topology.platform.chain_services:
            chain, growth = service.main.name, self.demand.growth_factor
            end = find_end_day(design, chain, None, self.last_day, quantile=CONFIDENCE, growth=growth)
            row = end and end.finding.deciding_row
            # Having only one replica must not reject a variant, or no variants of such a cluster could be compared.
            if row and (row.is_available or row.chain.load.is_known):
                max_load = row.chain.load.max_load
                missing_share = 1 - max_load / max(row.load or 0.0, max_load)
                return ConstraintViolation("n+1", 1, 0, f"by {self.end}, {describe_row(row)}", missing_share)
        return None

    def _build_violation(self, shortfall: Shortfall, topology: Topology) -> ConstraintViolation:
        reason = f"by {self.end}, {describe_shortfall(shortfall, topology)}"
        missing_share = max(
            amount / max(sum(getattr(machine, resource) for machine in topology.machines), amount, 1)
            for resource, amount in shortfall.missing.items()
        )
        return ConstraintViolation("n+1", sum(shortfall.pods.values()), 0, reason, missing_share)

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        return {
            **self.headroom.to_dict(),
            "pools": [pool.to_dict() for pool in self.pools],
            "horizon": str(self.end),
            "covered_domains": list(self.domains),
            "uncovered_domains": list(self.uncovered),
            "fix": self.fix and self.fix.to_dict(),
            "options": [option.to_dict() for option in self.options],
        }


def is_left_to_autoscalers(demand: ClusterDemand, change: WorkerChange) -> bool:
    """Return whether a change only adds nodes to autoscaled pools, within their limits."""
    counts = Counter(demand.pool_by_machine[template.name] for template in change.added)
    is_manual = change.resizes or change.uncordoned or change.dedicated or change.upgrades or change.replicas
    if is_manual or (change.removed and not change.added):
        return False
    return all(
        pool in demand.autoscalers and count <= len(demand.autoscalers[pool].standby)
        for pool, count in counts.items()
    )


def get_shared_demand(demand: ClusterDemand) -> ClusterDemand:
    """Return the demand without the blockchain nodes that get a worker of their own."""
    names = [workload.name for workload in list_unplaced_chains(demand.design)]
    if not names:
        return demand
    return ClusterDemand(without_workloads(demand.design, names), demand.day, demand.growth_factor)


def size_workers(
    topology: Topology,
    *,
    horizon: float,
    day: date | None = None,
    growth: float = 1.0,
    seed: int = 0,
    progress: Progress | None = None,
) -> Sizing:
    """Find the cheapest change that keeps N+1 capacity for `horizon` seconds. See `fix_search` for the method."""
    demand = ClusterDemand(topology, day or today(), growth)
    headroom = find_first_limit(demand, horizon, progress=progress)
    return size_pools(demand, headroom, horizon, seed=seed, progress=progress)


def size_pools(
    demand: ClusterDemand,
    headroom: Headroom,
    horizon: float,
    *,
    seed: int = 0,
    progress: Progress | None = None,
) -> Sizing:
    """Return the result of `size_workers` for a known headroom. Pools are fixed in the order in which they end."""
    topology = demand.topology
    last_day = count_horizon_days(horizon, demand.day)
    end = demand.day + timedelta(last_day)
    all_domains = tuple(dict.fromkeys(domain for domain, _ in group_by_domain(topology, DOMAINS)))
    sampler = PriceSampler(PRICE_SAMPLES, seed, topology=topology)
    if resolve(topology).coverage.reasons(NODES):  # unread nodes may have free capacity
        unsized_pools = tuple(PoolSizing(pool, all_domains) for pool in headroom.pools)
        upgrades = _add_upgrades((), demand, headroom, (), last_day, sampler)
        return Sizing(headroom, demand.day, end, all_domains, upgrades, pools=unsized_pools, demand=demand)
    search = FixSearch(get_shared_demand(demand), last_day, sampler, progress)
    pools: dict[str, PoolSizing] = {}
    stages: list[tuple[Goal, WorkerChange]] = []
    options: tuple[WorkerChange, ...] = ()
    # Optional fixes come last, so that no other fix relies on them.
    for pool in sorted(headroom.pools, key=lambda pool: pool.status == SINGLE_NODE):
        goal, pool_options = _search_pool(search, pool, all_domains)
        fixed_pools = [stage.pools[0] for stage, _ in stages]
        uncovered = all_domains[len(goal.domains) :]
        advice = _advise(pool, pool_options, uncovered, fixed_pools, search.needed_sizes)
        pools[pool.name] = PoolSizing(pool, goal.domains, pool_options, advice)
        if pool_options and pool.status != SINGLE_NODE:
            options = pool_options
            search.accept(options[0])
            stages.append((goal, options[0]))
    if len(stages) > 1:
        stages += _repair_earlier_pools(search, pools)
    dedicated = _size_dedicated_workers(demand, end)
    if len(stages) > 1 or dedicated:
        change = search.accepted_change.followed_by(WorkerChange(dedicated=dedicated))
        options = tuple(price_changes(topology, [change], sampler))
    # A pool that nothing helps does not hide the fix for the others.
    covered = (
        pool.domains for pool in pools.values() if not pool.is_optional and (pool.domains or not options)
    )
    domains = min(covered, key=len, default=all_domains)
    uncovered = all_domains[len(domains) :]
    options = _add_upgrades(options, demand, headroom, domains, last_day, sampler)
    fix = options[0] if options else WorkerChange()
    fix, chain_fix = ChainPlanner(demand, last_day, sampler, fix, domains).plan()
    request_changes = chain_fix.steps
    if returned := _list_returnable_workers(demand, fix):
        request_changes += (ChainStep(0, WorkerChange(removed=returned)),)
        fix = replace(fix, removed=fix.removed + returned)
    if request_changes:
        options = tuple(price_changes(demand.design, [fix], sampler))
    ordered_pools = tuple(
        _advise_on_requests(pools[pool.name], demand.design, request_changes, sampler)
        for pool in headroom.pools
    )
    return Sizing(
        headroom,
        demand.day,
        end,
        domains,
        options,
        uncovered=uncovered,
        pools=ordered_pools,
        demand=demand,
        stages=tuple(stages),
        request_changes=request_changes,
        blockers=chain_fix.blockers,
    )


def _size_dedicated_workers(demand: ClusterDemand, end: date) -> tuple[tuple[Workload, Machine], ...]:
    """Return a worker for each replica of the chains that have no machines, and that start by `end`."""
    dedicated = []
    for workload in list_unplaced_chains(demand.design):
        if not count_days_until(workload.starts, end):
            for _ in range(workload.replicas):
                dedicated.append(size_chain_machine(demand, workload, end, CONFIDENCE))
    return tuple(dedicated)


def _list_returnable_workers(demand: ClusterDemand, fix: WorkerChange) -> tuple[str, ...]:
    """Return the workers that are paid by the month, and that no chain uses today or after the fix."""
    design = demand.design
    if not list_variable_chains(design, demand.day):
        return ()
    idle_today = list_spare_workers(design)
    fixed = fix.apply_to_machines(design)
    idle = (worker for worker in list_spare_workers(fixed) if worker in idle_today)
    return tuple(worker.name for worker in idle if is_paid_monthly(fixed, worker))


def _advise_on_requests(
    pool: PoolSizing, design: Topology, steps: Sequence[ChainStep], sampler: PriceSampler
) -> PoolSizing:
    """Put the changes for a pool's overloaded chains before its other advice."""
    machines = set(pool.headroom.machines)
    chains = {s.main.name for s in design.platform.chain_services if machines.intersection(s.machines)}
    parts = [step.change for step in steps if step.chain in chains]
    if not parts:
        return pool
    [change] = price_changes(design, [WorkerChange().followed_by(*parts)], sampler)
    return replace(
        pool, advice="; ".join(filter(None, (f"{change.description} ({change.price})", pool.advice)))
    )


def _add_upgrades(
    options: tuple[WorkerChange, ...],
    demand: ClusterDemand,
    headroom: Headroom,
    domains: Sequence[str],
    last_day: int,
    sampler: PriceSampler,
) -> tuple[WorkerChange, ...]:
    """Return the options, each with the disks, volumes, links, quotas and pod limits that have to grow."""
    design, exhaustions = demand.design, headroom.exhaustions
    if options and options[0].dedicated:  # new blockchain nodes share their site's uplink
        design = options[0].apply_to_machines(design)
        exhaustions = list_exhaustions(design, demand.day, last_day, demand.growth_factor)
    upgrades = plan_upgrades(design, exhaustions, demand.day)
    changes_media = any(upgrade.medium for upgrade in upgrades)
    if changes_media or (upgrades and any(map(list_client_volumes, design.workloads))):
        # New sizes and media can move a volume to another disk, which may then run out.
        design = apply_upgrades(design, upgrades)
        exhaustions = list_exhaustions(design, demand.day, last_day, demand.growth_factor)
        dates = {(upgrade.subject, upgrade.part): upgrade.needed_by for upgrade in upgrades}
        for upgrade in plan_upgrades(design, exhaustions, demand.day):
            needed_by = max(upgrade.needed_by, dates.get((upgrade.subject, upgrade.part), demand.day))
            upgrades += (replace(upgrade, needed_by=needed_by),)
    changes = [
        replace(option, upgrades=(*upgrades, *plan_limits(demand, option, domains, last_day)))
        for option in options or (WorkerChange(),)
    ]
    if not any(change.upgrades for change in changes):
        return options
    return tuple(price_changes(demand.topology, changes, sampler))


def _search_pool(
    search: FixSearch, pool: PoolHeadroom, all_domains: Sequence[str]
) -> tuple[Goal, tuple[WorkerChange, ...]]:
    """Try to cover every kind of loss, together with the pools that share its pods. If nothing helps, ask for less."""
    nothing_covered = Goal((pool.name,), domains=())
    if pool.limited_by == NETWORK:
        return nothing_covered, ()
    for count in range(len(all_domains), 0, -1):
        goal = Goal((pool.name,), tuple(all_domains[:count]))
        if pool.status == SINGLE_NODE:
            if options := search.find_second_node(goal):
                return goal, options
            continue
        if (shortfall := search.find_shortfall(pool.name, goal.domains)) is None:
            return goal, ()
        with_peers = goal._replace(pools=search.list_peers(shortfall))
        for attempt in dict.fromkeys((with_peers, goal)):
            if options := search.find_options(shortfall, attempt):
                return attempt, options
    return nothing_covered, ()


def _repair_earlier_pools(
    search: FixSearch, pools: dict[str, PoolSizing]
) -> Iterator[tuple[Goal, WorkerChange]]:
    """Check each pool again with all fixes, because the new nodes of one can change where the pods of another run."""
    for name, pool in pools.items():
        if not pool.is_optional:
            goal, options = _search_pool(search, pool.headroom, pool.domains)
            pools[name] = replace(pool, domains=goal.domains)
            if options:
                search.accept(options[0])
                yield goal, options[0]


def _advise(
    pool: PoolHeadroom,
    options: Sequence[WorkerChange],
    uncovered: Sequence[str],
    fixed_pools: Sequence[str],
    needed_sizes: Mapping[str, str],
) -> str:
    if options:
        return f"{options[0].description} ({options[0].price})"
    if not pool.date or (pool.limited_by in (GROWTH, REQUEST_LOAD) and not uncovered):
        return ""
    if pool.limited_by == NETWORK:
        return "connect the workers to the control plane; `meshlab review` shows what blocks them"
    if "node" in uncovered:
        return needed_sizes.get(pool.name, "none was found; check the pods' requests and placement rules")
    if uncovered:
        return f"the pods need another {' or '.join(uncovered)} to move to"
    if not pool.domain and not pool.pending:  # one node runs out by itself
        return "spread the pods more evenly, or raise their requests to their use; the other nodes have room"
    return f"the same as for {first_few(fixed_pools)}" if fixed_pools else ""
