"""A manually advanced clock, and polling with a shared timeout."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

WAIT_TIMEOUT_S = 300.0
"""The timeout for waits in tests. It only guards against hangs, and no assertion depends on it."""


class ManualClock:
    """A clock that only the test advances, from any thread. Pass its methods as `clock` and `sleep`."""

    def __init__(self, start_s: float = 1000.0) -> None:
        self._now_s = start_s

    def now(self) -> float:
        return self._now_s

    def sleep(self, seconds: float) -> None:
        """Advance the clock instead of sleeping."""
        self._now_s += seconds

    async def wait(self, seconds: float) -> None:
        """Wait until the clock has been advanced by `seconds`."""
        due = self._now_s + seconds
        while True:
            await asyncio.sleep(0.002)
            if self._now_s >= due:
                return


def until(
    condition: Callable[[], object],
    description: str,
    deadline_s: float = WAIT_TIMEOUT_S,
    *,
    pause_s: float = 0.01,
) -> None:
    """Poll until `condition` is true. Use a longer `pause_s` for third-party servers."""
    end = time.monotonic() + deadline_s
    while not condition():
        assert time.monotonic() < end, f"waited {deadline_s:g} s in vain for {description}"
        time.sleep(pause_s)


def retry_timeouts[T](call: Callable[[], T], timed_out: Callable[[T], object], attempts: int = 3) -> T:
    """Return the first result that did not time out. The few attempts allow for a slow host, not for a flaky call."""
    for _ in range(attempts):
        if not timed_out(result := call()):
            return result
    raise AssertionError(f"all {attempts} attempts timed out; the last one returned {result!r}")
