"""Compare the compiled event queue with heapq, SimPy and queueing theory."""

from __future__ import annotations

import heapq

import numba
import numpy as np
import pytest
import simpy
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.simulate.kernels.event_queue import (
    FULL,
    TournamentQueue,
    clear,
    close_hole,
    create_queue,
    peek_key,
    peek_time,
    pop,
    push,
    run_single_server,
    run_timers,
)

PUSH = 0
POP = 1
CLEAR = 2


def run_reference_timers(gaps: np.ndarray, until: float) -> tuple[int, float]:
    heap = [(float(row[0]), timer) for timer, row in enumerate(gaps)]
    heapq.heapify(heap)
    turn = [1 % gaps.shape[1]] * len(gaps)
    expiries = 0
    total = 0.0
    while heap and heap[0][0] < until:
        now, timer = heap[0]
        expiries = expiries + 1
        total = total + now
        heapq.heapreplace(heap, (now + float(gaps[timer, turn[timer]]), timer))
        turn[timer] = (turn[timer] + 1) % gaps.shape[1]
    return expiries, total


@settings(max_examples=40, deadline=None, derandomize=True)
@given(
    count=st.integers(1, 70),
    rounds=st.integers(1, 6),
    seed=st.integers(0, 1000),
    ties=st.booleans(),
)
def test_timers_match_heapq_exactly(count: int, rounds: int, seed: int, ties: bool) -> None:
    """The floating-point sum of the expiry times depends on their order."""
    rng = np.random.default_rng(seed)
    gaps = (
        rng.integers(1, 4, (count, rounds)).astype(float) if ties else rng.exponential(1.0, (count, rounds))
    )
    queue = create_queue(count + 1)
    assert run_timers(queue, gaps, np.zeros(count, np.int64), 40.0) == run_reference_timers(gaps, 40.0)


def test_timers_match_simpy() -> None:
    gaps = np.random.default_rng(4).exponential(1.0, (30, 64))
    env = simpy.Environment()
    expiries = [0, 0.0]

    def timer(waits: list[float]):  # type: ignore[no-untyped-def]
        while True:
            for wait in waits:
                yield env.timeout(wait)
                expiries[0] += 1
                expiries[1] += env.now

    for row in gaps.tolist():
        env.process(timer(row))
    env.run(until=50.0)
    assert run_timers(create_queue(31), gaps, np.zeros(30, np.int64), 50.0) == (
        expiries[0],
        pytest.approx(expiries[1], rel=1e-12),
    )


def test_waits_match_lindley_and_mm1_theory() -> None:
    """Lindley's recursion is W' = max(0, W + S - T), and the mean wait is rho^2 / (lambda (1 - rho)) = 1.633.

    The mean of 400,000 autocorrelated waits has a standard error near 0.03, so a tolerance of 0.15 has a false
    alarm rate of 1 in 10^6.
    """
    rng = np.random.default_rng(5)
    customers = 400_000
    interarrivals = rng.exponential(1.0, customers)
    service = rng.exponential(0.7, customers)
    arrivals = np.empty(customers)
    waits = np.empty(customers)
    run_single_server(create_queue(4), interarrivals, service, arrivals, waits)
    assert waits.mean() == pytest.approx(0.49 / 0.3, abs=0.15)
    wait = 0.0
    for k in range(2_000):
        assert waits[k] == pytest.approx(wait, abs=1e-7)
        wait = max(0.0, wait + service[k] - interarrivals[k + 1])
    assert arrivals[-1] == pytest.approx(interarrivals.sum())


@numba.njit(_nrt=False)  # type: ignore[untyped-decorator]
def run_operations(
    queue: TournamentQueue, steps: np.ndarray, times: np.ndarray, when: np.ndarray, keys: np.ndarray
) -> int:
    """Run the steps, using key k for step k. Store the popped events in order and return their count."""
    popped = 0
    for k in range(steps.shape[0]):
        if steps[k] == PUSH:
            push(queue, times[k], k)
        elif steps[k] == CLEAR:
            clear(queue)
        elif close_hole(queue) > 0:
            when[popped], keys[popped] = peek_time(queue), peek_key(queue)
            pop(queue)
            popped += 1
    return popped


@settings(max_examples=150, deadline=None, derandomize=True)
@given(
    steps=st.lists(
        st.tuples(
            st.sampled_from([PUSH] * 6 + [POP] * 5 + [CLEAR]),
            st.one_of(st.integers(0, 5).map(float), st.sampled_from([-0.0, 1e-300, float("inf")])),
        ),
        max_size=120,
    )
)
def test_random_operations_match_heapq(
    steps: list[tuple[int, float]],
) -> None:
    """Cover ties, growth of the tree, and holes that are filled or closed."""
    heap: list[tuple[float, int]] = []
    expected = []
    for k, (step, time) in enumerate(steps):
        if step == PUSH:
            heapq.heappush(heap, (time, k))
        elif step == CLEAR:
            heap = []
        elif heap:
            expected.append(heapq.heappop(heap))
    when = np.zeros(len(steps))
    keys = np.zeros(len(steps), np.int64)
    operations = np.array([item[0] for item in steps], np.int64)
    times = np.array([item[1] for item in steps])
    popped = run_operations(create_queue(len(steps)), operations, times, when, keys)
    assert list(zip(when[:popped], keys[:popped], strict=True)) == expected


@pytest.mark.parametrize("events", [8, 9])
def test_overflow_sets_full_flag(events: int) -> None:
    queue = create_queue(8)
    run_timers(queue, np.ones((events, 2)), np.zeros(events, np.int64), 1.0)
    assert bool(queue.size[FULL]) == (events > 8)
