"""A responsive SVG swimlane chart of findings. Positions are percentages, so text keeps its size."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from html import escape

from meshlab.incident.report.from_logs.lanes import Axis, Lane, Mark
from meshlab.model.sanitize import plain
from meshlab.model.units import duration
from meshlab.views.style import STATES

HEAD, NAME, ROW, BELOW = 34, 17, 22, 8
"""Heights of the time axis, a lane's label, a row of markers and the padding below a lane."""
LEAST = 0.075
"""The fraction of a phone's width needed for a finding's number. Shorter findings are drawn as dots."""
MOST_ROWS = 5
LETTER = 0.018
"""The width of a character as a fraction of a phone's width."""
STEPS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200, 86400, 604800)


def lanes_drawn(lanes: Sequence[Lane]) -> str:
    """Return the chart as SVG. Each marker shows its finding's number and links to it."""
    axis = Axis(
        (time for lane in lanes for mark in lane.marks for time in (mark.start, mark.end)),
        (time for lane in lanes if lane.heard for time in lane.heard),
    )
    parts = []
    top = HEAD
    for lane in lanes:
        markup, height = _lane(lane, axis, top)
        parts += markup
        top += height
    return (
        f'<svg class="lanes" width="100%" height="{top}" role="group" aria-label="Timeline of findings">'
        f"{''.join([*_axis(axis, top), *parts])}</svg>"
    )


def _lane(lane: Lane, axis: Axis, top: int) -> tuple[list[str], int]:
    """Return a lane's SVG elements and height. Overlapping markers go on separate rows."""
    rows: list[float] = []
    first = top + NAME
    parts = [f'<text class="name" x="0" y="{top + NAME - 5}">{_text(lane.name)}</text>']
    marks = []
    for mark in sorted(lane.marks, key=lambda mark: mark.start):
        start = axis(mark.start)
        end = axis(mark.end)
        row = next((n for n, row_end in enumerate(rows) if row_end <= start), len(rows))
        if row == MOST_ROWS:
            marks.append(_tick(mark, start, first + (MOST_ROWS - 1) * ROW))
            continue
        rows[row : row + 1] = [max(end, start + LEAST) + 0.005]
        marks.append(_mark(mark, start, end, first + row * ROW))
    height = NAME + max(len(rows), 1) * ROW + BELOW
    middle = first + ROW // 2
    if lane.heard:
        a, b = (_share(axis(time)) for time in lane.heard)
        parts.append(f'<line class="heard" x1="{a}" x2="{b}" y1="{middle}" y2="{middle}"/>')
    elif not marks:
        parts.append(f'<text class="none" x="0" y="{middle + 4}">no log data</text>')
    parts.append(f'<line class="edge" x1="0" x2="100%" y1="{top + height - 3}" y2="{top + height - 3}"/>')
    return [*parts, *marks], height


def _mark(mark: Mark, start: float, end: float, top: int) -> str:
    """Return a labelled bar, or a dot if the bar would be too short for its number."""
    style = STATES[mark.state] if mark.state else None
    fill, ink = (style.colour, style.text) if style else ("var(--paper)", "var(--ink)")
    middle = top + ROW // 2
    if end - start < LEAST:
        return _linked(
            mark,
            f'<circle cx="{_share(start)}" cy="{middle}" r="9" fill="{fill}"/>'
            f'<text x="{_share(start)}" y="{middle + 4}" text-anchor="middle" fill="{ink}">{mark.number}</text>',
        )
    label = " ".join(filter(None, [str(mark.number), str(mark.state or ""), "→" * mark.open]))
    box = f'x="{_share(start)}" y="{top + 2}" width="{_share(end - start)}" height="{ROW - 4}"'
    return _linked(
        mark,
        f'<rect {box} rx="3" fill="{fill}"/><svg {box}><text x="7" y="13" fill="{ink}">{label}</text></svg>',
    )


def _tick(mark: Mark, at: float, top: int) -> str:
    """Return an unnumbered tick for a finding that fits on no row."""
    x = _share(at)
    return _linked(mark, f'<line x1="{x}" x2="{x}" y1="{top}" y2="{top + ROW}"/>')


def _linked(mark: Mark, drawn: str) -> str:
    label = _text(f"{mark.number}: {mark.text}")
    return f'<a href="#f{mark.number}" aria-label="{label}"><title>{label}</title>{drawn}</a>'


def _axis(axis: Axis, high: int) -> Iterator[str]:
    """Yield time labels, grid lines and the compressed gaps with their durations."""
    days = {_at(time).date() for stretch in axis.stretches for time in stretch}
    shown = sum(end - start for start, end in axis.stretches)
    next_free_x = 0.0
    step = next((step for step in STEPS if step >= 10 * LETTER * shown), STEPS[-1])
    for number, (start, end) in enumerate(axis.stretches):
        first = -(-start // step) * step
        times = [first + n * step for n in range(int((end - first) // step) + 1)] or [(start + end) / 2]
        for time in times:
            x = axis(time)
            at = _at(time)
            label = f"{at:%H:%M:%S}" if step < 60 or time % 60 else f"{at:%H:%M}"
            label = f"{at:%m-%d} {label}" if len(days) > 1 else label
            label_width = LETTER * (len(label) + 2)
            if x < label_width / 2:
                anchor = "start"
            elif x > 1 - label_width / 2:
                anchor = "end"
            else:
                anchor = "middle"
            left = x - {"start": 0.0, "middle": label_width / 2, "end": label_width}[anchor]
            if left < next_free_x:
                continue
            next_free_x = left + label_width
            yield f'<line class="time" x1="{_share(x)}" x2="{_share(x)}" y1="16" y2="{high}"/>'
            yield f'<text class="time" x="{_share(x)}" y="12" text-anchor="{anchor}">{label}</text>'
        if number:
            gap = start - axis.stretches[number - 1][1]
            x = axis(start) - axis.GAP
            yield (
                f'<rect class="gap" x="{_share(x)}" width="{_share(axis.GAP)}" y="18" height="{high - 18}">'
                f"<title>{duration(gap)} without events (time axis compressed)</title></rect>"
                f'<text class="time" x="{_share(x + axis.GAP / 2)}" y="28" text-anchor="middle">{duration(gap)}</text>'
            )


def _at(time: float) -> datetime:
    return datetime.fromtimestamp(time, UTC)


def _share(part: float) -> str:
    return f"{100 * min(max(part, 0.0), 1.0):.2f}%"


def _text(text: str) -> str:
    return escape(plain(text, line=True))
