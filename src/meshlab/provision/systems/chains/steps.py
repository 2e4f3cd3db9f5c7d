"""Plan steps for blockchain ("chain") nodes: one replica each, pinned to the worker that has its disk."""

from __future__ import annotations

from meshlab.model import State, Workload, chain_replicas
from meshlab.model.chain_replicas import list_replicas
from meshlab.model.profiles import CHAINS
from meshlab.model.sanitize import join_names
from meshlab.provision.manifests import chains, policies, storage
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.kubernetes.steps import (
    API_READY_STEP,
    APPLY_DURATION,
    STORAGE_CLASS_STEP,
    add_apply_step,
    add_network_policy_step,
    get_workload_settings,
)
from meshlab.provision.systems.talos.settings import get_volume_name
from meshlab.provision.systems.talos.steps import find_volume_wait_steps
from meshlab.review.compatibility import parse_image

STARTUP_DURATIONS = {
    name: StepDuration(profile.first_start, 0.6, profile.emulated_start) for name, profile in CHAINS.items()
}
"""By role, the time from applying the manifests to serving RPC. The initial sync takes days longer."""


def add_chain_steps(builder: PlanBuilder) -> None:
    """Add the steps that deploy the spec's chain nodes, if any, and wait until they serve RPC.

    Raises
    ------
    CannotPlan
        A workload has an unsupported client image or mode.
    """
    # A workload that is planned for a later date may have no machine yet.
    workloads = [workload for workload in builder.list_chain_workloads() if workload.machines]
    if not workloads:
        return
    reason = "A separate namespace for blockchain nodes, which allows the host ports that their peers use."
    namespace_step = add_apply_step(
        builder, "chains-namespace", chains.build_namespace(), reason, API_READY_STEP
    )
    final_state = State.SYNCING if builder.target.real else State.UP
    for workload in workloads:
        _require_supported_client(workload)
        role = workload.role
        service = add_apply_step(
            builder,
            f"{workload.name}-service",
            chains.build_service(role),
            "Gives the blockchain node's RPC endpoint a stable DNS name.",
            namespace_step,
        )
        policy_reason = "Allows inbound RPC and peer traffic and blocks all other ports."
        policy_steps = add_network_policy_step(
            builder, workload.name, policies.build_chain_policy(role), policy_reason, namespace_step
        )
        add_budget_step(builder, workload, namespace_step)
        for replica in list_replicas(builder.topology, workload):
            name, machine = replica.name, replica.machine
            prerequisites = [
                service,
                *policy_steps,
                *add_chain_secret_steps(builder, role, name, namespace_step),
                *_add_local_volume(builder, workload, name, machine),
            ]
            apply_step = add_apply_step(
                builder,
                f"{name}-statefulset",
                chains.build_stateful_set(replica),
                "Runs one replica, pinned to its node: two blockchain nodes with the same identity risk"
                " slashing (loss of stake).",
                *prerequisites,
            )
            builder.add(
                f"chains/{name}",
                "chains.serves",
                f"Wait for {name} to serve RPC on {machine}",
                "Does not wait for the initial blockchain sync, which takes days; follow that with `meshlab status`.",
                STARTUP_DURATIONS[role],
                apply_step,
                settings={"pods": {f"{name}-0": machine}},
                effects=(Effect(role, during=State.SYNCING, after=final_state),),
            )


def add_budget_step(builder: PlanBuilder, workload: Workload, *prerequisites: str) -> list[str]:
    """Add the step that applies a chain's PodDisruptionBudget, if it has one."""
    shares_role = sum(chain.role == workload.role for chain in builder.list_chain_workloads()) > 1
    if not (budget := chains.build_disruption_budget(workload, shares_role=shares_role)):
        return []
    reason = (
        "A drain cannot evict a synced replica while another is down. A syncing one can always be evicted."
    )
    return [add_apply_step(builder, f"{workload.name}-budget", budget, reason, *prerequisites)]


def _add_local_volume(builder: PlanBuilder, workload: Workload, name: str, machine: str) -> list[str]:
    if workload.storage_class:
        return []
    volume = storage.build_local_volume(
        f"{workload.role}-{machine}",
        machine=machine,
        path=storage.get_local_path(workload, get_volume_name(workload)),
        storage_mib=get_workload_settings(workload)["storage"],
        claim=(chain_replicas.NAMESPACE, f"data-{name}-0"),
    )
    reason = "A volume on the worker's local disk, reserved for one PersistentVolumeClaim."
    prerequisites = (STORAGE_CLASS_STEP, *find_volume_wait_steps(builder, machine))
    return [add_apply_step(builder, f"{name}-volume", volume, reason, *prerequisites)]


def add_chain_secret_steps(builder: PlanBuilder, role: str, name: str, prerequisite: str) -> list[str]:
    """Add the step that creates a node's Secret, if its chain needs one."""
    secret = CHAINS[role].deployment.secret
    if secret is None:
        return []
    # `kept` lists the secret store entries that hold the Secret's content.
    settings = {
        "name": secret.name.format(node=name),
        "namespace": chain_replicas.NAMESPACE,
        "kept": [secret.stored_name.format(node=name)],
    }
    step = builder.add(
        f"kubernetes/{name}-{secret.volume}",
        secret.operation,
        secret.title.format(node=name),
        secret.reason,
        APPLY_DURATION,
        prerequisite,
        settings=settings,
    )
    return [step]


def _require_supported_client(workload: Workload) -> None:
    name = workload.image.rpartition("/")[2].partition("@")[0].partition(":")[0]
    deployment = CHAINS[workload.role].deployment
    supported = deployment.images
    if name and name not in supported:
        raise CannotPlan(
            f"{workload.name}: unsupported {workload.role} image {workload.image}; use an image named"
            f" {' or '.join(supported)}"
        )
    consensus_client = parse_image(deployment.consensus_image)[0]
    if workload.consensus_image and not consensus_client:
        titles = join_names((chain.title for chain in CHAINS.values() if chain.consensus_programs), "or")
        raise CannotPlan(f"{workload.name}: only {titles} has a consensus client; remove `consensus-image`")
    if parse_image(workload.consensus_image)[0] not in ("", consensus_client):
        raise CannotPlan(
            f"{workload.name}: unsupported consensus image {workload.consensus_image}; use an image named"
            f" {consensus_client}"
        )
    mode = deployment.mode
    if workload.mode not in ("", mode):
        raise CannotPlan(
            f"{workload.name}: {workload.role} nodes can only be provisioned in mode {mode}, not"
            f" {workload.mode}: set `mode: {mode}` on this blockchain workload in the spec"
        )
