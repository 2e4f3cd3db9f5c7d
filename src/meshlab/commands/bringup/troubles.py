"""What `status` says of clocks that are off and of volumes that are nearly full, each with what to do."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from meshlab.commands.bringup.asked import Asked

if TYPE_CHECKING:
    from meshlab.provision.systems.talos.maintenance.node_health import Troubles


def told(found: Mapping[str, Troubles], command: Callable[[Asked], str]) -> Iterator[str]:
    """Says what troubles machines; `command` gives the words that ask for a plan."""
    from meshlab.provision.maintenance.clocks import WAY_TO_THE_TIME
    from meshlab.provision.maintenance.room import OF_A_WORKLOAD
    from meshlab.provision.systems.talos.maintenance.node_health import FULL, OF_THE_SYSTEM

    for name, one in sorted(found.items()):
        if one.ahead is None:
            yield f"the clock of {name} is {one.clock}. {WAY_TO_THE_TIME}"
        elif one.clock_is_off:
            yield (
                f"the clock of {name} is {one.clock}, which affects leases and certificates. Talos corrects it"
                f" within 34 minutes; `{command(Asked(mend_clocks=True))}` does so now by rebooting. Do not"
                " reissue certificates that it rejects as expired or not yet valid"
            )
        for place, share in sorted(one.used.items()):
            if share >= FULL:
                own = f"`{command(Asked(make_room=name))}` wipes it (images, logs, any etcd data) and reboots"
                yield f"{place} of {name} is {share:.0%} full: {own if place == OF_THE_SYSTEM else OF_A_WORKLOAD}"
