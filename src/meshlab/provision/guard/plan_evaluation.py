"""Evaluate a whole plan before it runs, tracking which Raft groups exist and what may be down at each step.

The quorum guard refuses a step that could cost etcd or Vault its quorum. A step's `effects` give the state of each
component `during` and `after` it. Steps form a dependency graph, so a step's ancestors run before it, its descendants
after it, and all others at any time. A verdict is "untouched", "not-founded" (the group is not bootstrapped yet),
"safe", "declared" (the approved plan ends the group's quorum) or "refused".
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from meshlab.base.messages.sanitize import join_names
from meshlab.model import RaftGroup, Topology
from meshlab.provision.guard.membership import (
    QuorumImpact,
    RaftMembers,
    VoterPlacement,
    apply_effects,
    get_disrupted_components,
    get_stopped_components,
    get_unsealed_machines,
    list_guarded_groups,
)
from meshlab.provision.guard.risk import compute_margin
from meshlab.provision.guard.rule import GuardVerdict, Ruling, find_refusal, format_ruling
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.omni.clusters import OmniClusterReady, SyncOmniCluster
from meshlab.provision.systems.operations import OPERATIONS


def find_bootstrap_steps(plan: Plan, topology: Topology) -> dict[str, str]:
    """Return the id of the step that bootstraps each Raft group. Groups without one already exist."""
    if plan.purpose != "bring-up":
        return {}
    step_by_engine = {_get_bootstrapped_engine(step): step.id for step in plan}
    return {
        group.name: step_by_engine[group.engine]
        for group in list_guarded_groups(topology)
        if group.engine in step_by_engine
    }


def _get_bootstrapped_engine(step: Step) -> str:
    """Return the engine of the Raft group that a step bootstraps, or ""."""
    operation = OPERATIONS.get(step.operation)
    return operation.bootstraps_engine if operation else ""


def find_bootstrapped_groups(
    plan: Plan, topology: Topology, completed_steps: Collection[str] = ()
) -> frozenset[str]:
    """Return the Raft groups that exist after the `completed_steps` steps. Only these can lose quorum."""
    bootstrap_steps = find_bootstrap_steps(plan, topology)
    return frozenset(
        group.name
        for group in list_guarded_groups(topology)
        if group.name not in bootstrap_steps
        or bootstrap_steps[group.name] in completed_steps
        or plan.actions.get(bootstrap_steps[group.name], Action.CREATE) is not Action.CREATE
    )


def find_teardown_groups(plan: Plan, topology: Topology) -> frozenset[str]:
    """Return the Raft groups for which losing quorum is part of the approved plan.

    For a destroy, these are the groups that lose all their voters; partly removed groups stay guarded. For a
    recovery, they are all affected groups, since a recovery is planned only after quorum loss.
    """
    if plan.purpose == "recovery":
        membership = VoterPlacement(topology)
        return frozenset(group.name for step in plan for group in membership.find_affected_groups(step))
    if plan.purpose != "destroy":
        return frozenset()
    removed = {name for step in plan for name in get_stopped_components(step)}

    def is_removed(name: str) -> bool:
        machine = topology.machine(name)
        return bool({machine.name, machine.zone, machine.site} & removed)

    return frozenset(
        group.name for group in list_guarded_groups(topology) if all(map(is_removed, group.voters))
    )


def find_uncreated_components(plan: Plan) -> frozenset[str]:
    """Return the components that a bring-up has yet to create. They count as down at its start."""
    if plan.purpose != "bring-up":
        return frozenset()
    creating_actions = (Action.CREATE, Action.WAIT)
    creations = [step for step in plan if plan.actions.get(step.id, Action.CREATE) in creating_actions]
    if not any(step.runs(SyncOmniCluster) for step in creations):
        # The wait for Omni's cluster has an effect on every machine, although only one of them may be unready.
        creations = [step for step in creations if not step.runs(OmniClusterReady)]
    # A drain also "creates" its result, but has no lasting effect on the machine.
    return frozenset(effect.component for step in creations for effect in step.effects if effect.after)


class PlanEvaluator:
    """Compute the guard's verdict on every step of a plan.

    Parameters
    ----------
    read_outages
        Returns the components that are down now. Called once, and only if the plan affects a guarded group.
    """

    def __init__(
        self,
        plan: Plan,
        read_members: Callable[[RaftGroup], RaftMembers],
        membership: VoterPlacement,
        read_outages: Callable[[], Iterable[str]],
    ) -> None:
        self._plan = plan
        self._membership = membership
        self._read_members = read_members
        topology = membership.topology
        self._bootstrap_steps = find_bootstrap_steps(plan, topology)
        self._bootstrapped_groups = find_bootstrapped_groups(plan, topology)
        self._teardown_groups = find_teardown_groups(plan, topology)
        self._changes = tuple(map(plan.resolve_effects, plan.changes))
        self._disruptive_steps = {
            step.id: step for step in self._changes if membership.find_affected_groups(step)
        }
        self._initially_down = set(find_uncreated_components(plan))
        groups_per_step = (self._find_existing_groups(step) for step in self._disruptive_steps.values())
        if any(group.name not in self._teardown_groups for groups in groups_per_step for group in groups):
            self._initially_down |= set(read_outages())

    def verdicts(self) -> tuple[GuardVerdict, ...]:
        """Return each step's verdict, in plan order."""
        return tuple(self._evaluate_step(self._disruptive_steps.get(step.id, step)) for step in self._plan)

    def _find_existing_groups(self, step: Step) -> tuple[RaftGroup, ...]:
        """Return the groups that a step affects, except those that are certain to be bootstrapped after it."""
        descendants = self._plan.descendants(step.id)
        return tuple(
            group
            for group in self._membership.find_affected_groups(step)
            if group.name in self._bootstrapped_groups or self._bootstrap_steps[group.name] not in descendants
        )

    def _compute_worst_case_down(self, step: Step) -> set[str]:
        """Return the components that may be down before a step, in the worst order that the plan allows.

        Any step that is not a descendant may have taken components down. Only ancestors are sure to have
        restored them.
        """
        ancestors = self._plan.ancestors(step.id)
        descendants = self._plan.descendants(step.id)
        down_components = set(self._initially_down)
        for other in self._changes:
            if other.id != step.id and other.id not in descendants:
                down_after_step = apply_effects(other, down_components)
                if other.id in ancestors:
                    down_components = down_after_step
                else:
                    down_components = down_components | down_after_step
        return down_components

    def _evaluate_step(self, step: Step) -> GuardVerdict:
        groups = self._membership.find_affected_groups(step) if step.id in self._disruptive_steps else ()
        if not groups:
            return GuardVerdict(step.id, "untouched", "untouched: no voter goes down")
        existing_groups = self._find_existing_groups(step)
        if not existing_groups:
            names = join_names(sorted(group.name for group in groups))
            return GuardVerdict(step.id, "not-founded", f"not bootstrapped yet: {names} cannot lose quorum")
        down_components = self._compute_worst_case_down(step).union(
            *(get_disrupted_components(other) for other in self._find_concurrent_steps(step))
        )
        substeps = self._split_rollout(step)
        impacts = [
            self._apply_earlier_unseals(step, self._compute_impact(substep, down_components, group))
            for group in existing_groups
            for substep in substeps
        ]
        guarded_impacts = [impact for impact in impacts if impact.group.name not in self._teardown_groups]
        refusal = next(filter(None, map(find_refusal, guarded_impacts)), None)
        worst_impacts = []
        for group in existing_groups:
            group_impacts = [impact for impact in impacts if impact.group == group]
            worst_impacts.append(min(group_impacts, key=lambda impact: len(impact.serving_during)))
        margins = tuple(map(compute_margin, worst_impacts))
        if refusal:
            return GuardVerdict(step.id, "refused", f"refused: {refusal.reason}", refusal.group, margins)
        summaries = [
            _describe_voter_count(impact, is_teardown=impact.group.name in self._teardown_groups)
            for impact in worst_impacts
        ]
        ruling: Ruling = "safe" if guarded_impacts else "declared"
        return GuardVerdict(
            step.id,
            ruling,
            f"{format_ruling(ruling)}: {'; '.join(summaries)}",
            existing_groups[0].name,
            margins,
        )

    def _compute_impact(self, step: Step, down_components: Collection[str], group: RaftGroup) -> QuorumImpact:
        # A group that is being destroyed is not contacted: it may be unreachable, and its state decides nothing.
        if self._plan.purpose == "destroy" and group.name in self._teardown_groups:
            return QuorumImpact(self._membership, group, RaftMembers.from_spec(group), step, down_components)
        impact = QuorumImpact(self._membership, group, self._read_members(group), step, down_components)
        # Earlier steps may bring a voter back that does not respond now, and wait for it.
        return replace(
            impact, members=replace(impact.members, unread=impact.members.unread - impact.serving_before)
        )

    def _apply_earlier_unseals(self, step: Step, impact: QuorumImpact) -> QuorumImpact:
        """Count sealed voters as serving if an earlier step unseals them."""
        unsealed = {
            name
            for ancestor in self._plan.ancestors(step.id)
            for name in get_unsealed_machines(self._plan[ancestor])
        }
        return replace(impact, members=replace(impact.members, idle=impact.members.idle - unsealed))

    def _split_rollout(self, step: Step) -> tuple[Step, ...]:
        """Split a rollout into substeps that last as long as the whole rollout, not just the call that starts it."""
        # `until` is the id of the step that waits for the rollout; it is empty for other steps.
        if not step.until:
            return (step,)
        return replace(step, duration=self._plan[step.until].duration).substeps

    def _find_concurrent_steps(self, step: Step) -> Iterable[Step]:
        """Return the steps that may overlap with this one. Outside maintenance, the gate serializes conflicts."""
        if self._plan.purpose != "maintenance":
            return ()
        return self._membership.find_concurrent_steps(step, self._disruptive_steps.values(), self._plan)


def _describe_voter_count(impact: QuorumImpact, *, is_teardown: bool) -> str:
    remaining = len(impact.serving_during)
    members = impact.members
    lost = ", loses quorum" if remaining < members.quorum else ""
    if len(impact.serving_before) < members.quorum and not is_teardown:
        lost = ", has no confirmed quorum before this step"
    alarm = f", active alarms: {', '.join(members.alarms)}" if members.alarms else ""
    return (
        f"{impact.group.name} keeps {remaining} of {members.size} voters, needs {members.quorum}{lost}{alarm}"
    )
