"""Progress callbacks for long computations in a terminal, notebook or panel."""

from collections.abc import Callable

Progress = Callable[[int, int, str], None]
"""Called with the completed steps, the total and a description of the next step (empty at the end)."""


def with_ticks(progress: Progress | None, tick: Callable[[], None], total: int) -> Progress:
    """Return a callback that reports to `progress` and calls `tick` `total` times, in proportion to the work done."""
    tick_count = 0

    def report(completed_steps: int, step_count: int, next_step: str) -> None:
        nonlocal tick_count
        while tick_count < total * completed_steps // step_count:
            tick_count += 1
            tick()
        if progress is not None:
            progress(completed_steps, step_count, next_step)

    return report


def report_as_preparation(progress: Progress | None) -> Progress:
    """Return a callback for work that precedes the counted steps. It reports each of its steps as 0 of 1."""

    def report(_completed_steps: int, _step_count: int, next_step: str) -> None:
        if progress is not None and next_step:
            progress(0, 1, next_step)

    return report


class StepCounter:
    """Counts the steps of a computation and reports each one as it begins."""

    def __init__(self, count: int, progress: Progress | None = None) -> None:
        self.count = count
        self.done = 0
        self._progress = progress

    def begin(self, description: str) -> None:
        """Report that the previous step is complete and the next one is starting."""
        if self._progress is not None:
            self._progress(self.done, self.count, description)
        self.done += 1

    def report_substep(self, _completed_steps: int, _step_count: int, description: str) -> None:
        """Describe a part of the current step. Pass this method as the `Progress` of that step's work."""
        if self._progress is not None and description:
            self._progress(self.done - 1, self.count, description)

    def end(self) -> None:
        """Report completion."""
        if self._progress is not None:
            self._progress(self.count, self.count, "")
