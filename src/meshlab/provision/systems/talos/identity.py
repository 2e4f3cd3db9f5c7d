"""Identify a machine by its certificate's fingerprint before it is sent the keys of the whole cluster."""

from collections.abc import Sequence

from meshlab.live.aws.compute import get_console_output
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.errors import NoRouteError
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.fingerprint import parse_console_fingerprint
from meshlab.provision.plan.outcome import Absent, Found, Probe, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S


def read_fingerprint(context: OperationContext, address: str) -> str:
    """Return the fingerprint that the target file states, or else that of the machine in maintenance mode, if any."""
    if stated := context.target.fingerprints.get(address):
        return stated
    try:
        with context.connections.talos(address, maintenance=True, timeout_s=PROBE_TIMEOUT_S) as client:
            client.talos_version()
            return client.server_fingerprint
    except NoRouteError, TalosError:
        return ""


def require_approved(context: OperationContext, machine: str, identity: str) -> None:
    """Raise `StepFailed` unless the run's approval shows this fingerprint or UUID for the machine."""
    if context.key_recipients is None:  # The plan is from a release that recorded none.
        return
    approved = next((item.identity for item in context.key_recipients if item.machine == machine), "")
    if identity == approved or not (approved or context.target.real):
        return
    raise StepFailed(
        f"{machine} gets no keys: it identifies itself as {identity}, but the approval names {approved or 'nothing'}"
        " for it. Repeat the command, and compare the new plan with the machine's console before you approve it",
        "needs-you",
    )


def resolve_fingerprint(
    context: OperationContext, machine: str, address: str, launch_steps: Sequence[str], description: str
) -> str:
    """Return the fingerprint that an unconfigured machine must have: the stated, the approved or its EC2 console's.

    The first of `launch_steps` creates the instance. An on-premises machine has none.

    Raises
    ------
    StepFailed
        The machine is not the approved one, or the EC2 console showed no fingerprint.
    """
    if stated := context.target.fingerprints.get(address):
        return stated
    if not launch_steps:
        fingerprint = read_fingerprint(context, address)
        if not fingerprint:
            raise StepFailed(f"no response from {address}", "retry", unresponsive=True)
        require_approved(context, machine, fingerprint)
        return fingerprint
    instance = context.require_result(launch_steps[0]).resource_id
    result = context.wait_until(
        lambda: _read_console_fingerprint(context, instance, address),
        context.target.timeouts.machine_maintenance,
        description,
    )
    return result.read_as(MachineResult).fingerprint


def _read_console_fingerprint(context: OperationContext, instance: str, address: str) -> Probe:
    hint = f"you can set the certificate fingerprint of {address} under `fingerprints` in the target file"
    try:
        text = get_console_output(context.connections.aws, instance)
    except AwsError as error:
        if error.kind in (ErrorKind.DENIED, ErrorKind.INVALID):
            raise StepFailed(
                f"cannot read the EC2 console of {instance} ({error}); {hint}", "needs-you"
            ) from None
        return Absent(f"cannot read the EC2 console of {instance} yet: {error}")
    fingerprint = parse_console_fingerprint(text)
    if not fingerprint:
        return Absent(f"the EC2 console of {instance} shows no fingerprint yet; {hint}")
    return Found(MachineResult(fingerprint=fingerprint))
