"""Plan steps for an Omni-managed cluster: join the machines, sync the template and fetch credentials."""

from __future__ import annotations

from typing import Any

from meshlab.model import Machine, Orchestrator, State, Topology
from meshlab.model.components import MachineGroup
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.talos.disks import disk_needs
from meshlab.provision.systems.talos.settings import cluster_settings, node_settings
from meshlab.provision.systems.talos.steps import BOOT, INSTALL, MESH, RESET, VOTERS

CALL = Takes(1.0, 0.5, 0.2)
READY = Takes(300.0, 0.4, 15.0)
JOIN_TOKEN = "omni/join-token"
"""The step after which machines can join. EC2 instances receive the token in their user data."""
KUBECONFIG = "omni/kubeconfig"


def omni_steps(draft: Draft) -> None:
    """Add the steps from the account check to a ready cluster. Does nothing in direct mode."""
    if draft.mode != "omni":
        return
    topology = draft.topology
    if not all(letter.isalnum() or letter in "-_" for letter in topology.name):
        raise CannotPlan(
            f"Omni does not accept the cluster name {topology.name!r}: use letters, digits, '-' and '_' in `name`"
        )
    token_steps(draft)
    joined = {machine.name: _joined(draft, machine) for machine in topology.machines}
    inspected = [
        _inspected(draft, machine, joined[machine.name])
        for machine in topology.machines
        if machine not in draft.cloud
    ]
    cluster = draft.add(
        "omni/cluster",
        "omni.cluster",
        f"Create the cluster {topology.name} in Omni",
        "Applies a cluster template. Omni generates the CAs, configures the machines and bootstraps etcd.",
        CALL,
        *joined.values(),
        *inspected,
        reads=tuple(joined.values()),
        settings={
            "joined_by": joined,
            # Omni adds the machines and its proxy to the API server's certificate.
            "cluster": cluster_settings(draft) | {"api_cert_sans": list(topology.settings.cert_sans)},
            "disk_encryption": bool(topology.orchestrator and topology.orchestrator.disk_encryption),
            **_wishes(topology.orchestrator),
            **_classes(topology),
            "nodes": {machine.name: _node(draft, machine) for machine in topology.machines},
            "cloud": [machine.address for machine in draft.cloud],
        },
        natural_key=f"the cluster {topology.name} in Omni",
    )
    ready = draft.add(
        "omni/running",
        "omni.running",
        "Wait for the cluster to be ready in Omni",
        "Machines install Talos, boot and join etcd one at a time; Omni reports their progress.",
        READY,
        cluster,
        reads=tuple(joined.values()),
        settings={"joined_by": joined},
        effects=tuple(Effect(machine.name, after=State.UP) for machine in topology.machines),
    )
    draft.add(
        "omni/token-revoked",
        "omni.token-revoked",
        "Revoke the join token",
        "Once installed, machines keep their own credentials on disk and no longer need the join token.",
        CALL,
        *joined.values(),
        ready,
        reads=(JOIN_TOKEN,),
        natural_key="token name in Omni",
    )
    talosconfig = draft.add(
        "omni/talosconfig",
        "omni.talosconfig",
        "Fetch the talosconfig",
        "Talos API calls go through Omni, signed by the service account; the talosconfig holds no key.",
        CALL,
        cluster,
        natural_key="secret store",
    )
    draft.add(
        KUBECONFIG,
        "omni.kubeconfig",
        "Fetch the kubeconfig",
        "Saves an admin token for Omni's Kubernetes API proxy in the secret store.",
        CALL,
        cluster,
        natural_key="secret store",
    )
    _group(draft, ready, talosconfig)


def token_steps(draft: Draft, *, media: bool = False) -> None:
    """Add the account check and the join token. With `media`, a token is needed even if every machine has joined."""
    topology = draft.topology
    account = draft.add(
        "omni/account",
        "omni.account",
        "Check the Omni account",
        "Checks connectivity, the account's role and available versions before creating anything.",
        CALL,
        settings={
            "talos": topology.versions.talos,
            "kubernetes": topology.versions.kubernetes,
            "joins": True,
            "extensions": _wishes(topology.orchestrator).get("extensions", []),
            "backups": not media and "backup_every" in _wishes(topology.orchestrator),
        },
    )
    draft.add(
        JOIN_TOKEN,
        "omni.join-token",
        "Create an Omni join token for this cluster",
        "The token is readable in EC2 user data, so it is separate from the account's default token, expires after"
        " two days and is revoked once all machines are installed.",
        CALL,
        account,
        settings={
            "cloud": [machine.address for machine in draft.cloud],
            "racked": [machine.address for machine in topology.machines if machine not in draft.cloud],
            **({"media": True} if media else {}),
        },
        natural_key="secret store; token name in Omni",
    )


def _inspected(draft: Draft, machine: Machine, joined: str) -> str:
    return draft.add(
        f"omni/{machine.name}-inspected",
        "omni.inspected",
        f"Inspect the disks and boot image of {machine.name}",
        "Omni wipes the install disk whatever it holds, and keeps only the kernel arguments built into the image.",
        CALL,
        joined,
        reads=(joined,),
        settings={
            "address": machine.address,
            "disks": disk_needs(draft, machine),
            "talos": draft.topology.versions.talos,
        },
    )


def _wishes(omni: Orchestrator | None) -> dict[str, Any]:
    """Return the spec's Omni options that differ from the defaults."""
    if omni is None:
        return {}
    at_once = omni.workers_at_once if omni.workers_at_once > 1 else 0
    options = {
        "backup_every": int(omni.backup_every),
        "extensions": list(omni.extensions),
        "workers_at_once": at_once,
    }
    return {key: value for key, value in options.items() if value}


def _classes(topology: Topology) -> dict[str, Any]:
    """Return the group of each worker in a machine class. Control-plane nodes are always listed individually."""
    control_plane = {machine.name for machine in topology.control_plane}
    groups = [group for group in topology.of(MachineGroup) if group.technology == "machine-class"]
    classes = {
        name: group.name for group in reversed(groups) for name in group.machines if name not in control_plane
    }
    return {"classes": classes} if classes else {}


def _node(draft: Draft, machine: Machine) -> dict[str, Any]:
    return node_settings(draft, machine) | ({"install_disk": ""} if machine in draft.cloud else {})


def _joined(draft: Draft, machine: Machine) -> str:
    launch_steps = (f"aws/{machine.name}",) if machine in draft.cloud else ()
    return draft.add(
        f"omni/{machine.name}-joined",
        "omni.joined",
        f"Wait for {machine.name} to join Omni",
        "The instance joins Omni at boot, with the join token in its EC2 user data."
        if launch_steps
        else "Boot the machine from Omni media; see `meshlab media`.",
        BOOT if launch_steps else INSTALL,
        JOIN_TOKEN,
        *draft.started(machine),
        reads=launch_steps,
        settings={
            "address": machine.address,
            "made_by": list(launch_steps),
            "disk": _node(draft, machine)["install_disk"],
        },
        natural_key=f"instance ID in Omni; {machine.address}" if launch_steps else machine.address,
        effects=() if launch_steps else (Effect(machine.name, after=State.BOOTING),),
    )


def _group(draft: Draft, *after: str) -> None:
    """Add waits for the etcd voters and the KubeSpan mesh. Omni's readiness covers neither."""
    machines = draft.topology.machines
    draft.add(
        "talos/etcd-voters",
        "talos.etcd-voters",
        f"Wait for {len(draft.control_plane)} etcd voters",
        "etcd members join as learners, one at a time. Until promoted to voters, they add no fault tolerance.",
        VOTERS,
        *after,
        reads=("omni/talosconfig",),
        settings={"control_plane": draft.control_plane, "reached_by": ["omni/talosconfig"]},
        effects=(Effect("etcd", after=State.UP),),
    )
    draft.add(
        "talos/mesh",
        "talos.mesh",
        "Wait for the full KubeSpan mesh",
        f"Each node needs a WireGuard tunnel to every other node ({len(machines) - 1} per node).",
        MESH,
        *after,
        reads=("omni/talosconfig",),
        settings={
            "machines": {machine.name: machine.address for machine in machines},
            "reached_by": ["omni/talosconfig"],
        },
        effects=(Effect("mesh", after=State.UP),),
    )


def omni_removal(draft: Draft) -> None:
    """Add the step that deletes the cluster in Omni, which resets its machines."""
    if draft.mode != "omni":
        return
    before = [step.id for step in draft.steps]
    excluded = [machine.address for machine in draft.topology.machines if machine.name in draft.left_out]
    draft.add(
        "remove/omni/cluster",
        "omni.cluster",
        f"Delete the cluster {draft.topology.name} in Omni and wipe its nodes",
        "Destroys etcd data, cluster keys and system data on every node. User volumes (blockchain data) are kept.",
        RESET,
        *before,
        system="omni",
        intent="remove",
        settings={"left_out": excluded, "cloud": [machine.address for machine in draft.cloud]},
        natural_key=f"the cluster {draft.topology.name} in Omni",
        effects=tuple(
            Effect(machine.name, during=State.BOOTING, after=State.DOWN)
            for machine in draft.topology.machines
            if machine.name not in draft.left_out
        ),
    )


def left_in_omni(draft: Draft) -> list[str]:
    """Return what a destroy that skips Omni may leave behind. Makes no call."""
    if draft.mode != "omni":
        return []
    instances = ", ".join(machine.name for machine in draft.cloud)
    others = ", ".join(machine.name for machine in draft.topology.machines if machine not in draft.cloud)
    return [
        f"the cluster {draft.topology.name} in Omni, and its join token if that is still valid",
        *([f"Omni's records of {instances}"] if instances else []),
        *([f"the machine config and cluster keys on {others}"] if others else []),
    ]


def omni_gone(draft: Draft) -> None:
    """Add the steps that revoke the remaining join tokens and remove terminated instances from Omni."""
    if draft.mode != "omni":
        return
    before = draft.ends
    draft.add(
        "remove/omni/join-token",
        "omni.join-token",
        "Revoke remaining join tokens",
        "An interrupted bring-up may have left a valid join token.",
        CALL,
        *before,
        system="omni",
        intent="remove",
        natural_key="token name in Omni",
    )
    if draft.cloud:
        draft.add(
            "remove/omni/machines",
            "omni.forgotten",
            "Remove the terminated instances from Omni",
            "Omni would otherwise list the instances as disconnected. Bare-metal machines stay registered.",
            CALL,
            *before,
            system="omni",
            intent="remove",
            settings={"addresses": [machine.address for machine in draft.cloud]},
        )
