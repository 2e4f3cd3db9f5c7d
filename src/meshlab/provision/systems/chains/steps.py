"""Plan steps that make a cluster's blockchain ("chain") nodes match the spec.

A replica is one node, and its role is its chain. `deployed` is what the cluster runs now, and a replica is *departing*
once the spec has dropped it. Each ``add_`` function adds steps to the `PlanBuilder`, and returns the ids that later
steps need.
"""

import re
from collections import Counter
from collections.abc import Sequence

from meshlab.base.messages.sanitize import join_names
from meshlab.model import Workload
from meshlab.model.chains import files as chain_files
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.platform.chain_service import EXTERNAL_SUFFIX
from meshlab.model.profiles import CHAINS
from meshlab.provision.manifests import chains
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.chains import removal
from meshlab.provision.systems.chains.budgets import add_budget_removals, add_budget_step
from meshlab.provision.systems.chains.deployed import get_deployed, list_planned_replicas
from meshlab.provision.systems.chains.disruptions import ConfirmReplicas
from meshlab.provision.systems.chains.existing_data import require_usable_data
from meshlab.provision.systems.chains.first_pruning import require_safe_first_pruning
from meshlab.provision.systems.chains.logins import add_logins_wait
from meshlab.provision.systems.chains.membership import PlannedService, plan_services
from meshlab.provision.systems.chains.rollout import ReplicaChange, add_rollout_steps
from meshlab.provision.systems.chains.services import (
    add_exposure_steps,
    add_pod_labels,
    add_service_removals,
    add_service_steps,
    require_distinct_node_ports,
)
from meshlab.provision.systems.chains.volumes import add_volume_steps
from meshlab.provision.systems.kubernetes.secrets import CHAIN_SECRETS
from meshlab.provision.systems.kubernetes.steps import API_READY_STEP, APPLY_DURATION, add_apply_step

_VOLUME_NAME_PATTERN = re.compile(r"[a-z0-9-]{1,33}[a-z0-9]")
"""Talos limits the name of a user volume to 34 characters."""


def add_chain_steps(builder: PlanBuilder) -> None:
    """Add the steps that deploy and change the spec's chain replicas, and remove those that it no longer has.

    Raises
    ------
    CannotPlan
        A workload has unsupported client settings, or a machine cannot take its new replica yet.
    """
    # A workload that is planned for a later date may have no machine yet.
    workloads = [workload for workload in builder.list_chain_workloads() if workload.machines]
    for workload in workloads:
        replicas = list_planned_replicas(builder, workload)
        require_deployable(workload, replicas)
        require_usable_data(builder, replicas)
        require_safe_first_pruning(builder, replicas)
    _require_free_machines(builder, workloads)
    services = plan_services(builder)
    wanted = [planned.service for planned in services]
    removed_budgets = add_budget_removals(builder, wanted, API_READY_STEP)
    removed_services = add_service_removals(builder, wanted)
    if workloads:
        reason = (
            "A separate namespace for blockchain nodes, which allows the host ports that their peers use."
        )
        namespace_step = add_apply_step(
            builder, "chains-namespace", chains.build_namespace(), reason, API_READY_STEP
        )
        confirmation = _add_confirmation(builder, workloads)
        steps_by_role = _add_endpoints(builder, services, namespace_step, *removed_services)
        require_distinct_node_ports(builder)
        for planned in services:
            # The eviction API refuses a pod that two budgets select.
            budget = add_budget_step(
                builder, planned.service, planned.selector, namespace_step, *removed_budgets
            )
            shared_steps = [*steps_by_role[planned.service.role], *budget, *confirmation]
            _add_replica_steps(
                builder,
                planned,
                services,
                namespace_step=namespace_step,
                confirmation=confirmation,
                shared_steps=shared_steps,
            )
    removal.add_retirements(builder, services, API_READY_STEP)


def _add_endpoints(
    builder: PlanBuilder, services: Sequence[PlannedService], *needs: str
) -> dict[str, list[str]]:
    """Add the steps for the Services, and return by role those before which a new pod could join the wrong one."""
    needs = (*needs, *add_pod_labels(builder, services, *needs))
    steps_by_role: dict[str, list[str]] = {}
    for planned in services:
        steps = add_service_steps(builder, planned, *needs)
        exposures = add_exposure_steps(builder, planned, *steps, *needs)
        # An exposure waits for the machines' firewalls. The pods wait for it only if its selector changes.
        names = (name + EXTERNAL_SUFFIX for name in planned.service.exposed_names)
        selectors = [get_deployed(builder).get_selector(name) for name in names]
        if any(selector and selector != planned.selector for selector in selectors):
            steps += exposures
        steps_by_role.setdefault(planned.service.role, []).extend(steps)
    return steps_by_role


def _require_free_machines(builder: PlanBuilder, workloads: Sequence[Workload]) -> None:
    """A machine runs only one chain pod: its anti-affinity would leave a second one Pending, whatever its chain."""
    owners: dict[tuple[str, str], str] = {}
    for workload in workloads:
        if repeated := [name for name, count in Counter(workload.machines).items() if count > 1]:
            raise CannotPlan(
                f"{workload.name}: `machines` repeats {join_names(repeated)}. Each replica needs its own machine"
            )
        # A report describes such a cluster anyway, as long as the role and the machine identify each replica.
        scope = workload.role if builder.report_only else ""
        for machine in workload.machines:
            owner = owners.setdefault((scope, machine), workload.name)
            if owner != workload.name:
                raise CannotPlan(
                    f"{owner} and {workload.name} both list {machine} in `machines`. Each replica needs its own machine"
                )
    if builder.report_only:
        return
    for replica in get_deployed(builder).list_departing(workloads):
        for workload in workloads:
            if workload.role != replica.role and replica.machine in workload.machines:
                raise CannotPlan(
                    f"{replica.machine} still runs {replica.name}, so it cannot take a replica of {workload.name}:"
                    f" apply the removal of {replica.name} first"
                )


def _add_confirmation(builder: PlanBuilder, workloads: Sequence[Workload]) -> list[str]:
    """Add a check of the replicas' names if the cluster could not be read."""
    if not (error := get_deployed(builder).read_error):
        return []
    replicas = [replica for workload in workloads for replica in list_planned_replicas(builder, workload)]
    step = builder.add(
        "chains/as-planned",
        ConfirmReplicas(
            machines={replica.name: replica.machine for replica in replicas},
            digests={replica.name: replica.data.digest for replica in replicas},
        ),
        title="Check that the cluster has no other chain replicas",
        why="A replica under another name would lose its volume to the planned one.",
        duration=APPLY_DURATION,
        needs=[API_READY_STEP],
        intent="check",
        caution=f"the chain replicas could not be read ({error}), so their restarts are unknown. A chain with one"
        " replica is down while it restarts",
    )
    return [step]


def _add_replica_steps(
    builder: PlanBuilder,
    planned: PlannedService,
    services: Sequence[PlannedService],
    *,
    namespace_step: str,
    confirmation: Sequence[str],
    shared_steps: Sequence[str],
) -> None:
    """Add the rollout of one of the `services`, and then the removal of what it no longer needs."""
    service, replicas, departing = planned.service, planned.replicas, planned.departing
    prerequisites = {
        replica.name: [
            *shared_steps,
            *add_chain_secret_steps(builder, service.role, replica.name, namespace_step),
            *add_logins_wait(builder, replica.name, chains.build_stateful_set(replica), namespace_step),
            *add_volume_steps(builder, replica, namespace_step, *confirmation),
        ]
        for replica in replicas
    }
    changes = [ReplicaChange.build(builder, replica, planned) for replica in replicas]
    head_waits = add_rollout_steps(builder, changes, prerequisites, services)
    remaining = {replica.name: replica.machine for replica in replicas if replica.name in head_waits}
    previous = tuple(head_waits.values())
    released = [replica.machine for replica in departing if replica.machine not in service.machines]
    for change in changes:
        replica, deployed = change.replica, change.deployed
        if deployed is None:
            continue
        restarted = f"chains/{replica.name}"
        if not replica.files:
            unmounted = step_ids.STATEFUL_SET.format(replica.name) if change.is_absent else restarted
            removal.add_files_removal(builder, deployed, unmounted)
        wanted = {volume.name for volume in replica.volumes}
        dropped = [volume for volume in deployed.volumes if volume.name not in wanted]
        if dropped:
            _require_no_new_volume(builder, replica, wanted - {volume.name for volume in deployed.volumes})
            previous = removal.add_extra_volume_removals(builder, deployed, dropped, restarted, *previous)
            released.append(replica.machine)
    previous = removal.add_replica_removals(
        builder, service, departing, *previous, remaining=remaining, services=services
    )
    if released:
        removal.release_machines(builder, released, previous[0])


def _require_no_new_volume(builder: PlanBuilder, replica: ChainReplica, added: set[str]) -> None:
    """The machine's config would have to change both before and after the pod restarts."""
    if added and not builder.report_only:
        raise CannotPlan(
            f"{replica.workload.name}: add {join_names(sorted(added))} and remove other `extra-volumes` in two applies"
        )


def add_chain_secret_steps(builder: PlanBuilder, role: str, name: str, prerequisite: str) -> list[str]:
    """Add the step that creates a node's Secret, if its chain needs one."""
    secret = CHAINS[role].deployment.secret
    if secret is None:
        return []
    operation = CHAIN_SECRETS[secret.operation](
        secret_name=secret.name.format(node=name),
        namespace=NAMESPACE,
        stored_names=[secret.stored_name.format(node=name)],
    )
    # Replicas that share a Secret share its step. Two steps would race to generate it.
    for existing in builder.steps:
        if existing.runs(type(operation)) and existing.read_operation() == operation:
            return [existing.id]
    step = builder.add(
        f"kubernetes/{name}-{secret.volume}",
        operation,
        title=secret.title.format(node=name),
        why=secret.reason,
        duration=APPLY_DURATION,
        needs=[prerequisite],
    )
    return [step]


def require_deployable(workload: Workload, replicas: Sequence[ChainReplica]) -> None:
    """Raise `CannotPlan` if the clients cannot run with a workload's settings and volumes."""
    try:
        for replica in replicas:
            chain_files.require_deployable(replica)
    except UnsupportedChainSettings as error:
        raise CannotPlan(str(error)) from None
    for volume in workload.extra_volumes:
        if volume.name == DATA_VOLUME or not _VOLUME_NAME_PATTERN.fullmatch(f"{workload.role}-{volume.name}"):
            raise CannotPlan(
                f"{workload.name}: rename the extra volume {volume.name}. Use lowercase letters, digits and '-',"
                f" at most {33 - len(workload.role)} of them, and not {DATA_VOLUME!r}"
            )
