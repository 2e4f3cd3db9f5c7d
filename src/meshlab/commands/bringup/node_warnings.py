"""The warnings of `meshlab status` about clock skew and nearly full volumes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from meshlab.commands.bringup.request import PlanRequest

if TYPE_CHECKING:
    from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport


def format_node_warnings(
    nodes: Mapping[str, NodeHealthReport], format_command: Callable[[PlanRequest], str]
) -> Iterator[str]:
    """Yield each warning with its fix. `format_command` returns the command line for a plan request."""
    from meshlab.provision.maintenance.clocks import NTP_HINT
    from meshlab.provision.maintenance.disk_space import USER_VOLUME_FULL_HINT
    from meshlab.provision.systems.talos.maintenance.node_health import EPHEMERAL_MOUNT, VOLUME_FULL_THRESHOLD

    for name, health in sorted(nodes.items()):
        if health.clock_offset_s is None:
            yield f"the clock of {name} is {health.clock_description}. {NTP_HINT}"
        elif health.has_clock_skew:
            reboot_command = format_command(PlanRequest(mend_clocks=True))
            yield (
                f"the clock of {name} is {health.clock_description}, which affects leases and certificates."
                f" Talos corrects it within 34 minutes; `{reboot_command}` does so now by rebooting. Do not"
                " reissue certificates that it rejects as expired or not yet valid"
            )
        for volume, used_fraction in sorted(health.volume_usage.items()):
            if used_fraction >= VOLUME_FULL_THRESHOLD:
                wipe_command = format_command(PlanRequest(make_room=name))
                wipe_hint = f"`{wipe_command}` wipes it (images, logs, any etcd data) and reboots"
                fix = wipe_hint if volume == EPHEMERAL_MOUNT else USER_VOLUME_FULL_HINT
                yield f"{volume} of {name} is {used_fraction:.0%} full: {fix}"
