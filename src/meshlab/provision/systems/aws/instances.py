"""Operations for EC2 instances."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, fields, replace
from typing import Any, ClassVar

from meshlab.live.aws.compute import (
    change_type,
    get_instance,
    is_protected,
    run_instance,
    set_termination_protection,
    start,
    stop,
    terminate,
)
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import find_by_tag, find_existing_ids
from meshlab.live.aws.volumes import AttachedVolume, Volume, modify_volume, root_volume, select_root_volume
from meshlab.model import Machine, Topology
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.declaration import Declaration, Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Cost
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.connections import JOIN_CONFIG
from meshlab.provision.systems.aws.calls import (
    CLUSTER_TAG,
    MACHINE_TAG,
    PART_TAG,
    AwsOperation,
    AwsWaitOperation,
    expect_recent_resources,
    find_cluster_resources,
    translate_aws_errors,
)
from meshlab.provision.systems.aws.launch_template import (
    EXPORTED_AMI,
    EXPORTED_PROFILE,
    PROTECTION_FIELD,
    TEMPLATE_STEP_ID,
    TYPE_FIELD,
    LaunchTemplate,
    get_disk_key_arn,
)
from meshlab.provision.systems.aws.preflight import has_completed
from meshlab.provision.systems.aws.quotes import (
    quote_instance,
    subtract_costs,
)
from meshlab.provision.systems.aws.scaling import suspend_instance_group
from meshlab.provision.systems.aws.terraform import Expression, TerraformConfig, to_resource_name
from meshlab.provision.systems.aws.volume import VOLUME_LABELS, RootVolume, build_root_volume
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.results import AwsResult

CLUSTER_RUNS_STEP_ID = "talos/etcd-voters"
"""Once this step has completed, stopping an instance disrupts a cluster."""
_STOPPED_STATES = ("stopping", "stopped")
_IGNORED_TERRAFORM_CHANGES = ("ami", "instance_type", "user_data", "root_block_device[0].kms_key_id")
"""Otherwise a new AMI, type, token or key would make Terraform replace or stop all etcd voters at once."""
_JOIN_CONFIG_VARIABLE = {
    "type": "string",
    "sensitive": True,
    "description": "user data that joins machines to Omni; get it from omnictl jointoken or the Omni UI",
}


def find_live_instances(context: OperationContext) -> dict[str, str]:
    """Return the cluster's instance ids by private IP, excluding terminating ones. Raise `StepFailed` on AWS errors."""
    with translate_aws_errors("listing EC2 instances"):
        instances = find_cluster_resources(context, Ec2Instance.kind)
    return {instance.private_ip: instance.id for instance in instances if instance.state != "shutting-down"}


def find_terminated_instances(context: OperationContext, ids: Collection[str]) -> set[str]:
    """Return those `ids` that ever belonged to the cluster and no longer exist. Raise `StepFailed` on AWS errors."""
    owned_ids = get_recorded_ids(context).intersection(ids)
    if not owned_ids:
        return set()
    with translate_aws_errors("listing EC2 instances"):
        return owned_ids - set(find_existing_ids(context.connections.aws, owned_ids))


def get_recorded_ids(context: OperationContext) -> set[str]:
    """Return the ids of the resources that meshlab's local state records as created or adopted, even if deleted."""
    return (get_created_ids(context) | context.ownership.uids) - {""}


def get_created_ids(context: OperationContext) -> set[str]:
    """Return the AWS resource ids in the journal, also from before a destroy, except those of an existing network."""
    rows = context.journal.records() if context.journal else []
    aws_rows = [row for row in rows if step_ids.AWS.matches(row.step) and not row.data.get("existing")]
    return {str(row.data.get("id", "")) for row in aws_rows}


def _has_detailed_monitoring(instance: Any) -> bool:
    """The state is ``pending`` or ``disabling`` while a change takes effect."""
    return instance.description.get("Monitoring", {}).get("State") in ("pending", "enabled")


@dataclass(kw_only=True)
class Ec2Instance(AwsOperation):
    """One instance, launched by its own RunInstances call and client token, so that no group replaces it.

    Attributes
    ----------
    volume
        None in the plans of the first release, whose instances had the template's volume.
    overrides_type
        Whether its type differs from the template's.
    joins_omni
        Whether it is launched with Omni's join token as user data.
    keeps_type
        Whether a later `InstanceType` step changes the type of the running instance.
    """

    name = "aws.instance"
    traits = Trait.LAUNCHES_MACHINE
    kind = "instance"
    repeatable = True
    read_actions = ("ec2:DescribeInstances", "ec2:DescribeInstanceAttribute", "ec2:DescribeVolumes")
    create_actions: ClassVar[tuple[str, ...]] = (
        "ec2:RunInstances",
        "ec2:CreateTags",
        "ec2:GetConsoleOutput",  # identifies the machine before it is sent its configuration
        # EC2 calls these on our behalf. Without them the launch is accepted, but the instance terminates at once.
        "kms:CreateGrant",
        "kms:Decrypt",
        "kms:GenerateDataKeyWithoutPlaintext",
        "kms:ReEncryptFrom",
        "kms:ReEncryptTo",
    )
    repair_actions = (
        "ec2:ModifyVolume",
        "ec2:MonitorInstances",
        "ec2:UnmonitorInstances",
        "ec2:StartInstances",
        "ec2:StopInstances",
        "ec2:ModifyInstanceAttribute",
    )
    delete_actions = ("ec2:TerminateInstances", "ec2:ModifyInstanceAttribute")
    destroys_when_undone: ClassVar[Destroys | None] = Destroys.MACHINE

    machine: str
    instance_type: str = setting(default="", always=True)
    subnet_step: str = setting(key="subnet")
    address: str
    volume: RootVolume | None = setting(default=None, inline=True)
    overrides_type: bool = False
    joins_omni: bool = setting(key="joins", default=False)
    detailed_monitoring: bool = False
    keeps_type: bool = False

    @classmethod
    def for_machine(cls, machine: Machine, template: LaunchTemplate, *, joins_omni: bool) -> Ec2Instance:
        """Return the instance of one of the spec's machines."""
        return cls(
            part=machine.name,
            machine=machine.name,
            instance_type=machine.instance_type,
            subnet_step=f"aws/subnet-{machine.zone}",
            address=machine.address,
            volume=build_root_volume(machine),
            overrides_type=machine.instance_type != template.instance_type,
            joins_omni=joins_omni,
            detailed_monitoring=machine.detailed_monitoring,
        )

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,)

    def name_resource(self) -> str:
        if not self.instance_type:  # The first release stored it only in the template.
            return ""
        return f"instance {self.machine} ({self.instance_type}, with volume and public IP)"

    def declare(self) -> Declaration:
        return replace(super().declare(), address=self.address)

    def estimate_cost(self, topology: Topology) -> Cost:
        return self._quote(topology)

    def _quote(self, topology: Topology) -> Cost:
        """Price the machine as this step launches it: on demand, with one volume, and with nothing left unknown."""
        launched = replace(
            topology.machine(self.machine),
            instance_type=self.instance_type,
            disks=(self.volume.to_disk(),) if self.volume else (),
            detailed_monitoring=self.detailed_monitoring,
            spot=False,
            labels=(),
            gaps=(),
        )
        return quote_instance(launched, topology)

    def find_all(self, context: OperationContext) -> list[Any]:
        return [resource for resource in super().find_all(context) if resource.state != "shutting-down"]

    def describe(self, resource: Any) -> Result:
        return AwsResult(
            resource_id=resource.id,
            public_ip=resource.public_ip,
            details={"zone": resource.zone, "private_ip": resource.private_ip},
        )

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if resource.state in _STOPPED_STATES:
            yield FieldDiff("state", resource.state, "running")
        desired = replace(self, keeps_type=False) if resource.state in _STOPPED_STATES else self
        yield from desired.compare_with(self._read_instance(resource, context), context.topology)
        if not is_protected(context.connections.aws, resource.id):
            yield FieldDiff(PROTECTION_FIELD, False, True, "termination protection is off", interrupts=())

    def pending_edits(self, context: OperationContext) -> tuple[FieldDiff, ...]:
        probe = self.probe(context)
        return probe.differs if isinstance(probe, Found) else ()

    def _read_instance(self, resource: Any, context: OperationContext) -> Ec2Instance:
        """Return the fields of an existing instance."""
        disk = self._find_root_volume(resource, context)
        return replace(
            self,
            instance_type=resource.type,
            address=resource.private_ip,
            volume=RootVolume.from_volume(disk.volume) if disk else None,
            detailed_monitoring=_has_detailed_monitoring(resource),
        )

    def compare_with(self, earlier: Ec2Instance, topology: Topology | None) -> tuple[FieldDiff, ...]:
        if earlier.address != self.address:
            raise StepFailed(
                f"{self.machine} has address {earlier.address}, but the spec has {self.address}; an instance"
                " cannot change its address: restore it, or add a new machine and `--retire` this one",
                "needs-you",
            )
        diffs = [] if self.keeps_type else self._diff_type(earlier, topology)
        diffs += self._diff_volume(earlier, topology)
        if earlier.detailed_monitoring != self.detailed_monitoring:
            cost = earlier._price_change(topology, detailed_monitoring=self.detailed_monitoring)
            diffs.append(
                FieldDiff(
                    "detailed monitoring",
                    earlier.detailed_monitoring,
                    self.detailed_monitoring,
                    interrupts=(),
                    cost=cost,
                )
            )
        return tuple(diffs)

    def _diff_type(self, earlier: Ec2Instance, topology: Topology | None) -> list[FieldDiff]:
        if earlier.instance_type == self.instance_type:
            return []
        cost = earlier._price_change(topology, instance_type=self.instance_type)
        return [FieldDiff(TYPE_FIELD, earlier.instance_type, self.instance_type, cost=cost)]

    def _diff_volume(self, earlier: Ec2Instance, topology: Topology | None) -> list[FieldDiff]:
        """Return the changes to the volume, which stays attached. Their prices interact, so the first has the total."""
        if self.volume is None or earlier.volume is None:
            return []
        current = earlier.volume.to_volume()
        desired = replace(self.volume, gib=max(self.volume.gib, current.gib))  # A volume cannot shrink.
        diffs = [
            FieldDiff(VOLUME_LABELS[name], getattr(current, name), value, interrupts=())
            for name, value in current.changes(desired.to_volume()).items()
        ]
        if diffs:
            diffs[0] = replace(diffs[0], cost=earlier._price_change(topology, volume=desired))
        return diffs

    def _price_change(self, topology: Topology | None, **changes: Any) -> Cost:
        """Return what new values of some fields add to the bill. A run needs no prices, and has no `topology`."""
        if topology is None:
            return Cost()
        return subtract_costs(replace(self, **changes)._quote(topology), self._quote(topology))

    def _changes_type(self, resource: Any) -> bool:
        is_left_for_later = self.keeps_type and resource.state not in _STOPPED_STATES
        return resource.type != self.instance_type and not is_left_for_later

    def _find_root_volume(self, resource: Any, context: OperationContext) -> AttachedVolume | None:
        """Return the root volume's id and settings; None if there is none yet, or an older plan does not specify it."""
        if self.volume is None:
            return None
        return select_root_volume(find_cluster_resources(context, "volume"), resource.id) or root_volume(
            context.connections.aws, resource.id
        )

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context)
        if resource is not None:
            self._update_instance(resource, context, aws)
            return self.describe(resource)
        # The machine configuration is never user data: the metadata service would expose the cluster's private
        # keys. It is sent over the Talos API in maintenance mode, or comes from Omni, which needs only a
        # short-lived join token.
        join_config = context.secret_store.require(JOIN_CONFIG) if self.joins_omni else None
        instance = run_instance(
            aws,
            token=context.token,
            template=context.require_result("aws/launch-template").resource_id,
            subnet=context.require_result(self.subnet_step).resource_id,
            private_ip=self.address,
            tags=self.build_tags(context) | {MACHINE_TAG: self.machine},
            user_data=join_config,
            volume=self.volume.to_volume() if self.volume else None,
            kms_key=get_disk_key_arn(self.step, context),
            overrides=self._build_launch_overrides(),
        )
        return self.describe(instance)

    def _build_launch_overrides(self) -> dict[str, Any]:
        """Return the parameters of RunInstances in which this instance differs from the template."""
        overrides: dict[str, Any] = {}
        if self.overrides_type:
            overrides["InstanceType"] = self.instance_type
        if self.detailed_monitoring:
            overrides["Monitoring"] = {"Enabled": True}
        return overrides

    def _update_instance(self, resource: Any, context: OperationContext, aws: AwsSession) -> None:
        """Update the volume, then the instance type (which requires a stop), and start the instance."""
        set_termination_protection(aws, resource.id, True)
        if _has_detailed_monitoring(resource) != self.detailed_monitoring:
            call = "monitor_instances" if self.detailed_monitoring else "unmonitor_instances"
            aws.call("ec2", call, InstanceIds=[resource.id])
        if self.volume:
            self._update_volume(resource, context, self.volume.to_volume())
        is_serving = resource.state not in _STOPPED_STATES and has_completed(context, CLUSTER_RUNS_STEP_ID)
        if is_serving and self._changes_type(resource):
            raise StepFailed(
                f"{self.step.title}: {resource.id} needs another instance type, which this plan did not foresee."
                " Plan again, so that the machines restart one at a time"
            )
        self._start_with_type(resource, context, aws)

    def _update_volume(self, resource: Any, context: OperationContext, desired: Volume) -> None:

        def check_modified() -> Probe:
            with translate_aws_errors(self.step.title):
                disk = self._find_root_volume(resource, context)
            if disk and disk.volume.changes(desired):
                return Absent(f"the volume of {resource.id} is still being modified")
            return Found()

        disk = self._find_root_volume(resource, context)
        if disk and (changes := disk.volume.changes(desired)):
            modify_volume(context.connections.aws, disk.id, changes)
            # Wait until the change is visible: AWS rejects another modification of the volume for six hours.
            context.wait_until(check_modified, context.target.timeouts.instance_running, self.step.title)

    def _start_with_type(self, resource: Any, context: OperationContext, aws: AwsSession) -> None:

        def check_stopped() -> Probe:
            with translate_aws_errors(self.step.title):
                current = get_instance(aws, resource.id).state
            return Found() if current == "stopped" else Absent(f"{resource.id} is {current}")

        if self._changes_type(resource):
            if resource.state not in _STOPPED_STATES:
                suspend_instance_group(resource, context)
                stop(aws, resource.id)
            context.wait_until(check_stopped, context.target.timeouts.instance_running, self.step.title)
            change_type(aws, resource.id, self.instance_type)
        start(aws, resource.id)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        set_termination_protection(aws, resource.id, False)
        terminate(aws, resource.id)

    def undo(self, context: OperationContext) -> Result:
        result = super().undo(context)
        tags = {CLUSTER_TAG: context.cluster, PART_TAG: self.part}

        def check_terminated() -> Probe:
            with translate_aws_errors(self.step.title):
                remaining = find_by_tag(context.connections.aws, self.kind, tags)
            return Absent(f"{remaining[0].id} is {remaining[0].state}") if remaining else Found()

        context.wait_until(check_terminated, context.target.timeouts.deletion, self.step.title)
        return result

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        """Export the instance with all of its settings instead of referring to the launch template.

        The provider would override the template's termination protection with false. EC2 would also reject the
        launch: the provider requests a fixed address as a network interface, which conflicts with a template's
        security groups.
        """
        config.export.commands += ["tofu init", "tofu apply"]
        template: LaunchTemplate = config.read_operation(TEMPLATE_STEP_ID)
        tags = self.build_exported_tags(config) | {MACHINE_TAG: self.machine}
        instance = {
            "ami": EXPORTED_AMI,
            **template.build_shared_attributes(),
            "instance_type": self.instance_type,
            "subnet_id": config.get_id(self.subnet_step),
            "private_ip": self.address,
            "monitoring": self.detailed_monitoring,
            "root_block_device": (self.volume or template.volume).build_terraform_attributes(),
            "tags": tags,
            "volume_tags": tags,
            "lifecycle": {"prevent_destroy": True, "ignore_changes": _IGNORED_TERRAFORM_CHANGES},
        }
        if template.profile:
            instance["iam_instance_profile"] = EXPORTED_PROFILE
        if self.joins_omni:
            config.set_section("variable", {"join_config": _JOIN_CONFIG_VARIABLE})
            instance["user_data"] = Expression("${var.join_config}")
        if not config.uses_existing_network:
            association = f"aws_route_table_association.{to_resource_name(self.subnet_step)}"
            instance["depends_on"] = ["aws_route.default", association]
        config.add_resource("aws_instance", to_resource_name(self.step.id), instance)


@dataclass(kw_only=True)
class InstanceType(Ec2Instance):
    """The type of an existing instance, which is stopped for the change."""

    name = "aws.instance-type"
    disruption = Disruption(reboots=True)
    traits = Trait.NONE
    marks_resources = False
    create_actions = ()
    destroys = Destroys.POD_SCRATCH
    destroys_when_undone = None
    undo = Operation.undo

    may_reboot: bool = setting(default=True, always=True)

    @classmethod
    def for_instance(cls, instance: Ec2Instance) -> InstanceType:
        return cls(**{field.name: getattr(instance, field.name) for field in fields(instance)})

    def name_resource(self) -> str:
        return ""

    def declare(self) -> Declaration:
        return replace(super().declare(), restarts=(self.machine,))

    def estimate_cost(self, topology: Topology) -> Cost:
        """The instance's own step carries the cost."""
        return Cost()

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if resource.state in _STOPPED_STATES:
            yield FieldDiff("state", resource.state, "running")
        yield from self.compare_with(replace(self, instance_type=resource.type), context.topology)

    def compare_with(self, earlier: Ec2Instance, topology: Topology | None) -> tuple[FieldDiff, ...]:
        return tuple(self._diff_type(earlier, topology))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context)
        if resource is None:
            raise StepFailed(f"{self.step.title}: the instance no longer exists; plan again to replace it")
        self._start_with_type(resource, context, aws)
        return self.describe(resource)


@dataclass(kw_only=True)
class InstancesRunning(AwsWaitOperation):
    """Wait until every instance is running, and record its addresses and zone."""

    name = "aws.running"
    timeout_name = "instance_running"
    read_actions = ("ec2:DescribeInstances",)

    instance_steps: list[str] = setting(key="instances")

    def check(self, context: OperationContext) -> Probe:
        addresses = {}
        with translate_aws_errors(self.step.title):
            expect_recent_resources(context)
            instances_by_id = {
                resource.id: resource for resource in find_cluster_resources(context, Ec2Instance.kind)
            }
        for step in self.instance_steps:
            instance_id = context.require_result(step).resource_id
            with translate_aws_errors(self.step.title):
                current = instances_by_id.get(instance_id) or get_instance(
                    context.connections.aws, instance_id
                )
            if current.state in ("shutting-down", "terminated", "stopping", "stopped"):
                reason = current.state_reason or "no reason reported by AWS"
                return self.fail_if_persistent(
                    context, StepFailed(f"{current.id} is {current.state}: {reason}")
                )
            if current.state != "running":
                return Absent(f"{current.id} is {current.state}")
            addresses[step] = {
                "private": current.private_ip,
                "public": current.public_ip,
                "zone": current.zone,
            }
        return Found.with_details(instances=addresses)
