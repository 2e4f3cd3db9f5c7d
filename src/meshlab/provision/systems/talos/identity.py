"""Whether a machine is the one that is meant, before it gets its first configuration, and what that would wipe.

It is sent the keys of the whole cluster, so it must show what its console names; and Talos empties the disk that it is
installed on, whatever is there.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Found, Probe, StepFailed
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors


def fingerprint_of(context: Context, settings: Mapping[str, Any], what: str) -> str:
    """Gives the fingerprint of a machine without configuration: by the target file, else by its console on EC2.

    Empty for a racked machine that the target file does not name: its console is for people only.

    Raises
    ------
    StepFailed
        We may not read the console of an instance, or it named no fingerprint in time.
    """
    address, made_by = str(settings["address"]), settings["made_by"]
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


def insist_on_an_empty_disk(context: Context, settings: Mapping[str, Any], what: str) -> None:
    """Insists that nothing is on the disk that Talos is to be installed on; where it is installed, none is wiped.

    Source: siderolabs/talos v1.13.9, the task ``Install`` (``WithForce``), which takes no notice of ``install.wipe``.

    Raises
    ------
    StepFailed
        Something is: a person says that nobody needs it any more, by wiping it.
    """
    from meshlab.live.talos.resources import DISCOVERED_VOLUME, SYSTEM_DISK

    address, disk = str(settings["address"]), str(settings["node"]["install_disk"])
    with (
        talos_errors(what),
        context.connections.talos(address, maintenance=True, timeout_s=LOOK_S) as client,
    ):
        if client.list(SYSTEM_DISK):
            return
        found = [volume.spec for volume in client.list(DISCOVERED_VOLUME)]
    there = [
        one.partition_label or one.label or one.name or "a partition"
        for one in found
        if one.parent_dev_path == disk or (one.dev_path == disk and one.name not in ("", "gpt"))
    ]
    if there:
        name = disk.removeprefix("/dev/")
        raise StepFailed(
            f"{what}: {disk} is not empty ({', '.join(there)}), and installing Talos would erase it. To destroy that"
            f" data, run `talosctl wipe disk {name} --insecure --nodes {address}`, then resume",
            "needs-you",
        )
