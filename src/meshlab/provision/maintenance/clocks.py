"""Plan reboots that fix clock skew. Talos has no API to set the clock, but synchronises it at boot."""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.reboot import reboot_step
from meshlab.provision.maintenance.rejoin_waits import machine_recovered, record_workloads
from meshlab.provision.maintenance.retire import CALL
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import planned

WAY_TO_THE_TIME = "Check that the spec's `time-servers` are applied and reachable on UDP 123."


def plan_clocks(topology: Topology, target: Target) -> Plan:
    """Plan rebooting each machine with clock skew and checking its clock, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        No clock is known to be skewed. The message names the nodes that could not be checked.
    """
    return planned(
        topology, target, f"Resynchronise the clocks of {topology.name}", _write, same=mends_clocks
    )


def mends_clocks(plan: Plan) -> bool:
    return any(step.operation == "talos.clock" for step in plan)


def _write(draft: Draft, situation: Situation) -> None:
    health = situation.troubles
    last_steps = list[str]()
    for machine in draft.topology.machines:
        if machine.name in health and health[machine.name].clock_is_off:
            recorded = record_workloads(draft, [machine], *last_steps, repair=True)
            synced = draft.add(
                f"talos/clock-{machine.name}",
                "talos.clock",
                f"Wait for the clock of {machine.name} to synchronise",
                f"The clock is {health[machine.name].clock}, which affects leases and certificates. Talos sets it at"
                " boot.",
                CALL,
                reboot_step(draft, machine, [recorded]),
                settings={"address": machine.address},
            )
            last_steps = [machine_recovered(draft, machine, synced)]
    if last_steps:
        return
    if without_ntp := [name for name, report in health.items() if report.ahead is None]:
        raise CannotPlan(
            f"{', '.join(without_ntp)}: NTP is unreachable, so rebooting cannot fix the clock. {WAY_TO_THE_TIME}"
        )
    unreachable = [machine.name for machine in draft.topology.machines if machine.name not in health]
    unknown = f"; unreachable: {', '.join(unreachable)}" if unreachable else ""
    raise CannotPlan(f"nothing to fix: the clocks of {len(health)} nodes are accurate to one second{unknown}")
