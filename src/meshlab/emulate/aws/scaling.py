"""Auto Scaling groups that honor suspended processes, which moto's do not.

Sources: the Auto Scaling API reference, and its user guide, "Suspend and resume a process". A group acts at once,
after every call that changes the account, so an unsafe order of calls always loses or duplicates an instance.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from meshlab.emulate.aws import launch, wire
from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import RuleContext
from meshlab.emulate.aws.wire import AwsFault, AwsRequest, AwsResponse
from meshlab.live.aws.scaling import GROUP_TAG, SUSPENDED_PROCESSES

OPERATIONS = (
    "AttachInstances",
    "CreateAutoScalingGroup",
    "DeleteAutoScalingGroup",
    "DescribeAutoScalingGroups",
    "DetachInstances",
    "ResumeProcesses",
    "SuspendProcesses",
    "UpdateAutoScalingGroup",
)


def group_arn(region: str, name: str) -> str:
    """Return the ARN of a group."""
    return f"arn:aws:autoscaling:{region}:{ACCOUNT}:autoScalingGroup:0:autoScalingGroupName/{name}"


def build_launch_call(settings: dict[str, Any], region: str) -> AwsRequest:
    """Return the RunInstances call of a group with these settings."""
    subnet = settings.get("VPCZoneIdentifier", "").partition(",")[0]
    params = {"MinCount": 1, "MaxCount": 1, "LaunchTemplate": settings["LaunchTemplate"]}
    return wire.build_request(
        "ec2", "RunInstances", params | ({"SubnetId": subnet} if subnet else {}), region
    )


def _require(condition: object, message: str) -> None:
    if not condition:
        raise AwsFault("ValidationError", message)


@dataclass
class _ScalingGroup:
    settings: dict[str, Any] = field(default_factory=dict)
    members: list[str] = field(default_factory=list)
    suspended_processes: set[str] = field(default_factory=set)
    in_service_at: dict[str, float] = field(default_factory=dict)
    """The clock time at which each member leaves Pending, by instance ID."""
    deleted_at: float | None = None
    """The clock time at which deletion completes. None unless deletion was requested."""

    def configure(self, changes: dict[str, Any]) -> None:
        new_settings = self.settings | changes
        _require(
            new_settings["MinSize"] <= new_settings["DesiredCapacity"] <= new_settings["MaxSize"],
            "Desired capacity is out of bounds.",
        )
        self.settings = new_settings

    def resize(self, delta: int) -> None:
        self.configure({"DesiredCapacity": self.settings["DesiredCapacity"] + delta})


class ScalingGroups:
    """The groups of one account."""

    def __init__(self, context: RuleContext) -> None:
        self._context = context
        self._groups: dict[str, _ScalingGroup] = {}

    async def handle(self, call: AwsRequest) -> AwsResponse:
        """Carry out one of `OPERATIONS`."""
        now = self._context.clock()
        self._groups = {
            name: group
            for name, group in self._groups.items()
            if group.deleted_at is None or group.deleted_at > now
        }
        if call.operation == "DescribeAutoScalingGroups":
            return wire.serialize_result(call, {"AutoScalingGroups": self._describe(call.params)})
        name = call.params["AutoScalingGroupName"]
        if call.operation == "CreateAutoScalingGroup":
            self._create(name, call.params)
        else:
            _require(name in self._groups, f"AutoScalingGroup name not found - {name}")
            await self._change(call.operation, name, call.params)
        return wire.serialize_result(call, {})

    async def reconcile(self) -> None:
        """Replace stopped or terminated members and converge on the desired capacity, unless that is suspended."""
        instances = self._context.instances
        for name, group in self._groups.items():
            desired_capacity = group.settings["DesiredCapacity"]
            retained_members = group.members
            if group.suspended_processes.isdisjoint({"HealthCheck", "ReplaceUnhealthy", "Terminate"}):
                retained_members = [
                    instance_id
                    for instance_id in retained_members
                    if instances.state(instance_id) in ("pending", "running")
                ]
            if "Terminate" not in group.suspended_processes and not group.settings.get(
                "NewInstancesProtectedFromScaleIn"
            ):
                retained_members = retained_members[:desired_capacity]
            # Neither a suspended Terminate nor scale-in protection covers a Pending member.
            retained_members = retained_members[:desired_capacity] + [
                instance_id
                for instance_id in retained_members[desired_capacity:]
                if self._get_lifecycle_state(group, instance_id) != "Pending"
            ]
            await self._terminate(
                [instance_id for instance_id in group.members if instance_id not in retained_members]
            )
            group.members = retained_members
            for _ in range(
                0 if "Launch" in group.suspended_processes else desired_capacity - len(retained_members)
            ):
                call = build_launch_call(group.settings, self._context.settings.region)
                await launch.merge_template(call, self._context)
                result = wire.parse_reply(call, await launch.launch(call, self._context))
                await self._add_members(name, [row["InstanceId"] for row in result["Instances"]])

    def _get_lifecycle_state(self, group: _ScalingGroup, member: str) -> str:
        return "Pending" if self._context.clock() < group.in_service_at[member] else "InService"

    def _create(self, name: str, params: dict[str, Any]) -> None:
        if name in self._groups:
            raise AwsFault("AlreadyExists", f"AutoScalingGroup by this name already exists - {name}")
        _require("LaunchTemplate" in params, "The AWS emulator supports only groups with a launch template.")
        group = _ScalingGroup()
        arn = group_arn(self._context.settings.region, name)
        defaults = {"DesiredCapacity": params["MinSize"], "HealthCheckType": "EC2", "DefaultCooldown": 300}
        group.configure(defaults | params | {"AutoScalingGroupARN": arn, "CreatedTime": datetime.now(UTC)})
        self._groups[name] = group

    async def _change(self, operation: str, name: str, params: dict[str, Any]) -> None:
        group = self._groups[name]
        ids = params.get("InstanceIds", [])
        processes = set(params.get("ScalingProcesses") or (*SUSPENDED_PROCESSES, "AddToLoadBalancer"))
        error_prefix = (
            "Processes may not be suspended" if operation == "SuspendProcesses" else "No change is allowed"
        )
        _require(group.deleted_at is None, f"{error_prefix} while the AutoScaling group is pending delete")
        match operation:
            case "UpdateAutoScalingGroup":
                group.configure(params)
            case "SuspendProcesses":
                group.suspended_processes |= processes
            case "ResumeProcesses":
                group.suspended_processes -= processes
            case "AttachInstances":
                _require(
                    "Launch" not in group.suspended_processes,
                    "Cannot attach instances while Launch is suspended.",
                )
                for instance_id in ids:
                    _require(
                        self._context.instances.state(instance_id) == "running",
                        f"Instance {instance_id} is not running.",
                    )
                    is_attached = any(instance_id in other.members for other in self._groups.values())
                    _require(not is_attached, f"The instance {instance_id} is already part of a group.")
                group.resize(len(ids))
                await self._add_members(name, ids)
            case "DetachInstances":
                _require(set(ids) <= set(group.members), f"The instance is not part of the group {name}.")
                for instance_id in ids:
                    _require(
                        self._get_lifecycle_state(group, instance_id) == "InService",
                        f"The instance {instance_id} is not in InService or Standby.",
                    )
                group.resize(-len(ids) if params["ShouldDecrementDesiredCapacity"] else 0)
                group.members = [instance_id for instance_id in group.members if instance_id not in ids]
                await self._context.backend.call(
                    "ec2", "DeleteTags", Resources=ids, Tags=[{"Key": GROUP_TAG}]
                )
            case "DeleteAutoScalingGroup":
                if group.members and not params.get("ForceDelete"):
                    raise AwsFault("ResourceInUse", "You cannot delete a group that still has instances.")
                members, group.members = group.members, []
                group.configure({"MinSize": 0, "DesiredCapacity": 0, "Status": "Delete in progress"})
                group.deleted_at = self._context.clock() + self._context.settings.timings.shutting_down_s
                await self._terminate(members)

    async def _add_members(self, name: str, ids: list[str]) -> None:
        self._groups[name].members += ids
        in_service_at = self._context.clock() + self._context.settings.timings.pending_s
        self._groups[name].in_service_at |= dict.fromkeys(ids, in_service_at)
        await self._context.backend.call(
            "ec2", "CreateTags", Resources=ids, Tags=[{"Key": GROUP_TAG, "Value": name}]
        )

    async def _terminate(self, ids: list[str]) -> None:
        """Termination protection does not apply to Auto Scaling."""
        for instance_id in ids:
            unprotect_params = {"InstanceId": instance_id, "DisableApiTermination": {"Value": False}}
            await self._context.backend.call("ec2", "ModifyInstanceAttribute", **unprotect_params)
        self._context.instances.terminate(ids)

    def _describe(self, params: dict[str, Any]) -> list[dict[str, Any]]:
        rows = []
        for name, group in self._groups.items():
            tags = {f"tag:{tag['Key']}": tag.get("Value") for tag in group.settings.get("Tags", ())}
            matches_filters = all(
                tags.get(condition["Name"]) in condition["Values"]
                for condition in params.get("Filters") or ()
            )
            if matches_filters and name in (params.get("AutoScalingGroupNames") or [name]):
                members = [
                    {
                        "InstanceId": instance_id,
                        "LifecycleState": self._get_lifecycle_state(group, instance_id),
                    }
                    for instance_id in group.members
                ]
                suspended_processes = [
                    {"ProcessName": process} for process in sorted(group.suspended_processes)
                ]
                rows.append(
                    group.settings | {"Instances": members, "SuspendedProcesses": suspended_processes}
                )
        return rows
