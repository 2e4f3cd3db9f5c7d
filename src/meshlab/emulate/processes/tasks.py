"""Helpers for cancelling and repeating asyncio background tasks."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

CANCEL_RETRY_S = 30.0
"""Longer than the cleanup of any task."""


async def cancel_and_wait(*tasks: asyncio.Task[Any] | None) -> None:
    """Cancel tasks and wait for them to finish, ignoring their outcome.

    Awaiting a task under ``suppress(CancelledError)`` would also swallow a cancellation of the caller. The
    task can also swallow its own cancellation, so it is cancelled again every `CANCEL_RETRY_S`.
    """
    others = [task for task in tasks if task is not None and task is not asyncio.current_task()]
    while running := [task for task in others if not task.done()]:
        for task in running:
            task.cancel()
        await asyncio.wait(running, timeout=CANCEL_RETRY_S)


async def repeat_forever(work: Callable[[], Awaitable[object]], pause_s: float = 0.1) -> None:
    """Run `work` repeatedly until cancelled."""
    while True:
        await work()
        await asyncio.sleep(pause_s)
