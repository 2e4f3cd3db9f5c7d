"""Schedule a cluster's pods at other sizes and after each loss, and report the pods that stay unscheduled."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from meshlab.model import Topology, Workload
from meshlab.model.scheduling.compiled import Array, CompiledCluster
from meshlab.model.scheduling.placement import Placement, UnscheduledPod, place_compiled

BEFORE_ANY_LOSS = -1
"""In place of the index of a loss: the initial placement."""
_MAX_KEPT_PLACEMENTS = 12
"""Placements are cached, because a search for a date returns to a day of its last bisection to try the other losses."""


class WorkloadSizes(NamedTuple):
    """The cores and bytes of memory per pod, and the replicas beyond those of the spec, by workload index."""

    cores: Array
    memory: Array
    added_replicas: Array

    def as_requests(self, topology: Topology) -> WorkloadSizes:
        """Return what pods with these needs request. A chain that needs less than its limit keeps its request."""
        cores, memory = self.cores.copy(), self.memory.copy()
        for index, workload in enumerate(topology.all_workloads) if topology.workloads else ():
            if workload.is_blockchain and workload.replicas + self.added_replicas[index]:
                cores[index] = max(cores[index], workload.cores)
                memory[index] = max(memory[index], workload.memory)
        return self._replace(cores=cores, memory=memory)

    def apply(self, topology: Topology) -> Topology:
        """Return the topology with workloads of these sizes. New replicas are left to the scheduler."""
        resized: dict[str, Workload] = {}
        for workload, cores, memory, added in zip(
            topology.all_workloads, *(column.tolist() for column in self), strict=True
        ):
            if added or (cores, memory) != (workload.cores, workload.memory):
                resized[workload.name] = replace(
                    workload,
                    cores=cores,
                    memory=memory,
                    replicas=workload.replicas + added,
                    unscheduled=workload.unscheduled + added,
                )
        if not resized:
            return topology
        return replace(topology, components=tuple(resized.get(c.name, c) for c in topology))


class LossOutcome(NamedTuple):
    """The pods that one loss leaves unscheduled, and how many pods of their workloads still run."""

    loss: int
    unscheduled: list[UnscheduledPod]
    running: dict[int, int]


class Trials:
    """Runs the scheduler, and keeps its results. `losses` holds the machines of each failure domain."""

    def __init__(self, topology: Topology, cluster: CompiledCluster, losses: Sequence[Sequence[str]]) -> None:
        self._topology = topology
        self._losses = losses
        self._cluster = cluster
        self._added_replicas = np.zeros(len(cluster.workloads), np.int64)  # Those that `_cluster` has
        self._starts: dict[bytes, Placement] = {}  # The latest placements before any loss, by sizes
        self._outcomes: dict[bytes, dict[int, LossOutcome]] = {}  # By sizes, then by loss

    def iter_outcomes(self, sizes: WorkloadSizes, losses: Sequence[int]) -> Iterator[LossOutcome]:
        """Yield the state before any loss and after each of `losses`, if it leaves pods unscheduled."""
        key = b"".join(column.tobytes() for column in sizes)
        outcomes = self._outcomes.setdefault(key, {})
        start = self._starts.get(key)
        for loss in (BEFORE_ANY_LOSS, *losses):
            if start is None and loss not in outcomes:
                start, outcomes[BEFORE_ANY_LOSS] = self._place(sizes)
                self._starts = dict([*self._starts.items(), (key, start)][-_MAX_KEPT_PLACEMENTS:])
            if start is not None and loss not in outcomes:
                outcomes[loss] = self._lose(start, loss)
            if outcomes[loss].unscheduled:
                yield outcomes[loss]

    def _lose(self, start: Placement, loss: int) -> LossOutcome:
        if start.is_sure_to_absorb(self._losses[loss]):
            return LossOutcome(loss, unscheduled=[], running={})
        placement = start.after_loss(self._losses[loss])
        return _build_outcome(loss, placement.list_unscheduled(), placement)

    def _place(self, sizes: WorkloadSizes) -> tuple[Placement, LossOutcome]:
        if not np.array_equal(sizes.added_replicas, self._added_replicas):
            self._cluster = CompiledCluster(sizes.apply(self._topology))
            self._added_replicas = sizes.added_replicas.copy()
        not_ready = self._topology.not_ready
        start = place_compiled(
            self._cluster.with_requests(sizes.cores, sizes.memory),
            reschedule=True,
            unavailable_machines=not_ready,
        )
        unscheduled = start.list_unscheduled()
        if not_ready:
            start = start.after_loss(not_ready)
            unscheduled += start.list_unscheduled()
        return start, _build_outcome(BEFORE_ANY_LOSS, unscheduled, start)


def _build_outcome(loss: int, unscheduled: list[UnscheduledPod], placement: Placement) -> LossOutcome:
    workloads = placement.cluster.workloads
    running = {w: placement.running(workloads[w].name) for w in {pod.workload for pod in unscheduled}}
    return LossOutcome(loss, unscheduled, running)
