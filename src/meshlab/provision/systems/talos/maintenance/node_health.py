"""What troubles a machine before anything fails: a clock that is off, a volume that is nearly full.

Source: siderolabs/talos v1.13.9, ``internal/pkg/ntp``: a clock that is off by more than 0.4 s is set at once at a boot,
and else at the next poll, within 34 minutes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.model.units import duration
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.talos.calls import talos_errors
from meshlab.provision.systems.talos.cluster_operations import Member
from meshlab.provision.systems.talos.rebooting import Reboot

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

HARMLESS_S = 1.0
"""etcd warns from a second on, and certificates go by the second."""
FULL = 0.85
"""From here on a kubelet deletes images, and at 0.9 it evicts pods (Kubernetes, "Node-pressure Eviction")."""
OF_THE_SYSTEM = "/var"
_LOOK_S = 6.0
_VOLUME = re.compile(r"/var(/mnt/[^/]+)?")


@dataclass(frozen=True)
class Troubles:
    """What one machine says of itself.

    Parameters
    ----------
    used
        How full each volume is, from 0 to 1, by where it is mounted.
    ahead
        Seconds that its clock is ahead of its time server's; None where that does not answer it.
    """

    used: Mapping[str, float]
    ahead: float | None

    @property
    def clock_is_off(self) -> bool:
        return abs(self.ahead or 0.0) >= HARMLESS_S

    @property
    def clock(self) -> str:
        """How its clock is, in words that follow "is"."""
        if self.ahead is None:
            return "unverified because its time server is unreachable"
        return f"{duration(abs(self.ahead))} {'ahead of' if self.ahead > 0 else 'behind'} its time server"


def troubles(context: Context, address: str) -> Troubles:
    """Asks a machine.

    Raises
    ------
    StepFailed
        It does not answer.
    """
    with talos_errors(f"querying {address}"), context.connections.talos(address, timeout_s=_LOOK_S) as client:
        own = (one for one in client.mounts() if one.size and _VOLUME.fullmatch(one.mounted_on))
        return Troubles(
            {str(one.mounted_on): round(1 - one.available / one.size, 3) for one in own}, _ahead(client)
        )


def _ahead(client: TalosClient) -> float | None:
    from meshlab.live.talos.errors import TalosError

    try:
        found = client.clock()
    except TalosError:  # it does not reach its server
        return None
    return float(found.localtime.ToNanoseconds() - found.remotetime.ToNanoseconds()) / 1e9


class ClockIsRight(Waiting):
    """A machine's clock goes with its time server's. Settings: `address`."""

    name = "talos.clock"
    patience = "machine_running"

    def look(self, context: Context) -> Probe:
        now = troubles(context, str(self.settings["address"]))
        if now.ahead is None or now.clock_is_off:
            return Absent(f"the node's clock is {now.clock}")
        return Found({"ahead_s": round(now.ahead, 3)})


class Empty(Reboot):
    """Boots a machine with an empty system volume. Settings: `address`; for a master those of `Member`.

    The others take a master out of etcd first: on a full disk its own may not run, and could not leave.
    """

    name = "talos.empty"

    def perform(self, context: Context) -> Result:
        if "control_plane" in self.settings:
            self._boot_id(context)  # who does not answer keeps his vote
            Member(self.step).undo(context)
        return super().perform(context)

    def go_down(self, client: Any) -> None:
        client.reset(graceful=False, reboot=True, wipe=("EPHEMERAL",))


OPERATIONS = (ClockIsRight, Empty)
