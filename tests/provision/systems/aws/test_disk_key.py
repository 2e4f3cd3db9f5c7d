"""The KMS key for control-plane disks is created once and never replaced."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.live.aws import keys
from meshlab.live.aws.objects import KmsKey
from meshlab.model import Topology
from meshlab.provision.bringup import destroy
from meshlab.provision.run.approval_summary import format_cautions
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore
from meshlab.provision.systems.aws.access.keys import DISK_KEY_STEP_ID
from meshlab.provision.systems.aws.calls import CLUSTER_TAG
from support.provision.aws_account import EmulatedAccount, account
from support.provision.aws_designs import with_kms_and_egress

__all__ = ["account"]


def find_cluster_keys(account: EmulatedAccount) -> list[KmsKey]:
    with account.open_session() as aws:
        return keys.find_keys_by_tags(aws, {CLUSTER_TAG: "hybrid"})


def test_key_lookup_skips_unreadable_aws_managed_key(account: EmulatedAccount, cluster: Topology) -> None:
    """Any account that has had a certificate has an AWS-managed key whose tags cannot be read."""
    account.cloud.faults.lose_reply("CreateKey")
    assert account.execute(account.plan(cluster, only=DISK_KEY_STEP_ID)) is Outcome.DONE
    assert [key.aliases for key in find_cluster_keys(account)] == [("alias/hybrid-disks",)]
    assert "AccessDeniedException" in {entry.code for entry in account.cloud.log.find("ListResourceTags")}


@pytest.mark.parametrize(
    ("call", "state"), [("disable_key", "Disabled"), ("schedule_key_deletion", "PendingDeletion")]
)
def test_disabled_or_deleted_key_is_restored(
    account: EmulatedAccount, cluster: Topology, call: str, state: str
) -> None:
    """A new key with the same alias could not decrypt the existing disks."""
    assert account.execute(account.plan(cluster, only=DISK_KEY_STEP_ID)) is Outcome.DONE
    (key,) = find_cluster_keys(account)
    with account.connections() as connections:
        connections.aws.call("kms", call, KeyId=key.id)

    plan = account.compare_plan(account.plan(cluster, only=DISK_KEY_STEP_ID, serial=1))

    assert [(edit.path, edit.current, edit.desired) for edit in plan.edits[DISK_KEY_STEP_ID]] == [
        ("state", state, "Enabled")
    ]
    assert account.execute(plan) is Outcome.DONE
    assert find_cluster_keys(account) == [key]


def test_destroy_warns_about_key_deletion(account: EmulatedAccount, cluster: Topology) -> None:
    step = account.plan(cluster, "destroy")[f"remove/{DISK_KEY_STEP_ID}"]
    assert "disks become unreadable in 30 days" in step.caution


@pytest.mark.long
def test_destroy_keeps_vault_key_and_reports_leftovers(account: EmulatedAccount, cluster: Topology) -> None:
    cluster = with_kms_and_egress(cluster)
    assert "remove/aws/vault-key" in [
        step.id for step in destroy(cluster, account.target, compare_live=False)
    ]
    EncryptedSnapshotStore(account.workspace, account.secret_store).save("vault-1", [b"a"])
    destroy_plan = destroy(cluster, account.target, compare_live=False)
    assert "KMS key alias/hybrid-vault is kept" in format_cautions(destroy_plan)[-1]
    assert account.execute(account.plan(cluster)) is Outcome.DONE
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

        assert account.execute(on_aws) is Outcome.NEEDS_YOU
        assert "created by Kubernetes" in account.last_run_message and volume in account.last_run_message
        ec2.delete_volume(VolumeId=volume)
        assert account.execute(on_aws) is Outcome.DONE

        assert keys.find_key(connections.aws, "alias/hybrid-vault").state == "Enabled"  # type: ignore[union-attr]
