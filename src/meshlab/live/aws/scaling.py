"""Auto Scaling groups that hold at most one instance, which the caller launches and attaches."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from meshlab.live.aws.objects import parse_tags, to_tag_list
from meshlab.live.aws.session import AwsSession

SUSPENDED_PROCESSES = (
    "AZRebalance",
    "AlarmNotification",
    "HealthCheck",
    "InstanceRefresh",
    "Launch",
    "ReplaceUnhealthy",
    "ScheduledActions",
    "Terminate",
)
"""The scaling processes that meshlab keeps suspended: all except AddToLoadBalancer."""
GROUP_TAG = "aws:autoscaling:groupName"


@dataclass(frozen=True)
class ScalingGroup:
    """An Auto Scaling group. `id` is its name, and `members` maps instance IDs to lifecycle states."""

    id: str
    min_size: int
    max_size: int
    desired_capacity: int
    template: str
    """The launch template ID."""
    subnets: str
    """Comma-separated subnet IDs."""
    suspended_processes: frozenset[str]
    members: Mapping[str, str]
    deleting: bool
    tags: Mapping[str, str]
    arn: str = ""
    created: datetime | None = None

    @property
    def active_processes(self) -> list[str]:
        """The scaling processes that should be suspended but are not."""
        return [process for process in SUSPENDED_PROCESSES if process not in self.suspended_processes]

    @property
    def pending_members(self) -> set[str]:
        """The members that are still being attached or launched."""
        return {instance_id for instance_id, state in self.members.items() if state.startswith("Pending")}


def find_groups_by_tag(aws: AwsSession, key: str, value: str) -> list[ScalingGroup]:
    """Return the groups that have a tag."""
    filters = [{"Name": f"tag:{key}", "Values": [value]}]
    return [
        ScalingGroup(
            id=row["AutoScalingGroupName"],
            min_size=row["MinSize"],
            max_size=row["MaxSize"],
            desired_capacity=row["DesiredCapacity"],
            template=row.get("LaunchTemplate", {}).get("LaunchTemplateId", ""),
            subnets=row.get("VPCZoneIdentifier", ""),
            suspended_processes=frozenset(
                entry["ProcessName"] for entry in row.get("SuspendedProcesses", ())
            ),
            members={entry["InstanceId"]: entry["LifecycleState"] for entry in row.get("Instances", ())},
            # AWS sets Status only while a group is being deleted.
            deleting=bool(row.get("Status")),
            tags=parse_tags(row),
            arn=row["AutoScalingGroupARN"],
            created=row["CreatedTime"],
        )
        for row in aws.rows(
            "autoscaling", "describe_auto_scaling_groups", "AutoScalingGroups", Filters=filters
        )
    ]


def create(aws: AwsSession, name: str, template: str, subnet: str, tags: Mapping[str, str]) -> None:
    """Create an empty group. Fails with EXISTS if the name is taken."""
    group_tags = [{**tag, "PropagateAtLaunch": False} for tag in to_tag_list(tags)]
    aws.call(
        "autoscaling",
        "create_auto_scaling_group",
        Tags=group_tags,
        **_build_group_settings(name, template, subnet, 0),
    )


def update(aws: AwsSession, name: str, template: str, subnet: str, desired_capacity: int | None) -> None:
    """Restore a group's settings, and set its desired capacity unless that is None.

    Lowering the capacity can terminate a Pending member despite suspended processes and scale-in protection.
    """
    aws.call(
        "autoscaling",
        "update_auto_scaling_group",
        **_build_group_settings(name, template, subnet, desired_capacity),
    )


def _build_group_settings(
    name: str, template: str, subnet: str, desired_capacity: int | None
) -> dict[str, Any]:
    return {
        "AutoScalingGroupName": name,
        "LaunchTemplate": {"LaunchTemplateId": template, "Version": "$Default"},
        "VPCZoneIdentifier": subnet,
        "MinSize": 0,
        "MaxSize": 1,
        **({} if desired_capacity is None else {"DesiredCapacity": desired_capacity}),
        "NewInstancesProtectedFromScaleIn": True,
    }


def suspend(aws: AwsSession, name: str, processes: Iterable[str] = SUSPENDED_PROCESSES) -> None:
    """Suspend scaling processes. Idempotent."""
    aws.call("autoscaling", "suspend_processes", AutoScalingGroupName=name, ScalingProcesses=list(processes))


def resume_launch(aws: AwsSession, name: str) -> None:
    """Resume the Launch process. The desired capacity must not exceed the number of members."""
    aws.call("autoscaling", "resume_processes", AutoScalingGroupName=name, ScalingProcesses=["Launch"])


def attach(aws: AwsSession, name: str, instance: str) -> None:
    """Attach a running instance. AWS requires the Launch process for this."""
    aws.call("autoscaling", "attach_instances", AutoScalingGroupName=name, InstanceIds=[instance])


def detach(aws: AwsSession, group: ScalingGroup, instances: Iterable[str]) -> None:
    """Detach instances without terminating them. Launch must be suspended."""
    ids = sorted(instances)
    aws.call(
        "autoscaling",
        "detach_instances",
        AutoScalingGroupName=group.id,
        InstanceIds=ids,
        ShouldDecrementDesiredCapacity=group.desired_capacity - len(ids) >= group.min_size,
    )


def delete(aws: AwsSession, name: str, *, force: bool) -> None:
    """Delete a group. `force` terminates its members, even protected ones."""
    aws.call("autoscaling", "delete_auto_scaling_group", AutoScalingGroupName=name, ForceDelete=force)
