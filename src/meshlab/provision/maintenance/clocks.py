"""The plan that sets clocks right: Talos has no call for that, and asks its time server first thing at a boot."""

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
    """Gives the plan that reboots each machine whose clock is off, and sees that it is right afterwards.

    Where such a plan was begun and is not finished, it is given again.

    Raises
    ------
    CannotPlan
        No clock is known to be off; says of which nothing is known.
    """
    return planned(
        topology, target, f"Resynchronise the clocks of {topology.name}", _write, same=mends_clocks
    )


def mends_clocks(plan: Plan) -> bool:
    """Says whether this is what a plan is for."""
    return any(step.operation == "talos.clock" for step in plan)


def _write(draft: Draft, situation: Situation) -> None:
    told = situation.troubles
    ends = list[str]()
    for machine in draft.topology.machines:
        if machine.name in told and told[machine.name].clock_is_off:
            recorded = record_workloads(draft, [machine], *ends, repair=True)
            right = draft.add(
                f"talos/clock-{machine.name}",
                "talos.clock",
                f"Wait for the clock of {machine.name} to synchronise",
                f"The clock is {told[machine.name].clock}, which affects leases and certificates. Talos sets it at"
                " boot.",
                CALL,
                reboot_step(draft, machine, [recorded]),
                settings={"address": machine.address},
            )
            ends = [machine_recovered(draft, machine, right)]
    if ends:
        return
    if cut_off := [name for name, one in told.items() if one.ahead is None]:
        raise CannotPlan(
            f"{', '.join(cut_off)}: NTP is unreachable, so rebooting cannot fix the clock. {WAY_TO_THE_TIME}"
        )
    silent = [machine.name for machine in draft.topology.machines if machine.name not in told]
    unknown = f"; unreachable: {', '.join(silent)}" if silent else ""
    raise CannotPlan(f"nothing to fix: the clocks of {len(told)} nodes are accurate to one second{unknown}")
