"""Enforce the quorum guard just before each change, considering current outages and the steps in flight."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager

from meshlab.model import Topology
from meshlab.provision.guard.course import founded, given_up
from meshlab.provision.guard.guard import Guard
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.outcome import StepFailed

TURN_S = 0.2
WHOLE_AGAIN_S = 900.0
"""How long a group may take to recover after this run took one of its voters down."""


class StepRefused(StepFailed):
    """The guard refused a step before it made any change."""


class Gate:
    """Admit, delay or refuse each step that is about to make a change.

    A step waits if it is unsafe only because other steps are in flight, or because a group is still recovering
    from one. A step that is unsafe on its own is refused.
    """

    def __init__(
        self,
        plan: Plan,
        topology: Topology,
        guard: Guard,
        *,
        done: Callable[[], Iterable[str]],
        overridden: Callable[[], bool],
    ) -> None:
        self._plan = plan
        self._topology = topology
        self._guard = guard
        self._done = done
        self._overridden = overridden
        self._declared = given_up(plan, topology)
        self._turn = threading.Condition()
        self._acting: dict[str, Step] = {}
        self._touched: dict[str, float] = {}

    @contextmanager
    def act(
        self, step: Step, stop: threading.Event, say: Callable[[str], None], edits: Sequence[Edit] = ()
    ) -> Iterator[None]:
        """Wait until a step is safe, and count it as in flight during the block. `edits` are its pending changes.

        Raises
        ------
        StepRefused
            The step would endanger a quorum.
        """
        step = self._plan.effective(step, edits)
        with self._turn:
            reported = False
            while self._in_danger(step):
                if not reported:
                    say("waiting for other steps to settle: running now would break quorum")
                    reported = True
                self._turn.wait(TURN_S)
                if stop.is_set():
                    raise StepFailed("the run was stopped", "stop")
            self._acting[step.id] = step
        try:
            yield
        finally:
            with self._turn:
                self._acting.pop(step.id, None)
                finished_at = time.monotonic()
                self._touched |= {group.name: finished_at for group in self._guard.membership.touched(step)}
                self._turn.notify_all()

    def _in_danger(self, step: Step) -> bool:
        """Return whether a step must wait. Raise `StepRefused` if waiting would not help."""
        membership = self._guard.membership
        if not membership.touched(step):
            return False
        bootstrapped = founded(self._plan, self._topology, set(self._done()))
        if not bootstrapped - self._declared or self._overridden():
            return False
        concurrent = membership.beside(step, self._acting.values(), self._plan)
        if concurrent:
            return (
                self._guard.judge(step, concurrent, exist=bootstrapped, declared=self._declared) is not None
            )
        refusal = self._guard.judge(step, exist=bootstrapped, declared=self._declared)
        if refusal and time.monotonic() - self._touched.get(refusal.group, -math.inf) < WHOLE_AGAIN_S:
            return True
        if refusal:
            raise StepRefused(f"{step.title}: refused: {refusal.reason}")
        return False
