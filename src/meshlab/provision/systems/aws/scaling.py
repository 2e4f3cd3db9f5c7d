"""Optional EC2 Auto Scaling groups that cannot endanger etcd's quorum: one per machine, with scaling suspended.

A group cannot give a replacement its fixed address, configure Talos or remove the old etcd member, and its health
checks terminate an instance that is merely stopped. So meshlab launches each instance itself and attaches it.
AWS attaches an instance only while the group's Launch process is active, so that one is resumed just for the attach.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from meshlab.live.aws import scaling
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.objects import Instance
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import find_existing_ids
from meshlab.model import MachineGroup, Topology
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.calls import (
    AWS_CALL_DURATION,
    CLUSTER_TAG,
    MACHINE_TAG,
    OWNER_TAG,
    PART_TAG,
    AwsOperation,
    find_cluster_resources,
    ignore_not_found,
    translate_aws_errors,
)
from meshlab.provision.systems.aws.launch_template import TEMPLATE_STEP_ID
from meshlab.provision.systems.aws.terraform import TerraformConfig, refer_to, to_resource_name
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import require_owned


def list_grouped_machines(topology: Topology) -> list[str]:
    """Return the machines for which the spec requests an Auto Scaling group."""
    members = {
        name for group in topology.get_components(MachineGroup) if group.provision for name in group.machines
    }
    return [machine.name for machine in topology.machines if machine.name in members]


def _read_recorded_groups(builder: PlanBuilder) -> dict[str, bool]:
    """Return the machines that got a group since the last destroy, and whether that group may still exist."""
    path = Workspace(builder.target.cluster_directory(builder.topology.name)).journal
    if not path.exists():
        return {}
    with Journal(path) as journal:
        generation = journal.read_generation()
        may_exist = {}
        for row in journal.records():  # The last record of a group decides.
            machine = step_ids.SCALING_GROUP.read_subject(step_ids.get_creation_id(row.step))
            if machine and row.life == generation:
                is_removed = step_ids.REMOVAL.matches(row.step) and row.kind in COMPLETION_KINDS
                may_exist[machine] = not is_removed
        return may_exist


def add_group_steps(builder: PlanBuilder) -> None:
    """Add a group for each machine that requests one, and remove the groups that the spec no longer requests."""
    grouped_machines = list_grouped_machines(builder.topology)
    previous: tuple[str, ...] = ()  # one at a time: at most one voter is Pending
    for machine in (candidate for candidate in builder.cloud_machines if candidate.name in grouped_machines):
        subnet = f"aws/subnet-{machine.zone}"
        inputs = (f"aws/{machine.name}", TEMPLATE_STEP_ID, subnet)
        builder.add(
            step_ids.SCALING_GROUP.format(machine.name),
            AutoScalingGroup.for_machine(builder.topology.name, machine.name, subnet),
            title=f"Create the Auto Scaling group of {machine.name}",
            why="Holds this one instance with scaling, health checks and rebalancing suspended, so it never terminates"
            " a voter.",
            duration=AWS_CALL_DURATION,
            needs=[*builder.get_launch_steps(machine), *inputs, *previous],
            reads=inputs,
            natural_key="group name",
        )
        previous = (step_ids.SCALING_GROUP.format(machine.name),)
    for name, exists in _read_recorded_groups(builder).items():
        if exists and name not in grouped_machines:
            _add_group_removal(builder, name, "aws/preflight")


def add_group_removals(builder: PlanBuilder, *prerequisites: str, only_machine: str = "") -> dict[str, str]:
    """Add the removal of every group in the spec or the journal, and return the step ids by machine."""
    machines = dict.fromkeys([*list_grouped_machines(builder.topology), *_read_recorded_groups(builder)])
    return {
        name: _add_group_removal(builder, name, *prerequisites)
        for name in machines
        if only_machine in ("", name)
    }


def _add_group_removal(builder: PlanBuilder, machine: str, *prerequisites: str) -> str:
    return builder.add(
        step_ids.REMOVAL.format(step_ids.SCALING_GROUP.format(machine)),
        AutoScalingGroup.for_machine(builder.topology.name, machine),
        title=f"Delete the Auto Scaling group of {machine}",
        why="Detaches the instance first, so deleting the group does not terminate it.",
        duration=AWS_CALL_DURATION,
        needs=prerequisites,
        intent="remove",
        natural_key="group name",
    )


def suspend_instance_group(instance: Instance, context: OperationContext) -> None:
    """Suspend an instance's group, if it has one of ours: with resumed health checks, a stop would terminate it."""
    if (name := instance.tags.get(scaling.GROUP_TAG, "")).startswith(f"{context.cluster}/"):
        groups = scaling.find_groups_by_tag(context.connections.aws, CLUSTER_TAG, context.cluster)
        require_owned(_classify(group, context) for group in groups if group.id == name)
        ignore_not_found(lambda: scaling.suspend(context.connections.aws, name))


def _classify(group: scaling.ScalingGroup, context: OperationContext) -> LiveResource:
    ownership = context.ownership
    _, _, machine = group.id.rpartition("/")
    legacy = ownership.created_by_legacy_step(step_ids.SCALING_GROUP.format(machine), group.created)
    description = f"AWS Auto Scaling group {group.id}"
    return ownership.classify(description, group.arn, group.tags.get(OWNER_TAG, ""), legacy=legacy)


@dataclass(kw_only=True)
class AutoScalingGroup(AwsOperation):
    """The group of one machine. After every single call, the group neither launches nor terminates anything."""

    name = "aws.scaling-group"
    repeatable = True
    read_actions = ("autoscaling:DescribeAutoScalingGroups", "ec2:DescribeInstances")
    create_actions = (
        "autoscaling:AttachInstances",
        "autoscaling:CreateAutoScalingGroup",
        "autoscaling:CreateOrUpdateTags",
        "autoscaling:ResumeProcesses",
        "autoscaling:SuspendProcesses",
        "autoscaling:UpdateAutoScalingGroup",
        "iam:CreateServiceLinkedRole",
    )
    repair_actions = ("autoscaling:DetachInstances",)
    delete_actions = (
        "autoscaling:DeleteAutoScalingGroup",
        "autoscaling:DetachInstances",
        "autoscaling:SuspendProcesses",
    )

    machine: str
    group_name: str = setting(key="name")
    subnet_step: str = setting(key="subnet", default="")

    @classmethod
    def for_machine(cls, cluster: str, machine: str, subnet_step: str = "") -> AutoScalingGroup:
        """Return the group of a machine. A removal needs no subnet."""
        return cls(
            part=f"group-{machine}",
            machine=machine,
            group_name=f"{cluster}/{machine}",
            subnet_step=subnet_step,
        )

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,)

    def name_resource(self) -> str:
        return f"Auto Scaling group {self.group_name}"

    def find_all(self, context: OperationContext) -> list[Any]:
        groups = scaling.find_groups_by_tag(context.connections.aws, CLUSTER_TAG, context.cluster)
        return [group for group in groups if group.tags.get(PART_TAG) == self.part]

    def classify(self, resource: Any, context: OperationContext) -> LiveResource:
        return _classify(resource, context)

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if active := ", ".join(resource.active_processes):
            yield FieldDiff(
                "active processes", active, None, f"scaling processes are not suspended: {active}"
            )
        instance = context.find_resource_id(f"aws/{self.machine}")
        if list(resource.members) != [instance]:
            yield FieldDiff("instances", ", ".join(resource.members) or None, instance or self.machine)
        if (size := f"{resource.min_size}/{resource.desired_capacity}/{resource.max_size}") != "0/1/1":
            yield FieldDiff("minimum/desired/maximum size", size, "0/1/1")
        for label, actual, step in (
            ("launch template", resource.template, TEMPLATE_STEP_ID),
            ("subnet", resource.subnets, self.subnet_step),
        ):
            if actual != (expected_id := context.find_resource_id(step)):
                yield FieldDiff(label, actual or None, expected_id or step)

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        name = self.group_name
        steps = (f"aws/{self.machine}", TEMPLATE_STEP_ID, self.subnet_step)
        instance, template, subnet = (context.require_result(step).resource_id for step in steps)
        attempts = context.journal.read_step_history(self.step.id) if context.journal else []
        # The last record is this attempt's intent. The one before it shows whether an earlier attempt finished.
        if len(attempts) > 1 and attempts[-2].kind not in COMPLETION_KINDS:
            self._wait(context, context.target.timeouts.read_lag)  # an earlier attach may not be listed yet
        group = self.find(context)
        if group is None:
            scaling.create(aws, name, template, subnet, self.build_tags(context))
        members = group.members if group else {}
        attaching = group is not None and instance in group.pending_members
        processes = (
            process for process in scaling.SUSPENDED_PROCESSES if process != "Launch" or not attaching
        )
        scaling.suspend(aws, name, processes)
        if extra_members := set(members) - {instance}:
            self._reject_unknown_members(context, extra_members)
            self._detach(context, group, extra_members)
        capacity = 1 if instance in members else 0  # An attach raises the desired capacity by itself.
        current_capacity = group.desired_capacity if group else 0
        new_capacity = capacity if extra_members or capacity != current_capacity else None
        with self._suspend_afterwards(aws):
            scaling.update(aws, name, template, subnet, new_capacity)
            if attaching or instance not in members:
                scaling.resume_launch(aws, name)
            if instance not in members:
                with self._retry_if_stale():
                    scaling.attach(aws, name, instance)
            self._wait_for_groups(
                context,
                lambda groups: any(
                    instance in listed_group.members and instance not in listed_group.pending_members
                    for listed_group in groups
                ),
                f"{instance} is not attached yet",
            )
        return Result(resource_id=name)

    @contextmanager
    def _suspend_afterwards(self, aws: AwsSession) -> Iterator[None]:
        """Suspend all processes even if the block fails or is stopped, or say in the error that this failed too."""
        name = self.group_name
        try:
            with translate_aws_errors(self.step.title):
                yield
                scaling.suspend(aws, name)
        except StepFailed as error:
            try:
                ignore_not_found(lambda: scaling.suspend(aws, name))
            except AwsError:
                text = f"{error}; the Launch process of {name} may stay active until the run is resumed"
                raise StepFailed(
                    text, error.reaction, error.request_id, unresponsive=error.unresponsive
                ) from None
            raise

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        if not resource.deleting:
            scaling.suspend(aws, resource.id)
            self._reject_unknown_members(context, resource.members)
            if existing_ids := find_existing_ids(aws, resource.members):
                self._detach(context, resource, existing_ids)
            # A forced deletion terminates all members, so it is used only for those that are already terminated.
            scaling.delete(aws, resource.id, force=len(existing_ids) < len(resource.members))
        self._wait_for_groups(context, lambda groups: not groups, f"{resource.id} is being deleted")

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        """The group starts empty: the provider cannot attach an instance, so the AWS CLI does."""
        tags = self.build_exported_tags(config)
        group = {
            "name": self.group_name,
            "min_size": 0,
            "max_size": 1,
            "vpc_zone_identifier": [config.get_id(self.subnet_step)],
            "launch_template": {"id": refer_to("aws_launch_template", "template"), "version": "$Default"},
            "protect_from_scale_in": True,
            "suspended_processes": list(scaling.SUSPENDED_PROCESSES),
            "tag": [
                {"key": key, "value": value, "propagate_at_launch": False} for key, value in tags.items()
            ],
            "lifecycle": {"prevent_destroy": True},
        }
        name = to_resource_name(self.machine)
        config.add_resource("aws_autoscaling_group", name, group)
        config.add_output(name, refer_to("aws_instance", name))
        cli = f"aws --region={config.region} autoscaling"
        option = f"--auto-scaling-group-name={self.group_name}"
        config.export.commands += [
            f"{cli} resume-processes {option} --scaling-processes=Launch",
            f'{cli} attach-instances {option} --instance-ids="$(tofu output -raw {name})"',
            f"while {cli} describe-auto-scaling-groups --auto-scaling-group-names={self.group_name} --output=text"
            " --query='AutoScalingGroups[].Instances[].LifecycleState' | grep Pending; do sleep 5; done",
            f"{cli} suspend-processes {option} --scaling-processes=Launch",
        ]

    def _reject_unknown_members(self, context: OperationContext, members: Collection[str]) -> None:
        """Detaching an instance that meshlab did not launch would leave it running and billed."""
        launched_ids = {
            instance.id
            for instance in find_cluster_resources(context, "instance")
            if MACHINE_TAG in instance.tags
        }
        if unknown := find_existing_ids(context.connections.aws, set(members) - launched_ids):
            raise StepFailed(
                f"Auto Scaling group {self.group_name} contains {', '.join(unknown)}, which meshlab did not"
                " launch: terminate or detach it, then resume",
                "needs-you",
            )

    def _detach(self, context: OperationContext, group: scaling.ScalingGroup, ids: Collection[str]) -> None:
        if pending := group.pending_members.intersection(ids):
            self._wait_for_groups(
                context,
                lambda groups: all(
                    pending.isdisjoint(listed_group.pending_members) for listed_group in groups
                ),
                f"{', '.join(sorted(pending))} cannot be detached while Pending",
            )
        # Matches Detaching, Detached, Terminating and Terminated.
        leaving_state_prefixes = ("Detach", "Terminat")
        attached_ids = [
            member for member in ids if not group.members[member].startswith(leaving_state_prefixes)
        ]
        if attached_ids:
            with self._retry_if_stale():
                scaling.detach(context.connections.aws, group, attached_ids)
        self._wait_for_groups(
            context,
            lambda groups: all(set(ids).isdisjoint(listed_group.members) for listed_group in groups),
            f"{', '.join(sorted(ids))} is not detached yet",
        )

    @contextmanager
    def _retry_if_stale(self) -> Iterator[None]:
        """AWS rejects a repeated attach or detach, which a stale listing can cause."""
        try:
            yield
        except AwsError as error:
            if error.kind not in (ErrorKind.INVALID, ErrorKind.NOT_FOUND):
                raise
            raise StepFailed(f"{self.step.title}: {error}", "retry", error.request_id) from None

    def _wait_for_groups(
        self, context: OperationContext, condition: Callable[[list[scaling.ScalingGroup]], bool], status: str
    ) -> None:
        def check() -> Probe:
            with translate_aws_errors(self.step.title):
                return Found() if condition(self.find_all(context)) else Absent(status)

        context.wait_until(check, context.target.timeouts.deletion, self.step.title)
