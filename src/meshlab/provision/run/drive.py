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
    """Runs a plan, or joins its run, until it is over or reaches a stop point.

    Parameters
    ----------
    words
        Asked once, with the words that approve this plan, for what the person said; not asked where the run was
        approved before or the plan changes nothing.
    show
        Called before anything is asked, with what the guard says of each step; not called where nothing is asked.
    override
        What the person typed against the guard's refusals; None where nothing was.
    say
        Told each step's end and what it waits for.
    pace
        Where to pause. It replaces the stop points of a run that has already started.
    status
        Redraws a progress line. If given, `say` receives only phases, problems and slow steps.
    offered
        A phrase given without being asked. If it is that of a plan without changes, the plan may run its probe pods.

    Raises
    ------
    NotApproved
        The words were not those of this plan.
    Refused
        The guard refuses a step of it, before it starts or on its way.
    CheckFailed
        Everything was done, but a verification does not hold.
    LiveError
        The live side failed; the same call goes on with the run.
    """
    pace = pace or Pace()
    check_stop(plan, pace.until, pace.step, "--until")
    attached = Attached(plan, topology, target)

    def advance() -> None:
        if start_if_new(attached, words, pace, override=override, show=show, offered=offered):
            return
        now = attached.standing()
        if not now.open:
            return
        attached.pause_before_irreversible = pace.pause_before_irreversible
        say(f"resuming run {plan.run}: {now.place} steps done")
        if pace.step:
            attached.step()
        elif pace.until is not None:
            attached.run_to(pace.until)
        else:
            attached.resume()

    watch(attached, say, advance, "run the same command to continue", status=status)
    return attached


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

    With `replace_paused`, a paused run of another plan is ended once this one has passed the guard and is approved.
    The other parameters are those of `drive`.
    """
    plan = attached.plan
    topology = attached.topology
    target = attached.target
    approval = overriding = None
    with Workspace.locate(target, plan.cluster).open_journal() as journal:
        if override is not None:
            overriding = approve(plan, override, journal, purpose="override")
        if journal.run(plan.run) is not None:
            if overriding is not None:
                consume(overriding, plan, journal, plan.run)
            return False
        if plan.changes:
            with live_guard(topology, target) as guard:
                if show is not None:
                    show({verdict.step: verdict for verdict in guard.verdicts(plan)})
                if overriding is None:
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
        override=overriding,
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
    settled = [s for s, word in stands(plan, records).items() if word in SETTLED_WORDS]
    quiet = PhaseTelling(plan, settled, say, status, phases(plan, attached.topology)) if status else None
    telling = quiet or Telling(plan, settled, say)
    try:
        advance()
        after = max((record.seq for record in records), default=0)
        with quiet.refreshing() if quiet else nullcontext():
            for event in attached.follow(after, stop_on_hold=stop_on_hold, timeout_s=timeout_s):
                telling.tell(event)
    except KeyboardInterrupt:
        if attached.started:
            attached.pause()
            telling.flush()
            say(f"pausing at {telling.place.strip()}: steps in progress finish first; {how_to_continue}")
            for line in attached.standing().billing_notes():
                say(line)
        raise
    telling.flush()
    now = attached.standing()
    if error := _failure(now, attached.target, how_to_continue):
        if now.billing:
            error.details = {"billing": now.billing.to_dict()}
            error.add_note("\n".join(now.billing.lines()))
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
