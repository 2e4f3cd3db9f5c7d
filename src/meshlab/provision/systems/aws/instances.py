"""Operations for the launch template and EC2 instances, and the check for leftovers after a destroy."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Any

from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import JOIN_CONFIG
from meshlab.provision.systems.aws.access.keys import DISK_KEY
from meshlab.provision.systems.aws.addresses import zones_of
from meshlab.provision.systems.aws.calls import (
    MACHINE,
    PART,
    TAG,
    AwsLook,
    AwsOperation,
    aws_errors,
    expect_recent,
    ours,
)
from meshlab.provision.systems.aws.scaling import suspend_group_of
from meshlab.provision.systems.aws.volume import volume_of
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.aws.compute import LaunchSpec
    from meshlab.live.aws.session import AwsSession
    from meshlab.live.aws.volumes import Volume
    from meshlab.provision.plan.step import Step


def living(context: Context) -> dict[str, str]:
    """Return the cluster's instance ids by private IP, excluding terminating ones. Raise `StepFailed` on AWS errors."""
    with aws_errors("listing EC2 instances"):
        instances = ours(context, Instance.kind)
    return {instance.private_ip: instance.id for instance in instances if instance.state != "shutting-down"}


def terminated(context: Context, ids: Collection[str]) -> set[str]:
    """Return those `ids` that ever belonged to the cluster and no longer exist. Raise `StepFailed` on AWS errors."""
    from meshlab.live.aws.sweep import existing

    owned_ids = recorded_ids(context).intersection(ids)
    if not owned_ids:
        return set()
    with aws_errors("listing EC2 instances"):
        return owned_ids - set(existing(context.connections.aws, owned_ids))


def recorded_ids(context: Context) -> set[str]:
    """Return the ids of the resources that this state created or adopted, including deleted ones."""
    return (_made(context) | context.ownership.uids) - {""}


def _made(context: Context) -> set[str]:
    """Return all AWS resource ids in the journal, including those from before a destroy."""
    rows = context.journal.records() if context.journal else []
    return {str(row.data.get("id", "")) for row in rows if row.step.startswith("aws/")}


def _disk_key(step: Step, context: Context) -> str | None:
    """Return the KMS key for a step's volumes; None for older plans without one."""
    return str(context.result(DISK_KEY)["arn"]) if DISK_KEY in step.needs else None


class LaunchTemplate(AwsOperation):
    """The settings that all instances share: AMI, instance type, encrypted volume and metadata hop limit."""

    name = "aws.launch-template"
    kind = "launch-template"
    repeatable = True
    looks = ("ec2:DescribeLaunchTemplates", "ec2:DescribeLaunchTemplateVersions")
    makes = ("ec2:CreateLaunchTemplate", "ec2:CreateTags")
    mends = ("ec2:CreateLaunchTemplateVersion", "ec2:ModifyLaunchTemplate")
    removes = ("ec2:DeleteLaunchTemplate",)

    def describe(self, thing: Any) -> Result:
        return {"id": thing.id, "version": thing.version}

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        """Compare the template's fields. A missing AMI or security group is reported by its own step."""
        from meshlab.live.aws.compute import template_data

        image = context.known("aws/preflight", "image")
        group = context.known("aws/security-group", "id")
        key = "the cluster's KMS key" if DISK_KEY in context.absent else context.known(DISK_KEY, "arn")
        desired = self._spec(image, group, key).data()
        unknown = [name for name, value in (("ImageId", image), ("SecurityGroupIds", group)) if not value]
        actual = template_data(context.connections.aws, thing.id)
        if "tags" in self.settings and not actual.get("TagSpecifications"):
            yield Edit("launch tags", None, TAG, "launched instances would not be tagged")
        yield from _apart({name: value for name, value in desired.items() if name not in unknown}, actual)

    def _spec(self, image: str, group: str, key: str | None) -> LaunchSpec:
        from meshlab.live.aws.compute import LaunchSpec

        return LaunchSpec(
            image=image,
            instance_type=str(self.settings["instance_type"]),
            security_groups=(group,),
            volume=volume_of(self.settings),
            kms_key=key,
            hop_limit=int(self.settings["hop_limit"]),
            profile=self.settings["profile"],
            tags=self.settings.get("tags"),
        )

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.compute import create_launch_template, renew_launch_template

        image = context.result("aws/preflight")["image"]
        group = context.result("aws/security-group")["id"]
        spec = self._spec(image, group, _disk_key(self.step, context))
        tags = self.tags(context)
        resource = self.find(context)
        if resource is None:
            return self.describe(create_launch_template(aws, tags["Name"], spec, tags, token=context.token))
        version = renew_launch_template(aws, resource.id, spec, token=context.token)
        return self.describe(resource) | {"version": version}

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.compute import delete_launch_template

        delete_launch_template(aws, thing.id)


class Instance(AwsOperation):
    """One instance, launched by its own RunInstances call and client token, so that no group replaces it."""

    name = "aws.instance"
    kind = "instance"
    repeatable = True
    looks = ("ec2:DescribeInstances", "ec2:DescribeInstanceAttribute", "ec2:DescribeVolumes")
    makes = (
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
    mends = ("ec2:ModifyVolume", "ec2:StartInstances", "ec2:StopInstances", "ec2:ModifyInstanceAttribute")
    removes = ("ec2:TerminateInstances", "ec2:ModifyInstanceAttribute")

    def find_all(self, context: Context) -> list[Any]:
        return [resource for resource in super().find_all(context) if resource.state != "shutting-down"]

    def describe(self, thing: Any) -> Result:
        return {
            "id": thing.id,
            "zone": thing.zone,
            "private_ip": thing.private_ip,
            "public_ip": thing.public_ip,
        }

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        from meshlab.live.aws.compute import is_protected

        if thing.state in ("stopping", "stopped"):
            yield Edit("state", thing.state, "running")
        if thing.type != self.settings["instance_type"]:
            yield Edit("instance type", thing.type, self.settings["instance_type"])
        if thing.private_ip != self.settings["address"]:
            raise StepFailed(
                f"{thing.id} has address {thing.private_ip}, but the spec has {self.settings['address']}; an etcd"
                " member's address cannot be changed",
                "needs-you",
            )
        disk = self._disk(thing, context)
        if disk is not None:
            for name, value in disk[1].changes(volume_of(self.settings)).items():
                yield Edit(_DISK[name], getattr(disk[1], name), value)
        if not is_protected(context.connections.aws, thing.id):
            yield Edit(_NAMES["DisableApiTermination"], False, True, "termination protection is off")

    def _disk(self, thing: Any, context: Context) -> tuple[str, Volume] | None:
        """Return the root volume's id and settings; None if there is none yet, or an older plan does not specify it."""
        from meshlab.live.aws.volumes import root_among, root_volume

        if "volume_gib" not in self.settings:
            return None
        return root_among(ours(context, "volume"), thing.id) or root_volume(context.connections.aws, thing.id)

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.compute import run_instance

        resource = self.find(context)
        if resource is not None:
            self._change(resource, context, aws)
            return self.describe(resource)
        # The machine configuration is never user data: the metadata service would expose the cluster's private
        # keys. It is sent over the Talos API in maintenance mode, or comes from Omni, which needs only a
        # short-lived join token.
        join_config = context.strongbox.need(JOIN_CONFIG) if self.settings.get("joins") else None
        launched = run_instance(
            aws,
            token=context.token,
            template=context.result("aws/launch-template")["id"],
            subnet=context.result(str(self.settings["subnet"]))["id"],
            private_ip=str(self.settings["address"]),
            tags=self.tags(context) | {MACHINE: str(self.settings["machine"])},
            user_data=join_config,
            volume=volume_of(self.settings) if "volume_gib" in self.settings else None,
            kms_key=_disk_key(self.step, context),
        )
        return self.describe(launched)

    def _change(self, thing: Any, context: Context, aws: AwsSession) -> None:
        """Update the volume, then the instance type (which requires a stop), and start the instance."""
        from meshlab.live.aws.compute import change_type, instance, set_termination_protection, start, stop
        from meshlab.live.aws.volumes import modify_volume

        def check_stopped() -> Probe:
            with aws_errors(self.step.title):
                current = instance(aws, thing.id).state
            return Found() if current == "stopped" else Absent(f"{thing.id} is {current}")

        def check_volume_modified() -> Probe:
            with aws_errors(self.step.title):
                current = self._disk(thing, context)
            # Wait until the change is visible: AWS rejects another modification of the volume for six hours.
            pending_changes = current[1].changes(volume_of(self.settings)) if current else {}
            return Absent(f"the volume of {thing.id} is still being modified") if pending_changes else Found()

        set_termination_protection(aws, thing.id, True)
        disk = self._disk(thing, context)
        if disk is not None and (changes := disk[1].changes(volume_of(self.settings))):
            modify_volume(aws, disk[0], changes)
            context.wait_until(
                check_volume_modified, context.target.patience.instance_running, self.step.title
            )
        desired_type = str(self.settings["instance_type"])
        if thing.type != desired_type:
            if thing.state not in ("stopping", "stopped"):
                suspend_group_of(thing, context)
                stop(aws, thing.id)
            context.wait_until(check_stopped, context.target.patience.instance_running, self.step.title)
            change_type(aws, thing.id, desired_type)
        start(aws, thing.id)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.compute import set_termination_protection, terminate

        set_termination_protection(aws, thing.id, False)
        terminate(aws, thing.id)

    def undo(self, context: Context) -> Result:
        from meshlab.live.aws.sweep import find_by_tag

        result = super().undo(context)
        tags = {TAG: context.cluster, PART: str(self.settings["part"])}

        def check_terminated() -> Probe:
            with aws_errors(self.step.title):
                remaining = find_by_tag(context.connections.aws, self.kind, tags)
            return Absent(f"{remaining[0].id} is {remaining[0].state}") if remaining else Found()

        context.wait_until(check_terminated, context.target.patience.deletion, self.step.title)
        return result


class InstancesRunning(AwsLook):
    """Wait until every instance is running, and record its addresses and zone."""

    name = "aws.running"
    patience = "instance_running"
    looks = ("ec2:DescribeInstances",)

    def look(self, context: Context) -> Probe:
        from meshlab.live.aws.compute import instance

        addresses: Result = {}
        with aws_errors(self.step.title):
            expect_recent(context)
            listed = {resource.id: resource for resource in ours(context, Instance.kind)}
        for step in self.settings["instances"]:
            instance_id = context.result(step)["id"]
            with aws_errors(self.step.title):
                current = listed.get(instance_id) or instance(context.connections.aws, instance_id)
            if current.state in ("shutting-down", "terminated", "stopping", "stopped"):
                reason = current.state_reason or "no reason reported by AWS"
                return self.lasting(context, StepFailed(f"{current.id} is {current.state}: {reason}"))
            if current.state != "running":
                return Absent(f"{current.id} is {current.state}")
            addresses[step] = {
                "private": current.private_ip,
                "public": current.public_ip,
                "zone": current.zone,
            }
        return Found({"instances": addresses})


class NothingLeft(AwsLook):
    """Verify a destroy with several independent queries.

    Resources are found by the cluster tag and, in case tags were removed, by the ids in the whole journal. The
    journal also gives the VPCs to search for network interfaces. Resources created by the cloud provider, the
    EBS CSI driver or the load balancer controller have their own tags. They are reported but never deleted,
    because they may hold data.
    """

    name = "aws.nothing-left"
    patience = "deletion"
    looks = (
        "tag:GetResources",
        "ec2:DescribeVpcs",
        "ec2:DescribeSubnets",
        "ec2:DescribeInternetGateways",
        "ec2:DescribeRouteTables",
        "ec2:DescribeSecurityGroups",
        "ec2:DescribeLaunchTemplates",
        "ec2:DescribeInstances",
        "ec2:DescribeNetworkInterfaces",
        "ec2:DescribeVolumes",
        "ec2:DescribeAddresses",
        "kms:DescribeKey",
        "kms:ListAliases",
        "route53:ListHostedZones",
        "iam:GetRole",
        "iam:GetInstanceProfile",
    )

    def look(self, context: Context) -> Probe:
        from meshlab.live.aws import keys
        from meshlab.live.aws.sweep import existing, leftovers

        aws = context.connections.aws
        name = context.cluster
        rows = context.journal.records() if context.journal else []
        created_ids = _made(context)
        with aws_errors(self.step.title):
            sweep = leftovers(
                aws,
                (TAG, context.cluster),
                vpcs=sorted(resource_id for resource_id in created_ids if resource_id.startswith("vpc-")),
                roles=sorted(
                    {str(row.data["id"]) for row in rows if row.step == "aws/vault-role" and "id" in row.data}
                ),
            )
            retained_key = keys.key(aws, self.settings["kept"]) if "kept" in self.settings else None
            zones = [f"hosted zone {zone.name}" for zone in zones_of(context)]
            remaining = [arn for arn in sweep.resources if retained_key is None or arn != retained_key.arn]
            if remaining := [*remaining, *sweep.interfaces, *sweep.roles, *zones]:
                return Absent(f"not deleted yet: {', '.join(remaining)}")
            untagged = existing(aws, created_ids)
            kubernetes_tags = ((f"kubernetes.io/cluster/{name}", "owned"), ("elbv2.k8s.aws/cluster", name))
            kubernetes_arns = sorted(
                {arn for tag in kubernetes_tags for arn in leftovers(aws, tag).resources}
            )
        if kubernetes_arns:
            text = (
                f"AWS resources created by Kubernetes remain: {', '.join(kubernetes_arns)}. They are still billed and"
                " may hold data; delete them manually, or remove their cluster tag to keep them"
            )
            return self.lasting(context, StepFailed(text, "needs-you"))
        if untagged:
            text = (
                f"{', '.join(untagged)}: created for this cluster but no longer tagged {TAG}; delete manually"
            )
            return self.lasting(context, StepFailed(text, "needs-you"))
        message = "no AWS resource with the cluster's tag or in its journal remains"
        result = {
            "holds": True,
            "said": f"{message}, except KMS key {retained_key.arn}" if retained_key else message,
        }
        return Found(result | ({"remains": self.settings["remains"]} if "remains" in self.settings else {}))


_DISK = {
    "gib": "volume size (GiB)",
    "type": "volume type",
    "iops": "volume IOPS",
    "throughput": "volume throughput (MiB/s)",
}
_NAMES = {
    "ImageId": "AMI",
    "InstanceType": "instance type",
    "SecurityGroupIds": "security group list",
    "VolumeSize": _DISK["gib"],
    "VolumeType": _DISK["type"],
    "Iops": _DISK["iops"],
    "Throughput": _DISK["throughput"],
    "Encrypted": "volume encryption",
    "KmsKeyId": "volume KMS key",
    "HttpTokens": "metadata token setting",
    "HttpPutResponseHopLimit": "metadata hop limit",
    "DisableApiTermination": "termination protection",
    "Name": "instance profile",
}


def _apart(wanted: Any, there: Any, name: str = "") -> Iterator[Edit]:
    """Yield the labelled fields of `desired` that differ in `actual`. Extra fields are ignored."""
    if isinstance(wanted, dict):
        for key, value in wanted.items():
            yield from _apart(value, (there or {}).get(key), key)
    elif isinstance(wanted, list) and wanted and isinstance(wanted[0], dict):
        for desired_item, actual_item in zip(wanted, there or [None] * len(wanted), strict=False):
            yield from _apart(desired_item, actual_item)
    elif wanted != there and name in _NAMES:
        yield Edit(_NAMES[name], there, wanted)


OPERATIONS = (
    LaunchTemplate,
    Instance,
    InstancesRunning,
    NothingLeft,
)
