"""Ordering, accuracy, cancellation and cleanup of high-resolution timers."""

from __future__ import annotations

import asyncio
import gc
import sys
from pathlib import Path

import pytest

from meshlab.emulate.network import fine_timers
from meshlab.emulate.network.fine_timers import call_at, get_tolerance_s
from support.clock import WAIT_TIMEOUT_S
from support.needs import format_skip_reason


def test_timers_fire_in_order_and_not_early() -> None:
    async def run() -> list[tuple[float, float]]:
        loop = asyncio.get_running_loop()
        called = []
        done = asyncio.Event()
        start = loop.time()

        def timer(after: float) -> None:
            called.append((after, loop.time() - start))
            if len(called) == 5:
                done.set()

        for after in (0.004, 0.0013, 0.0, 0.0021, 0.0301):
            call_at(loop, start + after, lambda after=after: timer(after))
        await asyncio.wait_for(done.wait(), WAIT_TIMEOUT_S)
        return called

    called = asyncio.run(run())
    assert [after for after, _ in called] == [0.0, 0.0013, 0.0021, 0.004, 0.0301]
    assert all(elapsed_s >= after - get_tolerance_s() for after, elapsed_s in called)


def test_cancelled_timer_does_not_fire() -> None:
    async def run() -> list[str]:
        loop = asyncio.get_running_loop()
        called = []
        done = asyncio.Event()
        first = call_at(loop, loop.time() + 0.002, lambda: called.append("first"))
        call_at(loop, loop.time() + 0.005, done.set)
        first.cancel()
        await asyncio.wait_for(done.wait(), WAIT_TIMEOUT_S)
        return called

    assert asyncio.run(run()) == []


def test_due_timer_can_still_be_cancelled() -> None:
    async def run() -> list[str]:
        loop = asyncio.get_running_loop()
        called = []
        done = asyncio.Event()
        due = loop.time() + 0.001
        call_at(loop, due, lambda: second.cancel())
        second = call_at(loop, due, lambda: called.append("second"))
        call_at(loop, due, done.set)
        await asyncio.wait_for(done.wait(), WAIT_TIMEOUT_S)
        return called

    assert asyncio.run(run()) == []


def test_cancelled_timers_do_not_accumulate() -> None:
    async def run() -> int:
        loop = asyncio.get_running_loop()
        timers = [call_at(loop, loop.time() + 900.0, lambda: None)]
        for _ in range(5_000):
            timers.pop().cancel()
            timers.append(call_at(loop, loop.time() + 900.0, lambda: None))
        return len(fine_timers._timers_by_loop[loop]._heap) if fine_timers._HAS_TIMERFD else 0

    assert asyncio.run(run()) < 300


def test_failing_callback_does_not_block_others() -> None:
    async def run() -> None:
        loop = asyncio.get_running_loop()
        done = asyncio.Event()
        loop.set_exception_handler(lambda loop, context: None)
        due = loop.time() + 0.001
        call_at(loop, due, lambda: 1 / 0)
        call_at(loop, due, done.set)
        await asyncio.wait_for(done.wait(), WAIT_TIMEOUT_S)

    asyncio.run(run())


def test_callback_can_schedule_timers() -> None:
    async def run() -> int:
        loop = asyncio.get_running_loop()
        done = asyncio.Event()
        count = 0

        def reschedule() -> None:
            nonlocal count
            count += 1
            if count == 50:
                done.set()
            else:
                call_at(loop, loop.time() + 0.0002, reschedule)

        reschedule()
        await asyncio.wait_for(done.wait(), WAIT_TIMEOUT_S)
        return count

    assert asyncio.run(run()) == 50


@pytest.mark.skipif(
    not sys.platform.startswith("linux"),
    reason=format_skip_reason("Linux", "descriptors are counted as it shows them"),
)
def test_descriptor_is_closed_with_loop() -> None:
    async def run() -> None:
        loop = asyncio.get_running_loop()
        done = asyncio.Event()
        call_at(loop, loop.time() + 0.001, done.set)
        await asyncio.wait_for(done.wait(), WAIT_TIMEOUT_S)

    def count_timer_descriptors() -> int:
        count = 0
        for entry in Path("/proc/self/fd").iterdir():
            try:
                count += "timerfd" in str(entry.readlink())
            except OSError:
                continue  # The descriptor of the directory listing is already closed.
        return count

    gc.collect()
    before = count_timer_descriptors()
    for _ in range(5):
        asyncio.run(run())
    gc.collect()
    assert count_timer_descriptors() == before


def test_falls_back_to_asyncio_without_timerfd(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fine_timers, "_HAS_TIMERFD", False)

    async def run() -> float:
        loop = asyncio.get_running_loop()
        done = asyncio.Event()
        start = loop.time()
        call_at(loop, start + 0.003, done.set)
        await asyncio.wait_for(done.wait(), WAIT_TIMEOUT_S)
        return loop.time() - start

    assert asyncio.run(run()) >= 0.003 - get_tolerance_s()
    assert get_tolerance_s() == fine_timers.COARSE_TOLERANCE_S
