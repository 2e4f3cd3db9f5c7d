"""Demand that begins on a date: workloads with `starts`, and the steps of the spec's `demand`.

A step multiplies demand by its `scale`: that of the workloads that it lists, or else of all that can add replicas.
"""

import math
from dataclasses import replace
from datetime import date

import numpy as np

from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.capacity.forecast.trials import WorkloadSizes
from meshlab.model import Topology, Workload
from meshlab.model.resolved_design import count_days_until, list_planned

MAX_PODS = 150_000
"""The most pods that Kubernetes supports in one cluster."""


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
