"""Find the problems that set the exit code of `status`, `plan`, `apply` and `destroy`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from meshlab.commands.strict import Problems

if TYPE_CHECKING:
    from meshlab.api.live.cluster_status import ClusterStatus
    from meshlab.api.live.managed_state import ManagedState
    from meshlab.model import Topology
    from meshlab.provision.plan.outcome import Result
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.status import RunStatus

_UNCHECKED_REVISION = "the state's revision"


def find_status_problems(report: ClusterStatus, topology: Topology, *, check: bool) -> Problems:
    """Return a cluster's current problems. Warnings about the future, such as a coming fork, do not count.

    With `check`, a service that is down or cannot be read is a failure.
    """
    problems = Problems()
    workloads = {workload.name for workload in (*topology.workloads, *topology.applications)}
    for name in report:
        state = report[name].state
        # `failing_services` leaves out the workloads that need not run now, such as jobs.
        is_in_order = name in workloads and name not in report.failing_services and state != "degraded"
        if state == "up" or is_in_order:
            continue
        if check and name in report.failing_services:
            entries = problems.failed
        else:
            entries = problems.unchecked if state == "unknown" else problems.unhealthy
        entries.append(f"{name} ({state})")
    problems.unhealthy.extend(f"{group} (alarm)" for group in report.alarms)
    problems.unchecked.extend(report.coverage_notes)
    if report.managed:
        _add_managed_problems(problems, report.managed)
    return problems


def _add_managed_problems(problems: Problems, managed: ManagedState) -> None:
    from meshlab.model.chains.states import ReplicaState

    for pod, sync in managed.chain_sync.items():
        if sync.is_synced:
            continue
        is_unread = sync.lag_s is None and sync.download is None and sync.state is ReplicaState.UNKNOWN
        entries = problems.unchecked if is_unread else problems.unhealthy
        entries.append(f"{pod} ({sync.describe()})")
    _add_stopped_run(problems, managed.run)
    if managed.state_problem or managed.is_revision_unchecked:
        problems.unchecked.append(_UNCHECKED_REVISION)
    # Without shared state, only the other computer's journal has the outcome of its run.
    is_remote_run_known = managed.run is not None and managed.run.remote_runner
    if managed.remote_run and not is_remote_run_known:
        problems.unchecked.append("a run on another computer")


def find_plan_problems(
    plan: Plan, refused_steps: Sequence[str], run: RunStatus | None, *, is_preview: bool
) -> Problems:
    """Return why a plan may not run to its end. Changes are no problem. `run` is the cluster's latest run."""
    unchecked = [item.name for item in plan.unchecked]
    unchecked.extend(step.id for step in plan.unreachable_steps)
    unchecked.extend(plan.unlooked)
    unchecked.extend(step.id for step in plan if step.declaration.config.is_unchecked)
    if plan.is_revision_unchecked:
        unchecked.append(_UNCHECKED_REVISION)
    problems = Problems(
        refused=list(refused_steps),
        unhealthy=_list_unmet_waits(plan),
        unchecked=["the live cluster"] if is_preview else list(dict.fromkeys(unchecked)),
    )
    if run is None or run.plan.run == plan.run:
        _add_stopped_run(problems, run)
    elif _is_stopped(run):  # A rollback or a recovery follows a failed run, and has not failed itself.
        problems.unhealthy.append(_name_run(run))
    return problems


def _list_unmet_waits(plan: Plan) -> list[str]:
    """Return the steps that wait for something which the plan does not repair, such as a crashing replica."""
    from meshlab.provision.plan.plan import Action

    waits = [step.id for step in plan if plan.actions.get(step.id) is Action.WAIT]
    changes = {step.id for step in plan.changes}.difference(waits)
    return [f"{step} (waiting)" for step in waits if changes.isdisjoint(plan.ancestors(step))]


def find_run_problems(run: RunStatus, results: Mapping[str, Result]) -> Problems:
    """Return the problems of a run that ended without an error. `results` has each step's result."""
    from meshlab.provision.systems import verify

    problems = Problems()
    # The command's own options ask for these pauses. Any other comes from `meshlab pause`.
    is_at_stop_point = run.pause_reason in ("stop-point", "irreversible")
    if run.state != "done" and not is_at_stop_point:
        problems.failed.append(_name_run(run))
    for check in verify.list_checks(verify.get_report(results)):
        if check["status"] == "failed":  # A required check would have failed the run.
            problems.unhealthy.append(check["claim"])
        elif check["status"] == "not run":
            problems.unchecked.append(check["claim"])
    problems.unchecked.extend(item.name for item in run.plan.unchecked)
    problems.unchecked.extend(step for step, result in results.items() if result.unchecked_reason)
    return problems


def _is_stopped(run: RunStatus) -> bool:
    """Return whether a run is unfinished and nothing advances it: it has failed, or is interrupted or paused."""
    return run.open and run.state != "running"


def _add_stopped_run(problems: Problems, run: RunStatus | None) -> None:
    """Add a stopped run as a failure, unless an operator has paused it."""
    if run is None or not _is_stopped(run):
        return
    is_paused = not run.outcome.final and (run.paused or run.held)
    entries = problems.unhealthy if is_paused else problems.failed
    entries.append(_name_run(run))


def _name_run(run: RunStatus) -> str:
    return f"run {run.plan.run} ({run.state})"
