"""A replay is judged with a practical tolerance, in both directions."""

import pytest

from meshlab.incident.rank.simulation.replay import Outage
from meshlab.model import Estimate


@pytest.mark.parametrize(
    ("predicted_s", "observed_s", "late_s", "agrees"),
    [
        (70.3, 73.2, 0, True),
        (70.3, 66, 0, True),
        (70.3, 40, 0, False),
        (70.3, 90, 0, False),
        (0, 0, 29.8, False),
    ],
)
def test_only_a_large_error_is_a_disagreement(predicted_s, observed_s, late_s, agrees):
    estimate = Estimate(predicted_s, predicted_s, predicted_s, 0.9, "one replicate")
    assert Outage("api", estimate, predicted_s, observed_s, 0, 0, False, late=late_s).agrees is agrees
