"""Run a plan from a terminal or a notebook cell: approve, start or attach, report progress, pause on Ctrl-C."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass

from meshlab.live.target import Target
from meshlab.model import CheckFailed, LiveError, MeshlabError, Topology
from meshlab.provision.guard.live_membership import open_live_guard
from meshlab.provision.guard.rule import GuardVerdict, Refused
from meshlab.provision.plan.phases import phases
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import RunHandle, attach, list_open_runs, start_or_attach
from meshlab.provision.run.progress import PhaseReporter, ProgressReporter
from meshlab.provision.run.status import COMPLETED_STATES, RunStatus, compute_step_states
from meshlab.provision.run.stops import check_stop
from meshlab.provision.state.approval import approve, consume, format_approval_phrase
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace

LineReporter = Callable[[str], None]


@dataclass(frozen=True)
class PauseOptions:
    """How far one command or call takes a run; see `start_or_attach`. The default is the whole plan."""

    until: str | None = None
    step: bool = False
    pause_before_irreversible: bool = False


def run_interactively(
    plan: Plan,
    topology: Topology,
    target: Target,
    prompt: Callable[[str], str],
    report: LineReporter,
    *,
    override: str | None = None,
    show_verdicts: Callable[[Mapping[str, GuardVerdict]], None] | None = None,
    pause_options: PauseOptions | None = None,
    draw_status: LineReporter | None = None,
    offered_phrase: str | None = None,
) -> RunHandle:
    """Start or resume a plan's run, and follow it until it ends or reaches a stop point.

    Parameters
    ----------
    prompt
        Receives the approval phrase and returns the user's input. Not called if the run is already approved or
        the plan changes nothing.
    show_verdicts
        Receives the guard's verdict on each step, just before `prompt` is called.
    override
        The phrase that the user typed to override the guard, if any.
    report
        Receives each progress line.
    pause_options
        Where to pause. It replaces the stop points of a run that has already started.
    draw_status
        Redraws a progress line. If given, `report` receives only phases, problems and slow steps.
    offered_phrase
        An approval phrase supplied in advance. It allows a plan without changes to run its probe pods.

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


def start_if_new(
    handle: RunHandle,
    prompt: Callable[[str], str],
    pause_options: PauseOptions,
    *,
    override: str | None = None,
    show_verdicts: Callable[[Mapping[str, GuardVerdict]], None] | None = None,
    replace_paused: bool = False,
    offered_phrase: str | None = None,
) -> bool:
    """Approve and start a plan's run, and return True. If the run exists, only record the override.

    With `replace_paused`, a paused run of another plan is stopped once this one has passed the guard and is
    approved. The other parameters are those of `run_interactively`.
    """
    plan = handle.plan
    topology = handle.topology
    target = handle.target
    approval = override_approval = None
    with Workspace.locate(target, plan.cluster).open_journal() as journal:
        if override is not None:
            override_approval = approve(plan, override, journal, purpose="override")
        if journal.run(plan.run) is not None:
            if override_approval is not None:
                consume(override_approval, plan, journal, plan.run)
            return False
        if plan.changes:
            with open_live_guard(topology, target) as guard:
                if show_verdicts is not None:
                    show_verdicts({verdict.step: verdict for verdict in guard.verdicts(plan)})
                if override_approval is None:
                    guard.require_safe(plan)
            approval = approve(plan, prompt(format_approval_phrase(plan)), journal)
        elif offered_phrase == format_approval_phrase(plan):
            approval = approve(plan, format_approval_phrase(plan), journal)
    for run in list_open_runs(target, plan.cluster) if replace_paused else ():
        other_handle = attach(target, plan.cluster, run)
        if other_handle.paused:
            other_handle.end()
    start_or_attach(
        plan,
        topology,
        target,
        approval,
        override=override_approval,
        until=pause_options.until,
        step=pause_options.step,
        pause_before_irreversible=pause_options.pause_before_irreversible,
    )
    return True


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
        raise error


def _make_run_error(run_status: RunStatus, target: Target, how_to_continue: str) -> MeshlabError | None:
    plan = run_status.plan
    if run_status.outcome is Outcome.CHECK_FAILED:
        return CheckFailed(run_status.text or "verification failed")
    if run_status.outcome is Outcome.REFUSED:
        return Refused(
            f"{run_status.text}\nphrase to override the safety check: {format_approval_phrase(plan, 'override')}"
        )
    if run_status.state == "interrupted":
        log = Workspace.locate(target, plan.cluster).run(plan.run).log
        return LiveError(f"the run was interrupted (see {log}); {how_to_continue}")
    return (
        LiveError(run_status.text)
        if run_status.outcome.final and run_status.outcome is not Outcome.DONE
        else None
    )
