"""The EC2 instance state machine, with a delay for each transition.

moto changes state instantly. This module tracks the intermediate states and updates moto when a transition
completes. It then runs the callbacks that power emulated machines on and off.
"""

import asyncio
import base64
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any

from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import AwsTimings
from meshlab.emulate.aws.wire import AwsFault
from meshlab.emulate.processes.tasks import cancel_and_wait

_LOG = logging.getLogger(__name__)

STATE_CODES = {
    "pending": 0,
    "running": 16,
    "shutting-down": 32,
    "terminated": 48,
    "stopping": 64,
    "stopped": 80,
}


@dataclass(frozen=True)
class EmulatedInstance:
    """The instance properties that are passed to power callbacks."""

    id: str
    zone: str
    private_ip: str
    tags: Mapping[str, str]
    user_data: bytes = field(repr=False)
    public_ip: str | None = None
    subnet: str = ""
    vcpus: int = 0
    profile: str | None = None
    """The name of the IAM instance profile, if any."""
    disk_key: str | None = None
    """The KMS key for its EBS volumes. None if the launch named no key."""
    talos: str = ""
    """The Talos version of the AMI. Empty for other images."""
    root_volume_bytes: int | None = None
    """The size of the root volume at launch. None if the launch stated no size."""


MAX_CONSOLE_BYTES = 64 * 1024

Callback = Callable[[EmulatedInstance], Awaitable[None]]


@dataclass
class PowerHooks:
    """Callbacks for instance state changes.

    ``on_rebooted`` runs as soon as a reboot is requested. ``console`` returns an instance's console output.
    """

    on_running: Callback | None = None
    on_stopped: Callback | None = None
    on_terminated: Callback | None = None
    on_rebooted: Callback | None = None
    on_public_ip_changed: Callback | None = None
    console: Callable[[EmulatedInstance], str] | None = None


@dataclass
class _InstanceRecord:
    instance: EmulatedInstance
    state: str
    state_changed_at: float
    reason_code: str = ""
    reason: str = ""
    impaired: bool = False
    stopped_in_moto: bool = False
    task: asyncio.Task[None] | None = None
    """The timer of the pending state transition, if any."""


Transition = Callable[[_InstanceRecord], Awaitable[None]]


class InstanceManager:
    """The instances of one account and their states.

    ``on_change`` is called after every state change. ``find_launch_error`` returns the error code that prevents
    a pending instance from running, or an empty string.
    """

    def __init__(
        self,
        backend: MotoBackend,
        timings: AwsTimings,
        hooks: PowerHooks,
        clock: Callable[[], float],
        sleep: Callable[[float], Awaitable[None]],
        on_change: Callable[[], None],
        find_launch_error: Callable[[EmulatedInstance], Awaitable[str]],
    ) -> None:
        self._find_launch_error = find_launch_error
        self._on_change = on_change
        self._backend = backend
        self._timings = timings
        self._hooks = hooks
        self._now = clock
        self._sleep = sleep
        self._records: dict[str, _InstanceRecord] = {}
        self.hook_errors: list[str] = []

    def __contains__(self, instance_id: str) -> bool:
        return instance_id in self._records

    def state(self, instance_id: str) -> str | None:
        """Return the state name, or None for an unknown instance."""
        record = self._records.get(instance_id)
        return record.state if record else None

    def all(self) -> list[EmulatedInstance]:
        """Every instance ever launched, in order of launch."""
        return [record.instance for record in self._records.values()]

    def vcpus_in_use(self) -> int:
        """vCPUs that count towards the quota: those of pending, running and stopping instances."""
        return sum(
            record.instance.vcpus
            for record in self._records.values()
            if record.state in ("pending", "running", "stopping")
        )

    def register(self, instance: EmulatedInstance) -> None:
        """Track a newly launched instance, starting in the pending state."""
        record = _InstanceRecord(instance, "pending", self._now())
        self._records[instance.id] = record
        self._schedule_transition(record, self._timings.pending_s, self._become_running)

    def start(self, ids: list[str]) -> list[dict[str, Any]]:
        """StartInstances: only a stopped instance can be started. Starting a running one changes nothing."""
        self._require_state(ids, ("stopped", "running", "pending"), "started")
        return self._begin_transition(
            ids, ("stopped",), "pending", self._timings.pending_s, self._become_running
        )

    def stop(self, ids: list[str]) -> list[dict[str, Any]]:
        """StopInstances: a pending instance cannot be stopped (IncorrectInstanceState)."""
        self._require_state(ids, ("running", "stopping", "stopped"), "stopped")
        return self._begin_transition(
            ids, ("running",), "stopping", self._timings.stopping_s, self._become_stopped
        )

    def terminate(self, ids: list[str]) -> list[dict[str, Any]]:
        """TerminateInstances: from any state; repeating it changes nothing."""
        self._require_state(ids, tuple(STATE_CODES), "terminated")
        sources = ("pending", "running", "stopping", "stopped")
        delay_s = self._timings.shutting_down_s
        return self._begin_transition(ids, sources, "shutting-down", delay_s, self._become_terminated)

    async def reboot(self, ids: list[str]) -> None:
        """RebootInstances: the state stays running."""
        self._require_state(ids, ("running",), "rebooted")
        for instance_id in ids:
            await self._run_callback(self._hooks.on_rebooted, self._records[instance_id].instance)

    def impair(self, instance_id: str, impaired: bool = True) -> None:
        """Set whether an instance fails its status checks."""
        self._require_state([instance_id], tuple(STATE_CODES), "impaired")
        self._records[instance_id].impaired = impaired

    def overlay_state(self, row: dict[str, Any]) -> dict[str, Any]:
        """Write the tracked state into an instance of a DescribeInstances or RunInstances result."""
        record = self._records.get(row.get("InstanceId", ""))
        if record is not None:
            row["State"] = {"Code": STATE_CODES[record.state], "Name": record.state}
            row["StateTransitionReason"] = record.reason
            row.pop("StateReason", None)
            if record.reason_code:
                row["StateReason"] = {"Code": record.reason_code, "Message": record.reason}
            for interface in row.get("NetworkInterfaces", []):
                # Terraform interprets moto's empty association as a public address.
                if not interface.get("Association"):
                    interface.pop("Association", None)
            if record.state == "terminated":
                for key in ("PrivateIpAddress", "PublicIpAddress", "SubnetId", "VpcId"):
                    row.pop(key, None)
                row["NetworkInterfaces"] = []
                row["SecurityGroups"] = []
                row["BlockDeviceMappings"] = []
        return row

    def describe_statuses(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """Implement DescribeInstanceStatus, which lists only running instances by default."""
        instance_ids: list[str] = params.get("InstanceIds") or list(self._records)
        self._require_state(instance_ids, tuple(STATE_CODES), "described")
        rows = [self._describe_status(self._records[i]) for i in instance_ids]
        if not params.get("IncludeAllInstances"):
            rows = [row for row in rows if row["InstanceState"]["Name"] == "running"]
        for condition in params.get("Filters") or []:
            rows = [row for row in rows if _matches_filter(row, condition["Name"], condition["Values"])]
        return {"InstanceStatuses": rows}

    def get_console_output(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """Implement GetConsoleOutput, returning the last 64 KiB if ``Latest`` is set.

        Without ``Latest``, AWS publishes the output late. The emulator never does.
        """
        instance_id = str(params["InstanceId"])
        self._require_state([instance_id], tuple(STATE_CODES), "read")
        instance = self._records[instance_id].instance
        text = self._hooks.console(instance) if self._hooks.console and params.get("Latest") else ""
        encoded_tail = base64.b64encode(text.encode()[-MAX_CONSOLE_BYTES:]).decode()
        return {"InstanceId": instance_id, "Timestamp": datetime.now(UTC), "Output": encoded_tail}

    def _describe_status(self, record: _InstanceRecord) -> dict[str, Any]:
        if record.state != "running":
            status = "not-applicable"
        elif record.impaired:
            status = "impaired"
        elif self._now() - record.state_changed_at < self._timings.status_s:
            status = "initializing"
        else:
            status = "ok"
        detail = {"impaired": "failed", "initializing": "initializing", "ok": "passed"}.get(status)
        summary: dict[str, Any] = {"Status": status}
        if detail:
            summary["Details"] = [{"Name": "reachability", "Status": detail}]
        return {
            "InstanceId": record.instance.id,
            "AvailabilityZone": record.instance.zone,
            "InstanceState": {"Code": STATE_CODES[record.state], "Name": record.state},
            "InstanceStatus": summary,
            "SystemStatus": dict(summary),
            "Events": [],
        }

    async def close(self) -> None:
        """Cancel all pending transitions."""
        await cancel_and_wait(*(record.task for record in self._records.values()))

    def _require_state(self, ids: list[str], states: tuple[str, ...], verb: str) -> None:
        for instance_id in ids:
            record = self._records.get(instance_id)
            if record is None:
                raise AwsFault(
                    "InvalidInstanceID.NotFound", f"The instance ID '{instance_id}' does not exist"
                )
            if record.state not in states:
                raise AwsFault(
                    "IncorrectInstanceState",
                    f"The instance '{instance_id}' is not in a state from which it can be {verb}. "
                    f"(current state: {record.state})",
                )

    def _describe_change(self, instance_id: str, previous_state: str) -> dict[str, Any]:
        current_state = self._records[instance_id].state
        return {
            "InstanceId": instance_id,
            "PreviousState": {"Code": STATE_CODES[previous_state], "Name": previous_state},
            "CurrentState": {"Code": STATE_CODES[current_state], "Name": current_state},
        }

    def _begin_transition(
        self, ids: list[str], sources: tuple[str, ...], state: str, delay_s: float, change: Transition
    ) -> list[dict[str, Any]]:
        """Put the instances that are in one of the `sources` into `state`, and schedule the `change` that ends it."""
        changes = []
        for instance_id in ids:
            record = self._records[instance_id]
            previous_state = record.state
            if previous_state in sources:
                if record.task is not None:
                    record.task.cancel()
                record.reason = record.reason_code = ""
                if state != "pending":
                    _mark_user_initiated(record)
                self._set_state(record, state)
                self._schedule_transition(record, delay_s, change)
            changes.append(self._describe_change(instance_id, previous_state))
        return changes

    def _set_state(self, record: _InstanceRecord, state: str) -> None:
        record.state, record.state_changed_at = state, self._now()
        self._on_change()

    def _schedule_transition(self, record: _InstanceRecord, delay_s: float, change: Transition) -> None:
        async def run() -> None:
            await self._sleep(delay_s)
            record.task = None  # Other requests can no longer cancel this transition.
            try:
                await change(record)
            except AwsFault as fault:
                self.hook_errors.append(f"{record.instance.id}: {fault}")
                _LOG.error("%s stays %s: %s", record.instance.id, record.state, fault)

        record.task = asyncio.create_task(run(), name=f"{record.instance.id} after {record.state}")

    async def _become_running(self, record: _InstanceRecord) -> None:
        if code := await self._find_launch_error(record.instance):
            await self._fail(record, code)
            return
        if record.stopped_in_moto:
            await self._backend.call("ec2", "StartInstances", InstanceIds=[record.instance.id])
            record.stopped_in_moto = False
        self._set_state(record, "running")
        await self._run_callback(self._hooks.on_running, record.instance)

    async def _fail(self, record: _InstanceRecord, code: str) -> None:
        """Terminate the instance after a failed launch, even if protected. A failed start leaves it stopped."""
        record.reason_code = code
        record.reason = f"{code}: Client error on launch"
        if record.stopped_in_moto:
            self._set_state(record, "stopped")
            return
        unprotect_params = {"InstanceId": record.instance.id, "DisableApiTermination": {"Value": False}}
        await self._backend.call("ec2", "ModifyInstanceAttribute", **unprotect_params)
        await self._become_terminated(record)

    async def _become_stopped(self, record: _InstanceRecord) -> None:
        await self._backend.call("ec2", "StopInstances", InstanceIds=[record.instance.id])
        record.stopped_in_moto = True
        # The machine is off before the state says so, or a start could overtake the end of its processes.
        await self._run_callback(self._hooks.on_stopped, record.instance)
        if record.state == "stopping":
            self._set_state(record, "stopped")

    async def _become_terminated(self, record: _InstanceRecord) -> None:
        """Terminate the instance in moto, first disassociating its Elastic IP, which moto would leave attached."""
        call_moto = self._backend.call
        addresses = await call_moto("ec2", "DescribeAddresses")
        for address in addresses.get("Addresses", []):
            if address.get("InstanceId") == record.instance.id and address.get("AssociationId"):
                await call_moto("ec2", "DisassociateAddress", AssociationId=address["AssociationId"])
        await call_moto("ec2", "TerminateInstances", InstanceIds=[record.instance.id])
        self._set_state(record, "terminated")
        await self._run_callback(self._hooks.on_terminated, record.instance)

    async def _run_callback(self, callback: Callback | None, instance: EmulatedInstance) -> None:
        if callback is None:
            return
        try:
            await callback(instance)
        except Exception as error:  # A failing callback is logged, but must not stop the emulator.
            self.hook_errors.append(f"{instance.id}: {type(error).__name__}: {error}")
            _LOG.exception("power callback of %s failed", instance.id)

    async def refresh_public_ips(self) -> None:
        """Read the public addresses from moto and run the callback for each one that changed."""
        for reservation in (await self._backend.call("ec2", "DescribeInstances"))["Reservations"]:
            for row in reservation["Instances"]:
                record = self._records.get(row["InstanceId"])
                address = row.get("PublicIpAddress")
                if (
                    record is not None
                    and record.state != "terminated"
                    and record.instance.public_ip != address
                ):
                    record.instance = replace(record.instance, public_ip=address)
                    await self._run_callback(self._hooks.on_public_ip_changed, record.instance)

    def add_tags(self, instance_id: str, tags: Mapping[str, str]) -> None:
        """Record tags that were added after launch."""
        record = self._records[instance_id]
        record.instance = replace(record.instance, tags={**record.instance.tags, **tags})


def _mark_user_initiated(record: _InstanceRecord) -> None:
    timestamp = datetime.now(UTC).strftime("%Y-%m-%d %H:%M:%S GMT")
    record.reason_code = "Client.UserInitiatedShutdown"
    record.reason = f"User initiated ({timestamp})"


def _matches_filter(row: Mapping[str, Any], name: str, values: list[str]) -> bool:
    getters: dict[str, Callable[[], list[str]]] = {
        "availability-zone": lambda: [row["AvailabilityZone"]],
        "instance-state-name": lambda: [row["InstanceState"]["Name"]],
        "instance-state-code": lambda: [str(row["InstanceState"]["Code"])],
        "instance-status.status": lambda: [row["InstanceStatus"]["Status"]],
        "system-status.status": lambda: [row["SystemStatus"]["Status"]],
        "event.code": lambda: [],  # No event is ever scheduled.
    }
    if name not in getters:
        raise AwsFault("InvalidParameterValue", f"The filter '{name}' is invalid")
    return any(value in values for value in getters[name]())
