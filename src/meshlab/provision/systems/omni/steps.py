"""Plan steps for an Omni-managed cluster: join the machines, sync the template and fetch credentials."""

from dataclasses import replace

from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.model import Machine, MeshlabError, State, Topology
from meshlab.model.components import MachineGroup
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.machine_settings import PlannedNode
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.calls import (
    connect_to_omni,
    has_address,
    is_stale,
    list_eligible_machines,
    read_layout_version,
)
from meshlab.provision.systems.omni.checks import CheckOmniAccount
from meshlab.provision.systems.omni.cluster_removal import DeleteOmniCluster
from meshlab.provision.systems.omni.clusters import OmniClusterReady, SyncOmniCluster
from meshlab.provision.systems.omni.credentials import FetchOmniTalosconfig, IssueOmniKubeconfig
from meshlab.provision.systems.omni.extensions import SystemExtensions, list_all_extensions
from meshlab.provision.systems.omni.inspection import InspectMachine
from meshlab.provision.systems.omni.joining import (
    JoinToken,
    MachineJoined,
    RemainingJoinTokens,
    RevokeJoinToken,
)
from meshlab.provision.systems.omni.machine_removal import StaleOmniMachines
from meshlab.provision.systems.omni.rendering import ClusterTemplate
from meshlab.provision.systems.talos.cluster_operations import WaitForEtcdVoters, WaitForMesh
from meshlab.provision.systems.talos.disks import build_disk_settings
from meshlab.provision.systems.talos.patches.resolution import read_machine_patches
from meshlab.provision.systems.talos.settings import (
    build_cluster_settings,
    build_node_settings,
    uses_kubespan,
)
from meshlab.provision.systems.talos.steps import (
    BOOT_DURATION,
    ETCD_VOTERS_DURATION,
    INSTALL_DURATION,
    MESH_DURATION,
    RESET_DURATION,
)

OMNI_CALL_DURATION = StepDuration(1.0, 0.5, 0.2)
CLUSTER_READY_DURATION = StepDuration(300.0, 0.4, 15.0)
JOIN_TOKEN_STEP = "omni/join-token"
"""The step after which machines can join. EC2 instances receive the token in their user data."""
KUBECONFIG_STEP = "omni/kubeconfig"


def load_config_layout(builder: PlanBuilder, context: OperationContext, *, is_required: bool) -> None:
    """Read the Talos version that Omni created the cluster with, if the form of a patch depends on it.

    Raises
    ------
    CannotPlan
        The answer `is_required`, and Omni gives none.
    """
    topology = builder.topology
    if builder.mode != "omni" or "omni" not in context.connections.systems:
        return
    if not get_nearest_minor(topology.versions.talos).generates_kubernetes_documents:
        return  # Omni generates only the v1alpha1 layout for this Talos version.
    if not any(read_machine_patches(builder, machine) for machine in topology.machines):
        return
    try:
        with connect_to_omni(context, "reading the cluster from Omni") as omni:
            builder.initial_talos_version = read_layout_version(omni, topology.name)
    except MeshlabError as error:
        if is_required:
            raise CannotPlan(
                f"the patches cannot be validated without Omni, which knows their config layout: {error}"
            ) from None


def add_omni_steps(builder: PlanBuilder) -> None:
    """Add the steps from the account check to a ready cluster. Does nothing in direct mode."""
    if builder.mode != "omni":
        return
    topology = builder.topology
    if not all(letter.isalnum() or letter in "-_" for letter in topology.name):
        raise CannotPlan(
            f"Omni does not accept the cluster name {topology.name!r}: use letters, digits, '-' and '_' in `name`"
        )
    add_join_token_steps(builder)
    join_steps = {machine.name: _add_join_wait(builder, machine) for machine in topology.machines}
    inspection_steps = [
        _add_inspection(builder, machine, join_steps[machine.name])
        for machine in topology.machines
        if machine not in builder.cloud_machines
    ]
    cluster_step = builder.add(
        "omni/cluster",
        SyncOmniCluster(
            joined_by=join_steps,
            template=_build_template(builder),
            cloud_addresses=[machine.address for machine in builder.cloud_machines],
        ),
        title=f"Create the cluster {topology.name} in Omni",
        why="Applies a cluster template. Omni generates the CAs, configures the machines and bootstraps etcd.",
        duration=OMNI_CALL_DURATION,
        needs=[*join_steps.values(), *inspection_steps],
        reads=tuple(join_steps.values()),
        natural_key=f"the cluster {topology.name} in Omni",
    )
    ready_step = builder.add(
        "omni/running",
        OmniClusterReady(joined_by=join_steps),
        title="Wait for the cluster to be ready in Omni",
        why="Machines install Talos, boot and join etcd one at a time; Omni reports their progress.",
        duration=CLUSTER_READY_DURATION,
        needs=[cluster_step],
        reads=tuple(join_steps.values()),
        effects=tuple(Effect(machine.name, after=State.UP) for machine in topology.machines),
    )
    builder.add(
        "omni/token-revoked",
        RevokeJoinToken(),
        title="Revoke the join token",
        why="Once installed, machines keep their own credentials on disk and no longer need the join token.",
        duration=OMNI_CALL_DURATION,
        needs=[*join_steps.values(), ready_step],
        reads=(JOIN_TOKEN_STEP,),
        natural_key="token name in Omni",
    )
    talosconfig_step = builder.add(
        "omni/talosconfig",
        FetchOmniTalosconfig(),
        title="Fetch the talosconfig",
        why="Talos API calls go through Omni, signed by the service account; the talosconfig holds no key.",
        duration=OMNI_CALL_DURATION,
        needs=[cluster_step],
        natural_key="secret store",
    )
    builder.add(
        KUBECONFIG_STEP,
        IssueOmniKubeconfig(),
        title="Fetch the kubeconfig",
        why="Saves an admin token for Omni's Kubernetes API proxy in the secret store.",
        duration=OMNI_CALL_DURATION,
        needs=[cluster_step],
        natural_key="secret store",
    )
    _add_etcd_and_mesh_waits(builder, ready_step, talosconfig_step)


def add_stale_machine_steps(builder: PlanBuilder, context: OperationContext) -> None:
    """Add the removal from Omni of each stale machine whose address another one now has."""
    if builder.mode != "omni" or "omni" not in context.connections.systems or context.is_modelled:
        return
    try:
        with connect_to_omni(context, "reading the machines from Omni") as omni:
            known_machines = list_eligible_machines(context, omni)
    except MeshlabError:  # The plan's steps report it.
        return
    for machine in builder.topology.machines:
        candidates = [known for known in known_machines if has_address(known, machine.address)]
        uuids = sorted(known.id for known in candidates if is_stale(known))
        if machine not in builder.cloud_machines and 0 < len(uuids) < len(candidates):
            builder.add(
                f"omni/{machine.name}-stale",
                StaleOmniMachines(addresses=[machine.address], uuids=uuids),
                title=f"Remove the stale machine at the address of {machine.name} from Omni",
                why="It is disconnected and in no cluster, and another machine has its address. No disk is erased.",
                duration=OMNI_CALL_DURATION,
                needs=["omni/account"],
                intent="remove",
                natural_key=", ".join(uuids),
            )


def add_join_token_steps(builder: PlanBuilder, *, media: bool = False) -> None:
    """Add the account check and the join token. With `media`, a token is needed even if every machine has joined."""
    topology = builder.topology
    account = builder.add(
        "omni/account",
        CheckOmniAccount(
            talos=topology.versions.talos,
            kubernetes=topology.versions.kubernetes,
            needs_join_token=True,
            extensions=list_all_extensions(topology),
            needs_backup_store=not media and bool(_get_backup_interval_s(topology)),
        ),
        title="Check the Omni account",
        why="Checks connectivity, the account's role and available versions before creating anything.",
        duration=OMNI_CALL_DURATION,
    )
    builder.add(
        JOIN_TOKEN_STEP,
        JoinToken(
            cloud_addresses=[machine.address for machine in builder.cloud_machines],
            on_premises_addresses=[
                machine.address for machine in topology.machines if machine not in builder.cloud_machines
            ],
            for_media=media,
        ),
        title="Create an Omni join token for this cluster",
        why="The token is readable in EC2 user data, so it is separate from the account's default token, expires after"
        " two days and is revoked once all machines are installed.",
        duration=OMNI_CALL_DURATION,
        needs=[account],
        natural_key="secret store; token name in Omni",
    )


def _add_inspection(builder: PlanBuilder, machine: Machine, join_step: str) -> str:
    return builder.add(
        step_ids.OMNI_INSPECTION.format(machine.name),
        InspectMachine(
            address=machine.address,
            disks=build_disk_settings(builder, machine),
            talos_version=builder.topology.versions.talos,
        ),
        title=f"Inspect the disks and boot image of {machine.name}",
        why="Omni wipes the install disk whatever it holds, and before 1.13 keeps only the image's kernel arguments.",
        duration=OMNI_CALL_DURATION,
        needs=[join_step],
        reads=(join_step,),
    )


def _build_template(builder: PlanBuilder) -> ClusterTemplate:
    topology = builder.topology
    omni = topology.orchestrator
    # Omni adds the machines and its proxy to the API server's certificate.
    cluster = replace(build_cluster_settings(builder), api_cert_sans=topology.settings.cert_sans)
    # Only another layout is stored, so that a bring-up has the same steps before and after it creates the cluster.
    if get_nearest_minor(builder.omni_layout_version) != get_nearest_minor(topology.versions.talos):
        cluster = replace(cluster, initial_talos_version=builder.omni_layout_version)
    return ClusterTemplate(
        cluster=cluster,
        disk_encryption=bool(omni and omni.disk_encryption),
        backup_every_s=_get_backup_interval_s(topology),
        workers_at_once=omni.workers_at_once if omni and omni.workers_at_once > 1 else 0,
        extensions=SystemExtensions.from_topology(topology),
        classes=_assign_classes(topology),
        nodes={machine.name: _build_node_settings(builder, machine) for machine in topology.machines},
    )


def _get_backup_interval_s(topology: Topology) -> int:
    return int(topology.orchestrator.backup_every) if topology.orchestrator else 0


def _assign_classes(topology: Topology) -> dict[str, str]:
    """Return the group of each worker in a machine class. Control-plane nodes are always listed individually."""
    control_plane = {machine.name for machine in topology.control_plane}
    groups = [group for group in topology.get_components(MachineGroup) if group.technology == "machine-class"]
    # Reversed, so that a machine in several groups gets the first one.
    return {
        name: group.name for group in reversed(groups) for name in group.machines if name not in control_plane
    }


def _build_node_settings(builder: PlanBuilder, machine: Machine) -> PlannedNode:
    node = build_node_settings(builder, machine)
    # EC2 instances boot an installed image, so they have no install disk.
    return replace(node, install_disk="") if machine in builder.cloud_machines else node


def _add_join_wait(builder: PlanBuilder, machine: Machine) -> str:
    launch_steps = (f"aws/{machine.name}",) if machine in builder.cloud_machines else ()
    return builder.add(
        step_ids.OMNI_JOIN.format(machine.name),
        MachineJoined(
            address=machine.address,
            launched_by=list(launch_steps),
            install_disk=_build_node_settings(builder, machine).install_disk,
        ),
        title=f"Wait for {machine.name} to join Omni",
        why="The instance joins Omni at boot, with the join token in its EC2 user data."
        if launch_steps
        else "Boot the machine from Omni media; see `meshlab media`.",
        duration=BOOT_DURATION if launch_steps else INSTALL_DURATION,
        needs=[JOIN_TOKEN_STEP, *builder.get_launch_steps(machine)],
        reads=launch_steps,
        natural_key=f"instance ID in Omni; {machine.address}" if launch_steps else machine.address,
        effects=() if launch_steps else (Effect(machine.name, after=State.BOOTING),),
    )


def _add_etcd_and_mesh_waits(builder: PlanBuilder, *prerequisites: str) -> None:
    """Add waits for the etcd voters and the KubeSpan mesh. Omni's readiness covers neither."""
    machines = builder.topology.machines
    builder.add(
        "talos/etcd-voters",
        WaitForEtcdVoters(control_plane=builder.control_plane, reached_by=["omni/talosconfig"]),
        title=f"Wait for {len(builder.control_plane)} etcd voters",
        why="etcd members join as learners, one at a time. Until promoted to voters, they add no fault tolerance.",
        duration=ETCD_VOTERS_DURATION,
        needs=prerequisites,
        reads=("omni/talosconfig",),
        effects=(Effect("etcd", after=State.UP),),
    )
    if not uses_kubespan(builder):
        return
    builder.add(
        "talos/mesh",
        WaitForMesh(
            machines={machine.name: machine.address for machine in machines}, reached_by=["omni/talosconfig"]
        ),
        title="Wait for the full KubeSpan mesh",
        why=f"Each node needs a WireGuard tunnel to every other node ({len(machines) - 1} per node).",
        duration=MESH_DURATION,
        needs=prerequisites,
        reads=("omni/talosconfig",),
        effects=(Effect("mesh", after=State.UP),),
    )


def add_omni_removal(builder: PlanBuilder) -> None:
    """Add the step that deletes the cluster in Omni, which resets its machines."""
    if builder.mode != "omni":
        return
    prerequisites = [step.id for step in builder.steps]
    skipped_addresses = [
        machine.address for machine in builder.topology.machines if machine.name in builder.left_out
    ]
    builder.add(
        "remove/omni/cluster",
        DeleteOmniCluster(
            left_out=skipped_addresses,
            cloud_addresses=[machine.address for machine in builder.cloud_machines],
        ),
        title=f"Delete the cluster {builder.topology.name} in Omni and wipe its nodes",
        why="Destroys etcd data, cluster keys and system data on every node. User volumes (blockchain data) are kept,"
        " but become unreadable if they are encrypted with Omni's key.",
        duration=RESET_DURATION,
        needs=prerequisites,
        intent="remove",
        natural_key=f"the cluster {builder.topology.name} in Omni",
        effects=tuple(
            Effect(machine.name, during=State.BOOTING, after=State.DOWN)
            for machine in builder.topology.machines
            if machine.name not in builder.left_out
        ),
    )


def describe_omni_leftovers(builder: PlanBuilder) -> list[str]:
    """Return what a destroy that skips Omni may leave behind. Makes no call."""
    if builder.mode != "omni":
        return []
    instances = ", ".join(machine.name for machine in builder.cloud_machines)
    on_premises_names = ", ".join(
        machine.name for machine in builder.topology.machines if machine not in builder.cloud_machines
    )
    leftovers = [f"the cluster {builder.topology.name} in Omni, and its join token if that is still valid"]
    if instances:
        leftovers.append(f"Omni's records of {instances}")
    if on_premises_names:
        leftovers.append(f"the machine config and cluster keys on {on_premises_names}")
    return leftovers


def add_omni_cleanup(builder: PlanBuilder) -> None:
    """Add the steps that revoke the remaining join tokens and remove terminated instances from Omni."""
    if builder.mode != "omni":
        return
    prerequisites = builder.leaf_steps
    builder.add(
        "remove/omni/join-token",
        RemainingJoinTokens(),
        title="Revoke remaining join tokens",
        why="An interrupted bring-up may have left a valid join token.",
        duration=OMNI_CALL_DURATION,
        needs=prerequisites,
        intent="remove",
        natural_key="token name in Omni",
    )
    if builder.cloud_machines:
        builder.add(
            "remove/omni/machines",
            StaleOmniMachines(addresses=[machine.address for machine in builder.cloud_machines]),
            title="Remove the terminated instances from Omni",
            why="Omni would otherwise list the instances as disconnected. Bare-metal machines stay registered.",
            duration=OMNI_CALL_DURATION,
            needs=prerequisites,
            intent="remove",
        )
