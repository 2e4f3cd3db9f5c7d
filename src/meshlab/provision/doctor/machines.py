"""Checks of individual machines through the Talos API."""

from __future__ import annotations

import time
from collections.abc import Iterator

from meshlab.live.checks import CheckResult
from meshlab.live.talos.errors import TalosError
from meshlab.model import Machine
from meshlab.provision.observed_state import call_with_retries
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.talos import disks
from meshlab.provision.systems.talos.calls import (
    PROBE_TIMEOUT_S,
    VersionReply,
    explain_unreachable,
    query_version,
)
from meshlab.review.compatibility import parse_version

CONTACT_TIMEOUT_S = 10.0
"""How long an unresponsive machine is retried."""


def check_bare_metal_machine(
    context: OperationContext, draft: PlanBuilder, machine: Machine
) -> Iterator[CheckResult]:
    """Check the reachability, identity, version and disks of a bare-metal machine in direct mode."""
    check = f"talos.reachable/{machine.name}"
    address = machine.address
    wanted = draft.topology.versions.talos
    try:
        authenticated, maintenance = _contact(context, address)
    except StepFailed as error:
        yield CheckResult(check, "fail", str(error), "correct `reach` in the target file")
        return
    if authenticated:
        yield CheckResult(check, "pass", f"{address} runs Talos {authenticated.version} in this cluster")
    elif maintenance:
        yield CheckResult(check, "pass", f"{address} is in maintenance mode")
        yield from _check_fingerprint(context, machine)
        machine_disks = call_with_retries(lambda: disks.read_maintenance_disks(context, address))
        yield _check_boot_version(
            machine, maintenance.version, wanted, installed=any(disk.system for disk in machine_disks)
        )
        yield from disks.check_disks(disks.build_disk_settings(draft, machine), machine_disks)
    elif maintenance.refusal:
        foreign = f"{address} is already configured for another cluster"
        detail = (
            explain_unreachable(context, address, authenticated, maintenance).reason
            if authenticated.refusal
            else foreign
        )
        yield CheckResult(check, "fail", detail, "correct `address` in the spec, or reset the machine")
    else:
        fix = (
            f"boot {machine.name} from Talos {wanted} media, or correct its `address` or the target's `reach`"
        )
        yield CheckResult(check, "fail", f"no response from {address} on TCP 50000", fix)


def _contact(context: OperationContext, address: str) -> tuple[VersionReply, VersionReply]:
    """Return a machine's responses with the cluster's credentials and without."""
    timeouts = context.target.patience
    deadline = time.monotonic() + min(CONTACT_TIMEOUT_S, timeouts.machine_maintenance)
    while True:
        authenticated = (
            query_version(context, address, maintenance=False)
            if context.connections.talosconfig
            else VersionReply()
        )
        maintenance = VersionReply() if authenticated else query_version(context, address, maintenance=True)
        if (
            authenticated
            or maintenance
            or time.monotonic() >= deadline
            or context.stop.wait(min(1.0, timeouts.poll))
        ):
            return authenticated, maintenance


def _check_fingerprint(context: OperationContext, machine: Machine) -> Iterator[CheckResult]:
    check = f"talos.fingerprint/{machine.name}"
    expected = context.target.fingerprints.get(machine.address)
    fix = "copy the fingerprint on the machine's console (new at each boot) to `fingerprints` in the target file"
    if not expected:
        if context.target.real:
            yield CheckResult(
                check, "unknown", f"whatever responds at {machine.address} receives cluster keys", fix
            )
        return
    try:
        with context.connections.talos(
            machine.address, maintenance=True, timeout_s=PROBE_TIMEOUT_S, fingerprint=expected
        ) as client:
            client.talos_version()
    except TalosError as error:
        yield CheckResult(check, "unknown" if error.silent else "fail", error.message, fix)
    else:
        yield CheckResult(check, "pass", "the certificate matches the target file")


def _check_boot_version(machine: Machine, booted: str, wanted: str, *, installed: bool) -> CheckResult:
    check = f"talos.version/{machine.name}"
    fix = f"boot Talos {wanted}, or change `versions.talos`"
    if parse_version(booted)[:2] < parse_version(wanted)[:2]:
        return CheckResult(
            check, "fail", f"Talos {booted} cannot load a machine config written for {wanted}", fix
        )
    if installed and booted != wanted:
        detail = f"Talos {booted} is running and installed, so {wanted} will not be installed"
        return CheckResult(check, "unknown", detail, "run `meshlab apply --upgrade talos` afterwards")
    if parse_version(booted)[:2] != parse_version(wanted)[:2]:
        return CheckResult(check, "unknown", f"installing {wanted} from Talos {booted} is untested", fix)
    return CheckResult(check, "pass", f"booted Talos {booted}")


def check_user_volumes(
    context: OperationContext, draft: PlanBuilder, machine: Machine
) -> Iterator[CheckResult]:
    """Check that Talos has provisioned the user volumes of a cluster member."""
    check = f"volume.ready/{machine.name}"
    if names := [volume["name"] for volume in disks.build_disk_settings(draft, machine)["user_volumes"]]:
        if unready := disks.describe_unready_volumes(context, machine.address, names):
            yield CheckResult(check, "fail", "; ".join(unready), disks.VOLUME_HINT)
        else:
            yield CheckResult(check, "pass", f"ready: {', '.join(names)}")
