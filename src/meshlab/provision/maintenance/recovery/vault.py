"""Plan recovering Vault from permanent quorum loss, by resetting its Raft membership with peers.json."""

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
    """Plan a new Raft group of the pods that still have data, or return the unfinished plan for this.

    The empty pods join the group afterwards.

    Raises
    ------
    CannotPlan
        A less destructive fix exists, or no pod has data.
    """

    def matches_request(plan: Plan) -> bool:
        return any(step.operation == "vault.leads" for step in plan)

    def add_steps(draft: Draft, situation: Situation) -> None:
        workload = draft.vault()
        if workload is None:
            raise CannotPlan("the spec has no Vault workload")
        pods = vault.pods(workload.replicas)
        _steps(draft, pods, _survivors(situation.vault(pods)))

    return planned(
        topology,
        target,
        f"Recover Vault in {topology.name}",
        add_steps,
        purpose="recovery",
        same=matches_request,
    )


def _survivors(states: Mapping[str, VaultPod]) -> list[str]:
    """Return the pods that have data. Raise `CannotPlan` if Vault could still elect a leader without a reset."""

    def find_pods(state: str) -> list[str]:
        return [pod for pod, pod_state in states.items() if pod_state == state]

    if leader := find_pods("leads"):
        raise CannotPlan(f"Vault has quorum ({leader[0]} is the leader); no recovery is needed")
    if unreachable := find_pods("silent"):
        raise CannotPlan(
            f"{', '.join(unreachable)}: unreachable, and may hold the latest data. First restore or replace their nodes"
            " with `meshlab apply`"
        )
    survivors = find_pods("has data")
    if not survivors:
        raise CannotPlan("no pod has Vault data: restore a snapshot, or recreate the cluster")
    if len(survivors) > len(states) // 2:
        raise CannotPlan(
            f"{len(survivors)} of {len(states)} Vault pods have data, enough for quorum: unseal them with `meshlab"
            " apply`"
        )
    return survivors


def _steps(draft: Draft, pods: list[str], survivors: list[str]) -> None:
    peers_manifest = vault.recovery(survivors)
    names = " and ".join(survivors)
    bring_up = Draft(draft.topology, draft.target, mode=draft.mode)
    vault_steps(bring_up)
    template = next(step for step in bring_up.steps if step.id == "kubernetes/vault-statefulset")
    statefulset_applied = draft.add(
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
            statefulset_applied,
            settings={"manifest": peers_manifest},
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
    leader_elected = draft.add(
        "vault/leads",
        "vault.leads",
        "Wait for Vault to elect a leader",
        "Vault resumes serving with the data of the surviving pods.",
        VOTERS,
        *last,
        settings={"pods": survivors},
    )
    peers_deleted = draft.add(
        "kubernetes/vault-peers-gone",
        "kubernetes.apply",
        "Delete the peers.json recovery ConfigMap",
        "If the ConfigMap stayed, a later Vault pod restart would reset Raft membership again.",
        CALL,
        leader_elected,
        intent="remove",
        settings={"manifest": peers_manifest},
        natural_key=f"ConfigMap {vault.NAMESPACE}/{vault.RECOVERY}",
    )
    joined = [_unseal(draft, pod, peers_deleted) for pod in pods if pod not in survivors]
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
