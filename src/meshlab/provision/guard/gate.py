"""Enforce the quorum guard during a run, so that no step endangers an etcd or Vault Raft group.

Each step is checked just before it makes a change, considering current outages and the steps in flight.
"""

import math
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager

from meshlab.model import Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.plan_evaluation import find_bootstrapped_groups, find_teardown_groups
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step

POLL_S = 0.2
RECOVERY_TIMEOUT_S = 900.0
"""How long a group may take to recover after this run took one of its voters down."""


class StepRefused(StepFailed):
    """The guard refused a step before it made any change."""


class QuorumGate:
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
        get_completed_steps: Callable[[], Iterable[str]],
        is_overridden: Callable[[], bool],
    ) -> None:
        self._plan = plan
        self._topology = topology
        self._guard = guard
        self._get_completed_steps = get_completed_steps
        self._is_overridden = is_overridden
        """Returns whether the user has approved the run despite the guard's refusals."""
        self._teardown_groups = find_teardown_groups(plan, topology)
        self._condition = threading.Condition()
        self._in_flight: dict[str, Step] = {}
        self._last_disrupted_at: dict[str, float] = {}
        """By Raft group name, the monotonic time at which the last step that affected it ended."""

    @contextmanager
    def admit(
        self,
        step: Step,
        stop: threading.Event,
        report: Callable[[str], None],
        edits: Sequence[FieldDiff] = (),
    ) -> Iterator[None]:
        """Wait until a step is safe, and count it as in flight during the block. `edits` are its pending changes.

        Raises
        ------
        StepRefused
            The step would endanger a quorum.
        """
        step = self._plan.resolve_effects(step, edits)
        with self._condition:
            reported = False
            while self._must_wait(step):
                if not reported:
                    report("waiting for other steps to settle: running now would break quorum")
                    reported = True
                self._condition.wait(POLL_S)
                if stop.is_set():
                    raise StepFailed("the run was stopped", "stop")
            self._in_flight[step.id] = step
        try:
            yield
        finally:
            with self._condition:
                self._in_flight.pop(step.id, None)
                finished_at = time.monotonic()
                self._last_disrupted_at |= {
                    group.name: finished_at for group in self._guard.membership.find_affected_groups(step)
                }
                self._condition.notify_all()

    def _must_wait(self, step: Step) -> bool:
        """Return whether a step must wait. Raise `StepRefused` if waiting would not help."""
        membership = self._guard.membership
        if not membership.find_affected_groups(step):
            return False
        bootstrapped = find_bootstrapped_groups(self._plan, self._topology, set(self._get_completed_steps()))
        # Groups that do not exist yet, or that the plan destroys, need no protection.
        if not bootstrapped - self._teardown_groups or self._is_overridden():
            return False
        concurrent = membership.find_concurrent_steps(step, self._in_flight.values(), self._plan)
        if concurrent:
            return (
                self._guard.check_step(
                    step, concurrent, bootstrapped=bootstrapped, teardown=self._teardown_groups
                )
                is not None
            )
        refusal = self._guard.check_step(step, bootstrapped=bootstrapped, teardown=self._teardown_groups)
        if (
            refusal
            and time.monotonic() - self._last_disrupted_at.get(refusal.group, -math.inf) < RECOVERY_TIMEOUT_S
        ):
            return True
        if refusal:
            raise StepRefused(f"{step.title}: refused: {refusal.reason}")
        return False
