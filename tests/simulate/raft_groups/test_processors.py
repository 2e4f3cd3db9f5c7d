"""The CPU contention model: work conservation, scheduling order and batching."""

from __future__ import annotations

import heapq
from collections.abc import Callable

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.simulate.raft_groups.processors import Loop, Processors, nothing

Then = Callable[[float], None]


class Agenda:
    """A minimal event queue that runs until it is empty."""

    def __init__(self) -> None:
        self._events: list[tuple[float, int, Then]] = []
        self._count = 0
        self.now = 0.0

    def at(self, time: float, then: Then) -> None:
        self._count += 1
        heapq.heappush(self._events, (time, self._count, then))

    def run(self) -> float:
        while self._events:
            self.now, _, callback = heapq.heappop(self._events)
            callback(self.now)
        return self.now


def processors(agenda: Agenda, count: int = 2, turn: float = 1.0, pace: float = 1.0) -> Processors:
    rng = np.random.default_rng(0)
    return Processors(count, turn, agenda.at, lambda n: int(rng.integers(n)), lambda time: pace)


@settings(max_examples=60, deadline=None)
@given(st.lists(st.floats(0.01, 5.0), min_size=1, max_size=20), st.integers(1, 4), st.floats(0.05, 3.0))
def test_no_processor_idles_while_work_waits(work: list[float], count: int, turn: float) -> None:
    """The makespan is at most the average load per CPU plus the longest task (Graham's bound)."""
    queue = Agenda()
    cpus = processors(queue, count, turn)
    finished = []
    for seconds in work:
        cpus.take(0.0, seconds, nothing, finished.append)
    end = queue.run()
    assert len(finished) == len(work)
    assert max(sum(work) / count, max(work)) - 1e-9 <= end <= sum(work) / count + max(work) + 1e-9


def test_one_that_was_just_woken_goes_before_those_that_had_a_turn() -> None:
    queue = Agenda()
    started = []
    cpus = processors(queue, count=1)
    cpus.take(0.0, 10.0, nothing)
    queue.at(2.5, lambda now: cpus.take(now, 1.0, started.append))
    assert queue.run() == pytest.approx(11.0)
    assert started == [3.0]  # at the end of the current time slice


def test_at_half_the_pace_everything_takes_twice_as_long() -> None:
    queue = Agenda()
    processors(queue, pace=0.5).take(0.0, 3.0, nothing)
    assert queue.run() == pytest.approx(6.0)


def test_a_loop_gives_out_together_what_waited_together() -> None:
    queue = Agenda()
    released = []
    loop = Loop(processors(queue), 1.0)
    for _ in range(4):
        loop.take(0.0, released.append)
    queue.run()
    assert released == [0.0, 3.0, 3.0, 3.0]  # three items queue behind the first


def test_a_loop_takes_pieces_of_one_key_as_one() -> None:
    queue = Agenda()
    released = []
    loop = Loop(processors(queue), 1.0)
    loop.take(0.0, released.append, "a")
    for key in "bbc":
        loop.take(0.0, released.append, key)
    queue.run()
    assert released == [0.0, 2.0, 2.0, 2.0]


@pytest.mark.parametrize(("count", "turn"), [(0, 1.0), (1, 0.0)])
def test_a_machine_without_processors_or_turns_is_refused(count: int, turn: float) -> None:
    with pytest.raises(ValueError, match="at least one CPU"):
        processors(Agenda(), count, turn)
