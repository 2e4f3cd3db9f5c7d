"""How the latest run of a cluster stands: how far it is, what it is at, who holds it."""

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
"""Steps that others are told of by name; the Lease that carries them has 4 KB in the account."""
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
    """A run as it stands now.

    Parameters
    ----------
    steps
        Where each step stands: waiting, working, done, adopted, failed, needs-you, refused.
    text
        Why the run stands as it does, where it is not done.
    alive
        Whether a runner is at work on the cluster.
    held, held_by
        Whether nothing more is to be started, and who said so; "" where that is not known.
    stops
        Where the run pauses.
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
            held = journal.held
            held_by = journal.held_by
            stops = Stops.load(directory, plan)
            steps, run = _progress(plan, journal)
        outcome, text = (run.outcome, run.text) if run else (Outcome.PENDING, "")
        return cls(
            plan, outcome, steps, text, alive, held, held_by, stops, directory.in_process.exists(), workspace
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
        """What stays degraded or exposed during the current pause."""
        return pause_warnings(self.plan, self.settled) if self.paused else []

    @cached_property
    def billing(self) -> Billing | None:
        """What AWS bills while a bring-up or destroy is unfinished and not running; None for any other run."""
        plan = self.plan
        workspace = self.workspace
        on_aws = plan.purpose in ("bring-up", "destroy") and any(step.system == "aws" for step in plan)
        if workspace is None or not on_aws or not self.open or self.state == "running":
            return None

        @cache
        def plan_of(run: str) -> Plan:
            path = workspace.run(run).plan
            return Plan.load(path) if run != plan.run and path.exists() else plan

        with workspace.open_journal() as journal:
            return billing_of(
                plan, journal.records(), plan_of, runner_alive=self.alive and not self.outcome.final
            )

    def billing_notes(self) -> list[str]:
        """Describe `billing`, one line each."""
        return self.billing.lines() if self.billing else []

    def pause_notes(self) -> list[str]:
        """Describe the next step and the warnings of a paused run, and what any stopped run leaves billed."""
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
        """Whether it was begun and is not finished."""
        return self.outcome not in CLOSED

    @property
    def settled(self) -> frozenset[str]:
        """The steps whose results are known."""
        return frozenset(step for step, word in self.steps.items() if word in SETTLED_WORDS)

    @property
    def place(self) -> str:
        return f"{len(self.settled)} of {len(self.plan)}"

    def sentence(self) -> str:
        """Gives how it stands, as a person reads it."""
        run = f"run {self.plan.run}"
        by = f" by {self.held_by}" if self.held_by else ""
        if not self.open:
            return f"{run} is {self.outcome}: {self.place} steps"
        if self.held:
            carried = "its runner is waiting" if self.alive else "no runner is active"
            return f"{run} is paused at {self.place}{by}; {carried}"
        if self.paused:
            return f"{run} is paused after {self.place} steps"
        if self.alive:
            now = [self.plan[step].title for step, word in self.steps.items() if word == "working"]
            return f"{run} is running, {self.place} done" + (f"; now: {', '.join(now)}" if now else "")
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
            "working": [step for step, word in self.steps.items() if word == "working"],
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
    """Gives where each step of a run stands, by its rows of the journal."""
    found = {step.id: "waiting" for step in plan}
    for record in records:
        if record.step in found and record.kind in _WORDS:
            found[record.step] = _WORDS[record.kind]
    return found


def _progress(plan: Plan, journal: Journal) -> tuple[dict[str, str], Run | None]:
    with journal.snapshot():
        return stands(plan, journal.records(plan.run)), journal.run(plan.run)


def for_others(plan: Plan, journal: Journal) -> str:
    """Says how a run stands to those who have neither its plan nor its journal; of a failure only where it was."""
    steps, run = _progress(plan, journal)
    told = f"{plan.name} ({sum(word in SETTLED_WORDS for word in steps.values())} of {len(plan)} steps)"
    titles = [plan[step].title for step, word in steps.items() if word not in (*SETTLED_WORDS, "waiting")]
    more = f" and {len(titles) - MOST_TOLD} more" if len(titles) > MOST_TOLD else ""
    held = journal.held or (run is not None and run.outcome is Outcome.HELD)
    how = "held" if held else str(run.outcome) if run and run.outcome.final else ""
    at = f"at: {' / '.join(titles[:MOST_TOLD])}{more}" if titles else ""
    return ", ".join(filter(None, (told, how, at)))


def standing(target: Target, cluster: str) -> Standing | None:
    """Gives how the open run of a cluster stands, else its latest; None where there was none."""
    workspace = Workspace(target.cluster_directory(cluster))
    if not workspace.journal.exists():
        return None
    with Journal(workspace.journal) as journal:
        runs = journal.runs()
        if not runs:
            return None
        run = next((one for one in reversed(runs) if one.outcome not in CLOSED), runs[-1])
    return Standing.read(workspace, Plan.load(workspace.run(run.run).plan))
