"""Plan restoring Vault from a snapshot, and list the changes that the restore would discard."""

import hashlib
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from meshlab.live.target import Target
from meshlab.live.vault.archive import NotASnapshot, verify_snapshot
from meshlab.model import InputError, Topology
from meshlab.provision.maintenance.snapshots import add_vault_snapshot, require_vault_access
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.state.snapshot_store import is_scheduled
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.steps import POD_START_DURATION
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store, read_chunks
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import (
    RestartVaultPod,
    connect_to_active,
    translate_vault_errors,
)
from meshlab.provision.systems.vault.restore_diff import find_changes_since
from meshlab.provision.systems.vault.snapshots import (
    RestoreVaultSnapshot,
    VerifyVaultRestore,
    WaitForRestoredVoters,
)
from meshlab.provision.systems.vault.steps import VAULT_CALL_DURATION, VOTERS_DURATION, add_unseal_steps

RESTORE_DURATION = StepDuration(20.0, 0.6, 3.0)
_TOKEN_CAUTION = (
    "Vault will accept only the tokens and logins of that time, including those revoked since. You need one of"
    " them that has not expired, or you lose administrative access"
)
_SHARES_CAUTION = "The key shares of that time become valid again"


@dataclass(frozen=True)
class RestoreSource:
    """The snapshot to restore: either a `name` in the snapshot store, or a `file` and its `sha256`."""

    taken_at: datetime
    name: str = ""
    file: str = ""
    sha256: str = ""
    has_previous_keys: bool = False


def plan_restore(topology: Topology, target: Target, snapshot: Path) -> Plan:
    """Plan overwriting Vault's data with a snapshot, or return the unfinished plan for this.

    If no pod has data, Vault is initialised first.

    Parameters
    ----------
    snapshot
        The name of a snapshot from `--snapshot vault`, or a file from ``raft snapshot save``.

    Raises
    ------
    CannotPlan
        The snapshot's keys are not in the secret store, or Vault has data but no leader or rejects the token.
    InputError
        The snapshot does not exist or is corrupt.
    """

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        pods = require_vault_access(builder, observed)
        source = _resolve_snapshot(observed.context, snapshot)
        discarded_changes = _list_discarded_changes(observed, pods, source)
        _add_restore_steps(builder, pods, source, initialised=discarded_changes is not None)
        if discarded_changes:
            builder.edits["vault/restore"] = discarded_changes

    name = f"Restore Vault in {topology.name} from a snapshot"
    return build_plan(
        topology,
        target,
        name,
        add_steps,
        purpose="recovery",
        matches=lambda plan: get_restored_snapshot(plan) == snapshot,
    )


def get_restored_snapshot(plan: Plan) -> Path | None:
    """Return the snapshot that a plan restores, as the user specified it; None for other plans."""
    for step in plan:
        if step.runs(RestoreVaultSnapshot):
            restore = RestoreVaultSnapshot.from_step(step)
            return Path(restore.snapshot_name or restore.file)
    return None


def _resolve_snapshot(context: OperationContext, snapshot: Path) -> RestoreSource:
    store = open_snapshot_store(context)
    is_stored = str(snapshot) in store
    if not is_stored and not snapshot.is_file():
        available = [name for name in store.names() if name.startswith("vault-")][-5:]
        hint = f"saved snapshots: {', '.join(available)}" if available else "take one with `--snapshot vault`"
        raise InputError.single("--snapshot", f"no saved snapshot or file named {snapshot}", hint)
    try:
        metadata = verify_snapshot(
            map(bytes, store.read(str(snapshot))) if is_stored else read_chunks(snapshot)
        )
    except NotASnapshot as error:
        raise InputError.single(snapshot, str(error), "pass a Vault Raft snapshot") from None
    taken_at = datetime.fromtimestamp(metadata.created_at, UTC)
    if not is_stored:
        with snapshot.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
        return RestoreSource(taken_at, file=str(snapshot), sha256=digest)
    unseal_keys = keys.find_snapshot_keys(context.secret_store, snapshot.name)
    if unseal_keys and not keys.is_seal_compatible(context.secret_store, unseal_keys):
        raise CannotPlan(f"cannot restore {snapshot}: it was taken under a different Vault seal")
    if not unseal_keys:
        raise CannotPlan(f"cannot restore {snapshot}: its unseal keys are not in the secret store")
    return RestoreSource(taken_at, name=str(snapshot), has_previous_keys=unseal_keys != keys.INIT_REPLY)


def _list_discarded_changes(
    observed: ObservedState, pods: list[str], source: RestoreSource
) -> tuple[FieldDiff, ...] | None:
    """Return the changes made since the snapshot, or None if every pod is empty."""
    states = observed.read_vault_statuses(pods)
    if "leads" in states.values():
        try:
            with (
                connect_to_active(observed.context, pods) as client,
                translate_vault_errors("listing changes since the snapshot"),
            ):
                return find_changes_since(client, source.taken_at)
        except keys.TokenRejected as error:
            raise CannotPlan(str(error)) from None
    if set(states.values()) == {"empty"}:
        return None
    summary = ", ".join(f"{pod} {state}" for pod, state in states.items())
    raise CannotPlan(
        f"Vault has no leader ({summary}); a restore needs a leader or all pods empty. Unseal them with `meshlab"
        " apply`, or, if quorum is permanently lost, first run `--recover vault` without a snapshot"
    )


def _add_restore_steps(
    builder: PlanBuilder, pods: list[str], source: RestoreSource, *, initialised: bool
) -> None:
    taken_at = f"{source.taken_at:%Y-%m-%d %H:%M:%S} UTC"
    snapshot_steps = [add_vault_snapshot(builder, pods)] if initialised else []
    last_step = builder.add(
        "vault/restore",
        RestoreVaultSnapshot(pods=pods, snapshot_name=source.name, file=source.file, sha256=source.sha256),
        title=f"Overwrite all Vault data with the snapshot of {taken_at}",
        why="Secrets, policies and tokens written after the snapshot are lost; those deleted after it return.",
        duration=RESTORE_DURATION,
        needs=snapshot_steps,
        caution=f"{_TOKEN_CAUTION}. {_SHARES_CAUTION}" if source.has_previous_keys else _TOKEN_CAUTION,
    )
    # With auto-unseal, the other pods join the temporary Vault by themselves. They then keep its keys in memory.
    restarted_pods = [] if initialised else pods
    for pod in restarted_pods:
        last_step = builder.add(
            f"vault/restart-{pod}",
            RestartVaultPod(pods=[pod]),
            title=f"Restart {pod}",
            why="Vault loads the snapshot's seal configuration and cluster certificate only after a restart.",
            duration=POD_START_DURATION,
            needs=[last_step],
        )
    unseal_steps = add_unseal_steps(
        builder, pods, "An older snapshot may need its original unseal keys.", last_step
    )
    voters_ready = builder.add(
        "vault/voters",
        WaitForRestoredVoters(pods=pods),
        title=f"Wait for {len(pods)} Vault voters",
        why="Every Vault pod must replicate the restored data.",
        duration=VOTERS_DURATION,
        needs=unseal_steps,
    )
    marker = "" if is_scheduled(source.name) else source.name
    builder.add(
        "vault/known",
        VerifyVaultRestore(pods=pods, snapshot_name=marker),
        title="Verify that the snapshot was restored" if marker else "Check which tokens Vault accepts",
        why="Warns if the root token is valid again, and reads back the marker of a snapshot that meshlab took.",
        duration=VAULT_CALL_DURATION,
        needs=[voters_ready],
        intent="check",
    )
