"""Ctrl-C handling that does not interrupt the `threading` module in the middle of a lock operation.

Much of `threading` is written in Python. An interrupt between two of its lines can leave a lock held forever or
release it twice, so that the command hangs or crashes (github.com/python/cpython/issues/118433).
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Coroutine
from types import FrameType
from typing import Any, TypeVar

LATER_S = 0.02

T = TypeVar("T")


class Interrupt:
    """A SIGINT handler that raises `KeyboardInterrupt`, but defers it inside `threading` unless the thread is
    blocked.

    Parameters
    ----------
    schedule_retry
        Calls the handler again shortly. A thread that is then still at the same instruction is blocked.
    """

    def __init__(self, later: Callable[[Interrupt], None] | None = None) -> None:
        self._later = later or _by_alarm
        self._seen: tuple[int, int] | None = None

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if frame is not None and frame.f_code.co_filename == threading.__file__:
            position = id(frame), frame.f_lasti
            if position != self._seen:
                self._seen = position
                self._later(self)
                return
        self._seen = None
        raise KeyboardInterrupt


def _by_alarm(handler: Interrupt) -> None:
    signal.signal(signal.SIGALRM, handler)
    signal.setitimer(signal.ITIMER_REAL, LATER_S)


def install() -> None:
    """Install `InterruptHandler`, unless SIGINT already has a custom handler."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    if is_main_thread and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, Interrupt())


def run(work: Coroutine[Any, Any, T]) -> T:
    """Call `asyncio.run` with the default SIGINT handler, so that Ctrl-C cancels the coroutine at an ``await``.

    asyncio takes over SIGINT only from the default handler. Any other handler raises inside the event loop,
    which loses the current callback and leaves its waiters hanging.
    """
    import asyncio

    handler = signal.getsignal(signal.SIGINT)
    if not isinstance(handler, Interrupt):
        return asyncio.run(work)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        return asyncio.run(work)
    finally:
        signal.signal(signal.SIGINT, handler)
