"""Plan taking a snapshot of etcd or Vault."""

from typing import Literal

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.run.attach import find_open_plan
from meshlab.provision.systems.omni.backups import ENABLE_BACKUPS_HINT
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.maintenance.etcd_recovery import SaveEtcdSnapshot
from meshlab.provision.systems.vault.keys import SEAL_MIGRATION_FLAG, describe_rejection, has_token
from meshlab.provision.systems.vault.operations import UNFINISHED_MIGRATION_MESSAGE, VaultOperation
from meshlab.provision.systems.vault.snapshots import SaveVaultSnapshot
from meshlab.provision.systems.vault.tokens import find_token_problem

SnapshotSubject = Literal["etcd", "vault"]
SNAPSHOT_DURATION = StepDuration(10.0, 0.6, 0.5)
_SUBJECT_BY_OPERATION: dict[str, SnapshotSubject] = {
    SaveEtcdSnapshot.name: "etcd",
    SaveVaultSnapshot.name: "vault",
}
_OMNI_CAUTION = "Neither meshlab nor Omni can restore this snapshot into a cluster that Omni manages."


def plan_snapshot(topology: Topology, target: Target, subject: SnapshotSubject) -> Plan:
    """Plan saving an encrypted snapshot in the cluster's state directory, and in the bucket of shared state.

    Raises
    ------
    CannotPlan
        The spec has no Vault, no Vault token is available, or etcd has no quorum.
    """

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        if subject == "vault":
            add_vault_snapshot(builder, require_vault_access(builder, observed))
        else:  # without quorum, a member's data may be stale
            add_etcd_snapshot(builder, observed.require_etcd("take a snapshot").source_address)

    return build_plan(topology, target, f"Snapshot {subject} in {topology.name}", add_steps)


def require_vault_access(
    builder: PlanBuilder, observed: ObservedState, *, allow_migration: bool = False
) -> list[str]:
    """Check that a Vault token is available, and return the names of Vault's pods.

    Raises
    ------
    CannotPlan
        There is no Vault or no token, or a seal migration is in progress and `allow_migration` is not set.
    """
    workload = builder.find_vault()
    if workload is None:
        raise CannotPlan("the spec has no Vault workload")
    store = observed.context.secret_store
    if not has_token(builder.target, store):
        raise CannotPlan(describe_rejection(builder.target))
    if SEAL_MIGRATION_FLAG in store and not allow_migration:
        raise CannotPlan(UNFINISHED_MIGRATION_MESSAGE)
    return vault.list_pod_names(workload.replicas)


def require_vault_token(plan: Plan, target: Target) -> None:
    """Raise `CannotPlan` if a new maintenance plan needs a token that Vault rejects.

    An unfinished run is not refused: its next steps may unseal Vault, which needs no token.
    """
    operation = _find_token_user(plan) if plan.purpose == "maintenance" else None
    if operation is None:
        return
    if find_open_plan(target, plan.cluster, lambda open_plan: open_plan.run == plan.run):
        return
    with open_context(target, plan.cluster) as context:
        if problem := find_token_problem(context, operation.pods):
            raise CannotPlan(f"'{operation.step.title}' needs a Vault token, but {problem}")


def _find_token_user(plan: Plan) -> VaultOperation | None:
    """Return the first of a plan's Vault operations that needs a token."""
    for step in plan:
        operation = step.read_operation()
        if not isinstance(operation, VaultOperation):
            continue
        if any(permission.system == "vault" for permission in operation.permissions()):
            return operation
    return None


def add_vault_snapshot(
    builder: PlanBuilder, pods: list[str], *prerequisites: str, name: str = "vault/save"
) -> str:
    """Add a step that takes a Vault snapshot, and return its ID."""
    return builder.add(
        name,
        SaveVaultSnapshot(pods=pods),
        title="Take a Vault snapshot",
        why="Saves an encrypted Raft snapshot in the state directory; `--recover vault` restores it.",
        duration=SNAPSHOT_DURATION,
        needs=prerequisites,
    )


def add_etcd_snapshot(builder: PlanBuilder, address: str) -> str:
    """Add a step that takes a snapshot of the etcd member at `address`, and return its ID."""
    omni = builder.topology.orchestrator
    caution = _OMNI_CAUTION
    if not (omni and omni.backup_every):
        caution += f" For backups, {ENABLE_BACKUPS_HINT}."
    return builder.add(
        "etcd/save",
        SaveEtcdSnapshot(address=address),
        title="Take an etcd snapshot",
        why="Saves all Kubernetes objects, including Secrets, encrypted in the state directory.",
        duration=SNAPSHOT_DURATION,
        system="talos",
        caution=caution if builder.mode == "omni" else "",
    )


def get_snapshot_subject(plan: Plan) -> SnapshotSubject | None:
    """Return the subject of a plan that only takes a snapshot; None for other plans."""
    return _SUBJECT_BY_OPERATION.get(plan.steps[0].operation) if len(plan.steps) == 1 else None
