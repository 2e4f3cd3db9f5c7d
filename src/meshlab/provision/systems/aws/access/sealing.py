"""What Vault needs on AWS to unseal itself: a key of its own, and a role of the masters that may use it and no more."""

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
    """Gives the name of the role, of the instance profile and, after ``alias/``, of the key."""
    return f"{draft.topology.name}-vault"


def seal_steps(draft: Draft, *needs: str) -> list[str]:
    """Adds the key and the role where Vault is sealed with KMS, and gives the steps' ids."""
    vault = draft.vault()
    return [_key_and_role(draft, *needs)] if vault is not None and vault.seal == "awskms" else []


def access_steps(draft: Draft, *needs: str) -> list[str]:
    """Adds key and role for machines that run already, and gives the steps by which each gets the role."""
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
    """Adds the steps that take back what `access_steps` makes, the last first; gives the last one."""
    made = Draft(draft.topology, draft.target, mode=draft.mode)
    access_steps(made)
    for step in reversed(made.steps):
        title, caution = _TAKEN_BACK[step.operation]
        undone = replace(
            step,
            id=REMOVE + step.id,
            title=title.format(**step.settings),
            why="Vault no longer uses KMS auto-unseal.",
            intent="remove",
            needs=needs,
            reads=(),
            caution=caution,
        )
        draft.steps.append(undone)
        needs = (undone.id,)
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
    """A role with its one policy, in an instance profile of the same name; found by that name."""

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
            return [self.classify(thing, context) for thing in self._role_and_profile(context)]

    def find_all(self, context: Context) -> list[Any]:
        return [thing for thing in self._role_and_profile(context) if thing.kind == "role"]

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
        held = keys.roles_in_profile(aws, name)
        if held is None:
            keys.create_instance_profile(aws, name, tags)
        if not held:  # also where an attempt before this one was cut off between the two
            keys.put_role_in_profile(aws, name, name)
        return {"id": name}

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws import keys
        from meshlab.provision.systems.aws.calls import gone

        gone(lambda: keys.take_role_from_profile(aws, thing.id, thing.id))
        gone(lambda: keys.delete_instance_profile(aws, thing.id))
        keys.delete_role(aws, thing.id)


class SealAccess(AwsOperation):
    """The pods of an instance that runs may use the role: it has the profile, and they reach the metadata service."""

    name = "aws.seal-access"
    kind = "instance"
    repeatable = True
    looks = ("ec2:DescribeInstances", "ec2:DescribeIamInstanceProfileAssociations")
    makes = ("ec2:AssociateIamInstanceProfile", "ec2:ModifyInstanceMetadataOptions", "iam:PassRole")
    removes = ("ec2:DisassociateIamInstanceProfile", "ec2:ModifyInstanceMetadataOptions")

    def find_all(self, context: Context) -> list[Any]:
        from meshlab.live.aws import keys

        running = [one for one in super().find_all(context) if one.state != "shutting-down"]
        found = [
            SimpleNamespace(id=one.id, tags=one.tags, access=keys.access(context.connections.aws, one.id))
            for one in running
        ]
        ours = self.settings["name"]
        return [one for one in found if self.step.intent != "remove" or one.access.profile == ours]

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        if thing.access.profile != self.settings["name"]:
            yield Edit("instance profile", thing.access.profile or None, self.settings["name"])
        if thing.access.hops < 2:
            yield Edit("metadata hop limit", thing.access.hops, 2)

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws import keys

        thing = self.find(context)
        name = str(self.settings["name"])
        if thing is None:
            raise StepFailed(f"{self.step.title}: instance not found; run `meshlab apply` first")
        if thing.access.profile not in ("", name):
            raise StepFailed(
                f"{self.step.title}: {thing.id} already has instance profile {thing.access.profile} (limit: one)",
                "needs-you",
            )
        keys.set_hops(aws, thing.id, 2)
        if not thing.access.profile:
            keys.give_profile(aws, thing.id, name)
        return self.describe(thing)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws import keys

        keys.set_hops(aws, thing.id, 1)  # first: by the profile it is known that something is left to do
        keys.take_profile(aws, thing.access.association)


OPERATIONS = (
    SealAccess,
    SealRole,
)
