"""Inline SVG interval bars for table cells, drawn in the surrounding text colour."""

import math
from html import escape

WIDTH_PX, HEIGHT_PX = 170, 14


def render_interval_bar(
    low: float,
    mid: float,
    high: float,
    *,
    axis_range: tuple[float, float],
    logarithmic: bool = False,
    limit: float | None = None,
    baseline: float | None = None,
    alt_text: str = "",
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
        """Map a value to a pixel, clamped to the axis, which has a 4 px margin on each side."""
        return 4 + (WIDTH_PX - 8) * min(1.0, max(0.0, _to_axis_fraction(value, axis_range, logarithmic)))

    x0 = to_x(low)
    x = to_x(mid)
    x1 = to_x(high)
    middle = HEIGHT_PX / 2
    elements = [
        f'<line x1="4" y1="{middle:g}" x2="{WIDTH_PX - 4}" y2="{middle:g}" stroke="currentColor" stroke-opacity=".2"/>',
        f'<rect x="{x0:.1f}" y="3" width="{max(1.0, x1 - x0):.1f}" height="{HEIGHT_PX - 6}" fill="currentColor" '
        'fill-opacity=".28"/>',
    ]
    if limit is not None:
        limit_x = to_x(limit)
        elements.append(
            f'<line x1="{limit_x:.1f}" y1="0" x2="{limit_x:.1f}" y2="{HEIGHT_PX}" '
            'stroke="currentColor" stroke-dasharray="3 2"/>'
        )
    if baseline is not None and abs(to_x(baseline) - x) > 0.5:
        elements.append(
            f'<circle cx="{to_x(baseline):.1f}" cy="{middle:g}" r="3.5" fill="none" stroke="currentColor"/>'
        )
    if mid > axis_range[1]:
        elements.append(
            f'<path d="M{WIDTH_PX - 9} 2 L{WIDTH_PX - 2} {middle:g} L{WIDTH_PX - 9} {HEIGHT_PX - 2} Z"'
            ' fill="currentColor"/>'
        )
    else:
        elements.append(
            f'<line x1="{x:.1f}" y1="1" x2="{x:.1f}" y2="{HEIGHT_PX - 1}" stroke="currentColor" stroke-width="2.4"/>'
        )
    return (
        f'<svg role="img" aria-label="{escape(alt_text)}" width="{WIDTH_PX}" height="{HEIGHT_PX}" '
        f'viewBox="0 0 {WIDTH_PX} {HEIGHT_PX}">{"".join(elements)}</svg>'
    )


def _to_axis_fraction(value: float, axis_range: tuple[float, float], logarithmic: bool) -> float:
    if math.isinf(value):
        return math.inf
    if not logarithmic:
        return (value - axis_range[0]) / (axis_range[1] - axis_range[0])
    log_min = math.log(axis_range[0])
    return (math.log(max(value, axis_range[0])) - log_min) / (math.log(axis_range[1]) - log_min)
