"""Tests for timeline and outage plots, checked through their matplotlib artists."""

from __future__ import annotations

from io import BytesIO

import matplotlib
import pytest
from matplotlib.colors import to_rgba

from meshlab.model import Event, Interval, IntervalBuilder, State, Timeline
from meshlab.model.spec import reference
from meshlab.model.timeline import NOT_CREATED_YET
from meshlab.views.panels.components.timeline_image import TimelineImage
from meshlab.views.plots.time_axis import find_active_span
from meshlab.views.plots.timeline import STATE_LETTERS, plot_timeline, select_components
from meshlab.views.style import STATE_STYLES

matplotlib.use("Agg")


def make_timeline(origin="predicted", horizon=60.0) -> Timeline:
    etcd = IntervalBuilder("etcd")
    etcd.set_state(10.0, State.NO_LEADER, "master-1 lost power")
    etcd.set_state(25.0, State.DEGRADED, "master-2 leads")
    machine = IntervalBuilder("master-1")
    machine.set_state(10.0, State.DOWN, "lost power")
    quiet = IntervalBuilder("solana").build(horizon)
    return Timeline(
        origin,
        horizon,
        (*etcd.build(horizon), *machine.build(horizon), *quiet),
        (
            Event(10.0, "master-1", "master-1 fails", "fault"),
            Event(25.0, "etcd", "master-2 leads", "election"),
        ),
    )


def get_texts(figure) -> list[str]:
    return [label.get_text() for label in figure.axes[0].texts]


def test_state_letters_are_unique():
    assert len(set(STATE_LETTERS.values())) == len(State) == len(STATE_LETTERS)


def test_each_lane_has_row_per_timeline():
    figure = plot_timeline(make_timeline(), make_timeline("observed"))
    names = get_texts(figure)
    assert names.count("predicted") == names.count("observed") == 3


def test_interval_shows_letter_duration_and_cause():
    texts = get_texts(plot_timeline(make_timeline()))
    assert any(label.startswith("L 15 s · master-1 lost") for label in texts)
    assert any(label.startswith("D 50 s") for label in texts)


def test_fault_is_labelled():
    assert any("master-1 fails" in label for label in get_texts(plot_timeline(make_timeline())))


def test_brief_outage_stays_visible():
    blip = Timeline(
        "observed",
        86400.0,
        (
            Interval("etcd", State.UP, 0, 100),
            Interval("etcd", State.DOWN, 100, 101),
            Interval("etcd", State.UP, 101, 86400.0),
        ),
    )
    figure = plot_timeline(blip)
    figure.canvas.draw()
    widths = [p.get_window_extent().width for p in figure.axes[0].patches if p.get_hatch()]
    assert min(widths) > 1.0


def test_services_precede_machines():
    lanes = select_components([make_timeline()], reference())
    assert lanes == ["etcd", "solana", "master-1"]


def test_text_stays_inside_figure():
    figure = plot_timeline(
        make_timeline(), make_timeline("observed"), title="Does it fit?", topology=reference()
    )
    figure.canvas.draw()
    frame = figure.bbox
    ax = figure.axes[0]
    for text in [*ax.texts, *ax.get_yticklabels(), ax.title, *ax.get_legend().get_texts()]:
        box = text.get_window_extent()
        if text.get_clip_on():
            continue
        assert frame.x0 - 1 <= box.x0 and box.x1 <= frame.x1 + 1, text
        assert frame.y0 - 1 <= box.y0 and box.y1 <= frame.y1 + 1, text


@pytest.mark.parametrize(
    ("horizon", "unit"), [(60, "seconds"), (900, "min:s"), (20000, "h:min"), (864000, "days")]
)
def test_time_axis_unit_matches_duration(horizon, unit):
    figure = plot_timeline(make_timeline(horizon=float(horizon)))
    assert f"[{unit}]" in figure.axes[0].get_xlabel()
    figure.canvas.draw()
    assert len(figure.axes[0].get_xticklabels()) <= 16


def test_no_timelines_raises():
    with pytest.raises(ValueError, match="at least one"):
        plot_timeline()


def make_long_timeline(*changes: tuple[float, State], horizon: float = 1800.0) -> Timeline:
    etcd = IntervalBuilder("etcd")
    for time, state in changes:
        etcd.set_state(time, state)
    return Timeline("predicted", horizon, (*etcd.build(horizon), *IntervalBuilder("solana").build(horizon)))


def test_zoom_shows_active_span_and_notes_it():
    """Without zoom, a 1.3 s outage in 30 minutes is too small to see."""
    timeline = make_long_timeline(
        (300.0, State.NO_LEADER), (301.3, State.UP), (400.0, State.DEGRADED), (412.0, State.UP)
    )
    (axes,) = plot_timeline(timeline, zoom=True).axes
    start, end = axes.get_xlim()
    assert 280 < start < 300 and 412 < end < 440
    assert "of 30 min, no changes outside" in axes.get_xlabel()


def test_no_zoom_when_changes_span_timeline():
    timeline = make_long_timeline((100.0, State.NO_LEADER), (1700.0, State.UP))
    (axes,) = plot_timeline(timeline, zoom=True).axes
    assert axes.get_xlim() == (0.0, 1800.0) and "zoomed" not in axes.get_xlabel()


def test_single_change_is_padded():
    start, end = find_active_span([make_long_timeline((900.0, State.DOWN))], ["etcd"])
    assert start < 850 and end > 950


def test_uncreated_component_is_not_drawn_as_down():
    master = IntervalBuilder("master-1", State.DOWN, NOT_CREATED_YET)
    master.set_state(20.0, State.BOOTING)
    master.set_state(40.0, State.UP)
    figure = plot_timeline(Timeline("executed", 60.0, tuple(master.build(60.0))))
    (axes,) = figure.axes
    labels = [text.get_text() for text in axes.get_legend().get_texts()]
    assert NOT_CREATED_YET in labels and not any(text.startswith("down") for text in labels)
    assert NOT_CREATED_YET in get_texts(figure)
    maroon = to_rgba(STATE_STYLES[State.DOWN].colour)
    assert maroon not in [patch.get_facecolor() for patch in axes.patches]


def test_fault_labels_do_not_overlap():
    texts = {300.0 * k: f"master-{k} is restarted at {5 * k} min" for k in (1, 2, 3)}
    faults = tuple(Event(time, text.split()[0], text, "fault") for time, text in texts.items())
    timeline = Timeline("predicted", 3600.0, tuple(IntervalBuilder("etcd").build(3600.0)), faults)
    figure = plot_timeline(timeline)
    figure.canvas.draw()
    boxes = [label.get_window_extent() for label in figure.axes[0].texts if "▼" in label.get_text()]
    assert boxes and not any(a.overlaps(b) for k, a in enumerate(boxes) for b in boxes[:k])


def test_cursor_position_matches_axis():
    figure = plot_timeline(make_timeline(), make_timeline("observed"), title="Where is now?")
    lanes = TimelineImage(figure, "lanes")
    figure.savefig(BytesIO(), format="svg")
    (axes,) = figure.axes
    for time in (0.0, 10.0, 59.0):
        across, _ = figure.transFigure.inverted().transform(axes.transData.transform((time, 0.0)))
        assert lanes.locate_time(time) == pytest.approx(across, abs=0.002)
    assert lanes.locate_time(61.0) is None
