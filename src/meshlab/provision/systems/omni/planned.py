"""Omni's part of the plans: machines join it, a template asks for the cluster, and everything goes through it."""

from __future__ import annotations

from typing import Any

from meshlab.model import Machine, Orchestrator, State, Topology
from meshlab.model.components import MachineGroup
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.talos.planned import BOOT, INSTALL, MESH, RESET, VOTERS
from meshlab.provision.systems.talos.settings import cluster_settings, node_settings

CALL = Takes(1.0, 0.5, 0.2)
READY = Takes(300.0, 0.4, 15.0)
JOIN_TOKEN = "omni/join-token"
"""The step after which machines can join; instances are told how in their user data."""
KUBECONFIG = "omni/kubeconfig"


def omni_steps(draft: Draft) -> None:
    """Adds the steps from an account with Omni to a cluster that it calls ready; nothing in direct mode."""
    if draft.mode != "omni":
        return
    topology = draft.topology
    if not all(letter.isalnum() or letter in "-_" for letter in topology.name):
        raise CannotPlan(
            f"Omni does not accept the cluster name {topology.name!r}: use letters, digits, '-' and '_' in `name`"
        )
    account = draft.add(
        "omni/account",
        "omni.account",
        "Look at Omni",
        "Whether it answers, lets us make clusters and offers these versions is known before anything is made.",
        CALL,
        settings={"talos": topology.versions.talos, "kubernetes": topology.versions.kubernetes},
    )
    draft.add(
        JOIN_TOKEN,
        "omni.join-token",
        "Make a join token for this cluster",
        "It stands in the instances' user data, for anybody who may read that. So it is no token of the whole account,"
        " ends after two days, and is revoked as soon as all machines are in.",
        CALL,
        account,
        settings={
            "cloud": [m.address for m in draft.cloud],
            "racked": [m.address for m in topology.machines if m not in draft.cloud],
        },
        natural_key="strongbox; its name in Omni",
    )
    joined = {machine.name: _joined(draft, machine) for machine in topology.machines}
    draft.add(
        "omni/token-revoked",
        "omni.token-revoked",
        "Revoke the join token",
        "Each machine that is in has a proof of its own by now, and needs it no more.",
        CALL,
        *joined.values(),
        reads=(JOIN_TOKEN,),
        natural_key="its name in Omni",
    )
    cluster = draft.add(
        "omni/cluster",
        "omni.cluster",
        f"Ask Omni for the cluster {topology.name}",
        "By a cluster template. Omni makes the authorities, configures the machines, and founds etcd on one of them,"
        " once.",
        CALL,
        *joined.values(),
        reads=tuple(joined.values()),
        settings={
            "joined_by": joined,
            # Omni names the machines and its own door in the API server's certificate by itself.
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
        "Wait until Omni calls the cluster ready",
        "Machines install, boot and join etcd one after the other; Omni says which of them is how far.",
        READY,
        cluster,
        reads=tuple(joined.values()),
        settings={"joined_by": joined},
        effects=tuple(Effect(machine.name, after=State.UP) for machine in topology.machines),
    )
    talosconfig = draft.add(
        "omni/talosconfig",
        "omni.talosconfig",
        "Fetch the talosconfig",
        "The Talos API is reached through Omni, each call signed by our service account; no key is in it.",
        CALL,
        cluster,
        natural_key="strongbox",
    )
    draft.add(
        KUBECONFIG,
        "omni.kubeconfig",
        "Fetch the kubeconfig",
        "An administrator's token for the Kubernetes API through Omni, into the strongbox.",
        CALL,
        cluster,
        natural_key="strongbox",
    )
    _group(draft, ready, talosconfig)


def _wishes(omni: Orchestrator | None) -> dict[str, Any]:
    """Gives what a spec asks of Omni beyond its defaults."""
    if omni is None:
        return {}
    at_once = omni.workers_at_once if omni.workers_at_once > 1 else 0
    said = {
        "backup_every": int(omni.backup_every),
        "extensions": list(omni.extensions),
        "workers_at_once": at_once,
    }
    return {key: value for key, value in said.items() if value}


def _classes(topology: Topology) -> dict[str, Any]:
    """Gives the workers that a machine class takes, each with its group; masters are always named one by one."""
    masters = {machine.name for machine in topology.control_plane}
    groups = [group for group in topology.of(MachineGroup) if group.technology == "machine-class"]
    classes = {
        name: group.name for group in reversed(groups) for name in group.machines if name not in masters
    }
    return {"classes": classes} if classes else {}


def _node(draft: Draft, machine: Machine) -> dict[str, Any]:
    return node_settings(draft, machine) | ({"install_disk": ""} if machine in draft.cloud else {})


def _joined(draft: Draft, machine: Machine) -> str:
    made_by = (f"aws/{machine.name}",) if machine in draft.cloud else ()
    return draft.add(
        f"omni/{machine.name}-joined",
        "omni.joined",
        f"Wait until {machine.name} joins Omni",
        "Its user data tells it to."
        if made_by
        else "Somebody boots it from Omni's media: `meshlab media` says how.",
        BOOT if made_by else INSTALL,
        JOIN_TOKEN,
        *draft.started(machine),
        reads=made_by,
        settings={
            "address": machine.address,
            "made_by": list(made_by),
            "disk": _node(draft, machine)["install_disk"],
        },
        natural_key=f"its instance in Omni's list; {machine.address}" if made_by else machine.address,
        effects=() if made_by else (Effect(machine.name, after=State.BOOTING),),
    )


def _group(draft: Draft, *after: str) -> None:
    """Adds the waits for etcd's voters and the mesh: Omni calls a cluster ready without asking for either."""
    machines = draft.topology.machines
    draft.add(
        "talos/etcd-voters",
        "talos.etcd-voters",
        f"Wait for {len(draft.control_plane)} etcd voters",
        "The others join as learners, one at a time; until each is promoted, losing the first one loses everything.",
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
        f"Each machine must have an established tunnel to each of the other {len(machines) - 1}.",
        MESH,
        *after,
        reads=("omni/talosconfig",),
        settings={"machines": {m.name: m.address for m in machines}, "reached_by": ["omni/talosconfig"]},
        effects=(Effect("mesh", after=State.UP),),
    )


def omni_removal(draft: Draft) -> None:
    """Adds the steps that give the cluster up in Omni; it resets the machines."""
    if draft.mode != "omni":
        return
    before = [step.id for step in draft.steps]
    dead = [m.address for m in draft.topology.machines if m.name in draft.left_out]
    draft.add(
        "remove/omni/cluster",
        "omni.cluster",
        f"Give the cluster {draft.topology.name} up in Omni",
        "Omni resets every machine: keys and the system's own data go. What is on user volumes (the chains' data, weeks"
        " of syncing) stays on the disk.",
        RESET,
        *before,
        system="omni",
        intent="remove",
        settings={"left_out": dead, "cloud": [machine.address for machine in draft.cloud]},
        natural_key=f"the cluster {draft.topology.name} in Omni",
        effects=tuple(
            Effect(machine.name, during=State.BOOTING, after=State.DOWN)
            for machine in draft.topology.machines
            if machine.name not in draft.left_out
        ),
    )


def omni_gone(draft: Draft) -> None:
    """Adds the steps that leave nothing of ours in Omni: no token, and no machine that is gone for good."""
    if draft.mode != "omni":
        return
    before = draft.ends
    draft.add(
        "remove/omni/join-token",
        "omni.join-token",
        "Revoke what is left of join tokens",
        "A bring-up that was given up half-way may have left one.",
        CALL,
        *before,
        system="omni",
        intent="remove",
        natural_key="its name in Omni",
    )
    if draft.cloud:
        draft.add(
            "remove/omni/machines",
            "omni.forgotten",
            "Let Omni forget the instances",
            "They are terminated, and would stay in its list as disconnected. Machines in a rack stay joined.",
            CALL,
            *before,
            system="omni",
            intent="remove",
            settings={"addresses": [machine.address for machine in draft.cloud]},
        )
