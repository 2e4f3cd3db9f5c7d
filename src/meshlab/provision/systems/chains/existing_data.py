"""Refuse a network or a mode that a replica's existing data cannot follow."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.model.chains.replicas import ChainReplica
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.chains.running import DeployedReplica


def list_unusable_data(
    builder: PlanBuilder, replicas: Iterable[ChainReplica]
) -> list[tuple[ChainReplica, DeployedReplica]]:
    """Return the replicas that need a resync, each with what runs in its place."""
    mismatched = []
    for replica in replicas:
        deployed = get_deployed(builder).get(replica.name)
        if deployed and deployed.has_data and not deployed.data.can_become(replica.data):
            mismatched.append((replica, deployed))
    return mismatched


def require_usable_data(builder: PlanBuilder, replicas: Iterable[ChainReplica]) -> None:
    """Raise `CannotPlan` if one of a workload's replicas needs a resync."""
    mismatched = list_unusable_data(builder, replicas)
    if not mismatched or builder.report_only:
        return
    first, deployed = mismatched[0]
    name = first.workload.name
    setting = "mode" if deployed.data.shares_network(first.data) else "network"
    commands = ", then ".join(
        f"`meshlab apply SPEC --resync {name}@{item.machine}`" for item, _ in mismatched
    )
    raise CannotPlan(
        f"{name}: the spec has {first.data}, but {first.name} has the data of {deployed.data}. Restore the {setting}"
        f" in the spec. To erase that data instead, run {commands}, and then apply again"
    )
