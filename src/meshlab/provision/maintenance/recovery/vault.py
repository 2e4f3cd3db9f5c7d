"""The plan that gives Vault a leader again after it lost its quorum for good: who has its data is the group."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import Situation, VaultPod
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import planned
from meshlab.provision.systems.kubernetes.steps import APPLY, PODS
from meshlab.provision.systems.vault.steps import CALL, UNSEAL, VOTERS, vault_steps


def plan_vault_recovery(topology: Topology, target: Target) -> Plan:
    """Gives the plan that forms Vault's raft group anew of the pods that still have its data; the others join it.

    Where such a recovery was begun and is not finished, its plan is given again.

    Raises
    ------
    CannotPlan
        There is another way, or no pod has data; says what to do.
    """

    def same(plan: Plan) -> bool:
        return any(step.operation == "vault.leads" for step in plan)

    def write(draft: Draft, situation: Situation) -> None:
        workload = draft.vault()
        if workload is None:
            raise CannotPlan("the spec has no Vault workload")
        pods = vault.pods(workload.replicas)
        _steps(draft, pods, _survivors(situation.vault(pods)))

    return planned(
        topology, target, f"Recover Vault in {topology.name}", write, purpose="recovery", same=same
    )


def _survivors(states: Mapping[str, VaultPod]) -> list[str]:
    """Gives the pods that have Vault's data, once it is sure that they cannot find a leader by themselves."""

    def those(state: str) -> list[str]:
        return [pod for pod, found in states.items() if found == state]

    if leader := those("leads"):
        raise CannotPlan(f"Vault has quorum ({leader[0]} is the leader); no recovery is needed")
    if silent := those("silent"):
        raise CannotPlan(
            f"{', '.join(silent)}: unreachable, and may hold the latest data. First restore or replace their nodes"
            " with `meshlab apply`"
        )
    survivors = those("has data")
    if not survivors:
        raise CannotPlan("no pod has Vault data: restore a snapshot, or recreate the cluster")
    if len(survivors) > len(states) // 2:
        raise CannotPlan(
            f"{len(survivors)} of {len(states)} Vault pods have data, enough for quorum: unseal them with `meshlab"
            " apply`"
        )
    return survivors


def _steps(draft: Draft, pods: list[str], survivors: list[str]) -> None:
    told = vault.recovery(survivors)
    names = " and ".join(survivors)
    made_by = Draft(draft.topology, draft.target, mode=draft.mode)
    vault_steps(made_by)
    template = next(step for step in made_by.steps if step.id == "kubernetes/vault-statefulset")
    listens = draft.add(
        template.id,
        template.operation,
        "Ensure Vault pods support peers.json recovery",
        "A StatefulSet created by an older meshlab does not check for peers.json at startup.",
        APPLY,
        settings=template.settings,
        natural_key=template.natural_key,
    )
    last = [
        draft.add(
            "kubernetes/vault-peers",
            "kubernetes.apply",
            f"Reset Vault's Raft membership to {names}",
            "Drops the lost Vault members through `peers.json`, so they no longer count towards quorum.",
            APPLY,
            listens,
            settings={"manifest": told},
            natural_key=f"ConfigMap {vault.NAMESPACE}/{vault.RECOVERY}",
        )
    ]
    for pod in survivors:
        restarted = draft.add(
            f"vault/restart-{pod}",
            "vault.restart",
            f"Restart {pod}",
            "Vault reads peers.json, the new Raft member list, only at startup.",
            PODS,
            *last,
            settings={"pods": [pod]},
        )
        last = [_unseal(draft, pod, restarted)]
    leads = draft.add(
        "vault/leads",
        "vault.leads",
        "Wait for Vault to elect a leader",
        "Vault resumes serving with the data of the surviving pods.",
        VOTERS,
        *last,
        settings={"pods": survivors},
    )
    forgotten = draft.add(
        "kubernetes/vault-peers-gone",
        "kubernetes.apply",
        "Delete the peers.json recovery ConfigMap",
        "If the ConfigMap stayed, a later Vault pod restart would reset Raft membership again.",
        CALL,
        leads,
        intent="remove",
        settings={"manifest": told},
        natural_key=f"ConfigMap {vault.NAMESPACE}/{vault.RECOVERY}",
    )
    joined = [_unseal(draft, pod, forgotten) for pod in pods if pod not in survivors]
    draft.add(
        "vault/voters",
        "vault.voters",
        f"Wait for {len(pods)} Vault voters",
        "The other Vault pods replicate the data and are then promoted to voters.",
        VOTERS,
        *joined,
        settings={"pods": pods},
    )


def _unseal(draft: Draft, pod: str, after: str) -> str:
    return draft.add(
        f"vault/unseal-{pod}",
        "vault.unseal",
        f"Unseal {pod}",
        "A sealed Vault pod cannot take part in Raft.",
        UNSEAL,
        after,
        settings={"pods": [pod]},
    )
