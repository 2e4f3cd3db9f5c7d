"""The status of a cluster's latest run: its progress, current steps and pause state."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache, cached_property
from typing import Any

from meshlab.live.target import Target
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.billing import Billing, billing_of
from meshlab.provision.run.stops import Stops, is_irreversible, next_steps, pause_warnings
from meshlab.provision.state.journal import Journal, Run
from meshlab.provision.state.lease import runner_alive
from meshlab.provision.state.records import Kind, Outcome, Record
from meshlab.provision.state.workspace import Workspace

CLOSED = (Outcome.DONE, Outcome.SUPERSEDED)
SETTLED_WORDS = ("done", "adopted")
MOST_TOLD = 3
"""The number of step titles in the lease, whose AWS parameter is limited to 4 KB."""
_WORDS = {
    Kind.INTENT: "working",
    Kind.RESULT: "done",
    Kind.ADOPTED: "adopted",
    Kind.FAILED: "failed",
    Kind.NEEDS_YOU: "needs-you",
    Kind.REFUSED: "refused",
}


@dataclass(frozen=True)
class Standing:
    """A snapshot of a run.

    Parameters
    ----------
    steps
        Each step's state: waiting, working, done, adopted, failed, needs-you or refused.
    text
        The reason for the outcome, if the run is not done.
    alive
        Whether a runner is active on the cluster.
    held, held_by
        Whether a user has paused the run, and their name ("" if unknown).
    stops
        The run's stop points.
    in_process
        Whether it uses the user's own clients, and so can only be continued from Python.
    """

    plan: Plan
    outcome: Outcome
    steps: dict[str, str]
    text: str
    alive: bool
    held: bool
    held_by: str
    stops: Stops = field(default_factory=Stops)
    in_process: bool = False
    workspace: Workspace | None = field(default=None, compare=False, repr=False)

    @classmethod
    def read(cls, workspace: Workspace, plan: Plan) -> Standing:
        """Read the current state of a plan's run."""
        # The outcome is read last, so that a stale "held" or "running" is never paired with newer facts.
        directory = workspace.run(plan.run)
        alive = runner_alive(workspace)
        with workspace.open_journal() as journal:
            on_hold = journal.held
            held_by = journal.held_by
            stops = Stops.load(directory, plan)
            steps, run = _progress(plan, journal)
        outcome, text = (run.outcome, run.text) if run else (Outcome.PENDING, "")
        return cls(
            plan,
            outcome,
            steps,
            text,
            alive,
            on_hold,
            held_by,
            stops,
            directory.in_process.exists(),
            workspace,
        )

    @property
    def next_step(self) -> Step | None:
        """The first unfinished step in plan order; None once the run is closed."""
        return next(iter(next_steps(self.plan, self.settled)), None) if self.open else None

    @property
    def paused(self) -> bool:
        """Whether no step is in flight and none will start until the user continues the run."""
        if self.outcome is not Outcome.HELD or self.next_step is None:
            return False
        return not self.stops.allowed(self.plan, self.settled, held=self.held)

    @property
    def pause_reason(self) -> str:
        """``irreversible``, ``requested`` or ``stop-point``; empty unless the run is paused."""
        if not self.paused or self.next_step is None:
            return ""
        if self.next_step.id in self.stops.unconfirmed(self.plan):
            return "irreversible"
        return "requested" if self.held else "stop-point"

    @property
    def state(self) -> str:
        """``running``, ``pausing``, ``paused``, ``interrupted`` (no runner), or the final outcome."""
        if self.outcome.final:
            return self.outcome.value
        if self.paused:
            return "paused"
        if not self.alive:
            return "interrupted"
        return "pausing" if self.held else "running"

    @property
    def warnings(self) -> list[str]:
        """Warnings about anything that stays degraded or exposed during the current pause."""
        return pause_warnings(self.plan, self.settled) if self.paused else []

    @cached_property
    def billing(self) -> Billing | None:
        """The AWS charges of a stopped, unfinished bring-up or destroy. None for any other run."""
        plan = self.plan
        workspace = self.workspace
        on_aws = plan.purpose in ("bring-up", "destroy") and any(step.system == "aws" for step in plan)
        if workspace is None or not on_aws or not self.open or self.state == "running":
            return None

        @cache
        def load_plan(run: str) -> Plan:
            path = workspace.run(run).plan
            return Plan.load(path) if run != plan.run and path.exists() else plan

        with workspace.open_journal() as journal:
            return billing_of(
                plan, journal.records(), load_plan, runner_alive=self.alive and not self.outcome.final
            )

    def billing_notes(self) -> list[str]:
        """Describe `billing`, one line each."""
        return self.billing.lines() if self.billing else []

    def pause_notes(self) -> list[str]:
        """Describe the next step and the warnings of a paused run, and the charges of any stopped run."""
        if not self.paused:
            return self.billing_notes()
        first, *rest = next_steps(self.plan, self.settled)
        irreversible = is_irreversible(self.plan, first)
        line = f"next step: {first.id} ({first.title})" + (", irreversible" if irreversible else "")
        if rest:
            line += f"; time-critical, continues without a pause through {rest[-1].id}"
        return [line, *(f"warning: {text}" for text in self.warnings), *self.billing_notes()]

    @property
    def open(self) -> bool:
        """Whether the run is neither done nor superseded."""
        return self.outcome not in CLOSED

    @property
    def settled(self) -> frozenset[str]:
        """The ids of the steps that are done or adopted."""
        return frozenset(step for step, state in self.steps.items() if state in SETTLED_WORDS)

    @property
    def place(self) -> str:
        return f"{len(self.settled)} of {len(self.plan)}"

    def sentence(self) -> str:
        """Describe the status in one line."""
        run = f"run {self.plan.run}"
        by = f" by {self.held_by}" if self.held_by else ""
        if not self.open:
            return f"{run} is {self.outcome}: {self.place} steps"
        if self.held:
            runner_state = "its runner is waiting" if self.alive else "no runner is active"
            return f"{run} is paused at {self.place}{by}; {runner_state}"
        if self.paused:
            return f"{run} is paused after {self.place} steps"
        if self.alive:
            active = [self.plan[step].title for step, state in self.steps.items() if state == "working"]
            return f"{run} is running, {self.place} done" + (f"; now: {', '.join(active)}" if active else "")
        if self.outcome.final:
            return f"{run} stopped at {self.place} ({self.outcome})" + (f": {self.text}" if self.text else "")
        return f"{run} was interrupted at {self.place}; no runner is active"

    def to_dict(self) -> dict[str, Any]:
        return {
            "run": self.plan.run,
            "purpose": self.plan.purpose,
            "outcome": self.outcome.value,
            "done": len(self.settled),
            "of": len(self.plan),
            "working": [step for step, state in self.steps.items() if state == "working"],
            "held": self.held,
            "held_by": self.held_by,
            "runner_alive": self.alive,
            "text": self.text,
            "steps": self.steps,
            "state": self.state,
            "paused": self.paused,
            "pause_reason": self.pause_reason or None,
            "until": self.stops.until,
            "next_step": self.next_step.id if self.next_step else None,
            "warnings": self.warnings,
            "billing": self.billing.to_dict() if self.billing else None,
            "remains": list(self.plan.remains),
        }


def stands(plan: Plan, records: Iterable[Record]) -> dict[str, str]:
    """Return each step's state according to a run's journal records."""
    states = {step.id: "waiting" for step in plan}
    for record in records:
        if record.step in states and record.kind in _WORDS:
            states[record.step] = _WORDS[record.kind]
    return states


def _progress(plan: Plan, journal: Journal) -> tuple[dict[str, str], Run | None]:
    with journal.snapshot():
        return stands(plan, journal.records(plan.run)), journal.run(plan.run)


def for_others(plan: Plan, journal: Journal) -> str:
    """Summarize a run for operators on other computers. Failed steps are named without their error text."""
    steps, run = _progress(plan, journal)
    progress = f"{plan.name} ({sum(state in SETTLED_WORDS for state in steps.values())} of {len(plan)} steps)"
    titles = [plan[step].title for step, state in steps.items() if state not in (*SETTLED_WORDS, "waiting")]
    more = f" and {len(titles) - MOST_TOLD} more" if len(titles) > MOST_TOLD else ""
    on_hold = journal.held or (run is not None and run.outcome is Outcome.HELD)
    final_outcome = str(run.outcome) if run and run.outcome.final else ""
    outcome = "held" if on_hold else final_outcome
    location = f"at: {' / '.join(titles[:MOST_TOLD])}{more}" if titles else ""
    return ", ".join(filter(None, (progress, outcome, location)))


def standing(target: Target, cluster: str) -> Standing | None:
    """Return the status of a cluster's unfinished run, else of its latest run, else None."""
    workspace = Workspace(target.cluster_directory(cluster))
    if not workspace.journal.exists():
        return None
    with Journal(workspace.journal) as journal:
        runs = journal.runs()
        if not runs:
            return None
        run = next((entry for entry in reversed(runs) if entry.outcome not in CLOSED), runs[-1])
    return Standing.read(workspace, Plan.load(workspace.run(run.run).plan))
