"""Commands that change live systems, or say what would change: plan, apply, destroy, drift."""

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

    asked = _request(locals())
    topology = topology_of(spec)
    where = target_of(target, topology)
    ready(output, folder=policy)
    ready(graph)
    if graph and policy:
        raise InputError.single("--graph", "cannot be combined with --policy", "use only one of them")
    if policy:
        _policies(asked.plan(topology, where, mode, looked=False), topology, where, output, as_json)
        return
    with working(f"reading the state of {where.name}"):
        made = asked.plan(topology, where, mode)
        judged = verdicts(made, topology, where)
    now = standing(where, topology.name)
    begun = now if now is not None and now.open and now.plan.run == made.run else None
    if output:
        with writing(output):
            made.save(output)
        say(f"wrote {output}")
    if graph:
        from meshlab.views.plots.steps import plot_steps

        with writing(graph):
            plot_steps(made).savefig(graph, dpi=130, format="png")
        say(f"wrote {graph}")
    listed = rows(made, {name: one.to_dict() for name, one in judged.items()}, begun.steps if begun else None)
    listed = [row | {"rights": told(operation_for(made[row["step"]]).rights())} for row in listed]
    text = "\n".join(
        [
            *shown.standing(now),
            summary(made),
            shown.steps(made, listed, every=every, why=why),
            *shown.diffs(made, listed, every=every),
            *shown.unseen(made),
            *shown.passed_over(made, topology),
            *cautions(made),
            *_refused(made, judged),
            *shown.left_out(made, asked.leave_out),
            _how_to_approve(made, asked.command(str(spec), target), begun is not None),
        ]
    )
    drains = [drain.to_dict() for drain in preview_drains(made, topology)] if as_json else []
    answer(_document(made, listed) | ({"drains": drains} if drains else {}), as_json, text)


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

    asked = _request(locals())
    topology = topology_of(spec)
    where = target_of(target, topology)
    with working(f"reading the state of {where.name}"):
        made = asked.plan(topology, where, mode)
    for line in shown.passed_over(made, topology):
        say(line)
    pace = Pace(until, step, pause_before_irreversible)
    with working("running the preflight checks"):
        checked = preflight(made, topology, where, skip_check or ())
    for line in checked.warnings:
        say(line)
    checked.require(checked.checklist.wipes)  # occupied disks are decided by the approval
    approve_more_wipes(made, where, approve or "")
    run = _run(made, topology, where, approve, yes, override, pace, verbose, checked)
    verified = f", {text}" if (text := verdict(run.results())) else ""
    left = (
        f"; now remove {', '.join(asked.retire)} from the spec, or the next `apply` adds it again"
        if asked.retire
        else "; now run `meshlab apply`, so that future control-plane nodes use the new seal type of Vault"
        if asked.reseal
        else "; now run `meshlab plan` to see what the spec would change"
        if adopt
        else ""
    )
    _report(run, asked.command(str(spec), target), as_json, f"done: {len(run.plan)} steps{verified}{left}")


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

    asked = Asked(destroy=True, leave_out=tuple(leave_out or ()), aws_only=aws_only)
    topology = topology_of(spec)
    where = target_of(target, topology)
    with working(f"reading the state of {where.name}"):
        made = asked.plan(topology, where, mode)
    for line in shown.left_out(made, asked.leave_out):
        say(line)
    pace = Pace(until, step, pause_before_irreversible)
    run = _run(made, topology, where, approve, yes, override, pace, verbose)
    done = ["done: AWS resources deleted" if aws_only else "done: cluster destroyed", *remaining(made)]
    _report(run, asked.command(str(spec), target), as_json, "\n".join(done))


def _request(arguments: dict[str, Any]) -> Asked:
    """Build the request from a command's arguments, which are named after its fields."""
    given = {one.name: arguments[one.name] for one in fields(Asked) if arguments.get(one.name)}
    given |= {name: tuple(value) for name, value in given.items() if isinstance(value, list)}
    return Asked(**given)


def bring_up(spec: Path, target: Target, verbose: bool = False) -> Attached:
    """Plans, approves and applies on an embedded cluster; what `emulate up --cluster` and the demo do."""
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
    return (
        [*refused, f'to override the safety check, add: --override "{phrase(made, "override")}"']
        if refused
        else []
    )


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
    """Runs a plan, approved as the caller said."""
    from meshlab.provision.run.brief import brief
    from meshlab.provision.run.drive import drive
    from meshlab.provision.state.approval import split_phrase

    def approval(wanted: str) -> str:
        for occupied in checked.blocking if checked and not yes else ():
            say(f"{occupied.subject}: {occupied.detail if typed else occupied}")
        given = _typed(made, target, typed, yes, wanted)
        if checked:
            checked.require(split_phrase(given)[1])
        return given

    return drive(
        made,
        topology,
        target,
        approval,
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
    same = "--destroy" if command == "destroy" else "with the same options"
    say(f"for details, run `meshlab plan` {same}; to approve, type: {wanted}")
    return input("> ")


def _report(run: Attached, command: str, as_json: bool, done: str) -> None:
    """Print how the run ended, or where it is paused and how to continue it."""
    from meshlab.provision.systems import verify

    now = run.standing()
    state = now.to_dict()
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
    paused = [*shown.standing(now), f"to continue: {command} (add --step or --until STEP to pause again)"]
    answer(document, as_json, "\n".join(paused) if now.open else done)
