"""The `meshlab doctor` checks that inspect individual machines through the Talos API."""

import time
from collections.abc import Iterator

from meshlab.live.checks import CheckResult
from meshlab.live.talos.errors import TalosError
from meshlab.model import Machine
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.retries import call_with_retries
from meshlab.provision.systems.talos import disks
from meshlab.provision.systems.talos.calls import (
    PROBE_TIMEOUT_S,
    VersionReply,
    explain_unreachable,
    query_version,
)
from meshlab.provision.systems.talos.identity import read_fingerprint
from meshlab.review.compatibility import parse_version

CONTACT_TIMEOUT_S = 10.0
"""How long an unresponsive machine is retried."""


def check_bare_metal_machine(
    context: OperationContext, builder: PlanBuilder, machine: Machine
) -> Iterator[CheckResult]:
    """Check the reachability, identity, version and disks of a bare-metal machine in direct mode."""
    check_id = f"talos.reachable/{machine.name}"
    address = machine.address
    spec_version = builder.topology.versions.talos
    try:
        authenticated_reply, maintenance_reply = _query_versions(context, address)
    except StepFailed as error:
        yield CheckResult(check_id, "fail", str(error), "correct `reach` in the target file")
        return
    if authenticated_reply:
        yield CheckResult(
            check_id, "pass", f"{address} runs Talos {authenticated_reply.version} in this cluster"
        )
    elif maintenance_reply:
        yield CheckResult(check_id, "pass", f"{address} is in maintenance mode")
        yield from _check_fingerprint(context, machine)
        machine_disks = call_with_retries(lambda: disks.read_maintenance_disks(context, address))
        yield _check_boot_version(
            machine,
            maintenance_reply.version,
            spec_version,
            installed=any(disk.system for disk in machine_disks),
        )
        yield from disks.check_disks(disks.build_disk_settings(builder, machine), machine_disks)
    elif maintenance_reply.refusal:
        other_cluster_message = f"{address} is already configured for another cluster"
        detail = (
            explain_unreachable(context, address, authenticated_reply, maintenance_reply).reason
            if authenticated_reply.refusal
            else other_cluster_message
        )
        yield CheckResult(check_id, "fail", detail, "correct `address` in the spec, or reset the machine")
    else:
        fix = f"boot {machine.name} from Talos {spec_version} media, or correct its `address` or the target's `reach`"
        yield CheckResult(check_id, "fail", f"no response from {address} on TCP 50000", fix)


def _query_versions(context: OperationContext, address: str) -> tuple[VersionReply, VersionReply]:
    """Return a machine's responses with the cluster's credentials and without."""
    timeouts = context.target.timeouts
    deadline = time.monotonic() + min(CONTACT_TIMEOUT_S, timeouts.machine_maintenance)
    while True:
        authenticated_reply = (
            query_version(context, address, maintenance=False)
            if context.connections.talosconfig
            else VersionReply()
        )
        maintenance_reply = (
            VersionReply() if authenticated_reply else query_version(context, address, maintenance=True)
        )
        if (
            authenticated_reply
            or maintenance_reply
            or time.monotonic() >= deadline
            or context.stop.wait(min(1.0, timeouts.poll))
        ):
            return authenticated_reply, maintenance_reply


def _check_fingerprint(context: OperationContext, machine: Machine) -> Iterator[CheckResult]:
    check_id = f"talos.fingerprint/{machine.name}"
    expected = context.target.fingerprints.get(machine.address)
    fix = "copy the fingerprint on the machine's console (new at each boot) to `fingerprints` in the target file"
    if not expected:
        if context.target.real:
            seen = read_fingerprint(context, machine.address)
            detail = f"{machine.address} has the fingerprint {seen}: compare it with the console"
            yield CheckResult(check_id, "unknown", detail, fix)
        return
    try:
        with context.connections.talos(
            machine.address, maintenance=True, timeout_s=PROBE_TIMEOUT_S, fingerprint=expected
        ) as client:
            client.talos_version()
    except TalosError as error:
        yield CheckResult(check_id, "unknown" if error.unresponsive else "fail", error.message, fix)
    else:
        yield CheckResult(check_id, "pass", "the certificate matches the target file")


def _check_boot_version(machine: Machine, booted: str, spec_version: str, *, installed: bool) -> CheckResult:
    # `installed` means that a disk already holds Talos. `[:2]` is a version's major and minor number.
    check_id = f"talos.version/{machine.name}"
    fix = f"boot Talos {spec_version}, or change `versions.talos`"
    if parse_version(booted)[:2] < parse_version(spec_version)[:2]:
        return CheckResult(
            check_id, "fail", f"Talos {booted} cannot load a machine config written for {spec_version}", fix
        )
    if installed and booted != spec_version:
        detail = f"Talos {booted} is running and installed, so {spec_version} will not be installed"
        return CheckResult(check_id, "unknown", detail, "run `meshlab apply --upgrade talos` afterwards")
    if parse_version(booted)[:2] != parse_version(spec_version)[:2]:
        return CheckResult(
            check_id, "unknown", f"installing {spec_version} from Talos {booted} is untested", fix
        )
    return CheckResult(check_id, "pass", f"booted Talos {booted}")


def check_user_volumes(
    context: OperationContext, builder: PlanBuilder, machine: Machine
) -> Iterator[CheckResult]:
    """Check that Talos has provisioned the user volumes of a cluster member."""
    check_id = f"volume.ready/{machine.name}"
    if names := [volume.name for volume in disks.build_disk_settings(builder, machine).user_volumes]:
        if unready := disks.describe_unready_volumes(context, machine.address, names):
            if all(problem.endswith(disks.NOT_CONFIGURED) for problem in unready):
                yield CheckResult(
                    check_id, "unknown", "; ".join(unready), "its disk needs unpartitioned space"
                )
            else:
                yield CheckResult(check_id, "fail", "; ".join(unready), disks.VOLUME_HINT)
        else:
            yield CheckResult(check_id, "pass", f"ready: {', '.join(names)}")
