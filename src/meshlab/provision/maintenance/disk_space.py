"""Plan freeing disk space on a node by wiping its full EPHEMERAL volume.

Talos has no API to delete files, and EPHEMERAL cannot grow once other partitions follow it. The recreated
volume gets the size in the current machine config.
"""

from meshlab.live.talos.system_volumes import RUNTIME_MOUNTS
from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import (
    add_drain_step,
    add_recovery_waits,
    add_workload_baseline,
    drains_nodes,
    explain_skipped_drain,
)
from meshlab.provision.maintenance.snapshots import add_etcd_snapshot
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.talos.maintenance.node_health import (
    VOLUME_FULL_THRESHOLD,
    WipeEphemeral,
)
from meshlab.provision.systems.talos.steps import REBOOT_DURATION

USER_VOLUME_FULL_HINT = (
    "the workload will crash when it cannot write. Prune its data with its own tools or use a larger disk; never"
    " delete database files manually"
)


def plan_ephemeral_wipe(topology: Topology, target: Target, name: str, *, drain: bool | None = None) -> Plan:
    """Plan wiping a machine's images, logs and any etcd data, or return the unfinished plan for this.

    Raises
    ------
    UnknownComponent
        The machine is not in the topology.
    CannotPlan
        A wipe would not help, or etcd cannot spare the member.
    """
    machine = topology.machine(name)
    return build_plan(
        topology,
        target,
        f"Wipe EPHEMERAL on {name}",
        lambda builder, observed: _add_steps(builder, observed, machine, drain),
        matches=lambda plan: get_wiped_machine(plan) == name and drain in (None, drains_nodes(plan)),
    )


def get_wiped_machine(plan: Plan) -> str:
    """Return the machine whose EPHEMERAL volume a plan wipes; empty for other plans."""
    return next((step.effects[0].component for step in plan if step.runs(WipeEphemeral)), "")


def _explain_omni_wipe(topology: Topology, name: str) -> str:
    hosted = [workload.name for workload in topology.workloads if name in workload.machines]
    if not hosted:
        return f"only Omni can wipe this node: use `--retire {name}`, then `meshlab apply` to rejoin it"
    return (
        f"only Omni can wipe {name}, by removing it from the cluster, which can lose the data of {', '.join(hosted)}."
        f" Find what fills the volume with `talosctl -n {topology.machine(name).address} usage -d 3 /var`, and delete"
        f" those pods or files. `--reboot {name}` drains the node, which frees its pods' logs and emptyDir volumes"
    )


def _add_steps(builder: PlanBuilder, observed: ObservedState, machine: Machine, drain: bool | None) -> None:
    name = machine.name
    if name not in observed.node_health:
        raise CannotPlan(f"{name} is unreachable; check `meshlab status`")
    usage = observed.node_health[name].volume_usage
    if not usage:
        raise CannotPlan(f"the disk usage of {name} is unknown; check `talosctl -n {machine.address} mounts`")
    fullest = max(RUNTIME_MOUNTS, key=lambda mount: usage.get(mount, 0.0))
    if usage.get(fullest, 0.0) < VOLUME_FULL_THRESHOLD:
        full_mounts = [mount for mount, fraction in usage.items() if fraction >= VOLUME_FULL_THRESHOLD]
        raise CannotPlan(
            f"{', '.join(full_mounts)} is full on {name}, not EPHEMERAL: {USER_VOLUME_FULL_HINT}"
            if full_mounts
            else f"no wipe is needed: the fullest volume on {name} is at {max(usage.values()):.0%}"
        )
    if builder.mode == "omni":
        raise CannotPlan(_explain_omni_wipe(builder.topology, name))
    wipe = WipeEphemeral(address=machine.address)
    prerequisites = []
    if machine.role == "control-plane":
        voters = observed.etcd.voters if observed.etcd else ()
        other_voters = [address for address in voters if address != machine.address]
        if len(other_voters) < 2:
            raise CannotPlan(
                f"cannot wipe etcd data on {name}: fewer than two other voters would remain in etcd"
            )
        wipe = WipeEphemeral(address=machine.address, machine=name, control_plane=other_voters)
        prerequisites = [add_etcd_snapshot(builder, other_voters[0])]
    last_step = add_workload_baseline(builder, [machine], *prerequisites, repair=True)
    drain_caution = explain_skipped_drain(observed, machine, drain)
    if not drain_caution:
        last_step = add_drain_step(builder, machine, last_step)
    wipe_step = builder.add(
        f"talos/empty-{name}",
        wipe,
        title=f"Wipe EPHEMERAL{', including etcd data,' if prerequisites else ''} on {name} and reboot",
        why=f"{fullest} is {usage[fullest]:.0%} full. Images are pulled again and any etcd data is resynced from"
        " peers. User volumes on other partitions are kept.",
        duration=REBOOT_DURATION,
        needs=[last_step],
        natural_key=f"boot ID of {machine.address}",
        preconditions=("etcd and Vault keep quorum without this node",),
        effects=(Effect(name, during=State.BOOTING),),
        caution="Destroys all logs and pod data outside user volumes. `meshlab incident collect` saves the logs."
        + (drain_caution and f" Also, {drain_caution}."),
    )
    add_recovery_waits(builder, machine, wipe_step, is_only_machine=True, drained=not drain_caution)
