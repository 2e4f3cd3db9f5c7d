"""Execute a plan's steps concurrently, each once the results of its dependencies are durable.

A failed or unreachable step blocks only its dependents. A failed chain rollout also blocks every step that would stop
a serving replica. Resources that the plan found in place are adopted early, without waiting for their dependencies:
the step records the resource as its result, and changes nothing.

An outage of the shared state's bucket interrupts every step at its next request. Afterwards the steps start again from
the journal, as after a crash, so the guards evaluate the cluster as it is then.
"""

from collections import Counter
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass

from meshlab.live import permission
from meshlab.model import MeshlabError, Topology
from meshlab.provision.compare import is_wait_step
from meshlab.provision.guard.data import DestroyGate
from meshlab.provision.guard.gate import QuorumGate, StepRefused
from meshlab.provision.guard.guard import Guard
from meshlab.provision.plan.outcome import Result, StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.protection.gate import ApplicationGate
from meshlab.provision.run.attempt import BoundaryHook, StepAttempt, StepStopped, VerificationFailed
from meshlab.provision.run.stops import StopPoints
from meshlab.provision.state.journal import Fenced, Journal, JournalError
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.shared.sync import BucketOutage, BucketUnavailable
from meshlab.provision.systems.chains.rollout import stops_serving_replica
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.cluster_operations import with_discovery_delay

HOLD_POLL_S = 0.2
STOPS_POLL_S = 1.0
"""How soon a moved stop point is noticed while a long step is running."""
STOPPED_MESSAGE = "the runner was stopped"
MAX_INTERRUPTIONS = 10
"""How often one step starts again after an outage. A transfer can keep failing while the bucket responds."""


def ignore_boundary(boundary: str, step: str) -> None:
    """Do nothing. This is the `BoundaryHook` outside crash tests."""


@dataclass(eq=False, repr=False)
class Executor:
    """Run a plan until it completes, can make no further progress, or pauses. Completed steps are skipped.

    Parameters
    ----------
    workers
        The maximum number of concurrent steps.
    topology, guard
        Used to check quorum safety just before each change. Without them, as in tests, nothing is checked.
    application_gate
        Checks the workloads just before a node goes down.
    boundary
        Called with (boundary name, step id) around each step's journal writes and side effect, for crash tests.
    waits_on_hold
        Whether to wait while the hold flag is set, as the runner does, instead of returning.
    permit
        Raises if this runner has lost its lease. Called before each live request and while paused.
    stops
        Reads the current stop points; called before each step starts.
    on_pause, on_paused
        Called before and after a pause is journaled, with no step in flight.
    on_outage
        Returns when the bucket is back, or raises. Called with no step in flight. Without it, an outage ends the run.
    """

    plan: Plan
    context: OperationContext
    journal: Journal
    _: KW_ONLY
    workers: int = 6
    topology: Topology | None = None
    guard: Guard | None = None
    application_gate: ApplicationGate | None = None
    boundary: BoundaryHook = ignore_boundary
    waits_on_hold: bool = False
    permit: Callable[[], None] = lambda: None
    stops: Callable[[], StopPoints] = StopPoints
    on_pause: Callable[[], None] = lambda: None
    on_paused: Callable[[], None] = lambda: None
    on_outage: Callable[[BucketOutage], None] | None = None

    def __post_init__(self) -> None:
        self.context = with_discovery_delay(self.context, self.plan)
        self._gate = self._new_gate()
        self._destroy_gate = DestroyGate(self.plan, self.topology)
        self._interruptions: Counter[str] = Counter()
        self._results: dict[str, Result] = {}
        self._in_flight: dict[Future[Result | None], Step] = {}
        self._strictly_ordered_steps = {step.id for step in self.plan if not _is_in_place(self.plan, step)}
        """The steps that cannot be adopted early, and so wait for all of their dependencies."""
        self._failed_steps: list[str] = []
        self._halted = False
        """Whether no further step may start."""
        self._outcome = Outcome.DONE
        self._outcome_message = ""

    def run(self) -> Outcome:
        """Execute the plan, then journal and return its outcome.

        Raises
        ------
        Fenced, JournalError
            This runner may no longer act.
        """
        run = self.plan.run
        with ThreadPoolExecutor(self.workers, thread_name_prefix="step") as pool:
            try:
                while outage := self._run_until_outage(pool):
                    self._wait_out(outage)
            except BaseException:
                self.context.stop.set()
                raise
        if self._outcome is Outcome.DONE and self.plan.purpose == "destroy" and not self.plan.aws_only:
            self.journal.end_generation()
        if len(self._failed_steps) > 1:
            self._outcome_message += f"; also failed: {', '.join(self._failed_steps[1:])}"
        self.journal.set_outcome(run, self._outcome, self._outcome_message)
        return self._outcome

    def _run_until_outage(self, pool: ThreadPoolExecutor) -> BucketOutage | None:
        """Run the steps that the journal lacks. Return the outage that interrupted them, if any."""
        run = self.plan.run
        self._results = self.journal.read_results(run)
        self.journal.set_outcome(run, Outcome.RUNNING)
        try:
            while self._submit_ready_steps(pool) or self._in_flight:
                self._collect_finished_steps()
        except BucketOutage as outage:
            return outage
        return None

    def _wait_out(self, outage: BucketOutage) -> None:
        """Let the steps in flight end, and wait for the bucket."""
        if self.on_outage is None:
            raise outage
        while self._in_flight:
            with suppress(BucketOutage):
                self._collect_finished_steps()
        self.on_outage(outage)
        self._destroy_gate = DestroyGate(self.plan, self.topology)

    def _submit_ready_steps(self, pool: ThreadPoolExecutor) -> bool:
        """Start as many steps as possible, and return whether any is in flight."""
        while not self._halted and len(self._in_flight) < self.workers:
            step = self._pick_next_step()
            if step is not None and self.context.stop.is_set():
                self._halt(Outcome.HELD, STOPPED_MESSAGE)
            elif step is not None:
                self._in_flight[pool.submit(self._execute_step, step)] = step
            elif self._in_flight or self._failed_steps or not self._list_ready_steps():
                break
            else:
                self._pause()
        return bool(self._in_flight)

    def _pause(self) -> None:
        """Wait, keeping the lease, until a step may start; halt if the runner is stopped first."""
        if not self.waits_on_hold:
            self._halt(Outcome.HELD, "held")
            return
        on_hold = self.journal.held
        text = (
            "paused by the operator; no step is running"
            if on_hold
            else f"paused before {self._list_ready_steps()[0].id}"
        )
        self.on_pause()
        self.journal.set_outcome(self.plan.run, Outcome.HELD, text)
        self.on_paused()
        while self._pick_next_step() is None:
            self.permit()
            if self.context.stop.wait(HOLD_POLL_S):
                self._halt(Outcome.HELD, text)
                return
        if self.plan.purpose != "bring-up":
            # A voter lost during the pause must cause a refusal, not be awaited as if this run had restarted it.
            # A bring-up has no wait steps between its reboots and relies on the gate to wait.
            self._gate = self._new_gate()
        self._destroy_gate = DestroyGate(self.plan, self.topology)
        self.journal.set_outcome(self.plan.run, Outcome.RUNNING)

    def _new_gate(self) -> QuorumGate | None:
        if self.guard is None or self.topology is None:
            return None
        return QuorumGate(
            self.plan,
            self.topology,
            self.guard,
            get_completed_steps=lambda: list(self._results),
            is_overridden=lambda: self.journal.has_override(self.plan.hash, self.plan.run),
        )

    def _pick_next_step(self) -> Step | None:
        # The flag is read first: `RunHandle` moves the stop point before it clears the flag.
        on_hold = self.journal.held
        allowed = self.stops().allowed_steps(self.plan, self._results, on_hold=on_hold)
        return next((step for step in self._list_ready_steps() if step.id in allowed), None)

    def _list_ready_steps(self) -> list[Step]:
        started = {*self._results, *self._failed_steps, *(step.id for step in self._in_flight.values())}
        ready = [
            step
            for step in self.plan
            if step.id not in started and (self._are_dependencies_done(step) or self._can_adopt_early(step))
        ]
        # A step with advice on rolling back is a part of a chain rollout.
        if any(self.plan[step_id].declaration.rollback for step_id in self._failed_steps):
            return [step for step in ready if not stops_serving_replica(step)]
        return ready

    def _are_dependencies_done(self, step: Step) -> bool:
        return all(need in self._results for need in step.needs)

    def _can_adopt_early(self, step: Step) -> bool:
        if step.id in self._strictly_ordered_steps:
            return False
        return all(name in self._results for name in step.reads)  # The steps whose results it uses.

    def _execute_step(self, step: Step) -> Result | None:
        """Execute a step. Return None if an early adoption failed, so that it must run in order."""

        def report_progress(text: str) -> None:
            # Errors start with the step's title, which is already displayed before each message.
            self.journal.add(self.plan.run, step.id, RecordKind.PROGRESS, text.replace(f"{step.title}: ", ""))

        results = dict(self._results)
        context = self.context.with_changes(
            results=results, report_progress=report_progress, journal=self.journal
        )
        attempt = StepAttempt(
            self.plan.run,
            step,
            context,
            self.journal,
            self.boundary,
            self._gate,
            self.application_gate,
            self._destroy_gate,
            was_unreachable=self.plan.actions.get(step.id) is Action.UNREACHABLE,
        )
        with permission.guard_requests(self.permit):
            try:
                is_ready = all(need in results for need in step.needs)
                return attempt.execute() if is_ready else attempt.try_adopt_early()
            except StepFailed:
                self.permit()  # A step may have taken a blocked request for a failure of the cluster.
                raise

    def _collect_finished_steps(self) -> None:
        if not self._in_flight:
            return
        done, _ = wait(self._in_flight, STOPS_POLL_S, return_when=FIRST_COMPLETED)
        for future in done:
            step = self._in_flight.pop(future)
            try:
                result = future.result()
                if result is None:
                    self._strictly_ordered_steps.add(step.id)
                else:
                    self._results[step.id] = result
            except BucketOutage as outage:
                self._interruptions[step.id] += 1
                if self._interruptions[step.id] > MAX_INTERRUPTIONS:
                    raise BucketUnavailable(f"{step.title} was interrupted too often: {outage}") from None
                raise
            except Fenced, JournalError:
                self.context.stop.set()
                raise
            except StepStopped:
                self._halt(Outcome.HELD, STOPPED_MESSAGE)
            except VerificationFailed as error:
                self._fail(step, Outcome.CHECK_FAILED, error)
            except StepRefused as error:
                self._fail(step, Outcome.REFUSED, error)
            except StepFailed as error:
                needs_operator = error.reaction == "needs-you"
                self._fail(step, Outcome.NEEDS_YOU if needs_operator else Outcome.FAILED, error)
            except MeshlabError as error:
                self._fail(step, Outcome.FAILED, error)

    def _fail(self, step: Step, outcome: Outcome, error: MeshlabError) -> None:
        """Record a failed step."""
        self._failed_steps.append(step.id)
        if self._outcome in (Outcome.DONE, Outcome.HELD):
            self._outcome, self._outcome_message = outcome, str(error)
        if self.context.stop.is_set():
            self._halted = True

    def _halt(self, outcome: Outcome, text: str) -> None:
        """Stop starting new steps."""
        self._halted = True
        if self._outcome is Outcome.DONE:
            self._outcome = outcome
            self._outcome_message = text


def _is_in_place(plan: Plan, step: Step) -> bool:
    """Return whether a step may be adopted early. A wait may not, since it confirms that earlier steps succeeded."""
    exists = plan.actions.get(step.id) in (Action.UNCHANGED, Action.ADOPT)
    return exists and step.intent == "ensure" and not is_wait_step(step)
