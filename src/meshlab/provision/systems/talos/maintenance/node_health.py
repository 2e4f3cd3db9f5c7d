"""Detect and repair clock skew and nearly full volumes on a node.

Talos steps a clock that is off by more than 0.4 s at boot, or otherwise at the next NTP poll, within 34 minutes
(siderolabs/talos v1.13.9, ``internal/pkg/ntp``).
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
"""etcd warns about offsets from one second, which is also the resolution of certificate validity."""
FULL = 0.85
"""The usage at which the kubelet deletes images. It evicts pods at 0.9 (Kubernetes, "Node-pressure Eviction")."""
OF_THE_SYSTEM = "/var"
_LOOK_S = 6.0
_VOLUME = re.compile(r"/var(/mnt/[^/]+)?")


@dataclass(frozen=True)
class Troubles:
    """A node's volume usage and clock offset.

    Parameters
    ----------
    volume_usage
        The used fraction of each volume, by mount point.
    clock_offset_s
        How far the clock is ahead of its NTP server; None if the server is unreachable.
    """

    used: Mapping[str, float]
    ahead: float | None

    @property
    def clock_is_off(self) -> bool:
        return abs(self.ahead or 0.0) >= HARMLESS_S

    @property
    def clock(self) -> str:
        """A phrase that completes "The clock is ..."."""
        if self.ahead is None:
            return "unverified because its time server is unreachable"
        return f"{duration(abs(self.ahead))} {'ahead of' if self.ahead > 0 else 'behind'} its time server"


def troubles(context: Context, address: str) -> Troubles:
    """Read a node's volume usage and clock offset. Raises `StepFailed` if the node is unreachable."""
    with talos_errors(f"querying {address}"), context.connections.talos(address, timeout_s=_LOOK_S) as client:
        mounts = (mount for mount in client.mounts() if mount.size and _VOLUME.fullmatch(mount.mounted_on))
        return Troubles(
            {str(mount.mounted_on): round(1 - mount.available / mount.size, 3) for mount in mounts},
            _ahead(client),
        )


def _ahead(client: TalosClient) -> float | None:
    from meshlab.live.talos.errors import TalosError

    try:
        reply = client.clock()
    except TalosError:  # the node cannot reach its NTP server
        return None
    return float(reply.localtime.ToNanoseconds() - reply.remotetime.ToNanoseconds()) / 1e9


class ClockIsRight(Waiting):
    """Wait until a node's clock agrees with its NTP server. Settings: `address`."""

    name = "talos.clock"
    patience = "machine_running"

    def look(self, context: Context) -> Probe:
        health = troubles(context, str(self.settings["address"]))
        if health.ahead is None or health.clock_is_off:
            return Absent(f"the node's clock is {health.clock}")
        return Found({"ahead_s": round(health.ahead, 3)})


class Empty(Reboot):
    """Wipe EPHEMERAL and reboot. Settings: `address`, and those of `RemoveEtcdMember` for a control-plane node.

    Its peers first remove a control-plane node from etcd. With a full disk, its etcd may be down and unable to
    leave.
    """

    name = "talos.empty"

    def perform(self, context: Context) -> Result:
        if "control_plane" in self.settings:
            self._boot_id(context)  # fail before removing the member if the node is unreachable
            Member(self.step).undo(context)
        return super().perform(context)

    def go_down(self, client: Any) -> None:
        client.reset(graceful=False, reboot=True, wipe=("EPHEMERAL",))


OPERATIONS = (ClockIsRight, Empty)
