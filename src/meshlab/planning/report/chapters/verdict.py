"""The key results of a plan: a verdict and a one-line answer for each question.

Programs select the rows of ``report --json`` and `to_frame` by their question, so the questions must not change.
Pages show each row's topic instead.

A basis names the method and the sources behind a number. `numbered` attaches one to each number in a text.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from meshlab.model.assumptions.scope import NODE_STATES, NODES, compute_scope
from meshlab.model.tables.loading import load_growth_table
from meshlab.planning.capacity.headroom import GROWTH
from meshlab.planning.capacity.summary import find_shortfalls
from meshlab.planning.explore import Exploration
from meshlab.planning.explore.formatting import count_rejections, format_failure_share
from meshlab.planning.explore.phrases import describe_design
from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters import availability, capacity, cost, latency, redundancy, search
from meshlab.planning.report.chapters.findings import MISSING_INPUT_TITLE
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.dates import NOTABLE_RISK
from meshlab.planning.report.document import Line, Number, Risk, Verdict, numbered

GOOD = "● yes"
AT_RISK = "▲ at risk"
UNKNOWN = "▲ unknown"
LOWER_BOUND = "▲ lower bound"
NEEDED = "✖ needed"
BAD = "✖ no"


class Assessment(NamedTuple):
    """A verdict, such as `GOOD`, and the sentence that explains it."""

    mark: str
    answer: Line


def list_verdicts(results: Answers, sources: Sources, exploration: Exploration | None) -> list[Verdict]:
    """Return the verdicts that apply to this design."""
    scope = compute_scope(results.topology)
    verdicts = []

    def add(question: str, topic: str, assessment: Assessment | None, gaps: Sequence[object] = ()) -> None:
        """Add a verdict. `gaps` is what an incomplete import lacks that could change it."""
        if assessment:
            verdict = Verdict(question, topic, (assessment.mark,), assessment.answer)
            verdicts.append(_qualify_partial_result(verdict) if gaps else verdict)

    best_design = _assess_search(results, exploration, sources) if exploration else None
    speed = _assess_latency(results, sources)
    # Pages omit a verdict without a topic. The control plane's latencies matter only if they are a problem.
    speed_topic = "Fast enough" if speed and speed.mark in (BAD, AT_RISK) else ""
    add("Is it big enough?", "Enough capacity today", _assess_capacity(results, sources), scope.missing)
    add("Until when?", "Lasts until the horizon", _assess_horizon(results, sources), scope.missing)
    add("Is it available?", "Highly available", _assess_availability(results, sources), scope.missing)
    add(
        "Is a quorum safe?",
        "Quorum is safe",
        _assess_quorums(results, sources),
        scope.reasons(NODES, NODE_STATES),
    )
    add("Is it fast enough?", speed_topic, speed)
    add("At what price?", "Monthly cost", _assess_cost(results, sources), scope.reasons(NODES))
    add("Which design?", "Best design", best_design, scope.missing)
    return verdicts


def _qualify_partial_result(verdict: Verdict) -> Verdict:
    """Make a result unknown because the import is incomplete. A proven failure or risk stays."""
    if str(verdict.mark[0]).startswith("✖"):
        return verdict
    mark = verdict.mark if verdict.mark == (AT_RISK,) else (UNKNOWN,)
    return replace(verdict, mark=mark, answer=("Imported part only. ", *verdict.answer))


def assess_n_plus_one(status: str) -> str:
    """Return the verdict for a `Headroom.status`."""
    return {"lost": BAD, "ends": "▲ for now", "unknown": UNKNOWN}.get(status, GOOD)


def assess_priority(results: Answers, risks: Sequence[Risk], fix: Line, sources: Sources) -> Verdict:
    """Return the N+1 `fix` if N+1 capacity ends and the review has no error, or else the worst risk and its remedy."""
    question = "What to change first?"
    error_count = sum(finding.severity == "error" for finding in results.findings)
    capacity_ends = results.sizing and results.sizing.headroom.first_limit.date
    if capacity_ends and not (error_count and risks):
        return Verdict(question, topic="", mark=(NEEDED,), answer=fix)
    if not risks:
        text = "No further risk was found in what the input describes."
        return Verdict(question, topic="", mark=("● nothing",), answer=(text,))
    if error_count:
        mark = f"✖ {formatting.counted(error_count, 'error')}"
    else:
        mark = f"▲ {formatting.counted(len(risks), 'risk')}"
    worst = risks[0]
    answer = (*worst.line, ". ", *worst.action)
    return Verdict(question, topic="", mark=numbered(mark, sources.get_count_basis()), answer=answer)


def _assess_capacity(results: Answers, sources: Sources) -> Assessment:
    status = results.sizing.headroom.first_limit.status if results.sizing else "unknown"
    if shortfalls := find_shortfalls(results.fits, (runout.resource for runout in results.runouts)):
        text = formatting.capitalise(shortfalls[0].reason)
        if len(shortfalls) > 1:
            text += f" (and {len(shortfalls) - 1:,} more)"
        return Assessment(BAD, numbered(text, capacity.get_shortfall_basis(shortfalls[0], sources)))
    if status == "lost":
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
        is_compute_known = status != "unknown" and not {"cores", "memory", "workloads"} & set(unchecked)
        answer += numbered(text, sources.get_count_basis())
        return Assessment("▲ partly checked" if is_compute_known else UNKNOWN, answer)
    if status == "unknown":
        return Assessment(UNKNOWN, (*answer, ". N+1 capacity is unknown"))
    return Assessment(assess_n_plus_one(status), answer)


def _assess_horizon(results: Answers, sources: Sources) -> Assessment:
    """Assess whether N+1 capacity lasts until the horizon, and what runs out first without a failure."""
    mark, answer = _assess_runouts(results, sources)
    headroom = results.sizing.headroom.first_limit if results.sizing else None
    if headroom and headroom.limited_by == GROWTH:
        return Assessment(BAD, numbered(headroom.answer, redundancy.get_basis(results, sources)))
    if headroom and headroom.date:
        end = (
            "There is no N+1 capacity today"
            if headroom.status == "lost"
            else f"N+1 capacity ends on {headroom.date}"
        )
        other_limits = () if mark == UNKNOWN else (". Without a failure, ", *answer)
        return Assessment(BAD, (*numbered(end, redundancy.get_basis(results, sources)), *other_limits))
    if mark == GOOD and headroom and headroom.status == "unknown":
        return Assessment(UNKNOWN, ("N+1 capacity is unknown. Without a failure, ", *answer))
    if mark == GOOD and headroom and headroom.earliest:
        return Assessment(
            AT_RISK, ("Fast growth ends N+1 capacity before the horizon. Without a failure, ", *answer)
        )
    return Assessment(mark, answer)


def _assess_runouts(results: Answers, sources: Sources) -> Assessment:
    topology = results.topology
    growth_data = results.sizing.headroom.basis if results.sizing else ()
    has_compute_growth = bool(topology.workloads or growth_data)
    has_fitted_trend = any(measurement.trend.fitted for measurement in topology.inputs.measurements)
    has_user_data = has_fitted_trend or any(row.origin for row in load_growth_table(topology).values())
    riskiest = max(results.runouts, key=lambda runout: runout.resource.within_horizon, default=None)
    risk = riskiest.resource.within_horizon if riskiest else 0.0
    if riskiest is None or not (has_compute_growth or has_user_data or risk > NOTABLE_RISK):
        return Assessment(
            UNKNOWN, ("There is no growth data for this cluster; supply measurements or a growth table",)
        )
    first = results.runouts[0]
    time_left = formatting.years_between(first.p10, first.p50, first.p90)
    answer: Line = (
        f"{first.resource.subject}'s {first.resource.noun} runs out first; time left: ",
        Number(time_left, capacity.get_resource_basis(first.resource, sources)),
    )
    if results.growth != 1:
        factor = f"{results.growth:g} times"
        answer += (
            ", at ",
            Number(factor, sources.get_input_basis(sources.cite_setting("growth", factor))),
            " the growth",
        )
    if risk > NOTABLE_RISK:
        resource = riskiest.resource
        subject = "it" if riskiest is first else f"{resource.subject}'s {resource.noun}"
        horizon = formatting.span(results.horizon)
        text = f". The risk that {subject} runs out within {horizon} is {formatting.share(risk)}"
        answer += numbered(text, capacity.get_resource_basis(resource, sources))
        return Assessment(BAD if risk > 0.5 else AT_RISK, answer)
    if not has_compute_growth:
        return Assessment(UNKNOWN, (*answer, ". There is no CPU or memory growth data"))
    return Assessment(GOOD, answer)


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
    if not results.requests:
        return None
    if saturated := next((request for request in results.requests if request.saturated), None):
        bottleneck, max_rate = saturated.saturated, saturated.most
        rate = Number(f"{max_rate:,.0f} requests/s", latency.get_request_basis(saturated, results, sources))
        return Assessment(BAD, (f"{saturated.request}: {bottleneck} saturates at ", rate))
    if failing := sorted((r for r in results.requests if r.failing), key=lambda request: -request.failing):
        shares = [f"{format_failure_share(request.failing)} of {request.request}" for request in failing]
        basis = latency.get_request_basis(failing[0], results, sources)
        mark = BAD if failing[0].failing >= latency.MAX_TOLERATED_FAILURES else AT_RISK
        return Assessment(mark, numbered(f"Requests fail: {formatting.join_names(shares)}", basis))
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
    amount = Number(f"{formatting.money_between(total.monthly)} USD", cost.get_total_basis(results, sources))
    answer: Line = ("at least " if total.missing else "", amount, " per month")
    for item in cost.rank_items(results)[:1]:
        text = (
            f"; the largest item is {formatting.cost_item(item.item)} ({formatting.money(item.monthly.mid)})"
        )
        answer += numbered(text, cost.get_item_basis(item, sources))
    if unpriced := list(dict.fromkeys(text.partition(":")[0] for text in total.missing)):
        answer += numbered(f". No price for {formatting.join_names(unpriced, 2)}", sources.get_count_basis())
        return Assessment(LOWER_BOUND, answer)
    return Assessment("● known", answer)


def _assess_search(results: Answers, exploration: Exploration, sources: Sources) -> Assessment:
    basis = search.get_basis(exploration, sources)
    recommendation = exploration.recommendation
    count = len(exploration.designs)
    if recommendation.design is None:
        rejections = " and ".join(f"{n} by {limit}" for limit, n in count_rejections(exploration).items())
        text = f"None of {count} designs meets all requirements (rejected: {rejections})"
        if closest := recommendation.nearest:
            misses = f"misses {' and '.join(closest.misses)}: {'; '.join(closest.reasons)}"
            text += f". Closest: {describe_design(exploration, exploration[closest.design])}, which {misses}"
        mark, answer = "✖ none", numbered(text, basis)
    elif exploration[recommendation.design].design.is_today:
        text = f"Of {count} designs, none is reliably better value than the current design"
        mark, answer = "● as it is", numbered(text, basis)
    else:
        description = formatting.capitalise(describe_design(exploration, exploration[recommendation.design]))
        extra_cost = search.format_extra_cost(exploration)
        mark = "▲ another"
        answer = (
            *numbered(f"{description}, out of {count} designs: ", basis),
            *search.describe_saved_downtime(exploration, sources),
            ", for ",
            *((Number(extra_cost, basis), " USD per month") if extra_cost else ("an unknown price",)),
            *numbered(f", because {recommendation.why}", basis),
        )
    if exploration.today.design.topology != results.topology:
        monthly = f"{formatting.money(exploration.today.measures.cost_mid)} USD per month"
        answer += (". The search started from a different design, which costs ", Number(monthly, basis))
    return Assessment(mark, answer)
