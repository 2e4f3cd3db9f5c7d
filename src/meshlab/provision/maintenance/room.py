"""The plan that makes room on a machine whose system volume is full: it boots with an empty one.

Nothing on Talos deletes a file, and that volume does not grow once others lie behind it. Made anew, it has the size
that the machine's configuration gives it by then.
"""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.maintenance.back import control_plane_back, pods_back
from meshlab.provision.maintenance.saving import save_etcd
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.situation import Situation
from meshlab.provision.systems.talos.planned import REBOOT
from meshlab.provision.systems.talos.upkeep.troubles import FULL, OF_THE_SYSTEM

OF_A_WORKLOAD = (
    "what cannot write ends. Prune its data with its own program, or give it a larger disk; delete no file of a"
    " database by hand"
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
        f"Make room on {name}",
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
        raise CannotPlan(f"{name}: no answer. `meshlab status` says what is down")
    own = tuple(f"{place}/" for place in situation.troubles[name].used if place != OF_THE_SYSTEM)
    lost = [volume for volume, path in situation.volumes_on(name).items() if not f"{path}/".startswith(own)]
    if lost:
        raise CannotPlan(
            f"the system volume of {name} would be wiped, and holds the persistent volumes {', '.join(lost)}: move"
            " their data to a user volume first"
        )


def _write(draft: Draft, situation: Situation, machine: Machine) -> None:
    name = machine.name
    insist_on_nothing_to_lose(situation, name)
    used = situation.troubles[name].used
    if used.get(OF_THE_SYSTEM, 0.0) < FULL:
        full = [place for place, share in used.items() if share >= FULL]
        raise CannotPlan(
            f"it is {', '.join(full)} that is full on {name}: {OF_A_WORKLOAD}"
            if full
            else f"no volume of {name} is fuller than {max(used.values(), default=0.0):.0%}"
        )
    if draft.mode == "omni":
        raise CannotPlan(
            f"Omni lets nobody else wipe a volume: `--retire {name}`, then `meshlab apply` takes it in anew"
        )
    settings: dict[str, object] = {"address": machine.address}
    before = []
    if machine.role == "control-plane":
        others = [at for at in (situation.etcd.voters if situation.etcd else ()) if at != machine.address]
        if len(others) < 2:
            raise CannotPlan(
                f"fewer than two other masters vote, so etcd cannot do without the copy on {name}"
            )
        settings |= {"machine": name, "control_plane": others}
        before = [save_etcd(draft, others[0])]
    last = draft.add(
        f"talos/empty-{name}",
        "talos.empty",
        f"Boot {name} with an empty system volume",
        f"It is {used[OF_THE_SYSTEM]:.0%} full. Images are pulled again, a master copies etcd from the others;"
        " what is on user volumes stays.",
        REBOOT,
        *before,
        settings=settings,
        natural_key=f"boot id of {machine.address}",
        preconditions=("the guard finds every quorum safe without it",),
        effects=(Effect(name, during=State.BOOTING),),
        caution="Its logs go, and all that pods keep in folders of the machine: `meshlab incident collect` saves logs.",
    )
    pods_back(draft, machine, control_plane_back(draft, machine, last))
