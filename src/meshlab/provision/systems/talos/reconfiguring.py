"""Try the network changes of a running machine before they are kept."""

import time

from meshlab.base.units import humanize_duration
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.apply_modes import without_reboot_changes
from meshlab.live.talos.patch import parse_documents
from meshlab.live.talos.resources import MACHINE_STATUS
from meshlab.provision.plan.outcome import Absent, Found, Probe, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.retries import tolerate_transient_errors
from meshlab.provision.systems.talos.calls import probe_talos, translate_talos_errors

_SETTLE_POLLS = 4
"""Polling intervals between a network change and its first check: 20 s on a real target."""
_TRIAL_CALLS = 4
"""The length of a trial in request timeouts: 2 minutes on a real target. Checks end halfway through."""


def try_network_changes(context: OperationContext, title: str, address: str, config: Secret[str]) -> None:
    """Apply a config in try mode, and return once the machine works as well as before. The caller then commits it.

    Settings that need a reboot are left out of the trial, because Talos would refuse it.

    Raises
    ------
    StepFailed
        The machine did not pass the check, and Talos has reverted the change or is about to.
    """
    timeouts = context.target.timeouts
    trial_s = _TRIAL_CALLS * timeouts.call
    with translate_talos_errors(title, mutating=True), context.connections.talos(address) as client:
        was_ready = any(status.data["status"]["ready"] for status in client.list(MACHINE_STATUS))
        live = client.machine_configuration()
        # After a boot, only the active config can be read. Staging it keeps a trial from reading as the result.
        client.apply_configuration(live, mode="staged")
        started_at = time.monotonic()
        client.apply_configuration(_build_trial(config, live), mode="try", revert_after_s=trial_s)
    context.report_progress(
        f"trying the network changes; Talos reverts them after {humanize_duration(trial_s)} unless confirmed"
    )
    context.stop.wait(_SETTLE_POLLS * timeouts.poll)
    while not context.stop.is_set():
        probe = tolerate_transient_errors(lambda: _check_machine(context, address, was_ready))
        if isinstance(probe, Found) and time.monotonic() < started_at + trial_s:
            return
        if time.monotonic() >= started_at + trial_s / 2:
            # A new trial must not start before the revert: Talos would take this one as the config to restore.
            context.stop.wait(started_at + trial_s + timeouts.poll - time.monotonic())
            raise StepFailed(
                f"{title}: the network changes were not confirmed ({probe.reason or 'the check took too long'}), so"
                " Talos reverts them. Correct the patches and plan again",
                "needs-you",
            )
        context.stop.wait(timeouts.poll)
    raise StepFailed(f"{title}: the run was stopped, so Talos reverts the network changes", "stop")


def _build_trial(config: Secret[str], live: Secret[str]) -> Secret[str]:
    documents = parse_documents(config.reveal())
    desired, current = (
        next(document for document in candidates if "kind" not in document)
        for candidates in (documents, parse_documents(live.reveal()))
    )
    desired["machine"] = without_reboot_changes(desired["machine"], current["machine"])
    return Secret(yaml_text.dump_all(documents), name=config.name)


def _check_machine(context: OperationContext, address: str, must_be_ready: bool) -> Probe:
    """Check over a new connection, since a firewall rule does not close an established one."""
    with probe_talos(context, address, "checking the machine") as client:
        statuses = [resource.data["status"] for resource in client.list(MACHINE_STATUS)]
    if not must_be_ready or any(status["ready"] for status in statuses):
        return Found()
    unmet = [condition["name"] for status in statuses for condition in status.get("unmetConditions") or ()]
    return Absent(f"the machine is no longer ready: {', '.join(unmet) or 'no status'}")
