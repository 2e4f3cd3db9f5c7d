"""The CPU contention model: work conservation, scheduling order and batching."""

from __future__ import annotations

import heapq
from collections.abc import Callable

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.simulate.raft_groups.cpu_contention import BatchingLoop, CpuPool, do_nothing

Callback = Callable[[float], None]


class CallbackQueue:
    """A minimal event queue that runs until it is empty."""

    def __init__(self) -> None:
        self._events: list[tuple[float, int, Callback]] = []
        self._count = 0
        self.now = 0.0

    def schedule(self, time: float, callback: Callback) -> None:
        self._count += 1
        heapq.heappush(self._events, (time, self._count, callback))

    def run(self) -> float:
        while self._events:
            self.now, _, callback = heapq.heappop(self._events)
            callback(self.now)
        return self.now


def make_cpus(queue: CallbackQueue, count: int = 2, turn: float = 1.0, pace: float = 1.0) -> CpuPool:
    rng = np.random.default_rng(0)
    return CpuPool(count, turn, queue.schedule, lambda n: int(rng.integers(n)), lambda time: pace)


@settings(max_examples=60, deadline=None)
@given(st.lists(st.floats(0.01, 5.0), min_size=1, max_size=20), st.integers(1, 4), st.floats(0.05, 3.0))
def test_no_cpu_idles_while_work_waits(work: list[float], count: int, turn: float) -> None:
    """The makespan is at most the average load per CPU plus the longest task (Graham's bound)."""
    queue = CallbackQueue()
    cpus = make_cpus(queue, count, turn)
    finished = []
    for seconds in work:
        cpus.submit(0.0, seconds, do_nothing, finished.append)
    end = queue.run()
    assert len(finished) == len(work)
    assert max(sum(work) / count, max(work)) - 1e-9 <= end <= sum(work) / count + max(work) + 1e-9


def test_woken_task_runs_before_preempted_tasks() -> None:
    queue = CallbackQueue()
    started = []
    cpus = make_cpus(queue, count=1)
    cpus.submit(0.0, 10.0, do_nothing)
    queue.schedule(2.5, lambda now: cpus.submit(now, 1.0, started.append))
    assert queue.run() == pytest.approx(11.0)
    assert started == [3.0]  # at the end of the current time slice


def test_half_speed_doubles_run_time() -> None:
    queue = CallbackQueue()
    make_cpus(queue, pace=0.5).submit(0.0, 3.0, do_nothing)
    assert queue.run() == pytest.approx(6.0)


def test_loop_releases_queued_items_together() -> None:
    queue = CallbackQueue()
    released = []
    loop = BatchingLoop(make_cpus(queue), 1.0)
    for _ in range(4):
        loop.submit(0.0, released.append)
    queue.run()
    assert released == [0.0, 3.0, 3.0, 3.0]  # three items queue behind the first


def test_loop_coalesces_items_with_same_key() -> None:
    queue = CallbackQueue()
    released = []
    loop = BatchingLoop(make_cpus(queue), 1.0)
    loop.submit(0.0, released.append, "a")
    for key in "bbc":
        loop.submit(0.0, released.append, key)
    queue.run()
    assert released == [0.0, 2.0, 2.0, 2.0]


@pytest.mark.parametrize(("count", "turn"), [(0, 1.0), (1, 0.0)])
def test_zero_cpus_or_time_slice_is_rejected(count: int, turn: float) -> None:
    with pytest.raises(ValueError, match="at least one CPU"):
        make_cpus(CallbackQueue(), count, turn)
