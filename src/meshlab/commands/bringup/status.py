"""The `status` command: the current run, the health of the cluster, and upcoming expiry dates.

A "run" is the execution of a provisioning plan. The default target, ``embedded``, is the local emulator.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.environment.extras import require_modules
from meshlab.base.errors import InputError
from meshlab.commands.bringup.options import select_target
from meshlab.commands.bringup.problems import find_status_problems
from meshlab.commands.options import FromCluster, Json, Kubeconfig, Spec, TargetName, Verbose
from meshlab.commands.output import load_topology, print_notice, print_result, show_activity
from meshlab.commands.screen import MIN_ROWS, format_result
from meshlab.commands.snapshot import read_state
from meshlab.commands.strict import Strict

if TYPE_CHECKING:
    from meshlab.api.live.cluster_status import ClusterStatus
    from meshlab.api.live.managed_state import ManagedState
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.status import RunStatus


def status(
    spec: Spec,
    target: TargetName = "embedded",
    follow: Annotated[
        bool,
        typer.Option(
            "--follow", help="first follow the active run, even one on another computer (read-only)"
        ),
    ] = False,
    as_json: Json = False,
    from_cluster: FromCluster = None,
    kubeconfig: Kubeconfig = None,
    verbose: Verbose = False,
    check: Annotated[
        bool, typer.Option("--check", help="exit with 1 if a service is down or cannot be read")
    ] = False,
    strict: Strict = False,
) -> None:
    """Show the current run and the cluster's health. Example: `meshlab status cluster.yaml`

    Exits with 1 if the last run has failed or was interrupted.
    """
    from meshlab.api.live.assessment import TIMEOUT_S
    from meshlab.api.live.binding import Binding
    from meshlab.api.live.cluster_status import ClusterStatus
    from meshlab.api.live.managed_state import read_chain_state
    from meshlab.provision.run.remote_runs import follow_remote_run

    topology = load_topology(spec)
    live_target = select_target(topology, target, kubeconfig, from_cluster)
    next_command = ["meshlab", "advise", str(spec), "--target", target]
    if from_cluster is not None or kubeconfig is not None:
        next_command = ["meshlab", "triage", "--from-cluster", *([from_cluster] if from_cluster else [])]
        next_command += ["--kubeconfig", str(kubeconfig)] if kubeconfig else []
        if live_target.state is None and not Binding(live_target).has_deployed(topology):
            snapshot = read_state(topology, live_target)
            report = ClusterStatus(
                topology, snapshot, read_chain_state(topology, live_target, snapshot, TIMEOUT_S)
            )
            print_result(report.to_dict(), as_json, _format_status(report, next_command, verbose))
            find_status_problems(report, topology, check=check).exit_if_any(strict=strict)
            return
    require_modules("boto3", "grpc")
    if follow:
        for line in follow_remote_run(topology, live_target):
            print_notice(line)
    with show_activity(f"querying the machines of {topology.name}"):
        report = Binding(live_target).status(topology)
    assert report.managed is not None
    if report.managed.local_error:
        raise report.managed.local_error
    notes = report._list_notes(lambda request: request.format_command(str(spec), target))
    runs = _format_runs(report.managed, topology, spec, live_target, target)
    is_run_open = report.managed.remote_run or (report.managed.run and report.managed.run.open)
    opening, closing = (runs, []) if is_run_open else ([], runs)
    if report.machines is None and live_target.clients is None:
        opening.append(
            "cannot check the machines: no credentials are stored here; bring up or import the cluster first"
        )
    text = _format_status(report, next_command, verbose, notes=notes, opening=opening, closing=closing)
    print_result(report.to_dict(), as_json, text)
    find_status_problems(report, topology, check=check).exit_if_any(strict=strict)


def _format_runs(
    managed: ManagedState, topology: Topology, spec: Path, live_target: Target, target: str
) -> list[str]:
    """Describe the local run with the way to resume it, and any run on another computer."""
    from meshlab.provision.request import PlanRequest
    from meshlab.provision.state.workspace import ClientsRequired
    from meshlab.provision.systems.workloads import is_workloads_plan

    run = managed.run
    if run is None:
        lines = [f"no run of {topology.name} on {live_target.name} is recorded on this computer"]
    else:
        lines = [
            run.describe()
            + (f"; approved by {run.approved_by}" if run.approved_by and live_target.state else "")
        ]
    is_running = run is not None and run.alive and not (run.held or run.paused)
    if run is not None and run.open and not (is_running or managed.state_problem or run.remote_runner):
        lines += run.format_pause_notes()
        if is_workloads_plan(run.plan):
            command = PlanRequest.from_plan(run.plan, topology).format_command(str(spec), target)
            lines.append(f"to continue: {command}, with your --kubeconfig or --context if the run used one")
        elif run.in_process and live_target.state is None:
            lines.append(str(ClientsRequired(run.plan.run)))
        else:
            lines.append(_format_resume_hint(run.plan, spec, live_target, target, _format_stop_options(run)))
    has_died = live_target.state is not None and run is not None and not run.remote_runner
    if managed.remote_run and not has_died:
        lines.append(managed.remote_run)
    return lines


def _format_stop_options(run_status: RunStatus) -> str:
    """Return the options that keep the stop points which the run has not reached yet."""
    from meshlab.provision.run.stops import StopPoints

    until = run_status.stops.until
    options = (
        f" --until {until}"
        if until and StopPoints(until).allowed_steps(run_status.plan, run_status.completed_steps)
        else ""
    )
    return options + (" --pause-before-irreversible" if run_status.stops.before_irreversible else "")


def _format_resume_hint(
    plan: Plan, spec: Path, live_target: Target, target: str, stop_options: str = ""
) -> str:
    """Suggest the command that resumes exactly this run, with the current spec or the copy saved at its start."""
    from meshlab.model.spec import load
    from meshlab.provision.plan.builder import CannotPlan, Mode
    from meshlab.provision.request import PlanRequest
    from meshlab.provision.run.kept_versions import with_running_versions
    from meshlab.provision.state.workspace import Workspace

    request = PlanRequest()
    mode: Mode = "omni" if plan.mode == "omni" else "direct"
    for file in (spec, Workspace.ensure(live_target, plan.cluster).run(plan.run).topology):
        with suppress(InputError, CannotPlan):  # the saved copy may no longer be a valid spec
            topology = with_running_versions(load(file), live_target)
            request = PlanRequest.from_plan(plan, topology)
            if request.plan(topology, live_target, mode, compare_live=False).run == plan.run:
                return f"to continue: {request.format_command(str(file), target)}{stop_options}"
    return (
        "this run cannot be resumed here if the cluster or meshlab has changed since, or if Python started it:"
        f" `{request.format_command(str(spec), target)}` then makes a new plan"
    )


def _format_status(
    report: ClusterStatus,
    next_command: Sequence[str],
    verbose: bool,
    *,
    notes: Sequence[str] | None = None,
    opening: Sequence[str] = (),
    closing: Sequence[str] = (),
) -> str:
    """Show the report, whose notes take precedence over the components that are up. A failure adds `next_command`."""
    states = [report[name].state for name in report if report[name].state not in ("up", "not-built")]
    if any(state != "unknown" for state in states):
        closing = [*closing, f"Next: {shlex.join(next_command)}"]
    return format_result(
        report,
        verbose=verbose,
        notes=notes,
        opening=opening,
        closing=closing,
        min_rows=min(len(states), MIN_ROWS),
    )
