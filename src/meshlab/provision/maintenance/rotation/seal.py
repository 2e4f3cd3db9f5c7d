"""Plan an online migration of Vault's seal between Shamir key shares and AWS KMS.

The pods restart twice, one at a time: first to migrate, and then with their normal configuration. Snapshots are taken
before and after, and a flag in the secret store keeps other plans from changing Vault in between.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from meshlab.live.target import Target
from meshlab.live.vault import Seal
from meshlab.model import State, Topology, Workload
from meshlab.provision.maintenance.snapshots import add_vault_snapshot, require_vault_access
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.run.attach import attach
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.access.auto_unseal import (
    add_unseal_access_removal,
    add_unseal_access_steps,
)
from meshlab.provision.systems.kubernetes.objects import ApplyManifest
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION
from meshlab.provision.systems.retries import call_with_retries
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import fetch_health
from meshlab.provision.systems.vault.seal_migration import (
    FlagSealMigration,
    RelabelKeyShares,
    RestartForSealMigration,
    WaitForSealMigration,
    fetch_seal,
)
from meshlab.provision.systems.vault.steps import (
    VAULT_CALL_DURATION,
    build_server_config_map,
    build_server_stateful_set,
)

POD_RESTART_DURATION = StepDuration(40.0, 0.4, 8.0)
_RESUMABLE_OUTCOMES = (Outcome.PENDING, Outcome.RUNNING, Outcome.HELD)
_STEP_DOWN_WARNING = (
    "The leader steps down first: Vault is unavailable for a few seconds until another pod takes over"
)


@dataclass(frozen=True)
class PodSealState:
    """The current state of a Vault pod. `seal` is None if its seal status could not be read."""

    name: str
    machine: str
    image: str
    seal: Seal | None
    is_leader: bool = False
    reachable: bool = True

    @property
    def is_serving(self) -> bool:
        return self.reachable and not (self.seal and self.seal.sealed)

    def needs_migration(self, desired_seal: str) -> bool:
        """Return whether the pod's data is known to use a different seal. A migrating pod reports its target seal."""
        if self.seal is None:
            return False
        if self.seal.migrating:
            return self.seal.kind == desired_seal
        return self.seal.kind != desired_seal


def plan_reseal(topology: Topology, target: Target) -> Plan:
    """Plan migrating Vault to the seal in the spec.

    An interrupted run resumes its plan. After a failed run, or if the spec is reverted, a new plan starts from
    the current state of the pods.

    Raises
    ------
    CannotPlan
        Vault already uses that seal, or cannot be migrated now.
    """
    workload = PlanBuilder(topology, target).find_vault()
    desired_seal = (workload and workload.seal) or "shamir"

    def matches_request(plan: Plan) -> bool:
        return (
            get_target_seal(plan) == desired_seal
            and attach(target, topology.name, plan.run).outcome in _RESUMABLE_OUTCOMES
        )

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        names = require_vault_access(builder, observed, allow_migration=True)
        store = observed.context.secret_store
        assert workload is not None
        if keys.INIT_REPLY not in store:
            raise CannotPlan(
                f"{topology.name} has no Vault yet: `meshlab apply` initialises it with the {desired_seal} seal"
            )
        if keys.PENDING_KEYS in store:
            raise CannotPlan("a Vault rekey is unfinished: complete it with `meshlab apply --rekey` first")
        pods = [_read_pod_state(observed, name) for name in names]
        add_migration_steps(builder, workload, pods, in_progress=keys.SEAL_MIGRATION_FLAG in store)

    return build_plan(
        topology,
        target,
        f"Migrate Vault in {topology.name} to {desired_seal}",
        add_steps,
        matches=matches_request,
    )


def get_target_seal(plan: Plan) -> str:
    """Return the seal that a plan migrates to; empty for other plans."""
    return next((operation.seal for operation in RelabelKeyShares.find_in(plan)), "")


def _read_pod_state(observed: ObservedState, name: str) -> PodSealState:
    context = observed.context
    machine, image = observed.read_vault_pod(name)
    pod = PodSealState(name, machine, image, seal=None, reachable=False)
    try:
        return call_with_retries(
            lambda: replace(
                pod,
                seal=fetch_seal(context, name),
                is_leader=fetch_health(context, name).active,
                reachable=True,
            )
        )
    except StepFailed as error:
        return replace(pod, reachable=not error.unresponsive)


def add_migration_steps(
    builder: PlanBuilder, workload: Workload, pods: Sequence[PodSealState], *, in_progress: bool
) -> None:
    """Add the steps from the pods' current state to the workload's seal, or raise `CannotPlan`.

    `in_progress` means that an earlier run began a migration and did not finish it.
    """
    desired_seal = workload.seal or "shamir"
    names = [pod.name for pod in pods]
    _require_migratable(builder, workload, pods, in_progress=in_progress)
    last_steps = [] if in_progress else [add_vault_snapshot(builder, names)]
    start_step = builder.add(
        "vault/under-way",
        FlagSealMigration(),
        title="Record the start of the seal migration",
        why="Blocks other plans from changing Vault's configuration or keys during the migration.",
        duration=VAULT_CALL_DURATION,
        needs=last_steps,
    )
    last_steps = add_unseal_access_steps(builder, start_step) if desired_seal == "awskms" else [start_step]
    # Unavailable pods go first, as restarting them costs no vote. The current leader cannot migrate, so it is last.
    restart_order = sorted(pods, key=lambda pod: (pod.is_serving, pod.is_leader))
    if any(pod.needs_migration(desired_seal) for pod in pods):
        restart_step = _add_rolling_restart(builder, workload, restart_order, desired_seal, last_steps)
        last_steps = [
            builder.add(
                "vault/migrated",
                WaitForSealMigration(pods=names, seal=desired_seal),
                title=f"Verify that every Vault pod uses the {desired_seal} seal",
                why="The old seal configuration can be removed only after every pod has migrated.",
                duration=VAULT_CALL_DURATION,
                needs=[restart_step],
            )
        ]
    restart_step = _add_rolling_restart(
        builder, workload, restart_order, target_seal="", prerequisites=last_steps
    )
    last_step = builder.add(
        "vault/shares",
        RelabelKeyShares(seal=desired_seal),
        title=f"Store the key shares as {'unseal' if desired_seal == 'shamir' else 'recovery'} keys",
        why="The key shares themselves do not change and need no redistribution.",
        duration=VAULT_CALL_DURATION,
        needs=[restart_step],
        natural_key="secret store",
    )
    last_step = add_vault_snapshot(builder, names, last_step, name="vault/save-after")
    if desired_seal == "shamir" and builder.cloud_machines:
        last_step = add_unseal_access_removal(builder, last_step)
    builder.add(
        "vault/arrived",
        FlagSealMigration(),
        title="Record the end of the seal migration",
        why="Allows other plans to change Vault again, now that the seal migration is complete.",
        duration=VAULT_CALL_DURATION,
        needs=[last_step],
        intent="remove",
    )


def _require_migratable(
    builder: PlanBuilder, workload: Workload, pods: Sequence[PodSealState], *, in_progress: bool
) -> None:
    desired_seal = workload.seal or "shamir"
    if other_images := sorted({pod.image for pod in pods} - {workload.image}):
        raise CannotPlan(
            f"Vault pods run {', '.join(other_images)}, but the spec has {workload.image}: change the image and seal"
            " separately"
        )
    on_premises = sorted({pod.machine for pod in pods} - {machine.name for machine in builder.cloud_machines})
    if desired_seal == "awskms" and on_premises:
        raise CannotPlan(f"{', '.join(on_premises)}: the awskms seal needs an EC2 instance with an IAM role")
    if all(pod.seal is None for pod in pods):
        raise CannotPlan(f"no Vault pod reports its seal type: check `kubectl -n {vault.NAMESPACE} logs`")
    if in_progress:
        return
    if not any(pod.needs_migration(desired_seal) for pod in pods):
        raise CannotPlan(
            f"Vault already uses the {desired_seal} seal: to migrate, change `seal:` in the spec"
        )
    if unavailable := [pod.name for pod in pods if not pod.is_serving]:
        raise CannotPlan(
            f"{', '.join(unavailable)}: sealed or unreachable. Before migrating, unseal all pods by running `meshlab"
            " apply` with the current seal in the spec"
        )
    if len(pods) < 3:
        raise CannotPlan(
            f"seal migration needs 3 Vault pods to keep quorum during restarts, found {len(pods)}"
        )


def _add_rolling_restart(
    builder: PlanBuilder,
    workload: Workload,
    restart_order: Sequence[PodSealState],
    target_seal: str,
    prerequisites: Sequence[str],
) -> str:
    """Add a restart of every pod: to migrate to `target_seal`, or for normal operation if that is empty."""
    migrates_from_kms = target_seal == "shamir"
    stateful_set = build_server_stateful_set(builder, workload, migrates_from_kms=migrates_from_kms)
    config_map = build_server_config_map(builder, workload, migrates_from_kms=migrates_from_kms)
    if target_seal:
        stateful_set = vault.adapt_for_seal_migration(stateful_set, target_seal)
        phase, purpose = "migrating", f"for migration to the {target_seal} seal"
        why_restart = "Unseals the pod with -migrate; the first such pod to become leader migrates the seal."
    else:
        phase, purpose = "usual", "for normal operation"
        why_restart = (
            "Confirms that the pod unseals with the new seal, and restores its Kubernetes health probes."
        )
    last_steps = list(prerequisites)
    # The ConfigMap goes first, so that any pod that is marked as migrating has the matching configuration.
    for manifest, reason in (
        (config_map, "Vault reads its seal configuration only at startup."),
        (stateful_set, "Vault pods keep running; later steps restart them one at a time."),
    ):
        kind = manifest["kind"]
        name = manifest["metadata"]["name"]
        last_steps = [
            builder.add(
                f"kubernetes/vault-{kind.lower()}-{phase}",
                ApplyManifest(manifest=manifest),
                title=f"Apply Vault's {kind} {purpose}",
                why=reason,
                duration=APPLY_DURATION,
                needs=last_steps,
                natural_key=f"{kind} {vault.NAMESPACE}/{name}",
            )
        ]
    names = sorted(pod.name for pod in restart_order)
    for pod in restart_order:
        last_steps = [
            builder.add(
                f"vault/{phase}-{pod.name}",
                RestartForSealMigration(pods=names, pod=pod.name, target_seal=target_seal),
                title=f"Restart {pod.name} {purpose}",
                why=why_restart,
                duration=POD_RESTART_DURATION,
                needs=last_steps,
                preconditions=("all other Vault pods are voters and caught up with the leader",),
                effects=(Effect(pod.machine, during=State.SEALED, after=State.UP),),
                only="hashicorp",
                caution=_STEP_DOWN_WARNING if pod.is_leader and target_seal else "",
            )
        ]
    return last_steps[0]
