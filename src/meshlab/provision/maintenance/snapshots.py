"""Plan taking a snapshot of etcd or Vault."""

from __future__ import annotations

from typing import Literal

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import planned
from meshlab.provision.systems.vault.keys import SEAL_TO_COME, has_token
from meshlab.provision.systems.vault.operations import HALF_WAY

Saved = Literal["etcd", "vault"]
SAVE = Takes(10.0, 0.6, 0.5)
_STEPS: dict[str, Saved] = {"talos.save-etcd": "etcd", "vault.save": "vault"}


def plan_save(topology: Topology, target: Target, what: Saved) -> Plan:
    """Plan saving an encrypted snapshot in the cluster's state directory.

    Raises
    ------
    CannotPlan
        The spec has no Vault, no Vault token is available, or etcd has no quorum.
    """

    def add_steps(draft: Draft, situation: Situation) -> None:
        if what == "vault":
            save_vault(draft, insist_on_token(draft, situation))
        elif situation.etcd is None:  # without quorum, a member's data may be stale
            raise CannotPlan(
                "cannot snapshot etcd without quorum: `--recover etcd` backs up the remaining data first"
            )
        else:
            save_etcd(draft, situation.etcd.serving)

    return planned(topology, target, f"Snapshot {what} in {topology.name}", add_steps)


def insist_on_token(draft: Draft, situation: Situation, *, half_way: bool = False) -> list[str]:
    """Check that a Vault token is available, and return the names of Vault's pods.

    Raises
    ------
    CannotPlan
        There is no Vault or no token, or a seal migration is in progress and `allow_migration` is not set.
    """
    workload = draft.vault()
    if workload is None:
        raise CannotPlan("the spec has no Vault workload")
    store = situation.context.strongbox
    if not has_token(draft.target, store):
        raise CannotPlan(
            "Vault's root token was revoked: set vault_token_file in the target, or do this manually with the key"
            " shares (`bao operator`, `vault operator`)"
        )
    if SEAL_TO_COME in store and not half_way:
        raise CannotPlan(HALF_WAY)
    return vault.pods(workload.replicas)


def save_vault(draft: Draft, pods: list[str], *needs: str, name: str = "vault/save") -> str:
    """Add a step that takes a Vault snapshot, and return its ID."""
    return draft.add(
        name,
        "vault.save",
        "Take a Vault snapshot",
        "Saves an encrypted Raft snapshot in the state directory; `--recover vault` restores it.",
        SAVE,
        *needs,
        settings={"pods": pods},
    )


def save_etcd(draft: Draft, address: str) -> str:
    """Add a step that takes a snapshot of the etcd member at `address`, and return its ID."""
    return draft.add(
        "etcd/save",
        "talos.save-etcd",
        "Take an etcd snapshot",
        "Saves all Kubernetes objects, including Secrets, encrypted in the state directory.",
        SAVE,
        system="talos",
        settings={"address": address},
    )


def saved(plan: Plan) -> Saved | None:
    """Return the subject of a plan that only takes a snapshot; None for other plans."""
    return _STEPS.get(plan.steps[0].operation) if len(plan.steps) == 1 else None
