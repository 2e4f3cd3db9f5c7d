"""Operations that defragment an etcd member and clear the NOSPACE alarm.

Sources: etcd 3.6, "Maintenance" (space quota, defragmentation) and server/etcdserver/apply; siderolabs/talos
v1.13.9, EtcdDefragment and EtcdAlarmDisarm of machined, which Omni lets an operator call too (omni v1.10.4,
talos_backend.go).
"""

from dataclasses import dataclass

from meshlab.base.units import humanize_bytes
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.calls import MachineOperation, probe_talos, translate_talos_errors

NOSPACE = 1
"""A value of `machine.EtcdMemberAlarm.AlarmType`."""
DEFRAGMENT_THRESHOLD = 0.8
"""A database is worth defragmenting if less than this fraction of its file is in use."""
DEFRAGMENT_TIMEOUT_S = 900.0
"""Per member. Users report 30 to 40 s for 8 GB on a fast disk (etcd issue 9222)."""


@dataclass(frozen=True)
class EtcdDatabaseUsage:
    """The size of one member's database file, and the part of it that is in use."""

    file_bytes: int
    used_bytes: int
    nospace_alarm: bool = False
    """Whether any member has raised the NOSPACE alarm, which makes etcd reject writes."""

    @property
    def is_fragmented(self) -> bool:
        return self.used_bytes < DEFRAGMENT_THRESHOLD * self.file_bytes

    def __str__(self) -> str:
        return f"{humanize_bytes(self.file_bytes)} with {humanize_bytes(self.used_bytes)} in use"


def read_etcd_usage(context: OperationContext, address: str) -> EtcdDatabaseUsage:
    """Read a member's database size. Raises `StepFailed` if the node is unreachable or its etcd is not running."""
    action = f"reading the etcd database size on {address}"
    with probe_talos(context, address, action) as client:
        status = client.etcd_status()
        alarms = client.etcd_alarms()
    has_nospace_alarm = any(int(alarm.alarm) == NOSPACE for alarm in alarms)
    return EtcdDatabaseUsage(int(status.db_size), int(status.db_size_in_use), has_nospace_alarm)


@dataclass(kw_only=True)
class DefragmentEtcd(MachineOperation):
    """Reclaim one member's free pages. The member blocks all requests meanwhile."""

    name = "talos.defragment"
    repeatable = True
    destroys = Destroys.NOTHING

    def probe(self, context: OperationContext) -> Probe:
        usage = read_etcd_usage(context, self.address)
        return Absent(str(usage)) if usage.is_fragmented else Found.with_details(bytes=usage.file_bytes)

    def perform(self, context: OperationContext) -> Result:
        old_usage = read_etcd_usage(context, self.address)
        with translate_talos_errors(self.step.title), self.connect(context) as client:
            client.etcd_defragment(timeout_s=DEFRAGMENT_TIMEOUT_S)
        new_usage = read_etcd_usage(context, self.address)
        return Result(
            message=f"database size: {humanize_bytes(old_usage.file_bytes)} to {humanize_bytes(new_usage.file_bytes)}",
            details={"bytes": new_usage.file_bytes},
        )


@dataclass(kw_only=True)
class DisarmEtcdAlarm(MachineOperation):
    """Clear the NOSPACE alarm through any control-plane node, so that etcd accepts writes."""

    name = "talos.disarm"
    repeatable = True
    destroys = Destroys.NOTHING

    def probe(self, context: OperationContext) -> Probe:
        has_nospace_alarm = read_etcd_usage(context, self.address).nospace_alarm
        return Absent("etcd rejects writes (NOSPACE alarm)") if has_nospace_alarm else Found()

    def perform(self, context: OperationContext) -> Result:
        with translate_talos_errors(self.step.title), self.connect(context) as client:
            client.etcd_disarm()
        return Result()
