"""Ctrl-C handling that does not interrupt the `threading` module in the middle of a lock operation.

Much of `threading` is written in Python. An interrupt between two of its lines can leave a lock held forever or
release it twice, so that the command hangs or crashes (github.com/python/cpython/issues/118433).
"""

import signal
import sys
import threading
from collections.abc import Callable, Coroutine
from types import FrameType
from typing import Any

RETRY_DELAY_S = 0.02


class InterruptHandler:
    """A SIGINT handler that raises `KeyboardInterrupt`, but defers it inside `threading` unless the thread is
    blocked.

    Parameters
    ----------
    schedule_retry
        Calls the handler again shortly. A thread that is then still at the same instruction is blocked.
    """

    def __init__(self, schedule_retry: Callable[[InterruptHandler], None] | None = None) -> None:
        self._schedule_retry = schedule_retry or _retry_on_alarm
        # The frame id and bytecode offset at which the interrupt was deferred; None if none is pending.
        self._last_position: tuple[int, int] | None = None

    def __call__(self, signum: int, frame: FrameType | None) -> None:
        if frame is not None and frame.f_code.co_filename == threading.__file__:
            position = id(frame), frame.f_lasti
            if position != self._last_position:
                self._last_position = position
                self._schedule_retry(self)
                return
        self._last_position = None
        raise KeyboardInterrupt


def _retry_on_alarm(handler: InterruptHandler) -> None:
    if sys.platform != "win32":
        signal.signal(signal.SIGALRM, handler)
        signal.setitimer(signal.ITIMER_REAL, RETRY_DELAY_S)


def install() -> None:
    """Install `InterruptHandler`, unless SIGINT already has a custom handler. Windows has no alarm signal."""
    if sys.platform == "win32":
        return
    is_main_thread = threading.current_thread() is threading.main_thread()
    if is_main_thread and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, InterruptHandler())


def run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Call `asyncio.run` with the default SIGINT handler, so that Ctrl-C cancels the coroutine at an ``await``.

    asyncio takes over SIGINT only from the default handler. Any other handler raises inside the event loop,
    which loses the current callback and leaves its waiters hanging.
    """
    import asyncio

    handler = signal.getsignal(signal.SIGINT)
    if not isinstance(handler, InterruptHandler):
        return asyncio.run(coroutine)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        return asyncio.run(coroutine)
    finally:
        signal.signal(signal.SIGINT, handler)
