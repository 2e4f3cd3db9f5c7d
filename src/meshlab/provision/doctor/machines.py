"""Checks of individual machines through the Talos API."""

from __future__ import annotations

import time
from collections.abc import Iterator

from meshlab.live.checks import CheckResult
from meshlab.live.talos.errors import TalosError
from meshlab.model import Machine
from meshlab.provision.observed_state import insisted
from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.talos import disks
from meshlab.provision.systems.talos.calls import LOOK_S, Answer, answers, not_heard
from meshlab.review.versions.compatibility import numbers

WAIT_S = 10.0
"""How long an unresponsive machine is retried."""


def rack_checks(context: Context, draft: Draft, machine: Machine) -> Iterator[CheckResult]:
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
        yield from _fingerprint(context, machine)
        machine_disks = insisted(lambda: disks.disks_in_maintenance(context, address))
        yield _boot_version(
            machine, maintenance.version, wanted, installed=any(disk.system for disk in machine_disks)
        )
        yield from disks.check_disks(disks.disk_needs(draft, machine), machine_disks)
    elif maintenance.refusal:
        foreign = f"{address} is already configured for another cluster"
        detail = (
            not_heard(context, address, authenticated, maintenance).reason
            if authenticated.refusal
            else foreign
        )
        yield CheckResult(check, "fail", detail, "correct `address` in the spec, or reset the machine")
    else:
        fix = (
            f"boot {machine.name} from Talos {wanted} media, or correct its `address` or the target's `reach`"
        )
        yield CheckResult(check, "fail", f"no response from {address} on TCP 50000", fix)


def _contact(context: Context, address: str) -> tuple[Answer, Answer]:
    """Return a machine's responses with the cluster's credentials and without."""
    timeouts = context.target.patience
    deadline = time.monotonic() + min(WAIT_S, timeouts.machine_maintenance)
    while True:
        authenticated = (
            answers(context, address, maintenance=False) if context.connections.talosconfig else Answer()
        )
        maintenance = Answer() if authenticated else answers(context, address, maintenance=True)
        if (
            authenticated
            or maintenance
            or time.monotonic() >= deadline
            or context.stop.wait(min(1.0, timeouts.poll))
        ):
            return authenticated, maintenance


def _fingerprint(context: Context, machine: Machine) -> Iterator[CheckResult]:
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
            machine.address, maintenance=True, timeout_s=LOOK_S, fingerprint=expected
        ) as client:
            client.talos_version()
    except TalosError as error:
        yield CheckResult(check, "unknown" if error.silent else "fail", error.message, fix)
    else:
        yield CheckResult(check, "pass", "the certificate matches the target file")


def _boot_version(machine: Machine, booted: str, wanted: str, *, installed: bool) -> CheckResult:
    check = f"talos.version/{machine.name}"
    fix = f"boot Talos {wanted}, or change `versions.talos`"
    if numbers(booted)[:2] < numbers(wanted)[:2]:
        return CheckResult(
            check, "fail", f"Talos {booted} cannot load a machine config written for {wanted}", fix
        )
    if installed and booted != wanted:
        detail = f"Talos {booted} is running and installed, so {wanted} will not be installed"
        return CheckResult(check, "unknown", detail, "run `meshlab apply --upgrade talos` afterwards")
    if numbers(booted)[:2] != numbers(wanted)[:2]:
        return CheckResult(check, "unknown", f"installing {wanted} from Talos {booted} is untested", fix)
    return CheckResult(check, "pass", f"booted Talos {booted}")


def volume_checks(context: Context, draft: Draft, machine: Machine) -> Iterator[CheckResult]:
    """Check that Talos has provisioned the user volumes of a cluster member."""
    check = f"volume.ready/{machine.name}"
    if names := [volume["name"] for volume in disks.disk_needs(draft, machine)["user_volumes"]]:
        if unready := disks.unready_volumes(context, machine.address, names):
            yield CheckResult(check, "fail", "; ".join(unready), disks.VOLUME_HINT)
        else:
            yield CheckResult(check, "pass", f"ready: {', '.join(names)}")
