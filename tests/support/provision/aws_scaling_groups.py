"""Inspect and update the Auto Scaling groups of an emulated account."""

from __future__ import annotations

from meshlab.live.aws import scaling
from meshlab.model import Topology
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.calls import CLUSTER_TAG, MACHINE_TAG
from support.provision.aws_account import EmulatedAccount


def get_group_members(account: EmulatedAccount) -> dict[str, list[str]]:
    with account.open_session() as aws:
        groups = scaling.find_groups_by_tag(aws, CLUSTER_TAG, "hybrid")
    assert not any(group.active_processes for group in groups)
    return {group.id: list(group.members) for group in groups}


def get_instances_by_group(account: EmulatedAccount) -> dict[str, list[str]]:
    return {
        f"hybrid/{instance.tags[MACHINE_TAG]}": [instance.id]
        for instance in account.find_resources("instance")
    }


def apply_changes(account: EmulatedAccount, cluster: Topology, serial: int) -> set[str]:
    """Plan and apply a bring-up, and return the ids of the steps that had changes."""
    plan = account.compare_plan(account.plan(cluster, serial=serial))
    assert account.execute(plan) is Outcome.DONE, account.last_run_message
    return {step.id for step in plan.changes}
