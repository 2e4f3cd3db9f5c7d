"""Plan reboots that fix clock skew. Talos has no API to set the clock, but synchronises it at boot."""

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.reboot import add_reboot_step
from meshlab.provision.maintenance.rejoin_waits import (
    CALL_DURATION,
    add_drain_step,
    add_recovery_waits,
    add_workload_baseline,
    drains_nodes,
    explain_skipped_drain,
)
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.talos.maintenance.node_health import WaitForClockSync

NTP_HINT = "Check that the spec's `time-servers` are applied and reachable on UDP 123."


def plan_clock_sync(topology: Topology, target: Target, *, drain: bool | None = None) -> Plan:
    """Plan rebooting each machine with clock skew and checking its clock, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        No clock is known to be skewed. The message names the nodes that could not be checked.
    """
    return build_plan(
        topology,
        target,
        f"Resynchronise the clocks of {topology.name}",
        lambda builder, observed: _add_steps(builder, observed, drain),
        matches=lambda plan: is_clock_sync_plan(plan) and drain in (None, drains_nodes(plan)),
    )


def is_clock_sync_plan(plan: Plan) -> bool:
    return any(step.runs(WaitForClockSync) for step in plan)


def _add_steps(builder: PlanBuilder, observed: ObservedState, drain: bool | None) -> None:
    health = observed.node_health
    last_steps = list[str]()
    for machine in builder.topology.machines:
        if machine.name in health and health[machine.name].has_clock_skew:
            last_step = add_workload_baseline(builder, [machine], *last_steps, repair=True)
            caution = explain_skipped_drain(observed, machine, drain)
            if not caution:
                last_step = add_drain_step(builder, machine, last_step)
            sync_step = builder.add(
                f"talos/clock-{machine.name}",
                WaitForClockSync(address=machine.address),
                title=f"Wait for the clock of {machine.name} to synchronise",
                why=f"The clock is {health[machine.name].clock_description}, which affects leases and certificates."
                " Talos sets it at boot.",
                duration=CALL_DURATION,
                needs=[add_reboot_step(builder, machine, [last_step], caution)],
            )
            last_steps = [add_recovery_waits(builder, machine, sync_step, drained=not caution)]
    if last_steps:
        return
    if without_ntp := [name for name, report in health.items() if report.clock_offset_s is None]:
        raise CannotPlan(
            f"{', '.join(without_ntp)}: NTP is unreachable, so rebooting cannot fix the clock. {NTP_HINT}"
        )
    unreachable = [machine.name for machine in builder.topology.machines if machine.name not in health]
    unknown = f"; unreachable: {', '.join(unreachable)}" if unreachable else ""
    raise CannotPlan(f"nothing to fix: the clocks of {len(health)} nodes are accurate to one second{unknown}")
