"""Tests of the swimlane chart and its time axis, which skips long idle periods."""

from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.report.from_logs.lanes import Axis, Lane, Mark
from meshlab.model.states import State
from meshlab.views.plots.lanes import MOST_ROWS, lanes_drawn

DAY = 86_400.0
MOMENTS = st.lists(st.floats(0, 1e9), min_size=1, max_size=30)


def test_a_night_without_news_takes_little_room() -> None:
    axis = Axis([0, 10, 20, DAY, DAY + 20])
    assert len(axis.stretches) == 2
    assert axis(20) - axis(0) == pytest.approx(axis(DAY + 20) - axis(DAY))
    assert axis(20) - axis(0) > 0.4


def test_a_long_fact_alone_is_not_cut_in_two() -> None:
    assert len(Axis([0, 10_000], around=[-3_000, 10_002]).stretches) == 1


def test_old_evidence_does_not_squeeze_what_happened() -> None:
    axis = Axis([0, 3], around=[-DAY, 4])
    assert len(axis.stretches) == 2
    assert axis(3) - axis(0) > 0.4


@given(MOMENTS, MOMENTS)
def test_what_was_earlier_stands_further_left(moments: list[float], around: list[float]) -> None:
    positions = [Axis(moments, around)(time) for time in sorted([*moments, *around])]
    assert all(a <= b + 1e-9 for a, b in pairwise(positions))
    assert positions[0] >= 0 and positions[-1] <= 1 + 1e-9


def test_many_changes_at_once_keep_their_links_and_do_not_fill_the_page() -> None:
    marks = tuple(Mark(n, f"change {n}", 5.0, 5.0, False, None) for n in range(1, 101))
    svg = lanes_drawn([Lane("changes", None, marks)])
    assert svg.count("<a ") == 100
    assert svg.count("<circle") == MOST_ROWS


def test_what_files_say_is_no_markup_in_the_picture() -> None:
    mark = Mark(1, '"><script>alert(1)</script>', 0.0, 60.0, True, State.DEGRADED)
    svg = lanes_drawn([Lane("<b>cp-1", (0.0, 60.0), (mark,))])
    assert "<script" not in svg and "<b>" not in svg and '"">' not in svg
    assert "1 degraded →" in svg
