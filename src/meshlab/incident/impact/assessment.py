"""Measure the impact on each service over the whole period of an incident, from all its evidence.

Without a stated period, that of a recording is its whole length. That of other evidence is the selected episode,
extended over every outage that is at most `MAX_PAUSE_S` from it or from another such outage.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import TYPE_CHECKING

from meshlab.incident.detect.bursts import group_by, group_overlapping
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding
from meshlab.incident.detect.timeline import build_observed_timeline
from meshlab.incident.episodes import scope
from meshlab.incident.episodes.scope import in_scope, seconds
from meshlab.incident.impact.chains import derive_service_states
from meshlab.incident.impact.client_failures import select_client_failures
from meshlab.incident.impact.logs import classify_findings, reopen_findings
from meshlab.incident.impact.service import MIN_PAUSE_S, Impact
from meshlab.incident.impact.spans import Period, Source, Span, merge_spans
from meshlab.incident.record import Incident, get_service_names, has_spec, has_topology
from meshlab.incident.store.documents import UNKNOWN_METRIC
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.incident.summary.evidence import UnreadFile
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError, Interval, State, Timeline, Topology

if TYPE_CHECKING:
    from meshlab.incident.impact.request_series import RequestEvidence
    from meshlab.incident.impact.requests import MeasuredRequests

MAX_PAUSE_S = 3600.0
"""Outages that are at most this far apart belong to one incident."""
_VERDICT_ORDER = ("down", "degraded", "served", "followed", "unknown")


@dataclass(frozen=True)
class IncidentImpact:
    """The impact of an incident.

    Attributes
    ----------
    period
        Its start and end in Unix seconds; None if none was stated and the evidence has no dates.
    services
        The impact on each service, the longest outage first. Without a topology, it has only those in the evidence.
    timeline
        The observed states, with the start of `period` as its epoch and its length as the horizon. It has those of
        `services`, and of the machines, sites and other components that a probe, finding or alert names. A component
        has no interval where its state is unknown. The `cause` of a service's interval names its source.
    notes
        What the evidence has that could not be used.
    """

    period: Period | None
    services: tuple[Impact, ...]
    timeline: Timeline
    notes: tuple[str, ...] = ()

    @property
    def pauses(self) -> list[Period]:
        """The times between two outages in which no service failed."""
        bounds = [(spans[0].start, spans[-1].end) for one in self.services for spans in one.outages]
        failures = (failure for one in self.services for failure in one.client_failures)
        bounds += [(seconds(failure.start), seconds(failure.end)) for failure in failures]
        groups = group_overlapping(bounds, lambda one: (one[0], one[1] + MIN_PAUSE_S))
        return [(max(end for _, end in earlier), later[0][0]) for earlier, later in pairwise(groups)]

    def __getitem__(self, service: str) -> Impact:
        return {impact.service: impact for impact in self.services}[service]


def assess_impact(
    incident: Incident, summary: Summary | None = None, period: Period | None = None
) -> IncidentImpact:
    """Return the impact on each service, and the observed states.

    Parameters
    ----------
    summary
        The diagnosis (`PipelineResult.to_dict`). Without it, only the probes or the findings of `incident` count.
    period
        The start and end in Unix seconds. The default is the period of the statement, if `summary` has one.

    Raises
    ------
    InputError
        The statement's ``requests`` do not fit the evidence.
    """
    # This imports NumPy, which the commands that only print a diagnosis do not need.
    from meshlab.incident.impact.request_series import find_requests

    period = period or _get_stated_period(summary)
    evidence = find_requests(incident, summary)
    if recording := incident.recorded_timeline:
        return _add_requests(assess_recording(recording, incident.topology, period), incident, evidence)
    findings = list(incident.findings)
    relevant = findings
    if summary:
        findings = reopen_findings(incident, summary)
        relevant = [findings[index] for index in in_scope(summary)]
        background = {item.finding for item in summary.background}
        findings = [
            finding
            for index, finding in enumerate(findings)
            if index not in background and finding.start != UNKNOWN_TIME
        ]
        findings += [finding for finding in relevant if finding.start == UNKNOWN_TIME]
    spans = _collect_spans(incident, summary, findings)
    measured = (one.list_spans() for candidates in evidence.candidates.values() for one in candidates)
    within = period or find_period(summary, (*spans.values(), *measured))
    requests = _choose_requests(incident, evidence, within) if within else {}
    for name, chosen in requests.items():
        for member in _list_members(incident, name):
            spans[member] += chosen.list_spans()
    if period:
        relevant = [
            finding for finding in findings if finding.start == UNKNOWN_TIME or _overlaps(finding, period)
        ]
    _, symptoms = classify_findings(incident, relevant)
    topology = incident.topology if has_topology(incident) else None
    names = get_service_names(topology) if topology else {}
    failures = group_by(
        select_client_failures(summary, period) if summary else (),
        lambda failure: str(names.get(failure.service, failure.service)),
    )
    impacts = {
        name: replace(
            measure_service(name, spans[name], within),
            symptoms=tuple(symptoms[name]),
            client_failures=tuple(failures[name]),
            requests=requests.get(name),
        )
        for name in dict.fromkeys(
            (*(topology.service_names if topology else ()), *spans, *symptoms, *failures)
        )
    }
    if topology:
        impacts |= _share_outages(impacts, topology, within)
    services = _complete(
        (impact for impact in impacts.values() if topology or impact.is_known or impact.spans), topology
    )
    others = (finding for finding in findings if finding.component not in impacts)
    logged = [finding for finding in others if within and _overlaps(finding, within)]
    notes = tuple(evidence.iter_notes(within))
    return IncidentImpact(within, services, _build_timeline(services, logged, within), notes)


def _add_requests(recorded: IncidentImpact, incident: Incident, evidence: RequestEvidence) -> IncidentImpact:
    """Return the impact of a recording with what users saw. Its own probes ask a replica only whether it is synced."""
    impacts = {impact.service: impact for impact in recorded.services}
    for name, chosen in _choose_requests(incident, evidence, recorded.period or UNBOUNDED_WINDOW).items():
        spans = (*impacts.get(name, Impact(name)).spans, *chosen.list_spans())
        impacts[name] = replace(measure_service(name, spans, recorded.period), requests=chosen)
    return replace(recorded, services=_complete(impacts.values(), incident.topology))


def measure_requests(incident: Incident, within: Period) -> Iterator[Impact]:
    """Yield what the usual series show about the requests of each service, over all that they cover of a period."""
    from meshlab.incident.impact.request_series import find_requests

    for name, chosen in _choose_requests(incident, find_requests(incident, None), within).items():
        period = float(chosen.edges[0]), float(chosen.edges[-1])
        yield replace(measure_service(name, chosen.list_spans(), period), requests=chosen)


def require_clear_series(incident: Incident, summary: Summary) -> None:
    """Ask what a series means, if an incident with a statement cannot be measured without knowing that.

    Raises
    ------
    InputError
        For example, nothing says whether it is a rate or a counter.
    """
    if summary.selected.statement:
        from meshlab.incident.impact.request_series import find_requests

        if questions := find_requests(incident, summary).questions:
            raise InputError(questions)


def list_unread_files(summary: Summary, impacts: Iterable[Impact]) -> list[UnreadFile]:
    """Return the summary's ``unread`` files, without those whose series measured requests after all."""
    all_series = (series for impact in impacts if impact.requests for series in impact.requests.series)
    used = {series.file for series in all_series}
    return [file for file in summary.unread if file.path not in used or file.why != UNKNOWN_METRIC]


def _choose_requests(
    incident: Incident, evidence: RequestEvidence, period: Period
) -> dict[str, MeasuredRequests]:
    """Return what the users of each service saw. A ratio without a total is applied to the spec's rate."""
    rates = {workload.name: workload.requests_per_second for workload in incident.topology.workloads}
    chosen = {name: evidence.choose(name, period) for name in evidence.candidates}
    return {name: one.assume_rate(rates.get(name, 0.0)) for name, one in chosen.items() if one}


def _list_members(incident: Incident, name: str) -> Sequence[str]:
    """Return the workloads that share the Service of a chain, or else only the name."""
    services = incident.topology.platform.chain_services if has_spec(incident) else ()
    return next((service.workload_names for service in services if name in service.workload_names), (name,))


def assess_recording(recording: Timeline, topology: Topology, period: Period | None = None) -> IncidentImpact:
    """Return the impact that the probes of a recording show. They are more direct than any other evidence."""
    epoch = recording.epoch or 0.0
    within = period or (epoch, epoch + recording.horizon)
    impacts = (
        measure_service(name, _list_probed_spans(recording, name), within) for name in topology.service_names
    )
    if period:
        recording = replace(recording.shifted(epoch - period[0]), horizon=math.inf).clipped(
            period[1] - period[0]
        )
    return IncidentImpact(within, _complete(impacts, topology), recording)


def assess_monitored(summary: Summary) -> tuple[Impact, ...]:
    """Return the impact that block heights, metrics and alerts show. Unlike that in logs, it needs only the summary."""
    spans = defaultdict(list, {name: states.spans for name, states in derive_service_states(summary).items()})
    for name, span in _iter_monitored_spans(summary):
        spans[name].append(span)
    period = _get_stated_period(summary) or find_period(summary, spans.values())
    return _complete(
        (measure_service(name, service_spans, period) for name, service_spans in spans.items()), None
    )


def measure_service(service: str, spans: Sequence[Span], period: Period | None) -> Impact:
    """Return the impact that all sources together show in a period."""
    undated = [span for span in spans if not span.is_dated]
    dated = [span.clip(period) for span in spans if span.is_dated and period and span.overlaps(period)]
    known = dated or undated
    if not known:
        return Impact(service)
    start, end = period if dated and period else (known[0].start, known[-1].end)
    merged, disagreements = merge_spans(known)
    instants = [
        span
        for span in (*dated, *undated)
        if not (span.length_s or span.state.serving)
        and not any(other.overlaps((span.start, span.end)) and not other.state.serving for other in merged)
    ]
    unknown_s = max(end - start - sum(span.length_s for span in merged), 0.0)
    ordered = sorted((*merged, *instants), key=lambda span: (span.start, span.end))
    return Impact(service, tuple(ordered), unknown_s, tuple(disagreements))


def find_period(summary: Summary | None, spans: Iterable[Sequence[Span]]) -> Period | None:
    """Return the period of the selected episode and the outages near it; without an episode, that of the evidence."""
    outages = [
        (span.start, span.end)
        for service_spans in spans
        for span in service_spans
        if span.is_dated and (span.fails_requests or not span.state.serving)
    ]
    if summary and summary.start and summary.end:
        first, last = seconds(summary.start), seconds(summary.end)
        start, end = scope.period(summary)
        episode = (start if math.isfinite(start) else first, end if math.isfinite(end) else last)
        groups = group_overlapping([episode, *outages], lambda bounds: (bounds[0], bounds[1] + MAX_PAUSE_S))
        outages = next(group for group in groups if episode in group)
    return (min(start for start, _ in outages), max(end for _, end in outages)) if outages else None


def _get_stated_period(summary: Summary | None) -> Period | None:
    return scope.period(summary) if summary and summary.selected.statement else None


def _collect_spans(
    incident: Incident, summary: Summary | None, findings: Sequence[IncidentFinding]
) -> dict[str, list[Span]]:
    """Return what each source says about each service. A chain's heights replace what its findings suggest."""
    spans, _ = classify_findings(incident, findings)
    if not summary:
        return spans
    designed = incident.topology.platform.chain_services if has_spec(incident) else ()
    sizes = {
        name: (service.replica_count, service.needed)
        for service in designed
        for name in service.workload_names
    }
    for name, states in derive_service_states(summary, sizes).items():
        has_outage = any(
            "replica_state" in finding.details and finding.component == name for finding in findings
        )
        for member in _list_members(incident, name):
            spans[member] = [*(() if has_outage else spans[member]), *states.spans]
    names = get_service_names(incident.topology) if has_topology(incident) else {}
    for name, span in _iter_monitored_spans(summary):
        for member in _list_members(incident, names.get(name, name)):
            spans[member].append(span)
    return defaultdict(list, spans)


def _overlaps(finding: IncidentFinding, period: Period) -> bool:
    end = finding.end[1] if finding.end else math.inf
    return finding.start != UNKNOWN_TIME and finding.start[0] <= period[1] and period[0] <= end


def _share_outages(
    impacts: Mapping[str, Impact], topology: Topology, period: Period | None
) -> dict[str, Impact]:
    """Return the impact on each API whose store had an outage."""
    shared: dict[str, Impact] = {}
    for api in (service for service in topology.services if service.role == "api"):
        for needed in (impacts[name] for name in api.needs if name in impacts and impacts[name].periods):
            impact = shared.get(api.name, impacts[api.name])
            both = measure_service(api.name, (*impact.spans, *needed.periods), period)
            dependency = "" if impact.periods else needed.service
            shared[api.name] = replace(
                impact, spans=both.spans, unknown_s=both.unknown_s, dependency=dependency
            )
    return shared


def _complete(impacts: Iterable[Impact], topology: Topology | None) -> tuple[Impact, ...]:
    """Add the request rates of the spec, and put the longest outage first."""
    rates = (
        {workload.name: workload.requests_per_second for workload in topology.workloads} if topology else {}
    )
    rated = (replace(impact, requests_per_second=rates.get(impact.service, 0.0)) for impact in impacts)
    return tuple(
        sorted(rated, key=lambda impact: (-(impact.at_least_s or 0), _VERDICT_ORDER.index(impact.verdict)))
    )


def _build_timeline(
    services: Iterable[Impact], findings: Sequence[IncidentFinding], period: Period | None
) -> Timeline:
    """Return the states of the services, and those that `findings` give to other components."""
    if period is None:
        return Timeline("observed", 0.0)
    start, end = period
    closed = [replace(finding, end=finding.end or max(finding.start, (end, end))) for finding in findings]
    others = build_observed_timeline((), closed)
    others = others.shifted((others.epoch or 0.0) - start).clipped(end - start)
    intervals = (
        Interval(
            impact.service,
            span.state,
            span.start - start,
            span.end - start,
            f"according to {span.source}",
            span.proof,
            span.margin_s,
            span.margin_s,
        )
        for impact in services
        for span in impact.spans
        if span.is_dated and span.length_s
    )
    return replace(others, horizon=end - start, epoch=start, intervals=(*others.intervals, *intervals))


def _iter_monitored_spans(summary: Summary) -> Iterator[tuple[str, Span]]:
    """Yield each service's name with a state from its metrics or alerts. A summary of 0.5.0 has none."""
    for monitored in summary.monitored_states:
        span = Span(
            State(monitored.state),
            monitored.start,
            monitored.end,
            Source(monitored.source),
            proof=tuple(monitored.proof),
            margin_s=monitored.resolution_s / 2,
            resolution_s=monitored.resolution_s,
            has_ended=monitored.has_ended,
        )
        yield monitored.service, span


def _list_probed_spans(recording: Timeline, service: str) -> list[Span]:
    """Return the states of a service in a recording."""
    epoch = recording.epoch or 0.0

    def convert(interval: Interval) -> Span:
        return Span(
            interval.state,
            epoch + interval.start,
            epoch + interval.end,
            Source.PROBES,
            proof=interval.evidence,
            margin_s=interval.uncertainty,
            resolution_s=2 * interval.uncertainty,
            has_ended=interval.end < recording.horizon - 1e-6,
        )

    return list(map(convert, recording.get_intervals(service)))
