"""Identify a machine by its console fingerprint before it is sent the keys of the whole cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Found, Probe, StepFailed


def fingerprint_of(context: Context, settings: Mapping[str, Any], what: str) -> str:
    """Gives the fingerprint of a machine without configuration: by the target file, else by its console on EC2.

    Empty for a racked machine that the target file does not name: its console is for people only.

    Raises
    ------
    StepFailed
        We may not read the console of an instance, or it named no fingerprint in time.
    """
    address = str(settings["address"])
    made_by = settings["made_by"]
    named = context.target.fingerprints.get(address, "")
    if named or not made_by:
        return named
    instance = str(context.result(made_by[0])["id"])
    found = context.wait_until(
        lambda: _on_console(context, instance, address), context.target.patience.machine_maintenance, what
    )
    return str(found["fingerprint"])


def _on_console(context: Context, instance: str, address: str) -> Probe:
    from meshlab.live.aws.compute import console
    from meshlab.live.aws.errors import AwsError, ErrorKind
    from meshlab.live.talos.fingerprint import on_console

    way_out = f"you can set the certificate fingerprint of {address} under `fingerprints` in the target file"
    try:
        text = console(context.connections.aws, instance)
    except AwsError as error:
        if error.kind in (ErrorKind.DENIED, ErrorKind.INVALID):
            raise StepFailed(
                f"cannot read the EC2 console of {instance} ({error}); {way_out}", "needs-you"
            ) from None
        return Absent(f"cannot read the EC2 console of {instance} yet: {error}")
    found = on_console(text)
    if not found:
        return Absent(f"the EC2 console of {instance} shows no fingerprint yet; {way_out}")
    return Found({"fingerprint": found})
