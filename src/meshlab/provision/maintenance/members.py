"""The plan that makes etcd's members the masters of the spec again: who is gone leaves, who has no vote joins anew.

Talos promotes a learner by itself as soon as it has caught up, and has no call for it. One that stays a learner, and a
master that was removed while it ran, join again with an empty disk (etcd.io, "Runtime reconfiguration").
"""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import (
    control_plane_back,
    machine_ready,
    pods_back,
    record_workloads,
    workloads_recovered,
)
from meshlab.provision.maintenance.retire import CALL
from meshlab.provision.maintenance.room import insist_on_nothing_to_lose
from meshlab.provision.maintenance.snapshots import save_etcd
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.systems.talos.calls import Roll, Stranger, answers
from meshlab.provision.systems.talos.steps import REBOOT, VOTERS

_STRANGER = "etcd/stranger-"


def plan_members(topology: Topology, target: Target) -> Plan:
    """Gives the plan that takes members out of etcd that are no master, and lets masters without a vote join anew.

    Where such a plan was begun and is not finished, it is given again.

    Raises
    ------
    CannotPlan
        All is as it should be, or another plan is the right one; says which.
    """
    return planned(topology, target, f"Repair etcd membership in {topology.name}", _write, same=mends_members)


def mends_members(plan: Plan) -> bool:
    """Says whether this is what a plan is for."""
    return any(step.operation == "talos.rejoin" or step.id.startswith(_STRANGER) for step in plan)


def _write(draft: Draft, situation: Situation) -> None:
    roll = situation.etcd
    if roll is None:
        raise CannotPlan("cannot change etcd membership without quorum: use `--recover etcd`")
    voteless = [master for master in draft.topology.control_plane if master.address not in roll.voters]
    _insist(draft, situation, roll, voteless)
    last = save_etcd(draft, roll.serving)
    for stranger in roll.strangers:
        last = _taken_out(draft, roll, stranger, last)
    # The workloads are awaited once, at the end: the waits for etcd and Vault need all these nodes.
    ends = [record_workloads(draft, voteless, last, repair=True) if voteless else last]
    for master in voteless:
        ends = [machine_ready(draft, master, _joined(draft, roll, master, ends))]
    if not voteless:
        why = "Confirms that the remaining etcd members agree on the member list."
        title = f"Wait for {len(roll.voters)} etcd voters"
        group = {"control_plane": draft.control_plane}
        draft.add("talos/etcd-voters", "talos.etcd-voters", title, why, VOTERS, last, settings=group)
    for master in voteless:
        ends = pods_back(draft, master, control_plane_back(draft, master, ends[0]))
    if voteless:
        workloads_recovered(draft, voteless, *ends)


def _insist(draft: Draft, situation: Situation, roll: Roll, voteless: Sequence[Machine]) -> None:
    if not (roll.strangers or voteless):
        raise CannotPlan(f"nothing to repair: etcd's {len(roll.voters)} members match the spec and all vote")
    if draft.mode == "omni":
        raise CannotPlan(
            "Omni manages etcd membership and removes unknown members within minutes. To wipe and rejoin a"
            " non-voting control-plane node, `--retire` it, then run `meshlab apply`"
        )
    if silent := [master.name for master in draft.topology.control_plane if master.name in situation.silent]:
        raise CannotPlan(
            f"{', '.join(silent)}: unreachable. First restore or replace the node with `meshlab apply`, or remove it"
            " with `--retire`"
        )
    for master in voteless:
        insist_on_nothing_to_lose(situation, master.name)
    for stranger in roll.strangers:
        if not stranger.learner and answers(situation.context, stranger.address, maintenance=False):
            raise CannotPlan(
                f"{stranger.name} at {stranger.address} is a running etcd voter that is not in the spec: add it to"
                " the spec, then use `--retire` if you want to remove it"
            )


def _taken_out(draft: Draft, roll: Roll, stranger: Stranger, before: str) -> str:
    return draft.add(
        f"{_STRANGER}{stranger.id}",
        "talos.member",
        f"Remove etcd member {stranger.name}",
        "etcd allows one learner at a time, so this stale learner blocks control-plane nodes from joining."
        if stranger.learner
        else "This etcd member is unreachable and not in the spec, but still counts towards quorum.",
        CALL,
        before,
        system="talos",
        intent="remove",
        settings={"member": stranger.id, "control_plane": list(roll.voters)},
        natural_key=f"etcd member {stranger.id}",
    )


def _joined(draft: Draft, roll: Roll, master: Machine, before: Sequence[str]) -> str:
    return draft.add(
        f"etcd/rejoin-{master.name}",
        "talos.rejoin",
        f"Wipe etcd data on {master.name} and rejoin it",
        "Wipes EPHEMERAL (etcd data, images, logs) on this non-voting node and reboots it. User volumes are kept.",
        REBOOT,
        *before,
        system="talos",
        settings={"machine": master.name, "address": master.address, "control_plane": list(roll.voters)},
        preconditions=("etcd has quorum without this node",),
        effects=(Effect(master.name, during=State.BOOTING),),
        caution="A node that has just started joining etcd is also a learner and needs no repair."
        if master.address in roll.members
        else "",
    )
