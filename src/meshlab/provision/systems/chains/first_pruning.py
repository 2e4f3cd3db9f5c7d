"""Refuse what would corrupt a client that must not stop before its first pruning has ended.

`NodeConfiguration.pruning_hazard` marks such a client. A first sync and a snapshot both record the pruning, so only a
replica of a young private network, or one that was an archive node, has yet to begin it. A release without the hazard
also starts on data that is corrupt in this way, so an upgrade is always a way out.
"""

from collections.abc import Iterable

from meshlab.live.chains import read_head
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.profiles.deployment import PRIVATE_NETWORK
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.deployed import (
    get_deployed,
    is_new_replica,
    list_planned_replicas,
    load_deployed,
)
from meshlab.provision.systems.chains.disruptions import ApplyReplica, LabelReplica, changes_pod
from meshlab.provision.systems.chains.running import DeployedReplica
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.waits import get_pod_phase

PRUNED_HEIGHT = 256
"""A replica with this head has pruned. Reth 2.11 prunes when it first saves blocks, which it does after about 50."""


def require_safe_first_pruning(builder: PlanBuilder, replicas: Iterable[ChainReplica]) -> None:
    """Raise `CannotPlan` if a replica would begin to prune, and a stop could then corrupt its data."""
    if builder.report_only:
        return
    for replica in replicas:
        if is_new_replica(builder, replica.name):
            require_safe_empty_start(replica)
        deployed = get_deployed(builder).get(replica.name)
        changes_mode = deployed is not None and deployed.data.mode != replica.data.mode
        if changes_mode and replica.configuration.pruning_hazard:
            raise _refuse_start(replica)


def require_safe_empty_start(replica: ChainReplica) -> None:
    """Raise `CannotPlan` if a replica must not start without data."""
    if may_be_unpruned(replica):
        raise _refuse_start(replica)


def may_be_unpruned(replica: ChainReplica) -> bool:
    """Return whether a stop would corrupt a replica's data, unless it has reached `PRUNED_HEIGHT`."""
    return replica.network == PRIVATE_NETWORK and bool(replica.configuration.pruning_hazard)


def _refuse_start(replica: ChainReplica) -> CannotPlan:
    return CannotPlan(f"{replica.workload.name}: {replica.configuration.pruning_hazard}")


def require_safe_stops(plan: Plan, builder: PlanBuilder, context: OperationContext) -> None:
    """Raise `CannotPlan` if a plan stops a running replica that is not known to have pruned.

    A head only rises, so the answer still holds when the plan runs.
    """
    workloads = [item for item in builder.list_chain_workloads() if item.chain_network == PRIVATE_NETWORK]
    if not workloads or plan.purpose == "destroy" or context.is_modelled:
        return
    load_deployed(builder, context)
    chains = get_deployed(builder)
    for replica in (item for workload in workloads for item in list_planned_replicas(builder, workload)):
        deployed = chains.get(replica.name)
        is_running = deployed is not None and get_pod_phase(deployed.pod) == "Running"
        if not (is_running or chains.read_error):
            continue
        if not (any(_stops(step, replica, deployed) for step in plan.changes) and may_be_unpruned(replica)):
            continue
        height = None
        if is_running:
            height = read_head(context.connections.kubernetes, replica.role, replica.pod).height
        if height is None or height < PRUNED_HEIGHT:
            head = "cannot be read" if height is None else f"is block {height}"
            raise CannotPlan(
                f"this plan stops {replica.name}, whose head {head}. Wait until it has block {PRUNED_HEIGHT}, or"
                f" change its image first: {replica.configuration.pruning_hazard}"
            )


def _stops(step: Step, replica: ChainReplica, deployed: DeployedReplica | None) -> bool:
    """Return whether a step stops a replica's pod, drains its machine or restarts that."""
    declaration = step.declaration
    if declaration.replica.name != replica.name:
        drained = declaration.machines if declaration.disruption.drains else ()
        return replica.machine in (*declaration.restarts, *drained)
    if step.runs(ApplyReplica) and deployed:
        return changes_pod(ApplyReplica.from_step(step).manifest, deployed)
    return not step.runs(LabelReplica)
