"""The key results of a plan: a verdict and a one-line answer for each question.

Programs select the rows of ``report --json`` and `to_frame` by their question, so the questions must not change.
Pages show each row's topic instead.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from meshlab.base.messages.sanitize import format_count
from meshlab.base.reporting.blocks import Line, Number
from meshlab.capacity.explore.designs import CURRENT_DESIGN_NAME
from meshlab.capacity.forecast.forecast import find_shortfalls
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import NOTABLE_RISK, Answers
from meshlab.capacity.report.chapters import availability, capacity, cost, latency, redundancy, search
from meshlab.capacity.report.chapters.findings import MISSING_INPUT_TITLE
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.document import Consequence, Risk, Verdict, numbered
from meshlab.model.assumptions.scope import NODE_STATES, NODES
from meshlab.simulate.verdict.headlines import (
    capitalize,
    describe_first_failure,
    describe_row,
    describe_survival,
)
from meshlab.simulate.verdict.row import Problem, Status

GOOD = "● yes"
AT_RISK = "▲ at risk"
UNKNOWN = "▲ unknown"
LOWER_BOUND = "▲ lower bound"
NEEDED = "✖ needed"
BAD = "✖ no"
_NO_DESIGN = "✖ none"


class Assessment(NamedTuple):
    """A verdict, such as `GOOD`, and the sentence that explains it."""

    mark: str
    answer: Line


def list_verdicts(results: Answers, sources: Sources, searched: search.SearchText | None) -> list[Verdict]:
    """Return the verdicts that apply to this design."""
    scope = results.design.coverage
    verdicts = []

    def add(question: str, topic: str, assessment: Assessment | None, gaps: Sequence[object] = ()) -> None:
        """Add a verdict. `gaps` is what an incomplete import lacks that could change it."""
        if assessment:
            verdict = Verdict(question, topic, (assessment.mark,), assessment.answer)
            verdicts.append(_qualify_partial_result(verdict) if gaps else verdict)

    best_design = _assess_search(searched, sources) if searched else None
    speed = _assess_latency(results, sources)
    # Pages omit a verdict without a topic. The control plane's latencies matter only if they are a problem.
    speed_topic = "Fast enough" if speed and speed.mark in (BAD, AT_RISK) else ""
    add("Is it big enough?", "Enough capacity today", _assess_capacity(results, sources), scope.missing)
    add("Until when?", "Lasts until the horizon", _assess_horizon(results, sources), scope.missing)
    add("Is it available?", "Highly available", _assess_availability(results, sources), scope.missing)
    node_gaps = scope.reasons(NODES, NODE_STATES)
    add("Is a quorum safe?", "Quorum is safe", _assess_quorums(results, sources), node_gaps)
    add("Is it fast enough?", speed_topic, speed)
    add("At what price?", "Monthly cost", _assess_cost(results, sources), scope.reasons(NODES))
    add("Which design?", "Best design", best_design, scope.missing)
    return verdicts


def _qualify_partial_result(verdict: Verdict) -> Verdict:
    """Make a result unknown because the import is incomplete. A proven failure or risk stays."""
    if verdict.mark in ((BAD,), (_NO_DESIGN,)):
        return verdict
    mark = verdict.mark if verdict.mark == (AT_RISK,) else (UNKNOWN,)
    return replace(verdict, mark=mark, answer=("Imported part only. ", *verdict.answer))


def assess_n_plus_one(results: Answers) -> str:
    """Return the worse of the verdicts on the chains and on the pods."""
    status = results.sizing.headroom.first_limit.status
    if status == "lost" or results.table.status is Status.FAILS:
        return BAD
    if status == "unknown" or results.table.status is Status.UNKNOWN:
        return UNKNOWN
    return "▲ for now" if status == "ends" else GOOD


def assess_priority(results: Answers, risks: Sequence[Risk], fix: Line, sources: Sources) -> Verdict:
    """Return the N+1 `fix` if N+1 capacity ends and the review has no error, or else the worst risk and its remedy."""
    question = "What to change first?"
    error_count = sum(finding.severity == "error" for finding in results.findings)
    capacity_ends = results.sizing.headroom.first_limit.date
    if capacity_ends and not (error_count and risks):
        return Verdict(question, topic="", mark=(NEEDED,), answer=fix)
    if not risks:
        text = "No further risk was found in what the input describes."
        return Verdict(question, topic="", mark=("● nothing",), answer=(text,))
    if error_count:
        mark = f"✖ {format_count(error_count, 'error')}"
    else:
        mark = f"▲ {format_count(len(risks), 'risk')}"
    worst = risks[0]
    answer = (*worst.line, ". ", *worst.action)
    return Verdict(question, topic="", mark=numbered(mark, sources.get_count_basis()), answer=answer)


def _assess_capacity(results: Answers, sources: Sources) -> Assessment:
    mark = assess_n_plus_one(results)
    if shortfalls := find_shortfalls(results.fits, (runout.resource for runout in results.runouts)):
        text = formatting.capitalise(shortfalls[0].reason)
        if len(shortfalls) > 1:
            text += f" (and {len(shortfalls) - 1:,} more)"
        return Assessment(BAD, numbered(text, capacity.get_shortfall_basis(shortfalls[0], sources)))
    if results.table.status is Status.FAILS:
        survival = describe_survival(results.table)
        return Assessment(BAD, numbered(survival, redundancy.get_basis(results, sources)))
    if mark == BAD:
        return Assessment(BAD, ("The pods' requests fit today, but there is no N+1 capacity",))
    answer: Line = ("No shortfall found",)
    measured_fits = (fit for fit in results.fits if 0 < fit.used <= fit.available)
    if fullest := max(measured_fits, key=capacity.get_utilisation, default=None):
        utilisation = f"{100 * capacity.get_utilisation(fullest):.0f} %"
        number = Number(utilisation, capacity.get_fit_basis(fullest.machine, sources))
        answer += (f"; the highest utilisation is {fullest.machine}'s {fullest.resource}, at ", number)
    unchecked = list(dict.fromkeys(capacity.get_resource_kind(fit) for fit in results.fits if fit.unknown))
    if unchecked:
        text = f". Not fully checked: {formatting.join_names(unchecked)}; see “{MISSING_INPUT_TITLE}” in the plan"
        is_compute_known = mark != UNKNOWN and not {"cores", "memory", "workloads"} & set(unchecked)
        answer += numbered(text, sources.get_count_basis())
        return Assessment("▲ partly checked" if is_compute_known else UNKNOWN, answer)
    return Assessment(mark, (*answer, ". N+1 capacity is unknown") if mark == UNKNOWN else answer)


def _assess_horizon(results: Answers, sources: Sources) -> Assessment:
    """Assess whether N+1 capacity lasts until the horizon, and if so, whether any resource may still run out."""
    limit = results.sizing.headroom.first_limit
    answer = numbered(limit.answer, redundancy.get_basis(results, sources))
    if limit.date:
        return Assessment(BAD, answer)
    resources = (runout.resource for runout in results.runouts)
    riskiest = max(resources, key=lambda resource: resource.within_horizon, default=None)
    if riskiest and riskiest.within_horizon > NOTABLE_RISK:
        text = capacity.describe_risk(riskiest, results.horizon)
        answer = numbered(text, capacity.get_resource_basis(riskiest, sources))
        return Assessment(BAD if riskiest.within_horizon > 0.5 else AT_RISK, answer)
    if limit.status != "holds":
        return Assessment(UNKNOWN, answer)
    return Assessment(AT_RISK if limit.earliest else GOOD, answer)


def _assess_availability(results: Answers, sources: Sources) -> Assessment | None:
    services = list(results.services.values())
    if not services:
        return None
    if groups := results.groups_without_quorum:
        return Assessment(BAD, (f"Down now, for lack of a quorum: {', '.join(groups)}",))
    if names := [formatting.service(name) for name in results.services_down]:
        text = f"Unavailable without any further failure: {formatting.join_names(names)}"
        return Assessment(BAD, numbered(text, sources.get_count_basis()))
    chains = [row.availability for row in results.chains if row.availability]
    worst = max(chains or services, key=lambda service: round(service.unavailability, 14))
    if worst.unknown:
        return Assessment(UNKNOWN, ("The spec has no failure rates (`fails`, `repair`)",))
    answer: Line = (
        f"{formatting.service(worst.service)} has the most downtime{' of the chains' if chains else ''}: ",
        Number(availability.format_downtime(worst), availability.get_service_basis(worst, sources)),
        " per year",
    )
    if worst.cut_sets:
        cause = f"; the main cause is {availability.describe_main_cause(worst)}"
        answer += numbered(cause, availability.get_service_basis(worst, sources))
    if results.topology.not_ready:
        answer += (", once the NotReady nodes are repaired",)
    if failure := describe_first_failure(results.table):
        mark = BAD if results.table.status is Status.FAILS else AT_RISK
        return Assessment(mark, (*answer, *numbered(f". {failure}", redundancy.get_basis(results, sources))))
    if any(len(cut_set.events) == 1 for service in services for cut_set in service.cut_sets[:1]):
        return Assessment(AT_RISK, (*answer, ". A single failure can take a service down"))
    if any(service.unrated for service in services):
        return Assessment(UNKNOWN, (*answer, ". Some components have no failure rate"))
    return Assessment(GOOD, answer)


def _assess_quorums(results: Answers, sources: Sources) -> Assessment | None:
    if not results.advice:
        return None
    answer: Line = ()
    for advice in results.advice:
        status = advice.now
        if status.margin < 0:
            text = "has no quorum now"
        elif status.margin == 0:
            text = "loses quorum if any voter fails"
        else:
            text = f"survives the loss of any {status.margin} of its {len(status.group.voters)} voters"
            if status.critical_components:
                names = " or ".join(critical.component for critical in status.critical_components)
                rate = availability.count_quorum_losses_per_year(advice)
                text += f", but loses quorum if {names} fails ({rate:.2g} times per year)"
        separator = "; " if answer else ""
        answer += numbered(
            f"{separator}{advice.group} {text}", availability.get_quorum_basis(advice, sources)
        )
    margin = min(advice.now.margin for advice in results.advice)
    if margin <= 0:
        return Assessment(BAD, answer)
    has_single_point_of_failure = any(advice.now.critical_components for advice in results.advice)
    return Assessment(AT_RISK if has_single_point_of_failure else GOOD, answer)


def _assess_latency(results: Answers, sources: Sources) -> Assessment | None:
    for finding in results.table.evaluate_all():
        if (row := finding.deciding_row) and row.problem is Problem.MAX_LATENCY:
            text = capitalize(describe_row(row))
            return Assessment(BAD, numbered(text, redundancy.get_basis(results, sources)))
    if not results.requests:
        return None
    if failure := next(latency.iter_failures(results, sources), None):
        return Assessment(BAD if failure.consequence is Consequence.BROKEN else AT_RISK, failure.problem)
    in_cluster = [request for request in results.requests if request.request != "kubectl-omni"]
    slowest = max(in_cluster or results.requests, key=lambda request: request.p99.value)
    p99 = Number(
        formatting.milliseconds(slowest.p99.value), latency.get_request_basis(slowest, results, sources)
    )
    answer: Line = (f"The slowest in-cluster request is {slowest.request}, with a p99 of ", p99)
    mark = GOOD
    for group, commits in results.commits.items():
        heartbeat_s = results.topology.raft_group(group).heartbeat
        if (commit_s := max(commit.p99 for commit in commits)) > heartbeat_s:
            mark = AT_RISK
            commit, heartbeat = map(formatting.milliseconds, (commit_s, heartbeat_s))
            text = f"; {group} commits in {commit} (p99), longer than its heartbeat interval of {heartbeat}"
            answer += numbered(text, latency.get_commit_basis(group, sources))
    if any(link.gaps for link in results.topology.links):
        return Assessment("▲ assumed" if mark == GOOD else mark, (*answer, ", on assumed network links"))
    return Assessment(mark, answer)


def _assess_cost(results: Answers, sources: Sources) -> Assessment:
    total = results.total
    if total.missing and not total.monthly.high:
        return Assessment(UNKNOWN, ("No item has a price",))
    amount = Number(f"{formatting.least(total)} USD", cost.get_total_basis(results, sources))
    answer: Line = (amount, " per month")
    if unpriced := list(dict.fromkeys(text.partition(":")[0] for text in total.missing)):
        answer += numbered(f". No price for {formatting.join_names(unpriced, 2)}", sources.get_count_basis())
        return Assessment(LOWER_BOUND, answer)
    return Assessment("● known", answer)


def _assess_search(searched: search.SearchText, sources: Sources) -> Assessment:
    marks = {None: _NO_DESIGN, CURRENT_DESIGN_NAME: "● as it is"}
    answer = numbered(searched.designs.caption, search.get_basis(searched, sources))
    return Assessment(marks.get(searched.recommended, "▲ another"), answer)
