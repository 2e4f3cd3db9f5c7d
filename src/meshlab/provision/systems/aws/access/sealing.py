"""The AWS resources for Vault auto-unseal: a KMS key, and an instance role that may only use that key."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.aws.access.keys import DAYS, alias_of, key_cost
from meshlab.provision.systems.aws.calls import CALL, OWNER, REMOVE, TAG, AwsOperation, aws_errors
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.aws.keys import IamEntity
    from meshlab.live.aws.session import AwsSession

_TAKEN_BACK = {
    "aws.seal-access": ("Detach Vault's IAM role from {part}", ""),
    "aws.seal-role": ("Delete Vault's IAM role", ""),
    "aws.seal-key": (
        "Delete Vault's auto-unseal KMS key",
        f"Vault snapshots taken under this key become unreadable in {DAYS} days, unless you run `aws kms"
        " cancel-key-deletion`",
    ),
}


def seal_name(draft: Draft) -> str:
    """Return the name shared by the role, the instance profile and (after ``alias/``) the key."""
    return f"{draft.topology.name}-vault"


def seal_steps(draft: Draft, *needs: str) -> list[str]:
    """Add the key and the role if Vault uses the KMS seal. Return the step ids that instances must depend on."""
    vault = draft.vault()
    return [_key_and_role(draft, *needs)] if vault is not None and vault.seal == "awskms" else []


def access_steps(draft: Draft, *needs: str) -> list[str]:
    """Add the key and the role for running instances. Return the ids of the steps that attach the role."""
    role = _key_and_role(draft, *needs)
    return [
        draft.add(
            f"aws/vault-access-{machine.name}",
            "aws.seal-access",
            f"Attach Vault's IAM role to {machine.name}",
            "Lets the node's pods use the KMS key through the instance metadata service. Nothing restarts.",
            CALL,
            role,
            settings={"part": machine.name, "name": seal_name(draft)},
            natural_key=f"instance profile of {machine.name}",
        )
        for machine in draft.cloud
    ]


def access_removal(draft: Draft, *needs: str) -> str:
    """Add the steps that undo `add_unseal_access_steps`, in reverse order. Return the last step's id."""
    creation = Draft(draft.topology, draft.target, mode=draft.mode)
    access_steps(creation)
    for step in reversed(creation.steps):
        title, caution = _TAKEN_BACK[step.operation]
        removal = replace(
            step,
            id=REMOVE + step.id,
            title=title.format(**step.settings),
            why="Vault no longer uses KMS auto-unseal.",
            intent="remove",
            needs=needs,
            reads=(),
            caution=caution,
        )
        draft.steps.append(removal)
        needs = (removal.id,)
    return needs[0]


def _key_and_role(draft: Draft, *needs: str) -> str:
    name = seal_name(draft)
    key = draft.add(
        "aws/vault-key",
        "aws.seal-key",
        "Create Vault's auto-unseal KMS key",
        f"Vault pods unseal themselves after a restart. The key is deleted {DAYS} days after a destroy, making"
        " Vault's snapshots unreadable, unless you run `aws kms cancel-key-deletion`.",
        CALL,
        *needs,
        settings={"part": "vault-key", "alias": alias_of(draft.topology.name, "vault")},
        natural_key=f"alias/{name}; tag meshlab:part=vault-key",
        cost=key_cost(),
    )
    return draft.add(
        "aws/vault-role",
        "aws.seal-role",
        "Create the IAM role for Vault auto-unseal",
        "Allows only Encrypt, Decrypt and DescribeKey on Vault's KMS key.",
        CALL,
        key,
        reads=(key,),
        settings={"part": "vault-role", "name": name},
        natural_key=f"role and instance profile {name}",
    )


class SealRole(AwsOperation):
    """The auto-unseal role, its policy and an instance profile of the same name. They are found by name."""

    name = "aws.seal-role"
    repeatable = True
    looks = ("iam:GetRole", "iam:GetInstanceProfile")
    makes = (
        "iam:CreateRole",
        "iam:TagRole",
        "iam:PutRolePolicy",
        "iam:CreateInstanceProfile",
        "iam:TagInstanceProfile",
        "iam:AddRoleToInstanceProfile",
        "iam:PassRole",
    )
    removes = (
        "iam:DeleteRolePolicy",
        "iam:RemoveRoleFromInstanceProfile",
        "iam:DeleteInstanceProfile",
        "iam:DeleteRole",
    )

    def resources(self, context: Context) -> list[LiveResource]:
        with aws_errors(self.step.title):
            return [self.classify(resource, context) for resource in self._role_and_profile(context)]

    def find_all(self, context: Context) -> list[Any]:
        return [resource for resource in self._role_and_profile(context) if resource.kind == "role"]

    def _role_and_profile(self, context: Context) -> list[IamEntity]:
        from meshlab.live.aws import keys

        return keys.role_and_profile(context.connections.aws, str(self.settings["name"]))

    def classify(self, thing: Any, context: Context) -> LiveResource:
        ownership = context.ownership
        tagged = thing.tags.get(TAG) == context.cluster
        legacy = tagged and ownership.created_by_legacy_step("aws/vault-role", thing.created)
        description = f"AWS IAM {thing.kind} {thing.id}"
        return ownership.classify(description, thing.unique_id, thing.tags.get(OWNER, ""), legacy=legacy)

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        from meshlab.live.aws import keys

        if not keys.roles_in_profile(context.connections.aws, thing.id):
            yield Edit("instance profile", None, thing.id)

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws import keys

        name = str(self.settings["name"])
        tags = self.tags(context)
        if self.find(context) is None:
            keys.create_role(aws, name, tags)
        keys.allow_unseal(aws, name, context.result("aws/vault-key")["arn"])
        profile_roles = keys.roles_in_profile(aws, name)
        if profile_roles is None:
            keys.create_instance_profile(aws, name, tags)
        if not profile_roles:  # also if an earlier attempt was interrupted between these two calls
            keys.put_role_in_profile(aws, name, name)
        return {"id": name}

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws import keys
        from meshlab.provision.systems.aws.calls import gone

        gone(lambda: keys.take_role_from_profile(aws, thing.id, thing.id))
        gone(lambda: keys.delete_instance_profile(aws, thing.id))
        keys.delete_role(aws, thing.id)


class SealAccess(AwsOperation):
    """Let a running instance's pods use the role: attach the instance profile and raise the metadata hop limit."""

    name = "aws.seal-access"
    kind = "instance"
    repeatable = True
    looks = ("ec2:DescribeInstances", "ec2:DescribeIamInstanceProfileAssociations")
    makes = ("ec2:AssociateIamInstanceProfile", "ec2:ModifyInstanceMetadataOptions", "iam:PassRole")
    removes = ("ec2:DisassociateIamInstanceProfile", "ec2:ModifyInstanceMetadataOptions")

    def find_all(self, context: Context) -> list[Any]:
        from meshlab.live.aws import keys

        running = [instance for instance in super().find_all(context) if instance.state != "shutting-down"]
        instances = [
            SimpleNamespace(
                id=instance.id, tags=instance.tags, access=keys.access(context.connections.aws, instance.id)
            )
            for instance in running
        ]
        profile_name = self.settings["name"]
        return [
            instance
            for instance in instances
            if self.step.intent != "remove" or instance.access.profile == profile_name
        ]

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        if thing.access.profile != self.settings["name"]:
            yield Edit("instance profile", thing.access.profile or None, self.settings["name"])
        if thing.access.hops < 2:
            yield Edit("metadata hop limit", thing.access.hops, 2)

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws import keys

        resource = self.find(context)
        name = str(self.settings["name"])
        if resource is None:
            raise StepFailed(f"{self.step.title}: instance not found; run `meshlab apply` first")
        if resource.access.profile not in ("", name):
            raise StepFailed(
                f"{self.step.title}: {resource.id} already has instance profile {resource.access.profile} (limit: one)",
                "needs-you",
            )
        keys.set_hops(aws, resource.id, 2)
        if not resource.access.profile:
            keys.give_profile(aws, resource.id, name)
        return self.describe(resource)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws import keys

        # first, because an attached profile is what marks the removal as unfinished
        keys.set_hops(aws, thing.id, 1)
        keys.take_profile(aws, thing.access.association)


OPERATIONS = (
    SealAccess,
    SealRole,
)
