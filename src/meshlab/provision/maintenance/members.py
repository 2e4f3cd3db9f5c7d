"""Plan an etcd membership repair: remove unknown members and rejoin non-voting control-plane nodes.

Talos promotes a learner once it has caught up, and has no API to force this. A stuck learner, or a node that
was removed while running, must rejoin with empty data (etcd.io, "Runtime reconfiguration").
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
    """Plan making etcd's voters match the spec's control plane, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        Nothing needs repair, or a different command is needed. The message names it.
    """
    return planned(topology, target, f"Repair etcd membership in {topology.name}", _write, same=mends_members)


def mends_members(plan: Plan) -> bool:
    return any(step.operation == "talos.rejoin" or step.id.startswith(_STRANGER) for step in plan)


def _write(draft: Draft, situation: Situation) -> None:
    membership = situation.etcd
    if membership is None:
        raise CannotPlan("cannot change etcd membership without quorum: use `--recover etcd`")
    non_voters = [node for node in draft.topology.control_plane if node.address not in membership.voters]
    _insist(draft, situation, membership, non_voters)
    last = save_etcd(draft, membership.serving)
    for member in membership.strangers:
        last = _taken_out(draft, membership, member, last)
    # The workloads are awaited once, at the end: the waits for etcd and Vault need all these nodes.
    last_steps = [record_workloads(draft, non_voters, last, repair=True) if non_voters else last]
    for node in non_voters:
        last_steps = [machine_ready(draft, node, _joined(draft, membership, node, last_steps))]
    if not non_voters:
        reason = "Confirms that the remaining etcd members agree on the member list."
        title = f"Wait for {len(membership.voters)} etcd voters"
        settings = {"control_plane": draft.control_plane}
        draft.add("talos/etcd-voters", "talos.etcd-voters", title, reason, VOTERS, last, settings=settings)
    for node in non_voters:
        last_steps = pods_back(draft, node, control_plane_back(draft, node, last_steps[0]))
    if non_voters:
        workloads_recovered(draft, non_voters, *last_steps)


def _insist(draft: Draft, situation: Situation, roll: Roll, voteless: Sequence[Machine]) -> None:
    if not (roll.strangers or voteless):
        raise CannotPlan(f"nothing to repair: etcd's {len(roll.voters)} members match the spec and all vote")
    if draft.mode == "omni":
        raise CannotPlan(
            "Omni manages etcd membership and removes unknown members within minutes. To wipe and rejoin a"
            " non-voting control-plane node, `--retire` it, then run `meshlab apply`"
        )
    if unreachable := [node.name for node in draft.topology.control_plane if node.name in situation.silent]:
        raise CannotPlan(
            f"{', '.join(unreachable)}: unreachable. First restore or replace the node with `meshlab apply`, or remove"
            " it with `--retire`"
        )
    for node in voteless:
        insist_on_nothing_to_lose(situation, node.name)
    for member in roll.strangers:
        if not member.learner and answers(situation.context, member.address, maintenance=False):
            raise CannotPlan(
                f"{member.name} at {member.address} is a running etcd voter that is not in the spec: add it to"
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
