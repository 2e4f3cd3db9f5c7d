"""Operations that defragment an etcd member and clear the NOSPACE alarm.

Sources: etcd 3.6, "Maintenance" (space quota, defragmentation) and server/etcdserver/apply; siderolabs/talos
v1.13.9,
EtcdDefragment and EtcdAlarmDisarm of machined, which Omni lets an operator call too (omni v1.10.4,
talos_backend.go).
"""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.model.units import size
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors

NOSPACE = 1
"""A value of `machine.EtcdMemberAlarm.AlarmType`."""
FULL = 0.8
"""A database is worth defragmenting if less than this fraction of its file is in use."""
STANDS_S = 900.0
"""Per member. Users report 30 to 40 s for 8 GB on a fast disk (etcd issue 9222)."""


@dataclass(frozen=True)
class Room:
    """The size of one member's database file, and the part of it that is in use."""

    file: int
    used: int
    full: bool = False
    """Whether any member has raised the NOSPACE alarm, which makes etcd reject writes."""

    @property
    def worth_it(self) -> bool:
        return self.used < FULL * self.file

    def __str__(self) -> str:
        return f"{size(self.file)} with {size(self.used)} in use"


def room(context: Context, address: str) -> Room:
    """Read a member's database size. Raises `StepFailed` if the node is unreachable or its etcd is not running."""
    action = f"reading the etcd database size on {address}"
    with talos_errors(action), context.connections.talos(address, timeout_s=LOOK_S) as client:
        status = client.etcd_status()
        alarms = client.etcd_alarms()
    full = any(int(alarm.alarm) == NOSPACE for alarm in alarms)
    return Room(int(status.db_size), int(status.db_size_in_use), full)


class Defragment(Operation):
    """Reclaim one member's free pages. The member blocks all requests meanwhile. Settings: `address`."""

    name = "talos.defragment"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        usage = room(context, str(self.settings["address"]))
        return Absent(str(usage)) if usage.worth_it else Found({"bytes": usage.file})

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        before = room(context, address)
        with talos_errors(self.step.title), context.connections.talos(address) as client:
            client.etcd_defragment(timeout_s=STANDS_S)
        after = room(context, address)
        return {"bytes": after.file, "said": f"database size: {size(before.file)} to {size(after.file)}"}


class Disarm(Operation):
    """Clear the NOSPACE alarm so that etcd accepts writes. Settings: `address`, of any control-plane node."""

    name = "talos.disarm"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        full = room(context, str(self.settings["address"])).full
        return Absent("etcd rejects writes (NOSPACE alarm)") if full else Found()

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        with talos_errors(self.step.title), context.connections.talos(address) as client:
            client.etcd_disarm()
        return {}


OPERATIONS = (Defragment, Disarm)
