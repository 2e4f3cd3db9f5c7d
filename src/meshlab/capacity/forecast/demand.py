"""How the workloads' requests and measured use grow. Growth is linear, and nothing shrinks.

A rate is fitted to measurements, or comes from rows of the growth table. A row with an `origin` is the user's, and the
others are bundled. A family is a workload together with those that are `part_of` it.

Some demand begins on a date: workloads with `starts`, and the steps of the spec's `demand`. A step multiplies by its
`scale` the demand of the workloads that it lists, or else of all that can add replicas.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import date
from functools import cache
from typing import NamedTuple

import numpy as np

from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.capacity.forecast.trials import WorkloadSizes
from meshlab.capacity.usage.sampling import PodUse, estimate_pod_use, quantile_to_score
from meshlab.model import Topology, Workload
from meshlab.model.chains.load import build_chain_load
from meshlab.model.resolved_design import count_days_until, list_planned
from meshlab.model.scheduling import place
from meshlab.model.tables import loading as tables
from meshlab.model.tables.clients import build_row_selector
from meshlab.model.tables.loading import RangeRow
from meshlab.model.tables.validation import RELATIVE_GROWTH_UNIT, UNIT_SCALE
from meshlab.simulate.input_samples import triangular_quantile

REQUESTS = "requests"
MEASURED_USE = "measured use"
RESOURCES = ("cores", "memory")
MAX_PODS = 150_000
"""The most pods that Kubernetes supports in one cluster."""


class Demand(NamedTuple):
    """A workload's ``replicas``, or its ``cores`` or ``memory`` per pod: today's level and the growth per day.

    ``basis`` names the origin of the growth rate, such as ``measured`` or ``bundled``; it is empty if there is none.
    """

    workload: str
    resource: str
    level: float
    daily_growth: float
    basis: str


class DemandSources:
    """The growth rows and the measurements of a topology's workloads, with levels projected to `day`."""

    def __init__(self, topology: Topology, day: date) -> None:
        self._topology = topology
        self._day = day
        self._measurements = {
            (m.subject, m.resource): m for m in topology.inputs.measurements if m.resource in RESOURCES
        }
        table = tables.load_growth_table(topology)
        tables_by_resource = {
            resource: {key: row for key, row in table.items() if key.quantity == f"{resource}-growth"}
            for resource in (*RESOURCES, "replicas")
        }
        self._families: dict[str, list[str]] = defaultdict(list)
        calculator = RequirementCalculator(topology, day)
        self._rows: dict[tuple[str, str], tuple[float, list[RangeRow]]] = {}  # today's level, and the rows
        self._days_grown: dict[tuple[str, str], int] = {}
        for workload in topology.all_workloads:
            # Replicas with other requests share the series and the rows of their main workload.
            main = topology.workload(workload.part_of) if workload.part_of in topology else workload
            self._families[main.name].append(workload.name)
            selector = build_row_selector(main, topology)
            has_replica_growth = scales_by_replicas(workload) and main is workload
            for resource in (*RESOURCES, "replicas") if has_replica_growth else RESOURCES:
                rows = [
                    row for _, row in selector.select_rows(tables_by_resource[resource], f"{resource}-growth")
                ]
                if not self._are_applicable(rows, workload, resource, calculator):
                    continue
                level = (
                    workload.replicas if resource == "replicas" else calculator.get_need(workload, resource)
                )
                self._rows[workload.name, resource] = (level, rows)
                self._days_grown[workload.name, resource] = calculator.count_days_grown(workload, resource)

    def _are_applicable(
        self, rows: list[RangeRow], workload: Workload, resource: str, calculator: RequirementCalculator
    ) -> bool:
        if any(row.origin for row in rows):
            return True
        if not rows or self._has_history(workload, resource):
            return False
        # The bundled growth is that of the vendor's minimum, so it does not apply where that is only advice.
        return not calculator.for_workload(workload, resource).is_advice

    def _has_history(self, workload: Workload, resource: str) -> bool:
        """Return whether growth was measured for a workload or its nodes, which supersedes the bundled rows."""
        subjects = (workload.name, *place(self._topology).nodes[workload.name])
        measurements = (self._measurements.get((subject, resource)) for subject in subjects)
        return any(measurement and measurement.trend.fitted for measurement in measurements)

    def _grow_by_rows(self, workload: str, resource: str, level: float, quantile: float) -> Demand:
        _, rows = self._rows.get((workload, resource), (0.0, []))
        daily_growth = sum(
            _get_rate(row.low, row.mid, row.high, quantile)
            * UNIT_SCALE[row.unit]
            * (level if row.unit == RELATIVE_GROWTH_UNIT else 1)
            for row in rows
        )
        basis = ""
        if rows:
            basis = "stated" if any(row.origin for row in rows) else "bundled"
        return Demand(workload, resource, level, daily_growth, basis)

    def iter_requests(self, quantile: float) -> Iterator[Demand]:
        """Yield each request and replica count that has growth rows."""
        for (workload, resource), (level, rows) in self._rows.items():
            if level or rows[0].unit != RELATIVE_GROWTH_UNIT:
                demand = self._grow_by_rows(workload, resource, level, quantile)
                days_grown = self._days_grown.get((workload, resource), 0)
                yield demand._replace(level=level + max(demand.daily_growth, 0.0) * days_grown)

    def iter_measured_use(self, quantile: float) -> Iterator[Demand]:
        """Yield the use per pod of each measured workload. If its history is too short, it grows by its rows."""
        score = quantile_to_score(quantile)
        for workload in self._topology.all_workloads:
            uses = []
            for resource in RESOURCES:
                if (measurement := self._measurements.get((workload.name, resource))) is None:
                    continue
                names = [
                    name
                    for name in self._families.get(workload.name, [workload.name])
                    if name == workload.name or (name, resource) not in self._measurements
                ]
                running = sum(map(place(self._topology).running, names))
                use = estimate_pod_use(workload, measurement, running, self._day, score)
                if resource == "cores" and workload.is_blockchain:
                    use = self._without_request_growth(workload, use, quantile)
                uses.append(use)
                for name in names:
                    if measurement.trend.fitted:
                        basis = "synthetic" if measurement.is_synthetic else "measured"
                        yield Demand(name, resource, use.level, use.daily_growth, basis)
                    else:
                        yield self._grow_by_rows(name, resource, use.level, quantile)
            if uses and scales_by_replicas(workload) and (workload.replicas or workload.max_replicas):
                yield from self._iter_measured_replicas(workload, uses, quantile)

    def _without_request_growth(self, chain: Workload, use: PodUse, quantile: float) -> PodUse:
        """Keep only the growth of the CPU that keeps the node in sync. Further requests can go to further replicas."""
        load = build_chain_load(self._topology, chain, self._day, quantile)
        if load.serving_cores.level:
            return use._replace(daily_growth=load.following_cores.daily_growth)
        return use

    def _iter_measured_replicas(
        self, workload: Workload, uses: list[PodUse], quantile: float
    ) -> Iterator[Demand]:
        """Yield the replicas at the measured peak, if they exceed those of the spec or are growing."""
        family = map(self._topology.workload, self._families.get(workload.name, [workload.name]))
        added = max(max(use.replicas for use in uses) - sum(member.replicas for member in family), 0)
        daily_growth = max(use.daily_replicas for use in uses)
        if added or daily_growth:
            stated = self._grow_by_rows(workload.name, "replicas", workload.replicas + added, quantile)
            yield stated._replace(daily_growth=max(daily_growth, stated.daily_growth))

    def get_relative_growth(self, workload: str, resource: str, quantile: float) -> float:
        """Return the daily growth of a workload's total request, as a fraction of today's."""
        fraction = 0.0
        for quantity in (resource, "replicas"):
            level, rows = self._rows.get((workload, quantity), (0.0, []))
            if rows and (level or rows[0].unit == RELATIVE_GROWTH_UNIT):
                demand = self._grow_by_rows(workload, quantity, level or 1.0, quantile)
                fraction += demand.daily_growth / demand.level
        return fraction


@cache
def _get_rate(low: float, mid: float, high: float, quantile: float) -> float:
    return float(triangular_quantile(np.array(quantile), low, mid, high))


class SizeProjection:
    """The sizes of a topology's workloads over time. A later demand for the same resource replaces an earlier one."""

    def __init__(self, topology: Topology, demands: Iterable[Demand]) -> None:
        workloads = topology.all_workloads
        indices = {workload.name: index for index, workload in enumerate(workloads)}
        quantities = (*RESOURCES, "replicas")
        self._levels = np.array([[getattr(w, quantity) for w in workloads] for quantity in quantities], float)
        self._replicas = self._levels[quantities.index("replicas")].copy()
        self._daily_growth = np.zeros_like(self._levels)
        self._max_pods = sum(machine.max_pods for machine in topology.machines)
        for demand in demands:
            if demand.workload in indices:
                position = quantities.index(demand.resource), indices[demand.workload]
                self._levels[position] = demand.level
                self._daily_growth[position] = max(demand.daily_growth, 0.0)

    def get_sizes(self, days: float) -> WorkloadSizes:
        """Return the sizes after some days of growth."""
        cores, memory, replicas = self._levels + self._daily_growth * max(days, 0.0)
        # The epsilon keeps floating-point error from rounding a whole replica down.
        added_replicas = (np.floor(replicas + 1e-9) - self._replicas).clip(0, self._max_pods)
        return WorkloadSizes(cores, memory, added_replicas.astype(np.int64))


def scales_by_replicas(workload: Workload) -> bool:
    """Return whether more demand means more pods of a workload, rather than larger ones."""
    # Another replica of Vault or a chain needs a machine of its own.
    return workload.controller in ("deployment", "statefulset") and not workload.is_managed


class DatedDemand:
    """The starts and steps of a design, in days from `day`. A step whose date has passed applies from day 0."""

    def __init__(self, design: Topology, day: date) -> None:
        self._planned = {w.name: (count_days_until(w.starts, day), w) for w in list_planned(design, day)}
        if self._planned:
            self._requirements = RequirementCalculator(design, day)
        self._steps = [(count_days_until(step.at, day), step) for step in design.demand]
        self.workloads = {w.name for w in design.all_workloads if self._get_scale(w, math.inf) > 1}
        self.workloads.update(self._planned)

    def defer(self, topology: Topology) -> Topology:
        """Return the topology in which the planned workloads request nothing yet. `apply` starts them."""
        for name, (_, workload) in self._planned.items():
            if name not in topology:
                continue
            if workload.controller == "daemonset":
                topology = topology.with_component(replace(workload, cores=0.0, memory=0.0))
                continue
            workload = topology.workload(name)
            if workload.machines and workload.mobility == "none":
                workload = replace(
                    workload, node_affinity=(f"metadata.name in ({', '.join(workload.machines)})",)
                )
            topology = topology.with_component(replace(workload, replicas=0, machines=(), unscheduled=0))
        return topology

    def _get_scale(self, workload: Workload, days: float) -> float:
        """Return the product of a workload's steps so far. As with growth, nothing shrinks."""
        scales = []
        for start, step in self._steps:
            if start > days:
                continue
            is_listed = workload.name in step.workloads or workload.part_of in step.workloads
            if is_listed or (not step.workloads and scales_by_replicas(workload)):
                scales.append(max(step.scale, 1.0))
        return math.prod(scales)

    def get_cluster_scale(self, days: float) -> float:
        """Return the product of the steps so far that apply to the whole cluster."""
        return math.prod(
            max(step.scale, 1.0) for start, step in self._steps if start <= days and not step.workloads
        )

    def apply(self, topology: Topology, sizes: WorkloadSizes, days: float) -> WorkloadSizes:
        """Return the grown sizes of a deferred topology, with the starts and steps of the first `days`."""
        if not self.workloads:
            return sizes
        sizes = WorkloadSizes(*map(np.copy, sizes))
        for index, workload in enumerate(topology.all_workloads):
            start, planned = self._planned.get(workload.name, (0, None))
            if start > days:
                sizes.added_replicas[index] = 0
                continue
            if planned:
                sizes.added_replicas[index] += 0 if planned.controller == "daemonset" else len(planned.bound)
                for resource, amounts in (("cores", sizes.cores), ("memory", sizes.memory)):
                    amounts[index] = max(amounts[index], self._requirements.get_need(planned, resource))
            scale = self._get_scale(workload, days)
            if scales_by_replicas(workload):
                replicas = math.ceil(round(scale * (workload.replicas + sizes.added_replicas[index]), 6))
                sizes.added_replicas[index] = min(replicas, MAX_PODS) - workload.replicas
            elif not workload.is_blockchain:
                # A chain node needs no more to stay in sync. `overloads` covers its requests.
                sizes.cores[index] *= scale
                sizes.memory[index] *= scale
        return sizes
