"""Ctrl-C is put off while a lock of the interpreter's own may be half taken, and never for good."""

from __future__ import annotations

import asyncio
import signal
import sys
import threading
from types import FrameType

import pytest

from meshlab.commands.ctrl_c import Interrupt, run
from support.clock import until


def frame_of(thread: threading.Thread) -> FrameType:
    """Where a thread is now, once it waits inside of `threading`."""
    frames: list[FrameType] = []

    def waits() -> bool:
        frames.append(sys._current_frames()[thread.ident or 0])
        return frames[-1].f_code.co_filename == threading.__file__ and frames[-1].f_code.co_name == "wait"

    until(waits, "the thread waits")
    return frames[-1]


def test_who_is_inside_of_threading_is_interrupted_only_where_it_waits() -> None:
    gate = threading.Event()
    later = list[Interrupt]()
    thread = threading.Thread(target=gate.wait, daemon=True)
    thread.start()
    heard = Interrupt(later.append)
    try:
        heard(signal.SIGINT, frame_of(thread))
        assert later == [heard]
        with pytest.raises(KeyboardInterrupt):
            heard(signal.SIGALRM, frame_of(thread))  # it has not moved
    finally:
        gate.set()
        thread.join()


def test_anywhere_else_ctrl_c_strikes_at_once() -> None:
    with pytest.raises(KeyboardInterrupt):
        Interrupt(lambda _: None)(signal.SIGINT, sys._getframe())


def test_ctrl_c_never_strikes_in_the_middle_of_an_event_loop() -> None:
    """It tore an answer out of gRPC's hands: `validate etcd` then waited for ever to end."""
    done: list[str] = []

    def step() -> None:
        signal.raise_signal(signal.SIGINT)
        done.append("the step")

    async def work() -> None:
        asyncio.get_running_loop().call_soon(step)
        try:
            await asyncio.Event().wait()
        finally:
            done.append("the clearing up")

    ours = Interrupt()
    before = signal.signal(signal.SIGINT, ours)
    try:
        with pytest.raises(KeyboardInterrupt):
            run(work())
        assert done == ["the step", "the clearing up"]
        assert signal.getsignal(signal.SIGINT) is ours
    finally:
        signal.signal(signal.SIGINT, before)
