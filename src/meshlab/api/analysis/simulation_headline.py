"""The headline of `Cluster.simulate`: the chains' outages and failed requests, then other lasting outages."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.api.analysis.downtime_causes import label_service
from meshlab.api.result import format_seconds
from meshlab.model.dependencies.edges import describe_unknown_dependencies
from meshlab.model.dependencies.operator_access import ACCESS_LOST, describe_lost_access
from meshlab.model.imported_chains import list_chains
from meshlab.model.states import DEGRADED_SHARE
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.requests.course import RequestCourse, list_failing, round_requests
from meshlab.views.failure_headline import INCOMPLETE_IMPORT_OUTCOME, conjugate, join_subjects
from meshlab.views.shortlist import list_service_rows

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.simulate.run.prediction import Prediction

_FAILOVER_S = 30.0
"""A shorter outage of a service that no user calls, such as an election of etcd, is left to the table."""


@dataclass(frozen=True)
class SimulationHeadline:
    """The facts behind the headline. Downtimes are those of the 95th percentile, and requests those of the median run.

    `halts` has the seconds for which a chain's network is halted. `unknown_loads` names the affected chains that may
    be overloaded, and `uncertain` the services that are down only because of inferred dependencies.
    """

    topology: Topology
    prediction: Prediction
    courses: Mapping[str, RequestCourse]
    halts: Mapping[str, float]
    unknown_loads: Sequence[str]
    uncertain: Sequence[str]
    worker_outage: str

    def describe(self) -> str:
        """Return one sentence without its subject, and one more on the maintenance, if there is any."""
        clauses = [*self.iter_chain_clauses(), *self._iter_other_clauses()]
        if self._is_incomplete:
            clauses.append(f"{'the rest' if clauses else 'the downtime'} is {INCOMPLETE_IMPORT_OUTCOME}")
        clauses = clauses or ["no service goes down" if self.prediction.services else "there are no services"]
        if unknown := describe_unknown_dependencies(self.topology):
            clauses.append(unknown)
        sentence, maintenance = "; ".join(clauses), self.prediction.maintenance
        return f"{sentence}. The maintenance {maintenance.verdict}" if maintenance else sentence

    @property
    def _is_incomplete(self) -> bool:
        return bool(self.prediction.coverage and self.prediction.coverage.missing)

    @property
    def _chains(self) -> list[str]:
        names = (chain.name for chain in list_chains(self.topology))
        return list_service_rows(self.topology, [name for name in names if name in self.prediction.services])

    @property
    def _down_chains(self) -> list[str]:
        return [name for name in self._chains if self.prediction.services[name].p95]

    def iter_chain_clauses(self) -> Iterator[str]:
        """Yield the outages and failed requests of the chains."""
        chains = self._chains
        for name in (name for name in chains if name in self.halts):
            role = self.topology.workload(name).role
            yield f"the {role} network itself is halted for {format_seconds(self.halts[name])}"
        failing = list_failing(self.courses.values())
        if down := self._down_chains:
            yield self._describe_outage(down)
        elif any(course.median_recovered_s for course in failing) and not self._is_incomplete:
            yield "no full outage"
        elif chains and not self._is_incomplete:
            yield f"{'every chain' if len(chains) > 1 else chains[0]} keeps serving"
        caused = (course for course in failing if course.adds_failures)
        # Without a request rate, the downtime may be the only known figure.
        if counted := [c for c in caused if c.chain.rate or c.exceeds_downtime(self.prediction)]:
            yield self._describe_failed(counted)
        yield from self._describe_recovery()
        if unknown := [name for name in self.unknown_loads if name not in down]:
            yield f"the load of {join_subjects(unknown)} is unknown, so an overload is possible"

    def _describe_failed(self, courses: Sequence[RequestCourse]) -> str:
        """Return how many requests the scenario fails, and at what share unless the downtime implies it."""
        worst, *others = sorted(courses, key=lambda course: -course.median_run.added_s)
        name, run = worst.chain.name, worst.median_run
        peak = f"up to {format_failed_share(run.peak_share)}"
        length = f" for {format_seconds(run.failing_s)}" if run.failing_s else ""
        is_mostly_while_up = run.added_s > 2 * run.peak_share * run.failing_s
        if length and is_mostly_while_up and not worst.fails_without_fault:
            length += f", and under {format_failed_share(DEGRADED_SHARE)} otherwise"
        if worst.chain.rate:
            clause = f"{'at least ' if run.is_cut_short else ''}{_count_added(worst)} requests to {name} fail"
            if worst.exceeds_downtime(self.prediction):
                clause += f" ({peak}{length})"
        else:
            clause = f"{peak} of the requests to {name} fail{length}"
        counts = [f"{_count_added(c) if c.chain.rate else 'some'} to {c.chain.name}" for c in others]
        return f"{clause}, as do {join_subjects(counts)}" if counts else clause

    def _describe_recovery(self) -> Iterator[str]:
        """Yield the chains that do not recover by themselves, unless their outage already implies that."""
        always, unrecovered = [], []
        for name, course in self.courses.items():
            stuck = [run for run in course.runs if math.isinf(run.recovered_s)]
            subject = name if len(stuck) == len(course.runs) else f"in some runs, {name}"
            if course.fails_without_fault:
                always.append(name)
            elif any(run.has_collapsed for run in stuck):
                feedback = "retries" if course.chain.callers.retries else "its readiness probes"
                yield f"{subject} does not recover by itself, because {feedback} keep it overloaded"
            elif course.needs_restore and not stuck:
                yield f"{name} recovers only after a manual restore of a snapshot"
            elif stuck and not self.prediction.services[name].truncated:
                unrecovered.append(subject)
        if unrecovered:
            subject = conjugate(unrecovered, "has", "have")
            yield f"{subject} not recovered after {format_seconds(self.prediction.horizon)}"
        if always:
            yield f"requests to {join_subjects(always)} fail even without a failure"

    def _iter_other_clauses(self) -> Iterator[str]:
        services, chains = self.prediction.services, self._chains
        if self.worker_outage and not self._down_chains:
            yield self.worker_outage
        names = list_service_rows(self.topology, services)
        down = [name for name in names if services[name].p95 and name not in chains]
        called = {workload.name for workload in self.topology.applications}
        lasting = [
            name
            for name in down
            if name in called or services[name].truncated or services[name].p95 >= _FAILOVER_S
        ]
        # Without a chain, even a brief outage is the answer.
        shown = lasting or ([] if chains else down)
        lost_access = describe_lost_access(self.topology, shown)
        named_below = {*self.uncertain, *lost_access}
        if certain := [name for name in shown if name not in named_below]:
            yield self._describe_outage(certain)
        if uncertain := [name for name in shown if name in self.uncertain]:
            yield f"{join_subjects(uncertain)} may be down"
        if lost_access:
            yield ACCESS_LOST

    def _describe_outage(self, names: Sequence[str]) -> str:
        """Name the service that is down longest, with its downtime, and then the others."""
        worst, *others = sorted(names, key=lambda name: -self.prediction.services[name].p95)
        downtime = self.prediction.services[worst]
        length = f"{'at least' if downtime.truncated else 'up to'} {format_seconds(downtime.p95)}"
        clause = f"{label_service(self.topology, worst)} is down for {length}"
        return f"{clause}, and {conjugate(others, 'goes', 'go')} down too" if others else clause


def _count_added(course: RequestCourse) -> str:
    count = f"{round_requests(course.median_added_requests):,.0f}"
    return f"{count} more" if course.usual_share else count
