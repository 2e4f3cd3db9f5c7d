"""Timers accurate to tens of microseconds. asyncio's timers can be up to a millisecond late.

The event loop waits in epoll, which has millisecond timeouts. On Linux, one timerfd per loop
(timerfd_create(2)) provides nanosecond resolution. Other platforms fall back to asyncio's timers.
"""

import asyncio
import contextlib
import heapq
import os
import time
import weakref
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

_HAS_TIMERFD = hasattr(os, "timerfd_create")
_MIN_SWEEP_SIZE = 128
FINE_TOLERANCE_S = 2e-5
COARSE_TOLERANCE_S = 5e-4
"""How early a deadline may count as reached: half the timer's granularity."""
_TIMER_SLACK_NS = 1_000_000


def relax_other_timers() -> None:
    """Let Linux end the sleeps of this process, and of those that it starts, up to a millisecond late.

    A busy Go program, such as etcd, wakes a thread every 20 microseconds, which is costly on a virtual
    machine. A timerfd has no slack, so the timers of this module stay accurate.
    """
    with contextlib.suppress(OSError):  # another platform
        Path("/proc/self/timerslack_ns").write_text(str(_TIMER_SLACK_NS), encoding="ascii")


class TimerHandle(Protocol):
    """A cancellable timer."""

    def cancel(self) -> None: ...


class _Timer:
    """A scheduled callback."""

    def __init__(self, callback: Callable[[], None]) -> None:
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        self.callback = None

    def run(self) -> None:
        """Run the callback, unless it was cancelled after becoming due."""
        if self.callback is not None:
            self.callback()


class FineTimers:
    """The timers of one event loop. They share a timerfd, which is closed when the loop is garbage collected."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = weakref.ref(loop)
        self._descriptor = os.timerfd_create(time.CLOCK_MONOTONIC, flags=os.TFD_NONBLOCK)
        self._heap: list[tuple[float, int, _Timer]] = []
        """Entries are (deadline, sequence number that breaks ties, timer)."""
        self._count = 0
        self._armed_deadline = float("inf")
        self._sweep_threshold = _MIN_SWEEP_SIZE
        weakref.finalize(loop, os.close, self._descriptor)
        loop.add_reader(self._descriptor, self._run)

    def call_at(self, when: float, callback: Callable[[], None]) -> TimerHandle:
        """Schedule a callback at `when` on the loop's clock, which is the system's monotonic clock."""
        timer = _Timer(callback)
        self._count += 1
        heapq.heappush(self._heap, (when, self._count, timer))
        if len(self._heap) > self._sweep_threshold:  # Purge cancelled timers so that they do not accumulate.
            self._heap = [entry for entry in self._heap if entry[2].callback is not None]
            heapq.heapify(self._heap)
            self._sweep_threshold = max(_MIN_SWEEP_SIZE, 2 * len(self._heap))
        self._arm()
        return timer

    def _arm(self) -> None:
        while self._heap and self._heap[0][2].callback is None:
            heapq.heappop(self._heap)
        if not self._heap or self._heap[0][0] == self._armed_deadline:
            return
        self._armed_deadline = self._heap[0][0]
        # A time of zero would stop the timer.
        os.timerfd_settime(
            self._descriptor, flags=os.TFD_TIMER_ABSTIME, initial=max(self._armed_deadline, 1e-9)
        )

    def _run(self) -> None:
        with contextlib.suppress(BlockingIOError):
            os.read(self._descriptor, 8)
        self._armed_deadline = float("inf")
        loop = self._loop()
        if loop is None:
            return
        now = loop.time() + FINE_TOLERANCE_S
        while self._heap and self._heap[0][0] <= now:
            loop.call_soon(heapq.heappop(self._heap)[2].run)
        self._arm()


_timers_by_loop: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, FineTimers] = (
    weakref.WeakKeyDictionary()
)


def call_at(loop: asyncio.AbstractEventLoop, when: float, callback: Callable[[], None]) -> TimerHandle:
    """Schedule a callback at `when` on the loop's clock, using the most precise timer available."""
    if not _HAS_TIMERFD:
        return loop.call_at(when, callback)
    if loop not in _timers_by_loop:
        _timers_by_loop[loop] = FineTimers(loop)
    return _timers_by_loop[loop].call_at(when, callback)


def get_tolerance_s() -> float:
    """Return how early a deadline may count as reached on this platform."""
    return FINE_TOLERANCE_S if _HAS_TIMERFD else COARSE_TOLERANCE_S
