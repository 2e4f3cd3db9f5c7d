"""Compare the simulator with three real etcd members under packet loss. contributing/validation.md has the results."""

from __future__ import annotations

from statistics import median

import pytest

from support import needs
from support.lossy_etcd import measure, predict
from support.real_tcp import find_obstacle

pytestmark = [pytest.mark.long, pytest.mark.nightly]

DURATION_S = 90.0
TOLERANCE = 0.25
"""As a share of the time. Repeated runs at these losses differ by less than 0.1."""


@pytest.mark.parametrize("loss", [0.05, 0.3, 0.9])
def test_downtime_matches_real_members(loss: float) -> None:
    if obstacle := find_obstacle():
        needs.skip("nftables", obstacle)
    predicted = median(result.downtime for result in predict(loss, DURATION_S, replicates=20))
    measured = measure(loss, DURATION_S)
    print(f"loss {loss}: predicted downtime {predicted:.2f}, measured {measured}")
    assert measured.downtime == pytest.approx(predicted, abs=TOLERANCE)
