"""The plans that save a copy of what etcd or Vault holds."""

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
    """Gives the plan that saves what etcd or Vault holds, sealed in the cluster's workspace.

    Raises
    ------
    CannotPlan
        There is no Vault, no token of it that may do that, or no etcd that serves.
    """

    def write(draft: Draft, situation: Situation) -> None:
        if what == "vault":
            save_vault(draft, insist_on_token(draft, situation))
        elif situation.etcd is None:  # what a master without a quorum holds may be old
            raise CannotPlan(
                "cannot snapshot etcd without quorum: `--recover etcd` backs up the remaining data first"
            )
        else:
            save_etcd(draft, situation.etcd.serving)

    return planned(topology, target, f"Snapshot {what} in {topology.name}", write)


def insist_on_token(draft: Draft, situation: Situation, *, half_way: bool = False) -> list[str]:
    """Gives Vault's pods, where there is a token to ask them with.

    Raises
    ------
    CannotPlan
        There is no Vault, no token of it, or it is `half_way` to another seal and that was not allowed.
    """
    workload = draft.vault()
    if workload is None:
        raise CannotPlan("the spec has no Vault workload")
    box = situation.context.strongbox
    if not has_token(draft.target, box):
        raise CannotPlan(
            "Vault's root token was revoked: set vault_token_file in the target, or do this manually with the key"
            " shares (`bao operator`, `vault operator`)"
        )
    if SEAL_TO_COME in box and not half_way:
        raise CannotPlan(HALF_WAY)
    return vault.pods(workload.replicas)


def save_vault(draft: Draft, pods: list[str], *needs: str, name: str = "vault/save") -> str:
    """Adds the step that saves what Vault holds now."""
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
    """Adds the step that saves what etcd on one master holds now."""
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
    """Gives what a plan saves a copy of, where it does nothing else."""
    return _STEPS.get(plan.steps[0].operation) if len(plan.steps) == 1 else None
