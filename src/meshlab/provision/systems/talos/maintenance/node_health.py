"""Detect and repair clock skew and nearly full volumes on a node.

Talos steps a clock that is off by more than 0.4 s at boot, or otherwise at the next NTP poll, within 34 minutes
(siderolabs/talos v1.13.9, ``internal/pkg/ntp``).
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.base.units import humanize_duration
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.system_volumes import RUNTIME_MOUNTS, list_runtime_partitions
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.permissions import DATA_READ_PERMISSIONS, Permission
from meshlab.provision.systems.talos.calls import MachineOperation, translate_talos_errors
from meshlab.provision.systems.talos.cluster_operations import RemoveEtcdMember
from meshlab.provision.systems.talos.rebooting import TrackedReboot

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

MAX_CLOCK_OFFSET_S = 1.0
"""etcd warns about offsets from one second, which is also the resolution of certificate validity."""
VOLUME_FULL_THRESHOLD = 0.85
"""The usage at which the kubelet deletes images. It evicts pods at 0.9 (Kubernetes, "Node-pressure Eviction")."""
_TIMEOUT_S = 6.0
_VOLUME_MOUNT_PATTERN = re.compile("|".join([*RUNTIME_MOUNTS, "/var/mnt/[^/]+"]))


@dataclass(frozen=True)
class NodeHealthReport:
    """A node's volume usage and clock offset.

    Parameters
    ----------
    volume_usage
        The used fraction of each volume, by mount point.
    clock_offset_s
        How far the clock is ahead of its NTP server; None if the server is unreachable.
    """

    volume_usage: Mapping[str, float]
    clock_offset_s: float | None

    @property
    def has_clock_skew(self) -> bool:
        return abs(self.clock_offset_s or 0.0) >= MAX_CLOCK_OFFSET_S

    @property
    def clock_description(self) -> str:
        """A phrase that completes "The clock is ..."."""
        if self.clock_offset_s is None:
            return "unverified because its time server is unreachable"
        direction = "ahead of" if self.clock_offset_s > 0 else "behind"
        return f"{humanize_duration(abs(self.clock_offset_s))} {direction} its time server"


def read_node_health(context: OperationContext, address: str) -> NodeHealthReport:
    """Read a node's volume usage and clock offset. Raises `StepFailed` if the node is unreachable."""
    with (
        translate_talos_errors(f"querying {address}"),
        context.connections.talos(address, timeout_s=_TIMEOUT_S) as client,
    ):
        mounts = (
            mount
            for mount in client.mounts()
            if mount.size and _VOLUME_MOUNT_PATTERN.fullmatch(mount.mounted_on)
        )
        return NodeHealthReport(
            {str(mount.mounted_on): round(1 - mount.available / mount.size, 3) for mount in mounts},
            _read_clock_offset_s(client),
        )


def _read_clock_offset_s(client: TalosClient) -> float | None:
    try:
        reply = client.clock()
    except TalosError:  # the node cannot reach its NTP server
        return None
    return float(reply.localtime.ToNanoseconds() - reply.remotetime.ToNanoseconds()) / 1e9


@dataclass(kw_only=True)
class WaitForClockSync(MachineOperation, WaitOperation):
    """Wait until a node's clock agrees with its NTP server."""

    name = "talos.clock"
    timeout_name = "machine_running"

    def check(self, context: OperationContext) -> Probe:
        health = read_node_health(context, self.address)
        if health.clock_offset_s is None or health.has_clock_skew:
            return Absent(f"the node's clock is {health.clock_description}")
        return Found.with_details(ahead_s=round(health.clock_offset_s, 3))


@dataclass(kw_only=True)
class WipeEphemeral(MachineOperation):
    """Wipe EPHEMERAL and reboot.

    A control-plane node is first removed from etcd by its peers. With a full disk, its own etcd may be down and
    unable to leave.

    Attributes
    ----------
    machine, control_plane
        For a control-plane node, its name and the addresses of those peers.
    """

    name = "talos.empty"
    restarts_machines = True
    destroys = Destroys.EPHEMERAL

    machine: str = ""
    control_plane: list[str] = field(default_factory=list)

    def permissions(self) -> set[Permission]:
        return set(DATA_READ_PERMISSIONS)

    def probe(self, context: OperationContext) -> Probe:
        return TrackedReboot(self.step, self.address).probe(context)

    def perform(self, context: OperationContext) -> Result:
        reboot = TrackedReboot(self.step, self.address)
        if self.control_plane:
            reboot.read_boot_id(context)  # fail before removing the member if the node is unreachable
            removal = RemoveEtcdMember(
                machine=self.machine, address=self.address, control_plane=self.control_plane
            )
            removal.step = self.step
            removal.undo(context)
        return reboot.perform(context, _wipe_and_reboot)


def _wipe_and_reboot(client: TalosClient) -> None:
    client.reset(graceful=False, reboot=True, wipe=list_runtime_partitions(client))
