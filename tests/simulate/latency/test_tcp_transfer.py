"""Check the TCP model against closed forms, and that a worse path never delivers a message sooner."""

from __future__ import annotations

import math
import random
from dataclasses import replace

import numpy as np
import pytest

from meshlab.simulate.paths.draws import CommonDraws
from meshlab.simulate.paths.tcp import TcpPath, compute_sending_time, sample_transfer_time


def sample(path: TcpPath, size_bytes: float, count: int = 200_000, **options: float) -> np.ndarray:
    return sample_transfer_time(path, size_bytes, CommonDraws("test", count), np.arange(count), **options)


@pytest.mark.parametrize(
    ("segments", "round_trips"), [(1, 0), (10, 0), (11, 1), (30, 1), (31, 2), (70, 2), (71, 3)]
)
def test_slow_start_doubles_a_window_of_ten(segments: int, round_trips: int) -> None:
    assert compute_sending_time(TcpPath(0.1), segments * 1448) == pytest.approx(0.1 * round_trips)


def test_slow_link_is_limited_by_payload_and_headers() -> None:
    path = TcpPath(0.001, rate_bps=1e6, mtu=1420, tunnel_bytes=60)
    assert compute_sending_time(path, 1000 * 1368) == pytest.approx(1000 * 1480 * 8 / 1e6)


@pytest.mark.parametrize("loss", [0.0001, 0.001, 0.01])
def test_long_transfer_reaches_the_square_root_throughput(loss: float) -> None:
    throughput = 1e10 / compute_sending_time(TcpPath(0.05, loss), 1e10)
    assert throughput == pytest.approx(1448 / 0.05 * math.sqrt(1.5 / loss), rel=0.001)


def test_lost_segment_is_sent_again_after_1_2_4_and_8_timeouts() -> None:
    """Each count is within five standard errors of its expectation."""
    waits, counts = np.unique(sample(TcpPath(0.001, 0.3), 100), return_counts=True)
    assert waits[:5] == pytest.approx([0.0, 0.206, 0.412, 0.824, 1.648])
    expected = 200_000 * 0.7 * 0.3 ** np.arange(5)
    assert (abs(counts[:5] - expected) < 5 * np.sqrt(expected)).all()


def test_connection_fails_at_the_retry_limit() -> None:
    """The segment, the probe and 15 retransmissions fit into 924.6 s."""
    assert np.isinf(sample(TcpPath(0.001, 0.9), 100)).mean() == pytest.approx(0.9**17, abs=0.005)
    assert np.isinf(sample(TcpPath(0.001, 1.0), 100, 100)).all()


def test_next_message_reveals_a_lost_segment_before_the_timeout() -> None:
    waits = np.unique(sample(TcpPath(0.001, 0.1), 100, message_gap_s=0.01))
    assert waits[1] == pytest.approx(0.01 + 0.001 + 0.006)


@pytest.mark.parametrize("seed", range(60))
def test_no_sample_improves_on_a_worse_path(seed: int) -> None:
    rng = random.Random(seed)
    path = TcpPath(
        round_trip_s=10 ** rng.uniform(-4, 0),
        loss=rng.choice([0, 10 ** rng.uniform(-4, -0.2)]),
        ack_loss=10 ** rng.uniform(-4, -0.2),
        rate_bps=10 ** rng.uniform(6, 10),
        mtu=rng.randrange(1280, 9000),
    )
    size_bytes = 10 ** rng.uniform(1, 8)
    factor = rng.choice([1.001, 1.1, 1.5])
    before = sample(path, size_bytes, 500) * (1 - 1e-12)
    for worse in (
        replace(path, round_trip_s=path.round_trip_s * factor),
        replace(path, loss=path.loss * factor + 1e-6),
        replace(path, ack_loss=path.ack_loss * factor),
        replace(path, rate_bps=path.rate_bps / factor),
        replace(path, mtu=int(path.mtu / factor)),
    ):
        assert (sample(worse, size_bytes, 500) >= before).all(), worse
    assert (sample(path, size_bytes * factor, 500) >= before).all()
