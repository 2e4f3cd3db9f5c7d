"""Build the observed timeline of an incident from its rows and findings."""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import reduce

from meshlab.incident.detect.bursts import grouped
from meshlab.incident.detect.interface import Finding, Moment
from meshlab.incident.store.rows import Row, events
from meshlab.model import Event, Interval, Timeline
from meshlab.model.states import worse


def timeline(rows: Sequence[Row], findings: Sequence[Finding], watch: Timeline | None = None) -> Timeline:
    """Return the timeline that the evidence shows.

    A component has no interval where its state is unknown. An open finding lasts until the end of the evidence.

    Parameters
    ----------
    recording
        If given, it defines the epoch, the horizon and the states between them, and logs add only earlier states.
        Otherwise the epoch is the earliest timestamp.
    """
    dated_findings = [finding for finding in findings if finding.start[0] > -math.inf]
    undated = tuple(finding.text for finding in findings if finding.start[0] == -math.inf)
    if watch is None:
        dated = [row for row in rows if row.dated]
        starts = [row.t_lo for row in dated] + [finding.start[0] for finding in dated_findings]
        ends = [row.t_hi for row in dated] + [(finding.end or finding.start)[1] for finding in dated_findings]
        first, last = (min(starts), max(ends)) if starts else (0.0, 0.0)
        base = Timeline("observed", last - first, epoch=first)
        until = last - first
    else:
        base = watch
        until = 0.0
    epoch = base.epoch or 0.0
    log_events = (*events(rows, epoch), *(_event(finding, epoch) for finding in dated_findings))
    return replace(
        base,
        intervals=(*base.intervals, *_intervals(dated_findings, epoch, until)),
        events=(
            *base.events,
            *(event for event in log_events if watch is None or event.span[0] <= base.horizon),
        ),
        notes=(*base.notes, *undated),
    )


def _event(one: Finding, epoch: float) -> Event:
    uncertainty_s = _unsure(one.start)
    return Event(
        sum(one.start) / 2 - epoch, one.component, one.text, one.kind, one.proof, uncertainty_s, uncertainty_s
    )


def _unsure(moment: Moment | None) -> float:
    return (moment[1] - moment[0]) / 2 if moment else 0.0


def _intervals(findings: Iterable[Finding], epoch: float, horizon: float) -> list[Interval]:
    """Return each component's intervals, with the worst state and the texts of the findings active in each.

    An interval also ends when the active findings change, so that a second failure is not hidden by the first.
    """
    spans_by_component: dict[str, list[tuple[float, float, Finding]]] = defaultdict(list)
    for finding in findings:
        if finding.state is not None:
            start = sum(finding.start) / 2 - epoch
            end = sum(finding.end) / 2 - epoch if finding.end else horizon
            if start <= horizon:
                spans_by_component[finding.component].append((start, max(start, min(end, horizon)), finding))
    intervals = []
    for component, spans in spans_by_component.items():
        boundaries = sorted({time for start, end, _ in spans for time in (start, end)})
        starting = grouped(spans, lambda span: span[0])
        active: list[tuple[float, float, Finding]] = []
        for start, end in itertools.pairwise(boundaries):
            active = [span for span in (*active, *starting[start]) if end <= span[1]]
            current = [finding for _, _, finding in active]
            if not current:
                continue
            state = reduce(worse, (finding.state for finding in current if finding.state))
            uncertainties = (
                max(_unsure(finding.start) for finding in current),
                max(_unsure(finding.end) for finding in current),
            )
            proof = tuple(dict.fromkeys(line for finding in current for line in finding.proof))
            cause = "; ".join(dict.fromkeys(finding.text for finding in current))
            intervals.append(Interval(component, state, start, end, cause, proof, *uncertainties))
    return intervals
