"""Inspect and update the Auto Scaling groups of an emulated account."""

from __future__ import annotations

from meshlab.live.aws import scaling
from meshlab.model import Topology
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.calls import MACHINE, TAG
from support.provision.aws_account import Account


def members(account: Account) -> dict[str, list[str]]:
    with account.looking() as aws:
        groups = scaling.groups_tagged(aws, TAG, "hybrid")
    assert not any(group.active for group in groups)
    return {group.id: list(group.members) for group in groups}


def instances(account: Account) -> dict[str, list[str]]:
    return {f"hybrid/{instance.tags[MACHINE]}": [instance.id] for instance in account.ours("instance")}


def applied(account: Account, cluster: Topology, serial: int) -> set[str]:
    """Plan and apply a bring-up, and return the ids of the steps that had changes."""
    plan = account.compared(account.plan(cluster, serial=serial))
    assert account.carry(plan) is Outcome.DONE, account.said
    return {step.id for step in plan.changes}
