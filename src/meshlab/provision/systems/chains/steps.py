"""The chain nodes' part of the plans: one replica each, on the worker that has its disk."""

from __future__ import annotations

from meshlab.model import State, Workload
from meshlab.model.profiles import PROFILES
from meshlab.provision.manifests import chains, policies, storage
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.chains.pods import names
from meshlab.provision.systems.kubernetes.steps import ANSWERS, APPLY, STORAGE, apply, fence, size
from meshlab.provision.systems.talos.settings import volume_name
from meshlab.provision.systems.talos.steps import volumes_ready

SERVES = {
    name: Takes(profile.first_start, 0.6, profile.emulated_start)
    for name, profile in PROFILES.items()
    if profile.block_interval
}
"""From the applied objects to a node that answers calls; catching up with its network takes days."""


def chain_steps(draft: Draft) -> None:
    """Adds the steps from Ready nodes to chain nodes that serve; nothing where there are none.

    Raises
    ------
    CannotPlan
        A workload's image is that of a client which meshlab does not know how to start, or not in its mode.
    """
    if not draft.chains():
        return
    why = "A separate namespace for blockchain nodes, which allows the host ports that their peers use."
    space = apply(draft, "chains-namespace", chains.namespace(), why, ANSWERS)
    synced = State.SYNCING if draft.target.real else State.UP
    for workload in draft.chains():
        _insist(workload)
        role = workload.role
        sizes = size(workload)
        service = apply(
            draft,
            f"{workload.name}-service",
            chains.service(role),
            "Gives the blockchain node's RPC endpoint a stable DNS name.",
            space,
        )
        reached = "Allows inbound RPC and peer traffic and blocks all other ports."
        fenced = fence(draft, workload.name, policies.of_chain(role), reached, space)
        for name, machine in names(workload).items():
            volume = storage.volume(
                f"{role}-{machine}",
                machine=machine,
                path=f"/var/mnt/{volume_name(workload)}",
                storage=sizes["storage"],
                claim=(chains.NAMESPACE, f"data-{name}-0"),
            )
            needs = [
                service,
                *fenced,
                *secret_steps(draft, role, name, space),
                apply(
                    draft,
                    f"{name}-volume",
                    volume,
                    "A volume on the worker's local disk, reserved for one PersistentVolumeClaim.",
                    STORAGE,
                    *volumes_ready(draft, machine),
                ),
            ]
            applied = apply(
                draft,
                f"{name}-statefulset",
                chains.stateful_set(role, name=name, machine=machine, **sizes),
                "Runs one replica, pinned to its node: two blockchain nodes with the same identity risk"
                " slashing (loss of stake)." + _reached(draft, role, machine),
                *needs,
            )
            draft.add(
                f"chains/{name}",
                "chains.serves",
                f"Wait for {name} to serve RPC on {machine}",
                "Does not wait for the initial blockchain sync, which takes days; follow that with `meshlab status`.",
                SERVES[role],
                applied,
                settings={"pods": {f"{name}-0": machine}},
                effects=(Effect(role, during=State.SYNCING, after=synced),),
            )


def secret_steps(draft: Draft, role: str, name: str, before: str) -> list[str]:
    """Adds the step that makes what a node must keep to itself; nothing for a Tron node."""
    made = {
        "ethereum": (
            chains.JWT_SECRET,
            "kubernetes.jwt",
            "Create the Ethereum Engine API JWT Secret",
            "The JWT secret is generated for this cluster instead of using a chart's public default.",
            "ethereum jwt",
        ),
        "solana": (
            chains.identity(name),
            "kubernetes.solana-identity",
            f"Create the identity Secret for {name}",
            "This key pair identifies the Solana node. It is generated once and kept in the secret store.",
            f"solana identity {name}",
        ),
    }.get(role)
    if made is None:
        return []
    secret, operation, title, why, kept = made
    settings = {"name": secret, "namespace": chains.NAMESPACE, "kept": [kept]}
    step = f"kubernetes/{name}-{'jwt' if role == 'ethereum' else 'identity'}"
    return [draft.add(step, operation, title, why, APPLY, before, settings=settings)]


def _insist(workload: Workload) -> None:
    name = workload.image.rpartition("/")[2].partition("@")[0].partition(":")[0]
    known = chains.CHAINS[workload.role].images
    if name and name not in known:
        raise CannotPlan(
            f"{workload.name}: unsupported {workload.role} image {workload.image}; use an image named"
            f" {' or '.join(known)}"
        )
    if workload.mode not in ("", own := chains.CHAINS[workload.role].mode):
        raise CannotPlan(
            f"{workload.name}: {workload.role} nodes can only be provisioned in mode {own}, not"
            f" {workload.mode}: set `mode: {own}` on this blockchain workload in the spec"
        )


def _reached(draft: Draft, role: str, machine: str) -> str:
    """Says what must be open for a Solana node: it asks its network at its start whether it is reached, or ends."""
    if role != "solana" or not draft.topology.machine(machine).nat:
        return ""
    return f" {machine} is behind NAT: forward TCP and UDP 8000-8030 to it, or Solana exits at startup."
