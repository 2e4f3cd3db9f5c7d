"""The `plan`, `apply` and `destroy` commands, which preview and make changes to live systems.

The default target, ``embedded``, is the local emulator. A "verdict" is the quorum guard's decision on whether
etcd and Vault keep a majority during a step. The maintenance options look unused because `_build_request` reads
them from ``locals()``.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, fields, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from meshlab.base.environment.extras import MissingExtra
from meshlab.base.errors import InputError, MeshlabError
from meshlab.base.folders import add_files
from meshlab.base.messages.sanitize import join_truncated
from meshlab.commands.bringup import options, plan_text
from meshlab.commands.bringup.plan_text import exact_refusals, fill_in_commands
from meshlab.commands.bringup.problems import find_plan_problems, find_run_problems
from meshlab.commands.options import Json, Overwrite, Spec, TargetName, Verbose
from meshlab.commands.output import (
    ensure_writable,
    load_topology,
    print_notice,
    print_result,
    show_activity,
    update_status_line,
    write_figure,
)
from meshlab.commands.strict import Strict

if TYPE_CHECKING:
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.plan.builder import Mode
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.request import PlanRequest
    from meshlab.provision.run.attach import RunHandle
    from meshlab.provision.run.start import PauseOptions


class _RunControls(NamedTuple):
    """The options of `apply` and `destroy` that steer a run."""

    override: str | None = None
    pause: PauseOptions | None = None
    verbose: bool = False
    skip_checks: Sequence[str] | None = None


def plan(
    spec: Spec,
    named_target: options.PlanTarget = None,
    reboot: options.Reboot = None,
    upgrade: options.Upgrade = None,
    retire: options.Retire = None,
    recover: options.Recover = None,
    lost: options.Lost = None,
    snapshot: options.Snapshot = None,
    rekey: options.Rekey = None,
    migrate_seal: options.MigrateSeal = False,
    rotate_ca: options.RotateCa = None,
    rotate_jwt: options.RotateJwt = False,
    defragment: options.Defragment = False,
    repair_members: options.RepairMembers = False,
    sync_clocks: options.SyncClocks = False,
    wipe_ephemeral: options.WipeEphemeral = None,
    destroy: Annotated[
        bool, typer.Option("--destroy", help="preview `meshlab destroy`: delete the cluster and its data")
    ] = False,
    leave_out: options.LeaveOut = None,
    mode: options.ProvisioningMode = None,
    every: Annotated[bool, typer.Option("--all", help="show unchanged steps and full diffs")] = False,
    why: Annotated[bool, typer.Option("--why", help="show the reason for each step")] = False,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="file for the plan; with --policy, a directory")
    ] = None,
    graph: Annotated[Path | None, typer.Option(help="write the step dependency graph as a PNG")] = None,
    policy: Annotated[
        bool, typer.Option("--policy", help="show only the IAM, RBAC and Vault policies that the plan needs")
    ] = False,
    as_json: Json = False,
    aws_only: options.AwsOnly = False,
    adopt: options.Adopt = False,
    installer_image: options.InstallerImage = None,
    drain: options.Drain = None,
    only: options.Only = None,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
    verbose: Verbose = False,
    offline: options.Offline = False,
    resync: options.Resync = None,
    strict: Strict = False,
    overwrite: Overwrite = False,
) -> None:
    """Preview a bring-up or maintenance operation without changing anything.

    Example: `meshlab plan cluster.yaml`, `meshlab plan reference --reboot master-2`

    Without a target or a running emulator, the plan is an offline preview, which cannot be approved.
    Exits with 2 if the plan is refused, and with 1 if its run has failed or was interrupted.
    """
    from meshlab.live.target import NoTarget
    from meshlab.provision.drain_preview import preview_drains
    from meshlab.provision.guard.guard import Guard
    from meshlab.provision.guard.live_membership import evaluate_plan
    from meshlab.provision.notices import (
        describe_unreachable_steps,
        format_approval_notices,
        format_destroy_notices,
    )
    from meshlab.provision.plan.preview import build_step_rows, summarize_plan
    from meshlab.provision.protection.prediction import predict_interruptions
    from meshlab.provision.run.applied_spec import find_spec_edits
    from meshlab.provision.run.approval_summary import format_approval_summary, format_cautions
    from meshlab.provision.run.change_summary import list_plan_changes
    from meshlab.provision.run.kept_versions import with_running_versions
    from meshlab.provision.run.status import read_run_status
    from meshlab.provision.run.user_steps import format_edit_notices, format_user_steps, list_user_steps
    from meshlab.provision.systems.operations import create_operation
    from meshlab.provision.systems.permissions import format_permissions

    request = _build_request(locals())
    topology = load_topology(spec)
    target = "embedded" if named_target is None else named_target
    try:
        live_target = options.select_target(topology, target, kubeconfig, context, offline)
    except NoTarget, MissingExtra:
        # A cluster that the user has named is never replaced by a preview.
        if (named_target, kubeconfig, context) != (None, None, None) or offline or not request.has_preview:
            raise
        live_target = None
    command = request.format_command(str(spec), target, kubeconfig=kubeconfig, context=context)
    command += " --offline" if offline else ""
    fill_in = partial(fill_in_commands, spec=spec, target=target, kubeconfig=kubeconfig, context=context)
    ensure_writable(None if policy else output)
    ensure_writable(graph)
    if policy and (graph or strict):
        option = "--graph" if graph else "--strict"
        raise InputError.single(option, "cannot be combined with --policy", "use only one of them")
    if policy:
        _output_policies(request, topology, live_target, mode, output, as_json=as_json, overwrite=overwrite)
        return
    with exact_refusals(fill_in):
        if live_target is None:
            run_plan = request.preview(topology, mode)
            step_verdicts = {verdict.step: verdict for verdict in Guard(topology).verdicts(run_plan)}
            run_status = None
        else:
            with show_activity(f"reading the state of {live_target.name}"):
                topology = topology if request.destroy else with_running_versions(topology, live_target)
                run_plan = request.plan(topology, live_target, mode)
                step_verdicts = evaluate_plan(run_plan, topology, live_target)
            run_status = read_run_status(live_target, topology.name)
    open_run = (
        run_status
        if run_status is not None and run_status.open and run_status.plan.run == run_plan.run
        else None
    )
    if output:
        run_plan.save(output)
        print_notice(f"wrote {output}")
    if graph:
        from meshlab.views.plots.steps import plot_steps

        write_figure(graph, plot_steps(run_plan), "png")
        print_notice(f"wrote {graph}")
    step_rows = build_step_rows(
        run_plan,
        {name: verdict.to_dict() for name, verdict in step_verdicts.items()},
        open_run.steps if open_run else None,
    )
    step_rows = [
        row | {"rights": format_permissions(create_operation(run_plan[row["step"]]).permissions())}
        for row in step_rows
    ]
    spec_edits = find_spec_edits(run_plan, topology, live_target)
    user_steps = [
        replace(item, command=fill_in(item.command))
        for item in list_user_steps(run_plan, topology, spec_edits)
    ]
    completed_steps = open_run.completed_steps if open_run else ()
    headline, *details = format_approval_summary(
        run_plan, step_verdicts, spec_edits, show_all=every, completed_steps=completed_steps
    ).splitlines()
    if run_plan.empty:
        headline = summarize_plan(run_plan, has_user_steps=bool(user_steps))
        details = format_cautions(run_plan)
    refused = [name for name, verdict in step_verdicts.items() if verdict.ruling == "refused"]
    if live_target is None:
        headline = plan_text.format_preview_headline(run_plan)
        next_actions = [plan_text.PREVIEW_NOTE]
    else:
        next_actions = plan_text.format_approval_hint(run_plan, command, open_run is not None, bool(refused))
    if refused:
        headline += f"\nREFUSED: {join_truncated(refused, 3)} would endanger a quorum."
    lists_steps = verbose or every or why
    if lists_steps:
        details += [f"also lost: {loss}" for loss in run_plan.losses if f"  {loss}" not in details]
        details.insert(0, plan_text.format_steps(run_plan, step_rows, show_all=every, show_reasons=why))
    text = "\n".join(
        [
            *plan_text.format_run_status(run_status),
            *([plan_text.STORED_PLAN_NOTE] if open_run else []),
            headline,
            *details,
            *describe_unreachable_steps(run_plan),
            *format_approval_notices(run_plan, topology),
            *format_destroy_notices(run_plan, request.leave_out),
            *format_edit_notices(topology, spec_edits),
            *format_user_steps(user_steps),
            *next_actions,
            *([] if lists_steps or run_plan.empty else ["--verbose shows each step with its id."]),
        ]
    )
    document = _build_plan_document(run_plan, step_rows, is_preview=live_target is None)
    document["changes"] = list(map(asdict, list_plan_changes(run_plan, spec_edits)))
    document["restart_causes"] = list(map(asdict, spec_edits.restart_causes))
    document["user_steps"] = list(map(asdict, user_steps))
    if as_json and (node_drains := preview_drains(run_plan, topology)):
        document["drains"] = [node_drain.to_dict() for node_drain in node_drains]
    interruptions = predict_interruptions(run_plan, topology) if as_json else []
    if interruptions or "drains" in document:
        document["interruptions"] = list(map(asdict, interruptions))
    print_result(document, as_json, fill_in(text))
    problems = find_plan_problems(run_plan, refused, run_status, is_preview=live_target is None)
    problems.exit_if_any(strict=strict)


def apply(
    spec: Spec,
    target: TargetName = "embedded",
    reboot: options.Reboot = None,
    upgrade: options.Upgrade = None,
    retire: options.Retire = None,
    recover: options.Recover = None,
    lost: options.Lost = None,
    snapshot: options.Snapshot = None,
    rekey: options.Rekey = None,
    migrate_seal: options.MigrateSeal = False,
    rotate_ca: options.RotateCa = None,
    rotate_jwt: options.RotateJwt = False,
    defragment: options.Defragment = False,
    repair_members: options.RepairMembers = False,
    sync_clocks: options.SyncClocks = False,
    wipe_ephemeral: options.WipeEphemeral = None,
    mode: options.ProvisioningMode = None,
    approve: options.Approve = None,
    override: options.Override = None,
    yes: options.Yes = False,
    as_json: Json = False,
    until: options.Until = None,
    step: options.OneStep = False,
    pause_before_irreversible: options.PauseBeforeIrreversible = False,
    verbose: Verbose = False,
    skip_check: options.SkipCheck = None,
    adopt: options.Adopt = False,
    installer_image: options.InstallerImage = None,
    drain: options.Drain = None,
    only: options.Only = None,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
    offline: options.Offline = False,
    resync: options.Resync = None,
    strict: Strict = False,
) -> None:
    """Bring up the cluster, run a maintenance operation, or resume a run.

    Example: `meshlab apply cluster.yaml --yes`

    Shows a summary of the plan and asks for confirmation; scripts use `--approve` or `--yes`. Ctrl-C pauses the run,
    and the same command resumes it. With `--until` or `--step` it pauses there and exits with 0.

    A new bring-up first runs the checks of `meshlab doctor`. To install over an occupied disk, add `wipe DISK` to the
    phrase, with the name that `doctor` prints; `--yes` never does that.
    """
    from meshlab.provision.notices import format_approval_notices
    from meshlab.provision.run.kept_versions import with_running_versions
    from meshlab.provision.run.start import PauseOptions
    from meshlab.provision.systems.verify import format_verdict, list_skipped_steps

    request = _build_request(locals())
    topology = load_topology(spec)
    live_target = options.select_target(topology, target, kubeconfig, context, offline)
    command = request.format_command(str(spec), target, kubeconfig=kubeconfig, context=context)
    command += " --offline" if offline else ""
    fill_in = partial(fill_in_commands, spec=spec, target=target, kubeconfig=kubeconfig, context=context)
    with show_activity(f"reading the state of {live_target.name}"), exact_refusals(fill_in):
        topology = with_running_versions(topology, live_target)
        run_plan = request.plan(topology, live_target, mode)
    notices = list(map(fill_in, format_approval_notices(run_plan, topology)))
    pause = PauseOptions(until, step, pause_before_irreversible)
    controls = _RunControls(override, pause, verbose, skip_check)
    run = _execute_plan(run_plan, topology, live_target, approve, yes, controls=controls, notices=notices)
    verification = format_verdict(run.results())
    message = f"{run.plan.title}: done, {len(run.plan)} steps"
    if verification:
        message += f", {verification}"
    if request.retire:
        message += (
            f"; now delete {', '.join(request.retire)} from the spec or describe its replacement there, and run"
            " `meshlab apply`"
        )
    elif request.migrate_seal:
        message += (
            "; now run `meshlab apply`, so that future control-plane nodes use the new seal type of Vault"
        )
    elif adopt:
        message += "; now run `meshlab plan` to see what the spec would change"
    if offline:
        message += "; run `meshlab share` when the bucket is reachable again"
    message = "\n".join([message, *map(str, run.plan.unchecked), *list_skipped_steps(run.results())])
    _print_outcome(run, command, as_json, fill_in(message), strict, fill_in=fill_in)


def destroy(
    spec: Spec,
    target: TargetName = "embedded",
    mode: options.ProvisioningMode = None,
    approve: options.Approve = None,
    override: options.Override = None,
    leave_out: options.LeaveOut = None,
    yes: options.Yes = False,
    as_json: Json = False,
    until: options.Until = None,
    step: options.OneStep = False,
    pause_before_irreversible: options.PauseBeforeIrreversible = False,
    verbose: Verbose = False,
    aws_only: options.AwsOnly = False,
    only: options.Only = None,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
    strict: Strict = False,
    skip_check: options.SkipCheck = None,
) -> None:
    """Permanently delete the cluster and its data. Example: `meshlab destroy cluster.yaml --yes`

    Deletes the cloud instances and their disks, and wipes STATE and EPHEMERAL (config, keys, etcd data) on bare metal.
    In direct mode, bare-metal user volumes are kept. Asks for confirmation first, and verifies the removal.
    """
    from meshlab.provision.notices import (
        describe_remaining_resources,
        format_approval_notices,
        format_destroy_notices,
    )
    from meshlab.provision.run.start import PauseOptions
    from meshlab.provision.systems.workloads import describe_kept_namespaces, is_workloads_plan

    request = _build_request(locals() | {"destroy": True})
    topology = load_topology(spec)
    live_target = options.select_target(topology, target, kubeconfig, context)
    command = request.format_command(str(spec), target, kubeconfig=kubeconfig, context=context)
    with show_activity(f"reading the state of {live_target.name}"):
        run_plan = request.plan(topology, live_target, mode)
    notices = format_approval_notices(run_plan, topology) if is_workloads_plan(run_plan) else []
    notices += format_destroy_notices(run_plan, request.leave_out)
    pause = PauseOptions(until, step, pause_before_irreversible)
    controls = _RunControls(override, pause, verbose, skip_check)
    run = _execute_plan(run_plan, topology, live_target, approve, yes, controls=controls, notices=notices)
    subject = "workloads" if is_workloads_plan(run_plan) else "cluster"
    lines = [
        "done: AWS resources deleted" if aws_only else f"done: {subject} destroyed",
        *describe_kept_namespaces(run.results()),
        *describe_remaining_resources(run_plan),
    ]
    _print_outcome(run, command, as_json, "\n".join(lines), strict)


def _build_request(arguments: dict[str, Any]) -> PlanRequest:
    """Build the request from a command's arguments, which are named after its fields."""
    from meshlab.provision.request import PlanRequest

    values = {field.name: arguments[field.name] for field in fields(PlanRequest) if arguments.get(field.name)}
    values |= {name: tuple(value) for name, value in values.items() if isinstance(value, list)}
    values["drain"] = arguments.get("drain")  # False differs from the default
    return PlanRequest(**values)


def bring_up(spec: Path, target: Target, verbose: bool = False) -> RunHandle:
    """Plan, approve and apply the bring-up of an emulated cluster, for `emulate up --cluster`."""
    from meshlab.provision.bringup import plan_bringup
    from meshlab.provision.run.kept_versions import with_running_versions

    topology = with_running_versions(load_topology(spec), target)
    controls = _RunControls(verbose=verbose)
    return _execute_plan(plan_bringup(topology, target), topology, target, None, yes=True, controls=controls)


def _build_plan_document(run_plan: Plan, rows: list[dict[str, Any]], *, is_preview: bool) -> dict[str, Any]:
    from meshlab.provision.state.approval import format_approval_phrase

    return {
        **_mask_access_urls(run_plan.to_dict()),
        "hash": run_plan.hash,
        "approve": None if is_preview else format_approval_phrase(run_plan),
        "last_copies": list(run_plan.last_copies),
        "revision_unchecked": run_plan.is_revision_unchecked,
        "unchecked": list(map(asdict, run_plan.unchecked)),
        "rows": rows,
    }


def _mask_access_urls(value: Any) -> Any:
    """Hide the login and query of each value that is a URL, such as an archive's. Scripts and files stay whole."""
    from meshlab.provision.systems.kubernetes.list_entries import mask_urls

    if isinstance(value, Mapping):
        return {key: _mask_access_urls(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return list(map(_mask_access_urls, value))
    is_url = isinstance(value, str) and re.fullmatch(r"(--[\w.-]+=)?https?://\S+", value, re.IGNORECASE)
    return mask_urls(value) if is_url else value


def _output_policies(
    request: PlanRequest,
    topology: Topology,
    live_target: Target | None,
    mode: Mode | None,
    folder: Path | None,
    *,
    as_json: bool,
    overwrite: bool,
) -> None:
    from meshlab.live.target_lookup import target_for
    from meshlab.provision.export.policies import export_policies

    if live_target is None:
        files = export_policies(
            request.preview(topology, mode), topology, target_for("live", topology).region
        )
    else:
        run_plan = request.plan(topology, live_target, mode, compare_live=False)
        files = export_policies(run_plan, topology, live_target.region, live_target.state)
    if folder is None:
        print_result(
            files, as_json, "\n".join(f"==> {name} <==\n{text}" for name, text in files.items()).rstrip()
        )
        return
    add_files(folder, files, overwrite=overwrite)
    print_result(files, as_json, f"wrote {', '.join(str(folder / name) for name in files)}")


def _execute_plan(
    run_plan: Plan,
    topology: Topology,
    target: Target,
    given_phrase: str | None,
    yes: bool,
    controls: _RunControls = _RunControls(),
    notices: Sequence[str] = (),
) -> RunHandle:
    """Show the changes and `notices`, get approval from ``--approve``, ``--yes`` or a prompt, and run the plan."""
    from meshlab.provision.run.applied_spec import find_spec_edits
    from meshlab.provision.run.approval_summary import format_cautions, format_changes, format_verdicts
    from meshlab.provision.run.attach import RunHandle
    from meshlab.provision.run.interactive import run_interactively
    from meshlab.provision.run.user_steps import format_edit_notices
    from meshlab.provision.state.backups import describe_outdated_backup
    from meshlab.provision.state.workspace import Workspace

    def print_lines(*lines: str) -> None:
        for line in lines:
            print_notice(line)

    has_started = RunHandle(run_plan, topology, target).started
    spec_edits = find_spec_edits(run_plan, topology, target)
    if not (has_started or run_plan.empty):
        print_lines(*format_changes(run_plan, spec_edits))
    print_lines(*notices, *format_edit_notices(topology, spec_edits))
    try:
        return run_interactively(
            run_plan,
            topology,
            target,
            lambda phrase: _ask_for_approval(target, yes, phrase),
            print_notice,
            override=controls.override,
            show_verdicts=lambda verdicts: print_lines(
                *format_verdicts(verdicts), *format_cautions(run_plan)
            ),
            pause_options=controls.pause,
            draw_status=None if controls.verbose else update_status_line,
            offered_phrase=given_phrase,
            skip_checks=controls.skip_checks or (),
            show_activity=show_activity,
        )
    finally:  # A run that fails may also have created keys.
        with suppress(MeshlabError):
            if reminder := describe_outdated_backup(Workspace.locate(target, run_plan.cluster)):
                print_notice(reminder)


def _ask_for_approval(target: Target, yes: bool, required_phrase: str) -> str:
    if yes:
        if target.real:
            raise InputError.single(
                "--yes", "a real cluster requires the confirmation phrase", f'--approve "{required_phrase}"'
            )
        return required_phrase
    command = required_phrase.split()[0]
    if not sys.stdin.isatty():
        raise InputError.single(
            command,
            "the plan needs approval",
            f'approve with --approve "{required_phrase}"',
        )
    options_hint = "with --destroy" if command == "destroy" else "with the same options"
    print_notice(
        f"for details, run `meshlab plan --verbose` {options_hint}; to approve, type: {required_phrase}"
    )
    return input("> ")


def _print_outcome(
    run: RunHandle,
    command: str,
    as_json: bool,
    success_message: str,
    strict: bool,
    fill_in: Callable[[str], str] = str,
) -> None:
    """Print how the run ended, or where it is paused and how to continue it."""
    from meshlab.provision.protection.summary import format_observed_interruptions
    from meshlab.provision.run.user_steps import format_user_steps, list_steps_after_run
    from meshlab.provision.state.backups import describe_outdated_backup
    from meshlab.provision.systems import verify
    from meshlab.provision.systems.chains.addresses import describe_addresses

    run_status = run.read_status()
    state = run_status.to_dict()
    keys = (
        "run",
        "outcome",
        "steps",
        "paused",
        "pause_reason",
        "next_step",
        "warnings",
        "billing",
        "remains",
    )
    document = {key: state[key] for key in keys} | {"timeline": run.timeline().to_dict()}
    document["checks"] = verify.list_checks(verify.get_report(run.results()))
    document["unchecked"] = list(map(asdict, run.plan.unchecked))
    if interruptions := run.interruptions():
        document["interruptions"] = list(map(asdict, interruptions))
    if addresses := verify.get_chain_addresses(run.results()):
        document["chain_addresses"] = addresses
    user_steps = [replace(item, command=fill_in(item.command)) for item in list_steps_after_run(run)]
    document["user_steps"] = list(map(asdict, user_steps))
    done_lines = [
        *describe_addresses(addresses),
        success_message,
        *format_observed_interruptions(interruptions),
        *format_user_steps(user_steps),
    ]
    pause_lines = [
        *plan_text.format_run_status(run_status),
        f"to continue: {command} (add --step or --until STEP to pause again)",
    ]
    reminder = describe_outdated_backup(run_status.workspace) if run_status.workspace else ""
    document["outdated_backup"] = reminder or None
    print_result(document, as_json, "\n".join(pause_lines if run_status.open else done_lines))
    find_run_problems(run_status, run.results()).exit_if_any(strict=strict)
