"""Execute one step exactly once: consult the journal, probe the live system, and only then act.

An intent record is journaled before each side effect, and a result record after it. An intent without a result
means that the outcome is unknown, so the live system is checked before an unsafe repeat. A step whose result
already exists is "adopted": it completes without acting.

`step.intent` is something else: whether the step is to "ensure", "remove" or "check" its subject. A failure's
`reaction` is "retry", "unknown" (the call may have had an effect), "needs-you" (an operator must act) or "stop".
"""

import base64
import hashlib
import random
import time
import traceback
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Any

from meshlab.base.errors import LiveError
from meshlab.provision.guard.data import DestroyGate, guard_data
from meshlab.provision.guard.gate import QuorumGate, StepRefused
from meshlab.provision.ownership import check_step
from meshlab.provision.plan.outcome import Found, Result, StepFailed, Unclear, Unreachable
from meshlab.provision.plan.step import Step
from meshlab.provision.protection.gate import ApplicationGate
from meshlab.provision.run.resolve import format_timestamp, resolve
from meshlab.provision.state.journal import Fenced, Journal, JournalError
from meshlab.provision.state.records import COMPLETION_KINDS, Record, RecordKind, find_open_intent
from meshlab.provision.state.secret_store import SecretStoreError
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault.keys import TokenRejected

BoundaryHook = Callable[[str, str], None]
"""Called with (boundary name, step id) around each journal write and side effect. Crash tests kill the process
there.
"""

BACKOFF_S = 0.2
BACKOFF_CEILING_S = 15.0


class StepAttempt:
    """Run one step to completion or failure, with retries, journaling each stage.

    `run` is the run's id. `boundary` is called before and after the intent and result records are written, and
    after the side effect. Without a `gate`, quorum is not checked; without an `application_gate`, workloads are not.
    `was_unreachable` says that the plan could not probe the step, and so promised no change.
    """

    def __init__(
        self,
        run: str,
        step: Step,
        context: OperationContext,
        journal: Journal,
        boundary: BoundaryHook,
        gate: QuorumGate | None = None,
        application_gate: ApplicationGate | None = None,
        destroy_gate: DestroyGate | None = None,
        *,
        was_unreachable: bool = False,
    ) -> None:
        self._was_unreachable = was_unreachable
        self._destroy_gate = destroy_gate
        self._application_gate = application_gate
        self._gate = gate
        self._run = run
        self._step = step
        self._journal = journal
        self._on_boundary = boundary
        self._context = context
        self._operation: Operation = create_operation(step)
        self._attempts = 0
        self._token_generation = 0
        """The number of idempotency tokens that failures have used up ("spent"). Each requires a new token."""

    def execute(self) -> Result:
        """Complete the step and return its result. A failure is journaled and raised as `StepFailed`."""
        try:
            return self._execute()
        except Fenced, JournalError:
            raise
        except StepFailed as error:
            if self._was_stopped(error):
                raise StepStopped(str(error)) from None
            self._record_failure(error)
            raise
        except (SecretStoreError, LiveError) as error:  # meshlab's own errors already mask secrets
            failure = StepFailed(f"{self._step.title}: {error}")
            self._record_failure(failure)
            raise failure from None
        except Exception as error:
            # A third-party message may quote secrets, so only the exception's type and location are recorded.
            failure = StepFailed(f"{self._step.title}: {_describe_unexpected_error(error)}")
            self._record_failure(failure)
            raise failure from None

    def _was_stopped(self, error: StepFailed) -> bool:
        """Return whether the step ended because the run was stopped. Its intent then stays open, as after a crash."""
        if not self._context.stop.is_set():
            return False
        # The next attempt must know of a spent token, and of an irreversible call that had no effect.
        must_record = error.spent or (self._step.irreversible and error.reaction == "retry")
        return error.reaction in ("retry", "stop") and not must_record

    def try_adopt_early(self) -> Result | None:
        """Adopt a resource that already matches, before the step's dependencies finish. Otherwise return None."""
        if find_open_intent(self._read_history()) is not None:
            return None
        try:
            probe = self._operation.probe(self._make_context())
            if isinstance(probe, Found) and not probe.differs:
                return self._adopt("already in place", probe.result)
        except Fenced, JournalError:
            raise
        except Exception:  # the step probes again when it runs in order, and reports the error then
            return None
        return None

    def _execute(self) -> Result:
        history = self._read_history()
        run_records = [record for record in history if record.run == self._run]
        self._attempts = sum(record.kind is RecordKind.INTENT for record in run_records)
        self._token_generation = sum(bool(record.data.get("spent")) for record in run_records)
        intent = find_open_intent(history)
        if intent is not None:
            result = self._resolve_open_intent(intent)
            if result is not None:
                return result
        elif self._step.intent != "check":
            try:
                result = self._adopt_if_satisfied()
            except TokenRejected as error:
                result = self._skip_without_token(history, error)
            if result is not None:
                return result
        self._refuse_repetition(history)
        return self._perform()

    def _read_history(self) -> list[Record]:
        """Return this step's records from all runs since the cluster was last destroyed."""
        return [record for record in self._journal.read_current_records() if record.step == self._step.id]

    def _record(self, kind: RecordKind, text: str, **fields: Any) -> None:
        self._journal.add(self._run, self._step.id, kind, text, attempt=self._attempts, **fields)

    def _read_with_retries[T](self, call: Callable[[], T]) -> T:
        """Make a read-only call, retrying transient failures."""
        deadline = time.monotonic() + self._context.target.timeouts.retries
        backoff_s = BACKOFF_S
        while True:
            try:
                return call()
            except StepFailed as error:
                if error.reaction not in ("retry", "unknown") or time.monotonic() >= deadline:
                    raise
                backoff_s = self._back_off(backoff_s, f"cannot check the current state yet: {error}")

    def _check_ownership(self, *, writing: bool) -> None:
        self._read_with_retries(lambda: check_step(self._operation, self._make_context(), writing=writing))

    def _adopt_if_satisfied(self) -> Result | None:
        """Probe before acting, and complete the step if an owned resource already matches."""
        probe = self._read_with_retries(lambda: self._operation.probe(self._make_context()))
        if isinstance(probe, Unclear):
            if self._step.intent == "remove":
                return None  # attempting the removal is harmless if the resource does not exist
            raise StepFailed(f"{self._step.title}: {probe.reason}", "needs-you")
        if isinstance(probe, Unreachable):
            # Only operations that wait for their host themselves report this, so proceed to run the step.
            self._context.report_progress(probe.reason)
            return None
        if self._step.intent == "remove":
            return None if isinstance(probe, Found) else self._adopt("already removed", Result())
        if isinstance(probe, Found) and not probe.differs:
            return self._adopt("already in place", probe.result)
        return None

    def _skip_without_token(self, history: list[Record], error: TokenRejected) -> Result:
        """Keep the earlier result. A Vault that was sealed at plan time rejects the token only now."""
        earlier = [record for record in history if record.kind in COMPLETION_KINDS]
        if not (self._was_unreachable and earlier):
            raise error
        note = f"not checked: {error}"
        skipped = Result(unchecked_reason=str(error), details={"note": note})
        result = Result.from_stored(earlier[-1].data).merge(skipped)
        self._journal.add(self._run, self._step.id, RecordKind.ADOPTED, note, data=result.to_stored())
        return result

    def _resolve_open_intent(self, intent: Record) -> Result | None:
        """Resolve an intent without a recorded outcome. Return None if the step must, or safely can, be repeated."""
        if self._step.intent == "check":
            return None  # One probe must not stand in for a wait: a crashing pod can be Ready for a moment.
        repeatable = self._operation.repeatable or self._step.intent == "remove"
        if repeatable and not self._step.irreversible and intent.run == self._run:
            return None
        resolution = resolve(self._operation, self._make_context(), intent.time)
        if resolution.verdict == "adopted":
            self._on_boundary("before-result", self._step.id)
            adopted = self._adopt(resolution.reason, resolution.result or Result())
            self._on_boundary("after-result", self._step.id)
            return adopted
        if resolution.verdict == "needs-you":
            raise StepFailed(resolution.reason, "needs-you")
        self._record(RecordKind.NEVER_HAPPENED, resolution.reason)
        return None

    def _refuse_repetition(self, history: list[Record]) -> None:
        """Refuse to repeat an irreversible step that the journal records as done, regardless of the live state."""
        if not self._step.irreversible or self._step.intent == "remove":
            return
        completions = [record for record in history if record.kind in COMPLETION_KINDS]
        if completions:
            timestamp = format_timestamp(completions[-1].time)
            raise StepFailed(
                f"{self._step.title}: the journal records this step as done at {timestamp} (run {completions[-1].run}),"
                " but its result is missing. The step cannot be repeated. Restore a snapshot with --recover and"
                " --snapshot",
                "needs-you",
            )

    def _perform(self) -> Result:
        deadline = time.monotonic() + self._context.target.timeouts.retries
        backoff_s = BACKOFF_S
        while True:
            try:
                self._check_preconditions()
                with self._enter_gate():
                    self._check_ownership(writing=True)
                    if self._destroy_gate is not None:
                        self._destroy_gate.check(self._step, self._make_context())
                    guard_data(self._step, self._make_context(), attempted=self._attempts > 0)
                    return self._perform_once()
            except StepFailed as error:
                is_final = error.reaction not in ("retry", "unknown") or time.monotonic() >= deadline
                if is_final or self._was_stopped(error):
                    raise
                self._record_failure(error)
                if error.reaction == "unknown":
                    self._on_boundary("after-effect", self._step.id)
                    intent = find_open_intent(
                        [record for record in self._read_history() if record.run == self._run]
                    )
                    result = self._resolve_open_intent(intent) if intent else None
                    if result is not None:
                        return result
                backoff_s = self._back_off(backoff_s, str(error))

    def _enter_gate(self) -> AbstractContextManager[None]:
        if self._application_gate is None:
            return self._enter_quorum_gate()
        return self._application_gate.admit(self._step, self._make_context(), self._enter_quorum_gate)

    def _enter_quorum_gate(self) -> AbstractContextManager[None]:
        if self._gate is None:
            return nullcontext()
        edits = self._operation.pending_edits(self._make_context())
        return self._gate.admit(self._step, self._context.stop, self._context.report_progress, edits)

    def _perform_once(self) -> Result:
        self._attempts += 1
        context = self._make_context()
        marks_resources = self._operation.marks_resources and self._step.intent == "ensure"
        self._on_boundary("before-intent", self._step.id)
        self._record(
            RecordKind.INTENT,
            self._step.title,
            token=context.token,
            natural_key=self._step.natural_key,
            data={"owner": context.ownership.owner_id()} if marks_resources else {},
        )
        try:
            self._on_boundary("after-intent", self._step.id)
        except JournalError:
            # An earlier attempt whose intent is still open may have had an effect.
            if find_open_intent(self._read_history()[:-1]) is None:
                reason = "not started, because its intent could not be uploaded"
                self._record(RecordKind.NEVER_HAPPENED, reason)
            raise
        if self._step.intent == "remove":
            result = self._operation.undo(context)
        else:
            result = self._operation.perform(context)
        self._on_boundary("after-effect", self._step.id)
        if self._step.intent == "check" and result.passed is False:
            raise VerificationFailed(f"{self._step.title}: {result.message or 'a check failed'}", result)
        self._on_boundary("before-result", self._step.id)
        self._record(
            RecordKind.RESULT,
            result.message,
            token=context.token,
            request_id=result.request_id,
            data=result.to_stored(),
        )
        self._on_boundary("after-result", self._step.id)
        return result

    def _make_context(self) -> OperationContext:
        token = client_token(self._run, self._step.id, self._token_generation)
        return self._context.with_changes(token=token)

    def _check_preconditions(self) -> None:
        unmet = self._operation.find_unmet_preconditions(self._make_context())
        if unmet:
            raise StepFailed(f"{self._step.title} cannot start: {'; '.join(unmet)}")

    def _adopt(self, reason: str, result: Result) -> Result:
        if self._step.intent != "remove":
            self._check_ownership(writing=False)
        self._record(RecordKind.ADOPTED, reason, data=result.to_stored(), natural_key=self._step.natural_key)
        return result

    def _record_failure(self, error: StepFailed) -> None:
        if error.spent:
            self._token_generation += 1
        kind = RecordKind.NEEDS_YOU if error.reaction == "needs-you" else RecordKind.FAILED
        if isinstance(error, StepRefused):
            kind = RecordKind.REFUSED
        data = {"reaction": error.reaction, "spent": error.spent}
        if isinstance(error, VerificationFailed):
            data |= error.result.to_stored()
        self._record(kind, str(error), request_id=error.request_id, data=data)

    def _back_off(self, backoff_s: float, reason: str) -> float:
        """Wait with jitter, and return the next backoff in seconds."""
        self._context.report_progress(reason)
        if self._context.stop.wait(backoff_s * random.uniform(0.5, 1.0)):
            raise StepFailed("the run was stopped", "stop")
        return min(backoff_s * 2, BACKOFF_CEILING_S)


class StepStopped(StepFailed):
    """The run was stopped during the step. This is no failure, and resuming continues the step."""


class VerificationFailed(StepFailed):
    """At least one verification check failed. `result` contains every check."""

    def __init__(self, message: str, result: Result) -> None:
        super().__init__(message, "stop")
        self.result = result


def _describe_unexpected_error(error: BaseException) -> str:
    frames = traceback.extract_tb(error.__traceback__)
    location = f" at {Path(frames[-1].filename).name}:{frames[-1].lineno}" if frames else ""
    return f"unexpected {type(error).__name__}{location}"


def client_token(run: str, logical_id: str, generation: int) -> str:
    """Derive a deterministic token of at most 64 ASCII characters.

    EC2 binds a token to the first call's parameters until at least 24 h after the resource is deleted. An
    attempt with different parameters therefore needs a new `generation`.
    """
    digest = hashlib.sha256(f"{run}\0{logical_id}\0{generation}".encode()).digest()
    return "meshlab-" + base64.b32encode(digest).decode().rstrip("=").lower()
