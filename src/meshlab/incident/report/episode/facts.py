"""Collect the facts of the report for the selected episode, whatever its evidence."""

import math
import re
from collections.abc import Iterator, Sequence

import numpy as np

from meshlab.base.reporting.blocks import Statement
from meshlab.base.units import humanize_duration
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.formatting import join_names, summarize_names
from meshlab.incident.episodes.selection import describe_without_episode
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.impact.service import Impact, format_duration, format_requests
from meshlab.incident.rank.scenario import has_spec
from meshlab.incident.rank.stated import describe_together
from meshlab.incident.record import Incident
from meshlab.incident.report.actions import Action, arrange_actions, list_advice_actions
from meshlab.incident.report.episode.details import list_detail_sections, select_plotted_replicas
from meshlab.incident.report.episode.milestones import (
    find_impact_end,
    find_impact_start,
    find_onset,
    get_first_errors,
    list_milestones,
    list_stated_milestones,
)
from meshlab.incident.report.episode.probes import find_indirect_outages, list_observer_caveats
from meshlab.incident.report.episode.replay import (
    CauseSimulation,
    NotSimulated,
    build_setup,
    find_worst_states,
    has_stated_cause,
    limit_to_episode,
    simulate_cause,
)
from meshlab.incident.report.facts import WRITTEN, Milestone, ReportFacts
from meshlab.incident.report.from_logs.changes import get_trigger, list_capture_warnings
from meshlab.incident.report.from_logs.content import quote_unexplained, shifts
from meshlab.incident.report.from_logs.replicas import list_outages
from meshlab.incident.report.from_logs.summary import (
    Times,
    covered,
    format_error_suffix,
    list_confirmed,
    list_zone_warnings,
    numbered,
    period,
    read,
    seconds,
)
from meshlab.incident.report.from_logs.timeline_rows import build_timeline_rows
from meshlab.incident.report.headline import describe_impact, is_impact_unknown
from meshlab.incident.report.savings import list_preventive_actions
from meshlab.incident.report.team_clock import TeamClock
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.summary.records import Summary
from meshlab.model import Topology
from meshlab.model.chains.states import ReplicaState
from meshlab.simulate.scenario.kinds.interface import format_target
from meshlab.simulate.scenario.scenario import Fault

MAX_CONSEQUENCES = 3
MAX_OBJECTS = 6
SAME_START_S = 30.0
EXCESS_TRAFFIC_FACTOR = 1.1
MAX_HEADLINE_CAUSE = 140
"""A cause with more characters is left to its own section."""
EXPORT_NOTE = (
    "To count the failed requests, add your proxy's metrics to the evidence: for HAProxy, export"
    " haproxy_backend_http_responses_total with all status codes from Grafana or Prometheus."
)
_DETERMINER_PATTERN = re.compile(r"(?:The|An?|Both|All|One|Two|Three|Our|No|Some|Every|Each) ")


def collect_facts(
    incident: Incident, summary: Summary, simulation: CauseSimulation | NotSimulated | None = None
) -> ReportFacts:
    """Return the facts of a stored incident and its diagnosis. `simulation` is computed if it is not given."""
    simulation = simulation or simulate_cause(incident, summary)
    episode = limit_to_episode(incident, summary)
    assessment = assess_impact(incident, summary)
    impacts = assessment.services
    timeline_rows = build_timeline_rows(summary, list(numbered(summary).items()))
    recording = incident.recorded_timeline
    milestones = list_milestones(incident, summary, impacts)
    replayed = simulation if isinstance(simulation, CauseSimulation) else None
    faults: Sequence[Fault] = ()
    if (statement := summary.selected.statement) and statement.faults:
        setup = build_setup(incident, summary)
        faults = setup.scenario.faults
        milestones += tuple(list_stated_milestones(setup, incident.topology, impacts))
    onset = find_onset(summary, milestones)
    is_stated = statement is not None
    trigger = None
    if change := get_trigger(summary):
        trigger = Statement(f"Likely trigger: {change.text}. {change.undo_note}".strip(), tuple(change.proof))
    impact_start = find_impact_start(impacts)
    clock = _make_clock(summary, milestones, onset)
    return ReportFacts(
        incident=episode,
        name=incident.topology.name if is_stated or has_spec(incident) else summary.name,
        subtitle=_describe_evidence(incident, summary),
        ranking=summary.ranking,
        rejected=summary.selected.rejected,
        written=summary.selected.written,
        headline=_make_headline(incident, summary, impacts, faults),
        is_stated=is_stated,
        has_confirmed_cause=has_stated_cause(summary),
        conclusion=_conclude(summary),
        status=(
            *map(Statement, list_zone_warnings(summary)),
            *(() if is_stated else _describe_status(summary, onset, impact_start)),
            *([Statement(f"Operator notes: {incident.notes.strip()}")] if incident.notes.strip() else []),
        ),
        assessment=assessment,
        impact=(*_describe_impact(incident, summary, impacts, clock), *map(Statement, assessment.notes)),
        impact_start=impact_start,
        impact_end=find_impact_end(summary, impacts),
        clock=clock,
        onset=onset,
        earliest=assessment.period[0] if assessment.period and (is_stated or recording) else -math.inf,
        milestones=milestones,
        cause_notes=(
            *_describe_cause(summary),
            *(list_observer_caveats(incident.topology, recording) if recording else ()),
        ),
        unexplained=tuple(quote_unexplained(summary.selected)),
        actions=list_actions(incident, summary, simulation),
        details=list_detail_sections(incident, summary, impacts, simulation, timeline_rows),
        simulations=replayed.descriptions if replayed else {},
        comparison=replayed.comparison if replayed else None,
        timeline_rows=timeline_rows,
        replicas=select_plotted_replicas(summary),
        shifts=tuple(shifts(summary)),
        worst_states=find_worst_states(episode),
        trigger=trigger,
    )


def list_actions(
    incident: Incident, summary: Summary, simulation: CauseSimulation | NotSimulated
) -> tuple[Action, ...]:
    """Return the advice for the first cause, then the changes that saved most of the loss in its replay."""
    trigger = get_trigger(summary)
    written = summary.selected.written
    undo = []
    if trigger and trigger.undo and not (summary.selected.resolved or written.trigger or written.resolution):
        text = f"undo the {trigger.action} of {trigger.object}"
        undo = [Action("now", text, "it is the likely trigger", tuple(trigger.proof), (trigger.undo,))]
    advice = list_advice_actions(summary.ranking, is_resolved=bool(summary.selected.resolved))
    preventive = list_preventive_actions(simulation.tried or ())
    if list_outages(summary):
        faults = (FAULTS.get(cause.fault) for cause in summary.ranking.causes[:1])
        preventive += [
            Action("prevent", fault.advice.prevent) for fault in faults if fault and fault.advice.prevent
        ]
    return arrange_actions((*undo, *advice, *preventive), written)


def _describe_evidence(incident: Incident, summary: Summary) -> str:
    """Return the period and the size of the evidence, and the name of a recording unless it is its folder's."""
    is_named = incident.samples and (incident.folder is None or incident.name != incident.folder.name)
    parts = (
        f"Evidence: {covered(summary)}" if summary.files or incident.samples else "From the statement alone",
        read(summary) if summary.files else "",
        incident.name if is_named else "",
    )
    return " · ".join(filter(None, parts))


def _conclude(summary: Summary) -> str:
    """Return the stated faults, or else the first cause in a sentence that includes how certain it is."""
    if summary.episode is None and (alert := summary.alert):
        return f"The cause of the alert {alert['name']} is unknown."
    if summary.episode is None:
        return f"{describe_without_episode(summary)} A fault that logs no warning or error is not ruled out."
    if not summary.ranking.causes:
        return "The cause is unknown."
    cause = summary.ranking.causes[0]
    if list_confirmed(summary.ranking):
        return f"Stated faults: {cause.name}. Their cause is not written yet."
    if cause.role == "symptom":
        return f"The cause is unknown. Main symptom: {cause.name}."
    name = cause.name + format_error_suffix(cause)
    return f"Most likely cause, not confirmed: {name} ({cause.confidence} confidence)."


def _make_clock(summary: Summary, milestones: Sequence[Milestone], onset: float | None) -> TeamClock:
    """Return the team's clock over the stated period, or else from the first to the last event."""
    if summary.selected.statement:
        return TeamClock.from_summary(summary, *period(summary))
    times = [milestone.time for milestone in milestones if milestone.label != WRITTEN]
    start = min(times, default=seconds(summary.start)) if onset is None else onset
    return TeamClock.from_summary(summary, start, max([start, *times]))


def _make_headline(
    incident: Incident, summary: Summary, impacts: Sequence[Impact], faults: Sequence[Fault]
) -> str:
    """Return what users saw, for how long, and then why. A name such as etcd keeps its case."""
    outcome = describe_impact(impacts)
    chains = {workload.name for workload in incident.topology.workloads if workload.is_blockchain}
    if re.split("[ ,]", outcome)[0] in chains:
        outcome = outcome[0].upper() + outcome[1:]
    reason = _describe_reason(summary, faults)
    headline = outcome or _describe_no_outage(summary, impacts)
    return f"{headline}; {reason}" if 0 < len(reason) <= MAX_HEADLINE_CAUSE else headline


def _describe_no_outage(summary: Summary, impacts: Sequence[Impact]) -> str:
    if not summary.files and not summary.watched:
        return "The impact was not measured"
    if impacts and all(impact.verdict == "served" for impact in impacts):
        return "All services were available throughout"
    workloads = {outage.states[0].replica: outage.states[0].workload for outage in list_outages(summary)}
    is_unknown = is_impact_unknown(impacts, workloads.values())
    if workloads:
        outcome = "and the impact on users is unknown" if is_unknown else "but no outage was observed"
        return f"{summarize_names(list(workloads), MAX_OBJECTS)} stopped following the chain, {outcome}"
    return "The impact is unknown" if is_unknown else "No outage was observed"


def _describe_reason(summary: Summary, faults: Sequence[Fault]) -> str:
    """Return the first sentence of the cause that a person gave, or else the stated faults. A ranking is no reason."""
    if has_stated_cause(summary):
        names = join_names(cause.name for cause in list_confirmed(summary.ranking))
        sentence = re.split(r"(?<=[.!?])\s+(?=[A-Z])", names)[0].removesuffix(".")
        return sentence[0].lower() + sentence[1:] if _DETERMINER_PATTERN.match(sentence) else sentence
    if any(fault.kind != "fail" for fault in faults):
        return f"as stated, {describe_together(faults)}"
    if faults:
        return f"{join_names(dict.fromkeys(map(format_target, faults)))} failed"
    if not (causes := summary.ranking.causes):
        return ""
    return "the cause is unknown" if causes[0].role == "symptom" else "the cause is not confirmed"


def _describe_status(
    summary: Summary, onset: float | None, impact_start: Milestone | None
) -> Iterator[Statement]:
    is_recorded = summary.watched
    episode = summary.selected
    if summary.episode is not None and (episode.start or not is_recorded):
        ongoing = "Ongoing when the recording ended" if is_recorded else "Ongoing when the logs end"
        outcome = {True: "Resolved", False: ongoing, None: "Outcome unknown"}[episode.resolved]
        reason = f": {episode.resolution}" if episode.resolution else ""
        if episode.resolved is None and episode.written.resolution:
            outcome, reason = "The logs do not show the resolution", ""
        is_in_summary = onset is not None and impact_start and abs(impact_start.time - onset) < SAME_START_S
        began = "" if is_in_summary else _describe_period(summary, onset)
        yield Statement(f"{began} {outcome}{reason}.".strip())
    capture = summary.capture
    if state := " ".join(filter(None, (capture.summary, capture.coverage.summary))):
        yield Statement(f"At capture: {state}")
    yield from (Statement(warning.text) for warning in list_capture_warnings(summary)[:1])
    if summary.episode is not None and len(summary.episodes) > 1:
        yield Statement(f"This is episode {summary.episode + 1} of {len(summary.episodes)} in these logs.")
    for description in summary.unapplied_edits:
        yield Statement(f"Saved edits match no episode of these logs and were not applied ({description}).")


def _describe_period(summary: Summary, onset: float | None) -> str:
    episode = summary.selected
    if onset is None:
        times = [cause.time_of_day for cause in episode.causes[:1] if cause.time_of_day]
        return f"The symptoms began at {times[0]} log time; the log has no dates." if times else ""
    duration_s = round(seconds(episode.end or episode.start) - onset)
    earlier = f", or earlier ({summarize_names(episode.truncated, 1)} wrapped)" if episode.truncated else ""
    duration = f", and lasted at least {format_duration(duration_s)}" if duration_s else ""
    return f"The symptoms began at {Times(summary)(format_rfc3339(onset))} UTC{earlier}{duration}."


def _describe_impact(
    incident: Incident, summary: Summary, impacts: Sequence[Impact], clock: TeamClock
) -> Iterator[Statement]:
    recording = incident.recorded_timeline
    indirect = find_indirect_outages(recording, incident.topology) if recording else []
    # The operator's description of the impact replaces the statements that it is unknown.
    is_written = bool(summary.selected.written.impact)
    known = [
        impact
        for impact in impacts
        if impact.is_known and not (is_written and impact.text.endswith("unknown"))
    ]
    served = [impact.service for impact in known if impact.verdict == "served" and not impact.disagreements]
    for impact in (impact for impact in known if impact.service not in served):
        share = f"; {impact.share} of a month's error budget" if impact.at_least_s else ""
        scope = " for those clients" * (bool(share) and impact.client_failures_s > impact.outage_s)
        scope += "; unreachable only through the cluster" * (impact.service in indirect)
        basis = f" (from {impact.basis})" if impact.basis not in ("", "logs") else ""
        yield Statement(f"{impact.service}: {impact.text}{share}{scope}{basis}.", impact.proof[:1])
        yield from _describe_excess_traffic(impact, incident.topology)
    chains = {workload.name for workload in incident.topology.workloads if workload.is_blockchain}
    uncounted = (one for one in known if one.requests is None and one.failed_requests is None)
    if not is_written and any(one.service in chains and one.service not in served for one in uncounted):
        yield Statement(EXPORT_NOTE)
    if served:
        yield Statement(f"Served throughout: {join_names(served)}.")
    down = {impact.service for impact in impacts if impact.periods}
    # If only a replica's catch-up was logged, its length would contradict that of the chain's outage.
    outages = [
        outage
        for outage in list_outages(summary)
        if outage.states[0].workload not in down
        or any(state.state is not ReplicaState.CATCHING_UP for state in outage.states)
    ]
    if len(outages) > 2:
        names = summarize_names(
            list(dict.fromkeys(outage.states[0].replica for outage in outages)), MAX_OBJECTS
        )
        yield Statement(f"Replicas that were out: {names}; the appendix has their states.")
    else:
        yield from (
            Statement(f"{outage.describe(summary, clock.format_time)}.", outage.states[0].evidence[:1])
            for outage in sorted(outages, key=lambda outage: outage.states[0].start)
        )
    failing = [] if summary.selected.resolved else list(_describe_failing_objects(summary))
    yield from failing
    if not outages and not any(impact.failures or impact.client_failures for impact in known):
        if failing and (errors := get_first_errors(summary)):
            for pod, error in list(errors.items())[:MAX_CONSEQUENCES]:
                duration = humanize_duration(round(seconds(summary.capture.at) - seconds(error.at)))
                text = f"{pod} logged errors during the last {duration} before capture."
                yield Statement(text, (error.place,))
        elif is_written:
            return
        elif failing:
            yield Statement("The logs do not show for how long clients were affected.")
        elif not served:
            yield Statement("No outage or sustained client failure was logged, so the downtime is unknown.")


def _describe_excess_traffic(impact: Impact, topology: Topology) -> Iterator[Statement]:
    """Yield the mean traffic during a chain's failures, if it was clearly above the spec's peak."""
    measured, peak = impact.requests, impact.requests_per_second
    if measured is None or measured.is_estimated or not peak:
        return
    is_failing = (measured.shares >= measured.min_failed_share) & np.isfinite(measured.offered)
    rate = measured.offered[is_failing].sum() / (measured.seconds[is_failing].sum() or math.inf)
    if rate > EXCESS_TRAFFIC_FACTOR * peak:
        limit = getattr(topology[impact.service], "max_requests_per_second", 0.0)
        yield Statement(
            f"While requests failed, {impact.service} got about {format_requests(rate)} a second: "
            f"more than the spec's peak ({peak:,.0f})"
            + (f" and the limit of one replica ({limit:,.0f})." if 0 < limit < rate else "."),
            measured.proof[:1],
        )


def _describe_failing_objects(summary: Summary) -> Iterator[Statement]:
    """Yield what was failing at capture, whatever its cause, and the workloads whose connections failed."""
    episode = summary.selected.automatic or summary.selected
    if summary.selected.failing and (failing := summary.failing):
        labels = [failure.object for failure in failing]
        yield Statement(f"Failing at capture: {summarize_names(labels, MAX_OBJECTS)}.")
    elif checks := [check for check in summary.capture.checks if check.healthy is False]:
        labels = [f"{check.kind} {check.name}" for check in checks]
        yield Statement(
            f"Failing at capture: {summarize_names(labels, MAX_OBJECTS)}.", tuple(checks[0].proof[:1])
        )
    if clients := dict.fromkeys(name for cause in episode.causes for name in cause.clients):
        yield Statement(f"Connections fail from: {summarize_names(list(clients), MAX_OBJECTS)}.")


def _describe_cause(summary: Summary) -> Iterator[Statement]:
    for cause in summary.ranking.causes[:1]:
        if consequences := cause.consequences:
            yield Statement(f"Failing as a result: {summarize_names(consequences, MAX_CONSEQUENCES)}.")
