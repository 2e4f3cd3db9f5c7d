"""The operation for the launch template, which holds the settings that all instances share."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.live.aws.compute import (
    ROOT_DEVICE,
    LaunchSpec,
    build_launch_tags,
    create_launch_template,
    delete_launch_template,
    get_template_data,
    renew_launch_template,
)
from meshlab.live.aws.session import AwsSession
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws.access.keys import DISK_KEY_STEP_ID
from meshlab.provision.systems.aws.calls import (
    CLUSTER_TAG,
    AwsOperation,
)
from meshlab.provision.systems.aws.security_group import EXPORTED_GROUP_ID
from meshlab.provision.systems.aws.terraform import (
    Attributes,
    TerraformConfig,
    refer_to,
)
from meshlab.provision.systems.aws.volume import VOLUME_LABELS, RootVolume
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AccountResult, AwsResult

TEMPLATE_STEP_ID = "aws/launch-template"
TYPE_FIELD = "instance type"
PROTECTION_FIELD = "termination protection"
EXPORTED_AMI = refer_to("data.aws_ami", "talos")
EXPORTED_PROFILE = refer_to("aws_iam_instance_profile", "vault", "name")
_TEMPLATE_LABELS = {
    "ImageId": "AMI",
    "InstanceType": TYPE_FIELD,
    "SecurityGroupIds": "security group list",
    "VolumeSize": VOLUME_LABELS["gib"],
    "VolumeType": VOLUME_LABELS["type"],
    "Iops": VOLUME_LABELS["iops"],
    "Throughput": VOLUME_LABELS["throughput"],
    "Encrypted": "volume encryption",
    "KmsKeyId": "volume KMS key",
    "HttpTokens": "metadata token setting",
    "HttpPutResponseHopLimit": "metadata hop limit",
    "DisableApiTermination": PROTECTION_FIELD,
    "Name": "instance profile",
}


def get_disk_key_arn(step: Step, context: OperationContext) -> str | None:
    """Return the KMS key for a step's volumes; None for older plans without one."""
    if DISK_KEY_STEP_ID not in step.needs:
        return None
    return context.require_result(DISK_KEY_STEP_ID).read_as(AwsResult).arn


@dataclass(kw_only=True)
class LaunchTemplate(AwsOperation):
    """The settings that all instances share: AMI, instance type, encrypted volume and metadata hop limit.

    Attributes
    ----------
    profile
        The name of the instance profile, if any.
    tags
        The tags of the instances that are launched from the bare template.
    """

    name = "aws.launch-template"
    kind = "launch-template"
    repeatable = True
    read_actions = ("ec2:DescribeLaunchTemplates", "ec2:DescribeLaunchTemplateVersions")
    create_actions = ("ec2:CreateLaunchTemplate", "ec2:CreateTags")
    repair_actions = ("ec2:CreateLaunchTemplateVersion", "ec2:ModifyLaunchTemplate")
    delete_actions = ("ec2:DeleteLaunchTemplate",)

    instance_type: str
    volume: RootVolume = setting(inline=True)
    hop_limit: int
    profile: str | None
    tags: dict[str, str] | None = None

    def name_resource(self) -> str:
        return "launch template"

    def describe(self, resource: Any) -> Result:
        return Result(resource_id=resource.id, details={"version": resource.version})

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        """Compare the template's fields. A missing AMI or security group is reported by its own step."""
        image = context.get_result("aws/preflight").read_as(AccountResult).image or ""
        group = context.get_result("aws/security-group").resource_id
        key = (
            "the cluster's KMS key"
            if DISK_KEY_STEP_ID in context.absent
            else context.get_result(DISK_KEY_STEP_ID).read_as(AwsResult).arn or None
        )
        desired = self._build_launch_spec(image, group, key).to_template_data()
        unknown = [name for name, value in (("ImageId", image), ("SecurityGroupIds", group)) if not value]
        actual = get_template_data(context.connections.aws, resource.id)
        if self.tags and not actual.get("TagSpecifications"):
            yield FieldDiff("launch tags", None, CLUSTER_TAG, "launched instances would not be tagged")
        yield from _diff_template(
            {name: value for name, value in desired.items() if name not in unknown}, actual
        )

    def _build_launch_spec(self, image: str, group: str, key: str | None) -> LaunchSpec:
        return LaunchSpec(
            image=image,
            instance_type=self.instance_type,
            security_groups=(group,),
            volume=self.volume.to_volume(),
            kms_key=key,
            hop_limit=self.hop_limit,
            profile=self.profile,
            tags=self.tags,
        )

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        image = context.require_result("aws/preflight").read_as(AccountResult).image or ""
        group = context.require_result("aws/security-group").resource_id
        spec = self._build_launch_spec(image, group, get_disk_key_arn(self.step, context))
        tags = self.build_tags(context)
        resource = self.find(context)
        if resource is None:
            return self.describe(create_launch_template(aws, tags["Name"], spec, tags, token=context.token))
        version = renew_launch_template(aws, resource.id, spec, token=context.token)
        return Result(resource_id=resource.id, details={"version": version})

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        delete_launch_template(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        """Only meshlab uses the exported template, to replace a lost instance from its default version."""
        tags = self.build_exported_tags(config)
        template = {
            "name": tags["Name"],
            "image_id": EXPORTED_AMI,
            **self.build_shared_attributes(),
            "block_device_mappings": {
                "device_name": ROOT_DEVICE,
                "ebs": self.volume.build_terraform_attributes(),
            },
            "update_default_version": True,
            "tags": tags,
        }
        if self.profile:
            template["iam_instance_profile"] = {"name": EXPORTED_PROFILE}
        if self.tags:
            template["tag_specifications"] = [
                {"resource_type": specification["ResourceType"], "tags": self.tags}
                for specification in build_launch_tags(self.tags)
            ]
        config.add_resource("aws_launch_template", "template", template)

    def build_shared_attributes(self) -> Attributes:
        """Return the Terraform attributes that the template and the instances have in common."""
        return {
            "instance_type": self.instance_type,
            "vpc_security_group_ids": [EXPORTED_GROUP_ID],
            "metadata_options": {
                "http_endpoint": "enabled",
                "http_tokens": "required",
                "http_put_response_hop_limit": self.hop_limit,
            },
            "disable_api_termination": True,
            "instance_initiated_shutdown_behavior": "stop",
        }


def _diff_template(desired: Any, actual: Any, name: str = "") -> Iterator[FieldDiff]:
    """Yield the labelled fields of `desired` that differ in `actual`. Extra fields are ignored."""
    if name == "Ebs":
        # A template omits these at their baseline, so a value that the spec has dropped must be unset.
        desired = {**desired, "Iops": desired.get("Iops"), "Throughput": desired.get("Throughput")}
    if isinstance(desired, dict):
        for key, value in desired.items():
            yield from _diff_template(value, (actual or {}).get(key), key)
    elif isinstance(desired, list) and desired and isinstance(desired[0], dict):
        for desired_item, actual_item in zip(desired, actual or [None] * len(desired), strict=False):
            yield from _diff_template(desired_item, actual_item)
    elif desired != actual and name in _TEMPLATE_LABELS:
        yield FieldDiff(_TEMPLATE_LABELS[name], actual, desired)
