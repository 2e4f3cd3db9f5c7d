"""Room in etcd's database: what its free pages take is given back, one member at a time, and a full one writes again.

Sources: etcd 3.6, "Maintenance" (space quota, defragmentation) and server/etcdserver/apply; siderolabs/talos v1.13.9,
EtcdDefragment and EtcdAlarmDisarm of machined, which Omni lets an operator call too (omni v1.10.4, talos_backend.go).
"""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.model.units import size
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors

NOSPACE = 1
"""`machine.EtcdMemberAlarm.AlarmType`."""
FULL = 0.8
"""A database of which this part is in use is not worth defragmenting."""
STANDS_S = 900.0
"""How long a member may take: reports have 30 to 40 s for 8 GB on a quick disk (etcd issue 9222)."""


@dataclass(frozen=True)
class Room:
    """What one member says of its database, in bytes: its file, and what of that holds keys."""

    file: int
    used: int
    full: bool = False
    """Whether etcd refuses writes for want of space, whichever member that is of."""

    @property
    def worth_it(self) -> bool:
        return self.used < FULL * self.file

    def __str__(self) -> str:
        return f"{size(self.file)} with {size(self.used)} in use"


def room(context: Context, address: str) -> Room:
    """Asks a master about the database of its etcd.

    Raises
    ------
    StepFailed
        It gives no answer, or its etcd does not run.
    """
    what = f"reading the etcd database size on {address}"
    with talos_errors(what), context.connections.talos(address, timeout_s=LOOK_S) as client:
        status = client.etcd_status()
        alarms = client.etcd_alarms()
    full = any(int(alarm.alarm) == NOSPACE for alarm in alarms)
    return Room(int(status.db_size), int(status.db_size_in_use), full)


class Defragment(Operation):
    """Gives back what one member's free pages take. It answers nobody meanwhile. Settings: `address`."""

    name = "talos.defragment"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        found = room(context, str(self.settings["address"]))
        return Absent(str(found)) if found.worth_it else Found({"bytes": found.file})

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        before = room(context, address)
        with talos_errors(self.step.title), context.connections.talos(address) as client:
            client.etcd_defragment(timeout_s=STANDS_S)
        after = room(context, address)
        return {"bytes": after.file, "said": f"database size: {size(before.file)} to {size(after.file)}"}


class Disarm(Operation):
    """Lets etcd take writes again after it was full. Settings: `address`, of any master."""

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
