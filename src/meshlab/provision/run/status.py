"""The status of a cluster's latest run: its progress, current steps and pause state.

A runner is the process that executes a plan's steps and records them in the journal. A step is "adopted" if its result
existed already. A run is "held" once a user asks it to pause, and paused once the steps in flight have ended.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from typing import Any

from meshlab.live.target import Target
from meshlab.model import MeshlabError
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import format_irreversible_warning
from meshlab.provision.plan.step import Step
from meshlab.provision.run.billing import Billing, compute_billing
from meshlab.provision.run.changes import list_changes, summarize_changes
from meshlab.provision.run.handover import download_state
from meshlab.provision.run.stops import StopPoints, format_pause_warnings, is_irreversible, next_steps
from meshlab.provision.state.journal import Journal, JournalRun
from meshlab.provision.state.lease import is_runner_alive
from meshlab.provision.state.records import Outcome, Record, RecordKind
from meshlab.provision.state.revision import ForeignState
from meshlab.provision.state.workspace import Workspace

COMPLETED_STATES = ("done", "adopted")
MAX_LEASE_TITLES = 3
"""The number of step titles in the lease, whose AWS parameter is limited to 4 KB."""
ROLLBACK_HINT = "To roll back, restore the previous spec and apply it."
STATE_BY_KIND = {
    RecordKind.INTENT: "working",
    RecordKind.RESULT: "done",
    RecordKind.ADOPTED: "adopted",
    RecordKind.FAILED: "failed",
    RecordKind.NEEDS_YOU: "needs-you",
    RecordKind.REFUSED: "refused",
}


@dataclass(frozen=True)
class RunStatus:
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
    progress
        The latest message of each step that has begun and has neither completed nor failed.
    is_update
        Whether this applies a spec to a cluster that an earlier run has brought up.
    """

    plan: Plan
    outcome: Outcome
    steps: dict[str, str]
    text: str
    alive: bool
    held: bool
    held_by: str
    stops: StopPoints = field(default_factory=StopPoints)
    in_process: bool = False
    workspace: Workspace | None = field(default=None, compare=False, repr=False)
    """The cluster's state directory, from which `billing` is read. With None, there is no billing."""
    remote_runner: str = ""
    """With shared state, the operator whose computer has the active runner."""
    approved_by: str = ""
    progress: dict[str, str] = field(default_factory=dict)
    is_update: bool = False

    @classmethod
    def read(cls, workspace: Workspace, plan: Plan) -> RunStatus:
        """Read the current state of a plan's run."""
        # The outcome is read last, so that a stale "held" or "running" is never paired with newer facts.
        directory = workspace.run(plan.run)
        alive = is_runner_alive(workspace)
        with workspace.open_journal() as journal:
            on_hold = journal.held
            held_by = journal.held_by
            stops = StopPoints.load(directory, plan)
            approvers = dict.fromkeys(person for _, person, _ in journal.list_approvals(plan.run))
            records, run = _read_run(plan, journal)
            is_update = _is_update(plan, journal.runs())
        outcome, text = (run.outcome, run.text) if run else (Outcome.PENDING, "")
        return cls(
            plan,
            outcome,
            steps=compute_step_states(plan, records),
            text=text,
            alive=alive,
            held=on_hold,
            held_by=held_by,
            stops=stops,
            in_process=directory.in_process.exists(),
            workspace=workspace,
            approved_by=", ".join(approvers),
            progress=_find_latest_progress(records),
            is_update=is_update,
        )

    @property
    def next_step(self) -> Step | None:
        """The first unfinished step in plan order; None once the run is closed."""
        return next(iter(next_steps(self.plan, self.completed_steps)), None) if self.open else None

    @property
    def paused(self) -> bool:
        """Whether no step is in flight and none will start until the user continues the run."""
        if self.outcome is not Outcome.HELD or self.next_step is None:
            return False
        return not self.stops.allowed_steps(self.plan, self.completed_steps, on_hold=self.held)

    @property
    def pause_reason(self) -> str:
        """``irreversible``, ``requested`` or ``stop-point``; empty unless the run is paused."""
        if not self.paused or self.next_step is None:
            return ""
        if self.next_step.id in self.stops.unconfirmed_steps(self.plan):
            return "irreversible"
        return "requested" if self.held else "stop-point"

    @property
    def state(self) -> str:
        """``running``, ``pausing``, ``paused``, ``interrupted`` (no runner), or the final outcome."""
        if self.outcome.final:
            return self.outcome.value
        if self.paused:
            return "paused"
        if not (self.alive or self.remote_runner):
            return "interrupted"
        return "pausing" if self.held else "running"

    @property
    def warnings(self) -> list[str]:
        """Warnings about anything that stays degraded or exposed during the current pause."""
        return format_pause_warnings(self.plan, self.completed_steps) if self.paused else []

    @property
    def activities(self) -> list[str]:
        """The title of each step in `progress`, with its latest message. Steps that have one come first."""
        steps = sorted(
            (step for step in self.plan if step.id in self.progress),
            key=lambda step: not self.progress[step.id],
        )
        return [": ".join(filter(None, (step.title, self.progress[step.id]))) for step in steps]

    @property
    def changes(self) -> list[str]:
        """What the run has changed so far, one line for each step."""
        return list_changes(self.plan, self.steps)

    def summarize_changes(self) -> str:
        """Name the first of the `changes` of an update; empty for other runs, whose name says what they do."""
        if not self.is_update:
            return ""
        return f"changed: {summarize_changes(self.plan, self.steps)}"

    @property
    def is_failed_update(self) -> bool:
        """Whether an update that has changes has stopped with an error."""
        return self.is_update and self.open and self.outcome.final and bool(self.plan.changes)

    @property
    def rollback_hint(self) -> str:
        """How to undo an update that has failed, unless the error in `text` says so; otherwise empty."""
        advice = filter(None, (step.declaration.rollback for step in self.plan))
        if any(text in self.text for text in advice):
            return ""
        return ROLLBACK_HINT if self.is_failed_update else ""

    @cached_property
    def billing(self) -> Billing | None:
        """The AWS charges of a stopped, unfinished first bring-up or destroy. None for any other run."""
        plan = self.plan
        workspace = self.workspace
        on_aws = plan.purpose in ("bring-up", "destroy") and any(step.system == "aws" for step in plan)
        if workspace is None or not on_aws or self.is_update:
            return None
        if not self.open or self.state == "running":
            return None

        @cache
        def load_plan(run: str) -> Plan:
            path = workspace.run(run).plan
            return Plan.load(path) if run != plan.run and path.exists() else plan

        with workspace.open_journal() as journal:
            return compute_billing(
                plan, journal.records(), load_plan, runner_alive=self.alive and not self.outcome.final
            )

    def format_billing_notes(self) -> list[str]:
        """Describe `billing`, one line each."""
        return self.billing.lines() if self.billing else []

    def format_pause_notes(self) -> list[str]:
        """Describe the next step and the warnings of a paused run, and the charges or rollback of any stopped run."""
        if not self.paused:
            return [self.rollback_hint] if self.rollback_hint else self.format_billing_notes()
        first_step, *later_steps = next_steps(self.plan, self.completed_steps)
        irreversible = is_irreversible(self.plan, first_step)
        line = f"next step: {first_step.id} ({first_step.title})"
        if irreversible:
            line += ", irreversible"
        if later_steps:
            line += f"; time-critical, continues without a pause through {later_steps[-1].id}"
        if message := self.progress.get(first_step.id):
            line += f"; last status: {message}"
        losses = [format_irreversible_warning(self.plan, first_step)] if irreversible else []
        return [line, *losses, *(f"warning: {text}" for text in self.warnings), *self.format_billing_notes()]

    @property
    def open(self) -> bool:
        """Whether the run is neither done nor superseded."""
        return not self.outcome.closed

    @property
    def completed_steps(self) -> frozenset[str]:
        """The ids of the steps that are done or adopted."""
        return frozenset(step for step, state in self.steps.items() if state in COMPLETED_STATES)

    @property
    def progress_label(self) -> str:
        return f"{len(self.completed_steps)} of {len(self.plan)}"

    def describe(self) -> str:
        """Describe the status in one line."""
        run = f"run {self.plan.run}"
        user_suffix = f" by {self.held_by}" if self.held_by else ""
        has_runner = self.alive or bool(self.remote_runner)
        now = f"; now: {'; '.join(self.activities)}" if self.activities and has_runner else ""
        if not self.open:
            summary = f"{run} is {self.outcome}: {self.progress_label} steps"
            return "; ".join(filter(None, (summary, self.summarize_changes())))
        if self.held:
            runner_state = "its runner is waiting" if has_runner else "no runner is active"
            return f"{run} is paused at {self.progress_label}{user_suffix}; {runner_state}{now}"
        if self.paused:
            return f"{run} is paused after {self.progress_label} steps"
        if has_runner:
            return f"{run} is running, {self.progress_label} done{now}"
        if self.outcome.final:
            reason = f": {self.text}" if self.text else ""
            return f"{run} stopped at {self.progress_label} ({self.outcome}){reason}"
        return f"{run} was interrupted at {self.progress_label}; no runner is active"

    def to_dict(self) -> dict[str, Any]:
        return {
            "run": self.plan.run,
            "purpose": self.plan.purpose,
            "outcome": self.outcome.value,
            "done": len(self.completed_steps),
            "of": len(self.plan),
            "working": [step for step, state in self.steps.items() if state == "working"],
            "progress": self.progress,
            "changes": self.changes,
            "held": self.held,
            "held_by": self.held_by,
            "runner_alive": self.alive,
            "remote_runner": self.remote_runner or None,
            "approved_by": self.approved_by or None,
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


def compute_step_states(plan: Plan, records: Iterable[Record]) -> dict[str, str]:
    """Return each step's state according to a run's journal records."""
    states = {step.id: "waiting" for step in plan}
    for record in records:
        if record.step in states and record.kind in STATE_BY_KIND:
            states[record.step] = STATE_BY_KIND[record.kind]
    return states


def _is_update(plan: Plan, runs: Iterable[JournalRun]) -> bool:
    """Return whether a bring-up follows a completed one, with no completed destroy between them."""
    completed = [run for run in runs if run.outcome is Outcome.DONE and run.serial < plan.serial]
    purposes = [run.purpose for run in completed if run.purpose in ("bring-up", "destroy")]
    return plan.purpose == "bring-up" and purposes[-1:] == ["bring-up"]


def _find_latest_progress(records: Iterable[Record]) -> dict[str, str]:
    latest = {record.step: record for record in records if record.step}
    return {
        step: record.text if record.kind is RecordKind.PROGRESS else ""
        for step, record in latest.items()
        if record.kind in (RecordKind.INTENT, RecordKind.PROGRESS)
    }


def _read_run(plan: Plan, journal: Journal) -> tuple[list[Record], JournalRun | None]:
    with journal.snapshot():
        return journal.records(plan.run), journal.run(plan.run)


def format_lease_status(plan: Plan, journal: Journal) -> str:
    """Summarize a run for operators on other computers. Failed steps are named without their error text."""
    records, run = _read_run(plan, journal)
    steps = compute_step_states(plan, records)
    completed_count = sum(state in COMPLETED_STATES for state in steps.values())
    progress = f"{plan.title} ({completed_count} of {len(plan)} steps)"
    titles = [
        plan[step].title for step, state in steps.items() if state not in (*COMPLETED_STATES, "waiting")
    ]
    more = f" and {len(titles) - MAX_LEASE_TITLES} more" if len(titles) > MAX_LEASE_TITLES else ""
    on_hold = journal.held or (run is not None and run.outcome is Outcome.HELD)
    final_outcome = str(run.outcome) if run and run.outcome.final else ""
    outcome = "held" if on_hold else final_outcome
    location = f"at: {' / '.join(titles[:MAX_LEASE_TITLES])}{more}" if titles else ""
    return ", ".join(filter(None, (progress, outcome, location)))


def read_run_status(target: Target, cluster: str) -> RunStatus | None:
    """Return the status of a cluster's unfinished run, else of its latest run, else None."""
    remote_runner = find_remote_runner(target, cluster)
    workspace = Workspace(target.cluster_directory(cluster))
    if not workspace.journal.exists():
        return None
    with Journal(workspace.journal) as journal:
        runs = journal.runs()
        if not runs:
            return None
        run = next((entry for entry in reversed(runs) if not entry.outcome.closed), runs[-1])
    status = RunStatus.read(workspace, Plan.load(workspace.run(run.run).plan))
    return replace(status, remote_runner=remote_runner)


def find_remote_runner(target: Target, cluster: str) -> str:
    """Download any shared state, and return the operator who has an active runner on another computer, or "".

    A failed download is ignored, so that the local copy can still be shown.
    """
    try:
        return download_state(target, cluster)
    except ForeignState:
        raise
    except MeshlabError:
        return ""
