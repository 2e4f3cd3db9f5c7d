"""Commands that change live systems, or say what would change: plan, apply, destroy, drift."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.bringup import shown
from meshlab.commands.bringup.asked import Asked
from meshlab.commands.bringup.options import (
    Approve,
    By,
    Defragment,
    LeaveOut,
    Lost,
    MakeRoom,
    MendClocks,
    MendMembers,
    OneStep,
    Override,
    PauseBeforeIrreversible,
    Reboot,
    Recover,
    Rekey,
    Reseal,
    Retire,
    RotateCa,
    RotateJwt,
    Save,
    Snapshot,
    Until,
    Upgrade,
    Yes,
)
from meshlab.commands.output import (
    Json,
    Spec,
    TargetName,
    answer,
    ready,
    say,
    table,
    target_of,
    topology_of,
    working,
    write,
    writing,
)
from meshlab.model.errors import CheckFailed, InputError, LiveError

if TYPE_CHECKING:
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.bringup import Drift
    from meshlab.provision.guard.rule import Verdict
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.attach import Attached
    from meshlab.provision.run.drive import Pace


def plan(
    spec: Spec,
    target: TargetName = "embedded",
    reboot: Reboot = None,
    upgrade: Upgrade = None,
    retire: Retire = None,
    recover: Recover = None,
    lost: Lost = None,
    snapshot: Snapshot = None,
    rekey: Rekey = None,
    reseal: Reseal = False,
    rotate_ca: RotateCa = None,
    rotate_jwt: RotateJwt = False,
    save: Save = None,
    defragment: Defragment = False,
    mend_members: MendMembers = False,
    mend_clocks: MendClocks = False,
    make_room: MakeRoom = None,
    destroy: Annotated[
        bool, typer.Option("--destroy", help="instead of bring-up: what `meshlab destroy` would do")
    ] = False,
    leave_out: LeaveOut = None,
    mode: By = None,
    every: Annotated[
        bool, typer.Option("--all", help="also the steps that find all as it should be")
    ] = False,
    why: Annotated[bool, typer.Option("--why", help="also why each step is there")] = False,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="file to save the plan to; with --policy a folder")
    ] = None,
    graph: Annotated[
        Path | None,
        typer.Option("--graph", help="also a picture (PNG) of which step waits for which"),
    ] = None,
    policy: Annotated[
        bool,
        typer.Option(
            "--policy", help="only what running it must be allowed: IAM policy, RBAC and Vault policy"
        ),
    ] = False,
    as_json: Json = False,
) -> None:
    """Says what bring-up (`--upgrade`, `--reboot`, `--destroy`) would do, step by step; changes nothing.

    Example: `meshlab plan data/reference.yaml`, `meshlab plan data/reference.yaml --reboot master-2`
    """
    from meshlab.provision.guard.observed import verdicts
    from meshlab.provision.plan.preview import rows, summary
    from meshlab.provision.run.brief import cautions
    from meshlab.provision.run.standing import standing
    from meshlab.provision.systems.operations import operation_for
    from meshlab.provision.systems.rights import told

    asked = Asked(
        reboot=tuple(reboot or ()),
        upgrade=upgrade,
        retire=tuple(retire or ()),
        recover=recover,
        lost=tuple(lost or ()),
        snapshot=snapshot,
        rekey=rekey or "",
        reseal=reseal,
        rotate_ca=rotate_ca,
        rotate_jwt=rotate_jwt,
        save=save,
        defragment=defragment,
        mend_members=mend_members,
        mend_clocks=mend_clocks,
        make_room=make_room or "",
        destroy=destroy,
        leave_out=tuple(leave_out or ()),
    )
    topology = topology_of(spec)
    where = target_of(target, topology)
    ready(output, folder=policy)
    ready(graph)
    if graph and policy:
        raise InputError.single("--graph", "--policy gives the policies alone", "leave one of the two out")
    if policy:
        _policies(asked.plan(topology, where, mode, looked=False), topology, where, output, as_json)
        return
    with working(f"looking at {where.name}"):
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
            shown.steps(made, listed, every=every, why=why),
            *shown.diffs(made, listed, every=every),
            *shown.unseen(made),
            *shown.passed_over(made, topology),
            summary(made),
            *cautions(made),
            *_refused(made, judged),
            *shown.left_out(made, asked.leave_out),
            _how_to_approve(made, asked.command(str(spec), target), begun is not None),
        ]
    )
    answer(_document(made, listed), as_json, text)


def apply(
    spec: Spec,
    target: TargetName = "embedded",
    reboot: Reboot = None,
    upgrade: Upgrade = None,
    retire: Retire = None,
    recover: Recover = None,
    lost: Lost = None,
    snapshot: Snapshot = None,
    rekey: Rekey = None,
    reseal: Reseal = False,
    rotate_ca: RotateCa = None,
    rotate_jwt: RotateJwt = False,
    save: Save = None,
    defragment: Defragment = False,
    mend_members: MendMembers = False,
    mend_clocks: MendClocks = False,
    make_room: MakeRoom = None,
    mode: By = None,
    approve: Approve = None,
    override: Override = None,
    yes: Yes = False,
    as_json: Json = False,
    until: Until = None,
    step: OneStep = False,
    pause_before_irreversible: PauseBeforeIrreversible = False,
) -> None:
    """Brings the cluster up (or upgrades it, or reboots machines), or goes on with an interrupted run.

    Shows the plan in short and asks; a script says --yes or --approve. Ctrl-C holds the run, the same command goes on.

    With --until or --step it pauses there and exits with 0; without them it runs all remaining steps.

    Example: `meshlab apply data/reference.yaml --yes`
    """
    from meshlab.provision.run.drive import Pace

    asked = Asked(
        reboot=tuple(reboot or ()),
        upgrade=upgrade,
        retire=tuple(retire or ()),
        recover=recover,
        lost=tuple(lost or ()),
        snapshot=snapshot,
        rekey=rekey or "",
        reseal=reseal,
        rotate_ca=rotate_ca,
        rotate_jwt=rotate_jwt,
        save=save,
        defragment=defragment,
        mend_members=mend_members,
        mend_clocks=mend_clocks,
        make_room=make_room or "",
    )
    topology = topology_of(spec)
    where = target_of(target, topology)
    with working(f"looking at {where.name}"):
        made = asked.plan(topology, where, mode)
    for line in shown.passed_over(made, topology):
        say(line)
    run = _run(made, topology, where, approve, yes, override, Pace(until, step, pause_before_irreversible))
    verified = ", verified" if run.plan.purpose == "bring-up" else ""
    left = (
        f"; now take {', '.join(asked.retire)} out of the spec, or `apply` brings it back"
        if asked.retire
        else "; now `apply`, so that a master that is made later fits this seal"
        if asked.reseal
        else ""
    )
    _report(run, asked.command(str(spec), target), as_json, f"done: {len(run.plan)} steps{verified}{left}")


def destroy(
    spec: Spec,
    target: TargetName = "embedded",
    mode: By = None,
    approve: Approve = None,
    override: Override = None,
    leave_out: LeaveOut = None,
    yes: Yes = False,
    as_json: Json = False,
    until: Until = None,
    step: OneStep = False,
    pause_before_irreversible: PauseBeforeIrreversible = False,
) -> None:
    """Takes everything of the cluster away and proves it. Shows what goes, and asks.

    Example: `meshlab destroy data/reference.yaml --yes`
    """
    from meshlab.provision.run.drive import Pace

    asked = Asked(destroy=True, leave_out=tuple(leave_out or ()))
    topology = topology_of(spec)
    where = target_of(target, topology)
    with working(f"looking at {where.name}"):
        made = asked.plan(topology, where, mode)
    for line in shown.left_out(made, asked.leave_out):
        say(line)
    run = _run(made, topology, where, approve, yes, override, Pace(until, step, pause_before_irreversible))
    _report(run, asked.command(str(spec), target), as_json, "done: nothing is left")


def drift(spec: Spec, target: TargetName = "embedded", mode: By = None, as_json: Json = False) -> None:
    """Says where live systems and spec differ. Example: `meshlab drift data/reference.yaml`

    Exit code 1 where something differs; 3 where nothing was seen to differ but something could not be looked at.
    """
    from meshlab.provision.bringup import drift as look

    topology = topology_of(spec)
    where = target_of(target, topology)
    with working(f"comparing {where.name} with {spec.name}"):
        found = look(topology, where, mode)
    document = {
        "drift": [{"step": d.step, "title": d.title, "difference": d.text} for d in found.differences],
        "unseen": [{"step": d.step, "title": d.title, "reason": d.text} for d in found.unseen],
        "below": [{"step": d.step, "title": d.title, "reason": d.text} for d in found.below],
    }
    answer(document, as_json, _drift_told(found))
    if found:
        raise typer.Exit(CheckFailed.exit_code if found.differences else LiveError.exit_code)


def _drift_told(found: Drift) -> str:
    """The differences one by one; what could not be looked at in one line each kind."""
    if not found:
        return "no drift"
    rows = [[d.step, d.title, d.text] for d in found.differences]
    count = len(rows)
    lines = [f"{count} difference{'' if count == 1 else 's'}" if rows else "no difference was seen"]
    if rows:
        lines = [table(lines[0], ["step", "what", "difference"], rows)]
    if found.below:
        names = ", ".join(d.step for d in found.below[:4]) + (" …" if len(found.below) > 4 else "")
        lines.append(f"{len(found.below)} steps below that could not be looked at before: {names}")
    if found.unseen:
        rows = [[d.step, d.title, d.text] for d in found.unseen]
        lines.append(table("nobody answered for", ["step", "what", "why"], rows))
    return "\n".join(lines)


def bring_up(spec: Path, target: Target) -> Attached:
    """Plans, approves and applies on an embedded cluster; what `emulate up --cluster` and the demo do."""
    from meshlab.provision.bringup import plan_bringup

    topology = topology_of(spec)
    return _run(plan_bringup(topology, target), topology, target, None, yes=True)


def _document(made: Plan, rows: list[dict[str, Any]]) -> dict[str, Any]:
    from meshlab.provision.cluster.approval import phrase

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
    from meshlab.provision.cluster.approval import phrase

    refused = [f"{name}: {verdict.text}" for name, verdict in judged.items() if verdict.ruling == "refused"]
    return [*refused, f'to overrule that as well: --override "{phrase(made, "override")}"'] if refused else []


def _how_to_approve(made: Plan, command: str, begun: bool) -> str:
    from meshlab.provision.cluster.approval import phrase

    if begun:
        return f"to go on with it: {command}"
    return f'to run it: {command} --approve "{phrase(made)}"' if made.changes else "nothing to change"


def _run(
    made: Plan,
    topology: Topology,
    target: Target,
    typed: str | None,
    yes: bool,
    override: str | None = None,
    pace: Pace | None = None,
) -> Attached:
    """Runs a plan, approved as the caller said."""
    from meshlab.provision.run.brief import brief
    from meshlab.provision.run.drive import drive

    return drive(
        made,
        topology,
        target,
        lambda wanted: _typed(made, target, typed, yes, wanted),
        say,
        override=override,
        show=lambda verdicts: say(brief(made, verdicts)),
        pace=pace,
    )


def _typed(made: Plan, target: Target, typed: str | None, yes: bool, wanted: str) -> str:
    if typed is not None:
        return typed
    if yes:
        if target.real:
            raise InputError.single(
                "--yes", "a real target is not changed without the words", f'--approve "{wanted}"'
            )
        return wanted
    command = wanted.split()[0]
    if not sys.stdin.isatty():
        raise InputError.single(
            command, f"this changes {len(made.changes)} things", f'approve with --approve "{wanted}"'
        )
    same = "--destroy" if command == "destroy" else "with the same options"
    say(f"every step: `meshlab plan` {same}; to approve, type: {wanted}")
    return input("> ")


def _report(run: Attached, command: str, as_json: bool, done: str) -> None:
    """Print how the run ended, or where it is paused and how to continue it."""
    now = run.standing()
    state = now.to_dict()
    keys = ("run", "outcome", "steps", "paused", "pause_reason", "next_step", "warnings")
    document = {key: state[key] for key in keys} | {"timeline": run.timeline().to_dict()}
    paused = [*shown.standing(now), f"to continue: {command} (add --step or --until STEP to pause again)"]
    answer(document, as_json, "\n".join(paused) if now.open else done)
