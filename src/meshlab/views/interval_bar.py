"""Inline SVG interval bars for table cells, drawn in the surrounding text colour."""

from __future__ import annotations

import math
from html import escape

WIDE, HIGH = 170, 14


def interval_bar(
    low: float,
    mid: float,
    high: float,
    *,
    ends: tuple[float, float],
    logarithmic: bool = False,
    mark: float | None = None,
    before: float | None = None,
    said: str = "",
) -> str:
    """Return an SVG bar from `low` to `high` with a line at `mid`.

    Parameters
    ----------
    axis_range
        Values at the left and right edges. If `mid` is beyond the right edge, it is drawn as an arrow.
    limit
        A threshold, drawn as a dashed line.
    baseline
        The value of `mid` before the change, drawn as a small circle.
    alt_text
        Description for screen readers.
    """

    def to_x(value: float) -> float:
        return 4 + (WIDE - 8) * min(1.0, max(0.0, _part(value, ends, logarithmic)))

    x0 = to_x(low)
    x = to_x(mid)
    x1 = to_x(high)
    middle = HIGH / 2
    parts = [
        f'<line x1="4" y1="{middle:g}" x2="{WIDE - 4}" y2="{middle:g}" stroke="currentColor" stroke-opacity=".2"/>',
        f'<rect x="{x0:.1f}" y="3" width="{max(1.0, x1 - x0):.1f}" height="{HIGH - 6}" fill="currentColor" '
        'fill-opacity=".28"/>',
    ]
    if mark is not None:
        limit_x = to_x(mark)
        parts.append(
            f'<line x1="{limit_x:.1f}" y1="0" x2="{limit_x:.1f}" y2="{HIGH}" '
            'stroke="currentColor" stroke-dasharray="3 2"/>'
        )
    if before is not None and abs(to_x(before) - x) > 0.5:
        parts.append(
            f'<circle cx="{to_x(before):.1f}" cy="{middle:g}" r="3.5" fill="none" stroke="currentColor"/>'
        )
    if mid > ends[1]:
        parts.append(
            f'<path d="M{WIDE - 9} 2 L{WIDE - 2} {middle:g} L{WIDE - 9} {HIGH - 2} Z" fill="currentColor"/>'
        )
    else:
        parts.append(
            f'<line x1="{x:.1f}" y1="1" x2="{x:.1f}" y2="{HIGH - 1}" stroke="currentColor" stroke-width="2.4"/>'
        )
    return (
        f'<svg role="img" aria-label="{escape(said)}" width="{WIDE}" height="{HIGH}" '
        f'viewBox="0 0 {WIDE} {HIGH}">{"".join(parts)}</svg>'
    )


def _part(value: float, ends: tuple[float, float], logarithmic: bool) -> float:
    if math.isinf(value):
        return math.inf
    if not logarithmic:
        return (value - ends[0]) / (ends[1] - ends[0])
    log_min = math.log(ends[0])
    return (math.log(max(value, ends[0])) - log_min) / (math.log(ends[1]) - log_min)
