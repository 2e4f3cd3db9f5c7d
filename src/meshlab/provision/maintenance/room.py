"""The plan that makes room on a machine whose system volume is full: it boots with an empty one.

Nothing on Talos deletes a file, and that volume does not grow once others lie behind it. Made anew, it has the size
that the machine's configuration gives it by then.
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
    """Gives the plan that empties the system volume of a machine: images, logs, and a master's copy of etcd.

    Where such a plan was begun and is not finished, it is given again.

    Raises
    ------
    UnknownComponent
        The machine is not in the topology.
    CannotPlan
        It would not help, or would lose what is nowhere else; says what to do.
    """
    machine = topology.machine(name)
    return planned(
        topology,
        target,
        f"Wipe EPHEMERAL on {name}",
        lambda draft, situation: _write(draft, situation, machine),
        same=lambda plan: emptied(plan) == name,
    )


def emptied(plan: Plan) -> str:
    """Gives the machine on which a plan makes room; nothing where it is for something else."""
    return next((step.effects[0].component for step in plan if step.operation == "talos.empty"), "")


def insist_on_nothing_to_lose(situation: Situation, name: str) -> None:
    """Refuses to wipe a system volume that holds persistent volumes, as in clusters that others have made.

    Raises
    ------
    CannotPlan
        It does, or the machine does not say.
    """
    if name not in situation.troubles:
        raise CannotPlan(f"{name} is unreachable; check `meshlab status`")
    own = tuple(f"{place}/" for place in situation.troubles[name].used if place != OF_THE_SYSTEM)
    lost = [volume for volume, path in situation.volumes_on(name).items() if not f"{path}/".startswith(own)]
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
        full = [place for place, share in used.items() if share >= FULL]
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
        others = [at for at in (situation.etcd.voters if situation.etcd else ()) if at != machine.address]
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
