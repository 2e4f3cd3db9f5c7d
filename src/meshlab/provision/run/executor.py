"""Walks a plan: independent steps side by side, a dependent one only when the results it needs are durable.

A part that fails or is silent stops only what depends on it: a failure ends the steps below it and no others, and what
the plan found in place is taken up before its turn.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait

from meshlab.live import permission
from meshlab.model import MeshlabError, Topology
from meshlab.provision.guard.gate import Gate, StepRefused
from meshlab.provision.guard.guard import Guard
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attempt import Attempt, Boundary, ClaimsFailed
from meshlab.provision.run.stops import Stops
from meshlab.provision.state.journal import Fenced, Journal, JournalError
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Result, StepFailed

HOLD_POLL_S = 0.2
STOPS_POLL_S = 1.0
"""How soon a moved stop point is noticed while a long step is running."""


def nowhere(boundary: str, step: str) -> None:
    """Does nothing at a boundary; what everybody but a test wants."""


class Executor:
    """Runs one plan to its end, its first failure, or a hold. What is settled already is not touched again.

    Parameters
    ----------
    workers
        How many steps may run side by side.
    topology, guard
        The cluster, and who judges each step just before its effect; without them nobody does (a test).
    waits_on_hold
        Whether to wait while the hold flag is set (the runner) or to return (a test).
    permit
        Asked before each request to a live system and while the run is held; raises where this runner may not act.
    stops
        Reads the current stop points; called before each step starts.
    on_pause
        Called when the run pauses, with no step in flight.
    """

    def __init__(
        self,
        plan: Plan,
        context: Context,
        journal: Journal,
        *,
        workers: int = 6,
        topology: Topology | None = None,
        guard: Guard | None = None,
        boundary: Boundary = nowhere,
        waits_on_hold: bool = False,
        permit: Callable[[], None] = lambda: None,
        stops: Callable[[], Stops] = Stops,
        on_pause: Callable[[], None] = lambda: None,
    ) -> None:
        self._plan = plan
        self._context = context
        self._journal = journal
        self._workers = workers
        self._topology = topology
        self._guard = guard
        self._gate = self._new_gate()
        self._stops = stops
        self._on_pause = on_pause
        self._boundary = boundary
        self._waits_on_hold = waits_on_hold
        self._permit = permit
        self._results: dict[str, Result] = {}
        self._flying: dict[Future[Result | None], Step] = {}
        self._in_order = {step.id for step in plan if not _in_place(plan, step)}
        self._failed: list[str] = []
        self._halted = False
        self._outcome = Outcome.DONE
        self._text = ""

    def run(self) -> Outcome:
        """Walks the plan and gives how the run stands; the same is in the journal.

        Raises
        ------
        Fenced, JournalError
            This runner may not act any more.
        """
        run = self._plan.run
        self._results = {step: dict(data) for step, data in self._journal.settled(run).items()}
        self._journal.set_outcome(run, Outcome.RUNNING)
        with ThreadPoolExecutor(self._workers, thread_name_prefix="step") as pool:
            try:
                while self._feed(pool) or self._flying:
                    self._collect()
            except BaseException:
                self._context.stop.set()
                raise
        if self._outcome is Outcome.DONE and self._plan.purpose == "destroy" and not self._plan.aws_only:
            self._journal.end_life()
        if len(self._failed) > 1:
            self._text += f"; also failed: {', '.join(self._failed[1:])}"
        self._journal.set_outcome(run, self._outcome, self._text)
        return self._outcome

    def _feed(self, pool: ThreadPoolExecutor) -> bool:
        """Starts what may start now. True where something is left that may still start later."""
        while not self._halted and len(self._flying) < self._workers:
            step = self._next()
            if step is not None:
                self._flying[pool.submit(self._work, step)] = step
            elif self._flying or self._failed or not self._ready():
                break
            else:
                self._pause()
        return bool(self._flying)

    def _pause(self) -> None:
        """Wait, keeping the lease, until a step may start; halt if the runner is stopped first."""
        if not self._waits_on_hold:
            self._halt(Outcome.HELD, "held")
            return
        held = self._journal.held
        text = (
            "paused by the operator; no step is running" if held else f"paused before {self._ready()[0].id}"
        )
        self._on_pause()
        self._journal.set_outcome(self._plan.run, Outcome.HELD, text)
        while self._next() is None:
            self._permit()
            if self._context.stop.wait(HOLD_POLL_S):
                if held:
                    self._halt(Outcome.FAILED, "the runner was stopped while the run was paused")
                else:
                    self._halt(Outcome.HELD, text)
                return
        if self._plan.purpose != "bring-up":
            # A voter lost during the pause must cause a refusal, not be awaited as if this run had restarted it.
            # A bring-up has no wait steps between its reboots and relies on the gate to wait.
            self._gate = self._new_gate()
        self._journal.set_outcome(self._plan.run, Outcome.RUNNING)

    def _new_gate(self) -> Gate | None:
        if self._guard is None or self._topology is None:
            return None
        return Gate(
            self._plan,
            self._topology,
            self._guard,
            done=lambda: list(self._results),
            overridden=lambda: self._journal.overrides(self._plan.hash, self._plan.run),
        )

    def _next(self) -> Step | None:
        # The flag is read first: viewers move the stop point before they clear it.
        held = self._journal.held
        if held and self._context.stop.is_set():
            return None
        allowed = self._stops().allowed(self._plan, self._results, held=held)
        return next((step for step in self._ready() if step.id in allowed), None)

    def _ready(self) -> list[Step]:
        taken = {*self._results, *self._failed, *(step.id for step in self._flying.values())}
        return [s for s in self._plan if s.id not in taken and (self._its_turn(s) or self._early(s))]

    def _its_turn(self, step: Step) -> bool:
        return all(need in self._results for need in step.needs)

    def _early(self, step: Step) -> bool:
        return step.id not in self._in_order and all(name in self._results for name in step.reads)

    def _work(self, step: Step) -> Result | None:
        """Settles a step; None: it was taken up before its turn, and is no longer as the plan found it."""

        def say(text: str) -> None:
            self._journal.add(self._plan.run, step.id, Kind.PROGRESS, text)

        needed = dict(self._results)
        context = self._context.within(results=needed, say=say, journal=self._journal)
        attempt = Attempt(self._plan.run, step, context, self._journal, self._boundary, self._gate)
        with permission.given_by(self._permit):
            return attempt.settle() if all(need in needed for need in step.needs) else attempt.take_up()

    def _collect(self) -> None:
        if not self._flying:
            return
        done, _ = wait(self._flying, STOPS_POLL_S, return_when=FIRST_COMPLETED)
        for future in done:
            step = self._flying.pop(future)
            try:
                result = future.result()
                if result is None:
                    self._in_order.add(step.id)
                else:
                    self._results[step.id] = result
            except (Fenced, JournalError):
                self._context.stop.set()
                raise
            except ClaimsFailed as error:
                self._fail(step, Outcome.CHECK_FAILED, error)
            except StepRefused as error:
                self._fail(step, Outcome.REFUSED, error)
            except StepFailed as error:
                needs_you = error.reaction == "needs-you"
                self._fail(step, Outcome.NEEDS_YOU if needs_you else Outcome.FAILED, error)
            except MeshlabError as error:
                self._fail(step, Outcome.FAILED, error)

    def _fail(self, step: Step, outcome: Outcome, error: MeshlabError) -> None:
        """Ends a step, and with it those that need it; all others go on."""
        self._failed.append(step.id)
        if self._outcome is Outcome.DONE:
            self._outcome, self._text = outcome, str(error)
        if self._context.stop.is_set():
            self._halted = True

    def _halt(self, outcome: Outcome, text: str) -> None:
        """Starts nothing more."""
        self._halted = True
        if self._outcome is Outcome.DONE:
            self._outcome = outcome
            self._text = text


def _in_place(plan: Plan, step: Step) -> bool:
    """Whether a step may be taken up before its turn: not a wait, which says that what came before it ended well."""
    found = plan.actions.get(step.id) in (Action.UNCHANGED, Action.ADOPT)
    return found and step.intent == "ensure" and not isinstance(operation_for(step), Waiting)
