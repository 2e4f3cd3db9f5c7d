"""Plan restoring Vault from a snapshot, and list the changes that the restore would discard."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.maintenance.snapshots import insist_on_token, save_vault
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import planned
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.steps import PODS
from meshlab.provision.systems.talos.maintenance.recovering import copies, pieces_of
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.changed import changed_since
from meshlab.provision.systems.vault.operations import active, vault_errors
from meshlab.provision.systems.vault.steps import CALL, VOTERS, unseal_again

RESTORE = Takes(20.0, 0.6, 3.0)


@dataclass(frozen=True)
class Copy:
    """The snapshot to restore: the step settings that identify it, and when it was taken."""

    settings: Mapping[str, str]
    made: datetime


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
        The snapshot's keys are not in the secret store, or Vault has data but no leader.
    InputError
        The snapshot does not exist or is corrupt.
    """

    def add_steps(draft: Draft, situation: Situation) -> None:
        if target.clients is not None and target.clients.vault is not None:
            raise CannotPlan(
                "restoring a snapshot can invalidate the token of the client passed as vault=: bind without it, so"
                " that the root token in the secret store is used"
            )
        if target.vault_token_file:
            raise CannotPlan(
                "restoring a snapshot rolls back Vault's tokens and requires the root token: remove vault_token_file"
                " from the target"
            )
        pods = insist_on_token(draft, situation)
        source = _copy(situation.context, snapshot)
        lost = _lost(situation, pods, source)
        _steps(draft, pods, source, lives=lost is not None)
        if lost:
            draft.edits["vault/restore"] = lost

    name = f"Restore Vault in {topology.name} from a snapshot"
    return planned(
        topology, target, name, add_steps, purpose="recovery", same=lambda plan: restored(plan) == snapshot
    )


def restored(plan: Plan) -> Path | None:
    """Return the snapshot that a plan restores, as the user specified it; None for other plans."""
    for step in plan:
        if step.operation == "vault.restore":
            return Path(step.settings.get("copy") or step.settings["file"])
    return None


def _copy(context: Context, snapshot: Path) -> Copy:
    from meshlab.live.vault.archive import NotASnapshot, examined

    store = copies(context)
    is_stored = str(snapshot) in store.names()
    if not is_stored and not snapshot.is_file():
        available = [name for name in store.names() if name.startswith("vault-")]
        hint = f"saved snapshots: {', '.join(available)}" if available else "take one with `--snapshot vault`"
        raise InputError.single("--snapshot", f"no saved snapshot or file named {snapshot}", hint)
    try:
        metadata = examined(map(bytes, store.read(str(snapshot))) if is_stored else pieces_of(snapshot))
    except NotASnapshot as error:
        raise InputError.single(snapshot, str(error), "pass a Vault Raft snapshot") from None
    taken_at = datetime.fromtimestamp(metadata.made, UTC)
    if not is_stored:
        with snapshot.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
        return Copy({"file": str(snapshot), "sha256": digest}, taken_at)
    unseal_keys = keys.find(context.strongbox, snapshot.name.rpartition("-")[2])
    if unseal_keys and not keys.same_seal(context.strongbox, unseal_keys):
        raise CannotPlan(f"cannot restore {snapshot}: it was taken under a different Vault seal")
    if not unseal_keys:
        raise CannotPlan(f"cannot restore {snapshot}: its unseal keys are not in the secret store")
    return Copy({"copy": str(snapshot)}, taken_at)


def _lost(situation: Situation, pods: list[str], copy: Copy) -> tuple[Edit, ...] | None:
    """Return the changes made since the snapshot, or None if every pod is empty."""
    states = situation.vault(pods)
    if "leads" in states.values():
        with (
            active(situation.context, pods) as client,
            vault_errors("listing changes since the snapshot"),
        ):
            return changed_since(client, copy.made)
    if set(states.values()) == {"empty"}:
        return None
    summary = ", ".join(
        f"{pod} {'unreachable' if state == 'silent' else state}" for pod, state in states.items()
    )
    raise CannotPlan(
        f"Vault has no leader ({summary}); a restore needs a leader or all pods empty. Unseal them with `meshlab"
        " apply`, or, if quorum is permanently lost, first run `--recover vault` without a snapshot"
    )


def _steps(draft: Draft, pods: list[str], copy: Copy, *, lives: bool) -> None:
    taken_at = f"{copy.made:%Y-%m-%d %H:%M:%S} UTC"
    last = draft.add(
        "vault/restore",
        "vault.restore",
        f"Overwrite all Vault data with the snapshot of {taken_at}",
        "Secrets, policies and tokens written after the snapshot are lost; those deleted after it return.",
        RESTORE,
        *([save_vault(draft, pods)] if lives else []),
        settings={"pods": pods, **copy.settings},
    )
    if not lives:
        last = draft.add(
            f"vault/restart-{pods[0]}",
            "vault.restart",
            f"Restart {pods[0]}",
            "Vault loads the snapshot's seal configuration only after a restart.",
            PODS,
            last,
            settings={"pods": [pods[0]]},
        )
    unsealed = unseal_again(draft, pods, "An older snapshot may need its original unseal keys.", last)
    voters_ready = draft.add(
        "vault/voters",
        "vault.voters",
        f"Wait for {len(pods)} Vault voters",
        "Every Vault pod must replicate the restored data.",
        VOTERS,
        *unsealed,
        settings={"pods": pods},
    )
    if "copy" in copy.settings:
        draft.add(
            "vault/known",
            "vault.known",
            "Verify that the snapshot was restored",
            "Reads back a marker written to Vault just before the snapshot was taken.",
            CALL,
            voters_ready,
            intent="check",
            settings={"pods": pods, "copy": copy.settings["copy"]},
        )
