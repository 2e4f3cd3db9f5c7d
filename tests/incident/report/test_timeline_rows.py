"""Tests of the timeline of findings and its time axis, which skips long idle periods."""

from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.report.from_logs.timeline_rows import Axis, Mark, TimelineRow
from meshlab.model.states import State
from meshlab.views.plots.timeline_rows import MAX_LEVELS, render_timeline_rows

DAY = 86_400.0
TIMESTAMPS = st.lists(st.floats(0, 1e9), min_size=1, max_size=30)


def test_idle_period_is_compressed() -> None:
    axis = Axis([0, 10, 20, DAY, DAY + 20])
    assert len(axis.spans) == 2
    assert axis(20) - axis(0) == pytest.approx(axis(DAY + 20) - axis(DAY))
    assert axis(20) - axis(0) > 0.4


def test_single_long_finding_is_not_split() -> None:
    assert len(Axis([0, 10_000], around=[-3_000, 10_002]).spans) == 1


def test_old_evidence_does_not_compress_incident() -> None:
    axis = Axis([0, 3], around=[-DAY, 4])
    assert len(axis.spans) == 2
    assert axis(3) - axis(0) > 0.4


@given(TIMESTAMPS, TIMESTAMPS)
def test_axis_is_monotonic(moments: list[float], around: list[float]) -> None:
    positions = [Axis(moments, around)(time) for time in sorted([*moments, *around])]
    assert all(a <= b + 1e-9 for a, b in pairwise(positions))
    assert positions[0] >= 0 and positions[-1] <= 1 + 1e-9


def test_simultaneous_marks_are_capped_but_linked() -> None:
    marks = tuple(Mark(n, f"change {n}", 5.0, 5.0, False, None) for n in range(1, 101))
    svg = render_timeline_rows([TimelineRow("changes", None, marks)])
    assert svg.count("<a ") == 100
    assert svg.count("<circle") == MAX_LEVELS


def test_log_text_is_escaped() -> None:
    mark = Mark(1, '"><script>alert(1)</script>', 0.0, 60.0, True, State.DEGRADED)
    svg = render_timeline_rows([TimelineRow("<b>cp-1", (0.0, 60.0), (mark,))])
    assert "<script" not in svg and "<b>" not in svg and '"">' not in svg
    assert "1 degraded →" in svg
