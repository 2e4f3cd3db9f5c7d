"""The AWS resources for Vault auto-unseal: a KMS key, and an instance role that may only use that key."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any

from meshlab.live.aws import keys
from meshlab.live.aws.keys import IamEntity
from meshlab.live.aws.session import AwsSession
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.aws.access.keys import KEY_DELETION_DAYS, SealKey, format_key_alias
from meshlab.provision.systems.aws.calls import (
    AWS_CALL_DURATION,
    CLUSTER_TAG,
    OWNER_TAG,
    AwsOperation,
    ignore_not_found,
    translate_aws_errors,
)
from meshlab.provision.systems.aws.terraform import Expression, TerraformConfig, refer_to
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AwsResult


def get_unseal_resource_name(builder: PlanBuilder) -> str:
    """Return the name shared by the role, the instance profile and (after ``alias/``) the key."""
    return f"{builder.topology.name}-vault"


def add_auto_unseal_steps(builder: PlanBuilder, *prerequisites: str) -> list[str]:
    """Add the key and the role if Vault uses the KMS seal. Return the step ids that instances must depend on."""
    vault = builder.find_vault()
    return (
        [_add_key_and_role(builder, *prerequisites)] if vault is not None and vault.seal == "awskms" else []
    )


def add_unseal_access_steps(builder: PlanBuilder, *prerequisites: str) -> list[str]:
    """Add the key and the role for running instances. Return the ids of the steps that attach the role."""
    role = _add_key_and_role(builder, *prerequisites)
    return [
        builder.add(
            f"aws/vault-access-{machine.name}",
            SealAccess(part=machine.name, role_name=get_unseal_resource_name(builder)),
            title=f"Attach Vault's IAM role to {machine.name}",
            why="Lets the node's pods use the KMS key through the instance metadata service. Nothing restarts.",
            duration=AWS_CALL_DURATION,
            needs=[role],
            natural_key=f"instance profile of {machine.name}",
        )
        for machine in builder.cloud_machines
    ]


def add_unseal_access_removal(builder: PlanBuilder, *prerequisites: str) -> str:
    """Add the steps that undo `add_unseal_access_steps`, in reverse order. Return the last step's id."""
    creation_builder = PlanBuilder(builder.topology, builder.target, mode=builder.mode)
    add_unseal_access_steps(creation_builder)
    for step in reversed(creation_builder.steps):
        operation = step.read_operation()
        caution = ""
        if isinstance(operation, SealAccess):
            title = f"Detach Vault's IAM role from {operation.part}"
        elif isinstance(operation, SealRole):
            title = "Delete Vault's IAM role"
        else:
            title = "Delete Vault's auto-unseal KMS key"
            caution = (
                f"Vault snapshots taken under this key become unreadable in {KEY_DELETION_DAYS} days, unless you run"
                " `aws kms cancel-key-deletion`"
            )
        removal = replace(
            step,
            id=step_ids.REMOVAL.format(step.id),
            title=title,
            why="Vault no longer uses KMS auto-unseal.",
            intent="remove",
            needs=prerequisites,
            reads=(),
            caution=caution,
        )
        builder.steps.append(removal)
        prerequisites = (removal.id,)
    return prerequisites[0]


def _list_allowed_addresses(builder: PlanBuilder) -> list[str]:
    """Return the addresses of Vault's machines, or none if every instance is one of them.

    All instances get the role from their launch template, so the pods of the others could use the key too.
    """
    vault = builder.find_vault()
    allowed = [machine for machine in builder.cloud_machines if vault and machine.name in vault.machines]
    return (
        sorted(machine.address for machine in allowed) if len(allowed) < len(builder.cloud_machines) else []
    )


def _add_key_and_role(builder: PlanBuilder, *prerequisites: str) -> str:
    name = get_unseal_resource_name(builder)
    key = builder.add(
        "aws/vault-key",
        SealKey(part="vault-key", alias=format_key_alias(builder.topology.name, "vault")),
        title="Create Vault's auto-unseal KMS key",
        why=f"Vault pods unseal themselves after a restart. The key is deleted {KEY_DELETION_DAYS} days"
        " after a destroy, making Vault's snapshots unreadable, unless you run `aws kms cancel-key-deletion`.",
        duration=AWS_CALL_DURATION,
        needs=prerequisites,
        natural_key=f"alias/{name}; tag meshlab:part=vault-key",
    )
    return builder.add(
        "aws/vault-role",
        SealRole(part="vault-role", role_name=name, addresses=_list_allowed_addresses(builder)),
        title="Create the IAM role for Vault auto-unseal",
        why="Allows only Encrypt, Decrypt and DescribeKey on Vault's KMS key, and only from Vault's machines.",
        duration=AWS_CALL_DURATION,
        needs=[key],
        reads=(key,),
        natural_key=f"role and instance profile {name}",
    )


@dataclass(kw_only=True)
class SealRole(AwsOperation):
    """The auto-unseal role, its policy and an instance profile of the same name. They are found by name.

    Attributes
    ----------
    addresses
        The private addresses of the instances that may use the key; empty for all that have the role.
    """

    name = "aws.seal-role"
    repeatable = True
    read_actions = ("iam:GetRole", "iam:GetRolePolicy", "iam:GetInstanceProfile")
    create_actions = (
        "iam:CreateRole",
        "iam:TagRole",
        "iam:PutRolePolicy",
        "iam:CreateInstanceProfile",
        "iam:TagInstanceProfile",
        "iam:AddRoleToInstanceProfile",
        "iam:PassRole",
    )
    delete_actions = (
        "iam:DeleteRolePolicy",
        "iam:RemoveRoleFromInstanceProfile",
        "iam:DeleteInstanceProfile",
        "iam:DeleteRole",
    )

    role_name: str = setting(key="name")
    addresses: list[str] = setting(default_factory=list)

    def name_resource(self) -> str:
        return f"IAM role {self.role_name}"

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        with translate_aws_errors(self.step.title):
            return [self.classify(resource, context) for resource in self._find_role_and_profile(context)]

    def find_all(self, context: OperationContext) -> list[Any]:
        return [resource for resource in self._find_role_and_profile(context) if resource.kind == "role"]

    def _find_role_and_profile(self, context: OperationContext) -> list[IamEntity]:
        return keys.find_role_and_profile(context.connections.aws, self.role_name)

    def classify(self, resource: Any, context: OperationContext) -> LiveResource:
        ownership = context.ownership
        tagged = resource.tags.get(CLUSTER_TAG) == context.cluster
        legacy = tagged and ownership.created_by_legacy_step("aws/vault-role", resource.created)
        description = f"AWS IAM {resource.kind} {resource.id}"
        return ownership.classify(
            description, resource.unique_id, resource.tags.get(OWNER_TAG, ""), legacy=legacy
        )

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if not keys.list_profile_roles(context.connections.aws, resource.id):
            yield FieldDiff("instance profile", None, resource.id)
        allowed = keys.read_unseal_addresses(context.connections.aws, resource.id)
        if allowed != self.addresses:
            yield FieldDiff("addresses that may use the key", allowed, self.addresses, interrupts=())

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        name = self.role_name
        tags = self.build_tags(context)
        if self.find(context) is None:
            keys.create_role(aws, name, tags)
        key = context.require_result("aws/vault-key").read_as(AwsResult)
        keys.allow_unseal(aws, name, key.arn, self.addresses)
        profile_roles = keys.list_profile_roles(aws, name)
        if profile_roles is None:
            keys.create_instance_profile(aws, name, tags)
        if not profile_roles:  # also if an earlier attempt was interrupted between these two calls
            keys.put_role_in_profile(aws, name, name)
        return Result(resource_id=name)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        ignore_not_found(lambda: keys.remove_role_from_profile(aws, resource.id, resource.id))
        ignore_not_found(lambda: keys.delete_instance_profile(aws, resource.id))
        keys.delete_role(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        tags = self.build_exported_tags(config)
        role = {"name": self.role_name, "assume_role_policy": json.dumps(keys.EC2_TRUST_POLICY), "tags": tags}
        config.add_resource("aws_iam_role", "vault", role)
        role_name = refer_to("aws_iam_role", "vault", "name")
        document = keys.build_unseal_policy(refer_to("aws_kms_key", "vault", "arn"), self.addresses)
        policy = {
            "name": keys.UNSEAL_POLICY_NAME,
            "role": role_name,
            "policy": Expression(json.dumps(document)),
        }
        config.add_resource("aws_iam_role_policy", "vault", policy)
        profile = {"name": self.role_name, "role": role_name, "tags": tags}
        config.add_resource("aws_iam_instance_profile", "vault", profile)


@dataclass(kw_only=True)
class SealAccess(AwsOperation):
    """Let a running instance's pods use the role: attach the instance profile and raise the metadata hop limit."""

    name = "aws.seal-access"
    kind = "instance"
    repeatable = True
    read_actions = ("ec2:DescribeInstances", "ec2:DescribeIamInstanceProfileAssociations")
    create_actions = ("ec2:AssociateIamInstanceProfile", "ec2:ModifyInstanceMetadataOptions", "iam:PassRole")
    delete_actions = ("ec2:DisassociateIamInstanceProfile", "ec2:ModifyInstanceMetadataOptions")

    role_name: str = setting(key="name")

    def find_all(self, context: OperationContext) -> list[Any]:
        live_instances = [
            instance for instance in super().find_all(context) if instance.state != "shutting-down"
        ]
        instances = [
            SimpleNamespace(
                id=instance.id,
                tags=instance.tags,
                access=keys.get_role_access(context.connections.aws, instance.id),
            )
            for instance in live_instances
        ]
        return [
            instance
            for instance in instances
            if self.step.intent != "remove" or instance.access.profile == self.role_name
        ]

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        if resource.access.profile != self.role_name:
            yield FieldDiff("instance profile", resource.access.profile or None, self.role_name)
        # A pod is one network hop further from the metadata service than its host.
        if resource.access.hop_limit < 2:
            yield FieldDiff("metadata hop limit", resource.access.hop_limit, 2)

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context)
        name = self.role_name
        if resource is None:
            raise StepFailed(f"{self.step.title}: instance not found; run `meshlab apply` first")
        if resource.access.profile not in ("", name):
            raise StepFailed(
                f"{self.step.title}: {resource.id} already has instance profile {resource.access.profile} (limit: one)",
                "needs-you",
            )
        keys.set_hop_limit(aws, resource.id, 2)
        if not resource.access.profile:
            keys.associate_profile(aws, resource.id, name)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        # first, because an attached profile is what marks the removal as unfinished
        keys.set_hop_limit(aws, resource.id, 1)
        keys.disassociate_profile(aws, resource.access.association)
