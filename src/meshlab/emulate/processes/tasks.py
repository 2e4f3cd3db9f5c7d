"""Helpers for cancelling and repeating asyncio background tasks."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

CANCEL_RETRY_S = 30.0
"""Longer than the cleanup of any task."""


async def cancel_and_wait(task: asyncio.Task[Any] | None) -> None:
    """Cancel a task and wait for it to finish, ignoring its outcome.

    Awaiting the task under ``suppress(CancelledError)`` would also swallow a cancellation of the caller. The
    task can also swallow its own cancellation, so it is cancelled again every `CANCEL_RETRY_S`.
    """
    if task is None or task is asyncio.current_task():
        return
    while not task.done():
        task.cancel()
        await asyncio.wait([task], timeout=CANCEL_RETRY_S)


async def repeat_forever(work: Callable[[], Awaitable[object]], pause_s: float = 0.1) -> None:
    """Run `work` repeatedly until cancelled."""
    while True:
        await work()
        await asyncio.sleep(pause_s)
