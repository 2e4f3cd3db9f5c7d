"""The failed requests of an incident over time: as measured, and in its replay."""

from collections.abc import Iterator
from datetime import UTC, tzinfo
from typing import Literal, NamedTuple

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import StrMethodFormatter

from meshlab.incident.impact.assessment import IncidentImpact
from meshlab.incident.report.compared_requests import mark_stale_steps
from meshlab.incident.report.comparison import Comparison
from meshlab.views import style
from meshlab.views.plots.axes import add_side_legend, get_or_create_axes, style_axes
from meshlab.views.plots.time_axis import label_clock_times
from meshlab.views.plots.timeline import WIDTH_INCHES

_LABELS = {"failed": "observed", "stale": "stale answers", "predicted": "predicted"}
_COLOURS = ("#d55e00", "#0072b2", "#009e73", "#cc79a7")
"""One for each service. Further services are left out."""


class _Curve(NamedTuple):
    """Values between `edges`, which are Unix seconds. The rates are NaN if they are unknown."""

    service: str
    kind: Literal["failed", "stale", "predicted"]
    edges: np.ndarray
    shares: np.ndarray
    per_second: np.ndarray


def has_failed_requests(impact: IncidentImpact, comparison: Comparison | None) -> bool:
    """Return whether the plot shows more than states do: measured requests, or failures of a chain that stays up."""
    is_measured = any(service.requests for service in impact.services)
    return is_measured or bool(comparison and comparison.list_failing_while_up())


def plot_failed_requests(
    impact: IncidentImpact, comparison: Comparison | None, ax: Axes | None = None, zone: tzinfo = UTC
) -> Figure:
    """Draw the observed failures as areas and the predicted ones as dashed lines, in percent if a rate is unknown.

    Several services have lines in place of areas, whose colours would mix.
    """
    figure, ax = get_or_create_axes(ax, (WIDTH_INCHES, 2.8))
    curves = list(_iter_curves(impact, comparison))
    failing = {one.service for one in curves if (one.shares > 0).any() or (one.per_second > 0).any()}
    names = dict.fromkeys(curve.service for curve in curves if curve.service in failing or not failing)
    colours = dict(zip(names, _COLOURS, strict=False))
    curves = [curve for curve in curves if curve.service in colours]
    is_counted = all(np.isfinite(curve.per_second).any() for curve in curves)
    start, end = impact.period or (0.0, 1.0)
    for curve in curves:
        values, edges = curve.per_second if is_counted else 100 * curve.shares, curve.edges - start
        colour = colours[curve.service]
        label = f"{curve.service}, {_LABELS[curve.kind]}"
        if curve.kind == "predicted":
            ax.stairs(values, edges, baseline=None, color=colour, linestyle="--", linewidth=1.6, label=label)
        elif len(colours) > 1:
            dashes = "-" if curve.kind == "failed" else ":"
            ax.stairs(
                values, edges, baseline=None, color=colour, linestyle=dashes, linewidth=1.2, label=label
            )
        else:
            alpha = 0.4 if curve.kind == "failed" else 0.15
            ax.stairs(values, edges, fill=True, color=colour, alpha=alpha, linewidth=0, label=label)
    gaps = sorted({gap for service in impact.services if service.service in colours for gap in service.gaps})
    for number, (first, last) in enumerate(gaps):
        label = "" if number else "no samples"
        ax.axvspan(first - start, last - start, fill=False, hatch="//", color=style.GRID_COLOUR, label=label)
    ax.set_xlim(0.0, end - start)
    ax.set_ylim(0.0, max(ax.get_ylim()[1], 1.0))
    label_clock_times(ax, start, zone)
    ax.set_ylabel("failed requests per second" if is_counted else "failed requests [%]")
    ax.yaxis.set_major_formatter(StrMethodFormatter("{x:,g}"))
    style_axes(ax, grid=True)
    if curves:
        add_side_legend(ax)
    return figure


def _iter_curves(impact: IncidentImpact, comparison: Comparison | None) -> Iterator[_Curve]:
    for service in impact.services:
        if measured := service.requests and service.requests.average_scattered():
            per_second = np.where(measured.is_gap, np.nan, measured.failed + measured.lost) / measured.seconds
            yield _Curve(service.service, "failed", measured.edges, measured.shares, per_second)
            if (is_stale := mark_stale_steps(service, measured)).any():
                answered = is_stale * measured.total / measured.seconds
                yield _Curve(service.service, "stale", measured.edges, is_stale.astype(float), answered)
        compared = comparison.requests.get(service.service) if comparison else None
        if compared and (measured or compared.course.median_failed_s):
            steps = compared.rows[:-1]
            edges = compared.zero + np.array([row.time_s for row in compared.rows])
            shares = np.array([row.failed_fraction for row in steps])
            yield _Curve(
                service.service, "predicted", edges, shares, np.array([row.failed_per_s for row in steps])
            )
