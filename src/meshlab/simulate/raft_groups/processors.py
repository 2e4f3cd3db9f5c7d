"""A model of CPU contention between processes.

A task runs until it blocks or its time slice ends. Newly woken tasks run before preempted ones, as in Linux's
EEVDF scheduler (sched-eevdf.rst). Within each class, the next task is chosen at random.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

Then = Callable[[float], None]
At = Callable[[float, Then], None]


@dataclass(slots=True)
class _Work:
    left: float
    begun: Then | None
    done: Then | None


class Processors:
    """A set of identical CPUs.

    Parameters
    ----------
    time_slice
        Seconds that a task may run before it is preempted.
    schedule
        ``schedule(time, callback)`` adds an event to the simulation.
    choose
        ``choose(n)`` draws an index in [0, n).
    pace
        ``pace(time)`` is the relative CPU speed, normally 1.

    Raises
    ------
    ValueError
        `count` or `time_slice` is not positive.
    """

    def __init__(
        self, count: int, turn: float, at: At, choose: Callable[[int], int], pace: Callable[[float], float]
    ) -> None:
        if count < 1 or turn <= 0:
            raise ValueError("a machine needs at least one CPU and a positive time slice")
        self._idle = count
        self._turn = turn
        self._at = at
        self._choose = choose
        self._pace = pace
        self._woken: list[_Work] = []
        self._had_a_turn: list[_Work] = []

    def take(self, now: float, seconds: float, begun: Then, done: Then | None = None) -> None:
        """Request CPU time. `on_start` is called before the first time slice and `on_done` after the last."""
        self._woken.append(_Work(seconds, begun, done))
        if self._idle:
            self._idle -= 1
            self._next(now)

    def _next(self, now: float) -> None:
        """Assign a free CPU to a waiting task."""
        waiting = self._woken or self._had_a_turn
        if not waiting:
            self._idle += 1
            return
        i = self._choose(len(waiting)) if len(waiting) > 1 else 0
        waiting[i], waiting[-1] = waiting[-1], waiting[i]
        task = waiting.pop()
        time_slice = min(task.left, self._turn)
        task.left -= time_slice

        def end_slice(time: float) -> None:
            if task.left > 0:
                self._had_a_turn.append(task)
            elif task.done is not None:
                task.done(time)
            self._next(time)

        self._at(now + time_slice / self._pace(now), end_slice)
        if task.begun is not None:
            on_start, task.begun = task.begun, None
            on_start(now)


class Loop:
    """An event loop that processes all queued items as one batch and releases them together.

    One item's cost occupies a CPU without delaying the batch, because the caller's step cost already includes it.
    """

    def __init__(self, processors: Processors, each: float) -> None:
        self._processors = processors
        self._each = each
        self._waiting: list[tuple[object, Then]] = []
        self._busy = False

    def take(self, now: float, then: Then, key: object = None) -> None:
        """Queue an item and call `callback` on its release. Queued items with the same `key` cost as much as one."""
        self._waiting.append((key or object(), then))
        if not self._busy:
            self._next(now)

    def _next(self, now: float) -> None:
        batch, self._waiting = self._waiting, []
        self._busy = bool(batch)
        if not batch:
            return

        def release(time: float) -> None:
            for _, callback in batch:
                callback(time)

        def finish_batch(time: float) -> None:
            self._processors.take(time, self._each, release, self._next)

        extra_items = len({key for key, _ in batch}) - 1
        if extra_items:
            self._processors.take(now, extra_items * self._each, nothing, finish_batch)
        else:
            finish_batch(now)


def nothing(_: float) -> None:
    """Serve as the callback for work that has no waiter."""
