"""The plan that reboots machines."""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.live.target import Target
from meshlab.model import InputError, Machine, State, Topology
from meshlab.provision.maintenance.back import control_plane_back, pods_back
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.situation import Situation
from meshlab.provision.systems.talos.planned import REBOOT


def plan_reboot(
    topology: Topology, target: Target, machines: Sequence[str], *, at_once: bool = False, fresh: bool = False
) -> Plan:
    """Gives the plan that reboots machines, one after the other, and brings back what a reboot leaves undone.

    After each machine: etcd has all its voters again, Vault's pods are unsealed and vote, chain nodes serve.
    Where a run of the very same steps was begun and is not finished, its plan is given again.

    Parameters
    ----------
    at_once
        All side by side; the guard refuses that where it would cost a quorum.
    fresh
        Make a new plan although one is open.

    Raises
    ------
    UnknownComponent
        A machine is not in the topology.
    InputError
        A machine is named twice.
    """
    for number, name in enumerate(machines):
        if name in machines[:number]:
            raise InputError.single("--reboot", f"{name} is listed twice", "list each machine once")

    def write(draft: Draft, _: Situation) -> None:
        before: list[str] = []
        for name in machines:
            machine = topology.machine(name)
            last = reboot_step(draft, machine, () if at_once else before)
            before = pods_back(draft, machine, control_plane_back(draft, machine, last))

    return planned(topology, target, f"Reboot {', '.join(machines)}", write, fresh=fresh)


def rebooted(plan: Plan) -> list[str]:
    """Gives the machines that a plan reboots, in the order in which they were named."""
    return [effect.component for step in plan if step.operation == "talos.reboot" for effect in step.effects]


def reboot_step(draft: Draft, machine: Machine, before: Sequence[str]) -> str:
    """Adds the step that reboots one machine."""
    name = machine.name
    return draft.add(
        f"talos/reboot-{name}",
        "talos.reboot",
        f"Reboot {name}",
        "The node's pods are down during the reboot; a Vault pod with Shamir keys restarts sealed.",
        REBOOT,
        *before,
        settings={"address": machine.address},
        natural_key=f"boot ID of {machine.address}",
        preconditions=("etcd and Vault keep quorum without this node",),
        effects=(Effect(name, during=State.BOOTING),),
    )
