"""Plan steps that remove what the spec no longer has: chain replicas, extra volumes, and a chain's shared objects."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from meshlab.model.chains.replicas import NAMESPACE, as_designed
from meshlab.model.parsing.coercion import dig
from meshlab.model.profiles import CHAINS
from meshlab.provision.manifests import chain_files
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.data_loss import get_last_copy_name
from meshlab.provision.systems.chains.deployed import DeployedReplica, DeployedVolume, get_deployed
from meshlab.provision.systems.chains.replica_steps import (
    STOP_DURATION,
    add_erase_step,
    add_stop_step,
    build_guard,
    predict_outage,
)
from meshlab.provision.systems.kubernetes.steps import add_delete_step, refer_to

_RELEASES = "releases"
"""The setting of the step after which the config of these machines may drop their volumes."""
_REASON = "The spec no longer has it."


def add_replica_removals(
    builder: PlanBuilder,
    workload: str,
    departing: Sequence[DeployedReplica],
    remaining: Mapping[str, str],
    *prerequisites: str,
) -> tuple[str, ...]:
    """Add the steps that remove a chain's replicas one at a time, and return the last.

    `remaining` has the machine of each replica that is at the head once the `prerequisites` are done, by name.
    """
    previous = prerequisites
    for replica in departing:
        settings = build_guard(replica.name, list(remaining), int(replica.has_data))
        settings |= {"leaves": True, "last_copy": get_last_copy_name(workload)}
        is_last = replica.is_ready and not remaining and replica is departing[-1]
        seconds = STOP_DURATION.median if is_last else 0.0
        if replica.is_ready:
            settings |= predict_outage(workload, len(remaining) + len(departing), seconds, lasting=is_last)
        caution = f"{workload} goes down: {replica.name} is its last replica that serves" if is_last else ""
        previous = (add_stop_step(builder, replica, settings, *previous, caution=caution),)
        previous = _add_volume_removals(builder, replica, replica.volumes, settings, remaining, *previous)
        previous = (
            *previous,
            *add_files_removal(builder, replica, *previous),
            *_add_shared_removals(builder, replica, departing, *previous),
        )
        # The StatefulSet goes last: until then, a new plan finds the replica and finishes its removal.
        stateful_set = refer_to("apps/v1", "StatefulSet", replica.name, NAMESPACE)
        previous = (add_delete_step(builder, stateful_set, _REASON, *previous),)
    return previous


def add_files_removal(builder: PlanBuilder, replica: DeployedReplica, *prerequisites: str) -> list[str]:
    """Add the step that deletes a replica's ConfigMap, if its pod had one."""
    name = chain_files.get_name(replica.name)
    volumes = dig(replica.stateful_set, "spec", "template", "spec", "volumes") or ()
    if all(dig(volume, "configMap", "name") != name for volume in volumes):
        return []
    return [add_delete_step(builder, refer_to("v1", "ConfigMap", name, NAMESPACE), _REASON, *prerequisites)]


def add_extra_volume_removals(
    builder: PlanBuilder, replica: DeployedReplica, volumes: Sequence[DeployedVolume], *prerequisites: str
) -> tuple[str, ...]:
    """Add the steps that remove volumes which a replica no longer mounts once the `prerequisites` are done."""
    settings = build_guard(replica.name, [], 0)
    return _add_volume_removals(builder, replica, volumes, settings, {}, *prerequisites)


def _add_volume_removals(
    builder: PlanBuilder,
    replica: DeployedReplica,
    volumes: Sequence[DeployedVolume],
    settings: Mapping[str, Any],
    remaining: Mapping[str, str],
    *prerequisites: str,
) -> tuple[str, ...]:
    previous = prerequisites
    if bound := [volume for volume in volumes if volume.volume]:
        previous = (add_erase_step(builder, replica, bound, settings, list(remaining.values()), *previous),)
    for volume in volumes:
        claim = refer_to("v1", "PersistentVolumeClaim", volume.claim_name, NAMESPACE)
        previous = (add_delete_step(builder, claim, _REASON, *previous),)
        if volume.local_volume:
            previous = (
                add_delete_step(
                    builder, refer_to("v1", "PersistentVolume", volume.local_volume), _REASON, *previous
                ),
            )
    return previous


def _add_shared_removals(
    builder: PlanBuilder, replica: DeployedReplica, departing: Sequence[DeployedReplica], *prerequisites: str
) -> list[str]:
    """Delete a replica's own Secret, and with a chain's last replica the objects that all of them use."""
    role = replica.role
    is_last = replica is departing[-1] and not any(
        chain.role == role and chain.machines for chain in builder.list_chain_workloads()
    )
    objects = []
    if (secret := CHAINS[role].deployment.secret) and (is_last or "{node}" in secret.name):
        objects.append(refer_to("v1", "Secret", secret.name.format(node=replica.name), NAMESPACE))
    if is_last:
        objects.append(refer_to("v1", "Service", role, NAMESPACE))
        objects.append(refer_to("networking.k8s.io/v1", "NetworkPolicy", role, NAMESPACE))
    return [add_delete_step(builder, item, _REASON, *prerequisites) for item in objects]


def add_budget_removals(builder: PlanBuilder, *prerequisites: str) -> None:
    """Delete the budgets of chains that no longer have one. With one replica left, it would block every drain."""
    wanted = {
        chain.name for chain in builder.list_chain_workloads() if chain.machines and as_designed(chain).budget
    }
    for budget in get_deployed(builder).budgets:
        if (name := budget["metadata"]["name"]) not in wanted:
            add_delete_step(
                builder,
                refer_to("policy/v1", "PodDisruptionBudget", name, NAMESPACE),
                _REASON,
                *prerequisites,
            )


def release_machines(builder: PlanBuilder, machines: Sequence[str], last_step: str) -> None:
    """Mark the step before which the config of these machines must not change. A pod still uses their volumes."""
    builder.steps = [
        replace(step, settings={**step.settings, _RELEASES: list(machines)}) if step.id == last_step else step
        for step in builder.steps
    ]


def find_releases(builder: PlanBuilder) -> dict[str, str]:
    """Return the step that `release_machines` has marked for each machine."""
    return {machine: step.id for step in builder.steps for machine in step.settings.get(_RELEASES, ())}
