"""Plan steps for an upgrade through Omni: request it, track it, and unseal Vault as nodes reboot."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from meshlab.model import Machine, State
from meshlab.provision.maintenance.rejoin_waits import chain_settings, record_workloads, workloads_recovered
from meshlab.provision.manifests import vault
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.chains.pods import names
from meshlab.provision.systems.chains.steps import SERVES
from meshlab.provision.systems.kubernetes.steps import API, apply
from meshlab.provision.systems.talos.rebooting import installs_beside
from meshlab.provision.systems.talos.steps import VOTERS as ETCD_VOTERS
from meshlab.provision.systems.vault.steps import VOTERS as VAULT_VOTERS

CALL = Takes(1.0, 0.5, 0.3)
MACHINE_S, EMBEDDED_S = 360.0, 8.0
"""The time for one node to install, drain, reboot and become ready."""
PROGRAM_S = 30.0

_OMNI_ORDER = (
    "Omni controls the order and does not wait for workloads between nodes, so only PodDisruptionBudgets protect"
    " them. meshlab checks them after the last node."
)
_SEALED = (
    "Vault pods restart sealed, and Omni does not unseal them. This run does so within seconds; until then Vault"
    " cannot tolerate another failure. "
)
_HELD = (
    "If the run is interrupted, Vault's PodDisruptionBudget stops Omni from draining the next control-plane node:"
    " repeat the command to resume."
)
_LATE = (
    "Talos before 1.13 reboots after waiting 5 minutes for Vault's PodDisruptionBudget. Interrupting the run for"
    " longer leaves two pods sealed and Vault without quorum until you unseal them."
)


def upgrade_talos(draft: Draft, machines: Sequence[Machine], runs: Mapping[str, str], wanted: str) -> None:
    """Add the steps of a Talos upgrade. `running_versions` has each machine's current version, if known."""
    if not machines:
        return
    tracking_settings = {
        "software": "talos",
        "version": wanted,
        "machines": {machine.name: machine.address for machine in machines},
    }
    workload = draft.vault()
    before = [_account(draft)]
    if workload:
        before += [
            apply(
                draft,
                "vault-budget",
                vault.disruption_budget(),
                "Stops Omni from draining the next node while a Vault pod is sealed.",
            ),
            _vault_voters(
                draft, "before", "With a Vault voter missing, the first node reboot could lose quorum.", ()
            ),
        ]
    all_staged = all(installs_beside(version) for version in (wanted, *runs.values()))
    count = len(machines)
    caution = _OMNI_ORDER
    if workload and workload.seal != "awskms":
        caution += f" {_SEALED}{_HELD if all_staged else _LATE}"
    requested = draft.add(
        "omni/talos-version",
        "omni.version",
        f"Upgrade Talos to {wanted} through Omni",
        "Omni upgrades, drains and reboots one node at a time, control plane first, when all others are ready.",
        CALL,
        record_workloads(draft, machines, *before),
        settings={"software": "talos", "version": wanted},
        natural_key=f"the cluster {draft.topology.name} in Omni",
        preconditions=("etcd and Vault keep quorum with any one node down",),
        effects=tuple(Effect(machine.name, during=State.BOOTING) for machine in machines),
        until="omni/talos-upgraded",
        caution=caution,
    )
    last_steps = [
        draft.add(
            "omni/talos-upgraded",
            "omni.upgraded",
            f"Wait for Omni to upgrade {count} node{'' if count == 1 else 's'}",
            "Reports a Talos version that fails to boot, which Omni would retry indefinitely.",
            Takes(count * MACHINE_S, 0.3, count * EMBEDDED_S),
            requested,
            intent="check",
            settings=tracking_settings,
        )
    ]
    if workload:
        pods = vault.pods(workload.replicas)
        unsealed = draft.add(
            "vault/kept-unsealed",
            "vault.kept-unsealed",
            "Unseal each Vault pod as it restarts",
            "Omni reboots the next control-plane node without checking that Vault is unsealed.",
            Takes(count * MACHINE_S, 0.3, count * EMBEDDED_S),
            requested,
            settings=tracking_settings | {"pods": pods},
        )
        reason = "Confirms that every Vault pod is a healthy voter again."
        last_steps.append(_vault_voters(draft, "after", reason, (*last_steps, unsealed)))
    _whole(draft, last_steps)
    workloads_recovered(draft, machines, *draft.ends)


def upgrade_kubernetes(draft: Draft, machines: Sequence[Machine], wanted: str) -> None:
    """Add the steps of a Kubernetes upgrade, which reboots no machine."""
    if not machines:
        return
    addresses = {machine.name: machine.address for machine in draft.topology.machines}
    requested = draft.add(
        "omni/kubernetes-version",
        "omni.version",
        f"Upgrade Kubernetes to {wanted} through Omni",
        "Omni upgrades one component and node at a time, API servers first, when all others are ready.",
        CALL,
        _account(draft),
        settings={"software": "kubernetes", "version": wanted},
        natural_key=f"the cluster {draft.topology.name} in Omni",
    )
    component_count = 3 * len(draft.control_plane) + len(addresses)
    completed = draft.add(
        "omni/kubernetes-upgraded",
        "omni.upgraded",
        "Wait for Omni to upgrade all Kubernetes components",
        "Pods keep running; each API server is down for a few seconds.",
        Takes(component_count * PROGRAM_S, 0.3, component_count * 3.0),
        requested,
        intent="check",
        settings={"software": "kubernetes", "version": wanted, "machines": addresses},
    )
    proxy = draft.add(
        "kubernetes/kube-proxy",
        "kubernetes.proxy",
        f"Upgrade kube-proxy to {wanted}",
        "Omni updates the machine configs but not the kube-proxy DaemonSet.",
        CALL,
        completed,
        settings={"version": wanted},
        natural_key="DaemonSet kube-system/kube-proxy",
    )
    _whole(draft, [proxy])


def _account(draft: Draft) -> str:
    versions = draft.topology.versions
    return draft.add(
        "omni/account",
        "omni.account",
        "Check the Omni account",
        "Checks that Omni is reachable and offers these versions before changing anything.",
        CALL,
        settings={"talos": versions.talos, "kubernetes": versions.kubernetes},
    )


def _vault_voters(draft: Draft, when: str, why: str, needs: Sequence[str]) -> str:
    workload = draft.vault()
    assert workload is not None
    return draft.add(
        f"vault/voters-{when}",
        "vault.voters",
        f"Wait for {workload.replicas} Vault voters",
        why,
        VAULT_VOTERS,
        *needs,
        settings={"pods": vault.pods(workload.replicas)},
    )


def _whole(draft: Draft, needs: Sequence[str]) -> None:
    """Add the waits that Omni omits: for the etcd voters, every API server and the blockchain nodes."""
    settings = {"control_plane": draft.control_plane}
    draft.add(
        "talos/etcd-voters",
        "talos.etcd-voters",
        f"Wait for {len(draft.control_plane)} etcd voters",
        "Omni reports a node as ready without checking that it is an etcd voter.",
        ETCD_VOTERS,
        *needs,
        settings=settings,
    )
    draft.add(
        "kubernetes/api",
        "kubernetes.api",
        "Wait for all Kubernetes API servers",
        "Confirms that every API server is ready after the upgrade.",
        API,
        *needs,
        settings=settings,
    )
    for chain in draft.chains():
        for chain_node, machine in names(chain).items():
            draft.add(
                f"chains/{chain_node}",
                "chains.serves",
                f"Wait for {chain_node} to serve RPC again",
                "The chain node restarts with its existing data, then catches up on missed blocks.",
                SERVES[chain.role],
                *needs,
                intent="check",
                settings=chain_settings(draft, chain_node, machine),
            )
