"""Find the first day on which anything runs out: N+1 capacity, or a disk, volume, link or quota.

An `Exhaustion` dates the end of one such resource: `date` at median growth, and `earliest` and `latest` at fast and at
slow growth. Each is None if it is beyond the horizon. A `Headroom` is the N+1 result of `find_headroom`.
"""

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from datetime import date, timedelta

import numpy as np

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_size
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.forecast.chain_machines import list_unplaced_chains
from meshlab.capacity.forecast.checks import MEDIAN, ClusterDemand
from meshlab.capacity.forecast.consumption import ResourceConsumption, sample_consumption
from meshlab.capacity.forecast.demand import scales_by_replicas
from meshlab.capacity.forecast.fits import fits
from meshlab.capacity.forecast.forecast import compute_days_left, pick_quantiles
from meshlab.capacity.forecast.headroom import GROWTH, Exhaustion, Headroom, PoolHeadroom
from meshlab.capacity.forecast.projection import count_horizon_days, find_headroom
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.capacity.progress import Progress
from meshlab.model import Machine, Topology, Workload
from meshlab.model.assumptions.platform_notes import list_shared_services
from meshlab.model.chains.load import describe_unknown_loads
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.components import is_specified
from meshlab.model.hardware.disks import find_volume_disk
from meshlab.model.health.loads import format_in_unit, list_loads
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.imported_chains import list_chains
from meshlab.model.resolved_design import count_days_until, resolve, without_workloads
from meshlab.model.scheduling import place
from meshlab.model.scheduling.redundancy import first_few
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.loading import load_growth_table
from meshlab.model.tables.metrics import MIN_FREE_FRACTION
from meshlab.simulate.input_samples import CONFIDENCE, DEFAULT_SAMPLE_COUNT, GrowthSampler

_HOLDING = ("holds", "no-growth-data")
_INTERVAL = (0.05, MEDIAN, 0.95)
_ADVICE = {
    "data size": "add `size` and `growth` rows to the growth table, or supply `usage`",
    "data growth": "add a `growth` row to the growth table, or supply more `usage`",
    "disk size": "set the machines' `disks`",
}


def find_first_limit(demand: ClusterDemand, horizon: float, progress: Progress | None = None) -> Headroom:
    """Return the N+1 result, whose `first_limit` is a disk, volume, link or quota if that runs out earlier."""
    headroom = find_headroom(demand, horizon, progress=progress)
    last_day = count_horizon_days(horizon, demand.day)
    exhaustions = list_exhaustions(demand.design, demand.day, last_day, demand.growth_factor)
    pools = (_limit_pool(pool, exhaustions, demand.day) for pool in headroom.pools)
    headroom = replace(
        headroom,
        exhaustions=exhaustions,
        omissions=(*_iter_request_omissions(demand), *_iter_omissions(demand.design, exhaustions)),
        unknown_loads=describe_unknown_loads(demand.chain_loads),
        pools=tuple(sorted(pools, key=lambda pool: pool.date or date.max)),
    )
    limit = _find_earlier_limit(headroom, demand) if exhaustions else headroom
    unknown = describe_unknown_sizes(demand, last_day)
    if unknown or headroom.unproven_chains:
        headroom, limit = (_mark_unknown(result, unknown, demand) for result in (headroom, limit))
    return headroom.with_first_limit(limit) if exhaustions else headroom


def describe_unknown_sizes(demand: ClusterDemand, last_day: int) -> str:
    """Describe the chains that start within `last_day` days, and whose storage is unknown."""
    return describe_unknown_storage(resolve(demand.design, demand.day + timedelta(last_day)).topology)


def _mark_unknown(headroom: Headroom, unknown: str, demand: ClusterDemand) -> Headroom:
    """Withdraw every claim that nothing runs out, for the cluster and for the pools of the chains that lack an input.

    `unknown` replaces such an answer, and is added to any other. An answer already names its unproven chains.
    """
    design = demand.design
    chains = (*find_unknown_storage(design), *headroom.unproven_chains)
    machines = {name for chain in chains for name in design.workload(chain).machines}
    pools = tuple(
        replace(pool, status="unknown", summary=unknown or pool.summary)
        if pool.status in _HOLDING and machines.intersection(pool.machines)
        else pool
        for pool in headroom.pools
    )
    if headroom.status not in _HOLDING:
        return replace(headroom, pools=pools, remarks=tuple(filter(None, (*headroom.remarks, unknown))))
    return replace(headroom, pools=pools, status="unknown", answer=unknown or headroom.answer)


def _find_first_date(*dates: date | None) -> date | None:
    return min(filter(None, dates), default=None)


def _find_earlier_limit(headroom: Headroom, demand: ClusterDemand) -> Headroom:
    """Return an N+1 result with the status and the dates of its first exhaustion, if those are earlier."""
    exhaustions = headroom.exhaustions
    headroom = replace(
        headroom,
        earliest=_find_first_date(headroom.earliest, *(item.earliest for item in exhaustions)),
        latest=_find_first_date(headroom.latest, *(item.latest for item in exhaustions)),
    )
    first = exhaustions[0]
    answer = _describe(first, demand.day)
    if first.date is None or (headroom.date and headroom.date <= first.date):
        return replace(headroom, remarks=(*headroom.remarks, answer))
    remarks = headroom.remarks if headroom.status in _HOLDING else (headroom.answer, *headroom.remarks)
    return replace(
        headroom,
        status="lost" if first.date == demand.day else "ends",
        answer=answer,
        remarks=remarks,
        date=first.date,
        days=float((first.date - demand.day).days),
        resource=first.resource,
        limited_by=GROWTH,
        pool=demand.pool_by_machine.get(first.subject, ""),
        domain="",
        pending=(),
    )


def _limit_pool(pool: PoolHeadroom, exhaustions: Sequence[Exhaustion], day: date) -> PoolHeadroom:
    """End a pool that has enough CPU and memory on the day on which something else runs out on one of its nodes."""
    first = next((item for item in exhaustions if item.date and item.subject in pool.machines), None)
    if first is None or pool.status not in _HOLDING:
        return pool
    return replace(
        pool,
        status="lost" if first.date == day else "ends",
        summary=_describe(first, day),
        date=first.date,
        earliest=min(first.earliest, pool.earliest or date.max),
        latest=first.latest,
        resource=first.resource,
        limited_by=GROWTH,
    )


def _describe(item: Exhaustion, day: date) -> str:
    limit = humanize_size(item.limit) if item.unit == "B" else format_in_unit(item.limit, item.unit)
    users = "" if item.users == (item.subject,) else f" for {first_few(item.users)}"
    subject = f"The {item.name} ({limit}{users})"
    if item.date is None:
        return f"{subject} runs out on {item.earliest} if growth is at the top of its range"
    if item.date == day:
        return f"{subject} is too {'low' if item.unit in ('IOPS', 'B/s') else 'small'} today"
    spread = (
        "" if item.earliest == item.latest else f" ({item.earliest} to {item.latest or 'beyond the horizon'})"
    )
    return f"{subject} runs out on {item.date}{spread}"


def list_exhaustions(
    design: Topology, day: date, last_day: int, growth: float, *, with_compute: bool = False
) -> tuple[Exhaustion, ...]:
    """Return what may run out within `last_day` days, earliest first; CPU and memory only `with_compute`.

    The samples are always the same, so that every analysis gives the same dates. A workload counts from its start.
    """
    design = without_workloads(design, [workload.name for workload in list_unplaced_chains(design)])
    sampler = GrowthSampler(load_growth_table(design), DEFAULT_SAMPLE_COUNT, seed=0, day=day)
    traffic_sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, seed=0, topology=design) if with_compute else None
    starts = {0, *(count_days_until(workload.starts, day) for workload in design.all_workloads)}
    chains = {chain.name for chain in list_chains(design)}
    found: dict[tuple[str, str], Exhaustion] = {}
    for start in sorted(start for start in starts if start <= last_day):
        topology = resolve(design, day + timedelta(start)).topology
        shortages = {
            (item.subject, item.resource): item
            for item in iter_present_shortages(topology, day, day + timedelta(start))
        }
        for consumption in sample_consumption(topology, sampler, traffic_sampler):
            key = (consumption.subject, consumption.resource)
            minimum = shortages.pop(key).needed if key in shortages else 0.0
            scaled = replace(consumption, daily=growth * consumption.daily)
            item = _find_exhaustion(scaled, minimum, day, start, last_day)
            if item and (consumption.subject in chains or not _is_generic(consumption)):
                found[key] = _merge(found.get(key, item), item)
        for key, shortage in shortages.items():
            found[key] = _merge(found.get(key, shortage), shortage)
    return tuple(sorted(found.values(), key=lambda item: (item.date or date.max, item.earliest, item.name)))


def _is_generic(consumption: ResourceConsumption) -> bool:
    """Return whether both the size and the growth of etcd or Vault are bundled estimates, which justify no order."""
    sources = (consumption.source, *consumption.growth_sources)
    return consumption.resource in ("database quota", "volume") and all("[E]" in text for text in sources)


def _holds_data(consumption: ResourceConsumption) -> bool:
    """Return whether it is a disk, volume or database, which must grow while it still has free space."""
    return consumption.unit == "B" and not consumption.resource.startswith(("endurance", "memory"))


def _find_exhaustion(
    consumption: ResourceConsumption, minimum: float, day: date, start: int, last_day: int
) -> Exhaustion | None:
    """Date a resource that may run out within `last_day` days, and not before `start`. `minimum` is needed anyway."""
    used_at_end = consumption.used + consumption.daily.clip(min=0.0) * last_day
    if max(used_at_end.max(), minimum) < consumption.limit:
        return None
    days_left = np.zeros(1) if minimum > consumption.limit else compute_days_left(consumption)
    *interval_days, needed_days = pick_quantiles(days_left, (*_INTERVAL, 1 - CONFIDENCE))
    if 0 < needed_days <= last_day and _holds_data(consumption):
        usable = replace(consumption, limit=(1 - MIN_FREE_FRACTION) * consumption.limit)
        [needed_days] = pick_quantiles(compute_days_left(usable), [1 - CONFIDENCE])
    earliest, median, latest, needed_by = (
        day + timedelta(max(math.floor(days), start)) if days <= last_day else None
        for days in (*interval_days, needed_days)
    )
    if earliest is None:
        return None
    *interval, needed = pick_quantiles(used_at_end, (*_INTERVAL, CONFIDENCE))
    return Exhaustion(
        consumption.subject,
        consumption.resource,
        consumption.unit,
        consumption.users,
        consumption.limit,
        needed=max(needed, minimum),
        earliest=earliest,
        needed_by=needed_by,
        date=median,
        latest=latest,
        used=pick_quantiles(consumption.used, _INTERVAL),
        used_at_end=tuple(interval),
        is_measured=consumption.measured,
    )


def _merge(first: Exhaustion, second: Exhaustion) -> Exhaustion:
    """Return the earlier dates and the larger need of two forecasts of one resource."""
    return replace(
        max(first, second, key=lambda item: item.needed),
        earliest=min(first.earliest, second.earliest),
        needed_by=_find_first_date(first.needed_by, second.needed_by),
        date=_find_first_date(first.date, second.date),
        latest=_find_first_date(first.latest, second.latest),
    )


def _iter_request_omissions(demand: ClusterDemand) -> Iterator[str]:
    """Name the chains whose request capacity is shared, is unknown, or rests on their CPU use."""
    yield from (note.removesuffix(".") for note in list_shared_services(demand.design))
    if unknown := describe_unknown_loads(demand.chain_loads):
        yield unknown
    if names := [load.workload.name for load in demand.chain_loads if load.serving_cores.level]:
        yield f"The CPU use of {first_few(names)} above its daily low is assumed to serve requests"


def _iter_omissions(design: Topology, exhaustions: Sequence[Exhaustion]) -> Iterator[str]:
    """Name the workloads that a demand step leaves alone, and the limits whose use or size is not known."""
    chains = [workload for workload in design.workloads if workload.is_blockchain]
    for step in design.demand:
        subject = f"The demand step of {step.at} does not apply to"
        unscaled = [w.name for w in design.all_workloads if not (scales_by_replicas(w) or w.is_blockchain)]
        if unscaled and not step.workloads:
            yield (
                f"{subject} {first_few(unscaled, 6)}, which cannot add replicas; "
                "list a workload in the step's `workloads` to scale its CPU and memory"
            )
        if names := [workload.name for workload in chains if workload.name in step.workloads]:
            yield f"{subject} the memory, the data and the peer traffic of {first_few(names)}, which follow the chain"
    if names := [item.name for item in exhaustions if item.used != item.used_at_end and not item.is_measured]:
        yield f"Forecast from the growth table, not from measurements: {first_few(names)}"
    yield from _iter_unknown_hardware(design, chains)


def _iter_unknown_hardware(design: Topology, chains: Sequence[Workload]) -> Iterator[str]:
    local_chains = [chain for chain in chains if chain.volume == "local"]
    chain_by_machine = {name: chain for chain in local_chains for name in chain.machines if name}
    unknown: dict[str, list[str]] = {}
    for name, chain in chain_by_machine.items():
        disk = find_volume_disk(design, design.machine(name), chain)
        if not (disk and disk.size and is_specified(design.machine(name), "disks")):
            unknown.setdefault("size", []).append(name)
        elif disk.medium in ("nvme", "ssd") and not disk.endurance:
            unknown.setdefault("endurance", []).append(name)
    for field, names in unknown.items():
        yield f"The disk {field} of {first_few(names)} is unknown and not planned for; set `{field}` on the data disk"
    loads = get_chain_shortages(design).loads
    if names := list(dict.fromkeys(load.subject for load in loads if load.disk and load.is_unknown)):
        yield f"The disk speed of {first_few(names)} is unknown and not planned for; set `iops` and `throughput`"
    if names := [load.subject for load in loads if load.quantity == "backup uplink" and load.is_unknown]:
        yield (
            f"Whether the backup uplink of {first_few(names)} suffices is unknown; "
            "set its `bandwidth` and the chains' `mode`"
        )


def iter_present_shortages(topology: Topology, day: date, since: date) -> Iterator[Exhaustion]:
    """Yield the speeds, disk sizes and chain memory limits that are below their need on `day`, dated `since`.

    A disk that an import assumed is left out, because it justifies no order.
    """

    def build(
        subject: str,
        resource: str,
        limit: float,
        needed: float,
        unit: str = "B",
        users: tuple[str, ...] | None = None,
    ) -> Exhaustion:
        users = (subject,) if users is None else users
        use = (needed,) * 3
        return Exhaustion(
            subject,
            resource,
            unit,
            users,
            limit,
            needed=needed,
            earliest=since,
            needed_by=since,
            date=since,
            latest=since,
            used=use,
            used_at_end=use,
            is_measured=False,
        )

    for load in list_loads(topology, place(topology).count_pods()):
        if load.is_short and not (load.disk and load.is_assumed):
            yield build(load.subject, load.resource, load.high, load.needed, load.unit, users=load.users)
    chains = [workload for workload in topology.workloads if workload.is_blockchain]
    has_local_volumes = any(workload.local_storage() for workload in topology.all_workloads)
    for fit in fits(topology, day) if chains or has_local_volumes else ():
        if fit.resource.startswith("storage") and not fit.fits and fit.machine in topology:
            machine = topology[fit.machine]
            if isinstance(machine, Machine) and is_specified(machine, "disks"):
                resource = fit.resource.replace("storage", "disk space")
                yield build(machine.name, resource, fit.available, fit.used)
    if chains:
        calculator = RequirementCalculator(topology, day)
        for chain in chains:
            memory = calculator.for_workload(chain, "memory")
            limit = get_pod_limit(chain, "memory")
            if 0 < memory.asked < memory.least and 0 < limit < memory.least:
                yield build(chain.name, "memory", limit, memory.least)


def find_unknown_storage(design: Topology) -> dict[str, str]:
    """Return what each such chain lacks: its ``data size``, its ``data growth`` or a ``disk size``."""
    missing = {chain.name: _find_missing_input(design, chain) for chain in list_chains(design)}
    return {name: quantity for name, quantity in missing.items() if quantity}


def describe_unknown_storage(design: Topology, workloads: Collection[str] | None = None) -> str:
    """Say what some workloads lack, by default all, and how to supply it; empty if they lack nothing."""
    chains: dict[str, list[str]] = {}
    for name, quantity in find_unknown_storage(design).items():
        if workloads is None or name in workloads:
            chains.setdefault(quantity, []).append(name)
    return ". ".join(
        f"The {quantity} of {join_truncated(names, 4)} is unknown, so storage may run out at any time: "
        + _ADVICE[quantity]
        for quantity, names in chains.items()
    )


def _find_missing_input(design: Topology, chain: Workload) -> str:
    machines = [design.machine(name) for name in chain.machines if name and chain.volume == "local"]
    disks = {machine.name: find_volume_disk(design, machine, chain) for machine in machines}
    known = _list_known(design, chain.name, build_row_selector(chain, design))
    known_by_disk = [
        _list_known(
            design,
            name,
            RowSelector(name, user_rows_only=True),
            skip_system_disk=bool(disk and not disk.system),
        )
        for name, disk in disks.items()
    ]
    if known_by_disk:  # What is known of the disk of every replica is known of the chain.
        known |= set.intersection(*known_by_disk)
    for quantity in ("size", "growth"):
        if quantity not in known:
            return f"data {quantity}"
    has_disk_sizes = all(
        disk and disk.size and is_specified(design.machine(name), "disks") for name, disk in disks.items()
    )
    return "" if has_disk_sizes or "limit" in known else "disk size"


def _list_known(
    design: Topology, subject: str, selector: RowSelector, skip_system_disk: bool = False
) -> set[str]:
    """Return which of ``size``, ``growth`` and ``limit`` the tables and measurements give for a chain or a machine."""
    table = load_growth_table(design)
    known = {quantity for quantity in ("size", "growth") if selector.select_rows(table, quantity)}
    for measurement in design.inputs.measurements:
        if (measurement.subject, measurement.resource) != (subject, "storage"):
            continue
        if skip_system_disk and measurement.part in ("/", "/var"):
            continue
        known.add("size")
        if measurement.trend.fitted:
            known.add("growth")
        if measurement.limit:
            known.add("limit")
    return known
