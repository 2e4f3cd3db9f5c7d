"""The one way to start a run, shared by the Python API, the command line and the notebook panel.

The user approves a plan by typing its phrase. `split_phrase` separates that from the ``wipe NAME`` pairs after it,
which give consent to erase an occupied disk or the last copy of some data.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, dataclass
from typing import Literal

from meshlab.provision.doctor.preflight import preflight
from meshlab.provision.guard.live_membership import open_live_guard
from meshlab.provision.guard.rule import GuardVerdict
from meshlab.provision.plan.data_loss import format_data_losses
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import RunHandle, attach, list_open_runs, start_or_attach
from meshlab.provision.run.checkpoints import describe_offline_refusal
from meshlab.provision.run.handover import NO_LEASE_WARNING
from meshlab.provision.run.lease_requirement import LEASE_CHECK, record_waiver
from meshlab.provision.run.staleness import require_current
from meshlab.provision.run.stops import check_stop
from meshlab.provision.state.approval import (
    NotApproved,
    approve,
    consume,
    format_approval_phrase,
    format_whole_phrase,
    require_data_consent,
    split_phrase,
)
from meshlab.provision.state.revision import StaleState
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains.fork_notices import require_releases
from meshlab.provision.systems.kubernetes.images import PLACEHOLDER_CHECK

LineReporter = Callable[[str], None]
ActivityDisplay = Callable[[str], AbstractContextManager[object]]
VerdictReporter = Callable[[Mapping[str, GuardVerdict]], None]


@dataclass(frozen=True)
class PauseOptions:
    """How far one command or call takes a run; see `start_or_attach`. The default is the whole plan."""

    until: str | None = None
    step: bool = False
    pause_before_irreversible: bool = False


def _discard(message: object) -> None:
    """Report nothing."""


def start_if_new(
    handle: RunHandle,
    prompt: Callable[[str], str] | None,
    pause_options: PauseOptions,
    *,
    offered_phrase: str | None = None,
    override: str | None = None,
    skip_checks: Collection[str] = (),
    replace_paused: bool = False,
    report: LineReporter = _discard,
    show_verdicts: VerdictReporter | None = None,
    show_activity: ActivityDisplay = nullcontext,
) -> bool:
    """Check, approve and start a plan's run, and return True. If the run exists, only record further consent.

    The order is: stop point, the state's revision, phrases given in advance, preflight checks, quorum guard,
    prompt, and consent to lose data. No approval is recorded until all of them have passed.

    Parameters
    ----------
    prompt
        Receives the plan's phrase and returns the user's input. Called only if a phrase is needed and not offered.
    offered_phrase
        The approval phrase, with any ``wipe NAME`` pairs. It allows a plan without changes to run its probe pods.
    override
        The phrase that overrides the guard.
    skip_checks
        Ids of preflight checks whose failure only warns. ``lease`` lets the run proceed without its lease.
    replace_paused
        Stop a paused run of another plan, once this one is approved.
    report
        Receives each preflight warning.
    show_verdicts
        Receives the guard's verdict on each step, before the prompt.
    show_activity
        Displays a label while the preflight checks run.

    Raises
    ------
    InputError, NotApproved, PreflightFailed, Refused, CannotPlan, RunStillOpen, StaleState, Busy
        Nothing was started.
    """
    plan = handle.plan
    check_stop(plan, pause_options.until, pause_options.step)
    _require_current_state(handle, report)
    is_new = not handle.started
    skip_checks = [skip_checks] if isinstance(skip_checks, str) else list(skip_checks)
    waives_lease = LEASE_CHECK in skip_checks
    skip_checks = [name for name in skip_checks if name != LEASE_CHECK]
    phrase = offered_phrase
    if plan.empty and split_phrase(phrase or "")[0] != format_approval_phrase(plan):
        phrase = None  # a repeated command still carries the phrase of the plan that did the work
    if phrase is not None or (is_new and plan.changes and prompt is None):
        _require_phrase(split_phrase(phrase or "")[0], plan)
    if override is not None:
        _require_phrase(override, plan, "override")
    if not is_new:
        _extend_consent(handle, phrase, override)
        if waives_lease:
            _waive_lease(handle)
        return False
    if plan.changes:
        with show_activity("running the preflight checks"):
            checks = preflight(plan, handle.topology, handle.target, skip_checks)
        for line in checks.warnings:
            report(line)
        checks.require(checks.checklist.wipes)  # the phrase decides about occupied disks
        if not any(name.startswith(PLACEHOLDER_CHECK) for name in skip_checks):
            require_releases(plan, handle.target)
        with open_live_guard(handle.topology, handle.target) as guard:
            if show_verdicts is not None:
                show_verdicts({verdict.step: verdict for verdict in guard.verdicts(plan)})
            if override is None:
                guard.require_safe(plan)
        for disk in checks.blocking:
            report(f"{disk.subject}: {disk.detail if phrase else disk}")
        if phrase is None and prompt is not None:
            phrase = prompt(format_approval_phrase(plan))
        typed, wipes = split_phrase(phrase or "")
        _require_phrase(typed, plan)
        checks.require(wipes)
        require_data_consent(plan, wipes)
    if handle.target.state is not None:  # The prompt may have waited for a long time.
        _require_current_state(handle, _discard)
    if replace_paused:
        _end_paused_runs(handle)
    if waives_lease:
        _waive_lease(handle)
    _approve_and_start(handle, phrase, override, pause_options)
    return True


def _waive_lease(handle: RunHandle) -> None:
    with Workspace.locate(handle.target, handle.plan.cluster).open_journal() as journal:
        record_waiver(handle.plan, journal)


def _require_current_state(handle: RunHandle, report: LineReporter) -> None:
    """Refuse a plan that was made from an outdated copy of the state, or that must not run with offline state."""
    plan, target = handle.plan, handle.target
    handle.take_over()
    if not handle.alive and not require_current(handle.topology, target) and not handle.started:
        report(NO_LEASE_WARNING)
    if target.state is None or handle.started:
        return
    with Workspace.locate(target, plan.cluster).open_journal() as journal:
        if plan.serial != journal.next_serial():
            raise StaleState("another run has started since this plan was made: plan again")
    if not target.state.offline:
        return
    for step in plan.changes:
        if step not in plan.unreachable_steps and (refusal := describe_offline_refusal(plan, step)):
            raise StaleState(refusal)


def _require_phrase(typed: str, plan: Plan, purpose: Literal["apply", "override"] = "apply") -> None:
    expected = format_approval_phrase(plan, purpose)
    if typed.split() == expected.split():
        return
    lines = [
        f"to {purpose} this plan, type exactly: {format_whole_phrase(plan) if purpose == 'apply' else expected}"
    ]
    if typed:
        lines.insert(0, "the phrase does not match; it is mistyped, or the plan has changed")
        lines += format_data_losses(plan.losses) if purpose == "apply" else []
    raise NotApproved("\n".join(lines))


def _extend_consent(handle: RunHandle, phrase: str | None, override: str | None) -> None:
    """Record an override or more wipes for a started run, which may have found data that the plan did not show."""
    plan = handle.plan
    with Workspace.locate(handle.target, plan.cluster).open_journal() as journal:
        if phrase is not None and split_phrase(phrase)[1]:
            consume(approve(plan, phrase, journal), plan, journal, plan.run)
        if override is not None:
            consume(approve(plan, override, journal, purpose="override"), plan, journal, plan.run)


def _end_paused_runs(handle: RunHandle) -> None:
    for run in list_open_runs(handle.target, handle.plan.cluster):
        other_handle = attach(handle.target, handle.plan.cluster, run)
        if other_handle.paused:
            other_handle.end()


def _approve_and_start(
    handle: RunHandle, phrase: str | None, override: str | None, pause_options: PauseOptions
) -> None:
    plan = handle.plan
    with Workspace.locate(handle.target, plan.cluster).open_journal() as journal:
        approval = None if phrase is None else approve(plan, phrase, journal)
        override_approval = None if override is None else approve(plan, override, journal, purpose="override")
    start_or_attach(
        plan,
        handle.topology,
        handle.target,
        approval,
        override=override_approval,
        runner=handle.runner_command,
        **asdict(pause_options),
    )
