"""The KMS keys for control-plane disks and for Vault auto-unseal."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, ClassVar

from meshlab.live.aws import keys
from meshlab.live.aws.session import AwsSession
from meshlab.model import Topology
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.step import Cost
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.aws.calls import (
    AWS_CALL_DURATION,
    CLUSTER_TAG,
    OWNER_TAG,
    AwsOperation,
    build_resource_tags,
    ignore_not_found,
)
from meshlab.provision.systems.aws.quotes import (
    quote_monthly_item,
)
from meshlab.provision.systems.aws.terraform import TerraformConfig, refer_to
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AwsResult

DISK_KEY_STEP_ID = "aws/disk-key"
PENDING_DELETION = "PendingDeletion"
KEY_DELETION_DAYS = 30
"""How long a scheduled key deletion can be cancelled. This is the maximum that AWS allows."""


def format_key_alias(cluster: str, purpose: str) -> str:
    """Return the alias of a cluster's key. `purpose` is ``disks`` or ``vault``."""
    return f"alias/{cluster}-{purpose}"


def add_disk_key_step(builder: PlanBuilder, *prerequisites: str) -> str:
    """Add the step that creates the key for control-plane disks, and return its id."""
    alias = format_key_alias(builder.topology.name, "disks")
    return builder.add(
        DISK_KEY_STEP_ID,
        DiskKey(part="disk-key", alias=alias),
        title="Create the KMS key for control-plane disks",
        why="The disks hold etcd and cluster keys. With the default EBS key, anyone who can copy a disk can read it.",
        duration=AWS_CALL_DURATION,
        needs=prerequisites,
        natural_key=f"{alias}; tag meshlab:part=disk-key",
    )


@dataclass(kw_only=True)
class KmsKeyOperation(AwsOperation):
    """A KMS key with an alias. CreateKey has no client token, so it is found by alias, or by tag after a lost reply.

    meshlab removes the alias before deleting a key, so a key with the alias is in use, whatever its state. No
    other key can decrypt its data, so it is re-enabled and never replaced.
    """

    description_template: ClassVar[str]
    """The key's description, with ``{}`` for the cluster name."""
    terraform_name: ClassVar[str]
    destroys_when_undone = Destroys.KEYS
    read_actions = ("kms:DescribeKey", "kms:ListAliases", "kms:ListKeys", "kms:ListResourceTags")
    create_actions = ("kms:CreateKey", "kms:TagResource", "kms:CreateAlias", "kms:EnableKeyRotation")
    repair_actions = ("kms:CancelKeyDeletion", "kms:EnableKey")
    delete_actions = ("kms:DeleteAlias", "kms:ScheduleKeyDeletion")

    alias: str

    def name_resource(self) -> str:
        return f"KMS key {self.alias}"

    def estimate_cost(self, topology: Topology) -> Cost:
        return quote_monthly_item("kms-key", topology)

    def find_all(self, context: OperationContext) -> list[Any]:
        aws = context.connections.aws
        aliased_key = keys.find_key(aws, self.alias)
        if aliased_key is not None:
            return [aliased_key]
        tags = build_resource_tags(context.cluster, self.part)
        return [key for key in keys.find_keys_by_tags(aws, tags) if key.state != PENDING_DELETION]

    def classify(self, resource: Any, context: OperationContext) -> LiveResource:
        ownership = context.ownership
        tags = keys.get_key_tags(context.connections.aws, resource.id)
        # Earlier releases journaled any key that had the alias, but tagged only their own.
        legacy = tags.get(CLUSTER_TAG) == context.cluster and self.is_in_journal(resource.id, ownership)
        description = f"AWS KMS key {self.alias} ({resource.id})"
        return ownership.classify(description, resource.id, tags.get(OWNER_TAG, ""), legacy=legacy)

    def describe(self, resource: Any) -> Result:
        return AwsResult(resource_id=resource.id, arn=resource.arn)

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if self.alias not in resource.aliases:
            yield FieldDiff("alias", ", ".join(resource.aliases) or None, self.alias)
        if resource.state != "Enabled":
            yield FieldDiff("state", resource.state, "Enabled")

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context)
        if resource is None:
            created = keys.create_key(
                aws, self.description_template.format(context.cluster), self.build_tags(context)
            )
            resource = self.keep_unless_fenced(created, context)
        if resource.state != "Enabled":
            keys.restore_key(aws, resource)
        # Create the alias last: it marks the key as complete.
        keys.enable_rotation(aws, resource.id)
        if self.alias not in resource.aliases:
            keys.create_alias(aws, self.alias, resource.id)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        if self.alias in resource.aliases:
            ignore_not_found(lambda: keys.delete_alias(aws, self.alias))
        if resource.state != PENDING_DELETION:
            # The approved plan includes this step and warns of the data that is lost with the key.
            keys.schedule_key_deletion(aws, resource.id, days=KEY_DELETION_DAYS, approved_key=resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        key = {
            "description": self.description_template.format(config.cluster),
            "enable_key_rotation": True,
            "tags": self.build_exported_tags(config),
            "lifecycle": {"prevent_destroy": True},
        }
        config.add_resource("aws_kms_key", self.terraform_name, key)
        alias = {"name": self.alias, "target_key_id": refer_to("aws_kms_key", self.terraform_name)}
        config.add_resource("aws_kms_alias", self.terraform_name, alias)


@dataclass(kw_only=True)
class DiskKey(KmsKeyOperation):
    """The key that encrypts control-plane disks."""

    name = "aws.disk-key"
    description_template = "encrypts the disks of {}"
    terraform_name = "disks"


@dataclass(kw_only=True)
class SealKey(KmsKeyOperation):
    """The key that unseals Vault."""

    name = "aws.seal-key"
    description_template = "unseals Vault of {}"
    terraform_name = "vault"
