"""A discrete-event loop for the layers in which one decision depends on the previous: pods and maintenance."""

import heapq
from collections.abc import Callable, Generator
from functools import partial
from itertools import count
from typing import NamedTuple

Action = Callable[[float], None]
"""A function that is called with the simulated time."""


class Wait(NamedTuple):
    """What a `Routine` yields: the time at which it resumes, or resumes at the latest if `wakes_on_change` is set."""

    until: float
    wakes_on_change: bool = False


type Routine = Generator[Wait]
"""A sequence of actions with waits between them."""


class EventLoop:
    """Runs actions in time order until the horizon. Actions with equal times run in the order of their arrival."""

    def __init__(self, horizon: float) -> None:
        self.horizon = horizon
        self.now = 0.0
        self._queue: list[tuple[float, int, Action]] = []
        self._sequence = count()
        self._current_waits: dict[Routine, int] = {}
        self._watchers: dict[Routine, int] = {}

    def enqueue(self, time: float, action: Action) -> None:
        """Call an action at `time`, unless that is past the horizon."""
        if time < self.horizon:
            heapq.heappush(self._queue, (time, next(self._sequence), action))

    def start(self, time: float, routine: Routine) -> None:
        """Start a routine at `time`."""
        self._suspend(routine, Wait(time))

    def announce_change(self) -> None:
        """Resume the routines that wait for a change."""
        watchers, self._watchers = self._watchers, {}
        for routine, wait_id in watchers.items():
            self.enqueue(self.now, partial(self._resume, routine, wait_id))

    def run(self) -> None:
        """Run until nothing is left to do before the horizon."""
        while self._queue:
            self.now, _, action = heapq.heappop(self._queue)
            action(self.now)

    def _suspend(self, routine: Routine, wait: Wait) -> None:
        wait_id = self._current_waits[routine] = next(self._sequence)
        self.enqueue(wait.until, partial(self._resume, routine, wait_id))
        if wait.wakes_on_change:
            self._watchers[routine] = wait_id

    def _resume(self, routine: Routine, wait_id: int, now: float) -> None:
        if self._current_waits.get(routine) != wait_id:
            return
        del self._current_waits[routine]
        wait = next(routine, None)
        if wait is not None:
            self._suspend(routine, wait)
