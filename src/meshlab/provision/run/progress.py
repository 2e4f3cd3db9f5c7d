"""Turn a run's events into concise progress lines with an estimate of the remaining time.

An event is a record of the run's journal. A step is "adopted" if its result was already in place, so it did not run.
"""

import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager

from meshlab.base.messages.sanitize import format_count
from meshlab.provision.compare import is_read_only
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import format_estimate
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.run.status import COMPLETED_STATES
from meshlab.provision.run.timelines import estimate_remaining_s
from meshlab.provision.state.records import COMPLETION_KINDS, Record, RecordKind
from meshlab.provision.systems.kubernetes.waits import PodNetworkReady
from meshlab.provision.systems.verify import PASSED_PREFIX

SLOW_THRESHOLD_RANGE_S = (60.0, 300.0)
"""A step is reported as slow after its p95 duration, clamped to this range."""
_PROBLEM_LABELS = {
    RecordKind.FAILED: "failed",
    RecordKind.REFUSED: "refused",
    RecordKind.NEEDS_YOU: "action required",
}


def _omit_rollback(plan: Plan, event: Record) -> str:
    """Return a failure's text without the advice on rolling back. The error that ends the run gives that advice."""
    advice = next((step.declaration.rollback for step in plan if step.id == event.step), "")
    return event.text.removesuffix(advice).rstrip()


class ProgressReporter:
    """Report a run step by step.

    Consecutive adopted steps share one line. Passing checks are not listed individually, and each wait reason
    is reported once.

    Parameters
    ----------
    completed
        The steps that are already done.
    report
        Receives each line.
    """

    def __init__(self, plan: Plan, completed: Collection[str], report: Callable[[str], None]) -> None:
        self._plan = plan
        self._completed = set(completed)
        self._report = report
        self._unreported_adoptions: list[Step] = []
        self._last_estimate = ""
        self._reported_waits: set[tuple[str, str]] = set()

    def handle_event(self, event: Record) -> None:
        titles = {step.id: step.title for step in self._plan}
        title = titles.get(event.step, event.step)
        if event.kind is RecordKind.RESULT:
            self.flush()
        if event.kind in COMPLETION_KINDS and event.step in titles:
            self._completed.add(event.step)
        if event.kind is RecordKind.ADOPTED and event.step in titles:
            self._unreported_adoptions.append(self._plan[event.step])
            return
        if event.kind is RecordKind.RESULT:
            self._report(
                f"{self.progress_label}  {prefix_title(title, event.text)}{self._format_new_estimate()}"
            )
        elif event.kind in _PROBLEM_LABELS:
            self.flush()
            reason = _omit_rollback(self._plan, event).removeprefix(f"{title}: refused: ")
            self._report(
                f"{self.progress_label}  {_PROBLEM_LABELS[event.kind]}: {prefix_title(title, reason)}"
            )
        elif event.kind is RecordKind.RUN:
            self._report(event.text)
        elif self._is_new_wait(event):
            self.flush()
            self._report(f"{' ' * len(self.progress_label)}  {prefix_title(title, event.text)}")

    def _is_new_wait(self, event: Record) -> bool:
        if event.kind is not RecordKind.PROGRESS or event.text.startswith(PASSED_PREFIX):
            return False
        is_new = (event.step, event.text) not in self._reported_waits
        self._reported_waits.add((event.step, event.text))
        return is_new

    def flush(self) -> None:
        """Report the steps adopted since the last line."""
        adopted_steps, self._unreported_adoptions = self._unreported_adoptions, []
        if not adopted_steps:
            return
        check_count = sum(format_step_status(step, "adopted") == "passed" for step in adopted_steps)
        other_count = len(adopted_steps) - check_count
        state = "removed" if any(step.intent == "remove" for step in adopted_steps) else "in place"
        clauses = []
        if len(adopted_steps) == 1:
            status = "passed" if check_count else f"already {state}"
            clauses.append(f"{adopted_steps[0].title}: {status}")
        else:
            if other_count:
                clauses.append(f"{format_count(other_count, 'step')} already {state}")
            if check_count:
                clauses.append(f"{format_count(check_count, 'check')} passed")
        self._report(f"{self.progress_label}  {', '.join(clauses)}")

    @property
    def progress_label(self) -> str:
        """The count of completed steps, such as ``3 of 12``."""
        total = len(self._plan)
        width = len(str(total))
        return f"{len(self._completed):>{width}} of {total}"

    def _format_new_estimate(self) -> str:
        """Return the remaining time as a suffix, or "" if it is unchanged."""
        remaining_s = estimate_remaining_s(self._plan, self._completed)
        previous = self._last_estimate
        self._last_estimate = f" (about {format_estimate(remaining_s)} left)" if remaining_s >= 1 else ""
        return self._last_estimate if self._last_estimate != previous else ""


class PhaseReporter(ProgressReporter):
    """Report only finished phases, problems and slow steps; `status` redraws a single progress line."""

    def __init__(
        self,
        plan: Plan,
        completed: Collection[str],
        report: Callable[[str], None],
        status: Callable[[str], None],
        phases: Mapping[str, str],
    ) -> None:
        super().__init__(plan, completed, report)
        self._draw_status = status
        self._phases = phases
        """The phase name of each step, by step id."""
        self._slow_deadlines: dict[str, float] = {}
        """For each running step, the monotonic time at which it is next reported as slow."""
        self._reasons: dict[str, str] = {}
        """The latest progress message of each step."""
        self._failed_steps: set[str] = set()
        self._lock = threading.Lock()

    def handle_event(self, event: Record) -> None:
        with self._lock:
            if event.kind is RecordKind.FAILED and event.step in self._phases:
                # Report retries once; the caller raises the error that ends the run.
                if event.step not in self._failed_steps:
                    reason = _omit_rollback(self._plan, event)
                    self._report_line(f"attempt failed: {prefix_title(self._plan[event.step].title, reason)}")
                self._failed_steps.add(event.step)
            elif event.kind in (*_PROBLEM_LABELS, RecordKind.RUN) or self._needs_attention(event):
                self._draw_status("")
                super().handle_event(event)
            if event.step not in self._phases or event.step in self._completed:
                return
            if event.kind in COMPLETION_KINDS:
                self._completed.add(event.step)
                self._slow_deadlines.pop(event.step, None)
                # A result's text names a snapshot, a pending reboot or a resource left behind.
                if event.kind is RecordKind.RESULT and event.text:
                    self._report_line(prefix_title(self._plan[event.step].title, event.text))
                phase = self._phases[event.step]
                if all(step in self._completed for step, name in self._phases.items() if name == phase):
                    self._report_line(f"{phase}: done")
            elif event.kind in _PROBLEM_LABELS:
                self._slow_deadlines.pop(event.step, None)
            else:
                p95_s = self._plan[event.step].duration.quantile(0.95)
                shortest_s, longest_s = SLOW_THRESHOLD_RANGE_S
                threshold_s = min(max(p95_s, shortest_s), longest_s)
                self._slow_deadlines.setdefault(event.step, time.monotonic() + threshold_s)
                self._reasons[event.step] = event.text if event.kind is RecordKind.PROGRESS else ""

    def _needs_attention(self, event: Record) -> bool:
        """Return whether a progress message is a warning, or is about a wait that may need the user to act."""
        if event.kind is not RecordKind.PROGRESS or event.step not in self._phases:
            return False
        step = self._plan[event.step]
        manual_boot = Trait.WAITS_FOR_BOOT in step.declaration.traits and not step.declaration.launched_by
        manual = manual_boot or step.runs(PodNetworkReady)
        return manual or event.text.startswith(("warning:", "FAILED"))

    def _report_line(self, text: str) -> None:
        self._draw_status("")
        self._report(f"{self.progress_label} steps  {text}")

    def refresh(self, now: float) -> None:
        """Report the steps that are overdue at this monotonic time, and redraw the progress line."""
        _, longest_s = SLOW_THRESHOLD_RANGE_S
        with self._lock:
            for step in [step for step, due in self._slow_deadlines.items() if now >= due]:
                self._slow_deadlines[step] = now + longest_s
                self._report_line(
                    f"still waiting: {prefix_title(self._plan[step].title, self._reasons[step])}"
                )
            if self._slow_deadlines:
                remaining = format_estimate(estimate_remaining_s(self._plan, self._completed))
                oldest_step = self._plan[next(iter(self._slow_deadlines))]
                self._draw_status(f"{self.progress_label} steps, about {remaining} left: {oldest_step.title}")

    @contextmanager
    def auto_refresh(self) -> Iterator[None]:
        """Refresh every second, because a stuck step produces no events."""
        finished = threading.Event()

        def repeat() -> None:
            while not finished.wait(1.0):
                self.refresh(time.monotonic())

        thread = threading.Thread(target=repeat, name="progress", daemon=True)
        thread.start()
        try:
            yield
        finally:
            finished.set()
            thread.join()
            self._draw_status("")


def prefix_title(title: str, text: str) -> str:
    """Join a step's title and a message about it, without repeating the title."""
    while text.startswith(f"{title}: "):
        text = text.removeprefix(f"{title}: ")
    if text == title or text.startswith(f"{title} "):
        return text
    return f"{title}: {text}" if text else title


def format_step_status(step: Step, status: str) -> str:
    """Return a step's status for display: a finished check or wait has "passed"."""
    if status == "adopted" and Trait.REPAIRS_ONLY in step.declaration.traits:
        return "passed"
    return "passed" if status in COMPLETED_STATES and is_check(step) else status


def is_check(step: Step) -> bool:
    """Return whether a step only verifies or waits, and changes nothing."""
    return step.intent != "remove" and is_read_only(step)
