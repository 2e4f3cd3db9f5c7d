"""The manual's recipe for `service-time` (docs/chains.md#request-capacity) holds for a mix of calls."""

from __future__ import annotations

import math
import random

import numpy as np
import pytest

from support.chain_designs import build_pair
from support.simpy_requests import Replica, run_requests

WORKERS, EXPENSIVE_SHARE, SIGMA = 8, 0.04, 0.5
CHEAP_S, EXPENSIVE_S = 0.005, 0.5
LIMIT = WORKERS / (((1 - EXPENSIVE_SHARE) * CHEAP_S + EXPENSIVE_SHARE * EXPENSIVE_S) * math.exp(SIGMA**2 / 2))


def draw_call(rng: random.Random) -> float:
    median_s = EXPENSIVE_S if rng.random() < EXPENSIVE_SHARE else CHEAP_S
    return rng.lognormvariate(math.log(median_s), SIGMA)


def send_calls(load: float, count: int, queueing: str) -> list[float]:
    """Return the seconds of about `count` calls to one replica."""
    rate = load * LIMIT
    replicas = [Replica(WORKERS, draw_call, queueing)]
    results = run_requests(
        replicas=replicas, rate=rate, timeout_s=30, outages=[], horizon_s=count / rate, seed=1
    )
    return [seconds for _, seconds in results]


@pytest.mark.long
@pytest.mark.parametrize(("load", "queueing"), [(0.3, "shared"), (0.8, "shared"), (0.8, "fifo")])
def test_the_recipe_predicts_the_p99_with_four_percent_of_expensive_calls(load, queueing):
    p50_s, p99_s = np.quantile(send_calls(0.1, 2000, queueing), [0.5, 0.99])
    cluster = build_pair().update(
        "ethereum",
        requests_per_second=load * LIMIT,
        max_requests_per_second=LIMIT,
        service_time={"median": f"{p50_s:.6f}s", "p99": f"{p99_s:.6f}s"},
        queueing=queueing,
    )
    predicted_ms = cluster.latency(request="ethereum", fail="worker-2").to_frame()["p99_ms"].item()
    measured_ms = 1000 * np.quantile(send_calls(load, 20_000, queueing), 0.99)
    assert 0.5 < predicted_ms / measured_ms < 2, (predicted_ms, measured_ms)
