"""The machines' part of the plans: configuration, bootstrap once, voters, kubeconfig, mesh; and their wiping."""

from __future__ import annotations

from meshlab.live.talos.config_schema.minors import UnknownTalos, minor, mismatch
from meshlab.model import Machine, State, Topology
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.talos.layout import check_volume_sizes, disk_needs
from meshlab.provision.systems.talos.settings import cluster_settings, node_settings
from meshlab.provision.systems.talos.sizes import require_volume_sizes

BOOT = Takes(70.0, 0.3, 2.0)
BOOTSTRAP = Takes(20.0, 0.4, 2.0)
VOTERS = Takes(60.0, 0.4, 6.0)
FETCH = Takes(1.5, 0.5, 0.2)
MESH = Takes(30.0, 0.4, 3.0)
RESET = Takes(240.0, 0.4, 3.0)
INSTALL = Takes(180.0, 0.4, 3.0)
REBOOT = Takes(90.0, 0.35, 3.0)


def talos_steps(draft: Draft) -> None:
    """Adds the steps from machines in maintenance mode to a founded etcd and a full mesh; none where Omni does this.

    Raises
    ------
    CannotPlan
        The topology says too little of its machines.
    """
    _check(draft.topology)
    require_volume_sizes(draft)
    for machine in draft.cloud:
        # Bare-metal disks are inspected instead; the AWS preflight checks instance storage.
        if (sizes := check_volume_sizes(draft, machine)) and sizes.status == "fail":
            raise CannotPlan(f"{machine.name}: {sizes}")
    if draft.mode == "omni":
        return _volume_steps(draft)
    topology = draft.topology
    masters = draft.control_plane
    credentials = "strongbox/talosconfig"
    of_masters = [_configure(draft, machine, credentials) for machine in topology.control_plane]
    # A worker gets its certificate from a configured master; without one its own step could not end.
    of_workers = [_configure(draft, machine, credentials, *of_masters) for machine in topology.workers]
    configured = [*of_masters, *of_workers]
    group = {"control_plane": masters, "configured_by": dict(zip(masters, of_masters, strict=True))}
    ready = draft.add(
        "talos/ready",
        "talos.ready-to-bootstrap",
        "Wait for etcd to be ready for bootstrap",
        "Confirms on every control-plane node that no etcd cluster exists yet.",
        BOOT,
        *of_masters,
        reads=tuple(of_masters),
        settings=group,
    )
    first = topology.control_plane[0]
    bootstrap = draft.add(
        "talos/bootstrap",
        "talos.bootstrap",
        f"Bootstrap etcd on {first.name}",
        "The etcd bootstrap must run exactly once, on one node. Bootstrapping a second node would create"
        " a separate etcd cluster, and Talos does not prevent that.",
        BOOTSTRAP,
        ready,
        reads=tuple(of_masters),
        settings={"node": first.address, **group},
        natural_key=f"etcd member list on {first.name}",
        preconditions=("etcd is Preparing on every control-plane node", "no node lists an etcd member"),
        irreversible=True,
    )
    draft.add(
        "talos/etcd-voters",
        "talos.etcd-voters",
        f"Wait for {len(masters)} etcd voters",
        "etcd members join as learners, one at a time. Until promoted to voters, they add no fault tolerance.",
        VOTERS,
        bootstrap,
        reads=tuple(of_masters),
        settings=group,
        effects=(Effect("etcd", after=State.UP),),
    )
    draft.add(
        "talos/kubeconfig",
        "talos.kubeconfig",
        "Fetch the kubeconfig",
        "Saves an admin client certificate for the Kubernetes API in the secret store.",
        FETCH,
        bootstrap,
        settings={"node": first.address},
    )
    draft.add(
        "talos/mesh",
        "talos.mesh",
        "Wait for the full KubeSpan mesh",
        f"Each node needs a WireGuard tunnel to every other node ({len(topology.machines) - 1} per node).",
        MESH,
        *configured,
        reads=tuple(configured),
        settings={
            "machines": {m.name: m.address for m in topology.machines},
            "configured_by": {m.address: f"talos/{m.name}-config" for m in topology.machines},
        },
        effects=(Effect("mesh", after=State.UP),),
    )
    return _volume_steps(draft)


def _volume_steps(draft: Draft) -> None:
    for machine in draft.topology.machines:
        if names := [volume["name"] for volume in disk_needs(draft, machine)["user_volumes"]]:
            after = (f"talos/{machine.name}-config",)
            through_omni = (f"omni/{machine.name}-joined", "omni/talosconfig", "omni/running")
            draft.add(
                f"talos/{machine.name}-volumes",
                "talos.volumes",
                f"Wait for the user volumes of {machine.name}",
                "A pod whose volume Talos cannot provision would wait for its mount indefinitely.",
                FETCH,
                *(through_omni if draft.mode == "omni" else after),
                reads=through_omni if draft.mode == "omni" else after,
                settings={"address": machine.address, "volumes": names},
            )


def volumes_ready(draft: Draft, machine: str) -> list[str]:
    """Return the step that waits for a machine's user volumes, if the draft has one."""
    return [step.id for step in draft.steps if step.id == f"talos/{machine}-volumes"]


def _check(topology: Topology) -> None:
    if not topology.control_plane:
        raise CannotPlan("the spec has no control-plane node")
    without = [m.name for m in topology.machines if not m.address]
    if without:
        raise CannotPlan(
            f"{', '.join(without)}: set `address` in the spec; etcd and KubeSpan need static IPs"
        )
    try:
        minor(topology.versions.talos)
    except UnknownTalos as error:
        raise CannotPlan(str(error)) from None
    if why := mismatch(topology.versions.talos, topology.versions.kubernetes):
        raise CannotPlan(f"{why}: set `versions.kubernetes` to a supported version")


def _configure(draft: Draft, machine: Machine, credentials: str, *after: str) -> str:
    in_cloud = machine in draft.cloud
    made_by = (f"aws/{machine.name}",) if in_cloud else ()
    waits = draft.add(
        f"talos/{machine.name}-waits",
        "talos.waits-for-config",
        f"Wait for {machine.name} to enter maintenance mode",
        "An unconfigured Talos node boots into maintenance mode and listens on port 50000."
        + ("" if in_cloud else " Its disks are inspected before anything is installed."),
        BOOT,
        *draft.started(machine),
        reads=made_by,
        settings={"address": machine.address, "made_by": list(made_by)}
        | ({} if in_cloud else {"disks": disk_needs(draft, machine)}),
        effects=() if in_cloud else (Effect(machine.name, after=State.BOOTING),),
    )
    return draft.add(
        f"talos/{machine.name}-config",
        "talos.config",
        f"Configure {machine.name}",
        "The machine config contains private keys, so it is sent over the Talos API; user data is visible to anyone"
        " who can read the instance's attributes.",
        BOOT if in_cloud else INSTALL,
        waits,
        credentials,
        *after,
        reads=made_by,
        settings={
            "address": machine.address,
            "made_by": list(made_by),
            "cluster": cluster_settings(draft),
            "node": node_settings(draft, machine),
        },
        natural_key=f"{machine.address} accepts the cluster's client certificate",
        preconditions=(
            "the node's certificate matches the fingerprint on its EC2 console"
            if in_cloud
            else "the node's certificate matches the fingerprint in the target file, if set",
        ),
        effects=(Effect(machine.name, during=State.BOOTING, after=State.UP),),
    )


def talos_removal(draft: Draft) -> None:
    """Adds the steps that wipe the machines that are ours to keep; instances are terminated, and Omni wipes its own.

    Raises
    ------
    CannotPlan
        What is to be left out is none of them.
    """
    before = [step.id for step in draft.steps]
    kept = [m for m in draft.topology.machines if m not in draft.cloud]
    for name in draft.left_out:
        if name not in [m.name for m in kept]:
            known = ", ".join(m.name for m in kept) or "none"
            raise CannotPlan(f"cannot skip {name}: --leave-out applies only to non-EC2 machines ({known})")
    if draft.mode == "omni":
        return
    for machine in (m for m in kept if m.name not in draft.left_out):
        draft.add(
            f"remove/talos/{machine.name}",
            "talos.config",
            f"Wipe {machine.name} and reboot it into maintenance mode",
            "Destroys STATE and EPHEMERAL: machine config, keys, images, logs and any etcd data. User volumes"
            " (blockchain data) are kept; `talosctl wipe disk` erases them.",
            RESET,
            *before,
            system="talos",
            intent="remove",
            settings={"address": machine.address},
            natural_key=f"{machine.address} accepts the cluster's client certificate",
            effects=(Effect(machine.name, during=State.BOOTING, after=State.DOWN),),
        )
