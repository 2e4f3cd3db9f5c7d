"""Ctrl-C is deferred while `threading` may be acquiring a lock, but is never lost."""

from __future__ import annotations

import asyncio
import signal
import sys
import threading
from types import FrameType

import pytest

from meshlab.commands.ctrl_c import InterruptHandler, run
from support.clock import until


def get_waiting_frame(thread: threading.Thread) -> FrameType:
    """Return a thread's current frame, once it is blocked inside `threading`."""
    frames: list[FrameType] = []

    def is_waiting() -> bool:
        frames.append(sys._current_frames()[thread.ident or 0])
        return frames[-1].f_code.co_filename == threading.__file__ and frames[-1].f_code.co_name == "wait"

    until(is_waiting, "the thread waits")
    return frames[-1]


def test_interrupt_in_threading_is_deferred_until_blocked() -> None:
    gate = threading.Event()
    retries = list[InterruptHandler]()
    thread = threading.Thread(target=gate.wait, daemon=True)
    thread.start()
    handler = InterruptHandler(retries.append)
    try:
        handler(signal.SIGINT, get_waiting_frame(thread))
        assert retries == [handler]
        with pytest.raises(KeyboardInterrupt):
            handler(signal.SIGALRM, get_waiting_frame(thread))  # still at the same instruction
    finally:
        gate.set()
        thread.join()


def test_interrupt_outside_threading_is_immediate() -> None:
    with pytest.raises(KeyboardInterrupt):
        InterruptHandler(lambda _: None)(signal.SIGINT, sys._getframe())


def test_interrupt_lets_event_loop_callback_finish() -> None:
    """An interrupt inside a callback can lose a gRPC response, which makes `validate etcd` hang."""
    completed: list[str] = []

    def step() -> None:
        signal.raise_signal(signal.SIGINT)
        completed.append("the step")

    async def work() -> None:
        asyncio.get_running_loop().call_soon(step)
        try:
            await asyncio.Event().wait()
        finally:
            completed.append("the clearing up")

    handler = InterruptHandler()
    previous_handler = signal.signal(signal.SIGINT, handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            run(work())
        assert completed == ["the step", "the clearing up"]
        assert signal.getsignal(signal.SIGINT) is handler
    finally:
        signal.signal(signal.SIGINT, previous_handler)
