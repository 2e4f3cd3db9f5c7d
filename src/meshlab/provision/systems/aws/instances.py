"""The launch template and the machines on AWS; and the proof that nothing is left."""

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
    """Gives the ids of the cluster's instances by their addresses, without those that end.

    Raises
    ------
    StepFailed
        AWS did not answer, or refused.
    """
    with aws_errors("listing EC2 instances"):
        found = ours(context, Instance.kind)
    return {one.private_ip: one.id for one in found if one.state != "shutting-down"}


def terminated(context: Context, ids: Collection[str]) -> set[str]:
    """Gives those of some instances that were made for the cluster, in any of its lives, and are there no more.

    Raises
    ------
    StepFailed
        AWS did not answer, or refused.
    """
    from meshlab.live.aws.sweep import existing

    made = recorded_ids(context).intersection(ids)
    if not made:
        return set()
    with aws_errors("listing EC2 instances"):
        return made - set(existing(context.connections.aws, made))


def recorded_ids(context: Context) -> set[str]:
    """Return the ids of the resources that this state created or adopted, including deleted ones."""
    return (_made(context) | context.ownership.uids) - {""}


def _made(context: Context) -> set[str]:
    """Gives the ids of what was made on AWS in all lives of the cluster, as its journal has them."""
    rows = context.journal.records() if context.journal else []
    return {str(row.data.get("id", "")) for row in rows if row.step.startswith("aws/")}


def _disk_key(step: Step, context: Context) -> str | None:
    """Gives the key for a step's disks; None in a plan from before they had one."""
    return str(context.result(DISK_KEY)["arn"]) if DISK_KEY in step.needs else None


class LaunchTemplate(AwsOperation):
    """What the three machines have in common: image, type, encrypted disk, metadata service with one hop."""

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
        """Compares all that it holds; what it names and is not there itself is the affair of its own step."""
        from meshlab.live.aws.compute import template_data

        image = context.known("aws/preflight", "image")
        group = context.known("aws/security-group", "id")
        key = "the cluster's KMS key" if DISK_KEY in context.absent else context.known(DISK_KEY, "arn")
        wanted = self._spec(image, group, key).data()
        unknown = [name for name, known in (("ImageId", image), ("SecurityGroupIds", group)) if not known]
        there = template_data(context.connections.aws, thing.id)
        if "tags" in self.settings and not there.get("TagSpecifications"):
            yield Edit("launch tags", None, TAG, "launched instances would not be tagged")
        yield from _apart({name: value for name, value in wanted.items() if name not in unknown}, there)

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
        thing = self.find(context)
        if thing is None:
            return self.describe(create_launch_template(aws, tags["Name"], spec, tags, token=context.token))
        version = renew_launch_template(aws, thing.id, spec, token=context.token)
        return self.describe(thing) | {"version": version}

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.compute import delete_launch_template

        delete_launch_template(aws, thing.id)


class Instance(AwsOperation):
    """One machine, by one RunInstances call with its own token: no group may ever replace it by itself."""

    name = "aws.instance"
    kind = "instance"
    repeatable = True
    looks = ("ec2:DescribeInstances", "ec2:DescribeInstanceAttribute", "ec2:DescribeVolumes")
    makes = (
        "ec2:RunInstances",
        "ec2:CreateTags",
        "ec2:GetConsoleOutput",  # by which the machine is known before it gets its configuration
        # EC2 calls these in our name; without them a launch is taken, and the instance ends at once.
        "kms:CreateGrant",
        "kms:Decrypt",
        "kms:GenerateDataKeyWithoutPlaintext",
        "kms:ReEncryptFrom",
        "kms:ReEncryptTo",
    )
    mends = ("ec2:ModifyVolume", "ec2:StartInstances", "ec2:StopInstances", "ec2:ModifyInstanceAttribute")
    removes = ("ec2:TerminateInstances", "ec2:ModifyInstanceAttribute")

    def find_all(self, context: Context) -> list[Any]:
        return [thing for thing in super().find_all(context) if thing.state != "shutting-down"]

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
        """Gives the machine's disk; None where it has none yet, or was planned before disks were compared."""
        from meshlab.live.aws.volumes import root_among, root_volume

        if "volume_gib" not in self.settings:
            return None
        return root_among(ours(context, "volume"), thing.id) or root_volume(context.connections.aws, thing.id)

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.compute import run_instance

        thing = self.find(context)
        if thing is not None:
            self._change(thing, context, aws)
            return self.describe(thing)
        # No configuration as user data: it would hold the cluster's private keys, readable through the metadata
        # service. It goes over the Talos API in maintenance mode (facts: live-bringup 1.7), or comes from Omni, for
        # which a token is enough that lets the machine join and is soon worth nothing.
        joins = context.strongbox.need(JOIN_CONFIG) if self.settings.get("joins") else None
        made = run_instance(
            aws,
            token=context.token,
            template=context.result("aws/launch-template")["id"],
            subnet=context.result(str(self.settings["subnet"]))["id"],
            private_ip=str(self.settings["address"]),
            tags=self.tags(context) | {MACHINE: str(self.settings["machine"])},
            user_data=joins,
            volume=volume_of(self.settings) if "volume_gib" in self.settings else None,
            kms_key=_disk_key(self.step, context),
        )
        return self.describe(made)

    def _change(self, thing: Any, context: Context, aws: AwsSession) -> None:
        """Brings an instance to the disk of the spec, then to its type, for which it must be off, and lets it run."""
        from meshlab.live.aws.compute import change_type, instance, set_termination_protection, start, stop
        from meshlab.live.aws.volumes import modify_volume

        def off() -> Probe:
            with aws_errors(self.step.title):
                now = instance(aws, thing.id).state
            return Found() if now == "stopped" else Absent(f"{thing.id} is {now}")

        def as_wanted() -> Probe:
            with aws_errors(self.step.title):
                now = self._disk(thing, context)
            # Asked again too soon, AWS would refuse: the next change of a volume is taken after six hours.
            late = now[1].changes(volume_of(self.settings)) if now else {}
            return Absent(f"the volume of {thing.id} is still being modified") if late else Found()

        set_termination_protection(aws, thing.id, True)
        disk = self._disk(thing, context)
        if disk is not None and (changes := disk[1].changes(volume_of(self.settings))):
            modify_volume(aws, disk[0], changes)
            context.wait_until(as_wanted, context.target.patience.instance_running, self.step.title)
        wanted = str(self.settings["instance_type"])
        if thing.type != wanted:
            if thing.state not in ("stopping", "stopped"):
                suspend_group_of(thing, context)
                stop(aws, thing.id)
            context.wait_until(off, context.target.patience.instance_running, self.step.title)
            change_type(aws, thing.id, wanted)
        start(aws, thing.id)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.compute import set_termination_protection, terminate

        set_termination_protection(aws, thing.id, False)
        terminate(aws, thing.id)

    def undo(self, context: Context) -> Result:
        from meshlab.live.aws.sweep import find_by_tag

        result = super().undo(context)
        tags = {TAG: context.cluster, PART: str(self.settings["part"])}

        def gone() -> Probe:
            with aws_errors(self.step.title):
                left = find_by_tag(context.connections.aws, self.kind, tags)
            return Absent(f"{left[0].id} is {left[0].state}") if left else Found()

        context.wait_until(gone, context.target.patience.deletion, self.step.title)
        return result


class InstancesRunning(AwsLook):
    """Every instance runs, and says where."""

    name = "aws.running"
    patience = "instance_running"
    looks = ("ec2:DescribeInstances",)

    def look(self, context: Context) -> Probe:
        from meshlab.live.aws.compute import instance

        addresses: Result = {}
        with aws_errors(self.step.title):
            expect_recent(context)
            listed = {one.id: one for one in ours(context, Instance.kind)}
        for step in self.settings["instances"]:
            launched = context.result(step)["id"]
            with aws_errors(self.step.title):
                now = listed.get(launched) or instance(context.connections.aws, launched)
            if now.state in ("shutting-down", "terminated", "stopping", "stopped"):
                why = now.state_reason or "no reason reported by AWS"
                return self.lasting(context, StepFailed(f"{now.id} is {now.state}: {why}"))
            if now.state != "running":
                return Absent(f"{now.id} is {now.state}")
            addresses[step] = {"private": now.private_ip, "public": now.public_ip, "zone": now.zone}
        return Found({"instances": addresses})


class NothingLeft(AwsLook):
    """The proof of a destroy, by reads that do not depend on each other (facts: live-bringup 1.10).

    Our tag finds what is ours; the journal of all lives of the cluster knows what was made, and in which VPCs to look
    for network interfaces, whatever became of the tags. What the cloud provider, the driver of EBS or the controller of
    load balancers made has their tags; it is named, and never removed: we do not know what is on it.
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
        made = _made(context)
        with aws_errors(self.step.title):
            left = leftovers(
                aws,
                (TAG, context.cluster),
                vpcs=sorted(i for i in made if i.startswith("vpc-")),
                roles=sorted(
                    {str(r.data["id"]) for r in rows if r.step == "aws/vault-role" and "id" in r.data}
                ),
            )
            kept = keys.key(aws, self.settings["kept"]) if "kept" in self.settings else None
            zones = [f"hosted zone {zone.name}" for zone in zones_of(context)]
            there = [one for one in left.resources if kept is None or one != kept.arn]
            if there := [*there, *left.interfaces, *left.roles, *zones]:
                return Absent(f"not deleted yet: {', '.join(there)}")
            untagged = existing(aws, made)
            theirs = ((f"kubernetes.io/cluster/{name}", "owned"), ("elbv2.k8s.aws/cluster", name))
            of_kubernetes = sorted({arn for tag in theirs for arn in leftovers(aws, tag).resources})
        if of_kubernetes:
            text = (
                f"AWS resources created by Kubernetes remain: {', '.join(of_kubernetes)}. They are still billed and"
                " may hold data; delete them manually, or remove their cluster tag to keep them"
            )
            return self.lasting(context, StepFailed(text, "needs-you"))
        if untagged:
            text = (
                f"{', '.join(untagged)}: created for this cluster but no longer tagged {TAG}; delete manually"
            )
            return self.lasting(context, StepFailed(text, "needs-you"))
        said = "no AWS resource with the cluster's tag or in its journal remains"
        result = {"holds": True, "said": f"{said}, except KMS key {kept.arn}" if kept else said}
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
    """Gives where a template does not hold what it should; what it holds beside that does not matter."""
    if isinstance(wanted, dict):
        for key, value in wanted.items():
            yield from _apart(value, (there or {}).get(key), key)
    elif isinstance(wanted, list) and wanted and isinstance(wanted[0], dict):
        for mine, theirs in zip(wanted, there or [None] * len(wanted), strict=False):
            yield from _apart(mine, theirs)
    elif wanted != there and name in _NAMES:
        yield Edit(_NAMES[name], there, wanted)


OPERATIONS = (
    LaunchTemplate,
    Instance,
    InstancesRunning,
    NothingLeft,
)
