"""The KMS keys for control-plane disks and for Vault auto-unseal."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, ClassVar

from meshlab.planning.tables import prices
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.plan.step import Cost
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.aws.calls import CALL, OWNER, TAG, AwsOperation, gone, resource_tags
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Result

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession

DISK_KEY = "aws/disk-key"
GOING = "PendingDeletion"
DAYS = 30
"""How long a scheduled key deletion can be cancelled. This is the maximum that AWS allows."""


def alias_of(cluster: str, what: str) -> str:
    """Return the alias of a cluster's key. `purpose` is ``disks`` or ``vault``."""
    return f"alias/{cluster}-{what}"


def key_cost() -> Cost:
    """Return the monthly cost of one KMS key."""
    row = prices()["kms-key"]
    return Cost(per_month=row.mid, source=row.source)


def disk_key_step(draft: Draft, *needs: str) -> str:
    """Add the step that creates the key for control-plane disks, and return its id."""
    alias = alias_of(draft.topology.name, "disks")
    return draft.add(
        DISK_KEY,
        DiskKey.name,
        "Create the KMS key for control-plane disks",
        "The disks hold etcd and cluster keys. With the default EBS key, anyone who can copy a disk can read it.",
        CALL,
        *needs,
        settings={"part": "disk-key", "alias": alias},
        natural_key=f"{alias}; tag meshlab:part=disk-key",
        cost=key_cost(),
    )


class Key(AwsOperation):
    """A KMS key with an alias. CreateKey has no client token, so it is found by alias, or by tag after a lost reply.

    meshlab removes the alias before deleting a key, so a key with the alias is in use, whatever its state. No
    other key can decrypt its data, so it is re-enabled and never replaced.
    """

    describes: ClassVar[str]
    """The key's description, with ``{}`` for the cluster name."""
    looks = ("kms:DescribeKey", "kms:ListAliases", "kms:ListKeys", "kms:ListResourceTags")
    makes = ("kms:CreateKey", "kms:TagResource", "kms:CreateAlias", "kms:EnableKeyRotation")
    mends = ("kms:CancelKeyDeletion", "kms:EnableKey")
    removes = ("kms:DeleteAlias", "kms:ScheduleKeyDeletion")

    def find_all(self, context: Context) -> list[Any]:
        from meshlab.live.aws import keys

        aws = context.connections.aws
        aliased_key = keys.key(aws, str(self.settings["alias"]))
        if aliased_key is not None:
            return [aliased_key]
        tags = resource_tags(context.cluster, str(self.settings["part"]))
        return [key for key in keys.keys_tagged(aws, tags) if key.state != GOING]

    def classify(self, thing: Any, context: Context) -> LiveResource:
        from meshlab.live.aws import keys

        ownership = context.ownership
        tags = keys.key_tags(context.connections.aws, thing.id)
        # Earlier releases journaled any key that had the alias, but tagged only their own.
        legacy = tags.get(TAG) == context.cluster and self.in_journal(thing.id, ownership)
        description = f"AWS KMS key {self.settings['alias']} ({thing.id})"
        return ownership.classify(description, thing.id, tags.get(OWNER, ""), legacy=legacy)

    def describe(self, thing: Any) -> Result:
        return {"id": thing.id, "arn": thing.arn}

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        if self.settings["alias"] not in thing.aliases:
            yield Edit("alias", ", ".join(thing.aliases) or None, self.settings["alias"])
        if thing.state != "Enabled":
            yield Edit("state", thing.state, "Enabled")

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws import keys

        resource = self.find(context)
        if resource is None:
            created = keys.create_key(aws, self.describes.format(context.cluster), self.tags(context))
            resource = self.only(created, context)
        if resource.state != "Enabled":
            keys.revive(aws, resource)
        # Create the alias last: it marks the key as complete.
        keys.enable_rotation(aws, resource.id)
        if self.settings["alias"] not in resource.aliases:
            keys.create_alias(aws, str(self.settings["alias"]), resource.id)
        return self.describe(resource)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws import keys

        if self.settings["alias"] in thing.aliases:
            gone(lambda: keys.delete_alias(aws, str(self.settings["alias"])))
        if thing.state != GOING:
            # The approved plan includes this step and warns of the data that is lost with the key.
            keys.schedule_key_deletion(aws, thing.id, days=DAYS, approved_key=thing.id)


class DiskKey(Key):
    """The key that encrypts control-plane disks."""

    name = "aws.disk-key"
    describes = "encrypts the disks of {}"


class SealKey(Key):
    """The key that unseals Vault."""

    name = "aws.seal-key"
    describes = "unseals Vault of {}"


OPERATIONS = (DiskKey, SealKey)
