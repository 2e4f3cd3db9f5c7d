"""Plan a rolling reboot of machines."""

from collections.abc import Sequence
from dataclasses import replace

from meshlab.live.target import Target
from meshlab.model import InputError, Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import (
    add_control_plane_waits,
    add_drain_step,
    add_machine_wait,
    add_recovery_waits,
    add_vault_and_chain_recovery,
    add_workload_baseline,
    drains_nodes,
    explain_skipped_drain,
)
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.talos.maintenance.node_health import WaitForClockSync
from meshlab.provision.systems.talos.rebooting import (
    RebootMachine,
)
from meshlab.provision.systems.talos.steps import REBOOT_DURATION


def plan_reboot(
    topology: Topology,
    target: Target,
    machines: Sequence[str],
    *,
    fresh: bool = False,
    drain: bool | None = None,
) -> Plan:
    """Plan rebooting machines one at a time, or return the unfinished plan with the same reboots.

    After each machine, the run waits for etcd and the Node, unseals Vault, and waits for the machine's workloads.

    Parameters
    ----------
    fresh
        Create a new plan even if an unfinished one exists.
    drain
        Evict each node's pods first, within their disruption budgets, and uncordon it afterwards. By default,
        a node is drained if Kubernetes is bound and the Node is Ready.

    Raises
    ------
    UnknownComponent
        A machine is not in the topology.
    InputError
        A machine is listed twice.
    """
    for number, name in enumerate(machines):
        if name in machines[:number]:
            raise InputError.single("--reboot", f"{name} is listed twice", "list each machine once")

    selected_machines = [topology.machine(name) for name in machines]
    is_only_machine = len(selected_machines) == 1

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        if is_only_machine and not drain and observed.only_talos_is_bound:
            machine = selected_machines[0]
            _add_talos_only_reboot(builder, machine, explain_skipped_drain(observed, machine, drain))
        else:
            prerequisites: list[str] = []
            for machine in selected_machines:
                caution = explain_skipped_drain(observed, machine, drain)
                drained = not caution
                last_step = add_workload_baseline(
                    builder, [machine], *prerequisites, repair=is_only_machine and not drained
                )
                if drained:
                    last_step = add_drain_step(builder, machine, last_step)
                reboot = add_reboot_step(builder, machine, [last_step], caution)
                prerequisites = [
                    add_recovery_waits(
                        builder, machine, reboot, is_only_machine=is_only_machine, drained=drained
                    )
                ]

    def matches_request(plan: Plan) -> bool:
        """Compare only the reboots, because plans of earlier releases have fewer waits."""
        reboots = [step for step in plan if step.runs(RebootMachine)]
        expected = PlanBuilder(topology, target)
        for machine in selected_machines:
            add_reboot_step(expected, machine, ())
        is_parallel = len({step.needs for step in reboots}) == 1
        planned_work = [replace(step, needs=()).work for step in reboots]
        return (
            planned_work == [step.work for step in expected.steps]
            and is_parallel == is_only_machine
            and drain in (None, drains_nodes(plan))
            and not any(step.runs(WaitForClockSync) for step in plan)
        )

    return build_plan(
        topology, target, f"Reboot {', '.join(machines)}", add_steps, matches=matches_request, fresh=fresh
    )


def _add_talos_only_reboot(builder: PlanBuilder, machine: Machine, caution: str) -> None:
    # Without a Kubernetes client, the waits for the Node and its workloads are omitted.
    last_step = add_control_plane_waits(builder, machine, add_reboot_step(builder, machine, (), caution))
    add_vault_and_chain_recovery(
        builder,
        machine,
        add_machine_wait(builder, machine, last_step, is_only_machine=True, kubernetes=False),
    )


def get_rebooted_machines(plan: Plan) -> list[str]:
    """Return the machines that a plan reboots, in the requested order."""
    return [effect.component for step in plan if step.runs(RebootMachine) for effect in step.effects]


def add_reboot_step(
    builder: PlanBuilder, machine: Machine, prerequisites: Sequence[str], caution: str = ""
) -> str:
    name = machine.name
    return builder.add(
        f"talos/reboot-{name}",
        RebootMachine(address=machine.address),
        title=f"Reboot {name}",
        why="The node's pods are down during the reboot; a Vault pod with Shamir keys restarts sealed.",
        duration=REBOOT_DURATION,
        needs=prerequisites,
        natural_key=f"boot ID of {machine.address}",
        preconditions=("etcd and Vault keep quorum without this node",),
        effects=(Effect(name, during=State.BOOTING),),
        caution=caution,
    )
