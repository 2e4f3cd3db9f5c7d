"""The plan that makes etcd's members the masters of the spec again: who is gone leaves, who has no vote joins anew.

Talos promotes a learner by itself as soon as it has caught up, and has no call for it. One that stays a learner, and a
master that was removed while it ran, join again with an empty disk (etcd.io, "Runtime reconfiguration").
"""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.maintenance.back import control_plane_back, pods_back
from meshlab.provision.maintenance.retire import CALL
from meshlab.provision.maintenance.room import insist_on_nothing_to_lose
from meshlab.provision.maintenance.saving import save_etcd
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.situation import Situation
from meshlab.provision.systems.talos.calls import Roll, Stranger, answers
from meshlab.provision.systems.talos.planned import REBOOT, VOTERS

_STRANGER = "etcd/stranger-"


def plan_members(topology: Topology, target: Target) -> Plan:
    """Gives the plan that takes members out of etcd that are no master, and lets masters without a vote join anew.

    Where such a plan was begun and is not finished, it is given again.

    Raises
    ------
    CannotPlan
        All is as it should be, or another plan is the right one; says which.
    """
    return planned(
        topology, target, f"Mend the members of etcd of {topology.name}", _write, same=mends_members
    )


def mends_members(plan: Plan) -> bool:
    """Says whether this is what a plan is for."""
    return any(step.operation == "talos.rejoin" or step.id.startswith(_STRANGER) for step in plan)


def _write(draft: Draft, situation: Situation) -> None:
    roll = situation.etcd
    if roll is None:
        raise CannotPlan(
            "etcd has no quorum, so it cannot change its members: `--recover etcd` says what is left"
        )
    voteless = [master for master in draft.topology.control_plane if master.address not in roll.voters]
    _insist(draft, situation, roll, voteless)
    last = save_etcd(draft, roll.serving)
    for stranger in roll.strangers:
        last = _taken_out(draft, roll, stranger, last)
    ends = [last]
    for master in voteless:
        ends = [_joined(draft, roll, master, ends)]
    if not voteless:
        why = "Those that are left agree on who they are."
        title, group = f"Wait for {len(roll.voters)} etcd voters", {"control_plane": draft.control_plane}
        draft.add("talos/etcd-voters", "talos.etcd-voters", title, why, VOTERS, last, settings=group)
    for master in voteless:
        ends = pods_back(draft, master, control_plane_back(draft, master, ends[0]))


def _insist(draft: Draft, situation: Situation, roll: Roll, voteless: Sequence[Machine]) -> None:
    if not (roll.strangers or voteless):
        raise CannotPlan(f"etcd's members are the {len(roll.voters)} masters of the spec, and all vote")
    if draft.mode == "omni":
        raise CannotPlan(
            "Omni keeps etcd's members: it takes one that is no machine of the cluster out within minutes. A master"
            " without a vote it wipes and takes in again: `--retire` it, then `meshlab apply`"
        )
    if silent := [master.name for master in draft.topology.control_plane if master.name in situation.silent]:
        raise CannotPlan(
            f"{', '.join(silent)}: no answer. `meshlab apply` brings a master back or replaces it, and `--retire` takes"
            " it out: that comes first"
        )
    for master in voteless:
        insist_on_nothing_to_lose(situation, master.name)
    for stranger in roll.strangers:
        if not stranger.learner and answers(situation.context, stranger.address, maintenance=False):
            raise CannotPlan(
                f"{stranger.name} at {stranger.address} votes, answers, and is not in the spec: write it there, and"
                " `--retire` it if it is to go"
            )


def _taken_out(draft: Draft, roll: Roll, stranger: Stranger, before: str) -> str:
    return draft.add(
        f"{_STRANGER}{stranger.id}",
        "talos.member",
        f"Take {stranger.name} out of etcd's members",
        "etcd takes one learner at a time: while this one is there, no master can join."
        if stranger.learner
        else "It is no master and does not answer, and still counts for the quorum.",
        CALL,
        before,
        system="talos",
        intent="remove",
        settings={"member": stranger.id, "control_plane": list(roll.voters)},
        natural_key=f"the member {stranger.id}",
    )


def _joined(draft: Draft, roll: Roll, master: Machine, before: Sequence[str]) -> str:
    return draft.add(
        f"etcd/rejoin-{master.name}",
        "talos.rejoin",
        f"Let etcd on {master.name} join anew",
        "It has no vote, so nothing counts that it alone holds. The machine reboots; what is on user volumes stays.",
        REBOOT,
        *before,
        system="talos",
        settings={"machine": master.name, "address": master.address, "control_plane": list(roll.voters)},
        preconditions=("the others have a quorum without it",),
        effects=(Effect(master.name, during=State.BOOTING),),
        caution="A master that has only just begun to join is a learner too, and needs none of this."
        if master.address in roll.members
        else "",
    )
