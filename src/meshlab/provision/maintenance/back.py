"""What must be whole again after a machine was away, before the next one may go."""

from __future__ import annotations

from meshlab.model import Machine
from meshlab.provision.manifests import vault
from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems.chains.planned import SERVES
from meshlab.provision.systems.chains.pods import names
from meshlab.provision.systems.kubernetes.planned import API
from meshlab.provision.systems.talos.planned import VOTERS as ETCD_VOTERS
from meshlab.provision.systems.vault.planned import VOTERS as VAULT_VOTERS
from meshlab.provision.systems.vault.planned import unseal_again


def control_plane_back(draft: Draft, machine: Machine, last: str) -> str:
    """Adds the waits for etcd and the API where it is a master, and gives the step after which pods may come."""
    name = machine.name
    if machine not in draft.topology.control_plane:
        return last
    last = draft.add(
        f"talos/etcd-after-{name}",
        "talos.etcd-voters",
        f"Wait for etcd on {name} to rejoin",
        "etcd starts after the Talos API and must be healthy before the next control-plane node goes down.",
        ETCD_VOTERS,
        last,
        settings={"control_plane": draft.control_plane},
    )
    return draft.add(
        f"kubernetes/api-after-{name}",
        "kubernetes.api",
        "Wait for all Kubernetes API servers",
        "Later steps need the Kubernetes API.",
        API,
        last,
        settings={"control_plane": draft.control_plane},
    )


def pods_back(draft: Draft, machine: Machine, last: str) -> list[str]:
    """Adds the waits for what runs on the machine, and gives those after which the next machine may go."""
    name = machine.name
    ends = [last]
    workload = draft.vault()
    if workload and name in workload.machines:
        pods = vault.pods(workload.replicas)
        why = "Any Vault pod may have been on the rebooted node and restarted sealed. Unsealed pods are skipped."
        unsealed = unseal_again(draft, pods, why, last, after=f"-after-{name}")
        ends = [
            draft.add(
                f"vault/voters-after-{name}",
                "vault.voters",
                f"Wait for {workload.replicas} Vault voters",
                "Taking the next node down before all Vault voters are healthy could lose quorum.",
                VAULT_VOTERS,
                *unsealed,
                settings={"pods": pods},
            )
        ]
    for chain in draft.chains():
        ends += [
            draft.add(
                f"chains/{called}-after-{name}",
                "chains.serves",
                f"Wait for {called} to serve RPC again",
                "The chain node restarts with its existing data, then catches up on missed blocks.",
                SERVES[chain.role],
                last,
                settings={"pods": {f"{called}-0": name}},
            )
            for called, machine in names(chain).items()
            if machine == name
        ]
    return ends
