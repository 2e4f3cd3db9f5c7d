"""The warnings of a status report: etcd alarms, missing disks, backups, clock skew, full volumes and expiry dates.

Each warning names its fix. `format_request` returns the command line or the Python call for a plan request.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from meshlab.live.talos.system_volumes import RUNTIME_MOUNTS
from meshlab.model.hardware.missing_disks import describe_missing_disks
from meshlab.provision.request import PlanRequest
from meshlab.provision.systems.omni.calls import BYPASS_OMNI_HINT

if TYPE_CHECKING:
    from meshlab.api.live.managed_state import ManagedState
    from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport

CA_WARNING_PERIOD = timedelta(days=365)


def format_warnings(
    alarms: Mapping[str, Sequence[str]], managed: ManagedState, format_request: Callable[[PlanRequest], str]
) -> Iterator[str]:
    """Yield all warnings, the most urgent kinds first."""
    if managed.state_problem:
        yield managed.state_problem
    for group, names in alarms.items():
        yield f"{group} alarms: {', '.join(names)}"
    if any("NOSPACE" in names for names in alarms.values()):
        command = format_request(PlanRequest(defragment=True))
        yield f"etcd is full, so Kubernetes rejects writes: run `{command}` to free space"
    for machine, disks in sorted(managed.missing_disks.items()):
        if disks:
            yield describe_missing_disks(machine, disks)
    if managed.backups and managed.backups.is_failing:
        yield managed.backups.describe(format_request)
    if managed.backups and (problem := managed.backups.describe_schedule_problem()):
        yield problem
    if managed.node_health:
        yield from format_node_warnings(managed.node_health, format_request)
    for pod, sync in managed.chain_sync.items():
        if not sync.is_synced:
            yield f"{pod}: {sync.describe()}"
    for pod, count in managed.inbound_peers.items():
        if count == 0:
            yield (
                f"{pod} has no inbound peers, so it depends on its own connections: check that the firewall and any NAT"
                " forward its peer ports (docs/reference/network.md)"
            )
    today = f"{datetime.now(UTC):%Y-%m-%d}"
    command = format_request(PlanRequest())
    if (dates := managed.credential_dates) and dates["renewed_from"] <= today:
        verb = "expired" if dates["ends"] < today else "expire"
        yield f"the Talos and Kubernetes credentials {verb} on {dates['ends']}: `{command}` renews them"
    if (dates := managed.vault_certificate_dates) and dates["renewed_from"] <= today:
        verb = "expired" if dates["ends"] < today else "expires"
        yield f"Vault's certificate {verb} on {dates['ends']}: `{command}` renews it"
    yield from format_ca_warnings(managed.ca_expiry_dates, format_request)


def format_omni_warning(*, is_denied: bool) -> str:
    """Say what to do if no read of Omni succeeded."""
    if is_denied:
        return (
            "Omni rejects the service account: renew its key or raise its role. `meshlab doctor` checks both"
        )
    return (
        "Omni does not respond, but running workloads do not need it: do not reset any machine. Check Omni and the"
        f" target's `omni_endpoint`. {BYPASS_OMNI_HINT}"
    )


def format_ca_warnings(
    expiry_dates: Mapping[str, str], format_request: Callable[[PlanRequest], str]
) -> Iterator[str]:
    """Suggest the rotation of each CA that expires within a year."""
    threshold = f"{datetime.now(UTC) + CA_WARNING_PERIOD:%Y-%m-%d}"
    for system, day in expiry_dates.items():
        if day <= threshold:
            command = format_request(PlanRequest(rotate_ca=system))  # type: ignore[arg-type]
            yield (
                f"the {system.capitalize()} CA expires on {day}, which locks out all clients: rotate it with"
                f" `{command}`"
            )


def format_node_warnings(
    nodes: Mapping[str, NodeHealthReport], format_request: Callable[[PlanRequest], str]
) -> Iterator[str]:
    """Yield the warnings about each machine's clock and volumes."""
    from meshlab.provision.maintenance.clocks import NTP_HINT
    from meshlab.provision.maintenance.disk_space import USER_VOLUME_FULL_HINT
    from meshlab.provision.systems.talos.maintenance.node_health import VOLUME_FULL_THRESHOLD

    for name, health in sorted(nodes.items()):
        if health.clock_offset_s is None:
            yield f"the clock of {name} is {health.clock_description}. {NTP_HINT}"
        elif health.has_clock_skew:
            reboot_command = format_request(PlanRequest(sync_clocks=True))
            yield (
                f"the clock of {name} is {health.clock_description}, which affects leases and certificates."
                f" Talos corrects it within 34 minutes; `{reboot_command}` does so now by rebooting. Do not"
                " reissue certificates that it rejects as expired or not yet valid"
            )
        for volume, used_fraction in sorted(health.volume_usage.items()):
            if used_fraction >= VOLUME_FULL_THRESHOLD:
                wipe_command = format_request(PlanRequest(wipe_ephemeral=name))
                wipe_hint = f"`{wipe_command}` wipes it (images, logs, any etcd data) and reboots"
                fix = wipe_hint if volume in RUNTIME_MOUNTS else USER_VOLUME_FULL_HINT
                yield f"{volume} of {name} is {used_fraction:.0%} full: {fix}"
