"""`Run`, the execution of an approved provisioning plan: advance it, pause it and inspect its results.

A background "runner" executes the steps and records them in the cluster's journal. It holds the cluster's
lease, so that only one run changes the cluster at a time.

The base class `Result` displays the title, the table of `_display_frame` and the notes. It collapses ("folds") the rows
for which `_fold_rows` gives a noun to count them by.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import astuple
from functools import partial
from typing import TYPE_CHECKING, Any

from meshlab.api.arguments import Duration, parse_duration
from meshlab.api.result import SHOWN, Result, Table, build_frame, finish_plot
from meshlab.model import LiveError, Timeline
from meshlab.provision.notices import describe_remaining_resources
from meshlab.provision.plan.phases import phases
from meshlab.provision.protection.summary import format_observed_interruptions
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.interactive import watch
from meshlab.provision.run.progress import format_step_status, is_check
from meshlab.provision.run.status import COMPLETED_STATES, compute_step_states
from meshlab.provision.run.user_steps import format_user_steps, list_steps_after_run
from meshlab.provision.state.backups import describe_outdated_backup
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems import verify
from meshlab.provision.systems.chains.addresses import describe_addresses
from meshlab.provision.systems.results import VerificationReport
from meshlab.provision.systems.workloads import describe_kept_namespaces

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure


def make_reporter(progress: bool) -> Callable[[str], None]:
    """Return a function that prints a line of progress, or discards it."""
    return partial(print, flush=True) if progress else lambda line: None


def advance_and_wait(
    handle: RunHandle, advance: Callable[[], object], progress: bool, timeout_s: float | None = None
) -> None:
    """Call `advance` and block until the run is paused or done."""
    report = make_reporter(progress)
    watch(handle, report, advance, "plan.run.resume() continues", stop_on_hold=True, timeout_s=timeout_s)


class Checks(Table):
    """The checks of a run, from `Run.checks`. Those that failed are shown, and the others are counted."""

    def _display_frame(self) -> pd.DataFrame:
        return self.to_frame()[["status", "measured"]]

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        # The title names the checks that were not run.
        nouns = {"passed": "passed check", "not run": "skipped check"}
        return [nouns.get(status, SHOWN) for status in frame["status"]]


class Run(Result):
    """The run of an approved plan, from `ClusterPlan.apply` or `ClusterPlan.run`.

    Its state is in the cluster's journal, so it survives a kernel restart. A paused run keeps the cluster's lease,
    and the quorum guard checks the live cluster again before each disruptive step. Methods that wait print progress,
    pause the run on Ctrl-C and raise the errors listed under `wait`.

    Attributes
    ----------
    progress
        Whether methods that wait print a line per step.

    Examples
    --------
    >>> import meshlab
    >>> plan = meshlab.reference().emulate().plan()  # doctest: +SKIP
    >>> run = plan.apply(approve=plan.approval, until="aws/vpc")  # doctest: +SKIP
    >>> run.step().resume().wait().state  # doctest: +SKIP
    'done'
    """

    _displayed_frame_method = "phases"
    _max_unfolded_notes = None  # Show every note.

    def __init__(self, handle: RunHandle, progress: bool = True) -> None:
        self._handle = handle
        self.progress = progress

    @property
    def id(self) -> str:
        """The run's name in the journal and in ``meshlab status``."""
        return self._handle.plan.run

    @property
    def state(self) -> str:
        """The current state.

        ``running``, ``pausing``, ``paused``, ``interrupted`` (the runner is gone), ``done``, ``failed``,
        ``check-failed``, ``refused`` (by the quorum guard), ``needs-you`` (manual action) or ``superseded``.
        """
        return self._handle.read_status().state

    @property
    def next_step(self) -> str | None:
        """The id of the first unfinished step; None once the run is done."""
        step = self._handle.next_step
        return step.id if step else None

    @property
    def billing(self) -> dict[str, Any] | None:
        """The AWS charges while a first bring-up or a destroy is paused, failed or interrupted; otherwise None.

        The keys are ``usd_per_hour``, ``usd_per_month``, ``resources``, ``how_to_stop`` and ``emulated``. Rates are
        list prices for the resources in the journal, without data transfer.
        """
        billing = self._handle.read_status().billing
        return billing.to_dict() if billing else None

    def step(self, *, wait: bool = True) -> Run:
        """Run the next step, or retry the one that failed, and pause. A time-critical sequence counts as one step.

        Parameters
        ----------
        wait
            Block until the step has finished. If the run is still on its way to a pause, that is awaited first.
        """
        status = self._handle.read_status()
        if wait and (status.state == "pausing" or (status.state == "running" and status.stops.until)):
            self.wait()
        return self._advance(self._handle.step, wait)

    def run_to(self, step: str, *, wait: bool = True) -> Run:
        """Run the steps up to and including `step`, in plan order, and pause.

        Parameters
        ----------
        step
            A step id from the index of `to_frame`.
        wait
            Block until the run has paused.

        Raises
        ------
        InputError
            The step is unknown or inside a time-critical sequence.
        """
        return self._advance(lambda: self._handle.run_to(step), wait)

    def resume(self, *, wait: bool = False) -> Run:
        """Run the remaining steps in the background, after a pause, a failure or a kernel restart.

        With ``pause_before_irreversible``, this confirms the step the run is paused at; it pauses before the next one.

        Parameters
        ----------
        wait
            Block as `wait` does.
        """
        return self._advance(self._handle.resume, wait)

    def pause(self, *, wait: bool = True) -> Run:
        """Start no more steps. Steps in progress finish, as does a time-critical sequence.

        Parameters
        ----------
        wait
            Block until no step is in progress.
        """
        return self._advance(self._handle.pause, wait and self.state in ("running", "pausing"))

    def wait(self, timeout: Duration | None = None) -> Run:
        """Block until the run is done or paused.

        Parameters
        ----------
        timeout
            How long to wait, such as ``"10m"``; no limit by default.

        Raises
        ------
        LiveError
            A step failed or the runner was interrupted; `resume` retries.
        Refused
            The next step would cost a Raft group its quorum.
        CheckFailed
            Verification failed; see `checks`.
        TimeoutError
            The timeout passed. The run continues.
        """
        timeout_s = None if timeout is None else parse_duration("timeout", timeout, allow_zero=True)
        advance_and_wait(self._handle, lambda: None, self.progress, timeout_s)
        return self

    def abort(self) -> Run:
        """Stop the runner, even within a step, and release the lease. Nothing is rolled back; `resume` continues.

        Raises
        ------
        LiveError
            The runner is still inside an API call after five minutes.
        """
        if self._handle.read_status().open:
            self._handle.pause()
            if not self._handle.end():
                raise LiveError("the runner is still inside an API call and will stop when that returns")
        return self

    def _advance(self, action: Callable[[], None], wait: bool) -> Run:
        if wait:
            advance_and_wait(self._handle, action, self.progress)
        else:
            action()
        return self

    def to_frame(self) -> pd.DataFrame:
        """Return one row per step: phase, title, state, attempts, started_s, duration_s and detail.

        ``started_s`` counts from the run's first event. The state is ``waiting``, ``working``, ``done``, ``passed``
        (a check), ``adopted`` (already in place), ``failed``, ``refused`` or ``needs-you``.
        """
        plan = self._handle.plan
        records = self._handle.records()
        phase_by_step = phases(plan, self._handle.topology)
        states = compute_step_states(plan, records)
        rows = []
        for step in plan:
            step_records = [record for record in records if record.step == step.id]
            started_s = duration_s = math.nan
            detail = ""
            if step_records:
                first, last = step_records[0], step_records[-1]
                started_s = first.time - records[0].time
                completions = (record.time for record in step_records if record.kind in COMPLETION_KINDS)
                duration_s = next(completions, math.nan) - first.time
                if last.kind not in (RecordKind.INTENT, RecordKind.ADOPTED):
                    detail = last.text.removeprefix(f"{step.title}: ")
            # The runner writes one INTENT record before each attempt.
            attempts = sum(record.kind is RecordKind.INTENT for record in step_records)
            state = format_step_status(step, states[step.id])
            rows.append(
                (step.id, phase_by_step[step.id], step.title, state, attempts, started_s, duration_s, detail)
            )
        text_columns = dict.fromkeys(("step", "phase", "title", "state"), str)
        return build_frame(
            rows, text_columns | {"attempts": int, "started_s": float, "duration_s": float, "detail": str}
        )

    def checks(self) -> Table:
        """Return the latest verification results, by check, with columns ``passed``, ``status`` and ``measured``.

        A bring-up lists each property of the design that it measured; other plans list their checks and waits.
        A check whose status is ``not run`` has not passed.
        """
        plan = self._handle.plan
        # A failed verification has no result, so its report is read from the journal's records.
        reports = (record.data for record in reversed(self._handle.records()) if "claims" in record.data)
        result = VerificationReport.from_stored(next(reports, {}))
        rows = [
            (check["claim"], check["holds"], check["status"], check["measured"])
            for check in verify.list_checks(result)
        ]
        if plan.purpose != "bring-up" and not rows:
            rows = [
                (row["title"], row["state"] == "passed", row["state"], row["detail"])
                for step, row in self.to_frame().iterrows()
                if is_check(plan[str(step)]) and row["state"] not in ("waiting", "working")
            ]
        frame = build_frame(rows, {"check": str, "passed": bool, "status": str, "measured": str})
        if result.passed is not None:
            return Checks(verify.summarize_checks(result), frame)
        return Checks(
            f"{frame['passed'].sum()} of {len(frame)} checks passed" if rows else "Not verified yet", frame
        )

    def interruptions(self) -> pd.DataFrame:
        """Return the predicted and the observed interruption of each application that the run has affected so far.

        Returns
        -------
        pandas.DataFrame
            Indexed by application. ``predicted_s`` and ``observed_s`` are the time with fewer than ``required``
            Ready pods, and ``fewest_ready`` is the lowest count seen. Nothing is known about ``unobserved_s``, in which
            the runner or the Kubernetes API was down.
        """
        counts = {"application": str, "replicas": int, "required": int}
        measurements = {"predicted_s": float, "observed_s": float, "fewest_ready": int, "unobserved_s": float}
        return build_frame(map(astuple, self._handle.interruptions()), counts | measurements)

    def timeline(self) -> Timeline:
        """Return the state of each component over the run so far, in seconds from its first event."""
        return self._handle.timeline()

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Plot when each finished step ran, one row per phase.

        Parameters
        ----------
        ax
            Axes to draw on, which are returned; by default a new figure is.
        """
        from meshlab.views.plots.run_progress import plot_run

        return finish_plot(
            plot_run(self.to_frame(), self.title, ax), ax, f"Step times by phase. {self.title}"
        )

    @property
    def title(self) -> str:
        """The plan, its target, the state and the number of finished steps."""
        status = self._handle.read_status()
        return f"{status.plan.title} on {status.plan.target}: {status.state}, {status.progress_label} steps finished"

    @property
    def notes(self) -> Sequence[str]:
        """The next step and warnings of a paused run, or why it stopped, and the applications' interruptions."""
        status = self._handle.read_status()
        notes = [
            *([status.text] if status.outcome.final and status.text else []),
            *filter(None, [status.summarize_changes()]),
            *(status.activities if status.alive else ()),
            *status.format_pause_notes(),
            *describe_remaining_resources(status.plan),
            *describe_addresses(verify.get_chain_addresses(self._handle.results())),
            *describe_kept_namespaces(self._handle.results()),
            *format_observed_interruptions(self._handle.interruptions()),
        ]
        if status.workspace and (reminder := describe_outdated_backup(status.workspace)):
            notes.append(f"{reminder}.")
        if status.open and status.in_process:
            notes.append(
                "The plan runs in this process and stops if Python exits. To continue after a restart, "
                "pass your API clients to cluster.bind() again and resume the run."
            )
        return [*notes, *format_user_steps(list_steps_after_run(self._handle))]

    def phases(self) -> pd.DataFrame:
        """Return the number of ``steps`` of each phase, and how many are ``finished``."""
        frame = self.to_frame()
        counts = frame.assign(steps=1, finished=frame["state"].isin([*COMPLETED_STATES, "passed"]))
        return counts.groupby("phase", sort=False)[["steps", "finished"]].sum()
