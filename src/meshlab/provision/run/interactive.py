"""Run a plan from a terminal or a notebook cell: approve, start or attach, report progress, pause on Ctrl-C."""

from collections.abc import Callable, Collection
from contextlib import nullcontext

from meshlab.live.target import Target
from meshlab.model import CheckFailed, LiveError, MeshlabError, Topology
from meshlab.provision.guard.rule import Refused
from meshlab.provision.plan.phases import phases
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.progress import PhaseReporter, ProgressReporter
from meshlab.provision.run.start import (
    ActivityDisplay,
    LineReporter,
    PauseOptions,
    VerdictReporter,
    start_if_new,
)
from meshlab.provision.run.status import COMPLETED_STATES, RunStatus, compute_step_states
from meshlab.provision.run.stops import check_stop
from meshlab.provision.state.approval import format_approval_phrase
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace


def run_interactively(
    plan: Plan,
    topology: Topology,
    target: Target,
    prompt: Callable[[str], str],
    report: LineReporter,
    *,
    override: str | None = None,
    show_verdicts: VerdictReporter | None = None,
    pause_options: PauseOptions | None = None,
    draw_status: LineReporter | None = None,
    offered_phrase: str | None = None,
    skip_checks: Collection[str] = (),
    show_activity: ActivityDisplay = nullcontext,
) -> RunHandle:
    """Start or resume a plan's run, and follow it until it ends or reaches a stop point.

    Parameters
    ----------
    prompt, offered_phrase, override, skip_checks, show_verdicts, show_activity
        As for `start_if_new`.
    report
        Receives each progress line.
    pause_options
        Where to pause. It replaces the stop points of a run that has already started.
    draw_status
        Redraws a progress line. If given, `report` receives only phases, problems and slow steps.

    Raises
    ------
    NotApproved
        The input was not this plan's phrase.
    Refused
        The guard refused a step, before or during the run.
    CheckFailed
        All changes were made, but verification failed.
    LiveError
        A live system failed. Repeating the call resumes the run.
    """
    pause_options = pause_options or PauseOptions()
    check_stop(plan, pause_options.until, pause_options.step, "--until")
    handle = RunHandle(plan, topology, target)

    def advance() -> None:
        if start_if_new(
            handle,
            prompt,
            pause_options,
            override=override,
            show_verdicts=show_verdicts,
            offered_phrase=offered_phrase,
            skip_checks=skip_checks,
            report=report,
            show_activity=show_activity,
        ):
            return
        run_status = handle.read_status()
        if not run_status.open:
            return
        handle.pause_before_irreversible = pause_options.pause_before_irreversible
        report(f"resuming run {plan.run}: {run_status.progress_label} steps done")
        if pause_options.step:
            handle.step()
        elif pause_options.until is not None:
            handle.run_to(pause_options.until)
        else:
            handle.resume()

    watch(handle, report, advance, "run the same command to continue", draw_status=draw_status)
    return handle


def watch(
    handle: RunHandle,
    report: LineReporter,
    advance: Callable[[], object],
    how_to_continue: str,
    *,
    stop_on_hold: bool = False,
    timeout_s: float | None = None,
    draw_status: LineReporter | None = None,
) -> None:
    """Call `advance`, then report progress until the run ends or pauses. Ctrl-C pauses the run.

    Raises
    ------
    Refused, CheckFailed, LiveError
        The run is neither done nor paused.
    TimeoutError
        It is still running after `timeout_s` seconds.
    """
    plan = handle.plan
    records = handle.records()
    completed = [
        step_id for step_id, state in compute_step_states(plan, records).items() if state in COMPLETED_STATES
    ]
    phase_reporter = (
        PhaseReporter(plan, completed, report, draw_status, phases(plan, handle.topology))
        if draw_status
        else None
    )
    reporter = phase_reporter or ProgressReporter(plan, completed, report)
    try:
        advance()
        after = max((record.seq for record in records), default=0)
        with phase_reporter.auto_refresh() if phase_reporter else nullcontext():
            for event in handle.follow(after, stop_on_hold=stop_on_hold, timeout_s=timeout_s):
                reporter.handle_event(event)
    except KeyboardInterrupt:
        if handle.started:
            handle.pause()
            reporter.flush()
            report(
                f"pausing at {reporter.progress_label.strip()}: steps in progress finish first; {how_to_continue}"
            )
            for line in handle.read_status().format_billing_notes():
                report(line)
        raise
    reporter.flush()
    run_status = handle.read_status()
    if error := _make_run_error(run_status, handle.target, how_to_continue):
        if run_status.billing:
            error.details = {"billing": run_status.billing.to_dict()}
            error.add_note("\n".join(run_status.billing.lines()))
        if run_status.is_failed_update:
            retry_hint = f"To retry, remove the cause; then {how_to_continue}."
            error.add_note(f"{retry_hint} {run_status.rollback_hint}".rstrip())
        raise error


def _make_run_error(run_status: RunStatus, target: Target, how_to_continue: str) -> MeshlabError | None:
    plan = run_status.plan
    if run_status.outcome is Outcome.CHECK_FAILED:
        return CheckFailed(run_status.text or "verification failed")
    if run_status.outcome is Outcome.REFUSED:
        return Refused(
            f"{run_status.text}\nphrase to override the safety check: {format_approval_phrase(plan, 'override')}"
        )
    if run_status.remote_runner and run_status.state == "running":
        return LiveError(f"{run_status.remote_runner} is running this plan: use `meshlab status --follow`")
    if run_status.state == "interrupted":
        log = Workspace.locate(target, plan.cluster).run(plan.run).log
        return LiveError(f"the run was interrupted (see {log}); {how_to_continue}")
    return (
        LiveError(run_status.text)
        if run_status.outcome.final and run_status.outcome is not Outcome.DONE
        else None
    )
