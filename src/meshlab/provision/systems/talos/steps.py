"""Plan steps that configure Talos machines, bootstrap etcd and wait for the mesh, or wipe the machines."""

from meshlab.live.talos.config_schema.minors import UnknownTalos, explain_version_mismatch, get_minor
from meshlab.model import Machine, State, Topology
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.talos.cluster_operations import (
    BootstrapEtcd,
    FetchKubeconfig,
    ReadyToBootstrap,
    WaitForEtcdVoters,
    WaitForMesh,
)
from meshlab.provision.systems.talos.configuration import (
    ApplyConfiguration,
    ResetMachine,
    WaitForMaintenanceMode,
)
from meshlab.provision.systems.talos.disks import VolumesReady
from meshlab.provision.systems.talos.layout import build_disk_settings, check_volume_sizes
from meshlab.provision.systems.talos.settings import (
    MESH_STEP,
    build_cluster_settings,
    build_node_settings,
    uses_kubespan,
)
from meshlab.provision.systems.talos.sizes import require_volume_sizes
from meshlab.provision.systems.talos.tested_versions import refuse_too_old, require_accepted_version
from meshlab.review.tested_versions import list_untested

BOOT_DURATION = StepDuration(70.0, 0.3, 2.0)
BOOTSTRAP_DURATION = StepDuration(20.0, 0.4, 2.0)
ETCD_VOTERS_DURATION = StepDuration(60.0, 0.4, 6.0)
FETCH_DURATION = StepDuration(1.5, 0.5, 0.2)
MESH_DURATION = StepDuration(30.0, 0.4, 3.0)
RESET_DURATION = StepDuration(240.0, 0.4, 3.0)
INSTALL_DURATION = StepDuration(180.0, 0.4, 3.0)
REBOOT_DURATION = StepDuration(90.0, 0.35, 3.0)


def add_talos_steps(builder: PlanBuilder) -> None:
    """Add the steps from maintenance mode to a bootstrapped etcd and a full mesh. With Omni, add only volume waits.

    Raises
    ------
    CannotPlan
        The topology lacks a control-plane node, addresses or usable volume sizes, or has unsupported versions.
    """
    _validate_topology(builder.topology)
    require_volume_sizes(builder)
    for machine in builder.cloud_machines:
        # Bare-metal disks are inspected instead; the AWS preflight checks instance storage.
        if (sizes := check_volume_sizes(builder, machine)) and sizes.status == "fail":
            raise CannotPlan(f"{machine.name}: {sizes}")
    if builder.mode == "omni":
        return _add_volume_waits(builder)
    topology = builder.topology
    if topology.orchestrator and topology.orchestrator.disk_encryption:
        raise CannotPlan(
            "`orchestrator.disk-encryption` needs Omni's keys, so direct mode would encrypt nothing. Use --mode omni,"
            " or set it to false and encrypt the volumes with a patch"
        )
    control_plane = builder.control_plane
    credentials = "strongbox/talosconfig"
    control_plane_steps = [
        _add_config_steps(builder, machine, credentials) for machine in topology.control_plane
    ]
    # A worker gets its certificate from a control-plane node, so those must be configured first.
    worker_steps = [
        _add_config_steps(builder, machine, credentials, *control_plane_steps) for machine in topology.workers
    ]
    config_steps = [*control_plane_steps, *worker_steps]
    configured_by = dict(zip(control_plane, control_plane_steps, strict=True))
    ready_step = builder.add(
        "talos/ready",
        ReadyToBootstrap(control_plane=control_plane, configured_by=configured_by),
        title="Wait for etcd to be ready for bootstrap",
        why="Confirms on every control-plane node that no etcd cluster exists yet.",
        duration=BOOT_DURATION,
        needs=control_plane_steps,
        reads=tuple(control_plane_steps),
    )
    bootstrap_node = topology.control_plane[0]
    bootstrap = builder.add(
        "talos/bootstrap",
        BootstrapEtcd(
            address=bootstrap_node.address, control_plane=control_plane, configured_by=configured_by
        ),
        title=f"Bootstrap etcd on {bootstrap_node.name}",
        why="The etcd bootstrap must run exactly once, on one node. Bootstrapping a second node would create"
        " a separate etcd cluster, and Talos does not prevent that.",
        duration=BOOTSTRAP_DURATION,
        needs=[ready_step],
        reads=tuple(control_plane_steps),
        natural_key=f"etcd member list on {bootstrap_node.name}",
        preconditions=("etcd is Preparing on every control-plane node", "no node lists an etcd member"),
        irreversible=True,
    )
    builder.add(
        "talos/etcd-voters",
        WaitForEtcdVoters(control_plane=control_plane, configured_by=configured_by),
        title=f"Wait for {len(control_plane)} etcd voters",
        why="etcd members join as learners, one at a time. Until promoted to voters, they add no fault tolerance.",
        duration=ETCD_VOTERS_DURATION,
        needs=[bootstrap],
        reads=tuple(control_plane_steps),
        effects=(Effect("etcd", after=State.UP),),
    )
    builder.add(
        "talos/kubeconfig",
        FetchKubeconfig(address=bootstrap_node.address),
        title="Fetch the kubeconfig",
        why="Saves an admin client certificate for the Kubernetes API in the secret store.",
        duration=FETCH_DURATION,
        needs=[bootstrap],
    )
    if not uses_kubespan(builder):
        return _add_volume_waits(builder)
    builder.add(
        MESH_STEP,
        WaitForMesh(
            machines={node.name: node.address for node in topology.machines},
            configured_by={
                node.address: step_ids.TALOS_CONFIG.format(node.name) for node in topology.machines
            },
        ),
        title="Wait for the full KubeSpan mesh",
        why=f"Each node needs a WireGuard tunnel to every other node ({len(topology.machines) - 1} per node).",
        duration=MESH_DURATION,
        needs=config_steps,
        reads=tuple(config_steps),
        effects=(Effect("mesh", after=State.UP),),
    )
    return _add_volume_waits(builder)


def _add_volume_waits(builder: PlanBuilder) -> None:
    for machine in builder.topology.machines:
        if names := [volume.name for volume in build_disk_settings(builder, machine).user_volumes]:
            prerequisites = (step_ids.TALOS_CONFIG.format(machine.name),)
            omni_prerequisites = (step_ids.OMNI_JOIN.format(machine.name), "omni/talosconfig", "omni/running")
            builder.add(
                f"talos/{machine.name}-volumes",
                VolumesReady(address=machine.address, volumes=names),
                title=f"Wait for the user volumes of {machine.name}",
                why="A pod whose volume Talos cannot provision would wait for its mount indefinitely.",
                duration=FETCH_DURATION,
                needs=(omni_prerequisites if builder.mode == "omni" else prerequisites),
                reads=omni_prerequisites if builder.mode == "omni" else prerequisites,
            )


def find_volume_wait_steps(builder: PlanBuilder, machine: str) -> list[str]:
    """Return the ID of the step that waits for a machine's user volumes, if the plan has one."""
    return [step.id for step in builder.steps if step.id == f"talos/{machine}-volumes"]


def _validate_topology(topology: Topology) -> None:
    if not topology.control_plane:
        raise CannotPlan("the spec has no control-plane node")
    unaddressed = [node.name for node in topology.machines if not node.address]
    if unaddressed:
        raise CannotPlan(
            f"{', '.join(unaddressed)}: set `address` in the spec; etcd and KubeSpan need static IPs"
        )
    try:
        get_minor(topology.versions.talos)
    except UnknownTalos as error:
        raise CannotPlan(str(error)) from None
    if reason := explain_version_mismatch(topology.versions.talos, topology.versions.kubernetes, topology):
        raise CannotPlan(f"{reason}: set `versions.kubernetes` to a supported version")
    refuse_too_old("kubernetes", topology.versions.kubernetes)
    for untested in list_untested(topology):
        require_accepted_version(topology, untested)


def _add_config_steps(builder: PlanBuilder, machine: Machine, credentials: str, *prerequisites: str) -> str:
    in_cloud = machine in builder.cloud_machines
    launch_steps = (f"aws/{machine.name}",) if in_cloud else ()
    disks = None if in_cloud else build_disk_settings(builder, machine)
    maintenance_step = builder.add(
        f"talos/{machine.name}-waits",
        WaitForMaintenanceMode(address=machine.address, launched_by=launch_steps, disks=disks),
        title=f"Wait for {machine.name} to enter maintenance mode",
        why="An unconfigured Talos node boots into maintenance mode and listens on port 50000."
        + ("" if in_cloud else " Its disks are inspected before anything is installed."),
        duration=BOOT_DURATION,
        needs=builder.get_launch_steps(machine),
        reads=launch_steps,
        effects=() if in_cloud else (Effect(machine.name, after=State.BOOTING),),
    )
    return builder.add(
        step_ids.TALOS_CONFIG.format(machine.name),
        ApplyConfiguration(
            address=machine.address,
            launched_by=launch_steps,
            cluster=build_cluster_settings(builder),
            node=build_node_settings(builder, machine),
        ),
        title=f"Configure {machine.name}",
        why="The machine config contains private keys, so it is sent over the Talos API; user data is visible to anyone"
        " who can read the instance's attributes.",
        duration=BOOT_DURATION if in_cloud else INSTALL_DURATION,
        needs=[maintenance_step, credentials, *prerequisites],
        reads=launch_steps,
        natural_key=f"{machine.address} accepts the cluster's client certificate",
        preconditions=(
            "the node's certificate matches the fingerprint on its EC2 console"
            if in_cloud
            else "the node's certificate matches the fingerprint in the approval",
        ),
        effects=(Effect(machine.name, during=State.BOOTING, after=State.UP),),
    )


def add_talos_removal(builder: PlanBuilder) -> None:
    """Add the steps that wipe on-premises machines. EC2 instances are terminated, and Omni wipes its machines
    itself.

    Raises
    ------
    CannotPlan
        `--leave-out` names something other than an on-premises machine.
    """
    prerequisites = [step.id for step in builder.steps]
    on_premises = [node for node in builder.topology.machines if node not in builder.cloud_machines]
    for name in builder.left_out:
        if name not in [node.name for node in on_premises]:
            valid_names = ", ".join(node.name for node in on_premises) or "none"
            raise CannotPlan(
                f"cannot skip {name}: --leave-out applies only to non-EC2 machines ({valid_names})"
            )
    if builder.mode == "omni":
        return
    for machine in (node for node in on_premises if node.name not in builder.left_out):
        builder.add(
            step_ids.TALOS_WIPE.format(machine.name),
            ResetMachine(address=machine.address),
            title=f"Wipe {machine.name} and reboot it into maintenance mode",
            why="Destroys STATE and EPHEMERAL: machine config, keys, images, logs and any etcd data. User volumes"
            " (blockchain data) are kept; `talosctl wipe disk` erases them.",
            duration=RESET_DURATION,
            needs=prerequisites,
            intent="remove",
            natural_key=f"{machine.address} accepts the cluster's client certificate",
            effects=(Effect(machine.name, during=State.BOOTING, after=State.DOWN),),
        )
