"""The advice to calibrate quotes the same figures as the table of outages."""

from meshlab.incident.rank.simulation.replay import Outage
from meshlab.incident.report.recording.actions import _list_model_errors
from meshlab.model import Estimate


def test_advice_counts_stalled_writes_and_the_observers_position():
    none, apparent = Estimate(0, 0, 0, 0.9, "test"), Estimate(7, 7, 7, 0.9, "test")
    outage = Outage("kubernetes-api", none, 0.0, 0.0, 0.0, 0.0, False, late=31.0, apparent=apparent)
    (action,) = _list_model_errors([outage])
    assert "31 s" in action.text and "7 s" in action.why
