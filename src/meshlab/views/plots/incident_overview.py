"""The one figure of a post-mortem: the failed requests, or else what was out, with the team's response."""

import math
from collections.abc import Iterator
from typing import NamedTuple

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.incident.clocks.zones import get_tzinfo
from meshlab.incident.detect.chains.outages import FAULT_BY_STATE
from meshlab.incident.detect.formatting import shorten_text
from meshlab.incident.detect.interface import UNKNOWN_TIME
from meshlab.incident.report.facts import ReportFacts
from meshlab.incident.report.response import Response
from meshlab.model import State
from meshlab.views import style
from meshlab.views.plots.axes import LABEL_POINTS, add_side_legend, get_or_create_axes, style_axes, to_latin
from meshlab.views.plots.failed_requests import plot_failed_requests
from meshlab.views.plots.time_axis import label_clock_times

SIZE_INCHES = 8.0, 2.2
MAX_ROWS = 7
_BAR_STYLES = {
    "unavailable": State.DOWN,
    "some requests fail": State.NO_LEADER,
    "replica out": State.NO_QUORUM,
    "degraded": State.DEGRADED,
}
"""The state whose colour each kind of bar has."""


class _Bar(NamedTuple):
    """A period in Unix seconds. `kind` is a key of `_BAR_STYLES`."""

    row: str
    kind: str
    start: float
    end: float


def plot_overview(facts: ReportFacts, response: Response) -> Figure | None:
    """Return the figure, in the team's zone; None if nothing dated was observed."""
    impact, clock = facts.assessment, facts.clock
    bars = list(_iter_observed(facts)) or list(_iter_findings(facts))
    has_requests = any(service.requests for service in impact.services)
    if not (bars or has_requests):
        return None
    figure, axes = get_or_create_axes(None, SIZE_INCHES)
    if has_requests:
        plot_failed_requests(impact, None, axes, get_tzinfo(clock.zone))
        zero = impact.period[0] if impact.period else 0.0
    else:
        zero = clock.start
        _draw_bars(axes, bars, zero)
        first, last = axes.get_xlim()
        axes.set_xlim(min(first, 0.0), max(last, clock.end - zero))
        label_clock_times(axes, zero, get_tzinfo(clock.zone))
    axes.set_xlabel(clock.zone_name)
    _mark_response(axes, response, zero)
    return figure


def _iter_observed(facts: ReportFacts) -> Iterator[_Bar]:
    """Yield the failures of the services, then those of the chain replicas, and then those of other components."""
    impact = facts.assessment
    for service in impact.services:
        for span in (span for span in service.failures if span.is_dated):
            kind = "some requests fail" if span.state.serving else "unavailable"
            yield _Bar(service.service, kind, span.start, span.end)
    for state in (interval for replica in facts.replicas for interval in replica.intervals):
        if state.is_dated and state.state in FAULT_BY_STATE:
            yield _Bar(state.replica, "replica out", state.start, state.end)
    if (epoch := impact.timeline.epoch) is None:
        return
    failed = {service.service for service in impact.services if service.failures}
    failed |= {replica.replica for replica in facts.replicas}
    for interval in sorted(impact.timeline.intervals, key=lambda interval: -interval.state.severity):
        if interval.state is not State.UP and interval.component not in failed:
            kind = "degraded" if interval.state.serving else "unavailable"
            yield _Bar(interval.component, kind, epoch + interval.start, epoch + interval.end)


def _iter_findings(facts: ReportFacts) -> Iterator[_Bar]:
    for finding in facts.incident.findings:
        if finding.state and finding.start != UNKNOWN_TIME:
            start, end = finding.start[1], (finding.end or (facts.clock.end,))[0]
            if math.isfinite(start + end):
                kind = "degraded" if finding.state.serving else "unavailable"
                yield _Bar(finding.component, kind, start, max(start, end))


def _draw_bars(axes: Axes, bars: list[_Bar], zero: float) -> None:
    names = list(dict.fromkeys(bar.row for bar in bars))
    rows = names[:MAX_ROWS]
    handles = {}
    for bar in (bar for bar in bars if bar.row in rows):
        colour = style.get_state_style(_BAR_STYLES[bar.kind]).colour
        # The edge keeps an outage of a second visible.
        handles[bar.kind] = axes.barh(
            rows.index(bar.row), bar.end - bar.start, 0.55, bar.start - zero, color=colour, edgecolor=colour
        )
    labels = [shorten_text(to_latin(name), 28) for name in rows]
    axes.set_yticks(range(len(rows)), labels, parse_math=False)
    axes.set_ylim(max(len(rows), 3) - 0.5, -0.5)
    axes.use_sticky_edges = False
    axes.autoscale_view(scaley=False)
    style_axes(axes)
    omitted = f"{len(names) - len(rows)} more not shown" if names != rows else None
    add_side_legend(axes, handles.values(), handles, title=omitted, title_fontsize=LABEL_POINTS)


def _mark_response(axes: Axes, response: Response, zero: float) -> None:
    """Draw a line at the detection and at the response. Their labels face away from each other."""
    first, last = axes.get_xlim()
    for label, moment, side in (
        ("detected", response.detected, "right"),
        ("responded", response.responded, "left"),
    ):
        if moment and first <= moment.time - zero <= last:
            position = moment.time - zero
            axes.axvline(position, color=style.TEXT_COLOUR, linewidth=0.9, linestyle=":")
            axes.text(
                position,
                1.02,
                f" {label} ",
                transform=axes.get_xaxis_transform(),
                ha=side,
                fontsize=LABEL_POINTS,
                color=style.TEXT_COLOUR,
            )
