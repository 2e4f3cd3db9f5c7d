"""Find the cheapest change of worker count and size that keeps N+1 capacity until the planning horizon.

A cluster has N+1 capacity if all pods still fit after the loss of any one failure domain (node, host or zone).
A pool is a group of machines with the same size and taints.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from typing import Any

from meshlab.model import InputError, Machine, Topology
from meshlab.model.scheduling import allocatable, place
from meshlab.model.scheduling.placement import Pending, place_on_ready_nodes
from meshlab.model.scheduling.redundancy import DOMAINS, Loss, first_few, iter_losses
from meshlab.planning.capacity.projection import (
    MAX_DAYS,
    Headroom,
    describe_no_loss,
    n_plus_one_date,
    project_topology,
)
from meshlab.planning.cost.bill import sample_monthly_total
from meshlab.planning.cost.price_sampling import PriceSampler
from meshlab.planning.explore import workers
from meshlab.planning.explore.limits import CONFIDENCE, ConstraintViolation
from meshlab.planning.progress import Progress, StepCounter
from meshlab.planning.reference_date import today

_MAX_POOLS = 3
_PRICE_SAMPLES = 4_000
_ON_UNSIZED_HOST = "capacity on hosts of unknown size: set the hosts' `memory` in the spec"


@dataclass(frozen=True)
class WorkerChange:
    """Resize some machines, then add workers.

    `added` holds the machine that each new worker copies. `monthly` is the median extra cost in USD, or None if a price
    is unknown. `cores` and `memory` (bytes) are the added capacity.
    """

    size: str = "1x"
    """The new size of the `resized` machines: a factor or an instance type. ``1x`` means unchanged."""
    resized: tuple[str, ...] = ()
    added: tuple[Machine, ...] = ()
    monthly: float | None = None
    cores: float = 0.0
    memory: float = 0.0
    description: str = ""

    def apply(self, topology: Topology) -> Topology:
        """Return the topology with this change."""
        resized_topology = workers.with_worker_size(topology, self.size, self.resized)
        count = len(resized_topology.workers) + len(self.added)
        return workers.rebalance(workers.with_worker_count(resized_topology, str(count), self.added))

    @property
    def price(self) -> str:
        """The extra cost as text."""
        return "price unknown" if self.monthly is None else f"{self.monthly:+,.0f} USD per month"

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        return {
            "description": self.description,
            "size": self.size,
            "resized": list(self.resized),
            "added": [
                {"like": machine.name, "zone": machine.zone, "host": machine.host} for machine in self.added
            ],
            "added_cores": self.cores,
            "added_memory": self.memory,
            "costs_more_per_month": self.monthly,
        }


@dataclass(frozen=True)
class Sizing:
    """When N+1 capacity ends, and the changes that keep it until `end`, cheapest first.

    `domains` are the kinds of loss that the cluster, or each of `options`, survives. It lacks a kind that no change of
    the workers covers, such as the loss of the only zone.
    """

    headroom: Headroom
    day: date
    """The date from which growth is projected."""
    end: date
    domains: tuple[str, ...]
    options: tuple[WorkerChange, ...] = ()
    uncovered: tuple[str, ...] = ()
    """The kinds of loss, such as ``zone``, that no change of the workers covers."""

    @property
    def fix(self) -> WorkerChange | None:
        """The cheapest change, or the smallest if none has a price. None if no change is needed or none helps."""
        return next(iter(self.options), None)

    @property
    def goal(self) -> str:
        """A description of the requirement that the options meet."""
        loss = f"N+1 capacity for the loss of any one {' or '.join(self.domains)}"
        if self.headroom.coverage and self.headroom.coverage.missing:
            loss += ", for the imported workloads only,"
        if not self.headroom.basis:
            return f"{loss} at today's requests (no growth data)"
        return f"{loss} through {self.end}, with growth at its {100 * CONFIDENCE:.0f}th percentile"

    @property
    def lines(self) -> list[str]:
        """The result, one sentence per line."""
        lines = [self.headroom.summary]
        if fix := self.fix:
            has_price = [option.monthly is not None for option in self.options]
            if all(has_price):
                rank = "Cheapest"
            elif any(has_price):
                rank = "Cheapest priced"
            else:
                rank = "Smallest"
            lines.append(f"{rank} fix: {fix.description} ({fix.price}). This gives {self.goal}")
            if self.headroom.quorum_lost:
                lines.append(
                    "Workers do not protect etcd: it also needs three voters in separate failure domains"
                )
        if not self.domains:
            lines.append(
                "No number or size of workers fixes this; check the pods' requests and placement rules"
            )
        elif self.uncovered:
            kinds = " or ".join(self.uncovered)
            lines.append(
                f"More workers cannot cover the loss of a {kinds}; the pods need another {kinds} to move to"
            )
        if self.headroom.coverage:
            lines += [note.removesuffix(".") for note in self.headroom.coverage.notes]
        return lines

    def find_violations(self, topology: Topology) -> tuple[ConstraintViolation, ...]:
        """Return the N+1 requirement if a variant of the design misses it."""
        future_topology = project_topology(topology, self.end, day=self.day, quantile=CONFIDENCE)
        loss = _find_failing_loss(future_topology, self.domains)
        if loss is None:
            return ()
        unschedulable = _list_unschedulable(loss)
        names = first_few(list(dict.fromkeys(pending.workload for pending in unschedulable)))
        is_pending_without_loss = set(unschedulable) <= set(
            place_on_ready_nodes(future_topology, reschedule=True).pending
        )
        condition = (
            describe_no_loss(future_topology)
            if is_pending_without_loss
            else f"if {loss.domain} {loss.name} is lost"
        )
        reason = f"by {self.end}, pods of {names} stay Pending {condition}"
        pods = sum(pending.pods for pending in unschedulable)
        return (ConstraintViolation("n+1", pods, 0, reason, pods / max(1, pods + loss.moved)),)

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        return {
            **self.headroom.to_dict(),
            "horizon": str(self.end),
            "covered_domains": list(self.domains),
            "uncovered_domains": list(self.uncovered),
            "fix": self.fix and self.fix.to_dict(),
            "options": [option.to_dict() for option in self.options],
        }


def size_workers(
    topology: Topology,
    *,
    horizon: float,
    day: date | None = None,
    growth: float = 1.0,
    seed: int = 0,
    progress: Progress | None = None,
) -> Sizing:
    """Find the cheapest change that keeps N+1 capacity for `horizon` seconds.

    Notes
    -----
    Each pool that could take the Pending pods is tried at its own size and the next larger ones. Workers are added
    until every loss is survived, and then dropped again while that still holds. Every option is checked by placing all
    pods, but the search is greedy: it can miss a cheaper mix of sizes, and it never removes an existing node.
    """
    day = day or today()
    end = day + timedelta(min(int(horizon / 86_400), MAX_DAYS, (date.max - day).days))
    headroom = n_plus_one_date(topology, horizon=horizon, day=day, growth=growth, progress=progress)
    future_topology = project_topology(topology, end, day=day, quantile=CONFIDENCE, growth=growth)
    available_domains = tuple(
        d for d in DOMAINS if d == "node" or any(getattr(machine, d) for machine in topology.machines)
    )
    # Try to cover every kind of loss. If nothing helps, drop the largest kind and retry.
    for count in range(len(available_domains), 0, -1):
        domains = available_domains[:count]
        unschedulable = {
            pending.workload
            for loss in iter_losses(future_topology, domains)
            for pending in _list_unschedulable(loss)
        }
        options = (
            _price_changes(
                topology, list(_search_changes(future_topology, domains, unschedulable, progress)), seed
            )
            if unschedulable
            else ()
        )
        if options or not unschedulable:
            return Sizing(headroom, day, end, domains, options, available_domains[count:])
    return Sizing(headroom, day, end, (), uncovered=available_domains)


def _list_unschedulable(loss: Loss) -> list[Pending]:
    if not loss.all_nodes_known:
        return []
    return [
        pending for pending in loss.pending if pending.insufficient or pending.workload in loss.unavailable
    ]


def _find_failing_loss(topology: Topology, domains: Sequence[str]) -> Loss | None:
    """Return a loss without capacity, trying the largest domains first."""
    return next((loss for loss in iter_losses(topology, domains[::-1]) if loss.has_capacity is False), None)


def _list_usable_machines(topology: Topology, name: str) -> list[Machine]:
    """Return the machines of known size that a workload's pods could use."""
    workload = topology.workload(name)
    pinned = workload.mobility == "none" and workload.machines and all(workload.bound)
    names = workload.machines if pinned else place(topology).eligible(name)
    return list(filter(workers.has_known_size, map(topology.machine, dict.fromkeys(names))))


def _search_changes(
    future_topology: Topology, domains: Sequence[str], unschedulable: set[str], progress: Progress | None
) -> Iterator[WorkerChange]:
    usable_machines = {
        machine.name for name in unschedulable for machine in _list_usable_machines(future_topology, name)
    }
    machines = [machine for machine in future_topology.machines if machine.name in usable_machines]
    pools = workers.group_into_pools(machines)
    groups = [*pools[:_MAX_POOLS], *([machines] if len(pools) > 1 else [])]
    trials = [(group, size) for group in groups for size in ("1x", *workers.list_larger_sizes(group))]
    steps = StepCounter(len(trials), progress)
    for group, size in trials:
        steps.begin(f"N+1 with {group[0].name} at size {size}")
        names = tuple(machine.name for machine in group)
        try:
            resized_topology = workers.with_worker_size(future_topology, size, names)
        except InputError:
            continue
        added_workers = _find_workers_to_add(resized_topology, domains, set(names))
        if added_workers is not None:
            yield WorkerChange(size, () if size == "1x" else names, added_workers)
    steps.end()


def _find_workers_to_add(
    topology: Topology, domains: Sequence[str], preferred: set[str]
) -> tuple[Machine, ...] | None:
    """Return the machines to copy until every loss is survived; None if copies do not help."""
    expanded_topology = topology
    added_workers = list[Machine]()
    attempts: Counter[tuple[str, str, int]] = Counter()
    while loss := _find_failing_loss(expanded_topology, domains):
        unschedulable = _list_unschedulable(loss)
        state = (loss.domain, loss.name, sum(pending.pods for pending in unschedulable))
        attempts[state] += 1
        templates = _find_templates(topology, expanded_topology, loss, unschedulable[0].workload)
        templates = [machine for machine in templates if machine.name in preferred] or templates
        # Topology spread can need a node in every zone before one more pod is scheduled.
        if not templates or attempts[state] > 2 + len(topology.zones):
            return None
        capacity = allocatable(templates[0])
        nodes_needed = max(
            sum(pending.pods * getattr(topology.workload(pending.workload), key) for pending in unschedulable)
            / max(capacity[key], 1e-3)
            for key in ("cores", "memory")
        )
        if len(expanded_topology.workers) + max(nodes_needed, 1) > workers.MAX_WORKERS:
            return None
        # Add only a quarter of the estimate before checking again.
        for _ in range(max(1, math.floor(nodes_needed / 4))):
            added_workers.append(workers.pick_least_crowded(expanded_topology, templates))
            expanded_topology = workers.add_worker(expanded_topology, added_workers[-1])[0]
    # Remove added workers that turn out to be unnecessary.
    for template in dict.fromkeys(added_workers if len(added_workers) > 1 else ()):
        while template in added_workers:
            remaining_workers = list(added_workers)
            remaining_workers.remove(template)
            if _find_failing_loss(WorkerChange(added=tuple(remaining_workers)).apply(topology), domains):
                break
            added_workers = remaining_workers
    return tuple(added_workers)


def _find_templates(topology: Topology, expanded_topology: Topology, loss: Loss, name: str) -> list[Machine]:
    """Return the machines of which a copy could run a Pending pod of this workload."""
    workload = topology.workload(name)
    usable_machines = [
        candidate
        for candidate in _list_usable_machines(topology, name)
        if all(allocatable(candidate)[key] >= getattr(workload, key) for key in ("cores", "memory"))
    ]
    if workload.mobility == "zone":
        placement = place_on_ready_nodes(expanded_topology, reschedule=True)
        moves = (*placement.moves, *placement.after_loss(loss.machines).moves)
        zones = {
            expanded_topology.machine(move.source).zone
            for move in moves
            if move.workload == name and not move.target
        }
        usable_machines = [
            candidate for candidate in usable_machines if candidate.zone in zones
        ] or usable_machines
    if loss.domain == "node":
        return usable_machines
    machines_outside_domain = [
        candidate for candidate in usable_machines if getattr(candidate, loss.domain) != loss.name
    ]
    locations = [
        (candidate.site, candidate.zone, candidate.host)
        for candidate in expanded_topology.machines
        if getattr(candidate, loss.domain) != loss.name
    ]
    locations += [
        (z.site, z.name, "") for z in topology.zones if loss.domain == "zone" and z.name != loss.name
    ]
    return machines_outside_domain or [
        replace(candidate, zone=zone, host=host)
        for candidate in usable_machines
        for site, zone, host in dict.fromkeys(locations)
        if site == candidate.site and bool(host) == bool(candidate.host)
    ]


def count_unbilled_capacity(before: Topology, after: Topology, sampler: PriceSampler) -> dict[str, float]:
    """Count the added capacity that looks free in the bill only because its price is unknown."""
    import numpy as np

    sizes = {machine.name: (machine.cores, machine.memory) for machine in before.machines}
    changed_machines = [
        machine for machine in after.machines if sizes.get(machine.name) != (machine.cores, machine.memory)
    ]
    unsized_hosts = {host.name for host in after.hosts if not host.memory}
    counts = {_ON_UNSIZED_HOST: float(sum(machine.host in unsized_hosts for machine in changed_machines))}
    if resized_machines := {
        machine.name: machine for machine in changed_machines if machine.name in sizes and not machine.host
    }:
        resized_topology = replace(before, components=tuple(resized_machines.get(c.name, c) for c in before))
        if np.array_equal(
            sample_monthly_total(resized_topology, sampler)[0], sample_monthly_total(before, sampler)[0]
        ):
            counts["the new size of resized machines"] = len(resized_machines)
    return {item: count for item, count in counts.items() if count}


def _price_changes(
    topology: Topology, changes: Sequence[WorkerChange], seed: int
) -> tuple[WorkerChange, ...]:
    """Price and describe the changes, and drop oversized ones. Unpriced ones come last, smallest first."""
    import numpy as np

    sampler = PriceSampler(_PRICE_SAMPLES, seed, topology=topology)
    cost, unpriced = sample_monthly_total(topology, sampler)
    cores, memory = (
        sum(getattr(machine, key) for machine in topology.machines) for key in ("cores", "memory")
    )
    by_description = {}
    for change in changes:
        variant = change.apply(topology)
        new_cost, new_unpriced = sample_monthly_total(variant, sampler)
        extra_cost = float(np.median(new_cost - cost))
        unbilled_capacity = count_unbilled_capacity(topology, variant, sampler)
        is_priced = new_unpriced == unpriced and not unbilled_capacity
        description = _describe_change(change, topology, variant)
        if _ON_UNSIZED_HOST in unbilled_capacity:
            description += ", if the hosts have the memory for it"
        by_description[description] = replace(
            change,
            monthly=extra_cost if is_priced else None,
            cores=sum(machine.cores for machine in variant.machines) - cores,
            memory=sum(machine.memory for machine in variant.machines) - memory,
            description=description,
        )

    def get_sort_key(option: WorkerChange) -> tuple[float, float, int]:
        price = math.inf if option.monthly is None else round(option.monthly)
        return price, round(option.cores / cores + option.memory / memory, 6), len(option.resized)

    selected_options: list[WorkerChange] = []
    for option in sorted(by_description.values(), key=get_sort_key):
        comparable_options = (
            other
            for other in selected_options
            if set(other.resized) <= set(option.resized) and len(other.added) <= len(option.added)
        )
        if not any(
            other.cores <= option.cores and other.memory <= option.memory for other in comparable_options
        ):
            selected_options.append(option)
    return tuple(selected_options)


def _describe_change(change: WorkerChange, before: Topology, after: Topology) -> str:
    def format_size(machine: Machine) -> str:
        return machine.instance_type or f"{machine.cores} cores and {machine.memory / 2**30:.4g} GiB"

    phrases = [
        f"resize {first_few([machine.name for machine in pool])} to {format_size(pool[0])}"
        for pool in workers.group_into_pools(map(after.machine, change.resized))
    ]
    new_machines = [machine for machine in after.machines if machine.name not in before]
    template_names = {
        machine.name: original.name for machine, original in zip(new_machines, change.added, strict=True)
    }
    for pool in workers.group_into_pools(new_machines):
        places = Counter(
            f"on {machine.host}" if machine.host else f"in {machine.zone}"
            for machine in pool
            if machine.host or machine.zone
        )
        locations = [place if len(places) == 1 else f"{n} {place}" for place, n in sorted(places.items())]
        count = f"{len(pool)} worker{'s' if len(pool) > 1 else ''}"
        phrases.append(
            ", ".join(
                [f"add {count} like {template_names[pool[0].name]} with {format_size(pool[0])}", *locations]
            )
        )
    if hosts := [host.name for host in after.hosts if host.name not in before]:
        phrases.append(f"add the host{'s' if len(hosts) > 1 else ''} {first_few(hosts)}")
    return "; ".join(phrases)
