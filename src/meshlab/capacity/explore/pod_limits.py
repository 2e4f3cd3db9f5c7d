"""Raise the CPU and memory limits of chain pods, which otherwise cannot use a larger or a half-empty machine.

A pod's need is projected from one or two bases: its requests, and its measured use. Days count from today, and
`last_day` is the horizon. An `Upgrade` of the kind ``limit`` has the workload as `subject` and the resource as `part`.
"""

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import timedelta
from itertools import pairwise
from typing import NamedTuple

from meshlab.capacity.explore.fix_search import find_future_shortfall
from meshlab.capacity.explore.upgrades import Upgrade, apply_upgrades
from meshlab.capacity.explore.worker_change import WorkerChange
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.demand import MEASURED_USE, REQUESTS, RESOURCES
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.model import Topology, Workload
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.resolved_design import count_days_until
from meshlab.model.scheduling import place
from meshlab.simulate.input_samples import CONFIDENCE

_WHOLE_UNITS = {"cores": 1.0, "memory": 2.0**30}
_USABLE_SHARE = {"cores": 1.0, "memory": 0.97}
"""The kernel keeps a few percent of the installed memory, so a pod that requests it all stays Pending."""
_ROUNDING_MARGIN = 1.001
"""The limit of each container is rounded down."""


class _Raise(NamedTuple):
    """A new limit after some days. It comes with the order that has `order_index`, or as an order of its own."""

    days: int
    order_index: int | None
    size: float


def _get_need(demand: ClusterDemand, workload: Workload, resource: str, days: int, basis: str = "") -> float:
    """Return what one pod needs after some days of fast growth, on one basis or on the larger of both."""
    index = demand.placement.cluster.workload_index[workload.name]
    bases = (basis,) if basis else demand.get_growth(CONFIDENCE).bases
    needs = (demand.get_check().get_needs(basis, CONFIDENCE, days) for basis in bases)
    return max(float(getattr(sizes, resource)[index]) for sizes in needs)


def get_lasting_size(demand: ClusterDemand, workload: Workload, days: int) -> dict[str, float]:
    """Return the cores and the memory that a machine must have for one pod, for some days of fast growth."""
    return {
        resource: max(get_pod_limit(workload, resource), _get_need(demand, workload, resource, days))
        / _USABLE_SHARE[resource]
        for resource in RESOURCES
    }


def list_due_limits(demand: ClusterDemand, last_day: int) -> dict[tuple[str, str], int]:
    """Return the days until a chain reaches its limit, by workload and resource, if that is within `last_day`."""
    chains = [w for w in demand.design.workloads if w.is_blockchain and w.machines]
    if not chains:
        return {}
    calculator = RequirementCalculator(demand.design, demand.day)
    due = {}
    for workload in chains:
        for resource in RESOURCES:
            days = _find_first_day(demand, calculator, workload, resource, last_day)
            if days <= last_day:
                due[workload.name, resource] = days
    return due


def _find_first_day(
    demand: ClusterDemand, calculator: RequirementCalculator, workload: Workload, resource: str, last_day: int
) -> int:
    """Return the first day on which a pod uses more than its limit, or a day after `last_day`."""
    limit = get_pod_limit(workload, resource) * _ROUNDING_MARGIN
    is_tabulated = calculator.for_workload(workload, resource).least > 0
    shares = {}  # by basis, the part of the need that the pod really uses
    if limit and is_tabulated:
        shares[REQUESTS] = calculator.get_used_share(workload, resource)
    # Without its own series, a pod's "measured use" is the vendor's whole minimum, which is not what it uses.
    measured = {(use.workload, use.resource) for use in demand.get_growth(CONFIDENCE).pod_use}
    if limit and (workload.name, resource) in measured:
        shares[MEASURED_USE] = 1.0

    def is_short(days: int) -> bool:
        return any(
            share * _get_need(demand, workload, resource, days, basis) > limit
            for basis, share in shares.items()
        )

    first_short_day = bisect_left(range(last_day + 1), True, key=is_short)
    return max(first_short_day, count_days_until(workload.starts, demand.day))


def plan_limits(
    demand: ClusterDemand, change: WorkerChange, domains: Sequence[str], last_day: int
) -> tuple[Upgrade, ...]:
    """Return the limits that last for `last_day` days on the changed machines.

    A pod also gets what was added to all its machines, unless its pool then lacks N+1 capacity.
    """
    due = list_due_limits(demand, last_day)
    if not (due or change.resizes):
        return ()
    variant = change.apply_to_machines(demand.design)
    upgrades = []
    for workload in (w for w in demand.design.workloads if w.is_blockchain and w.machines):
        for resource in RESOURCES:
            is_limited = workload.is_designed_chain or get_pod_limit(workload, resource)
            added = min(
                getattr(variant[name], resource) - getattr(demand.design[name], resource)
                for name in workload.machines
            )
            is_due = (workload.name, resource) in due
            if not is_limited or not (added > 0 or is_due):
                continue
            needed_by = demand.day + timedelta(due.get((workload.name, resource), last_day))
            upgrade = Upgrade("limit", workload.name, resource, 0.0, needed_by, resources=(resource,))
            size = _choose_limit(demand, variant, upgrade, added, domains, last_day)
            if size > get_pod_limit(workload, resource) * _ROUNDING_MARGIN:
                upgrades.append(replace(upgrade, size=size))
                variant = apply_upgrades(variant, upgrades[-1:])
    return tuple(upgrades)


def _choose_limit(
    demand: ClusterDemand,
    variant: Topology,
    upgrade: Upgrade,
    added: float,
    domains: Sequence[str],
    last_day: int,
) -> float:
    """Return a limit that lasts, with what was `added` if the pools allow it; at most what the machines hold."""
    workload, resource = variant.workload(upgrade.subject), upgrade.part
    need = _get_need(demand, workload, resource, last_day)
    maximum = min(_get_max_request(variant, name, resource) for name in workload.machines)
    unit = _WHOLE_UNITS[resource]
    rounded = math.ceil(need / unit) * unit
    bought = _round_down((getattr(workload, resource) or need) + added, resource)
    pools = {demand.pool_by_machine[name] for name in workload.machines if name in demand.pool_by_machine}
    generous, modest = min(max(bought, rounded), maximum), min(rounded, maximum)
    for size in dict.fromkeys((generous, modest)):
        check = demand.check_variant(apply_upgrades(variant, [replace(upgrade, size=size)]), domains)
        if not any(find_future_shortfall(demand, check, last_day, pool) for pool in pools):
            return size
    return min(round(need, 3), maximum)


def _get_max_request(topology: Topology, machine: str, resource: str) -> float:
    """Return the most that one pod can request on a machine, in whole units; infinite if its size is unknown."""
    usable = _USABLE_SHARE[resource] * getattr(topology[machine], resource)
    if not usable:
        return math.inf
    return _round_down(min(place(topology).allocatable(machine)[resource], usable), resource)


def _round_down(amount: float, resource: str) -> float:
    return amount // _WHOLE_UNITS[resource] * _WHOLE_UNITS[resource]


def schedule_limits(
    demand: ClusterDemand, limits: Sequence[Upgrade], orders: Sequence[tuple[int, WorkerChange]]
) -> list[tuple[int, WorkerChange]]:
    """Add the raises of `limits` to a purchase schedule, whose `orders` are changes with the days until they are due.

    Each resize of a pod's machines raises its limit to what lasts until the next resize. The last raises it in full.
    """
    orders = list(orders)
    for limit in limits:
        # A resize is brought forward if the pod outgrows its machine before.
        orders = [(_find_full_day(demand, limit, change, days), change) for days, change in orders]
    raises: dict[tuple[int, str], list[Upgrade]] = {}
    for limit in limits:
        workload = demand.design.workload(limit.subject)
        resizes = [
            (days, index) for index, (days, change) in enumerate(orders) if _list_resized(change, workload)
        ]
        for days, index, size in _iter_raises(demand, limit, sorted(resizes)):
            step = replace(limit, size=size, needed_by=demand.day + timedelta(days))
            if index is None:
                raises.setdefault((days, workload.name), []).append(step)
            else:
                _, change = orders[index]
                orders[index] = (days, change.followed_by(WorkerChange(upgrades=(step,))))
    return [*orders, *((days, WorkerChange(upgrades=tuple(steps))) for (days, _), steps in raises.items())]


def _list_resized(change: WorkerChange, workload: Workload) -> list[str]:
    """Return the machines of a workload that a change resizes."""
    return [name for _, names in change.resizes for name in names if name in workload.machines]


def _find_full_day(demand: ClusterDemand, limit: Upgrade, change: WorkerChange, days: int) -> int:
    """Return the day, at most `days`, on which a pod outgrows one of the machines that a change resizes."""
    workload = demand.design.workload(limit.subject)
    machines = _list_resized(change, workload)
    maximum = min((_get_max_request(demand.design, name, limit.part) for name in machines), default=math.inf)
    if limit.size <= maximum:
        return days
    return bisect_left(
        range(days), True, key=lambda day: _get_need(demand, workload, limit.part, day) > maximum
    )


def _iter_raises(
    demand: ClusterDemand, limit: Upgrade, resizes: Sequence[tuple[int, int]]
) -> Iterator[_Raise]:
    """Yield the raises that lead to a limit. `resizes` has the day and the index of each order that resizes."""
    workload = demand.design.workload(limit.subject)
    first_day = (limit.needed_by - demand.day).days
    steps: list[tuple[int, int | None]] = list(resizes)
    if all(first_day < days for days, _ in resizes):  # the first raise cannot wait for a resize
        steps.insert(0, (first_day, None))
    size = get_pod_limit(workload, limit.part)
    for (days, index), (next_days, _) in pairwise(steps):
        need = _round_down(_get_need(demand, workload, limit.part, next_days - 1), limit.part)
        if days < next_days and first_day < next_days and need > size:
            size = need
            yield _Raise(days, index, size)
    last_days, last_index = steps[-1]
    yield _Raise(last_days, last_index, limit.size)
