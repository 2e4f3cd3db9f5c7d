"""The KMS key for control-plane disks is created once and never replaced."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.live.aws import keys
from meshlab.live.aws.objects import Key
from meshlab.model import Topology
from meshlab.provision.bringup import destroy
from meshlab.provision.run.brief import cautions
from meshlab.provision.state.copies import Copies
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.access.keys import DISK_KEY
from meshlab.provision.systems.aws.calls import TAG
from support.provision.aws_account import Account, account
from support.provision.aws_designs import whole

__all__ = ["account"]


def ours(account: Account) -> list[Key]:
    with account.looking() as aws:
        return keys.keys_tagged(aws, {TAG: "hybrid"})


def test_a_key_whose_reply_was_lost_is_found_beside_one_that_aws_keeps_to_itself(
    account: Account, cluster: Topology
) -> None:
    """Any account that has had a certificate has an AWS-managed key whose tags cannot be read."""
    account.cloud.faults.lose_reply("CreateKey")
    assert account.carry(account.plan(cluster, only=DISK_KEY)) is Outcome.DONE
    assert [key.aliases for key in ours(account)] == [("alias/hybrid-disks",)]
    assert "AccessDeniedException" in {entry.code for entry in account.cloud.log.of("ListResourceTags")}


@pytest.mark.parametrize(
    ("call", "state"), [("disable_key", "Disabled"), ("schedule_key_deletion", "PendingDeletion")]
)
def test_a_key_that_somebody_switched_off_or_gave_up_is_had_back_and_not_replaced(
    account: Account, cluster: Topology, call: str, state: str
) -> None:
    """A new key with the same alias could not decrypt the existing disks."""
    assert account.carry(account.plan(cluster, only=DISK_KEY)) is Outcome.DONE
    (key,) = ours(account)
    with account.connections() as connections:
        connections.aws.call("kms", call, KeyId=key.id)

    plan = account.compared(account.plan(cluster, only=DISK_KEY, serial=1))

    assert [(edit.place, edit.there, edit.wanted) for edit in plan.edits[DISK_KEY]] == [
        ("state", state, "Enabled")
    ]
    assert account.carry(plan) is Outcome.DONE
    assert ours(account) == [key]


def test_a_destroy_says_what_goes_with_the_key(account: Account, cluster: Topology) -> None:
    step = account.plan(cluster, "destroy")[f"remove/{DISK_KEY}"]
    assert "disks become unreadable in 30 days" in step.caution


@pytest.mark.long
def test_a_destroy_keeps_the_key_of_vaults_copies_and_names_what_kubernetes_has_made(
    account: Account, cluster: Topology
) -> None:
    cluster = whole(cluster)
    assert "remove/aws/vault-key" in [step.id for step in destroy(cluster, account.target, looked=False)]
    Copies(account.workspace, account.strongbox).keep("vault-1", [b"a"])
    destroy_plan = destroy(cluster, account.target, looked=False)
    assert "KMS key alias/hybrid-vault is kept" in cautions(destroy_plan)[-1]
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    with account.connections() as connections:
        ec2 = connections.aws.client("ec2")
        owned = [
            {"ResourceType": "volume", "Tags": [{"Key": "kubernetes.io/cluster/hybrid", "Value": "owned"}]}
        ]
        volume = ec2.create_volume(AvailabilityZone="us-east-1a", Size=1, TagSpecifications=owned)["VolumeId"]
        aws_steps = [step for step in destroy_plan if step.operation.startswith("aws.")]
        aws_step_ids = {step.id for step in aws_steps}
        on_aws = replace(
            destroy_plan,
            steps=tuple(
                replace(step, needs=tuple(need for need in step.needs if need in aws_step_ids))
                for step in aws_steps
            ),
        )

        assert account.carry(on_aws) is Outcome.NEEDS_YOU
        assert "created by Kubernetes" in account.said and volume in account.said
        ec2.delete_volume(VolumeId=volume)
        assert account.carry(on_aws) is Outcome.DONE

        assert keys.key(connections.aws, "alias/hybrid-vault").state == "Enabled"  # type: ignore[union-attr]
