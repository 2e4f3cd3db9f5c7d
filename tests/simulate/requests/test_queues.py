"""One queue agrees with closed forms."""

from __future__ import annotations

import math

import numpy as np
import pytest

from meshlab.model import Distribution
from meshlab.simulate.paths.queueing import Queue
from meshlab.simulate.requests.queues import Server, advance_queue, settle_queue

WORK = Distribution.exponential(0.1)


@pytest.mark.parametrize("shares_cpu", [False, True])
@pytest.mark.parametrize(("limit", "rate"), [(10, 8), (40, 30), (40, 38), (1000, 950)])
def test_the_mean_wait_is_that_of_erlang_c(limit, rate, shares_cpu):
    backlog = settle_queue(Server(limit, WORK, 1e6, shares_cpu), rate)
    assert backlog.delay_s == pytest.approx(Queue.from_limit(limit, WORK).mean_wait(rate), rel=0.01)


def test_the_late_share_is_the_tail_of_m_m_1():
    backlog = settle_queue(Server(10, WORK, 1.0, drops_abandoned=False), 8)
    assert backlog.late == pytest.approx(math.exp(-(10 - 8) * 1.0), rel=0.01)


def test_a_limit_without_room_to_wait_refuses_as_erlang_b():
    terms = [3**count / math.factorial(count) for count in range(5)]
    backlog = settle_queue(Server(math.inf, WORK, 30, max_in_flight=4), 30)
    assert backlog.refused == pytest.approx(terms[-1] / sum(terms), rel=0.01)


@pytest.mark.parametrize("shares_cpu", [False, True])
def test_an_overload_fails_everything_unless_abandoned_requests_are_dropped(shares_cpu):
    assert settle_queue(Server(1000, WORK, 5, shares_cpu, drops_abandoned=False), 1050).late > 0.999
    assert 0.04 < settle_queue(Server(1000, WORK, 5, shares_cpu), 1050).late < 0.95


def test_a_backlog_grows_and_drains_by_the_excess_of_work():
    server = Server(4000, Distribution.constant(0.004), 30, drops_abandoned=False)
    full = advance_queue(settle_queue(server, 0), server, 6000, 20)
    assert full.delay_s == pytest.approx(0.5 * 20, rel=0.01)
    assert advance_queue(full, server, 3000, 20).delay_s == pytest.approx(10 - 0.25 * 20, rel=0.01)
    assert advance_queue(full, server, 3000, 41) is settle_queue(server, 3000)


@pytest.mark.parametrize("shares_cpu", [False, True])
def test_served_requests_do_not_pile_up_at_their_deadline(shares_cpu):
    picks = np.random.default_rng(0).random((2, 1000))
    seconds = sum(settle_queue(Server(40, WORK, 2, shares_cpu), 48).sample_served(*picks))
    assert seconds.max() <= 2
    assert np.mean(seconds > 1.999) < 0.02
