"""The steps that keep a rolling operation from taking the next machine down before the last one has recovered."""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.model import Machine
from meshlab.provision.manifests import vault
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.systems.chains.pods import names
from meshlab.provision.systems.chains.steps import SERVES
from meshlab.provision.systems.kubernetes.steps import API
from meshlab.provision.systems.talos.steps import VOTERS as ETCD_VOTERS
from meshlab.provision.systems.vault.steps import VOTERS as VAULT_VOTERS
from meshlab.provision.systems.vault.steps import unseal_again

READ = Takes(2.0, 0.5, 0.3)
NODE_READY = Takes(30.0, 0.5, 2.0)
WORKLOADS_READY = Takes(30.0, 0.8, 2.0)


def record_workloads(draft: Draft, machines: Sequence[Machine], *needs: str, repair: bool = False) -> str:
    """Add the step that `add_workload_wait` compares with. A `repair` proceeds even if Kubernetes is unreachable."""
    return draft.add(
        _baseline_step(machines),
        "kubernetes.baseline",
        f"Record the workloads on {_subject(machines)}",
        "The run later waits for the workloads that are Ready now, and not for those that are already failing.",
        READ,
        *needs,
        intent="check",
        settings={"machines": {machine.name: machine.address for machine in machines}, "repair": repair},
    )


def machine_ready(
    draft: Draft, machine: Machine, last: str, *, alone: bool = False, kubernetes: bool = True
) -> str:
    """Add the wait for a rebooted machine and, with `kubernetes`, its Node. Set `alone` if no other is rebooted."""
    settings = {"address": machine.address, "control_plane": machine.role == "control-plane", "alone": alone}
    if kubernetes:
        settings["node"] = machine.name
    return draft.add(
        f"talos/ready-{machine.name}",
        "talos.machine-ready",
        f"Wait for {machine.name} to be Ready",
        "The Talos API responds before the node can run pods, and the Ready condition may predate the reboot.",
        NODE_READY,
        last,
        intent="check",
        settings=settings,
    )


def workloads_recovered(draft: Draft, machines: Sequence[Machine], *needs: str, ready: str = "") -> str:
    """Add the wait for the workloads in the baseline. `ready` is the step from `add_machine_wait`."""
    addresses = {machine.name: machine.address for machine in machines}
    return draft.add(
        f"kubernetes/workloads-after{_suffix(machines)}",
        "kubernetes.recovered",
        f"Wait for the workloads of {_subject(machines)}",
        "Each needs as many Ready pods as before, or taking another node down could stop its remaining replicas.",
        WORKLOADS_READY,
        *needs,
        intent="check",
        settings={
            "machines": addresses,
            "baseline": _baseline_step(machines),
            "ready": ready,
            "chains": any(name in addresses for chain in draft.chains() for name in chain.machines),
        },
    )


def machine_recovered(draft: Draft, machine: Machine, last: str, *, alone: bool = False) -> str:
    """Add all the waits that follow a reboot, and return the step after which the next machine may go down."""
    ready = machine_ready(draft, machine, control_plane_back(draft, machine, last), alone=alone)
    return workloads_recovered(draft, [machine], *pods_back(draft, machine, ready), ready=ready)


def chain_settings(draft: Draft, chain_node: str, machine: str) -> dict[str, object]:
    """Return the settings of the wait for a chain node, with the step that recorded whether it was Ready before."""
    settings: dict[str, object] = {"pods": {f"{chain_node}-0": machine}}
    for step in draft.steps:
        if step.operation == "kubernetes.baseline":
            settings["baseline"] = step.id
    return settings


def _baseline_step(machines: Sequence[Machine]) -> str:
    return f"kubernetes/workloads-before{_suffix(machines)}"


def _suffix(machines: Sequence[Machine]) -> str:
    return f"-{machines[0].name}" if len(machines) == 1 else ""


def _subject(machines: Sequence[Machine]) -> str:
    return machines[0].name if len(machines) == 1 else f"{len(machines)} nodes"


def control_plane_back(draft: Draft, machine: Machine, last: str) -> str:
    """Add the waits for etcd and the API servers if this is a control-plane node. Return the last step's ID."""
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
    """Add the steps that restore Vault and the chain nodes on a machine, and return the last ones."""
    name = machine.name
    last_steps = [last]
    workload = draft.vault()
    if workload and name in workload.machines:
        pods = vault.pods(workload.replicas)
        reason = "Any Vault pod may have been on the rebooted node and restarted sealed. Unsealed pods are skipped."
        unsealed = unseal_again(draft, pods, reason, last, after=f"-after-{name}")
        last_steps = [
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
        last_steps += [
            draft.add(
                f"chains/{chain_node}-after-{name}",
                "chains.serves",
                f"Wait for {chain_node} to serve RPC again",
                "The chain node restarts with its existing data, then catches up on missed blocks.",
                SERVES[chain.role],
                last,
                intent="check",
                settings=chain_settings(draft, chain_node, name),
            )
            for chain_node, machine in names(chain).items()
            if machine == name
        ]
    return last_steps
