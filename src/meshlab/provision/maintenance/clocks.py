"""The plan that sets clocks right: Talos has no call for that, and asks its time server first thing at a boot."""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.back import control_plane_back, pods_back
from meshlab.provision.maintenance.reboot import reboot_step
from meshlab.provision.maintenance.retire import CALL
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import planned
from meshlab.provision.situation import Situation

WAY_TO_THE_TIME = (
    "Does UDP 123 lead from there to the `time-servers` of the spec, and has `apply` given them these?"
)


def plan_clocks(topology: Topology, target: Target) -> Plan:
    """Gives the plan that reboots each machine whose clock is off, and sees that it is right afterwards.

    Where such a plan was begun and is not finished, it is given again.

    Raises
    ------
    CannotPlan
        No clock is known to be off; says of which nothing is known.
    """
    return planned(topology, target, f"Set the clocks of {topology.name}", _write, same=mends_clocks)


def mends_clocks(plan: Plan) -> bool:
    """Says whether this is what a plan is for."""
    return any(step.operation == "talos.clock" for step in plan)


def _write(draft: Draft, situation: Situation) -> None:
    told, ends = situation.troubles, list[str]()
    for machine in draft.topology.machines:
        if machine.name in told and told[machine.name].clock_is_off:
            right = draft.add(
                f"talos/clock-{machine.name}",
                "talos.clock",
                f"Wait until the clock of {machine.name} is right",
                f"It is {told[machine.name].clock}, and leases and certificates go by it. Talos sets it as it boots.",
                CALL,
                reboot_step(draft, machine, ends),
                settings={"address": machine.address},
            )
            ends = pods_back(draft, machine, control_plane_back(draft, machine, right))
    if ends:
        return
    if cut_off := [name for name, one in told.items() if one.ahead is None]:
        raise CannotPlan(
            f"{', '.join(cut_off)}: no time server answers, so no boot would help. {WAY_TO_THE_TIME}"
        )
    silent = [machine.name for machine in draft.topology.machines if machine.name not in told]
    unknown = f"; {', '.join(silent)}: no answer" if silent else ""
    raise CannotPlan(f"the clocks of {len(told)} machines are right to the second{unknown}")
