"""A model of CPU contention between processes on one machine, used by the etcd latency model in `commit_latency`.

A task runs until it blocks or its time slice ends. Newly woken tasks run before preempted ones, as in Linux's
EEVDF scheduler (sched-eevdf.rst). Within each class, the next task is chosen at random.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

TimedCallback = Callable[[float], None]
ScheduleCallback = Callable[[float, TimedCallback], None]


@dataclass(slots=True)
class _CpuTask:
    remaining_s: float
    on_start: TimedCallback | None
    on_done: TimedCallback | None


class CpuPool:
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
        self,
        count: int,
        time_slice: float,
        schedule: ScheduleCallback,
        choose: Callable[[int], int],
        pace: Callable[[float], float],
    ) -> None:
        if count < 1 or time_slice <= 0:
            raise ValueError("a machine needs at least one CPU and a positive time slice")
        self._idle_cpus = count
        self._time_slice = time_slice
        self._schedule = schedule
        self._choose = choose
        self._pace = pace
        self._woken: list[_CpuTask] = []
        self._preempted: list[_CpuTask] = []

    def submit(
        self, now: float, seconds: float, on_start: TimedCallback, on_done: TimedCallback | None = None
    ) -> None:
        """Request CPU time. `on_start` is called before the first time slice and `on_done` after the last."""
        self._woken.append(_CpuTask(seconds, on_start, on_done))
        if self._idle_cpus:
            self._idle_cpus -= 1
            self._dispatch(now)

    def _dispatch(self, now: float) -> None:
        """Assign a free CPU to a waiting task."""
        waiting = self._woken or self._preempted
        if not waiting:
            self._idle_cpus += 1
            return
        i = self._choose(len(waiting)) if len(waiting) > 1 else 0
        waiting[i], waiting[-1] = waiting[-1], waiting[i]
        task = waiting.pop()
        time_slice = min(task.remaining_s, self._time_slice)
        task.remaining_s -= time_slice

        def end_slice(time: float) -> None:
            if task.remaining_s > 0:
                self._preempted.append(task)
            elif task.on_done is not None:
                task.on_done(time)
            self._dispatch(time)

        self._schedule(now + time_slice / self._pace(now), end_slice)
        if task.on_start is not None:
            on_start, task.on_start = task.on_start, None
            on_start(now)


class BatchingLoop:
    """An event loop that processes all queued items as one batch and releases them together.

    One item's cost occupies a CPU without delaying the batch, because the caller's step cost already includes it.
    """

    def __init__(self, cpus: CpuPool, item_cost: float) -> None:
        self._cpus = cpus
        self._item_cost = item_cost
        self._waiting: list[tuple[object, TimedCallback]] = []
        self._busy = False

    def submit(self, now: float, callback: TimedCallback, key: object = None) -> None:
        """Queue an item and call `callback` on its release. Queued items with the same `key` cost as much as one."""
        self._waiting.append((key or object(), callback))
        if not self._busy:
            self._start_batch(now)

    def _start_batch(self, now: float) -> None:
        batch, self._waiting = self._waiting, []
        self._busy = bool(batch)
        if not batch:
            return

        def release(time: float) -> None:
            for _, callback in batch:
                callback(time)

        def finish_batch(time: float) -> None:
            self._cpus.submit(time, self._item_cost, release, self._start_batch)

        extra_items = len({key for key, _ in batch}) - 1
        if extra_items:
            self._cpus.submit(now, extra_items * self._item_cost, do_nothing, finish_batch)
        else:
            finish_batch(now)


def do_nothing(_: float) -> None:
    """Serve as the callback for work that has no waiter."""
