"""`meshlab doctor`: the read-only checklist before a bring-up."""

from __future__ import annotations

from typing import Annotated

import typer

from meshlab.commands.bringup import options
from meshlab.commands.output import Json, Spec, TargetName, answer, table, target_of, topology_of, working
from meshlab.model.errors import CheckFailed, LiveError
from meshlab.model.extras import require


def doctor(
    spec: Spec,
    target: TargetName = "embedded",
    mode: options.By = None,
    strict: Annotated[bool, typer.Option("--strict", help="exit with 3 if any result is unknown")] = False,
    as_json: Json = False,
) -> None:
    """Check accounts, machines, disks and images before a bring-up.

    Example: `meshlab doctor cluster.yaml`

    Changes nothing. Each check is pass, fail or unknown; exits with 1 if any fails. `apply` runs the same checks.
    """
    from meshlab.provision.doctor import checklist

    require("boto3", "grpc")
    topology = topology_of(spec)
    live_target = target_of(target, topology)
    with working(f"checking {live_target.name}"):
        report = checklist.doctor(topology, live_target, mode)
    # Problems are not table cells, which would break a disk name or a command across lines.
    lines = [report.summary]
    for result in report.having("fail", "unknown"):
        lines += ["", f"{result.status.upper()} {result.id}", f"  {result.detail}", f"  fix: {result.fix}"]
    if passed := [[result.id, result.detail] for result in report.having("pass")]:
        lines += ["", table("", ["passed", "detail"], passed)]
    answer(report.to_dict(), as_json, "\n".join(lines))
    if report.having("fail"):
        raise typer.Exit(CheckFailed.exit_code)
    if strict and report.having("unknown"):
        raise typer.Exit(LiveError.exit_code)
