"""Draw the findings of an incident as a responsive SVG timeline.

Each row is a horizontal band with one marker per finding. Long periods without events are compressed into
narrow gaps. Positions are percentages, so text keeps its size when the page is resized.
"""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from html import escape

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.units import humanize_duration
from meshlab.incident.report.from_logs.timeline_rows import Axis, Mark, TimelineRow
from meshlab.views.plots.axes import choose_tick_interval, list_ticks
from meshlab.views.style import STATE_STYLES

HEADER_PX, LABEL_PX, LEVEL_PX, PADDING_PX = 34, 17, 22, 8
"""Heights of the time axis, a row's label, a level of markers and the padding below a row."""
MIN_BAR_FRACTION = 0.075
"""The fraction of a phone's width needed for a finding's number. Shorter findings are drawn as dots."""
MAX_LEVELS = 5
CHAR_FRACTION = 0.018
"""The width of a character as a fraction of a phone's width."""


def render_timeline_rows(rows: Sequence[TimelineRow]) -> str:
    """Return the chart as SVG. Each marker shows its finding's number and links to it."""
    axis = Axis(
        (time for row in rows for mark in row.marks for time in (mark.start, mark.end)),
        (time for row in rows if row.logged for time in row.logged),
    )
    elements = []
    top = HEADER_PX
    for row in rows:
        markup, height = _render_row(row, axis, top)
        elements += markup
        top += height
    return (
        f'<svg class="timeline" width="100%" height="{top}" role="group" aria-label="Timeline of findings">'
        f"{''.join([*_render_axis(axis, top), *elements])}</svg>"
    )


def _render_row(row: TimelineRow, axis: Axis, top: int) -> tuple[list[str], int]:
    """Return a row's SVG elements and height. Overlapping markers go on separate levels."""
    level_ends: list[float] = []
    first_level_top = top + LABEL_PX
    elements = [f'<text class="name" x="0" y="{top + LABEL_PX - 5}">{_escape_text(row.name)}</text>']
    marks = []
    for mark in sorted(row.marks, key=lambda mark: mark.start):
        start = axis(mark.start)
        end = axis(mark.end)
        level = next((n for n, level_end in enumerate(level_ends) if level_end <= start), len(level_ends))
        if level == MAX_LEVELS:
            marks.append(_render_overflow_tick(mark, start, first_level_top + (MAX_LEVELS - 1) * LEVEL_PX))
            continue
        level_ends[level : level + 1] = [max(end, start + MIN_BAR_FRACTION) + 0.005]
        marks.append(_render_marker(mark, start, end, first_level_top + level * LEVEL_PX))
    height = LABEL_PX + max(len(level_ends), 1) * LEVEL_PX + PADDING_PX
    middle = first_level_top + LEVEL_PX // 2
    if row.logged:
        x1, x2 = (_format_percent(axis(time)) for time in row.logged)
        elements.append(f'<line class="heard" x1="{x1}" x2="{x2}" y1="{middle}" y2="{middle}"/>')
    elif not marks:
        elements.append(f'<text class="none" x="0" y="{middle + 4}">no log data</text>')
    elements.append(f'<line class="edge" x1="0" x2="100%" y1="{top + height - 3}" y2="{top + height - 3}"/>')
    return [*elements, *marks], height


def _render_marker(mark: Mark, start: float, end: float, top: int) -> str:
    """Return a labelled bar, or a dot if the bar would be too short for its number."""
    style = STATE_STYLES[mark.state] if mark.state else None
    fill, text_colour = (style.colour, style.text) if style else ("var(--paper)", "var(--ink)")
    middle = top + LEVEL_PX // 2
    if end - start < MIN_BAR_FRACTION:
        return _link_to_finding(
            mark,
            f'<circle cx="{_format_percent(start)}" cy="{middle}" r="9" fill="{fill}"/>'
            f'<text x="{_format_percent(start)}" y="{middle + 4}" text-anchor="middle" fill="{text_colour}">'
            f"{mark.number}</text>",
        )
    label = " ".join(filter(None, [str(mark.number), str(mark.state or ""), "→" * mark.open]))
    box = f'x="{_format_percent(start)}" y="{top + 2}" width="{_format_percent(end - start)}" height="{LEVEL_PX - 4}"'
    return _link_to_finding(
        mark,
        f'<rect {box} rx="3" fill="{fill}"/><svg {box}><text x="7" y="13" fill="{text_colour}">{label}</text></svg>',
    )


def _render_overflow_tick(mark: Mark, position: float, top: int) -> str:
    """Return an unnumbered tick for a finding that fits on no level of its row."""
    x = _format_percent(position)
    return _link_to_finding(mark, f'<line x1="{x}" x2="{x}" y1="{top}" y2="{top + LEVEL_PX}"/>')


def _link_to_finding(mark: Mark, markup: str) -> str:
    label = _escape_text(f"{mark.number}: {mark.text}")
    return f'<a href="#f{mark.number}" aria-label="{label}"><title>{label}</title>{markup}</a>'


def _render_axis(axis: Axis, height: int) -> Iterator[str]:
    """Yield time labels, grid lines and the compressed gaps with their durations."""
    days = {datetime.fromtimestamp(time, UTC).date() for period in axis.spans for time in period}
    visible_s = sum(end - start for start, end in axis.spans)
    next_free_x = 0.0
    step = choose_tick_interval(max(10 * CHAR_FRACTION * visible_s, 1))
    for number, (start, end) in enumerate(axis.spans):
        for time in list_ticks(start, end, step) or [(start + end) / 2]:
            x = axis(time)
            moment = datetime.fromtimestamp(time, UTC)
            label = f"{moment:%H:%M:%S}" if step < 60 or time % 60 else f"{moment:%H:%M}"
            label = f"{moment:%m-%d} {label}" if len(days) > 1 else label
            label_width = CHAR_FRACTION * (len(label) + 2)
            if x < label_width / 2:
                anchor, left = "start", x
            elif x > 1 - label_width / 2:
                anchor, left = "end", x - label_width
            else:
                anchor, left = "middle", x - label_width / 2
            if left < next_free_x:
                continue
            next_free_x = left + label_width
            yield f'<line class="time" x1="{_format_percent(x)}" x2="{_format_percent(x)}" y1="16" y2="{height}"/>'
            yield f'<text class="time" x="{_format_percent(x)}" y="12" text-anchor="{anchor}">{label}</text>'
        if number:
            gap = start - axis.spans[number - 1][1]
            x = axis(start) - axis.GAP
            yield (
                f'<rect class="gap" x="{_format_percent(x)}" width="{_format_percent(axis.GAP)}"'
                f' y="18" height="{height - 18}">'
                f"<title>{humanize_duration(gap)} without events (time axis compressed)</title></rect>"
                f'<text class="time" x="{_format_percent(x + axis.GAP / 2)}" y="28" text-anchor="middle">'
                f"{humanize_duration(gap)}</text>"
            )


def _format_percent(fraction: float) -> str:
    return f"{100 * min(max(fraction, 0.0), 1.0):.2f}%"


def _escape_text(text: str) -> str:
    return escape(sanitize_text(text, single_line=True))
