"""The verdict and the outages figure compare the same quantity."""

from __future__ import annotations

import pytest

from meshlab.incident.rank.simulation.replay import outages
from meshlab.model import State, Timeline
from meshlab.model.timeline import IntervalBuilder
from meshlab.simulate.layers.objectives import ServiceOutlook
from meshlab.simulate.run.prediction import Prediction
from meshlab.views.plots.outages import plot_comparison

API = "kubernetes-api"


@pytest.mark.parametrize(
    ("state", "seconds", "apparent", "inside"),
    [
        (State.DEGRADED, 1.2, [], True),
        (State.DEGRADED, 0.3, [], False),
        (State.DOWN, 20.0, [], False),
        (State.DOWN, 20.0, [18.0, 22.0], True),
    ],
)
def test_figure_agrees_with_verdict(state, seconds, apparent, inside) -> None:
    lane = IntervalBuilder(API)
    lane.set_state(10.0, state)
    lane.set_state(10.0 + seconds, State.UP)
    observed = Timeline("observed", 60.0, tuple(lane.build(60.0)))
    prediction = Prediction(0, 60.0, 1, (), {API: ServiceOutlook(1.3, 0.96, 1.3, 1.76, 0.98)})
    results = outages(prediction, observed, {API: apparent})
    assert results[0].inside is inside

    bars, marker = plot_comparison(results).axes[0].containers
    low, high = bars[0].get_bbox().intervalx
    (drawn,) = marker[0].get_xdata()
    assert drawn == pytest.approx(seconds)
    assert (low <= drawn <= high) == inside
