"""Identify a machine by its console fingerprint before it is sent the keys of the whole cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Found, Probe, StepFailed


def fingerprint_of(context: Context, settings: Mapping[str, Any], what: str) -> str:
    """Return an unconfigured machine's certificate fingerprint, from the target file or its EC2 console.

    Empty for an on-premises machine that is not in the target file, since meshlab cannot read its console.

    Raises
    ------
    StepFailed
        Access to the EC2 console was denied, or it showed no fingerprint before the timeout.
    """
    address = str(settings["address"])
    launch_steps = settings["made_by"]
    configured = context.target.fingerprints.get(address, "")
    if configured or not launch_steps:
        return configured
    instance = str(context.result(launch_steps[0])["id"])
    result = context.wait_until(
        lambda: _on_console(context, instance, address), context.target.patience.machine_maintenance, what
    )
    return str(result["fingerprint"])


def _on_console(context: Context, instance: str, address: str) -> Probe:
    from meshlab.live.aws.compute import console
    from meshlab.live.aws.errors import AwsError, ErrorKind
    from meshlab.live.talos.fingerprint import on_console

    hint = f"you can set the certificate fingerprint of {address} under `fingerprints` in the target file"
    try:
        text = console(context.connections.aws, instance)
    except AwsError as error:
        if error.kind in (ErrorKind.DENIED, ErrorKind.INVALID):
            raise StepFailed(
                f"cannot read the EC2 console of {instance} ({error}); {hint}", "needs-you"
            ) from None
        return Absent(f"cannot read the EC2 console of {instance} yet: {error}")
    fingerprint = on_console(text)
    if not fingerprint:
        return Absent(f"the EC2 console of {instance} shows no fingerprint yet; {hint}")
    return Found({"fingerprint": fingerprint})
