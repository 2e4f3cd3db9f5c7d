"""The `plan`, `apply` and `destroy` commands, which preview and make changes to live systems."""

from __future__ import annotations

import sys
from dataclasses import fields
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.bringup import options, shown
from meshlab.commands.bringup.asked import Asked
from meshlab.commands.output import (
    Json,
    Spec,
    TargetName,
    Verbose,
    answer,
    one_line,
    ready,
    say,
    target_of,
    topology_of,
    working,
    write,
    writing,
)
from meshlab.model.errors import InputError

if TYPE_CHECKING:
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.doctor.preflight import Preflight
    from meshlab.provision.guard.rule import Verdict
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.attach import Attached
    from meshlab.provision.run.drive import Pace


def plan(
    spec: Spec,
    target: TargetName = "embedded",
    reboot: options.Reboot = None,
    upgrade: options.Upgrade = None,
    retire: options.Retire = None,
    recover: options.Recover = None,
    lost: options.Lost = None,
    snapshot: options.Snapshot = None,
    rekey: options.Rekey = None,
    reseal: options.Reseal = False,
    rotate_ca: options.RotateCa = None,
    rotate_jwt: options.RotateJwt = False,
    save: options.Save = None,
    defragment: options.Defragment = False,
    mend_members: options.MendMembers = False,
    mend_clocks: options.MendClocks = False,
    make_room: options.MakeRoom = None,
    destroy: Annotated[
        bool, typer.Option("--destroy", help="preview `meshlab destroy`: delete the cluster and its data")
    ] = False,
    leave_out: options.LeaveOut = None,
    mode: options.By = None,
    every: Annotated[bool, typer.Option("--all", help="show unchanged steps and full diffs")] = False,
    why: Annotated[bool, typer.Option("--why", help="show the reason for each step")] = False,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="file for the plan; with --policy, a directory")
    ] = None,
    graph: Annotated[
        Path | None, typer.Option("--graph", help="write the step dependency graph as a PNG")
    ] = None,
    policy: Annotated[
        bool, typer.Option("--policy", help="show only the IAM, RBAC and Vault policies that the plan needs")
    ] = False,
    as_json: Json = False,
    aws_only: options.AwsOnly = False,
    adopt: options.Adopt = False,
    installer_image: options.InstallerImage = None,
) -> None:
    """Preview a bring-up or maintenance operation without changing anything.

    Example: `meshlab plan cluster.yaml`, `meshlab plan reference --reboot master-2`
    """
    from meshlab.provision.drain_preview import preview_drains
    from meshlab.provision.guard.observed import verdicts
    from meshlab.provision.plan.preview import rows, summary
    from meshlab.provision.run.brief import cautions
    from meshlab.provision.run.status import standing
    from meshlab.provision.systems.operations import operation_for
    from meshlab.provision.systems.permissions import told

    request = _request(locals())
    topology = topology_of(spec)
    live_target = target_of(target, topology)
    ready(output, folder=policy)
    ready(graph)
    if graph and policy:
        raise InputError.single("--graph", "cannot be combined with --policy", "use only one of them")
    if policy:
        _policies(
            request.plan(topology, live_target, mode, looked=False), topology, live_target, output, as_json
        )
        return
    with working(f"reading the state of {live_target.name}"):
        run_plan = request.plan(topology, live_target, mode)
        step_verdicts = verdicts(run_plan, topology, live_target)
    run_status = standing(live_target, topology.name)
    open_run = (
        run_status
        if run_status is not None and run_status.open and run_status.plan.run == run_plan.run
        else None
    )
    if output:
        with writing(output):
            run_plan.save(output)
        say(f"wrote {output}")
    if graph:
        from meshlab.views.plots.steps import plot_steps

        with writing(graph):
            plot_steps(run_plan).savefig(graph, dpi=130, format="png")
        say(f"wrote {graph}")
    step_rows = rows(
        run_plan,
        {name: verdict.to_dict() for name, verdict in step_verdicts.items()},
        open_run.steps if open_run else None,
    )
    step_rows = [row | {"rights": told(operation_for(run_plan[row["step"]]).rights())} for row in step_rows]
    text = "\n".join(
        [
            *shown.standing(run_status),
            summary(run_plan),
            shown.steps(run_plan, step_rows, every=every, why=why),
            *shown.diffs(run_plan, step_rows, every=every),
            *shown.unseen(run_plan),
            *shown.passed_over(run_plan, topology),
            *cautions(run_plan),
            *_refused(run_plan, step_verdicts),
            *shown.left_out(run_plan, request.leave_out),
            _how_to_approve(run_plan, request.command(str(spec), target), open_run is not None),
        ]
    )
    drains = [drain.to_dict() for drain in preview_drains(run_plan, topology)] if as_json else []
    answer(_document(run_plan, step_rows) | ({"drains": drains} if drains else {}), as_json, text)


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
    reseal: options.Reseal = False,
    rotate_ca: options.RotateCa = None,
    rotate_jwt: options.RotateJwt = False,
    save: options.Save = None,
    defragment: options.Defragment = False,
    mend_members: options.MendMembers = False,
    mend_clocks: options.MendClocks = False,
    make_room: options.MakeRoom = None,
    mode: options.By = None,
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
) -> None:
    """Bring up the cluster, run a maintenance operation, or resume a run.

    Example: `meshlab apply cluster.yaml --yes`

    Shows a summary of the plan and asks for confirmation; scripts use `--approve` or `--yes`. Ctrl-C pauses the run,
    and the same command resumes it. With `--until` or `--step` it pauses there and exits with 0.

    A new bring-up first runs the checks of `meshlab doctor`. To install over an occupied disk, add `wipe DISK` to the
    phrase, with the name that `doctor` prints; `--yes` never does that.
    """
    from meshlab.provision.doctor.preflight import approve_more_wipes, preflight
    from meshlab.provision.run.drive import Pace
    from meshlab.provision.systems.verify import verdict

    request = _request(locals())
    topology = topology_of(spec)
    live_target = target_of(target, topology)
    with working(f"reading the state of {live_target.name}"):
        run_plan = request.plan(topology, live_target, mode)
    for line in shown.passed_over(run_plan, topology):
        say(line)
    pace = Pace(until, step, pause_before_irreversible)
    with working("running the preflight checks"):
        preflight_result = preflight(run_plan, topology, live_target, skip_check or ())
    for line in preflight_result.warnings:
        say(line)
    preflight_result.require(preflight_result.checklist.wipes)  # occupied disks are decided by the approval
    approve_more_wipes(run_plan, live_target, approve or "")
    run = _run(run_plan, topology, live_target, approve, yes, override, pace, verbose, preflight_result)
    verification = verdict(run.results())
    message = f"done: {len(run.plan)} steps"
    if verification:
        message += f", {verification}"
    if request.retire:
        message += (
            f"; now remove {', '.join(request.retire)} from the spec, or the next `apply` adds it again"
        )
    elif request.reseal:
        message += (
            "; now run `meshlab apply`, so that future control-plane nodes use the new seal type of Vault"
        )
    elif adopt:
        message += "; now run `meshlab plan` to see what the spec would change"
    _report(run, request.command(str(spec), target), as_json, message)


def destroy(
    spec: Spec,
    target: TargetName = "embedded",
    mode: options.By = None,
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
) -> None:
    """Permanently delete the cluster and its data. Example: `meshlab destroy cluster.yaml --yes`

    Deletes the cloud instances and their disks, and wipes STATE and EPHEMERAL (config, keys, etcd data) on bare metal.
    In direct mode, bare-metal user volumes are kept. Asks for confirmation first, and verifies the removal.
    """
    from meshlab.provision.notices import remaining
    from meshlab.provision.run.drive import Pace

    request = Asked(destroy=True, leave_out=tuple(leave_out or ()), aws_only=aws_only)
    topology = topology_of(spec)
    live_target = target_of(target, topology)
    with working(f"reading the state of {live_target.name}"):
        run_plan = request.plan(topology, live_target, mode)
    for line in shown.left_out(run_plan, request.leave_out):
        say(line)
    pace = Pace(until, step, pause_before_irreversible)
    run = _run(run_plan, topology, live_target, approve, yes, override, pace, verbose)
    lines = ["done: AWS resources deleted" if aws_only else "done: cluster destroyed", *remaining(run_plan)]
    _report(run, request.command(str(spec), target), as_json, "\n".join(lines))


def _request(arguments: dict[str, Any]) -> Asked:
    """Build the request from a command's arguments, which are named after its fields."""
    values = {field.name: arguments[field.name] for field in fields(Asked) if arguments.get(field.name)}
    values |= {name: tuple(value) for name, value in values.items() if isinstance(value, list)}
    return Asked(**values)


def bring_up(spec: Path, target: Target, verbose: bool = False) -> Attached:
    """Plan, approve and apply the bring-up of an emulated cluster, for `emulate up --cluster`."""
    from meshlab.provision.bringup import plan_bringup

    topology = topology_of(spec)
    return _run(plan_bringup(topology, target), topology, target, None, yes=True, verbose=verbose)


def _document(made: Plan, rows: list[dict[str, Any]]) -> dict[str, Any]:
    from meshlab.provision.state.approval import phrase

    return {**made.to_dict(), "hash": made.hash, "approve": phrase(made), "rows": rows}


def _policies(made: Plan, topology: Topology, where: Target, folder: Path | None, as_json: bool) -> None:
    from meshlab.provision.export.policies import policies

    files = policies(made, topology, where.region)
    if folder is None:
        answer(files, as_json, "\n".join(f"==> {name} <==\n{text}" for name, text in files.items()).rstrip())
        return
    for name, text in files.items():
        write(folder / name, text)
    answer(files, as_json, f"wrote {', '.join(str(folder / name) for name in files)}")


def _refused(made: Plan, judged: dict[str, Verdict]) -> list[str]:
    from meshlab.provision.state.approval import phrase

    refused = [f"{name}: {verdict.text}" for name, verdict in judged.items() if verdict.ruling == "refused"]
    if not refused:
        return []
    return [*refused, f'to override the safety check, add: --override "{phrase(made, "override")}"']


def _how_to_approve(made: Plan, command: str, begun: bool) -> str:
    from meshlab.provision.state.approval import phrase

    if begun:
        return f"to continue: {command}"
    if not made.changes and any("probe" in step.settings for step in made if step.intent == "check"):
        return f'nothing to change; to verify with temporary probe pods: {command} --approve "{phrase(made)}"'
    return f'to run it: {command} --approve "{phrase(made)}"' if made.changes else "nothing to change"


def _run(
    made: Plan,
    topology: Topology,
    target: Target,
    typed: str | None,
    yes: bool,
    override: str | None = None,
    pace: Pace | None = None,
    verbose: bool = False,
    checked: Preflight | None = None,
) -> Attached:
    """Get approval from ``--approve``, ``--yes`` or a prompt, and run the plan."""
    from meshlab.provision.run.brief import brief
    from meshlab.provision.run.drive import drive
    from meshlab.provision.state.approval import split_phrase

    def request_approval(wanted: str) -> str:
        if checked and not yes:
            for occupied in checked.blocking:
                say(f"{occupied.subject}: {occupied.detail if typed else occupied}")
        phrase = _typed(made, target, typed, yes, wanted)
        if checked:
            checked.require(split_phrase(phrase)[1])
        return phrase

    return drive(
        made,
        topology,
        target,
        request_approval,
        say,
        override=override,
        show=lambda verdicts: say(brief(made, verdicts)),
        pace=pace,
        status=None if verbose else one_line,
        offered=typed,
    )


def _typed(made: Plan, target: Target, typed: str | None, yes: bool, wanted: str) -> str:
    if typed is not None:
        return typed
    if yes:
        if target.real:
            raise InputError.single(
                "--yes", "a real cluster requires the confirmation phrase", f'--approve "{wanted}"'
            )
        return wanted
    command = wanted.split()[0]
    if not sys.stdin.isatty():
        raise InputError.single(
            command,
            f"a plan with {len(made.changes)} changes needs approval",
            f'approve with --approve "{wanted}"',
        )
    options_hint = "--destroy" if command == "destroy" else "with the same options"
    say(f"for details, run `meshlab plan` {options_hint}; to approve, type: {wanted}")
    return input("> ")


def _report(run: Attached, command: str, as_json: bool, done: str) -> None:
    """Print how the run ended, or where it is paused and how to continue it."""
    from meshlab.provision.systems import verify

    run_status = run.standing()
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
    document["checks"] = verify.checks(run.results().get(verify.STEP, {}))
    paused = [
        *shown.standing(run_status),
        f"to continue: {command} (add --step or --until STEP to pause again)",
    ]
    answer(document, as_json, "\n".join(paused) if run_status.open else done)
