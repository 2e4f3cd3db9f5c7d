"""Keep a replica's data on the network that it came from."""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.parsing.coercion import dig
from meshlab.model.profiles.deployment import MAINNET
from meshlab.provision.manifests.chains import NETWORK_ANNOTATION, describe_network
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.chains.deployed import DeployedReplica, get_deployed


def get_deployed_network(replica: DeployedReplica) -> str:
    """Return the network that a replica was deployed on, in the form of `describe_network`."""
    return str(dig(replica.stateful_set, "metadata", "annotations", NETWORK_ANNOTATION) or MAINNET)


def require_same_network(builder: PlanBuilder, replicas: Sequence[ChainReplica]) -> None:
    """Refuse to start a workload's replicas on the data of another network."""
    mismatched = [
        (replica, deployed)
        for replica in replicas
        if (deployed := get_deployed(builder).get(replica.name))
        and deployed.has_data
        and get_deployed_network(deployed) != describe_network(replica)
    ]
    if not mismatched or builder.report_only:
        return
    first, deployed = mismatched[0]
    name = first.workload.name
    commands = ", then ".join(
        f"`meshlab apply SPEC --resync {name}@{item.machine}`" for item, _ in mismatched
    )
    raise CannotPlan(
        f"{name}: the spec's network is {describe_network(first)}, but {first.name} has the data of"
        f" {get_deployed_network(deployed)}. Restore the network in the spec. To erase that data instead, run"
        f" {commands}, and then apply again"
    )
