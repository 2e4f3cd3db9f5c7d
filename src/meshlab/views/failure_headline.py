"""The headline of `fail` and of the failure panel: what the users of the chains see, and then the rest of the cluster.

A client that has "missed a fork" is too old for its network, so its chain is down regardless of the failure. The
headline then also gives the outcome with upgraded clients.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.messages.sanitize import join_names, join_truncated
from meshlab.model import State
from meshlab.model.dependencies.edges import describe_unknown_dependencies
from meshlab.model.dependencies.operator_access import ACCESS_LOST
from meshlab.review.blockers import describe_blockers, describe_fork_outages
from meshlab.simulate.verdict.headlines import describe_effect, describe_row, name_bottleneck
from meshlab.simulate.verdict.row import Resource, Status
from meshlab.views.shortlist import list_service_rows

if TYPE_CHECKING:
    from meshlab.simulate.verdict.outcome import Outcome

INCOMPLETE_IMPORT_OUTCOME = "unknown, because the import is incomplete"
_MAX_NAMES = 5


class Clause(NamedTuple):
    """A part of the headline, and the state in whose colour a panel shows it."""

    text: str
    state: State | None = None


class FailureHeadline(NamedTuple):
    """A `caveat` that invalidates the answer, one sentence of `subject` and `clauses`, and one on a missed fork."""

    caveat: str
    subject: str
    clauses: Sequence[Clause]
    fork: str = ""

    @property
    def answer(self) -> str:
        """The headline without the caveat."""
        return ". ".join(filter(None, (f"{self.subject} {join_clauses(self.clauses)}", self.fork)))

    @property
    def title(self) -> str:
        return ". ".join(filter(None, (self.caveat, self.answer)))


def join_clauses(clauses: Sequence[Clause]) -> str:
    """Return the clauses as one sentence."""
    return "; ".join(clause.text for clause in clauses)


def build_headline(outcome: Outcome) -> FailureHeadline:
    """Return the headline. A missed fork comes last if the failure leaves its chains alone."""
    missed = outcome.design.missed_forks
    is_fork_unrelated = bool(missed and outcome.named) and all(
        _is_untouched(outcome.upgraded, name) for name in missed
    )
    services = [*(name for name, state in outcome.states.items() if state.serving), *missed]
    caveat = describe_blockers(outcome.topology, services, with_outages=not is_fork_unrelated)
    subject = f"With {join_subjects(sorted(outcome.named)) or 'nothing'} down,"
    if is_fork_unrelated:
        subject += " and apart from a missed fork,"
        return FailureHeadline(
            caveat, subject, _list_clauses(outcome.upgraded), describe_fork_outages(missed)
        )
    fork = f"With upgraded clients, {join_clauses(_list_clauses(outcome.upgraded))}" if missed else ""
    return FailureHeadline(caveat, subject, _list_clauses(outcome), fork)


def _is_untouched(outcome: Outcome, name: str) -> bool:
    workload = outcome.workloads.get(name)
    return workload is not None and not workload.cause


def _list_clauses(outcome: Outcome) -> list[Clause]:
    chains = list(iter_chain_clauses(outcome))
    clauses = [*chains, *_iter_outages(outcome)]
    if outcome.design.coverage.missing:
        subject = "the rest" if clauses else "the outcome"
        clauses.append(Clause(f"{subject} is {INCOMPLETE_IMPORT_OUTCOME}"))
    unavailable = [name for name, state in outcome.states.items() if not state.serving]
    if outcome.down and (unknown := describe_unknown_dependencies(outcome.topology, unavailable)):
        clauses.append(Clause(unknown if clauses else f"there is no known outage, but {unknown}"))
    if not clauses:
        has_services = bool(outcome.topology.service_names)
        clauses = [
            Clause("there is no outage", State.UP) if has_services else Clause("there are no services")
        ]
    degraded = [name for name in _list_other_services(outcome) if outcome.states[name] is State.DEGRADED]
    if degraded:
        clauses.append(Clause(f"{conjugate(degraded, 'is', 'are')} degraded", State.DEGRADED))
    return clauses


def iter_chain_clauses(outcome: Outcome) -> Iterator[Clause]:
    """Yield what the users of the chains see, worst first. Only rows that hold give good news."""
    down: dict[str, list[str]] = {}
    for row in outcome.chains:
        if not row.is_available:
            when = " even without a failure" if outcome.is_standing(row) else ""
            reason = f"{when}, because {name_bottleneck(row.bottleneck)} is too slow"
            is_hardware = row.bottleneck.resource is not Resource.REPLICAS
            down.setdefault(reason if is_hardware else "", []).append(row.service)
    for reason, names in down.items():
        yield Clause(f"{conjugate(names, 'is', 'are')} down{reason}", State.DOWN)
    for row in (row for row in outcome.chains if row.is_available):
        effect = describe_effect(row)
        if outcome.is_standing(row):
            effect = f"{row.service} is no worse off: {describe_row(outcome.get_usual_row(row))}"
        if row.state is not State.UP:
            yield Clause(effect, row.state)
        elif row.status is Status.FAILS:
            yield Clause(f"{effect}, but it still serves")
    if holding := [row.service for row in outcome.chains if row.status is Status.HOLDS]:
        yield Clause(f"{_conjugate_chains(outcome, holding, 'keeps', 'keep')} serving", State.UP)
    if unrated := [row.service for row in outcome.chains if row.status is Status.UNKNOWN]:
        serving = _conjugate_chains(outcome, unrated, "still serves", "still serve")
        yield Clause(f"{serving}, but the load is unknown")
    reduced = [name for name in (*holding, *unrated) if outcome.lacks_replicas(name)]
    if len(reduced) == 1:
        [name] = reduced
        ready, replicas = len(outcome.rows[name].survivors), outcome.workloads[name].replicas
        yield Clause(f"{name} has {ready} of {replicas} replicas left")
    elif reduced:
        yield Clause(f"{join_subjects(reduced)} have lost replicas")


def _iter_outages(outcome: Outcome) -> Iterator[Clause]:
    """Yield what fails apart from the chains' requests."""
    failing = [row for row in outcome.chains if row.is_available and row.state is not State.UP]
    members = {name for row in failing for name in row.chain.service.workload_names}
    if callers := [w.name for w in outcome.topology.all_workloads if members.intersection(w.needs)]:
        yield Clause(f"{conjugate(callers, 'is', 'are')} affected too", State.DEGRADED)
    if outcome.worker_outage:
        yield Clause(outcome.worker_outage, State.DOWN)
    named_below = {*outcome.uncertain, *outcome.lost_access}
    others = [name for name in _list_other_services(outcome) if name not in named_below]
    if unavailable := [name for name in others if not outcome.states[name].serving]:
        yield Clause(f"{conjugate(unavailable, 'is', 'are')} unavailable", State.DOWN)
    workloads = outcome.workloads
    if interrupted := [
        name for name in workloads if workloads[name].interrupted and name not in outcome.uncertain
    ]:
        names = conjugate(list_service_rows(outcome.topology, interrupted), "is", "are")
        yield Clause(f"{names} down until pods are rescheduled", State.DEGRADED)
    if outcome.uncertain:
        yield Clause(f"{join_subjects(list_service_rows(outcome.topology, outcome.uncertain))} may be down")
    if outcome.lost_access:
        yield Clause(ACCESS_LOST, State.DOWN)


def _list_other_services(outcome: Outcome) -> list[str]:
    """Return the services with a known state that have no row."""
    names = list_service_rows(outcome.topology, outcome.topology.service_names)
    return [name for name in names if name not in outcome.rows and name not in outcome.unknown]


def join_subjects(names: Sequence[str]) -> str:
    """Return names for a headline. Those beyond the first few are counted."""
    return join_names(names) if len(names) <= _MAX_NAMES else join_truncated(names, _MAX_NAMES)


def conjugate(names: Sequence[str], singular: str, plural: str) -> str:
    """Return the names, followed by the form of a verb that agrees with them."""
    return f"{join_subjects(names)} {singular if len(names) == 1 else plural}"


def _conjugate_chains(outcome: Outcome, names: Sequence[str], singular: str, plural: str) -> str:
    is_every_chain = len(names) == len(outcome.topology.platform.chain_services) > 1
    return conjugate(["every chain"] if is_every_chain else names, singular, plural)
