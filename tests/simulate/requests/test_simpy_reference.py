"""The SimPy reference gives the results of queueing theory, so that it can judge the request model."""

from __future__ import annotations

import math

import numpy as np
import pytest

from support.simpy_requests import Change, Outage, Proxy, Replica, run_requests


def draw_exponential(rng):
    return rng.expovariate(1)


def run(replicas, rate, **settings):
    settings = {"timeout_s": 100, "horizon_s": 10_000 / rate, "seed": 0} | settings
    return np.array([request.seconds for request in run_requests(replicas=replicas, rate=rate, **settings)])


def test_a_shared_cpu_has_the_same_mean_for_any_service_time():
    assert run([Replica(1, lambda rng: 1)], 0.5).mean() == pytest.approx(1 / (1 - 0.5), rel=0.05)


def test_a_late_answer_fails():
    """The time in an M/M/1 queue is exponential, at the rate of the unused capacity."""
    seconds = run([Replica(1, draw_exponential, "fifo", "finished")], 0.5, timeout_s=2)
    assert np.isinf(seconds).mean() == pytest.approx(math.exp(-0.5 * 2), rel=0.1)


def test_a_proxy_rejects_as_in_the_erlang_loss_formula():
    seconds = run([Replica(1, draw_exponential)] * 2, 2, proxy=Proxy(max_in_flight=1))
    assert np.isinf(seconds).mean() == pytest.approx(2 / (1 + 2 + 2), rel=0.05)


@pytest.mark.parametrize(("retries", "failed"), [(0, 1 / 2), (2, 1 / 8)])
def test_each_attempt_picks_a_replica_again(retries, failed):
    outage = Outage(0, 0, math.inf, math.inf, refuses=True)
    seconds = run([Replica(100, draw_exponential)] * 2, 1, outages=[outage], retries=retries, horizon_s=3000)
    assert np.isinf(seconds).mean() == pytest.approx(failed, rel=0.15)


def test_a_proxy_retries_an_error_on_the_other_replica():
    errors = Change("errors", 0, math.inf, 1, replica=0)
    seconds = run(
        [Replica(100, draw_exponential)] * 2, 1, changes=[errors], proxy=Proxy(retries=1), horizon_s=100
    )
    assert np.isfinite(seconds).all()
