"""Plan recovering Vault from permanent quorum loss, by resetting its Raft membership with peers.json."""

from collections.abc import Mapping

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import ObservedState, VaultPodStatus
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.kubernetes.objects import ApplyManifest
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION, POD_START_DURATION
from meshlab.provision.systems.vault.operations import (
    RestartVaultPod,
    UnsealVault,
    WaitForVaultLeader,
)
from meshlab.provision.systems.vault.steps import (
    UNSEAL_DURATION,
    VAULT_CALL_DURATION,
    VOTERS_DURATION,
    add_vault_steps,
    add_vault_voters_wait,
)
from meshlab.provision.workloads import has_only_workloads, with_shamir_seal


def plan_vault_recovery(topology: Topology, target: Target) -> Plan:
    """Plan a new Raft group of the pods that still have data, or return the unfinished plan for this.

    The empty pods join the group afterwards.

    Raises
    ------
    CannotPlan
        A less destructive fix exists, or no pod has data.
    """

    def matches_request(plan: Plan) -> bool:
        return any(step.runs(WaitForVaultLeader) for step in plan)

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        workload = builder.find_vault()
        if workload is None:
            raise CannotPlan("the spec has no Vault workload")
        if has_only_workloads(topology, target):
            builder.topology = with_shamir_seal(builder.topology)
        pods = vault.list_pod_names(workload.replicas)
        _add_recovery_steps(builder, pods, _select_survivors(observed.read_vault_statuses(pods)))

    return build_plan(
        topology,
        target,
        f"Recover Vault in {topology.name}",
        add_steps,
        purpose="recovery",
        matches=matches_request,
    )


def _select_survivors(states: Mapping[str, VaultPodStatus]) -> list[str]:
    """Return the pods that have data. Raise `CannotPlan` if Vault could still elect a leader without a reset."""

    def find_pods(state: str) -> list[str]:
        return [pod for pod, pod_state in states.items() if pod_state == state]

    if leader := find_pods("leads"):
        raise CannotPlan(f"Vault has quorum ({leader[0]} is the leader); no recovery is needed")
    if unreachable := find_pods("unreachable"):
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


def _add_recovery_steps(builder: PlanBuilder, pods: list[str], survivors: list[str]) -> None:
    peers_manifest = vault.build_recovery_config(survivors)
    names = " and ".join(survivors)
    bringup_builder = PlanBuilder(builder.topology, builder.target, mode=builder.mode)
    add_vault_steps(bringup_builder)
    template = next(step for step in bringup_builder.steps if step.id == "kubernetes/vault-statefulset")
    statefulset_applied = builder.add(
        template.id,
        ApplyManifest.from_step(template),
        title="Ensure Vault pods support peers.json recovery",
        why="A StatefulSet created by an older meshlab does not check for peers.json at startup.",
        duration=APPLY_DURATION,
        natural_key=template.natural_key,
    )
    last_steps = [
        builder.add(
            "kubernetes/vault-peers",
            ApplyManifest(manifest=peers_manifest),
            title=f"Reset Vault's Raft membership to {names}",
            why="Drops the lost Vault members through `peers.json`, so they no longer count towards quorum.",
            duration=APPLY_DURATION,
            needs=[statefulset_applied],
            natural_key=f"ConfigMap {vault.NAMESPACE}/{vault.RECOVERY_CONFIG_MAP}",
        )
    ]
    for pod in survivors:
        restart_step = builder.add(
            f"vault/restart-{pod}",
            RestartVaultPod(pods=[pod]),
            title=f"Restart {pod}",
            why="Vault reads peers.json, the new Raft member list, only at startup.",
            duration=POD_START_DURATION,
            needs=last_steps,
        )
        last_steps = [_add_unseal(builder, pod, restart_step)]
    leader_elected = builder.add(
        "vault/leads",
        WaitForVaultLeader(pods=survivors),
        title="Wait for Vault to elect a leader",
        why="Vault resumes serving with the data of the surviving pods.",
        duration=VOTERS_DURATION,
        needs=last_steps,
    )
    peers_deleted = builder.add(
        "kubernetes/vault-peers-gone",
        ApplyManifest(manifest=peers_manifest),
        title="Delete the peers.json recovery ConfigMap",
        why="If the ConfigMap stayed, a later Vault pod restart would reset Raft membership again.",
        duration=VAULT_CALL_DURATION,
        needs=[leader_elected],
        intent="remove",
        natural_key=f"ConfigMap {vault.NAMESPACE}/{vault.RECOVERY_CONFIG_MAP}",
    )
    join_steps = [_add_unseal(builder, pod, peers_deleted) for pod in pods if pod not in survivors]
    add_vault_voters_wait(
        builder,
        "vault/voters",
        pods,
        "The other Vault pods replicate the data and are then promoted to voters.",
        join_steps,
    )


def _add_unseal(builder: PlanBuilder, pod: str, prerequisite: str) -> str:
    return builder.add(
        f"vault/unseal-{pod}",
        UnsealVault(pods=[pod]),
        title=f"Unseal {pod}",
        why="A sealed Vault pod cannot take part in Raft.",
        duration=UNSEAL_DURATION,
        needs=[prerequisite],
    )
