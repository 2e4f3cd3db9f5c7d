"""The plan that puts a copy in place of what Vault holds, and says before what is lost by that."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.maintenance.saving import insist_on_token, save_vault
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.edit import Edit
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import planned
from meshlab.provision.situation import Situation
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.planned import PODS
from meshlab.provision.systems.talos.upkeep.recovering import copies, pieces_of
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.changed import changed_since
from meshlab.provision.systems.vault.operations import active, vault_errors
from meshlab.provision.systems.vault.planned import CALL, VOTERS, unseal_again

RESTORE = Takes(20.0, 0.6, 3.0)


@dataclass(frozen=True)
class Copy:
    """What is put back: how its step names it, and when it was made."""

    settings: Mapping[str, str]
    made: datetime


def plan_restore(topology: Topology, target: Target, snapshot: Path) -> Plan:
    """Gives the plan that makes Vault hold what a copy holds; where pods have no data at all, it is begun for that.

    Where such a restore was begun and is not finished, its plan is given again.

    Parameters
    ----------
    snapshot
        A copy that `--save vault` made, by its name, or a file that ``raft snapshot save`` wrote.

    Raises
    ------
    CannotPlan
        The keys of the copy are not in the strongbox, or Vault is neither whole nor empty; says what to do.
    InputError
        There is no such copy, or it is damaged.
    """

    def write(draft: Draft, situation: Situation) -> None:
        if target.clients is not None and target.clients.vault is not None:
            raise CannotPlan(
                "restoring a snapshot can invalidate the token of the client passed as vault=: bind without it, so"
                " that the root token in the secret store is used"
            )
        if target.vault_token_file:
            raise CannotPlan(
                "a copy takes Vault's tokens back to what they were, so this takes the root token: use a target without"
                " vault_token_file"
            )
        pods = insist_on_token(draft, situation)
        copy = _copy(situation.context, snapshot)
        lost = _lost(situation, pods, copy)
        _steps(draft, pods, copy, lives=lost is not None)
        if lost:
            draft.edits["vault/restore"] = lost

    name = f"Put back what Vault of {topology.name} held"
    return planned(
        topology, target, name, write, purpose="recovery", same=lambda plan: restored(plan) == snapshot
    )


def restored(plan: Plan) -> Path | None:
    """Gives the copy that a plan puts back, as it was named; None where it puts none back."""
    for step in plan:
        if step.operation == "vault.restore":
            return Path(step.settings.get("copy") or step.settings["file"])
    return None


def _copy(context: Context, snapshot: Path) -> Copy:
    from meshlab.live.vault.archive import NotASnapshot, examined

    kept = copies(context)
    ours = str(snapshot) in kept.names()
    if not ours and not snapshot.is_file():
        known = [name for name in kept.names() if name.startswith("vault-")]
        hint = f"saved are {', '.join(known)}" if known else "`--save vault` saves one"
        raise InputError.single("--snapshot", f"there is no copy and no file {snapshot}", hint)
    try:
        found = examined(map(bytes, kept.read(str(snapshot))) if ours else pieces_of(snapshot))
    except NotASnapshot as error:
        raise InputError.single(snapshot, str(error), "name one that `--save vault` made") from None
    when = datetime.fromtimestamp(found.made, UTC)
    if not ours:
        with snapshot.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
        return Copy({"file": str(snapshot), "sha256": digest}, when)
    opens_with = keys.find(context.strongbox, snapshot.name.rpartition("-")[2])
    if opens_with and not keys.same_seal(context.strongbox, opens_with):
        raise CannotPlan(f"{snapshot} was made under another seal than Vault has now: no pod could open it")
    if not opens_with:
        raise CannotPlan(
            f"the keys that {snapshot} opens with are not in the strongbox: nobody could unseal Vault afterwards"
        )
    return Copy({"copy": str(snapshot)}, when)


def _lost(situation: Situation, pods: list[str], copy: Copy) -> tuple[Edit, ...] | None:
    """Gives what was written since the copy was made; None where Vault holds nothing at all."""
    states = situation.vault(pods)
    if "leads" in states.values():
        with (
            active(situation.context, pods) as client,
            vault_errors("looking at what is newer than the copy"),
        ):
            return changed_since(client, copy.made)
    if set(states.values()) == {"empty"}:
        return None
    told = ", ".join(f"{pod} {'is silent' if state == 'silent' else state}" for pod, state in states.items())
    raise CannotPlan(
        f"no Vault pod leads ({told}): a copy is put back where one does, or where all are empty. `meshlab apply`"
        " unseals them; where the quorum is gone for good, `--recover vault` without a copy comes first"
    )


def _steps(draft: Draft, pods: list[str], copy: Copy, *, lives: bool) -> None:
    when = f"{copy.made:%Y-%m-%d %H:%M:%S} UTC"
    back = draft.add(
        "vault/restore",
        "vault.restore",
        f"Make Vault hold what it held on {when}",
        "Everything that was written since is lost, and what was deleted since is back: secrets, policies, tokens.",
        RESTORE,
        *([save_vault(draft, pods)] if lives else []),
        settings={"pods": pods, **copy.settings},
    )
    if not lives:
        back = draft.add(
            f"vault/restart-{pods[0]}",
            "vault.restart",
            f"Start {pods[0]} anew",
            "Until then it counts the shares that it was begun with, not those of the copy.",
            PODS,
            back,
            settings={"pods": [pods[0]]},
        )
    unsealed = unseal_again(draft, pods, "A copy of earlier keys opens with these.", back)
    whole = draft.add(
        "vault/voters",
        "vault.voters",
        f"Wait for {len(pods)} Vault voters",
        "All of them are to have what was put back.",
        VOTERS,
        *unsealed,
        settings={"pods": pods},
    )
    if "copy" in copy.settings:
        draft.add(
            "vault/known",
            "vault.known",
            "Prove that a mark of that time is there",
            "It was written just before the copy was made.",
            CALL,
            whole,
            intent="check",
            settings={"pods": pods, "copy": copy.settings["copy"]},
        )
