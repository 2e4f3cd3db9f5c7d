"""Run a plan from a terminal or a notebook cell: approve, start or attach, report progress, pause on Ctrl-C."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass

from meshlab.live.target import Target
from meshlab.model import CheckFailed, LiveError, MeshlabError, Topology
from meshlab.provision.guard.observed import live_guard
from meshlab.provision.guard.rule import Refused, Verdict
from meshlab.provision.plan.phases import phases
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import Attached, attach, open_runs, start_or_attach
from meshlab.provision.run.progress import PhaseTelling, Telling
from meshlab.provision.run.status import SETTLED_WORDS, Standing, stands
from meshlab.provision.run.stops import check_stop
from meshlab.provision.state.approval import approve, consume, phrase
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace

Say = Callable[[str], None]


@dataclass(frozen=True)
class Pace:
    """How far one command or call takes a run; see `start_or_attach`. The default is the whole plan."""

    until: str | None = None
    step: bool = False
    pause_before_irreversible: bool = False


def drive(
    plan: Plan,
    topology: Topology,
    target: Target,
    words: Callable[[str], str],
    say: Say,
    *,
    override: str | None = None,
    show: Callable[[Mapping[str, Verdict]], None] | None = None,
    pace: Pace | None = None,
    status: Say | None = None,
    offered: str | None = None,
) -> Attached:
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
    pace
        Where to pause. It replaces the stop points of a run that has already started.
    status
        Redraws a progress line. If given, `report` receives only phases, problems and slow steps.
    offered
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
    pace = pace or Pace()
    check_stop(plan, pace.until, pace.step, "--until")
    handle = Attached(plan, topology, target)

    def advance() -> None:
        if start_if_new(handle, words, pace, override=override, show=show, offered=offered):
            return
        run_status = handle.standing()
        if not run_status.open:
            return
        handle.pause_before_irreversible = pace.pause_before_irreversible
        say(f"resuming run {plan.run}: {run_status.place} steps done")
        if pace.step:
            handle.step()
        elif pace.until is not None:
            handle.run_to(pace.until)
        else:
            handle.resume()

    watch(handle, say, advance, "run the same command to continue", status=status)
    return handle


def start_if_new(
    attached: Attached,
    words: Callable[[str], str],
    pace: Pace,
    *,
    override: str | None = None,
    show: Callable[[Mapping[str, Verdict]], None] | None = None,
    replace_paused: bool = False,
    offered: str | None = None,
) -> bool:
    """Approve and start a plan's run, and return True. If the run exists, only record the override.

    With `replace_paused`, a paused run of another plan is stopped once this one has passed the guard and is
    approved. The other parameters are those of `run_interactively`.
    """
    plan = attached.plan
    topology = attached.topology
    target = attached.target
    approval = override_approval = None
    with Workspace.locate(target, plan.cluster).open_journal() as journal:
        if override is not None:
            override_approval = approve(plan, override, journal, purpose="override")
        if journal.run(plan.run) is not None:
            if override_approval is not None:
                consume(override_approval, plan, journal, plan.run)
            return False
        if plan.changes:
            with live_guard(topology, target) as guard:
                if show is not None:
                    show({verdict.step: verdict for verdict in guard.verdicts(plan)})
                if override_approval is None:
                    guard.insist(plan)
            approval = approve(plan, words(phrase(plan)), journal)
        elif offered == phrase(plan):
            approval = approve(plan, phrase(plan), journal)
    for run in open_runs(target, plan.cluster) if replace_paused else ():
        other = attach(target, plan.cluster, run)
        if other.paused:
            other.end()
    start_or_attach(
        plan,
        topology,
        target,
        approval,
        override=override_approval,
        until=pace.until,
        step=pace.step,
        pause_before_irreversible=pace.pause_before_irreversible,
    )
    return True


def watch(
    attached: Attached,
    say: Say,
    advance: Callable[[], object],
    how_to_continue: str,
    *,
    stop_on_hold: bool = False,
    timeout_s: float | None = None,
    status: Say | None = None,
) -> None:
    """Call `advance`, then report progress until the run ends or pauses. Ctrl-C pauses the run.

    Raises
    ------
    Refused, CheckFailed, LiveError
        The run is neither done nor paused.
    TimeoutError
        It is still running after `timeout_s` seconds.
    """
    plan = attached.plan
    records = attached.records()
    completed = [step_id for step_id, state in stands(plan, records).items() if state in SETTLED_WORDS]
    phase_reporter = (
        PhaseTelling(plan, completed, say, status, phases(plan, attached.topology)) if status else None
    )
    reporter = phase_reporter or Telling(plan, completed, say)
    try:
        advance()
        after = max((record.seq for record in records), default=0)
        with phase_reporter.refreshing() if phase_reporter else nullcontext():
            for event in attached.follow(after, stop_on_hold=stop_on_hold, timeout_s=timeout_s):
                reporter.tell(event)
    except KeyboardInterrupt:
        if attached.started:
            attached.pause()
            reporter.flush()
            say(f"pausing at {reporter.place.strip()}: steps in progress finish first; {how_to_continue}")
            for line in attached.standing().billing_notes():
                say(line)
        raise
    reporter.flush()
    run_status = attached.standing()
    if error := _failure(run_status, attached.target, how_to_continue):
        if run_status.billing:
            error.details = {"billing": run_status.billing.to_dict()}
            error.add_note("\n".join(run_status.billing.lines()))
        raise error


def _failure(now: Standing, target: Target, how_to_continue: str) -> MeshlabError | None:
    plan = now.plan
    if now.outcome is Outcome.CHECK_FAILED:
        return CheckFailed(now.text or "verification failed")
    if now.outcome is Outcome.REFUSED:
        return Refused(f"{now.text}\nphrase to override the safety check: {phrase(plan, 'override')}")
    if now.state == "interrupted":
        log = Workspace.locate(target, plan.cluster).run(plan.run).log
        return LiveError(f"the run was interrupted (see {log}); {how_to_continue}")
    return LiveError(now.text) if now.outcome.final and now.outcome is not Outcome.DONE else None
