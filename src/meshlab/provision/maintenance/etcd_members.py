"""Plan an etcd membership repair: remove unknown members and rejoin non-voting control-plane nodes.

Talos promotes a learner once it has caught up, and has no API to force this. A stuck learner, or a node that
was removed while running, must rejoin with empty data (etcd.io, "Runtime reconfiguration").
"""

from collections.abc import Sequence

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import (
    CALL_DURATION,
    add_control_plane_waits,
    add_drain_step,
    add_machine_wait,
    add_uncordon_step,
    add_vault_and_chain_recovery,
    add_workload_baseline,
    add_workload_wait,
    drains_nodes,
    explain_skipped_drain,
)
from meshlab.provision.maintenance.snapshots import add_etcd_snapshot
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.talos.calls import EtcdMembership, UnknownEtcdMember, query_version
from meshlab.provision.systems.talos.cluster_operations import (
    RejoinEtcd,
    RemoveEtcdMember,
    WaitForEtcdVoters,
)
from meshlab.provision.systems.talos.steps import ETCD_VOTERS_DURATION, REBOOT_DURATION


def plan_member_repair(topology: Topology, target: Target, *, drain: bool | None = None) -> Plan:
    """Plan making etcd's voters match the spec's control plane, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        Nothing needs repair, or a different command is needed. The message names it.
    """
    return build_plan(
        topology,
        target,
        f"Repair etcd membership in {topology.name}",
        lambda builder, observed: _add_steps(builder, observed, drain),
        matches=lambda plan: is_member_repair_plan(plan) and drain in (None, drains_nodes(plan)),
    )


def is_member_repair_plan(plan: Plan) -> bool:
    removes_unknown_member = any(removal.member_id for removal in RemoveEtcdMember.find_in(plan))
    return removes_unknown_member or any(step.runs(RejoinEtcd) for step in plan)


def _add_steps(builder: PlanBuilder, observed: ObservedState, drain: bool | None) -> None:
    membership = observed.require_etcd("change etcd membership")
    non_voters = [node for node in builder.topology.control_plane if node.address not in membership.voters]
    _require_repairable(builder, observed, membership, non_voters)
    last_step = add_etcd_snapshot(builder, membership.source_address)
    for member in membership.unknown_members:
        last_step = _add_member_removal(builder, membership, member, last_step)
    # The workloads are awaited once, at the end: the waits for etcd and Vault need all these nodes.
    last_steps = [
        add_workload_baseline(builder, non_voters, last_step, repair=True) if non_voters else last_step
    ]
    for node in non_voters:
        caution = explain_skipped_drain(observed, node, drain)
        if not caution:
            last_steps = [add_drain_step(builder, node, *last_steps)]
        ready_step = add_machine_wait(
            builder, node, _add_rejoin(builder, membership, node, last_steps, caution)
        )
        last_steps = [ready_step if caution else add_uncordon_step(builder, node, ready_step)]
    if not non_voters:
        builder.add(
            "talos/etcd-voters",
            WaitForEtcdVoters(control_plane=builder.control_plane),
            title=f"Wait for {len(membership.voters)} etcd voters",
            why="Confirms that the remaining etcd members agree on the member list.",
            duration=ETCD_VOTERS_DURATION,
            needs=[last_step],
        )
    for node in non_voters:
        last_steps = add_vault_and_chain_recovery(
            builder, node, add_control_plane_waits(builder, node, last_steps[0])
        )
    if non_voters:
        add_workload_wait(builder, non_voters, *last_steps)


def _require_repairable(
    builder: PlanBuilder, observed: ObservedState, membership: EtcdMembership, non_voters: Sequence[Machine]
) -> None:
    if not (membership.unknown_members or non_voters):
        raise CannotPlan(
            f"nothing to repair: etcd's {len(membership.voters)} members match the spec and all vote"
        )
    if builder.mode == "omni":
        raise CannotPlan(
            "Omni manages etcd membership and removes unknown members within minutes. To wipe and rejoin a"
            " non-voting control-plane node, move its workloads in the spec, `--retire` it, then run `meshlab apply`"
        )
    if unreachable := [
        node.name for node in builder.topology.control_plane if node.name in observed.unreachable_machines
    ]:
        raise CannotPlan(
            f"{', '.join(unreachable)}: unreachable. First restore or replace the node with `meshlab apply`, or remove"
            " it with `--retire`"
        )
    for member in membership.unknown_members:
        if not member.learner and query_version(observed.context, member.address, maintenance=False):
            raise CannotPlan(
                f"{member.name} at {member.address} is a running etcd voter that is not in the spec: add it to"
                " the spec, then use `--retire` if you want to remove it"
            )


def _add_member_removal(
    builder: PlanBuilder, membership: EtcdMembership, member: UnknownEtcdMember, prerequisite: str
) -> str:
    return builder.add(
        f"etcd/stranger-{member.id}",
        RemoveEtcdMember(member_id=member.id, control_plane=list(membership.voters)),
        title=f"Remove etcd member {member.name}",
        why="etcd allows one learner at a time, so this stale learner blocks control-plane nodes from joining."
        if member.learner
        else "This etcd member is unreachable and not in the spec, but still counts towards quorum.",
        duration=CALL_DURATION,
        needs=[prerequisite],
        system="talos",
        intent="remove",
        natural_key=f"etcd member {member.id}",
    )


def _add_rejoin(
    builder: PlanBuilder,
    membership: EtcdMembership,
    node: Machine,
    prerequisites: Sequence[str],
    drain_caution: str,
) -> str:
    cautions = [drain_caution] if drain_caution else []
    if node.address in membership.members:
        cautions.append("A node that has just started joining etcd is also a learner and needs no repair.")
    return builder.add(
        f"etcd/rejoin-{node.name}",
        RejoinEtcd(machine=node.name, address=node.address, control_plane=list(membership.voters)),
        title=f"Wipe etcd data on {node.name} and rejoin it",
        why="Wipes EPHEMERAL on this non-voting node and reboots it: etcd data, images,"
        " logs and any volumes stored there.",
        duration=REBOOT_DURATION,
        needs=prerequisites,
        system="talos",
        preconditions=("etcd has quorum without this node",),
        effects=(Effect(node.name, during=State.BOOTING),),
        caution=". ".join(cautions),
    )
