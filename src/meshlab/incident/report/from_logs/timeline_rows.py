"""The timeline figure of imported logs: a row per component, and an axis that skips periods without events."""

from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple

from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.report.from_logs.summary import period, seconds
from meshlab.incident.summary.records import Summary
from meshlab.model.states import State

MAX_ROWS = 24
MAX_GAPS = 4
GAP_RATIO = 4.0
"""A gap is skipped if it is this many times as long as all shorter gaps together."""
MARGIN_SHARE = 0.04
"""The margin on both sides of each span, as a share of the time shown."""


class Mark(NamedTuple):
    """A numbered finding in a row, in Unix seconds. `open` means that no end was logged."""

    number: int
    text: str
    start: float
    end: float
    open: bool
    state: State | None


class TimelineRow(NamedTuple):
    """One component: the period that its log records cover, and its findings."""

    name: str
    logged: tuple[float, float] | None
    marks: tuple[Mark, ...]


def build_timeline_rows(
    summary: Summary, findings: Sequence[tuple[int, IncidentFinding]]
) -> tuple[TimelineRow, ...]:
    """Return the rows: changes, then components in the order of their first finding, then those without any.

    A component without findings is drawn empty, not as healthy.
    """
    last = min(seconds(summary.end), period(summary)[1])
    marks_by_name: dict[str, list[Mark]] = {CHANGES_COMPONENT: []}
    for number, finding in findings:
        if finding.began:
            start = seconds(finding.began)
            end = seconds(finding.ended) if finding.ended else max(last, start)
            mark = Mark(number, finding.text, start, end, open=not finding.ended, state=finding.state)
            name = finding.details.get("replica") or finding.component
            marks_by_name.setdefault(name, []).append(mark)
    members = [name for group in summary.members for name in (*group.voters, *group.learners)]
    for name in (*members, *summary.silent):
        marks_by_name.setdefault(name, [])
    result = [
        TimelineRow(name, _get_logged_period(summary, name), tuple(marks))
        for name, marks in marks_by_name.items()
    ]
    omitted = len(result) - MAX_ROWS
    more = (TimelineRow(f"and {omitted} more", None, ()),) if omitted > 0 else ()
    return (*result[:MAX_ROWS], *more)


def _get_logged_period(summary: Summary, name: str) -> tuple[float, float] | None:
    span = summary.heard.get(name)
    return (seconds(span[0]), seconds(span[1])) if span else None


class Axis:
    """Maps times to positions from 0 to 1, skipping long periods in which nothing starts or ends."""

    GAP = 0.05
    """The width of a skipped period."""

    def __init__(self, moments: Iterable[float], around: Iterable[float] = ()) -> None:
        """Take the times at which something starts or ends, and the bounds of the evidence."""
        evidence = sorted(around)
        times = sorted(set(moments)) or evidence or [0.0]
        gaps = sorted((b - a for a, b in pairwise(times)), reverse=True)
        far = [
            n for n in range(1, min(MAX_GAPS, len(gaps)) + 1) if gaps[n - 1] > GAP_RATIO * sum(gaps[n:]) > 0
        ]
        least = gaps[far[-1] - 1] if far else float("inf")
        parts = [[times[0]]]
        for before, time in pairwise(times):
            if time - before >= least:
                parts.append([])
            parts[-1].append(time)
        shown = sum(part[-1] - part[0] for part in parts)
        if evidence and evidence[0] < times[0]:
            parts[:1] = _join_spans([evidence[0]], parts[0], shown)
        if evidence and evidence[-1] > times[-1]:
            parts[-1:] = _join_spans(parts[-1], [evidence[-1]], shown)
        edge = max(MARGIN_SHARE * sum(part[-1] - part[0] for part in parts), 0.5)
        self.spans = [(part[0] - edge, part[-1] + edge) for part in parts]
        shown = sum(end - start for start, end in self.spans)
        self._scale = (1 - self.GAP * (len(parts) - 1)) / shown

    def __call__(self, time: float) -> float:
        """Return the position of a time. A time in a skipped period is placed in its middle."""
        at = 0.0
        for start, end in self.spans:
            if time < start:
                return max(at - self.GAP / 2, 0.0)
            if time <= end:
                return at + (time - start) * self._scale
            at += (end - start) * self._scale + self.GAP
        return 1.0


def _join_spans(before: list[float], after: list[float], shown: float) -> list[list[float]]:
    """Join two spans, unless the gap between them is long compared with the time shown."""
    return [before, after] if after[0] - before[-1] > GAP_RATIO * shown > 0 else [[*before, *after]]
