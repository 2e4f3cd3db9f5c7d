"""The total demand and capacity of a node pool over time, after its worst single loss. For plots only.

The N+1 date comes from scheduling each pod, so it can be earlier than the day on which these totals cross.
A basis is what counts as demand: the pods' requests or their measured use. `members` are the names of a pool's nodes.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date
from itertools import accumulate, product
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.capacity.explore.sizing import PoolSizing, Sizing
from meshlab.capacity.explore.worker_change import WorkerChange
from meshlab.capacity.forecast.checks import MEDIAN, ClusterDemand
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.headroom import GROWTH, PoolHeadroom
from meshlab.capacity.forecast.overloads import REQUEST_LOAD
from meshlab.model import Machine
from meshlab.model.resolved_design import count_days_until
from meshlab.model.scheduling import Loss, allocatable

_OTHER_LIMITS = (GROWTH, REQUEST_LOAD)
"""The limits that a pool's totals do not show."""
_QUANTILES = (0.05, MEDIAN, 0.95)
_POINTS = 49
_MAX_COMPARED_LOSSES = 5
"""Only the largest losses can be the worst, and trying every node of a large pool is slow."""


@dataclass(frozen=True)
class PoolTotals:
    """One resource of one pool, in cores or bytes. Days count from `day`.

    `loss` names the lost node, host or zone; it is empty if every loss takes the whole pool. `demand` maps
    ``requests`` and ``measured use`` to three rows over `days`: growth at its 5th, 50th and 95th percentile.
    `history` is the past use of the measured pods, on `history_days`.
    """

    pool: PoolHeadroom
    resource: str
    loss: str
    day: date
    days: NDArray[np.float64]
    demand: dict[str, NDArray[np.float64]]
    capacity: float
    history_days: NDArray[np.float64]
    history: NDArray[np.float64]
    capacity_steps: tuple[float, ...] = ()
    """The capacity after each order of the purchase schedule."""
    machine: str = ""
    """If set, the totals are those of this node and of the pods that cannot leave it."""


class _NodeLoad(NamedTuple):
    """The `share` of a node's resource that its immobile `pods` need at the horizon."""

    share: float
    machine: str
    resource: str
    pods: Counter[str]


def compute_pool_totals(sizing: Sizing, orders: Sequence[WorkerChange] = ()) -> PoolTotals | None:
    """Return the totals of the pool and resource that run out first; None if sizes or requests are unknown."""
    if not sizing.pools or sizing.headroom.missing_input:
        return None
    demand = sizing.demand
    pool = _choose_pool(sizing)
    members = set(pool.headroom.machines) - set(demand.topology.not_ready)
    resources = [pool.headroom.resource] if pool.headroom.resource in RESOURCES else RESOURCES
    last_day = (sizing.end - sizing.day).days

    def compute_load(resource: str, loss: Loss | None) -> float:
        capacity = _sum_capacity(demand.topology.machines, members, loss, resource)
        pods = _count_pods(demand, pool.headroom, loss)
        bases = demand.get_growth(MEDIAN).bases
        needed = max(
            _sum_demand(demand, pods, resource, basis, quantile=MEDIAN, days=last_day) for basis in bases
        )
        return needed / capacity if capacity else 0.0

    losses = _list_largest_losses(sizing, members, resources[0])
    resource, loss = max(product(resources, losses), key=lambda candidate: compute_load(*candidate))
    pool_load = compute_load(resource, loss)
    if not pool_load:
        return None
    pods = _count_pods(demand, pool.headroom, loss)
    machine = ""
    fullest_node = max(_iter_pinned_loads(demand, members, resources, last_day), default=None)
    if fullest_node and fullest_node.share >= pool_load:  # one node runs out before the pool does
        _, machine, resource, pods = fullest_node
        members, loss = {machine}, None
        orders = [replace(change, added=()) for change in orders]

    days = _list_plotted_days(sizing)
    curves = {}
    for basis in demand.get_growth(MEDIAN).bases:
        rows = []
        for quantile in _QUANTILES:
            rows.append([_sum_demand(demand, pods, resource, basis, quantile, days=day) for day in days])
        curves[basis] = np.array(rows)
    history_days, history = _sum_history(demand, pods, resource)
    return PoolTotals(
        pool=pool.headroom,
        resource=resource,
        loss=f"{loss.domain} {loss.name}" if loss else "",
        day=sizing.day,
        days=days,
        demand=curves,
        capacity=_sum_capacity(demand.topology.machines, members, loss, resource),
        history_days=history_days,
        history=history,
        capacity_steps=tuple(
            _sum_changed_capacity(demand, change, members, loss, resource)
            for change in accumulate(orders, WorkerChange.followed_by)
        ),
        machine=machine,
    )


def _choose_pool(sizing: Sizing) -> PoolSizing:
    """Return the pool to plot. Pools that share their pods, and therefore the first fix, are merged into one."""

    def rank(pool: PoolSizing) -> tuple[bool, bool]:
        runs_out = bool(pool.headroom.date) and pool.headroom.limited_by not in _OTHER_LIMITS
        needs_fix = bool(pool.fix) and not pool.is_optional
        return runs_out, needs_fix

    pool = max(sizing.pools, key=rank)
    headroom = pool.headroom
    if headroom.limited_by in _OTHER_LIMITS:
        headroom = replace(headroom, date=None)
    if sizing.stages:
        goal, _ = sizing.stages[0]
        if headroom.name in goal.pools:
            machines = (m for m, name in sizing.demand.pool_by_machine.items() if name in goal.pools)
            headroom = replace(headroom, name=" and ".join(goal.pools), machines=tuple(machines))
    return replace(pool, headroom=headroom)


def _list_largest_losses(sizing: Sizing, members: set[str], resource: str) -> Sequence[Loss | None]:
    """Return the largest losses that take some of the members, but not all; ``[None]`` if there is no such loss."""
    losses = [loss for loss in sizing.losses if 0 < len(members & set(loss.machines)) < len(members)]
    if not losses:
        return [None]
    losses.sort(key=lambda loss: _sum_capacity(sizing.demand.topology.machines, members, loss, resource))
    return losses[:_MAX_COMPARED_LOSSES]


def _list_plotted_days(sizing: Sizing) -> NDArray[np.float64]:
    """Return evenly spaced days, and the days on both sides of each jump in the demand."""
    design, last_day = sizing.demand.design, (sizing.end - sizing.day).days
    dates = [*(step.at for step in design.demand), *(w.starts for w in design.all_workloads)]
    jumps = []
    for text in filter(None, dates):
        day = count_days_until(text, sizing.day)
        jumps += [day, day - 1]
    return np.union1d(np.linspace(0, last_day, _POINTS), np.clip(jumps, 0, last_day))


def _iter_pinned_loads(
    demand: ClusterDemand, members: set[str], resources: Sequence[str], last_day: int
) -> Iterator[_NodeLoad]:
    """Yield the load of each resource of each node that has immobile pods, other than those of every node."""
    topology = demand.topology
    index = demand.placement.cluster.workload_index
    sizes = [
        demand.get_check().get_sizes(basis, MEDIAN, last_day) for basis in demand.get_growth(MEDIAN).bases
    ]
    pinned = {w.name for w in topology.all_workloads if w.mobility == "none" and not w.is_expendable}
    for name in members:
        pods = Counter({w: count for w, count in demand.placement.pods_on(name).items() if w in pinned})
        if all(topology.workload(w).controller in ("daemonset", "static") for w in pods):
            continue
        for resource in resources:
            needed = max(
                sum(getattr(s, resource)[index[w]] * count for w, count in pods.items()) for s in sizes
            )
            if capacity := allocatable(topology.machine(name))[resource]:
                yield _NodeLoad(needed / capacity, name, resource, pods)


def _sum_capacity(machines: Iterable[Machine], members: set[str], loss: Loss | None, resource: str) -> float:
    """Return what is allocatable on the members that the loss leaves; infinite if a size is unknown."""
    remaining = (m for m in machines if m.name in members and not m.unschedulable)
    return math.fsum(
        allocatable(machine)[resource]
        for machine in remaining
        if loss is None or loss.name not in (machine.name, machine.host, machine.zone, machine.site)
    )


def _sum_changed_capacity(
    demand: ClusterDemand, change: WorkerChange, members: set[str], loss: Loss | None, resource: str
) -> float:
    added = tuple(machine for machine in change.added if machine.name in members)
    change = replace(change, added=added, dedicated=(), upgrades=(), replicas=())
    machines = change.apply_to_machines(demand.topology).machines
    added_names = {machine.name for machine in machines if machine.name not in demand.topology}
    return _sum_capacity(machines, members | added_names, loss, resource)


def _count_pods(demand: ClusterDemand, pool: PoolHeadroom, loss: Loss | None) -> Counter[str]:
    """Count the pods that the pool has to run after the loss, by workload."""
    members = set(pool.machines)
    lost = set(loss.machines if loss else ())
    pods: Counter[str] = Counter()
    for workload in demand.topology.all_workloads:
        if workload.is_expendable:
            continue
        nodes = members - lost if workload.controller in ("daemonset", "static") else members
        if workload.name in pool.pending:
            nodes = nodes | {""}  # pods that have no node today
        pods[workload.name] = sum(node in nodes for node in demand.placement.nodes[workload.name])
    lost_for_good = loss.pinned if loss else ()
    return pods - Counter({pinned.workload: pinned.pods for pinned in lost_for_good})


def _sum_demand(
    demand: ClusterDemand, pods: Counter[str], resource: str, basis: str, quantile: float, days: float
) -> float:
    sizes = demand.get_check().get_sizes(basis, quantile, days)
    workloads = demand.topology.all_workloads
    counts = np.array([pods[workload.name] for workload in workloads], float)
    # New replicas are shared out like today's. Those of a workload that starts later count in every pool.
    replicas = np.array([workload.replicas for workload in workloads])
    is_shared = np.array([not workload.is_blockchain for workload in workloads])
    shares = np.where(replicas > 0, counts / replicas.clip(min=1), is_shared)
    return float(getattr(sizes, resource) @ (counts + shares * sizes.added_replicas))


def _sum_history(
    demand: ClusterDemand, pods: Counter[str], resource: str
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the days and the summed use of the measured pods, over the period that all their series cover."""
    measurements = [
        measurement
        for measurement in demand.topology.inputs.measurements
        if measurement.resource == resource and pods[measurement.subject] and measurement.trend.fitted
    ]
    if not measurements:
        return np.zeros(0), np.zeros(0)
    start = max(measurement.times[0] for measurement in measurements)
    end = min(measurement.times[-1] for measurement in measurements)
    times = np.array([time for time in measurements[0].times if start <= time <= end])
    total = np.zeros(len(times))
    for measurement in measurements:
        share = pods[measurement.subject] / max(demand.placement.running(measurement.subject), 1)
        total += min(share, 1.0) * np.interp(times, measurement.times, measurement.values)
    return times / 86_400 - (demand.day - date(1970, 1, 1)).days, total
