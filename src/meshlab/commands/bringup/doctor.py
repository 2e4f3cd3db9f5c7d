"""`meshlab doctor`: the read-only checklist before a bring-up."""

from dataclasses import replace

from meshlab.base.environment.extras import require_modules
from meshlab.commands.bringup import options
from meshlab.commands.options import Json, Spec, TargetName, Verbose
from meshlab.commands.output import load_topology, print_result, resolve_target, show_activity
from meshlab.commands.screen import format_result
from meshlab.commands.strict import Problems, Strict


def doctor(
    spec: Spec,
    target: TargetName = "embedded",
    mode: options.ProvisioningMode = None,
    strict: Strict = False,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Check accounts, machines, disks and images before a bring-up.

    Example: `meshlab doctor cluster.yaml`

    Changes nothing. Each check is pass, fail or unknown; exits with 1 if any fails. `apply` runs the same checks.
    Each step of docs/first-bring-up.md is shown as done, open or not checked, with its command.
    """
    from meshlab.api.provisioning.doctor import DoctorReport
    from meshlab.provision import bringup
    from meshlab.provision.doctor.first_bring_up import name_files

    require_modules("boto3", "grpc")
    topology = load_topology(spec)
    live_target = resolve_target(target, topology)
    with show_activity(f"checking {live_target.name}"):
        report = bringup.doctor(topology, live_target, mode)
    report = replace(report, steps=tuple(name_files(step, str(spec), target) for step in report.steps))
    text = format_result(DoctorReport(report, is_real=live_target.real), verbose=verbose)
    print_result(report.to_dict(), as_json, text)
    failed = [check.id for check in report.filter_by_status("fail")]
    unchecked = [check.id for check in report.filter_by_status("unknown")]
    Problems(failed=failed, unchecked=unchecked).exit_if_any(strict=strict)
