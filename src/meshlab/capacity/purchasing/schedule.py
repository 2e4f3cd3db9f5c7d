"""Split the fix into orders, each placed as late as its delivery and the first sync of its replicas allow.

The fix is the change of workers, disks and replicas that keeps N+1 capacity until the horizon; `Sizing` holds it.
A part of it is needed on the day on which the cluster would lack capacity without that part, at fast growth (the
`CONFIDENCE` quantile of every rate). Its order is due one lead time earlier.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.base.messages.warning_note import WarningNote
from meshlab.capacity.cost.bill import compute_monthly_total, iter_bill_lines
from meshlab.capacity.cost.hardware import count_lead_days, count_sync_days, is_bare_metal
from meshlab.capacity.cost.offers import is_rented
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_changes import MIN_DAYS_BETWEEN_ORDERS, UPGRADE_KINDS
from meshlab.capacity.explore.chain_fix import ChainStep
from meshlab.capacity.explore.fix_search import Goal, check_change
from meshlab.capacity.explore.measures import DAYS_PER_MONTH
from meshlab.capacity.explore.pod_limits import schedule_limits
from meshlab.capacity.explore.sizing import Sizing, get_shared_demand, is_left_to_autoscalers
from meshlab.capacity.explore.upgrades import Upgrade
from meshlab.capacity.explore.worker_change import WorkerChange, price_changes
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.end_dates import EndDateSearch
from meshlab.capacity.forecast.overloads import REQUEST_LOAD
from meshlab.capacity.progress import Progress, StepCounter
from meshlab.model import Machine, Topology
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.resolved_design import count_days_until, resolve
from meshlab.model.scheduling.redundancy import first_few
from meshlab.simulate.input_samples import CONFIDENCE, DEFAULT_SAMPLE_COUNT
from meshlab.simulate.verdict.row import LossRow

_LEAD_TIME_KINDS = {"uplink": "uplink", "volume": "cloud", "quota": "cloud", "measured": "server"}
_MIN_EXTRA_SHARE = 0.02
_MIN_ORDERS, _MAX_ORDERS = 4, 24
_DATED_PODS = 5_000
"""Dating an order schedules every pod several times, so a pool gets this number divided by the pods as orders."""


@dataclass(frozen=True)
class Order:
    """One change and the monthly bill after it, which is None if this or an earlier change has no price.

    An order `is_late` if its lead time is longer than the time left; `order_by` is then the first day of the plan.
    """

    order_by: date
    needed_by: date
    change: WorkerChange
    usd_per_month: float | None
    is_late: bool = False
    is_automatic: bool = False
    chain: str = ""
    """The Service whose requests need it, if any."""
    reason: str = ""
    """Why it adds replicas."""
    extra_usd_per_month: float = 0.0
    """The part of a rented machine's monthly price that pays for `extra_items`, such as its traffic."""
    extra_items: str = ""

    @property
    def description(self) -> str:
        """The change, and whether an autoscaler makes it."""
        return self.change.description + (" (by the autoscaler)" if self.is_automatic else "")

    @property
    def brief(self) -> str:
        """The description for whoever approves the order."""
        return self.change.brief + (" (by the autoscaler)" if self.is_automatic else "")

    @property
    def is_free(self) -> bool:
        """Whether it only changes settings, so that nothing has to be ordered."""
        change = self.change
        return change.monthly == 0 and not (change.purchase or change.unpriced or change.new_workers)

    @property
    def is_rented(self) -> bool:
        """Whether its new or larger machines are paid by the month, so that nothing is bought."""
        change = self.change
        return bool(
            (change.new_workers or change.resizes) and change.monthly and change.purchase == change.setup
        )

    @property
    def buys_hardware(self) -> bool:
        """Whether `purchase_usd` is more than setup fees."""
        return self.change.purchase > self.change.setup

    @property
    def purchase_usd(self) -> float | None:
        """The estimated price of the hardware, with setup fees; None if the change has no price at all."""
        if self.change.purchase:
            return self.change.purchase
        return None if self.change.monthly is None else 0.0

    def __str__(self) -> str:
        return f"By {self.order_by}: {self.description} ({self.change.price})"

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        dates = {"order_by": str(self.order_by), "needed_by": str(self.needed_by)}
        return vars(self) | dates | {"change": self.description, "purchase_usd": self.purchase_usd}


@dataclass(frozen=True)
class Schedule:
    """The orders from `day` to `end`, in the order in which they are needed. Amounts are in USD.

    `bills` has a triple for each change of the monthly bill: the day, the priced part at today's traffic, and its
    daily increase by the growth of traffic. `usd_prepaid` is the part of the purchases that those bills do not
    depreciate by `end`.
    """

    day: date
    end: date
    orders: tuple[Order, ...]
    usd_today: float
    has_unpriced_items: bool
    budget: float | None = None
    bills: tuple[tuple[date, float, float], ...] = ()
    usd_prepaid: float = 0.0
    unpriced: tuple[str, ...] = ()
    is_priced_today: bool = True
    has_planned_workloads: bool = False
    urgent: Order | None = None
    """The order for what fails first."""
    blocker: str = ""
    """What to do instead, if no order helps the chain that fails first."""

    @property
    def usd_after(self) -> float:
        """The priced part of the monthly bill after the last change, at today's traffic."""
        if not self.bills:
            return self.usd_today
        _, usd, _ = self.bills[-1]
        return usd

    @property
    def usd_traffic_growth(self) -> float:
        """What the growth of peer traffic adds to `usd_after` by `end`."""
        if not self.bills:
            return 0.0
        _, _, daily_increase = self.bills[-1]
        return daily_increase * (self.end - self.day).days

    @property
    def usd_purchases(self) -> int:
        """The sum of the orders' hardware prices, each rounded as it is shown."""
        return sum(round(order.change.purchase) for order in self.orders)

    @property
    def usd_depreciation(self) -> int:
        """The part of the purchases that the bills until `end` contain too. `usd_total` counts it once."""
        return round(sum(order.change.purchase for order in self.orders) - self.usd_prepaid)

    def iter_periods(self) -> Iterator[tuple[date, date, float, float]]:
        """Yield the first and the last day of each period between changes, and the monthly bill on both."""
        ends = [*(day for day, _, _ in self.bills[1:]), self.end]
        for (start, usd, increase), end in zip(self.bills, ends, strict=False):
            yield start, end, usd + increase * (start - self.day).days, usd + increase * (end - self.day).days

    @property
    def usd_total(self) -> float:
        """All bills until `end`, with purchases counted in full. It is a lower bound if `has_unpriced_items`."""
        usd_days = sum(
            (end - start).days * (first + last) / 2 for start, end, first, last in self.iter_periods()
        )
        return usd_days / DAYS_PER_MONTH + self.usd_prepaid

    @property
    def budget_date(self) -> date | None:
        """The first day on which the priced part of the bill exceeds the budget."""
        for start, end, first, last in self.iter_periods():
            if self.budget is not None and max(first, last) > self.budget:
                share = 0.0 if first > self.budget else (self.budget - first) / (last - first)
                return start + timedelta(math.ceil(share * (end - start).days))
        return None

    @property
    def budget_status(self) -> str | None:
        """``exceeded``, ``within``, or ``unknown`` if an item has no price. None without a budget."""
        if self.budget is None:
            return None
        if self.budget_date:
            return "exceeded"
        return "unknown" if self.has_unpriced_items else "within"

    @property
    def notes(self) -> list[str]:
        """The total over the horizon, and the `warnings`."""
        total = f"{'at least ' if self.has_unpriced_items else ''}{self.usd_total:,.0f} USD"
        if purchases := self.usd_purchases:
            is_bought = any(order.buys_hardware for order in self.orders)
            total += f", counting {'the estimated hardware price' if is_bought else 'setup fees'} ({purchases:,.0f})"
            if self.usd_depreciation:
                total += f", not its depreciation ({self.usd_depreciation:,})"
        if self.has_unpriced_items and not self.usd_total:
            total = "unknown"
        if self.unpriced:
            total += f"; no price for {first_few(self.unpriced)}"
        return [f"Total through {self.end}: {total}", *self.warnings]

    @property
    def next_order(self) -> str:
        """What to do about whatever fails first, as a sentence; empty if there is nothing."""
        if (order := self.urgent) is None:
            return self.blocker
        # If another order is due earlier, this one is only its chain's next step.
        is_first = all(other.is_automatic or other.order_by >= order.order_by for other in self.orders)
        subject = "" if is_first else f" for {order.chain or 'this'}"
        return f"Next step{subject}, {self._describe_deadline(order)}: {order.brief} ({order.change.price})"

    def _describe_deadline(self, order: Order) -> str:
        """Return ``now``, or by when to order."""
        return "now" if order.order_by == self.day else f"by {order.order_by}"

    @property
    def warnings(self) -> list[str]:
        """How long the budget lasts, and the orders that are due before the next step or arrive too late."""
        notes = [] if self.budget is None else [self._describe_budget()]
        first = _find_first_due(self.orders)
        if first and (self.urgent is None or first.order_by < self.urgent.order_by):
            notes.append(f"Another order is due {self._describe_deadline(first)}: {first.brief}")
        if late := [order for order in self.orders if order.is_late and order.needed_by > self.day]:
            notes.append(
                f"The lead time is too long for the change that is needed by {late[0].needed_by}, "
                "so capacity may be short until it arrives"
            )
        return notes

    def _describe_budget(self) -> str:
        budget = f"The budget of {self.budget:,.0f} USD per month"
        if day := self.budget_date:
            bound = " at the latest" if self.has_unpriced_items else ""
            if any(increase for _, _, increase in self.bills):
                bound += ", with the growth of peer traffic, which the orders' bills leave out"
            return (
                f"{budget} is not enough today" if day == self.day else f"{budget} runs out on {day}{bound}"
            )
        if self.has_unpriced_items:
            return f"{budget} cannot be checked: the whole bill is unknown until every item has a price"
        return f"{budget} covers the bill through {self.end}"

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        return {
            "orders": [order.to_dict() for order in self.orders],
            "next_order": self.next_order,
            "usd_per_month_today": self.usd_today,
            "has_unpriced_items": self.has_unpriced_items,
            "unpriced": list(self.unpriced),
            "usd_total": self.usd_total,
            "budget": self.budget,
            "budget_status": self.budget_status,
            "budget_date": self.budget_date and str(self.budget_date),
            "notes": self.notes,
        }


def build_schedule(
    sizing: Sizing, budget: float | None = None, *, seed: int = 0, progress: Progress | None = None
) -> Schedule:
    """Date each part of the fix by the day on which the cluster would lack capacity without it, at fast growth."""
    day = sizing.day
    topology = sizing.demand.design
    sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, seed, topology=topology)
    designs = {day: topology}
    orders: list[Order] = []
    ordered = WorkerChange()
    is_priced = True
    dated_changes = _iter_dated_changes(sizing, StepCounter(0, progress))
    for days, change, chain, loss in sorted(dated_changes, key=_get_turn):
        needed_by = day + timedelta(days)
        [change] = price_changes(topology, [change], sampler)
        before, topology = topology, change.apply_to_machines(topology)
        designs[needed_by] = topology
        ordered = ordered.followed_by(change)
        is_automatic = _is_automatic(sizing.demand, change, ordered)
        lead_days = 0 if is_automatic else _get_lead_days(change, before, topology, sampler)
        lead_days += _get_sync_days(change, topology)
        is_priced = is_priced and change.monthly is not None
        bill = compute_monthly_total(resolve(topology, needed_by).topology, sampler)
        order_by = needed_by - timedelta(min(lead_days, days))
        condition = f" if one {loss.kind} is lost" if loss.kind else ""
        order = Order(
            order_by,
            needed_by,
            change,
            usd_per_month=bill.monthly.mid if is_priced else None,
            is_late=lead_days > days,
            is_automatic=is_automatic,
            chain=chain,
            reason=f"to serve its requests{condition}" if change.replicas else "",
        )
        orders.append(_add_extra_costs(order, before, topology, sampler) if order.is_rented else order)
    bills, missing = _list_bills(designs, sizing, sampler)
    missing += [item for order in orders for item in order.change.unpriced]
    missing += [f"order {number}" for number, order in enumerate(orders, 1) if order.change.monthly is None]
    design = sizing.demand.design
    today = compute_monthly_total(resolve(design, day).topology, sampler)
    start_days = (count_days_until(workload.starts, day) for workload in design.all_workloads)
    urgent, blocker = _choose_next_step(sizing, orders)
    return Schedule(
        day,
        sizing.end,
        orders=tuple(orders),
        usd_today=today.monthly.mid,
        has_unpriced_items=bool(missing),
        budget=budget,
        bills=tuple(bills),
        usd_prepaid=sum(_compute_prepaid(order, sizing.end, sampler) for order in orders),
        unpriced=tuple(dict.fromkeys(item.partition(":")[0] for item in missing)),
        is_priced_today=not today.missing,
        has_planned_workloads=any(0 < days <= sizing.last_day for days in start_days),
        urgent=urgent,
        blocker=blocker,
    )


def _find_first_due(orders: Sequence[Order]) -> Order | None:
    manual_orders = (order for order in orders if not order.is_automatic)
    return min(manual_orders, key=lambda order: order.order_by, default=None)


def _choose_next_step(sizing: Sizing, orders: Sequence[Order]) -> tuple[Order | None, str]:
    """Return the order for the bottleneck that the headline names, or else why there is none."""
    headroom = sizing.headroom
    if headroom.first_limit.limited_by != REQUEST_LOAD:
        return _find_first_due(orders), ""
    overload = headroom.overloads[0]
    row = overload.finding.deciding_row
    assert row is not None
    for blocker in sizing.blockers:
        is_no_larger = (blocker.row.loss.level or 0) <= (row.loss.level or 0)
        is_no_later = blocker.day <= (overload.date or overload.earliest)
        if blocker.row.service == row.service and is_no_larger and is_no_later:
            return None, blocker.describe(sizing.day)
    own = [order for order in orders if order.chain == overload.workload]
    exact = [order for order in orders if _removes_bottleneck(order, row)]
    return _find_first_due(exact or own or orders), ""


def _removes_bottleneck(order: Order, row: LossRow) -> bool:
    members, (resource, place) = row.chain.service.workload_names, row.bottleneck
    if resource not in UPGRADE_KINDS:
        return order.chain in members and all(upgrade.kind == "limit" for upgrade in order.change.upgrades)
    kind = UPGRADE_KINDS[resource]
    return any(
        upgrade.kind == kind and upgrade.subject in (place, *members) for upgrade in order.change.upgrades
    )


def _get_turn(step: ChainStep) -> tuple[int, bool]:
    """On one day, storage comes last: a replica stops for a new disk, so the added replicas must already serve."""
    changes_storage = any(upgrade.kind in ("disk", "volume") for upgrade in step.change.upgrades)
    return step.days, changes_storage and not step.change.replicas


def _is_automatic(demand: ClusterDemand, change: WorkerChange, ordered: WorkerChange) -> bool:
    """Return whether autoscalers make a change, counting all workers that were `ordered` for its pools so far."""
    pools = {demand.pool_by_machine[template.name] for template in change.added}
    added_so_far = tuple(
        machine for machine in ordered.added if demand.pool_by_machine[machine.name] in pools
    )
    return is_left_to_autoscalers(demand, replace(change, added=added_so_far))


def _add_extra_costs(order: Order, before: Topology, after: Topology, sampler: PriceSampler) -> Order:
    """Return the order with what it adds to other items of the bill than machines, if that is worth naming."""
    increases: dict[str, NDArray[np.float64]] = {}
    for_machines = sampler.zeros()
    for sign, topology in ((-1, before), (1, after)):
        for line in iter_bill_lines(topology, sampler):
            if line.unit == "server" or line.item.startswith(("EC2 ", "machine")):
                for_machines = for_machines + sign * line.monthly
            else:
                increases[line.item] = increases.get(line.item, sampler.zeros()) + sign * line.monthly
    total = (order.change.monthly or 0.0) - float(np.median(for_machines))
    share = total / (order.change.monthly or math.inf)
    # An item that is the whole price is the machine itself.
    if total < 1 or not _MIN_EXTRA_SHARE < share < 1 - _MIN_EXTRA_SHARE:
        return order
    medians = {item: float(np.median(samples)) for item, samples in increases.items()}
    largest = max(medians, key=medians.__getitem__)
    items = largest if medians[largest] > 0.99 * sum(medians.values()) else f"{largest} and smaller items"
    return replace(order, extra_usd_per_month=total, extra_items=items)


def _list_bills(
    designs: Mapping[date, Topology], sizing: Sizing, sampler: PriceSampler
) -> tuple[list[tuple[date, float, float]], list[str]]:
    """Return `Schedule.bills` and the unpriced items. A bill changes with the design, and when a workload starts."""
    design = sizing.demand.design
    last_day = max(sizing.last_day, 1)
    grown = PriceSampler(
        sampler.count, sampler.seed, topology=design, traffic_days=last_day * sizing.demand.growth_factor
    )
    starts = {sizing.day + timedelta(count_days_until(w.starts, sizing.day)) for w in design.all_workloads}
    bills = []
    missing: list[str] = []
    for day in sorted({*designs, *(start for start in starts if start <= sizing.end)}):
        design = designs.get(day, design)
        running = resolve(design, day).topology
        bill = compute_monthly_total(running, sampler)
        has_peer_traffic = any(workload.is_blockchain for workload in running.workloads)
        last_bill = compute_monthly_total(running, grown) if has_peer_traffic else bill
        daily_increase = (last_bill.monthly.mid - bill.monthly.mid) / last_day
        bills.append((day, bill.monthly.mid, daily_increase))
        missing += bill.missing
    return bills, missing


def _compute_prepaid(order: Order, end: date, sampler: PriceSampler) -> float:
    """Return the part of a purchase that the bills until `end` do not contain as depreciation."""
    purchase = order.change.purchase - order.change.setup
    monthly = min(max(order.change.monthly or 0.0, 0.0), purchase / sampler.get_median_price("server-life"))
    depreciation = monthly * (end - order.needed_by).days / DAYS_PER_MONTH
    return order.change.setup + max(purchase - depreciation, 0.0)


def summarize_purchases(sizing: Sizing, schedule: Schedule) -> tuple[list[str], list[str]]:
    """Return the sentences of the answer, which are the N+1 result and the next step, and those that qualify it."""
    headline, *remarks = sizing.headroom.sentences
    answer, details = [headline], sizing.lines[1:]
    if schedule.next_order:
        answer.append(schedule.next_order)
    elif sizing.fix_lines:
        answer.append(details[0])
    if schedule.orders and not sizing.is_automatic:
        details[0] = f"The schedule gives {sizing.goal}"
    notes = (*map(WarningNote, remarks), *schedule.notes, *details)
    return answer, [line for line in dict.fromkeys(notes) if line not in answer]


def _iter_dated_changes(sizing: Sizing, steps: StepCounter) -> Iterator[ChainStep]:
    """Yield the parts of the fix, each with the days until it is needed."""
    if sizing.fix is None:
        return
    demand = get_shared_demand(sizing.demand)
    parts = [part for stage in sizing.stages for part in _date_parts(demand, *stage, sizing.last_day, steps)]
    dated = [upgrade for step in sizing.request_changes for upgrade in step.change.upgrades]
    upgrades = sizing.fix.without_upgrades(dated).upgrades
    limits = [upgrade for upgrade in upgrades if upgrade.kind == "limit"]
    yield from (ChainStep(days, change) for days, change in schedule_limits(sizing.demand, limits, parts))
    for (workload, machine), count in Counter(sizing.fix.dedicated).items():
        days = count_days_until(workload.starts, sizing.day)
        yield ChainStep(days, WorkerChange(dedicated=((workload, machine),) * count))
    for batch in _batch_upgrades([upgrade for upgrade in upgrades if upgrade.kind != "limit"]):
        yield ChainStep((batch[0].needed_by - sizing.day).days, WorkerChange(upgrades=tuple(batch)))
    yield from sizing.request_changes


def _batch_upgrades(upgrades: Sequence[Upgrade]) -> list[list[Upgrade]]:
    """Split upgrades into at most `_MAX_ORDERS` batches. A volume that grows with its disk stays in that batch."""
    batch_size = max(math.ceil(len(upgrades) / _MAX_ORDERS), 1)
    batches: list[list[Upgrade]] = []
    for upgrade in upgrades:
        follows_disk = upgrade.kind == "volume" and not upgrade.resources
        if not batches or (len(batches[-1]) >= batch_size and not follows_disk):
            batches.append([])
        batches[-1].append(upgrade)
    return batches


def _date_parts(
    demand: ClusterDemand, goal: Goal, change: WorkerChange, last_day: int, steps: StepCounter
) -> list[tuple[int, WorkerChange]]:
    """Split a change, and date each part by the first day on which the parts before it no longer suffice."""
    pod_count = max(sum(map(len, demand.placement.nodes.values())), 1)
    parts = _split(change, min(max(_DATED_PODS // pod_count, _MIN_ORDERS), _MAX_ORDERS))
    bases = demand.get_growth(CONFIDENCE).bases  # requests, and measured use if there is any
    dated_parts: list[tuple[int, WorkerChange]] = []
    first_day = 0
    for number, part in enumerate(parts):
        steps.begin(f"order {number + 1} of {len(parts)} for pool {goal.pools[0]}")
        check = check_change(demand, WorkerChange().followed_by(*parts[:number]), goal.domains)
        search = EndDateSearch(check, bases, last_day, steps)
        days = last_day
        for pool in goal.pools:
            if (end := search.find_first_day(pool, bases, CONFIDENCE, first_day, days)) is not None:
                days = end
        first_day = days
        if dated_parts and days - dated_parts[-1][0] < MIN_DAYS_BETWEEN_ORDERS:
            days, earlier_part = dated_parts.pop()
            part = earlier_part.followed_by(part)
        dated_parts.append((days, part))
    return dated_parts


def _split(change: WorkerChange, max_batches: int) -> list[WorkerChange]:
    """Return the uncordons, each resize, and then the new workers in batches."""
    parts = [WorkerChange(uncordoned=change.uncordoned)] if change.uncordoned else []
    parts += [WorkerChange(size, names) for size, names in change.resizes]
    added = _interleave_locations(change.added)
    batches = np.array_split(np.arange(len(added)), max_batches)
    return parts + [WorkerChange(added=tuple(added[n] for n in batch)) for batch in batches if len(batch)]


def _interleave_locations(machines: Sequence[Machine]) -> list[Machine]:
    """Order new workers so that every zone and host gets its share at the same rate."""
    totals = Counter((machine.place, machine.host) for machine in machines)
    counts: Counter[tuple[str, str]] = Counter()
    ranked = []
    for machine in machines:
        location = (machine.place, machine.host)
        progress = (counts[location] + 0.5) / totals[location]
        ranked.append((progress, machine))
        counts[location] += 1
    return [machine for _, machine in sorted(ranked, key=lambda pair: pair[0])]


def _get_sync_days(change: WorkerChange, after: Topology) -> int:
    """Return how long a change's replicas sync before they serve: new ones unattended, and those on new hardware."""
    new_chains = {replica.workload for replica in change.replicas} | {w.name for w, _ in change.dedicated}
    chains = (workload for workload in map(after.workload, new_chains) if workload.is_blockchain)
    syncs = [estimate_recovery(after, chain).unattended for chain in chains]
    for upgrade in (upgrade for upgrade in change.upgrades if upgrade.kind in ("disk", "network")):
        machine = after.machine(upgrade.subject)
        if is_bare_metal(machine, after) if upgrade.kind == "disk" else is_rented(machine, after):
            chains = (w for w in after.workloads if w.is_blockchain and machine.name in w.machines)
            syncs += [estimate_recovery(after, chain, machine.name).resync for chain in chains]
    return max(map(count_sync_days, syncs), default=0)


def _get_lead_days(change: WorkerChange, before: Topology, after: Topology, sampler: PriceSampler) -> int:
    """Return the longest lead time of a change's parts."""
    machines = (*change.new_workers, *(after.machine(name) for _, names in change.resizes for name in names))
    machines += tuple(after.machine(u.subject) for u in change.upgrades if u.kind in ("disk", "network"))
    kinds = {_LEAD_TIME_KINDS[u.kind] for u in change.upgrades if u.kind in _LEAD_TIME_KINDS}
    if len(after.hosts) > len(before.hosts):
        kinds.add("server")
    return count_lead_days(machines, kinds, after, sampler)
