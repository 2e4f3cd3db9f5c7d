"""Plan freeing disk space on a node by wiping its full EPHEMERAL volume.

Talos has no API to delete files, and EPHEMERAL cannot grow once other partitions follow it. The recreated
volume gets the size in the current machine config.
"""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import machine_recovered, record_workloads
from meshlab.provision.maintenance.snapshots import save_etcd
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.systems.talos.maintenance.node_health import FULL, OF_THE_SYSTEM
from meshlab.provision.systems.talos.steps import REBOOT

OF_A_WORKLOAD = (
    "the workload will crash when it cannot write. Prune its data with its own tools or use a larger disk; never"
    " delete database files manually"
)


def plan_room(topology: Topology, target: Target, name: str) -> Plan:
    """Plan wiping a machine's images, logs and any etcd data, or return the unfinished plan for this.

    Raises
    ------
    UnknownComponent
        The machine is not in the topology.
    CannotPlan
        A wipe would not help, or would destroy data that has no replica.
    """
    machine = topology.machine(name)
    return planned(
        topology,
        target,
        f"Wipe EPHEMERAL on {name}",
        lambda draft, observed: _write(draft, observed, machine),
        same=lambda plan: emptied(plan) == name,
    )


def emptied(plan: Plan) -> str:
    """Return the machine whose EPHEMERAL volume a plan wipes; empty for other plans."""
    return next((step.effects[0].component for step in plan if step.operation == "talos.empty"), "")


def insist_on_nothing_to_lose(situation: Situation, name: str) -> None:
    """Raise `CannotPlan` if a node is unreachable or has PersistentVolumes on EPHEMERAL, as imported clusters may."""
    if name not in situation.troubles:
        raise CannotPlan(f"{name} is unreachable; check `meshlab status`")
    user_mounts = tuple(f"{mount}/" for mount in situation.troubles[name].used if mount != OF_THE_SYSTEM)
    lost = [
        volume
        for volume, path in situation.volumes_on(name).items()
        if not f"{path}/".startswith(user_mounts)
    ]
    if lost:
        raise CannotPlan(
            f"wiping EPHEMERAL on {name} would destroy the PersistentVolumes {', '.join(lost)}: move their data to a"
            " user volume first"
        )


def _write(draft: Draft, situation: Situation, machine: Machine) -> None:
    name = machine.name
    insist_on_nothing_to_lose(situation, name)
    used = situation.troubles[name].used
    if used.get(OF_THE_SYSTEM, 0.0) < FULL:
        full = [mount for mount, fraction in used.items() if fraction >= FULL]
        raise CannotPlan(
            f"{', '.join(full)} is full on {name}, not EPHEMERAL: {OF_A_WORKLOAD}"
            if full
            else f"no wipe is needed: the fullest volume on {name} is at {max(used.values(), default=0.0):.0%}"
        )
    if draft.mode == "omni":
        raise CannotPlan(
            f"only Omni can wipe this node: use `--retire {name}`, then `meshlab apply` to rejoin it"
        )
    settings: dict[str, object] = {"address": machine.address}
    before = []
    if machine.role == "control-plane":
        voters = situation.etcd.voters if situation.etcd else ()
        others = [address for address in voters if address != machine.address]
        if len(others) < 2:
            raise CannotPlan(
                f"cannot wipe etcd data on {name}: fewer than two other voters would remain in etcd"
            )
        settings |= {"machine": name, "control_plane": others}
        before = [save_etcd(draft, others[0])]
    last = draft.add(
        f"talos/empty-{name}",
        "talos.empty",
        f"Wipe EPHEMERAL{', including etcd data,' if before else ''} on {name} and reboot",
        f"The volume is {used[OF_THE_SYSTEM]:.0%} full. Images are pulled again and any etcd data is resynced from"
        " peers. User volumes are kept.",
        REBOOT,
        record_workloads(draft, [machine], *before, repair=True),
        settings=settings,
        natural_key=f"boot ID of {machine.address}",
        preconditions=("etcd and Vault keep quorum without this node",),
        effects=(Effect(name, during=State.BOOTING),),
        caution="Destroys all logs and pod data outside user volumes. `meshlab incident collect` saves the logs.",
    )
    machine_recovered(draft, machine, last, alone=True)
