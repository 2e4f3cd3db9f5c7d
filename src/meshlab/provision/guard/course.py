"""Evaluate a whole plan before it runs, tracking which Raft groups exist and what may be down at each step."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from meshlab.model import RaftGroup, Topology
from meshlab.provision.guard.case import Case
from meshlab.provision.guard.membership import Members, Membership, after, disturbed, raft_groups, resealed
from meshlab.provision.guard.risk import margin
from meshlab.provision.guard.rule import Ruling, Verdict, joined, refusal, ruling_label
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.operations import OPERATIONS

Cases = Callable[[Step, Collection[str], RaftGroup], Case]
"""Returns a step's impact on a Raft group, given the components that are down."""


def founders(plan: Plan, topology: Topology) -> dict[str, str]:
    """Return the id of the step that bootstraps each Raft group. Groups without one already exist."""
    if plan.purpose != "bring-up":
        return {}
    by_engine = {_founds(step): step.id for step in plan if _founds(step)}
    return {
        group.name: by_engine[group.engine] for group in raft_groups(topology) if group.engine in by_engine
    }


def _founds(step: Step) -> str:
    """Return the engine of the Raft group that a step bootstraps, or ""."""
    operation = OPERATIONS.get(step.operation)
    return operation.founds if operation else ""


def founded(plan: Plan, topology: Topology, done: Collection[str] = ()) -> frozenset[str]:
    """Return the Raft groups that exist after the `done` steps. Only these can lose quorum."""
    by_group = founders(plan, topology)
    return frozenset(
        group.name
        for group in raft_groups(topology)
        if group.name not in by_group
        or by_group[group.name] in done
        or plan.actions.get(by_group[group.name], Action.CREATE) is not Action.CREATE
    )


def given_up(plan: Plan, topology: Topology) -> frozenset[str]:
    """Return the Raft groups for which losing quorum is part of the approved plan.

    For a destroy, these are the groups that lose all their voters; partly removed groups stay guarded. For a
    recovery, they are all affected groups, since a recovery is planned only after quorum loss.
    """
    if plan.purpose == "recovery":
        membership = Membership(topology)
        return frozenset(group.name for step in plan for group in membership.touched(step))
    if plan.purpose != "destroy":
        return frozenset()
    removed = {
        effect.component
        for step in plan
        for effect in step.effects
        if effect.after is not None and not effect.after.serving
    }

    def is_removed(name: str) -> bool:
        machine = topology.machine(name)
        return bool({machine.name, machine.zone, machine.site} & removed)

    return frozenset(group.name for group in raft_groups(topology) if all(map(is_removed, group.voters)))


def not_there_yet(plan: Plan) -> frozenset[str]:
    """Return the components that a bring-up has yet to create. They count as down at its start."""
    if plan.purpose != "bring-up":
        return frozenset()
    creating_actions = (Action.CREATE, Action.WAIT)
    creations = [step for step in plan if plan.actions.get(step.id, Action.CREATE) in creating_actions]
    if not any(step.operation == "omni.cluster" for step in creations):
        # The wait names every machine, although only one of them may be unready.
        creations = [step for step in creations if step.operation != "omni.running"]
    return frozenset(effect.component for step in creations for effect in step.effects)


def acting(plan: Plan) -> tuple[Step, ...]:
    """Return the plan's changes with their actual effects. Changing only a live setting takes nothing down."""
    return tuple(map(plan.effective, plan.changes))


class Course:
    """Compute the guard's verdict on every step of a plan.

    Parameters
    ----------
    down
        Returns the components that are down now. Called once, and only if the plan affects a guarded group.
    """

    def __init__(
        self, plan: Plan, case: Cases, membership: Membership, down: Callable[[], Iterable[str]]
    ) -> None:
        self._plan = plan
        self._membership = membership
        self._case = case
        topology = membership.topology
        self._founders = founders(plan, topology)
        self._founded = founded(plan, topology)
        self._declared = given_up(plan, topology)
        self._acting = acting(plan)
        self._disturbing = {step.id: step for step in self._acting if membership.touched(step)}
        self._at_first = set(not_there_yet(plan))
        guarded = (self._there(step) for step in self._disturbing.values())
        if any(group.name not in self._declared for groups in guarded for group in groups):
            self._at_first |= set(down())

    def verdicts(self) -> tuple[Verdict, ...]:
        """Return each step's verdict, in plan order."""
        return tuple(self._verdict(self._disturbing.get(step.id, step)) for step in self._plan)

    def _there(self, step: Step) -> tuple[RaftGroup, ...]:
        """Return the groups that a step affects, except those that are certain to be bootstrapped after it."""
        later = self._plan.descendants(step.id)
        return tuple(
            group
            for group in self._membership.touched(step)
            if group.name in self._founded or self._founders[group.name] not in later
        )

    def _down(self, step: Step) -> set[str]:
        """Return the components that may be down before a step, in the worst order that the plan allows.

        Any step that is not a descendant may have taken components down. Only ancestors are sure to have
        restored them.
        """
        before = self._plan.ancestors(step.id)
        later = self._plan.descendants(step.id)
        down = set(self._at_first)
        for other in self._acting:
            if other.id != step.id and other.id not in later:
                changed = after(other, down)
                down = changed if other.id in before else down | changed
        return down

    def _verdict(self, step: Step) -> Verdict:
        groups = self._membership.touched(step) if step.id in self._disturbing else ()
        if not groups:
            return Verdict(step.id, "untouched", "untouched: no voter goes down")
        existing = self._there(step)
        if not existing:
            names = joined(sorted(group.name for group in groups))
            return Verdict(step.id, "not-founded", f"not bootstrapped yet: {names} cannot lose quorum")
        down = self._down(step).union(*(disturbed(other) for other in self._beside(step)))
        substeps = self._turns(step)
        impacts = [
            self._by_then(step, self._case_of(substep, down, group))
            for group in existing
            for substep in substeps
        ]
        guarded = [impact for impact in impacts if impact.group.name not in self._declared]
        refused = next(filter(None, map(refusal, guarded)), None)
        worst_impacts = []
        for group in existing:
            group_impacts = [impact for impact in impacts if impact.group == group]
            worst_impacts.append(min(group_impacts, key=lambda impact: len(impact.left)))
        margins = tuple(map(margin, worst_impacts))
        if refused:
            return Verdict(step.id, "refused", f"refused: {refused.reason}", refused.group, margins)
        summaries = [_count(impact) for impact in worst_impacts]
        ruling: Ruling = "safe" if guarded else "declared"
        return Verdict(
            step.id, ruling, f"{ruling_label(ruling)}: {'; '.join(summaries)}", existing[0].name, margins
        )

    def _case_of(self, step: Step, down: Collection[str], group: RaftGroup) -> Case:
        """A group that is being destroyed is not contacted: it may be unreachable, and its state decides nothing."""
        if self._plan.purpose == "destroy" and group.name in self._declared:
            return Case(self._membership, group, Members.as_planned(group), step, down)
        return self._case(step, down, group)

    def _by_then(self, step: Step, case: Case) -> Case:
        """Count sealed voters as serving if an earlier step unseals them."""
        unsealed = {
            name for ancestor in self._plan.ancestors(step.id) for name in resealed(self._plan[ancestor])
        }
        return replace(case, members=replace(case.members, idle=case.members.idle - unsealed))

    def _turns(self, step: Step) -> tuple[Step, ...]:
        """Split a rollout into substeps that last as long as the whole rollout, not just the call that starts it."""
        if not step.until:
            return (step,)
        return replace(step, duration=self._plan[step.until].duration).turns

    def _beside(self, step: Step) -> Iterable[Step]:
        """Return the steps that may overlap with this one. Outside maintenance, the gate serializes conflicts."""
        if self._plan.purpose != "maintenance":
            return ()
        return self._membership.beside(step, self._disturbing.values(), self._plan)


def _count(case: Case) -> str:
    remaining = len(case.left)
    members = case.members
    lost = ", loses quorum" if remaining < members.quorum else ""
    alarm = f", active alarms: {', '.join(members.alarms)}" if members.alarms else ""
    return (
        f"{case.group.name} keeps {remaining} of {members.size} voters, needs {members.quorum}{lost}{alarm}"
    )
