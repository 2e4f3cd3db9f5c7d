"""The steady state of a whole cluster after some failures, which `fail`, `advise` and the failure panel all show.

A chain has the state of its row in the table of losses. Every other service has its structural state, from
`simulate.run.steady_state`.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, lru_cache

from meshlab.model.dependencies.edges import has_inferred_needs, without_inferred_needs
from meshlab.model.dependencies.operator_access import describe_lost_access
from meshlab.model.resolved_design import ResolvedDesign
from meshlab.model.states import State
from meshlab.simulate.run.steady_state import (
    Stopped,
    WorkloadState,
    compute_service_and_workload_states,
    describe_worker_outage,
    find_unknown_services,
)
from meshlab.simulate.verdict.headlines import describe_effect
from meshlab.simulate.verdict.losses import list_failed_components
from meshlab.simulate.verdict.row import LossRow, Problem, Status
from meshlab.simulate.verdict.table import get_loss_table

_RECENT_OUTCOMES = 16


class Outcome:
    """A design after the failure of what is `named`. Get one from `settle_outcome`.

    Attributes
    ----------
    down
        The components that have failed. A client stands for its workloads, and a provider for its sites.
    stopped
        For each service, the running machines on which it is stopped or sealed.
    """

    def __init__(self, design: ResolvedDesign, named: tuple[str, ...], stopped: Stopped) -> None:
        self.design = design
        self.topology = design.topology
        self.named = named
        planned = {workload.name for workload in design.planned}
        self.down = tuple(name for name in list_failed_components(design.spec, named) if name not in planned)
        self.stopped = {name: machines for name, machines in stopped.items() if name in self.topology}

    @cached_property
    def rows(self) -> dict[str, LossRow]:
        """The row of each chain whose replicas have machines, by its main workload."""
        return self.settle_rows(self.down)

    def settle_rows(self, failed: Iterable[str]) -> dict[str, LossRow]:
        """Return the `rows` if other components had failed instead."""
        return get_loss_table(self.design).settle(failed, self.stopped)

    def get_usual_row(self, row: LossRow) -> LossRow:
        """Return the row of the same chain while nothing has failed."""
        return get_loss_table(self.design).settle()[row.service]

    def is_standing(self, row: LossRow) -> bool:
        """Return whether a row has a problem that the failures neither cause nor change."""
        usual = self.get_usual_row(row)
        # NotReady nodes are failures that the usual row has too.
        if self.topology.not_ready or not self.down or row.status is not Status.FAILS:
            return False
        is_close = math.isclose(row.failed_fraction, usual.failed_fraction, rel_tol=0.01, abs_tol=1e-4)
        return is_close and row.impact_rank == usual.impact_rank

    def find_row(self, name: str) -> LossRow | None:
        """Return the row of the Service that a workload belongs to; None for any other service."""
        return next((row for row in self.rows.values() if name in row.chain.service.workload_names), None)

    @cached_property
    def _structure(self) -> tuple[dict[str, State], tuple[WorkloadState, ...]]:
        return compute_service_and_workload_states(self.topology, self.down, self.stopped)

    @cached_property
    def states(self) -> dict[str, State]:
        """The state of each service and Raft group."""
        states, _ = self._structure
        return {name: row.state if (row := self.find_row(name)) else state for name, state in states.items()}

    @cached_property
    def workloads(self) -> dict[str, WorkloadState]:
        """The pods of each workload, and why they or its requests fail."""
        _, workloads = self._structure
        return {workload.name: self._add_requests(workload) for workload in workloads}

    def _add_requests(self, workload: WorkloadState) -> WorkloadState:
        row = self.find_row(workload.name)
        if row is None:
            return workload
        if row.state is State.UP or not row.is_available:
            return replace(workload, state=row.state)
        cause = workload.cause or ("overloaded" if (row.load or 0.0) > 1 else "failed-requests")
        detail = "; ".join(filter(None, (workload.detail, describe_effect(row))))
        return replace(workload, state=row.state, cause=cause, detail=detail)

    def lacks_replicas(self, chain: str) -> bool:
        """Return whether a replica of one of the `rows` does not serve."""
        return len(self.rows[chain].survivors) < self.workloads[chain].replicas

    @cached_property
    def unknown(self) -> tuple[str, ...]:
        """The services whose state could depend on a part that was not imported."""
        states = {name: self.states[name] for name in self.topology.service_names}
        return find_unknown_services(self.topology, states, self.workloads.values())

    @cached_property
    def uncertain(self) -> tuple[str, ...]:
        """The services whose outage rests only on inferred dependencies."""
        affected = _list_outages(*self._structure)
        if not has_inferred_needs(self.topology, affected):
            return ()
        stated = without_inferred_needs(self.topology)
        certain = _list_outages(*compute_service_and_workload_states(stated, self.down, self.stopped))
        return tuple(name for name in affected if name not in (*certain, *self.unknown))

    @cached_property
    def chains(self) -> list[LossRow]:
        """The rows of the chains whose state is known and lasting, worst first."""
        excluded = {*self.unknown, *self.uncertain}
        excluded.update(name for name, workload in self.workloads.items() if workload.interrupted)
        rows = [row for name, row in self.rows.items() if name not in excluded]
        return sorted(rows, key=_rank)

    @cached_property
    def worker_outage(self) -> str:
        """Why no worker can take pods; empty if one can."""
        return describe_worker_outage(self.topology, self.down)

    @cached_property
    def lost_access(self) -> dict[str, str]:
        """What operators can no longer do, by service, if Omni is down."""
        unavailable = [name for name, state in self.states.items() if not state.serving]
        return describe_lost_access(self.topology, [*self.down, *unavailable])

    @property
    def upgraded(self) -> Outcome:
        """The same failures once every client has every past fork."""
        return settle_outcome(self.design.upgraded, self.named, self.stopped)


def _rank(row: LossRow) -> tuple[int, bool, float]:
    problems = [*Problem, None]
    return problems.index(row.problem), row.is_available, -row.failed_fraction


def _list_outages(states: Mapping[str, State], workloads: Sequence[WorkloadState]) -> list[str]:
    interrupted = {workload.name for workload in workloads if workload.interrupted}
    return [name for name, state in states.items() if not state.serving or name in interrupted]


def settle_outcome(
    design: ResolvedDesign, failed: Iterable[str] = (), stopped: Stopped | None = None
) -> Outcome:
    """Return a design after failures. The NotReady nodes of its spec count as failed.

    Examples
    --------
    >>> import meshlab
    >>> from meshlab.model.resolved_design import resolve
    >>> cluster = meshlab.load("hardened").update("tron", requests_per_second=1800, max_requests_per_second=1000)
    >>> str(settle_outcome(resolve(cluster.topology), ["worker-3"]).states["tron"])
    'degraded'
    """
    named = tuple(dict.fromkeys((*failed, *design.spec.not_ready)))
    members = tuple((name, tuple(machines)) for name, machines in (stopped or {}).items())
    return _reuse_outcome(design, named, members)


@lru_cache(maxsize=_RECENT_OUTCOMES)
def _reuse_outcome(
    design: ResolvedDesign, named: tuple[str, ...], stopped: tuple[tuple[str, tuple[str, ...]], ...]
) -> Outcome:
    return Outcome(design, named, dict(stopped))
