"""Build the observed timeline of an incident from its rows and findings."""

import itertools
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import reduce

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.interface import IncidentFinding, TimeBounds
from meshlab.incident.store.rows import EvidenceRow, to_timeline_events
from meshlab.model import Event, Interval, Timeline
from meshlab.model.states import pick_worse_state


def build_observed_timeline(
    rows: Sequence[EvidenceRow], findings: Sequence[IncidentFinding], recording: Timeline | None = None
) -> Timeline:
    """Return the timeline that the evidence shows.

    A component has no interval where its state is unknown. An open finding lasts until the end of the evidence.

    Parameters
    ----------
    recording
        If given, it defines the epoch, the horizon and the states between them, and logs add only earlier states.
        Otherwise the epoch is the earliest timestamp.
    """
    dated_findings = [finding for finding in findings if finding.start[0] > -math.inf]
    undated_notes = tuple(finding.text for finding in findings if finding.start[0] == -math.inf)
    if recording is None:
        dated_rows = [row for row in rows if row.dated]
        starts = [row.t_lo for row in dated_rows] + [finding.start[0] for finding in dated_findings]
        ends = [row.t_hi for row in dated_rows] + [
            (finding.end or finding.start)[1] for finding in dated_findings
        ]
        first, last = (min(starts), max(ends)) if starts else (0.0, 0.0)
        base = Timeline("observed", last - first, epoch=first)
        until = last - first
    else:
        base = recording
        until = 0.0
    epoch = base.epoch or 0.0
    log_events = (
        *to_timeline_events(rows, epoch),
        *(_build_event(finding, epoch) for finding in dated_findings),
    )
    return replace(
        base,
        intervals=(*base.intervals, *_build_intervals(dated_findings, epoch, until)),
        events=(
            *base.events,
            *(event for event in log_events if recording is None or event.span[0] <= base.horizon),
        ),
        notes=(*base.notes, *undated_notes),
    )


def _build_event(finding: IncidentFinding, epoch: float) -> Event:
    time = sum(finding.start) / 2 - epoch
    margin_s = _get_uncertainty_s(finding.start)
    return Event(
        time,
        finding.component,
        finding.text,
        finding.kind,
        finding.proof,
        earlier_s=margin_s,
        later_s=margin_s,
    )


def _get_uncertainty_s(bounds: TimeBounds | None) -> float:
    return (bounds[1] - bounds[0]) / 2 if bounds else 0.0


def _build_intervals(findings: Iterable[IncidentFinding], epoch: float, horizon: float) -> list[Interval]:
    """Return each component's intervals, with the worst state and the texts of the findings active in each.

    An interval also ends when the active findings change, so that a second failure is not hidden by the first.
    """
    spans_by_component: dict[str, list[tuple[float, float, IncidentFinding]]] = defaultdict(list)
    for finding in findings:
        if finding.state is not None:
            start = sum(finding.start) / 2 - epoch
            end = sum(finding.end) / 2 - epoch if finding.end else horizon
            if start <= horizon:
                spans_by_component[finding.component].append((start, max(start, min(end, horizon)), finding))
    intervals = []
    for component, spans in spans_by_component.items():
        boundaries = sorted({time for start, end, _ in spans for time in (start, end)})
        spans_by_start = group_by(spans, lambda span: span[0])
        active_spans: list[tuple[float, float, IncidentFinding]] = []
        for start, end in itertools.pairwise(boundaries):
            active_spans = [span for span in (*active_spans, *spans_by_start[start]) if end <= span[1]]
            active_findings = [finding for _, _, finding in active_spans]
            if not active_findings:
                continue
            state = reduce(pick_worse_state, (finding.state for finding in active_findings if finding.state))
            uncertainties = (
                max(_get_uncertainty_s(finding.start) for finding in active_findings),
                max(_get_uncertainty_s(finding.end) for finding in active_findings),
            )
            proof = tuple(dict.fromkeys(line for finding in active_findings for line in finding.proof))
            cause = "; ".join(dict.fromkeys(finding.text for finding in active_findings))
            intervals.append(Interval(component, state, start, end, cause, proof, *uncertainties))
    return intervals
