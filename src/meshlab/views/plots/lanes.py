"""Swim lanes of what is known, as SVG that fits any width: positions are shares of it, text keeps its size."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from html import escape

from meshlab.incident.report.from_logs.lanes import Axis, Lane, Mark
from meshlab.model.sanitize import plain
from meshlab.model.units import duration
from meshlab.views.style import STATES

HEAD, NAME, ROW, BELOW = 34, 17, 22, 8
"""Pixels: above the lanes, for a lane's name, for a row of marks, below them."""
LEAST = 0.075
"""The share of the width that a number takes on a phone: what is shorter than that is a dot."""
MOST_ROWS = 5
LETTER = 0.018
"""The share of the width that a letter takes on a phone."""
STEPS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200, 86400, 604800)
"""Seconds between two times of the axis."""


def lanes_drawn(lanes: Sequence[Lane]) -> str:
    """Gives the lanes as SVG; each mark has the number of its fact, and leads to it."""
    axis = Axis(
        (time for lane in lanes for mark in lane.marks for time in (mark.start, mark.end)),
        (time for lane in lanes if lane.heard for time in lane.heard),
    )
    parts = []
    top = HEAD
    for lane in lanes:
        drawn, high = _lane(lane, axis, top)
        parts += drawn
        top += high
    return (
        f'<svg class="lanes" width="100%" height="{top}" role="group" aria-label="Timeline of findings">'
        f"{''.join([*_axis(axis, top), *parts])}</svg>"
    )


def _lane(lane: Lane, axis: Axis, top: int) -> tuple[list[str], int]:
    """Gives a lane and how high it is: marks that would touch stand in rows below each other."""
    rows: list[float] = []
    first = top + NAME
    parts = [f'<text class="name" x="0" y="{top + NAME - 5}">{_text(lane.name)}</text>']
    marks = []
    for mark in sorted(lane.marks, key=lambda mark: mark.start):
        start = axis(mark.start)
        end = axis(mark.end)
        row = next((n for n, taken in enumerate(rows) if taken <= start), len(rows))
        if row == MOST_ROWS:
            marks.append(_tick(mark, start, first + (MOST_ROWS - 1) * ROW))
            continue
        rows[row : row + 1] = [max(end, start + LEAST) + 0.005]
        marks.append(_mark(mark, start, end, first + row * ROW))
    high = NAME + max(len(rows), 1) * ROW + BELOW
    middle = first + ROW // 2
    if lane.heard:
        a, b = (_share(axis(time)) for time in lane.heard)
        parts.append(f'<line class="heard" x1="{a}" x2="{b}" y1="{middle}" y2="{middle}"/>')
    elif not marks:
        parts.append(f'<text class="none" x="0" y="{middle + 4}">no log data</text>')
    parts.append(f'<line class="edge" x1="0" x2="100%" y1="{top + high - 3}" y2="{top + high - 3}"/>')
    return [*parts, *marks], high


def _mark(mark: Mark, start: float, end: float, top: int) -> str:
    """Gives a bar with its state, or a dot for what is shorter than its number."""
    look = STATES[mark.state] if mark.state else None
    fill, ink = (look.colour, look.text) if look else ("var(--paper)", "var(--ink)")
    middle = top + ROW // 2
    if end - start < LEAST:
        return _linked(
            mark,
            f'<circle cx="{_share(start)}" cy="{middle}" r="9" fill="{fill}"/>'
            f'<text x="{_share(start)}" y="{middle + 4}" text-anchor="middle" fill="{ink}">{mark.number}</text>',
        )
    said = " ".join(filter(None, [str(mark.number), str(mark.state or ""), "→" * mark.open]))
    box = f'x="{_share(start)}" y="{top + 2}" width="{_share(end - start)}" height="{ROW - 4}"'
    return _linked(
        mark,
        f'<rect {box} rx="3" fill="{fill}"/><svg {box}><text x="7" y="13" fill="{ink}">{said}</text></svg>',
    )


def _tick(mark: Mark, at: float, top: int) -> str:
    """Gives what there is no room for a number for."""
    x = _share(at)
    return _linked(mark, f'<line x1="{x}" x2="{x}" y1="{top}" y2="{top + ROW}"/>')


def _linked(mark: Mark, drawn: str) -> str:
    said = _text(f"{mark.number}: {mark.text}")
    return f'<a href="#f{mark.number}" aria-label="{said}"><title>{said}</title>{drawn}</a>'


def _axis(axis: Axis, high: int) -> Iterator[str]:
    """Gives the times above the lanes, with a line down from each, and the gaps with what they leave out."""
    days = {_at(time).date() for stretch in axis.stretches for time in stretch}
    shown = sum(end - start for start, end in axis.stretches)
    free = 0.0
    step = next((step for step in STEPS if step >= 10 * LETTER * shown), STEPS[-1])
    for number, (start, end) in enumerate(axis.stretches):
        first = -(-start // step) * step
        times = [first + n * step for n in range(int((end - first) // step) + 1)] or [(start + end) / 2]
        for time in times:
            x = axis(time)
            at = _at(time)
            said = f"{at:%H:%M:%S}" if step < 60 or time % 60 else f"{at:%H:%M}"
            said = f"{at:%m-%d} {said}" if len(days) > 1 else said
            wide = LETTER * (len(said) + 2)
            anchor = "start" if x < wide / 2 else "end" if x > 1 - wide / 2 else "middle"
            left = x - {"start": 0.0, "middle": wide / 2, "end": wide}[anchor]
            if left < free:
                continue
            free = left + wide
            yield f'<line class="time" x1="{_share(x)}" x2="{_share(x)}" y1="16" y2="{high}"/>'
            yield f'<text class="time" x="{_share(x)}" y="12" text-anchor="{anchor}">{said}</text>'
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
