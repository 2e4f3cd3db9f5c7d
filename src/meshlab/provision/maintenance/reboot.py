"""The plan that reboots machines."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from meshlab.live.target import Target
from meshlab.model import InputError, Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import (
    control_plane_back,
    machine_ready,
    machine_recovered,
    pods_back,
    record_workloads,
    workloads_recovered,
)
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.systems.talos.steps import REBOOT


def plan_reboot(
    topology: Topology, target: Target, machines: Sequence[str], *, at_once: bool = False, fresh: bool = False
) -> Plan:
    """Gives the plan that reboots machines, one after the other, and brings back what a reboot leaves undone.

    After each machine, the run waits for etcd, the Node, Vault and the workloads that the machine ran.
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

    selected = [topology.machine(name) for name in machines]
    alone = len(selected) == 1

    def write(draft: Draft, situation: Situation) -> None:
        if alone and _only_talos_is_bound(situation):
            _without_kubernetes(draft, selected[0])
        elif at_once and not alone:
            _together(draft, selected)
        else:
            before: list[str] = []
            for machine in selected:
                recorded = record_workloads(draft, [machine], *before, repair=alone)
                before = [
                    machine_recovered(draft, machine, reboot_step(draft, machine, [recorded]), alone=alone)
                ]

    def same(plan: Plan) -> bool:
        """Compare only the reboots, because plans of earlier releases have fewer waits."""
        reboots = [step for step in plan if step.operation == "talos.reboot"]
        wanted = Draft(topology, target)
        for machine in selected:
            reboot_step(wanted, machine, ())
        together = len({step.needs for step in reboots}) == 1
        return (
            [replace(step, needs=()).work for step in reboots] == [step.work for step in wanted.steps]
            and together == (at_once or alone)
            and not any(step.operation == "talos.clock" for step in plan)
        )

    return planned(topology, target, f"Reboot {', '.join(machines)}", write, same=same, fresh=fresh)


def _only_talos_is_bound(situation: Situation) -> bool:
    if situation.context.target.clients is None:
        return False
    systems = situation.context.connections.systems
    return "talos" in systems and "kubernetes" not in systems


def _without_kubernetes(draft: Draft, machine: Machine) -> None:
    last = control_plane_back(draft, machine, reboot_step(draft, machine, ()))
    pods_back(draft, machine, machine_ready(draft, machine, last, alone=True, kubernetes=False))


def _together(draft: Draft, machines: Sequence[Machine]) -> None:
    recorded = record_workloads(draft, machines, repair=True)
    ends: list[str] = []
    for machine in machines:
        last = control_plane_back(draft, machine, reboot_step(draft, machine, [recorded]))
        ends += pods_back(draft, machine, machine_ready(draft, machine, last))
    workloads_recovered(draft, machines, *ends)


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
