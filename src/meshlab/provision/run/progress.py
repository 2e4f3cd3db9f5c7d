"""Turn a run's events into concise progress lines with an estimate of the remaining time."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager

from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import seconds
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attach import Progress
from meshlab.provision.run.histories import left
from meshlab.provision.run.status import SETTLED_WORDS
from meshlab.provision.state.records import Kind
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.verify import HOLDS

_CHECK_AND_REPAIR = ("vault.certificate", "vault.audit")
"""Operations that act only if their check fails."""
SLOW_S = (60.0, 300.0)
"""A step is reported as slow after its p95 duration, clamped to this range."""
_LOUD = {Kind.FAILED: "failed", Kind.REFUSED: "refused", Kind.NEEDS_YOU: "action required"}


class Telling:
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

    def __init__(self, plan: Plan, settled: Collection[str], say: Callable[[str], None]) -> None:
        self._plan = plan
        self._settled = set(settled)
        self._say = say
        self._found: list[Step] = []
        self._said = ""
        self._waits: set[tuple[str, str]] = set()

    def tell(self, event: Progress) -> None:
        titles = {step.id: step.title for step in self._plan}
        title = titles.get(event.step, event.step)
        if event.kind is Kind.RESULT:
            self.flush()
        if event.kind in (Kind.RESULT, Kind.ADOPTED) and event.step in titles:
            self._settled.add(event.step)
        if event.kind is Kind.ADOPTED and event.step in titles:
            self._found.append(self._plan[event.step])
            return
        if event.kind is Kind.RESULT:
            self._say(f"{self.place}  {titled(title, event.text)}{self._rest()}")
        elif event.kind in _LOUD:
            self.flush()
            reason = event.text.removeprefix(f"{title}: refused: ")
            self._say(f"{self.place}  {_LOUD[event.kind]}: {titled(title, reason)}")
        elif self._is_news(event):
            self.flush()
            self._say(f"{' ' * len(self.place)}  {titled(title, event.text)}")

    def _is_news(self, event: Progress) -> bool:
        if event.kind is not Kind.PROGRESS or event.text.startswith(HOLDS):
            return False
        new = (event.step, event.text) not in self._waits
        self._waits.add((event.step, event.text))
        return new

    def flush(self) -> None:
        """Report the steps adopted since the last line."""
        adopted, self._found = self._found, []
        if not adopted:
            return
        checks = sum(status_label(step, "adopted") == "passed" for step in adopted)
        others = len(adopted) - checks
        state = "removed" if any(step.intent == "remove" for step in adopted) else "in place"
        if len(adopted) == 1:
            parts = [f"{adopted[0].title}: " + ("passed" if checks else f"already {state}")]
        else:
            parts = [f"{others} step{'' if others == 1 else 's'} already {state}"] if others else []
            parts += [f"{checks} check{'' if checks == 1 else 's'} passed"] if checks else []
        self._say(f"{self.place}  {', '.join(parts)}")

    @property
    def place(self) -> str:
        """The count of completed steps, such as ``3 of 12``."""
        total = len(self._plan)
        return f"{len(self._settled):>{len(str(total))}} of {total}"

    def _rest(self) -> str:
        """Return the remaining time as a suffix, or "" if it is unchanged."""
        remaining_s = left(self._plan, self._settled)
        previous = self._said
        self._said = f" (about {seconds(remaining_s)} left)" if remaining_s >= 1 else ""
        return self._said if self._said != previous else ""


class PhaseTelling(Telling):
    """Report only finished phases, problems and slow steps; `status` redraws a single progress line."""

    def __init__(
        self,
        plan: Plan,
        settled: Collection[str],
        say: Callable[[str], None],
        status: Callable[[str], None],
        phases: Mapping[str, str],
    ) -> None:
        super().__init__(plan, settled, say)
        self._status = status
        self._phases = phases
        self._due: dict[str, float] = {}
        self._reasons: dict[str, str] = {}
        self._failed: set[str] = set()
        self._lock = threading.Lock()

    def tell(self, event: Progress) -> None:
        with self._lock:
            if event.kind is Kind.FAILED and event.step in self._phases:
                # Report retries once; the caller raises the error that ends the run.
                if event.step not in self._failed:
                    self._line(f"attempt failed: {titled(self._plan[event.step].title, event.text)}")
                self._failed.add(event.step)
            elif event.kind in _LOUD or self._needs_attention(event):
                self._status("")
                super().tell(event)
            if event.step not in self._phases or event.step in self._settled:
                return
            if event.kind in (Kind.RESULT, Kind.ADOPTED):
                self._settled.add(event.step)
                self._due.pop(event.step, None)
                # A result's text names a snapshot, a pending reboot or a resource left behind.
                if event.kind is Kind.RESULT and event.text:
                    self._line(titled(self._plan[event.step].title, event.text))
                phase = self._phases[event.step]
                if all(step in self._settled for step, name in self._phases.items() if name == phase):
                    self._line(f"{phase}: done")
            elif event.kind in _LOUD:
                self._due.pop(event.step, None)
            else:
                p95_s = self._plan[event.step].duration.quantile(0.95)
                self._due.setdefault(event.step, time.monotonic() + min(max(p95_s, SLOW_S[0]), SLOW_S[1]))
                self._reasons[event.step] = event.text if event.kind is Kind.PROGRESS else ""

    def _needs_attention(self, event: Progress) -> bool:
        if event.kind is not Kind.PROGRESS or event.step not in self._phases:
            return False
        step = self._plan[event.step]
        manual_boot = step.operation == "omni.joined" and not step.settings["made_by"]
        manual = manual_boot or step.operation == "kubernetes.pod-network"
        return manual or event.text.startswith(("warning:", "FAILED"))

    def _line(self, text: str) -> None:
        self._status("")
        self._say(f"{self.place} steps  {text}")

    def refresh(self, now: float) -> None:
        """Report the steps that are overdue at this monotonic time, and redraw the progress line."""
        with self._lock:
            for step in [step for step, due in self._due.items() if now >= due]:
                self._due[step] = now + SLOW_S[1]
                self._line(f"still waiting: {titled(self._plan[step].title, self._reasons[step])}")
            if self._due:
                remaining = seconds(left(self._plan, self._settled))
                self._status(
                    f"{self.place} steps, about {remaining} left: {self._plan[next(iter(self._due))].title}"
                )

    @contextmanager
    def refreshing(self) -> Iterator[None]:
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
            self._status("")


def titled(title: str, text: str) -> str:
    """Join a step's title and a message about it, without repeating the title."""
    while text.startswith(f"{title}: "):
        text = text.removeprefix(f"{title}: ")
    if text == title or text.startswith(f"{title} "):
        return text
    return f"{title}: {text}" if text else title


def status_label(step: Step, status: str) -> str:
    """Return a step's status for display: a finished check or wait has "passed"."""
    if status == "adopted" and step.operation in _CHECK_AND_REPAIR:
        return "passed"
    return "passed" if status in SETTLED_WORDS and is_check(step) else status


def is_check(step: Step) -> bool:
    """Return whether a step only verifies or waits, and changes nothing."""
    return step.intent == "check" or (step.intent == "ensure" and isinstance(operation_for(step), Waiting))
