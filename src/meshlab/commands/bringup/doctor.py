"""`meshlab doctor`: the read-only checklist before a bring-up."""

from __future__ import annotations

from typing import Annotated

import typer

from meshlab.commands.bringup import options
from meshlab.commands.output import (
    Json,
    Spec,
    TargetName,
    load_topology,
    print_result,
    resolve_target,
    show_activity,
    table,
)
from meshlab.model.errors import CheckFailed, LiveError
from meshlab.model.extras import require_modules


def doctor(
    spec: Spec,
    target: TargetName = "embedded",
    mode: options.ProvisioningMode = None,
    strict: Annotated[bool, typer.Option("--strict", help="exit with 3 if any result is unknown")] = False,
    as_json: Json = False,
) -> None:
    """Check accounts, machines, disks and images before a bring-up.

    Example: `meshlab doctor cluster.yaml`

    Changes nothing. Each check is pass, fail or unknown; exits with 1 if any fails. `apply` runs the same checks.
    """
    from meshlab.provision import bringup

    require_modules("boto3", "grpc")
    topology = load_topology(spec)
    live_target = resolve_target(target, topology)
    with show_activity(f"checking {live_target.name}"):
        report = bringup.doctor(topology, live_target, mode)
    # Problems are not table cells, which would break a disk name or a command across lines.
    lines = [report.summary]
    for result in report.filter_by_status("fail", "unknown"):
        lines += ["", f"{result.status.upper()} {result.id}", f"  {result.detail}", f"  fix: {result.fix}"]
    if passed_rows := [[result.id, result.detail] for result in report.filter_by_status("pass")]:
        lines += ["", table("", ["passed", "detail"], passed_rows)]
    print_result(report.to_dict(), as_json, "\n".join(lines))
    if report.filter_by_status("fail"):
        raise typer.Exit(CheckFailed.exit_code)
    if strict and report.filter_by_status("unknown"):
        raise typer.Exit(LiveError.exit_code)
