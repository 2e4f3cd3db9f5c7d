"""Check latency under packet loss against the Linux kernel. `scripts/tcp_accuracy.py` has more cases."""

from __future__ import annotations

import pytest

from support import needs
from support.real_tcp import TcpCase, TcpExperiment, find_obstacle, measure_tcp
from support.tcp_comparison import (
    LOSS_RATES,
    ONE_SEGMENT_BYTES,
    compute_tolerance_s,
    find_percentile,
    predict,
)

THREE_SEGMENTS_BYTES = 4_000
CASES = [TcpCase(size, loss) for size in (ONE_SEGMENT_BYTES, THREE_SEGMENTS_BYTES) for loss in LOSS_RATES]
EXPERIMENT = TcpExperiment(connections=50, duration_s=10.0, timeout_s=4.0, pause_s=0.05)
MIN_REQUESTS = 2_000
MAX_RUNS = 8
STANDARD_ERRORS = 4.0
"""A percentile can sit on a step between two timeouts, so the test uses its confidence interval. The probability of a
false alarm is below 1e-4 per assertion."""

Measurements = dict[TcpCase, list[float]]


@pytest.fixture(scope="module")
def measured() -> Measurements:
    """The seconds of each request. A busy host completes fewer requests in one run, and needs more runs."""
    if obstacle := find_obstacle():
        needs.skip("nftables", obstacle)
    seconds: Measurements = {case: [] for case in CASES}
    for _ in range(MAX_RUNS):
        for case, durations in measure_tcp(CASES, EXPERIMENT).items():
            seconds[case] += durations
        if min(map(len, seconds.values())) >= MIN_REQUESTS:
            return seconds
    pytest.fail(f"fewer than {MIN_REQUESTS} requests per case in {MAX_RUNS} runs")


def test_percentiles_match_the_kernel(measured: Measurements) -> None:
    round_trip_s = find_percentile(measured[TcpCase(ONE_SEGMENT_BYTES, 0.0)], 0.5)
    for case in CASES:
        answer = predict(case, EXPERIMENT, round_trip_s)
        # Without loss, the tail on a link of microseconds is the host's scheduling, which is no part of the model.
        percentiles = {0.5: answer.p50, 0.99: answer.p99} if case.loss else {0.5: answer.p50}
        for probability, predicted in percentiles.items():
            low_s = find_percentile(measured[case], probability, -STANDARD_ERRORS)
            high_s = find_percentile(measured[case], probability, STANDARD_ERRORS)
            assert predicted.value >= low_s - compute_tolerance_s(probability, low_s), (case, probability)
            assert predicted.value <= high_s + compute_tolerance_s(probability, high_s), (case, probability)
