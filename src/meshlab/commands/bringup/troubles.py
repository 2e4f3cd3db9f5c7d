"""The warnings of `meshlab status` about clock skew and nearly full volumes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from meshlab.commands.bringup.asked import Asked

if TYPE_CHECKING:
    from meshlab.provision.systems.talos.maintenance.node_health import Troubles


def told(found: Mapping[str, Troubles], command: Callable[[Asked], str]) -> Iterator[str]:
    """Yield each warning with its fix. `format_command` returns the command line for a plan request."""
    from meshlab.provision.maintenance.clocks import WAY_TO_THE_TIME
    from meshlab.provision.maintenance.room import OF_A_WORKLOAD
    from meshlab.provision.systems.talos.maintenance.node_health import FULL, OF_THE_SYSTEM

    for name, health in sorted(found.items()):
        if health.ahead is None:
            yield f"the clock of {name} is {health.clock}. {WAY_TO_THE_TIME}"
        elif health.clock_is_off:
            yield (
                f"the clock of {name} is {health.clock}, which affects leases and certificates. Talos corrects it"
                f" within 34 minutes; `{command(Asked(mend_clocks=True))}` does so now by rebooting. Do not"
                " reissue certificates that it rejects as expired or not yet valid"
            )
        for volume, used_fraction in sorted(health.used.items()):
            if used_fraction >= FULL:
                wipe_hint = (
                    f"`{command(Asked(make_room=name))}` wipes it (images, logs, any etcd data) and reboots"
                )
                fix = wipe_hint if volume == OF_THE_SYSTEM else OF_A_WORKLOAD
                yield f"{volume} of {name} is {used_fraction:.0%} full: {fix}"
