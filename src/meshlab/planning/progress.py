"""How far a long computation is, told to whoever waits for it: a terminal, a notebook, a panel."""

from __future__ import annotations

from collections.abc import Callable

Progress = Callable[[int, int, str], None]
"""Called with how many steps are done, how many there are, and what comes next; at the end with nothing next."""


def with_ticks(progress: Progress | None, tick: Callable[[], None], total: int) -> Progress:
    """Return a callback that reports to `progress` and calls `tick` `total` times, in proportion to the work done."""
    ticked = 0

    def report(done: int, count: int, upcoming: str) -> None:
        nonlocal ticked
        while ticked < total * done // count:
            ticked += 1
            tick()
        if progress is not None:
            progress(done, count, upcoming)

    return report


class Steps:
    """Counts the steps of one computation and tells of each before it begins."""

    def __init__(self, count: int, progress: Progress | None = None) -> None:
        self.count = count
        self.done = 0
        self._progress = progress

    def begin(self, what: str) -> None:
        """Tells what comes next; what came before is done."""
        if self._progress is not None:
            self._progress(self.done, self.count, what)
        self.done += 1

    def end(self) -> None:
        """Tells that all is done."""
        if self._progress is not None:
            self._progress(self.count, self.count, "")
